/**
 * The codec of all Kafka messages. It turns a schema table and a version into a tree of closures, on first use.
 *
 *                   classic                 flexible (KIP-482)
 *   string          int16 length, UTF-8     varint length + 1, UTF-8         null: length -1
 *   bytes, array    int32 length, content   varint length + 1, content       null: length -1
 *   structure       its fields              its fields, then: varint count × (varint tag, varint size, value)
 *
 * A nullable structure begins with an int8, negative for null. Unknown tags are skipped. A string that is too long is
 * truncated, so that no stored value can make a response fail.
 */
import { fitsString, MAX_STRING_BYTES, malformed, Reader } from './reader.js';
import { type Decoded, type Encodable, type Field, type Fields, parseFields, ZERO_UUID } from './schema.js';
import { Writer } from './writer.js';

export interface Codec<Out = unknown, In = Out> {
  /** @throws VarveError PROTOCOL_ERROR */
  read(reader: Reader): Out;
  write(writer: Writer, value: In): void;
  /** Like `write`, but yields periodically. Absent for a value without arrays. */
  writeInSlices?(writer: Writer, value: In): Iterable<void>;
}

type Struct = Record<string, unknown>;

const FIXED_SIZE = {
  bool: { read: (r) => r.int8() !== 0, write: (w, value) => w.int8(value ? 1 : 0) },
  int8: { read: (r) => r.int8(), write: (w, value: number) => w.int8(value) },
  int16: { read: (r) => r.int16(), write: (w, value: number) => w.int16(value) },
  uint16: { read: (r) => r.uint16(), write: (w, value: number) => w.int16(value) },
  int32: { read: (r) => r.int32(), write: (w, value: number) => w.int32(value) },
  int64: { read: (r) => r.int64(), write: (w, value: number) => w.int64(value) },
  float64: { read: (r) => r.float64(), write: (w, value: number) => w.float64(value) },
  uuid: { read: (r) => r.uuid(), write: (w, value: string) => w.text(value, 16, 'hex') },
} satisfies Record<string, Codec>;

const COMPACT_LENGTH: Codec<number> = { read: (r) => r.varint() - 1, write: (w, length) => w.varint(length + 1) };
const SLICE_STEPS = 1000;
const NO_BYTES = Buffer.alloc(0);

/** Compiled codecs by table, then by version × 2 + flexible. */
const compiled = new WeakMap<Fields, Codec<Struct>[]>();

export function codecOf<F extends Fields>(
  fields: F,
  version: number,
  flexible: boolean,
): Codec<Decoded<F>, Encodable<F>> {
  let versions = compiled.get(fields);
  if (versions === undefined) {
    versions = [];
    compiled.set(fields, versions);
  }
  const slot = version * 2 + Number(flexible);
  versions[slot] ??= structCodec(fields, version, flexible);
  return versions[slot] as Codec<Decoded<F>, Encodable<F>>;
}

/** Decodes a structure outside a frame, such as a consumer's subscription. @throws VarveError PROTOCOL_ERROR */
export function decode<F extends Fields>(fields: F, version: number, bytes: Buffer, flexible = false): Decoded<F> {
  return codecOf(fields, version, flexible).read(new Reader(bytes));
}

export function encode<F extends Fields>(fields: F, version: number, value: Encodable<F>, flexible = false): Buffer {
  const writer = new Writer();
  codecOf(fields, version, flexible).write(writer, value);
  return writer.take();
}

function structCodec(fields: Fields, version: number, flexible: boolean): Codec<Struct> {
  const all = parseFields(fields).map((field) => {
    const { name, tag, versions } = field;
    const isPresent = version >= versions[0] && version <= versions[1];
    const codec = isPresent ? fieldCodec(field, version, flexible) : undefined;
    return { name, tag, codec, initial: defaultOf(field), inline: tag === undefined ? codec : undefined };
  });
  const inline = all.filter((field) => field.inline !== undefined);
  const tagged = all
    .filter((field) => field.codec !== undefined && field.tag !== undefined)
    .sort((a, b) => a.tag! - b.tag!);
  const writeTags = (writer: Writer, value: Struct): void => {
    let count = 0;
    for (const { name } of tagged) if (value[name] !== undefined) count++;
    writer.varint(count);
    if (count === 0) return;
    for (const { name, tag, codec } of tagged) {
      if (value[name] === undefined) continue;
      const inner = new Writer();
      codec!.write(inner, value[name]);
      writer.varint(tag!);
      writer.varint(inner.length);
      for (const part of inner.takeParts()) writer.bytes(part);
    }
  };
  function* writeInSlices(writer: Writer, value: Struct): Iterable<void> {
    for (const { name, inline: codec, initial } of inline) {
      const given = value[name] === undefined ? initial() : value[name];
      if (given === null || codec!.writeInSlices === undefined) codec!.write(writer, given);
      else yield* codec!.writeInSlices(writer, given);
    }
    if (flexible) writeTags(writer, value);
  }
  return {
    read(reader) {
      const value: Struct = {};
      for (const field of all) value[field.name] = field.inline ? field.inline.read(reader) : field.initial();
      for (let count = flexible ? reader.varint() : 0; count > 0; count--) {
        const tag = reader.varint();
        const bytes = reader.varint();
        reader.countElements(1);
        const field = tagged.find((each) => each.tag === tag);
        if (field === undefined) reader.skip(bytes);
        else value[field.name] = reader.within(bytes, field.codec!.read);
      }
      return value;
    },
    write(writer, value) {
      for (const field of inline) {
        const given = value[field.name];
        field.inline!.write(writer, given === undefined ? field.initial() : given);
      }
      if (flexible) writeTags(writer, value);
    },
    ...(inline.some((field) => field.inline!.writeInSlices) && { writeInSlices }),
  };
}

