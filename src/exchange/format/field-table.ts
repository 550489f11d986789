/**
 * Field tables, with the type letters of RabbitMQ's errata.
 *
 *     table = size:u32 (name:shortstr field)*      field = letter value      array = size:u32 field*
 *
 * A field stays in its encoded form, so a table that is read, extended and written again keeps every other value as it was sent.
 */
import { isUtf8 } from 'node:buffer';
import { Reader, SHORT_STRING_BYTES_MAX, Writer } from './bytes.js';
import { AmqpError } from './errors.js';

/** Keys are decoded as Latin-1, which preserves any bytes. */
export type Table = ReadonlyMap<string, Field>;

export const NO_FIELDS: Table = new Map();
export const NESTING_MAX = 64;

/** For each type letter: the type's name in RabbitMQ's reply texts, and its size; -1 if it is length-prefixed. */
const TYPES: Readonly<Record<string, readonly [name: string, bytes: number]>> = {
  t: ['bool', 1],
  b: ['byte', 1],
  B: ['unsignedbyte', 1],
  s: ['short', 2],
  U: ['short', 2],
  u: ['unsignedshort', 2],
  I: ['signedint', 4],
  i: ['unsignedint', 4],
  l: ['long', 8],
  L: ['long', 8],
  f: ['float', 4],
  d: ['double', 8],
  D: ['decimal', 5],
  T: ['timestamp', 8],
  V: ['void', 0],
  S: ['longstr', -1],
  x: ['binary', -1],
  A: ['array', -1],
  F: ['table', -1],
};

/** One validated value. Each accessor gives `undefined` for a value of another type. */
export class Field {
  /** The type letter and the value. */
  readonly bytes: Buffer;

  constructor(bytes: Buffer) {
    this.bytes = bytes;
  }

  static text(value: string | Buffer): Field {
    return new Field(begin('S').longString(Buffer.from(value)).take());
  }

  static boolean(value: boolean): Field {
    return new Field(begin('t').int8(Number(value)).take());
  }

  static long(value: number | bigint): Field {
    const bytes = Buffer.alloc(9, 'l');
    bytes.writeBigInt64BE(BigInt.asIntN(64, BigInt(value)), 1);
    return new Field(bytes);
  }

  static double(value: number): Field {
    const bytes = Buffer.alloc(9, 'd');
    bytes.writeDoubleBE(value, 1);
    return new Field(bytes);
  }

  static timestamp(seconds: number): Field {
    return new Field(begin('T').int64(seconds).take());
  }

  static array(items: readonly Field[]): Field {
    const content = Buffer.concat(items.map((item) => item.bytes));
    return new Field(begin('A').longString(content).take());
  }

  static table(table: Table): Field {
    return new Field(writeTable(begin('F'), table).take());
  }

  get letter(): string {
    return String.fromCharCode(this.bytes[0]!);
  }

  get typeName(): string {
    return TYPES[this.letter]![0];
  }

  get text(): string | undefined {
    return this.letter === 'S' ? this.bytes.toString('utf8', 5) : undefined;
  }

  /** Whether the value is a string that an AMQP method could carry as a name. */
  get isName(): boolean {
    return this.letter === 'S' && this.bytes.length - 5 <= SHORT_STRING_BYTES_MAX && isUtf8(this.bytes.subarray(5));
  }

  get boolean(): boolean | undefined {
    return this.letter === 't' ? this.bytes[1] !== 0 : undefined;
  }

  /** An integer of any width; rounded above 2^53. */
  get integer(): number | undefined {
    const { bytes, letter } = this;
    if ('bsUI'.includes(letter)) return bytes.readIntBE(1, bytes.length - 1);
    if ('Bui'.includes(letter)) return bytes.readUIntBE(1, bytes.length - 1);
    return 'lL'.includes(letter) ? Number(bytes.readBigInt64BE(1)) : undefined;
  }

  get float(): number | undefined {
    if (this.letter === 'f') return this.bytes.readFloatBE(1);
    return this.letter === 'd' ? this.bytes.readDoubleBE(1) : undefined;
  }

  get items(): Field[] | undefined {
    if (this.letter !== 'A') return undefined;
    const items: Field[] = [];
    for (const reader = new Reader(this.bytes, 5); reader.remaining > 0; ) items.push(readField(reader));
    return items;
  }

  get table(): Table | undefined {
    return this.letter === 'F' ? readTable(new Reader(this.bytes, 1)) : undefined;
  }

  /** A comparison key that is the same for equal values, whatever the width of their numbers. */
  get identity(): string {
    const { bytes, letter } = this;
    if ('lLT'.includes(letter)) return `i${bytes.readBigInt64BE(1)}`;
    if ('Sx'.includes(letter)) return `S${bytes.toString('latin1', 5)}`;
    if (this.integer !== undefined) return `i${this.integer}`;
    if (this.float !== undefined) return `d${this.float}`;
    return letter === 't' ? `t${this.boolean}` : bytes.toString('latin1');
  }

  /** Describes the field for reply texts. */
  toString(): string {
    return String(this.text ?? this.integer ?? this.float ?? this.boolean ?? this.typeName);
  }
}

function begin(letter: string): Writer {
  return new Writer(32).int8(letter.charCodeAt(0));
}

function skipField(reader: Reader, depth: number): void {
  const letter = String.fromCharCode(reader.uint8());
  const size = TYPES[letter]?.[1];
  if (size === undefined) throw new AmqpError('FRAME_ERROR', `unknown field type ${letter.charCodeAt(0)} in a table`);
  if (letter !== 'A' && letter !== 'F') {
    reader.skip(size < 0 ? reader.uint32() : size);
    return;
  }
  if (depth >= NESTING_MAX) throw new AmqpError('FRAME_ERROR', `tables and arrays nest deeper than ${NESTING_MAX}`);
  for (const inner = new Reader(reader.view(reader.uint32())); inner.remaining > 0; ) {
    if (letter === 'F') inner.skip(inner.uint8());
    skipField(inner, depth + 1);
  }
}

function readField(reader: Reader): Field {
  const start = reader.offset;
  skipField(reader, 1);
  return new Field(reader.buffer.subarray(start, reader.offset));
}

/** Reads and validates a table recursively. Of duplicate names the first wins. Fields are views of the input. */
export function readTable(reader: Reader): Table {
  const size = reader.uint32();
  if (size === 0) return NO_FIELDS;
  const table = new Map<string, Field>();
  for (const inner = new Reader(reader.view(size)); inner.remaining > 0; ) {
    const name = inner.shortString('latin1');
    const field = readField(inner);
    if (!table.has(name)) table.set(name, field);
  }
  return table;
}

export function writeTable(writer: Writer, table: Table): Writer {
  const mark = writer.beginSize();
  for (const [name, field] of table) writer.shortString(name, 'latin1').bytes(field.bytes);
  return writer.endSize(mark);
}

export function encodeTable(table: Table): Buffer {
  return writeTable(new Writer(), table).take();
}

/** Decodes a table from a copy of the bytes, so that it can outlive them. */
export function decodeTable(bytes: Uint8Array): Table {
  return readTable(new Reader(Buffer.from(bytes)));
}

/** Like `decodeTable`, but keeps only the wanted fields. Use it for long-lived tables: even a tiny decoded field takes hundreds of bytes. */
export function decodeFields(bytes: Uint8Array, isWanted: (name: string) => boolean): Table {
  return new Map([...decodeTable(bytes)].filter(([name]) => isWanted(name)));
}

export function tableOf(fields: Readonly<Record<string, Field>>): Table {
  return new Map(Object.entries(fields));
}
