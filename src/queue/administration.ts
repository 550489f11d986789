/**
 * Serves `varve queue` requests on any node that runs the queue engine, over a channel open to administrators. They need no right on a
 * queue, but a deny rule stops them.
 */
import { NO_CLIENT, type Origin, pinId } from '../concurrency/change-origin.js';
import { isDeepStrictEqual } from 'node:util';
import { type FullClientAccess, type Node, type Operation, Pacer, type Resource, VarveError } from '../main.js';
import { DECLARABLE_NAME, isBrokersOwn, placeOf } from '../access/queue-names.js';
import { check, checkFields, integer, invalid } from '../errors/arguments.js';
import { firstBySize, NAME } from './contract/arguments.js';
import { type Requester, requireRights, RIGHT_TO_READ_INTERNAL } from './contract/rights.js';
import type { Message, Queue, QueuedMessage, QueueSettings, QueueStats, Topology } from './contract/types.js';
import { withDeclarer } from './declarers.js';
import type { Engine } from './engine.js';
import { Redrive } from './redrive.js';
import type { QueueUsage } from './shard/shard-machine.js';

export const ADMIN_CHANNEL = 'queue-admin';
export const PEEK_MAX = 100;
export const PEEK_BODY_BYTES = 16 * 1024;
const LIST_QUEUES = 500;
const REDRIVE_MESSAGES = 256;
const DESTRUCTIVE = ['purge', 'delete', 'redrive'];
/** How long a request waits for this node's topology to be up to date. */
const CURRENT_MS = 15_000;

const NEW_QUEUE_SETTINGS = [
  'ttlMs',
  'maxLength',
  'maxBytes',
  'overflow',
  'maxPriority',
  'maxDeliveries',
  'deadLetterQueue',
];
const NEW_MESSAGE_FIELDS = ['body', 'headers', 'contentType', 'id', 'priority', 'ttlMs', 'delayMs'];
/** A rule that accepts any value, for fields that the queue engine validates itself. */
const CHECKED_LATER = { expected: 'anything', test: () => true };

export type NewQueue = Pick<
  QueueSettings,
  'ttlMs' | 'maxLength' | 'maxBytes' | 'overflow' | 'maxPriority' | 'maxDeliveries'
> & {
  readonly deadLetterQueue?: string | undefined;
};
export type NewMessage = Pick<Message, 'body' | 'contentType' | 'id' | 'priority' | 'ttlMs' | 'delayMs'> & {
  readonly headers?: Message['properties'];
};

/** A queue's statistics and usage. The usage is missing while a node of an earlier release leads the shard. */
export interface QueueSummary extends QueueStats, Partial<QueueUsage> {
  readonly name: string;
  readonly shard: number;
  readonly isExclusive: boolean;
  /** The topic, if the queue is a stream. The topic's messages are counted in `ready`, provided that its partitions have leaders. */
  readonly topic?: string;
}

export interface PeekedMessage extends QueuedMessage {
  /** The body's full length; the body itself may be truncated. */
  readonly bodyBytes: number;
}

export interface AdminRequests {
  node(): number;
  /** The next page of queues after the name `after`; empty at the end. */
  list(after: string): Promise<QueueSummary[]>;
  describe(name: string): Promise<QueueSummary & Pick<Queue, 'settings'>>;
  peek(name: string, count: number): Promise<PeekedMessage[]>;
  purge(name: string): Promise<number>;
  create(name: string, settings: NewQueue): Promise<boolean>;
  delete(name: string, ifUnused: boolean, ifEmpty: boolean): Promise<number>;
  publish(name: string, message: NewMessage): Promise<void>;
  /** Moves some messages from the head, at most `limit`. @returns how many */
  redrive(name: string, to: string | null, limit: number): Promise<number>;
}

type Denials = Pick<FullClientAccess, 'isDenied' | 'denied' | 'changed'> & { readonly origin: Origin };

const NO_DENIALS: Denials = { isDenied: () => false, denied: () => {}, origin: NO_CLIENT };

