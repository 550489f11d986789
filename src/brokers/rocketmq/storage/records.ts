/**
 * A message as a record that any client can read: the body is its value, the property KEYS its key, and each other property a header.
 * The first header, "rocketmq", has the rest:
 *
 *   i32 flag | i32 system flag | i64 born at | i32 reconsume times | born host
 */
import { isUtf8 } from 'node:buffer';
import type { Header, Record } from '../../../main.js';
import { EMPTY } from '../../../listener/bytes.js';
import {
  IPV4_HOST_BYTES,
  IPV6_HOST_BYTES,
  MAX_PROPERTIES_BYTES,
  type Message,
  type Properties,
  readLong,
  type StoredMessage,
  SysFlag,
  writeLong,
} from '../protocol/message.js';

const ENVELOPE = 'rocketmq';
const HOST_AT = 20;
const STORED_FLAGS = SysFlag.Compressed | SysFlag.MultiTags | SysFlag.Rollback | SysFlag.Codec;
const NO_ENVELOPE: Buffer = Buffer.alloc(HOST_AT + IPV4_HOST_BYTES);
/** The minimum overhead of a stored message: a batch's header, a record's lengths and the envelope. */
export const MIN_OVERHEAD_BYTES = 160;
const UNIQUE_KEY_BYTES = 42;

export function encodeEnvelope({ flag, sysFlag, bornAt, reconsumeTimes, bornHost }: Message): Buffer {
  const bytes = Buffer.allocUnsafe(HOST_AT + bornHost.length);
  const at = writeLong(bytes, bytes.writeInt32BE(sysFlag, bytes.writeInt32BE(flag, 0)), bornAt);
  bytes.set(bornHost, bytes.writeInt32BE(reconsumeTimes, at));
  return bytes;
}

export function openEnvelope(envelope: Buffer, properties: Properties, body: Buffer): Message {
  return {
    body,
    properties,
    flag: envelope.readInt32BE(0),
    sysFlag: envelope.readInt32BE(4) & STORED_FLAGS,
    bornAt: readLong(envelope, 8),
    bornHost: envelope.subarray(HOST_AT),
    reconsumeTimes: envelope.readInt32BE(16),
  };
}

export function toRecord(message: Message): { key: string | null; value: Buffer; headers: Header[] } {
  const headers: Header[] = [{ key: ENVELOPE, value: encodeEnvelope(message) }];
  for (const [key, value] of message.properties) if (key !== 'KEYS') headers.push({ key, value: Buffer.from(value) });
  return { key: message.properties.get('KEYS') ?? null, value: message.body, headers };
}

/** An upper bound on the size of a batch that holds only this message, without its body. */
export function overheadBytes({ properties }: Message, bytesOf: (text: string) => number = Buffer.byteLength): number {
  let bytes = MIN_OVERHEAD_BYTES;
  for (const [name, value] of properties) bytes += 6 + bytesOf(name) + bytesOf(value);
  return bytes;
}

/**
 * Converts any record to a message. Keys and headers that RocketMQ's properties cannot express are left out.
 * @param queueKey 20 hex digits that identify the partition, used in the id of a message that has none
 */
export function fromRecord({ key, value, headers, offset, timestamp }: Record, queueKey: string): StoredMessage {
  const first = headers[0]?.key === ENVELOPE ? (headers[0].value as Buffer | null) : null;
  const hasEnvelope = first?.length === HOST_AT + IPV4_HOST_BYTES || first?.length === HOST_AT + IPV6_HOST_BYTES;
  const properties: Properties = new Map();
  let room = MAX_PROPERTIES_BYTES - UNIQUE_KEY_BYTES;
  const add = (name: string, bytes: Buffer | null): void => {
    const size = Buffer.byteLength(name) + (bytes?.length ?? 0) + 2;
    if (bytes === null || size > room) return;
    const text = bytes.toString();
    if (name.includes('\x01') || name.includes('\x02') || text.includes('\x02')) return;
    if (text.includes('\ufffd') && !isUtf8(bytes)) return;
    properties.set(name, text);
    room -= size;
  };
  add('KEYS', key);
  for (let i = hasEnvelope ? 1 : 0; i < headers.length; i++) add(headers[i]!.key, headers[i]!.value as Buffer | null);
  if (!properties.has('UNIQ_KEY')) {
    properties.set('UNIQ_KEY', (queueKey + offset.toString(16).padStart(12, '0').slice(-12)).toUpperCase());
  }
  const message = openEnvelope(hasEnvelope ? first : NO_ENVELOPE, properties, value ?? EMPTY);
  return { message: hasEnvelope ? message : { ...message, bornAt: timestamp }, offset, storedAt: timestamp };
}
