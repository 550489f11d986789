/**
 * The format of the keys of a table's streams. A stream has no state but its keys, so anything that replicates or copies a table's keys
 * preserves its streams. This is a stored format.
 *
 *   00 '~' set 00 stream 00 | n | number: n digits | stream id: 5 digits | 00, only in a mark
 *   └───────── base ────────┘
 *
 * Names are UTF-8 without NUL. Digits are big-endian and have seven bits, so keys sort by number and survive the `utf8` key encoding.
 *
 * The last key of a stream determines the next record's number. If the last record is deleted, a placeholder key, the *mark*, keeps its
 * number until the next append. The stream id is chosen when a stream is created. Every key contains it, so a single key distinguishes a
 * stream from an earlier one of the same name.
 */
import { invariant } from '../errors/errors.js';
import type { KeyView } from './key-index.js';
import { keyOf } from './key-map.js';

const RADIX = 128;
export const ID_DIGITS = 5;
/** Enough for every safe integer. */
export const MAX_DIGITS = 8;
export const ROOT = '\0~';
const BASE = new RegExp(`^${ROOT}[^\0]+\0[^\0]+\0`);

/** The most bytes of a record's key after the stream's name. */
export const MAX_NUMBER_BYTES = 2 + MAX_DIGITS + ID_DIGITS;
export const MAX_STREAM_ID = RADIX ** ID_DIGITS - 1;
/** The value of a mark, the key that keeps a stream's last number once that record is deleted. All of level's encodings can decode it. */
export const MARK_VALUE = Buffer.from('0');

/** The fields that a stream's key holds after its base, the prefix that names the set and the stream. */
export interface StreamKey {
  readonly number: number;
  readonly streamId: number;
  readonly isMark: boolean;
}

/** The last key of a stream. */
export interface Tail extends StreamKey {
  readonly key: string;
}

/** The tail of a stream that does not exist. */
export const NO_TAIL: Tail = { key: '', number: 0, streamId: 0, isMark: false };

export const setPrefixOf = (set: string): Buffer => Buffer.from(`${ROOT}${set}\0`);
/** @param prefix of the set, as a key */
export const baseOf = (prefix: string, stream: Buffer): string => `${prefix}${keyOf(stream)}\0`;
/** The first key after all keys of a stream. */
export const endOf = (base: string): string => `${base.slice(0, -1)}\x01`;

/** A bound for ranges: it sorts after the stream's keys with lower numbers, and before those with this number. */
export function boundOf(base: string, number: number): string {
  let count = 1;
  for (let limit = RADIX; number >= limit; limit *= RADIX) count++;
  return base + String.fromCharCode(count) + digitsOf(number, count);
}

export function streamKeyOf(base: string, { number, streamId, isMark }: StreamKey): string {
  invariant(number > 0 && streamId > 0 && streamId <= MAX_STREAM_ID, 'a record has a number and a stream id');
  return boundOf(base, number) + digitsOf(streamId, ID_DIGITS) + (isMark ? '\0' : '');
}

/** @returns undefined for a key that no append writes */
export function parseStreamKey(key: Buffer, baseLength: number): StreamKey | undefined {
  const count = key[baseLength] ?? 0;
  const idAt = baseLength + 1 + count;
  const end = idAt + ID_DIGITS;
  const isMark = key.length === end + 1 && key[end] === 0;
  if (count < 1 || count > MAX_DIGITS || key[baseLength + 1] === 0 || (key.length !== end && !isMark)) return undefined;
  const number = numberAt(key, baseLength + 1, idAt);
  const streamId = numberAt(key, idAt, end);
  // A number above half of the safe integers counts as malformed, so that later appends can never overflow.
  return number <= Number.MAX_SAFE_INTEGER / 2 && streamId > 0 ? { number, streamId, isMark } : undefined;
}

/** Recognizes a stream's key among all keys of a table. */
export function findStreamKey(key: Buffer): (StreamKey & { readonly base: string }) | undefined {
  const base = key[0] === 0 ? BASE.exec(keyOf(key))?.[0] : undefined;
  if (base === undefined) return undefined;
  const parsed = parseStreamKey(key, base.length);
  return parsed && { ...parsed, base };
}

/** @returns undefined if a plain put has written a malformed key after the stream's records */
export function tailOf(view: KeyView, base: string): Tail | undefined {
  const bytes = view.keyBefore(endOf(base));
  const key = bytes === undefined ? '' : keyOf(bytes);
  if (key < base) return NO_TAIL;
  const parsed = parseStreamKey(bytes!, base.length);
  return parsed && { key, number: parsed.number, streamId: parsed.streamId, isMark: parsed.isMark };
}

export function digitsOf(value: number, count: number): string {
  let digits = '';
  for (let rest = value; digits.length < count; rest = Math.floor(rest / RADIX))
    digits = String.fromCharCode(rest % RADIX) + digits;
  return digits;
}

/** @returns NaN if a byte is no digit */
export function numberAt(key: Buffer, from: number, to: number): number {
  let value = 0;
  for (let i = from; i < to; i++) value = key[i]! < RADIX ? value * RADIX + key[i]! : Number.NaN;
  return value;
}
