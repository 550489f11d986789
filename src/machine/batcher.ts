/**
 * Collects the records that are submitted in one turn of the event loop into record batches. Each is encoded and copied at
 * once, so the caller may reuse its objects and buffers. Timestamps are left for the leader to fill in.
 */
import { checkSignal, onAbort } from '../concurrency/abort.js';
import type { ChangeId } from '../concurrency/change-origin.js';
import type { Environment } from '../system/environment.js';
import { VarveError } from '../errors/errors.js';
import { BatchBuilder } from '../record/batch-builder.js';
import { withNewCrc } from '../record/batch-header.js';
import { forEachRecord } from '../record/decode.js';
import { answerOf, type ChangeOutcome } from './caller-table.js';
import { type ChangeRecord, MachineRecord } from './machine-record.js';
import { ValueWriter } from './values.js';
import { invalid } from '../errors/arguments.js';
import type { Withdrawal } from './withdrawal.js';

/** A batch is closed at either of these limits, though a single record may exceed the byte limit. */
const BATCH_BYTES = 256 * 1024;
const BATCH_RECORDS = 2048;
/** An upper bound on a record's overhead in a batch, and also on the size of the batch's header. */
export const RECORD_OVERHEAD_BYTES = 64;

export interface Waiter {
  readonly resolve: (answer: unknown) => void;
  readonly reject: (error: VarveError) => void;
  withdrawal?: Withdrawal;
}

export interface CommandBatch {
  readonly bytes: Buffer;
  /** One waiter for each of the batch's last `waiters.length` records. */
  readonly waiters: readonly Waiter[];
}

/** The log that the batches are for. */
export interface BatchTarget {
  readonly name: string;
  readonly maxBatchBytes: number;
}

export class Batcher {
  readonly #target: BatchTarget;
  readonly #environment: Environment;
  readonly #onBatch: (batch: CommandBatch) => void;
  readonly #firstRecord: Buffer | undefined;
  readonly #builder = new BatchBuilder();
  readonly #writer = new ValueWriter();
  #waiters: Waiter[] = [];
  /** The size limit of the open batch. */
  #maxBytes = 0;
  #isScheduled = false;
  #isHeld = false;

  /**
   * @param onBatch receives each batch, whose bytes are overwritten once it has returned
   * @param firstRecord the value of a record that begins every batch
   */
  constructor(
    target: BatchTarget,
    environment: Environment,
    onBatch: (batch: CommandBatch) => void,
    firstRecord?: Buffer,
  ) {
    this.#target = target;
    this.#environment = environment;
    this.#onBatch = onBatch;
    this.#firstRecord = firstRecord;
  }

