/**
 * A frame of the remoting protocol, in either direction. Integers are big-endian.
 *
 *   i32 length of the rest | u8 encoding | u24 length of the header | header | body
 *
 *   encoding 0   { "code", "language", "version", "opaque", "flag", "remark", "extFields": { name: text } }
 *   encoding 1   i16 code | u8 language | i16 version | i32 opaque | i32 flag | i32 length, remark | i32 length, fields
 *   field        i16 length, name | i32 length, value
 */
import { VarveError } from '../../../main.js';
import { ByteReader, EMPTY } from '../../../listener/bytes.js';
import type { RequestBudget } from '../../../listener/request-budget.js';
import { quote, RemotingError, Status } from './codes.js';
import { isObject } from '../../../errors/arguments.js';

export const PREFIX_BYTES = 8;
export const Flag = { Response: 1, OneWay: 2 } as const;
/** The size limit of a header. Properties take up to 32 KiB, and JSON needs up to six bytes for each byte. */
const MAX_HEADER_BYTES = 256 * 1024;
/** The limit for the body of a heartbeat or lock request. */
export const MAX_JSON_BYTES = 2 * 1024 * 1024;
/** RocketMQ's number for release 5.0.0. Clients enable features by it. */
const VERSION = 413;
const JSON_START = `{"language":"JAVA","version":${VERSION},"code":`;
const BINARY_FIXED_BYTES = 21;
const ITEM_BYTES = 64;
/** 1 for each byte value that may begin a parsed item: JSON delimiters, binary lengths, and (escaped) property separators. */
const BEGINS_ITEM = Uint8Array.from({ length: 256 }, (_, byte) => +',[{\0\x02\\'.includes(String.fromCharCode(byte)));

/** Client languages, indexed by their number in the binary encoding. Older admin tools know no others. */
const LANGUAGES = 'JAVA CPP DOTNET PYTHON DELPHI ERLANG RUBY OTHER HTTP GO PHP OMS'.split(' ');

/** The language and version of a client library. */
export interface Release {
  readonly language: string;
  readonly version: number;
}

/** The content of a command, without the fields that match a response to its request. */
export interface Content {
  /** The request or status code. Default: success. */
  readonly code?: number;
  readonly remark?: string;
  readonly fields?: Readonly<Record<string, string>>;
  readonly body?: Buffer;
  /** The rest of the body, which is sent without being copied. */
  readonly more?: readonly Buffer[];
}

/** A received frame. Its getters throw a `RemotingError` for a field that is missing or malformed. */
export class Command {
  constructor(
    readonly code: number,
    readonly opaque: number,
    readonly flag: number,
    readonly isBinary: boolean,
    readonly fields: Readonly<Record<string, unknown>>,
    readonly body: Buffer,
    private readonly language?: unknown,
    private readonly version?: unknown,
  ) {}

  get release(): Release {
    const language = LANGUAGES.find((name, number) => this.language === name || this.language === number) ?? 'OTHER';
    return { language, version: isInt(this.version) && this.version > 0 ? this.version : 0 };
  }

  optional(name: string): string | undefined {
    const value = this.fields[name];
    if (typeof value === 'string') return value;
    // The C++ client leaves numbers unquoted.
    return typeof value === 'number' || typeof value === 'boolean' ? String(value) : undefined;
  }

  text(name: string): string {
    const value = this.optional(name);
    if (value === undefined) throw new RemotingError(Status.InvalidParameter, `the field "${name}" is missing`);
    return value;
  }

