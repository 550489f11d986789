/**
 * Which names in a data directory are Varve's. Everything else is foreign, and is never opened, counted or deleted.
 */
import { CHECKPOINT_FILE, PREVIOUS_CHECKPOINT_FILE } from '../../journal/checkpoint.js';
import { parseSnapshotFileName } from '../../log/producers/producer-snapshot.js';
import {
  isSetAside,
  parseDeletedDirectory,
  parseLogFileName,
  parsePartitionDirectory,
  parseTxnIndexFileName,
  sourceOfDerived,
} from '../../segment/file-names.js';

export const EPOCH_FILE = 'leader-epoch-checkpoint';
export const TOPIC_NAME_FILE = 'topic-name';
export const RESERVE_FILE = 'reserve';
export const HEADROOM_FILE = 'headroom';
export const CLEAN_FILE = 'clean';

const ROOT_FILES: ReadonlySet<string> = new Set([
  CHECKPOINT_FILE,
  PREVIOUS_CHECKPOINT_FILE,
  RESERVE_FILE,
  HEADROOM_FILE,
  CLEAN_FILE,
]);
const TEMPORARY_SUFFIX = '.tmp';

/** An entry of the data directory that a store creates only after formatting. */
export function isStoreEntry(name: string): boolean {
  return ROOT_FILES.has(name) || (parsePartitionDirectory(name) ?? parseDeletedDirectory(name)) !== undefined;
}

/** A file that Varve creates in a partition's directory. */
export function isLogFile(name: string): boolean {
  return hasFinalName(name) || isDiscardedLogFile(name);
}

/** Whether a file in a partition's directory is half written or awaiting deletion. */
export function isDiscardedLogFile(name: string): boolean {
  return isSetAside(name) || (name.endsWith(TEMPORARY_SUFFIX) && hasFinalName(name.slice(0, -TEMPORARY_SUFFIX.length)));
}

function hasFinalName(name: string): boolean {
  const parsed =
    parseLogFileName(name) ?? sourceOfDerived(name) ?? parseTxnIndexFileName(name) ?? parseSnapshotFileName(name);
  return parsed !== undefined || name === EPOCH_FILE || name === TOPIC_NAME_FILE;
}
