/** A virtual host as one connection sees it: its names, the client's rights, and the queues that the connection owns. */
import { type Operation, type Resource, VarveError } from '../main.js';
import type { Queue, QueueEngine, QueueOwner } from '../queue/main.js';
import type { OwnerConnection } from '../queue/contract/connections.js';
import type { Requester } from '../queue/contract/rights.js';
import type { BrokerConnection } from '../listener/connection.js';
import { AmqpError, describe, notFound } from './format/errors.js';
import type { Exchange } from './routing/exchanges.js';
import { qualify, unqualify } from './routing/names.js';
import type { Router } from './routing/router.js';
import { Streams } from './streams/streams.js';
import type { Owners } from './owners.js';

/** The RabbitMQ version whose behaviour the broker follows. Clients enable features by this number. */
export const COMPATIBLE_VERSION = '4.2.0';

type Kind = 'queue' | 'exchange';

/** Maps RabbitMQ's permissions to the operations of Varve's ACLs. */
const OPERATIONS = { configure: 'admin', write: 'produce', read: 'consume' } as const;
const PERMISSIONS = { admin: 'configure', produce: 'write', consume: 'read' } as const;

/** On whose behalf a virtual host is used: a connection, or the node itself. */
export interface Caller {
  readonly environment: BrokerConnection['environment'];
  readonly access: Requester['access'] & Pick<BrokerConnection['access'], 'mayKnow' | 'hasTag'>;
}

export class VirtualHost implements Requester {
  readonly name: string;
  readonly user: string;
  readonly engine: QueueEngine;
  readonly router: Router;
  readonly streams: Streams;
  readonly owner: QueueOwner;
  readonly owners: Owners;
  readonly #transport: Caller;

  constructor(
    name: string,
    user: string,
    router: Router,
    owners: Owners,
    transport: Caller,
    connection?: OwnerConnection,
  ) {
    this.name = name;
    this.user = user;
    this.engine = router.engine;
    this.router = router;
    this.streams = Streams.of(router);
    this.owner = router.engine.owner(connection);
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
  authorize(permission: keyof typeof OPERATIONS | 'any', kind: Kind, given: string): void {
    const name = kind === 'exchange' && given === '' ? 'amq.default' : given;
    const resource = { type: kind, name: qualify(this.name, name) };
    const operation = permission === 'any' ? 'any' : OPERATIONS[permission];
    const { access } = this.#transport;
    if (operation === 'any' ? access.mayKnow(resource) : access.allows(operation, resource)) return;
    access.denied(operation, resource);
    throw this.refusal(operation, resource);
  }

  refusal(operation: Operation | 'any', { type, name }: Resource): AmqpError {
    const what = operation === 'any' ? 'access' : `${PERMISSIONS[operation]} access`;
    const where =
      type === 'queue' || type === 'exchange' ? this.describe(type, unqualify(name).name) : `${type} '${name}'`;
    return new AmqpError('ACCESS_REFUSED', `${what} to ${where} refused for user '${this.user}'`);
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
