/** The store's interface for its logs and for the components that maintain them. */
import type { Disk, Journal } from '../../disk/disk.js';
import type { DiskBudget } from '../../disk/disk-budget.js';
import { shortageOf } from '../../disk/disk-errors.js';
import type { Environment } from '../../system/environment.js';
import { VarveError } from '../../errors/errors.js';
import type { TailWitness } from '../../journal/tail-witness.js';
import type { CommitQueue } from './commit-queue.js';
import type { CompactibleLog } from '../compaction/compaction-pass.js';
import type { CompactionReport } from '../compaction-report.js';
import type { StoreClock } from '../segments/store-clock.js';

/**
 * What a write on a full disk is for, which decides how much of the reserved space it may take (store/disk-reserve.ts). 'headroom': an
 * append to a log that must be written to before it can shrink. 'upkeep': work that keeps the store running. 'deletion': a small write
 * on the way to a deletion, such as an election's.
 */
export type SpaceClaim = 'headroom' | 'upkeep' | 'deletion';

/** A longer run is mostly records. It must not use up the space that is kept for deletions, even if it includes one. */
export const DELETION_BYTES = 64 * 1024;
/** The first slice of reserved space for a write: a page, and a block for its file's metadata. */
const SLICE_BYTES = 8 * 1024;

/** It has methods where getters would do, since V8 keeps an object literal with a getter as a hash table. */
export interface LogHost {
  readonly disk: Disk;
  readonly journal: Journal;
  readonly budget: DiskBudget;
  readonly witness: TailWitness;
  readonly queue: CommitQueue;
  readonly environment: Environment;
  readonly clock: StoreClock;
  /** The error with which the store refuses writes: its first failure, or CLOSED. */
  whyRefusing(): Error | undefined;
  /** Set while the disk is full for this topic: user records are refused, other writes are not. */
  whyFull(topic: string): VarveError | undefined;
  /**
   * Makes sure that the journal can store this many more bytes even if the disk fills. Returns the refusal if it cannot.
   * @param mayDelete whether a deletion of keys or messages may be in the append, or behind it
   */
  coverAppend(topic: string, bytes: number, mayDelete: boolean): VarveError | undefined;
  /** Whether the topic's appends may use the headroom. */
  usesHeadroom(topic: string): boolean;
  /** Whether the last check of the headroom has found the disk nearly full, or worse. */
  isDiskLow(): boolean;
  /** Frees the space that the store holds without needing it. Returns false if there was none. */
  releaseUnused(): boolean;
  /** Frees up to `bytes` of the space that is reserved for a full disk. Returns false if this claim has none left. */
  releaseSpace(claim: SpaceClaim, bytes: number): boolean;
  spaceFreed(): void;
  /** Reports that an append was refused because its segment could not grow. */
  noteFull(): void;
  /** Fails the store permanently. */
  fail(error: unknown): Error;
  /** Runs under the store's lock, which excludes checkpoints and other locked file operations. */
  exclusive<T>(run: () => Promise<T>): Promise<T>;
  /** Takes the store's lock in shared mode, for operations on a single log's files. */
  shared<T>(run: () => Promise<T>): Promise<T>;
  /** Compacts the log after any running compaction. */
  compact(log: CompactibleLog): Promise<CompactionReport>;
  /** Signals that a repair has made the log compactable again. */
  repaired(log: CompactibleLog): void;
}

/** @throws VarveError DISK_FAILED, CLOSED */
export function checkAccepting(host: LogHost): void {
  const refusal = host.whyRefusing();
  if (refusal !== undefined) throw refusal;
}

/**
 * Lets `run` use reserved disk space, a slice at a time. Meant for operations that free space or that others wait for.
 * @param bytes what `run` writes
 */
export function withReserve<T>(host: LogHost, run: () => T, claim: SpaceClaim = 'deletion', bytes = 0): T {
  for (let sliceBytes = SLICE_BYTES + bytes; ; sliceBytes *= 2) {
    try {
      return run();
    } catch (error) {
      if (!(error instanceof VarveError)) throw error;
      if (error.code === 'DISK_FAILED') throw host.fail(error);
      if (shortageOf(error) !== 'space' || !host.releaseSpace(claim, sliceBytes)) throw error;
    }
  }
}

/**
 * Decides what a log accepts: nothing once closed, only reads once its store has failed or is closing, and no user records on a
 * full disk unless it may use the reserve.
 */
export class LogGate {
  readonly #name: string;
  readonly #topic: string;
  readonly #host: LogHost;
  /** @see OpenLogOptions.usesReserve */
  readonly usesReserve: boolean;
  #closed = false;

  constructor(name: string, topic: string, host: LogHost, usesReserve: boolean) {
    this.#topic = topic;
    this.#name = name;
    this.#host = host;
    this.usesReserve = usesReserve;
  }

  get isClosed(): boolean {
    return this.#closed;
  }

  close(): void {
    this.#closed = true;
  }

  /** @throws VarveError CLOSED */
  checkOpen(): void {
    if (this.#closed) throw new VarveError('CLOSED', `${this.#name}: the log was closed`);
  }

  /** @throws VarveError CLOSED, DISK_FAILED */
  checkAccepting(): void {
    if (this.#closed) this.checkOpen();
    checkAccepting(this.#host);
  }

  get usesHeadroom(): boolean {
    return this.#host.usesHeadroom(this.#topic);
  }

  /** @param bytes the length of the append @throws VarveError DISK_FULL */
  checkSpace(bytes: number, mayDelete = bytes <= DELETION_BYTES): void {
    const full = this.#host.whyFull(this.#topic) ?? this.#host.coverAppend(this.#topic, bytes, mayDelete);
    if (full !== undefined && !this.usesReserve) throw full;
  }
}
