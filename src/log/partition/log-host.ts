/** The store's interface for its logs and for the components that maintain them. */
import type { Disk, Journal } from '../../disk/disk.js';
import type { DiskBudget } from '../../disk/disk-budget.js';
import type { Environment } from '../../system/environment.js';
import { VarveError } from '../../errors/errors.js';
import type { TailWitness } from '../../journal/tail-witness.js';
import type { CommitQueue } from './commit-queue.js';
import type { CompactibleLog } from '../compaction/compaction-pass.js';
import type { CompactionReport } from '../compaction-report.js';
import type { StoreClock } from '../segments/store-clock.js';

/** What a write is for, which decides what it may take on a full disk: see the table in store/disk-space.ts. */
export type SpaceClaim = 'records' | 'unwarned' | 'shrinking' | 'upkeep' | 'freeing';

/**
 * How full a disk is. 'low': stop whatever adds data. 'short': the headroom is in use, and other logs refuse records. 'tight': half of
 * the headroom is gone. 'full': only small records may still fit.
 */
export type DiskLevel = 'ample' | 'low' | 'short' | 'tight' | 'full';

/** The store's allocator, as a log sees it. */
export interface LogSpace {
  /** What the store has run out of, if anything. */
  readonly shortage: string | undefined;
  /** The topics whose logs must be written to before they can shrink, and the disk's level as last reported to their queues and tables. */
  readonly headroom: { readonly topics: ReadonlySet<string>; readonly level: DiskLevel };
  /**
   * Calls `run`. While it fails because the disk is full, more of the reserved space is freed and `run` is called again. If it throws
   * DISK_FAILED, the store fails.
   * @param bytes how many bytes `run` appends
   */
  withSpace<T>(claim: SpaceClaim, run: () => T, bytes?: number): T;
}

/**
 * The longest append that counts as a deletion. A longer one is mostly records, and must not use up the space that is reserved for
 * deletions, even if it includes one.
 */
export const DELETION_BYTES = 64 * 1024;

/** It has methods where getters would do, since V8 keeps an object literal with a getter as a hash table. */
export interface LogHost {
  readonly disk: Disk;
  readonly journal: Journal;
  readonly budget: DiskBudget;
  readonly witness: TailWitness;
  readonly queue: CommitQueue;
  readonly environment: Environment;
  readonly clock: StoreClock;
  readonly space: LogSpace;
  /** The error with which the store refuses writes: its first failure, or CLOSED. */
  whyRefusing(): Error | undefined;
  /**
   * Makes sure that the journal can store this many more bytes even if the disk fills. Returns the refusal if it cannot.
   * @param mayDelete whether a deletion of keys or messages may be in the append, or behind it
   */
  admit(claim: SpaceClaim, bytes: number, mayDelete: boolean): VarveError | undefined;
  spaceFreed(): void;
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
 * Decides what a log accepts: nothing once closed, only reads once its store has failed or is closing, and no user records on a
 * full disk unless it may use the reserve.
 */
export class LogGate {
  readonly #name: string;
  readonly #topic: string;
  readonly #host: LogHost;
  /** @see OpenLogOptions.usesReserve */
  readonly #usesReserve: boolean;
  readonly #isReplicated: boolean;
  #closed = false;

  constructor(name: string, topic: string, host: LogHost, usesReserve: boolean, isReplicated: boolean) {
    this.#topic = topic;
    this.#name = name;
    this.#host = host;
    this.#usesReserve = usesReserve;
    this.#isReplicated = isReplicated;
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
    return this.#host.space.headroom.topics.has(this.#topic);
  }

  /** Says what an append of this length is for, which decides how much reserved space it may take on a full disk. */
  claimOf(bytes: number, hasControl = false): SpaceClaim {
    const isShort = bytes <= DELETION_BYTES;
    if (hasControl || this.#usesReserve) return isShort ? 'freeing' : 'upkeep';
    if (!this.usesHeadroom) return 'records';
    const { level } = this.#host.space.headroom;
    if (level === 'ample' || level === 'low') return 'unwarned';
    // A table in an embedded log may take the last reserved space for a short append. Such a log has no elections to keep that space for,
    // and the table can delete keys only by appending.
    return isShort && !this.#isReplicated ? 'freeing' : 'shrinking';
  }

  /** @param bytes the length of the append @throws VarveError DISK_FULL */
  checkSpace(bytes: number, mayDelete = bytes <= DELETION_BYTES, hasControl = false): void {
    const full = this.#host.admit(this.claimOf(bytes, hasControl), bytes, mayDelete);
    if (full !== undefined && !this.#usesReserve) throw full;
  }
}
