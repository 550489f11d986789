/**
 * Verifies the batches of a replicated log as they are read, so that no reader is given corrupted bytes and none has to report
 * them. It checks each batch's structure and CRC, and the two fields outside the CRC: the base offset against the batch before,
 * and the leader epoch against the epoch index.
 *
 * Batches that were appended a moment ago are not checked: they were verified on arrival and have not left memory. Followers and
 * consumers that keep up read only those.
 */
import { scanBatches } from '../../disk/addon.js';
import { SCAN_STRIDE, type ScanResult } from '../../disk/batch-scan.js';
import type { Segment } from '../../segment/segment.js';
import type { BatchLocator } from '../segments/batch-locator.js';
import { faultText } from '../segments/segment-scan.js';
import { epochFault } from '../segments/segment-verification.js';
import type { LogParts } from './log-parts.js';

/** A newly appended batch is read without a corruption check for at least half of this time, and at most all of it. */
export const FRESH_MS = 200;
const ALL_BATCHES = 0x7fff_ffff;
const NEVER = Number.NEGATIVE_INFINITY;

export class ReadCheck {
  readonly #log: LogParts;
  readonly #locator: BatchLocator;
  /**
   * Two (offset, time) pairs, which date recent batches: every batch from the offset on was appended at or after the time, even
   * across truncations.
   */
  #olderOffset = 0;
  #olderMs = NEVER;
  #newerOffset = 0;
  #newerMs = NEVER;

  constructor(log: LogParts, locator: BatchLocator) {
    this.#log = log;
    this.#locator = locator;
  }

  noteAppend(baseOffset: number): void {
    const timeMs = this.#log.host.environment.monotonic();
    if (timeMs - this.#newerMs < FRESH_MS / 2) return;
    this.#olderOffset = this.#newerOffset;
    this.#olderMs = this.#newerMs;
    this.#newerOffset = baseOffset;
    this.#newerMs = timeMs;
  }

  /**
   * Shortens the range just located for `offset` to its intact batches, and reports the segment of the first corrupted
   * batch.
   * @throws VarveError CORRUPT_LOG if the range's first batch is corrupted
   */
  keepIntact(offset: number): void {
    const locator = this.#locator;
    const { from, to } = locator;
    if (from === to || this.isFresh(offset)) return;
    const { list } = this.#log.segments;
    // For an older batch this returns −1, which accepts any base offset: the locator has already checked it.
    let next = locator.recentBaseOf(offset);
    for (let i = list.indexOfPlace(from), place = from; place < to; i++) {
      const segment = list.all[i]!;
      const length = Math.min(to, segment.place + segment.length) - place;
      if (length <= 0) continue;
      const isOneEpoch = this.#isOneEpoch(Math.max(offset, segment.base), Math.min(locator.next, segment.end) - 1);
      const intact = this.#scan(segment, place - segment.place, length, next, isOneEpoch);
      place += intact.bytes;
      next = intact.next;
      if (intact.fault === undefined) continue;
      const error = segment.corrupt(place - segment.place, intact.fault);
      if (place === from) throw error;
      locator.to = place;
      locator.next = next;
      return;
    }
  }

  /** Whether the batches from this offset on were appended so recently that they are read unchecked. */
  isFresh(offset: number): boolean {
    const oldestMs = this.#log.host.environment.monotonic() - FRESH_MS;
    if (this.#olderMs > oldestMs) return offset >= this.#olderOffset;
    return this.#newerMs > oldestMs && offset >= this.#newerOffset;
  }

  #isOneEpoch(firstOffset: number, lastOffset: number): boolean {
    const epoch = this.#epochAt(firstOffset);
    return epoch !== undefined && epoch === this.#epochAt(lastOffset);
  }

  /**
   * @param expected base offset of the first batch; −1: any
   * @param isOneEpoch whether the log has one epoch for the whole range, so that the scan need list only its first and last batch
   * @returns where the intact batches end, and why
   */
  #scan(
    segment: Segment,
    position: number,
    length: number,
    expected: number,
    isOneEpoch: boolean,
  ): { bytes: number; next: number; fault: string | undefined } {
    const bytes = segment.view(position, length);
    const scan = (endsOnly: boolean): ScanResult => scanBatches(bytes, 0, length, expected, -1, ALL_BATCHES, endsOnly);
    const first = scan(isOneEpoch);
    // The first scan may list only the first and the last batch. If either has another epoch than the log expects, some batch is corrupted,
    // and a second scan lists them all to find the first such batch.
    const { end, validEnd, batches } = isOneEpoch && !this.#hasOneEpoch(first.batches) ? scan(false) : first;
    let next = expected;
    for (let at = 0; at < batches.length; at += SCAN_STRIDE) {
      const baseOffset = batches[at + 2]!;
      const lastOffset = batches[at + 3]!;
      const fault = epochFault(this.#epochAt, batches[at + 4]!, baseOffset, lastOffset, segment.end);
      if (fault !== undefined) return { bytes: batches[at]!, next: baseOffset, fault };
      next = lastOffset + 1;
    }
    return { bytes: validEnd, next, fault: end === 'complete' ? undefined : faultText(end) };
  }

  /** Epochs never fall, in a scan or in the log. So if both ends have the log's epoch, the batches between them have it too. */
  #hasOneEpoch(ends: Float64Array): boolean {
    if (ends.length <= SCAN_STRIDE) return true;
    const epoch = ends[4];
    return [0, SCAN_STRIDE].every((at) => ends[at + 4] === epoch && this.#epochAt(ends[at + 3]!) === epoch);
  }

  readonly #epochAt = (offset: number): number | undefined => this.#log.cursors.knownEpochAt(offset);
}
