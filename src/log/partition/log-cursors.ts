/**
 * The cursors of one log, with its leader epochs, configurations and hidden batches. Plain state, no IO.
 *
 *   start ≤ highWatermark ≤ end        durable ≤ written ≤ end
 *
 * Until the record of a truncation is durable, nothing above the cut counts as written: bytes of the new history could be in
 * their segment while a crash would still replay the old one.
 *
 * `generation` is incremented by each truncation. Completions from an older generation are ignored, because their offsets may now
 * hold different bytes.
 */
import { invariant } from '../../errors/errors.js';
import { EpochIndex, type EpochStart } from '../../index/epoch-index.js';
import { ConfigurationHistory, type ConfigurationRow } from '../../journal/configuration-history.js';
import { HiddenBatches } from '../../journal/hidden-batches.js';
import type { LogState } from '../../journal/log-state.js';

const NO_LIMIT = -1;

export class LogCursors {
  readonly epochs: EpochIndex;
  readonly configurations: ConfigurationHistory;
  readonly hidden: HiddenBatches;
  /** The latest log start submitted to the journal. */
  startSubmitted: number;
  /** @see LogState.remote */
  remote: string | undefined;
  /** How often the log was emptied since it was opened. */
  resets = 0;
  /** @see Log.controlEnd */
  controlEnd: number;
  /** If false, the `written` offset advances only with durable records (unsynced-tail.ts). */
  countsUnsynced = true;
  readonly #name: string;
  #start: number;
  #end: number;
  #lastEpoch: number;
  #durable: number;
  #highWatermark: number;
  #generation: number;
  /** The lowest truncation offset whose record is not durable yet. */
  #writtenLimit = NO_LIMIT;

  /** A newly opened log is entirely durable. */
  constructor(name: string, state: LogState, highWatermark: number) {
    this.#name = name;
    this.epochs = EpochIndex.fromEntries(state.epochs.map(([epoch, startOffset]) => ({ epoch, startOffset })));
    this.configurations = ConfigurationHistory.fromRows(state.configurations);
    this.configurations.trimStart(state.logStart);
    this.hidden = new HiddenBatches(state.hidden);
    this.startSubmitted = state.logStart;
    this.remote = state.remote;
    this.#start = state.logStart;
    this.#end = state.end;
    this.controlEnd = state.end;
    this.#lastEpoch = this.epochs.lastEpoch;
    this.#durable = state.end;
    this.#highWatermark = highWatermark;
    this.#generation = state.generation;
  }

  get start(): number {
    return this.#start;
  }

  get end(): number {
    return this.#end;
  }

  get written(): number {
    if (!this.countsUnsynced) return this.#durable;
    return this.#writtenLimit === NO_LIMIT ? this.#end : this.#writtenLimit;
  }

  get durable(): number {
    return this.#durable;
  }

  get highWatermark(): number {
    return this.#highWatermark;
  }

  get generation(): number {
    return this.#generation;
  }

  /** Epoch of the last batch; −1 if there never was one. */
  get lastEpoch(): number {
    return this.#lastEpoch;
  }

  /** The epoch that a stored batch must have at `offset`; undefined below the log start, where that is not certain. */
  knownEpochAt(offset: number): number | undefined {
    return offset < this.#start ? undefined : this.epochs.epochAt(offset);
  }

  noteEpoch(epoch: number, baseOffset: number): void {
    if (epoch === this.#lastEpoch) return;
    this.epochs.append(epoch, baseOffset);
    this.#lastEpoch = epoch;
  }

  extend(end: number): void {
    this.#end = end;
  }

  /** Truncates the cursors. The caller must journal the truncation in the new generation. */
  truncate(cut: number): void {
    this.#generation++;
    this.epochs.truncateTo(cut);
    this.configurations.truncateTo(cut);
    this.hidden.truncateTo(cut);
    this.#lastEpoch = this.epochs.lastEpoch;
    this.#end = cut;
    this.#durable = Math.min(this.#durable, cut);
    // An earlier truncation that is not durable yet still limits `written`.
    this.#writtenLimit = this.#writtenLimit === NO_LIMIT ? cut : Math.min(this.#writtenLimit, cut);
  }

  /**
   * Called when the last truncation's journal record is durable. That makes the appends below `cut` durable too; their own
   * completions were ignored because they belong to an older generation.
   */
  truncationDurable(cut: number): void {
    this.durableUpTo(cut, this.#generation);
    this.#writtenLimit = NO_LIMIT;
  }

  /** Resets the cursors of an emptied log to `logStart`. All earlier offsets count as committed. */
  reset(
    logStart: number,
    epochs: readonly EpochStart[],
    configurations: readonly ConfigurationRow[],
    hiddenBelow: number,
  ): void {
    this.#generation++;
    this.resets++;
    this.epochs.reset(epochs);
    this.configurations.reset(configurations);
    this.hidden.reset([hiddenBelow]);
    this.remote = undefined;
    this.#lastEpoch = this.epochs.lastEpoch;
    this.#start = logStart;
    this.startSubmitted = logStart;
    this.#end = logStart;
    this.#highWatermark = logStart;
    // Until the reset's journal record is durable, a crash restores the old log.
    this.#durable = Math.min(this.#durable, logStart);
    this.#writtenLimit = this.#writtenLimit === NO_LIMIT ? this.#durable : Math.min(this.#writtenLimit, this.#durable);
  }

  /** Called when an empty log receives a batch that begins at `base`, below the current log end. */
  extendBack(base: number): void {
    this.#generation++;
    this.epochs.extendBack(base);
    // Until the journal record is durable, a crash restores the empty log and discards the new segment.
    if (this.#writtenLimit === NO_LIMIT) this.#writtenLimit = this.#end;
  }

  /** @returns whether `durable` advanced */
  durableUpTo(end: number, generation: number): boolean {
    if (generation !== this.#generation || end <= this.#durable) return false;
    this.#durable = end;
    return true;
  }

  /** Never lowers the high watermark. @returns whether it advanced */
  advanceHighWatermark(to: number): boolean {
    if (to <= this.#highWatermark) return false;
    invariant(to <= this.#end, () => `${this.#name}: high watermark ${to} above the log end ${this.#end}`);
    this.#highWatermark = to;
    return true;
  }

  /** Advances the log start. @param physicalStart the first offset still stored; the leader epoch before it stays known */
  moveStart(to: number, physicalStart: number): void {
    invariant(
      this.#start <= to && to <= this.#highWatermark,
      `${this.#name}: log start ${to} outside ${this.#start} to ${this.#highWatermark}`,
    );
    this.#start = to;
    this.epochs.trimStart(physicalStart);
    this.configurations.trimStart(to);
    this.hidden.trimStart(physicalStart);
  }
}
