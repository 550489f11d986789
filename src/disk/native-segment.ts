/**
 * A segment file of the native store. The bytes and the mapping are native (mapped_segment.h says how they live and die);
 * this class keeps the size and the ArrayBuffer, so that making a view crosses no border. A segment that outgrows its ArrayBuffer gets
 * a longer one, for all views from then on.
 */
import { VarveError } from '../errors.js';
import { addon, type NativeSegmentHandle } from './addon.js';
import type { SegmentFile } from './disk.js';
import { COLLECTION_BYTES, countMapping } from './external-memory.js';
import { noteMapped } from './mapped-buffers.js';

/** Before the segment's first byte in its second ArrayBuffer: kFrontBytes of mapped_segment.h. */
const FRONT_BYTES = 64 * 1024;
/** By how much less each time: kTurnBytes of node_segment.cc. */
const TURN_BYTES = 8;
const MIN_BUFFER_BYTES = 16 * 1024;

let buffersMade = 0;

/**
 * The length of a segment's next ArrayBuffer. One that covers a whole reservation costs a garbage collection, so it is made only for
 * a segment of some size. The factor varies, so that partitions that fill at the same rate do not all outgrow theirs together.
 */
function bufferBytes(size: number): number {
  const bytes = Math.max(MIN_BUFFER_BYTES, size * (3 + (buffersMade++ % 3)));
  return bytes < COLLECTION_BYTES ? bytes : Number.MAX_SAFE_INTEGER;
}

export class NativeSegment implements SegmentFile {
  readonly path: string;
  readonly reserveBytes: number;
  readonly #native = addon();
  readonly #handle: NativeSegmentHandle;
  /** Sees every error of an append or a mapping before it is thrown. */
  readonly #onError: (error: unknown) => void;
  #size: number;
  #buffer: ArrayBuffer | undefined;
  /** Where the segment begins in it. */
  #front = 0;
  /** How many bytes of the segment it covers. */
  #covered = 0;
  /** How many ArrayBuffers there were. */
  #turns = 0;
  #closed = false;

  constructor(path: string, reserveBytes: number, handle: NativeSegmentHandle, onError: (error: unknown) => void) {
    this.#onError = onError;
    this.path = path;
    this.reserveBytes = reserveBytes;
    this.#handle = handle;
    this.#size = this.#native.segmentSize(handle);
  }

  /** For the journal, which reads the bytes from the mapping. */
  get handle(): NativeSegmentHandle {
    return this.#handle;
  }

  get size(): number {
    return this.#size;
  }

  /** True once a page could not be read or written: whatever was read since may be zeros instead of data. */
  get poisoned(): boolean {
    return this.#native.segmentPoisoned(this.#handle);
  }

  append(source: Uint8Array, start: number, end: number): number {
    try {
      const position = this.#native.appendSegment(this.#handle, source, start, end);
      this.#size = position + (end - start);
      return position;
    } catch (error) {
      this.#onError(error);
      throw error;
    }
  }

  view(position: number, length: number): Buffer {
    this.#checkRange('view', position, length);
    const isOutgrown = position + length > this.#covered;
    // A view was transferred, as a stream of bytes does it with what it is given: the buffer is gone for everybody.
    const isTaken = this.#buffer?.byteLength === 0 && this.#size > 0;
    if (this.#buffer === undefined || isOutgrown || isTaken) this.#buffer = this.#map();
    return Buffer.from(this.#buffer, this.#front + position, length);
  }

  async touch(position: number, length: number): Promise<void> {
    this.#checkRange('touch', position, length);
    try {
      await this.#native.touchSegment(this.#handle, position, length);
    } catch (error) {
      this.#onError(error);
      throw error;
    }
  }

  prepare(bytes: number): void {
    if (!this.#closed) this.#native.prepareSegment(this.#handle, bytes);
  }

  async releaseTail(): Promise<void> {
    if (!this.#closed) await this.#native.releaseSegmentTail(this.#handle);
  }

  async sync(): Promise<void> {
    await this.#native.syncSegment(this.#handle);
  }

  close(): void {
    if (this.#closed) return;
    this.#closed = true;
    this.#buffer = undefined;
    this.#native.closeSegment(this.#handle);
  }

  #map(): ArrayBuffer {
    try {
      const buffer = this.#native.segmentBuffer(this.#handle, this.#turns, bufferBytes(this.#size));
      // Only now: after a failure the buffer from before is still in use.
      this.#front = this.#turns === 0 ? 0 : FRONT_BYTES - TURN_BYTES * (this.#turns - 1);
      this.#covered = buffer.byteLength - this.#front;
      this.#turns++;
      noteMapped(buffer);
      countMapping(buffer.byteLength);
      return buffer;
    } catch (error) {
      this.#onError(error);
      throw error;
    }
  }

  #checkRange(what: string, position: number, length: number): void {
    if (this.#closed) throw new VarveError('CLOSED', `${this.path} is closed`);
    if (position >= 0 && length >= 0 && position + length <= this.#size) return;
    throw new VarveError(
      'INVALID_ARGUMENT',
      `${what} [${position}, ${position + length}) lies outside the ${this.#size} bytes of ${this.path}`,
    );
  }
}
