/**
 * Bounds the memory of a store's loaded indexes, in two steps. First, the oldest full index is thinned; it still
 * answers every lookup after a short walk, so many readers of old data do not evict each other's indexes. Then the
 * oldest thinned index keeps only its tail.
 */

/** The memory limit of each index pool, dense and thinned. A full segment of small batches takes about 1.3 MiB dense and 80 KiB thinned. */
const POOL_BYTES = 64 * 1024 * 1024;
/** Indexes up to this size do not count against the memory limit. An index reduced to its last entries is about this large. */
const UNCOUNTED_BYTES = 1024;

export interface Shrinkable {
  readonly memoryBytes: number;
  shrink(to: 'thin' | 'tail'): void;
}

export class IndexCache {
  readonly #dense: Pool;
  readonly #thin: Pool;

  constructor(poolBytes = POOL_BYTES) {
    this.#thin = new Pool(poolBytes, (indexes) => indexes.shrink('tail'));
    this.#dense = new Pool(poolBytes, (indexes) => {
      indexes.shrink('thin');
      this.#thin.add(indexes);
    });
  }

  /** Registers loaded or saved indexes. They are not shrunk until others are added. */
  add(indexes: Shrinkable): void {
    this.remove(indexes);
    this.#dense.add(indexes);
  }

  remove(indexes: Shrinkable): void {
    this.#dense.remove(indexes);
    this.#thin.remove(indexes);
  }
}

class Pool {
  readonly #maxBytes: number;
  readonly #evict: (indexes: Shrinkable) => void;
  /** The indexes in the pool, oldest first, each with the size that was counted for it. */
  readonly #members = new Map<Shrinkable, number>();
  #bytes = 0;

  constructor(maxBytes: number, evict: (indexes: Shrinkable) => void) {
    this.#maxBytes = maxBytes;
    this.#evict = evict;
  }

  add(indexes: Shrinkable): void {
    const { memoryBytes } = indexes;
    if (memoryBytes <= UNCOUNTED_BYTES) return;
    this.#bytes += memoryBytes;
    for (const oldest of this.#members.keys()) {
      if (this.#bytes <= this.#maxBytes) break;
      this.remove(oldest);
      this.#evict(oldest);
    }
    this.#members.set(indexes, memoryBytes);
  }

  remove(indexes: Shrinkable): void {
    this.#bytes -= this.#members.get(indexes) ?? 0;
    this.#members.delete(indexes);
  }
}
