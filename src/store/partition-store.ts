/**
 * A store: one data directory with one journal, and the logs in it. Starting, periodic maintenance, failure and closing are
 * here; the rest is delegated:
 *
 *   store-opening   up to the first checkpoint      log-registry   which logs there are
 *   commit-queue    who waits for the journal       checkpointer   one checkpoint
 *   disk-space      who gets the last space         compactor      compactions, one at a time
 *   reclaimer       frees deleted, mapped segments  space-plan     sizes the journal and the reserve
 *   erasure         replaces the journal's files
 *
 * Opening may throw DIRECTORY_MISSING, DIRECTORY_MISMATCH, DIRECTORY_LOCKED, CORRUPT_CHECKPOINT, CORRUPT_JOURNAL or CORRUPT_LOG
 * (missing files). Later, the first failed write or sync fails the store permanently: `failed` is set, appends are refused with
 * DISK_FAILED, reads continue, and nothing is retried. Reopening recovers what is really on disk.
 */
import type { Journal, JournalStats, SegmentStats, Shortage } from '../disk/disk.js';
import { DiskBudget } from '../disk/disk-budget.js';
import { systemEnvironment, type Timer } from '../system/environment.js';
import { invariant, VarveError } from '../errors/errors.js';
import { type LogState, logKey } from '../journal/log-state.js';
import { TailWitness } from '../journal/tail-witness.js';
import { MappedSegments } from '../segment/mapped-segments.js';
import { Checkpointer } from './checkpointer.js';
import { CommitQueue } from '../log/partition/commit-queue.js';
import { Compactor } from './compactor.js';
import { JOURNAL_DIRECTORY, writeCleanMark } from './recovery/data-directory.js';
import { DiskSpace } from './disk-space.js';
import { type ErasureParts, eraseBefore } from './erasure.js';
import type { Log } from '../log/log.js';
import { checkAccepting, type LogHost, type SpaceClaim } from '../log/partition/log-host.js';
import { type LogName, LogRegistry, type OpenLogOptions } from './log-registry.js';
import type { StoreOptions } from '../log/options.js';
import type { PartitionLog } from '../log/partition/partition-log.js';
import type { ProducerMemory } from '../log/producers/producer-memory.js';
import { directFlushThresholds, resolveStoreOptions } from '../log/resolved-options.js';
import { StoreClock } from '../log/segments/store-clock.js';
import type { DiskRoom } from './headroom.js';
import { Reclaimer } from './reclaimer.js';
import { trimSegments } from './segment-trimming.js';
import { SideFiles } from './side-files.js';
import { journalLimit, type SpaceBounds, SpacePlan, spaceBoundsOf } from './space-plan.js';
import { type OpenedDirectory, openDirectory, type ResolvedRuntime, type StoreRuntime } from './store-opening.js';
import { SerialQueue } from '../concurrency/serial-queue.js';
import { isDiskFull, NO_INODES_TEXT, SHORTAGE_TEXT } from '../disk/disk-errors.js';
import type { CompactionStats } from '../log/compaction-report.js';

/** How long appends wait for a checkpoint that frees space, before they are refused. */
const OWN_SPACE_MS = 500;
/** Counters of a store since it was opened. */
export interface StoreStats {
  readonly journal: JournalStats;
  readonly openLogs: number;
  /** Bytes accepted under 'sync' that are not durable yet. */
  readonly pendingBytes: number;
  /** Journal records that are not durable yet, whatever their mode. */
  readonly pendingRecords: number;
  readonly checkpoints: number;
  /** The number of changed logs, summed over all checkpoints. */
  readonly checkpointedLogs: number;
  /** Journal bytes that no checkpoint covers yet (estimated). */
  readonly uncoveredJournalBytes: number;
  readonly segments: SegmentStats & {
    /** Segments that are mapped or have loaded indexes. */
    readonly mapped: number;
    /** How often a segment was mapped since the store was opened. */
    readonly mappings: number;
    /** How often a segment was unmapped because there were more than `maxMappedSegments`. */
    readonly evictions: number;
  };
  readonly compaction: CompactionStats;
  /** True while appends are refused with DISK_FULL, or if the last append that needed disk space failed to get it. */
  readonly full: boolean;
  /** While `full`: the resource that is lacking. */
  readonly shortage?: Shortage | undefined;
  /** Present if the space that is lacking is inodes. @internal */
  readonly lacksInodes?: true;
}

