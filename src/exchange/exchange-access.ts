/** Gives the brokers of other protocols access to AMQP's exchanges and bindings, so that their clients can talk to AMQP clients. */
import { type ClientAccess, type Node, type Operation, type Resource, VarveError } from '../main.js';
import type { Message, PropertyValue, Queue, QueueEngine, QueueSettings, TopologyEntry } from '../queue/main.js';
import { type RequestGuard, UNGUARDED } from '../queue/contract/connections.js';
import type { Requester } from '../queue/contract/rights.js';
import { routerOf } from './open.js';
import { keyOf, SHORT_STRING_BYTES_MAX, textOf } from './format/bytes.js';
import { AmqpError } from './format/errors.js';
import { decodeTable, Field, NO_FIELDS, type Table } from './format/field-table.js';
import { decodeProperties, encodeProperties, type Properties } from './format/properties.js';
import { fieldOf, TTL_MS_MAX, toEnvelope } from './routing/envelope.js';
import { type BindingDefinition, type Exchange, type Route, storedBindingIn } from './routing/exchanges.js';
import { isStream, settingsOf } from './routing/queue-declaration.js';
import type { Router } from './routing/router.js';

/** The prefix of other brokers' annotations, which keeps them apart from the annotations that routing reads. */
const ANNOTATION_PREFIX = 'x-';

/** The full argument tables of listed bindings, including the nested tables and arrays that `AmqpFields` omits. */
const wholeArguments = new WeakMap<AmqpFields, Table>();

/** Named values. A buffer is stored as a string, and read back as text. Names of more than 255 bytes are left out. */
export type AmqpFields = Readonly<Record<string, PropertyValue | Buffer>>;

/** A message as AMQP's clients see it. `contentType` and `correlationId` are left out if they exceed 255 bytes. */
export interface AmqpMessage {
  /** The routing key, of up to 255 bytes. */
  readonly routingKey: string;
  /** The payload. */
  readonly body: Buffer;
  /** Whether the message is persistent (delivery mode 2). */
  readonly isPersistent: boolean;
  /** The media type of the body. */
  readonly contentType?: string | undefined;
  /** The correlation id, which ties a reply to its request. */
  readonly correlationId?: Buffer | undefined;
  /** The message's time to live (AMQP's `expiration` property), up to ten years. */
  readonly ttlMs?: number | undefined;
  /** The message headers, without tables and arrays. */
  readonly headers: AmqpFields;
  /** The publishing broker's own data, which AMQP's clients neither see nor set. */
  readonly annotations: Readonly<Record<string, Buffer>>;
}

/** A binding of a queue. */
export interface QueueBinding {
  /** The virtual host of the exchange. */
  readonly vhost: string;
  /** The exchange's name. */
  readonly exchange: string;
  /** The routing key, of up to 255 bytes. */
  readonly routingKey: string;
  /** The binding's arguments. Bindings that differ only in their arguments are different bindings. */
  readonly arguments: AmqpFields;
}

/** Accounts for work, in steps of about a microsecond. Returns a promise if the caller must wait before doing more. */
export type PaceSteps = (steps: number) => Promise<void> | undefined;

/**
 * Routes messages and manages bindings, with the node's own rights; see `openExchanges`. Route only while
 * `engine.topology.isCurrent`.
 */
export class ExchangeAccess {
  /** The engine that has the queues. Their names come from `qualifyName`. */
  readonly engine: QueueEngine;
  readonly #router: Router;
  readonly #nodeId: number;

  /** @internal */
  constructor(router: Router, nodeId: number) {
    this.engine = router.engine;
    this.#router = router;
    this.#nodeId = nodeId;
  }

