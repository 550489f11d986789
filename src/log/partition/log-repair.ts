/**
 * Repairs the corrupted segments of one log with batches from other replicas.
 *
 *   1. Roll the segment if it is active, and flush.
 *   2. Verify the whole segment, since the corruption may differ from what was first reported.
 *   3. Write a new file from the intact batches and those fetched for each corrupted range.
 *   4. Swap it in (`swapSegments`), which commits the repair.
 *
 * The original batches are requested first (`OriginalParts`). The new file must then match the old length and seal, which
 * restores the log byte for byte. (The length is unknown if a truncation fell inside the corruption.) If the seal does not match,
 * nothing of the old file is kept: it may have been sealed after the corruption, or hold valid but wrong batches.
 *
 * If the originals were compacted or partly deleted everywhere, the same offsets are copied as peers hold them
 * (compacted-parts.ts). Either way every offset keeps its epoch, so Raft sees no difference.
 *
 * If no peer has the data, or the file changes while it is read, the repair fails with CORRUPT_LOG and leaves the segment as it
 * is.
 */
import { isMissing } from '../../disk/disk-errors.js';
import { invariant, VarveError } from '../../errors/errors.js';
import { HiddenBatches } from '../../journal/hidden-batches.js';
import { compactedName, isCompacted, repairedName } from '../../segment/file-names.js';
import { decodeSeal, sameSeal } from '../../segment/seal.js';
import type { Segment } from '../../segment/segment.js';
import type { BatchTail } from '../segments/batch-tail.js';
import { CompactedFile } from '../compaction/compacted-file.js';
import { MarkerCheck } from '../repair/marker-check.js';
import { CompactedParts } from '../repair/compacted-parts.js';
import type { BatchSource, RepairReport, WantedBatches } from '../log.js';
import { type LogCompaction, swapSegments } from './log-compaction.js';
import type { LogParts } from './log-parts.js';
import { type LostParts, type LostRange, OriginalParts } from '../repair/lost-parts.js';
import { segmentBatches } from '../segments/segment-batches.js';
import { sealPath } from '../segments/segment-sealing.js';
import { verifySegment } from '../segments/segment-verification.js';

/** Why a segment could not be replaced. */
interface Failure {
  readonly why: VarveError;
  /** True if the intact batches do not match the segment's seal (its recorded checksum). */
  readonly isUnlikeSeal: boolean;
}

export class LogRepair {
  readonly #parts: LogParts;
  readonly #tail: BatchTail;
  readonly #compaction: LogCompaction;
  readonly #epochAt: (offset: number) => number | undefined;
  #batches = 0;
  #bytes = 0;

  /** @param epochAt returns undefined below the log start */
  constructor(
    parts: LogParts,
    tail: BatchTail,
    compaction: LogCompaction,
    epochAt: (offset: number) => number | undefined,
  ) {
    this.#parts = parts;
    this.#tail = tail;
    this.#compaction = compaction;
    this.#epochAt = epochAt;
  }

