/** Inspects one partition as recovery would leave it: its segments, index files, epoch file and auxiliary files. */
import { EpochIndex } from '../index/epoch-index.js';
import { decodeTxnIndex } from '../index/txn-index.js';
import type { LogState, SegmentState } from '../journal/log-state.js';
import { EPOCH_FILE, isDiscardedLogFile } from '../store/recovery/own-files.js';
import type { RecoveryReport } from '../log/log.js';
import { decodeSnapshot, parseSnapshotFileName } from '../log/producers/producer-snapshot.js';
import { offsetsOf } from '../log/recovery-report.js';
import { aliasesAmong, logFileName, parseLogFileName, partitionDirectory } from '../segment/file-names.js';
import type { DamagedRange } from '../segment/segment.js';
import type { Finding, IndexInspection, InspectOptions, PartitionInspection, SegmentInspection } from './inspection.js';
import type { ReadableFiles } from './read-only-files.js';
import {
  type BatchSeen,
  codecName,
  noCounts,
  readIndexes,
  readSegment,
  type SegmentLook,
  type SegmentReading,
} from './segment-inspection.js';

const REPLACE =
  'nothing is deleted, and other offsets are still readable; restore this replica from a peer or a backup';
const REBUILT = 'it is rebuilt from the log when it is needed';

export interface PartitionLook {
  /** The files as they are on disk, without recovery's changes. */
  readonly stored: ReadableFiles;
  readonly state: LogState;
  readonly recovery: RecoveryReport;
  /** Whether the batches of a segment are to be read. */
  readonly reads: (segment: SegmentState) => boolean;
  readonly onBatch: InspectOptions['onBatch'];
  readonly offset: number | undefined;
}

export async function inspectPartition(
  files: ReadableFiles,
  look: PartitionLook,
  findings: Finding[],
): Promise<PartitionInspection> {
  const { state, recovery } = look;
  const directory = partitionDirectory(state.topic, state.partition, state.topicId);
  const segments: SegmentInspection[] = [];
  for (const [i, row] of state.segments.entries()) {
    segments.push(await inspectSegment(files, directory, look, row, i, findings));
  }
  const beside = await inspectFilesBeside(files, directory, state, findings);
  return {
    name: `${state.topic}-${state.partition}`,
    directory,
    topicId: state.topicId,
    logStart: state.logStart,
    end: state.end,
    highWatermarkFloor: state.hwFloor,
    term: state.term,
    vote: state.vote,
    generation: state.generation,
    relaxed: state.relaxed,
    epochs: state.epochs,
    epochFile: await inspectEpochFile(files, directory, state),
    durableMark: recovery.durableMark,
    segments,
    ...beside,
    recovery,
  };
}

async function inspectSegment(
  files: ReadableFiles,
  directory: string,
  look: PartitionLook,
  row: SegmentState,
  index: number,
  findings: Finding[],
): Promise<SegmentInspection> {
  const { state } = look;
  const end = state.segments[index + 1]?.base ?? state.end;
  const isLast = index === state.segments.length - 1;
  const path = `${directory}/${logFileName(row)}`;
  const fileBytes = (await files.fileSize(path)) ?? 0;
  const damaged = [...(row.damaged ?? [])];
  if (fileBytes < row.length && damaged.length === 0) {
    const reason =
      fileBytes === 0 ? 'the file is missing or empty' : `the file has ${fileBytes} of its ${row.length} bytes`;
    damaged.push({ from: fileBytes, to: row.length, reason });
  }
  const segment: SegmentLook = {
    path,
    topicId: state.topicId,
    partition: state.partition,
    base: row.base,
    end,
    length: row.length,
    sealed: row.sealed === true,
    epoch: epochBefore(state, row.base),
    known: damaged,
  };
  const verified = look.reads(row);
  const reading: SegmentReading = verified
    ? await readSegment(files, segment, look.onBatch && seen(look, `${state.topic}-${state.partition}`, path))
    : { counts: noCounts(), faults: [], ...(await readIndexes(files, segment)) };
  const ranges = [...damaged, ...reading.faults];
  for (const range of ranges) {
    const { from, to, reason } = range;
    findings.push({
      severity: 'damage',
      where: `${path}, position ${from}`,
      what: `${reason} (up to position ${to}${offsetsText(range)})`,
      advice: REPLACE,
    });
  }
  for (const [name, found] of [
    ['.index', reading.index],
    ['.timeindex', reading.timeIndex],
  ] as const) {
    noteIndex(path.replace(/\.log$/, name), found, !isLast && row.length > 0 && row.index === undefined, findings);
  }
  if (reading.seal === 'wrong') {
    findings.push({
      severity: 'damage',
      where: path.replace(/\.log$/, '.seal'),
      what: 'the batches do not match the seal, although each CRC is valid: an offset, length or epoch is corrupted, or the file belongs to another segment',
      advice: REPLACE,
    });
  } else if (row.sealed && reading.seal === 'unusable') {
    const what = 'it is corrupted';
    findings.push({
      severity: 'note',
      where: path.replace(/\.log$/, '.seal'),
      what,
      advice: 'the segment is read without it',
    });
  }
  return {
    file: logFileName(row),
    base: row.base,
    tag: row.tag,
    end,
    length: row.length,
    fileBytes,
    state: isLast ? 'active' : row.sealed ? 'sealed' : 'rolled',
    verified,
    ...reading.counts,
    damaged: ranges,
    index: await asStored(files, look.stored, path.replace(/\.log$/, '.index'), reading.index),
    timeIndex: await asStored(files, look.stored, path.replace(/\.log$/, '.timeindex'), reading.timeIndex),
    seal: row.sealed || reading.seal !== 'missing' ? reading.seal : 'none',
  };
}

