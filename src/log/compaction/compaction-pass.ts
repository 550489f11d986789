/**
 * One compaction of one log (docs/internals/store.md, "Compaction").
 *
 *   1. Choose the sealed segments below the last stable offset and the durable end.
 *   2. Read their headers to find each producer's last batches. Fill the offset map, starting where the last pass ended.
 *   3. From the log start on, rewrite each group of adjacent segments into one durable file. Writing begins at the first change,
 *      so an unchanged segment is not copied.
 *   4. Swap the file in (`CompactibleLog.swap`).
 *
 * Groups are swapped in offset order, and the pass stops at the first failure. So the records that a tombstone deletes are gone
 * before its horizon is set. Likewise, a marker is removed only where no transaction with remaining records is open
 * (src/record/open-transactions.ts).
 *
 * Only the swap holds the store's lock. File I/O is chunked, rate-limited and off the event loop.
 */
import { type CompactionRules, compactBatch, isJudged, keysOf, RECORDS_PER_PAUSE } from './batch-compaction.js';
import { ChainWriter } from './chain-writer.js';
import { OffsetMap, SALT_BYTES } from './offset-map.js';
import { ProducerBatches } from './producer-batches.js';
import { crc32c } from '../../disk/addon.js';
import type { Disk } from '../../disk/disk.js';
import { isMissing } from '../../disk/disk-errors.js';
import { type Environment, turn } from '../../system/environment.js';
import { VarveError } from '../../errors/errors.js';
import type { AbortedTransaction } from '../../index/txn-index.js';
import { hasRemovedMarkersAt } from '../../record/empty-batch.js';
import { OpenTransactions } from '../../record/open-transactions.js';
import { isControlAt, producerIdAt } from '../../record/record-batch.js';
import { decodeMarker } from '../../record/transaction-marker.js';
import { compactedName } from '../../segment/file-names.js';
import type { Segment } from '../../segment/segment.js';
import type { ByteRation } from './byte-ration.js';
import type { CompactionEnd, CompactionReport } from '../compaction-report.js';
import { CompactedFile, WRITE_BYTES } from './compacted-file.js';
import { type CompactedSegment, type LogSegments, MAX_SEGMENT_OFFSETS } from '../segments/log-segments.js';
import type { CompactionLimits } from '../log.js';
import type { LogOptions } from '../options.js';
import { writtenAt } from '../segments/retention.js';
import { readPiece, segmentBatches, type StoredBatch } from '../segments/segment-batches.js';

/** A pass yields to the event loop after this long. */
const SLICE_MS = 2;

export interface SegmentSwap {
  readonly replaced: readonly Segment[];
  readonly compacted: CompactedSegment;
  readonly tombstonesRemovedTo: number;
  /** The markers that were removed, if any. */
  readonly markers?: RemovedMarkers | undefined;
}

export interface RemovedMarkers {
  /** The offset after the last removed marker. */
  readonly to: number;
  /** The offsets of the abort markers that remain in the compacted segments. */
  readonly keptAborts: ReadonlySet<number>;
}

export interface CompactibleLog {
  readonly options: LogOptions;
  readonly segments: LogSegments;
  readonly isClosed: boolean;
  /** Changes when the log is emptied, after which its offsets refer to different records. */
  readonly history: number;
  readonly start: number;
  /** Records below this offset are durable, safe from truncation, and not in an open transaction. */
  readonly compactableTo: number;
  readonly compactedTo: number;
  /** Aborted transactions with records in [from, to), which lies below `compactableTo`. */
  abortedBetween(from: number, to: number): Promise<readonly AbortedTransaction[]>;
  /** Whether the producer is still known; false if it has expired. */
  knowsProducer(producerId: number): boolean;
  /** True if the producer and transaction state is incomplete because batches were corrupted. */
  readonly hasGaps: boolean;
  limits(): CompactionLimits | undefined;
  /** Replaces the segments with their compacted one. @returns false if they are gone. @throws VarveError DISK_FAILED */
  swap(swap: SegmentSwap): Promise<boolean>;
  /** Records that a pass compacted [from, to), assuming that everything below `from` was compacted before. */
  noteCompacted(from: number, to: number): void;
}

export interface PassContext {
  readonly disk: Disk;
  readonly bufferBytes: number;
  readonly ration: ByteRation;
  readonly signal: AbortSignal;
  readonly environment: Environment;
}

/** The sealed segments that may be compacted now, from the log start on. */
function compactableSegments(log: CompactibleLog): Segment[] {
  const { agesAt } = log.segments.dates.read();
  const { minCompactionLagMs } = log.options;
  const found: Segment[] = [];
  for (const segment of log.segments.list.all) {
    if (segment === log.segments.list.active || segment.end > log.compactableTo) break;
    const isDirty = segment.end > log.compactedTo;
    if (isDirty && minCompactionLagMs > 0 && writtenAt(segment) > agesAt - minCompactionLagMs) break;
    found.push(segment);
  }
  // With incomplete transaction state, aborted records could supersede committed ones.
  if (log.hasGaps && found.every(({ damaged }) => damaged.length === 0)) return [];
  return found;
}

