/**
 * The contract between the listener and the API families (data, groups, transactions, admin, security). A family is
 * listed in ../families.ts and registers its handlers when the listener starts:
 *
 *   export const heartbeats: Family = {
 *     start(broker) {
 *       broker.handle(Heartbeat, [0, 4], async ({ groupId }, context) => {
 *         if (!context.allowed('read', 'group', groupId)) throw new KafkaError('GROUP_AUTHORIZATION_FAILED');
 *         return { errorCode: Errors.NONE };
 *       });
 *     },
 *   };
 *
 * As in Kafka, a connection runs one request at a time, so a handler sees the effects of all earlier requests. The
 * exception is a run of `pipelined` requests. Responses always leave in request order.
 *
 * A handler gets a deduplicated request (../protocol/repeats.ts) whose elements are already charged to its budget. It
 * iterates over them with `context.map`, and charges `context.budget` for any work that grows with the stored state.
 */
import type { Origin } from '../../../concurrency/change-origin.js';
import type { Address, BatchHeader, MachineFactory, MachineKind, Node, Partition } from '../../../main.js';
import type { QuotaKind } from '../../../listener/client-quota.js';
import type { BrokerConnection } from '../../../listener/connection.js';
import type { RequestBudget } from '../../../listener/request-budget.js';
import type { Api, RequestOf, ResponseOf, VersionRange } from '../protocol/schema.js';
import type { ResolvedKafkaOptions } from './options.js';

/** The name of the first listener in `NodeView.advertised`. */
export const KAFKA_LISTENER = 'kafka';

export interface Family {
  /** The API family's state machines, by kind. They are passed to `Node.start`, before the listener exists. */
  readonly machines?: Readonly<Record<string, MachineFactory | MachineKind>>;
  /** Called once per listener, before it accepts connections. Must not wait for the cluster, which may have no leader yet. */
  start(broker: Broker): void | Promise<void>;
}

/** One node's Kafka listener, as the families see it. */
export interface Broker {
  readonly node: Node;
  readonly options: ResolvedKafkaOptions;
  /** Aborted when the listener closes. */
  readonly closing: AbortSignal;
  /** Hooks into request handling. An API family replaces the ones that it implements. */
  readonly hooks: Hooks;
  /** Serves these versions of an API. ApiVersions advertises exactly what is registered. */
  handle<A extends Api>(api: A, versions: VersionRange, handler: Handler<A>, options?: HandlerOptions<A>): void;
  /** The result of `create` for this listener, computed once. API families use it to share a coordinator or cache. */
  service<T>(create: (broker: Broker) => T): T;
  /** Adds a finalized feature to ApiVersions (KIP-584), such as `transaction.version`. */
  feature(name: string, level: number): void;
  /** Registers a callback that runs when the listener closes, after its connections have closed. */
  onClose(close: () => void | Promise<void>): void;
  /** Where the clients of a listener reach a node; undefined if it is down or lacks that listener. */
  addressOf(nodeId: number, listener: string): Address | undefined;
  /** Publishes a node event. */
  event(level: 'info' | 'warn' | 'error', event: string, details: Record<string, unknown>): void;
}

/**
 * Returns the response, or null to send none. If it throws, the response is that of `HandlerOptions.failed`, else one with only
 * the top-level `errorCode`; if the version has no such field, the connection is closed.
 */
export type Handler<A extends Api> = (
  request: RequestOf<A>,
  context: RequestContext,
) => ResponseOf<A> | null | Promise<ResponseOf<A> | null>;

export interface HandlerOptions<A extends Api> {
  /** Builds the response when the handler has thrown. */
  readonly failed?: (request: RequestOf<A>, errorCode: number, errorMessage: string | null) => ResponseOf<A>;
  /** The handler may be called while earlier pipelined requests of the connection are still in progress. */
  readonly pipelined?: boolean;
  /** The quota that the request waits for, and that sets its `throttleTimeMs`. A handler that sends records counts them. */
  readonly quota?: QuotaKind;
  /** Accepts overlong strings (`Reader.overlongField`), for handlers that store nothing and clean up old data. */
  readonly takesOverlongText?: boolean;
}

