/**
 * The methods of AMQP 0-9-1 with RabbitMQ's extensions, as one schema table that drives decoding, encoding and their types.
 *
 *     method frame payload = class:u16 method:u16 arguments          consecutive bits share an octet, lowest bit first
 */
import { isUtf8 } from 'node:buffer';
import { EMPTY } from '../../../listener/bytes.js';
import { Reader, type Writer } from '../../../exchange/format/bytes.js';
import { AmqpError } from '../../../exchange/format/errors.js';
import { NO_FIELDS, readTable, type Table, writeTable } from '../../../exchange/format/field-table.js';

interface ValueTypes {
  bit: boolean;
  octet: number;
  short: number;
  long: number;
  longlong: number;
  /** A short string that must be UTF-8. */
  text: string;
  /** A short string of any bytes, as Latin-1: routing keys of messages need not be text. */
  key: string;
  longstr: Buffer;
  table: Table;
}

type Schema = readonly [classId: number, methodId: number, fields: Readonly<Record<string, keyof ValueTypes>>];

const TUNE = { channelMax: 'short', frameMax: 'long', heartbeat: 'short' } as const;
const CLOSE = { replyCode: 'short', replyText: 'text', classId: 'short', methodId: 'short' } as const;
const EXCHANGE = { ticket: 'short', exchange: 'text' } as const;
const QUEUE = { ticket: 'short', queue: 'text' } as const;
const TAIL = { noWait: 'bit', arguments: 'table' } as const;
const EXCHANGE_BINDING = { ticket: 'short', destination: 'text', source: 'text', routingKey: 'text', ...TAIL } as const;
const ADDRESS = { exchange: 'text', routingKey: 'key' } as const;
const DELIVERY = { deliveryTag: 'longlong', redelivered: 'bit', ...ADDRESS } as const;

