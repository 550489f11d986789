/**
 * Checks one segment's batches (structure, CRC32C, contiguous offsets, non-decreasing epochs), and its index files against them. A fault
 * is reported with the range that it makes unreadable; reading resumes at the next batch that an index entry names.
 */
import { scanBatches } from '../disk/addon.js';
import { SCAN_STRIDE, type ScanEnd } from '../disk/batch-scan.js';
import { entryMatches, OFFSET_INDEX_ENTRY_BYTES, OffsetIndex } from '../index/offset-index.js';
import { TIME_INDEX_ENTRY_BYTES, TimeIndex } from '../index/time-index.js';
import { faultText } from '../log/segments/segment-scan.js';
import {
  BATCH_HEADER_BYTES,
  baseOffsetAt,
  DELETE_HORIZON_BIT,
  LOG_APPEND_TIME_BIT,
  type BatchHeader,
  compressionOf,
  isControlAt,
  readBatchHeader,
} from '../record/record-batch.js';
import { decodeSeal, SealBuilder, sameSeal } from '../segment/seal.js';
import type { DamagedRange } from '../segment/segment.js';
import type { IndexInspection } from './inspection.js';
import type { ReadableFiles } from './read-only-files.js';
import { MAX_STORED_BATCH_BYTES } from '../record/limits.js';

/** Bytes read at a time: more than the largest batch. */
const PIECE_BYTES = MAX_STORED_BATCH_BYTES + 1024 * 1024;
const ALL_BATCHES = 0x7fff_ffff;
const TWO_32 = 2 ** 32;

export interface SegmentLook {
  /** Path of the .log file. */
  readonly path: string;
  readonly topicId: string;
  readonly partition: number;
  readonly base: number;
  readonly end: number;
  readonly length: number;
  /** Whether the checkpoint says that the segment's `.seal` file is written. */
  readonly sealed: boolean;
  /** The epoch of the batch before this segment; −1 if unknown. */
  readonly epoch: number;
  readonly known: readonly { readonly from: number; readonly to: number; readonly reason: string }[];
}

export interface SegmentCounts {
  batches: number;
  controlBatches: number;
  records: number;
  firstEpoch: number;
  lastEpoch: number;
  minTimestamp: number;
  maxTimestamp: number;
}

export type SegmentFault = DamagedRange;

export interface SegmentReading {
  readonly counts: SegmentCounts;
  /** Newly found faults. */
  readonly faults: readonly SegmentFault[];
  readonly index: IndexInspection;
  readonly timeIndex: IndexInspection;
  readonly seal: Exclude<IndexInspection['state'], 'rebuilt'>;
}

export type BatchSeen = (position: number, bytes: Buffer, header: BatchHeader) => void | Promise<void>;

export function noCounts(): SegmentCounts {
  return {
    batches: 0,
    controlBatches: 0,
    records: 0,
    firstEpoch: -1,
    lastEpoch: -1,
    minTimestamp: -1,
    maxTimestamp: -1,
  };
}

/** Reads and checks every batch of a segment. */
export async function readSegment(
  files: ReadableFiles,
  look: SegmentLook,
  seen: BatchSeen | undefined,
): Promise<SegmentReading> {
  const counts = noCounts();
  const offsets = await OffsetCheck.open(files, look);
  const times = await TimeCheck.open(files, look);
  const seal = new SealBuilder(look);
  const faults: SegmentFault[] = [];
  let at = { position: 0, offset: look.base, epoch: look.epoch };
  while (at.position < look.length) {
    const known = look.known.find((range) => range.from <= at.position && at.position < range.to);
    if (known !== undefined) {
      at = { position: known.to, offset: -1, epoch: at.epoch };
      continue;
    }
    const limit = look.known.find((range) => range.from > at.position)?.from ?? look.length;
    const { end, position, offset, epoch } = await readRun(
      files,
      look.path,
      at,
      limit,
      async (place, bytes, header) => {
        count(counts, header, isControlAt(bytes, 0));
        offsets.see(place, bytes);
        times.see(header.lastOffset, header.maxTimestamp);
        seal.add(bytes, 0, bytes.length, header.lastOffset, header.maxTimestamp);
        await seen?.(place, bytes, header);
      },
    );
    at = { position, offset, epoch };
    if (end === 'complete') continue;
    const next = (await offsets.batchAfter(files, look.path, position)) ?? { position: look.length, offset: look.end };
    const to = Math.min(look.length, next.position);
    faults.push({
      from: position,
      to,
      reason: faultText(end),
      ...(offset >= 0 && { startOffset: offset }),
      ...(to === next.position && { endOffset: next.offset }),
    });
    at = { position: to, offset: next.offset, epoch };
  }
  if (faults.length === 0 && look.known.length === 0 && look.length > 0 && at.offset !== look.end) {
    const reason = `its batches end at offset ${at.offset}, not at ${look.end}`;
    faults.push({ from: 0, to: look.length, reason, startOffset: look.base, endOffset: look.end });
  }
  const whole = faults.length === 0 && look.known.length === 0;
  return {
    counts,
    faults,
    index: offsets.result(whole),
    timeIndex: times.result(whole),
    seal: await checkSeal(files, look, whole ? seal : undefined),
  };
}

