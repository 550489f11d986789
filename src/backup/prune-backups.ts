/**
 * Deletes old backups from an object store, and the chunks that no backup needs. It takes no lock, and can run concurrently with
 * a backup or with another pruning, because of the order of the steps:
 *
 *   creating   writes its `running` record, checks that the backup it builds on still exists, uploads, writes its manifest, and
 *              deletes the record
 *   pruning    deletes manifests, lists the chunks, and then reads the `running` records and manifests until it finds no new one
 *
 * So some record names a needed chunk at every moment, since each record is written before its predecessor is deleted. No record is
 * ever rewritten.
 */
import { check, integer } from '../arguments.js';
import { VarveError } from '../errors.js';
import type { ObjectStore } from '../objects/object-store.js';
import { decodeSealed } from './manifest.js';
import {
  CHUNKS,
  chunkKeysOf,
  listBackups,
  listRecords,
  MANIFESTS,
  patiently,
  readObject,
  readStored,
  recordKey,
  RUNNING,
  RUNNING_MS_MAX,
} from './stored-backups.js';

export interface Pruned {
  /** The ids of the deleted backups. */
  readonly deleted: readonly string[];
  readonly freedBytes: number;
}

/** @param keep how many of each cluster's newest backups stay @throws VarveError INVALID_BACKUP if a manifest is unreadable */
export async function pruneBackups(store: ObjectStore, keep: number): Promise<Pruned> {
  check('keep', keep, integer(1, Number.MAX_SAFE_INTEGER));
  const deleted: string[] = [];
  const counts = new Map<string, number>();
  for (const { id, clusterId, problem } of (await listBackups(store)).reverse()) {
    if (problem !== undefined) throw unknownChunks(problem);
    if (clusterId === undefined) continue;
    counts.set(clusterId, (counts.get(clusterId) ?? 0) + 1);
    if (counts.get(clusterId)! > keep) deleted.unshift(id);
  }
  const expired = [...(await listRecords(store, RUNNING))].filter(
    ([, sinceMs]) => sinceMs < Date.now() - RUNNING_MS_MAX,
  );
  const records = [...deleted.map((id) => recordKey(MANIFESTS, id)), ...expired.map(([id]) => recordKey(RUNNING, id))];
  await store.delete(records);

  const unneeded = new Map<string, number>();
  for await (const { key, size } of store.list(CHUNKS)) unneeded.set(key, size);
  await removeNeeded(store, unneeded);
  await patiently(() => store.delete([...unneeded.keys()]));
  return { deleted, freedBytes: [...unneeded.values()].reduce((sum, size) => sum + size, 0) };
}

async function removeNeeded(store: ObjectStore, chunks: Map<string, number>): Promise<void> {
  const seen = new Set<string>();
  const isNew = (key: string): boolean => !seen.has(key) && Boolean(seen.add(key));
  for (let pass = 1, count = -1; pass <= 2 || seen.size > count; pass++) {
    count = seen.size;
    for (const id of (await listRecords(store, RUNNING)).keys()) {
      const record = recordKey(RUNNING, id);
      if (!isNew(record)) continue;
      for (const key of chunks.keys()) if (key.startsWith(`${CHUNKS}${id}/`)) chunks.delete(key);
      const bytes = await readObject(store, record);
      const held = bytes === undefined ? [] : decodeSealed<{ held: string[] }>(bytes.toString())?.held;
      if (held === undefined) throw unknownChunks(`${record} in ${store.location} is corrupted`);
      for (const key of held) chunks.delete(key);
    }
    for (const id of (await listRecords(store, MANIFESTS)).keys()) {
      const backup = isNew(recordKey(MANIFESTS, id)) ? await readStored(store, id) : undefined;
      for (const key of backup === undefined ? [] : chunkKeysOf(backup)) chunks.delete(key);
    }
  }
}

function unknownChunks(problem: string): VarveError {
  const message = `cannot tell which chunks are needed: ${problem}. If that backup is lost, delete the object and prune again`;
  return new VarveError('INVALID_BACKUP', message);
}