  async run(others: BatchSource, signal?: AbortSignal): Promise<RepairReport> {
    const { segments } = this.#parts;
    const source = this.#whileOpen(others);
    let count = 0;
    let failure: VarveError | undefined;
    for (const segment of segments.list.all.filter(({ damaged }) => damaged.length > 0)) {
      signal?.throwIfAborted();
      this.#parts.gate.checkAccepting();
      // The segment was deleted or truncated away while others were repaired.
      if (!segments.list.all.includes(segment)) continue;
      try {
        if (await this.#repairSegment(segment, source, signal)) count++;
      } catch (error) {
        if (!(error instanceof VarveError)) throw error;
        // The log was closed and deleted, and its directory is gone.
        if (isMissing(error.cause ?? error)) this.#parts.gate.checkOpen();
        // Failed reads throw CORRUPT_LOG, so DISK_FAILED came from a write.
        if (error.code === 'DISK_FAILED') throw this.#parts.host.fail(error);
        if (error.code !== 'CORRUPT_LOG') throw error;
        failure ??= error;
      }
    }
    if (failure !== undefined) throw failure;
    return { segments: count, batches: this.#batches, bytes: this.#bytes };
  }

  /**
   * Wraps the source so that it fails if the log was closed while a peer answered: the log may have been reopened, and then its files
   * belong to the new instance.
   */
  #whileOpen(source: BatchSource): BatchSource {
    return {
      batches: async (wanted, refuse) => {
        const offered = await source.batches(wanted, refuse);
        this.#parts.gate.checkOpen();
        return offered;
      },
    };
  }

  /** @returns false when the segment changed meanwhile, or is gone */
  async #repairSegment(segment: Segment, source: BatchSource, signal: AbortSignal | undefined): Promise<boolean> {
    const { cursors, journal, segments } = this.#parts;
    if (segment.isActive) segments.roll(cursors.generation);
    await journal.flush();
    let lost = await this.#findLost(segment, signal);
    if (lost === undefined) return false;
    // Record the corrupted ranges on the segment, since reads and truncations rely on them until the repair is done.
    if (lost.length > 0) segments.replaceDamage(segment, lost);
    let result: boolean | Failure | undefined;
    if (!isCompacted(segment)) result = await this.#replace(segment, lost, 'original', source, signal);
    if (typeof result === 'object' && result.isUnlikeSeal) {
      lost = [wholeOf(segment)];
      result = await this.#replace(segment, lost, 'original', source, signal);
    }
    if (typeof result !== 'boolean') result = await this.#replace(segment, lost, 'any', source, signal);
    if (typeof result === 'boolean') return result;
    throw result.why;
  }

