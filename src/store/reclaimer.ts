/**
 * Triggers garbage collections to free deleted segments. A view keeps its segment mapped, and a mapping keeps a deleted
 * file's disk space and address space. Only a garbage collection releases unreachable views, and a process may not run
 * one for hours.
 *
 * Even an incremental collection delays requests by tens of milliseconds, and a busy queue deletes a segment every few
 * seconds. So while the disk has ample space, a few deleted segments wait for up to a minute and share one collection.
 *
 * It asks for an incremental collection first. A full one follows if that frees nothing, or at once if the store is
 * short of a resource. Full collections stop the process and make V8 recompile hot code, so they take at most 1% of its
 * time except in a shortage, and become rarer while a reader really holds a view.
 */
import { type Backoff, backoffMs } from '../concurrency/backoff.js';
import type { Disk } from '../disk/disk.js';
import type { Environment, Timer } from '../system/environment.js';
import type { MappedSegments } from '../segment/mapped-segments.js';

const POLL_MS = 250;
/** How long an incremental garbage collection is given to finish. */
const INCREMENTAL_MS = 2000;
const BACKOFF: Backoff = { minMs: POLL_MS, maxMs: 60_000 };
const PAUSE_PER_COLLECTION_MS = 100;
/** Deleted segments wait for a collection only within all of these limits. `segments` is half of what disk/deleted-files.ts frees gradually. */
const WAITING = { maxMs: 60_000, segments: 8, partOfFreeSpace: 1 / 32 };

export interface ReclaimerParts {
  readonly environment: Environment;
  readonly disk: Pick<Disk, 'stats' | 'reclaim' | 'freeSpace'>;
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
  /** The collections since one was last needed anew. Each lengthens the pause before the next. */
  #collections = 0;
  /** When the last incremental garbage collection was requested. */
  #hintedAt = Number.NEGATIVE_INFINITY;
  /** True while the last incremental collection has freed nothing. */
  #isHintFruitless = false;
  /** When the pinned segments stop waiting for more. */
  #waitUntil = 0;
  /** The disk's free space when a segment was last pinned; 0 if it is unknown. */
  #freeBytes = 0;

  constructor(parts: ReclaimerParts) {
    this.#parts = parts;
  }

  /** Called when segments may have been deleted. */
  check(): void {
    const { pinnedDeletedBytes } = this.#parts.disk.stats();
    if (pinnedDeletedBytes > this.#pinnedBytes) {
      this.#collections = 0;
      this.#parts.disk.freeSpace().then(
        ({ freeBytes }) => (this.#freeBytes = freeBytes),
        () => (this.#freeBytes = 0),
      );
    }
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
    if (!this.#needsAddressSpace) this.#collections = 0;
    this.#needsAddressSpace = true;
    this.check();
  }

  stop(): void {
    this.#stopped = true;
    this.#parts.environment.cancel(this.#timer);
  }

  #notePinned(bytes: number): void {
    const { environment } = this.#parts;
    if (bytes < this.#pinnedBytes) this.#isHintFruitless = false;
    // The wait is random, since a partition's replicas delete together and should not pause together.
    if (bytes > 0 && (this.#pinnedBytes === 0 || bytes < this.#pinnedBytes))
      this.#waitUntil = environment.monotonic() + WAITING.maxMs * (1 - environment.random() / 2);
    this.#pinnedBytes = bytes;
  }

  get #hasWork(): boolean {
    return this.#pinnedBytes > 0 || this.#needsAddressSpace;
  }

  get #isDue(): boolean {
    const { environment, isUrgent } = this.#parts;
    const rationMs = isUrgent() ? this.#collectionMs : PAUSE_PER_COLLECTION_MS * this.#collectionMs;
    return environment.monotonic() - this.#collectedAt >= Math.max(backoffMs(BACKOFF, this.#collections), rationMs);
  }

  get #mayWait(): boolean {
    const { environment, disk } = this.#parts;
    return (
      environment.monotonic() < this.#waitUntil &&
      this.#pinnedBytes <= this.#freeBytes * WAITING.partOfFreeSpace &&
      disk.stats().heldMappings < WAITING.segments
    );
  }

  #collect(): void {
    const { environment, disk, mapped, isUrgent } = this.#parts;
    const began = environment.monotonic();
    if (!this.#needsAddressSpace && !isUrgent()) {
      if (this.#mayWait) return;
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
    this.#collections++;
  }
}
