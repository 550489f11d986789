/**
 * Decides which of a partition's objects its leader may delete: those below the start, and orphans, which were uploaded but never
 * recorded in the remote log. `spec/tier.pml` models the rule.
 *
 * Only the leader that uploaded an object ever records it, and only within its term. So a leader that has committed in its term, and
 * has no upload or proposal of its own under way, knows which objects of that term and earlier ones will ever be recorded. So its
 * deletion does no harm even if it arrives after the leader was deposed.
 */
import { whenCached } from './object-cache.js';
import { type ObjectName, parseKey } from './remote-log.js';
import type { RemoteReader } from './remote-reader.js';

/** @param reader a reader of the committed remote log, as the leader of `term` knows it */
export async function garbageAmong(keys: readonly string[], reader: RemoteReader, term: number): Promise<string[]> {
  const { since, start, objects: roots } = reader.remote;
  const garbage: string[] = [];
  const live: (ObjectName & { readonly key: string })[] = [];
  for (const key of keys) {
    const name = parseKey(key);
    // Keep objects from terms before `since`: they may be the only copy of records that an unclean recovery has lost.
    if (name === undefined || name.term > term || name.term < since) continue;
    if (name.end <= start) garbage.push(key);
    else live.push({ ...name, key });
  }
  live.sort((a, b) => a.level - b.level || a.base - b.base);
  let reached = 0;
  for (const [i, { level, base, end, nonce, key }] of live.entries()) {
    if (live[i - 1]?.level !== level) reached = 0;
    const next = live[i + 1];
    const overlaps = base < reached || (next?.level === level && next.base < end);
    reached = Math.max(reached, end);
    // The objects that an index page lists cover its range without gaps. So an object in that range that overlaps no other must be listed,
    // and the page need not be read.
    if (!overlaps && roots.some((root) => root.level > level && root.base <= base && root.end >= end)) continue;
    const recorded = await whenCached(() => reader.find((object) => object.end >= end, level));
    if (recorded?.nonce !== nonce) garbage.push(key);
  }
  return garbage;
}
