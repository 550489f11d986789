/**
 * Reads one partition for a consumer, prefetching one response. This bounds memory, and overlaps fetching with processing.
 *
 * Offsets alone cannot prove that no record was skipped: a log that was truncated and has grown again holds other records at the
 * same offsets. So the epoch of the last delivered record is kept, and when the next one has another epoch, the leader is asked
 * where the old one ended (KIP-320). After a change of leader that costs one request.
 *
 * The bytes of an answer are taken out of the objects that its promises hold. With many partitions those promises wait long
 * enough to reach V8's old generation, where they would keep the bytes until a full collection.
 */
import { VarveError } from '../../errors/errors.js';
import { epochAt } from '../../record/record-batch.js';
import type { ClusterClient } from '../cluster-client.js';
import { FetchPipeline } from './fetch-pipeline.js';
import { checkFetched, type FetchedBatches } from './fetched-batches.js';
import { EARLIEST, endOfEpoch, LATEST, listOffset, listStart } from '../list-offset.js';
import type { ConsumerPosition, SeekTarget, TopicPartition } from '../options.js';
import { type FetchOptions, fetchFrom } from './node-fetches.js';

/** A fetch response and the position that it was requested for. */
export interface Fetched extends FetchedBatches {
  readonly from: ConsumerPosition;
  readonly generation: number;
}

type Settled = { readonly fetched: Fetched } | { readonly error: unknown };

/** A start position, or a function that looks it up. */
type Start = SeekTarget | (() => Promise<SeekTarget>);

interface Located {
  readonly target: SeekTarget;
  readonly from: ConsumerPosition;
}

/** Where an open transaction begins, and where the stored records end. */
export interface HeldAt {
  readonly lastStableOffset: number;
  readonly highWatermark: number;
}

export interface ReaderEvents {
  /** Called when a response or an error is ready for `take`. */
  onReady(): void;
  onMove(reader: PartitionReader): void;
}

/** An unknown leader epoch. */
const UNKNOWN = -1;

export class PartitionReader {
  readonly topic: string;
  readonly partition: number;
  readonly name: string;
  readonly #cluster: ClusterClient;
  readonly #options: FetchOptions;
  readonly #events: ReaderEvents;
  /** The position after the last delivered record. Undefined until looked up. */
  #position: ConsumerPosition | undefined;
  /** Where the next fetch begins. */
  #next: Start;
  /** The pending lookup of the start position. A fetch and a commit share it, so that they agree on where 'latest' is. */
  #locating: Promise<Located> | undefined;
  #isSought = false;
  #recordsEnd = 0;
  #heldAt: HeldAt | undefined;
  /** Id of the topic being read, which may since have been recreated. */
  #topicId: string | undefined;
  /** The offset up to which records were delivered. A log that ends below it was truncated. */
  #givenTo = 0;
  /** Incremented by `seek`, so that responses to earlier fetches are dropped. */
  #generation = 0;
  #isReading = false;
  #ready: Settled | undefined;
  #pipeline: FetchPipeline | undefined;

  constructor(
    cluster: ClusterClient,
    { topic, partition }: TopicPartition,
    from: Start,
    options: FetchOptions,
    events: ReaderEvents,
    isPipelined: boolean,
  ) {
    this.topic = topic;
    this.partition = partition;
    this.name = `${topic}-${partition}`;
    this.#cluster = cluster;
    this.#next = from;
    this.#options = options;
    this.#events = events;
    if (isPipelined) this.#pipeline = new FetchPipeline(options);
  }

  get position(): ConsumerPosition | undefined {
    return this.#position;
  }

  /** Id of the topic that the position refers to; undefined if nothing was read since the last `seek`. */
  get topicId(): string | undefined {
    return this.#topicId;
  }

  /** The end of the last delivered record. Only control batches and aborted transactions lie between it and the position. */
  get recordsEnd(): number {
    return this.#recordsEnd;
  }

  /** Set if the last response was followed by records that wait for an open transaction. */
  get heldAt(): HeldAt | undefined {
    return this.#heldAt;
  }

  get isSought(): boolean {
    return this.#isSought;
  }

  get isReading(): boolean {
    return this.#isReading;
  }

  get isReady(): boolean {
    return this.#ready !== undefined;
  }

