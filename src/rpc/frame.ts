/**
 * Encodes frames (format in protocol.ts) into the buffers of one gathered write, and decodes them from the chunks that
 * TCP delivers.
 *
 * The decoder checks lengths before it allocates anything. A frame that lies within one chunk is returned as views of
 * that chunk. A frame that spans chunks gets its own buffer, into which the rest is read (`missing`) or copied. Either
 * way the receiver owns the bytes of `header` and `body`, and may modify and keep them; with a `FrameMemory`, only
 * until `onFrame` returns.
 *
 * Handshakes, and all frames between nodes, are *sealed*: their header begins with a checksum of the prefix and header.
 * Batches have their own CRC, but a flipped bit in a term or an offset would go unnoticed. The checksum is verified as
 * soon as the header has arrived, so the decoder does not wait for the rest of a corrupted length.
 *
 * After FRAME_TOO_LARGE or PROTOCOL_ERROR the stream cannot be resynchronised, so the decoder refuses everything that
 * follows.
 */
import { Packr, Unpackr } from 'msgpackr/pack';
import { crc32c } from '../disk/addon.js';
import { VarveError } from '../errors/errors.js';
import { isPlainMsgpack } from '../input/plain-msgpack.js';
import type { FrameMemory, FrameRoom } from './frame-memory.js';
import { MAX_FRAME_BYTES, MAX_HEADER_BYTES } from './protocol.js';

/** Bytes before the header. */
const FRAME_PREFIX_BYTES = 12;

/** Bytes of the prefix that `length` counts: type, header length and correlation id. */
const COUNTED_PREFIX_BYTES = FRAME_PREFIX_BYTES - 4;

export interface Frame {
  readonly type: number;
  readonly correlationId: number;
  /** The frame's header, still packed: see `unpackHeader`. */
  readonly header: Buffer;
  readonly body: Buffer;
}

// Allow only plain arrays and objects. msgpackr would compile a peer's record definitions into code, and references
// would let a few bytes expand into many copies of a long string.
const packr = new Packr({ useRecords: false });
const unpackr = new Unpackr({ useRecords: false, structuredClone: false, int64AsType: 'number' });

/** The size of the checksum in front of a frame's header, if it has one: the CRC-32C of the prefix and the header. */
const SEAL_BYTES = 4;

/** msgpackr's RESERVE_START_SPACE: the low byte of the option says how many bytes to leave free before the value. */
const RESERVE_START = 2048;

const packWithPrefix = packr.pack.bind(packr) as unknown as (value: unknown, options: number) => Buffer;

/**
 * The first buffer of a frame: prefix and header. The body's buffers follow it on the wire.
 * @throws VarveError FRAME_TOO_LARGE: nothing was sent
 */
export function encodeFrame(
  type: number,
  correlationId: number,
  header: readonly unknown[],
  bodyBytes: number,
  maxFrameBytes: number = MAX_FRAME_BYTES,
  isSealed = false,
): Buffer {
  const reserved = isSealed ? FRAME_PREFIX_BYTES + SEAL_BYTES : FRAME_PREFIX_BYTES;
  const buffer = packWithPrefix(header, RESERVE_START | reserved);
  const headerBytes = buffer.length - FRAME_PREFIX_BYTES;
  const length = COUNTED_PREFIX_BYTES + headerBytes + bodyBytes;
  if (headerBytes > MAX_HEADER_BYTES) {
    throw new VarveError(
      'FRAME_TOO_LARGE',
      `a frame header of ${headerBytes} bytes exceeds the limit of ${MAX_HEADER_BYTES}`,
    );
  }
  if (length > maxFrameBytes) {
    throw new VarveError('FRAME_TOO_LARGE', `a frame of ${length} bytes exceeds the limit of ${maxFrameBytes}`);
  }
  buffer.writeUInt32BE(length, 0);
  buffer.writeUInt32BE(type * 0x1000000 + headerBytes, 4);
  buffer.writeUInt32BE(correlationId, 8);
  if (isSealed) buffer.writeUInt32BE(sealOf(buffer, 0, buffer, reserved, buffer.length), FRAME_PREFIX_BYTES);
  return buffer;
}

function sealOf(prefix: Buffer, prefixAt: number, bytes: Buffer, start: number, end: number): number {
  return crc32c(bytes, start, end, crc32c(prefix, prefixAt, prefixAt + FRAME_PREFIX_BYTES));
}

