/** An LRU cache of decoded `.txnindex` files, shared by all logs of a store. */
import type { AbortedTransaction } from '../../index/txn-index.js';
import type { TxnFile } from './producer-snapshot.js';

const FILE_BYTES = 200;
const ENTRY_BYTES = 100;

export class TxnIndexCache {
  /** The cached entries of each file, least recently used first. A file that changes gets a new key. */
  readonly #files = new Map<TxnFile, readonly AbortedTransaction[]>();
  readonly #limitBytes: () => number;
  #bytes = 0;

  constructor(limitBytes: () => number) {
    this.#limitBytes = limitBytes;
  }

  get bytes(): number {
    return this.#bytes;
  }

  get(file: TxnFile): readonly AbortedTransaction[] | undefined {
    const entries = this.#files.get(file);
    if (entries !== undefined) this.set(file, entries);
    return entries;
  }

  /** Caches a file's entries, even if they alone exceed the limit: their reader would otherwise load the file again for every fetch. */
  set(file: TxnFile, entries: readonly AbortedTransaction[]): void {
    this.delete(file);
    this.#bytes += FILE_BYTES + ENTRY_BYTES * file.count;
    for (const oldest of this.#files.keys()) {
      if (this.#bytes <= this.#limitBytes()) break;
      this.delete(oldest);
    }
    this.#files.set(file, entries);
  }

  delete(file: TxnFile): void {
    if (this.#files.delete(file)) this.#bytes -= FILE_BYTES + ENTRY_BYTES * file.count;
  }
}
