/** AMQP's exchange and queue methods: declare, delete, bind, unbind and purge. Checks run in RabbitMQ's order. */
import { UNGUARDED } from '../queue/contract/connections.js';
import type { Origin } from '../concurrency/change-origin.js';
import { addDeclarer, declarerFor, withDeclarer } from '../queue/duties/declarers.js';
import type { Queue, QueueSettings } from '../queue/main.js';
import { requireRights } from '../queue/contract/rights.js';
import { AmqpError, notFound } from './format/errors.js';
import { encodeTable, Field, type Table } from './format/field-table.js';
import { rightsOnTopic } from './routing/queue-rights.js';
import { DELAYED_TYPE, type ExchangeDefinition, matcherTypeOf } from './routing/exchanges.js';
import { checkHashArguments, checkWeight } from './routing/hash-matchers.js';
import { currentDeclaration } from './routing/implied-arguments.js';
import { headersMode, isMatcherType } from './routing/matchers.js';
import { qualify, REPLY_TO, withoutLineBreaks } from './routing/names.js';
import { argumentsInForce } from './routing/policies.js';
import {
  assertEquivalent,
  assertSame,
  assertSameArgument,
  isStream,
  type QueueDeclaration,
  queueTypeOf,
  settingsOf,
  withMark,
} from './routing/queue-declaration.js';
import { rightsToDeadLetter } from './routing/router.js';
import { topicNameFor } from './streams/topics.js';
import { hasCode, type VirtualHost } from './virtual-host.js';

interface DeclareRequest {
  readonly passive: boolean;
  readonly durable: boolean;
  readonly autoDelete: boolean;
  readonly arguments: Table;
}
type ExchangeRequest = DeclareRequest & Readonly<{ exchange: string; type: string; internal: boolean }>;
type QueueRequest = DeclareRequest & Readonly<{ queue: string; exclusive: boolean }>;
type DeclaredQueue = Readonly<{ queue: string; messageCount: number; consumerCount: number }>;

const RESERVED_PREFIX = 'amq.';
const ARGUMENTS_MAX = { fields: 256, bytes: 16 * 1024 };

export interface BindingRequest {
  readonly source: string;
  readonly kind: 'queue' | 'exchange';
  readonly destination: string;
  /** Whether to keep line breaks in the destination's name, which the queue of an MQTT session may have. They are normally dropped. */
  readonly hasExactDestination?: boolean;
  readonly routingKey: string;
  readonly arguments: Table;
}

/**
 * Checks the size of an argument table, since every node keeps those of queues, exchanges and bindings in memory.
 * @returns why the arguments exceed the limit, if they do
 */
export function excessOf(args: Table): string | undefined {
  const { fields, bytes } = ARGUMENTS_MAX;
  if (args.size <= fields && encodeTable(args).length <= bytes) return undefined;
  return `the arguments are too large: at most ${fields} fields and ${bytes} bytes are allowed`;
}

export async function declareExchange(host: VirtualHost, request: ExchangeRequest): Promise<void> {
  const { type, durable, autoDelete, internal, arguments: args } = request;
  const name = notDefault(withoutLineBreaks(request.exchange));
  if (request.passive) {
    host.authorize('any', 'exchange', name);
    host.exchange(name);
    return;
  }
  if (type !== DELAYED_TYPE && !isMatcherType(type)) {
    throw new AmqpError('PRECONDITION_FAILED', `unknown exchange type '${type}'`);
  }
  host.authorize('configure', 'exchange', name);
  const definition: ExchangeDefinition = {
    vhost: host.name,
    name,
    type,
    durable,
    autoDelete,
    internal,
    arguments: args,
  };
  let current: ExchangeDefinition | undefined = host.findExchange(name);
  if (current === undefined) checkNewExchange(host, definition);
  if (type === DELAYED_TYPE) await host.router.prepareDelays(host.name);
  current ??= await host.router.exchanges.declare(definition);
  const where = host.describe('exchange', name);
  assertSame('type', type, current.type, where);
  assertSame('durable', durable, current.durable, where);
  assertSame('auto_delete', autoDelete, current.autoDelete, where);
  assertSame('internal', internal, current.internal, where);
  assertSameArgument('alternate-exchange', request, current, where);
  if (type === DELAYED_TYPE) assertSameArgument('x-delayed-type', request, current, where);
}