export type ResourceType = 'topic' | 'group' | 'cluster' | 'transactionalId';

/** Kafka's ACL operations. */
export type AclOperation =
  | 'read'
  | 'write'
  | 'create'
  | 'delete'
  | 'alter'
  | 'describe'
  | 'clusterAction'
  | 'describeConfigs'
  | 'alterConfigs'
  | 'idempotentWrite';

export interface RequestContext {
  readonly broker: Broker;
  readonly node: Node;
  readonly api: Api;
  readonly version: number;
  /** The request's client id; empty if the client sent none. */
  readonly clientId: string;
  /** The name of the listener that received the request. Responses advertise only that listener's addresses. */
  readonly listener: string;
  readonly connection: ClientConnection;
  /** The client, if its leaving ends this request: see request-kinds.ts. Pass it to each change. */
  readonly origin: Origin;
  readonly budget: RequestBudget;
  /** Like `Promise.all(items.map(work))`, but runs a few at a time, and serves other clients in between. */
  map<Item, Result>(items: readonly Item[], work: (item: Item) => Result | Promise<Result>): Promise<Result[]>;
  /** Whether the client may perform the operation; a refusal is logged and counted as a denial. The cluster resource has no name. */
  allowed(operation: AclOperation, resourceType: ResourceType, name?: string): boolean;
  /** Like `allowed`, but a refusal is not logged or counted. Use it to filter a listing, or to try one of several rights. */
  holds(operation: AclOperation, resourceType: ResourceType, name?: string): boolean;
  /** The bit set for a response's `authorizedOperations` (KIP-430). */
  authorizedOperations(resourceType: ResourceType, name?: string): number;
  /** Delays the connection's next request until this promise has settled. A pipelined handler must call it before it first awaits. */
  holdNext(until: Promise<unknown>): void;
}

export interface ClientConnection {
  readonly remote: Address;
  /** Aborted when the connection has closed. */
  readonly closed: AbortSignal;
  /** The underlying connection, for authentication and access rights. Handlers do not write to it. */
  readonly transport: BrokerConnection;
  /** While set, frames have no header and go to this function, whose result is sent back: SASL after SaslHandshake v0. */
  onToken: ((token: Buffer) => Uint8Array | Promise<Uint8Array>) | undefined;
  /** The result of `create` for this connection, computed once. */
  state<T>(create: (connection: ClientConnection) => T): T;
  /** Calls `done` once the calling handler's response is written to the socket, which may never happen. */
  afterResponse(done: () => void): void;
  /** Starts no further request, sends the responses of those in progress, and closes. */
  end(): void;
}

export interface Hooks {
  /** Called before a request is decoded. False closes the connection. Default: true. */
  admits(context: RequestContext): boolean;
  /** Implements `RequestContext.allowed`. Default: true. */
  allowed(context: RequestContext, operation: AclOperation, resourceType: ResourceType, name: string): boolean;
  /** Called when `RequestContext.allowed` refuses an operation. */
  denied?(context: RequestContext, operation: AclOperation, resourceType: ResourceType, name: string): void;
  /** Called by DeleteGroups before it removes an empty share group. */
  deleteShareState?(groupId: string, origin: Origin): Promise<void>;
  /**
   * Called by Produce before it appends a batch that has a producer id, on the partition's leader (KIP-890). Return undefined to
   * have it appended at once, with nothing in between. Or return a promise: the connection's later requests wait for it, and the
   * function that it resolves to is called immediately before the append. Either may throw a `KafkaError` to refuse the batch.
   */
  verifyBatch(
    context: RequestContext,
    transactionalId: string | null,
    partition: Partition,
    header: BatchHeader,
  ): undefined | Promise<() => void>;
}
