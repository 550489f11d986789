/**
 * Tracks the journal submissions of all logs of a store until they are durable. Tickets are consecutive, so the queue is a ring
 * indexed by ticket and allocates nothing per append.
 *
 * An entry is an append (log, end offset, generation, bytes) or the callback of a small record. A durable ticket completes all
 * entries up to it; each log that advanced is then notified once.
 *
 * The queue also throttles producers when too many bytes wait for a sync, async data exceeds its size or age bound, or the
 * journal is full.
 */
import type { FlushMode } from '../../disk/disk.js';
import { invariant } from '../../errors/errors.js';
import { unboxed } from '../../record/unboxed.js';

export interface CommitTarget {
  /** Advances the durable offset to `end`, unless `generation` is stale. Returns whether it moved. */
  durableUpTo(end: number, generation: number): boolean;
  /** Called once after a group commit in which `durableUpTo` returned true. */
  committed(): void;
  /** True while the log is queued for a call of `committed`. */
  listedForCommit: boolean;
}

export interface CommitLimits {
  readonly pendingMaxBytes: number;
  readonly asyncMaxBytes: number;
  readonly asyncMaxMs: number;
}

const INITIAL_CAPACITY = 1024;
/** The journal's overhead per record and, including padding, per group. */
export const RECORD_OVERHEAD_BYTES = 80;
const GROUP_OVERHEAD_BYTES = 4096;
/** How long an idle disk keeps reporting the delay of its last write. */
const DELAY_KEPT_MS = 1000;
const FLUSH_MODES = ['sync', 'async', 'none'] as const;
const MODES = { sync: 0, async: 1, none: 2 } as const;

interface Waiter {
  readonly run: () => void;
  readonly reject: (error: Error) => void;
}

export class CommitQueue {
  readonly #limits: CommitLimits;
  readonly #now: () => number;
  #mask = INITIAL_CAPACITY - 1;
  #targets: (CommitTarget | undefined)[] = new Array(INITIAL_CAPACITY).fill(undefined);
  #calls: (((error?: Error) => void) | undefined)[] = new Array(INITIAL_CAPACITY).fill(undefined);
  #ends = new Float64Array(INITIAL_CAPACITY);
  #generations = new Float64Array(INITIAL_CAPACITY);
  #bytes = new Float64Array(INITIAL_CAPACITY);
  #modes = new Uint8Array(INITIAL_CAPACITY);
  #times = new Float64Array(INITIAL_CAPACITY);
  /** The tickets in [#head, #tail) are not durable yet. */
  #head = 1;
  #tail = 1;
  #syncBytes = 0;
  #asyncBytes = 0;
  #unsyncedBytes = 0;
  #oldestAsync = 0;
  #lastRecordTicket = 0;
  #journalFull = false;
  #journalFullAt = 0;
  /** The ticket of the one append whose latency is being measured; 0 if none. */
  #timedTicket = 0;
  /** When the timed append was accepted, and later when it became durable. */
  #timedAt = 0;
  #lastDelayMs = 0;
  #encodingBytes = 0;
  #admitting = false;
  #failed: Error | undefined;
  /** Throttled appends, in arrival order. */
  readonly #waiting: Readonly<Record<FlushMode, Waiter[]>> = { sync: [], async: [], none: [] };
  readonly #touched: CommitTarget[] = [];
  /** Bytes accepted since the store was opened, with an estimate of what the journal adds to them. */
  #acceptedBytes = 0;
  /** The part of `#acceptedBytes` that was synced in the segments instead of being journalled. */
  #directBytes = 0;
  #pendingMaxBytes: number;
  /** `onAlarm` is called when `journalledBytes` reaches this value; the callback sets the next threshold. */
  alarmAtBytes = Number.POSITIVE_INFINITY;
  onAlarm: () => void = () => {};

  /** @param now milliseconds of a monotonic clock */
  constructor(limits: CommitLimits, now: () => number) {
    this.#limits = limits;
    this.#now = now;
    this.#pendingMaxBytes = limits.pendingMaxBytes;
  }

  /**
   * Lowers the limit on pending bytes below `pendingMaxBytes`. The disk's reserve must hold journal space for all pending bytes, so this
   * keeps the reserve from taking too much of a small disk.
   */
  set roomBytes(bytes: number) {
    this.#pendingMaxBytes = Math.min(this.#limits.pendingMaxBytes, bytes);
    this.#admit();
  }

  get failed(): Error | undefined {
    return this.#failed;
  }

  /** Bytes submitted to the journal since the store was opened. Directly flushed bytes are subtracted once durable. */
  get journalledBytes(): number {
    return this.#acceptedBytes - this.#directBytes;
  }

