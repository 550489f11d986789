/**
 * Limits how many segments of a store are mapped or have loaded indexes. Beyond the limit, it evicts a segment that was
 * not used recently and has no unsynced bytes; its next use maps it again. Views that are held keep their own mapping.
 *
 * Eviction uses the second-chance algorithm, because uses are frequent and recording one only sets a flag. If all
 * segments have unsynced bytes, the limit is exceeded until a checkpoint has synced them.
 */
import { IndexCache } from './index-cache.js';

export interface Evictable {
  /** Set at every use of the segment, and cleared by the eviction sweep. */
  recentlyUsed: boolean;
  /** Releases the mapping and indexes. False if the segment cannot be evicted now. */
  evict(): boolean;
}

/** Eviction candidates examined per new mapping: enough to find one, and cheap when none can be evicted. */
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
