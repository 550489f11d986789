/**
 * A `Partition` that sends each call to the leader, wherever that is.
 *
 * A forwarded write names the leader epoch that it was sent in and is refused in any other. Within an epoch all writes take one
 * connection, and epochs only grow, so the writes that succeed take effect in call order.
 */
import { type AbortOptions, abortable, unlessAborted } from '../../concurrency/abort.js';
import { checkInteger, checkOptionNames } from '../../errors/arguments.js';
import { type ErrorCode, VarveError } from '../../errors/errors.js';
import type { Isolation, ProducerDescription } from '../../log/log.js';
import type { NodeId } from '../../raft/types.js';
import type { Reply } from '../../rpc/connection.js';
import {
  type EndOfEpochReplyHeader,
  type EndTransactionHeader,
  type EndTransactionReplyHeader,
  type FetchHeader,
  type FetchReplyHeader,
  FrameType,
  type ListOffsetsHeader,
  type ListOffsetsReplyHeader,
  type ProduceHeader,
  type ProduceReplyHeader,
} from '../../rpc/protocol.js';
import {
  appendArguments,
  checkLookup,
  checkMarker,
  DEFAULT_TIMEOUT_MS,
  isolationOf,
  READ_NAMES,
  readRequest,
  waitOptions,
} from './arguments.js';
import type { Forwarder } from './forwarder.js';
import { LeaderCalls } from './leader-calls.js';
import type { LocalPartition } from './local-partition.js';
import type {
  AppendOptions,
  AppendResult,
  EndTransactionOptions,
  Partition,
  PartitionOffset,
  PartitionRead,
  PartitionReadOptions,
} from './types.js';

/** Errors from a leader that does not know the topic yet or is shutting down. Either way, the call had no effect. */
const LEADER_NOT_READY: ReadonlySet<string> = new Set(['UNKNOWN_TOPIC', 'UNKNOWN_PARTITION', 'CLOSED']);

export class ForwardedPartition implements Partition {
  readonly topic: string;
  readonly index: number;
  readonly topicId: string;
  readonly #local: LocalPartition;
  readonly #forwarder: Forwarder;
  readonly #self: NodeId;
  readonly #calls: LeaderCalls;

  constructor(local: LocalPartition, forwarder: Forwarder, self: NodeId) {
    this.topic = local.topic;
    this.index = local.index;
    this.topicId = local.topicId;
    this.#local = local;
    this.#forwarder = forwarder;
    this.#self = self;
    this.#calls = new LeaderCalls(local, forwarder.environment);
  }

  get leader(): number {
    return this.#local.leader;
  }

  get epoch(): number {
    return this.#local.epoch;
  }

  get inSyncReplicas(): readonly number[] {
    return this.#local.inSyncReplicas;
  }

  get isDeleted(): boolean {
    return this.#local.isDeleted;
  }

  get start(): number {
    return this.#local.start;
  }

  get highWatermark(): number {
    return this.#local.highWatermark;
  }

  get lastStableOffset(): number {
    return this.#local.lastStableOffset;
  }

  get logEnd(): number {
    return this.#local.logEnd;
  }

  get sizeBytes(): number {
    return this.#local.sizeBytes;
  }

  get tier(): Partition['tier'] {
    return this.#local.tier;
  }

  /** Whether another node is the leader. Without a known leader, the local replica gives the error. */
  get isRemote(): boolean {
    const { leader } = this;
    return leader !== 0 && leader !== this.#self && !this.isDeleted;
  }

  async append(batches: Uint8Array, options: AppendOptions = {}): Promise<AppendResult> {
    if (!this.isRemote) return this.#local.append(batches, options);
    const { bytes, acks, timeoutMs } = appendArguments(batches, options);
    const part: ProduceHeader[2][number] = [this.topic, this.index, bytes.length, this.topicId, this.epoch];
    if (options.expectedOffset !== undefined) part.push(options.expectedOffset);
    // Acks 0 is forwarded as acks 1, since with acks 0 a refusal would close the connection that other calls share.
    const request: ProduceHeader = [acks || 1, timeoutMs, [part]];
    const { header } = await abortable(this.request(FrameType.Produce, request, timeoutMs, bytes), options.signal);
    const [code, message, baseOffset, logStart] = (header as ProduceReplyHeader)[0][0]!;
    if (code !== '') throw this.#fromLeader(new VarveError(code as ErrorCode, message));
    return { baseOffset, logStart };
  }

  async endTransaction(marker: EndTransactionOptions): Promise<AppendResult> {
    if (!this.isRemote) return this.#local.endTransaction(marker);
    const timeoutMs = checkMarker(marker);
    const { topic, index, topicId, epoch } = this;
    const { producerId, producerEpoch, coordinatorEpoch, result } = marker;
    const request: EndTransactionHeader = [
      topic,
      index,
      topicId,
      epoch,
      { producerId, producerEpoch, coordinatorEpoch, result, timeoutMs },
    ];
    const { header } = await this.request(FrameType.EndTransaction, request, timeoutMs);
    const [baseOffset, logStart] = header as EndTransactionReplyHeader;
    return { baseOffset, logStart };
  }

