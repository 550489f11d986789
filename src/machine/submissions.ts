/**
 * Tracks the batches submitted to a machine's log, in order, and the callers that wait for an answer.
 *
 * An answer comes from applying the entry on this replica. If leadership ends before the entry is committed, the caller gets
 * OUTCOME_UNKNOWN.
 */
import { VarveError } from '../errors/errors.js';
import { BatchBuilder } from '../record/batch-builder.js';
import { withNewCrc } from '../record/batch-header.js';
import { BASE_TIMESTAMP_AT, MAX_TIMESTAMP_AT, recordCountAt, writeInt64 } from '../record/record-batch.js';
import { type CommandBatch, rejectAll, type Waiter } from './batcher.js';
import type { LeaderClock } from './leader-clock.js';
import type { MachineLog } from './machine-log.js';
import { encodeVersion } from './machine-record.js';

interface Appended {
  readonly waiters: readonly Waiter[];
  /** The offset of the first waiter's record. */
  readonly first: number;
}

export class Submissions {
  readonly #log: MachineLog;
  readonly #clock: LeaderClock;
  readonly #whenStampable: () => Promise<void> | undefined;
  readonly #dueVersion: () => number | undefined;
  /** Batches that wait for the log to become writable. */
  readonly #queue: CommandBatch[] = [];
  /** Appended batches that await their answers, oldest first. */
  #appended: Appended[] = [];

  /**
   * @param whenStampable returns a promise while the clock must not be stamped on an entry yet
   * @param dueVersion returns the version that the next batch must be applied under, unless that is in effect
   */
  constructor(
    log: MachineLog,
    clock: LeaderClock,
    whenStampable: () => Promise<void> | undefined,
    dueVersion: () => number | undefined,
  ) {
    this.#dueVersion = dueVersion;
    this.#whenStampable = whenStampable;
    this.#log = log;
    this.#clock = clock;
  }

  /** Submits a batch, whose waiters are answered once it is applied. Its bytes are modified in place, and not kept. */
  add(batch: CommandBatch): void {
    if (this.#queue.length > 0) {
      this.#queue.push({ ...batch, bytes: Buffer.from(batch.bytes) });
      return;
    }
    const writable = this.#whenStampable() ?? this.#log.whenWritable();
    if (writable === undefined) {
      this.#append(batch);
      return;
    }
    this.#queue.push({ ...batch, bytes: Buffer.from(batch.bytes) });
    this.#drain(writable).catch((error: VarveError) => this.fail(error));
  }

  /** Answers a submission once its entry was applied. */
  answer(offset: number, answer: unknown): void {
    const oldest = this.#appended[0];
    if (oldest === undefined || offset < oldest.first) return;
    const index = offset - oldest.first;
    oldest.waiters[index]!.resolve(answer);
    if (index === oldest.waiters.length - 1) this.#appended.shift();
  }

  /** Called when a snapshot has replaced the state: the answers to entries below `offset` will never be computed on this replica. */
  skipTo(offset: number): void {
    while (this.#appended.length > 0 && this.#appended[0]!.first < offset) {
      const message = `${this.#log.name}: the command was applied, but its result was lost`;
      rejectAll(this.#appended.shift()!, new VarveError('OUTCOME_UNKNOWN', message));
    }
  }

  /** Fails all waiters when the log or the machine has ended. Entries already in the log may still be applied elsewhere, or later. */
  fail(reason: VarveError): void {
    for (const batch of this.#queue.splice(0)) rejectAll(batch, reason);
    const unknown = `${reason.message}; the command may or may not take effect`;
    for (const batch of this.#appended.splice(0)) {
      rejectAll(batch, new VarveError('OUTCOME_UNKNOWN', unknown, { cause: reason }));
    }
  }

  async #drain(writable: Promise<void>): Promise<void> {
    await writable;
    while (this.#queue.length > 0) {
      const again = this.#whenStampable() ?? this.#log.whenWritable();
      if (again === undefined) this.#append(this.#queue.shift()!);
      else await again;
    }
  }

  #append({ bytes, waiters }: CommandBatch): void {
    const now = this.#clock.stamp();
    try {
      // Both batches are appended in one step and one term, so no replica can have the second without the first. Until the version is
      // applied, each further batch gets such a record too, which changes nothing.
      const version = this.#dueVersion();
      if (version !== undefined) this.#log.append(stamped(versionBatch(version), now), () => {});
      const baseOffset = this.#log.append(stamped(bytes, now), (error) => {
        this.#appended = this.#appended.filter((appended) => appended.waiters !== waiters);
        rejectAll({ waiters }, error);
      });
      this.#appended.push({ waiters, first: baseOffset + recordCountAt(bytes, 0) - waiters.length });
    } catch (error) {
      rejectAll({ waiters }, error as VarveError);
    }
  }
}

function stamped(batch: Buffer, time: number): Buffer {
  writeInt64(batch, BASE_TIMESTAMP_AT, time);
  writeInt64(batch, MAX_TIMESTAMP_AT, time);
  return withNewCrc(batch);
}

function versionBatch(version: number): Buffer {
  const builder = new BatchBuilder();
  builder.append(0, null, encodeVersion(version));
  return builder.finishInPlace();
}