export type { LogName, OpenLogOptions } from './log-registry.js';
export type { StoreRuntime } from './store-opening.js';

/** An open data directory: one process has it at a time. */
export class Store {
  readonly clusterId: string;
  readonly nodeId: number;
  readonly directoryId: string;
  /** An id that is new each time the store is opened. */
  readonly incarnationId: string;
  readonly options: StoreOptions;
  /** Called once, when the store fails. */
  onFailure: ((error: Error) => void) | undefined;
  /** The number of stores that share this file system, including this one. A node keeps it current. @internal */
  storesOnDisk = 1;
  /** Makes appends wait at twice the journal's planned size, for an owner that prefers a small journal to a burst of speed. @internal */
  keepsJournalSmall = false;

  readonly #runtime: ResolvedRuntime;
  readonly #turns = new SerialQueue();
  readonly #erasures = new SerialQueue();
  readonly #queue: CommitQueue;
  readonly #mapped: MappedSegments;
  readonly #space: DiskSpace;
  readonly #plan: SpacePlan;
  readonly #reclaimer: Reclaimer;
  readonly #journal: Journal;
  readonly #compactor: Compactor;
  readonly #host: LogHost;
  readonly #registry: LogRegistry;
  readonly #checkpointer: Checkpointer;
  readonly #timer: Timer;
  /** @internal */
  readonly sideFiles: SideFiles;
  /** @internal */
  readonly clock: StoreClock;
  #failed: VarveError | undefined;
  /** True if the store failed while accepted data was not known to be durable. */
  #lost = false;
  #refusal: Error | undefined;
  #closing: Promise<void> | undefined;
  /** The kind of checkpoint that is queued, if any. */
  #queuedCheckpoint: 'none' | 'in part' | 'whole' = 'none';
  /** The limit of the journal's size that is in effect. It is below `journalMaxBytes` on a small disk that also has a headroom. */
  #journalMaxBytes: number;
  /** `#watchJournal` is due when the commit queue's `journalledBytes` reach this. */
  #watchAtBytes = 0;
  /** The number of the journal file during which appends last waited for a checkpoint to free space, and whether they still wait. */
  #ownSpace = { file: -1, isAwaited: false };
  /** The plan's `checkpointAtBytes` when `#watchJournal` last ran. */
  #watchedPlanBytes = 0;
  /**
   * Makes the store stop waiting for disk space or descriptors. Set while it waits for the journal's first file, and once it is closing.
   */
  #giveUp: ((shortage: Shortage) => void) | undefined;