  /** The settings of a durable queue with these `x-` arguments, to which policies apply. @throws VarveError INVALID_ARGUMENT */
  queueSettings(args: AmqpFields): QueueSettings {
    const declaration = { durable: true, exclusive: false, autoDelete: false, arguments: tableOf(args) };
    try {
      const settings = Object.entries(settingsOf(declaration, 'a queue', this.#nodeId));
      // Drop undefined settings: every node keeps several copies per queue.
      return Object.fromEntries(settings.filter(([, value]) => value !== undefined));
    } catch (error) {
      return rethrow(error);
    }
  }

  /**
   * Routes a message, and returns the publications to pass to `engine.publish` with `skipDeleted`: none if the message is unroutable.
   * @param principal the sender's `access`, or its `access.principal`. The message reaches nothing that a rule denies the sender, and
   *   the sender's right on the exchange is checked again when a delayed message is due
   * @returns a promise only if `pace` returned one
   * @throws VarveError INVALID_ARGUMENT, NOT_AUTHORIZED
   */
  route(
    vhost: string,
    exchange: string,
    message: AmqpMessage,
    pace: PaceSteps,
    principal?: string | ClientAccess,
  ): RoutedMessage[] | Promise<RoutedMessage[]> {
    const found = this.findRoute(vhost, exchange, message, pace, principal);
    return found instanceof Promise ? found.then((route) => route.publications()) : found.publications();
  }

  /** Like `route`, but the message is encoded, and its annotations are read, only once a queue is to store it. @internal */
  findRoute(
    vhost: string,
    exchange: string,
    message: AmqpMessage,
    pace: PaceSteps,
    principal?: string | ClientAccess,
  ): FoundRoute | Promise<FoundRoute> {
    const router = this.#router;
    const properties = propertiesOf(message);
    const routingKey = keyOf(checkedKey(message.routingKey));
    const access = typeof principal === 'string' ? router.node.security.accessOfPrincipal(principal) : principal;
    const sender: Requester | undefined = access && { access, refusal };
    const foundRouteOf = ({ queues: reached, delayedBy }: Route): FoundRoute => ({
      queues: reached,
      isUnroutable: reached.length + delayedBy.length === 0,
      publications: (queues = reached) => {
        if (queues.length + delayedBy.length === 0) return [];
        const annotations = tableOf(message.annotations, ANNOTATION_PREFIX);
        const { body } = message;
        const envelope = { exchange, routingKey, annotations, properties: encodeProperties(properties), body };
        try {
          return router.publications({ queues, delayedBy }, envelope, properties, sender);
        } catch (error) {
          return rethrow(error);
        }
      },
    });
    try {
      const from = [this.#exchange(vhost, exchange)];
      const route = router.find(from, [routingKey], properties, pace, sender, exchange === '');
      return route instanceof Promise ? route.then(foundRouteOf, rethrow) : foundRouteOf(route);
    } catch (error) {
      return rethrow(error);
    }
  }

  /** Converts a queue's message to its AMQP form, whichever protocol published it. */
  read(queue: Queue, message: Message): AmqpMessage {
    const { routingKey, annotations, properties, body } = toEnvelope(message, queue.name);
    const { contentType, correlationId, deliveryMode, expiration, headers } = decodeProperties(properties);
    const own: Record<string, Buffer> = {};
    for (const [name, { bytes }] of annotations)
      if (name.startsWith(ANNOTATION_PREFIX)) own[textOf(name.slice(ANNOTATION_PREFIX.length))] = bytes.subarray(5);
    return {
      routingKey: textOf(routingKey),
      body,
      isPersistent: deliveryMode === 2,
      contentType: contentType && textOf(contentType),
      correlationId: correlationId === undefined ? undefined : Buffer.from(correlationId, 'latin1'),
      ttlMs: expiration === undefined ? undefined : Number(expiration),
      headers: fieldsOf(headers ?? NO_FIELDS),
      annotations: own,
    };
  }

  /**
   * Adds a binding, and resolves when every node uses it. @returns false if the queue has been deleted; @throws VarveError
   * INVALID_ARGUMENT
   */
  bind(queue: Queue, binding: QueueBinding): Promise<boolean>;
  /** @internal */
  bind(queue: Queue, binding: QueueBinding, guard: RequestGuard): Promise<boolean>;
  async bind(queue: Queue, binding: QueueBinding, guard = UNGUARDED): Promise<boolean> {
    return this.#router.exchanges.bind(this.#definition(queue, binding), guard);
  }

  /** Removes a binding, if it exists. @throws VarveError INVALID_ARGUMENT */
  unbind(queue: Queue, binding: QueueBinding): Promise<void>;
  /** @internal */
  unbind(queue: Queue, binding: QueueBinding, guard: RequestGuard): Promise<void>;
  async unbind(queue: Queue, binding: QueueBinding, guard = UNGUARDED): Promise<void> {
    await this.#router.exchanges.unbind(this.#definition(queue, binding), guard);
  }

  /** The bindings of a queue, oldest first. */
  bindings({ id }: Queue): QueueBinding[] {
    const queue = this.engine.topology.queueById(id);
    return Array.from(queue === undefined ? [] : this.#router.exchanges.bindingsTo(queue), (binding) => ({
      vhost: binding.source.vhost,
      exchange: binding.source.name,
      routingKey: textOf(binding.key),
      arguments: argumentsOf(binding.arguments),
    }));
  }

  /** The binding that an entry of `engine.topology` stores; undefined for any other entry. */
  bindingIn(entry: TopologyEntry): QueueBinding | undefined {
    const stored = storedBindingIn(entry);
    if (stored === undefined) return undefined;
    const { vhost, source, routingKey } = stored;
    return { vhost, exchange: source, routingKey, arguments: argumentsOf(stored.arguments) };
  }

  /** Whether the queue is a stream, whose messages are in a topic, so that `engine.consume` cannot read them. */
  isStream(queue: Queue): boolean {
    return isStream(queue);
  }

  #exchange(vhost: string, name: string): Exchange {
    const exchange = this.#router.exchanges.get(vhost, name);
    if (exchange !== undefined) return exchange;
    throw new VarveError('INVALID_ARGUMENT', `no exchange ${JSON.stringify(name)} in ${JSON.stringify(vhost)}`);
  }

