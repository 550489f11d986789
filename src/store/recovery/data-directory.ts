/**
 * The files of a data directory that record its owner and a clean shutdown.
 *
 *   meta.json   {"formatVersion":1,"clusterId":"…","nodeId":1,"directoryId":"32 hex digits","crc32c":123}; written once.
 *               Directories of earlier releases have no checksum
 *   clean       {"checkpoint":17}: the store was closed, and checkpoint 17 is complete
 *
 * `clean` is removed, durably, before anything is accepted: its absence means that the stop was not clean. Until then it also
 * covers the checkpoints of interrupted openings.
 *
 * What can go wrong: DIRECTORY_MISSING (never formatted), DIRECTORY_MISMATCH (another cluster, node or format).
 */
import type { Disk } from '../../disk/disk.js';
import { jsonChecksum } from '../../disk/json-checksum.js';
import { VarveError } from '../../errors/errors.js';
import { CLEAN_FILE, isStoreEntry } from './own-files.js';
import { checkInteger } from '../../errors/arguments.js';

export const META_FILE = 'meta.json';
export const JOURNAL_DIRECTORY = 'journal';

const FORMAT_VERSION = 1;
/** The form of a cluster id. It is the same for embedded stores and nodes, so that each can open the other's directory. */
export const CLUSTER_ID_PATTERN = /^[a-zA-Z0-9._-]{1,64}$/;

export interface DirectoryMeta {
  readonly formatVersion: number;
  readonly clusterId: string;
  readonly nodeId: number;
  /** The directory's id: 32 hex digits, generated when it was formatted. */
  readonly directoryId: string;
}

export interface ExpectedOwner {
  readonly clusterId?: string;
  readonly nodeId?: number;
}

/** @throws VarveError INVALID_ARGUMENT */
export function checkOwner({ clusterId, nodeId }: ExpectedOwner): void {
  if (clusterId !== undefined && (typeof clusterId !== 'string' || !CLUSTER_ID_PATTERN.test(clusterId))) {
    throw new VarveError(
      'INVALID_ARGUMENT',
      `invalid clusterId ${JSON.stringify(clusterId)}: use 1 to 64 characters of a-z, A-Z, 0-9, ".", "_" and "-"`,
    );
  }
  if (nodeId !== undefined) checkInteger('nodeId', nodeId, 1, 0x7fff_ffff);
}

/** @returns undefined when the directory was never formatted */
export async function readMeta(disk: Pick<Disk, 'readFile'>, path: string): Promise<DirectoryMeta | undefined> {
  const bytes = await disk.readFile(META_FILE);
  if (bytes === undefined) return undefined;
  const meta = parseMeta(bytes);
  if (meta === undefined) {
    throw new VarveError(
      'DIRECTORY_MISMATCH',
      `${path}/${META_FILE} is corrupted, or is not a valid Varve metadata file; restore it from a backup, or use another directory`,
    );
  }
  if (meta.formatVersion !== FORMAT_VERSION) {
    throw new VarveError(
      'DIRECTORY_MISMATCH',
      `${path} has format version ${meta.formatVersion}, this build reads ${FORMAT_VERSION}: open it with the build that wrote it`,
    );
  }
  return meta;
}

/** @throws VarveError DIRECTORY_MISMATCH */
export function checkMeta(meta: DirectoryMeta, expected: ExpectedOwner, path: string): void {
  if (expected.clusterId !== undefined && expected.clusterId !== meta.clusterId) {
    throw new VarveError(
      'DIRECTORY_MISMATCH',
      `${path} belongs to cluster '${meta.clusterId}', not '${expected.clusterId}' (${META_FILE}): point to the right directory, or correct the cluster id`,
    );
  }
  if (expected.nodeId !== undefined && expected.nodeId !== meta.nodeId) {
    throw new VarveError(
      'DIRECTORY_MISMATCH',
      `${path} belongs to node ${meta.nodeId}, not ${expected.nodeId} (${META_FILE}): point to the right directory, or correct the node id`,
    );
  }
}

