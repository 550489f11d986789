/**
 * Lets a replicated log with a relaxed flush mode prove after a crash that it kept what it acknowledged. There are two proofs:
 *
 *   - The journal's `relaxed` flag is clear. It is set durably before anything counts as written that is not durable, and cleared
 *     once the log is idle and fully synced. The first append after that therefore waits for one fsync.
 *   - While the flag is set, the tail witness (journal/tail-witness.ts) says where the log must end.
 */
import type { FlushMode } from '../../disk/disk.js';
import { encodeRelaxed, RecordType } from '../../journal/journal-records.js';
import type { Tail } from '../../journal/tail-witness.js';
import type { LogParts } from './log-parts.js';

/** A log counts as idle after one whole interval without new records. A shorter interval makes more appends wait for an fsync. */
export const IDLE_CHECK_MS = 3000;

export class UnsyncedTail {
  readonly #log: LogParts;
  readonly #witness: (tail: Tail) => void;
  readonly #onWritten: () => void;
  #isFlagged = false;
  #hasAppended = false;

  /** @param onWritten called when `written` advances because the `relaxed` flag has become durable */
  constructor(log: LogParts, witness: (tail: Tail) => void, onWritten: () => void) {
    this.#log = log;
    this.#witness = witness;
    this.#onWritten = onWritten;
    log.cursors.countsUnsynced = false;
  }

  /**
   * Whether the log may have acknowledged unsynced records, as the checkpoint's `relaxed` flag records it. False at a store's last
   * checkpoint, which syncs everything.
   */
  get isFlagged(): boolean {
    return this.#isFlagged && this.#log.host.whyRefusing() === undefined;
  }

  /** Called after batches were stored and submitted to the journal in this flush mode. */
  noteAppend(mode: FlushMode): void {
    // Control batches are synced anyway, so an election does not set an idle log's `relaxed` flag.
    if (mode === 'sync' && !this.#isFlagged) return;
    const { cursors, journal } = this.#log;
    this.#witness(cursors);
    this.#hasAppended ||= mode !== 'sync';
    if (this.#isFlagged) return;
    this.#isFlagged = true;
    journal.submit(RecordType.Relaxed, encodeRelaxed(true), (error) => {
      if (error !== undefined) return;
      cursors.countsUnsynced = true;
      this.#awaitIdle();
      this.#onWritten();
    });
  }

  #awaitIdle(): void {
    this.#hasAppended = false;
    this.#log.host.environment.after(IDLE_CHECK_MS, () => this.#clearIfIdle()).unref();
  }

  #clearIfIdle(): void {
    const { cursors, journal, gate, host } = this.#log;
    if (gate.isClosed || host.whyRefusing() !== undefined) return;
    if (this.#hasAppended || cursors.durable < cursors.end) {
      this.#awaitIdle();
      return;
    }
    cursors.countsUnsynced = false;
    this.#isFlagged = false;
    // Ignore the rejection: a journal failure fails the store, which reports it.
    journal.record(RecordType.Relaxed, encodeRelaxed(false)).catch(() => {});
  }
}
