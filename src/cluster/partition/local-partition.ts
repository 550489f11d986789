/**
 * A `Partition` that is served by this node's replica (the contract is in types.ts). Every protocol reaches the logs
 * through this class, so these safety rules are enforced in one place:
 *
 *   - A replica is found by topic id, so nothing meant for a deleted topic reaches a new one of the same name.
 *   - A new leader answers reads only after its first commit: until then it does not know how far the log is committed.
 *   - A leader may have been replaced without knowing it. An answer that a client takes as final (a sequence error,
 *     fencing, an end offset, an offset beyond the end) is given only after a majority has confirmed the leadership.
 *   - A follower serves only what it knows to be committed. Only the leader reports an offset as out of range.
 *   - A leader whose disk is full hands the partition over.
 *   - Callers never see raw offsets, which count hidden control batches.
 */
import { type AbortOptions, abortable, unlessAborted } from '../../concurrency/abort.js';
import { checkInteger, checkOptionNames } from '../../errors/arguments.js';
import type { Environment } from '../../system/environment.js';
import { type ErrorCode, VarveError } from '../../errors/errors.js';
import type { Isolation, Log, ProducerDescription } from '../../log/log.js';
import { MAX_RUN_BYTES } from '../../log/partition/batch-run.js';
import { hasOtherCodec } from '../../record/recompress.js';
import { readBatchHeader } from '../../record/record-batch.js';
import type { Compression } from '../../record/types.js';
import type { ObjectCache } from '../../tier/object-cache.js';
import { withStart } from '../../tier/remote-log.js';
import type { PartitionState } from '../control/metadata.js';
import type { Partitions } from '../replica/partitions.js';
import { ProduceRequest } from '../replica/produce-request.js';
import type { Replica } from '../replica/replica.js';
import { gapBefore } from '../replica/trailing-gap.js';
import type { Watchers } from '../replica/watchers.js';
import {
  appendArguments,
  checkLookup,
  checkMarker,
  isolationOf,
  READ_NAMES,
  readRequest,
  waitOptions,
} from './arguments.js';
import { CompressionQueue, type Compressor } from './compression-queue.js';
import { FetchSession, type FetchSource } from './fetch-session.js';
import { isRemote, remoteReaderOf, searchRemote } from './remote-reads.js';
import { availableBytes, isInRange, limitOf, type ReadRequest, readReplica, warm } from './replica-reads.js';
import type {
  AppendOptions,
  AppendResult,
  EndTransactionOptions,
  Partition,
  PartitionOffset,
  PartitionRead,
  PartitionReadOptions,
} from './types.js';

export interface PartitionHost {
  readonly environment: Environment;
  readonly partitions: Pick<Partitions, 'find' | 'watchers'>;
  readonly objectCache: ObjectCache;
  stateOf(topic: string, topicId: string, partition: number): PartitionState;
  isDeleted(topicId: string): boolean;
  compressionOf(topic: string): 'producer' | Compression;
  readonly compressor: Compressor;
  /** Aborted, with CLOSED, when the node stops. */
  readonly closing: AbortSignal;
  /** Whether the disk has failed. This node then leads nothing, but committed records can be read. */
  hasDiskFailed(): boolean;
  /** Called on a broken invariant, after which the node must stop. */
  onFatal(error: unknown): void;
}

/** Errors that a stale leader could return wrongly, so leadership is confirmed first. */
const NEED_CONFIRMATION: ReadonlySet<ErrorCode> = new Set([
  'OUT_OF_ORDER_SEQUENCE',
  'PRODUCER_FENCED',
  'COORDINATOR_FENCED',
  'OFFSET_OUT_OF_RANGE',
]);

const NO_BATCHES = Buffer.alloc(0);

export class LocalPartition implements Partition, FetchSource {
  readonly topic: string;
  readonly index: number;
  readonly topicId: string;
  readonly watchers: Watchers;
  readonly host: PartitionHost;
  /** The compression queue, created for the first batch that needs another codec. */
  #queue: CompressionQueue | undefined;

  constructor(host: PartitionHost, topic: string, topicId: string, index: number) {
    this.host = host;
    this.topic = topic;
    this.topicId = topicId;
    this.index = index;
    this.watchers = host.partitions.watchers.of(topicId, index);
  }

  get name(): string {
    return `${this.topic}-${this.index}`;
  }