function checkNewExchange(host: VirtualHost, definition: ExchangeDefinition): void {
  const { name, type, arguments: args } = definition;
  notReserved('exchange', name);
  if (type === DELAYED_TYPE && !isMatcherType(args.get('x-delayed-type')?.text)) {
    throw new AmqpError('PRECONDITION_FAILED', "Invalid argument, 'x-delayed-type' must be an existing exchange type");
  }
  const matcher = matcherTypeOf(definition);
  if (matcher === 'x-consistent-hash') checkHashArguments(args);
  const alternate = args.get('alternate-exchange');
  if (alternate === undefined) return;
  if (alternate.text === undefined) {
    const detail = `invalid type '${alternate.typeName}' for arg 'alternate-exchange' in ${host.describe('exchange', name)}`;
    throw new AmqpError('PRECONDITION_FAILED', detail);
  }
  if (!alternate.isName) {
    const detail = `invalid arg 'alternate-exchange' for ${host.describe('exchange', name)}: expected UTF-8 of up to 255 bytes`;
    throw new AmqpError('PRECONDITION_FAILED', detail);
  }
  host.authorize('read', 'exchange', name);
  host.authorize('write', 'exchange', alternate.text);
}

/** Deletes an exchange. As in RabbitMQ, deleting a missing one succeeds. */
export async function deleteExchange(
  host: VirtualHost,
  request: { readonly exchange: string; readonly ifUnused: boolean },
  origin: Origin,
): Promise<void> {
  const name = notDefault(withoutLineBreaks(request.exchange));
  const where = host.describe('exchange', name);
  if (name.startsWith(RESERVED_PREFIX))
    throw new AmqpError('ACCESS_REFUSED', `deletion of system ${where} not allowed`);
  host.authorize('configure', 'exchange', name);
  const exchange = host.findExchange(name);
  if (exchange !== undefined && !(await host.router.exchanges.delete(exchange, request.ifUnused, origin))) {
    throw new AmqpError('PRECONDITION_FAILED', `${where} in use`);
  }
}

export async function bind(host: VirtualHost, request: BindingRequest): Promise<void> {
  const names = authorizeBinding(host, request);
  const source = host.exchange(names.source);
  const destination = request.kind === 'queue' ? host.queue(names.destination) : host.exchange(names.destination);
  if (matcherTypeOf(source) === 'headers') headersMode(request.arguments);
  if (matcherTypeOf(source) === 'x-consistent-hash') checkWeight(request.routingKey);
  if ('id' in destination) requireRights(host, rightsOnTopic('produce', destination));
  if (await host.router.exchanges.bind({ ...request, source, destination }, UNGUARDED)) return;
  host.exchange(names.source);
  throw notFound(request.kind, host.name, names.destination);
}

export async function unbind(host: VirtualHost, request: BindingRequest, origin: Origin): Promise<void> {
  const names = authorizeBinding(host, request);
  const source = host.findExchange(names.source);
  const destination =
    request.kind === 'queue' ? host.findQueue(names.destination) : host.findExchange(names.destination);
  if (source && destination) await host.router.exchanges.unbind({ ...request, source, destination }, { origin });
}

function authorizeBinding(host: VirtualHost, request: BindingRequest): { source: string; destination: string } {
  const source = notDefault(withoutLineBreaks(request.source));
  const destination = request.hasExactDestination ? request.destination : withoutLineBreaks(request.destination);
  if (request.kind === 'exchange') notDefault(destination);
  host.authorize('write', request.kind, destination);
  host.authorize('read', 'exchange', source);
  return { source, destination };
}

export async function declareQueue(host: VirtualHost, request: QueueRequest): Promise<DeclaredQueue> {
  const given = withoutLineBreaks(request.queue);
  if (given.startsWith(REPLY_TO)) return declareReplyQueue(host, given);
  if (request.passive) {
    host.authorize('any', 'queue', given);
    await host.awaitRelease(given);
    const queue = host.queue(given);
    const { ready, consumers } = await host.on(queue, host.engine.touch(queue));
    const messageCount = isStream(queue) ? await host.streams.count(queue) : ready;
    return { queue: given, messageCount, consumerCount: consumers };
  }
  const type = queueTypeOf(request.arguments);
  if (given === '' && (type === 'quorum' || type === 'stream')) {
    throw new AmqpError('PRECONDITION_FAILED', `Cannot declare a server-named queue for type ${type}`);
  }
  const name = given === '' ? host.generatedName('amq.gen-') : notReserved('queue', given);
  const where = host.describe('queue', name);
  const durable = request.durable && !request.exclusive;
  const declaration: QueueDeclaration = { ...request, durable, arguments: withDefaultType(host, request) };
  const owner = request.exclusive ? host.owner : undefined;
  const assertMatches = (queue: Queue): void => {
    if (queue.owner !== owner?.id) throw host.locked(name);
    assertEquivalent(declaration, currentDeclaration(queue, declaration), where);
  };
  host.authorize('configure', 'queue', name);
  await host.awaitRelease(name);
  const existing = host.findQueue(name);
  if (existing !== undefined) assertMatches(existing);
  const deadLetterExchange = request.arguments.get('x-dead-letter-exchange')?.text;
  const { node } = host.router;
  const isChosen = deadLetterExchange !== undefined;
  const declarer = type === 'stream' ? undefined : declarerFor(host.access);
  const settings = withDeclarer(settingsOf(declaration, where, host.owners.nodeId), declarer);
  if (existing === undefined && deadLetterExchange !== undefined) {
    host.authorize('read', 'queue', name);
    host.authorize('write', 'exchange', deadLetterExchange);
  }
  const declared = await (type === 'stream'
    ? host.streams.declare(qualify(host.name, name), settings, request.arguments, host)
    : host.engine.declare(qualify(host.name, name), withTopicRight(host, settings, request.arguments), owner));
  if (declared.isNew && owner === undefined)
    host.access.changed('created', { type: 'queue', name: declared.queue.name });
  assertMatches(declared.queue);
  const target =
    deadLetterExchange ?? argumentsInForce(declared.queue, host.router.access).get('x-dead-letter-exchange')?.text;
  if (target !== undefined) {
    const rights = rightsToDeadLetter(declared.queue, target, isChosen);
    await addDeclarer(node, host.engine.topology, declared.queue, host.access, rights);
  }
  const messageCount = type === 'stream' ? await host.streams.complete(declared) : declared.stats.ready;
  return { queue: name, messageCount, consumerCount: declared.stats.consumers };
}

