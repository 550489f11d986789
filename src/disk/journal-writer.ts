/**
 * The journal writer: an asynchronous port of native/src/journal/journal.cc. It uses the same names, so that the two
 * can be read side by side. native/src/journal/journal.h describes ordering, grouping, syncs and failures.
 */
import { VarveError } from '../errors/errors.js';
import { inParallel, PARALLEL_FILES } from '../concurrency/in-parallel.js';
import { DirectFlush, type DirectRun } from './direct-flush.js';
import type { JournalOptions, JournalStats, LogIdentity } from './disk.js';
import {
  BLOCK_BYTES,
  type EncodedIdentity,
  encodeFileEnd,
  encodeFileHeader,
  type FileEnd,
  JournalGroup,
  type PendingRecord,
  unreadablePage,
} from './journal-encoding.js';
import { type JournalFile, JournalFiles } from './journal-files.js';
import type { JournalHost, JournalSegment } from './journal-host.js';

/** Records that need no immediate fsync are written to the journal when this many bytes are pending. */
const WRITE_BYTES = 4 * 1024 * 1024;
/** Bytes of a journal file that hold no groups: the header and the end block. */
const BESIDE_GROUPS = 2 * BLOCK_BYTES;
const MAX_FILE_BYTES = 2 ** 40;
const MAX_GROUP_BYTES = 2 ** 30;
const LATENCY_BUCKETS = 16;

type Progress = (durableTicket: number, failure: VarveError | undefined, stopped: boolean, directBytes: number) => void;

/** The async records that are not durable yet: when the oldest was submitted, and their total size. */
interface AsyncMark {
  readonly since: number | undefined;
  readonly bytes: number;
}

interface LeftFile {
  readonly file: JournalFile;
  readonly position: number;
  readonly end: Omit<FileEnd, 'durableLsn'>;
}

const NO_RUN: DirectRun = { end: 0 };
const NO_ASYNC: AsyncMark = { since: undefined, bytes: 0 };

export class JournalWriter {
  readonly files: JournalFiles;
  readonly #host: JournalHost;
  readonly #path: string;
  readonly #options: JournalOptions;
  readonly #progress: Progress;
  readonly #directoryId: Uint8Array;
  readonly #group: JournalGroup;
  readonly #direct: DirectFlush;
  readonly #logs: (EncodedIdentity & LogIdentity)[] = [];

  // Submitted records that the writer has not collected yet.
  #queue: PendingRecord[] = [];
  #queueBytes = 0;
  #queueAsync = NO_ASYNC;
  #takenAsync = NO_ASYNC;
  #submittedTicket = 0;
  /** Records up to this ticket must be synced. */
  #syncTicket = 0;
  /** A caller is waiting for the records up to this ticket. */
  #requestedTicket = 0;
  #durableTicket = 0;
  #wake: (() => void) | undefined;
  #timerAt = Number.POSITIVE_INFINITY;
  #draining = false;
  #abandoned = false;
  #trimRequested = false;
  #leaveRequested = false;

  // Records that have left the submission queue. Those from `#takenNext` on are not yet written to the journal.
  #taken: PendingRecord[] = [];
  #takenNext = 0;
  #collectedTicket = 0;
  /** The value of `#requestedTicket` at the last `#collect`. */
  #awaitedTicket = 0;
  /** The ticket of the oldest sync request that is not durable yet. Later requests do not postpone it. */
  #dueTicket = 0;
  /** The cached decision for the next records to commit: which of their logs bypass the journal and fsync their segments. */
  #nextRun: DirectRun = NO_RUN;
  /** Records up to this ticket are excluded from further direct flushes. */
  #journalTicket = 0;
  #trimIsDue = false;
  #leaveIsDue = false;
  #file!: JournalFile;
  #filePosition = 0;
  /** True if the current file's header must still be written, with the next group. */
  #fileIsFresh = false;
  /** The previous file, until its end block is written. */
  #left: LeftFile | undefined;
  #currentFileNumber: number;
  #lsn: number;
  #durableLsn: number;
  /** Time spent writing the groups that have not been synced yet. */
  #unsyncedWriteMs = 0;
  #checksum: number;
  #writtenTicket = 0;
  #writtenPayloadBytes = 0;

