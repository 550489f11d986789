/** Converts between STOMP's SEND and MESSAGE frames and JMS messages, with ActiveMQ's names of headers and destinations. */
import { isUtf8 } from 'node:buffer';
import type { Dispatch } from '../jms/consumer.js';
import { parseInteger, splitOptions } from '../jms/consumer-options.js';
import { type Destination, type DestinationType, partsOf, uriOf } from '../jms/destinations.js';
import { JmsError, unsupported } from '../jms/errors.js';
import { type JmsMessage, longOf, MAX_PRIORITY } from '../jms/message.js';
import type { Frame, Headers } from './frames.js';
import { mapToJson } from './map-json.js';

/** Header names that are never converted to message properties, or from them. */
const RESERVED: ReadonlySet<string> = new Set([
  ...['destination', 'correlation-id', 'expires', 'timestamp', 'priority', 'type', 'persistent', 'content-length'],
  ...[
    'receipt',
    'transaction',
    'message-id',
    'redelivered',
    'subscription',
    'ack',
    'JMSXUserID',
    'JMSXGroupID',
    'JMSXGroupSeq',
  ],
]);
const PREFIXED = /^\/(queue|topic|(?:remote-)?temp-(?:queue|topic))\/(.*)$/s;
const URI = /^((?:temp-)?(?:queue|topic)):\/\/(.*)$/s;
/** A destination list is split into at most this many parts: one above the limit, so that an overlong list is still refused. */
const MAX_PARTS = 101;
/** The limit for a header that names destinations. A connection keeps the names of its temporary ones. */
const MAX_NAMES_LENGTH = 4096;

/** Maps a connection's STOMP names to destinations. Temporary destinations are created when first named. */
export class DestinationNames {
  readonly #connectionId: string;
  readonly #own = new Map<string, Destination>();
  /** The client's aliases, by destination name. */
  readonly #aliases = new Map<string, string>();
  #uncreated: Destination[] = [];
  #count = 0;

  constructor(connectionId: string) {
    this.#connectionId = connectionId;
  }

