/**
 * A segment file on node:fs. An append is a write, and a view is a read into a buffer of its own, so a view is never affected by
 * what happens to the file or to another view. The only cache is the system's, which `touch` fills off the event loop.
 *
 * Nothing is allocated ahead: the file is as long as its batches, and a full disk shows at the write.
 */
import fs from 'node:fs';
import { dirname } from 'node:path';
import { promisify } from 'node:util';
import { VarveError } from '../errors/errors.js';
import type { OpenSegmentOptions, SegmentFile } from './disk.js';
import { isDiskFull, isOutOfFiles } from './disk-errors.js';
import { type BlockingCalls, type FileCalls, syncDirectory } from './file-calls.js';
import type { JournalSegment } from './journal-host.js';
import { isNatural } from './portable-journal.js';
import type { PooledFile, SegmentDescriptors } from './segment-descriptors.js';
import type { StoreHealth } from './store-health.js';

const read = promisify(fs.read);
const TOUCH_BYTES = 1024 * 1024;
/** Scratch buffer for `touch`. */
let discarded: Buffer | undefined;

export interface SegmentContext {
  readonly health: StoreHealth;
  readonly descriptors: SegmentDescriptors;
  readonly files: FileCalls;
  readonly blocking: BlockingCalls;
  /** Called with the error of an append or read before it is thrown. */
  onError(error: unknown): void;
}

export class PortableSegment implements SegmentFile, JournalSegment {
  readonly path: string;
  syncedBytes = 0;
  readonly reserveBytes: number;
  size = 0;
  poisoned = false;
  readonly #context: SegmentContext;
  readonly #file: PooledFile;
  #isSealed = false;
  #isEntryDurable = false;

  private constructor(context: SegmentContext, file: PooledFile, reserveBytes: number) {
    this.#context = context;
    this.#file = file;
    this.path = file.path;
    this.reserveBytes = reserveBytes;
  }

  static create(context: SegmentContext, path: string, target: string, reserveBytes: number): PortableSegment {
    try {
      return new PortableSegment(context, context.descriptors.open(path, target, 'create'), reserveBytes);
    } catch (error) {
      throw context.health.systemFailure('creation', path, error);
    }
  }

  static open(context: SegmentContext, path: string, target: string, options: OpenSegmentOptions): PortableSegment {
    const { reserveBytes, writable, size = 0, keepTail = false } = options;
    if (writable && !(isNatural(size) && size <= reserveBytes)) {
      throw new VarveError('INVALID_ARGUMENT', `size of ${path} must be a whole number up to reserveBytes`);
    }
    let segment: PortableSegment | undefined;
    try {
      const file = context.descriptors.open(path, target, writable ? 'write' : 'read');
      segment = new PortableSegment(context, file, reserveBytes);
      const present = fs.fstatSync(file.fd!).size;
      segment.size = writable ? size : present;
      segment.syncedBytes = segment.size;
      if (present < segment.size) {
        throw new VarveError('INVARIANT_BROKEN', `${path} has ${present} bytes; expected at least ${size}`);
      }
      if (present > segment.size && !keepTail) context.blocking.truncate(file.fd!, target, size);
      return segment;
    } catch (error) {
      segment?.close();
      throw context.health.systemFailure('open', path, error);
    }
  }

  get isClosed(): boolean {
    return this.#file.isClosed;
  }