  get throttled(): boolean {
    return this.isRemote ? this.#forwarder.isBlocked(this.leader) : this.#local.throttled;
  }

  whenWritable(options?: AbortOptions): Promise<void> {
    return unlessAborted(options, () =>
      this.isRemote ? this.#forwarder.whenWritable(this.leader) : this.#local.whenWritable(),
    );
  }

  async read(offset: number, options: PartitionReadOptions = {}): Promise<PartitionRead> {
    if (!this.isRemote) return this.#local.read(offset, options);
    checkOptionNames(options, READ_NAMES);
    const wanted = readRequest(offset, options);
    if (this.#local.canServeAsFollower(wanted)) return this.#local.read(offset, options);
    const { maxBytes, isolation } = wanted;
    const { minBytes, maxWaitMs } = waitOptions(options);
    const request: FetchHeader = [
      this.topic,
      this.index,
      offset,
      maxBytes,
      minBytes,
      maxWaitMs,
      this.topicId,
      isolation,
    ];
    // Add the field `continues`, whose presence makes the leader answer without waiting for the object store.
    if (minBytes === 0) request.push(false);
    const reply = this.request(FrameType.Fetch, request, maxWaitMs + DEFAULT_TIMEOUT_MS);
    const { header, body } = await abortable(reply, options.signal);
    const [highWatermark, logStart, nextOffset, lastStableOffset, aborted] = header as Required<FetchReplyHeader>;
    return {
      offset,
      views: body.length === 0 ? [] : [body],
      bytes: body.length,
      nextOffset,
      highWatermark,
      lastStableOffset,
      logStart,
      abortedTransactions: aborted.map(([producerId, firstOffset]) => ({ producerId, firstOffset })),
    };
  }

  watch(onChange: () => void): () => void {
    return this.#local.watch(onChange);
  }

  offsetFor(at: 'start' | 'end', isolation?: Isolation, options?: AbortOptions): Promise<PartitionOffset>;
  offsetFor(
    at: 'start' | 'end' | number,
    isolation?: Isolation,
    options?: AbortOptions,
  ): Promise<PartitionOffset | undefined>;
  async offsetFor(
    at: 'start' | 'end' | number,
    isolation?: Isolation,
    options?: AbortOptions,
  ): Promise<PartitionOffset | undefined> {
    if (options !== undefined) return unlessAborted(options, () => this.offsetFor(at, isolation));
    if (!this.isRemote) return this.#local.offsetFor(at, isolation);
    checkLookup(at);
    const wanted = at === 'end' ? -1 : at === 'start' ? -2 : at;
    const request: ListOffsetsHeader = [this.topic, this.index, wanted, this.topicId, isolationOf(isolation)];
    const { header } = await this.request(FrameType.ListOffsets, request);
    const [offset, timestamp, epoch] = header as Required<ListOffsetsReplyHeader>;
    return offset < 0 ? undefined : { offset, timestamp, epoch };
  }

  async endOfEpoch(epoch: number): Promise<{ readonly epoch: number; readonly end: number }> {
    if (!this.isRemote) return this.#local.endOfEpoch(epoch);
    const request = [this.topic, this.index, checkInteger('epoch', epoch, -1), this.topicId];
    const [found, end] = (await this.request(FrameType.EndOfEpoch, request)).header as EndOfEpochReplyHeader;
    return { epoch: found, end };
  }

  async deleteBefore(offset: number): Promise<number> {
    if (!this.isRemote) return this.#local.deleteBefore(offset);
    const request = [this.topic, this.index, checkInteger('offset', offset, 0), this.topicId];
    return (await this.request(FrameType.DeleteRecords, request)).header[0] as number;
  }

  producer(producerId: number): ProducerDescription | undefined {
    return this.#local.producer(producerId);
  }

  producers(): ProducerDescription[] {
    return this.#local.producers();
  }

  /** Sends a request to the remote leader. */
  async request(
    type: FrameType,
    header: readonly unknown[],
    timeoutMs = DEFAULT_TIMEOUT_MS,
    body?: Buffer,
  ): Promise<Reply> {
    const { leader } = this;
    try {
      return await this.#calls.add(leader, type, this.#forwarder.request(leader, type, header, timeoutMs, body));
    } catch (error) {
      throw this.#fromLeader(error as VarveError);
    }
  }

  #fromLeader(error: VarveError): VarveError {
    if (error.code === 'FRAME_TOO_LARGE') return new VarveError('BATCH_TOO_LARGE', error.message, { cause: error });
    if (!LEADER_NOT_READY.has(error.code) || this.isDeleted) return error;
    return new VarveError('NOT_LEADER', error.message, { cause: error });
  }
}
