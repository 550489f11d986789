/**
 * The consumer. Each partition has a reader (partition-reader.ts), and the readers of one node share a fetch (node-fetches.ts).
 * What a group commits is decided in group-offsets.ts.
 *
 * If only control batches were deleted beyond its position, a consumer continues at the log start. The leader can tell while the
 * batch that records the deletion is within the log's first 4 MiB; otherwise the result is `OFFSET_OUT_OF_RANGE`.
 */
import { type AbortOptions, abortable, checkSignal, unlessAborted } from '../../concurrency/abort.js';
import { turn } from '../../system/environment.js';
import { VarveError } from '../../errors/errors.js';
import { type ClientRuntime, ClusterClient } from '../cluster-client.js';
import { CommittedPositions } from '../committed-positions.js';
import { type FetchedBatches, recordsOf } from './fetched-batches.js';
import { GroupOffsets, type Origin } from './group-offsets.js';
import type {
  ConsumerOptions,
  ConsumerPosition,
  ConsumerRecord,
  RunOptions,
  SeekTarget,
  TopicPartition,
} from '../options.js';
import { PIPELINE_BYTES } from './node-fetches.js';
import { type Fetched, PartitionReader, type ReaderEvents } from './partition-reader.js';
import { type DecodedAnswer, iterateRecords } from './record-iterator.js';
import {
  checkAssignment,
  checkSeekTarget,
  type ResolvedConsumerOptions,
  resolveConsumerOptions,
} from '../resolved-options.js';

/** How often a consumer of a whole topic asks whether partitions were added. */
const LOOK_AGAIN_MS = 5000;

interface Answer {
  readonly reader: PartitionReader;
  readonly fetched: Fetched;
}

/**
 * Reads the committed records of some or all partitions of a topic, in order and without gaps within each partition.
 *
 * Guarantees:
 *   - No record is skipped, and none is repeated except after `seek`. A deleted offset (OFFSET_OUT_OF_RANGE), a log that lost
 *     records already read (LOG_TRUNCATED) and a checksum mismatch (CORRUPT_BATCH) are errors. They leave the position unchanged;
 *     use `seek` to continue.
 *   - Records of aborted transactions are left out, and an open one holds back all that follows it, unless `isolation` says otherwise.
 *   - With a `name`, the cluster stores committed offsets, and the group's next consumer resumes there, in any process.
 *     Uncommitted records are then delivered again.
 *   - If two consumers of a group read the same partition, the later one owns it; the other's next commit fails with
 *     CONSUMER_FENCED.
 *   - A leader change only delays a poll. After requestTimeoutMs it fails with TIMEOUT, and can be repeated.
 *   - Memory is bounded: the records last returned, plus one prefetched response per partition. Unless `maxBytes` is set, a
 *     backlog adds up to 16 more per node.
 */
export class Consumer implements AsyncIterable<ConsumerRecord> {
  /** The validated options, with defaults filled in; frozen. */
  readonly options: ResolvedConsumerOptions;
  readonly #cluster: ClusterClient;
  readonly #group: GroupOffsets | undefined;
  readonly #isPipelined: boolean;
  /** The partition readers; undefined until it is known how many partitions the topic has. */
  #readers: readonly PartitionReader[] | undefined;
  /** Whether the consumer reads all partitions of the topic, including those added later. */
  #isWholeTopic: boolean;
  #lookAgainAtMs = 0;
  /** Where a partition starts if it has no seek target and no committed offset. */
  #from: SeekTarget;
  /** The target of a `seek` made before the partitions were known. It overrides committed offsets. */
  #sought: SeekTarget | undefined;
  /** The round-robin counter that picks the next reader when several have records. */
  #turn = 0;
  #wake: (() => void) | undefined;
  /** Incremented to interrupt a waiting poll. */
  #interruptions = 0;
  #isPolling = false;
  #isClosed = false;

  /**
   * Connects on first use.
   * @param runtime for Varve's simulator only
   * @throws VarveError INVALID_ARGUMENT, INVALID_TOPIC
   */
  constructor(options: ConsumerOptions, runtime?: ClientRuntime) {
    this.options = resolveConsumerOptions(options);
    this.#cluster = new ClusterClient(this.options, runtime);
    const { name, topic, partition, from } = this.options;
    this.#isWholeTopic = topic !== undefined && partition === undefined;
    if (name !== undefined) this.#group = new GroupOffsets(new CommittedPositions(this.#cluster, name));
    this.#from = from;
    this.#isPipelined = options.maxBytes === undefined;
    if (topic === undefined) this.#setReaders([]);
    else if (partition !== undefined) this.#setReaders([this.#newReader({ topic, partition }, 'named')]);
  }

