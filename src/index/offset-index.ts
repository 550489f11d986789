/**
 * Sparse offset index of one segment: maps an offset to its batch's file position, with an entry about every `indexIntervalBytes`.
 *
 *   .index file: entries, big-endian
 *   +------------------------------+------------------+
 *   | offset − segment base offset | position in .log |
 *   | u32                          | u32              |
 *   +------------------------------+------------------+
 *
 * The offset of an entry is the *last* offset of the batch at its position, as in Kafka. Release 0.1.0 wrote the base offset, and
 * so does recovery for a batch after corrupted bytes; a search that starts at an entry misses nothing with either. Both columns
 * grow strictly. The segment's first batch has no entry, since it lies at 0.
 *
 * `fromBytes` returns undefined for any invalid file, and the caller then rebuilds the index from the log.
 */
import { invariant } from '../errors/errors.js';
import { lastOffsetDeltaAt } from '../record/record-batch.js';

export const OFFSET_INDEX_ENTRY_BYTES = 8;
const INITIAL_ENTRIES = 16;
const NO_ENTRIES = new Uint32Array(0);
/** Entries keep offsets relative to the segment's base in 32 bits. */
export const MAX_RELATIVE_OFFSET = 0xffff_ffff;

export interface OffsetIndexLimits {
  readonly baseOffset: number;
  /** Offset after the segment's last record. */
  readonly endOffset: number;
  /** Bytes of the segment. */
  readonly sizeBytes: number;
}

/** Whether an index entry's offset matches the batch header at `header[at]`. The header may be garbage. */
export function entryMatches(offset: number, header: Buffer, at: number): boolean {
  const base = header.readUInt32BE(at) * 2 ** 32 + header.readUInt32BE(at + 4);
  return offset === base || (offset > base && offset === base + lastOffsetDeltaAt(header, at));
}

export class OffsetIndex {
  readonly baseOffset: number;
  #relativeOffsets = NO_ENTRIES;
  #positions = NO_ENTRIES;
  #count = 0;
  /** The position of the last entry, cached since every append reads it. */
  #lastPosition = 0;

  constructor(baseOffset: number) {
    this.baseOffset = baseOffset;
  }

  /** Parses the index file; undefined if it is malformed or does not match the segment. */
  static fromBytes(bytes: Buffer, limits: OffsetIndexLimits): OffsetIndex | undefined {
    if (bytes.length % OFFSET_INDEX_ENTRY_BYTES !== 0) return undefined;
    const index = new OffsetIndex(limits.baseOffset);
    const span = limits.endOffset - limits.baseOffset;
    let lastOffset = 0;
    let lastPosition = 0;
    for (let pos = 0; pos < bytes.length; pos += OFFSET_INDEX_ENTRY_BYTES) {
      const relativeOffset = bytes.readUInt32BE(pos);
      const position = bytes.readUInt32BE(pos + 4);
      if (relativeOffset <= lastOffset || position <= lastPosition) return undefined;
      if (relativeOffset >= span || position >= limits.sizeBytes) return undefined;
      index.#push(relativeOffset, position);
      lastOffset = relativeOffset;
      lastPosition = position;
    }
    return index;
  }

  /** Encodes the entries from number `first` on. */
  toBytes(first = 0): Buffer {
    const bytes = Buffer.allocUnsafe((this.#count - first) * OFFSET_INDEX_ENTRY_BYTES);
    for (let i = first, at = 0; i < this.#count; i++, at += OFFSET_INDEX_ENTRY_BYTES) {
      bytes.writeUInt32BE(this.#relativeOffsets[i]!, at);
      bytes.writeUInt32BE(this.#positions[i]!, at + 4);
    }
    return bytes;
  }

  get memoryBytes(): number {
    return this.#positions.length * OFFSET_INDEX_ENTRY_BYTES;
  }

  get count(): number {
    return this.#count;
  }

  /** The position of the last entry, or 0 if there is none. The next entry is due `indexIntervalBytes` after it. */
  get lastPosition(): number {
    return this.#lastPosition;
  }

  /** Adds an entry for the batch at `position` that holds `offset`. Both must exceed those of the previous entry. */
  append(offset: number, position: number): void {
    const relativeOffset = offset - this.baseOffset;
    const last = this.#count - 1;
    const lastOffset = last < 0 ? 0 : this.#relativeOffsets[last]!;
    invariant(
      relativeOffset > lastOffset && relativeOffset <= MAX_RELATIVE_OFFSET && position > this.lastPosition,
      () =>
        `offset index: entry (${offset}, ${position}) after (${this.baseOffset + lastOffset}, ${this.lastPosition})`,
    );
    this.#push(relativeOffset, position);
  }

  /** The positions of the entries around `offset`: the batch that holds it begins between them, or after the last entry. */
  rangeOf(offset: number): [from: number, to: number] {
    // The first batch needs no entry. If only the last entries are loaded, the next one is far away.
    if (offset <= this.baseOffset) return [0, 0];
    const entry = this.entryFor(offset);
    return [this.positionAt(entry), this.positionAt(Math.min(entry + 1, this.#count - 1))];
  }

  /**
   * The offset of an index entry. Entry −1 means the segment's first batch, which has no entry and is at position 0.
   */
  offsetAt(entry: number): number {
    return entry < 0 ? this.baseOffset : this.baseOffset + this.#relativeOffsets[entry]!;
  }

  positionAt(entry: number): number {
    return entry < 0 ? 0 : this.#positions[entry]!;
  }

  /** Removes entries of batches at or above `endOffset`. */
  truncateTo(endOffset: number): void {
    this.#count = this.entryFor(endOffset - 1) + 1;
    this.#lastPosition = this.positionAt(this.#count - 1);
  }

  /** The first entry that lies after `position`; −1 if there is none. */
  entryBehind(position: number): number {
    const entry = this.countUpTo(position);
    return entry < this.#count ? entry : -1;
  }

  /** How many entries lie at or before `position`. */
  countUpTo(position: number): number {
    let low = 0;
    let high = this.#count;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (this.#positions[middle]! <= position) low = middle + 1;
      else high = middle;
    }
    return low;
  }

  /** The last entry at or below `offset`; −1 if there is none. */
  entryFor(offset: number): number {
    const relativeOffset = offset - this.baseOffset;
    let low = 0;
    let high = this.#count;
    // Invariant: entries below `low` are ≤ the offset, those from `high` on are greater.
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (this.#relativeOffsets[middle]! <= relativeOffset) low = middle + 1;
      else high = middle;
    }
    return low - 1;
  }

  #push(relativeOffset: number, position: number): void {
    if (this.#count === this.#positions.length) {
      this.#relativeOffsets = doubled(this.#relativeOffsets);
      this.#positions = doubled(this.#positions);
    }
    this.#relativeOffsets[this.#count] = relativeOffset;
    this.#positions[this.#count] = position;
    this.#lastPosition = position;
    this.#count++;
  }
}

/** Arrays start empty, because thousands of logs may have a segment too small for any entry. */
function doubled(array: Uint32Array<ArrayBuffer>): Uint32Array<ArrayBuffer> {
  const larger = new Uint32Array(Math.max(INITIAL_ENTRIES, array.length * 2));
  larger.set(array);
  return larger;
}
