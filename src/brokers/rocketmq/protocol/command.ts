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
import { quote, Refusal, Status } from './codes.js';

export const PREFIX_BYTES = 8;
export const Flag = { Response: 1, OneWay: 2 } as const;
/** Properties take up to 32 KiB, and JSON needs up to six bytes for one. */
const MAX_HEADER_BYTES = 256 * 1024;
/** Of a heartbeat or a request for locks. */
export const MAX_JSON_BYTES = 2 * 1024 * 1024;
/** RocketMQ's number for release 5.0.0. Clients enable features by it. */
const VERSION = 413;
const BLANK_PREFIX = ' '.repeat(PREFIX_BYTES);
const BINARY_FIXED_BYTES = 21;
const EMPTY: Buffer = Buffer.alloc(0);

/** What is sent, besides its place in the conversation. */
export interface Content {
  /** Default: success. */
  readonly code?: number;
  readonly remark?: string;
  readonly fields?: Readonly<Record<string, string>>;
  readonly body?: Buffer;
}

/** A received frame. Its getters throw a `Refusal` for a field that is missing or malformed. */
export class Command {
  constructor(
    readonly code: number,
    readonly opaque: number,
    readonly flag: number,
    readonly isBinary: boolean,
    readonly fields: Readonly<Record<string, unknown>>,
    readonly body: Buffer,
  ) {}

  optional(name: string): string | undefined {
    const value = this.fields[name];
    if (typeof value === 'string') return value;
    // The C++ client leaves numbers unquoted.
    return typeof value === 'number' || typeof value === 'boolean' ? String(value) : undefined;
  }

  text(name: string): string {
    const value = this.optional(name);
    if (value === undefined) throw new Refusal(Status.InvalidParameter, `the field "${name}" is missing`);
    return value;
  }

  /** A Java long. Beyond 2^53 it is rounded. */
  long(name: string, fallback?: number): number {
    if (fallback !== undefined && this.optional(name) === undefined) return fallback;
    return Number(this.#digits(name));
  }

  int(name: string, fallback?: number): number {
    const value = this.long(name, fallback);
    if (value !== (value | 0)) throw new Refusal(Status.InvalidParameter, `the field "${name}" exceeds 32 bits`);
    return value;
  }

  bigint(name: string): bigint {
    return BigInt(this.#digits(name));
  }

  json(): Record<string, unknown> {
    if (this.body.length > MAX_JSON_BYTES)
      throw new Refusal(Status.InvalidParameter, `the body exceeds ${MAX_JSON_BYTES} bytes`);
    const value = parseObject(this.body.toString());
    if (value === undefined) throw new Refusal(Status.InvalidParameter, 'the body is not a JSON object');
    return value;
  }

  #digits(name: string): string {
    const text = this.text(name);
    if (/^-?\d{1,19}$/.test(text)) return text;
    throw new Refusal(Status.InvalidParameter, `the field "${name}" is ${quote(text)}; expected an integer`);
  }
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

/** @param frame as long as `frameBytes` says; @throws VarveError PROTOCOL_ERROR */
export function decodeCommand(frame: Buffer): Command {
  const bodyAt = PREFIX_BYTES + frame.readUIntBE(5, 3);
  const body = bodyAt === frame.length ? EMPTY : frame.subarray(bodyAt);
  if (frame[4] === 1) return decodeBinary(frame.subarray(PREFIX_BYTES, bodyAt), body);
  const { code, opaque = 0, flag = 0, extFields } = parseObject(frame.toString('utf8', PREFIX_BYTES, bodyAt)) ?? {};
  if (!isInt(code) || !isInt(opaque) || !isInt(flag)) throw malformed('its header is not a JSON object with a code');
  return new Command(code, opaque, flag, false, isObject(extFields) ? extFields : {}, body);
}

function decodeBinary(header: Buffer, body: Buffer): Command {
  let at = 13;
  const skip = (lengthBytes: number): number => {
    const start = at + lengthBytes;
    at = start > header.length ? start : start + header.readUIntBE(at, lengthBytes);
    if (at > header.length) throw malformed('its header is cut short');
    return start;
  };
  skip(4);
  const fields: Record<string, string> = Object.create(null);
  const fieldsAt = skip(4);
  const end = at;
  for (at = fieldsAt; at < end; ) {
    const name = header.toString('utf8', skip(2), at);
    fields[name] = header.toString('utf8', skip(4), at);
  }
  return new Command(header.readInt16BE(0), header.readInt32BE(5), header.readInt32BE(9), true, fields, body);
}

/** The frame up to its body. */
export function encodeHead(content: Content, opaque: number, flag: number, isBinary: boolean): Buffer {
  const head = isBinary ? binaryHead(content, opaque, flag) : jsonHead(content, opaque, flag);
  head.writeUInt32BE(head.length - 4 + (content.body?.length ?? 0), 0);
  head.writeUInt32BE((isBinary ? 1 << 24 : 0) + head.length - PREFIX_BYTES, 4);
  return head;
}

function jsonHead({ code = Status.Success, remark, fields = {} }: Content, opaque: number, flag: number): Buffer {
  const numbers = `"code":${code},"language":"JAVA","version":${VERSION},"opaque":${opaque},"flag":${flag}`;
  const text = remark === undefined ? '' : `,"remark":${JSON.stringify(remark)}`;
  return Buffer.from(`${BLANK_PREFIX}{${numbers}${text},"extFields":${JSON.stringify(fields)}}`);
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

export function isObject(value: unknown): value is Record<string, unknown> {
  return typeof value === 'object' && value !== null && !Array.isArray(value);
}

function parseObject(text: string): Record<string, unknown> | undefined {
  try {
    const value: unknown = JSON.parse(text);
    return isObject(value) ? value : undefined;
  } catch {
    return undefined;
  }
}

function isInt(value: unknown): value is number {
  return typeof value === 'number' && value === (value | 0);
}

function malformed(why: string): VarveError {
  return new VarveError('PROTOCOL_ERROR', `malformed frame: ${why}`);
}