function fieldCodec(field: Field, version: number, flexible: boolean): Codec {
  const nullable = version >= field.nullableFrom;
  if (!field.isArray) return valueCodec(field, version, flexible, nullable);
  const element = valueCodec(field, version, flexible, false);
  const prefix = flexible ? COMPACT_LENGTH : FIXED_SIZE.int32;
  const array = sized<readonly unknown[]>(field, prefix, nullable, [], {
    lengthOf: (values) => values.length,
    read(reader, count) {
      reader.expectElements(count);
      const values: unknown[] = [];
      while (values.length < count) values.push(element.read(reader));
      return values;
    },
    write(writer, values) {
      writer.count(values.length);
      for (const value of values) element.write(writer, value);
    },
  });
  function* writeInSlices(writer: Writer, values: readonly unknown[]): Iterable<void> {
    prefix.write(writer, values.length);
    for (const value of values) {
      writer.count(1);
      if (element.writeInSlices === undefined) element.write(writer, value);
      else yield* element.writeInSlices(writer, value);
      if (writer.steps < writer.pausedAt + SLICE_STEPS) continue;
      writer.pausedAt = writer.steps;
      yield;
    }
  }
  return { ...array, writeInSlices } as Codec;
}

function valueCodec(field: Field, version: number, flexible: boolean, nullable: boolean): Codec {
  const { type } = field;
  if (typeof type === 'object') {
    const struct = structCodec(type, version, flexible);
    if (!nullable) return struct;
    return {
      read: (reader) => (reader.int8() < 0 ? null : struct.read(reader)),
      write(writer, value: Struct | null) {
        writer.int8(value === null ? -1 : 1);
        if (value !== null) struct.write(writer, value);
      },
    };
  }
  if (type === 'string') {
    const string = sized<string>(field, flexible ? COMPACT_LENGTH : FIXED_SIZE.int16, nullable, '', {
      lengthOf: (text) => Buffer.byteLength(text),
      read: (reader, bytes) => reader.string(bytes, field.name),
      write: (writer, text, bytes) => writer.text(text, bytes, 'utf8'),
    });
    return {
      read: string.read,
      write: (writer, text: string | null) =>
        string.write(writer, text === null || fitsString(text) ? text : text.slice(0, MAX_STRING_BYTES / 3)),
    };
  }
  if (type !== 'bytes' && type !== 'records') return FIXED_SIZE[type];
  return sized<Uint8Array | readonly Uint8Array[]>(field, flexible ? COMPACT_LENGTH : FIXED_SIZE.int32, nullable, [], {
    lengthOf: (value) =>
      value instanceof Uint8Array ? value.length : value.reduce((sum, { length }) => sum + length, 0),
    read: (reader, bytes) => (type === 'records' ? reader.view(bytes) : reader.copy(bytes)),
    write(writer, value) {
      if (value instanceof Uint8Array) writer.bytes(value);
      else for (const view of value) writer.bytes(view);
    },
  });
}

interface Content<T> {
  lengthOf(value: T): number;
  read(reader: Reader, length: number): T;
  write(writer: Writer, value: T, length: number): void;
}

/** A codec for a length-prefixed value. @param empty written instead of null in a version that has no null */
function sized<T>(
  field: Field,
  prefix: Codec<number>,
  nullable: boolean,
  empty: T,
  content: Content<T>,
): Codec<T | null> {
  return {
    read(reader) {
      const length = prefix.read(reader);
      if (length >= 0) return content.read(reader, length);
      if (nullable) return null;
      throw malformed(`${field.name} is null`);
    },
    write(writer, given) {
      if (given === null && nullable) return prefix.write(writer, -1);
      const value = given ?? empty;
      const length = content.lengthOf(value);
      prefix.write(writer, length);
      content.write(writer, value, length);
    },
  };
}

function defaultOf({ type, isArray, default: text }: Field): () => unknown {
  if (text === 'null') return () => null;
  if (isArray) return () => [];
  if (typeof type === 'object') {
    const fields = parseFields(type).map((field) => ({ name: field.name, initial: defaultOf(field) }));
    return () => {
      const value: Struct = {};
      for (const { name, initial } of fields) value[name] = initial();
      return value;
    };
  }
  const special: Struct = {
    bool: text === 'true',
    uuid: ZERO_UUID,
    string: text ?? '',
    bytes: NO_BYTES,
    records: NO_BYTES,
  };
  const value = special[type] ?? Number(text ?? 0);
  return () => value;
}