/** @throws VarveError PROTOCOL_ERROR when the bytes are not one msgpack array. */
export function unpackHeader(header: Buffer): unknown[] {
  if (!isPlainMsgpack(header))
    throw new VarveError('PROTOCOL_ERROR', 'a frame header is not msgpack, or uses an extension that is not allowed');
  let value: unknown;
  try {
    value = unpackr.unpack(header);
  } catch (cause) {
    throw new VarveError('PROTOCOL_ERROR', `a frame header of ${header.length} bytes is not msgpack`, { cause });
  }
  if (!Array.isArray(value)) throw new VarveError('PROTOCOL_ERROR', 'a frame header is not an array');
  return value;
}

const NO_BYTES: Buffer = Buffer.alloc(0);

/** Splits a byte stream into frames. It holds at most one incomplete frame, and allocates it only when `room` allows. */
export class FrameDecoder {
  /** Largest frame accepted, by its length field. May be changed between frames. */
  maxFrameBytes: number;
  /** Whether the following frames have a header checksum. */
  isSealed = false;
  /** The memory budget for frames that span chunks. Default: unlimited. */
  room: FrameRoom | undefined;
  /** Called when memory has become available for the frame that waited. The owner must then call `proceed`. */
  onRoom: (() => void) | undefined;
  /** The number of frames decoded so far. */
  frames = 0;
  readonly #onFrame: (frame: Frame) => void;
  readonly #prefix = Buffer.allocUnsafeSlow(FRAME_PREFIX_BYTES);
  #prefixBytes = 0;
  /** Header and body of a frame that spans chunks; undefined between frames. */
  #partial: Buffer | undefined;
  #partialBytes = 0;
  /** The frame's header was incomplete in its first chunk. */
  #lacksHeader = false;
  /** The pooled buffer that holds `#partial`, if any. */
  #borrowed: Buffer | undefined;
  /** Chunks received while a frame waits for memory. */
  #unread: Buffer[] | undefined;
  readonly #memory: FrameMemory | undefined;
  #failed = false;

  constructor(maxFrameBytes: number, onFrame: (frame: Frame) => void, memory?: FrameMemory) {
    this.maxFrameBytes = maxFrameBytes;
    this.#onFrame = onFrame;
    this.#memory = memory;
  }