export function serveAdministration(node: Node, engine: Engine): void {
  const pacer = new Pacer(node.environment);
  const handler = async (request: unknown, _from: number, given?: Omit<Denials, 'origin'>): Promise<unknown> => {
    const client = { ...NO_DENIALS, ...given };
    const [name, ...args] = Array.isArray(request) ? request : [];
    if (!['node', 'list', 'describe', 'peek', 'purge', 'create', 'delete', 'publish', 'redrive'].includes(name))
      throw invalid('request', name, 'a known one');
    const [queue] = args;
    const requireSame = pinQueue(engine.topology, queue);
    await engine.topology.whenCurrent({}, CURRENT_MS);
    if (DESTRUCTIVE.includes(name)) requireSame();
    const requests = new Administration(node, engine, pacer, client);
    return (requests[name as keyof AdminRequests] as (...args: unknown[]) => unknown)(...args);
  };
  node.channel(ADMIN_CHANNEL).serve(handler, { admins: true });
}

class Administration implements AdminRequests, Requester {
  readonly access: Requester['access'];
  readonly origin: Origin;
  readonly #nodeId: number;
  readonly #engine: Engine;
  readonly #pacer: Pacer;

  constructor(node: Node, engine: Engine, pacer: Pacer, client: Denials) {
    this.access = { ...client, allows: (operation, resource) => !client.isDenied(operation, resource), principal: '' };
    this.origin = client.origin;
    this.#nodeId = node.options.nodeId;
    this.#pacer = pacer;
    this.#engine = engine;
  }

  refusal(operation: Operation | 'any', { type, name }: Resource): VarveError {
    const what = `${operation === 'any' ? 'access to' : `${operation} on`} ${type} ${JSON.stringify(name)}`;
    return new VarveError('NOT_AUTHORIZED', `${what} is denied by a rule: see "varve acl list"`);
  }

  node(): number {
    return this.#nodeId;
  }

