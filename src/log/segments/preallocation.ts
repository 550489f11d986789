/**
 * Decides how much of a log's active segment to preallocate and prefault. Prefaulted pages are dirty zeros, which the
 * kernel writes back if no append comes, so the amount follows the log's recent append rate and not the segment's size.
 */
import type { Segment } from '../../segment/segment.js';

/**
 * How much is appended between two preallocations. The step is a compromise: prefaulting megabytes at once occupies a core for
 * milliseconds, while every request wakes a thread.
 */
const STEP = { bytes: 256 * 1024, appends: 8 };
/** Preallocate what the log would append in this time, unless that is less than STEP.bytes. */
const AHEAD_MS = 4000;
const MAX_LOG_BYTES = 8 * 1024 * 1024;
/** The preallocation limit that the mapped segments of a store share. */
const MAX_STORE_BYTES = 1024 * 1024 * 1024;

export class Preallocation {
  /** Bytes appended since the log's append rate was last low. */
  #runBytes = 0;
  #stepBytes = 0;
  #stepBeganMs = 0;
  #dueBytes = STEP.bytes;

  /** @param active the active segment, whose `lastAppend` is the current time */
  beforeAppend(active: Segment, length: number, segmentBytes: number, mappedSegments: number): void {
    if (this.#stepBytes >= this.#dueBytes) {
      const expected = (this.#stepBytes * AHEAD_MS) / Math.max(1, active.lastAppend - this.#stepBeganMs);
      this.#runBytes = expected < STEP.bytes ? 0 : this.#runBytes + this.#stepBytes;
      const bytes = Math.floor(Math.min(expected, this.#runBytes, MAX_LOG_BYTES, MAX_STORE_BYTES / mappedSegments));
      // Preallocate no further than `segmentBytes`, which only the segment's last batch may exceed.
      if (bytes > 0) active.file.prepare(Math.min(length + bytes, Math.max(segmentBytes - active.length - length, 0)));
      this.#dueBytes = bytes === 0 ? STEP.bytes : Math.min(bytes / 2, Math.max(STEP.bytes, STEP.appends * length));
      this.#stepBytes = 0;
    }
    if (this.#stepBytes === 0) this.#stepBeganMs = active.lastAppend;
    this.#stepBytes += length;
  }
}
