/** Splits the bytes of a segment into intact records and gaps. It needs no index, since that may be damaged too. */
import { VarveError } from '../../errors/errors.js';
import { findCorruption } from '../../log/repair/corruption.js';
import { MachineRecord } from '../../machine/machine-record.js';
import { forEachRecord } from '../../record/decode.js';
import { isLossGapAt } from '../../record/loss-gap.js';
import {
  BATCH_HEADER_BYTES,
  baseOffsetAt,
  batchSizeAt,
  isControlAt,
  lastOffsetAt,
  MAGIC,
  magicAt,
} from '../../record/record-batch.js';
import { headerFault } from '../../segment/header-fault.js';

/** Stands for the offsets that a recovery has skipped, as in machine/committed-records.ts. They are no damage. */
const LOSS = Buffer.of(MachineRecord.Loss);
const KINDS: ReadonlySet<number> = new Set(Object.values(MachineRecord));

export interface StoredSegment {
  readonly path: string;
  readonly length: number;
  /** The segment should hold the offsets [base, end). `end` is infinite if nothing tells where the log ended. */
  readonly base: number;
  readonly end: number;
}

/** A record of a state machine (machine/machine-record.ts). Its buffers are views of the segment. */
export interface StoredRecord {
  readonly offset: number;
  readonly time: number;
  readonly value: Buffer;
  readonly body: Buffer | undefined;
}

/** The offsets [offset, end), which cannot be read. */
export interface Gap {
  readonly offset: number;
  readonly end: number;
  readonly reason: string;
}

export function walkSegment({ path, base, end }: StoredSegment, bytes: Buffer): (StoredRecord | Gap)[] {
  const items: (StoredRecord | Gap)[] = [];
  for (let position = 0, offset = base; offset < end; ) {
    const fault = faultAt(bytes, position, offset);
    if (fault === undefined) {
      if (isLossGapAt(bytes, position)) items.push({ offset, time: 0, value: LOSS, body: undefined });
      else if (!isControlAt(bytes, position)) addRecords(bytes, position, items);
      offset = lastOffsetAt(bytes, position) + 1;
      position += batchSizeAt(bytes, position);
      continue;
    }
    const next = batchAfter(bytes, position, offset, end);
    const gapEnd = next === undefined ? end : baseOffsetAt(bytes, next);
    items.push({ offset, end: gapEnd, reason: `${path}, byte ${position}: ${fault}` });
    offset = gapEnd;
    position = next ?? bytes.length;
  }
  return items;
}

function addRecords(segment: Buffer, position: number, items: (StoredRecord | Gap)[]): void {
  forEachRecord(segment, position, segment.length, (offset, time, bytes, key, keyLength, value, length) => {
    const isKnown = bytes.buffer === segment.buffer && length > 0 && KINDS.has(bytes[value]!);
    if (!isKnown)
      throw new VarveError(
        'DIRECTORY_MISMATCH',
        `the record at offset ${offset} is not that of a table, or is from a later release`,
      );
    const body = keyLength < 0 ? undefined : bytes.subarray(key, key + keyLength);
    items.push({ offset, time, value: bytes.subarray(value, value + length), body });
  });
}

function faultAt(bytes: Buffer, position: number, offset: number): string | undefined {
  if (bytes.length === 0) return 'the file is missing or empty';
  if (isBlank(bytes, position)) return 'no batch follows';
  const fault = headerFault(bytes, position, bytes.length, offset);
  return fault ?? findCorruption([bytes.subarray(position, position + batchSizeAt(bytes, position))], offset)?.fault;
}

/**
 * Finds the first intact batch after a damaged one. A matching CRC is not enough: it leaves out the base offset, and a broker may keep
 * record batches as values. So the batch must also lie within the segment's offsets, and join what follows it.
 */
function batchAfter(bytes: Buffer, damaged: number, offset: number, end: number): number | undefined {
  const fits = (position: number): boolean => {
    if (headerFault(bytes, position, bytes.length, -1) !== undefined) return false;
    const base = baseOffsetAt(bytes, position);
    const nextOffset = lastOffsetAt(bytes, position) + 1;
    if (base <= offset || nextOffset > end) return false;
    const next = position + batchSizeAt(bytes, position);
    const joins = isBlank(bytes, next) || headerFault(bytes, next, Infinity, nextOffset) === undefined;
    return joins && faultAt(bytes, position, base) === undefined;
  };
  // Most damage spares the header. Its length then leads past the batch's values without a look at them.
  if (headerFault(bytes, damaged, bytes.length, offset) === undefined) {
    const next = damaged + batchSizeAt(bytes, damaged);
    if (headerFault(bytes, next, bytes.length, lastOffsetAt(bytes, damaged) + 1) === undefined) return next;
  }
  for (let position = damaged + 1; position + BATCH_HEADER_BYTES <= bytes.length; position++)
    if (magicAt(bytes, position) === MAGIC && fits(position)) return position;
  return undefined;
}

/** Whether the file's end or preallocated zeros are in the place of a header. */
function isBlank(bytes: Buffer, position: number): boolean {
  const header = bytes.subarray(position, position + BATCH_HEADER_BYTES);
  return header.length < BATCH_HEADER_BYTES || header.every((byte) => byte === 0);
}
