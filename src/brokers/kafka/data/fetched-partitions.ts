/**
 * The partitions of one fetch request or fetch session, with the client's positions. The cost of a session's fetch
 * depends only on the partitions that have changed or failed, not on idle ones.
 */
import {
  type FetchResult,
  type FetchSession,
  type Isolation,
  type Partition,
  type PartitionRead,
  withoutRaftBatches,
} from '../../../main.js';
import type { RequestBudget } from '../../../listener/request-budget.js';
import type { Fetch } from '../protocol/apis/data.js';
import { Errors, errorCodeOf, KafkaError } from '../protocol/errors.js';
import type { Item, RequestOf, ResponseOf } from '../protocol/schema.js';
import type { RequestContext } from '../server/contract.js';
import { LeaderHints } from './leader-hints.js';
import { nodesInRack, preferredReplica } from './preferred-replica.js';
import { checkEpoch, checkLeader, isInternal, partitionOf, topicNamed, topicWithId } from './topics.js';

type Request = RequestOf<typeof Fetch>;
type Response = ResponseOf<typeof Fetch>;
type Position = Item<Item<Request['topics']>['partitions']>;
type Result = Item<Item<Response['responses']>['partitions']>;
type Watermarks = Pick<PartitionRead, 'highWatermark' | 'lastStableOffset' | 'logStart'>;

interface Entry {
  /** The topic's name or id. */
  readonly topic: string;
  position: Position;
  /** The partition; undefined until it has been found. */
  partition: Partition | undefined;
  /** The watermarks last sent; undefined after an error. */
  sent: Watermarks | undefined;
  /** The preferred read replica to which the client is redirected. The entry then counts as failed, with no error. */
  preferred?: number | undefined;
}

/** A fetch session with more unreadable partitions than this is closed, since names that a client makes up would fill the node's memory. */
const MAX_FAILED = 10_000;
/** The memory of an entry, without its topic's name. */
const ENTRY_BYTES = 500;
const ENTRY_STEPS = 5;
const READ_BYTES_PER_STEP = 512;
const NO_RECORDS: readonly Buffer[] = [];

export class FetchedPartitions {
  readonly usesIds: boolean;
  /** The entries by topic and partition, in the order of the request. */
  readonly #topics = new Map<string, Map<number, Entry>>();
  /** Invariant: every entry is in either `#poll` or `#failed`. */
  readonly #poll: FetchSession<Entry>;
  readonly #failed = new Map<Entry, number>();
  #isolation: Isolation = 'read_uncommitted';
  /** The client's rack; empty if it names none. */
  #rack = '';
  readonly #retained: RequestBudget;
  #bytes = 0;
  #chargedBytes = 0;

  constructor({ node, connection }: RequestContext, usesIds: boolean) {
    this.#retained = connection.transport.retained;
    this.usesIds = usesIds;
    this.#poll = node.cluster.fetchSession();
  }