  #definition(destination: Queue, { vhost, exchange, routingKey, arguments: args }: QueueBinding): BindingDefinition {
    const source = this.#exchange(vhost, exchange);
    return {
      source,
      destination,
      routingKey: checkedKey(routingKey),
      arguments: wholeArguments.get(args) ?? tableOf(args),
    };
  }
}

/** A message and the queues that are to store it. */
export interface RoutedMessage {
  /** The destination queues; there is at least one. */
  readonly queues: readonly Queue[];
  /** The message in the queue engine's form. */
  readonly message: Message;
}

/** Where a message goes. @internal */
export interface FoundRoute {
  /** The queues that get the message now. */
  readonly queues: readonly Queue[];
  /** Whether the message has no queue, and no exchange delays it. */
  readonly isUnroutable: boolean;
  /** The result of `route`. @param queues those of `queues` that are to store the message; by default all */
  publications(queues?: readonly Queue[]): RoutedMessage[];
}

/**
 * The exchanges of a node that was started with `machines: amqpMachines`, with or without an AMQP listener.
 * @throws VarveError as `openQueues`
 */
export async function openExchanges(node: Node): Promise<ExchangeAccess> {
  return new ExchangeAccess(await routerOf(node), node.options.nodeId);
}

function propertiesOf({ contentType, correlationId, isPersistent, ttlMs, headers }: AmqpMessage): Properties {
  const table = tableOf(headers);
  return {
    contentType: contentType === undefined ? undefined : shortString(Buffer.from(contentType)),
    correlationId: correlationId && shortString(correlationId),
    deliveryMode: isPersistent ? 2 : 1,
    expiration: ttlMs === undefined ? undefined : String(Math.min(ttlMs, TTL_MS_MAX)),
    headers: table.size === 0 ? undefined : table,
  };
}

function refusal(operation: Operation, { type, name }: Resource): VarveError {
  return new VarveError('NOT_AUTHORIZED', `no right to ${operation} on ${type} ${JSON.stringify(name)}`);
}

function rethrow(cause: unknown): never {
  throw cause instanceof AmqpError ? new VarveError('INVALID_ARGUMENT', cause.message, { cause }) : cause;
}

function checkedKey(key: string): string {
  if (Buffer.byteLength(key) <= SHORT_STRING_BYTES_MAX) return key;
  throw new VarveError('INVALID_ARGUMENT', `a routing key has at most ${SHORT_STRING_BYTES_MAX} bytes`);
}

function shortString(bytes: Buffer): string | undefined {
  return bytes.length <= SHORT_STRING_BYTES_MAX ? bytes.toString('latin1') : undefined;
}

function tableOf(fields: AmqpFields, prefix = ''): Table {
  const table = new Map<string, Field>();
  for (const [name, value] of Object.entries(fields)) {
    const key = keyOf(prefix + name);
    if (key.length <= SHORT_STRING_BYTES_MAX)
      table.set(key, Buffer.isBuffer(value) ? Field.text(value) : fieldOf(value));
  }
  return table;
}

function argumentsOf(encoded: Uint8Array): AmqpFields {
  const table = decodeTable(encoded);
  const fields = fieldsOf(table);
  if (Object.keys(fields).length < table.size) wholeArguments.set(fields, table);
  return fields;
}

function fieldsOf(table: Table): AmqpFields {
  const fields: Record<string, PropertyValue> = Object.create(null);
  for (const [name, field] of table) {
    const value = field.text ?? field.integer ?? field.float ?? field.boolean;
    const isRounded = field.integer !== undefined && !Number.isSafeInteger(value);
    if (value !== undefined) fields[textOf(name)] = isRounded ? field.bytes.readBigInt64BE(1) : value;
  }
  return fields;
}
