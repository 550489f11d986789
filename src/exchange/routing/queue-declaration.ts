/** The flags and `x-` arguments of `queue.declare`: their validation, their equivalence, and the engine settings they mean. */
import type { Queue, QueueSettings } from '../../queue/main.js';
import { SHORT_STRING_BYTES_MAX } from '../format/bytes.js';
import { AmqpError, InequivalentError } from '../format/errors.js';
import { decodeFields, encodeTable, type Field, NO_FIELDS, type Table } from '../format/field-table.js';
import { TTL_MS_MAX } from './envelope.js';

export const DEAD_LETTER_ROUTER = 'amqp';
export const STREAM_ROUTER = 'amqp-stream';

const QUORUM_DELIVERY_LIMIT = 20;
const QUORUM_PRIORITY_MAX = 31;
const DAY_MS = 86_400_000;
const AGE_UNITS_MS: Readonly<Record<string, number>> = {
  s: 1000,
  m: 60_000,
  h: 3_600_000,
  D: DAY_MS,
  M: 30 * DAY_MS,
  Y: 365 * DAY_MS,
};
export const OVERFLOWS = {
  'drop-head': 'drop-head',
  'reject-publish': 'reject',
  'reject-publish-dlx': 'reject-dead-letter',
} as const;

export interface QueueDeclaration {
  readonly durable: boolean;
  readonly exclusive: boolean;
  readonly autoDelete: boolean;
  readonly arguments: Table;
}

/** The queue's `settings.metadata`. It is stored, so it must stay readable. */
interface Metadata {
  readonly amqp?: { readonly durable: boolean; readonly arguments: Uint8Array; readonly node: number };
  /** Marks a stream that uses a pre-existing topic. */
  readonly isAdopted?: true;
  /** Marks a stream that got a topic with a hashed name, because its declarer had no rights on the topic named after the stream. */
  readonly hasPrivateTopic?: true;
  /** Set if the queue's declarer was allowed to produce to the topic of the stream that `x-dead-letter-routing-key` names. */
  readonly mayDeadLetterToTopic?: true;
  /** Marks the adjusted settings of a queue that has a declarer, and no dead-letter exchange but that of its policy. */
  readonly hasTargetOfPolicy?: true;
}

type Mark = Exclude<keyof Metadata, 'amqp'>;

interface Rule {
  readonly expected: string;
  readonly accepts: (field: Field) => boolean;
  /** The only queue type that has this argument. */
  readonly only?: 'classic' | 'quorum' | 'stream';
  /** Whether the argument applies to streams too. */
  readonly ofAll?: boolean;
  /** Whether a repeated declaration may give another value. */
  readonly mayDiffer?: boolean;
}

const integer = (min: number, max = Number.POSITIVE_INFINITY): Rule => ({
  expected: Number.isFinite(max) ? `an integer from ${min} to ${max}` : `an integer of at least ${min}`,
  accepts: ({ integer }) => integer !== undefined && integer >= min && integer <= max,
});
const oneOf = (...choices: string[]): Rule => ({
  expected: choices.join(' or '),
  accepts: ({ text }) => text !== undefined && choices.includes(text),
});
const NAME: Rule = {
  expected: `a UTF-8 string of up to ${SHORT_STRING_BYTES_MAX} bytes`,
  accepts: ({ isName }) => isName,
};
const AGE: Rule = { expected: 'an age such as 12h or 7D', accepts: ({ text }) => ageMsOf(text) !== undefined };

/**
 * The rules for known queue arguments. Unknown arguments are ignored, as in RabbitMQ. Arguments about storage and placement are
 * validated, but have no effect.
 */