  /**
   * Charges the session's memory to its connection.
   * @returns false if it must be closed; the client then sends full requests
   */
  keep(): boolean {
    if (this.#failed.size > MAX_FAILED) return false;
    if (this.#bytes <= this.#chargedBytes) return true;
    try {
      this.#retained.charge(this.#bytes - this.#chargedBytes, 'the fetch session');
    } catch {
      return false;
    }
    this.#chargedBytes = this.#bytes;
    return true;
  }

  /** Adds, updates and removes fetch positions according to the request, and retries the failed partitions. */
  async update(request: Request, context: RequestContext): Promise<void> {
    const isolation = request.isolationLevel === 1 ? 'read_committed' : 'read_uncommitted';
    const isAsBefore = isolation === this.#isolation && request.rackId === this.#rack;
    const stale = new Set(isAsBefore ? this.#failed.keys() : this.#entries());
    this.#rack = request.rackId;
    this.#isolation = isolation;
    for (const { topic, topicId, partitions } of request.topics) {
      const key = this.usesIds ? topicId : topic;
      const entries = this.#topics.get(key) ?? new Map<number, Entry>();
      if (partitions.length > 0) this.#topics.set(key, entries);
      for (const position of partitions) stale.add(this.#set(entries, key, position));
    }
    const nearby = nodesInRack(context.node, this.#rack, context.listener);
    for (const entry of stale) {
      const waiting = context.budget.pace(ENTRY_STEPS);
      if (waiting !== undefined) await waiting;
      // Do not start a watch after `close`, since nothing would end it.
      if (context.connection.closed.aborted) return;
      this.#watch(entry, context, nearby);
    }
    for (const { topic, topicId, partitions } of request.forgottenTopicsData) {
      for (const index of partitions) this.#forget(this.usesIds ? topicId : topic, index);
    }
  }

  /** Waits for records, and reads them. @param isFull report every partition, not only those that have changed */
  async fetch(
    request: Request,
    context: RequestContext,
    isFull: boolean,
  ): Promise<Pick<Response, 'responses' | 'nodeEndpoints'>> {
    const { maxWaitMs, maxBytes } = request;
    const minBytes = Math.min(request.minBytes, context.broker.options.fetchMaxBytes);
    if (this.#failed.size === 0 && this.#poll.size > 0 && maxWaitMs > 0 && minBytes > 0) {
      await this.#poll.wait({ minBytes, maxWaitMs });
    }
    const results = new Map<Entry, Result>();
    let allowedTopic: string | undefined;
    for (const { key: entry, read, error } of await this.#read(maxBytes, context)) {
      try {
        // Rights and leadership may have changed since the position was set.
        const { topic } = entry.partition!;
        if (topic !== allowedTopic && !context.allowed('read', 'topic', topic))
          throw new KafkaError('TOPIC_AUTHORIZATION_FAILED');
        allowedTopic = topic;
        if (error !== undefined) throw error;
        this.#checkServed(entry, context);
        if (read.release !== undefined) context.connection.afterResponse(read.release);
        if (read.views !== NO_RECORDS) context.connection.transport.quota.count('consume', read.bytes);
        if (read.bytes > 0 || !isSame(entry.sent, read)) results.set(entry, this.#resultOf(entry, read));
      } catch (error) {
        this.#fail(entry, error);
      }
    }
    const hints = new LeaderHints(context);
    for (const [entry, errorCode] of this.#failed) {
      if (entry.preferred !== undefined) {
        results.set(entry, {
          ...this.#resultOf(entry, unread(entry.partition!)),
          preferredReadReplica: entry.preferred,
        });
        continue;
      }
      const currentLeader = context.version < 16 ? undefined : hints.leaderOf(entry.partition, errorCode);
      const partitionIndex = entry.position.partition;
      results.set(entry, {
        partitionIndex,
        errorCode,
        highWatermark: -1,
        abortedTransactions: entry.partition ? null : [],
        currentLeader,
      });
    }
    const byTopic = new Map<string, Result[]>();
    for (const entry of isFull ? this.#entries() : results.keys()) {
      if (!byTopic.has(entry.topic)) byTopic.set(entry.topic, []);
      byTopic.get(entry.topic)!.push(results.get(entry) ?? this.#resultOf(entry, unread(entry.partition!)));
    }
    const responses = Array.from(byTopic, ([topic, partitions]) =>
      this.usesIds ? { topicId: topic, partitions } : { topic, partitions },
    );
    return { responses, nodeEndpoints: hints.endpoints };
  }

  close(): void {
    this.#poll.close();
    this.#failed.clear();
    this.#topics.clear();
    this.#retained.release(this.#chargedBytes);
    this.#chargedBytes = 0;
  }

  /**
   * Reads the ready partitions. One append can wake thousands of fetches, and a read may copy its batches, so reads are
   * paced: only a limited amount is read in one event-loop turn, and the output budget reflects it by the next.
   */
  async #read(maxBytes: number, { broker, connection: { transport } }: RequestContext): Promise<FetchResult<Entry>[]> {
    const room = (): Promise<void> | undefined => (transport.writable ? transport.pace(0) : transport.whenWritable());
    for (let waiting = room(); waiting !== undefined; waiting = room()) await waiting;
    const count = (bytes: number): void => void transport.pace(bytes / READ_BYTES_PER_STEP);
    // Limit the response to a second's worth of quota, so that the throttling wait that follows stays short.
    const limit = Math.min(maxBytes, broker.options.fetchMaxBytes, transport.quota.bytesPerSecond('consume'));
    const results = await this.#poll.read(Math.max(0, limit), count);
    if (transport.writable) return results;
    // Drop the records: other requests used up the output memory while this one waited for the disk. The client fetches again.
    return results.map((result) => {
      if (result.read === undefined) return result;
      result.read.release?.();
      return { key: result.key, read: { ...result.read, views: NO_RECORDS, abortedTransactions: [] } };
    });
  }

  *#entries(): Generator<Entry> {
    for (const entries of this.#topics.values()) yield* entries.values();
  }

  #set(entries: Map<number, Entry>, topic: string, position: Position): Entry {
    let entry = entries.get(position.partition);
    if (entry === undefined) {
      entry = { topic, position, partition: undefined, sent: undefined, preferred: undefined };
      entries.set(position.partition, entry);
      this.#bytes += ENTRY_BYTES + topic.length;
    }
    entry.position = position;
    return entry;
  }

  #forget(topic: string, index: number): void {
    const entries = this.#topics.get(topic);
    const entry = entries?.get(index);
    if (entry === undefined) return;
    this.#poll.delete(entry);
    this.#failed.delete(entry);
    entries!.delete(index);
    this.#bytes -= ENTRY_BYTES + topic.length;
    if (entries!.size === 0) this.#topics.delete(topic);
  }

  #watch(entry: Entry, context: RequestContext, nearby: readonly number[]): void {
    const { partition: index, fetchOffset, partitionMaxBytes } = entry.position;
    try {
      // A position that only moves keeps its partition. Each read checks the client's rights again.
      if (entry.sent === undefined || entry.partition?.isDeleted !== false) {
        const topic = (this.usesIds ? topicWithId : topicNamed)(context, 'read', entry.topic);
        if (isInternal(topic)) throw new KafkaError('TOPIC_AUTHORIZATION_FAILED');
        entry.partition = withoutRaftBatches(partitionOf(context.node, topic, index));
      }
      this.#checkServed(entry, context);
      if (!Number.isSafeInteger(fetchOffset)) throw new KafkaError('OFFSET_OUT_OF_RANGE');
      entry.preferred = preferredReplica(context.node, entry.partition, fetchOffset, nearby);
      if (entry.preferred !== undefined) {
        this.#failed.set(entry, Errors.NONE);
        this.#poll.delete(entry);
        return;
      }
      this.#poll.set(entry, entry.partition, fetchOffset, {
        maxBytes: Math.max(0, Math.min(partitionMaxBytes, context.broker.options.fetchMaxBytes)),
        isolation: this.#isolation,
        fromFollower: this.#isInRack(context),
      });
      this.#failed.delete(entry);
    } catch (error) {
      this.#fail(entry, error);
    }
  }

  #isInRack({ node }: RequestContext): boolean {
    return this.#rack !== '' && this.#rack === node.options.rack;
  }

