/**
 * Finds a table's log in a data directory, and changes nothing there. The first of these that works tells its segments:
 *
 *   1. The store's recovery, run in memory as for `varve inspect`. After a crash, it adds what only the journal holds.
 *   2. The checkpoint of a clean close, which needs no other file.
 *   3. The names of the segment files. The log's end is then unknown, so it ends with a gap.
 */
import { VarveError } from '../../errors/errors.js';
import { OverlayDisk } from '../../inspect/overlay-disk.js';
import { type ReadableFiles, ReadOnlyFiles } from '../../inspect/read-only-files.js';
import { CHECKPOINT_FILE, decodeCheckpoint } from '../../journal/checkpoint.js';
import type { LogState } from '../../journal/log-state.js';
import {
  logFileName,
  parseLogFileName,
  parsePartitionDirectory,
  partitionDirectory,
} from '../../segment/file-names.js';
import { META_FILE, readCleanMark, readMeta } from '../../store/recovery/data-directory.js';
import { recoverStore } from '../../store/recovery/store-recovery.js';
import { LOCAL_TOPIC } from '../table-link.js';
import { StoredLog } from './stored-log.js';

type Layout = Pick<LogState, 'logStart' | 'end' | 'segments'>;

export interface FolderLog {
  readonly log: StoredLog;
  /** Why the store would refuse to open, if it would. */
  readonly refusal?: VarveError;
}

/**
 * @param topic the table's name, if the folder is a node's
 * @throws VarveError DIRECTORY_MISSING, DIRECTORY_MISMATCH, DIRECTORY_LOCKED, DISK_FAILED
 */
export async function findLog(folder: string, topic: string = LOCAL_TOPIC): Promise<FolderLog> {
  const files = new ReadOnlyFiles(folder);
  const directory = await directoryOf(files, folder, topic);
  const holder = await files.holder();
  if (holder !== undefined)
    throw new VarveError(
      'DIRECTORY_LOCKED',
      `${folder} is open in ${holder > 0 ? `process ${holder}` : 'another process'}: close it there first`,
    );
  const isWanted = (log: LogState): boolean => partitionDirectory(log.topic, log.partition, log.topicId) === directory;
  const logOf = (source: ReadableFiles, { segments, logStart, end }: Layout): StoredLog => {
    const stored = segments.map((segment, i) => ({
      path: `${directory}/${logFileName(segment)}`,
      length: segment.length,
      base: segment.base,
      end: segments[i + 1]?.base ?? end,
    }));
    const last = segments.findLast(({ length }) => length > 0);
    return new StoredLog(folder, source, stored, logStart, last?.lastAppend ?? last?.dating?.at);
  };
  try {
    const overlay = new OverlayDisk(files);
    return { log: logOf(overlay, (await recoveredLogs(overlay, folder)).find(isWanted)!) };
  } catch (refusal) {
    if (!(refusal instanceof VarveError)) throw refusal;
    const layout = (await closedLogs(files)).find(isWanted) ?? (await listedLayout(files, directory));
    if (layout.segments.length === 0) throw refusal;
    return { log: logOf(files, layout), refusal };
  }
}

async function directoryOf(files: ReadableFiles, folder: string, topic: string): Promise<string> {
  const names = (await files.readDirectory('')).map(({ name }) => name);
  if (names.length === 0) throw new VarveError('DIRECTORY_MISSING', `${folder} is missing or empty: check the path`);
  const found = names.filter(
    (name) => name === partitionDirectory(topic, 0, parsePartitionDirectory(name)?.topicId ?? ''),
  );
  if (found.length === 1) return found[0]!;
  const problem =
    found.length > 1
      ? `has several logs of that name (${found.join(', ')}): copy it without the wrong ones`
      : topic === LOCAL_TOPIC
        ? `is not the folder of a local table. If it is a stopped node's, use "varve table salvage" with --name`
        : `has no replica of table "${topic}"`;
  throw new VarveError('DIRECTORY_MISMATCH', `${folder} ${problem}`);
}

async function recoveredLogs(overlay: OverlayDisk, folder: string): Promise<LogState[]> {
  const meta = await readMeta(overlay, folder);
  if (meta === undefined) throw new VarveError('DIRECTORY_MISMATCH', `${folder} has no ${META_FILE}`);
  const { states } = await recoverStore(overlay, folder, meta, await readCleanMark(overlay), '');
  return [...states.values()];
}

/** The logs as a clean close has left them; none after a crash, or if the checkpoint is unreadable. */
async function closedLogs(files: ReadableFiles): Promise<readonly LogState[]> {
  try {
    const { sequence, logs } = decodeCheckpoint(
      (await files.readFile(CHECKPOINT_FILE)) ?? Buffer.alloc(0),
      CHECKPOINT_FILE,
    );
    return sequence === (await readCleanMark(new OverlayDisk(files))) ? logs : [];
  } catch (error) {
    if (error instanceof VarveError) return [];
    throw error;
  }
}

async function listedLayout(files: ReadableFiles, directory: string): Promise<Layout> {
  const names = (await files.readDirectory(directory)).flatMap(({ name }) => parseLogFileName(name) ?? []);
  names.sort((a, b) => a.base - b.base || a.tag - b.tag);
  const segments = [];
  // Of the files with one base offset, the highest tag was written last.
  for (const name of names.filter(({ base }, i) => names[i + 1]?.base !== base))
    segments.push({ ...name, length: (await files.fileSize(`${directory}/${logFileName(name)}`)) ?? 0 });
  return { segments, logStart: segments[0]?.base ?? 0, end: Infinity };
}
