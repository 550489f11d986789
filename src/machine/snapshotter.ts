/**
 * Writes the leader's snapshots, and trims the log behind them.
 *
 *   encode   the state, a slice per turn of the event loop; commands are still committed, but only a `SlicedMachine` applies them
 *   compare  the replicas, up to an offset after the encoded state
 *   write    the parts, each after the one before is committed: commands are applied between them
 *            A `SlicedMachine` is encoded only just ahead of this step, so that its snapshot is never in memory as a whole
 *   trim     the log, up to the last complete snapshot or the oldest command that the machine still needs
 */
import { type Backoff, backoffMs } from '../concurrency/backoff.js';
import { buggify } from '../diagnostics/buggify.js';
import { type Environment, type Timer, turn } from '../system/environment.js';
import { VarveError } from '../errors/errors.js';
import { RECORD_OVERHEAD_BYTES } from './batcher.js';
import type { MachineLog } from './machine-log.js';
import { encodePart, PART_HEADER_BYTES, type SnapshotPart } from './machine-record.js';
import type { MachineState } from './machine-state.js';
import { SlicedMachine } from './sliced-machine.js';
import { SnapshotFinder } from './snapshot-search.js';
import type { AnyStateMachine } from './state-machine.js';
import { ValueWriter } from './values.js';

/** Snapshot bytes per record; small compared with other traffic. */
const PART_BYTES = 128 * 1024;
/** Bytes encoded in one turn of the event loop, unless one of the machine's parts is larger. */
const SLICE_BYTES = 32 * 1024;
/** The backoff after a failed snapshot, since each attempt may use up more of a nearly full disk. */
const BACKOFF: Backoff = { minMs: 1000, maxMs: 60_000 };
/** While a machine still needs old commands, `releaseTo` is polled this long after each change. */
const RELEASE_CHECK_MS = 1000;
/**
 * A snapshot is also due when the state's memory has shrunk by this much. Otherwise a restart, which replays the log since the last
 * snapshot, could take all machines through their past memory peaks at once.
 */
const SHRUNK = { bytes: 4 * 1024 * 1024, share: 1 / 3 };
/** Transient failures: this leader or the next one will retry. */
const PASSING: ReadonlySet<string> = new Set([
  'NOT_LEADER',
  'OUTCOME_UNKNOWN',
  'DISK_FULL',
  'OVERLOADED',
  'CHANGE_FAILED',
]);

export interface SnapshotterOptions {
  readonly log: MachineLog;
  readonly state: MachineState<AnyStateMachine>;
  readonly environment: Environment;
  readonly snapshotBytes: number;
  isLeading(): boolean;
  memoryBytes(): number;
  /** Rejects if the encoded state must not be written. */
  approve(isForced: boolean): Promise<void> | undefined;
  /** Appends a copy of the value, and resolves when the record is committed and applied. */
  append(value: Buffer): Promise<unknown>;
  /** Called when the state cannot be encoded. */
  onRefusal(error: VarveError): void;
  /** Called after a failure that must end the machine. */
  onFailure(error: VarveError): void;
}

export class Snapshotter {
  /** The snapshot encoding in progress, during which the state must not change. Never rejects. */
  encoding: Promise<unknown> | undefined;
  /** Why the last attempt could not encode the state. */
  refusal: VarveError | undefined;
  /** Command bytes applied since the last snapshot began or completed. */
  commandBytes = 0;
  readonly #options: SnapshotterOptions;
  /** Tracks the snapshots among the applied records. */
  readonly #applied = new SnapshotFinder();
  #taking: Promise<void> | undefined;
  /** The monotonic time of the next attempt after a failure, delayed because encoding the state is expensive. */
  #retryAt = 0;
  #failures = 0;
  /** The machine's highest `memoryBytes` since the last snapshot began. */
  #peakBytes = 0;
  #isTrimming = false;
  #releaseCheck: Timer | undefined;

  constructor(options: SnapshotterOptions) {
    this.#options = options;
  }

  partApplied(offset: number, part: SnapshotPart): void {
    if (this.#applied.see(offset, part)) this.commandBytes = 0;
    if (part.index === 0 && this.#taking === undefined) this.#peakBytes = 0;
  }

  /** Records the machine's peak memory. Call this before entries are applied. */
  noteMemory(): void {
    this.#peakBytes = Math.max(this.#peakBytes, this.#memoryBytes);
  }

  get #hasShrunk(): boolean {
    return this.#peakBytes - this.#memoryBytes > Math.max(SHRUNK.bytes, SHRUNK.share * this.#peakBytes);
  }

  get #memoryBytes(): number {
    return this.#options.memoryBytes();
  }

