/** What RocketMQ calls a message queue: one partition, written and read as messages, on any node. */
import {
  BatchBuilder,
  type Environment,
  type Node,
  type Partition,
  type PartitionRead,
  type Record,
  retry,
  type TopicView,
  VarveError,
} from '../../../main.js';
import { IdempotentAppender } from '../../../topic-access/appender.js';
import { LARGE_BODY_BYTES, type Message, type StoredMessage } from '../protocol/message.js';
import { fromRecord, overheadBytes, toRecord } from './records.js';

/**
 * Clients retry at once and only twice, so the broker itself retries through an election. Its timeout is below the
 * clients' 3 s, so that an abandoned send is not appended after their next one.
 */
const RETRY_POLICY = { timeoutMs: 2500, maxPauseMs: 20 } as const;
/** The topic property that makes replication asynchronous. */
const REPLICATION = 'rocketmq.replication';
/** Sends are gathered into batches of about this size. */
const BATCH_BYTES = 256 * 1024;
const SPARE_BUILDERS = 16;
const READ_BYTES = 128 * 1024;
const READ_AHEAD_BYTES = 32 * 1024 * 1024;
const READ_AHEAD_MS = 2000;

/** Records from an offset on, and the partition's bounds. */
export interface Page {
  readonly records: readonly Record[];
  readonly nextOffset: number;
  /** Memory that the page keeps alive. */
  readonly bytes: number;
  readonly start: number;
  readonly end: number;
}

/** Briefly caches the rest of a page, so that a batch of thousands is decoded once for many pulls of 32. */
export class ReadAhead {
  /** The pages that were read ahead, oldest first. */
  readonly #pages = new Map<string, { readonly page: Page; readonly bytes: number; readonly at: number }>();
  readonly #environment: Environment;
  #bytes = 0;

  constructor(environment: Environment) {
    this.#environment = environment;
  }

  put(key: string, page: Page): void {
    this.take(key);
    const bytes = Math.max(page.bytes, READ_BYTES);
    const now = this.#environment.monotonic();
    for (const [oldest, { at }] of this.#pages) {
      if (this.#bytes + bytes <= READ_AHEAD_BYTES && now - at < READ_AHEAD_MS) break;
      this.take(oldest);
    }
    this.#pages.set(key, { page, bytes, at: now });
    this.#bytes += bytes;
  }

  take(key: string): Page | undefined {
    const kept = this.#pages.get(key);
    if (kept === undefined) return undefined;
    this.#pages.delete(key);
    this.#bytes -= kept.bytes;
    return this.#environment.monotonic() - kept.at < READ_AHEAD_MS ? kept.page : undefined;
  }
}

/** The messages that will be appended together. */
interface OpenBatch {
  readonly builder: BatchBuilder;
  readonly timestamp: number;
  readonly baseOffset: Promise<number>;
}

type OnArrival = (read?: PartitionRead) => void;

export class MessageQueue {
  readonly partition: Partition;
  /** The queue's number in the cluster, once this node has asked for it. */
  number: number | undefined;
  readonly #node: Node;
  readonly #readAhead: ReadAhead;
  /** Builders kept for reuse, shared by all queues. */
  readonly #spareBuilders: BatchBuilder[];
  readonly #key: string;
  /** The long polls that share a read, by offset. */
  readonly #polls = new Map<number, Set<OnArrival>>();
  #appender: IdempotentAppender | undefined;
  #open: OpenBatch | undefined;

  constructor(node: Node, partition: Partition, readAhead: ReadAhead, spareBuilders: BatchBuilder[]) {
    this.#node = node;
    this.#spareBuilders = spareBuilders;
    this.partition = partition;
    this.#readAhead = readAhead;
    this.#key = partition.topicId.slice(0, 14) + partition.index.toString(16).padStart(6, '0');
  }

  /**
   * Appends messages, all or none, together with others that arrive in the same read from a socket.
   * @param bytes at least the messages' size as records, and at most the topic's `maxBatchBytes`
   * @param onAppended gets the offset of the first message
   */
  append<T>(
    topic: TopicView,
    messages: readonly Message[],
    bytes: number,
    onAppended: (offset: number) => T | Promise<T>,
  ): Promise<T> {
    const limit = Math.min(BATCH_BYTES, topic.settings.maxBatchBytes);
    if (this.#open !== undefined && this.#open.builder.sizeBytes + bytes > limit) this.#open = undefined;
    const { builder, baseOffset, timestamp } = this.#open ?? this.#begin(topic);
    const index = builder.count;
    for (const message of messages) {
      const { key, value, headers } = toRecord(message);
      builder.append(timestamp, key, value, headers);
    }
    return baseOffset.then((offset) => onAppended(offset + index));
  }

  #begin(topic: TopicView): OpenBatch {
    const builder = this.#spareBuilders.pop() ?? new BatchBuilder();
    const acks = topic.properties[REPLICATION] === 'async' ? 1 : 'all';
    let bytes = 0;
    const onSeal = (): void => {
      bytes = builder.sizeBytes;
      if (this.#open?.builder === builder) this.#open = undefined;
    };
    this.#appender ??= new IdempotentAppender(this.partition, this.#node, RETRY_POLICY.timeoutMs);
    const baseOffset = this.#appender.appendBatch(builder, acks, onSeal).then((offset) => {
      // Reuse the builder only after success: after a failure, the connection to the leader may still hold its bytes.
      if (bytes <= BATCH_BYTES && this.#spareBuilders.length < SPARE_BUILDERS) this.#spareBuilders.push(builder);
      return offset;
    });
    this.#open = { builder, timestamp: this.#node.environment.now(), baseOffset };
    return this.#open;
  }

