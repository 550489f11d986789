/** The store's interface for its logs and for the components that maintain them. */
import type { Disk, Journal } from '../../disk/disk.js';
import type { DiskBudget } from '../../disk/disk-budget.js';
import { shortageOf } from '../../disk/disk-errors.js';
import type { Environment } from '../../environment.js';
import { VarveError } from '../../errors.js';
import type { TailWitness } from '../../journal/tail-witness.js';
import type { CommitQueue } from './commit-queue.js';
import type { CompactibleLog } from '../compaction/compaction-pass.js';
import type { CompactionReport } from '../compaction-report.js';
import type { StoreClock } from '../segments/store-clock.js';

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
  /** Frees the disk space reserved for a full disk. Returns false if there was none. */
  giveUpReserve(): boolean;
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

/** Lets `run` use the reserved disk space. Meant for operations that free space or that others wait for. */
export function withReserve<T>(host: LogHost, run: () => T): T {
  try {
    return run();
  } catch (error) {
    if (!(error instanceof VarveError)) throw error;
    if (error.code === 'DISK_FAILED') throw host.fail(error);
    if (shortageOf(error) !== 'space' || !host.giveUpReserve()) throw error;
    return run();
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

  /** @throws VarveError DISK_FULL */
  checkSpace(): void {
    const full = this.#host.whyFull(this.#topic);
    if (full !== undefined && !this.usesReserve) throw full;
  }
}
