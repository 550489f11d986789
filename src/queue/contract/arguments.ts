/** Validates callers' arguments. A bad value in a log would stop the state machine on every replica. */
import type { JobPublishOptions, NewMessage } from './worker-types.js';
import { type Feature, FEATURES, supports } from '../../conventions/features.js';
import { VarveError } from '../../main.js';
import { DEAD_LETTER_REASONS } from './message-format.js';
import type { ConsumeOptions, TakeOptions, Message, Queue, QueueSettings, TopologyEntry } from './types.js';
import {
  BOOLEAN,
  check,
  checkFields,
  FUNCTION,
  integer,
  invalid,
  isObject,
  oneOf,
  type Rule,
  STRING,
} from '../../errors/arguments.js';

/** The longest allowed duration: a thousand years, so that sums of times stay exact. */
const MAX_MS = 1000 * 365 * 24 * 60 * 60 * 1000;
const MAX_NAME_LENGTH = 1024;
/** The size limit of a queue's settings, and of a topology entry. */
const MAX_RECORD_BYTES = 256 * 1024;
const MAX_DEPTH = 500;
const LONE_SURROGATE = /\p{Surrogate}/u;

type Rules<T> = { readonly [Name in keyof T]-?: Rule };

const text = (min: number, max: number): Rule => ({
  expected: `text of ${min} to ${max} characters`,
  test: (value) =>
    typeof value === 'string' && value.length >= min && value.length <= max && !LONE_SURROGATE.test(value),
});

/** The text that follows a deleted queue's name in an error message. */
export const DELETED =
  'has been deleted. A new queue of that name is another queue: get it from declare() or topology.queue()';

export const NAME = text(1, MAX_NAME_LENGTH);
export const DURATION = integer(0, MAX_MS);
const PERIOD = integer(1, MAX_MS);
const BYTES: Rule = { expected: 'a Buffer', test: (value) => value instanceof Uint8Array };
const ANY: Rule = { expected: 'plain data', test: () => true };

const SETTINGS: Rules<QueueSettings> = {
  ttlMs: DURATION,
  maxPriority: integer(0, 255),
  maxLength: integer(0),
  maxBytes: integer(0),
  overflow: oneOf(['drop-head', 'reject', 'reject-dead-letter']),
  dropsByPriority: BOOLEAN,
  ackTimeoutMs: PERIOD,
  backoffMs: {
    expected: 'an array of 1 to 100 durations',
    test: (value) => Array.isArray(value) && value.length > 0 && value.length <= 100 && value.every(DURATION.test),
  },
  maxDeliveries: integer(1),
  deadLetter: {
    expected: '{ queue: name } or { router: name }',
    test: (value) =>
      isObject(value) && ['queue', 'router'].includes(Object.keys(value).join()) && NAME.test(Object.values(value)[0]),
  },
  singleActiveConsumer: BOOLEAN,
  stickyGroups: BOOLEAN,
  tickets: BOOLEAN,
  deduplicationMs: PERIOD,
  autoDelete: BOOLEAN,
  expiresMs: PERIOD,
  revision: integer(0),
  metadata: ANY,
};

/**
 * A new queue setting does not compile until it is listed here, with the feature of the shard version that knows it: see CONTRIBUTING.md.
 */
const SETTING_FEATURES: Readonly<Record<keyof QueueSettings, Feature>> = {
  ttlMs: 'base',
  maxPriority: 'base',
  maxLength: 'base',
  maxBytes: 'base',
  overflow: 'base',
  dropsByPriority: 'base',
  ackTimeoutMs: 'base',
  backoffMs: 'base',
  maxDeliveries: 'base',
  deadLetter: 'base',
  singleActiveConsumer: 'base',
  stickyGroups: 'base',
  tickets: 'base',
  deduplicationMs: 'base',
  autoDelete: 'base',
  expiresMs: 'base',
  revision: 'base',
  metadata: 'base',
};

