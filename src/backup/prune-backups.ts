/**
 * Deletes old backups from an object store, and the chunks that no backup needs. It takes no lock, and can run concurrently with
 * a backup or with another pruning, because of the order of the steps:
 *
 *   creating   writes its `running` record, checks that the backup it builds on still exists, uploads, writes its manifest, and
 *              deletes the record
 *   pruning    lists the chunks, deletes manifests, and then reads the `running` records and manifests until it finds no new one
 *
 * So some record names a needed chunk at every moment, since each record is written before its predecessor is deleted. No record is
 * ever rewritten.
 */
import { check, integer } from '../errors/arguments.js';
import { VarveError } from '../errors/errors.js';
import type { ObjectStore } from '../objects/object-store.js';
import { decodeSealed } from './manifest.js';
import {
  CHUNKS,
  chunkKeysOf,
  isUnreadable,
  listChunks,
  listRecords,
  MANIFESTS,
  missingChunk,
  patiently,
  readObject,
  readStored,
  recordKey,
  RUNNING,
  RUNNING_MS_MAX,
  type StoredBackup,
} from './stored-backups.js';
import { succeeds } from './succession.js';

export interface Pruned {
  /** The ids of the deleted backups. */
  readonly deleted: readonly string[];
  readonly freedBytes: number;
  /** The ids of backups that stay although `keep` newer ones have the same cluster id, since those do not replace them. */
  readonly spared: readonly string[];
}

/**
 * @param keep a backup is deleted once this many whole backups succeed it (succession.ts)
 * @param unwanted the ids of backups to delete in any case
 * @throws VarveError INVALID_BACKUP if a manifest is unreadable, or an unwanted backup does not exist
 */
export async function pruneBackups(
  store: ObjectStore,
  keep: number,
  unwanted: readonly string[] = [],
): Promise<Pruned> {
  check('keep', keep, integer(1, Number.MAX_SAFE_INTEGER));
  const manifests = await listRecords(store, MANIFESTS);
  const unknown = unwanted.find((id) => !manifests.has(id));
  if (unknown !== undefined) {
    const message = `${store.location} has no complete backup ${JSON.stringify(unknown)}: see "varve backup list"`;
    throw new VarveError('INVALID_BACKUP', message);
  }
  const chunks = await listChunks(store);
  const unneeded = new Map([...chunks].map(([key, { size }]) => [key, size]));
  const [deleted, spared, whole]: [string[], string[], StoredBackup[]] = [[...new Set(unwanted)], [], []];
  const counts = new Map<string, number>();
  for (const id of [...manifests.keys()].filter((each) => !unwanted.includes(each))) {
    const backup = await readStored(store, id).catch((error: unknown) => {
      throw isUnreadable(error) ? unknownChunks(error.message) : error;
    });
    if (backup === undefined) continue;
    if (whole.length >= keep && whole.filter((later) => succeeds(later, backup)).length >= keep) {
      deleted.push(id);
      continue;
    }
    counts.set(backup.clusterId, (counts.get(backup.clusterId) ?? 0) + 1);
    if (counts.get(backup.clusterId)! > keep) spared.unshift(id);
    if (missingChunk(backup.chunks, chunks) === undefined) whole.push(backup);
    for (const key of chunkKeysOf(backup)) unneeded.delete(key);
  }
  // This machine's clock may be ahead, so a running backup must also be that old by the store's latest write.
  const times = [...manifests.values(), ...[...chunks.values()].map(({ modifiedMs }) => modifiedMs)];
  const now = Math.min(
    Date.now(),
    times.reduce((latest, time) => Math.max(latest, time), 0),
  );
  const expired = [...(await listRecords(store, RUNNING))].filter(([, sinceMs]) => sinceMs < now - RUNNING_MS_MAX);
  const records = [...deleted.map((id) => recordKey(MANIFESTS, id)), ...expired.map(([id]) => recordKey(RUNNING, id))];
  await store.delete(records);

  await removeNeeded(store, unneeded);
  await patiently(() => store.delete([...unneeded.keys()]));
  return { deleted: deleted.sort(), freedBytes: [...unneeded.values()].reduce((sum, size) => sum + size, 0), spared };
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