  /** Returns the corrupted ranges, sorted and disjoint, or undefined if the segment is gone. */
  async #findLost(segment: Segment, signal: AbortSignal | undefined): Promise<LostRange[] | undefined> {
    const { host, segments } = this.#parts;
    const found = await verifySegment(segment, {
      environment: host.environment,
      disk: host.disk,
      identity: segments.identityOf(segment),
      epochAt: this.#epochAt,
      signal,
      pace: undefined,
      afresh: true,
    });
    if (found === undefined) return undefined;
    const lost: LostRange[] = [];
    for (const range of [...found.damaged].sort((a, b) => a.from - b.from)) {
      const { startOffset, endOffset } = range;
      invariant(startOffset !== undefined && endOffset !== undefined, `${segment.path}: damage without its offsets`);
      const last = lost.at(-1);
      const mayBeCut = !segment.sealed && range.to === segment.length;
      if (last === undefined || range.from >= last.to) lost.push({ ...range, startOffset, endOffset, mayBeCut });
      else if (range.to > last.to) lost[lost.length - 1] = { ...last, to: range.to, endOffset, mayBeCut };
    }
    return lost;
  }

  /** @returns false when the segment changed meanwhile, or is gone */
  async #replace(
    segment: Segment,
    lost: readonly LostRange[],
    form: WantedBatches['form'],
    source: BatchSource,
    signal: AbortSignal | undefined,
  ): Promise<boolean | Failure> {
    const { gate, host, segments, options } = this.#parts;
    gate.checkOpen();
    const { length, end } = segment;
    const isOriginal = form === 'original';
    const name = segments.takeName(segment, isOriginal ? repairedName : compactedName);
    const output = new CompactedFile(host.disk, segments.path(name), segments.identityOf(name), options);
    // An earlier attempt may have left a longer file.
    await output.remove();
    let isSwapped = false;
    try {
      // Only compaction removes transaction markers, so an uncompacted log needs no scan for missing ones.
      const around = options.cleanup !== 'delete' || segments.list.all.some(isCompacted) ? segments.list.all : [];
      const markers = isOriginal ? undefined : await MarkerCheck.before(host.disk, around, segment);
      const compacted = markers && new CompactedParts(this.#repairedLog(segment), output, source, markers);
      const parts = compacted ?? new OriginalParts(output, source, this.#epochAt);
      const missing = await this.#write(segment, lost, parts, output, signal);
      if (missing !== undefined) return { why: missing, isUnlikeSeal: false };
      if (isOriginal && !(await this.#isAsSealed(segment, lost, output))) {
        return { why: segment.corrupt(0, 'the repaired segment would not match its seal'), isUnlikeSeal: true };
      }
      await output.finish();
      const repaired = { name, length: output.length, maxTimestamp: output.indexes.maxTimestamp };
      isSwapped = await host.exclusive(async () => {
        if (segment.length !== length || segment.end !== end) return false;
        if (compacted !== undefined) return this.#compaction.swapRepaired(segment, repaired, compacted.compaction);
        return swapSegments(this.#parts, this.#tail, [segment], repaired, { tombstonesRemovedTo: 0 });
      });
      this.#batches += parts.batches;
      this.#bytes += parts.bytes;
      return isSwapped;
    } finally {
      // Keep the file if the journal may refer to it (after a swap or store failure). Reopening a log removes it.
      if (!isSwapped && host.whyRefusing() === undefined && !gate.isClosed) {
        await output.remove();
        segments.returnName(name);
      }
    }
  }

  #repairedLog(segment: Segment): ConstructorParameters<typeof CompactedParts>[0] {
    const { cursors, segments } = this.#parts;
    const { compactedTo, tombstonesRemovedTo } = this.#compaction;
    return {
      start: cursors.start,
      physicalStart: segments.list.all[0]!.base,
      segmentBase: segment.base,
      hidden: new HiddenBatches(cursors.hidden.row().hidden),
      epochAt: this.#epochAt,
      compactedTo,
      tombstonesRemovedTo,
    };
  }

  /** @returns the error if no replica has the lost batches */
  async #write(
    segment: Segment,
    lost: readonly LostRange[],
    parts: LostParts,
    output: CompactedFile,
    signal: AbortSignal | undefined,
  ): Promise<VarveError | undefined> {
    let position = 0;
    let base = segment.base;
    for (const range of lost) {
      await this.#copy(segment, { position, base, length: range.from, end: range.startOffset }, parts, output, signal);
      signal?.throwIfAborted();
      try {
        await parts.fetch(range);
      } catch (error) {
        if (error instanceof VarveError && error.code === 'CORRUPT_LOG') return error;
        throw error;
      }
      position = range.to;
      base = range.endOffset;
    }
    await this.#copy(segment, { position, base, length: segment.length, end: segment.end }, parts, output, signal);
    parts.finish();
    await output.write();
    return undefined;
  }

  /** Copies an intact part of the segment. */
  async #copy(
    segment: Segment,
    part: { readonly position: number; readonly base: number; readonly length: number; readonly end: number },
    parts: LostParts,
    output: CompactedFile,
    signal: AbortSignal | undefined,
  ): Promise<void> {
    if (part.position === part.length) return;
    for await (const batch of segmentBatches(this.#parts.host.disk, { path: segment.path, ...part })) {
      parts.keep(batch);
      signal?.throwIfAborted();
      await output.writeSome();
    }
  }

  /**
   * Whether the repaired segment matches its recorded checksum (seal). Also true if it has none, or if all of it was replaced.
   * @throws VarveError CORRUPT_LOG if the length differs
   */
  async #isAsSealed(segment: Segment, lost: readonly LostRange[], output: CompactedFile): Promise<boolean> {
    const { length } = segment;
    const last = lost.at(-1);
    if (output.length !== length && last?.mayBeCut !== true) {
      throw segment.corrupt(0, `the repaired segment would have ${output.length} bytes, not ${length}`);
    }
    const isAllLost = last !== undefined && last.from === 0 && last.to === length;
    if (!segment.sealed || isAllLost) return true;
    const bytes = await this.#parts.host.disk.readFile(sealPath(segment)).catch(() => undefined);
    const seal = bytes && decodeSeal(bytes);
    return seal === undefined || seal.length !== length || sameSeal(seal, output.seal);
  }
}

function wholeOf({ base, end, length, sealed }: Segment): LostRange {
  const reason = 'the segment does not match its seal';
  return { from: 0, to: length, startOffset: base, endOffset: end, reason, mayBeCut: !sealed };
}