export const METHODS = {
  'connection.start': [
    10,
    10,
    { major: 'octet', minor: 'octet', properties: 'table', mechanisms: 'longstr', locales: 'longstr' },
  ],
  'connection.start-ok': [10, 11, { properties: 'table', mechanism: 'text', response: 'longstr', locale: 'text' }],
  'connection.secure': [10, 20, { challenge: 'longstr' }],
  'connection.secure-ok': [10, 21, { response: 'longstr' }],
  'connection.tune': [10, 30, TUNE],
  'connection.tune-ok': [10, 31, TUNE],
  'connection.open': [10, 40, { vhost: 'text', capabilities: 'text', insist: 'bit' }],
  'connection.open-ok': [10, 41, { knownHosts: 'text' }],
  'connection.close': [10, 50, CLOSE],
  'connection.close-ok': [10, 51, {}],
  'connection.blocked': [10, 60, { reason: 'text' }],
  'connection.unblocked': [10, 61, {}],
  'connection.update-secret': [10, 70, { secret: 'longstr', reason: 'text' }],
  'connection.update-secret-ok': [10, 71, {}],

  'channel.open': [20, 10, { outOfBand: 'text' }],
  'channel.open-ok': [20, 11, { channelId: 'longstr' }],
  'channel.flow': [20, 20, { active: 'bit' }],
  'channel.flow-ok': [20, 21, { active: 'bit' }],
  'channel.close': [20, 40, CLOSE],
  'channel.close-ok': [20, 41, {}],

  'access.request': [30, 10, { realm: 'text', flags: 'octet' }],
  'access.request-ok': [30, 11, { ticket: 'short' }],

  'exchange.declare': [
    40,
    10,
    { ...EXCHANGE, type: 'text', passive: 'bit', durable: 'bit', autoDelete: 'bit', internal: 'bit', ...TAIL },
  ],
  'exchange.declare-ok': [40, 11, {}],
  'exchange.delete': [40, 20, { ...EXCHANGE, ifUnused: 'bit', noWait: 'bit' }],
  'exchange.delete-ok': [40, 21, {}],
  'exchange.bind': [40, 30, EXCHANGE_BINDING],
  'exchange.bind-ok': [40, 31, {}],
  'exchange.unbind': [40, 40, EXCHANGE_BINDING],
  'exchange.unbind-ok': [40, 51, {}],

  'queue.declare': [50, 10, { ...QUEUE, passive: 'bit', durable: 'bit', exclusive: 'bit', autoDelete: 'bit', ...TAIL }],
  'queue.declare-ok': [50, 11, { queue: 'text', messageCount: 'long', consumerCount: 'long' }],
  'queue.bind': [50, 20, { ...QUEUE, exchange: 'text', routingKey: 'text', ...TAIL }],
  'queue.bind-ok': [50, 21, {}],
  'queue.purge': [50, 30, { ...QUEUE, noWait: 'bit' }],
  'queue.purge-ok': [50, 31, { messageCount: 'long' }],
  'queue.delete': [50, 40, { ...QUEUE, ifUnused: 'bit', ifEmpty: 'bit', noWait: 'bit' }],
  'queue.delete-ok': [50, 41, { messageCount: 'long' }],
  'queue.unbind': [50, 50, { ...QUEUE, exchange: 'text', routingKey: 'text', arguments: 'table' }],
  'queue.unbind-ok': [50, 51, {}],

  'basic.qos': [60, 10, { prefetchSize: 'long', prefetchCount: 'short', global: 'bit' }],
  'basic.qos-ok': [60, 11, {}],
  'basic.consume': [60, 20, { ...QUEUE, consumerTag: 'text', noLocal: 'bit', noAck: 'bit', exclusive: 'bit', ...TAIL }],
  'basic.consume-ok': [60, 21, { consumerTag: 'text' }],
  'basic.cancel': [60, 30, { consumerTag: 'text', noWait: 'bit' }],
  'basic.cancel-ok': [60, 31, { consumerTag: 'text' }],
  'basic.publish': [60, 40, { ticket: 'short', ...ADDRESS, mandatory: 'bit', immediate: 'bit' }],
  'basic.return': [60, 50, { replyCode: 'short', replyText: 'text', ...ADDRESS }],
  'basic.deliver': [60, 60, { consumerTag: 'text', ...DELIVERY }],
  'basic.get': [60, 70, { ...QUEUE, noAck: 'bit' }],
  'basic.get-ok': [60, 71, { ...DELIVERY, messageCount: 'long' }],
  'basic.get-empty': [60, 72, { clusterId: 'text' }],
  'basic.ack': [60, 80, { deliveryTag: 'longlong', multiple: 'bit' }],
  'basic.reject': [60, 90, { deliveryTag: 'longlong', requeue: 'bit' }],
  'basic.recover-async': [60, 100, { requeue: 'bit' }],
  'basic.recover': [60, 110, { requeue: 'bit' }],
  'basic.recover-ok': [60, 111, {}],
  'basic.nack': [60, 120, { deliveryTag: 'longlong', multiple: 'bit', requeue: 'bit' }],

  'confirm.select': [85, 10, { noWait: 'bit' }],
  'confirm.select-ok': [85, 11, {}],

  'tx.select': [90, 10, {}],
  'tx.select-ok': [90, 11, {}],
  'tx.commit': [90, 20, {}],
  'tx.commit-ok': [90, 21, {}],
  'tx.rollback': [90, 30, {}],
  'tx.rollback-ok': [90, 31, {}],
} as const satisfies Record<string, Schema>;

export type MethodName = keyof typeof METHODS;
type FieldsOf<N extends MethodName> = (typeof METHODS)[N][2];
export type Arguments<N extends MethodName> = {
  readonly [F in keyof FieldsOf<N>]: ValueTypes[FieldsOf<N>[F] & keyof ValueTypes];
};
export type Method<N extends MethodName = MethodName> = { [K in N]: { readonly name: K } & Arguments<K> }[N];

interface Layout {
  readonly name: MethodName;
  /** The class and method ids, as on the wire. */
  readonly id: number;
  readonly fields: readonly { readonly field: string; readonly type: keyof ValueTypes }[];
}

const LAYOUTS: readonly Layout[] = Object.entries<Schema>(METHODS).map(([name, [classId, methodId, fields]]) => ({
  name: name as MethodName,
  id: (classId << 16) | methodId,
  fields: Object.entries(fields).map(([field, type]) => ({ field, type })),
}));
const BY_ID = new Map(LAYOUTS.map((layout) => [layout.id, layout]));
const BY_NAME = new Map(LAYOUTS.map((layout) => [layout.name, layout]));
const PUBLISH_ID = BY_NAME.get('basic.publish')!.id;

