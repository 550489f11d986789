/**
 * One partition's log on one node (the contract is in log.ts). Truncation, the high watermark and closing are
 * here; the rest is delegated:
 *
 *   log-cursors      start, end and durable offsets     log-journal      journal records and their durability
 *   log-appender     appends                            log-reader       reads
 *   log-compaction   swaps in compacted segments        log-health       finds and repairs corruption
 *   unsynced-tail    proves that no tail was lost       read-check       verifies batches as they are read
 *   log-deletion     moves the log start
 *
 * An append is checked, stamped, copied once into the mapped segment, and handed to the journal; the journal's ticket
 * goes into the store's commit queue, which moves `durable` when the ticket is on disk. Nothing on this path waits.
 *
 * Invariants besides those of the cursors: segments join end to end; bytes of a segment are written once; a truncation's
 * record is in the journal before any byte of the new history.
 *
 * What can go wrong: DISK_FULL refuses one append and changes nothing; anything else below fails the whole store
 * (DISK_FAILED): appends are refused from then on, reads go on.
 */
import { crashPoint } from '../../diagnostics/crash-points.js';
import type { FlushMode } from '../../disk/disk.js';
import { isDiskFull } from '../../disk/disk-errors.js';
import { invariant, VarveError } from '../../errors/errors.js';
import type { AbortedTransaction } from '../../index/txn-index.js';
import type { Configuration } from '../../journal/configuration-history.js';
import type { OffsetTranslation } from '../../journal/hidden-batches.js';
import {
  encodeHardState,
  encodeLogStart,
  encodeReset,
  encodeTruncation,
  RecordType,
} from '../../journal/journal-records.js';
import type { LogState } from '../../journal/log-state.js';
import type { EpochEnd, HardState } from '../../raft/types.js';
import type { TransactionResult } from '../../record/transaction-marker.js';
import type { Header, RecordInput } from '../../record/types.js';
import type { Segment } from '../../segment/segment.js';
import type { CompactionReport } from '../compaction-report.js';
import type {
  Downtime,
  AppendedRange,
  BatchSource,
  CompactionLimits,
  ControlKind,
  DamageReport,
  Health,
  Log,
  LogAppendOptions,
  LogProducers,
  ReadLimit,
  ReadOptions,
  RecordReadOptions,
  ReadResult,
  ReadViewsResult,
  RecoveryReport,
  RepairReport,
  VerifyOptions,
  VerifyReport,
} from '../log.js';
import type { LogOptions } from '../options.js';
import type { PartitionProducers, SnapshotWork } from '../producers/partition-producers.js';
import { liveOptions } from '../resolved-options.js';
import { BatchLocator } from '../segments/batch-locator.js';
import { BatchTail } from '../segments/batch-tail.js';
import type { LogSegments } from '../segments/log-segments.js';
import { dateByRecords } from '../segments/record-dates.js';
import { retentionPoint, type TimedSegment } from '../segments/retention.js';
import { checkHardState } from './batch-run.js';
import type { CommitTarget } from './commit-queue.js';
import { EmbeddedAppends } from './embedded-appends.js';
import { LogAppender } from './log-appender.js';
import { LogCompaction } from './log-compaction.js';
import { LogCursors } from './log-cursors.js';
import { deleteBefore, holdsOnlyDeleted } from './log-deletion.js';
import { LogHealth } from './log-health.js';
import { LogGate, type LogHost } from './log-host.js';
import { LogJournal } from './log-journal.js';
import type { LogParts } from './log-parts.js';
import { LogReader } from './log-reader.js';
import { ReadCheck } from './read-check.js';
import { UnsyncedTail } from './unsynced-tail.js';

/** Limits the segments deleted at a time, since a checkpoint waits for running deletions. */
const MAX_DELETED_SEGMENTS_PER_TURN = 32;

export interface PartitionLogParts {
  readonly host: LogHost;
  readonly state: LogState;
  readonly directory: string;
  readonly segments: LogSegments;
  readonly producers: PartitionProducers;
  readonly options: LogOptions;
  readonly replicated: boolean;
  readonly usesReserve: boolean;
  readonly recovery: RecoveryReport;
  /** Syncs the log's segment files, so that it needs no journal, and hands its state to the store. */
  readonly close: (log: PartitionLog) => Promise<void>;
  /** Deletes the log, which no longer accepts writes. */
  readonly remove: () => Promise<void>;
}