  append(source: Uint8Array, start: number, end: number): number {
    this.#checkOpen();
    if (!isNatural(start) || !isNatural(end) || start > end || end > source.length) {
      throw new VarveError('INVALID_ARGUMENT', 'append: [start, end) is out of bounds');
    }
    if (!this.#file.isWritable) throw new VarveError('INVARIANT_BROKEN', `${this.path} was opened read-only`);
    if (this.#isSealed) throw new VarveError('INVARIANT_BROKEN', `${this.path} is sealed and cannot be appended to`);
    this.#context.health.check();
    const position = this.size;
    const length = end - start;
    if (position + length > this.reserveBytes) {
      throw new VarveError(
        'INVARIANT_BROKEN',
        `append of ${length} bytes to ${this.path} at ${position} exceeds its ${this.reserveBytes} reserved bytes`,
      );
    }
    const fd = this.#descriptorForWriting();
    try {
      for (let n = 0; n < length; )
        n += this.#context.blocking.write(fd, this.#file.target!, source, start + n, length - n, position + n);
    } catch (error) {
      throw this.#failedWrite(fd, error);
    }
    this.size = position + length;
    return position;
  }

  view(position: number, length: number): Buffer {
    this.#checkRange('view', position, length);
    const bytes = Buffer.allocUnsafe(length);
    let filled = 0;
    try {
      const fd = this.#context.descriptors.forReading(this.#file);
      for (let count = 1; count > 0 && filled < length; filled += count) {
        count = fs.readSync(fd, bytes, filled, length - filled, position + filled);
      }
    } catch (error) {
      // Neither a lack of descriptors nor a closed store means that the file is unreadable.
      if (isOutOfFiles(error) || (error as VarveError).code === 'CLOSED') throw this.#failedOpen(error);
    }
    if (filled === length) return bytes;
    this.poisoned = true;
    return bytes.fill(0, filled);
  }

  async touch(position: number, length: number): Promise<void> {
    this.#checkRange('touch', position, length);
    const { descriptors } = this.#context;
    discarded ??= Buffer.allocUnsafeSlow(TOUCH_BYTES);
    const into = discarded;
    const end = position + length;
    for (let at = position; at < end && !this.isClosed; at += TOUCH_BYTES) {
      const readPiece = async (): Promise<void> => {
        if (this.isClosed) return;
        const wanted = Math.min(TOUCH_BYTES, end - at);
        const { bytesRead } = await read(descriptors.forReading(this.#file), into, 0, wanted, at);
        if (bytesRead === 0) this.poisoned = true;
      };
      // Errors are ignored: `view` will hit them again and report them.
      await descriptors.use(this.#file, readPiece).catch(() => {});
    }
  }

  prepare(): void {}

  releaseAhead(): boolean {
    return false;
  }

  async releaseTail(): Promise<void> {
    this.releaseTailSync();
  }

  releaseTailSync(): void {
    this.#isSealed = true;
  }

  async sync(): Promise<void> {
    this.#checkOpen();
    await this.syncNow();
  }

  async syncNow(): Promise<void> {
    this.syncedBytes = this.size;
    await this.#context.descriptors.sync(this.#file);
    this.#context.health.check();
  }

  async syncEntry(): Promise<boolean> {
    if (this.#isEntryDurable) return true;
    const { target } = this.#file;
    if (target === undefined) return false;
    const { health } = this.#context;
    health.check();
    try {
      await syncDirectory(dirname(target), this.#context.files);
    } catch (error) {
      if ((error as NodeJS.ErrnoException).syscall === 'open') return false;
      throw health.fail(health.finalFailure('fsync', dirname(this.path), error));
    }
    this.#isEntryDurable = true;
    return true;
  }

  close(): void {
    this.#context.descriptors.release(this.#file);
  }

  #descriptorForWriting(): number {
    try {
      return this.#context.descriptors.forWriting(this.#file);
    } catch (error) {
      throw this.#failedOpen(error);
    }
  }

  #failedOpen(error: unknown): VarveError {
    this.#context.onError(error);
    return this.#context.health.systemFailure('open', this.path, error);
  }

  /** Handles a failed write. A full disk undoes and fails only this append; any other error fails the store. */
  #failedWrite(fd: number, error: unknown): VarveError {
    const { health } = this.#context;
    const refusal = health.systemFailure('write', this.path, error);
    if (!isDiskFull(refusal)) return health.fail(health.finalFailure('write', this.path, error));
    try {
      this.#context.blocking.truncate(fd, this.#file.target!, this.size);
      return refusal;
    } catch (cause) {
      return health.fail(health.finalFailure('truncation', this.path, cause));
    }
  }

  #checkOpen(): void {
    if (this.isClosed) throw new VarveError('CLOSED', `${this.path} is closed`);
  }

  #checkRange(what: string, position: number, length: number): void {
    this.#checkOpen();
    if (isNatural(position) && isNatural(length) && position + length <= this.size) return;
    throw new VarveError(
      'INVALID_ARGUMENT',
      `${what} [${position}, ${position + length}) lies outside the ${this.size} bytes of ${this.path}`,
    );
  }
}