  /**
   * Adds a command to the open batch. The promise rejects with INVALID_ARGUMENT or BATCH_TOO_LARGE; otherwise the receiver of the batch
   * settles it.
   * @param changeId makes it a change record, which the machine's table of callers may refuse
   */
  addCommand(
    command: unknown,
    body: Uint8Array | undefined,
    signal?: AbortSignal,
    changeId?: ChangeId,
  ): Promise<unknown> {
    if (changeId === undefined) return this.#addValue(MachineRecord.Command, command, body, signal);
    const record: ChangeRecord = [changeId, command, Math.floor(this.#environment.now())];
    const outcome = this.#addValue(MachineRecord.Change, record, body, signal);
    return (outcome as Promise<ChangeOutcome>).then(answerOf);
  }

  #addValue(kind: number, value: unknown, body: Uint8Array | undefined, signal?: AbortSignal): Promise<unknown> {
    return waitFor(signal, (waiter) => {
      checkBody(body);
      this.#writer.truncate(0);
      this.#writer.byte(kind);
      this.#writer.value(value, 'command');
      this.#add(this.#writer.take(), body, waiter);
    });
  }

  addRecord(value: Buffer): Promise<unknown> {
    return new Promise((resolve, reject) => this.#add(value, undefined, { resolve, reject }));
  }

  /**
   * While held, the current batch stays open beyond this event-loop turn, until it is full or flushed. Releasing the
   * hold closes it at once, so that its disk write overlaps with handling the previous batch's results.
   */
  hold(isHeld: boolean): void {
    this.#isHeld = isHeld;
    if (!isHeld) this.flush();
  }

  /** Calls `add`, and gives this withdrawal to the command that it has added, if any. */
  withdrawable<T>(withdrawal: Withdrawal, add: () => T): T {
    const before = this.#waiters.at(-1);
    const result = add();
    const added = this.#waiters.at(-1);
    if (added !== undefined && added !== before) added.withdrawal = withdrawal;
    return result;
  }

  /** Closes the current batch if it has at least this many commands. */
  flush(commands = 1): void {
    const waiters = this.#waiters;
    if (waiters.length < commands) return;
    this.#waiters = [];
    this.#onBatch({ bytes: this.#builder.finishInPlace(), waiters });
  }

  #add(value: Buffer, body: Uint8Array | undefined, waiter: Waiter): void {
    const builder = this.#builder;
    const bytes = value.length + (body?.length ?? 0);
    const isFull = builder.sizeBytes + bytes + RECORD_OVERHEAD_BYTES > Math.min(BATCH_BYTES, this.#maxBytes);
    if (isFull || builder.count >= BATCH_RECORDS) this.flush();
    if (builder.count === 0) this.#begin();
    if (bytes <= this.#maxBytes) builder.append(0, body, value);
    if (Math.max(bytes, builder.sizeBytes) > this.#maxBytes) {
      builder.clear();
      const limit = `the topic's maxBatchBytes, ${this.#maxBytes}`;
      throw new VarveError(
        'BATCH_TOO_LARGE',
        `${this.#target.name}: a command of ${bytes} bytes does not fit into ${limit}`,
      );
    }
    this.#waiters.push(waiter);
    this.#schedule();
  }

  #schedule(): void {
    if (this.#isScheduled || this.#isHeld || this.#waiters.length === 0) return;
    this.#isScheduled = true;
    this.#environment.nextTurn(() => {
      this.#isScheduled = false;
      if (!this.#isHeld) this.flush();
    });
  }

  #begin(): void {
    this.#maxBytes = this.#target.maxBatchBytes;
    if (this.#firstRecord !== undefined) this.#builder.append(0, null, this.#firstRecord);
  }
}

/** @throws VarveError INVALID_ARGUMENT */
function checkBody(body: unknown): void {
  if (body === undefined || body instanceof Uint8Array) return;
  throw invalid('body', body, 'a Uint8Array');
}

export function rejectAll({ waiters }: Pick<CommandBatch, 'waiters'>, error: VarveError): void {
  for (const { reject } of waiters) reject(error);
}

/** A promise that a waiter or the signal settles. It is not chained to another, so callers resume in the order of their answers. */
export function waitFor(signal: AbortSignal | undefined, enqueue: (waiter: Waiter) => void): Promise<unknown> {
  if (signal === undefined) return new Promise((resolve, reject) => enqueue({ resolve, reject }));
  return new Promise((resolve, reject) => {
    checkSignal(signal);
    const forget = onAbort(signal, () => reject(signal.reason));
    const settling = (settle: (result: unknown) => void) => (result: unknown) => {
      forget();
      settle(result);
    };
    try {
      enqueue({ resolve: settling(resolve), reject: settling(reject) });
    } catch (error) {
      settling(reject)(error);
    }
  });
}

/** A copy of a request's batch without its first `count` commands. */
export function withoutCommands({ bytes, waiters }: CommandBatch, count: number): CommandBatch {
  const builder = new BatchBuilder();
  let index = 0;
  // A leader in this process may have stamped the batch and not yet renewed its CRC.
  forEachRecord(withNewCrc(bytes), 0, bytes.length, (_offset, _time, source, key, keyLength, start, length) => {
    const body = keyLength < 0 ? null : source.subarray(key, key + keyLength);
    if (index === 0 || index > count) builder.append(0, body, source.subarray(start, start + length));
    index++;
  });
  return { bytes: builder.finishInPlace(), waiters: waiters.slice(count) };
}
