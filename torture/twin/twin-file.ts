/**
 * A simulated file: its content as processes see it, and the versions that a power cut could leave.
 *
 *   bytes      the page cache: the newest content
 *   writes     every write that no completed sync covers, each with the bytes it replaced
 *   sizes      every size since the last sync; the size is metadata, and is lost or kept independently of the data
 *
 * Page model. A page (4 KiB) that was written k times since its last sync has k + 1 versions, from the durable one to
 * the newest. A power cut leaves each page at any of them, independently of other pages; with `torn`, each sector (512
 * bytes) is independent too. Bytes that were never written are zeros, so an append needs no copy.
 *
 * A sync covers what was written before it began. After a failed sync, what it covered is *lost*: the kernel has marked
 * the pages clean, so no later sync writes them unless they are modified again.
 */
import { invariant } from '../../src/errors/errors.js';

export const PAGE_BYTES = 4096;
export const SECTOR_BYTES = 512;

/** A unit that a power cut keeps or loses: a page or sector of a file, its size, or one change of a directory. */
export interface CrashUnit {
  readonly kind: 'page' | 'sector' | 'size' | 'entry';
  readonly path: string;
}

/** @returns which of `count` versions survives: 0 is the durable one, count − 1 the newest */
export type Choose = (count: number, unit: CrashUnit) => number;

interface Write {
  readonly sequence: number;
  readonly from: number;
  readonly to: number;
  /** The overwritten bytes. Shorter than the write, or undefined, where they were zeros. */
  readonly before: Uint8Array | undefined;
  /** Whether a truncation cut these bytes off. */
  readonly isCut: boolean;
  lost: boolean;
}

interface Size {
  readonly sequence: number;
  readonly size: number;
}

/** An ArrayBuffer of ES2024; the project's TypeScript libs are older. */
interface ResizableBuffer extends ArrayBuffer {
  readonly resizable: boolean;
  readonly maxByteLength: number;
  resize(bytes: number): void;
}
const ResizableBuffer = ArrayBuffer as unknown as new (
  bytes: number,
  options: { maxByteLength: number },
) => ResizableBuffer;

const EMPTY = new Uint8Array(0);

export class TwinFile {
  /** The page cache; as long as the file or longer, zeros after its end. */
  bytes: Uint8Array = EMPTY;
  #size = 0;
  /** Trailing bytes that occupy no disk space. */
  #released = 0;
  /** All bytes from this position on are zero. */
  #zeroFrom = 0;
  #sequence = 0;
  #writes: Write[] = [];
  #sizes: Size[] = [{ sequence: 0, size: 0 }];
  /** Whether a failed sync has left any write non-durable. */
  #hasLost = false;
  /** The pages whose blocks a copy of the file has too. They count as the copy's, so overwriting one takes space and cutting it frees none. */
  #sharedPages: Set<number> | undefined;

  static durable(content: Uint8Array): TwinFile {
    const file = new TwinFile();
    // Use a Uint8Array, not a Buffer, whose `slice` returns a view and would not preserve overwritten bytes.
    file.bytes = new Uint8Array(content.buffer, content.byteOffset, content.length);
    file.#size = content.length;
    file.#zeroFrom = content.length;
    file.#sizes = [{ sequence: 0, size: content.length }];
    return file;
  }

  get size(): number {
    return this.#size;
  }

  /** Disk space in use. */
  get heldBytes(): number {
    return this.#size - this.#released;
  }