export class PartitionLog implements Log, CommitTarget {
  readonly topic: string;
  readonly partition: number;
  readonly topicId: string;
  readonly name: string;
  readonly directory: string;
  options: LogOptions;
  readonly segments: LogSegments;
  readonly producers: PartitionProducers;
  readonly compaction: LogCompaction;
  onProgress: (() => void) | undefined;
  onHealth: (() => void) | undefined;
  compactionLimits: CompactionLimits | undefined;
  onClosed: (() => void) | undefined;
  listedForCommit = false;

  readonly #parts: LogParts;
  readonly #host: LogHost;
  readonly #gate: LogGate;
  readonly #cursors: LogCursors;
  readonly #journal: LogJournal;
  readonly #tail = new BatchTail();
  readonly #locator: BatchLocator;
  readonly #health: LogHealth;
  /** Verifies batches as they are read. Set only for a replicated log, since only that can be repaired. */
  readonly #readCheck: ReadCheck | undefined;
  readonly #reader: LogReader;
  readonly #appender: LogAppender;
  readonly #embedded: EmbeddedAppends;
  /** Only a replicated log with a relaxed flush mode tracks its unsynced tail. */
  readonly #unsyncedTail: UnsyncedTail | undefined;
  readonly #recovery: RecoveryReport;
  readonly #close: (log: PartitionLog) => Promise<void>;
  readonly #remove: () => Promise<void>;
  /** The cursor that an embedded log's high watermark follows: `durable` under `flush: 'sync'`, else `written`. */
  readonly #commits: 'durable' | 'written' | undefined;
  #hardState: HardState;
  #closing: Promise<void> | undefined;

