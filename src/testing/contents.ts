/** Lets a test read records, messages, counts and lag from its broker without a client. */
import { toEnvelope } from '../exchange/routing/envelope.js';
import { DEFAULT_VHOST, qualify, unqualify } from '../exchange/routing/names.js';
import { isStream } from '../exchange/routing/queue-declaration.js';
import { topicNameOf } from '../exchange/streams/topics.js';
import { varveName } from '../brokers/rocketmq/storage/names.js';
import { quoted } from '../input/terminal-text.js';
import { Admin, decodeRead, isTransient, type Node, type Partition, retry, VarveError } from '../main.js';
import { checkOptionNames, invalid } from '../errors/arguments.js';
import { openQueues, type Queue, type QueuedMessage, type QueueEngine } from '../queue/main.js';
import { tcpTransport } from '../rpc/transport.js';
import { didYouMean } from '../errors/suggestion.js';
import { realTime } from './real-time.js';
import type { TestCluster } from './test-cluster.js';
import type {
  QueueCounts,
  QueueMessage,
  ReadContentsOptions,
  TimeoutOption,
  TopicRecord,
  VhostOption,
} from './types.js';
import { CLUSTER_WAIT_MS, waitFor } from './waiting.js';

const DEFAULT_TIMEOUT_MS = 4000;
const SHOWN = { items: 3, characters: 80 };

export class Contents {
  readonly #cluster: TestCluster;

  constructor(cluster: TestCluster) {
    this.#cluster = cluster;
  }

  readTopic(topic: string, options: ReadContentsOptions = {}): Promise<TopicRecord[]> {
    checkOptionNames(options, ['atLeast', 'encoding', 'timeoutMs']);
    const read = async (node: Node, encoding: BufferEncoding): Promise<TopicRecord[]> => {
      const partitions = await partitionsOf(node, topic);
      return (await Promise.all(partitions.map((partition) => recordsOf(partition, 0, encoding)))).flat();
    };
    return this.#read(`topic ${quoted(String(topic))}`, options, read, ({ value }) => value);
  }

  readQueue(name: string, options: ReadContentsOptions & VhostOption = {}): Promise<QueueMessage[]> {
    checkOptionNames(options, ['atLeast', 'encoding', 'timeoutMs', 'vhost']);
    const read = async (node: Node, encoding: BufferEncoding): Promise<QueueMessage[]> => {
      const { engine, queue } = await this.#plainQueue(node, name, options);
      const messages: QueueMessage[] = [];
      for await (const each of engine.browse(queue)) messages.push(messageOf(each, queue, encoding));
      return messages;
    };
    return this.#read(`queue ${quoted(String(name))}`, options, read, ({ body }) => body);
  }

  async queueCounts(name: string, options: VhostOption = {}): Promise<QueueCounts> {
    checkOptionNames(options, ['vhost']);
    await this.#cluster.whenIdle();
    return ask(this.#cluster, (node) => this.#counts(node, name, options));
  }

  async lag(group: string, topic: string): Promise<number> {
    await this.#cluster.whenIdle();
    return (await ask(this.#cluster, (node) => lagsOf(node, group, topic))).reduce((sum, lag) => sum + lag, 0);
  }

  waitUntilDrained(name: string, options: TimeoutOption & VhostOption = {}): Promise<void> {
    checkOptionNames(options, ['timeoutMs', 'vhost']);
    return this.#wait(options, async (node) => {
      const { ready, unacknowledged, delayed, consumers } = await this.#counts(node, name, options);
      if (ready + unacknowledged + delayed === 0) return undefined;
      const { engine, queue } = await findQueue(this.#cluster, node, name, options);
      const head = (await engine.peek(queue, SHOWN.items + 1)).map(({ message }) =>
        message.body.toString('utf8', 0, 1024),
      );
      const counts = `${ready} ready, ${unacknowledged} unacknowledged and ${delayed} delayed messages`;
      return `queue ${quoted(name)} has ${counts}, and ${consumers} consumers${sample('; next', head)}`;
    });
  }

  waitUntilConsumed(group: string, topic: string, options: TimeoutOption = {}): Promise<void> {
    checkOptionNames(options, ['timeoutMs']);
    return this.#wait(options, async (node) => {
      const lags = await lagsOf(node, group, topic);
      const behind = lags.flatMap((lag, index) => (lag > 0 ? [`${lag} in partition ${index}`] : []));
      if (behind.length === 0) return undefined;
      return `group ${quoted(group)} has not committed all records of topic ${quoted(topic)}; its lag is ${behind.join(', ')}`;
    });
  }

