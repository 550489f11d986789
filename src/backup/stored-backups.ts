/**
 * The backups in an object store:
 *
 *   backups/chunks/<id>/<SHA-256>   whole batches of one log, uploaded by backup <id>; later backups refer to them too
 *   backups/manifests/<id>.json     a finished backup: its manifest, and the chunks of each log
 *   backups/running/<id>.json       a backup that is being created, or was killed: the earlier chunks that it may refer to
 *
 * Ids sort by time. Nothing refers to the objects of tiered topics.
 */
import { systemEnvironment } from '../system/environment.js';
import { VarveError } from '../errors/errors.js';
import { bodyOf, type ObjectStore, OUTAGE_RETRY, type StoredObject } from '../objects/object-store.js';
import { S3Error } from '../objects/s3-errors.js';
import { retry } from '../concurrency/retry.js';
import { type BackupManifest, decodeManifest, describeGaps, encodeSealed } from './manifest.js';

export const CHUNKS = 'backups/chunks/';
export const MANIFESTS = 'backups/manifests/';
export const RUNNING = 'backups/running/';
/** An unfinished backup is protected from pruning for this long. */
export const RUNNING_MS_MAX: number = 7 * 24 * 3600 * 1000;

export interface Chunk {
  /** The id of the backup that uploaded the chunk. */
  readonly backup: string;
  readonly sha256: string;
  /** The offset range that the chunk covers. The first chunk of a log may begin below the log start. */
  readonly start: number;
  readonly end: number;
  readonly bytes: number;
}

export interface StoredBackup extends BackupManifest {
  readonly id: string;
  /** Each log's chunks, keyed by `fileOf(log)`. */
  readonly chunks: Readonly<Record<string, readonly Chunk[]>>;
}

/** A backup in a listing. */
export interface BackupEntry {
  readonly id: string;
  /** The backup's state. An `unfinished` backup is still running, or was interrupted. An `incomplete` one lacks partitions. */
  readonly state: 'complete' | 'incomplete' | 'unfinished' | 'unreadable';
  /** The id of the backed-up cluster. Set only for a complete or incomplete backup. */
  readonly clusterId?: string;
  /** @see BackupManifest.clusterIdentity */
  readonly clusterIdentity?: string;
  readonly bytes?: number;
  readonly uploadedBytes?: number;
  /** @see BackupManifest.topics */
  readonly topics?: readonly string[];
  /** Why the backup is unreadable or incomplete. */
  readonly problem?: string;
}

export const keyOf = ({ backup, sha256 }: Chunk): string => `${CHUNKS}${backup}/${sha256}`;
export const recordKey = (folder: string, id: string): string => `${folder}${id}.json`;

export function chunkKeysOf({ chunks }: StoredBackup): string[] {
  return Object.values(chunks).flat().map(keyOf);
}

/** The chunks in the store, by key. Archived ones are among them, or pruning would never delete those. */
export async function listChunks(store: ObjectStore): Promise<Map<string, StoredObject>> {
  const chunks = new Map<string, StoredObject>();
  for await (const object of store.list(CHUNKS)) if (object.key.startsWith(CHUNKS)) chunks.set(object.key, object);
  return chunks;
}

/** Whether the store has a chunk with its size, and can read it. */
export function isUsable(chunk: Chunk, listed: ReadonlyMap<string, StoredObject>): boolean {
  const object = listed.get(keyOf(chunk));
  return object?.size === chunk.bytes && object.isArchived !== true;
}

/** A chunk of a backup that is not usable; undefined if the backup is whole. */
export function missingChunk(chunks: StoredBackup['chunks'], listed: Map<string, StoredObject>): Chunk | undefined {
  return Object.values(chunks)
    .flat()
    .find((chunk) => !isUsable(chunk, listed));
}

/** Retries a call while a folder, or the store of a node that is asked, is unavailable. A request to S3 has had its repeats. */
export function patiently<T>(call: () => Promise<T>, signal?: AbortSignal): Promise<T> {
  const when = (error: VarveError): boolean => error.code === 'OBJECT_STORE_UNAVAILABLE' && !(error instanceof S3Error);
  return retry(systemEnvironment, { ...OUTAGE_RETRY, when, ...(signal && { signal }) }, call);
}

