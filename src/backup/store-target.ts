/**
 * Writes a backup to an object store. It builds on the cluster's newest backups there, and on what unfinished ones have uploaded;
 * prune-backups.ts says why that is safe.
 */
import { randomBytes } from 'node:crypto';
import { VarveError } from '../errors/errors.js';
import { bodyOf, type ObjectStore, type StoredObject, unavailable } from '../objects/object-store.js';
import type { BackupTarget } from './backup-target.js';
import { ChunkSink } from './chunk-sink.js';
import { fileOf, isWhole, versioned } from './manifest.js';
import {
  type Chunk,
  CHUNKS,
  isUnreadable,
  isUsable,
  keyOf,
  listChunks,
  listRecords,
  MANIFESTS,
  missingChunk,
  patiently,
  readStored,
  recordKey,
  RUNNING,
  RUNNING_MS_MAX,
  type StoredBackup,
  writeRecord,
} from './stored-backups.js';

/** The allowance for a difference between the store's clock and that of the machine that prunes. */
const CLOCK_MARGIN_MS = 24 * 3600 * 1000;

/** @param compacted the ids of the compacted topics */
export async function storeTarget(
  store: ObjectStore,
  clusterId: string,
  compacted: ReadonlySet<string>,
  signal: AbortSignal | undefined,
): Promise<BackupTarget> {
  const startedMs = Date.now();
  const { id, earlier, unfinished, listed } = await beginBackup(store, clusterId);

  let uploadedBytes = 0;
  const shared = {
    id,
    exists: (chunk: Chunk): boolean => isUsable(chunk, listed),
    leftOver: (chunk: Chunk): Chunk | undefined =>
      unfinished.map((backup) => ({ ...chunk, backup })).find(shared.exists),
    async upload(chunk: Chunk, bytes: Buffer): Promise<void> {
      await patiently(() => store.put(keyOf(chunk), bodyOf(bytes), signal && { signal }), signal);
      listed.set(keyOf(chunk), { key: keyOf(chunk), size: bytes.length, modifiedMs: Date.now() });
      uploadedBytes += bytes.length;
    },
  };
  const sinks = new Map<string, ChunkSink>();
  return {
    sinkOf(log) {
      const sink = new ChunkSink(shared, earlier[fileOf(log)] ?? [], compacted.has(log.topicId));
      sinks.set(fileOf(log), sink);
      return sink;
    },
    async finish(given) {
      const manifest = { ...given, id, uploadedBytes };
      const chunks = Object.fromEntries(manifest.logs.map((log) => [fileOf(log), sinks.get(fileOf(log))!.chunks]));
      if (Date.now() - startedMs > RUNNING_MS_MAX - CLOCK_MARGIN_MS)
        throw new VarveError('TIMEOUT', 'the backup took more than 6 days, so pruning may have deleted its chunks');
      const dropped = (key: string): VarveError =>
        unavailable(
          store.location,
          'finish the backup',
          `${key} was written, but is missing, archived or of another size`,
        );
      const missing = missingChunk(chunks, await patiently(() => listChunks(store)));
      if (missing !== undefined) throw dropped(keyOf(missing));
      // If this write fails, the manifest may still reach the store, so the `running` record is kept to protect its chunks.
      await patiently(() => writeRecord(store, recordKey(MANIFESTS, id), versioned({ ...manifest, chunks })));
      if ((await readStored(store, id)) === undefined && !(await hasLater(store, id)))
        throw dropped(recordKey(MANIFESTS, id));
      await release(store, id);
      return manifest;
    },
    async abandon() {
      // After a failure the record stays, so that the next attempt can reuse the chunks.
      if (signal?.aborted || uploadedBytes === 0) await release(store, id);
    },
  };
}

interface Beginning {
  readonly id: string;
  /** Each log's chunks in the newest backup that has any. */
  readonly earlier: StoredBackup['chunks'];
  /** The ids of the unfinished backups whose chunks may be reused. */
  readonly unfinished: readonly string[];
  /** All chunks in the store, by key. */
  readonly listed: Map<string, StoredObject>;
}

/**
 * Writes the `running` record, which keeps pruning from deleting the chunks that this backup may reuse. If a backup that has them was
 * pruned first, the next attempt takes a new id: pruning reads each record only once, so a record must never change.
 */
async function beginBackup(store: ObjectStore, clusterId: string): Promise<Beginning> {
  for (;;) {
    const id = `${new Date(Date.now()).toISOString().replaceAll(/[-:.]/g, '')}-${randomBytes(2).toString('hex')}`;
    const bases = await basesOf(store, clusterId);
    const logs = bases.toReversed().flatMap(({ chunks }) => Object.entries(chunks));
    const earlier = Object.fromEntries(logs.filter(([, chunks]) => chunks.length > 0));
    const running = [...(await listRecords(store, RUNNING)).keys()];
    const listed = await listChunks(store);
    const leftOvers = [...listed.keys()].filter((key) => running.some((other) => key.startsWith(`${CHUNKS}${other}/`)));
    const held = [...Object.values(earlier).flat().map(keyOf), ...leftOvers];
    await writeRecord(store, recordKey(RUNNING, id), { held });
    // Only a record that still exists has protected its chunks until now.
    const [stillRunning, finished] = [await listRecords(store, RUNNING), await listRecords(store, MANIFESTS)];
    const unfinished = running.filter((other) => stillRunning.has(other));
    if (bases.every((base) => finished.has(base.id))) return { id, earlier, unfinished, listed };
    await release(store, id);
  }
}

/** Deletes a backup's `running` record. If that fails, the record expires by itself. */
function release(store: ObjectStore, id: string): Promise<void> {
  return store.delete([recordKey(RUNNING, id)]).catch(() => {});
}

/** Whether there is a later backup, for which a concurrent pruning may already have deleted this one. */
async function hasLater(store: ObjectStore, id: string): Promise<boolean> {
  return [...(await listRecords(store, MANIFESTS)).keys()].some((other) => other > id);
}

/** The cluster's backups, newest first, down to the first that has all its partitions. */
async function basesOf(store: ObjectStore, clusterId: string): Promise<StoredBackup[]> {
  const bases: StoredBackup[] = [];
  for (const id of (await listRecords(store, MANIFESTS)).keys()) {
    try {
      const backup = await readStored(store, id);
      if (backup?.clusterId !== clusterId) continue;
      bases.push(backup);
      if (isWhole(backup)) break;
    } catch (error) {
      if (!isUnreadable(error)) throw error;
    }
  }
  return bases;
}