  /** Finds a queue. Rejects a stream, whose queue is always empty, so assertions would pass for the wrong reason. */
  async #plainQueue(node: Node, name: string, options: VhostOption): ReturnType<typeof findQueue> {
    const found = await findQueue(this.#cluster, node, name, options);
    if (!isStream(found.queue)) return found;
    const topic = quoted(topicNameOf(found.queue));
    throw new VarveError('INVALID_ARGUMENT', `${quoted(name)} is a stream: use readTopic(${topic})`);
  }

  async #counts(node: Node, name: string, options: VhostOption): Promise<QueueCounts> {
    const { engine, queue } = await this.#plainQueue(node, name, options);
    const { ready, unacknowledged, delayed, consumers } = await engine.stats(queue);
    return { ready, unacknowledged, delayed, consumers };
  }

  async #read<Item>(
    what: string,
    options: ReadContentsOptions,
    read: (node: Node, encoding: BufferEncoding) => Promise<Item[]>,
    textOf: (item: Item) => string | null,
  ): Promise<Item[]> {
    const { atLeast = 0, encoding = 'utf8' } = options;
    if (!Number.isInteger(atLeast) || atLeast < 0) throw invalid('atLeast', atLeast, 'a count');
    if (!Buffer.isEncoding(encoding)) throw invalid('encoding', encoding, `'utf8', 'base64', 'hex' or 'latin1'`);
    let items: Item[] = [];
    await this.#wait(options, async (node) => {
      try {
        items = await read(node, encoding);
      } catch (error) {
        const isMissing = error instanceof VarveError && ['UNKNOWN_TOPIC', 'UNKNOWN_QUEUE'].includes(error.code);
        if (isMissing && atLeast > 0) return error.message;
        throw error;
      }
      if (items.length >= atLeast) return undefined;
      return `${what} has ${items.length} of the ${atLeast} expected messages${sample('', items.map(textOf))}`;
    });
    return items;
  }

  async #wait(options: TimeoutOption, obstacle: (node: Node) => Promise<string | undefined>): Promise<void> {
    const { timeoutMs = DEFAULT_TIMEOUT_MS } = options;
    if (typeof timeoutMs !== 'number' || !(timeoutMs >= 0)) throw invalid('timeoutMs', timeoutMs, 'milliseconds');
    await this.#cluster.whenIdle();
    await waitFor(this.#cluster.closing, timeoutMs, () => ask(this.#cluster, obstacle));
  }
}

/** Repeats an idempotent call through elections, each time on a healthy node. */
export function ask<T>(cluster: TestCluster, call: (node: Node) => Promise<T>): Promise<T> {
  const policy = { when: isTransient, timeoutMs: CLUSTER_WAIT_MS, maxPauseMs: 20, signal: cluster.closing };
  return retry(realTime, policy, () => call(cluster.node));
}

/** Runs `call` with an `Admin` whose requests time out quickly, since it may ask a frozen node. Call this inside `ask`. */
export function withAdmin<T>(node: Node, call: (admin: Admin) => Promise<T>): Promise<T> {
  const admin = new Admin({ node, requestTimeoutMs: 1000 }, { environment: realTime, transport: tcpTransport });
  return call(admin).finally(() => admin.close());
}

/** @param name the topic's name, as Kafka's or RocketMQ's clients know it @throws VarveError UNKNOWN_TOPIC */
export async function partitionsOf(node: Node, name: string): Promise<Partition[]> {
  if (typeof name !== 'string') throw invalid('topic', name, 'its name');
  await node.cluster.sync();
  const { view } = node.cluster;
  const topic = view.topic(name) ?? view.topic(varveName(name));
  if (topic !== undefined) return topic.partitions.map((_, i) => node.partition(topic.name, i, { forward: true }));
  const names = view.topics.filter(({ isInternal }) => !isInternal).map((each) => each.name);
  throw new VarveError('UNKNOWN_TOPIC', `topic ${quoted(name)} does not exist${didYouMean(name, names)}`);
}

