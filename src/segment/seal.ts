/**
 * A seal is the checksum file of a finished segment. It covers what the batches' own CRCs leave out, so it detects corruption of
 * those fields, or another segment's bytes in the file.
 *
 *   .seal file, little-endian
 *   0          8          12         16       24           32       40              48
 *   | VARVSEAL | version  | checksum | length | end offset | batch  | max timestamp | CRC32C of |
 *   |          | u32      | u32      | u64    | u64        | count  | i64, −1: none | [0, 48)   |
 *   |          |          |          |        |            | u64    |               | u32       |
 *
 * The checksum is the CRC32C of topic id (16 bytes), partition (u32), base offset (u64) and then the header (61 bytes) of
 * every batch, in order. A seal can always be recomputed from a segment whose batches are all valid.
 */
import { crc32c } from '../disk/addon.js';
import { BATCH_HEADER_BYTES } from '../record/record-batch.js';

export interface SealIdentity {
  /** The topic's id, as 32 hex digits. */
  readonly topicId: string;
  readonly partition: number;
  readonly base: number;
}

export interface SegmentSeal {
  /** Bytes of whole batches. */
  readonly length: number;
  /** Offset after the last record. */
  readonly end: number;
  readonly batches: number;
  /** The segment's largest timestamp; −1 if there is none. */
  readonly maxTimestamp: number;
  readonly checksum: number;
}

/** A partial seal: the checksum state after a segment's first `length` bytes. Checkpoints store these. */
export type SealMark = readonly [length: number, end: number, batches: number, maxTimestamp: number, checksum: number];

/** The distance between partial seals, which is about the most that must be read back to seal a truncated segment. */
const MARK_INTERVAL_BYTES = 4 * 1024 * 1024;
/**
 * How many partial seals are kept: few, since every checkpoint of the log writes them. After a truncation below the oldest, the whole
 * segment is read back.
 */
const KEPT_MARKS = 4;
const MAGIC = 'VARVSEAL';
const VERSION = 1;
const CRC_AT = 48;
const SEAL_BYTES = 52;

/** Builds a segment's seal from the headers of its batches, in order. */
export class SealBuilder {
  #checksum: number;
  #batches = 0;
  #end: number;
  #length = 0;
  #maxTimestamp = -1;
  /** The latest partial checksums, each of a prefix of the segment, shortest first. */
  readonly #marks: SealMark[];
  #nextMarkAt: number;

  /** @param marks partial seals from another builder for the same segment; this builder continues from the last */
  constructor({ topicId, partition, base }: SealIdentity, marks: readonly SealMark[] = []) {
    const identity = Buffer.alloc(28);
    identity.write(topicId, 0, 'hex');
    identity.writeUInt32LE(partition, 16);
    identity.writeBigUInt64LE(BigInt(base), 20);
    this.#checksum = crc32c(identity, 0, identity.length);
    this.#end = base;
    this.#marks = marks.slice(-KEPT_MARKS - 1);
    const last = this.#marks.pop();
    if (last !== undefined) [this.#length, this.#end, this.#batches, this.#maxTimestamp, this.#checksum] = last;
    this.#nextMarkAt = nextMarkAt(this.#marks.at(-1)?.[0] ?? 0);
  }

  /** Bytes of the batches so far. */
  get length(): number {
    return this.#length;
  }

  add(bytes: Uint8Array, headerAt: number, size: number, lastOffset: number, maxTimestamp: number): void {
    if (this.#length >= this.#nextMarkAt) {
      if (this.#marks.push(this.#mark()) > KEPT_MARKS) this.#marks.shift();
      this.#nextMarkAt = nextMarkAt(this.#length);
    }
    this.#checksum = crc32c(bytes, headerAt, headerAt + BATCH_HEADER_BYTES, this.#checksum);
    this.#batches++;
    this.#length += size;
    this.#end = lastOffset + 1;
    this.#maxTimestamp = Math.max(this.#maxTimestamp, maxTimestamp);
  }

  /** The partial seals valid for a segment of `length` bytes, including the current state unless it was truncated. */
  marks(length: number): SealMark[] {
    return [...this.#marks, this.#mark()].filter((mark) => mark[0] <= length);
  }

  #mark(): SealMark {
    return [this.#length, this.#end, this.#batches, this.#maxTimestamp, this.#checksum];
  }

  seal(): SegmentSeal {
    return {
      length: this.#length,
      end: this.#end,
      batches: this.#batches,
      maxTimestamp: this.#maxTimestamp,
      checksum: this.#checksum,
    };
  }
}

function nextMarkAt(length: number): number {
  return length - (length % MARK_INTERVAL_BYTES) + MARK_INTERVAL_BYTES;
}

export function isSealMark(value: unknown): value is SealMark {
  return Array.isArray(value) && value.length === 5 && value.every(Number.isInteger);
}

export function encodeSeal(seal: SegmentSeal): Buffer {
  const bytes = Buffer.alloc(SEAL_BYTES);
  bytes.write(MAGIC, 0, 'latin1');
  bytes.writeUInt32LE(VERSION, 8);
  bytes.writeUInt32LE(seal.checksum, 12);
  bytes.writeBigUInt64LE(BigInt(seal.length), 16);
  bytes.writeBigUInt64LE(BigInt(seal.end), 24);
  bytes.writeBigUInt64LE(BigInt(seal.batches), 32);
  bytes.writeBigInt64LE(BigInt(seal.maxTimestamp), 40);
  bytes.writeUInt32LE(crc32c(bytes, 0, CRC_AT), CRC_AT);
  return bytes;
}

/** Decodes a seal; undefined if it is invalid. */
export function decodeSeal(bytes: Buffer): SegmentSeal | undefined {
  if (bytes.length !== SEAL_BYTES || bytes.toString('latin1', 0, 8) !== MAGIC) return undefined;
  if (bytes.readUInt32LE(8) !== VERSION || bytes.readUInt32LE(CRC_AT) !== crc32c(bytes, 0, CRC_AT)) return undefined;
  return {
    checksum: bytes.readUInt32LE(12),
    length: Number(bytes.readBigUInt64LE(16)),
    end: Number(bytes.readBigUInt64LE(24)),
    batches: Number(bytes.readBigUInt64LE(32)),
    maxTimestamp: Number(bytes.readBigInt64LE(40)),
  };
}

export function sameSeal(a: SegmentSeal, b: SegmentSeal): boolean {
  return (
    a.checksum === b.checksum &&
    a.length === b.length &&
    a.end === b.end &&
    a.batches === b.batches &&
    a.maxTimestamp === b.maxTimestamp
  );
}