/** The fraction of compactable bytes that has never been compacted, from 0 to 1. */
export function dirtyRatio(log: CompactibleLog): number {
  let dirty = 0;
  let all = 0;
  for (const { end, length } of compactableSegments(log)) {
    all += length;
    if (end > log.compactedTo) dirty += length;
  }
  return all === 0 ? 0 : dirty / all;
}

/** Whether a compactable segment has waited longer than `maxCompactionLagMs`. */
export function isOverdue(log: CompactibleLog, now: number): boolean {
  const { maxCompactionLagMs } = log.options;
  if (maxCompactionLagMs < 0) return false;
  const oldest = compactableSegments(log).find(({ end }) => end > log.compactedTo);
  return oldest !== undefined && now - oldest.firstAppend >= maxCompactionLagMs;
}

export class CompactionPass {
  readonly #log: CompactibleLog;
  readonly #context: PassContext;
  /** Wall-clock time when the pass began; undefined if the clock was in doubt. */
  readonly #now: number | undefined;
  /** The log's reset counter (`history`) when the pass began, to detect that the log was emptied meanwhile. */
  readonly #history: number;
  readonly #producers = new ProducerBatches();
  /** Transactions open at the end of the output so far. */
  readonly #open = new OpenTransactions();
  #from = 0;
  #to = 0;
  #recordsKept = 0;
  #recordsRemoved = 0;
  #segmentsBefore = 0;
  #segmentsAfter = 0;
  #bytesBefore = 0;
  #bytesAfter = 0;
  #bytesRead = 0;
  #bytesWritten = 0;
  #sliceEnd = 0;
  #reading: Segment | undefined;
  /** Aborted transactions in the segment being read. */
  #aborted: readonly AbortedTransaction[] = [];

  constructor(log: CompactibleLog, context: PassContext) {
    this.#log = log;
    this.#context = context;
    const { now, doubt } = log.segments.dates.read();
    this.#now = doubt === undefined ? now : undefined;
    this.#history = log.history;
  }

  get bytesRead(): number {
    return this.#bytesRead;
  }

  get bytesWritten(): number {
    return this.#bytesWritten;
  }

  /** @throws VarveError DISK_FAILED */
  async run(): Promise<CompactionReport> {
    try {
      return this.#report(await this.#run());
    } catch (error) {
      const end = this.#endOf(error);
      if (end === undefined) throw error;
      return this.#report(end, (error as Error).message);
    }
  }

