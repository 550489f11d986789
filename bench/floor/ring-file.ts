/**
 * The baseline's storage: a zero-filled file that is overwritten cyclically. This is the cheapest durable write, since
 * `fdatasync` has no metadata to commit. It cannot be read back as a log.
 */
import { closeSync, fdatasync, fdatasyncSync, fsyncSync, openSync, writeSync, writev, writevSync } from 'node:fs';

const MEBIBYTE = 1024 * 1024;
/** A write up to this size costs less than handing it to another thread. */
const INLINE_BYTES = 64 * 1024;

export class RingFile {
  readonly #fd: number;
  readonly #bytes: number;
  #position = 0;

  /** Creates the file, which must not exist, and synchronously fills it with zeros. */
  constructor(path: string, bytes: number) {
    this.#bytes = bytes;
    this.#fd = openSync(path, 'wx');
    const zeros = Buffer.alloc(Math.min(bytes, MEBIBYTE));
    for (let at = 0; at < bytes; at += zeros.length)
      writeSync(this.#fd, zeros, 0, Math.min(zeros.length, bytes - at), at);
    fsyncSync(this.#fd);
  }

  /** Does one vectored write and one `fdatasync`, then calls `done`. Calls must not overlap. */
  commit(chunks: readonly Buffer[], length: number, done: (error: Error | null) => void): void {
    const sync = (error: Error | null, written: number): void => {
      if (error || written < length) done(error ?? new Error(`only ${written} of ${length} bytes were written`));
      else fdatasync(this.#fd, done);
    };
    if (length <= INLINE_BYTES) sync(null, writevSync(this.#fd, chunks, this.#take(length)));
    else writev(this.#fd, chunks, this.#take(length), sync);
  }

  commitSync(chunk: Buffer): void {
    writeSync(this.#fd, chunk, 0, chunk.length, this.#take(chunk.length));
    fdatasyncSync(this.#fd);
  }

  close(): void {
    closeSync(this.#fd);
  }

  /** The position of the next `length` bytes, wrapping at the end. */
  #take(length: number): number {
    if (length > this.#bytes) throw new RangeError(`${length} bytes do not fit a ring file of ${this.#bytes}`);
    if (this.#position + length > this.#bytes) this.#position = 0;
    const position = this.#position;
    this.#position += length;
    return position;
  }
}
