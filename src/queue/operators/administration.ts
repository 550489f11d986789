/**
 * Serves `varve queue` requests on any node that runs the queue engine, over a channel open to administrators. They need no right on a
 * queue, but a deny rule stops them.
 */

import { isDeepStrictEqual } from 'node:util';
import { DECLARABLE_NAME, isBrokersOwn, placeOf } from '../../access/queue-names.js';
import { NO_CLIENT, type Origin, pinId } from '../../concurrency/change-origin.js';
import { check, checkFields, integer, invalid } from '../../errors/arguments.js';
import { type ClientAccess, type Node, type Operation, Pacer, type Resource, VarveError } from '../../main.js';
import { firstBySize, NAME } from '../contract/arguments.js';
import { sourceOf } from '../contract/job-queues.js';
import { isRevisable, REVISABLE, revisionOf, withRevision } from '../contract/revisions.js';
import { type Requester, RIGHT_TO_READ_INTERNAL, requireRights } from '../contract/rights.js';
import type { Message, Queue, QueuedMessage, QueueSettings, QueueStats, Topology } from '../contract/types.js';
import { replaceDeclarers, withDeclarer } from '../duties/declarers.js';
import type { Engine } from '../engine/engine.js';
import { redriveHead } from '../engine/redrive.js';
import type { QueueUsage } from '../shard/shard-machine.js';

export const ADMIN_CHANNEL = 'queue-admin';
export const PEEK_MAX = 100;
export const PEEK_BODY_BYTES = 16 * 1024;
const LIST_QUEUES = 500;
const DESTRUCTIVE = ['purge', 'delete', 'redrive', 'alter'];
/** How long a request waits for this node's topology to be up to date. */
const CURRENT_MS = 15_000;

const NEW_QUEUE_SETTINGS = [
  'ttlMs',
  'maxLength',
  'maxBytes',
  'overflow',
  'maxPriority',
  'maxDeliveries',
  'backoffMs',
  'ackTimeoutMs',
  'deadLetterQueue',
];
const NEW_MESSAGE_FIELDS = ['body', 'headers', 'contentType', 'id', 'priority', 'ttlMs', 'delayMs'];
/** A rule that accepts any value, for fields that the queue engine validates itself. */
const CHECKED_LATER = { expected: 'anything', test: () => true };

export type NewQueue = Pick<
  QueueSettings,
  'ttlMs' | 'maxLength' | 'maxBytes' | 'overflow' | 'maxPriority' | 'maxDeliveries' | 'backoffMs' | 'ackTimeoutMs'
> & {
  readonly deadLetterQueue?: string | undefined;
};
export type QueueChanges = {
  readonly maxDeliveries?: number | null;
  readonly backoffMs?: readonly number[] | null;
  readonly ackTimeoutMs?: number | null;
  readonly deadLetter?: { readonly queue: string } | null;
};
export type NewMessage = Pick<Message, 'body' | 'contentType' | 'id' | 'priority' | 'ttlMs' | 'delayMs'> & {
  readonly headers?: Message['properties'];
};

/** A queue's statistics and usage. */
export interface QueueSummary extends QueueStats, Omit<QueueUsage, 'revision'> {
  readonly name: string;
  readonly shard: number;
  readonly isExclusive: boolean;
  /** The topic, if the queue is a stream. The topic's messages are counted in `ready`, provided that its partitions have leaders. */
  readonly topic?: string;
}

export interface DescribedQueue extends QueueSummary, Pick<Queue, 'settings'> {
  readonly id: number;
}

export interface PeekedMessage extends Omit<QueuedMessage, 'failures'> {
  /** The body's full length; the body itself may be truncated. */
  readonly bodyBytes: number;
}

export interface AdminRequests {
  node(): number;
  /** The next page of queues after the name `after`; empty at the end. */
  list(after: string): Promise<QueueSummary[]>;
  describe(name: string): Promise<DescribedQueue>;
  peek(name: string, count: number): Promise<PeekedMessage[]>;
  purge(name: string): Promise<number>;
  create(name: string, settings: NewQueue): Promise<boolean>;
  alter(name: string, changes: QueueChanges): Promise<QueueSettings>;
  delete(name: string, ifUnused: boolean, ifEmpty: boolean): Promise<number>;
  publish(name: string, message: NewMessage): Promise<void>;
  /** Moves at most `limit` messages from the head, provided that the queue still has this `id`. @returns how many */
  redrive(name: string, to: string | null, limit: number, id?: number): Promise<number>;
}

type Stats = QueueStats & QueueUsage;
type Denials = Pick<ClientAccess, 'isDenied' | 'denied' | 'changed'> & { readonly origin: Origin };

const NO_DENIALS: Denials = { isDenied: () => false, denied: () => {}, changed: () => {}, origin: NO_CLIENT };

