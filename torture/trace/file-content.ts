/** The bytes of a file, immutable and sparse: holes take no memory, and versions of a file share the chunks that they have in common. */
import { createHash } from 'node:crypto';
import { closeSync, fstatSync, ftruncateSync, openSync, readSync, writeSync } from 'node:fs';
import { type DataChange, sizeAfter } from '../images/disk-model.js';

const CHUNK_BYTES = 64 * 1024;
const HOLE = Buffer.alloc(CHUNK_BYTES);

/** The positions of the aligned blocks that overlap a range. */
export function* blocksOf(start: number, end: number, blockBytes: number): Generator<number> {
  for (let at = start - (start % blockBytes); at < end; at += blockBytes) yield at;
}

export class FileContent {
  static readonly EMPTY = new FileContent(0, new Map());
  readonly size: number;
  /** By position. A chunk may be short or absent, and the rest reads as zeros. Invariant: none reaches beyond `size`. */
  readonly #chunks: ReadonlyMap<number, Buffer>;
  #digest: string | undefined;

  private constructor(size: number, chunks: ReadonlyMap<number, Buffer>) {
    this.size = size;
    this.#chunks = chunks;
  }

  static of(bytes: Buffer): FileContent {
    return FileContent.EMPTY.after([{ do: 'write', position: 0, length: bytes.length, bytes }]);
  }

  static load(path: string): FileContent {
    const fd = openSync(path, 'r');
    try {
      const { size } = fstatSync(fd);
      const chunks = new Map<number, Buffer>();
      const scratch = Buffer.allocUnsafe(Math.min(size, CHUNK_BYTES));
      for (const at of blocksOf(0, size, CHUNK_BYTES)) {
        const chunk = scratch.subarray(0, readSync(fd, scratch, 0, Math.min(size - at, CHUNK_BYTES), at));
        if (!chunk.equals(HOLE)) chunks.set(at, Buffer.from(chunk));
      }
      return new FileContent(size, chunks);
    } finally {
      closeSync(fd);
    }
  }

  /** Leaves zeros unwritten: in a preallocated file, they would take most of a restart's time. */
  save(path: string): void {
    const fd = openSync(path, 'wx', 0o600);
    try {
      ftruncateSync(fd, this.size);
      for (const [at, chunk] of this.#chunks) {
        if (chunk.equals(HOLE)) continue;
        for (let done = 0; done < chunk.length; ) done += writeSync(fd, chunk, done, chunk.length - done, at + done);
      }
    } finally {
      closeSync(fd);
    }
  }

  /** A copy of the bytes in a range, as far as the file reaches. */
  bytes(start = 0, end = this.size): Buffer {
    const bytes = Buffer.alloc(Math.max(0, Math.min(end, this.size) - start));
    for (const at of blocksOf(start, start + bytes.length, CHUNK_BYTES)) {
      const part = this.#chunks.get(at)?.subarray(Math.max(0, start - at));
      part?.copy(bytes, Math.max(0, at - start));
    }
    return bytes;
  }

  /** The position of the last occurrence of an ASCII text, or -1. */
  lastIndexOf(text: string): number {
    for (const at of [...this.#chunks.keys()].sort((a, b) => b - a)) {
      const index = this.bytes(at, at + CHUNK_BYTES + text.length).lastIndexOf(text);
      if (index >= 0) return at + index;
    }
    return -1;
  }

  /** Differs for different contents. Equal contents may differ too, if only one of them has its zeros as a hole. */
  get digest(): string {
    if (this.#digest === undefined) {
      const hash = createHash('sha256').update(`${this.size};`);
      for (const [at, chunk] of this.#chunks) hash.update(`${at},${chunk.length};`).update(chunk);
      this.#digest = hash.digest('base64');
    }
    return this.#digest;
  }

  equals(other: FileContent): boolean {
    const isSameAt = (at: number): boolean =>
      this.bytes(at, at + CHUNK_BYTES).equals(other.bytes(at, at + CHUNK_BYTES));
    return this.size === other.size && [...new Set([...this.#chunks.keys(), ...other.#chunks.keys()])].every(isSameAt);
  }

  /** The content after these changes. A write without bytes stores zeros. */
  after(changes: readonly DataChange[]): FileContent {
    if (changes.length === 0) return this;
    const chunks = new Map(this.#chunks);
    const writableAt = (at: number): Buffer => {
      const chunk = chunks.get(at);
      if (chunk === this.#chunks.get(at)) chunks.set(at, Buffer.concat([chunk ?? HOLE], CHUNK_BYTES));
      return chunks.get(at)!;
    };
    const write = (start: number, end: number, bytes?: Buffer): void => {
      for (const at of blocksOf(start, end, CHUNK_BYTES)) {
        const offset = Math.max(0, start - at);
        if (bytes) bytes.copy(writableAt(at), offset, at + offset - start);
        else if (chunks.has(at)) writableAt(at).fill(0, offset, Math.min(CHUNK_BYTES, end - at));
      }
    };
    let { size } = this;
    for (const change of changes) {
      if (change.do === 'write') write(change.position, change.position + change.length, change.bytes);
      else if (change.do === 'truncate' && change.size < size) write(change.size, size);
      size = sizeAfter(size, change);
    }
    for (const [at, chunk] of chunks) {
      if (at >= size) chunks.delete(at);
      else if (at + chunk.length > size) chunks.set(at, Buffer.from(chunk.subarray(0, size - at)));
    }
    return new FileContent(size, chunks);
  }
}