  async #run(): Promise<CompactionEnd> {
    const log = this.#log;
    const segments = compactableSegments(log);
    const last = segments.at(-1);
    if (last === undefined) return 'nothing-to-do';
    const damaged = segments.find((segment) => segment.damaged.length > 0);
    if (damaged !== undefined) throw damaged.corrupt(damaged.damaged[0]!.from, damaged.damaged[0]!.reason);
    const map = await this.#readKeys(segments, last.end);
    const rules: CompactionRules = {
      map,
      mapEnd: this.#to,
      now: this.#now,
      deleteRetentionMs: log.options.deleteRetentionMs,
      keepsTombstonesFrom: log.limits()?.keepsTombstonesFrom(),
      isProducersLast: (producerId, baseOffset) =>
        log.knowsProducer(producerId) && this.#producers.isLast(producerId, baseOffset),
      isAborted: this.#isAborted,
      pause: () => this.#pause(),
      mayRemoveMarker: () => this.#open.producerIds.size === 0,
    };
    for (const group of groupsOf(segments, this.#to, log.options.segmentBytes)) await this.#compactGroup(group, rules);
    if (log.history !== this.#history) throw interrupted();
    log.noteCompacted(this.#from, this.#to);
    return this.#to < last.end ? 'buffer-full' : 'complete';
  }

  /** Builds the key-to-offset map, starting where the last pass ended. Sets `#to` to the offset reached. */
  async #readKeys(segments: readonly Segment[], end: number): Promise<OffsetMap> {
    const log = this.#log;
    this.#from = Math.min(end, Math.max(log.start, log.compactedTo));
    this.#to = end;
    const map = new OffsetMap(
      this.#context.bufferBytes,
      end - this.#from,
      this.#context.environment.randomBytes(SALT_BYTES),
    );
    for (const segment of segments) {
      for await (const batch of this.#batches(segment)) {
        const { bytes, position, baseOffset, lastOffset } = batch;
        const producerId = producerIdAt(bytes, position);
        // Track only producers that the log still knows, since its segments may contain an unbounded number.
        const isKnown = producerId >= 0 && log.knowsProducer(producerId);
        if (isKnown && isControlAt(bytes, position)) this.#producers.addMarker(producerId, baseOffset);
        else if (isKnown) this.#producers.add(producerId, baseOffset);
        const isNew = lastOffset >= this.#from && baseOffset < this.#to;
        if (isNew && isJudged(bytes, position, this.#isAborted)) await this.#noteKeys(batch, map);
      }
    }
    return map;
  }

  async #noteKeys({ bytes, position, end }: StoredBatch, map: OffsetMap): Promise<void> {
    let seen = 0;
    for (const { offset, key } of await keysOf(bytes, position, end)) {
      if (++seen % RECORDS_PER_PAUSE === 0) await this.#pause();
      if (offset < this.#from) continue;
      if (!map.put(key, offset)) {
        this.#to = offset;
        return;
      }
    }
  }

  async #compactGroup(group: readonly Segment[], rules: CompactionRules): Promise<void> {
    const { segments, options } = this.#log;
    const name = segments.takeName(group[0]!, compactedName);
    const output = new CompactedFile(this.#context.disk, segments.path(name), segments.identityOf(name), options);
    // An earlier attempt may have left a longer file.
    await output.remove();
    const discard = async (): Promise<void> => {
      // A closed log may have been reopened and reused the file name, so leave the file for the next opening to remove.
      if (this.#log.isClosed) return;
      await output.remove();
      segments.returnName(name);
    };
    let result: GroupResult;
    try {
      result = await this.#rewrite(group, rules, output);
      this.#checkGoingOn();
    } catch (error) {
      await discard().catch(() => {});
      throw error;
    }
    this.#recordsKept += result.kept;
    this.#recordsRemoved += result.removed;
    if (!result.isChanged) return discard();
    const { length } = output;
    const compacted = { name, length, maxTimestamp: output.indexes.maxTimestamp };
    // From here on the journal may refer to the file, so an error must not delete it.
    const { tombstonesRemovedTo, markers } = result;
    const counts = await this.#log.swap({ replaced: group, compacted, tombstonesRemovedTo, markers });
    if (!counts) {
      await discard();
      throw interrupted();
    }
    this.#segmentsBefore += group.length;
    this.#segmentsAfter++;
    for (const segment of group) this.#bytesBefore += segment.length;
    this.#bytesAfter += length;
  }

  /** Durably writes the records of a group of segments that survive compaction. */
  async #rewrite(group: readonly Segment[], rules: CompactionRules, output: CompactedFile): Promise<GroupResult> {
    const chain = new ChainWriter(group[0]!.base, (bytes, _baseOffset, lastOffset) => output.add(bytes, lastOffset));
    let kept = 0;
    let removed = 0;
    let tombstonesRemovedTo = 0;
    let markersRemovedTo = 0;
    const keptAborts = new Set<number>();
    let inputBytes = 0;
    let inputCrc = 0;
    let skippedBytes = 0;
    let skippedCrc = 0;
    /** Whether the output differs from the input. Merging several segments always counts as a change. */
    let isChanged = group.length > 1;
    const write = async (): Promise<void> => {
      isChanged ||= output.length !== inputBytes || output.crc !== inputCrc;
      if (!isChanged) {
        output.skip();
        skippedBytes = inputBytes;
        skippedCrc = inputCrc;
        return;
      }
      await this.#copy(group[0]!, output, skippedBytes, skippedCrc);
      skippedBytes = 0;
      skippedCrc = 0;
      await this.#write(output);
    };
    for (const segment of group) {
      for await (const { bytes, position, end, baseOffset, lastOffset, epoch } of this.#batches(segment)) {
        inputCrc = crc32c(bytes, position, end, inputCrc);
        inputBytes += end - position;
        const batch = await compactBatch(bytes, position, end, rules);
        const isControl = isControlAt(bytes, position);
        chain.add(batch.bytes, baseOffset, lastOffset, epoch, isControl || hasRemovedMarkersAt(bytes, position));
        if (batch.bytes !== undefined) this.#open.add(batch.bytes, 0);
        if (isControl && batch.bytes === undefined) markersRemovedTo = lastOffset + 1;
        else if (isControl && decodeMarker(bytes, position)?.result === 'abort') keptAborts.add(baseOffset);
        kept += batch.kept;
        removed += batch.removed;
        tombstonesRemovedTo = Math.max(tombstonesRemovedTo, batch.tombstonesRemovedTo);
        if (output.pendingBytes >= WRITE_BYTES) await write();
      }
    }
    chain.finish();
    await write();
    if (isChanged) await output.finish();
    const markers = markersRemovedTo === 0 ? undefined : { to: markersRemovedTo, keptAborts };
    return { kept, removed, tombstonesRemovedTo, markers, isChanged };
  }

  async #write(output: CompactedFile): Promise<void> {
    this.#bytesWritten += output.pendingBytes;
    await this.#context.ration.take(output.pendingBytes);
    this.#checkGoingOn();
    await output.write();
  }

  /** Copies the first `length` bytes of a segment, which must still match `crc`. */
  async #copy(segment: Segment, output: CompactedFile, length: number, crc: number): Promise<void> {
    let copiedCrc = 0;
    for (let at = 0; at < length; at += WRITE_BYTES) {
      const wanted = Math.min(WRITE_BYTES, length - at);
      await this.#context.ration.take(2 * wanted);
      this.#checkGoingOn();
      const bytes = await readPiece(this.#context.disk, segment, at, wanted);
      this.#bytesRead += bytes.length;
      this.#bytesWritten += bytes.length;
      copiedCrc = crc32c(bytes, 0, bytes.length, copiedCrc);
      await output.writeAt(at, bytes);
    }
    if (copiedCrc !== crc) throw segment.corrupt(0, `its first ${length} bytes changed between two reads`);
  }

  /** Reads a segment's batches at the limited rate, yielding to the event loop. */
  async *#batches(segment: Segment): AsyncGenerator<StoredBatch> {
    this.#reading = segment;
    this.#aborted = await this.#log.abortedBetween(segment.base, segment.end);
    for await (const batch of segmentBatches(this.#context.disk, segment)) {
      const pausing = this.#pause();
      if (pausing !== undefined) await pausing;
      const size = batch.end - batch.position;
      this.#bytesRead += size;
      await this.#context.ration.take(size);
      this.#checkGoingOn();
      yield batch;
    }
  }

  #pause(): Promise<void> | undefined {
    const { environment } = this.#context;
    if (environment.monotonic() <= this.#sliceEnd) return undefined;
    return turn(environment).then(() => {
      this.#sliceEnd = environment.monotonic() + SLICE_MS;
    });
  }

  readonly #isAborted = (producerId: number, baseOffset: number): boolean =>
    this.#aborted.some(
      (transaction) =>
        transaction.producerId === producerId &&
        baseOffset >= transaction.firstOffset &&
        baseOffset <= transaction.lastOffset,
    );

  /** @throws VarveError CLOSED */
  #checkGoingOn(): void {
    if (this.#context.signal.aborted || this.#log.isClosed || this.#reading?.isClosed) throw interrupted();
  }

  /** Maps an error to the reason why the pass ended; undefined for a disk failure or an unexpected error. */
  #endOf(error: unknown): CompactionEnd | undefined {
    if (!(error instanceof VarveError)) return undefined;
    switch (error.code) {
      case 'CLOSED':
        return 'interrupted';
      case 'DISK_FULL':
        return 'disk-full';
      case 'CORRUPT_LOG':
        if (this.#reading?.isClosed) return 'interrupted';
        this.#reading?.reportFault();
        return 'damaged';
      case 'BATCH_TOO_LARGE':
        return 'damaged';
      case 'DISK_FAILED':
        // The log was closed and deleted, and its directory is gone.
        return this.#log.isClosed && isMissing(error.cause ?? error) ? 'interrupted' : undefined;
      default:
        return undefined;
    }
  }

  #report(end: CompactionEnd, reason?: string): CompactionReport {
    return {
      end,
      from: this.#from,
      to: this.#to,
      recordsKept: this.#recordsKept,
      recordsRemoved: this.#recordsRemoved,
      segmentsBefore: this.#segmentsBefore,
      segmentsAfter: this.#segmentsAfter,
      bytesBefore: this.#bytesBefore,
      bytesAfter: this.#bytesAfter,
      ...(reason !== undefined && end !== 'interrupted' && { reason }),
    };
  }
}

interface GroupResult {
  readonly kept: number;
  readonly removed: number;
  readonly tombstonesRemovedTo: number;
  readonly markers: RemovedMarkers | undefined;
  readonly isChanged: boolean;
}

/** Groups adjacent segments that fit into one segment, covering the offsets below `to`. */
export function* groupsOf(segments: readonly Segment[], to: number, segmentBytes: number): Generator<Segment[]> {
  let group: Segment[] = [];
  let bytes = 0;
  for (const segment of segments) {
    if (segment.base >= to) break;
    const fits = bytes + segment.length <= segmentBytes && segment.end - (group[0]?.base ?? 0) <= MAX_SEGMENT_OFFSETS;
    if (group.length > 0 && !fits) {
      yield group;
      group = [];
      bytes = 0;
    }
    group.push(segment);
    bytes += segment.length;
  }
  if (group.length > 0) yield group;
}

function interrupted(): VarveError {
  return new VarveError('CLOSED', 'compaction was interrupted: the log was closed, or its segments were deleted');
}
