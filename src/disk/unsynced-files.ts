/**
 * Keeps written files open until their deferred sync. The kernel reports a write-back error to the descriptors that
 * were open at the time, so a later one might miss it.
 */
import { readFileSync } from 'node:fs';
import type { OpenFile } from './file-calls.js';

export class UnsyncedFiles {
  readonly #files = new Map<string, OpenFile>();
  readonly #maxOpen: number;
  #isClosed = false;

  /** Keeps at most half of the process's descriptor limit open, whatever `maxOpen` says. */
  constructor(maxOpen: number) {
    this.#maxOpen = Math.min(maxOpen, descriptorLimit() / 2);
  }

  /** Removes a file from the set. The caller owns it until it passes it to `keep` again. */
  take(path: string): OpenFile | undefined {
    const file = this.#files.get(path);
    this.#files.delete(path);
    return file;
  }

  /** Keeps a file open until its sync. Returns false if no more files may stay open; the caller then syncs and closes it. */
  keep(path: string, file: OpenFile): boolean {
    if (this.#isClosed || this.#files.size >= this.#maxOpen || this.#files.has(path)) return false;
    this.#files.set(path, file);
    return true;
  }

  /** Closes the files without syncing them. */
  async close(): Promise<void> {
    this.#isClosed = true;
    const files = [...this.#files.values()];
    this.#files.clear();
    for (const file of files) await file.close();
  }
}

/** The process's limit on file descriptors. It must not throw, since the data directory is locked by then. */
function descriptorLimit(): number {
  try {
    const limit = /^Max open files +(\d+)/m.exec(readFileSync('/proc/self/limits', 'latin1'))?.[1];
    return limit === undefined ? Number.POSITIVE_INFINITY : Number(limit);
  } catch {
    return 0;
  }
}