/** The ids in MANIFESTS or RUNNING, newest first, with the times at which they were written. */
export async function listRecords(store: ObjectStore, folder: string): Promise<Map<string, number>> {
  const records: [string, number][] = [];
  for await (const { key, modifiedMs } of store.list(folder)) {
    const id = /^([\w-]+)\.json$/.exec(key.slice(folder.length))?.[1];
    if (id !== undefined) records.push([id, modifiedMs]);
  }
  return new Map(records.sort(([a], [b]) => (a < b ? 1 : -1)));
}

export function writeRecord(store: ObjectStore, key: string, record: object): Promise<void> {
  return store.put(key, bodyOf(Buffer.from(encodeSealed(record))));
}

/** Reads an object from the store; undefined if it does not exist. @throws VarveError INVALID_BACKUP if it is archived */
export function readObject(store: ObjectStore, key: string): Promise<Buffer | undefined> {
  return patiently(() => store.get(key)).catch((error: unknown) => {
    if (error instanceof VarveError && error.code === 'OBJECT_NOT_FOUND') return undefined;
    if (!(error instanceof S3Error && error.isArchived)) throw error;
    const advice = "Restore the backup's objects from the archive, or use another backup";
    throw new VarveError('INVALID_BACKUP', `${key} in ${store.location} is archived. ${advice}`);
  });
}

/** Reads a backup's manifest; undefined if there is no such backup. @throws VarveError INVALID_BACKUP, UNSUPPORTED_VERSION */
export async function readStored(store: ObjectStore, id: string): Promise<StoredBackup | undefined> {
  const key = recordKey(MANIFESTS, id);
  const bytes = await readObject(store, key);
  return bytes && (decodeManifest(bytes.toString(), `${key} in ${store.location}`) as StoredBackup);
}

export function isUnreadable(error: unknown): error is VarveError {
  return error instanceof VarveError && ['INVALID_BACKUP', 'UNSUPPORTED_VERSION'].includes(error.code);
}

/** Lists the backups in the store, oldest first. */
export async function listBackups(store: ObjectStore): Promise<BackupEntry[]> {
  const entries = new Map<string, BackupEntry>();
  for (const id of (await listRecords(store, RUNNING)).keys()) entries.set(id, { id, state: 'unfinished' });
  for (const id of (await listRecords(store, MANIFESTS)).keys()) {
    try {
      const backup = await readStored(store, id);
      if (backup === undefined) continue;
      const { clusterId, clusterIdentity, logs, topics, uploadedBytes = 0 } = backup;
      const problem = describeGaps(backup);
      const bytes = logs.reduce((sum, log) => sum + log.bytes, 0);
      entries.set(id, {
        id,
        state: problem === undefined ? 'complete' : 'incomplete',
        clusterId,
        ...(clusterIdentity && { clusterIdentity }),
        bytes,
        uploadedBytes,
        ...(topics && { topics }),
        ...(problem && { problem }),
      });
    } catch (error) {
      if (!isUnreadable(error)) throw error;
      entries.set(id, { id, state: 'unreadable', problem: error.message });
    }
  }
  return [...entries.values()].sort((a, b) => (a.id < b.id ? -1 : 1));
}

/**
 * @param id the backup's id. Default, if all backups are of one cluster: the newest complete one, preferably of all topics
 * @throws VarveError INVALID_BACKUP
 */
export async function findBackup(store: ObjectStore, id: string | undefined): Promise<StoredBackup> {
  const choose = 'see "varve backup list", and choose one with --backup';
  if (id === undefined) {
    const all = await listBackups(store);
    const finished = all.filter(({ state }) => state !== 'unfinished' && state !== 'incomplete');
    const advice = all.some(({ state }) => state === 'incomplete') ? `. For an incomplete one, ${choose}` : '';
    if (finished.length === 0)
      throw new VarveError('INVALID_BACKUP', `${store.location} has no complete backup${advice}`);
    if (new Set(finished.flatMap(({ clusterId }) => clusterId ?? [])).size > 1)
      throw new VarveError('INVALID_BACKUP', `${store.location} has backups of several clusters: ${choose}`);
    id = (finished.findLast(({ topics }) => topics === undefined) ?? finished.at(-1)!).id;
  }
  const backup = (await listRecords(store, MANIFESTS)).has(id) ? await readStored(store, id) : undefined;
  if (backup !== undefined) return backup;
  throw new VarveError('INVALID_BACKUP', `${store.location} has no complete backup ${JSON.stringify(id)}: ${choose}`);
}