/** Checks the index files on their own, without reading batches. */
export async function readIndexes(
  files: ReadableFiles,
  look: SegmentLook,
): Promise<Pick<SegmentReading, 'index' | 'timeIndex' | 'seal'>> {
  const offsets = await OffsetCheck.open(files, look);
  const times = await TimeCheck.open(files, look);
  const seal = await checkSeal(files, look, undefined);
  return { index: offsets.result(false), timeIndex: times.result(false), seal };
}

/** @param found the seal computed from the batches; undefined unless all were read */
async function checkSeal(
  files: ReadableFiles,
  look: SegmentLook,
  found: SealBuilder | undefined,
): Promise<SegmentReading['seal']> {
  const bytes = await files.readFile(look.path.replace(/\.log$/, '.seal'));
  if (bytes === undefined) return 'missing';
  const seal = decodeSeal(bytes);
  if (seal === undefined) return 'unusable';
  // This seal is left over from before a truncation or a crash; the next checkpoint replaces it.
  if (!look.sealed && seal.length !== look.length) return 'missing';
  if (found === undefined) return 'unchecked';
  return sameSeal(seal, found.seal()) ? 'right' : 'wrong';
}

interface RunEnd {
  readonly end: ScanEnd;
  readonly position: number;
  readonly offset: number;
  readonly epoch: number;
}

/** Reads batches from `start` up to the first fault, or to the limit. */
async function readRun(
  files: ReadableFiles,
  path: string,
  start: { readonly position: number; readonly offset: number; readonly epoch: number },
  limit: number,
  seen: BatchSeen,
): Promise<RunEnd> {
  let { position, offset, epoch } = start;
  while (position < limit) {
    const wanted = Math.min(PIECE_BYTES, limit - position);
    const bytes = (await files.readFile(path, position, wanted)) ?? Buffer.alloc(0);
    const scan = scanBatches(bytes, 0, bytes.length, offset, epoch, ALL_BATCHES);
    for (let i = 0; i < scan.batches.length; i += SCAN_STRIDE) {
      const from = scan.batches[i]!;
      const batch = bytes.subarray(from, from + scan.batches[i + 1]!);
      const header = readHeader(batch);
      if (header === undefined) return { end: 'malformed', position: position + from, offset, epoch };
      offset = scan.batches[i + 3]! + 1;
      epoch = scan.batches[i + 4]!;
      await seen(position + from, batch, header);
    }
    position += scan.validEnd;
    // A batch that straddles the end of the read buffer is read again from its start, unless no batch fitted at all.
    const isCut = scan.end === 'short' && position < limit && bytes.length === wanted && scan.validEnd > 0;
    if (scan.end === 'complete' && bytes.length < wanted) return { end: 'short', position, offset, epoch };
    if (scan.end !== 'complete' && !(isCut && wanted === PIECE_BYTES))
      return { end: scan.end, position, offset, epoch };
  }
  return { end: 'complete', position, offset, epoch };
}

/** Decodes a batch header; undefined if a field is out of range. */
function readHeader(batch: Buffer): BatchHeader | undefined {
  try {
    return readBatchHeader(batch, 0);
  } catch {
    return undefined;
  }
}

function count(counts: SegmentCounts, header: BatchHeader, isControl: boolean): void {
  counts.batches++;
  if (isControl) counts.controlBatches++;
  counts.records += header.recordCount;
  if (counts.firstEpoch < 0) counts.firstEpoch = header.epoch;
  counts.lastEpoch = header.epoch;
  if (header.maxTimestamp < 0) return;
  // Under log-append time, or with a delete horizon, the base timestamp is not the first record's timestamp.
  const hasFirst = (header.attributes & (LOG_APPEND_TIME_BIT | DELETE_HORIZON_BIT)) === 0;
  const first = hasFirst ? header.baseTimestamp : header.maxTimestamp;
  if (first >= 0 && (counts.minTimestamp < 0 || first < counts.minTimestamp)) counts.minTimestamp = first;
  counts.maxTimestamp = Math.max(counts.maxTimestamp, header.maxTimestamp);
}