  private constructor(
    runtime: ResolvedRuntime,
    options: StoreOptions,
    bounds: SpaceBounds,
    space: DiskSpace,
    { meta, found, files }: OpenedDirectory,
  ) {
    const { disk, environment } = runtime;
    this.#runtime = runtime;
    this.options = options;
    this.clusterId = meta.clusterId;
    this.nodeId = meta.nodeId;
    this.directoryId = meta.directoryId;
    this.incarnationId = environment.randomBytes(16).toString('hex');
    this.clock = new StoreClock(environment, found.states.values());
    this.#queue = new CommitQueue(options, environment.monotonic);
    this.#mapped = new MappedSegments(options.maxMappedSegments);
    this.#space = space;
    this.#journalMaxBytes = options.journalMaxBytes;
    const isUrgent = (): boolean => space.shortage !== undefined || space.headroom.level !== 'ample';
    this.#reclaimer = new Reclaimer({ environment, disk, mapped: this.#mapped, isUrgent });
    disk.onShortage = (shortage) => {
      space.noteShortage(shortage);
      if (shortage === 'address-space') this.#reclaimer.needAddressSpace();
      // Appends stop waiting for a checkpoint only in the next turn, since that may run them, and this hook may be called inside an append.
      if (this.#queue.journalFull) environment.nextTurn(() => this.#stopAwaitingCheckpoint());
    };
    this.sideFiles = new SideFiles(disk, this.#turns, (error) => this.#fail(error));
    this.#journal = disk.openJournal({
      path: JOURNAL_DIRECTORY,
      directoryId: Buffer.from(meta.directoryId, 'hex'),
      firstFileNumber: found.nextJournalFile,
      startLsn: found.journalEnd.lsn,
      previousChecksum: found.journalEnd.checksum,
      fileBytes: bounds.journalFileBytes.max,
      minFileBytes: bounds.journalFileBytes.min,
      maxGroupBytes: options.journalGroupMaxBytes,
      // Start syncing at half of the async limits, so that appends need not wait as long as the disk keeps up.
      asyncMaxMs: Math.max(1, Math.floor(options.asyncMaxMs / 2)),
      asyncMaxBytes: Math.floor(options.asyncMaxBytes / 2),
      ...directFlushThresholds(options),
      directMarkMaxMs: options.directMarkMaxMs,
      spareFiles: found.journalFiles,
      nextTurn: (task) => environment.nextTurn(task),
      onDurable: (ticket, directBytes) => this.#queue.onDurable(ticket, directBytes),
      onFailure: (error) => this.#fail(error),
      onSpace: (journalSpace) => {
        space.journalSpace = journalSpace;
      },
    });
    this.#plan = new SpacePlan({
      environment,
      disk,
      options,
      bounds,
      journal: this.#journal,
      queue: this.#queue,
      space,
      logs: () => this.#registry.logs.values(),
      storesOnDisk: () => this.storesOnDisk,
      uncoveredBytes: () => this.#checkpointer.uncoveredBytes,
    });
    this.#compactor = new Compactor({
      environment,
      disk,
      options,
      logs: () => [...this.#registry.logs.values()].map((log) => log.compaction),
      fail: (error) => this.#fail(error),
    });
    this.#host = this.#makeHost(new TailWitness(disk.volatileFile, meta.directoryId, found.sequence));
    this.#registry = new LogRegistry(
      {
        disk,
        host: this.#host,
        lend: (run) => space.lend(run, 0),
        mapped: this.#mapped,
        overtake: (run) => this.#turns.overtake(run),
        opened: (log, state) => this.#checkpointer.opened(log, state),
        deleted: (directory) => this.#checkpointer.deleted(directory),
        makeDurable: (log) => this.#makeDurable(log),
      },
      found,
    );
    this.#checkpointer = new Checkpointer({
      environment,
      disk,
      files,
      journal: this.#journal,
      queue: this.#queue,
      directoryId: meta.directoryId,
      bootId: runtime.bootId,
      journalLsn: found.journalEnd.lsn,
      journalChecksum: found.journalEnd.checksum,
      journalFileBytes: bounds.journalFileBytes.min,
      sequence: found.sequence,
      journalFile: found.nextJournalFile,
      logs: this.#registry.logs,
      states: this.#registry.states,
      journalMaxBytes: () => this.#journalMaxBytes,
    });
    space.attach({
      journal: this.#journal,
      journalBytes: (bytes) => this.#plan.journalBytes(bytes),
      journalledBytes: () => this.#queue.journalledBytes,
      uncoveredShare: () => this.#checkpointer.uncoveredBytes / this.#journalMaxBytes,
      releaseUnused: () => this.#releaseUnused(),
      onLack: () => this.#freeOwnSpace(),
      giveUp: (shortage) => this.#giveUp?.(shortage),
      fail: (error) => this.#fail(error),
    });
    this.#queue.onAlarm = () => this.#onJournalAlarm();
    this.#watchJournal();
    this.#timer = environment.every(options.checkpointIntervalMs, () => this.#maintain());
    this.#timer.unref();
  }

  /** Opens the data directory that the runtime's disk has locked. On failure, the disk is closed. */
  static async open(standsOn: StoreRuntime, given: Partial<StoreOptions> = {}): Promise<Store> {
    const runtime = { environment: systemEnvironment, ...standsOn };
    let space: DiskSpace | undefined;
    try {
      const options = resolveStoreOptions(given);
      const bounds = spaceBoundsOf(given, options);
      space = new DiskSpace(runtime, bounds);
      await space.adopt();
      const opened = await openDirectory(runtime, options, bounds);
      const store = new Store(runtime, options, bounds, space, opened);
      await store.#start(opened.markStarted);
      await space.start();
      await store.#plan.start(opened.found.journalFiles.length > 1);
      return store;
    } catch (error) {
      await space?.stop();
      await runtime.disk.close().catch(() => undefined);
      throw error;
    }
  }

  /** Waits for the journal's first file, and records in a checkpoint that it exists. @throws VarveError DISK_FULL, DISK_FAILED */
  async #start(mark: () => Promise<void>): Promise<void> {
    try {
      await new Promise<void>((resolve, reject) => {
        this.#giveUp = (shortage) => reject(noSpaceToStart(this.#runtime, this.#plan.journalFileBytes, shortage));
        this.#journal.started.then(resolve, reject);
      });
      this.#giveUp = undefined;
      await this.#turns.run(mark);
    } catch (error) {
      this.#fail(error);
      await this.close().catch(() => undefined);
      throw error;
    }
  }

  /** The error that permanently failed the store; undefined while it is healthy. */
  get failed(): Error | undefined {
    return this.#failed;
  }

  /**
   * Opens the log of a partition, creating it if there is none, and applies its retention.
   * @throws VarveError INVALID_TOPIC, INVALID_ARGUMENT, DISK_FULL, DISK_FAILED, CLOSED
   */
  async openLog(topic: string, partition: number, options: OpenLogOptions = {}): Promise<Log & AsyncDisposable> {
    const log = await this.#registry.open(topic, partition, options);
    const { retentionMs, retentionBytes } = log.options;
    if (options.replicated === true || (retentionMs < 0 && retentionBytes < 0) || this.#refusal !== undefined)
      return log;
    // A program may end before the timer's first tick.
    try {
      log.rollIfDue();
      await log.enforceRetention();
    } catch (error) {
      if (this.#refusal === undefined) this.#fail(error);
    }
    return log;
  }

  /** Like `openLog`, for Varve's own code, and applies no retention. @internal */
  openOwnLog(topic: string, partition: number, options: OpenLogOptions): Promise<Log> {
    return this.#registry.open(topic, partition, options);
  }

  /** The logs in the data directory, open or not. */
  listLogs(): readonly LogName[] {
    return this.#registry.list();
  }

  /**
   * Deletes a log and its data permanently; does nothing if there is no such log. For an open log, use `Log.delete`.
   * @throws VarveError INVALID_ARGUMENT if the log is open; DISK_FULL: it was not deleted; DISK_FAILED, CLOSED
   */
  deleteLog(topicId: string, partition: number): Promise<void> {
    return this.#registry.delete(topicId, partition);
  }

  /** The heap that the logs' producer state takes, and its limit. @internal */
  get producerMemory(): ProducerMemory {
    return this.#registry.producerMemory;
  }

  /** @see CommitQueue.delayMs @internal */
  get writeDelayMs(): number {
    return this.#queue.delayMs;
  }

  /** @see CommitQueue.awaitsSync @internal */
  get awaitsSync(): boolean {
    return this.#queue.awaitsSync;
  }

  /** @see JournalStats.durableLsn @internal */
  get durableLsn(): number {
    const { durableLsn } = this.#journal.stats();
    invariant(durableLsn !== undefined, 'the addon is older than this code: run "npm run build:native"');
    return durableLsn;
  }

  /** The store's counters since it was opened. */
  stats(): StoreStats {
    const shortage = this.#space.shortage ?? (this.#space.headroom.isInUse ? 'space' : undefined);
    return {
      journal: this.#journal.stats(),
      openLogs: this.#registry.logs.size,
      pendingBytes: this.#queue.pendingBytes,
      pendingRecords: this.#queue.pendingTickets,
      checkpoints: this.#checkpointer.count,
      checkpointedLogs: this.#checkpointer.takenCount,
      uncoveredJournalBytes: this.#checkpointer.uncoveredBytes,
      segments: {
        ...this.#runtime.disk.stats(),
        mapped: this.#mapped.count,
        mappings: this.#mapped.mappings,
        evictions: this.#mapped.evictions,
      },
      compaction: this.#compactor.stats(),
      full: shortage !== undefined,
      shortage,
      ...(shortage === 'space' && this.#runtime.disk.lacksInodes() && { lacksInodes: true }),
    };
  }

  /** Corrects the open logs' dates that lie in the future, durably. @internal */
  acceptClock(): Promise<void> {
    this.clock.accept();
    for (const log of this.#registry.logs.values()) log.segments.dates.correctFuture();
    return this.checkpoint();
  }

  /** Writes a checkpoint now. @throws VarveError DISK_FAILED, CLOSED */
  async checkpoint(): Promise<void> {
    checkAccepting(this.#host);
    this.#rollOldSegments();
    await this.#turns.run(() => this.#runCheckpoint(false));
    checkAccepting(this.#host);
    await this.#enforceRetention();
  }

  /**
   * Resolves when there is space again after a DISK_FULL, so that refused calls may be retried.
   * @throws VarveError DISK_FAILED, CLOSED
   */
  async whenSpace(): Promise<void> {
    checkAccepting(this.#host);
    return this.#space.whenSpace();
  }

  /** See `Node.keepHeadroom`. @throws VarveError DISK_FAILED, CLOSED @internal */
  async keepHeadroom(topics: readonly string[]): Promise<DiskRoom> {
    checkAccepting(this.#host);
    const space = this.#space;
    const { headroom } = space;
    for (const topic of topics) headroom.topics.add(topic);
    const room = await headroom.check(() => {
      let logBytes = 0;
      let storeBytes = 0;
      for (const { topic, sizeBytes } of this.#registry.logs.values()) {
        storeBytes += sizeBytes;
        if (headroom.topics.has(topic)) logBytes += sizeBytes;
      }
      const lacksSpace = space.hardShortage === 'space';
      const sizes = {
        journalFileBytes: this.#plan.journalFileBytes,
        reserveBytes: space.wholeBytes,
        logBytes,
        storeBytes,
      };
      return { ...sizes, storesOnDisk: this.storesOnDisk, lacksSpace, lacksReserve: lacksSpace && space.isSpent };
    });
    const { journalFileBytes } = this.#plan;
    const before = this.#journalMaxBytes;
    this.#journalMaxBytes = journalLimit({ ...this.options, journalFileBytes }, room.totalBytes / this.storesOnDisk);
    if (this.#journalMaxBytes !== before) this.#watchJournal();
    return room;
  }

  /** @internal */
  freeSpace(): Promise<{ readonly freeBytes: number; readonly totalBytes: number }> {
    return this.#host.disk.freeSpace();
  }

  /** @see Headroom.roomBytes @internal */
  async roomBytes(): Promise<number> {
    return this.#space.headroom.roomBytes(await this.#host.disk.freeSpace()) / this.storesOnDisk;
  }

  /** Removes a log's deleted records from all files. @see eraseBefore @internal */
  erase(topicId: string, partition: number, offset: number): Promise<boolean> {
    const parts: ErasureParts = {
      ...this.#runtime,
      journal: this.#journal,
      checkpointer: this.#checkpointer,
      journalFileBytes: () => this.#plan.journalFileBytes,
      checkAccepting: () => checkAccepting(this.#host),
      lacksSpace: () => this.#space.hardShortage !== undefined,
      checkpoint: () => this.checkpoint(),
    };
    return this.#erasures.run(async () => {
      checkAccepting(this.#host);
      const key = logKey(topicId, partition);
      const log = this.#registry.logs.get(key);
      if (log === undefined && this.#registry.states.has(key)) return false;
      return eraseBefore(parts, log, offset);
    });
  }

  /** Makes the store fail on a full disk from now on, instead of waiting for space. This is the first step of closing. @internal */
  stopWaiting(): void {
    this.#giveUp = () => this.#journal.stopWaiting();
    this.#space.stopWaiting();
  }

  /**
   * Makes all accepted data durable, writes the clean-shutdown marker, and releases the directory. Idempotent.
   * @throws VarveError `failed`, usually DISK_FAILED, if some data could not be made durable: on a full disk, or
   *   because the store had already failed. The marker is then not written, but the directory is still released
   */
  close(): Promise<void> {
    this.#closing ??= this.#close();
    return this.#closing;
  }

  /** Calls `close`, for `await using`. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  /** Schedules a checkpoint. A partial one ('in part') is enough to free the oldest journal files. */
  #queueCheckpoint(extent: 'in part' | 'whole' = 'whole'): void {
    if (this.#refusal !== undefined) return;
    const isQueued = this.#queuedCheckpoint !== 'none';
    if (this.#queuedCheckpoint !== 'whole') this.#queuedCheckpoint = extent;
    if (isQueued) return;
    this.#turns
      .run(async () => {
        const inPart = this.#queuedCheckpoint === 'in part';
        this.#queuedCheckpoint = 'none';
        if (this.#refusal === undefined) await this.#runCheckpoint(inPart);
      })
      .catch((error) => this.#fail(error));
  }

  /** On every tick of the timer: rolls old segments, writes a checkpoint if anything changed, and applies retention. */
  #maintain(): void {
    if (this.#refusal !== undefined) return;
    try {
      for (const log of this.#registry.logs.values()) log.expireProducers();
      this.producerMemory.evict();
      this.#shrink();
      // Preallocated space is normally freed when an append finds the disk full. Queues and tables refuse writes before that happens, so it
      // is freed here as soon as the disk is low.
      if (this.#space.headroom.level !== 'ample') this.#releaseAhead();
      const hasLeftFile = this.#plan.isAdaptive && this.#checkpointer.holdsOldFiles;
      if (this.#rollOldSegments() || !this.#checkpointer.isIdle || hasLeftFile) this.#queueCheckpoint();
      else this.#compactor.look();
    } catch (error) {
      this.#fail(error);
      return;
    }
    // While the headroom is in use, other logs refuse records, and only a check of the disk ends that. Queues and tables make such checks,
    // but they may be idle or deleted.
    const checking = this.#space.headroom.isInUse ? this.keepHeadroom([]) : undefined;
    Promise.all([checking, this.#enforceRetention()]).catch((error) => {
      if (this.#refusal === undefined) this.#fail(error);
    });
  }

  #shrink(): void {
    const surplus = this.#plan.shrink();
    this.#setAlarm();
    if (surplus.length === 0) return;
    const remove = async (): Promise<void> => {
      await this.#runtime.disk.removeFiles(surplus);
      void this.#space.review();
    };
    this.#turns.run(remove).catch((error: unknown) => {
      // The next opening deletes what is left.
      if (!isDiskFull(error)) this.#fail(error);
    });
  }

  /**
   * Frees the spare journal files and the preallocated tails of segments. They only save time, so no write is refused for them.
   * @returns whether there were any
   */
  #releaseUnused(): boolean {
    // A closing store frees only the active segments' preallocated space, which its journal may still need.
    if (this.#refusal !== undefined) return this.#failed === undefined && this.#releaseAhead();
    try {
      const spares = this.#plan.needsSpares ? [] : this.#plan.takeSpares(0);
      for (const path of spares) this.#runtime.disk.dropFile(path);
      let hasFreed = spares.length > 0;
      for (const log of this.#registry.logs.values()) hasFreed = log.segments.releaseTails() || hasFreed;
      return this.#releaseAhead() || hasFreed;
    } catch (error) {
      this.#fail(error);
      return false;
    }
  }

  /**
   * Frees what the active segments have preallocated. Preallocation takes any free space, even space that was just freed for the journal.
   */
  #releaseAhead(): boolean {
    let hasFreed = false;
    for (const log of this.#registry.logs.values()) hasFreed = log.segments.list.active.releaseAhead() || hasFreed;
    return hasFreed;
  }

  /**
   * Answers a full disk with a checkpoint, if that would free old journal files. Appends wait for it instead of being refused. It happens
   * once for each journal file, so that a disk that stays full does not delay every append.
   */
  #freeOwnSpace(): void {
    if (this.#refusal !== undefined) return;
    this.#plan.minimize();
    if (this.#releaseUnused()) this.#journal.retry();
    const file = this.#journal.currentFileNumber;
    if (!this.#checkpointer.holdsOldFiles || this.#ownSpace.file === file) return;
    const wait = { file, isAwaited: true };
    this.#ownSpace = wait;
    this.#queue.journalFull = true;
    this.#queueCheckpoint();
    const { environment } = this.#runtime;
    const end = (): void => {
      environment.cancel(timer);
      wait.isAwaited = false;
      this.#stopAwaitingCheckpoint();
    };
    const timer = environment.after(OWN_SPACE_MS, end);
    void this.#turns.run(async () => {}).then(end);
  }

  /** @returns whether a checkpoint has something to do even if nothing was appended */
  #rollOldSegments(): boolean {
    let hasWork = false;
    for (const log of this.#registry.logs.values()) hasWork = log.rollIfDue() || hasWork;
    return hasWork;
  }

  async #enforceRetention(): Promise<void> {
    for (const log of [...this.#registry.logs.values()]) await log.enforceRetention();
  }

  #onJournalAlarm(): void {
    const { journalledBytes } = this.#queue;
    if (journalledBytes >= this.#plan.growAtBytes) this.#plan.grow();
    if (journalledBytes >= this.#watchAtBytes || this.#plan.checkpointAtBytes < (3 / 4) * this.#watchedPlanBytes)
      this.#watchJournal();
    else this.#setAlarm();
  }

  /** Partial checkpoints are written while the journal is half full, or larger than planned. When it is full, appends wait. */
  #watchJournal(): void {
    const queue = this.#queue;
    const journalMaxBytes = this.#journalMaxBytes;
    const { checkpointAtBytes, waitAtBytes } = this.#plan;
    this.#watchedPlanBytes = Math.min(journalMaxBytes, checkpointAtBytes);
    const due = Math.min(journalMaxBytes / 2, checkpointAtBytes);
    const planned = this.keepsJournalSmall ? 2 * due : Math.min(journalMaxBytes, Math.max(due, waitAtBytes));
    // On a full disk checkpoints may fail, and deletions must not wait for them.
    const max = this.#space.shortage !== undefined ? journalMaxBytes : planned;
    const uncovered = this.#checkpointer.uncoveredBytes;
    const covered = queue.journalledBytes - uncovered;
    this.#watchAtBytes = uncovered < due ? covered + due : uncovered < max ? covered + max : Infinity;
    this.#setAlarm();
    if (uncovered >= due) this.#queueCheckpoint('in part');
    queue.journalFull = uncovered >= max || this.#ownSpace.isAwaited;
  }

  /** A checkpoint cannot end during a shortage, and deletions must not wait for it unless the journal is at its limit. */
  #stopAwaitingCheckpoint(): void {
    const isAtLimit = this.#checkpointer.uncoveredBytes >= this.#journalMaxBytes;
    this.#queue.journalFull = isAtLimit || this.#ownSpace.isAwaited;
  }

  #setAlarm(): void {
    this.#queue.alarmAtBytes = Math.min(this.#watchAtBytes, this.#plan.growAtBytes);
  }

  async #runCheckpoint(inPart: boolean): Promise<void> {
    const space = this.#space;
    // A checkpoint recycles old journal files, and deletes the segments that a truncation or compaction has set aside.
    const deletes = [...this.#registry.logs.values()].some((log) => log.segments.writeback.hasSetAside);
    if (!deletes && !this.#checkpointer.holdsOldFiles) space.fileClaim = 'upkeep';
    try {
      await this.#checkpointer.run({ inPart });
    } catch (error) {
      // On a full disk the old checkpoint stays valid, and the timer retries.
      if (!isDiskFull(error)) this.#fail(error);
      else this.#stopAwaitingCheckpoint();
      return;
    } finally {
      space.fileClaim = 'freeing';
    }
    if (space.shortage === 'space' || space.headroom.isInUse) this.#releaseUnused();
    this.#journal.retry();
    this.#mapped.trim();
    this.#reclaimer.check();
    this.#watchJournal();
    this.#compactor.wake();
    await space.review();
  }

  #makeHost(witness: TailWitness): LogHost {
    return {
      disk: this.#runtime.disk,
      journal: this.#journal,
      budget: new DiskBudget(
        this.#runtime.environment,
        () => this.#journal.stats(),
        () => this.storesOnDisk,
      ),
      witness,
      queue: this.#queue,
      environment: this.#runtime.environment,
      clock: this.clock,
      whyRefusing: () => this.#refusal,
      space: this.#space,
      admit: (claim, bytes, mayDelete) => this.#admit(claim, bytes, mayDelete),
      spaceFreed: () => {
        this.#reclaimer.check();
        void this.#space.review();
      },
      fail: (error) => this.#fail(error),
      exclusive: (run) => this.#turns.run(run),
      shared: (run) => this.#turns.share(run),
      compact: (log) => this.#compactor.compact(log),
      repaired: (log) => this.#compactor.repaired(log),
    };
  }

  #admit(claim: SpaceClaim, bytes: number, mayDelete: boolean): VarveError | undefined {
    try {
      return this.#space.admit(claim, bytes, mayDelete);
    } catch (error) {
      throw this.#fail(error);
    }
  }

  async #makeDurable(log: PartitionLog): Promise<LogState | undefined> {
    if (this.#failed !== undefined) return undefined;
    // A reopened log may reuse the names of removed segments, so neither checkpoint file may still refer to them.
    const { writeback } = log.segments;
    if (writeback.hasSetAside) await this.#checkpointer.run();
    if (writeback.holdsNames) await this.#checkpointer.run();
    return this.#checkpointer.closeLog(log);
  }

  /** Fails the store permanently. Only the first failure is kept. */
  #fail(cause: unknown): Error {
    if (this.#failed !== undefined) return this.#failed;
    const message = cause instanceof Error ? cause.message : String(cause);
    const error =
      cause instanceof VarveError && cause.code === 'INVARIANT_BROKEN'
        ? cause
        : new VarveError(
            'DISK_FAILED',
            `${this.#runtime.path}: ${message}. Writes are refused, reads continue; check the disk, then reopen the store`,
            { cause },
          );
    this.#failed = error;
    this.#lost =
      this.#queue.pendingTickets > 0 || [...this.#registry.logs.values()].some((log) => log.durable < log.end);
    this.#refusal ??= error;
    this.#runtime.environment.cancel(this.#timer);
    this.#compactor.halt();
    this.#queue.fail(error);
    this.#space.fail(error);
    for (const log of this.#registry.logs.values()) log.storeFailed(error);
    this.onFailure?.(error);
    return error;
  }

  async #close(): Promise<void> {
    const appending = [...this.#registry.logs.values()].flatMap((log) => log.finishAppends() ?? []);
    if (appending.length > 0) await Promise.all(appending);
    const closed = new VarveError('CLOSED', `${this.#runtime.path}: the store was closed`);
    const accepting = this.#refusal === undefined;
    this.#refusal ??= closed;
    this.#runtime.environment.cancel(this.#timer);
    this.stopWaiting();
    this.#reclaimer.stop();
    await this.#compactor.stop();
    await this.#erasures.ended();
    this.#space.fail(closed);
    await this.#turns.run(async () => {
      try {
        if (accepting) {
          await this.#checkpointer.run({ closing: true });
          await this.#journal.close();
          if (this.#failed === undefined) {
            await writeCleanMark(this.#runtime.disk, this.#checkpointer.sequence);
            this.#runtime.disk.volatileFile.remove();
          }
        }
      } catch (error) {
        throw this.#fail(error);
      } finally {
        this.#registry.closed(closed);
        this.#host.budget.close();
        this.#queue.fail(closed);
        if (accepting && this.#failed === undefined)
          await trimSegments(this.#runtime.disk, this.#registry.states.values());
        // Give the reserve back the space that a stalled journal has not used, and what the close has freed.
        this.#space.journalSpace = 'enough';
        await this.#space.review();
        await this.#space.stop();
        await this.#runtime.disk.close().catch((error: unknown) => {
          if (this.#failed === undefined) throw error;
        });
      }
      if (this.#lost) throw this.#failed!;
    });
  }
}

function noSpaceToStart({ path, disk }: ResolvedRuntime, journalFileBytes: number, shortage: Shortage): VarveError {
  if (shortage === 'descriptors') {
    return new VarveError(
      'DISK_FULL',
      `${path}: ${SHORTAGE_TEXT.descriptors}. Nothing is lost; raise the limit (ulimit -n), then open it again`,
    );
  }
  if (disk.lacksInodes()) {
    const advice = 'Nothing is lost; delete some files on that disk, then open it again';
    return new VarveError(
      'DISK_FULL',
      `${path}: the journal's first file cannot be created: ${NO_INODES_TEXT}. ${advice}`,
    );
  }
  return new VarveError(
    'DISK_FULL',
    `${path}: the disk is full: the journal's first file (journalFileBytes: ${journalFileBytes}) does not fit. Nothing is lost; free some space, then open it again`,
  );
}
