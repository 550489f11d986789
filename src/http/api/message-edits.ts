/**
 * Changes the body and headers of a queue's message. Each protocol keeps a copy of some headers in its own encoded header, which is
 * updated too.
 */
import { fromStored, isJms, toStored } from '../../brokers/activemq/jms/message.js';
import { keyOf } from '../../exchange/format/bytes.js';
import { decodeProperties, encodeProperties } from '../../exchange/format/properties.js';
import { changed, fieldOf, toEnvelope, toMessage } from '../../exchange/routing/envelope.js';
import { isUtf8 } from 'node:buffer';
import { VarveError } from '../../errors/errors.js';
import type { Message } from '../../queue/main.js';
import type { HeaderValue } from './contract.js';

/** AMQP headers that the broker itself reads, and whose form it relies on. */
const AMQP_OWN_HEADERS = ['x-death', 'CC', 'BCC'];

export interface Edit {
  readonly body: Buffer | undefined;
  /** The headers to set; null removes a header. */
  readonly headers: Readonly<Record<string, HeaderValue | null>>;
}

/** @throws VarveError INVALID_ARGUMENT */
export function edited(message: Message, edit: Edit): Message {
  if (message.protocol === 'amqp') return { ...message, ...editedAmqp(message, edit) };
  const all = Object.entries({ ...message.properties, ...edit.headers });
  const properties = Object.fromEntries(all.filter(([, value]) => value !== null)) as NonNullable<
    Message['properties']
  >;
  const result = { ...message, body: edit.body ?? message.body, properties };
  if (isJms(message)) return { ...result, header: jmsHeader(message, edit) };
  if (message.header === undefined) return result;
  throw new VarveError('INVALID_ARGUMENT', `messages of the protocol "${message.protocol}" cannot be edited`);
}

function editedAmqp(
  message: Message,
  { body = message.body, headers }: Edit,
): Pick<Message, 'body' | 'header' | 'properties'> {
  const own = AMQP_OWN_HEADERS.find((name) => Object.hasOwn(headers, name));
  if (own !== undefined)
    throw new VarveError('INVALID_ARGUMENT', `the header ${own} is the broker's: leave it unchanged`);
  const envelope = toEnvelope(message, '');
  const before = decodeProperties(envelope.properties);
  const changes = Object.entries(headers).map(([name, value]) => [
    keyOf(name),
    value === null ? undefined : fieldOf(value),
  ]);
  const after =
    changes.length === 0 ? before : { ...before, headers: changed(before.headers, Object.fromEntries(changes)) };
  const { header, properties } = toMessage({ ...envelope, properties: encodeProperties(after) }, after);
  return { body, header, properties };
}

function jmsHeader(message: Message, { body, headers }: Edit): Buffer | undefined {
  const jms = fromStored(message, undefined);
  if (body !== undefined && jms.kind !== 'bytes' && !(jms.kind === 'text' && isUtf8(body))) {
    const rule = 'only that of a bytes message can be edited, or that of a text message to other UTF-8 text';
    throw new VarveError('INVALID_ARGUMENT', `invalid body for a JMS ${jms.kind} message: ${rule}`);
  }
  const kept = Object.entries(jms.encodings ?? {}).filter(([name]) => !Object.hasOwn(headers, name));
  return toStored({
    ...jms,
    body: body ?? jms.body,
    encodings: kept.length === 0 ? undefined : Object.fromEntries(kept),
  }).header;
}