  /** Trims the log and starts a snapshot, if either is due. Called on the leader after entries were applied. */
  maintain(): void {
    const { environment, snapshotBytes } = this.#options;
    this.#trim();
    const enough = Math.max(snapshotBytes, 2 * (this.#applied.found?.bytes ?? 0));
    const isDue = this.#hasShrunk || this.commandBytes >= enough;
    if (this.#taking !== undefined || !isDue || environment.monotonic() < this.#retryAt) return;
    // Check again afterwards: the state may shrink during the snapshot, and no later entry may trigger a check.
    this.take()
      .then(() => this.#options.isLeading() && this.#hasShrunk && this.maintain())
      .catch((error: VarveError) => {
        if (error !== this.refusal) this.#pass(error);
      });
  }

  stop(): void {
    this.#options.environment.cancel(this.#releaseCheck);
    this.#releaseCheck = undefined;
  }

  /** Resolves when the snapshot that is being taken now, if any, has been written or has failed. */
  async settled(): Promise<void> {
    await this.#taking?.catch(() => {});
  }

  /** Resolves once a snapshot of the present state, or a later one, is committed. */
  async take(isForced = false): Promise<void> {
    const { state, environment, isLeading } = this.#options;
    while (this.#taking !== undefined || (state.isApplying && isLeading()))
      await (this.#taking?.catch(() => {}) ?? turn(environment));
    this.#checkLeading();
    const { commandBytes } = this;
    const peakBytes = this.#peakBytes;
    this.commandBytes = 0;
    this.#peakBytes = 0;
    this.#taking = this.#write(isForced);
    try {
      await this.#taking;
      this.#failures = 0;
    } catch (error) {
      this.#noteRefusal(error);
      // Restore the counters, so that the snapshot stays due.
      this.commandBytes += commandBytes;
      this.#peakBytes = Math.max(this.#peakBytes, peakBytes);
      this.#retryAt = this.#options.environment.monotonic() + backoffMs(BACKOFF, this.#failures++);
      throw error;
    } finally {
      this.#taking = undefined;
    }
  }

  async #write(isForced: boolean): Promise<void> {
    const { log, state, append, approve } = this.#options;
    const term = log.leadingTerm;
    const asOf = state.next;
    const logStart = state.releaseTo();
    const source = this.#encode();
    const parts: Buffer[] = [];
    const encodeUpTo = async (count: number): Promise<void> => {
      while (parts.length < count) {
        const { done, value } = await source.next();
        if (done) return;
        parts.push(value);
      }
    };
    const isSliced = state.machine instanceof SlicedMachine;
    const encoded = encodeUpTo(isSliced ? 1 : Infinity);
    if (!isSliced) this.encoding = encoded.catch(() => {}).finally(() => (this.encoding = undefined));
    await encoded;
    await approve(isForced);
    // Reuse one buffer for all parts: V8 collects the whole heap whenever buffers have grown by 64 MiB, and the parts count towards that.
    const value = Buffer.allocUnsafe(PART_HEADER_BYTES + parts[0]!.length);
    for (let index = 0; parts.length > 0; index++) {
      // Encode one part ahead, since each part must say whether it is the last.
      await encodeUpTo(2);
      // Stop if the term has changed: another leader may meanwhile have trimmed records that this snapshot still needs.
      this.#checkLeading(term);
      const bytes = parts.shift()!;
      await append(encodePart({ asOf, logStart, index, isLast: parts.length === 0, bytes }, value));
    }
  }

  /** Yields at least one part. None is longer than the first. */
  async *#encode(): AsyncGenerator<Buffer, void> {
    const { log, state, environment } = this.#options;
    const partBytes = Math.min(PART_BYTES, log.maxBatchBytes - PART_HEADER_BYTES - 2 * RECORD_OVERHEAD_BYTES);
    const writer = new ValueWriter(4 * PART_BYTES);
    let sliceEnd = SLICE_BYTES;
    for (const _ of state.snapshot(writer)) {
      if (writer.length < sliceEnd && !buggify('snapshot-slice')) continue;
      while (writer.length >= partBytes) yield writer.take(partBytes);
      sliceEnd = writer.length + SLICE_BYTES;
      await turn(environment);
      this.#checkLeading();
    }
    this.refusal = undefined;
    while (writer.length > 0) yield writer.take(partBytes);
  }

  /** Reports a mistake in a callback that leaves the state intact. @returns whether the error is one */
  #noteRefusal(error: unknown): boolean {
    if (!(error instanceof VarveError) || error.code !== 'INVALID_ARGUMENT') return false;
    if (error.message !== this.refusal?.message) this.#options.onRefusal(error);
    this.refusal = error;
    return true;
  }

  #checkLeading(term = this.#options.log.leadingTerm): void {
    const { log, isLeading } = this.#options;
    if (!isLeading() || term !== log.leadingTerm)
      throw new VarveError('NOT_LEADER', `${log.name}: this node is not the leader of the state machine`);
  }

  #trim(): void {
    const { log, state, environment, isLeading } = this.#options;
    const { found } = this.#applied;
    if (found === undefined || found.asOf <= log.log.start) return;
    this.#deleteBefore(found.logStart);
    if (found.logStart === found.asOf) return;
    // A few small commands may release a large backlog without making a snapshot due, so check on a timer.
    this.#releaseCheck ??= environment.after(RELEASE_CHECK_MS, () => {
      this.#releaseCheck = undefined;
      try {
        if (isLeading()) this.#deleteBefore(Math.min(found.asOf, state.releaseTo()));
      } catch (error) {
        if (!this.#noteRefusal(error)) this.#pass(error as VarveError);
      }
    });
  }

  #deleteBefore(offset: number): void {
    const { log } = this.#options;
    if (this.#isTrimming || offset <= log.log.start) return;
    this.#isTrimming = true;
    const done = (error?: VarveError): void => {
      this.#isTrimming = false;
      if (error !== undefined) this.#pass(error);
    };
    log.deleteBefore(offset).then(() => done(), done);
  }

  #pass(error: VarveError): void {
    if (!PASSING.has(error.code)) this.#options.onFailure(error);
  }
}
