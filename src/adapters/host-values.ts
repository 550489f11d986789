/** Encodes a host's messages in MessagePack by JSON's rules, so that `toJSON` still hides what it hides, but keeps bytes and dates. */
import { Packr } from 'msgpackr';
import { VarveError } from '../main.js';

const packr = new Packr({ useRecords: false, useToJSON: false, copyBuffers: true });

export function plain(given: unknown): unknown {
  if (typeof given === 'string' || typeof given === 'number' || typeof given === 'boolean') return given;
  if (given === undefined || given === null || Buffer.isBuffer(given)) return given;
  if (ArrayBuffer.isView(given)) return Buffer.from(given.buffer, given.byteOffset, given.byteLength);
  if (given instanceof ArrayBuffer || given instanceof Date) return given;
  const value: unknown = typeof Object(given).toJSON === 'function' ? Object(given).toJSON() : given;
  if (typeof value === 'bigint') throw new VarveError('INVALID_ARGUMENT', 'cannot send a bigint: convert it');
  if (typeof value === 'function' || typeof value === 'symbol') return undefined;
  if (typeof value !== 'object' || value === null) return value;
  if (Array.isArray(value)) return value.map(plain);
  if (value instanceof String || value instanceof Number || value instanceof Boolean) return value.valueOf();
  const copy: Record<string, unknown> = { ...value };
  for (const key of Object.keys(copy)) copy[key] = plain(copy[key]);
  return copy;
}

/** For a value whose parts from the application have been through `plain`. */
export const encodePlain = (value: unknown): Buffer => packr.pack(value);
export const encode = (value: unknown): Buffer => encodePlain(plain(value));
export const decode = <T>(bytes: Buffer): T => packr.unpack(bytes);