  /** The page that an earlier pull has cached at this offset, if any. */
  kept(offset: number): Page | undefined {
    const kept = this.#readAhead.take(`${this.#key} ${offset}`);
    return kept !== undefined && offset >= this.partition.start ? this.share(offset, kept) : undefined;
  }

  /** Caches a page that begins with a large message, so that all its consumers share one copy. */
  share(offset: number, page: Page): Page {
    if ((page.records[0]?.value?.length ?? 0) >= LARGE_BODY_BYTES) this.#readAhead.put(`${this.#key} ${offset}`, page);
    return page;
  }

  /** @throws VarveError OFFSET_OUT_OF_RANGE */
  read(offset: number, maxWaitMs: number, from: 'leader' | 'any replica' = 'any replica'): Promise<PartitionRead> {
    const { environment } = this.#node;
    const deadline = environment.monotonic() + maxWaitMs;
    return retry(environment, RETRY_POLICY, () =>
      this.partition.read(offset, {
        maxBytes: READ_BYTES,
        isolation: 'read_committed',
        fromFollower: from !== 'leader',
        maxWaitMs: Math.max(0, Math.ceil(deadline - environment.monotonic())),
      }),
    );
  }

  /**
   * Waits for records. All polls at one offset share one read, and may be woken early.
   * @param wakers holds a function that ends the wait, for as long as it lasts
   * @returns undefined if the caller has to read for itself
   */
  poll(offset: number, maxWaitMs: number, wakers: Set<() => void>): Promise<PartitionRead | undefined> {
    const shared = this.#polls.get(offset);
    const polls = shared ?? new Set<OnArrival>();
    if (shared === undefined) {
      this.#polls.set(offset, polls);
      const wakeAll = (read?: PartitionRead): void => {
        this.#polls.delete(offset);
        for (const wake of polls) wake(read);
      };
      this.read(offset, maxWaitMs).then(wakeAll, () => wakeAll());
    }
    return new Promise((resolve) => {
      const wake: OnArrival = (read) => {
        this.#node.environment.cancel(timer);
        polls.delete(wake);
        wakers.delete(wake);
        resolve(read);
      };
      const timer = shared && this.#node.environment.after(Math.ceil(maxWaitMs), wake);
      polls.add(wake);
      wakers.add(wake);
    });
  }

  /** Caches the part of a page that a pull has not used. @returns the offset at which that part begins */
  keep(page: Page, used: number): number {
    const offset = page.records[used]?.offset;
    if (offset === undefined) return page.nextOffset;
    this.#readAhead.put(`${this.#key} ${offset}`, { ...page, records: page.records.slice(used) });
    return offset;
  }

  messageOf(record: Record): StoredMessage {
    return fromRecord(record, this.#key);
  }

  async bound(at: 'start' | 'end'): Promise<number> {
    return (await retry(this.#node.environment, RETRY_POLICY, () => this.partition.offsetFor(at, 'read_committed')))
      .offset;
  }

  /**
   * Returns the queue's present end, since a page from a follower or from the cache may report an older one. The leader learns the end from
   * a local read, which avoids the round of heartbeats that `bound` needs. Other nodes use `bound`, since their read would fetch a whole
   * batch over the network.
   */
  async endAfter({ end }: Page): Promise<number> {
    if (this.partition.leader !== this.#node.options.nodeId) return this.bound('end');
    const limits = { maxBytes: 0, minBytes: 0, isolation: 'read_committed' } as const;
    try {
      const read = await retry(this.#node.environment, RETRY_POLICY, () => this.partition.read(end, limits));
      return Math.max(end, read.lastStableOffset);
    } catch (error) {
      if (error instanceof VarveError && error.code === 'OFFSET_OUT_OF_RANGE') return this.bound('end');
      throw error;
    }
  }

  /** The first message that was stored at or after a time. */
  firstSince(time: number): Promise<{ readonly offset: number; readonly timestamp: number } | undefined> {
    const at = Math.min(Math.max(time, 0), Number.MAX_SAFE_INTEGER);
    return retry(this.#node.environment, RETRY_POLICY, () => this.partition.offsetFor(at, 'read_committed'));
  }
}

/** An upper bound on the size of these messages as a batch. */
export function storedBytes(messages: readonly Message[], bytesOf?: (text: string) => number): number {
  let bytes = 0;
  for (const message of messages) bytes += overheadBytes(message, bytesOf) + message.body.length;
  return bytes;
}