  get leader(): number {
    const replica = this.found;
    return replica?.isLeader ? replica.leader : this.#state.leader;
  }

  get epoch(): number {
    const replica = this.found;
    return replica?.isLeader ? replica.term : this.#state.epoch;
  }

  get inSyncReplicas(): readonly number[] {
    return this.#state.inSyncReplicas;
  }

  get isDeleted(): boolean {
    return this.host.isDeleted(this.topicId);
  }

  get start(): number {
    return this.found?.firstOffset ?? -1;
  }

  get highWatermark(): number {
    return this.#cursor('highWatermark');
  }

  get lastStableOffset(): number {
    return this.#cursor('lastStableOffset');
  }

  get logEnd(): number {
    return this.#cursor('end');
  }

  get sizeBytes(): number {
    return this.found?.log.sizeBytes ?? -1;
  }

  get tier(): Partition['tier'] {
    const replica = this.found;
    if (replica?.remote === undefined) return undefined;
    const { log, remote } = replica;
    const offset = log.hidden.toDense(replica.start);
    const last = remote.objects.at(-1);
    return {
      local: { offset, timestamp: -1, epoch: log.epochAt(log.hidden.toRaw(offset)) },
      uploaded: last && { offset: last.denseEnd - 1, timestamp: -1, epoch: last.lastEpoch },
    };
  }

  /** This node's replica. @throws VarveError CLOSED, UNKNOWN_TOPIC, NOT_LEADER */
  get replica(): Replica {
    this.host.closing.throwIfAborted();
    if (this.isDeleted) throw new VarveError('UNKNOWN_TOPIC', `${this.name}: the topic was deleted`);
    const replica = this.found;
    if (replica !== undefined) return replica;
    throw new VarveError('NOT_LEADER', `this node has no replica of ${this.name}: send the request to its leader`);
  }

  // ---- writing ----

  append(batches: Uint8Array, options: AppendOptions = {}): Promise<AppendResult> {
    if (options?.signal !== undefined)
      return unlessAborted(options, () => this.append(batches, { ...options, signal: undefined }));
    return new Promise((resolve, reject) => {
      const { bytes, acks, timeoutMs } = appendArguments(batches, options);
      const { expectedOffset } = options;
      const request = this.#request(acks, timeoutMs, resolve, reject);
      this.produce(request, 0, bytes, 0, bytes.length, undefined, expectedOffset);
    });
  }