const RULES: Readonly<Record<string, Rule>> = {
  'x-queue-type': { ...oneOf('classic', 'quorum', 'stream'), ofAll: true },
  'x-expires': integer(1, TTL_MS_MAX),
  'x-message-ttl': integer(0, TTL_MS_MAX),
  'x-dead-letter-exchange': NAME,
  'x-dead-letter-routing-key': NAME,
  'x-max-length': integer(0),
  'x-max-length-bytes': { ...integer(0), ofAll: true },
  'x-overflow': oneOf(...Object.keys(OVERFLOWS)),
  'x-single-active-consumer': { expected: 'a boolean', accepts: ({ boolean }) => boolean !== undefined },
  'x-max-priority': { ...integer(0, 255), only: 'classic' },
  'x-queue-mode': { ...oneOf('default', 'lazy'), only: 'classic' },
  'x-queue-version': { ...integer(1, 2), only: 'classic' },
  'x-delivery-limit': { expected: 'an integer', accepts: ({ integer }) => integer !== undefined, only: 'quorum' },
  'x-dead-letter-strategy': { ...oneOf('at-most-once', 'at-least-once'), only: 'quorum' },
  'x-quorum-initial-group-size': { ...integer(1), only: 'quorum' },
  'x-queue-leader-locator': { ...oneOf('client-local', 'balanced', 'random', 'least-leaders'), ofAll: true },
  'x-consumer-timeout': { ...integer(0), ofAll: true, mayDiffer: true },
  'x-max-age': { ...AGE, only: 'stream' },
  'x-stream-max-segment-size-bytes': { ...integer(0, 3_000_000_000), only: 'stream' },
  'x-stream-filter-size-bytes': { ...integer(16, 255), only: 'stream' },
  'x-initial-cluster-size': { ...integer(1), only: 'stream' },
};

export const QUEUE_ARGUMENTS: readonly string[] = Object.keys(RULES);

export function queueTypeOf(args: Table): string {
  return args.get('x-queue-type')?.text || 'classic';
}

export function isStream({ settings: { deadLetter } }: Queue): boolean {
  return deadLetter !== undefined && 'router' in deadLetter && deadLetter.router === STREAM_ROUTER;
}

export function isAdopted(stream: Queue): boolean {
  return hasMark(stream, 'isAdopted');
}

export function hasMark({ settings }: Queue, mark: Mark): boolean {
  return (settings.metadata as Metadata | null | undefined)?.[mark] === true;
}

export function withMark<Settings extends Pick<QueueSettings, 'metadata'>>(settings: Settings, mark: Mark): Settings {
  return { ...settings, metadata: { ...(settings.metadata as Metadata), [mark]: true } };
}

/** Parses an age into milliseconds. Returns undefined unless the text is a positive number with one of the units Y, M, D, h, m and s. */
export function ageMsOf(text: string | undefined): number | undefined {
  const [, count, unit] = /^(\d+)([YMDhms])$/.exec(text ?? '') ?? [];
  return Number(count) > 0 ? Number(count) * AGE_UNITS_MS[unit!]! : undefined;
}

/**
 * @throws AmqpError PRECONDITION_FAILED
 * @param where the queue, as reply texts name it
 * @param node the node that the client is connected to
 */
export function settingsOf(declaration: QueueDeclaration, where: string, node: number): QueueSettings {
  validate(declaration, where);
  return uncheckedSettingsOf(declaration, node);
}

export function uncheckedSettingsOf(declaration: QueueDeclaration, node: number): QueueSettings {
  const { durable, autoDelete, arguments: args } = declaration;
  const number = (name: string): number | undefined => {
    const value = args.get(name)?.integer;
    return value && Math.min(value, Number.MAX_SAFE_INTEGER - 1);
  };
  const isQuorum = queueTypeOf(args) === 'quorum';
  const deliveryLimit = isQuorum ? (number('x-delivery-limit') ?? QUORUM_DELIVERY_LIMIT) : -1;
  const metadata: Metadata = { amqp: { durable, arguments: encodeTable(args), node } };
  // Messages in a stream's queue expire at once, and are dead-lettered into its topic.
  if (queueTypeOf(args) === 'stream') return { ttlMs: 0, deadLetter: { router: STREAM_ROUTER }, metadata };
  return {
    ttlMs: number('x-message-ttl'),
    expiresMs: number('x-expires'),
    maxPriority: isQuorum ? QUORUM_PRIORITY_MAX : number('x-max-priority'),
    ...(args.has('x-max-priority') && { dropsByPriority: true }),
    maxLength: number('x-max-length'),
    maxBytes: number('x-max-length-bytes'),
    overflow: OVERFLOWS[(args.get('x-overflow')?.text ?? 'drop-head') as keyof typeof OVERFLOWS],
    maxDeliveries: deliveryLimit < 0 ? undefined : deliveryLimit + 1,
    deadLetter: args.has('x-dead-letter-exchange') ? { router: DEAD_LETTER_ROUTER } : undefined,
    singleActiveConsumer: args.get('x-single-active-consumer')?.boolean,
    autoDelete,
    metadata,
  };
}

