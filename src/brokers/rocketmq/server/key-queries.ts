/**
 * Queries by key or message id (request code 12). A client asks every broker of its route and joins the answers, so a
 * node answers only for the queues that it leads. The queues that its clients use are indexed in the background, with a
 * small share of its time; a query first indexes whatever is missing.
 */
import { type Node, type Timer, turn, VarveError } from '../../../main.js';
import { quote, RemotingError, Status } from '../protocol/codes.js';
import { encodeDelivered, type StoredMessage } from '../protocol/message.js';
import { KeyIndex, type KeyQuery } from '../storage/key-index.js';
import type { MessageQueue } from '../storage/message-queue.js';
import type { Topics } from '../storage/topics.js';
import type { Handler } from './broker.js';
import { Gate } from './gate.js';
import { routedBrokers } from './name-server.js';
import { MAX_CHARGED_BYTES } from './reading.js';

/** The limit on index blocks: 64 MiB of Bloom filters, for 16 million messages with one key each. */
const MAX_BLOCKS = 32_768;
const IDLE_MS = 10_000;
/** After indexing a page, the background indexer pauses `factor` times as long as that took. */
const REST = { factor: 200, minMs: 50 };
/** The time limit of a query. Clients wait for 9 s or longer. */
const QUERY_MS = 8000;
/** RocketMQ's limit on the results of a query. */
const MAX_RESULTS = 64;
/** The size limit of a response, which has at least one message even if that exceeds it. */
const MAX_RESULT_BYTES = 8 * 2 ** 20;

export class KeyIndexes {
  readonly #node: Node;
  readonly #topics: Topics;
  /** The index of each queue, least recently extended first. */
  readonly #indexes = new Map<MessageQueue, KeyIndex>();
  /** One page is decoded at a time, however many queries are running. */
  readonly #gate = new Gate(1);
  #blocks = 0;
  #timer: Timer | undefined;
  #isClosed = false;

  constructor(node: Node, topics: Topics) {
    this.#node = node;
    this.#topics = topics;
    this.#rest(IDLE_MS);
  }

  close(): void {
    this.#isClosed = true;
    this.#node.environment.cancel(this.#timer);
  }

  /**
   * Reports the newest `count` matches, or more. Each match keeps its page in memory, so `onFound` should copy it.
   * @returns false if the search had to stop early
   */
  async search(
    queue: MessageQueue,
    query: KeyQuery,
    count: number,
    mayGoOn: () => boolean,
    onFound: (stored: StoredMessage) => void,
  ): Promise<boolean> {
    const index = this.#indexOf(queue);
    const [start, end] = await this.#step(index, async () => {
      const bounds = await Promise.all([queue.bound('start'), queue.bound('end')]);
      index.fit(...bounds);
      return bounds;
    });
    while (index.end < end && mayGoOn()) await this.#step(index, () => index.extend());
    let matches = 0;
    for (const block of index.candidates(query)) {
      const first = block.filter === undefined ? (await queue.firstSince(query.since))?.offset : undefined;
      for (let offset = Math.max(block.start, start, first ?? 0); offset < block.end; ) {
        if (!mayGoOn()) return false;
        const { found, nextOffset } = await this.#step(index, () => index.search(query, offset, block.end));
        for (const stored of found.slice(-count)) onFound(stored);
        matches += found.length;
        offset = nextOffset;
      }
      if (matches >= count) break;
    }
    return index.end >= end;
  }

  #indexOf(queue: MessageQueue): KeyIndex {
    const index = this.#indexes.get(queue) ?? new KeyIndex(queue);
    this.#indexes.set(queue, index);
    return index;
  }

  #step<T>(index: KeyIndex, work: () => Promise<T>): Promise<T> {
    return this.#gate.run(async () => {
      await turn(this.#node.environment);
      const before = index.size;
      try {
        return await work();
      } finally {
        if (this.#blocks + index.size - before > MAX_BLOCKS) index.shrink();
        this.#blocks += index.size - before;
      }
    });
  }

  #rest(ms: number): void {
    if (this.#isClosed) return;
    this.#timer = this.#node.environment.after(Math.ceil(ms), () => void this.#work().then((next) => this.#rest(next)));
    this.#timer.unref();
  }

  /** Indexes one page. @returns how long to pause before the next */
  async #work(): Promise<number> {
    const { environment, cluster } = this.#node;
    const began = environment.monotonic();
    for (const queue of this.#topics.newlyUsed()) this.#indexOf(queue);
    for (const [queue, index] of this.#indexes) {
      const { partition } = queue;
      if (partition.isDeleted) {
        this.#indexes.delete(queue);
        this.#blocks -= index.size;
      }
      if (partition.isDeleted || partition.leader !== cluster.view.nodeId || partition.lastStableOffset <= index.end)
        continue;
      this.#indexes.delete(queue);
      this.#indexes.set(queue, index);
      try {
        await this.#step(index, () => {
          index.fit(partition.start, Number.POSITIVE_INFINITY);
          return index.extend();
        });
      } catch {
        // The error is ignored here, since a query meets the same one and reports it.
        return IDLE_MS;
      }
      return Math.min(IDLE_MS, Math.max(REST.minMs, REST.factor * (environment.monotonic() - began)));
    }
    return IDLE_MS;
  }
}