  endTransaction(marker: EndTransactionOptions, epoch?: number): Promise<AppendResult> {
    return new Promise((resolve, reject) => {
      const request = this.#request(-1, checkMarker(marker), resolve, reject);
      const append = (replica: Replica): void => replica.endTransaction(request, marker);
      this.#write(request, 0, epoch, (replica) => {
        const { isLeader, term } = replica;
        if (!isLeader || this.#queue?.isEmpty !== false) return append(replica);
        const complete = (): void => void this.#write(request, 0, term, append);
        this.#queue.add({ request, part: 0, batches: NO_BATCHES, marker, complete });
      });
    });
  }

  /**
   * Like `append` without a promise, for one part of a request to many partitions.
   * @param epoch the only leader epoch in which the part may be appended
   * @param onLateRefusal called if the part is refused after waiting for compression
   * @returns why the part was refused at once, if it was; it is settled in any case
   */
  produce(
    request: ProduceRequest,
    part: number,
    body: Buffer,
    start: number,
    end: number,
    epoch?: number,
    expectedOffset?: number,
    onLateRefusal?: (error: VarveError) => void,
  ): VarveError | undefined {
    return this.#write(request, part, epoch, (replica) => {
      const compression = this.host.compressionOf(this.topic);
      const changes = compression !== 'producer' && hasOtherCodec(body, start, end, compression);
      const { isLeader, term, log } = replica;
      if (!isLeader || (!changes && this.#queue?.isEmpty !== false))
        return replica.produce(request, part, body, start, end, expectedOffset);

      // Copy the batches, since a connection reuses the memory of its frames.
      const batches = Buffer.from(body.subarray(start, end));
      const complete = (outcome: Buffer | Error): void => {
        const refusal = this.#write(request, part, term, (leader) => {
          if (outcome instanceof Error && !(outcome instanceof VarveError && this.#isRetry(batches))) throw outcome;
          const run = outcome instanceof Error ? batches : outcome;
          leader.produce(request, part, run, 0, run.length, expectedOffset);
        });
        if (refusal !== undefined) onLateRefusal?.(refusal);
      };
      const { maxBatchBytes, cleanup } = log.options;
      const rules = { maxBatchBytes, maxRunBytes: MAX_RUN_BYTES, needsKeys: cleanup !== 'delete' };
      const recompression = changes ? { ...rules, compression } : undefined;
      this.#queue ??= new CompressionQueue(this.host.compressor, this.name);
      this.#queue.add({ request, part, batches, recompression, complete });
    });
  }

  get throttled(): boolean {
    return this.found?.throttled === true || this.#queue?.throttled === true;
  }

  async whenWritable(options?: AbortOptions): Promise<void> {
    if (options?.signal !== undefined) return unlessAborted(options, () => this.whenWritable());
    if (this.#queue?.throttled) await this.#queue.whenWritable();
    // Ignore a store failure here, since the next append reports it.
    await this.found?.whenWritable().catch(() => {});
  }

  async deleteBefore(offset: number): Promise<number> {
    checkInteger('offset', offset, 0);
    const replica = this.#writable;
    const { log } = this.#leading;
    const end = log.hidden.toDense(log.highWatermark);
    if (offset > end) {
      await replica.readIndex();
      if (offset <= log.hidden.toDense(log.highWatermark)) return this.deleteBefore(offset);
      const message = `cannot delete ${this.name} up to offset ${offset}: it is above the high watermark ${end}`;
      throw new VarveError('OFFSET_OUT_OF_RANGE', message);
    }
    if (offset > this.start && isRemote(replica, offset)) {
      const { raw, epoch } = await remoteReaderOf(replica, this.host.objectCache)!.locate(offset);
      // The leadership may have changed during the lookup. The offset found stays valid, since its record is committed.
      if (replica.remote === undefined) throw replica.notLeader();
      await replica.changeRemote((latest) => withStart(latest!, { start: raw, denseStart: offset, startEpoch: epoch }));
    } else if (offset > this.start) {
      await replica.deleteBefore(Math.min(log.hidden.toRaw(offset), log.highWatermark));
    }
    return replica.firstOffset;
  }

  // ---- reading ----

  async read(offset: number, options: PartitionReadOptions = {}): Promise<PartitionRead> {
    checkOptionNames(options, READ_NAMES);
    const request = readRequest(offset, options);
    const wait = waitOptions(options);
    if (wait.maxWaitMs > 0) {
      const session = new FetchSession(this.host.environment);
      const { maxBytes, isolation, fromFollower = false } = request;
      session.set(this, this, offset, { maxBytes, isolation, fromFollower });
      await abortable(session.wait(wait), options.signal, () => session.close());
      session.close();
    }
    for (;;) {
      const read = await abortable(Promise.resolve(this.readNow(request)), options.signal);
      if (read.loading === undefined || wait.minBytes === 0) return read;
      await abortable(read.loading, options.signal);
    }
  }

  available(request: ReadRequest, enough: number): number {
    this.#noteFollowerRead(request);
    return this.#available(request, enough);
  }

  /** Asks the leader for its commits at once if a reader has reached the end of what this follower knows to be committed. */
  #noteFollowerRead({ fromFollower, offset }: ReadRequest): void {
    const replica = fromFollower === true ? this.found : undefined;
    if (replica?.isLeader === false && offset >= this.lastStableOffset) replica.host.expectFollowerReads(replica);
  }

  #available(request: ReadRequest, enough: number): number {
    const replica = this.found;
    if (replica === undefined || this.isDeleted) return Number.POSITIVE_INFINITY;
    // A new leader can answer shortly, so wait. Any other replica ends the wait, so that the read reports its error.
    if (!this.#mayRead(replica, request)) return replica.isLeader ? 0 : Number.POSITIVE_INFINITY;
    try {
      return availableBytes(replica, request, enough, this.host.objectCache);
    } catch {
      // End the wait, so that the read reports this error.
      return Number.POSITIVE_INFINITY;
    }
  }

  /** Reads without waiting for records. Synchronous unless it needs the disk or a majority. */
  readNow(request: ReadRequest): PartitionRead | Promise<PartitionRead> {
    const replica = this.#readable(request);
    this.#noteFollowerRead(request);
    const { objectCache } = this.host;
    const { hidden, end } = replica.log;
    if (request.offset > hidden.toDense(end) && replica.isLeader) {
      // Confirm leadership before reporting OFFSET_OUT_OF_RANGE: the consumer may have read from a newer leader, and would wrongly reset
      // its position.
      return replica.readIndex().then(() => readReplica(this.#readable(request), request, objectCache));
    }
    const cold = warm(replica, request);
    return cold === undefined
      ? readReplica(replica, request, objectCache)
      : cold.then(() => readReplica(this.#readable(request), request, objectCache));
  }

  /** True if this node follows, and has records to return for the request. */
  canServeAsFollower(request: ReadRequest): boolean {
    const replica = this.found;
    return replica !== undefined && this.#followerMayRead(replica, request) && this.#available(request, 1) > 0;
  }

  watch(onChange: () => void): () => void {
    return this.watchers.addDeferred(onChange);
  }

  offsetFor(at: 'start' | 'end', isolation?: Isolation, options?: AbortOptions): Promise<PartitionOffset>;
  offsetFor(
    at: 'start' | 'end' | number,
    isolation?: Isolation,
    options?: AbortOptions,
  ): Promise<PartitionOffset | undefined>;
  async offsetFor(
    at: 'start' | 'end' | number,
    given?: Isolation,
    options?: AbortOptions,
  ): Promise<PartitionOffset | undefined> {
    if (options !== undefined) return unlessAborted(options, () => this.offsetFor(at, given));
    checkLookup(at);
    const isolation = isolationOf(given);
    const replica = this.#leading;
    const { log, term } = replica;
    if (at === 'start') {
      const { start } = this;
      const epoch = isRemote(replica, start) ? replica.remote!.startEpoch : log.epochAt(log.hidden.toRaw(start));
      return { offset: start, timestamp: -1, epoch };
    }
    if (at === 'end') {
      await replica.readIndex();
      return { offset: log.hidden.toDense(limitOf(replica, isolation)), timestamp: -1, epoch: term };
    }
    const { objectCache } = this.host;
    const searched = log.start;
    const old = replica.remote && (await searchRemote(replica, objectCache, at, 0));
    if (old !== undefined) return old;
    const search = () => log.offsetForTimestamp(at);
    const found = await (replica.remote === undefined ? search() : objectCache.searches.run(search)).catch(
      (error: unknown) => {
        throw replica.readFailure(error);
      },
    );
    // Search the object store again for records that left the local log meanwhile. Both searches may have missed them,
    // and offsets below the local log cannot be translated.
    const moved = replica.remote && (await searchRemote(replica, objectCache, at, searched));
    if (moved !== undefined) return moved;
    if (found === undefined || found.offset >= limitOf(replica, isolation)) return undefined;
    if (found.offset < Math.max(log.start, replica.wholeStart.start)) {
      await replica.idle();
      // Retry if the record has been deleted by now. If it is still there, the deletion has failed on this disk.
      if (found.offset < log.start) return this.offsetFor(at, isolation);
      throw replica.notLeader();
    }
    return { offset: log.hidden.toDense(found.offset), timestamp: found.timestamp, epoch: log.epochAt(found.offset) };
  }

  /** The offset after the last record below `offset`; `offset` itself if it lies outside the committed local log. */
  recordsEndBefore(offset: number): number {
    const { log } = this.#leading;
    const { hidden, start, highWatermark } = log;
    if (offset < hidden.toDense(start) || offset > hidden.toDense(highWatermark)) return offset;
    return offset - gapBefore(log, Math.min(hidden.toRaw(offset), highWatermark));
  }

  async endOfEpoch(epoch: number): Promise<{ readonly epoch: number; readonly end: number }> {
    checkInteger('epoch', epoch, -1);
    const replica = this.#leading;
    // Confirm leadership before reporting the current epoch's end: a stale leader's could be too low, and make consumers rewind.
    if (epoch >= replica.term) await replica.readIndex();
    const { log } = replica;
    const found = log.endForEpoch(epoch);
    const reader = remoteReaderOf(replica, this.host.objectCache);
    if (found.epoch < 0 && reader !== undefined)
      return (await reader.endOfEpoch(epoch)) ?? { epoch: -1, end: replica.firstOffset };
    return { epoch: found.epoch, end: log.hidden.toDense(Math.min(found.end, log.highWatermark)) };
  }

  producer(producerId: number): ProducerDescription | undefined {
    const [stored] = this.#leaderLog.producerState.describe(checkInteger('producerId', producerId, 0));
    return this.#queue === undefined ? stored : this.#queue.afterMarkers(producerId, stored);
  }

  producers(): ProducerDescription[] {
    return this.#leaderLog.producerState.describe();
  }

  get found(): Replica | undefined {
    return this.host.partitions.find(this.topicId, this.index);
  }

  get #state(): PartitionState {
    return this.host.stateOf(this.topic, this.topicId, this.index);
  }

  #cursor(name: 'end' | 'highWatermark' | 'lastStableOffset'): number {
    const log = this.found?.log;
    return log === undefined ? -1 : log.hidden.toDense(log[name]);
  }

  #mayRead(replica: Replica, request: ReadRequest): boolean {
    if (replica.mayRead) return true;
    if (!this.host.hasDiskFailed()) return this.#followerMayRead(replica, request);
    // After a disk failure the other replicas continue without this one, so its log end may be behind the partition's.
    const { hidden, end, highWatermark } = replica.log;
    return request.fromFollower
      ? request.offset < hidden.toDense(highWatermark)
      : request.offset <= hidden.toDense(end);
  }

  #followerMayRead(replica: Replica, { fromFollower, offset }: ReadRequest): boolean {
    if (fromFollower !== true || replica.isLeader || replica.leader === 0) return false;
    const isSound = replica.log.health === 'sound' && !replica.log.producerState.hasGaps && !replica.isAbstaining;
    return isSound && isInRange(replica, offset) && this.inSyncReplicas.includes(replica.host.self.id);
  }

  #readable(request: ReadRequest): Replica {
    const { replica } = this;
    if (this.#mayRead(replica, request)) return replica;
    throw replica.notLeader();
  }

  /** The replica, if it leads and has committed in its term. */
  get #leading(): Replica {
    const { replica } = this;
    if (replica.mayRead) return replica;
    throw replica.notLeader();
  }

  /** The log, if this replica leads. It need not have committed in its term: producer state is complete from the election on. */
  get #leaderLog(): Log {
    const { replica } = this;
    if (replica.isLeader) return replica.log;
    throw replica.notLeader();
  }

  get #writable(): Replica {
    const { replica } = this;
    if (!replica.isMachine) return replica;
    throw new VarveError('INVALID_ARGUMENT', `${replica.name} belongs to a state machine: clients can only read it`);
  }

  /** Whether the producer has already written this sequence number. A retry gets its original offset, even if the settings changed. */
  #isRetry(batches: Buffer): boolean {
    const { producerId, producerEpoch, baseSequence } = readBatchHeader(batches, 0);
    const [known] = producerId < 0 ? [] : this.#leaderLog.producerState.describe(producerId);
    return known?.producerEpoch === producerEpoch && baseSequence <= known.lastSequence;
  }

  #request(
    acks: 0 | 1 | -1,
    timeoutMs: number,
    resolve: (result: AppendResult) => void,
    reject: (error: VarveError) => void,
  ): ProduceRequest {
    return new ProduceRequest(acks, 1, 0, this.host.environment.monotonic() + timeoutMs, (_, [result]) => {
      const [code, message, baseOffset, logStart] = result!;
      if (code === '') resolve({ baseOffset, logStart });
      else reject(new VarveError(code as ErrorCode, message));
    });
  }

  #write(
    request: ProduceRequest,
    part: number,
    epoch: number | undefined,
    append: (replica: Replica) => void,
  ): VarveError | undefined {
    let replica: Replica | undefined;
    try {
      replica = this.#writable;
      if (epoch !== undefined && epoch !== replica.term) {
        throw new VarveError('NOT_LEADER', `${this.name}: the leader epoch is ${replica.term}, not ${epoch}`);
      }
      append(replica);
      return undefined;
    } catch (error) {
      const fail = ({ code, message }: VarveError): void => request.fail(part, code, message);
      if (!(error instanceof VarveError) || error.code === 'INVARIANT_BROKEN') {
        this.host.onFatal(error);
        const unknown = new VarveError('OUTCOME_UNKNOWN', `${this.name}: the node has stopped`, { cause: error });
        fail(unknown);
        return unknown;
      }
      if (request.acks !== 0 && NEED_CONFIRMATION.has(error.code)) replica!.readIndex().then(() => fail(error), fail);
      else fail(error);
      return error;
    }
  }
}