function validate({ durable, exclusive, autoDelete, arguments: args }: QueueDeclaration, where: string): void {
  const type = queueTypeOf(args);
  const refuse = (detail: string): never => {
    throw new AmqpError('PRECONDITION_FAILED', detail);
  };
  for (const [name, rule] of Object.entries(RULES)) {
    const field = args.get(name);
    if (field === undefined) continue;
    const { expected, accepts } = rule;
    if (!appliesTo(rule, type)) refuse(`invalid arg '${name}' for ${where} of queue type ${type}`);
    if (!accepts(field)) refuse(`invalid arg '${name}' for ${where}: expected ${expected}, got ${shown(field)}`);
  }
  if (args.has('x-dead-letter-routing-key') && !args.has('x-dead-letter-exchange')) {
    refuse(`invalid arg 'x-dead-letter-routing-key' for ${where}: routing_key_but_no_dlx_defined`);
  }
  if (type === 'classic') return;
  if (autoDelete) refuse(`invalid property 'auto-delete' for ${where}`);
  if (exclusive) refuse(`invalid property 'exclusive-owner' for ${where}`);
  if (!durable) refuse(`invalid property 'non-durable' for ${where}`);
}

function appliesTo({ only, ofAll = false }: Rule, type: string): boolean {
  return only === undefined ? ofAll || type !== 'stream' : only === type;
}

const declarations = new WeakMap<Queue, QueueDeclaration>();

/** A queue's AMQP declaration. A queue that was not declared over AMQP counts as durable, without arguments. */
export function declarationOf(queue: Queue): QueueDeclaration {
  let declaration = declarations.get(queue);
  if (declaration === undefined) {
    const stored = (queue.settings.metadata as Metadata | null | undefined)?.amqp;
    declaration = {
      durable: stored?.durable ?? true,
      exclusive: queue.owner !== undefined,
      autoDelete: queue.settings.autoDelete === true,
      arguments:
        stored === undefined ? NO_FIELDS : decodeFields(stored.arguments, (name) => Object.hasOwn(RULES, name)),
    };
    declarations.set(queue, declaration);
  }
  return declaration;
}

/** The node on which the queue was declared; undefined if it was not declared over AMQP. */
export function declaringNodeOf(queue: Queue): number | undefined {
  return (queue.settings.metadata as Metadata | null | undefined)?.amqp?.node;
}

/** @throws AmqpError PRECONDITION_FAILED unless a repeated declaration means the same as the current one */
export function assertEquivalent(received: QueueDeclaration, current: QueueDeclaration, where: string): void {
  assertSame('durable', received.durable, current.durable, where);
  assertSame('auto_delete', received.autoDelete, current.autoDelete, where);
  const type = queueTypeOf(current.arguments);
  assertSame('x-queue-type', queueTypeOf(received.arguments), type, where);
  for (const [name, rule] of Object.entries(RULES)) {
    if (name !== 'x-queue-type' && appliesTo(rule, type) && !rule.mayDiffer)
      assertSameArgument(name, received, current, where);
  }
}

export function assertSame(name: string, received: string | boolean, current: string | boolean, where: string): void {
  if (received !== current) throw inequivalent(name, `'${received}'`, `'${current}'`, where);
}

/** Checks that two declarations agree on an argument. Integers are compared by value, whatever their width. */
export function assertSameArgument(
  name: string,
  received: { readonly arguments: Table },
  current: { readonly arguments: Table },
  where: string,
): void {
  const [a, b] = [received.arguments.get(name), current.arguments.get(name)];
  if (a?.identity === b?.identity) return;
  throw a && b ? inequivalent(name, `'${a}'`, `'${b}'`, where) : inequivalent(name, shown(a), shown(b), where);
}

function inequivalent(name: string, received: string, current: string, where: string): AmqpError {
  const detail = `inequivalent arg '${name}' for ${where}: received ${received} but current is ${current}`;
  return new InequivalentError(detail);
}

function shown(field: Field | undefined): string {
  return field === undefined ? 'none' : `the value '${field}' of type '${field.typeName}'`;
}
