/**
 * Splits Zstandard data (RFC 8878) into its frames, and bounds the output of each without decompressing it.
 *
 *   +------------+------------+-----------+------------+--------------+----------------------------+----------+
 *   | magic      | descriptor | window    | dictionary | content size | blocks: u24 = last (bit 0),| checksum |
 *   | 0xFD2FB528 | u8         | u8, if …  | id, 0–4    | 0, 1, 2, 4   | type (1–2), size (3–23);   | u32, if …|
 *   | u32        |            |           | bytes      | or 8 bytes   | data                       |          |
 *   +------------+------------+-----------+------------+--------------+----------------------------+----------+
 *
 * Streaming writers, such as Kafka's Java client, omit the content size. The bound then comes from the blocks: a raw or RLE block
 * declares its output size, and a compressed one expands to at most 128 KiB.
 *
 * Kafka reads any number of frames as one stream. It passes over skippable frames: a magic of 0x184D2A5?, a size u32, and that many bytes.
 */
import { VarveError } from '../errors/errors.js';
import { type DecompressionLimits, outputBoundBytes, outputTooLarge, undecodable } from './limits.js';

const MAGIC = 0xfd2fb528;
const SKIPPABLE_MAGIC = 0x184d2a50;
const SKIPPABLE_HEADER_BYTES = 8;
const BLOCK_MAX_BYTES = 128 * 1024;
/** The largest window: what zstd level 22 declares for a stream of unknown size, and the most that libzstd decodes by default. */
const WINDOW_MAX_BYTES = 128 * 1024 * 1024;
/** Each frame costs a call of the decoder, however small it is, so the limit on size alone would not bound the time. */
const FRAMES_MAX = 4096;

export interface ZstdFrame {
  readonly bytes: Buffer;
  /** The size of the output, if the header declares it. */
  readonly contentBytes: number | undefined;
  /** The most output that the blocks can have. */
  readonly mostBytes: number;
}

/**
 * The frames of a batch's records, without the skippable ones.
 * @throws VarveError UNSUPPORTED_CODEC, BATCH_TOO_LARGE
 */
export function zstdFramesOf(packed: Buffer): ZstdFrame[] {
  const frames: ZstdFrame[] = [];
  let pos = 0;
  do {
    if (pos + SKIPPABLE_HEADER_BYTES <= packed.length && (packed.readUInt32LE(pos) & ~0xf) === SKIPPABLE_MAGIC) {
      const size = SKIPPABLE_HEADER_BYTES + packed.readUInt32LE(pos + 4);
      need(packed, pos, size);
      pos += size;
      continue;
    }
    if (frames.length === FRAMES_MAX)
      throw new VarveError('BATCH_TOO_LARGE', `zstd: a batch has more than ${FRAMES_MAX} frames: compress it as one`);
    const frame = readFrame(packed, pos);
    frames.push(frame);
    pos += frame.bytes.length;
  } while (pos < packed.length);
  return frames;
}

/** Holds the frames of one batch to one limit on size, and collects their output. The caller decompresses each frame. */
export class ZstdOutput {
  readonly #packedBytes: number;
  readonly #boundBytes: number;
  readonly parts: Buffer[] = [];
  #leftBytes: number;

  constructor(packed: Buffer, limits: DecompressionLimits) {
    this.#packedBytes = packed.length;
    this.#boundBytes = outputBoundBytes(limits, packed.length);
    this.#leftBytes = this.#boundBytes;
  }