  /** The bytes of the shared pages that [from, to) touches. */
  sharedBytes(from = 0, to = Number.POSITIVE_INFINITY): number {
    let bytes = 0;
    for (const page of this.#sharedPages ?? [])
      if (page * PAGE_BYTES < to && (page + 1) * PAGE_BYTES > from) bytes += PAGE_BYTES;
    return bytes;
  }

  share(): void {
    this.#sharedPages = new Set(Array.from({ length: Math.ceil(this.heldBytes / PAGE_BYTES) }, (_, page) => page));
  }

  unshare(from: number, to: number): void {
    if (this.#sharedPages === undefined) return;
    for (let page = Math.floor(from / PAGE_BYTES); page * PAGE_BYTES < to; page++) this.#sharedPages.delete(page);
  }

  /** Frees the never-written space from `from` on. Size and content are unchanged. */
  release(from: number): void {
    this.#released = Math.max(0, this.#size - Math.max(from, this.#zeroFrom));
  }

  /** True when a power cut could change anything. */
  get isDirty(): boolean {
    return this.#writes.length > 0 || this.#sizes.length > 1;
  }

  /** Whether any byte in [from, to) is non-zero. */
  hasBytes(from: number, to: number): boolean {
    const end = Math.min(to, this.#zeroFrom);
    for (let at = from; at < end; at++) if (this.bytes[at] !== 0) return true;
    return false;
  }

  /** Makes room so that the file can grow to `maxBytes` in one ArrayBuffer; views made of it stay views of the file. */
  reserve(maxBytes: number): void {
    const buffer = this.bytes.buffer as ResizableBuffer;
    if (buffer.resizable && buffer.maxByteLength >= maxBytes) return;
    const grown = new ResizableBuffer(Math.max(this.#size, Math.min(maxBytes, PAGE_BYTES)), {
      maxByteLength: Math.max(maxBytes, this.#size),
    });
    const bytes = new Uint8Array(grown);
    bytes.set(this.bytes.subarray(0, this.#size));
    this.bytes = bytes;
  }

  write(position: number, source: Uint8Array, start = 0, end = source.length): void {
    const to = position + (end - start);
    if (to === position) return;
    this.#provide(to);
    this.#note(position, to);
    if (to > this.heldBytes) this.#released = 0;
    if (start === 0 && end === source.length) this.bytes.set(source, position);
    else this.bytes.set(source.subarray(start, end), position);
    if (to > this.#zeroFrom) this.#zeroFrom = to;
    if (to > this.#size) this.#resize(to);
  }

  /** Unlike `allocate`, this is a write, which a power cut can lose. */
  writeZeros(from: number, to: number): void {
    if (to <= from) return;
    this.#provide(to);
    this.#note(from, to);
    this.bytes.fill(0, from, Math.min(to, Math.max(from, this.#zeroFrom)));
    if (to > this.#size) this.#resize(to);
  }

  /** Extends the file with zeros to `to` bytes, like fallocate. */
  allocate(to: number): void {
    this.#released = Math.min(this.#released, Math.max(0, this.#size - to));
    if (to <= this.#size) return;
    this.#provide(to);
    this.#resize(to);
  }

  truncate(size: number): void {
    if (size >= this.#size) {
      this.allocate(size);
      return;
    }
    this.#note(size, this.#size, true);
    this.bytes.fill(0, size, Math.max(size, this.#zeroFrom));
    this.#zeroFrom = Math.min(this.#zeroFrom, size);
    this.#resize(size);
  }

  /** Begins a sync, and returns a mark for the writes so far, which are those that it covers. */
  beginSync(): number {
    return this.#sequence;
  }

  /** @param from where the synced range begins; writes that end before it stay pending */
  finishSync(mark: number, from = 0): void {
    const isLeft = (write: Write): boolean => write.sequence > mark || write.to <= from;
    if (this.#hasLost) this.#finishSyncBesideLost(isLeft);
    else this.#writes = this.#writes.filter(isLeft);
    const durable = this.#sizes.findLastIndex((each) => each.sequence <= mark);
    if (durable > 0) this.#sizes.splice(0, durable);
  }

  failSync(mark: number): void {
    for (const write of this.#writes) {
      if (write.sequence > mark) break;
      write.lost = true;
      this.#hasLost = true;
    }
  }

  /** The file as a power cut leaves it. This one is not changed. */
  afterPowerCut(path: string, choose: Choose, torn: boolean): TwinFile {
    const { size, sequence } = this.#sizes[choose(this.#sizes.length, { kind: 'size', path })]!;
    const content = Buffer.alloc(size);
    content.set(this.bytes.subarray(0, Math.min(size, this.#zeroFrom)));
    for (const [page, writes] of [...this.#writesByPage()].sort(([a], [b]) => a - b)) {
      const from = page * PAGE_BYTES;
      if (from >= size) continue;
      const versions = writes.length + 1;
      // Keep or lose the whole page, or one time in four each sector separately.
      if (!torn || choose(4, { kind: 'page', path }) > 0) {
        const kept = choose(versions, { kind: 'page', path });
        undo(content, from, from + PAGE_BYTES, writes, kept);
        // A truncation that is kept may have zeroed its part of the page, although earlier writes to the page are lost.
        for (const later of writes.slice(kept + 1)) {
          const [start, end] = [Math.max(from, later.from), Math.min(from + PAGE_BYTES, later.to, size)];
          if (!later.isCut || later.sequence > sequence || start >= end) continue;
          if (choose(2, { kind: 'page', path }) === 1) content.fill(0, start, end);
        }
        continue;
      }
      for (let at = from; at < from + PAGE_BYTES; at += SECTOR_BYTES) {
        const kept = choose(versions, { kind: 'sector', path });
        undo(content, at, at + SECTOR_BYTES, writes, kept);
      }
    }
    const left = TwinFile.durable(content);
    left.#sharedPages = this.#sharedPages && new Set([...this.#sharedPages].filter((page) => page * PAGE_BYTES < size));
    return left;
  }

  /** Silent corruption: changes the durable bytes. */
  rot(position: number, bytes: Uint8Array): void {
    this.bytes.set(bytes.subarray(0, Math.max(0, this.#size - position)), position);
    this.#zeroFrom = Math.max(this.#zeroFrom, Math.min(position + bytes.length, this.#size));
  }

  /** The medium loses the end of the file. What remains is durable. */
  shorten(size: number): void {
    this.truncate(size);
    this.finishSync(this.beginSync());
  }

  #provide(length: number): void {
    if (length <= this.bytes.length) return;
    const buffer = this.bytes.buffer as ResizableBuffer;
    if (buffer.resizable) {
      invariant(length <= buffer.maxByteLength, `a file of the twin grows to ${length}, beyond what was reserved`);
      buffer.resize(length);
      return;
    }
    const grown = new Uint8Array(Math.max(length, Math.min(2 * this.bytes.length, length + (1 << 20))));
    grown.set(this.bytes.subarray(0, this.#size));
    this.bytes = grown;
  }

  #note(from: number, to: number, isCut = false): void {
    this.unshare(from, to);
    const known = Math.min(to, this.#zeroFrom);
    const before = from < known ? this.bytes.slice(from, known) : undefined;
    this.#writes.push({ sequence: ++this.#sequence, from, to, before, isCut, lost: false });
  }

  #resize(size: number): void {
    this.#released = 0;
    this.#size = size;
    this.#sizes.push({ sequence: ++this.#sequence, size });
  }

  #writesByPage(): Map<number, Write[]> {
    const pages = new Map<number, Write[]>();
    for (const write of this.#writes) {
      for (let page = Math.floor(write.from / PAGE_BYTES); page * PAGE_BYTES < write.to; page++) {
        const known = pages.get(page);
        if (known === undefined) pages.set(page, [write]);
        else known.push(write);
      }
    }
    return pages;
  }

  /** Completes a sync after an earlier one failed. A lost write becomes durable only in pages rewritten since. */
  #finishSyncBesideLost(isLeft: (write: Write) => boolean): void {
    const rewritten = new Set<number>();
    for (const write of this.#writes) {
      if (write.lost || isLeft(write)) continue;
      for (let page = Math.floor(write.from / PAGE_BYTES); page * PAGE_BYTES < write.to; page++) rewritten.add(page);
    }
    const kept: Write[] = [];
    for (const write of this.#writes) {
      if (isLeft(write)) kept.push(write);
      else if (write.lost) kept.push(...piecesOutside(write, rewritten));
    }
    this.#writes = kept;
    this.#hasLost = kept.some((write) => write.lost);
  }
}

/** Undoes the writes from index `kept` on, within [from, to). */
function undo(content: Uint8Array, from: number, to: number, writes: readonly Write[], kept: number): void {
  for (let i = writes.length - 1; i >= kept; i--) {
    const write = writes[i]!;
    const start = Math.max(from, write.from);
    const end = Math.min(to, write.to, content.length);
    if (start >= end) continue;
    const known = write.before === undefined ? start : Math.min(end, write.from + write.before.length);
    if (known > start) content.set(write.before!.subarray(start - write.from, known - write.from), start);
    content.fill(0, Math.max(start, known), end);
  }
}

/** The parts of a write that lie in none of the pages. */
function piecesOutside(write: Write, pages: ReadonlySet<number>): Write[] {
  const pieces: Write[] = [];
  for (let page = Math.floor(write.from / PAGE_BYTES); page * PAGE_BYTES < write.to; page++) {
    if (pages.has(page)) continue;
    const from = Math.max(write.from, page * PAGE_BYTES);
    const to = Math.min(write.to, (page + 1) * PAGE_BYTES);
    const before = write.before?.subarray(from - write.from, to - write.from);
    pieces.push({ ...write, from, to, before });
  }
  return pieces;
}