  /** Checks that this node may serve the partition. Whether a follower has the requested offset is known only after the read. */
  #checkServed({ partition, position }: Entry, context: RequestContext): void {
    if (this.#isInRack(context)) checkEpoch(partition!, position.currentLeaderEpoch);
    else checkLeader(context.node, partition!, position.currentLeaderEpoch);
  }

  #fail(entry: Entry, error: unknown): void {
    entry.preferred = undefined;
    const errorCode = errorCodeOf(error);
    const isIdGone =
      this.usesIds && entry.partition?.isDeleted === true && errorCode === Errors.UNKNOWN_TOPIC_OR_PARTITION;
    this.#failed.set(entry, isIdGone ? Errors.UNKNOWN_TOPIC_ID : errorCode);
    this.#poll.delete(entry);
    entry.sent = undefined;
  }

  #resultOf(entry: Entry, read: Watermarks & Pick<PartitionRead, 'views' | 'abortedTransactions'>): Result {
    const { highWatermark, lastStableOffset, logStart } = read;
    entry.sent = { highWatermark, lastStableOffset, logStart };
    return {
      partitionIndex: entry.position.partition,
      errorCode: Errors.NONE,
      highWatermark,
      lastStableOffset,
      logStartOffset: logStart,
      abortedTransactions: this.#isolation === 'read_committed' ? read.abortedTransactions : null,
      records: read.views,
    };
  }
}

/** The result for a partition that did not fit into the response. */
function unread({ highWatermark, lastStableOffset, start }: Partition) {
  return { highWatermark, lastStableOffset, logStart: start, views: NO_RECORDS, abortedTransactions: [] };
}

function isSame(sent: Watermarks | undefined, now: Watermarks): boolean {
  return (
    sent?.highWatermark === now.highWatermark &&
    sent.lastStableOffset === now.lastStableOffset &&
    sent.logStart === now.logStart
  );
}
