/**
 * A segment file of the native store. The bytes and the mapping are native (mapped_segment.h says how they live and die);
 * this class keeps the size and the ArrayBuffer, so that making a view crosses no border. A segment that outgrows its first MiB gets
 * another one, over everything, for all views from then on.
 */
import { VarveError } from '../errors.js';
import { addon, type NativeSegmentHandle } from './addon.js';
import type { SegmentFile } from './disk.js';
import { noteMapped } from './mapped-buffers.js';

/** What the first ArrayBuffer is over, at most: kHeadBytes of node_segment.cc. */
const HEAD_BYTES = 1024 * 1024;
/** Before the segment's first byte in the ArrayBuffer over all of it: kFrontBytes of mapped_segment.h. */
const FRONT_BYTES = 64 * 1024;
/** By how much less each time: kTurnBytes of node_segment.cc. */
const TURN_BYTES = 8;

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
  /** How many ArrayBuffers there were over all of it. */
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
    const isOutgrown = this.#front === 0 && this.#size > HEAD_BYTES;
    // A view was transferred, as a stream of bytes does it with what it is given: the buffer is gone for everybody.
    const isTaken = this.#buffer?.byteLength === 0 && this.#size > 0;
    if (this.#buffer === undefined || isOutgrown || isTaken) this.#buffer = this.#map(isOutgrown || isTaken);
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

  #map(whole: boolean): ArrayBuffer {
    try {
      const buffer = this.#native.segmentBuffer(this.#handle, this.#turns + Number(whole));
      // Only now: after a failure the buffer from before is still in use.
      if (whole) this.#front = FRONT_BYTES - TURN_BYTES * this.#turns++;
      noteMapped(buffer);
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
