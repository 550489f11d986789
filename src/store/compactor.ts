/**
 * Compacts the logs of a store, one at a time, starting with the largest uncompacted share. It runs after each
 * checkpoint interval, and on request (`log.compact`).
 *
 * A pass that cannot continue ends, with the reason in its report. The log is then skipped until compaction is
 * requested again or the store is reopened; after a full disk, only until the next checkpoint. A failed write fails the
 * store.
 */
import type { Disk } from '../disk/disk.js';
import type { Environment } from '../system/environment.js';
import { VarveError } from '../errors/errors.js';
import { ByteRation } from '../log/compaction/byte-ration.js';
import { type CompactibleLog, CompactionPass, dirtyRatio, isOverdue } from '../log/compaction/compaction-pass.js';
import type { CompactionReport, CompactionStats } from '../log/compaction-report.js';
import type { StoreOptions } from '../log/options.js';
import { SerialQueue } from '../concurrency/serial-queue.js';

export interface CompactorParts {
  readonly environment: Environment;
  readonly disk: Disk;
  readonly options: StoreOptions;
  /** The open logs. */
  readonly logs: () => Iterable<CompactibleLog>;
  /** Fails the store permanently. */
  readonly fail: (error: unknown) => Error;
}

export class Compactor {
  readonly #parts: CompactorParts;
  readonly #stop = new AbortController();
  readonly #ration: ByteRation;
  /** Logs whose last pass hit corruption. They are retried after a repair, or on request. */
  readonly #damaged = new WeakSet<CompactibleLog>();
  /** Logs whose last pass found no space: tried again after the next checkpoint. */
  readonly #full = new Set<CompactibleLog>();
  readonly #turns = new SerialQueue();
  /** The logs that were due for compaction when last ranked, most urgent last. Ranking visits every log, so many passes share the list. */
  #due: CompactibleLog[] = [];
  #isBusy = false;
  #passes = 0;
  #recordsRemoved = 0;
  #bytesRead = 0;
  #bytesWritten = 0;
  #bytesFreed = 0;
  #failures = 0;

  constructor(parts: CompactorParts) {
    this.#parts = parts;
    this.#ration = new ByteRation(parts.options.compactionBytesPerSecond, this.#stop.signal, parts.environment);
  }

  /** Called after a checkpoint, which may have sealed segments that can now be compacted. */
  wake(): void {
    this.#full.clear();
    this.look();
  }

  /** Looks for logs to compact. Also called when no checkpoint was due, since records may have become old enough to compact. */
  look(): void {
    this.#due = [];
    this.#next();
  }

  /** Compacts the log now, however little there is to gain. */
  compact(log: CompactibleLog): Promise<CompactionReport> {
    return this.#turns.run(() => this.#pass(log));
  }

  /** Makes a repaired log eligible again after the next checkpoint. */
  repaired(log: CompactibleLog): void {
    this.#damaged.delete(log);
  }

  /** Aborts the running pass and starts no more, after the store has failed. */
  halt(): void {
    this.#stop.abort();
  }

  /** Like `halt`, but resolves when the pass has ended. */
  async stop(): Promise<void> {
    this.halt();
    await this.#turns.ended();
  }

  stats(): CompactionStats {
    return {
      passes: this.#passes,
      recordsRemoved: this.#recordsRemoved,
      bytesRead: this.#bytesRead,
      bytesWritten: this.#bytesWritten,
      bytesFreed: this.#bytesFreed,
      failures: this.#failures,
    };
  }

  #next(): void {
    if (this.#isBusy || this.#stop.signal.aborted) return;
    const log = this.#dirtiest();
    if (log === undefined) return;
    this.#isBusy = true;
    this.compact(log)
      // An error here has already failed the store, which reports it.
      .catch(() => this.#stop.abort())
      .finally(() => {
        this.#isBusy = false;
        this.#next();
      });
  }

  #dirtiest(): CompactibleLog | undefined {
    const now = this.#parts.environment.now();
    for (let log = this.#due.pop(); log !== undefined; log = this.#due.pop()) {
      if (this.#urgency(log, now) > 0) return log;
    }
    this.#due = Array.from(this.#parts.logs(), (log) => ({ log, urgency: this.#urgency(log, now) }))
      .filter(({ urgency }) => urgency > 0)
      .sort((a, b) => b.urgency - a.urgency)
      .map(({ log }) => log)
      .reverse();
    return this.#due.pop();
  }

  /** How urgently a log needs compaction; 0 if it is not due. Overdue logs come first. */
  #urgency(log: CompactibleLog, now: number): number {
    if (!log.options.cleanup.includes('compact') || log.isClosed) return 0;
    if (this.#damaged.has(log) || this.#full.has(log) || log.compactedTo >= log.segments.list.active.base) return 0;
    if (log.limits()?.mayCleanUp() === false) return 0;
    const ratio = dirtyRatio(log) + (isOverdue(log, now) ? 1 : 0);
    return ratio >= log.options.minCleanableDirtyRatio ? ratio : 0;
  }

  async #pass(log: CompactibleLog): Promise<CompactionReport> {
    const { environment, disk, options, fail } = this.#parts;
    const pass = new CompactionPass(log, {
      disk,
      bufferBytes: options.compactionBufferBytes,
      ration: this.#ration,
      signal: this.#stop.signal,
      environment,
    });
    try {
      const report = await pass.run();
      this.#passes++;
      this.#recordsRemoved += report.recordsRemoved;
      this.#bytesFreed += Math.max(0, report.bytesBefore - report.bytesAfter);
      this.#damaged.delete(log);
      if (report.end === 'damaged') this.#damaged.add(log);
      if (report.end === 'disk-full') this.#full.add(log);
      if (report.reason !== undefined) this.#failures++;
      return report;
    } catch (error) {
      throw error instanceof VarveError && error.code === 'CLOSED' ? error : fail(error);
    } finally {
      this.#bytesRead += pass.bytesRead;
      this.#bytesWritten += pass.bytesWritten;
    }
  }
}
