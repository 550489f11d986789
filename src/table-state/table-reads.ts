/** Reads a page of keys, from the present index or a pinned one. Reads return locations, which the leader turns into bytes. */
import type { KeyView, Row } from './key-index.js';
import { keyOf } from './key-map.js';
import {
  type Item,
  isLarge,
  itemOf,
  type Location,
  lengthOf,
  PAGE_KEYS,
  type Read,
  type Result,
} from './table-calls.js';

/** A call, a request and a round of expiry each stop after this much work. */
export const WORK = 1024 * 1024;
/** The work of a key that is written, or looked at and not returned. */
export const TOUCH_WORK = 16;

/** Weighs an item, so that `WORK` is 4,096 keys, 256 KiB of keys, 1 MiB of values or one large value. */
export function workOf(keyLength: number, value: Location | null = null): number {
  const valueWork = value === null ? 0 : isLarge(value) ? WORK : lengthOf(value);
  return Math.max(WORK / PAGE_KEYS, 4 * keyLength, valueWork);
}

export function readPage(view: KeyView, revision: number, read: Read): { result: Result<Location>; work: number } {
  const [kind, subject, withValues] = read;
  const items: Item<Location>[] = [];
  let work = 0;
  const add = (key: Buffer | null, row: Row | undefined): boolean => {
    if (work >= WORK) return false;
    const value = withValues && row !== undefined ? row.value : null;
    items.push(itemOf(key, value, row?.revision ?? 0, row?.expiresAt ?? 0, row?.point));
    work += workOf(key?.length ?? 0, value);
    return true;
  };
  // The caller of a `get` knows the keys, so they are not returned.
  const isComplete =
    kind === 'scan' ? view.every(subject, add) : subject.every((key) => add(null, view.get(keyOf(key))));
  return { result: [revision, !isComplete, items], work };
}