  /** The assigned partitions; empty until the topic's partition count is known. */
  get assignment(): readonly TopicPartition[] {
    return (this.#readers ?? []).map(({ topic, partition }) => ({ topic, partition }));
  }

  /**
   * The position after the last delivered record, for each partition where reading has begun. You can store these yourself, for
   * example with your results, and pass them to `seek`.
   */
  get positions(): readonly (TopicPartition & ConsumerPosition)[] {
    return (this.#readers ?? []).flatMap(({ topic, partition, position }) =>
      position === undefined ? [] : [{ topic, partition, ...position }],
    );
  }

  /**
   * The partitions whose last fetch has stopped at an open transaction, which begins at `lastStableOffset`. The records from there up to
   * `highWatermark` are delivered once it has ended. With 'read_uncommitted' there are none.
   */
  get heldBack(): readonly (TopicPartition & { readonly lastStableOffset: number; readonly highWatermark: number })[] {
    return (this.#readers ?? []).flatMap(({ topic, partition, heldAt }) =>
      heldAt === undefined ? [] : [{ topic, partition, ...heldAt }],
    );
  }

  /** Offset of the next record of the first partition, for single-partition consumers; undefined until it was looked up. */
  get position(): number | undefined {
    return this.#readers?.[0]?.position?.offset;
  }

  /**
   * Replaces the assignment. Partitions that stay assigned keep their positions. A poll that is running returns nothing more.
   * @throws VarveError INVALID_ARGUMENT, INVALID_TOPIC
   */
  assign(partitions: readonly TopicPartition[]): void {
    const before = this.#readers ?? [];
    const readers = checkAssignment(partitions).map(
      (place) => before.find((reader) => isSame(reader, place)) ?? this.#newReader(place, 'named'),
    );
    for (const reader of before) if (!readers.includes(reader)) reader.rewind();
    this.#setReaders(readers);
    this.#isWholeTopic = false;
    this.#interrupt();
  }

  /**
   * Moves the position of one partition, or of all assigned ones. A poll that is running returns nothing more.
   * @throws VarveError INVALID_ARGUMENT, also for a partition that is not assigned
   */
  seek(target: SeekTarget, only?: TopicPartition): void {
    checkSeekTarget('target', target);
    const readers = only === undefined ? this.#readers : this.#readers?.filter((reader) => isSame(reader, only));
    if (only !== undefined && !readers?.length) {
      throw new VarveError('INVALID_ARGUMENT', `${only.topic}-${only.partition} is not assigned to this consumer`);
    }
    if (readers === undefined) this.#from = this.#sought = target;
    else for (const reader of readers) reader.seek(target);
    this.#interrupt();
  }

  /**
   * The next records, all of one partition: waits up to maxWaitMs for some; an empty array when there were none.
   * @throws VarveError OFFSET_OUT_OF_RANGE, LOG_TRUNCATED, CORRUPT_BATCH, UNKNOWN_TOPIC, UNKNOWN_PARTITION, TIMEOUT,
   *   CLOSED; INVALID_ARGUMENT while another poll is running; the signal's reason, which leaves the position unchanged
   */
  async poll(options?: AbortOptions): Promise<ConsumerRecord[]> {
    const answer = await this.#nextRecords(options?.signal);
    if (!answer?.reader.isCurrent(answer.fetched)) return [];
    answer.reader.giveAll(answer.fetched, answer.records);
    return answer.records;
  }

  /**
   * Like `poll`, but returns whole batches as they are stored, for tools and proxies that decode them themselves or not at all. Checksums
   * are verified. The first batch may begin below the position; control batches are included, and so are the batches of
   * `abortedTransactions`.
   */
  fetchBatches(options?: AbortOptions): Promise<TopicPartition & FetchedBatches> {
    return this.#exclusively(async () => {
      for (;;) {
        const answer = await this.#next(options?.signal);
        if (answer === undefined) continue;
        const { reader, fetched } = answer;
        reader.giveAll(fetched);
        const { topic, partition } = reader;
        const { from: _, generation: __, ...batches } = fetched;
        return { topic, partition, ...batches };
      }
    });
  }

  /**
   * Iterates over records until the consumer is closed, throwing as `poll` does. A new loop resumes after the last delivered
   * record.
   */
  [Symbol.asyncIterator](): AsyncGenerator<ConsumerRecord, void, undefined> {
    return iterateRecords(
      () => !this.#isClosed,
      () => this.#unlessClosed(() => this.#nextRecords()),
    );
  }

  /**
   * Calls `eachBatch` with one partition's records at a time, awaiting each call, until the consumer is closed or the signal
   * aborted. With a `name` the position is committed after each batch.
   * @throws what `eachBatch` threw: these records are delivered again when reading resumes; VarveError as `poll` and `commit`
   */
  async run({ eachBatch, signal }: RunOptions): Promise<void> {
    const onAbort = (): void => this.#interrupt();
    signal?.addEventListener('abort', onAbort);
    try {
      while (!this.#isClosed && !signal?.aborted) {
        const answer = await this.#unlessClosed(() => this.#nextRecords());
        if (answer === undefined) {
          if (this.#group?.hasMoved && !signal?.aborted) await this.#unlessClosed(() => this.commit());
          continue;
        }
        const { reader, fetched, records } = answer;
        // Block concurrent polls, which would move the position past these records even if `eachBatch` fails.
        this.#isPolling = true;
        try {
          await eachBatch({ topic: reader.topic, partition: reader.partition, records });
        } catch (error) {
          if (reader.isCurrent(fetched)) reader.rewind();
          throw error;
        } finally {
          this.#isPolling = false;
        }
        if (reader.isCurrent(fetched)) reader.giveAll(fetched, records);
        if (this.#group !== undefined) await this.#unlessClosed(() => this.commit());
      }
    } finally {
      signal?.removeEventListener('abort', onAbort);
    }
  }

  /**
   * Commits the given positions, or else the current `positions`, for the consumer's group. Resolves when a majority has them on
   * disk. Commit only processed records: the group's next consumer starts there. After a `seek`, its target is looked up and
   * committed.
   * @throws VarveError CONSUMER_FENCED when a later consumer of this name has a partition, TIMEOUT, CLOSED; INVALID_ARGUMENT for
   *   a consumer without a name
   */
  async commit(positions?: readonly (TopicPartition & ConsumerPosition)[], options?: AbortOptions): Promise<void> {
    if (options?.signal !== undefined) return unlessAborted(options, () => this.commit(positions));
    if (this.#group === undefined) {
      throw new VarveError('INVALID_ARGUMENT', "committing offsets needs a consumer group: set the consumer's name");
    }
    if (positions !== undefined) return this.#group.commit(positions);
    const isSoughtEarly = this.#readers === undefined && this.#sought !== undefined;
    return this.#group.commitPositions(isSoughtEarly ? this.#assigned() : undefined);
  }

  /** Disconnects, and commits nothing. A poll that is running fails with CLOSED; iteration and `run` end. */
  async close(): Promise<void> {
    this.#isClosed = true;
    this.#cluster.close();
    this.#interrupt();
  }

  /** Calls `close`, for `await using`. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  #newReader(place: TopicPartition, origin: Origin): PartitionReader {
    const group = this.#group;
    const from = this.#from;
    const begin = group ? () => group.begin(reader, from, origin) : origin === 'added' ? 'earliest' : from;
    const events: ReaderEvents = { onReady: () => this.#wake?.(), onMove: (moved) => group?.onMove(moved) };
    const reader: PartitionReader = new PartitionReader(
      this.#cluster,
      place,
      begin,
      this.options,
      events,
      this.#isPipelined,
    );
    return reader;
  }

  #setReaders(readers: readonly PartitionReader[]): void {
    this.#readers = readers;
    this.#group?.assign(readers);
  }

  #interrupt(): void {
    this.#interruptions++;
    this.#wake?.();
  }

  /** The next fetch response with records; undefined if there were none within maxWaitMs, or reading was interrupted. */
  #nextRecords(signal?: AbortSignal): Promise<DecodedAnswer | undefined> {
    return this.#exclusively(async () => {
      for (;;) {
        const answer = await this.#next(signal);
        if (answer === undefined) return undefined;
        const { reader, fetched } = answer;
        let records: ConsumerRecord[];
        try {
          records = recordsOf(reader, fetched);
        } catch (error) {
          if (reader.isCurrent(fetched)) reader.rewind();
          throw error;
        }
        if (!reader.isCurrent(fetched)) return undefined;
        if (records.length > 0) return { reader, fetched, records };
        // Skip a response that has only control batches.
        reader.giveAll(fetched, records);
        this.#group?.followControlBatches(reader);
        if (fetched.nextOffset === fetched.from.offset) return undefined;
      }
    });
  }

  /** The next fetch response, which is empty if no partition had anything within maxWaitMs; undefined if reading was interrupted. */
  async #next(signal: AbortSignal | undefined): Promise<Answer | undefined> {
    checkSignal(signal);
    const interruptions = this.#interruptions;
    const readers = await abortable(this.#assigned(), signal);
    const idle = new Set<PartitionReader>();
    while (interruptions === this.#interruptions) {
      for (const reader of readers) reader.read();
      const reader = this.#nextReady(readers);
      if (reader === undefined) {
        const woken = new Promise<void>((resolve) => {
          this.#wake = resolve;
        });
        await abortable(woken, signal);
        continue;
      }
      const fetched = reader.take();
      if (reader.isReading && fetched.batches.reduce((sum, { length }) => sum + length, 0) >= PIPELINE_BYTES) {
        // Yield twice, so that the next fetch goes out (just after the first turn) before the caller processes these
        // records.
        await turn(this.#cluster.environment);
        await turn(this.#cluster.environment);
        if (!reader.isCurrent(fetched)) continue;
        if (interruptions !== this.#interruptions) {
          reader.rewind();
          break;
        }
      }
      const isEmpty = fetched.nextOffset === fetched.from.offset;
      if (!isEmpty || idle.add(reader).size === readers.length) return { reader, fetched };
      this.#group?.followControlBatches(reader);
    }
    if (this.#isClosed) throw new VarveError('CLOSED', 'the consumer was closed');
    return undefined;
  }

  /** Picks a reader with a response, round-robin, so that a busy partition cannot starve the others. */
  #nextReady(readers: readonly PartitionReader[]): PartitionReader | undefined {
    for (let i = 0; i < readers.length; i++) {
      const at = (this.#turn + i) % readers.length;
      if (!readers[at]!.isReady) continue;
      this.#turn = at + 1;
      return readers[at];
    }
    return undefined;
  }

  async #assigned(): Promise<readonly PartitionReader[]> {
    if (this.#readers === undefined) {
      const topic = this.options.topic!;
      const { partitions } = await this.#cluster.topic(topic);
      // `assign` may have been called meanwhile.
      if (this.#readers === undefined) {
        const readers = partitions.map((_, partition) => this.#newReader({ topic, partition }, 'topic'));
        this.#setReaders(readers);
        if (this.#sought !== undefined) for (const reader of readers) reader.seek(this.#sought);
      }
      this.#lookAgainAtMs = this.#cluster.environment.monotonic() + LOOK_AGAIN_MS;
    } else if (this.#isWholeTopic && this.#cluster.environment.monotonic() >= this.#lookAgainAtMs) {
      this.#lookAgainAtMs = this.#cluster.environment.monotonic() + LOOK_AGAIN_MS;
      // Errors are ignored here, since fetches report an unreachable cluster.
      this.#addPartitions().catch(() => {});
    }
    if (this.#readers?.length) return this.#readers;
    throw new VarveError('INVALID_ARGUMENT', 'this consumer has no partitions: set a topic, or call `assign`');
  }

  /** Discovers partitions that were added to the topic, and reads them from their start. */
  async #addPartitions(): Promise<void> {
    const topic = this.options.topic!;
    await this.#cluster.refresh(topic);
    const { partitions } = await this.#cluster.topic(topic);
    if (!this.#isWholeTopic) return;
    // A recreated topic may have fewer partitions.
    const readers = this.#readers!.slice(0, partitions.length);
    while (readers.length < partitions.length) {
      readers.push(this.#newReader({ topic, partition: readers.length }, 'added'));
    }
    this.#setReaders(readers);
  }

  async #exclusively<T>(action: () => Promise<T>): Promise<T> {
    if (this.#isClosed) throw new VarveError('CLOSED', 'the consumer is closed');
    if (this.#isPolling) {
      throw new VarveError('INVALID_ARGUMENT', 'a poll is already in progress; await it before polling again');
    }
    this.#isPolling = true;
    try {
      return await action();
    } catch (error) {
      if (this.#isClosed) throw new VarveError('CLOSED', 'the consumer was closed', { cause: error });
      throw error;
    } finally {
      this.#isPolling = false;
    }
  }

  /** Runs `action`, but returns undefined instead of throwing if the consumer was closed, so that loops end cleanly. */
  async #unlessClosed<T>(action: () => Promise<T>): Promise<T | undefined> {
    try {
      return await action();
    } catch (error) {
      if (this.#isClosed) return undefined;
      throw error;
    }
  }
}

function isSame(a: TopicPartition, b: TopicPartition): boolean {
  return a.topic === b.topic && a.partition === b.partition;
}