  async list(after: string): Promise<QueueSummary[]> {
    const { topology, shards } = this.#engine;
    const later = [...topology.queues()].filter(({ name }) => name > after);
    const queues = await this.#pacer.sorted(later, (a, b) => (a.name < b.name ? -1 : 1));
    const summaries: QueueSummary[] = [];
    while (summaries.length === 0 && queues.length > 0) {
      const page = queues
        .splice(0, LIST_QUEUES)
        .filter(({ name }) => !this.access.isDenied('any', { type: 'queue', name }));
      const stats = new Map<number, QueueStats | undefined>();
      for (const [{ handle }, ids] of shards.group(page)) {
        const answers = (await handle.ask(['stats', ids, true])) as (QueueStats | undefined)[];
        for (const [i, id] of ids.entries()) stats.set(id, answers[i]);
      }
      const existing = page.filter(({ id }) => stats.get(id));
      summaries.push(...(await Promise.all(existing.map((queue) => this.#summary(queue, stats.get(queue.id)!)))));
    }
    return summaries;
  }

  async describe(name: string): Promise<QueueSummary & Pick<Queue, 'settings'>> {
    const queue = this.#queue(name, 'any');
    const { metadata, ...settings } = this.#engine.settingsInForce(queue);
    const { handle } = this.#engine.shards.of(queue);
    const [stats] = (await handle.ask(['stats', [queue.id], true])) as (QueueStats | undefined)[];
    if (stats === undefined) throw new VarveError('UNKNOWN_QUEUE', `queue ${JSON.stringify(name)} has been deleted`);
    const summary = await this.#summary(queue, stats);
    return { ...summary, settings: summary.topic === undefined ? settings : {} };
  }

  async peek(name: string, count: number): Promise<PeekedMessage[]> {
    check('count', count, integer(1, PEEK_MAX));
    const messages = (await this.#engine.peek(this.#plainQueue(name), count)).map(({ message, failures, ...rest }) => {
      const { header, body, properties = {}, ...fields } = message;
      // Drop the key `__proto__`, which the response encoding refuses.
      const shown = Object.fromEntries(Object.entries(properties).filter(([key]) => key !== '__proto__'));
      return {
        ...rest,
        bodyBytes: body.length,
        message: { ...fields, properties: shown, body: body.subarray(0, PEEK_BODY_BYTES) },
      };
    });
    return firstBySize(messages, 0, 2 * 1024 * 1024);
  }

  async purge(name: string): Promise<number> {
    const count = await this.#engine.purge(this.#plainQueue(name), this.origin);
    this.access.changed?.('purged', { type: 'queue', name });
    return count;
  }

  create(name: string, settings: NewQueue): Promise<boolean> {
    this.#authorize(name, 'admin');
    if (settings?.deadLetterQueue !== undefined) {
      this.#authorize(name, 'consume');
      this.#authorize(settings.deadLetterQueue, 'produce');
    }
    return createQueue(this.#engine, this, name, settings);
  }

  async delete(name: string, ifUnused: boolean, ifEmpty: boolean): Promise<number> {
    const [queue, { topicQueues }] = [this.#clientsQueue(name, 'admin'), this.#engine];
    const keeper = topicQueues?.topicOf(queue) === undefined ? this.#engine : topicQueues;
    const count = await keeper.delete(queue, { ifUnused: ifUnused === true, ifEmpty: ifEmpty === true }, this.origin);
    this.access.changed?.('deleted', { type: 'queue', name });
    return count;
  }

  publish(name: string, message: NewMessage): Promise<void> {
    checkFields('message', message, Object.fromEntries(NEW_MESSAGE_FIELDS.map((each) => [each, CHECKED_LATER])));
    return publishTo(this.#engine, this.#clientsQueue(name, 'produce'), message, this.origin);
  }

  /**
   * Moves messages from the head of a queue, stopping at the first that has no target queue. A message that cannot be moved causes an error
   * only if no other was moved.
   */
  async redrive(name: string, to: string | null, limit: number): Promise<number> {
    check('limit', limit, integer(1));
    const source = this.#plainQueue(name);
    if (to !== null) this.#queue(to, 'produce');
    const head = await this.#engine.head(source, Math.min(limit, REDRIVE_MESSAGES));
    const end = head.findIndex(({ message }) => !this.#engine.topology.queue(to ?? message.deadLetterQueue ?? ''));
    if (end === 0) throw noTarget(name, head[0]!.message);
    await this.#engine.shards.of(source).handle.confirm(this.origin);
    const redrive = new Redrive(this.#engine, source);
    await redrive.move(end < 0 ? head : head.slice(0, end), to ?? undefined, (target) =>
      this.#queue(target, 'produce'),
    );
    const { moved, kept, skipped } = redrive;
    // Fail if messages were left in both queues, since the next call might copy them again.
    if (kept > 0) {
      const what = `${moved} more messages were copied, but ${kept} of them could not be removed from ${JSON.stringify(name)}`;
      throw new VarveError('QUEUE_IN_USE', `${what}: stop its consumers`);
    }
    const refusal = skipped.find(({ error }) => error !== undefined)?.error;
    if (moved === 0 && refusal !== undefined) throw refusal;
    return moved;
  }

  /** @throws VarveError NOT_AUTHORIZED if a rule denies the operation on the queue, which need not exist, or on what it leads to */
  #authorize(name: string, operation: Operation | 'any'): void {
    check('queue name', name, NAME);
    const resource = { type: 'queue', name } as const;
    if (this.access.isDenied(operation, resource)) {
      this.access.denied(operation, resource);
      throw this.refusal(operation, resource);
    }
    if (operation === 'consume' && placeOf(name) === undefined) requireRights(this, [RIGHT_TO_READ_INTERNAL]);
    const queue = this.#engine.topology.queue(name);
    if (queue !== undefined && operation !== 'any') this.#engine.topicQueues?.authorize?.(this, operation, queue);
  }

  #queue(name: string, operation: Operation | 'any'): Queue {
    this.#authorize(name, operation);
    const queue = this.#engine.topology.queue(name);
    if (queue !== undefined) return queue;
    throw new VarveError('UNKNOWN_QUEUE', `queue ${JSON.stringify(name)} does not exist: see "varve queue list"`);
  }

  #plainQueue(name: string): Queue {
    const queue = this.#queue(name, 'consume');
    const topic = this.#engine.topicQueues?.topicOf(queue);
    if (topic === undefined) return queue;
    const message = `queue ${JSON.stringify(name)} is a stream: its messages are in topic ${JSON.stringify(topic)}`;
    throw new VarveError('INVALID_ARGUMENT', message);
  }

  /**
   * Finds a client's queue, and refuses the brokers' internal queues, such as those of delayed messages, whose contents the brokers rely
   * on.
   */
  #clientsQueue(name: string, operation: Operation): Queue {
    const queue = this.#queue(name, operation);
    if (!isBrokersOwn(name)) return queue;
    throw new VarveError('INVALID_ARGUMENT', `queue ${JSON.stringify(name)} is internal: only its broker changes it`);
  }

  async #summary(queue: Queue, stats: QueueStats): Promise<QueueSummary> {
    const { topicQueues } = this.#engine;
    const topic = topicQueues?.topicOf(queue);
    return {
      name: queue.name,
      shard: this.#engine.shards.of(queue).index,
      isExclusive: queue.owner !== undefined,
      ...stats,
      ...(topic !== undefined && { topic, ready: await topicQueues!.count(queue).catch(() => 0) }),
    };
  }
}

/** `pinId` for the queue with this name. */
export function pinQueue(topology: Topology, name: string): () => void {
  return pinId(`queue ${JSON.stringify(name)}`, () => topology.queue(name)?.id);
}

/** @returns false if the queue already existed @throws VarveError INVALID_ARGUMENT, also if it exists with other settings */
export async function createQueue(
  engine: Engine,
  { access, origin }: Requester & { readonly origin: Origin },
  name: string,
  given: NewQueue,
  declarer?: string,
): Promise<boolean> {
  check('queue name', name, NAME);
  checkFields('queue settings', given, Object.fromEntries(NEW_QUEUE_SETTINGS.map((each) => [each, CHECKED_LATER])));
  check('queue name', name, DECLARABLE_NAME);
  const { deadLetterQueue, ...limits } = given;
  if (deadLetterQueue !== undefined && engine.topology.queue(deadLetterQueue) === undefined) {
    throw invalid('dead-letter queue', deadLetterQueue, 'one that exists');
  }
  const settings = { ...limits, ...(deadLetterQueue !== undefined && { deadLetter: { queue: deadLetterQueue } }) };
  const { queue, isNew } = await engine.declare(
    name,
    withDeclarer<QueueSettings>(settings, declarer),
    undefined,
    origin,
  );
  if (isNew) access.changed?.('created', { type: 'queue', name });
  const differing = Object.entries(settings).find(
    ([key, value]) => value !== undefined && !isDeepStrictEqual(queue.settings[key as keyof QueueSettings], value),
  );
  if (differing === undefined) return isNew;
  const message = `queue ${JSON.stringify(name)} exists with another ${differing[0]}: delete it first, or choose another name`;
  throw new VarveError('INVALID_ARGUMENT', message);
}

/** @throws VarveError INVALID_ARGUMENT, DISK_FULL; OVERLOADED if the queue is full */
export async function publishTo(
  engine: Engine,
  queue: Queue,
  { headers, ...message }: NewMessage,
  origin: Origin,
): Promise<void> {
  if (engine.blocked !== undefined) throw engine.blockedError();
  if (await engine.publishChange(queue, { ...message, properties: headers }, origin)) return;
  throw new VarveError('OVERLOADED', `queue ${JSON.stringify(queue.name)} is full: the message was not stored`);
}

function noTarget(name: string, { deadLetterQueue }: Message): VarveError {
  const why =
    deadLetterQueue === undefined
      ? 'is not a dead letter'
      : `came from the deleted queue ${JSON.stringify(deadLetterQueue)}`;
  return new VarveError('UNKNOWN_QUEUE', `the next message of ${JSON.stringify(name)} ${why}: name a queue with --to`);
}