  /** What `journalledBytes` would be if nothing were flushed directly. */
  get acceptedBytes(): number {
    return this.#acceptedBytes;
  }

  /** Bytes that direct flushes kept out of the journal. */
  get directBytes(): number {
    return this.#directBytes;
  }

  /** Bytes accepted under 'sync' that are not durable. */
  get pendingBytes(): number {
    return this.#syncBytes;
  }

  /** Bytes accepted under any flush mode that are not durable. */
  get unsyncedBytes(): number {
    return this.#unsyncedBytes;
  }

  get pendingTickets(): number {
    return this.#tail - this.#head;
  }

  /** Whether anything is pending that causes an fsync, which appends under 'none' do not. */
  get awaitsSync(): boolean {
    return (
      this.#failed === undefined && (this.#syncBytes + this.#asyncBytes > 0 || this.#lastRecordTicket >= this.#head)
    );
  }

  /** The current disk delay of appends: the wait until they are durable, or for room in a full journal. */
  get delayMs(): number {
    if (this.#failed !== undefined) return 0;
    const now = this.#now();
    const sinceMs = now - this.#timedAt;
    const fullMs = this.#journalFull ? now - this.#journalFullAt : 0;
    if (this.#timedTicket > 0) return Math.max(fullMs, sinceMs, this.#lastDelayMs);
    return Math.max(fullMs, this.#syncBytes + this.#asyncBytes > 0 || sinceMs < DELAY_KEPT_MS ? this.#lastDelayMs : 0);
  }

  addAppend(
    ticket: number,
    target: CommitTarget,
    end: number,
    generation: number,
    bytes: number,
    mode: FlushMode,
  ): void {
    const at = this.#add(ticket);
    this.#targets[at] = target;
    this.#ends[at] = end;
    this.#generations[at] = generation;
    this.#bytes[at] = bytes;
    this.#modes[at] = MODES[mode];
    this.#acceptedBytes += bytes + RECORD_OVERHEAD_BYTES;
    this.#unsyncedBytes += bytes;
    if (this.#timedTicket === 0 && mode !== 'none') {
      this.#timedTicket = ticket;
      this.#timedAt = this.#now();
    }
    if (mode === 'sync') {
      this.#syncBytes += bytes;
    } else if (mode === 'async') {
      const now = this.#now();
      this.#times[at] = now;
      if (this.#asyncBytes === 0) this.#oldestAsync = now;
      this.#asyncBytes += bytes;
    }
    if (this.journalledBytes >= this.alarmAtBytes) this.onAlarm();
  }

  /** Tracks a small journal record. `done` runs once: when it is durable, or with an error if the store fails. */
  addRecord(ticket: number, done: (error?: Error) => void): void {
    if (this.#failed !== undefined) {
      // The store may have failed while the caller was awaiting something else.
      this.#add(ticket);
      this.#head = this.#tail;
      done(this.#failed);
      return;
    }
    const at = this.#add(ticket);
    this.#calls[at] = done;
    this.#lastRecordTicket = ticket;
    this.#modes[at] = MODES.none;
    this.#bytes[at] = 0;
    this.#acceptedBytes += RECORD_OVERHEAD_BYTES;
  }

  #add(ticket: number): number {
    invariant(ticket === this.#tail, () => `journal ticket ${ticket} follows ${this.#tail - 1}`);
    if (this.#tail - this.#head > this.#mask) this.#grow();
    this.#tail++;
    return ticket & this.#mask;
  }

  /** @param directBytes the total flushed directly so far */
  onDurable(ticket: number, directBytes = 0): void {
    if (this.#failed !== undefined) return;
    this.#directBytes = directBytes;
    invariant(ticket < this.#tail, () => `ticket ${ticket} is durable, but only ${this.#tail - 1} were submitted`);
    this.#acceptedBytes += GROUP_OVERHEAD_BYTES;
    if (this.#timedTicket > 0 && this.#timedTicket <= ticket) {
      const now = this.#now();
      this.#lastDelayMs = now - this.#timedAt;
      this.#timedTicket = 0;
      this.#timedAt = now;
    }
    const touched = this.#touched;
    while (this.#head <= ticket) {
      const at = this.#head++ & this.#mask;
      const mode = this.#modes[at]!;
      this.#unsyncedBytes -= this.#bytes[at]!;
      if (mode === MODES.sync) this.#syncBytes -= this.#bytes[at]!;
      else if (mode === MODES.async) this.#asyncBytes -= this.#bytes[at]!;
      const target = this.#targets[at];
      if (target !== undefined) {
        this.#targets[at] = undefined;
        if (target.durableUpTo(unboxed(this.#ends[at]!), this.#generations[at]!) && !target.listedForCommit) {
          target.listedForCommit = true;
          touched.push(target);
        }
      } else {
        const call = this.#calls[at]!;
        this.#calls[at] = undefined;
        call();
      }
    }
    if (this.#asyncBytes > 0) this.#oldestAsync = this.#oldestAsyncTime();
    for (const target of touched) {
      target.listedForCommit = false;
      target.committed();
    }
    touched.length = 0;
    this.#admit();
  }

  /** Rejects every waiting callback and append after the store has failed. */
  fail(error: Error): void {
    if (this.#failed !== undefined) return;
    this.#failed = error;
    while (this.#head < this.#tail) {
      const at = this.#head++ & this.#mask;
      const call = this.#calls[at];
      this.#calls[at] = undefined;
      this.#targets[at] = undefined;
      call?.(error);
    }
    for (const waiters of Object.values(this.#waiting)) for (const { reject } of waiters.splice(0)) reject(error);
  }

  get journalFull(): boolean {
    return this.#journalFull;
  }

  set journalFull(full: boolean) {
    const released = this.#journalFull && !full;
    if (full && !this.#journalFull) this.#journalFullAt = this.#now();
    this.#journalFull = full;
    if (released) this.#admit();
  }

  /** Counts bytes being compressed against the pending limit. A negative value releases them. */
  noteEncoding(bytes: number): void {
    this.#encodingBytes += bytes;
    if (bytes < 0) this.#admit();
  }

  throttledFor(mode: FlushMode): boolean {
    if (this.#encodingBytes >= this.#limits.pendingMaxBytes) return true;
    if (this.#journalFull) return true;
    if (mode === 'sync') return this.#syncBytes >= this.#pendingMaxBytes;
    if (mode === 'none' || this.#asyncBytes === 0) return false;
    if (this.#asyncBytes >= this.#limits.asyncMaxBytes) return true;
    return this.#now() - this.#oldestAsync > this.#limits.asyncMaxMs;
  }

  /** True once pending bytes reach twice their limit. Appends that ignore `throttled` are then refused. */
  get overloaded(): boolean {
    return this.#syncBytes >= 2 * this.#limits.pendingMaxBytes;
  }

  /** Whether an append of this flush mode can run now: it is not throttled, and no earlier one waits. */
  isWritable(mode: FlushMode): boolean {
    return this.#waiting[mode].length === 0 && !this.throttledFor(mode);
  }

  /** Calls `run`, possibly at once, when this flush mode is no longer throttled and earlier callers have run. */
  runWhenWritable(mode: FlushMode, run: () => void, reject: (error: Error) => void): void {
    if (this.#failed !== undefined) reject(this.#failed);
    else if (this.isWritable(mode)) run();
    else this.#waiting[mode].push({ run, reject });
  }

  whenWritable(mode: FlushMode): Promise<void> {
    return new Promise((resolve, reject) => this.runWhenWritable(mode, resolve, reject));
  }

  /** Runs waiting appends until the limit is reached again. They may re-enter this method. */
  #admit(): void {
    if (this.#admitting) return;
    this.#admitting = true;
    try {
      for (const mode of FLUSH_MODES) {
        const waiters = this.#waiting[mode];
        let count = 0;
        while (count < waiters.length && !this.throttledFor(mode)) waiters[count++]!.run();
        if (count > 0) waiters.splice(0, count);
      }
    } finally {
      this.#admitting = false;
    }
  }

  #oldestAsyncTime(): number {
    for (let ticket = this.#head; ticket < this.#tail; ticket++) {
      const at = ticket & this.#mask;
      if (this.#modes[at] === MODES.async) return this.#times[at]!;
    }
    return this.#now();
  }

  #grow(): void {
    const oldMask = this.#mask;
    const size = 2 * (oldMask + 1);
    const mask = size - 1;
    const targets: (CommitTarget | undefined)[] = new Array(size).fill(undefined);
    const calls: (((error?: Error) => void) | undefined)[] = new Array(size).fill(undefined);
    const ends = new Float64Array(size);
    const generations = new Float64Array(size);
    const bytes = new Float64Array(size);
    const modes = new Uint8Array(size);
    const times = new Float64Array(size);
    for (let ticket = this.#head; ticket < this.#tail; ticket++) {
      const from = ticket & oldMask;
      const to = ticket & mask;
      targets[to] = this.#targets[from];
      calls[to] = this.#calls[from];
      ends[to] = this.#ends[from]!;
      generations[to] = this.#generations[from]!;
      bytes[to] = this.#bytes[from]!;
      modes[to] = this.#modes[from]!;
      times[to] = this.#times[from]!;
    }
    this.#mask = mask;
    this.#targets = targets;
    this.#calls = calls;
    this.#ends = ends;
    this.#generations = generations;
    this.#bytes = bytes;
    this.#modes = modes;
    this.#times = times;
  }
}
