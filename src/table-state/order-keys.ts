/**
 * The format of the keys that give all records of a set of streams one order. Each record has a *position* in it, counted from 1. A *link*
 * is a key for the records that one append gave one stream, and its value is that stream's name. This is a stored format.
 *
 *   00 7f set 00 | n | last position: n digits | order id: 5 digits | stream id: 5 | count: 3 | n | last number: n digits
 *   └── base ──┘                                                    └─────────────── absent in a mark ──────────────────┘
 *
 * Digits are those of stream-keys.ts. A set is ordered if it has such a key, and the last one determines the next position. If a purge
 * deletes the last link, a mark keeps its position. These keys sort after those of all streams, so a dump has a record before its link.
 */
import type { KeyView } from './key-index.js';
import { bytesOf, keyOf } from './key-map.js';
import {
  baseOf,
  boundOf,
  digitsOf,
  endOf,
  ID_DIGITS,
  MAX_DIGITS,
  numberAt,
  parseStreamKey,
  ROOT,
} from './stream-keys.js';
import type { OrderPoint, Range } from './table-calls.js';

const ORDER_ROOT = '\0\x7f';
/** Enough for `MAX_OPERATIONS`. */
const COUNT_DIGITS = 3;

/** The keys of the orders of all sets. */
export const ALL_LINKS: Range = [bytesOf(ORDER_ROOT), bytesOf('\0\x80'), false, Number.MAX_SAFE_INTEGER];

/** Its position is that of the last of its records. */
export interface Link extends OrderPoint {
  /** This and the following fields are 0 in a mark. */
  readonly streamId: number;
  readonly count: number;
  /** The number of the last of its records in their stream. */
  readonly last: number;
}

/** @param prefix of the set, as a key */
export const orderBaseOf = (prefix: string): string => ORDER_ROOT + prefix.slice(ROOT.length);

export function markOf({ position, orderId }: Link): Link {
  return { position, orderId, streamId: 0, count: 0, last: 0 };
}

export function linkKeyOf(base: string, { position, orderId, streamId, count, last }: Link): string {
  const mark = boundOf(base, position) + digitsOf(orderId, ID_DIGITS);
  return count === 0 ? mark : boundOf(mark + digitsOf(streamId, ID_DIGITS) + digitsOf(count, COUNT_DIGITS), last);
}

/** @returns undefined for a key that neither an append nor a purge writes */
export function parseLink(key: Buffer, baseLength: number): Link | undefined {
  const streamIdAt = baseLength + 1 + (key[baseLength] ?? 0) + ID_DIGITS;
  const head = key.length < streamIdAt ? undefined : parseStreamKey(key.subarray(0, streamIdAt), baseLength);
  if (head === undefined) return undefined;
  const { number: position, streamId: orderId } = head;
  if (key.length === streamIdAt) return { position, orderId, streamId: 0, count: 0, last: 0 };
  const countAt = streamIdAt + ID_DIGITS;
  const lastAt = countAt + COUNT_DIGITS + 1;
  if (key.length !== lastAt + key[lastAt - 1]! || key.length > lastAt + MAX_DIGITS || key[lastAt] === 0)
    return undefined;
  const streamId = numberAt(key, streamIdAt, countAt);
  const count = numberAt(key, countAt, lastAt - 1);
  const last = numberAt(key, lastAt, key.length);
  const isValid = streamId > 0 && count > 0 && count <= Math.min(last, position) && Number.isSafeInteger(last);
  return isValid ? { position, orderId, streamId, count, last } : undefined;
}

/** Recognizes a link or a mark among all keys of a table. */
export function findLink(key: Buffer): (Link & { readonly base: string }) | undefined {
  const baseLength = key[0] === 0 && key[1] === 0x7f ? key.indexOf(0, ORDER_ROOT.length + 1) + 1 : 0;
  const link = baseLength === 0 ? undefined : parseLink(key, baseLength);
  return link && { ...link, base: key.toString('latin1', 0, baseLength) };
}

/** @returns undefined if the set has no order; 'malformed' if a plain put has written another key after its links */
export function lastLinkOf(view: KeyView, base: string): Link | 'malformed' | undefined {
  const key = view.keyBefore(endOf(base));
  if (key === undefined || keyOf(key) < base) return undefined;
  return parseLink(key, base.length) ?? 'malformed';
}

/** Whether one of a link's records is left. @param stream the link's value */
export function hasRecords(view: KeyView, link: Link & { readonly base: string }, stream: Buffer): boolean {
  const base = baseOf(ROOT + link.base.slice(ORDER_ROOT.length), stream);
  const key = view.keyBefore(boundOf(base, link.last + 1));
  if (key === undefined || keyOf(key) < base) return false;
  const record = parseStreamKey(key, base.length);
  // A malformed key hides what lies before it, so the link stays.
  if (record === undefined) return true;
  return record.streamId === link.streamId && record.number > link.last - link.count && !record.isMark;
}