  /**
   * @returns the most bytes that the frame may decompress to
   * @throws VarveError BATCH_TOO_LARGE
   */
  admit({ contentBytes = 0, mostBytes }: ZstdFrame): number {
    // Allow one block more than the limit, since the last compressed block seldom expands to its maximum.
    if (contentBytes > this.#leftBytes || mostBytes > this.#leftBytes + BLOCK_MAX_BYTES) throw this.tooLarge();
    return this.#leftBytes;
  }

  /** @throws VarveError BATCH_TOO_LARGE */
  add(plain: Buffer): void {
    if (plain.length > this.#leftBytes) throw this.tooLarge();
    this.#leftBytes -= plain.length;
    this.parts.push(plain);
  }

  tooLarge(): VarveError {
    return outputTooLarge('zstd', this.#packedBytes, this.#boundBytes);
  }
}

function readFrame(packed: Buffer, start: number): ZstdFrame {
  const { end, windowBytes, contentBytes, hasChecksum } = readHeader(packed, start);
  // A decoder reserves the frame's whole window, but uses no more of it than the output needs, so limit the smaller of the two.
  if (Math.min(windowBytes, contentBytes ?? windowBytes) > WINDOW_MAX_BYTES) {
    throw outputTooLarge('zstd', packed.length, WINDOW_MAX_BYTES);
  }
  const blockMaxBytes = Math.min(BLOCK_MAX_BYTES, windowBytes);
  let pos = end;
  let mostBytes = 0;
  let last = false;
  while (!last) {
    need(packed, pos, 3);
    const word = packed.readUIntLE(pos, 3);
    pos += 3;
    last = (word & 1) === 1;
    const type = (word >> 1) & 3;
    const size = word >> 3;
    if (type === 3 || size > blockMaxBytes) throw undecodable('zstd', `invalid block header at ${pos - 3}`);
    const isCompressed = type === 2;
    const isRepeated = type === 1;
    mostBytes += isCompressed ? blockMaxBytes : size;
    const dataBytes = isRepeated ? 1 : size;
    need(packed, pos, dataBytes);
    pos += dataBytes;
  }
  if (hasChecksum) {
    need(packed, pos, 4);
    pos += 4;
  }
  return { bytes: packed.subarray(start, pos), contentBytes, mostBytes };
}

interface FrameHeader {
  readonly end: number;
  readonly windowBytes: number;
  readonly contentBytes: number | undefined;
  readonly hasChecksum: boolean;
}

function readHeader(packed: Buffer, start: number): FrameHeader {
  if (packed.length < start + 6 || packed.readUInt32LE(start) !== MAGIC)
    throw undecodable('zstd', `not a Zstandard frame at ${start}`);
  const descriptor = packed[start + 4]!;
  if ((descriptor & 0x08) !== 0) throw undecodable('zstd', 'a reserved bit of the frame descriptor is set');
  const isSingleSegment = (descriptor & 0x20) !== 0;
  let pos = start + 5;
  let windowBytes = 0;
  if (!isSingleSegment) {
    const window = packed[pos++]!;
    const base = 2 ** (10 + (window >> 3));
    windowBytes = base + (base / 8) * (window & 7);
  }
  const dictionaryIdBytes = [0, 1, 2, 4][descriptor & 3]!;
  need(packed, pos, dictionaryIdBytes);
  for (let i = 0; i < dictionaryIdBytes; i++) {
    if (packed[pos + i] !== 0) throw undecodable('zstd', 'it needs a dictionary');
  }
  pos += dictionaryIdBytes;
  const contentSizeBytes = [isSingleSegment ? 1 : 0, 2, 4, 8][descriptor >> 6]!;
  need(packed, pos, contentSizeBytes);
  const contentBytes = readContentSize(packed, pos, contentSizeBytes);
  return {
    end: pos + contentSizeBytes,
    windowBytes: isSingleSegment ? contentBytes! : windowBytes,
    contentBytes,
    hasChecksum: (descriptor & 0x04) !== 0,
  };
}

function readContentSize(packed: Buffer, pos: number, bytes: number): number | undefined {
  switch (bytes) {
    case 0:
      return undefined;
    case 1:
      return packed[pos]!;
    case 2:
      return packed.readUInt16LE(pos) + 256;
    case 4:
      return packed.readUInt32LE(pos);
    default:
      return packed.readUInt32LE(pos) + packed.readUInt32LE(pos + 4) * 0x1_0000_0000;
  }
}

function need(packed: Buffer, pos: number, bytes: number): void {
  if (pos + bytes > packed.length) throw undecodable('zstd', `the frame is truncated after ${packed.length} bytes`);
}