export const queryByKey: Handler = async (broker, client, request, budget) => {
  const { environment, cluster } = broker.node;
  const name = client.topic('consume', request.text('topic'));
  const query = {
    key: request.text('key'),
    since: request.long('beginTimestamp'),
    until: request.long('endTimestamp'),
  };
  const count = Math.min(Math.max(request.int('maxNum'), 1), MAX_RESULTS);
  const topic = await broker.topics.require(name);
  const storeHost = await broker.storeHosts.resolvedFor(client);
  const routed = routedBrokers(broker, client).map(({ nodeId }) => nodeId);
  const deadline = environment.monotonic() + QUERY_MS;
  const mayGoOn = (): boolean => environment.monotonic() < deadline && !client.transport.closed;
  /** The matches, newest first. */
  const results: { readonly storedAt: number; readonly bytes: Buffer }[] = [];
  let isComplete = true;
  for (const [queueId, { leader }] of topic.partitions.entries()) {
    // A queue's leader searches it. If the leader is missing from the client's route, the routed node with the lowest id does.
    if ((routed.includes(leader) ? leader : Math.min(...routed)) !== cluster.view.nodeId) continue;
    const queue = broker.topics.queue(topic, queueId);
    const origin = { topic: name, queueId, number: await broker.groups.numberOf(queue), storeHost };
    const keep = (stored: StoredMessage): void => {
      results.unshift({ storedAt: stored.storedAt, bytes: encodeDelivered(origin, [stored]) });
      results.sort((a, b) => b.storedAt - a.storedAt);
      const bytes = (): number => results.reduce((sum, each) => sum + each.bytes.length, 0);
      while (results.length > count || (results.length > 1 && bytes() > MAX_RESULT_BYTES)) results.pop();
      budget.charge(
        Math.max(0, Math.min(2 * bytes(), MAX_CHARGED_BYTES) - budget.chargedBytes),
        'the messages that were found',
      );
    };
    if (!(await client.reads.run(() => broker.keys.search(queue, query, count, mayGoOn, keep)))) isComplete = false;
  }
  if (results.length === 0) {
    if (!isComplete)
      throw new VarveError('TIMEOUT', 'the topic is still being indexed: ask again, or for a shorter time');
    throw new RemotingError(
      Status.QueryNotFound,
      `no queue that this node leads has a message with the key ${quote(query.key)}`,
    );
  }
  const fields = {
    indexLastUpdateTimestamp: String(isComplete ? environment.now() : 0),
    indexLastUpdatePhyoffset: '0',
  };
  return { fields, body: Buffer.concat(results.map(({ bytes }) => bytes)) };
};
