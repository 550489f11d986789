/**
 * Triggers garbage collections to free deleted segments. A view keeps its segment mapped, and a mapping keeps a deleted
 * file's disk space and address space. Only a garbage collection releases unreachable views, and a process may not run
 * one for hours.
 *
 * It asks for an incremental collection first. A full one follows if that frees nothing, or at once if the store is
 * short of a resource. Full collections stop the process and make V8 recompile hot code, so they take at most 1% of its
 * time except in a shortage, and become rarer while a reader really holds a view.
 */
import type { Disk } from '../disk/disk.js';
import type { Environment, Timer } from '../environment.js';
import type { MappedSegments } from '../segment/mapped-segments.js';

const POLL_MS = 250;
/** How long an incremental garbage collection is given to finish. */
const INCREMENTAL_MS = 2000;
const PAUSE_MAX_MS = 60_000;
const PAUSE_PER_COLLECTION_MS = 100;

export interface ReclaimerParts {
  readonly environment: Environment;
  readonly disk: Pick<Disk, 'stats' | 'reclaim'>;
  readonly mapped: Pick<MappedSegments, 'trim'>;
  /** Whether the store is refusing requests for lack of a resource. */
  readonly isUrgent: () => boolean;
}

export class Reclaimer {
  readonly #parts: ReclaimerParts;
  #timer: Timer | undefined;
  #stopped = false;
  #needsAddressSpace = false;
  /** The size of deleted files that were still mapped at the last check. */
  #pinnedBytes = 0;
  /** When the last garbage collection ended, by the monotonic clock. */
  #collectedAt = Number.NEGATIVE_INFINITY;
  #collectionMs = 0;
  #pauseMs = POLL_MS;
  /** When the last incremental garbage collection was requested. */
  #hintedAt = Number.NEGATIVE_INFINITY;
  /** True while the last incremental collection has freed nothing. */
  #isHintFruitless = false;

  constructor(parts: ReclaimerParts) {
    this.#parts = parts;
  }

  /** Called when segments may have been deleted. */
  check(): void {
    const { pinnedDeletedBytes } = this.#parts.disk.stats();
    if (pinnedDeletedBytes > this.#pinnedBytes) this.#pauseMs = POLL_MS;
    this.#notePinned(pinnedDeletedBytes);
    if (this.#stopped || this.#timer !== undefined || !this.#hasWork) return;
    this.#timer = this.#parts.environment.after(POLL_MS, () => {
      this.#timer = undefined;
      this.#notePinned(Math.min(this.#pinnedBytes, this.#parts.disk.stats().pinnedDeletedBytes));
      if (this.#hasWork && this.#isDue) this.#collect();
      this.check();
    });
    this.#timer.unref();
  }

  /** Called when a segment could not be mapped. Unmaps as many other segments as possible. */
  needAddressSpace(): void {
    if (!this.#needsAddressSpace) this.#pauseMs = POLL_MS;
    this.#needsAddressSpace = true;
    this.check();
  }

  stop(): void {
    this.#stopped = true;
    this.#parts.environment.cancel(this.#timer);
  }

  #notePinned(bytes: number): void {
    if (bytes < this.#pinnedBytes) this.#isHintFruitless = false;
    this.#pinnedBytes = bytes;
  }

  get #hasWork(): boolean {
    return this.#pinnedBytes > 0 || this.#needsAddressSpace;
  }

  get #isDue(): boolean {
    const { environment, isUrgent } = this.#parts;
    const rationMs = isUrgent() ? this.#collectionMs : PAUSE_PER_COLLECTION_MS * this.#collectionMs;
    return environment.monotonic() - this.#collectedAt >= Math.max(this.#pauseMs, rationMs);
  }

  #collect(): void {
    const { environment, disk, mapped, isUrgent } = this.#parts;
    const began = environment.monotonic();
    if (!this.#needsAddressSpace && !isUrgent()) {
      // Wait even after a successful collection: retention deletes many segments in a row, and one collection serves them all.
      if (began - this.#hintedAt < INCREMENTAL_MS) return;
      if (!this.#isHintFruitless) {
        this.#hintedAt = began;
        this.#isHintFruitless = true;
        disk.reclaim('incrementally');
        return;
      }
    }
    if (this.#needsAddressSpace) mapped.trim(0);
    this.#needsAddressSpace = false;
    disk.reclaim();
    this.#collectedAt = environment.monotonic();
    this.#collectionMs = this.#collectedAt - began;
    this.#pauseMs = Math.min(2 * this.#pauseMs, PAUSE_MAX_MS);
  }
}
