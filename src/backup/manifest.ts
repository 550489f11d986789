/**
 * A backup outside an object store (stored-backups.ts) is a directory:
 *
 *   <topic id>-<partition>.batches   the record batches of one partition as its leader stores them, control batches included
 *   manifest.json                    {"sha256": of the next member as compact JSON, "backup": Manifest}
 *
 * The manifest is written last, after every other file is durable. A directory without it is an incomplete backup.
 */
import { createHash } from 'node:crypto';
import { readdir, readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { isReservedTopicName } from '../controller/internal-topics.js';
import { VarveError } from '../errors/errors.js';
import { isInternalTopic } from '../conventions/topic-name.js';
import { onFiles, replaceFile } from './files.js';

export const MANIFEST_FILE = 'manifest.json';
export const LOG_FILE: RegExp = /^[0-9a-f]{32}-\d+\.batches$/;
const FORMAT_VERSION = 1;
/** The format of a backup that lacks topics or partitions. Earlier releases must refuse it, or they would prune whole backups for it. */
const PARTIAL_FORMAT_VERSION = 2;

/** One partition in a backup. Its offsets are raw: they also count the control batches that are hidden from clients. */
export interface BackupLog {
  readonly topic: string;
  readonly topicId: string;
  readonly partition: number;
  /** The log start offset. The first batch may begin below it. */
  readonly start: number;
  readonly end: number;
  /** The number of hidden control batches below `start`, which topics with dense offsets need. */
  readonly hiddenBelow: number;
  /** The size and checksum of the partition's file. In an object store: the total size of its chunks, and a checksum of their checksums. */
  readonly bytes: number;
  readonly sha256: string;
}

/** What a finished backup holds. */
export interface BackupManifest {
  readonly clusterId: string;
  /** What tells the cluster from others with the same id. Missing if the cluster was below feature level 7. */
  readonly clusterIdentity?: string;
  /** When the backup began, in ISO 8601. The backup has everything that was committed before this time. */
  readonly startedAt: string;
  readonly finishedAt: string;
  /** Whether all logs end at one instant. False or missing if an older release made the backup or ran on some of the nodes. */
  readonly isConsistent?: boolean;
  /** The partitions in the backup, including the internal logs. */
  readonly logs: readonly BackupLog[];
  /** The topics that were chosen. The backup also has the internal ones. Absent if it has all topics. */
  readonly topics?: readonly string[];
  /** The partitions that could not be read, which make the backup incomplete. Each is in `logs` as an empty log at its last known end offset. */
  readonly unreadable?: readonly (Pick<BackupLog, 'topic' | 'topicId' | 'partition'> & { readonly problem: string })[];
  /** The backup's name in an object store; absent for a directory. */
  readonly id?: string;
  /** The bytes that this backup does not share with an earlier one. Set only in an object store. */
  readonly uploadedBytes?: number;
}

export function fileOf({ topicId, partition }: Pick<BackupLog, 'topicId' | 'partition'>): string {
  return `${topicId}-${partition}.batches`;
}

export async function writeManifest(directory: string, manifest: BackupManifest): Promise<void> {
  await replaceFile(directory, MANIFEST_FILE, encodeSealed(versioned(manifest), 1));
}

/** @throws VarveError INVALID_BACKUP, UNSUPPORTED_VERSION */
export async function readManifest(directory: string): Promise<BackupManifest> {
  const list = () =>
    readdir(directory).catch((cause: NodeJS.ErrnoException) => {
      if (cause.code !== 'ENOENT') throw cause;
      const message = `${directory} does not exist: name a backup's directory, or an object store's URL`;
      throw new VarveError('INVALID_BACKUP', message, { cause });
    });
  const names = await onFiles(directory, list, 'INVALID_BACKUP');
  if (!names.includes(MANIFEST_FILE)) {
    const problem = names.some((name) => name.endsWith('.batches'))
      ? 'is an incomplete backup: it was interrupted, or is still being written or copied'
      : names.includes('backups')
        ? 'is not a backup; if it is an object store, name it with file://'
        : 'is not a backup';
    throw new VarveError('INVALID_BACKUP', `${directory} ${problem} (it has no ${MANIFEST_FILE})`);
  }
  const path = join(directory, MANIFEST_FILE);
  return decodeManifest(await onFiles(path, () => readFile(path, 'utf8'), 'INVALID_BACKUP'), path);
}

/** Whether every backup must have a topic: the cluster's own logs, and those in which its listeners keep their state. */
export function isEssential(topic: string): boolean {
  return isInternalTopic(topic) || isReservedTopicName(topic);
}

/** Whether a backup has every partition of its cluster. */
export function isWhole({ topics, unreadable }: BackupManifest): boolean {
  return topics === undefined && unreadable === undefined;
}

/** Says what an incomplete backup lacks; undefined for any other. */
export function describeGaps({ unreadable }: Pick<BackupManifest, 'unreadable'>): string | undefined {
  if (unreadable === undefined) return undefined;
  const names = unreadable.slice(0, 10).map(({ topic, partition }) => `${topic}-${partition}`);
  const more = unreadable.length > names.length ? ` and ${unreadable.length - names.length} more` : '';
  return `it lacks the records of ${names.join(', ')}${more} (${unreadable[0]!.problem})`;
}

export function versioned<Manifest extends BackupManifest>(manifest: Manifest): object {
  return { formatVersion: isWhole(manifest) ? FORMAT_VERSION : PARTIAL_FORMAT_VERSION, ...manifest };
}

/** @throws VarveError INVALID_BACKUP, UNSUPPORTED_VERSION */
export function decodeManifest(text: string, path: string): BackupManifest {
  const backup = decodeSealed<BackupManifest & { readonly formatVersion: number }>(text);
  if (backup === undefined) throw new VarveError('INVALID_BACKUP', `${path} is corrupted: use another backup`);
  const { formatVersion, ...manifest } = backup;
  if (formatVersion !== FORMAT_VERSION && formatVersion !== PARTIAL_FORMAT_VERSION) {
    throw new VarveError(
      'UNSUPPORTED_VERSION',
      `${path} has format version ${formatVersion}, and this build reads up to ${PARTIAL_FORMAT_VERSION}: upgrade Varve`,
    );
  }
  if (!Array.isArray(manifest.logs) || !manifest.logs.every((log) => LOG_FILE.test(fileOf(log)))) {
    throw new VarveError('INVALID_BACKUP', `${path} has an invalid list of logs`);
  }
  return manifest;
}

/** Encodes an object as JSON with a checksum. */
export function encodeSealed(backup: object, indent = 0): string {
  return `${JSON.stringify({ sha256: checksum(backup), backup }, null, indent)}\n`;
}

/** Decodes JSON with a checksum; undefined if the checksum does not match. */
export function decodeSealed<T>(text: string): T | undefined {
  try {
    const { sha256, backup } = JSON.parse(text.replace(/^\uFEFF/, ''));
    return sha256 === checksum(backup) ? backup : undefined;
  } catch {
    return undefined;
  }
}

function checksum(backup: object): string {
  return createHash('sha256').update(JSON.stringify(backup)).digest('hex');
}
