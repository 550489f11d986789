/**
 * Control batches: batches that the partition itself writes into its log. They take one offset, have attribute bit 5
 * set, are never compressed, and consumers skip them.
 *
 *   key of the one record    value of the one record
 *   +-------------+--------+  +-----------------------------------+
 *   | version     | type   |  | opaque here: whoever defines the  |
 *   | i16 = 0     | i16    |  | type defines its bytes            |
 *   +-------------+--------+  +-----------------------------------+
 *
 * Kafka's types are 0 (abort) to 6; ours start at 1000, so that tools never mistake one for the other.
 *
 * In a topic with dense offsets, the record has a stamp: a header "varve.hidden" whose value (i64) is the number of stamped
 * batches before it (src/journal/hidden-batches.ts).
 */
import { VarveError } from '../errors/errors.js';
import { BatchBuilder } from './batch-builder.js';
import { withNewCrc } from './batch-header.js';
import { forEachRecord } from './decode.js';
import {
  ATTRIBUTES_AT,
  baseOffsetAt,
  CONTROL_BIT,
  hasProducerAt,
  isControlAt,
  stampBatch,
  writeInt64,
} from './record-batch.js';
import { readHeaders } from './record-visitor.js';
import type { Header } from './types.js';

/** Varve's control batch types. */
export const ControlKind = {
  /** The first batch of every leader epoch. */
  LeaderChange: 1000,
  /** Moves the log start of every replica. */
  LogStart: 1001,
  /** A membership change; the log keeps the history of it (src/journal/configuration-history.ts). */
  Configuration: 1002,
} as const;
export type ControlKind = (typeof ControlKind)[keyof typeof ControlKind];

const KEY_BYTES = 4;
const VERSION = 0;
const STAMP_KEY = 'varve.hidden';
const INT64_BYTES = 8;

export interface ControlRecord {
  readonly offset: number;
  readonly timestamp: number;
  /** The control type: a ControlKind for Varve's batches, and any value for batches that other programs wrote. */
  readonly type: number;
  readonly value: Buffer;
  /** The number of hidden batches before this one. Set only for a hidden batch. */
  readonly stamp?: number;
  /** The record's headers, except the one that holds `stamp`. */
  readonly headers?: readonly Header[];
}

/**
 * Encodes a whole control batch with its offset and epoch.
 * @param stamp the number of hidden batches before it; if given, the batch is hidden from clients
 */
export function encodeControlBatch(
  type: number,
  value: Uint8Array,
  baseOffset: number,
  epoch: number,
  timestamp: number,
  stamp?: number,
  headers: readonly Header[] = [],
): Buffer {
  const key = Buffer.alloc(KEY_BYTES);
  key.writeInt16BE(VERSION, 0);
  key.writeInt16BE(type, 2);
  const builder = new BatchBuilder({ initialBytes: 128 + value.length });
  builder.append(timestamp, key, value, stamp === undefined ? headers : [int64Header(STAMP_KEY, stamp), ...headers]);
  const batch = builder.finish();
  batch.writeInt16BE(CONTROL_BIT, ATTRIBUTES_AT);
  stampBatch(batch, 0, baseOffset, epoch);
  return withNewCrc(batch);
}

/**
 * Decodes the control batch at `pos`. The value is a view.
 * @throws VarveError CORRUPT_BATCH when it is not a control batch of one record with a control key
 */
export function decodeControlBatch(buf: Buffer, pos = 0, limit = buf.length): ControlRecord {
  const found: ControlRecord[] = [];
  forEachRecord(buf, pos, limit, (offset, timestamp, bytes, keyStart, keyLength, valueStart, valueLength, ...at) => {
    if (keyLength < KEY_BYTES || bytes.readInt16BE(keyStart) !== VERSION) {
      throw corrupt(pos, 'its key is not two 16-bit numbers, the first of them 0');
    }
    const value = bytes.subarray(valueStart, valueStart + Math.max(0, valueLength));
    const headers = readHeaders(bytes, ...at);
    const stamp = int64Of(headers, STAMP_KEY);
    const others = headers.filter(({ key }) => key !== STAMP_KEY);
    found.push({
      ...{ offset, timestamp, type: bytes.readInt16BE(keyStart + 2), value },
      ...(stamp !== undefined && { stamp }),
      ...(others.length > 0 && { headers: others }),
    });
  });
  if (!isControlAt(buf, pos)) throw corrupt(pos, 'the control bit is not set');
  const [record] = found;
  if (record === undefined || found.length !== 1) throw corrupt(pos, `it holds ${found.length} records instead of one`);
  return record;
}

/** True for one of Raft's control batches, as opposed to a transaction marker. */
export function isRaftBatchAt(buf: Buffer, pos: number): boolean {
  return isControlAt(buf, pos) && !hasProducerAt(buf, pos);
}

/** The stamp (number of earlier hidden batches) of the batch at `pos`; undefined if it is not a hidden control batch. */
export function stampAt(buf: Buffer, pos: number): number | undefined {
  if (!isRaftBatchAt(buf, pos)) return undefined;
  try {
    return decodeControlBatch(buf, pos).stamp;
  } catch {
    // Another program wrote this control batch.
    return undefined;
  }
}

/** A record header of the Raft control batch at `pos`; undefined if it is missing, or for any other batch. */
export function raftHeaderAt(buf: Buffer, pos: number, key: string): Buffer | undefined {
  if (!isRaftBatchAt(buf, pos)) return undefined;
  try {
    const value = decodeControlBatch(buf, pos).headers?.find((header) => header.key === key)?.value;
    return value ? Buffer.from(value) : undefined;
  } catch {
    // Another program wrote this control batch.
    return undefined;
  }
}

export function int64Header(key: string, number: number): Header {
  const value = Buffer.alloc(INT64_BYTES);
  writeInt64(value, 0, number);
  return { key, value };
}

export function int64Of(headers: readonly Header[] | undefined, key: string): number | undefined {
  const value = headers?.find((header) => header.key === key)?.value;
  return value?.length === INT64_BYTES ? Number(Buffer.from(value).readBigInt64BE()) : undefined;
}

function corrupt(pos: number, what: string): VarveError {
  return new VarveError('CORRUPT_BATCH', `control batch at position ${pos}: ${what}`);
}

/** The new log start in the control batch at `position`; undefined if it is not a LogStart batch. */
export function decodeLogStart(bytes: Buffer, position: number): number | undefined {
  const { type, value } = decodeControlBatch(bytes, position);
  if (type !== ControlKind.LogStart || value.length !== 8) return undefined;
  return Number(value.readBigInt64BE());
}

/** Whether the batch at `pos` moves the log start to its own offset. */
export function deletesAllBefore(buf: Buffer, pos: number): boolean {
  try {
    return isControlAt(buf, pos) && decodeLogStart(buf, pos) === baseOffsetAt(buf, pos);
  } catch {
    // Another program wrote this control batch.
    return false;
  }
}
