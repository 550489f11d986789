/**
 * Encodes a host's messages in MessagePack by JSON's rules, so that `toJSON` still hides what it hides, but keeps bytes and dates.
 *
 * UTF-8 cannot hold half of a surrogate pair, and msgpackr renames a key `__proto__`. A message with either also carries a copy of itself
 * under the key `QUOTED`, in which every string and key is quoted as in JSON. Version 0.4.0 ignores the copy.
 */
import { Packr } from 'msgpackr';
import { VarveError } from '../main.js';

const QUOTED = '$varve/quoted';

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
export function encodePlain(value: unknown): Buffer {
  const needsCopy = isRecord(value) && (QUOTED in value || !survivesPacking(value));
  return packr.pack(needsCopy ? { ...value, [QUOTED]: mapStrings(value, JSON.stringify) } : value);
}

export const encode = (value: unknown): Buffer => encodePlain(plain(value));

export function decode<T>(bytes: Buffer): T {
  const value = packr.unpack(bytes);
  return value?.[QUOTED] === undefined ? value : (mapStrings(value[QUOTED], JSON.parse) as T);
}

function isRecord(value: unknown): value is Record<string, unknown> {
  return typeof value === 'object' && value !== null && Object.getPrototypeOf(value) === Object.prototype;
}

function survivesPacking(value: unknown): boolean {
  // Node.js 20 has this method, but the types of ES2023 do not.
  if (typeof value === 'string') return (value as string & { isWellFormed(): boolean }).isWellFormed();
  if (Array.isArray(value)) return value.every(survivesPacking);
  if (!isRecord(value)) return true;
  for (const key in value)
    if (key === '__proto__' || !survivesPacking(key) || !survivesPacking(value[key])) return false;
  return true;
}

/** Like `JSON.parse`, `Object.fromEntries` makes `__proto__` an ordinary key, and sets no prototype. */
function mapStrings(value: unknown, change: (text: string) => string): unknown {
  if (typeof value === 'string') return change(value);
  if (Array.isArray(value)) return value.map((each) => mapStrings(each, change));
  if (!isRecord(value)) return value;
  return Object.fromEntries(Object.entries(value).map(([key, each]) => [change(key), mapStrings(each, change)]));
}