  /** Starts a fetch, unless one is in flight or ready. */
  read(): void {
    if (this.#isReading || this.#ready !== undefined) return;
    this.#isReading = true;
    const generation = this.#generation;
    const settle = (ready: Settled): void => {
      if (generation !== this.#generation) return;
      this.#isReading = false;
      this.#ready = ready;
      this.#events.onReady();
    };
    this.#fetchNext(generation).then(
      (fetched) => settle({ fetched }),
      (error: unknown) => settle({ error }),
    );
  }

  /** Returns the ready response and prefetches the next. @throws the fetch's error; `read` then retries at the same position */
  take(): Fetched {
    const ready = this.#ready!;
    this.#ready = undefined;
    if ('error' in ready) throw ready.error;
    const fetched = { ...ready.fetched, batches: (ready.fetched.batches as Buffer[]).splice(0) };
    const { nextOffset, highWatermark, lastStableOffset = highWatermark } = fetched;
    this.#next = { offset: nextOffset, epoch: epochBehind(fetched) };
    const end = this.#options.isolation === 'read_committed' ? lastStableOffset : highWatermark;
    this.#heldAt = nextOffset >= end && nextOffset < highWatermark ? { lastStableOffset, highWatermark } : undefined;
    if (nextOffset < end) this.read();
    return fetched;
  }

  /** Marks the records below `offset` as delivered. `epoch` is that of the last one. */
  give(offset: number, epoch: number, recordsEnd = offset): void {
    const hasMoved = offset !== this.#position?.offset;
    this.#position = { offset, epoch };
    this.#givenTo = offset;
    this.#recordsEnd = recordsEnd;
    if (hasMoved) this.#events.onMove(this);
  }

  /** Marks a whole response as delivered. @param records its records, if decoded */
  giveAll(fetched: Fetched, records?: readonly { readonly offset: number }[]): void {
    const last = records?.at(-1);
    const recordsEnd = records && (last === undefined ? this.#recordsEnd : last.offset + 1);
    this.give(fetched.nextOffset, epochBehind(fetched), recordsEnd);
  }

  seek(target: SeekTarget): void {
    this.#position = typeof target === 'number' ? { offset: target, epoch: UNKNOWN } : undefined;
    this.#givenTo = 0;
    this.#topicId = undefined;
    this.#isSought = true;
    this.#restart(target);
    if (this.#position !== undefined) this.#recordsEnd = this.#position.offset;
    this.#events.onMove(this);
  }

  /** Looks up the position of a pending `seek`; undefined if there was no seek. */
  async sought(): Promise<ConsumerPosition | undefined> {
    return this.#isSought ? (await this.#locate()).from : undefined;
  }

  /** Refetches the records that were taken but not delivered. */
  rewind(): void {
    this.#restart(this.#position ?? this.#next);
  }

  /** False if a seek or rewind has outdated the response. */
  isCurrent({ generation }: Fetched): boolean {
    return generation === this.#generation;
  }

  #restart(target: Start): void {
    this.#next = target;
    this.#heldAt = undefined;
    this.#locating = undefined;
    this.#generation++;
    this.#pipeline?.close();
    this.#pipeline &&= new FetchPipeline(this.#options);
    this.#isReading = false;
    this.#ready = undefined;
  }

  #locate(): Promise<Located> {
    const generation = this.#generation;
    this.#locating ??= this.#resolve(this.#next, generation).finally(() => {
      if (generation === this.#generation) this.#locating = undefined;
    });
    return this.#locating;
  }

  async #resolve(start: Start, generation: number): Promise<Located> {
    const target = typeof start === 'function' ? await start() : start;
    const from = await this.lookUp(target);
    if (generation !== this.#generation) return { target, from };
    this.#next = from;
    // The records below this position were delivered to an earlier consumer of the group.
    if (from.epoch !== UNKNOWN) this.#givenTo = Math.max(this.#givenTo, from.offset);
    if (this.#position === undefined) {
      this.#position = from;
      this.#recordsEnd = from.offset;
      this.#events.onMove(this);
    }
    return { target, from };
  }

  async #fetchNext(generation: number): Promise<Fetched> {
    // Capture the pipeline now: a seek replaces it, and this fetch must not use the new one.
    const pipeline = this.#pipeline;
    const { target, from } = await this.#locate();
    let fetched: FetchedBatches;
    try {
      fetched = await this.#fetch(from.offset, pipeline);
    } catch (error) {
      // The log start has moved meanwhile: look it up again.
      if (target !== 'earliest' || !isOutOfRange(error) || generation !== this.#generation) throw error;
      this.#next = target;
      this.#position = undefined;
      return this.#fetchNext(generation);
    }
    await this.#checkHistory(from, fetched);
    return { ...fetched, from, generation };
  }