function offsetsText(range: DamagedRange): string {
  const { baseOffset, lastOffset } = offsetsOf(range);
  if (baseOffset === undefined) return lastOffset === undefined ? '' : `, up to offset ${lastOffset}`;
  return lastOffset === undefined ? `, from offset ${baseOffset} on` : `, offsets ${baseOffset} to ${lastOffset}`;
}

/** Reports an index as 'rebuilt' if the dry run of recovery wrote it, and the file on disk is missing or different. */
async function asStored(
  files: ReadableFiles,
  stored: ReadableFiles,
  path: string,
  found: IndexInspection,
): Promise<IndexInspection> {
  if (files === stored || (found.state !== 'right' && found.state !== 'unchecked')) return found;
  const [read, there] = [await files.readFile(path), await stored.readFile(path)];
  return read !== undefined && there?.equals(read) === true ? found : { ...found, state: 'rebuilt' };
}

function noteIndex(where: string, { state }: IndexInspection, isExpected: boolean, findings: Finding[]): void {
  if (state === 'wrong') {
    const what = 'an entry does not match the batches';
    const advice = 'reads are correct, but slower; remove the file, and it is rebuilt when needed';
    findings.push({ severity: 'damage', where, what, advice });
  } else if (isExpected && (state === 'missing' || state === 'unusable')) {
    const what = state === 'missing' ? 'the file is missing' : 'it does not match its segment';
    findings.push({ severity: 'note', where, what, advice: REBUILT });
  }
}

function epochBefore(state: LogState, offset: number): number {
  const before = state.epochs.filter(([, start]) => start < offset).at(-1);
  return before?.[0] ?? -1;
}

function seen(look: PartitionLook, partition: string, path: string): BatchSeen {
  const file = path.slice(path.lastIndexOf('/') + 1);
  return async (position, bytes, header) => {
    const { offset } = look;
    if (offset !== undefined && (offset < header.baseOffset || offset > header.lastOffset)) return;
    await look.onBatch?.(
      {
        partition,
        file,
        position,
        bytes: bytes.length,
        baseOffset: header.baseOffset,
        lastOffset: header.lastOffset,
        epoch: header.epoch,
        records: header.recordCount,
        compression: codecName(header.codec),
        isControl: header.isControl,
        isTransactional: header.isTransactional,
        baseTimestamp: header.baseTimestamp,
        maxTimestamp: header.maxTimestamp,
        producerId: header.producerId,
        producerEpoch: header.producerEpoch,
        baseSequence: header.baseSequence,
      },
      bytes,
    );
  };
}

async function inspectEpochFile(
  files: ReadableFiles,
  directory: string,
  state: LogState,
): Promise<PartitionInspection['epochFile']> {
  const bytes = await files.readFile(`${directory}/${EPOCH_FILE}`);
  if (bytes === undefined) return 'missing';
  const index = EpochIndex.fromBytes(bytes, { endOffset: Number.MAX_SAFE_INTEGER });
  if (index === undefined) return 'unusable';
  const said = index.entries.map(({ epoch, startOffset }) => `${epoch} ${startOffset}`).join();
  return said === state.epochs.map(([epoch, start]) => `${epoch} ${start}`).join() ? 'right' : 'old';
}

/** Inspects producer snapshots and indexes of aborted transactions. They are derived data, and are rebuilt if invalid. */
async function inspectFilesBeside(
  files: ReadableFiles,
  directory: string,
  state: LogState,
  findings: Finding[],
): Promise<{ readonly snapshots: number; readonly txnIndexes: number }> {
  let snapshots = 0;
  let txnIndexes = 0;
  const entries = await files.readDirectory(directory);
  const aliases = aliasesAmong(entries, state.segments);
  for (const { name } of entries) {
    const where = `${directory}/${name}`;
    const offset = parseSnapshotFileName(name);
    if (offset !== undefined) {
      snapshots++;
      const bytes = (await files.readFile(where)) ?? Buffer.alloc(0);
      const { topicId, partition } = state;
      if (decodeSnapshot(bytes, { topicId, partition, offset }) === undefined) {
        findings.push({ severity: 'note', where, what: 'it is corrupted', advice: REBUILT });
      }
    } else if (name.endsWith('.txnindex')) {
      txnIndexes++;
      if (decodeTxnIndex((await files.readFile(where)) ?? Buffer.alloc(0)) === undefined) {
        findings.push({ severity: 'note', where, what: 'it is corrupted', advice: REBUILT });
      }
    } else if (isDiscardedLogFile(name)) {
      const what = 'it is an unused leftover file';
      findings.push({ severity: 'note', where, what, advice: 'it is replaced or removed automatically' });
    } else if (parseLogFileName(name) !== undefined && !isNamed(state, name) && !aliases.has(name)) {
      const what = 'no segment of the log has this name';
      findings.push({ severity: 'note', where, what, advice: 'it is left as it is' });
    }
  }
  return { snapshots, txnIndexes };
}

function isNamed(state: LogState, file: string): boolean {
  return state.segments.some((row) => logFileName(row) === file);
}