  /**
   * Decodes the next chunk, and calls `onFrame` for each completed frame. Frames may be views of the chunk, so do not
   * reuse it.
   * @throws VarveError FRAME_TOO_LARGE, PROTOCOL_ERROR
   */
  push(chunk: Buffer): void {
    if (this.#unread !== undefined) {
      this.#unread.push(chunk);
      return;
    }
    let at = 0;
    while (at < chunk.length && !this.#failed) {
      if (this.#partial !== undefined) {
        at = this.#fillPartial(this.#partial, chunk, at);
      } else if (this.#prefixBytes === 0 && chunk.length - at >= FRAME_PREFIX_BYTES) {
        at = this.#begin(chunk, at, chunk, at + FRAME_PREFIX_BYTES);
      } else {
        const take = Math.min(FRAME_PREFIX_BYTES - this.#prefixBytes, chunk.length - at);
        chunk.copy(this.#prefix, this.#prefixBytes, at, at + take);
        this.#prefixBytes += take;
        at += take;
        // Reject an invalid length as soon as its four bytes have arrived, without waiting for the rest of the prefix.
        if (this.#prefixBytes >= 4) this.#checkLength(this.#prefix.readUInt32BE(0));
        if (this.#prefixBytes === FRAME_PREFIX_BYTES) at = this.#begin(this.#prefix, 0, chunk, at);
      }
    }
  }

  /** The unfilled part of the incomplete frame's buffer. A socket can read directly into it, which saves a copy. */
  get missing(): Buffer | undefined {
    return this.#partial?.subarray(this.#partialBytes);
  }

  /** Whether a frame is waiting for memory, in which case the stream should not be read. */
  get isWaiting(): boolean {
    return this.#unread !== undefined;
  }

  /** Continues decoding the frame that waited for memory. @throws VarveError as `push` */
  proceed(): void {
    const unread = this.#unread;
    if (unread === undefined) return;
    this.#unread = undefined;
    this.#allocate(this.#prefix.readUInt32BE(0) - COUNTED_PREFIX_BYTES);
    for (const chunk of unread) this.push(chunk);
  }

  /** True when the stream may end here without cutting a frame. */
  get atBoundary(): boolean {
    return this.#partial === undefined && this.#prefixBytes === 0;
  }

  /** Makes the decoder refuse all further input, because the connection is closing. */
  stop(): void {
    this.#failed = true;
    this.#partial = undefined;
    this.#borrowed = undefined;
    this.#unread = undefined;
    this.room?.give(this);
  }

  #checkLength(length: number): void {
    if (length > this.maxFrameBytes) {
      this.stop();
      throw new VarveError('FRAME_TOO_LARGE', `a frame of ${length} bytes exceeds the limit of ${this.maxFrameBytes}`);
    }
    if (length < COUNTED_PREFIX_BYTES) {
      this.stop();
      throw new VarveError('PROTOCOL_ERROR', `a frame declares ${length} bytes, fewer than its own prefix`);
    }
  }

  /**
   * Starts a frame whose prefix is complete: emits it if the chunk holds all of it, else allocates it. Returns the new
   * chunk position.
   */
  #begin(prefix: Buffer, prefixAt: number, chunk: Buffer, at: number): number {
    const length = prefix.readUInt32BE(prefixAt);
    this.#checkLength(length);
    const headerBytes = prefix.readUInt32BE(prefixAt + 4) & 0xffffff;
    const rest = length - COUNTED_PREFIX_BYTES;
    if (headerBytes > rest || headerBytes > MAX_HEADER_BYTES) {
      this.stop();
      throw new VarveError('PROTOCOL_ERROR', `a frame of ${length} bytes declares a header of ${headerBytes} bytes`);
    }
    this.#lacksHeader = chunk.length - at < headerBytes;
    if (!this.#lacksHeader) this.#checkSeal(prefix, prefixAt, chunk, at, headerBytes);
    if (chunk.length - at >= rest) {
      this.#prefixBytes = 0;
      this.#emit(prefix, prefixAt, chunk, at, headerBytes, rest);
      return at + rest;
    }
    if (prefix !== this.#prefix) prefix.copy(this.#prefix, 0, prefixAt, prefixAt + FRAME_PREFIX_BYTES);
    this.#prefixBytes = FRAME_PREFIX_BYTES;
    if (this.room?.take(this, rest, () => this.onRoom?.()) === false) {
      this.#unread = [chunk.subarray(at)];
      return chunk.length;
    }
    return this.#fillPartial(this.#allocate(rest), chunk, at);
  }

  #allocate(bytes: number): Buffer {
    this.#borrowed = this.#memory?.take(bytes);
    this.#partial = this.#borrowed?.subarray(0, bytes) ?? Buffer.allocUnsafeSlow(bytes);
    this.#partialBytes = 0;
    return this.#partial;
  }

  #fillPartial(partial: Buffer, chunk: Buffer, at: number): number {
    const take = Math.min(partial.length - this.#partialBytes, chunk.length - at);
    if (chunk.buffer !== partial.buffer) chunk.copy(partial, this.#partialBytes, at, at + take);
    this.#partialBytes += take;
    const headerBytes = this.#prefix.readUInt32BE(4) & 0xffffff;
    if (this.#lacksHeader && this.#partialBytes >= headerBytes) {
      this.#lacksHeader = false;
      this.#checkSeal(this.#prefix, 0, partial, 0, headerBytes);
    }
    if (this.#partialBytes === partial.length) {
      this.#partial = undefined;
      this.#prefixBytes = 0;
      const borrowed = this.#borrowed;
      this.#borrowed = undefined;
      this.#emit(this.#prefix, 0, partial, 0, headerBytes, partial.length);
      if (borrowed !== undefined) this.#memory?.give(borrowed);
      this.room?.give(this);
    }
    return at + take;
  }

  #emit(prefix: Buffer, prefixAt: number, from: Buffer, at: number, headerBytes: number, rest: number): void {
    const headerAt = this.isSealed ? at + SEAL_BYTES : at;
    const bodyAt = at + headerBytes;
    this.frames++;
    this.#onFrame({
      type: prefix[prefixAt + 4]!,
      correlationId: prefix.readUInt32BE(prefixAt + 8),
      header: headerBytes === 0 ? NO_BYTES : from.subarray(headerAt, bodyAt),
      body: headerBytes === rest ? NO_BYTES : from.subarray(bodyAt, at + rest),
    });
  }

  /** Verifies the checksum in front of the header at `at`. */
  #checkSeal(prefix: Buffer, prefixAt: number, from: Buffer, at: number, headerBytes: number): void {
    if (!this.isSealed) return;
    const headerAt = at + SEAL_BYTES;
    const end = at + headerBytes;
    if (headerAt <= end && sealOf(prefix, prefixAt, from, headerAt, end) === from.readUInt32BE(at)) return;
    this.stop();
    throw new VarveError('PROTOCOL_ERROR', 'frame checksum mismatch: the frame was corrupted in transit');
  }
}