  async lookUp(target: SeekTarget): Promise<ConsumerPosition> {
    if (typeof target === 'number') return { offset: target, epoch: UNKNOWN };
    if (target === 'earliest') return this.#edge(EARLIEST);
    const { isolation } = this.#options;
    if (target === 'latest') return this.#edge(LATEST, isolation);
    if ('offset' in target) return target;
    if ('epoch' in target) {
      const { end } = await endOfEpoch(this.#cluster, this.topic, this.partition, target.epoch - 1);
      return { offset: end, epoch: UNKNOWN };
    }
    // Look up the end first, so that records appended between the two requests are not skipped.
    const end = await this.#edge(LATEST, isolation);
    const { offset } = await listOffset(this.#cluster, this.topic, this.partition, target.time, isolation);
    return offset < 0 ? end : { offset, epoch: UNKNOWN };
  }

  async #edge(
    which: typeof EARLIEST | typeof LATEST,
    isolation?: FetchOptions['isolation'],
  ): Promise<ConsumerPosition> {
    const { offset } = await listOffset(this.#cluster, this.topic, this.partition, which, isolation);
    return { offset, epoch: UNKNOWN };
  }

  async #fetch(offset: number, pipeline: FetchPipeline | undefined): Promise<FetchedBatches> {
    try {
      return await this.#ask(offset, pipeline);
    } catch (error) {
      if (!isOutOfRange(error)) throw error;
    }
    // The error may have come from a stale leader. Ask the current one.
    await this.#cluster.recover(this.topic, this.partition, 0);
    for (;;) {
      try {
        return await this.#ask(offset);
      } catch (error) {
        if (!isOutOfRange(error)) throw error;
        const skipped = await this.#outOfRange(offset, error);
        if (skipped !== undefined) return skipped;
      }
    }
  }

  async #ask(offset: number, pipeline?: FetchPipeline): Promise<FetchedBatches> {
    const { topic, partition } = this;
    const options = this.#options;
    let others = 0;
    const timeoutMs = options.requestTimeoutMs + options.maxWaitMs;
    const reply = await this.#cluster.withLeader(topic, partition, timeoutMs, (link, topicId, leftMs) => {
      this.#topicId ??= topicId;
      const read = [topic, partition, offset, topicId] as const;
      if (topicId === this.#topicId)
        return pipeline?.fetch(link, read, leftMs) ?? fetchFrom(link, read, options, leftMs);
      const message = `topic "${topic}" was deleted and created again; call seek() to read the new topic`;
      // The other topic id may come from a node with stale metadata, so retry once per node before failing.
      if (others++ < this.#cluster.nodes.size) throw new VarveError('NOT_LEADER', message);
      throw new VarveError('UNKNOWN_TOPIC', message);
    });
    const { header, body } = reply;
    Object.assign(reply, { body: undefined });
    return checkFetched(this.name, offset, header, body);
  }

  /**
   * Handles a position below the log start (retention) or above the end (invalid, or truncated).
   * @returns an empty response that moves to the log start, if that skips no record; undefined to retry
   * @throws VarveError OFFSET_OUT_OF_RANGE, LOG_TRUNCATED
   */
  async #outOfRange(position: number, cause: VarveError): Promise<FetchedBatches | undefined> {
    const { offset: end } = await this.#edge(LATEST);
    if (position > end && position <= this.#givenTo) {
      throw this.#truncated(`ends at offset ${end}, but this consumer has read up to ${position}`, cause);
    }
    const { offset: start, recordsEnd } = await listStart(this.#cluster, this.topic, this.partition);
    // The error came from a stale leader: unlike a fetch, the end lookup confirms leadership with a majority.
    if (position >= start && position <= end) return undefined;
    if (position >= recordsEnd && position < start) {
      return { batches: [], nextOffset: start, highWatermark: Math.max(start, end), logStart: start };
    }
    throw new VarveError(
      'OFFSET_OUT_OF_RANGE',
      `offset ${position} is out of range for ${this.name}, which holds ${start} to ${end}. Seek to an offset in that range, "earliest" or "latest"`,
      { cause },
    );
  }

  async #checkHistory({ offset, epoch }: ConsumerPosition, { batches }: FetchedBatches): Promise<void> {
    const next = batches[0];
    if (epoch === UNKNOWN || next === undefined || epochAt(next, 0) === epoch) return;
    const held = await endOfEpoch(this.#cluster, this.topic, this.partition, epoch);
    // An unknown epoch is accepted, since a log that starts at this offset does not know the epoch before it.
    if (held.end >= offset && (held.epoch === epoch || held.epoch === UNKNOWN)) return;
    const parted = Math.min(held.end, offset);
    throw this.#truncated(`diverges at offset ${parted} from the records that this consumer has read up to ${offset}`);
  }

  #truncated(what: string, cause?: VarveError): VarveError {
    return new VarveError(
      'LOG_TRUNCATED',
      `${this.name} ${what}: the cluster lost committed records (unclean recovery, or a flush mode that allows it). Seek to continue`,
      cause === undefined ? {} : { cause },
    );
  }
}

/** The leader epoch of the last record below `nextOffset`. */
function epochBehind({ batches, from, nextOffset }: Fetched): number {
  const last = batches.at(-1);
  if (last !== undefined) return epochAt(last, 0);
  return nextOffset === from.offset ? from.epoch : UNKNOWN;
}

function isOutOfRange(error: unknown): error is VarveError {
  return error instanceof VarveError && error.code === 'OFFSET_OUT_OF_RANGE';
}