/** The class and method ids that a close method carries to identify the method that caused it. */
export function idsOf(name: MethodName | undefined): { classId: number; methodId: number } {
  const [classId, methodId] = name === undefined ? [0, 0] : METHODS[name];
  return { classId, methodId };
}

/** @throws AmqpError FRAME_ERROR for malformed arguments, COMMAND_INVALID for an unknown method */
export function decodeMethod(payload: Buffer): Method {
  const reader = new Reader(payload);
  const id = reader.uint32();
  if (id === PUBLISH_ID) return whole(reader, readPublish(reader));
  const layout = BY_ID.get(id);
  if (layout === undefined) throw new AmqpError('COMMAND_INVALID', `unknown method ${id >>> 16}.${id & 0xffff}`);
  const method: Record<string, unknown> = { name: layout.name };
  let bits = 0;
  let bit = 0;
  for (const { field, type } of layout.fields) {
    if (type === 'bit') {
      if (bit === 0) bits = reader.uint8();
      method[field] = (bits & (1 << bit++)) !== 0;
    } else {
      bit = 0;
      method[field] = readValue(reader, type);
    }
  }
  return whole(reader, method as Method);
}

/** A fast path that bypasses the schema table, whose lookups cost more than the reading. */
function readPublish(reader: Reader): Method<'basic.publish'> {
  const ticket = reader.uint16();
  const exchange = readValue(reader, 'text') as string;
  const routingKey = reader.shortString('latin1');
  const bits = reader.uint8();
  return {
    name: 'basic.publish',
    ticket,
    exchange,
    routingKey,
    mandatory: (bits & 1) !== 0,
    immediate: (bits & 2) !== 0,
  };
}

function whole(reader: Reader, method: Method): Method {
  if (reader.remaining === 0) return method;
  throw new AmqpError('FRAME_ERROR', `bytes left over after the arguments of ${method.name}`);
}

function readValue(reader: Reader, type: Exclude<keyof ValueTypes, 'bit'>): unknown {
  switch (type) {
    case 'octet':
      return reader.uint8();
    case 'short':
      return reader.uint16();
    case 'long':
      return reader.uint32();
    case 'longlong':
      return reader.uint64();
    case 'text': {
      const start = reader.offset + 1;
      const text = reader.shortString();
      if (text.includes('\ufffd') && !isUtf8(reader.buffer.subarray(start, reader.offset))) {
        throw new AmqpError('FRAME_ERROR', 'Malformed UTF-8 in shortstr');
      }
      return text;
    }
    case 'key':
      return reader.shortString('latin1');
    case 'longstr':
      return reader.view(reader.uint32());
    case 'table':
      return readTable(reader);
  }
}

/** Encodes a method. Arguments that are left out are written as zero or empty. */
export function writeMethod<N extends MethodName>(writer: Writer, name: N, values: Partial<Arguments<N>>): Writer {
  const { id, fields } = BY_NAME.get(name)!;
  writer.int32(id);
  let bits = 0;
  let bit = 0;
  for (const { field, type } of fields) {
    const value = (values as Record<string, unknown>)[field];
    if (type === 'bit') {
      if (value === true) bits |= 1 << bit;
      bit++;
      continue;
    }
    if (bit > 0) writer.int8(bits);
    bits = bit = 0;
    writeValue(writer, type, value);
  }
  return bit > 0 ? writer.int8(bits) : writer;
}

function writeValue(writer: Writer, type: Exclude<keyof ValueTypes, 'bit'>, value: unknown): Writer {
  switch (type) {
    case 'octet':
      return writer.int8((value as number) ?? 0);
    case 'short':
      return writer.int16((value as number) ?? 0);
    case 'long':
      return writer.int32((value as number) ?? 0);
    case 'longlong':
      return writer.int64((value as number) ?? 0);
    case 'text':
      return writer.shortString((value as string) ?? '');
    case 'key':
      return writer.shortString((value as string) ?? '', 'latin1');
    case 'longstr':
      return writer.longString((value as Buffer) ?? EMPTY);
    case 'table':
      return writeTable(writer, (value as Table) ?? NO_FIELDS);
  }
}