/** Marks the settings if the client may write to the topic that the dead-letter routing key names. Its stream may not exist yet. */
function withTopicRight(host: VirtualHost, settings: QueueSettings, args: Table): QueueSettings {
  const target = args.get('x-dead-letter-routing-key')?.text;
  if (target === undefined || args.get('x-dead-letter-exchange')?.text !== '') return settings;
  const mayProduce = host.access.allows('produce', { type: 'topic', name: topicNameFor(qualify(host.name, target)) });
  return mayProduce ? withMark(settings, 'mayDeadLetterToTopic') : settings;
}

/** Applies the virtual host's default queue type. A queue that cannot be a quorum queue is always classic. */
function withDefaultType(host: VirtualHost, request: QueueRequest): Table {
  const { queue, durable, exclusive, autoDelete, arguments: args } = request;
  const mayBeQuorum = durable && !exclusive && !autoDelete && queue !== '' && !args.has('x-queue-type');
  if (!mayBeQuorum || host.router.access.virtualHost(host.name)?.defaultQueueType !== 'quorum') return args;
  return new Map(args).set('x-queue-type', Field.text('quorum'));
}

/**
 * Declares a direct reply-to queue, which creates nothing. Clients do this to test for the feature, or whether a requester still exists.
 */
function declareReplyQueue(host: VirtualHost, name: string): DeclaredQueue {
  if (name !== REPLY_TO && host.engine.topology.queue(qualify(host.name, name)) === undefined) {
    throw notFound('queue', host.name, name);
  }
  return { queue: name, messageCount: 0, consumerCount: 1 };
}

/** @returns how many messages were ready */
export async function deleteQueue(
  host: VirtualHost,
  given: string,
  request: { readonly ifUnused: boolean; readonly ifEmpty: boolean },
  origin: Origin,
): Promise<number> {
  const name = withoutLineBreaks(given);
  host.authorize('configure', 'queue', name);
  const named = (): Queue | undefined => host.engine.topology.queue(qualify(host.name, name));
  const meant = named();
  await host.awaitRelease(name);
  // During the wait, a lost connection's queue may have been deleted and another declared with its name. That new one must be kept.
  const queue = named() === meant ? host.findQueue(name) : undefined;
  try {
    if (queue !== undefined && request.ifUnused) await host.engine.whenReleased(queue);
    return queue === undefined
      ? 0
      : await host.streams.delete(queue, { ifUnused: request.ifUnused, ifEmpty: request.ifEmpty }, host, origin);
  } catch (error) {
    const where = host.describe('queue', name);
    if (hasCode(error, 'QUEUE_IN_USE')) throw new AmqpError('PRECONDITION_FAILED', `${where} in use`);
    if (hasCode(error, 'QUEUE_NOT_EMPTY')) throw new AmqpError('PRECONDITION_FAILED', `${where} not empty`);
    if (hasCode(error, 'UNKNOWN_QUEUE')) return 0;
    throw error;
  }
}

export async function purgeQueue(host: VirtualHost, name: string, origin: Origin): Promise<number> {
  host.authorize('read', 'queue', name);
  const queue = host.queue(name);
  if (isStream(queue))
    throw new AmqpError(
      'NOT_IMPLEMENTED',
      `queue.purge not supported by stream queues ${host.describe('queue', name)}`,
    );
  const count = await host.on(queue, host.engine.purge(queue, origin));
  host.access.changed('purged', { type: 'queue', name: queue.name });
  return count;
}

function notDefault(exchange: string): string {
  if (exchange === '') throw new AmqpError('ACCESS_REFUSED', 'operation not permitted on the default exchange');
  return exchange;
}

function notReserved(kind: string, name: string): string {
  if (!name.startsWith(RESERVED_PREFIX)) return name;
  throw new AmqpError('ACCESS_REFUSED', `${kind} name '${name}' contains reserved prefix 'amq.*'`);
}
