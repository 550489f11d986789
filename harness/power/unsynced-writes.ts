/**
 * Reads a store's I/O trace and tracks the byte ranges that no completed fsync covers, which a power cut may lose.
 *
 * It keeps ranges and no bytes, so it keeps up with a node under load. The crash image that it makes is one of those that
 * torture/images/disk-model.ts allows: every change of names and sizes is kept, and every unsynced write is lost. A lost write
 * reads as zeros. That is exact for newly allocated space; in a recycled journal file a real disk would show stale groups,
 * which recovery rejects as it does zeros.
 */
import { closeSync, fstatSync, openSync, writeSync } from 'node:fs';
import { join } from 'node:path';
import type { TraceEvent } from '../../src/disk/trace.js';

interface Write {
  /** The write's position in the trace. */
  readonly order: number;
  readonly position: number;
  readonly length: number;
}

interface TracedFile {
  path: string;
  writes: Write[];
}

export class UnsyncedWrites {
  /** The traced files by their number in the trace, which survives renames. */
  readonly #files = new Map<number, TracedFile>();
  /** Position in the trace at which each running fsync began. */
  readonly #syncs = new Map<number, number>();
  #order = 0;

  apply({ kind, file, path, position, length, bytes, sync, error, text }: TraceEvent): void {
    const order = this.#order++;
    const known = this.#files.get(file);
    // Zero-fill writes carry no bytes. They are ignored, since a lost write reads as zeros anyway.
    if ((kind === 'write' || kind === 'store') && bytes !== undefined) {
      if (known === undefined) this.#files.set(file, { path, writes: [{ order, position, length }] });
      else known.writes.push({ order, position, length });
    } else if (kind === 'sync-begin') {
      this.#syncs.set(sync, order);
    } else if (kind === 'sync-end') {
      const began = this.#syncs.get(sync) ?? -1;
      this.#syncs.delete(sync);
      const isOutside = (one: Write): boolean =>
        one.position < position || one.position + one.length > position + length;
      const isLeft = (one: Write): boolean => one.order > began || (length > 0 && isOutside(one));
      if (known !== undefined && error === undefined) known.writes = known.writes.filter(isLeft);
    } else if (kind === 'rename') {
      for (const [number, replaced] of this.#files) if (replaced.path === text) this.#files.delete(number);
      if (known !== undefined) known.path = text;
    } else if (kind === 'unlink') {
      this.#files.delete(file);
    }
  }

  /** Erases the unsynced writes from the data directory `root`. */
  erase(root: string): void {
    for (const { path, writes } of this.#files.values()) {
      const fd = writes.length === 0 ? undefined : openIfPresent(join(root, path));
      if (fd === undefined) continue;
      const { size } = fstatSync(fd);
      for (const { position, length } of writes) {
        const inFile = Math.min(length, size - position);
        if (inFile > 0) writeSync(fd, Buffer.alloc(inFile), 0, inFile, position);
      }
      closeSync(fd);
    }
  }
}

/** Opens a file if it exists: its deletion may have happened and not be in the trace yet. */
function openIfPresent(path: string): number | undefined {
  try {
    return openSync(path, 'r+');
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return undefined;
    throw error;
  }
}