  #records = 0;
  #payloadBytes = 0;
  #durablePayloadBytes = 0;
  #writtenBytes = 0;
  #syncs = 0;
  #syncMsTotal = 0;
  #writeMsTotal = 0;
  #fileRolls = 0;
  #started = false;
  #directSyncs = 0;
  #directFlushes = 0;
  #directBytes = 0;
  #ended = false;
  readonly #latencyBuckets: number[] = new Array(LATENCY_BUCKETS).fill(0);

  constructor(host: JournalHost, path: string, options: JournalOptions, progress: Progress) {
    const fileBytes = Math.floor(options.fileBytes / BLOCK_BYTES) * BLOCK_BYTES;
    const minFileBytes = Math.min(
      fileBytes,
      Math.floor((options.minFileBytes ?? fileBytes) / BLOCK_BYTES) * BLOCK_BYTES,
    );
    if (options.directoryId.length !== 16)
      throw new VarveError('INVALID_ARGUMENT', 'directoryId must be 16 bytes long');
    if (minFileBytes < 2 * BLOCK_BYTES || fileBytes > MAX_FILE_BYTES) {
      throw new VarveError('INVALID_ARGUMENT', 'fileBytes must be from 8192 to 2^40');
    }
    this.#host = host;
    this.#path = path;
    this.#options = options;
    this.#progress = progress;
    this.#directoryId = Buffer.from(options.directoryId);
    this.#direct = new DirectFlush(options.directFlushBytes, options.relaxedDirectFlushBytes);
    this.files = new JournalFiles(host, path, [minFileBytes, fileBytes], options.spareFiles, () => this.report());
    this.#group = new JournalGroup(
      this.#directoryId,
      Math.min(options.maxGroupBytes, MAX_GROUP_BYTES, fileBytes - BESIDE_GROUPS),
    );
    this.#currentFileNumber = options.firstFileNumber;
    this.#lsn = options.startLsn;
    this.#durableLsn = options.startLsn;
    this.#checksum = options.previousChecksum;
    try {
      host.checkDirectory(path);
    } catch (error) {
      throw host.health.systemFailure('open', path, error);
    }
    void this.#run();
  }

  get currentFileNumber(): number {
    return this.#currentFileNumber;
  }

  /** Whether the header of the first journal file is on disk. */
  get started(): boolean {
    return this.#started;
  }

  get logCount(): number {
    return this.#logs.length;
  }

  registerLog(identity: EncodedIdentity & LogIdentity): number {
    return this.#logs.push(identity) - 1;
  }

  /** Takes ownership of the record. @returns its ticket */
  submit(record: PendingRecord): number {
    this.#host.health.check();
    if (this.#draining || this.#abandoned) throw new VarveError('CLOSED', 'the journal is closed');
    const ticket = ++this.#submittedTicket;
    record.ticket = ticket;
    this.#queue.push(record);
    this.#queueBytes += record.length;
    this.#records++;
    this.#payloadBytes += record.length;
    if (record.mode === 'sync') {
      this.#syncTicket = this.#requestedTicket = ticket;
    } else if (record.mode === 'async') {
      const { since, bytes } = this.#queueAsync;
      this.#queueAsync = { since: since ?? this.#host.now(), bytes: bytes + record.length };
    }
    this.#wakeIfDue();
    return ticket;
  }

  /** Requests a sync of all submitted records. @returns the last ticket */
  requestFlush(): number {
    this.#syncTicket = this.#requestedTicket = this.#submittedTicket;
    this.#wakeIfDue();
    return this.#submittedTicket;
  }

  requestTrim(leavesFile: boolean): void {
    this.#trimRequested = true;
    this.#leaveRequested ||= leavesFile;
    this.#wakeIfDue();
  }

  /** Asks the writer to write and sync pending records and then stop. */
  requestStop(): void {
    this.#draining = true;
    this.files.stopWaiting();
    this.#wakeIfDue();
  }

  /** Stops the writer after its current group, and resolves when no file is being prepared. */
  abandon(): Promise<void> {
    this.#abandoned = true;
    this.#wakeIfDue();
    return this.files.end();
  }

  stats(): JournalStats {
    return {
      syncs: this.#syncs,
      directSyncs: this.#directSyncs,
      directFlushes: this.#directFlushes,
      directBytes: this.#directBytes,
      records: this.#records,
      payloadBytes: this.#payloadBytes,
      writtenBytes: this.#writtenBytes,
      pendingBytes: this.#payloadBytes - this.#durablePayloadBytes,
      syncLatencyBuckets: [...this.#latencyBuckets],
      syncMsTotal: this.#syncMsTotal,
      writeMsTotal: this.#writeMsTotal,
      fileRolls: this.#fileRolls,
      durableLsn: this.#durableLsn,
    };
  }

  async #run(): Promise<void> {
    let failure: VarveError | undefined;
    try {
      await this.#openFirstFile();
      while (await this.#waitForWork()) await this.#commit();
    } catch (error) {
      if (!(error instanceof VarveError)) throw error;
      failure = error;
    }
    this.#finish(failure);
  }

  /** Syncs the first file's header alone: the journal's end must be on disk even if no group is ever written. */
  async #openFirstFile(): Promise<void> {
    this.#file = await this.files.take(this.#options.firstFileNumber);
    this.#host.health.check();
    const block = Buffer.alloc(BLOCK_BYTES);
    const place = { fileNumber: this.#file.number, lsn: this.#lsn, previousChecksum: this.#checksum };
    encodeFileHeader(block, this.#directoryId, place);
    const began = this.#host.now();
    await this.#write(this.#file, 0, block);
    await this.#syncFile(this.#file);
    this.#direct.policy.onJournalSync(BLOCK_BYTES, this.#host.now() - began);
    this.#filePosition = BLOCK_BYTES;
    this.#writtenBytes += BLOCK_BYTES;
    this.#started = true;
    this.report();
  }

  #asyncDeadline(): number {
    const since = this.#takenAsync.since ?? this.#queueAsync.since;
    return since === undefined ? Number.POSITIVE_INFINITY : since + this.#options.asyncMaxMs;
  }

  #markDeadline(): number {
    return (this.#direct.oldestMark ?? Number.POSITIVE_INFINITY) + this.#options.directMarkMaxMs;
  }

  #workIsDue(): boolean {
    const asyncBytes = this.#takenAsync.bytes + this.#queueAsync.bytes;
    const deadline = this.#asyncDeadline();
    const asyncIsDue = this.#host.now() >= deadline || asyncBytes >= this.#options.asyncMaxBytes;
    if ((deadline < Number.POSITIVE_INFINITY && asyncIsDue) || this.#draining) this.#syncTicket = this.#submittedTicket;
    return (
      this.#host.now() >= this.#markDeadline() ||
      (this.#draining && this.#direct.oldestMark !== undefined) ||
      this.#syncTicket > this.#durableTicket ||
      this.#takenNext < this.#taken.length ||
      this.#queueBytes >= WRITE_BYTES ||
      this.#trimRequested
    );
  }

  /** Waits until there is work. Returns false if the writer should stop. */
  async #waitForWork(): Promise<boolean> {
    while (!this.#abandoned && !this.#workIsDue()) {
      if (this.#draining) return false;
      await new Promise<void>((resolve) => {
        this.#wake = resolve;
        this.#armTimer();
      });
      await this.#host.wake(this.#path);
    }
    if (this.#abandoned) return false;
    this.#collect();
    return true;
  }

  #wakeIfDue(): void {
    if (this.#wake === undefined) return;
    if (this.#abandoned || this.#draining || this.#workIsDue()) {
      const wake = this.#wake;
      this.#wake = undefined;
      wake();
    } else {
      this.#armTimer();
    }
  }

  #armTimer(): void {
    const deadline = Math.min(this.#asyncDeadline(), this.#markDeadline());
    if (deadline >= this.#timerAt || deadline === Number.POSITIVE_INFINITY) return;
    this.#timerAt = deadline;
    this.#host.after(deadline - this.#host.now(), () => {
      this.#timerAt = Number.POSITIVE_INFINITY;
      this.#wakeIfDue();
    });
  }

  #collect(): void {
    this.#taken = this.#taken.slice(this.#takenNext).concat(this.#queue);
    this.#takenNext = 0;
    this.#queue = [];
    this.#queueBytes = 0;
    this.#trimIsDue = this.#trimRequested;
    this.#trimRequested = false;
    this.#leaveIsDue = this.#leaveRequested;
    this.#leaveRequested = false;
    this.#collectedTicket = this.#submittedTicket;
    this.#awaitedTicket = this.#requestedTicket;
    if (this.#dueTicket <= this.#durableTicket) this.#dueTicket = this.#syncTicket;
    this.#nextRun = NO_RUN;
    this.#takenAsync = {
      since: this.#takenAsync.since ?? this.#queueAsync.since,
      bytes: this.#takenAsync.bytes + this.#queueAsync.bytes,
    };
    this.#queueAsync = NO_ASYNC;
  }

  /** Performs one step of the writer: a direct flush, or writing and syncing a group. */
  async #commit(): Promise<void> {
    if (this.#trimIsDue) return this.#trim();
    const isTime = this.#host.now() >= this.#markDeadline() || this.#takenNext === this.#taken.length;
    const marksAreDue = this.#direct.oldestMark !== undefined && isTime;
    if (!marksAreDue && this.#nextRunIsDirect()) await this.#flushDirectly();
    else await this.#writeGroup(marksAreDue);
  }

  #nextRunIsDirect(): boolean {
    const next = this.#taken[this.#takenNext];
    if (next === undefined || next.ticket <= this.#journalTicket) return false;
    if (this.#nextRun.end <= this.#takenNext) {
      this.#nextRun = this.#direct.nextRun(this.#taken, this.#takenNext, this.#awaitedTicket, this.#host.now());
    }
    return this.#nextRun.directLogs !== undefined;
  }

  async #flushDirectly(): Promise<void> {
    // Earlier records must be durable before a direct flush, and the journal may hold unsynced groups.
    if (this.#durableLsn < this.#lsn) await this.#sync();
    const { end, directLogs } = this.#nextRun;
    const records = this.#taken.slice(this.#takenNext, end);
    const direct = records.filter(({ log }) => directLogs!.has(log));
    this.#journalTicket = records.at(-1)!.ticket;
    if (!(await this.#syncSegments(direct))) return;
    let directBytes = 0;
    const now = this.#host.now();
    for (const record of direct) {
      record.isFlushed = true;
      this.#direct.addMark(record, now);
      directBytes += record.length;
    }
    this.#directFlushes++;
    this.#directBytes += directBytes;
    if (records.some(({ isFlushed, mode, log }) => !isFlushed || (mode === 'sync' && this.#logs[log]!.awaitsMarks))) {
      return this.#writeGroup(true);
    }
    this.#takenNext = end;
    this.#writtenTicket = this.#journalTicket;
    this.#writtenPayloadBytes += directBytes;
    this.#becomeDurable();
  }

  /** Fsyncs the records' segments. Returns false if a directory cannot be opened now; the records are then journalled. */
  async #syncSegments(records: readonly PendingRecord[]): Promise<boolean> {
    const starts = new Map<JournalSegment, number>();
    let bytes = 0;
    for (const { segment, position, length } of records) {
      if (!starts.has(segment!)) starts.set(segment!, position);
      bytes += length;
    }
    let olderBytes = 0;
    for (const [{ syncedBytes }, from] of starts) olderBytes += Math.max(0, from - syncedBytes);
    const began = this.#host.now();
    let isDone = true;
    // Fewer segments are synced at once than in the addon, since each sync takes a descriptor and a thread of libuv's small pool.
    await inParallel([...starts], PARALLEL_FILES, async ([segment, from]) => {
      if (await segment.syncEntry()) await this.#syncSegment(segment, from);
      else isDone = false;
    });
    // A backend that can only sync whole files has written the older bytes too. That says nothing about later flushes.
    if (isDone && olderBytes <= bytes) this.#direct.policy.onDirectFlush(bytes, starts.size, this.#host.now() - began);
    return isDone;
  }

  async #syncSegment(segment: JournalSegment, from: number): Promise<void> {
    const began = this.#host.now();
    await segment.syncNow(from);
    if (segment.poisoned) throw unreadablePage(segment);
    this.#countSync(began);
    this.#directSyncs++;
  }

  async #writeGroup(marksAreDue: boolean): Promise<void> {
    let asksForSync = false;
    let lastTicket = this.#writtenTicket;
    let payloadBytes = 0;
    for (const mark of this.#direct.marks()) this.#group.add(mark, this.#logs[mark.log]!);
    for (let next = this.#taken[this.#takenNext]; next !== undefined; next = this.#taken[this.#takenNext]) {
      if (!next.isFlushed && (!this.#group.accepts(next) || this.#nextRunIsDirect())) break;
      this.#takenNext++;
      asksForSync ||= next.mode === 'sync';
      lastTicket = next.ticket;
      payloadBytes += next.length;
      if (next.isFlushed) continue;
      this.#direct.note(next, this.#logs[next.log]!.awaitsMarks === true);
      this.#group.add(next, this.#logs[next.log]!);
    }
    if (!this.#group.isEmpty) {
      await this.#makeRoom();
      const began = this.#host.now();
      await this.#writeSealed();
      this.#unsyncedWriteMs += this.#host.now() - began;
      this.#group.clear();
      this.#direct.marksWritten();
    }
    this.#writtenTicket = lastTicket;
    this.#writtenPayloadBytes += payloadBytes;
    if ((marksAreDue && this.#durableLsn < this.#lsn) || this.#syncIsDue(asksForSync)) await this.#sync();
  }

  #syncIsDue(groupAsks: boolean): boolean {
    if (this.#writtenTicket <= this.#durableTicket) return false;
    const isDue = (ticket: number): boolean => ticket > this.#durableTicket && ticket <= this.#writtenTicket;
    return groupAsks || isDue(this.#dueTicket) || isDue(this.#syncTicket);
  }

  /** Rolls to the next file if the group does not fit. A group larger than a whole file extends the new file. */
  async #makeRoom(): Promise<void> {
    const neededBytes = this.#filePosition + this.#group.paddedBytes + BLOCK_BYTES;
    if (neededBytes <= this.#file.bytes || this.#filePosition === BLOCK_BYTES) return;
    // What was written becomes durable before the journal waits for space.
    if (this.#durableLsn < this.#lsn) await this.#sync();
    if ((await this.files.awaitRoom(this.#file, neededBytes)) === 'ready') await this.#roll();
    else await this.#lengthenDurably(neededBytes);
  }

  /** The new length is synced before a group is written there, as `JournalReader.refuseShortened` requires. */
  async #lengthenDurably(bytes: number): Promise<void> {
    await this.#write(this.#file, bytes - BLOCK_BYTES, Buffer.alloc(BLOCK_BYTES));
    await this.#syncFile(this.#file);
    this.#file.bytes = bytes;
  }

  async #roll(): Promise<void> {
    // Sync the old file first, so that a later file's header proves it complete.
    if (this.#durableLsn < this.#lsn) await this.#sync();
    const next = await this.files.take(this.#file.number + 1);
    this.#left = {
      file: this.#file,
      position: this.#filePosition,
      end: {
        lsn: this.#lsn,
        fileNumber: this.#file.number,
        nextFileNumber: next.number,
        previousChecksum: this.#checksum,
      },
    };
    this.#file = next;
    this.#filePosition = BLOCK_BYTES;
    this.#fileIsFresh = true;
    this.#fileRolls++;
  }

  /** Leaves an oversized file, or any file if that was asked for, with a group without records. */
  async #trim(): Promise<void> {
    if (this.#leaveIsDue && this.#direct.oldestMark !== undefined) await this.#writeGroup(true);
    if (!this.files.requestFitting(this.#file.number + 1) || this.#direct.oldestMark !== undefined) return;
    if (!this.#leaveIsDue && !this.files.isOversized(this.#file)) return;
    await this.#roll();
    await this.#writeSealed();
    this.#group.clear();
    await this.#sync();
  }

  async #writeSealed(): Promise<void> {
    const bytes = this.#group.seal({
      fileNumber: this.#file.number,
      lsn: this.#lsn,
      durableLsn: this.#durableLsn,
      previousChecksum: this.#checksum,
      withFileHeader: this.#fileIsFresh,
    });
    const paddedBytes = this.#group.paddedBytes;
    // A group that extends the file also needs room for the end block.
    const endAt = this.#filePosition + paddedBytes;
    const isLonger = endAt + BLOCK_BYTES > this.#file.bytes;
    // Allocate first, because ENOSPC from the write would fail the store.
    if (isLonger) await this.files.lengthen(this.#file, endAt + BLOCK_BYTES);
    await this.#write(this.#file, this.#fileIsFresh ? 0 : this.#filePosition, bytes);
    if (isLonger) {
      await this.#write(this.#file, endAt, Buffer.alloc(BLOCK_BYTES));
      this.#file.bytes = endAt + BLOCK_BYTES;
    }
    this.#checksum = this.#group.checksum;
    this.#lsn += paddedBytes;
    this.#filePosition += paddedBytes;
    this.#fileIsFresh = false;
    this.#writtenBytes += bytes.length;
    // Request the next file early, because preparing it is slow.
    if (this.#filePosition >= this.#file.bytes / 4) this.files.request(this.#file.number + 1);
  }

  async #sync(): Promise<void> {
    const began = this.#host.now();
    await this.#syncFile(this.#file);
    this.#direct.policy.onJournalSync(this.#lsn - this.#durableLsn, this.#unsyncedWriteMs + this.#host.now() - began);
    this.#writeMsTotal += this.#unsyncedWriteMs;
    this.#unsyncedWriteMs = 0;
    if (this.#left !== undefined) await this.#endLeftFile(this.#left);
    // After a failed sync anywhere in the store, nothing may be reported durable.
    this.#host.health.check();
    this.#durableLsn = this.#lsn;
    this.#currentFileNumber = this.#file.number;
    this.#direct.marksDurable();
    this.#countSync(began);
    this.#becomeDurable();
  }

  /** Writes the previous file's end block. It states that everything so far is durable, so it must follow the sync. */
  async #endLeftFile(left: LeftFile): Promise<void> {
    this.#host.health.check();
    const block = encodeFileEnd(this.#directoryId, { ...left.end, durableLsn: this.#lsn });
    await this.#write(left.file, left.position, block);
    const began = this.#host.now();
    await this.#syncFile(left.file);
    left.file.file.close();
    this.#left = undefined;
    this.#writtenBytes += BLOCK_BYTES;
    this.#countSync(began);
  }

  #becomeDurable(): void {
    if (this.#writtenTicket === this.#collectedTicket) this.#takenAsync = NO_ASYNC;
    this.#durableTicket = this.#writtenTicket;
    this.#durablePayloadBytes = this.#writtenPayloadBytes;
    this.#progress(this.#durableTicket, undefined, false, this.#directBytes);
  }

  #countSync(began: number): void {
    const tookMs = this.#host.now() - began;
    this.#syncs++;
    this.#syncMsTotal += tookMs;
    this.#latencyBuckets[latencyBucket(tookMs)]!++;
  }

  async #write({ path, file }: JournalFile, position: number, bytes: Uint8Array): Promise<void> {
    try {
      await file.write(position, bytes);
    } catch (error) {
      throw this.#host.health.finalFailure('write', path, error);
    }
  }

  async #syncFile({ path, file }: JournalFile): Promise<void> {
    this.#host.health.check();
    try {
      await file.sync();
    } catch (error) {
      throw this.#host.health.finalFailure('fdatasync', path, error);
    }
  }

  #finish(failure: VarveError | undefined): void {
    if (failure !== undefined) this.#host.health.fail(failure);
    this.#group.clear();
    this.#taken = [];
    this.#takenNext = 0;
    this.#queue = [];
    this.#ended = true;
    // Also report a failure that occurred elsewhere in the store.
    this.#progress(this.#durableTicket, failure ?? this.#host.health.failure, true, this.#directBytes);
  }

  /** Reports a change of free space, or a failure outside the journal. */
  report(): void {
    if (!this.#ended) this.#progress(this.#durableTicket, this.#host.health.failure, false, this.#directBytes);
  }
}

function latencyBucket(ms: number): number {
  let bucket = 0;
  for (let bound = 0.016; bucket + 1 < LATENCY_BUCKETS && ms >= bound; bound *= 2) bucket++;
  return bucket;
}
