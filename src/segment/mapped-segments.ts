/**
 * Which segments hold memory at present (a mapping, loaded indexes), over all logs of a store, and which of them gives it
 * up when there are too many: one that was not used for a while and has no unsynced bytes. It is mapped again at its next
 * use. Views that are held keep their own mapping.
 *
 * The choice is second chance (an approximation of least recently used) because uses are frequent: noting one sets a
 * flag. When everything must stay (unsynced bytes everywhere) there are more than the limit until a checkpoint
 * has synced them.
 */
import { IndexCache } from './index-cache.js';

export interface Evictable {
  /** Set at every use of the segment, and cleared by the eviction sweep. */
  recentlyUsed: boolean;
  /** Releases the mapping and indexes. False if the segment cannot be evicted now. */
  evict(): boolean;
}

/** Eviction candidates examined per new mapping: enough to find one, and cheap when none can go. */
const STEPS_PER_ADDITION = 64;

export class MappedSegments {
  readonly max: number;
  readonly indexes = new IndexCache();
  /** The mapped segments, in eviction order. */
  readonly #held = new Set<Evictable>();
  readonly #paths = new Set<string>();
  #mappings = 0;
  #evictions = 0;

  constructor(max: number) {
    this.max = max;
  }

  get count(): number {
    return this.#held.size;
  }

  /** How often a segment was mapped since the store was opened. */
  get mappings(): number {
    return this.#mappings;
  }

  get evictions(): number {
    return this.#evictions;
  }

  add(segment: Evictable): void {
    this.#held.delete(segment);
    this.#evictDownTo(this.max - 1, STEPS_PER_ADDITION);
    segment.recentlyUsed = true;
    this.#held.add(segment);
  }

  remove(segment: Evictable): void {
    this.#held.delete(segment);
  }

  /** Records that a file was mapped. Views of it may be held, so it is never shortened afterwards. */
  noteMapped(path: string): void {
    this.#mappings++;
    this.#paths.add(path);
  }

  wasMapped(path: string): boolean {
    return this.#paths.has(path);
  }

  /** Forgets a segment whose file is gone. */
  forget(path: string): void {
    this.#paths.delete(path);
  }

  /**
   * Evicts mappings down to `max`. Called after a checkpoint, when newly synced segments can be evicted.
   * @param max 0 evicts every segment that can be evicted
   */
  trim(max = this.max): void {
    // Two passes: the first may only clear `recentlyUsed`.
    if (this.#held.size > max) this.#evictDownTo(max, 2 * this.#held.size);
  }

  #evictDownTo(target: number, steps: number): void {
    while (this.#held.size > target && steps-- > 0) {
      const segment = this.#held.values().next().value!;
      this.#held.delete(segment);
      if (!segment.recentlyUsed && segment.evict()) {
        this.#evictions++;
        continue;
      }
      segment.recentlyUsed = false;
      this.#held.add(segment);
    }
  }
}
