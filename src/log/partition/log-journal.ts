/**
 * Submits one log's records to the journal, tagged with their generation, and tracks their durability. A failed submission fails
 * the store.
 */
import type { FlushMode } from '../../disk/disk.js';
import type { LogState } from '../../journal/log-state.js';
import type { Segment } from '../../segment/segment.js';
import type { CommitTarget } from './commit-queue.js';
import type { LogCursors } from './log-cursors.js';
import type { LogHost } from './log-host.js';

export class LogJournal {
  readonly #host: LogHost;
  readonly #cursors: LogCursors;
  readonly #target: CommitTarget;
  /** The number that identifies this log in the journal. */
  readonly #log: number;
  #lastTicket = 0;

  /**
   * @param target is notified as batches become durable
   * @param replicated if true, direct flushes count as durable only once their marks are journalled, because a replica
   *   must be able to tell a lost tail from a torn write
   */
  constructor(
    host: LogHost,
    { topicId, partition }: LogState,
    cursors: LogCursors,
    target: CommitTarget,
    replicated: boolean,
  ) {
    this.#host = host;
    this.#cursors = cursors;
    this.#target = target;
    this.#log = host.journal.registerLog({ topicId: Buffer.from(topicId, 'hex'), partition, awaitsMarks: replicated });
  }

  /** Ticket of the log's last record; 0 if there was none since it was opened. */
  get lastTicket(): number {
    return this.#lastTicket;
  }

  /** Makes everything durable that any log has submitted so far. */
  flush(): Promise<void> {
    return this.#host.journal.flush();
  }

  /** Submits a small record to be synced. `done` runs once: when it is durable, or with an error if the store fails. */
  submit(type: number, payload: Uint8Array, done: (error?: Error) => void, hwFloor = 0): void {
    const { journal, queue } = this.#host;
    const { generation, lastEpoch } = this.#cursors;
    try {
      this.#lastTicket = journal.append(this.#log, type, generation, Math.max(lastEpoch, 0), payload, 'sync', hwFloor);
    } catch (error) {
      throw this.#host.fail(error);
    }
    queue.addRecord(this.#lastTicket, done);
  }

  /** Like `submit`, but resolves when the record is durable. */
  record(type: number, payload: Uint8Array, hwFloor = 0): Promise<void> {
    return new Promise((resolve, reject) => {
      this.submit(type, payload, (error) => (error === undefined ? resolve() : reject(error)), hwFloor);
    });
  }

  /** Submits the batches that were just stored at `position` of a segment. They must end at the current log end. */
  submitBatches(segment: Segment, position: number, length: number, mode: FlushMode): void {
    const { end, lastEpoch, generation, highWatermark, durable } = this.#cursors;
    try {
      this.#lastTicket = this.#host.journal.appendStored(
        this.#log,
        segment.file,
        segment.base,
        position,
        length,
        end - 1,
        lastEpoch,
        generation,
        Math.min(highWatermark, durable),
        mode,
      );
    } catch (error) {
      throw this.#host.fail(error);
    }
    this.#host.queue.addAppend(this.#lastTicket, this.#target, end, generation, length, mode);
  }
}