const MESSAGE: Rules<Message> = {
  body: BYTES,
  protocol: STRING,
  header: BYTES,
  id: text(0, MAX_NAME_LENGTH),
  producer: NAME,
  sequence: integer(0),
  isProducerUnique: BOOLEAN,
  group: STRING,
  contentType: STRING,
  correlationId: STRING,
  replyTo: STRING,
  priority: integer(0, 255),
  ttlMs: DURATION,
  delayMs: DURATION,
  properties: {
    expected: 'an object of strings, numbers, booleans and 64-bit bigints',
    test: (value) => isObject(value) && Object.values(value).every(isPropertyValue),
  },
  deadLetterQueue: STRING,
  deadLetterReason: oneOf(DEAD_LETTER_REASONS),
  deadLetterDetail: STRING,
};

const MESSAGE_FIELDS: ReadonlySet<string> = new Set(Object.keys(MESSAGE));

const CONSUMER: Rules<ConsumeOptions> = {
  onDelivery: FUNCTION,
  onCancel: FUNCTION,
  prefetch: integer(0),
  priority: integer(Number.MIN_SAFE_INTEGER),
  exclusive: BOOLEAN,
  single: BOOLEAN,
  beforeDelivery: FUNCTION,
  lazyAcks: BOOLEAN,
  filter: FUNCTION,
  origin: ANY,
  client: ANY,
  reconnect: BOOLEAN,
  handlers: ANY,
  isWorker: BOOLEAN,
  zeroCopy: BOOLEAN,
  sharesAnswers: BOOLEAN,
};

const ENTRY: Rules<TopologyEntry> = {
  key: STRING,
  value: ANY,
  parent: STRING,
  target: STRING,
  queue: integer(0),
  autoDelete: BOOLEAN,
  since: integer(0),
};

export function checkDeclaration(name: string, settings: QueueSettings): void {
  check('queue name', name, NAME);
  checkFields('queue settings', settings, SETTINGS);
  checkSize('queue settings', settings);
  if (settings.deadLetter !== undefined && 'queue' in settings.deadLetter && settings.deadLetter.queue === name) {
    throw invalid('deadLetter', settings.deadLetter, 'another queue');
  }
}

/** An older replica would ignore a newer setting, and so its state would differ. @throws VarveError UNSUPPORTED_VERSION */
export function requireFeatures(settings: QueueSettings, featureLevel: number): void {
  for (const [name, value] of Object.entries(settings)) {
    const feature = SETTING_FEATURES[name as keyof QueueSettings];
    if (value === undefined || feature === 'base' || supports(featureLevel, feature)) continue;
    const message = `the queue setting ${name} needs feature level ${FEATURES[feature]}: finish the upgrade of all nodes`;
    throw new VarveError('UNSUPPORTED_VERSION', message);
  }
}

export function checkMessage(message: Message): void {
  if (!isPlainlyValid(message)) checkFields('a message', message, MESSAGE, 'body');
  if (message.producer !== undefined) check('sequence', message.sequence, MESSAGE.sequence);
}

/**
 * A fast path that checks the rules of `MESSAGE` field by field, several times faster than walking the rule table. A test compares the
 * two.
 */
function isPlainlyValid(message: Message): boolean {
  if (!isObject(message)) return false;
  for (const name in message) if (!MESSAGE_FIELDS.has(name)) return false;
  const { header, id, producer, sequence, isProducerUnique, priority, ttlMs, delayMs, properties } = message as Message;
  return (
    message.body instanceof Uint8Array &&
    (header === undefined || header instanceof Uint8Array) &&
    isOptionalText(message.protocol) &&
    isOptionalText(message.group) &&
    isOptionalText(message.contentType) &&
    isOptionalText(message.correlationId) &&
    isOptionalText(message.replyTo) &&
    isOptionalText(message.deadLetterQueue) &&
    isOptionalText(message.deadLetterDetail) &&
    (id === undefined || MESSAGE.id.test(id)) &&
    (producer === undefined || MESSAGE.producer.test(producer)) &&
    (sequence === undefined || MESSAGE.sequence.test(sequence)) &&
    (isProducerUnique === undefined || typeof isProducerUnique === 'boolean') &&
    (priority === undefined || MESSAGE.priority.test(priority)) &&
    (ttlMs === undefined || MESSAGE.ttlMs.test(ttlMs)) &&
    (delayMs === undefined || MESSAGE.delayMs.test(delayMs)) &&
    (properties === undefined || MESSAGE.properties.test(properties)) &&
    (message.deadLetterReason === undefined || MESSAGE.deadLetterReason.test(message.deadLetterReason))
  );
}

