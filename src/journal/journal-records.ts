/**
 * Encodes and decodes the payloads of the journal's metadata records. The journal itself defines the frame around them (log identity,
 * type, generation, epoch, checksum), and the record that carries batches.
 *
 *   hard state   0        8        12
 *                | term   | vote   | the term in which the replica lost data, |
 *                | u64    | u32    | u64; absent if it lost none              |
 *
 *   truncation   0        8              16        24         32        36
 *                | to     | end segment: | its tag | its new  | new     | count  | then count × (base u64, tag u64):
 *                | u64    | base i64, −1 | u64     | length   | tag u64 | u32    | segments set aside
 *                |        | if none      |         | u64      |         |        |
 *
 *   swap         0        8        16       24          32               40      44
 *                | end    | tag    | length | largest   | tombstones     | count | then count × (base u64, tag u64):
 *                | u64    | u64    | u64    | timestamp | removed to u64 | u32   | segments replaced
 *                |        |        |        | i64       |                |       |
 *
 *   log start    | offset u64 | tombstones removed to u64, optional |
 *   relaxed      | 0 or 1 u8  |
 *   reset        UTF-8 JSON, as the type `Reset` has it
 *   remote       the text of `LogState.remote`; empty: none
 *
 * Integers are little-endian. A truncation at `to` cuts the end segment at its new length and starts a new segment (base = to, new
 * tag). A reset empties the log, which continues in a new segment. Both begin a new generation, which is in the record's frame. A
 * swap replaces segments with the one compacted from them (base of the first, new tag), which holds the same offsets, up to `end`. It
 * may end with one more u64, the offset to compact again from. `relaxed` is 1 while the log may acknowledge records that are not fsynced.
 *
 * In the frame, the segment's base offset, the position, the last offset and the bound of the high watermark are zero, except in batches
 * and durable marks, and for the high watermark in a log start.
 */
import { DURABLE_MARK_RECORD_TYPE, STORED_RECORD_TYPE } from '../disk/journal-format.js';
import { VarveError } from '../errors/errors.js';
import type { HardState } from '../raft/types.js';
import type { SegmentName } from '../segment/file-names.js';
import { type ConfigurationRow, isConfigurationRow } from './configuration-history.js';
import { type HiddenRow, isHiddenRow } from './hidden-batches.js';

/** Types of journal records. The types for stored batches and durable marks are defined by the journal itself. */
export const RecordType = {
  Batches: STORED_RECORD_TYPE,
  HardState: 2,
  Truncation: 3,
  LogStart: 4,
  Relaxed: 5,
  DurableMark: DURABLE_MARK_RECORD_TYPE,
  Swap: 7,
  Reset: 8,
  Remote: 9,
} as const;

export interface Truncation {
  readonly to: number;
  /** The segment that is cut to `endLength`; undefined if `to` is the base offset of the first removed segment. */
  readonly endSegment: SegmentName | undefined;
  readonly endLength: number;
  /** The file name tag of the new segment that starts at `to`. */
  readonly newTag: number;
  readonly removed: readonly SegmentName[];
}

/** A journal record that replaces adjacent segments with one compacted segment. */
export interface Swap {
  /** The replaced segments in offset order, at least one. The first one's base is that of the new segment. */
  readonly replaced: readonly SegmentName[];
  readonly tag: number;
  /** Bytes of the new segment. */
  readonly length: number;
  /** The offset after the new segment's last batch. */
  readonly end: number;
  /** The new segment's largest timestamp; −1 if no batch has one. */
  readonly maxTimestamp: number;
  /** Tombstones below this offset may have been removed; 0: none. */
  readonly tombstonesRemovedTo: number;
  /** The offset from which compaction must restart, after a repair has restored uncompacted records. */
  readonly compactedTo?: number;
}