  /** Reads a field that is a Java long, rounding values beyond 2^53. */
  long(name: string, fallback?: number): number {
    const text = this.optional(name);
    if (text === undefined && fallback !== undefined) return fallback;
    return shortNatural(text ?? '') ?? Number(this.#digits(name));
  }

  int(name: string, fallback?: number): number {
    const value = this.long(name, fallback);
    if (value !== (value | 0)) throw new RemotingError(Status.InvalidParameter, `the field "${name}" exceeds 32 bits`);
    return value;
  }

  bigint(name: string): bigint {
    return BigInt(this.#digits(name));
  }

  json(budget: RequestBudget): Record<string, unknown> {
    if (this.body.length > MAX_JSON_BYTES)
      throw new RemotingError(Status.InvalidParameter, `the body exceeds ${MAX_JSON_BYTES} bytes`);
    budget.charge(parsedBytes(this.body), 'the body');
    const value = parseObject(this.body.toString());
    if (value === undefined) throw new RemotingError(Status.InvalidParameter, 'the body is not a JSON object');
    return value;
  }

  #digits(name: string): string {
    const text = this.text(name);
    if (/^-?\d{1,19}$/.test(text)) return text;
    throw new RemotingError(Status.InvalidParameter, `the field "${name}" is ${quote(text)}; expected an integer`);
  }
}

/** The approximate memory of a parsed header or JSON body: its text, and an object for each item. */
export function parsedBytes(bytes: Buffer): number {
  let items = 0;
  for (let i = 0; i < bytes.length; i++) items += BEGINS_ITEM[bytes[i]!]!;
  return 2 * bytes.length + ITEM_BYTES * items;
}

/** @returns 0 if more bytes are needed; @throws VarveError PROTOCOL_ERROR */
export function frameBytes(head: Buffer): number {
  if (head.length < PREFIX_BYTES) return 0;
  const bytes = 4 + head.readUInt32BE(0);
  const headerBytes = head.readUIntBE(5, 3);
  if (head[4]! > 1) throw malformed("it is not RocketMQ's remoting protocol (gRPC is not supported)");
  if (headerBytes > Math.min(MAX_HEADER_BYTES, bytes - PREFIX_BYTES)) throw malformed('its header is too long');
  return bytes;
}

/** @param frame a whole frame, of the length that `frameBytes` gave @throws VarveError PROTOCOL_ERROR */
export function decodeCommand(frame: Buffer): Command {
  const bodyAt = PREFIX_BYTES + frame.readUIntBE(5, 3);
  const body = bodyAt === frame.length ? EMPTY : frame.subarray(bodyAt);
  if (frame[4] === 1) return decodeBinary(new HeaderReader(frame.subarray(PREFIX_BYTES, bodyAt)), body);
  const text = frame.toString('utf8', PREFIX_BYTES, bodyAt);
  const { code, opaque = 0, flag = 0, extFields, language, version } = parseObject(text) ?? {};
  if (!isInt(code) || !isInt(opaque) || !isInt(flag)) throw malformed('its header is not a JSON object with a code');
  return new Command(code, opaque, flag, false, isObject(extFields) ? extFields : {}, body, language, version);
}

class HeaderReader extends ByteReader {
  protected malformed(): Error {
    return malformed('its header is cut short');
  }
}

function decodeBinary(header: HeaderReader, body: Buffer): Command {
  const code = header.int16();
  const [language, version] = [header.uint8(), header.int16()];
  const [opaque, flag] = [header.int32(), header.int32()];
  header.skip(header.int32());
  const fields: Record<string, string> = Object.create(null);
  const entries = new HeaderReader(header.view(header.int32()));
  while (entries.remaining > 0) fields[entries.name(entries.uint16())] = entries.text(entries.int32());
  return new Command(code, opaque, flag, true, fields, body, language, version);
}

/** Encodes a frame up to its body. A string result holds the bytes as Latin-1. */
export function encodeHead(content: Content, opaque: number, flag: number, isBinary: boolean): Buffer | string {
  const bodyBytes = (content.body?.length ?? 0) + (content.more?.reduce((sum, { length }) => sum + length, 0) ?? 0);
  if (!isBinary) {
    const header = jsonHeader(content, opaque, flag);
    return uint32Text(4 + header.length + bodyBytes) + uint32Text(header.length) + header;
  }
  const head = binaryHead(content, opaque, flag);
  head.writeUInt32BE(head.length - 4 + bodyBytes, 0);
  head.writeUInt32BE((1 << 24) + head.length - PREFIX_BYTES, 4);
  return head;
}

/** Encodes a command's header as JSON, in pure ASCII. */
function jsonHeader({ code = Status.Success, remark, fields }: Content, opaque: number, flag: number): string {
  let members = '';
  for (const name in fields) members += `${members === '' ? '"' : ',"'}${name}":${jsonText(fields[name]!)}`;
  const end = remark === undefined ? '}}' : `},"remark":${jsonText(remark)}}`;
  return `${JSON_START}${code},"opaque":${opaque},"flag":${flag},"extFields":{${members}${end}`;
}

function jsonText(text: string): string {
  if (!/[^ !#-[\]-~]/.test(text)) return `"${text}"`;
  return JSON.stringify(text).replace(/[^ -~]/g, (unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, '0')}`);
}

function uint32Text(value: number): string {
  return String.fromCharCode(value >>> 24, (value >>> 16) & 0xff, (value >>> 8) & 0xff, value & 0xff);
}

function binaryHead({ code = Status.Success, remark = '', fields }: Content, opaque: number, flag: number): Buffer {
  let fieldBytes = 0;
  for (const name in fields) fieldBytes += 6 + name.length + Buffer.byteLength(fields[name]!);
  const head = Buffer.allocUnsafe(PREFIX_BYTES + BINARY_FIXED_BYTES + Buffer.byteLength(remark) + fieldBytes);
  let at = head.writeInt16BE(code, PREFIX_BYTES);
  at = head.writeInt16BE(VERSION, head.writeUInt8(0, at));
  at = head.writeInt32BE(flag, head.writeInt32BE(opaque, at));
  const put = (text: string, lengthBytes: number): void => {
    const length = head.write(text, at + lengthBytes);
    at = head.writeUIntBE(length, at, lengthBytes) + length;
  };
  put(remark, 4);
  at = head.writeUInt32BE(fieldBytes, at);
  for (const name in fields) {
    put(name, 2);
    put(fields[name]!, 4);
  }
  return head;
}

export function jsonBody(value: unknown): Content {
  return { body: Buffer.from(JSON.stringify(value)) };
}

function parseObject(text: string): Record<string, unknown> | undefined {
  try {
    const value: unknown = JSON.parse(text);
    return isObject(value) ? value : undefined;
  } catch {
    return undefined;
  }
}

/** Parses a natural number of up to 15 digits, which a double holds exactly. */
function shortNatural(text: string): number | undefined {
  if (text.length === 0 || text.length > 15) return undefined;
  let value = 0;
  for (let i = 0; i < text.length; i++) {
    const digit = text.charCodeAt(i) - 0x30;
    if (digit < 0 || digit > 9) return undefined;
    value = 10 * value + digit;
  }
  return value;
}

function isInt(value: unknown): value is number {
  return typeof value === 'number' && value === (value | 0);
}

function malformed(why: string): VarveError {
  return new VarveError('PROTOCOL_ERROR', `malformed frame: ${why}`);
}