function isOptionalText(value: unknown): boolean {
  return value === undefined || typeof value === 'string';
}

/** The message with its body as bytes. Any other fault is left to `checkMessage`. */
export function withBytes(message: NewMessage): Message {
  return (typeof message?.body === 'string' ? { ...message, body: Buffer.from(message.body) } : message) as Message;
}

export function checkPublishOptions(options: JobPublishOptions): void {
  checkFields('publish options', options, { skipDeleted: BOOLEAN, onDuplicate: FUNCTION });
}

export function checkPeek(count: number, options: object): void {
  check('count', count, integer(0, 1000));
  checkFields('peek options', options, { state: oneOf(['ready', 'delayed']) });
}

export function checkRedrive(options: object): void {
  checkFields('redrive options', options, { to: NAME, limit: integer(0), id: NAME });
}

export function checkConsumer(options: ConsumeOptions): void {
  checkFields('consumer options', options, CONSUMER, 'onDelivery');
}

export function checkGet(options: TakeOptions): void {
  checkFields('get options', options, { filter: FUNCTION, zeroCopy: BOOLEAN, sharesAnswers: BOOLEAN, client: ANY });
}

export function checkEntry(entry: TopologyEntry): void {
  checkFields('a topology entry', entry, ENTRY, 'key');
  checkSize('a topology entry', entry);
}

export function idOf(queue: Queue): number {
  if (Number.isSafeInteger(queue?.id) && queue.id >= 0) return queue.id;
  throw invalid('queue', queue, 'a queue from declare() or the topology');
}

/** Returns the items from index `from` on that fit into `bytes`, but at least one. */
export function firstBySize<T>(items: readonly T[], from: number, bytes: number): T[] {
  let end = from;
  for (let sum = 0; end < items.length; end++) {
    sum += sizeOf(items[end], 0, bytes);
    if (sum > bytes && end > from) break;
  }
  return items.slice(from, end);
}

function checkSize(what: string, value: unknown): void {
  if (sizeOf(value, 0, MAX_RECORD_BYTES) <= MAX_RECORD_BYTES) return;
  const limits = `${MAX_RECORD_BYTES} bytes and ${MAX_DEPTH} levels`;
  throw new VarveError('INVALID_ARGUMENT', `${what} too large: the limits are ${limits}`);
}

/** An upper bound on the encoded size of plain data. Counting stops once it exceeds `limit`. */
function sizeOf(value: unknown, depth: number, limit: number): number {
  if (typeof value === 'string') return 5 + Buffer.byteLength(value);
  if (typeof value === 'bigint') return 9 + value.toString(16).length;
  if (typeof value !== 'object' || value === null) return 9;
  if (ArrayBuffer.isView(value)) return 9 + value.byteLength;
  if (depth > MAX_DEPTH) return Infinity;
  let size = 15;
  for (const [key, each] of Object.entries(value)) {
    size += (Array.isArray(value) ? 0 : sizeOf(key, depth, limit)) + sizeOf(each, depth + 1, limit);
    if (size > limit) break;
  }
  return size;
}

function isPropertyValue(value: unknown): boolean {
  if (typeof value === 'bigint') return BigInt.asIntN(64, value) === value;
  return typeof value === 'string' || typeof value === 'number' || typeof value === 'boolean';
}
