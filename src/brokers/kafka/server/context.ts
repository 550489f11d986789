/** What a handler knows of its request. */
import type { Origin } from '../../../concurrency/change-origin.js';
import type { Node } from '../../../main.js';
import type { RequestBudget } from '../../../listener/request-budget.js';
import type { RequestHeader } from '../protocol/frames.js';
import type { Api } from '../protocol/schema.js';
import type { KafkaBroker, Route } from './broker.js';
import type { AclOperation, ClientConnection, RequestContext, ResourceType } from './contract.js';

/** The maximum number of a request's items that are processed concurrently. */
const PARALLEL_ITEMS = 128;
/** Work steps charged for the promises, lookups and error of one item of a request. */
const ITEM_STEPS = 20;

export interface PipelinedConnection extends ClientConnection {
  holdNext(until: Promise<unknown>): void;
}

/** Kafka's codes of the operations, which are their positions in a bit set. */
const OPERATION_CODES: Readonly<Record<AclOperation, number>> = {
  read: 3,
  write: 4,
  create: 5,
  delete: 6,
  alter: 7,
  describe: 8,
  clusterAction: 9,
  describeConfigs: 10,
  alterConfigs: 11,
  idempotentWrite: 12,
};

const OPERATIONS: Readonly<Record<ResourceType, readonly AclOperation[]>> = {
  topic: ['read', 'write', 'create', 'delete', 'alter', 'describe', 'describeConfigs', 'alterConfigs'],
  group: ['read', 'delete', 'describe', 'describeConfigs', 'alterConfigs'],
  cluster: ['create', 'alter', 'describe', 'clusterAction', 'describeConfigs', 'alterConfigs', 'idempotentWrite'],
  transactionalId: ['write', 'describe'],
};

export class Context implements RequestContext {
  readonly broker: KafkaBroker;
  readonly node: Node;
  readonly connection: PipelinedConnection;
  readonly origin: Origin;
  readonly api: Api;
  readonly version: number;
  readonly clientId: string;
  readonly budget: RequestBudget;

  constructor(
    broker: KafkaBroker,
    connection: PipelinedConnection,
    budget: RequestBudget,
    { api, kind }: Route,
    { version, clientId }: RequestHeader,
  ) {
    this.broker = broker;
    this.node = broker.node;
    this.connection = connection;
    this.origin = connection.transport.originOfRequest(kind);
    this.api = api;
    this.version = version;
    this.clientId = clientId ?? '';
    this.budget = budget;
  }

  get listener(): string {
    return this.connection.transport.listener;
  }

  allowed(operation: AclOperation, resourceType: ResourceType, name = ''): boolean {
    if (this.holds(operation, resourceType, name)) return true;
    this.broker.hooks.denied?.(this, operation, resourceType, name);
    return false;
  }

  holds(operation: AclOperation, resourceType: ResourceType, name = ''): boolean {
    return this.broker.hooks.allowed(this, operation, resourceType, name);
  }

  authorizedOperations(resourceType: ResourceType, name = ''): number {
    const allowed = OPERATIONS[resourceType].filter((operation) => this.holds(operation, resourceType, name));
    return allowed.reduce((bits, operation) => bits | (1 << OPERATION_CODES[operation]), 0);
  }

  async map<Item, Result>(items: readonly Item[], work: (item: Item) => Result | Promise<Result>): Promise<Result[]> {
    const results = new Array<Result>(items.length);
    let next = 0;
    const worker = async (): Promise<void> => {
      for (let i = next++; i < items.length; i = next++) {
        await this.budget.pace(ITEM_STEPS);
        results[i] = await work(items[i]!);
      }
    };
    await Promise.all(Array.from({ length: Math.min(PARALLEL_ITEMS, items.length) }, worker));
    return results;
  }

  holdNext(until: Promise<unknown>): void {
    this.connection.holdNext(until);
  }
}
