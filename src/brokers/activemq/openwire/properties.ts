/**
 * OpenWire's map of typed values, which holds the properties of a message and the options of the handshake.
 *
 *   map   i32 count | (u16 length | name | u8 type | value)*          list   i32 count | (u8 type | value)*
 */
import type { PropertyValue } from '../../../queue/main.js';
import { isWellFormed } from '../jms/destinations.js';
import type { JmsMessage } from '../jms/message.js';
import { DataReader, DataWriter, encodeModified, malformed } from './data.js';

// biome-ignore format: a table
export const Type = {
  Null: 0, Boolean: 1, Byte: 2, Char: 3, Short: 4, Int: 5, Long: 6, Double: 7, Float: 8, String: 9, Bytes: 10, Map: 11,
  List: 12, BigString: 13,
} as const;
/** From this length, Java writes a `BigString`. */
const BIG_STRING_LENGTH = 8191;
export const MAX_DEPTH = 100;
const MAX_COUNT = 10_000;
/** The queue engine's size limit for a message without its body. */
const MAX_BYTES = 2 ** 20;

export type Properties = Pick<JmsMessage, 'properties' | 'encodings'>;

const NONE: Properties = { properties: Object.freeze({}), encodings: undefined };

/** @throws VarveError PROTOCOL_ERROR */
export function decodeProperties(bytes: Buffer | undefined): Properties {
  if (bytes === undefined) return NONE;
  if (bytes.length > MAX_BYTES) throw malformed(`the properties have ${bytes.length} bytes; the limit is ${MAX_BYTES}`);
  const reader = new DataReader(bytes);
  const values: [string, PropertyValue][] = [];
  const encodings: [string, string][] = [];
  for (let i = 0, count = reader.int32(); i < count; i++) {
    if (i === MAX_COUNT) throw malformed(`there are ${count} properties; the limit is ${MAX_COUNT}`);
    const name = reader.utf();
    const start = reader.offset;
    const value = readValue(reader, 0);
    if (value !== undefined) values.push([name, value]);
    const isExact =
      typeof value === 'string'
        ? bytes[start] !== Type.Char && isWellFormed(value)
        : value !== undefined && bytes[start] === typeOf(value);
    if (!isExact) encodings.push([name, bytes.toString('base64', start, reader.offset)]);
  }
  return {
    properties: Object.fromEntries(values),
    encodings: encodings.length === 0 ? undefined : Object.fromEntries(encodings),
  };
}

export function encodeProperties({ properties, encodings }: Properties): Buffer | undefined {
  const names = Object.keys(encodings === undefined ? properties : { ...properties, ...encodings });
  if (names.length === 0) return undefined;
  const writer = new DataWriter(256).int32(names.length);
  for (const name of names) {
    writer.utf(name);
    if (encodings !== undefined && Object.hasOwn(encodings, name))
      writer.bytes(Buffer.from(encodings[name]!, 'base64'));
    else writeValue(writer, properties[name]!);
  }
  return writer.take();
}

function typeOf(value: PropertyValue): number {
  if (typeof value === 'string') return value.length < BIG_STRING_LENGTH ? Type.String : Type.BigString;
  if (typeof value === 'boolean') return Type.Boolean;
  if (typeof value === 'bigint') return Type.Long;
  if (Object.is(value, value | 0)) return Type.Int;
  return Number.isSafeInteger(value) && value !== 0 ? Type.Long : Type.Double;
}

function writeValue(writer: DataWriter, value: PropertyValue): unknown {
  const type = typeOf(value);
  writer.int8(type);
  if (typeof value === 'boolean') return writer.boolean(value);
  if (typeof value === 'bigint') return writer.bigInt64(value);
  if (typeof value === 'number')
    return writer[type === Type.Int ? 'int32' : type === Type.Long ? 'int64' : 'float64'](value);
  return type === Type.String ? writer.utf(value) : writer.sized(() => writer.bytes(encodeModified(value)));
}

/** @returns undefined for a value that is not a scalar */
export function readValue(reader: DataReader, depth: number): PropertyValue | undefined {
  const { buffer } = reader;
  const type = reader.uint8();
  switch (type) {
    case Type.Null:
      return undefined;
    case Type.Boolean:
      return reader.boolean();
    case Type.Byte:
      return reader.int8();
    case Type.Char:
      return String.fromCharCode(reader.int16());
    case Type.Short:
      return reader.int16();
    case Type.Int:
      return reader.int32();
    case Type.Long:
      return buffer.readBigInt64BE(reader.skip(8));
    case Type.Double:
      return reader.float64();
    case Type.Float:
      return buffer.readFloatBE(reader.skip(4));
    case Type.String:
      return reader.utf();
    case Type.BigString:
      return reader.utf(reader.int32());
    case Type.Bytes:
      return void reader.skip(reader.int32());
    case Type.Map:
    case Type.List:
      if (depth >= MAX_DEPTH) throw malformed(`properties are nested more than ${MAX_DEPTH} deep`);
      for (let count = reader.int32(); count > 0; count--) {
        if (type === Type.Map) reader.utf();
        readValue(reader, depth + 1);
      }
      return undefined;
    default:
      throw malformed(`a property has the unknown type ${type}`);
  }
}