/** A journal record that empties a log, and restarts its epoch and configuration history. */
export interface Reset {
  /** The first offset that readers see. */
  readonly logStart: number;
  /** The base offset and tag of the new segment. The base is below the log start if the first batch straddles the log start. */
  readonly segment: SegmentName;
  readonly removed: readonly SegmentName[];
  readonly epochs: readonly (readonly [epoch: number, start: number])[];
  readonly configurations: readonly ConfigurationRow[];
  readonly hidden?: HiddenRow;
}

const HARD_STATE_BYTES = 12;
const ABSTAINING_STATE_BYTES = 20;
const TRUNCATION_BYTES = 44;
const SWAP_BYTES = 44;
const SEGMENT_BYTES = 16;

export function encodeHardState(state: HardState): Buffer {
  const { term, vote, forgot } = state;
  const payload = Buffer.allocUnsafe(forgot === undefined ? HARD_STATE_BYTES : ABSTAINING_STATE_BYTES);
  writeUint64(payload, 0, term);
  payload.writeUInt32LE(vote, 8);
  if (forgot !== undefined) writeUint64(payload, 12, forgot);
  return payload;
}

export function decodeHardState(payload: Buffer): HardState {
  if (payload.length !== ABSTAINING_STATE_BYTES) checkLength('hard state', payload, HARD_STATE_BYTES);
  const state = { term: readUint64(payload, 0), vote: payload.readUInt32LE(8) };
  return payload.length === HARD_STATE_BYTES ? state : { ...state, forgot: readUint64(payload, 12) };
}

export function encodeTruncation(truncation: Truncation): Buffer {
  const { to, endSegment, endLength, newTag, removed } = truncation;
  const payload = Buffer.allocUnsafe(TRUNCATION_BYTES + removed.length * SEGMENT_BYTES);
  writeUint64(payload, 0, to);
  payload.writeBigInt64LE(BigInt(endSegment?.base ?? -1), 8);
  writeUint64(payload, 16, endSegment?.tag ?? 0);
  writeUint64(payload, 24, endLength);
  writeUint64(payload, 32, newTag);
  payload.writeUInt32LE(removed.length, 40);
  writeSegments(payload, TRUNCATION_BYTES, removed);
  return payload;
}

export function decodeTruncation(payload: Buffer): Truncation {
  if (payload.length < TRUNCATION_BYTES) checkLength('truncation', payload, TRUNCATION_BYTES);
  const count = payload.readUInt32LE(40);
  checkLength('truncation', payload, TRUNCATION_BYTES + count * SEGMENT_BYTES);
  const endBase = Number(payload.readBigInt64LE(8));
  return {
    to: readUint64(payload, 0),
    endSegment: endBase < 0 ? undefined : { base: endBase, tag: readUint64(payload, 16) },
    endLength: readUint64(payload, 24),
    newTag: readUint64(payload, 32),
    removed: readSegments(payload, TRUNCATION_BYTES),
  };
}

export function encodeSwap(swap: Swap): Buffer {
  const { compactedTo } = swap;
  const length = SWAP_BYTES + swap.replaced.length * SEGMENT_BYTES;
  const payload = Buffer.allocUnsafe(length + (compactedTo === undefined ? 0 : 8));
  writeUint64(payload, 0, swap.end);
  writeUint64(payload, 8, swap.tag);
  writeUint64(payload, 16, swap.length);
  payload.writeBigInt64LE(BigInt(swap.maxTimestamp), 24);
  writeUint64(payload, 32, swap.tombstonesRemovedTo);
  payload.writeUInt32LE(swap.replaced.length, 40);
  writeSegments(payload, SWAP_BYTES, swap.replaced);
  if (compactedTo !== undefined) writeUint64(payload, length, compactedTo);
  return payload;
}

