/** A virtual host as one connection sees it: its names, the client's rights, and the queues that the connection owns. */
import { VarveError } from '../main.js';
import type { Queue, QueueEngine, QueueOwner } from '../queue/main.js';
import type { BrokerConnection } from '../brokers/shared/connection.js';
import { AmqpError, describe, notFound } from './format/errors.js';
import type { Exchange } from './routing/exchanges.js';
import { qualify, unqualify } from './routing/names.js';
import { isAdopted } from './routing/queue-declaration.js';
import type { Router } from './routing/router.js';
import { Streams } from './streams/streams.js';
import { topicNameOf } from './streams/topics.js';
import type { Owners } from './owners.js';

/** The RabbitMQ version whose behaviour the broker follows. Clients enable features by this number. */
export const COMPATIBLE_VERSION = '4.2.0';

type Kind = 'queue' | 'exchange';

/** Maps RabbitMQ's permissions to the operations of Varve's ACLs. */
const OPERATIONS = { configure: 'admin', write: 'produce', read: 'consume' } as const;

/** On whose behalf a virtual host is used: a connection, or the node itself. */
export interface Caller {
  readonly environment: BrokerConnection['environment'];
  readonly access: Pick<BrokerConnection['access'], 'allows' | 'mayKnow' | 'isDenied' | 'denied' | 'principal'>;
}

export class VirtualHost {
  readonly name: string;
  readonly user: string;
  readonly engine: QueueEngine;
  readonly router: Router;
  readonly streams: Streams;
  readonly owner: QueueOwner;
  readonly owners: Owners;
  readonly #transport: Caller;

  constructor(name: string, user: string, router: Router, owners: Owners, transport: Caller) {
    this.name = name;
    this.user = user;
    this.engine = router.engine;
    this.router = router;
    this.streams = Streams.of(router);
    this.owner = router.engine.owner();
    this.owners = owners;
    this.#transport = transport;
    owners.open.add(this.owner.id);
  }

  get access(): Caller['access'] {
    return this.#transport.access;
  }

  generatedName(prefix: string): string {
    return prefix + this.#transport.environment.randomBytes(16).toString('base64url');
  }

  describe(kind: Kind, name: string): string {
    return describe(kind, this.name, name);
  }

  /** @param permission `any` for a passive declaration @throws AmqpError ACCESS_REFUSED */
  authorize(permission: keyof typeof OPERATIONS | 'any', kind: Kind | 'topic', given: string): void {
    const name = kind === 'exchange' && given === '' ? 'amq.default' : given;
    const resource = { type: kind, name: kind === 'topic' ? name : qualify(this.name, name) };
    const { access } = this.#transport;
    if (permission === 'any' ? access.mayKnow(resource) : access.allows(OPERATIONS[permission], resource)) return;
    access.denied(permission === 'any' ? 'any' : OPERATIONS[permission], resource);
    const what = permission === 'any' ? 'access' : `${permission} access`;
    const where = kind === 'topic' ? `topic '${name}'` : this.describe(kind, name);
    throw new AmqpError('ACCESS_REFUSED', `${what} to ${where} refused for user '${this.user}'`);
  }

  /**
   * Checks the rights on streams' pre-existing topics, which a right on the queue does not imply.
   * @throws AmqpError ACCESS_REFUSED
   */
  authorizeTopics(permission: 'read' | 'write', queues: readonly Queue[]): void {
    for (const queue of queues) if (isAdopted(queue)) this.authorize(permission, 'topic', topicNameOf(queue));
  }

  /**
   * Checks a publisher's rights on the destination queues. Binding to a stream already required the right on its topic, but the default
   * exchange has no bindings, so there the publisher needs that right. On a queue the publisher needs no right, but must not be
   * explicitly denied.
   */
  authorizeRoute(exchange: string, queues: readonly Queue[]): void {
    if (exchange !== '') return;
    this.authorizeTopics('write', queues);
    for (const { name } of queues)
      if (this.access.isDenied('produce', { type: 'queue', name }))
        this.authorize('write', 'queue', unqualify(name).name);
  }

  mayUseTopic(permission: 'read' | 'write', name: string): boolean {
    return this.#transport.access.allows(OPERATIONS[permission], { type: 'topic', name });
  }

  findExchange(name: string): Exchange | undefined {
    return this.router.exchanges.get(this.name, name);
  }

  /** @throws AmqpError NOT_FOUND */
  exchange(name: string): Exchange {
    const exchange = this.findExchange(name);
    if (exchange === undefined) throw notFound('exchange', this.name, name);
    return exchange;
  }

  /** @throws AmqpError RESOURCE_LOCKED if the queue is exclusive to another connection */
  findQueue(name: string): Queue | undefined {
    const queue = this.engine.topology.queue(qualify(this.name, name));
    if (queue?.owner !== undefined && queue.owner !== this.owner.id) throw this.locked(name);
    return queue;
  }

  /** If the queue belongs to a connection that has ended, waits until it is deleted. */
  async awaitRelease(name: string): Promise<void> {
    const { topology } = this.engine;
    const queue = topology.queue(qualify(this.name, name));
    if (queue?.owner !== undefined && !this.owners.open.has(queue.owner))
      await this.owners.whenDecided(queue, topology);
  }

  /** @throws AmqpError NOT_FOUND, RESOURCE_LOCKED */
  queue(name: string): Queue {
    const queue = this.findQueue(name);
    if (queue === undefined) throw notFound('queue', this.name, name);
    return queue;
  }

  locked(name: string): AmqpError {
    return new AmqpError(
      'RESOURCE_LOCKED',
      `cannot obtain exclusive access to locked ${this.describe('queue', name)}. It could be originally declared on another connection or the exclusive property value does not match that of the original declaration.`,
    );
  }

  /** Awaits a call of the engine. @throws AmqpError NOT_FOUND if the queue has been deleted meanwhile */
  async on<T>(queue: Queue, call: Promise<T>): Promise<T> {
    try {
      return await call;
    } catch (error) {
      throw hasCode(error, 'UNKNOWN_QUEUE') ? notFound('queue', this.name, unqualify(queue.name).name) : error;
    }
  }
}

export function hasCode(error: unknown, code: VarveError['code']): error is VarveError {
  return error instanceof VarveError && error.code === code;
}