export function codecName(codec: number): string {
  return compressionOf(codec) ?? `codec ${codec}`;
}

/** Compares the entries of an index file with the batches of its segment. */
abstract class IndexCheck<Entry> {
  protected readonly entries: Entry[] = [];
  protected readonly state: 'missing' | 'unusable' | undefined;
  protected next = 0;
  protected wrong = false;

  constructor(index: typeof OffsetIndex | typeof TimeIndex, bytes: Buffer | undefined, look: SegmentLook) {
    const limits = { baseOffset: look.base, endOffset: look.end, sizeBytes: look.length };
    if (bytes === undefined) this.state = 'missing';
    else if (index.fromBytes(bytes, limits) === undefined) this.state = 'unusable';
  }

  /** @param whole whether all batches were seen */
  result(whole: boolean): IndexInspection {
    const entries = this.entries.length;
    if (this.state !== undefined) return { state: this.state, entries };
    if (!whole) return { state: 'unchecked', entries };
    return { state: this.wrong || this.next < entries ? 'wrong' : 'right', entries };
  }
}

/** Checks that each `.index` entry matches a batch's position and its last or base offset. */
class OffsetCheck extends IndexCheck<{ readonly position: number; readonly offset: number }> {
  private constructor(bytes: Buffer | undefined, look: SegmentLook) {
    super(OffsetIndex, bytes, look);
    if (bytes === undefined || this.state !== undefined) return;
    for (let at = 0; at < bytes.length; at += OFFSET_INDEX_ENTRY_BYTES) {
      this.entries.push({ offset: look.base + bytes.readUInt32BE(at), position: bytes.readUInt32BE(at + 4) });
    }
  }

  static async open(files: ReadableFiles, look: SegmentLook): Promise<OffsetCheck> {
    return new OffsetCheck(await files.readFile(look.path.replace(/\.log$/, '.index')), look);
  }

  see(position: number, batch: Buffer): void {
    for (let entry = this.entries[this.next]; entry !== undefined; entry = this.entries[this.next]) {
      if (entry.position > position) return;
      if (entry.position !== position || !entryMatches(entry.offset, batch, 0)) this.wrong = true;
      this.next++;
    }
  }

  /** Uses the index to find the next intact batch header after `position`. Returns its position and base offset. */
  async batchAfter(
    files: ReadableFiles,
    path: string,
    position: number,
  ): Promise<{ readonly position: number; readonly offset: number } | undefined> {
    for (const entry of this.entries) {
      if (entry.position <= position) continue;
      const header = await files.readFile(path, entry.position, BATCH_HEADER_BYTES);
      if (header?.length !== BATCH_HEADER_BYTES) return undefined;
      if (entryMatches(entry.offset, header, 0)) return { position: entry.position, offset: baseOffsetAt(header, 0) };
    }
    return undefined;
  }
}

/** Checks that each `.timeindex` entry has the largest timestamp up to the batch that ends at the entry's offset. */
class TimeCheck extends IndexCheck<{ readonly timestamp: number; readonly offset: number }> {
  #largest = -1;

  private constructor(bytes: Buffer | undefined, look: SegmentLook) {
    super(TimeIndex, bytes, look);
    if (bytes === undefined || this.state !== undefined) return;
    for (let at = 0; at < bytes.length; at += TIME_INDEX_ENTRY_BYTES) {
      const timestamp = bytes.readInt32BE(at) * TWO_32 + bytes.readUInt32BE(at + 4);
      this.entries.push({ timestamp, offset: look.base + bytes.readUInt32BE(at + 8) });
    }
  }

  static async open(files: ReadableFiles, look: SegmentLook): Promise<TimeCheck> {
    return new TimeCheck(await files.readFile(look.path.replace(/\.log$/, '.timeindex')), look);
  }

  see(lastOffset: number, maxTimestamp: number): void {
    this.#largest = Math.max(this.#largest, maxTimestamp);
    for (let entry = this.entries[this.next]; entry !== undefined; entry = this.entries[this.next]) {
      if (entry.offset > lastOffset) return;
      if (entry.offset !== lastOffset || entry.timestamp !== this.#largest) this.wrong = true;
      this.next++;
    }
  }
}
