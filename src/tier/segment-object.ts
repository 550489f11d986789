/**
 * A range of a log as one object, which can be read without the rest of the log:
 *
 *   | batches | aborted | batches | aborted | … | index |
 *   '----- block -------'
 *
 * A block is the unit of reading: about 4 MiB of whole batches as they are stored, then the aborted transactions that have records
 * among them, as JSON. The index is JSON too: `StoredIndex`. The remote log has the CRC of the index, and the index that of each block,
 * so the base offsets and epochs are covered, which a batch's own CRC leaves out.
 */
import { crc32c } from '../disk/addon.js';
import { type Environment, turn } from '../system/environment.js';
import { invariant, VarveError } from '../errors/errors.js';
import { EpochIndex, type EpochStart } from '../index/epoch-index.js';
import { batchesOf } from '../journal/configuration-history.js';
import { HiddenBatches, type HiddenRow, type OffsetTranslation } from '../journal/hidden-batches.js';
import type { Log } from '../log/log.js';
import type { ObjectBody } from '../objects/object-store.js';
import type { AbortedRange } from '../record/aborted-records.js';
import { isRaftBatchAt } from '../record/control-batch.js';
import {
  baseOffsetAt,
  batchSizeAt,
  epochAt,
  isControlAt,
  lastOffsetAt,
  maxTimestampAt,
  recordCountAt,
} from '../record/record-batch.js';
import type { RemoteObject } from './remote-log.js';

export const BLOCK_BYTES: number = 4 * 1024 * 1024;
/** The most bytes that are read from the log in one turn of the event loop. */
const PIECE_BYTES = 512 * 1024;
const VERSION = 1;

export interface BlockEntry {
  /** The block holds the raw offsets [base, end). Its first batch may begin lower. */
  readonly base: number;
  readonly end: number;
  /** From this offset on, the block has only Raft's control batches and empty ones. */
  readonly recordsEnd: number;
  readonly position: number;
  readonly batchBytes: number;
  readonly bytes: number;
  readonly crc: number;
  /** The block's largest timestamp, ignoring control batches; −1 if it has no others. */
  readonly maxTimestamp: number;
}

interface StoredIndex {
  readonly version: number;
  readonly blocks: readonly BlockEntry[];
  readonly hidden: HiddenRow;
  /** The leader epochs, starting with that of the record before the segment, if it is known. */
  readonly epochs: readonly EpochStart[];
}

export interface SegmentIndex {
  readonly blocks: readonly BlockEntry[];
  readonly hidden: OffsetTranslation;
  readonly epochs: EpochIndex;
}

export interface BlockData {
  readonly batches: Buffer;
  /** The aborted transactions, in raw offsets, sorted by first offset. */
  readonly aborted: readonly (AbortedRange & { readonly lastOffset: number })[];
}

export interface SegmentObject {
  readonly body: ObjectBody;
  readonly hasRecords: boolean;
  /** Whether some batch of records has no timestamp, so that the summary's says nothing about it. */
  readonly hasUndatedRecords: boolean;
  readonly summary: Omit<RemoteObject, 'term' | 'nonce' | 'owner' | 'place' | 'writtenAt'>;
}

export function decodeIndex(bytes: Buffer): SegmentIndex {
  const { blocks, hidden, epochs } = JSON.parse(bytes.toString()) as StoredIndex;
  return { blocks, hidden: new HiddenBatches(hidden), epochs: EpochIndex.fromEntries(epochs) };
}

export function decodeBlock(bytes: Buffer, { batchBytes }: BlockEntry): BlockData {
  const rows = JSON.parse(bytes.toString('latin1', batchBytes)) as [number, number, number][];
  const aborted = rows.map(([producerId, firstOffset, lastOffset]) => ({ producerId, firstOffset, lastOffset }));
  return { batches: bytes.subarray(0, batchBytes), aborted };
}

/**
 * Prepares the upload of the raw offsets [base, end). The range is read once here for the index, and again by the returned body, so
 * that only a few blocks are in memory at a time.
 * @param end a batch boundary at or below the last stable offset, so that every transaction in the range is decided
 * @throws VarveError CORRUPT_LOG; OFFSET_OUT_OF_RANGE if the range is deleted meanwhile; CLOSED
 */