export function decodeSwap(payload: Buffer): Swap {
  if (payload.length < SWAP_BYTES + SEGMENT_BYTES) checkLength('swap', payload, SWAP_BYTES + SEGMENT_BYTES);
  const length = SWAP_BYTES + payload.readUInt32LE(40) * SEGMENT_BYTES;
  const hasCompactedTo = payload.length === length + 8;
  if (!hasCompactedTo) checkLength('swap', payload, length);
  return {
    end: readUint64(payload, 0),
    tag: readUint64(payload, 8),
    length: readUint64(payload, 16),
    maxTimestamp: Number(payload.readBigInt64LE(24)),
    tombstonesRemovedTo: readUint64(payload, 32),
    replaced: readSegments(payload.subarray(0, length), SWAP_BYTES),
    ...(hasCompactedTo && { compactedTo: readUint64(payload, length) }),
  };
}

export function encodeReset(reset: Reset): Buffer {
  return Buffer.from(JSON.stringify(reset));
}

export function decodeReset(payload: Buffer): Reset {
  try {
    const reset = JSON.parse(payload.toString('utf8')) as Reset;
    const { logStart, segment, removed, epochs, configurations } = reset;
    const numbers = [logStart, segment.base, segment.tag, ...removed.flatMap(({ base, tag }) => [base, tag])];
    const areNumbers = [...numbers, ...epochs.flat()].every((number) => Number.isSafeInteger(number) && number >= 0);
    if (areNumbers && configurations.every(isConfigurationRow) && isHiddenRow(reset.hidden ?? [0])) return reset;
  } catch {
    // Invalid content is reported by the error thrown below.
  }
  throw new VarveError('CORRUPT_JOURNAL', "journal record 'reset': this build cannot read it");
}

/** @param tombstonesRemovedTo a follower's copy of its leader's value */
export function encodeLogStart(offset: number, tombstonesRemovedTo?: number): Buffer {
  const payload = Buffer.allocUnsafe(tombstonesRemovedTo === undefined ? 8 : 16);
  if (tombstonesRemovedTo !== undefined) writeUint64(payload, 8, tombstonesRemovedTo);
  writeUint64(payload, 0, offset);
  return payload;
}

export function decodeLogStart(payload: Buffer): number {
  if (payload.length !== 16) checkLength('log start', payload, 8);
  return readUint64(payload, 0);
}

/** The second field of a log start record; 0 if it has none. */
export function decodeTombstonesRemoved(payload: Buffer): number {
  return payload.length === 16 ? readUint64(payload, 8) : 0;
}

export function encodeRelaxed(relaxed: boolean): Buffer {
  return Buffer.of(relaxed ? 1 : 0);
}

export function decodeRelaxed(payload: Buffer): boolean {
  checkLength('relaxed', payload, 1);
  return payload[0] === 1;
}

function writeSegments(payload: Buffer, from: number, names: readonly SegmentName[]): void {
  names.forEach(({ base, tag }, i) => {
    writeUint64(payload, from + i * SEGMENT_BYTES, base);
    writeUint64(payload, from + i * SEGMENT_BYTES + 8, tag);
  });
}

/** Reads segment names up to the end of the payload. */
function readSegments(payload: Buffer, from: number): SegmentName[] {
  const names: SegmentName[] = [];
  for (let at = from; at < payload.length; at += SEGMENT_BYTES) {
    names.push({ base: readUint64(payload, at), tag: readUint64(payload, at + 8) });
  }
  return names;
}

function writeUint64(buf: Buffer, at: number, value: number): void {
  buf.writeBigUInt64LE(BigInt(value), at);
}

function readUint64(buf: Buffer, at: number): number {
  const value = buf.readBigUInt64LE(at);
  if (value > BigInt(Number.MAX_SAFE_INTEGER)) {
    throw new VarveError('CORRUPT_JOURNAL', `journal record: ${value} is outside the range of offsets (below 2^53)`);
  }
  return Number(value);
}

function checkLength(what: string, payload: Buffer, expected: number): void {
  if (payload.length !== expected) {
    throw new VarveError(
      'CORRUPT_JOURNAL',
      `journal record '${what}' of ${payload.length} bytes, expected ${expected}: this build cannot read it`,
    );
  }
}