  constructor({
    host,
    state,
    directory,
    segments,
    producers,
    options,
    replicated,
    usesReserve,
    recovery,
    close,
    remove,
  }: PartitionLogParts) {
    const { topic, partition, topicId, term, vote, forgot } = state;
    this.topic = topic;
    this.partition = partition;
    this.topicId = topicId;
    this.name = `${topic}-${partition}`;
    this.directory = directory;
    this.options = options;
    this.segments = segments;
    this.producers = producers;
    const { name } = this;
    this.#host = host;
    this.#gate = new LogGate(name, topic, host, usesReserve, replicated);
    this.#cursors = new LogCursors(name, state, producers.highWatermark);
    this.#journal = new LogJournal(host, state, this.#cursors, this, replicated);
    this.#parts = {
      name,
      options,
      replicated,
      host,
      gate: this.#gate,
      cursors: this.#cursors,
      journal: this.#journal,
      segments,
      producers,
    };
    this.#locator = new BatchLocator(segments.list, this.#tail, replicated);
    this.compaction = new LogCompaction(this.#parts, this.#tail, state, () => this.compactionLimits);
    this.#health = new LogHealth(this.#parts, this.#tail, this.#locator, this.compaction, () => {
      // Wake long polls, since a repair may have restored a transaction marker and so advanced the last stable offset.
      this.#reader.wake();
      callHook(() => this.onHealth?.());
    });
    this.#readCheck = replicated ? new ReadCheck(this.#parts, this.#locator) : undefined;
    this.#reader = new LogReader(this, segments.list, this.#locator, host.environment, this.#readCheck);
    this.#appender = new LogAppender(
      this.#parts,
      this.#tail,
      (baseOffset, mode) => this.#stored(baseOffset, mode),
      () => this.committed(),
    );
    this.#embedded = new EmbeddedAppends({
      name,
      options,
      queue: host.queue,
      environment: host.environment,
      isDiskFull: () => host.space.shortage !== undefined,
      append: (batch, expectedOffset) => this.#appender.appendBuilt(batch, expectedOffset),
    });
    this.#unsyncedTail =
      replicated && options.flush !== 'sync'
        ? new UnsyncedTail(this.#parts, host.witness.register(topicId, partition), () => this.committed())
        : undefined;
    this.#recovery = recovery;
    this.#close = close;
    this.#remove = remove;
    this.#commits = replicated ? undefined : options.flush === 'sync' ? 'durable' : 'written';
    this.#hardState = { term, vote, ...(forgot !== undefined && { forgot }) };
  }

  get recovery(): RecoveryReport {
    const { rebuiltIndexes } = this.segments;
    if (rebuiltIndexes === 0) return this.#recovery;
    return { ...this.#recovery, rebuiltIndexes: this.#recovery.rebuiltIndexes + rebuiltIndexes };
  }

  // ---- cursors ----

  get start(): number {
    return this.#cursors.start;
  }

  get end(): number {
    return this.#cursors.end;
  }

  get written(): number {
    return this.#cursors.written;
  }

  get durable(): number {
    return this.#cursors.durable;
  }

  get generation(): number {
    return this.#cursors.generation;
  }

  get highWatermark(): number {
    return this.#cursors.highWatermark;
  }

  get controlEnd(): number {
    return this.#cursors.controlEnd;
  }

  get lastStableOffset(): number {
    return Math.max(this.producers.lastStableOffset, this.#cursors.start);
  }

  get lastEpoch(): number {
    return this.#cursors.lastEpoch;
  }

  get configurations(): readonly Configuration[] {
    return this.#cursors.configurations.entries;
  }

  get hidden(): OffsetTranslation {
    return this.#cursors.hidden;
  }

  get producerState(): LogProducers {
    return this.producers;
  }

  // ---- Raft's view ----

  get hardState(): HardState {
    return this.#hardState;
  }

  get physicalStart(): number {
    const { start, end } = this.#cursors;
    const { list } = this.segments;
    return start < end ? list.all[list.indexOf(start)]!.base : end;
  }

  get sizeBytes(): number {
    const { all, active } = this.segments.list;
    return active.place + active.length - all[0]!.place;
  }

  baseOf(offset: number): number {
    return this.#locator.baseOf(offset);
  }

  epochAt(offset: number): number {
    return this.#cursors.epochs.epochAt(offset);
  }

  endForEpoch(epoch: number): EpochEnd {
    const { epochs, start, end } = this.#cursors;
    return epochs.endForEpoch(epoch, start, end);
  }

  span(start: number, maxBytes: number): { readonly end: number; readonly bytes: number } {
    this.#locator.extend(start, maxBytes, this.#cursors.end);
    return { end: this.#locator.next, bytes: this.#locator.to - this.#locator.from };
  }

  // ---- replication ----

  saveHardState(state: HardState, done: () => void): void {
    this.#gate.checkAccepting();
    checkHardState(state, done, this.name);
    const { term, vote } = this.#hardState;
    invariant(
      state.term > term || (state.term === term && (vote === 0 || vote === state.vote)),
      `${this.name}: hard state goes from term ${term}, vote ${vote} to term ${state.term}, vote ${state.vote}`,
    );
    this.#hardState = {
      term: state.term,
      vote: state.vote,
      ...(state.forgot !== undefined && { forgot: state.forgot }),
    };
    this.#journal.submit(RecordType.HardState, encodeHardState(state), (error) => {
      if (error === undefined) done();
    });
    if (state.vote !== 0) crashPoint('vote');
  }

  appendProduced(
    bytes: Uint8Array,
    start: number,
    end: number,
    epoch?: number,
    expectedOffset?: number,
  ): AppendedRange {
    return this.#appender.appendProduced(bytes, start, end, epoch, expectedOffset);
  }

  appendControl(
    kind: ControlKind,
    value: Uint8Array,
    epoch: number,
    hide = false,
    headers?: readonly Header[],
    isAfterLoss = false,
  ): AppendedRange {
    return this.#appender.appendControl(kind, value, epoch, hide, headers, isAfterLoss);
  }

  appendMarker(
    producerId: number,
    producerEpoch: number,
    result: TransactionResult,
    coordinatorEpoch: number,
    epoch?: number,
  ): AppendedRange {
    return this.#appender.appendMarker(producerId, producerEpoch, result, coordinatorEpoch, epoch);
  }

  appendReplicated(bytes: Buffer, start: number, end: number, maxEpoch: number, isValidated = false): AppendedRange {
    return this.#appender.appendReplicated(bytes, start, end, maxEpoch, isValidated);
  }

  /**
   * Truncates the log and begins a new generation. The journal record precedes any new data, and until it is durable
   * nothing above the cut counts as written (log-cursors.ts).
   */
  truncate(to: number): void {
    const { name, host, gate, cursors, segments, producers } = this.#parts;
    gate.checkAccepting();
    const { start, end, highWatermark } = cursors;
    if (to >= end) return;
    invariant(to >= start, `${name}: truncation at ${to} below the log start ${start}`);
    const cut = segments.cutOf(to);
    invariant(cut >= highWatermark, `${name}: truncation at ${cut} below the high watermark ${highWatermark}`);
    const truncation = host.space.withSpace('freeing', () => segments.truncate(cut, cursors.generation + 1));
    cursors.truncate(cut);
    this.#tail.truncate(cut);
    producers.truncate(cut);
    this.#submitCut(RecordType.Truncation, encodeTruncation(truncation), cut);
    this.#afterCut(cut);
  }

  reset(logStart: number, prevEpoch: number, configuration: Configuration | undefined, hiddenBelow = 0): void {
    const { name, gate, cursors } = this.#parts;
    gate.checkAccepting();
    invariant(
      logStart >= cursors.highWatermark && logStart >= cursors.start,
      `${name}: reset to ${logStart}, below the high watermark ${cursors.highWatermark}`,
    );
    this.#empty(logStart, prevEpoch, configuration, hiddenBelow);
  }

  async giveUp(members?: Uint8Array): Promise<void> {
    const { gate, host, producers } = this.#parts;
    gate.checkAccepting();
    this.#empty(0, -1, members && { offset: 0, value: Buffer.from(members) }, 0);
    // Wait for any running checkpoint, which may write one of these files.
    await host.exclusive(() => producers.removeFiles());
  }

  #empty(logStart: number, prevEpoch: number, configuration: Configuration | undefined, hiddenBelow: number): void {
    const { host, cursors, segments, producers } = this.#parts;
    const epochs = prevEpoch < 0 ? [] : [{ epoch: prevEpoch, startOffset: Math.max(0, logStart - 1) }];
    const configurations =
      configuration === undefined ? [] : [[configuration.offset, configuration.value.toString('base64')] as const];
    const { segment, removed } = host.space.withSpace('freeing', () =>
      segments.reset(logStart, cursors.generation + 1),
    );
    cursors.reset(logStart, epochs, configurations, hiddenBelow);
    this.#tail.truncate(0);
    producers.reset(logStart);
    const rows = epochs.map(({ epoch, startOffset }) => [epoch, startOffset] as const);
    const payload = encodeReset({ logStart, segment, removed, epochs: rows, configurations, ...cursors.hidden.row() });
    this.#submitCut(RecordType.Reset, payload, logStart);
    this.#afterCut(0);
  }

  #submitCut(type: number, payload: Uint8Array, end: number): void {
    const { cursors, journal } = this.#parts;
    const { generation } = cursors;
    journal.submit(type, payload, (error) => {
      if (error !== undefined || generation !== cursors.generation) return;
      cursors.truncationDurable(end);
      this.committed();
    });
  }

  #afterCut(offset: number): void {
    this.#embedded.truncate(offset);
    this.compaction.noteCut(offset);
    this.#reader.wakeAll();
    this.#health.noteCut();
  }

  advanceHighWatermark(to: number): void {
    if (!this.#cursors.advanceHighWatermark(to)) return;
    this.producers.commit(to);
    this.#reader.wake();
  }

  async saveHighWatermark(): Promise<void> {
    this.#gate.checkAccepting();
    const { startSubmitted, highWatermark } = this.#cursors;
    // Save the high watermark in a repeated log start record, which has no other effect and any release can replay.
    await this.#journal.record(RecordType.LogStart, encodeLogStart(startSubmitted), highWatermark);
  }

  noteTombstonesRemoved(offset: number): void {
    this.compaction.noteTombstonesRemoved(Math.min(offset, this.end));
  }

  deleteBefore(offset: number): Promise<void> {
    return deleteBefore(this.#parts, this.#reader, this.#health, offset);
  }

  get timedSegments(): readonly TimedSegment[] {
    this.segments.dates.read();
    return this.segments.list.all;
  }

  get agesAt(): number {
    return this.segments.dates.read().agesAt;
  }

  get downtime(): Downtime {
    return this.segments.downtime;
  }

  get acceptedNow(): number | undefined {
    return this.#host.clock.acceptedNow();
  }

  get remote(): string | undefined {
    return this.#cursors.remote;
  }

  async saveRemote(remote: string | undefined): Promise<void> {
    this.#gate.checkAccepting();
    this.#cursors.remote = remote;
    await this.#journal.record(RecordType.Remote, Buffer.from(remote ?? ''));
  }

  limitSegments(bytes: () => number): void {
    this.segments.limitBytes = bytes;
  }

  reconfigure(wanted: LogOptions): void {
    invariant(this.#parts.replicated, `${this.name}: an embedded log keeps its options`);
    const options = liveOptions(this.options, wanted);
    this.options = options;
    this.#parts.options = options;
    this.segments.reconfigure(options);
    // Roll now if due: retention deletes only rolled segments, and may have been shortened to free a full disk.
    if (this.#host.whyRefusing() === undefined) this.rollIfDue();
  }

  async dateByRecords(retentionMs: number): Promise<void> {
    if (retentionMs < 0 || !this.options.cleanup.includes('delete')) return;
    await dateByRecords(this.#host, this.segments.list.all, this.highWatermark, this.agesAt - retentionMs);
    if (this.#host.whyRefusing() === undefined) this.rollIfDue();
  }

  retentionPoint(retentionMs: number = this.options.retentionMs, maxSegments?: number): number {
    return retentionPoint(
      this.segments.list.all,
      retentionMs === this.options.retentionMs ? this.options : { ...this.options, retentionMs },
      this.#cursors,
      this.agesAt,
      maxSegments,
      this.#host.environment.testClock?.advancedMs,
      this.sizeBytes,
    );
  }

  get throttled(): boolean {
    return this.#host.queue.throttledFor(this.options.flush);
  }

  whenWritable(): Promise<void> {
    return this.#host.queue.whenWritable(this.options.flush);
  }

  // ---- reading ----

  viewsFrom(offset: number, maxBytes: number, limit: ReadLimit = 'committed'): ReadViewsResult {
    this.checkOpen();
    return this.#reader.viewsFrom(offset, maxBytes, limit);
  }

  verifiesFrom(offset: number): boolean {
    return this.#readCheck !== undefined && !this.#readCheck.isFresh(offset);
  }

  warm(offset: number, maxBytes: number, isUrgent?: boolean): Promise<void> | undefined {
    this.checkOpen();
    return this.#reader.warm(offset, maxBytes, 'end', isUrgent);
  }

  positionOf(offset: number): number {
    const { list } = this.segments;
    return this.#locator.placeOf(offset) - list.all[list.indexOf(offset)]!.place;
  }

  uncheckedBytes(offset: number, position: number, length: number): Buffer | undefined {
    return this.#segmentWith(offset, position + length)?.view(position, length);
  }

  warmBytes(offset: number, position: number, length: number): Promise<void> | undefined {
    return this.#segmentWith(offset, position + length)?.warm(position, length);
  }

  /** The segment that holds a committed offset, if it has at least this length. */
  #segmentWith(offset: number, length: number): Segment | undefined {
    this.checkOpen();
    if (offset < this.start || offset >= this.highWatermark) return undefined;
    const { list } = this.segments;
    const segment = list.all[list.indexOf(offset)]!;
    return segment.length >= length ? segment : undefined;
  }

  async readViews(offset: number, options?: ReadOptions): Promise<ReadViewsResult> {
    this.checkOpen();
    return this.#reader.readViews(offset, options);
  }

  async read(offset: number, options?: RecordReadOptions): Promise<ReadResult> {
    this.checkOpen();
    return await this.#reader.read(offset, options);
  }

  async offsetForTimestamp(
    timestamp: number,
  ): Promise<{ readonly offset: number; readonly timestamp: number } | undefined> {
    this.checkOpen();
    return this.#reader.offsetForTimestamp(timestamp);
  }

  // ---- corruption ----

  get health(): Health {
    return this.#health.state;
  }

  get damaged(): readonly DamageReport[] {
    return this.#health.damaged;
  }

  async verify(options: VerifyOptions = {}): Promise<VerifyReport> {
    return this.#health.verify(options);
  }

  fileOf(offset: number): string {
    return this.#health.fileOf(offset);
  }

  suspect(offset: number): void {
    this.#health.suspect(offset);
  }

  repair(source: BatchSource, signal?: AbortSignal): Promise<RepairReport> {
    return this.#health.repair(source, signal);
  }

  isOriginal(offset: number): boolean {
    return this.#health.isOriginal(offset);
  }

  // ---- embedded use ----

  append(records: readonly RecordInput[], options?: LogAppendOptions): Promise<AppendedRange> {
    return this.#embedded.append(records, options);
  }

  async flush(): Promise<void> {
    this.#gate.checkAccepting();
    const appending = this.#embedded.whenStored();
    const hasAll = appending === undefined || (await appending);
    await this.#journal.flush();
    // If another file has failed the store meanwhile, the journal still finishes, but its appends never become readable.
    const { failed } = this.#host.queue;
    if (failed !== undefined && this.durable < this.end) throw failed;
    if (!hasAll)
      throw new VarveError(
        'DISK_FULL',
        `${this.name}: some appends still wait for disk space: free some, and flush again`,
      );
  }

  compact(): Promise<CompactionReport> {
    return this.compaction.run();
  }

  async close(): Promise<void> {
    const appending = this.finishAppends();
    if (appending !== undefined) await appending;
    if (!this.#gate.isClosed) {
      this.#closing = this.#end(() => this.#close(this)).finally(() => {
        this.#closing = undefined;
      });
    }
    // Concurrent callers wait too, so that each can reopen the log afterwards.
    await this.#closing;
  }

  /** Calls `close`, for `await using`. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  async delete(): Promise<void> {
    await (this.#gate.isClosed ? this.#remove() : this.#end(this.#remove));
  }

  async #end(finish: () => Promise<void>): Promise<void> {
    this.#gate.close();
    const error = new VarveError('CLOSED', `${this.name}: the log was closed`);
    this.#reader.wakeAll(error);
    try {
      await finish();
    } finally {
      this.#embedded.fail(error);
      callHook(() => this.onClosed?.());
    }
  }

  // ---- for the store ----

  /** The first step of closing: see `EmbeddedAppends.finish`. */
  finishAppends(): Promise<unknown> | undefined {
    return this.#embedded.finish();
  }

  get isClosed(): boolean {
    return this.#gate.isClosed;
  }

  /** True if the log has journalled nothing since it was opened. */
  get isUntouched(): boolean {
    return this.#journal.lastTicket === 0;
  }

  abortedBetween(from: number, to: number): Promise<readonly AbortedTransaction[]> {
    return this.producers.abortedBetween(from, to);
  }

  checkOpen(): void {
    this.#gate.checkOpen();
  }

  record(type: number, payload: Uint8Array): Promise<void> {
    return this.#journal.record(type, payload);
  }

  /** Rolls an idle log's old segment. Returns true if a checkpoint is needed even without new journal records. */
  rollIfDue(): boolean {
    // The store may already have saved a closed log's state, so the next opening would miss a new segment.
    if (this.isClosed) return false;
    const roll = (): void => this.segments.rollIfDue(this.generation);
    try {
      // Rolling an expired segment lets retention free space.
      if (this.segments.hasExpired) this.#host.space.withSpace('freeing', roll);
      else roll();
    } catch (error) {
      // On a full disk, skip the roll; the next call retries.
      if (!isDiskFull(error)) throw error;
    }
    return this.segments.writeback.hasNews;
  }

  roll(): void {
    this.#gate.checkAccepting();
    this.segments.roll(this.generation);
  }

  rollIfOlder(retentionMs: number, minAgeMs: number): void {
    if (this.isClosed || this.#host.whyRefusing() !== undefined) return;
    try {
      this.segments.rollIfOlder(retentionMs, minAgeMs, this.generation);
    } catch (error) {
      if (!isDiskFull(error)) throw error;
    }
  }

  /** Applies retention to a bounded number of segments. In a replicated log, the leader decides instead. */
  async enforceRetention(): Promise<void> {
    if (this.#parts.replicated || this.isClosed) return;
    const point = this.retentionPoint(this.options.retentionMs, MAX_DELETED_SEGMENTS_PER_TURN);
    if (point <= this.start && !holdsOnlyDeleted(this.#parts, this.start)) return;
    await this.deleteBefore(Math.max(point, this.start)).catch((error: unknown) => {
      if (!(error instanceof VarveError) || error.code !== 'CLOSED') throw error;
    });
  }

  /**
   * A key that changes whenever `state()` may have changed or the segments need a checkpoint. It is cheap to compute,
   * and lets a checkpoint skip an unchanged log.
   */
  get stateKey(): string {
    const { cursors, journal, segments, producers } = this.#parts;
    const versions = `${cursors.configurations.version} ${segments.writeback.version} ${producers.inRow?.[0]}`;
    return `${journal.lastTicket} ${cursors.highWatermark} ${this.compaction.compactedTo} ${producers.emptyBelow} ${versions}`;
  }

  /** The log's row in a checkpoint. It matches the disk once all submitted records are durable and the segments are synced. */
  state(): LogState {
    const cursors = this.#cursors;
    return {
      logStart: cursors.startSubmitted,
      end: cursors.end,
      hwFloor: Math.min(cursors.highWatermark, cursors.end),
      generation: cursors.generation,
      compactedTo: this.compaction.compactedTo,
      tombstonesRemovedTo: this.compaction.tombstonesRemovedTo,
      segments: this.segments.writeback.rows(),
      epochs: cursors.epochs.entries.map(({ epoch, startOffset }) => [epoch, startOffset] as const),
      configurations: cursors.configurations.rows(),
      ...cursors.hidden.row(),
      ...(cursors.remote !== undefined && { remote: cursors.remote }),
      producersEmptyBelow: this.producers.emptyBelow,
      ...this.producers.row(cursors.generation),
      topic: this.topic,
      partition: this.partition,
      topicId: this.topicId,
      relaxed: this.#unsyncedTail?.isFlagged ?? this.options.flush !== 'sync',
      ...this.#hardState,
    };
  }

  /** Expires idle producers. @returns the producer snapshot to write, if one is due */
  captureProducers(need: 'roll' | 'now'): SnapshotWork | undefined {
    this.expireProducers();
    return this.producers.capture(need);
  }

  expireProducers(): void {
    this.producers.expire(this.#host.clock.trustedNow(), this.options.producerIdExpirationMs);
  }

  epochFile(): Buffer {
    return this.#cursors.epochs.toBytes();
  }

  durableUpTo(end: number, generation: number): boolean {
    return this.#cursors.durableUpTo(end, generation);
  }

  committed(): void {
    if (this.#commits === 'durable') {
      this.advanceHighWatermark(this.#cursors.durable);
      this.#embedded.resolveUpTo(this.#cursors.durable);
    }
    if (this.onProgress !== undefined) callHook(() => this.onProgress!());
  }

  #stored(baseOffset: number, mode: FlushMode): void {
    this.#readCheck?.noteAppend(baseOffset);
    this.#unsyncedTail?.noteAppend(mode);
    if (this.#commits === 'written') this.advanceHighWatermark(this.#cursors.written);
  }

  /** Called when the store was closed, after everything accepted became durable. */
  storeClosed(error: Error): void {
    this.#gate.close();
    this.#reader.wakeAll(error);
    this.#embedded.fail(error);
    this.segments.close();
    callHook(() => this.onClosed?.());
  }

  /** Rejects waiting appends. Reads continue. */
  storeFailed(error: Error): void {
    this.#embedded.fail(error);
  }
}

/** An exception in a hook must not keep other logs from being notified or closed, so it becomes an uncaught exception. */
function callHook(hook: () => void): void {
  try {
    hook();
  } catch (error) {
    queueMicrotask(() => {
      throw error;
    });
  }
}