export async function segmentObjectOf(
  log: Log,
  base: number,
  end: number,
  environment: Environment,
): Promise<SegmentObject> {
  invariant(base < end && end <= log.lastStableOffset, 'only stable records are uploaded');
  const hidden: [number, ...number[]] = [log.hidden.below(base)];
  for (let at = log.hidden.nextFrom(base); at < end; at = log.hidden.nextFrom(at + 1)) hidden.push(at);
  const [denseBase, denseEnd] = [log.hidden.toDense(base), log.hidden.toDense(end)];
  const epochs = new EpochIndex();
  if (base > 0 && log.epochAt(base - 1) >= 0) epochs.append(log.epochAt(base - 1), base - 1);
  const blocks: BlockEntry[] = [];
  let position = 0;
  let hasUndatedRecords = false;
  for (let offset = base; offset < end; offset = blocks.at(-1)!.end) {
    const block = { base: offset, recordsEnd: offset, position, maxTimestamp: -1 };
    const read = await readBlock(log, offset, end, environment, (view, at) => {
      epochs.append(epochAt(view, at), Math.max(base, baseOffsetAt(view, at)));
      if (!isRaftBatchAt(view, at) && recordCountAt(view, at) > 0) block.recordsEnd = lastOffsetAt(view, at) + 1;
      if (!isControlAt(view, at)) block.maxTimestamp = Math.max(block.maxTimestamp, maxTimestampAt(view, at));
      hasUndatedRecords ||= !isControlAt(view, at) && recordCountAt(view, at) > 0 && maxTimestampAt(view, at) < 0;
    });
    const bytes = read.batchBytes + read.parts.at(-1)!.length;
    blocks.push({ ...block, end: read.end, batchBytes: read.batchBytes, bytes, crc: read.crc });
    position += bytes;
  }
  const stored: StoredIndex = { version: VERSION, blocks, hidden, epochs: epochs.entries };
  const index = Buffer.from(JSON.stringify(stored));
  return {
    body: bodyOf(log, blocks, index, environment),
    hasRecords: blocks.some((block) => block.recordsEnd > block.base),
    hasUndatedRecords,
    summary: {
      ...{ level: 0, base, end, denseBase, denseEnd, firstEpoch: epochs.epochAt(base), lastEpoch: epochs.lastEpoch },
      ...{ indexAt: position, indexBytes: index.length, indexCrc: crc32c(index, 0, index.length) },
      bytes: blocks.reduce((sum, { batchBytes }) => sum + batchBytes, 0),
      maxTimestamp: Math.max(...blocks.map(({ maxTimestamp }) => maxTimestamp)),
    },
  };
}

function bodyOf(log: Log, blocks: readonly BlockEntry[], index: Buffer, environment: Environment): ObjectBody {
  const indexAt = blocks.at(-1)!.position + blocks.at(-1)!.bytes;
  /** Cache the last block: the store's reads need not end at block boundaries, so the next one often begins in it. */
  let last: { readonly block: BlockEntry; readonly bytes: Promise<Buffer> } | undefined;
  const read = async (position: number, length: number): Promise<Buffer> => {
    const bytes = Buffer.allocUnsafe(length);
    const copy = (part: Buffer, at: number): void => {
      if (at < position + length) part.copy(bytes, Math.max(0, at - position), Math.max(0, position - at));
    };
    for (const block of blocks) {
      if (block.position >= position + length || block.position + block.bytes <= position) continue;
      if (last?.block !== block) last = { block, bytes: copyBlock(log, block, environment) };
      copy(await last.bytes, block.position);
    }
    copy(index, indexAt);
    return bytes;
  };
  return { size: indexAt + index.length, read };
}

/** Copies a block and checks the copy, since a mapped page may become unreadable at any time. */
async function copyBlock(log: Log, block: BlockEntry, environment: Environment): Promise<Buffer> {
  const bytes = Buffer.allocUnsafe(block.bytes);
  let at = 0;
  for (const part of (await readBlock(log, block.base, block.end, environment)).parts) {
    at += part.copy(bytes, at);
    await turn(environment);
  }
  if (at === block.bytes && crc32c(bytes, 0, at) === block.crc) return bytes;
  const name = `${log.topic}-${log.partition}`;
  throw new VarveError('CORRUPT_LOG', `${name}: the batches from offset ${block.base} changed during their upload`);
}

/** The block that begins at `base`. The log verifies the batches as it returns them. */
async function readBlock(
  log: Log,
  base: number,
  limit: number,
  environment: Environment,
  visit?: (view: Buffer, position: number) => void,
): Promise<{ readonly parts: Buffer[]; readonly end: number; readonly batchBytes: number; readonly crc: number }> {
  const parts: Buffer[] = [];
  let [end, batchBytes, crc] = [base, 0, 0];
  const add = (part: Buffer): void => {
    parts.push(part);
    if (visit !== undefined) crc = crc32c(part, 0, part.length, crc);
  };
  const isFull = (): boolean => end >= limit || batchBytes >= BLOCK_BYTES;
  while (!isFull()) {
    await (log.warm(end, PIECE_BYTES) ?? turn(environment));
    const { views } = log.viewsFrom(end, PIECE_BYTES);
    if (views.length === 0) throw deleted(log, end);
    for (const view of views) {
      const before = batchBytes;
      for (const at of batchesOf(view, 0, view.length)) {
        if (isFull()) break;
        visit?.(view, at);
        end = lastOffsetAt(view, at) + 1;
        batchBytes += batchSizeAt(view, at);
      }
      if (batchBytes > before) add(view.subarray(0, batchBytes - before));
    }
  }
  const aborted = await log.producerState.abortedBetween(base, end);
  // If the range was deleted meanwhile, the list of its aborted transactions may be incomplete.
  if (base < log.start) throw deleted(log, base);
  if (log.producerState.hasGaps)
    throw new VarveError('CORRUPT_LOG', `${log.topic}-${log.partition}: corrupted batches must be repaired first`);
  add(Buffer.from(JSON.stringify(aborted.map((each) => [each.producerId, each.firstOffset, each.lastOffset]))));
  return { parts, end, batchBytes, crc };
}

function deleted({ topic, partition }: Log, offset: number): VarveError {
  return new VarveError('OFFSET_OUT_OF_RANGE', `${topic}-${partition}: offset ${offset} was deleted during its upload`);
}
