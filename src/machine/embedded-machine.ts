/** Runs a state machine on an embedded log, which is the only replica and so always the leader. */
import { VarveError } from '../errors/errors.js';
import type { Downtime, Log, ReadViewsResult } from '../log/log.js';
import { baseOffsetAt, batchSizeAt } from '../record/record-batch.js';
import { checkMachineLog, type CommittedLog, type MachineLog } from './machine-log.js';
import { type MachineOptions, RunningMachine } from './running-machine.js';
import type { AnyStateMachine } from './state-machine.js';

/**
 * Runs a state machine on an embedded log that nobody else writes to: docs/reference/machines.md. Whatever the log's flush mode, what is
 * answered is on disk. For a replicated one see `Node.runMachine`.
 * @throws VarveError INVALID_ARGUMENT for a log with retention or compaction
 */
export function runMachine<Machine extends AnyStateMachine>(
  log: Log,
  machine: Machine,
  options?: MachineOptions,
): RunningMachine<Machine> {
  // Importing msgpackr enables its native addon, which speeds up the decoder in values.ts. Decoding gives the same values without it.
  import('msgpackr').catch(() => {});
  checkMachineLog(log);
  return new RunningMachine(new EmbeddedMachineLog(log), machine, options);
}

/** The durable prefix of a log. Under the relaxed flush modes, the log's own high watermark may be ahead of it. */
class DurableLog implements CommittedLog {
  readonly #log: Log;

  constructor(log: Log) {
    this.#log = log;
  }

  get start(): number {
    return this.#log.start;
  }

  get highWatermark(): number {
    return Math.min(this.#log.highWatermark, this.#log.durable);
  }

  warm(offset: number, maxBytes: number, isUrgent?: boolean): Promise<void> | undefined {
    return this.#log.warm(offset, maxBytes, isUrgent);
  }

  suspect(offset: number): void {
    this.#log.suspect(offset);
  }

  verifiesFrom(offset: number): boolean {
    return this.#log.verifiesFrom(offset);
  }

  fileOf(offset: number): string {
    return this.#log.fileOf(offset);
  }

  viewsFrom(offset: number, maxBytes: number): ReadViewsResult {
    const { highWatermark } = this;
    const found = this.#log.viewsFrom(offset, maxBytes);
    if (found.nextOffset <= highWatermark) return found;
    const views = found.views.map((view) => {
      let length = 0;
      while (length < view.length && baseOffsetAt(view, length) < highWatermark) length += batchSizeAt(view, length);
      return view.subarray(0, length);
    });
    return { views, nextOffset: highWatermark, highWatermark };
  }
}

export class EmbeddedMachineLog implements MachineLog {
  readonly leadingTerm = 0;
  readonly isLeader = true;
  readonly isReplicated = false;
  readonly log: CommittedLog;
  readonly #log: Log;
  #stopped: VarveError | undefined;
  #onChange: () => void = () => {};

  constructor(log: Log) {
    this.log = new DurableLog(log);
    this.#log = log;
    log.onClosed = () => {
      this.#stopped ??= new VarveError('CLOSED', `${this.name}: the log was closed`);
      this.#onChange();
    };
  }

  get name(): string {
    return `${this.#log.topic}-${this.#log.partition}`;
  }

  get maxBatchBytes(): number {
    return this.#log.options.maxBatchBytes;
  }

  get downtime(): Downtime {
    return this.#log.downtime;
  }

  get stopped(): VarveError | undefined {
    return this.#stopped;
  }

  watch(onChange: () => void): () => void {
    this.#onChange = onChange;
    return () => {
      this.#onChange = () => {};
    };
  }

  whenWritable(): Promise<void> | undefined {
    return this.#log.throttled ? this.#log.whenWritable() : undefined;
  }

  append(batch: Buffer, onLost: (error: VarveError) => void): number {
    const baseOffset = this.#log.end;
    try {
      this.#log.appendProduced(batch, 0, batch.length);
    } catch (cause) {
      if (this.#log.end === baseOffset) throw cause;
      // The store failed after the batch was written to its segment. Reopening the store may recover the batch, so the outcome is unknown.
      throw new VarveError('OUTCOME_UNKNOWN', `${this.name}: ${(cause as Error).message}`, { cause });
    }
    this.#log.flush().then(
      () => this.#onChange(),
      (error: VarveError) => {
        this.#stopped ??= error;
        onLost(new VarveError('OUTCOME_UNKNOWN', `${this.name}: ${error.message}`, { cause: error }));
        this.#onChange();
      },
    );
    return baseOffset;
  }

  async readIndex(): Promise<number> {
    return this.log.highWatermark;
  }

  deleteBefore(offset: number): Promise<void> {
    return this.#log.deleteBefore(offset);
  }
}