export function serveAdministration(node: Node, engine: Engine): void {
  const pacer = new Pacer(node.environment);
  const handler = async (request: unknown, _from: number, given?: Partial<Denials>): Promise<unknown> => {
    const client = { ...NO_DENIALS, ...given };
    const [name, ...args] = Array.isArray(request) ? request : [];
    if (
      !['node', 'list', 'describe', 'peek', 'purge', 'create', 'alter', 'delete', 'publish', 'redrive'].includes(name)
    )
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
  readonly #node: Node;
  readonly #engine: Engine;
  readonly #pacer: Pacer;

  constructor(node: Node, engine: Engine, pacer: Pacer, client: Denials) {
    this.access = {
      ...client,
      allows: (operation, resource) => !client.isDenied(operation, resource),
      denialsOf: (operation) => (resource) => client.isDenied(operation, resource),
      principal: '',
    };
    this.origin = client.origin;
    this.#node = node;
    this.#pacer = pacer;
    this.#engine = engine;
  }

  refusal(operation: Operation | 'any', { type, name }: Resource): VarveError {
    const what = `${operation === 'any' ? 'access to' : `${operation} on`} ${type} ${JSON.stringify(name)}`;
    return new VarveError('NOT_AUTHORIZED', `${what} is denied by a rule: see "varve acl list"`);
  }

  node(): number {
    return this.#node.options.nodeId;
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
      const stats = new Map<number, Stats | undefined>();
      for (const [{ handle }, ids] of shards.group(page)) {
        const answers = (await handle.ask(['stats', ids, true])) as (Stats | undefined)[];
        for (const [i, id] of ids.entries()) stats.set(id, answers[i]);
      }
      const existing = page.filter(({ id }) => stats.get(id));
      summaries.push(...(await Promise.all(existing.map((queue) => this.#summary(queue, stats.get(queue.id)!)))));
    }
    return summaries;
  }

  async describe(name: string): Promise<DescribedQueue> {
    const queue = this.#queue(name, 'any');
    const { handle } = this.#engine.shards.of(queue);
    const [stats] = (await handle.ask(['stats', [queue.id], true])) as (Stats | undefined)[];
    if (stats === undefined) throw new VarveError('UNKNOWN_QUEUE', `queue ${JSON.stringify(name)} has been deleted`);
    const { metadata, ...settings } = this.#engine.settingsInForce(withRevision(queue, stats.revision));
    const summary = await this.#summary(queue, stats);
    return { ...summary, id: queue.id, settings: summary.topic === undefined ? settings : {} };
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
    this.access.changed('purged', { type: 'queue', name });
    return count;
  }

  create(name: string, settings: NewQueue): Promise<boolean> {
    this.#authorize(name, 'admin');
    if (settings?.deadLetterQueue !== undefined) this.#authorizeDeadLetters(name, settings.deadLetterQueue);
    return createQueue(this.#engine, this, name, settings);
  }

  /** Dead letters carry a queue's messages to another queue, so setting their target needs the rights to do that by hand. */
  #authorizeDeadLetters(name: string, target: string): void {
    this.#authorize(name, 'consume');
    this.#authorize(target, 'produce');
  }

  async delete(name: string, ifUnused: boolean, ifEmpty: boolean): Promise<number> {
    const [queue, { topicQueues }] = [this.#clientsQueue(name, 'admin'), this.#engine];
    const keeper = topicQueues?.topicOf(queue) === undefined ? this.#engine : topicQueues;
    const count = await keeper.delete(queue, { ifUnused: ifUnused === true, ifEmpty: ifEmpty === true }, this.origin);
    this.access.changed('deleted', { type: 'queue', name });
    return count;
  }

  publish(name: string, message: NewMessage): Promise<void> {
    checkFields('message', message, Object.fromEntries(NEW_MESSAGE_FIELDS.map((each) => [each, CHECKED_LATER])));
    return publishTo(this.#engine, this.#clientsQueue(name, 'produce'), message, this.origin);
  }

  redrive(name: string, to: string | null, limit: number, id?: number): Promise<number> {
    const source = this.#plainQueue(name);
    if (id !== undefined && id !== source.id) {
      const advice = 'repeat the command if it is meant for the new one';
      throw new VarveError(
        'UNKNOWN_QUEUE',
        `queue ${JSON.stringify(name)} has been deleted and created again: ${advice}`,
      );
    }
    const targetOf = (target: string): Queue => this.#queue(target, 'produce');
    return redriveHead(this.#engine, source, to ?? undefined, limit, targetOf, this.origin);
  }

  /** Changes the given settings by the next revision, and keeps the others. Null removes a setting. */
  async alter(name: string, changes: QueueChanges): Promise<QueueSettings> {
    checkFields('queue settings', changes, Object.fromEntries(REVISABLE.map((each) => [each, CHECKED_LATER])));
    const queue = this.#clientsQueue(name, 'admin');
    const { settings: current } = await this.#engine.withRevision(queue);
    if (!isRevisable(current))
      throw new VarveError(
        'INVALID_ARGUMENT',
        `queue ${JSON.stringify(name)} belongs to a broker: change it with a policy`,
      );
    const given = Object.entries(changes).map(([setting, value]) => [setting, value ?? undefined]);
    const wanted = revisionOf({ ...current, ...Object.fromEntries(given), revision: (current.revision ?? 0) + 1 });
    if (changes.deadLetter) this.#authorizeDeadLetters(name, changes.deadLetter.queue);
    if (!(await this.#engine.revise(queue, wanted, this.origin)))
      throw new VarveError(
        'CHANGE_FAILED',
        `queue ${JSON.stringify(name)} was changed by another client: look at it, and repeat`,
      );
    this.access.changed('altered', { type: 'queue', name }, changes);
    if (changes.deadLetter) await replaceDeclarers(this.#engine.topology, queue, this.access);
    return wanted;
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
    // A rule that denies a queue's jobs also denies those that have failed.
    const source = queue && sourceOf(queue);
    if (source !== undefined && source !== name) this.#authorize(source, operation);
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

  async #summary(queue: Queue, { revision, ...stats }: Stats): Promise<QueueSummary> {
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
  const { queue, isNew } = await engine.declareFor(origin, name, withDeclarer<QueueSettings>(settings, declarer));
  if (isNew) access.changed('created', { type: 'queue', name });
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
  if (engine.blocked !== undefined) throw engine.publisher.blockedError();
  if (await engine.publisher.publishChange(queue, { ...message, properties: headers }, origin)) return;
  throw new VarveError('OVERLOADED', `queue ${JSON.stringify(queue.name)} is full: the message was not stored`);
}