/** @throws VarveError UNKNOWN_QUEUE */
export async function findQueue(
  cluster: TestCluster,
  node: Node,
  name: string,
  { vhost = DEFAULT_VHOST }: VhostOption,
): Promise<{ engine: QueueEngine; queue: Queue }> {
  if (typeof name !== 'string') throw invalid('queue', name, 'its name');
  if (typeof vhost !== 'string') throw invalid('vhost', vhost, 'its name');
  if (!cluster.hasQueues)
    throw new VarveError('INVALID_ARGUMENT', 'this broker has no queues: start it with amqp, openwire or stomp');
  const engine = await openQueues(node);
  await engine.topology.whenCurrent();
  const queue = engine.topology.queue(qualify(vhost, name));
  if (queue !== undefined) return { engine, queue };
  const all = Array.from(engine.topology.queues(), (each) => unqualify(each.name));
  const where = vhost === DEFAULT_VHOST ? '' : ` in virtual host ${quoted(vhost)}`;
  const elsewhere = all.find((each) => each.name === name && each.vhost !== vhost);
  const names = all.filter((each) => each.vhost === vhost).map((each) => each.name);
  const similar = names.length === 0 ? '' : didYouMean(name, names);
  const hint = elsewhere === undefined ? similar : `; did you mean { vhost: ${quoted(elsewhere.vhost)} }?`;
  throw new VarveError('UNKNOWN_QUEUE', `queue ${quoted(name)} does not exist${where}${hint}`);
}

async function recordsOf(partition: Partition, from: number, encoding: BufferEncoding): Promise<TopicRecord[]> {
  const text = (bytes: Uint8Array | null): string | null => bytes && Buffer.from(bytes).toString(encoding);
  const records: TopicRecord[] = [];
  const end = (await partition.offsetFor('end', 'read_committed')).offset;
  for (let next = Math.max(from, (await partition.offsetFor('start')).offset); next < end; ) {
    const read = await partition.read(next, { isolation: 'read_committed' });
    for (const { offset, timestamp, key, value, headers } of await decodeRead(read)) {
      records.push({
        partition: partition.index,
        offset,
        timestamp,
        key: text(key),
        value: text(value),
        headers: Object.fromEntries(headers.map((header) => [header.key, text(header.value)])),
      });
    }
    if (read.nextOffset <= next) break;
    next = read.nextOffset;
  }
  return records;
}

/** The lag of each partition. Records are counted, not offsets: transaction markers and aborted records are no lag. */
async function lagsOf(node: Node, group: string, topic: string): Promise<number[]> {
  if (typeof group !== 'string') throw invalid('group', group, 'its name');
  const partitions = await partitionsOf(node, topic);
  const groups = await withAdmin(node, (admin) => admin.describeGroups([group])).catch((error: VarveError) =>
    error.code === 'UNKNOWN_GROUP' ? [] : Promise.reject(error),
  );
  const committed = groups.flatMap((each) => each.partitions);
  const lags = partitions.map(async (partition) => {
    const found = committed.find((each) => each.topic === partition.topic && each.partition === partition.index);
    return (await recordsOf(partition, found?.offset ?? 0, 'latin1')).length;
  });
  return Promise.all(lags);
}

function messageOf({ message, redeliveries }: QueuedMessage, queue: Queue, encoding: BufferEncoding): QueueMessage {
  const { id: messageId, correlationId, replyTo, contentType, deadLetterReason } = message;
  const envelope = message.protocol === 'amqp' ? toEnvelope(message, queue.name) : undefined;
  const routingKey = envelope && Buffer.from(envelope.routingKey, 'latin1').toString();
  const exchange = envelope?.exchange;
  const fields = { exchange, routingKey, messageId, correlationId, replyTo, contentType, deadLetterReason };
  return {
    body: message.body.toString(encoding),
    headers: { ...message.properties },
    redeliveries,
    ...Object.fromEntries(Object.entries(fields).filter(([, value]) => value !== undefined)),
  };
}

function sample(label: string, texts: readonly (string | null)[]): string {
  if (texts.length === 0) return '';
  const cut = (text: string | null): string =>
    JSON.stringify(text !== null && text.length > SHOWN.characters ? `${text.slice(0, SHOWN.characters)}…` : text);
  return `${label}: ${texts.slice(0, SHOWN.items).map(cut).join(', ')}${texts.length > SHOWN.items ? ', …' : ''}`;
}
