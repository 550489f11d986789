/** Turns the calls that change streams into writes of ordinary keys. It reads the index, and changes nothing. */
import type { KeyView } from './key-index.js';
import { bytesOf, keyOf } from './key-map.js';
import { lastLinkOf, linkKeyOf, orderBaseOf } from './order-keys.js';
import type { Write } from './staged-batches.js';
import { baseOf, boundOf, NO_TAIL, streamKeyOf, type Tail, tailOf } from './stream-keys.js';
import {
  type AppendCall,
  type Item,
  itemOf,
  type Place,
  type Range,
  type TrimCall,
  type OrderPoint,
} from './table-calls.js';
import { follows, replayLevel } from './table-rules.js';

/** The last key of the stream, or of its set's order, is malformed, so its next number is unknown. */
export type Malformed = 'malformed stream';

export interface AppendPlan {
  readonly writes: Write[];
  /** The items of the call's result. */
  readonly ends: Item<never>[];
  /** The bytes of the keys of the records and links, which the command does not hold. */
  readonly keyBytes: number;
}

/**
 * Plans the writes of an append, giving each record its stream's next number, and in an ordered set the next position.
 * @param version of the table, at the append's entry
 * @returns 'conflict' if a stream is not as expected
 */
export function planAppend(
  view: KeyView,
  [, , , set, newId, appends, isOrdered]: AppendCall,
  placeOf: (value: Buffer) => Place,
  version: number,
): AppendPlan | 'conflict' | Malformed {
  const hasOrders = follows(replayLevel(version), 'appends-linked');
  const hasPoints = follows(replayLevel(version), 'records-positioned');
  const prefix = keyOf(set);
  const orderBase = orderBaseOf(prefix);
  const lastLink = hasOrders ? lastLinkOf(view, orderBase) : undefined;
  if (lastLink === 'malformed') return 'malformed stream';
  let order: OrderPoint | undefined = lastLink ?? (isOrdered && { position: 0, orderId: newId });
  const tails = new Map<string, Tail>();
  const writes: Write[] = [];
  const ends: Item<never>[] = [];
  let keyBytes = 0;
  for (const [stream, values, expectedLast, expectedId] of appends) {
    const base = baseOf(prefix, stream);
    const old = tails.get(base) ?? tailOf(view, base);
    if (old === undefined) return 'malformed stream';
    if ((expectedLast ?? old.number) !== old.number || (expectedId ?? old.streamId) !== old.streamId) return 'conflict';
    let tail = old;
    let point: OrderPoint | undefined;
    for (const value of values) {
      const next = { key: '', number: tail.number + 1, streamId: old.streamId || newId, isMark: false };
      next.key = streamKeyOf(base, next);
      order &&= { position: order.position + 1, orderId: order.orderId };
      if (hasPoints) point = order;
      writes.push({ key: next.key, value: placeOf(value), ttlMs: 0, point });
      keyBytes += next.key.length;
      tail = next;
    }
    // The old mark is deleted only after the new records are written, since `follow` takes the deletion of a stream's last key for the
    // deletion of the stream.
    if (old.isMark && tail !== old) writes.push({ key: old.key, value: null, ttlMs: 0 });
    if (order !== undefined && values.length > 0) {
      const key = linkKeyOf(orderBase, { ...order, streamId: tail.streamId, count: values.length, last: tail.number });
      writes.push({ key, value: placeOf(stream), ttlMs: 0 });
      keyBytes += key.length;
    }
    tails.set(base, tail);
    ends.push(itemOf<never>(null, null, tail.number, tail.streamId, point));
  }
  return { writes, ends, keyBytes };
}

/** @returns the keys to delete, and the key of the mark that must be written first if the last record is among them */
export function planTrim(
  view: KeyView,
  [, set, stream, before]: TrimCall,
): { range: Range; mark?: string } | Malformed {
  const base = baseOf(keyOf(set), stream);
  const tail = tailOf(view, base);
  if (tail === undefined) return 'malformed stream';
  const upTo = (end: string): Range => [bytesOf(base), bytesOf(end), false, Number.MAX_SAFE_INTEGER];
  if (tail === NO_TAIL || before <= tail.number) return { range: upTo(boundOf(base, before)) };
  if (tail.isMark) return { range: upTo(tail.key) };
  const mark = streamKeyOf(base, { ...tail, isMark: true });
  return { range: upTo(mark), mark };
}
