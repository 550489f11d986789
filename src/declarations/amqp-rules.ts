/** The AMQP listener's rules for queues, exchanges and their arguments, applied before there is a cluster. */
import { keyOf, SHORT_STRING_BYTES_MAX } from '../exchange/format/bytes.js';
import { AmqpError } from '../exchange/format/errors.js';
import { decodeTable, Field, type Table } from '../exchange/format/field-table.js';
import { DELAYED_TYPE, EXCHANGE_ARGUMENTS } from '../exchange/routing/exchanges.js';
import { isMatcherType, MATCHERS } from '../exchange/routing/matchers.js';
import { QUEUE_ARGUMENTS, settingsOf } from '../exchange/routing/queue-declaration.js';
import { quoted } from '../input/terminal-text.js';
import { didYouMean } from '../errors/suggestion.js';
import type { ArgumentValue, DeclaredArguments, PlannedExchange, PlannedQueue } from './declarations.js';
import type { Given } from './given.js';

const EXCHANGE_TYPES = [...Object.keys(MATCHERS), DELAYED_TYPE];
const KNOWN_ARGUMENTS = { queue: QUEUE_ARGUMENTS, exchange: EXCHANGE_ARGUMENTS };
const NESTING_MAX = 16;

/** These exchanges exist in every virtual host. */
export const BUILT_IN_EXCHANGES: readonly string[] = [
  'amq.direct',
  'amq.fanout',
  'amq.topic',
  'amq.headers',
  'amq.match',
];

/** Reads an AMQP short string, such as a routing key. It may be empty. */
export function shortText(given: Given): string {
  const text = given.text();
  if (Buffer.byteLength(text) <= SHORT_STRING_BYTES_MAX) return text;
  throw given.invalid(`${quoted(text)} is longer than ${SHORT_STRING_BYTES_MAX} bytes`);
}

/** The name of a queue, exchange or virtual host. */
export function amqpName(given: Given): string {
  const name = shortText(given);
  if (name === '' || /[\r\n]/.test(name)) throw given.invalid('a name must not be empty or contain a line break');
  return name;
}

export function argumentsOf(given: Given | undefined, depth = 0): DeclaredArguments {
  const entries = (given?.entries() ?? []).filter(([, { value }]) => value !== undefined);
  const long = entries.find(([key]) => Buffer.byteLength(key) > SHORT_STRING_BYTES_MAX);
  if (long !== undefined) throw long[1].invalid(`the key is longer than ${SHORT_STRING_BYTES_MAX} bytes`);
  return Object.fromEntries(entries.map(([key, value]) => [key, argumentOf(value, depth)]));
}

function argumentOf(given: Given, depth: number): ArgumentValue {
  const { value } = given;
  if (depth > NESTING_MAX) throw given.invalid(`nested more than ${NESTING_MAX} deep`);
  if (Array.isArray(value)) return given.items().map((item) => argumentOf(item, depth + 1));
  if (given.isMapping) return argumentsOf(given, depth + 1);
  if (value === null || typeof value === 'string' || typeof value === 'boolean' || Number.isFinite(value))
    return value as ArgumentValue;
  throw given.invalid('expected text, a finite number, true or false, a list or a mapping');
}

export function tableOf(args: DeclaredArguments): Table {
  return new Map(Object.entries(args).map(([name, value]) => [keyOf(name), fieldOf(value)]));
}

export function plannedTable(item: Pick<PlannedQueue, 'arguments' | 'encodedArguments'>): Table {
  return item.encodedArguments === undefined
    ? tableOf(item.arguments)
    : decodeTable(Buffer.from(item.encodedArguments, 'base64'));
}

/** Whether an AMQP client could declare a queue of this name. */
export function isDeclarable(name: string): boolean {
  return Buffer.byteLength(name) <= SHORT_STRING_BYTES_MAX && !/^amq\.|[\r\n]/.test(name);
}

function fieldOf(value: ArgumentValue): Field {
  if (value === null) return new Field(Buffer.from('V'));
  if (typeof value === 'string') return Field.text(value);
  if (typeof value === 'boolean') return Field.boolean(value);
  if (typeof value === 'number') return Number.isInteger(value) ? Field.long(value) : Field.double(value);
  return Array.isArray(value) ? Field.array(value.map(fieldOf)) : Field.table(tableOf(value as DeclaredArguments));
}

/** @returns a message for each argument that would have no effect */
export function unknownArguments(kind: 'queue' | 'exchange', args: DeclaredArguments): string[] {
  const known = KNOWN_ARGUMENTS[kind];
  return Object.keys(args)
    .filter((name) => !known.includes(name))
    .map((name) => `unknown argument ${quoted(name)}${didYouMean(name, known)}`);
}

/** @throws VarveError INVALID_CONFIG if the queue is refused because a number or a boolean is in quotes */
export function refuseQuotedArguments(given: Given, queue: PlannedQueue): void {
  const refusal = queueRefusal(queue);
  if (refusal === undefined) return;
  for (const [name, value] of Object.entries(queue.arguments)) {
    if (typeof value !== 'string' || !/^(0|-?[1-9]\d*|true|false)$/.test(value)) continue;
    const unquoted = { ...queue, arguments: { ...queue.arguments, [name]: JSON.parse(value) } };
    if (refusal.includes(`'${name}'`) && queueRefusal(unquoted) !== refusal)
      throw given.invalid(`the argument ${quoted(name)} is text: write ${value} without quotes`);
  }
}

/** @returns why the listener would refuse the queue, if it would */
export function queueRefusal(queue: PlannedQueue): string | undefined {
  return queue.name.startsWith('amq.') ? reserved(queue.name) : queueArgumentsRefusal(queue);
}

export function queueArgumentsRefusal(queue: PlannedQueue): string | undefined {
  const args = plannedTable(queue);
  try {
    settingsOf({ ...queue, exclusive: false, arguments: args }, `queue ${quoted(queue.name)}`, 0);
    return undefined;
  } catch (error) {
    if (error instanceof AmqpError) return detailOf(error);
    throw error;
  }
}

/** @returns why the listener would refuse the exchange, if it would */
export function exchangeRefusal({ name, type, arguments: args }: PlannedExchange): string | undefined {
  if (name.startsWith('amq.')) return reserved(name);
  if (!EXCHANGE_TYPES.includes(type))
    return `unsupported exchange type ${quoted(type)}${didYouMean(type, EXCHANGE_TYPES)}`;
  if (type === DELAYED_TYPE && !isMatcherType(String(args['x-delayed-type'])))
    return `a delayed exchange needs the argument "x-delayed-type", one of ${Object.keys(MATCHERS).join(', ')}`;
  return undefined;
}

function reserved(name: string): string {
  return `${quoted(name)} begins with "amq.", which is reserved`;
}

/** An AMQP error's text without its prefix, such as "PRECONDITION_FAILED - ". */
export function detailOf(error: AmqpError): string {
  return error.message.replace(/^\w+ - /, '');
}
