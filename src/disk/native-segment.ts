/**
 * A segment file of the native store. The bytes and the mapping are native (mapped_segment.h).
 *
 * Views are cut from *windows*: ArrayBuffers over the part of the mapping that is being read. V8 counts a window's length as memory,
 * so a window is as long as its first read, and grows only for a reader that moves on in sequence. A window keeps the file mapped
 * until it is garbage collected. Small reads are copied instead, so a segment that has served only those is unmapped by `close`.
 */
import { VarveError } from '../errors/errors.js';
import { addon, type NativeSegmentHandle } from './addon.js';
import type { SegmentFile } from './disk.js';
import { countWindow } from './external-memory.js';
import { noteMapped, windowLength } from './mapped-buffers.js';

/** Reads up to this size are copied, which costs less than creating an ArrayBuffer over the mapping. */
const COPY_MAX_BYTES = 4 * 1024;
const SLAB_BYTES = 4 * COPY_MAX_BYTES;
const WINDOW_MAX_BYTES = 8 * 1024 * 1024;
/** A segment up to this size gets one ArrayBuffer over all of it, once non-sequential reads add up to the segment's size. */
const WHOLE_MAX_BYTES = 128 * 1024 * 1024;
/** How many ArrayBuffers over its mapping a segment keeps, for readers at different positions. */
const KEPT_WINDOWS = 4;
/** While this many closed segments wait for a garbage collection, all reads are copied. Linux allows 65,530 mappings. */
export const MAX_HELD_MAPPINGS = 4096;

interface Window {
  readonly buffer: ArrayBuffer;
  readonly start: number;
}

let slab: ArrayBufferLike = new ArrayBuffer(0);
let slabUsed = 0;
/** Set once the runtime has refused an ArrayBuffer over a mapping. All reads are then copied. */
let areWindowsForbidden = false;

/** Allocates a copied read's memory outside Node's pool, so that it can be marked read-only like a mapped view. */
function allocate(length: number): Buffer {
  if (slabUsed + length >= slab.byteLength) {
    slab = Buffer.allocUnsafeSlow(Math.max(SLAB_BYTES, length)).buffer;
    slabUsed = 0;
    noteMapped(slab);
  }
  slabUsed += length;
  return Buffer.from(slab, slabUsed - length, length);
}

export class NativeSegment implements SegmentFile {
  readonly path: string;
  readonly reserveBytes: number;
  readonly #native = addon();
  readonly #handle: NativeSegmentHandle;
  /** Called with every error of an append or a mapping before it is thrown. */
  readonly #onError: (error: unknown) => void;
  readonly #mappedBytes: number;
  #size: number;
  /** The ArrayBuffers over parts of the mapping, newest first. */
  #windows: Window[] = [];
  /** The total length of the non-sequential reads that needed a new ArrayBuffer over the mapping. */
  #scatteredBytes = 0;
  #isStandby = false;
  #closed = false;

  constructor(
    path: string,
    reserveBytes: number,
    handle: NativeSegmentHandle,
    onError: (error: unknown) => void,
    isWritable = true,
  ) {
    this.#onError = onError;
    this.path = path;
    this.reserveBytes = reserveBytes;
    this.#handle = handle;
    this.#size = this.#native.segmentSize(handle);
    this.#mappedBytes = isWritable ? reserveBytes : this.#size;
  }

  /** The native handle, for the journal, which reads the bytes from the mapping. */
  get handle(): NativeSegmentHandle {
    return this.#handle;
  }

  get size(): number {
    return this.#size;
  }

  /** True once a page could not be read or written; later reads may return zeros instead of data. */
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

  view(position: number, length: number, mayCopy = false): Buffer {
    this.#checkRange('view', position, length);
    for (const { buffer, start } of this.#windows) {
      // An ArrayBuffer that was transferred has the length 0.
      if (length > 0 && position >= start && position + length <= start + buffer.byteLength)
        return Buffer.from(buffer, position - start, length);
    }
    const window = length > (mayCopy ? COPY_MAX_BYTES : 0) ? this.#windowFor(position, length) : undefined;
    if (window !== undefined) return Buffer.from(window.buffer, position - window.start, length);
    const copy = allocate(length);
    this.#native.copySegment(this.#handle, position, copy);
    return copy;
  }

  isCached(position: number, length: number): boolean {
    return this.#native.segmentCached(this.#handle, position, length);
  }

  async touch(position: number, length: number, isExact = false): Promise<void> {
    this.#checkRange('touch', position, length);
    try {
      await this.#native.touchSegment(this.#handle, position, length, isExact ? 1 : 0);
    } catch (error) {
      this.#onError(error);
      throw error;
    }
  }

  prepare(bytes: number): void {
    if (!this.#closed) this.#native.prepareSegment(this.#handle, bytes);
  }

  releaseAhead(): boolean {
    return !this.#closed && this.#native.releaseSegmentAhead(this.#handle);
  }

  markStandby(): void {
    if (!this.#isStandby && !this.#closed) this.#native.markSegmentStandby(this.#handle);
    this.#isStandby = true;
  }

  async releaseTail(): Promise<void> {
    if (!this.#closed) await this.#native.releaseSegmentTail(this.#handle);
  }

  releaseTailSync(): void {
    if (!this.#closed) this.#native.releaseSegmentTailSync(this.#handle);
  }

  async sync(isUrgent = false): Promise<void> {
    await this.#native.syncSegment(this.#handle, isUrgent ? 1 : 0);
  }

  close(): void {
    if (this.#closed) return;
    this.#closed = true;
    this.#windows = [];
    this.#native.closeSegment(this.#handle);
  }

  #windowFor(position: number, length: number): Window | undefined {
    const outgrown = this.#windows.find(
      ({ buffer, start }) => position >= start && position <= start + buffer.byteLength,
    );
    if (outgrown === undefined) this.#scatteredBytes += length;
    if (this.#scatteredBytes > this.#size && this.#size <= WHOLE_MAX_BYTES) {
      this.#scatteredBytes = 0;
      return this.#openWindow(0, this.#size);
    }
    const ahead = Math.min(2 * (outgrown?.buffer.byteLength ?? 0), WINDOW_MAX_BYTES, this.#mappedBytes - position);
    return this.#openWindow(position, Math.max(length, ahead));
  }

  #openWindow(start: number, length: number): Window | undefined {
    if (areWindowsForbidden) return undefined;
    try {
      const buffer = this.#native.segmentWindow(this.#handle, start, windowLength(length), MAX_HELD_MAPPINGS);
      if (buffer === null) areWindowsForbidden = true;
      if (!buffer) return undefined;
      if (this.#windows.unshift({ buffer, start }) > KEPT_WINDOWS) this.#windows.pop();
      noteMapped(buffer);
      countWindow(buffer.byteLength);
      return this.#windows[0];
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