  /** Parses a destination header. A name without a prefix is a queue. `?` options are validated, then dropped. */
  destinationOf(text: string): Destination {
    if (text.length > MAX_NAMES_LENGTH) {
      throw new JmsError('InvalidDestination', `a destination header may have ${MAX_NAMES_LENGTH} characters`);
    }
    const [list] = splitOptions(text);
    const parts = list.split(',', MAX_PARTS).map((part) => this.#partOf(part.trim()));
    return parts.length === 1 ? parts[0]! : { type: parts[0]!.type, name: parts.map(uriOf).join() };
  }

  textOf({ type, name }: Destination): string {
    const isTemporary = type.startsWith('temp-');
    return (isTemporary && this.#aliases.get(name)) || `/${isTemporary ? 'remote-' : ''}${type}/${name}`;
  }

  /** The temporary destinations first named since the last call. */
  takeUncreated(): Destination[] {
    const uncreated = this.#uncreated;
    if (uncreated.length > 0) this.#uncreated = [];
    return uncreated;
  }

  /** Forgets the temporary destinations that a refused frame named for the first time. */
  forgetUncreated(): void {
    for (const destination of this.takeUncreated()) this.forget(destination);
  }

  /** Called when a temporary destination could not be created. */
  forget({ name }: Destination): void {
    this.#own.delete(this.#aliases.get(name)!);
    this.#aliases.delete(name);
  }

  #partOf(text: string): Destination {
    const [, prefix, name] = PREFIXED.exec(text) ?? [];
    if (prefix === undefined) {
      const [, type = 'queue', rest = text] = URI.exec(text) ?? [];
      return { type: type as DestinationType, name: rest };
    }
    const type = prefix.replace('remote-', '') as DestinationType;
    if (!prefix.startsWith('temp-')) return { type, name: name! };
    let destination = this.#own.get(text);
    if (destination === undefined) {
      destination = { type, name: `${this.#connectionId}:${++this.#count}` };
      this.#own.set(text, destination);
      this.#aliases.set(destination.name, text);
      this.#uncreated.push(destination);
    }
    return destination;
  }
}

/**
 * Converts a SEND frame. With `content-length` it is a bytes message, and otherwise a text message, unless `amq-msg-type` gives the type.
 * @throws JmsError
 */
export function messageOf({ headers, body }: Frame, id: string, names: DestinationNames, now: number): JmsMessage {
  checkTransformation(headers, ['jms-byte']);
  const kind = headers.get('amq-msg-type')?.toLowerCase() ?? (headers.has('content-length') ? 'bytes' : 'text');
  if (kind !== 'text' && kind !== 'bytes') throw new JmsError('MessageFormat', `Unsupported message type '${kind}'`);
  const replyTo = headers.get('reply-to');
  // A `reply-to` value without a destination prefix is passed on as a property.
  const isReplyable = replyTo !== undefined && PREFIXED.test(replyTo.trim());
  const properties = [...headers].filter(([name]) => !RESERVED.has(name) && !(isReplyable && name === 'reply-to'));
  const destination = names.destinationOf(required(headers, 'destination'));
  const replyDestination = isReplyable ? names.destinationOf(replyTo) : undefined;
  if (replyDestination !== undefined) partsOf(replyDestination);
  return {
    // A body that is not UTF-8 becomes a bytes message, since other protocols would corrupt it as text.
    kind: kind === 'text' && isUtf8(body) ? 'text' : 'bytes',
    body,
    id,
    isPersistent: headers.get('persistent') === 'true',
    priority: Math.max(0, Math.min(integerOf(headers, 'priority') ?? 4, MAX_PRIORITY)),
    timestamp: integerOf(headers, 'timestamp') ?? Math.floor(now),
    expiration: integerOf(headers, 'expires') ?? 0,
    properties: Object.fromEntries(properties),
    correlationId: headers.get('correlation-id'),
    type: headers.get('type'),
    group: headers.get('JMSXGroupID') || undefined,
    groupSequence: integerOf(headers, 'JMSXGroupSeq', 2 ** 31 - 1),
    contentType: headers.get('content-type'),
    destination,
    replyTo: replyDestination,
  };
}

/** The content of a MESSAGE frame. */
export function contentOf(
  dispatch: Dispatch,
  message: JmsMessage,
  names: DestinationNames,
): { readonly headers: Headers; readonly body: Buffer | undefined } {
  const { kind, properties, contentType, replyTo, originalDestination } = message;
  const { body, transformation, error } = bodyOf(message);
  const headers: Headers = new Map();
  const set = (name: string, value: unknown): void => {
    if (value !== undefined && value !== false && !headers.has(name)) headers.set(name, String(value));
  };
  set('destination', names.textOf(message.destination));
  set('message-id', messageIdOf(dispatch));
  set('expires', timeOf(message.expiration));
  set('priority', message.priority);
  set('timestamp', timeOf(message.timestamp));
  set('persistent', message.isPersistent);
  set('redelivered', dispatch.redeliveries > 0);
  set('correlation-id', message.correlationId);
  set('reply-to', replyTo && names.textOf(replyTo));
  set('type', message.type);
  set('original-destination', originalDestination && names.textOf(originalDestination));
  set('transformation', transformation);
  set('transformation-error', error);
  if (kind === 'bytes' || error !== undefined || body?.includes(0)) set('content-length', body?.length ?? 0);
  for (const [name, value] of Object.entries(properties)) if (!RESERVED.has(name.trim())) set(name, String(value));
  // A text message is `text/plain` by default, so that header is omitted.
  if (kind !== 'text' || contentType !== 'text/plain') set('content-type', contentType);
  return { headers, body };
}

/** A map is sent as JSON. A body that has no form in STOMP is sent as it is stored, with an error, since its acknowledgement deletes it. */
function bodyOf(message: JmsMessage): { body: Buffer | undefined; transformation?: string; error?: string } {
  const { kind, body } = message;
  if (kind === 'object' || kind === 'stream')
    return { body, error: `${kind} messages are not converted: the body is in Java's encoding` };
  if (kind !== 'map') return { body: kind === 'empty' ? undefined : body };
  try {
    return { body: mapToJson(message), transformation: 'jms-map-json' };
  } catch (error) {
    return { body, error: (error as Error).message };
  }
}

export function messageIdOf({ id, sequence }: Dispatch): string {
  return id ?? `ID:varve:${sequence}`;
}

/** @throws JmsError */
export function checkTransformation(headers: Headers, supported: readonly string[]): void {
  const name = headers.get('transformation');
  if (name !== undefined && !supported.includes(name))
    throw unsupported(`a transformation other than ${supported.join(' or ')}`);
}

function timeOf(ms: number): number | bigint {
  return Number.isSafeInteger(ms) ? ms : longOf(ms);
}

/** @throws JmsError */
export function required(headers: Headers, name: string): string {
  const value = headers.get(name);
  if (value === undefined) throw new JmsError('General', `the header "${name}" is missing`);
  return value;
}

/** @throws JmsError */
function integerOf(headers: Headers, name: string, max?: number): number | undefined {
  const text = headers.get(name);
  return text === undefined ? undefined : parseInteger(name, text, max);
}