/** Entries that file systems, storage appliances and desktops put on a new volume. */
const VOLUME_ENTRY = /^(?:[.#@$].*|lost\+found|a?quota\.(?:user|group)|System Volume Information)$/s;

/** Refuses a directory with foreign files, to guard against a mistyped path. @throws VarveError DIRECTORY_MISMATCH */
export function checkEmpty(names: readonly string[], path: string): void {
  // Opening the disk creates LOCK, and an interrupted format may have left the journal directory or a meta file.
  const isOurs = (name: string): boolean => name === 'LOCK' || name === JOURNAL_DIRECTORY || name.startsWith(META_FILE);
  const other = names.find((name) => !isOurs(name) && !VOLUME_ENTRY.test(name));
  if (other !== undefined) throw notEmpty(path, other);
}

/** Refuses to format a directory that holds data but has lost its meta.json. @throws VarveError DIRECTORY_MISMATCH */
export function checkNoData(names: readonly string[], path: string): void {
  const found = names.find(isStoreEntry);
  if (found !== undefined) throw notEmpty(path, found);
}

function notEmpty(path: string, name: string): VarveError {
  return new VarveError(
    'DIRECTORY_MISMATCH',
    `${path} has no ${META_FILE} but is not empty (${name}): refusing to format it; use an empty directory`,
  );
}

export function neverFormatted(path: string): VarveError {
  return new VarveError(
    'DIRECTORY_MISSING',
    `${path} was never formatted: open it with { create: true }, or correct the path`,
  );
}

/** Formats a directory that holds no data. */
export async function writeMeta(
  disk: Disk,
  path: string,
  owner: Required<ExpectedOwner> & { directoryId: string },
): Promise<DirectoryMeta> {
  checkOwner(owner);
  checkNoData(
    (await disk.readDirectory('')).map(({ name }) => name),
    path,
  );
  await disk.makeDirectory(JOURNAL_DIRECTORY);
  const { clusterId, nodeId, directoryId } = owner;
  const meta: DirectoryMeta = { formatVersion: FORMAT_VERSION, clusterId, nodeId, directoryId };
  await disk.replaceFile(META_FILE, Buffer.from(`${JSON.stringify({ ...meta, crc32c: jsonChecksum(meta) })}\n`));
  return meta;
}

/** Sequence number of the checkpoint that a clean shutdown left; undefined when the stop was not clean. */
export async function readCleanMark(disk: Disk): Promise<number | undefined> {
  const bytes = await disk.readFile(CLEAN_FILE);
  if (bytes === undefined) return undefined;
  const parsed = parseJson(bytes);
  // For an unreadable clean-shutdown marker, return a number that matches no checkpoint.
  return typeof parsed?.checkpoint === 'number' ? parsed.checkpoint : Number.POSITIVE_INFINITY;
}

export async function writeCleanMark(disk: Disk, checkpoint: number): Promise<void> {
  await disk.replaceFile(CLEAN_FILE, Buffer.from(`${JSON.stringify({ checkpoint })}\n`));
}

function parseMeta(bytes: Buffer): DirectoryMeta | undefined {
  const parsed = parseJson(bytes);
  if (parsed === undefined) return undefined;
  const { crc32c, ...fields } = parsed;
  if (crc32c !== undefined && crc32c !== jsonChecksum(fields)) return undefined;
  const { formatVersion, clusterId, nodeId, directoryId } = fields;
  if (typeof formatVersion !== 'number' || typeof clusterId !== 'string' || typeof nodeId !== 'number')
    return undefined;
  if (typeof directoryId !== 'string' || !/^[0-9a-f]{32}$/.test(directoryId)) return undefined;
  return { formatVersion, clusterId, nodeId, directoryId };
}

function parseJson(bytes: Buffer): { readonly [key: string]: unknown } | undefined {
  try {
    const value: unknown = JSON.parse(bytes.toString('utf8'));
    return typeof value === 'object' && value !== null ? (value as { [key: string]: unknown }) : undefined;
  } catch {
    return undefined;
  }
}
