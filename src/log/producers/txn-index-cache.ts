/** An LRU cache of decoded `.txnindex` files, shared by all logs of a store. */
import { LRUCache } from 'lru-cache';
import type { AbortedTransaction } from '../../index/txn-index.js';
import type { TxnFile } from './producer-snapshot.js';

const FILE_BYTES = 200;
const ENTRY_BYTES = 100;

export class TxnIndexCache {
  /** The cached entries of each file. A file that changes gets a new key. The limit can change, so `set` applies it. */
  readonly #files = new LRUCache<TxnFile, readonly AbortedTransaction[]>({
    maxSize: Number.MAX_SAFE_INTEGER,
    sizeCalculation: (_, file) => FILE_BYTES + ENTRY_BYTES * file.count,
  });
  readonly #limitBytes: () => number;

  constructor(limitBytes: () => number) {
    this.#limitBytes = limitBytes;
  }

  get bytes(): number {
    return this.#files.calculatedSize;
  }

  get(file: TxnFile): readonly AbortedTransaction[] | undefined {
    return this.#files.get(file);
  }

  /** Caches a file's entries, even if they alone exceed the limit: their reader would otherwise load the file again for every fetch. */
  set(file: TxnFile, entries: readonly AbortedTransaction[]): void {
    this.#files.set(file, entries);
    while (this.#files.size > 1 && this.bytes > this.#limitBytes()) this.#files.pop();
  }

  delete(file: TxnFile): void {
    this.#files.delete(file);
  }
}
