/**
 * Compares a remote log with what the object store holds now. Deletions rely on the result, so nothing here comes from the cache.
 */
import { crc32c } from '../disk/addon.js';
import { inParallel } from '../concurrency/in-parallel.js';
import { decodePage, FANOUT, keyOf, type PartitionId, type RemoteObject } from './remote-log.js';
import type { TimedStore } from './timed-store.js';

/** What proves that an object is stored: it ends with an index that has this position, length and CRC. */
export type Fingerprint = readonly [key: string, indexAt: number, indexBytes: number, indexCrc: number];

export function fingerprintOf(id: PartitionId, object: RemoteObject): Fingerprint {
  return [keyOf(id, object), object.indexAt, object.indexBytes, object.indexCrc];
}

/** Reads an object's index; undefined if the object is missing, or has another size or another index. */
export async function readIndex(store: TimedStore, [key, at, length, crc]: Fingerprint): Promise<Buffer | undefined> {
  // One more byte is requested, which only an object that is too long has.
  const bytes = await store.find(key, at, length + 1);
  return bytes?.length === length && crc32c(bytes, 0, length) === crc ? bytes : undefined;
}

export interface Inventory {
  /** The segments and index pages in log order. A page comes before the objects that it lists. */
  readonly objects: readonly RemoteObject[];
  /** The pages that are missing or corrupted. The objects that they list are unknown. */
  readonly unreadable: ReadonlySet<RemoteObject>;
}

/** Finds the recorded objects that have any of the raw offsets [from, to). */
export async function inventoryOf(
  store: TimedStore,
  id: PartitionId,
  roots: readonly RemoteObject[],
  from: number,
  to: number = Number.POSITIVE_INFINITY,
): Promise<Inventory> {
  const objects: RemoteObject[] = [];
  const unreadable = new Set<RemoteObject>();
  for (let next = [...roots]; next.length > 0; ) {
    const wanted = next.filter(({ base, end }) => end > from && base < to);
    next = [];
    await inParallel(wanted, FANOUT, async (object) => {
      objects.push(object);
      if (object.level === 0) return;
      const page = await readIndex(store, fingerprintOf(id, object));
      if (page === undefined) unreadable.add(object);
      else next.push(...decodePage(page));
    });
  }
  return { objects: objects.sort((a, b) => a.base - b.base || b.level - a.level), unreadable };
}

/** The objects of a remote log that is cut back to `offset`. A page that reaches beyond it is replaced by the objects that it lists. */
export function rootsBefore({ objects }: Inventory, offset: number): RemoteObject[] {
  const roots: RemoteObject[] = [];
  for (const object of objects) if (object.end <= offset && object.end > (roots.at(-1)?.end ?? 0)) roots.push(object);
  return roots;
}
