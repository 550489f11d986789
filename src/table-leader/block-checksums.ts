/**
 * Remembers a CRC for each small block of a large command's body, taken just after its whole batch was checked. A later read of one value
 * then checks a block or two, and not the batch. Nothing of this is stored or replicated.
 */
import { crc32c } from '../disk/addon.js';

/** Two blocks, which a small value may straddle, are short enough for the log to copy them instead of mapping them. */
export const BLOCK_BYTES = 2048;
/** The memory of a body's entry besides its checksums. */
const ENTRY_BYTES = 200;
/** The checksums of all tables of a node take at most this share of its memory limit. */
const MEMORY_SHARE = 1 / 32;

export interface CheckedBody {
  /** Where the body begins in its segment. */
  readonly position: number;
  readonly length: number;
  /** Signed, since V8 keeps an array of those unboxed and without a buffer of its own. */
  readonly crcs: readonly number[];
  /** For the reader: its reads of single values since the monotonic time `sinceMs`. */
  reads: number;
  sinceMs: number;
}

interface Memory {
  readonly limitBytes: number;
}

/** The tables that have checksums, for each node or local table. */
const SHARERS = new WeakMap<Memory, { bytes: number; readonly tables: Set<BlockChecksums> }>();

export class BlockChecksums {
  /** By the offsets of their commands, oldest first. */
  readonly #bodies = new Map<number, CheckedBody>();
  readonly #memory: Memory;
  readonly #shared: NonNullable<ReturnType<typeof SHARERS.get>>;
  #bytes = 0;
  /** The bodies that the log has trimmed are dropped when there are this many in all. */
  #sweepAtCount = 0;

  /** @param memory the same object for all tables that share a limit */
  constructor(memory: Memory) {
    this.#memory = memory;
    this.#shared = SHARERS.get(memory) ?? { bytes: 0, tables: new Set() };
    SHARERS.set(memory, this.#shared);
  }

  get(offset: number): CheckedBody | undefined {
    return this.#bodies.get(offset);
  }

  /** @param body must just have been checked */
  add(offset: number, position: number, body: Buffer, logStart: number): void {
    this.delete(offset);
    if (this.#bodies.size >= this.#sweepAtCount) {
      for (const each of this.#bodies.keys()) if (each < logStart) this.delete(each);
      this.#sweepAtCount = 2 * this.#bodies.size + 1;
    }
    const crcs = Array.from({ length: Math.ceil(body.length / BLOCK_BYTES) }, (_, i) => crcOf(body, i * BLOCK_BYTES));
    const checked = { position, length: body.length, crcs, reads: 0, sinceMs: 0 };
    const shared = this.#shared;
    this.#bodies.set(offset, checked);
    this.#count(memoryOf(checked));
    while (shared.bytes > MEMORY_SHARE * this.#memory.limitBytes) {
      const largest = [...shared.tables].reduce((a, b) => (b.#bytes > a.#bytes ? b : a));
      largest.delete(largest.#bodies.keys().next().value!);
    }
  }

  delete(offset: number): void {
    const checked = this.#bodies.get(offset);
    if (checked === undefined) return;
    this.#bodies.delete(offset);
    this.#count(-memoryOf(checked));
  }

  clear(): void {
    this.#bodies.clear();
    this.#count(-this.#bytes);
  }

  #count(bytes: number): void {
    this.#bytes += bytes;
    this.#shared.bytes += bytes;
    if (this.#bytes > 0) this.#shared.tables.add(this);
    else this.#shared.tables.delete(this);
  }
}

/** @param blocks whole blocks of the body, or its last one, from its byte `from` on */
export function areIntact({ crcs }: CheckedBody, from: number, blocks: Buffer): boolean {
  for (let at = 0; at < blocks.length; at += BLOCK_BYTES)
    if (crcOf(blocks, at) !== crcs[(from + at) / BLOCK_BYTES]) return false;
  return true;
}

function crcOf(bytes: Buffer, at: number): number {
  return crc32c(bytes, at, Math.min(bytes.length, at + BLOCK_BYTES)) | 0;
}

function memoryOf({ crcs }: CheckedBody): number {
  return ENTRY_BYTES + 8 * crcs.length;
}
