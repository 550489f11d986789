/** Reads the files or chunks of a backup and checks them against its manifest. */
import { createHash } from 'node:crypto';
import { type FileHandle, open } from 'node:fs/promises';
import { join } from 'node:path';
import { checkOptionNames } from '../errors/arguments.js';
import { VarveError } from '../errors/errors.js';
import { findCorruption } from '../log/repair/corruption.js';
import { bodyOf, type ObjectBody, type ObjectStore } from '../objects/object-store.js';
import { isStoreUrl, openObjectStore } from '../objects/store-url.js';
import { BATCH_HEADER_BYTES, batchSizeAt, lastOffsetAt } from '../record/record-batch.js';
import { MAX_STORED_BATCH_BYTES } from '../record/limits.js';
import { MAX_BATCH_BYTES } from '../rpc/protocol.js';
import { findBackupToRestore } from './backup-choice.js';
import { onFiles } from './files.js';
import { type BackupLog, type BackupManifest, describeGaps, fileOf, readManifest } from './manifest.js';
import { type Chunk, findBackup, keyOf, readObject } from './stored-backups.js';

const CHUNKS_AHEAD = 3;

type Take = (batches: Buffer) => Promise<void>;

export interface OpenBackup {
  readonly manifest: BackupManifest;
  /**
   * Calls `take` with consecutive runs of whole batches whose CRCs match. A file's checksum is known only at its end.
   * @throws VarveError INVALID_BACKUP
   */
  readBatches(log: BackupLog, take: Take): Promise<void>;
}

/** Documented in backups.ts. */
export async function verifyBackup(directory: string, options?: { readonly backup?: string }): Promise<BackupManifest> {
  // `options` may be a number, since `directories.map(verifyBackup)` passes an index.
  if (typeof options === 'object') checkOptionNames(options, ['backup']);
  const { manifest, readBatches } = await openBackup(directory, options?.backup, findBackup);
  for (const log of manifest.logs) await readBatches(log, async () => {});
  const gaps = describeGaps(manifest);
  if (gaps === undefined) return manifest;
  throw new VarveError('INVALID_BACKUP', `the checksums match, but the backup is incomplete: ${gaps}`);
}

/** @param find chooses among the backups of an object store */
export async function openBackup(
  directory: string,
  id: string | undefined,
  find: typeof findBackup = findBackupToRestore,
): Promise<OpenBackup> {
  if (isStoreUrl(directory)) {
    const store = openObjectStore(directory);
    const { chunks, ...manifest } = await find(store, id);
    return { manifest, readBatches: (log, take) => readChunks(store, chunks[fileOf(log)]!, log, take) };
  }
  if (id !== undefined)
    throw new VarveError('INVALID_ARGUMENT', 'a directory holds one backup: an id goes with an s3:// or file:// URL');
  return { manifest: await readManifest(directory), readBatches: (log, take) => readFile(directory, log, take) };
}

async function readFile(directory: string, log: BackupLog, take: Take): Promise<void> {
  const path = join(directory, fileOf(log));
  const name = `${path} (${log.topic}-${log.partition})`;
  const corrupted = (why: string): VarveError =>
    new VarveError('INVALID_BACKUP', `${name} is corrupted: ${why}. Use another backup`);
  await onFiles(
    name,
    async () => {
      const file = await open(path, 'r');
      try {
        await readChecked(await bodyOfFile(file), log, corrupted, take);
      } finally {
        await file.close();
      }
    },
    'INVALID_BACKUP',
  );
}

export async function bodyOfFile(file: FileHandle): Promise<ObjectBody> {
  const read = async (position: number, length: number): Promise<Buffer> => {
    const buffer = Buffer.allocUnsafe(length);
    return buffer.subarray(0, (await file.read(buffer, 0, length, position)).bytesRead);
  };
  return { size: (await file.stat()).size, read };
}

async function readChunks(store: ObjectStore, chunks: readonly Chunk[], log: BackupLog, take: Take): Promise<void> {
  const ahead: Promise<Buffer | undefined>[] = [];
  for (const [i, chunk] of chunks.entries()) {
    for (const next of chunks.slice(i + ahead.length, i + 1 + CHUNKS_AHEAD)) {
      ahead.push(readObject(store, keyOf(next)));
      // The read-ahead is awaited later, which reports its error.
      ahead.at(-1)!.catch(() => {});
    }
    const name = `${keyOf(chunk)} in ${store.location} (${log.topic}-${log.partition})`;
    const advice = 'Other backups may share it. Delete the object, and the next backup uploads it again';
    const corrupted = (why: string): VarveError =>
      new VarveError('INVALID_BACKUP', `${name} is corrupted: ${why}. ${advice}`);
    const bytes = await ahead.shift();
    if (bytes === undefined)
      throw new VarveError('INVALID_BACKUP', `${name} is missing. Use another backup, or create a new one`);
    await readChecked(bodyOf(bytes), chunk, corrupted, async (batches) => {
      // Skip the batches below the log start, which retention may have moved into a chunk reused from an earlier backup.
      let position = 0;
      while (position < batches.length && lastOffsetAt(batches, position) < log.start)
        position += batchSizeAt(batches, position);
      if (position < batches.length) await take(batches.subarray(position));
    });
  }
}

async function readChecked(
  body: ObjectBody,
  expected: Pick<BackupLog, 'start' | 'bytes' | 'sha256'>,
  corrupted: (why: string) => VarveError,
  take: Take,
): Promise<void> {
  const { size } = body;
  if (size !== expected.bytes) throw corrupted(`it has ${size} bytes instead of ${expected.bytes}`);
  const hash = createHash('sha256');
  for (let position = 0; position < size; ) {
    const batches = await readWholeBatches(body, position);
    if (batches.length === 0) throw corrupted(`the batch at byte ${position} has an invalid length`);
    const corruption = findCorruption([batches], expected.start);
    if (corruption !== undefined) throw corrupted(`the batch at offset ${corruption.offset}: ${corruption.fault}`);
    hash.update(batches);
    position += batches.length;
    await take(batches).catch((error: unknown) => {
      throw error instanceof VarveError && error.code === 'CORRUPT_BATCH' ? corrupted(error.message) : error;
    });
  }
  if (hash.digest('hex') !== expected.sha256) throw corrupted('its SHA-256 does not match the manifest');
}

/** Reads the next batches, unchecked; none if the first has an invalid length. */
export async function readWholeBatches(body: ObjectBody, position: number): Promise<Buffer> {
  const read = async (bytes: number): Promise<Buffer> =>
    (await body.read(position, Math.min(body.size - position, bytes))) as Buffer;
  const piece = await read(MAX_BATCH_BYTES);
  // A batch larger than the read size is read on its own.
  const first = piece.length === MAX_BATCH_BYTES ? batchSizeAt(piece, 0) : 0;
  return wholeBatches(first > piece.length && first <= MAX_STORED_BATCH_BYTES ? await read(first) : piece);
}

function wholeBatches(bytes: Buffer): Buffer {
  let length = 0;
  while (length + BATCH_HEADER_BYTES <= bytes.length) {
    const size = batchSizeAt(bytes, length);
    if (size < BATCH_HEADER_BYTES || length + size > bytes.length) break;
    length += size;
  }
  return bytes.subarray(0, length);
}
