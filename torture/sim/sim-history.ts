/**
 * Records what a simulation's clients, nodes and faults observe, as a history that the checker judges at the end
 * (docs/reference/history.md). The clock is simulated time, so the order of events is exact.
 *
 * The high watermark and log start of replies are omitted, since a stale leader may report lower ones.
 */
import { HistoryChecker } from '../checker/history-checker.js';
import type { Operation, PartitionSettings, TimedOperation } from '../checker/operation.js';
import { forEachRecord } from '../../src/record/decode.js';
import { batchSizeAt, epochAt, isControlAt } from '../../src/record/record-batch.js';
import type { Witness } from './witness.js';

const ABOUT_ORDER: ReadonlySet<string> = new Set(['nonmonotonic-send', 'epoch-regression']);
/** Anomalies expected after an unclean recovery, when earlier observations contradict later ones. */
const OF_LOST_HISTORY: ReadonlySet<string> = new Set([
  ...ABOUT_ORDER,
  'dedupe-false-positive',
  'fenced-writer-accepted',
]);

type Untimed<T> = T extends { readonly time: number } ? Omit<T, 'time'> : never;

export class SimHistory {
  readonly #checker = new HistoryChecker({ name: 'the history of the simulation', keep: 1000 });
  #lines = 0;
  /** The history lines of acks=1 sends, which a new leader is allowed to lose. */
  readonly #leadersWord = new Set<number>();
  /** Partitions with a permitted loss of committed records. */
  readonly #lossy = new Set<string | number>();
  /** By partition, the offset below which a leader may lack producer state. */
  readonly #forgottenBelow = new Map<string | number, number>();
  readonly #now: () => number;
  readonly #witness: Witness | undefined;

  /** @param now simulated time */
  constructor(
    now: () => number,
    partitions: readonly string[],
    topic: Omit<PartitionSettings, 'op' | 'partition'>,
    witness?: Witness,
  ) {
    this.#witness = witness;
    this.#now = now;
    this.#add({ op: 'history', version: 1 });
    for (const partition of partitions) this.#add({ op: 'partition', partition, ...topic });
  }

  get now(): number {
    return this.#now();
  }

  /** Records an operation that has just completed. */
  add(operation: Untimed<TimedOperation>): void {
    this.#add({ time: this.#now(), ...operation } as Operation);
    if (operation.op === 'send' && operation.acks === 1) this.#leadersWord.add(this.#lines);
    if (operation.op === 'fault' && operation.fault === 'unclean-recovery') this.#lossy.add(operation.partition!);
  }

  /** Permits duplicates below this offset, where a leader may lack producer state. @see PartitionReferee.begunBehindDeleted */
  forgetsProducers(partition: string, below: number): void {
    this.#forgottenBelow.set(partition, below);
  }

  #add(operation: Operation): void {
    this.#lines++;
    this.#witness?.operation(operation);
    this.#checker.add(operation);
  }

  /** Throws if the history has anomalies. */
  judge(): void {
    const { anomalies } = this.#checker.finish();
    // Drop the expected anomalies. For example, below the log start the checker cannot tell that a leader change lost an acks=1 record.
    const wrong = anomalies.filter(({ anomaly, lines, partition, offset = -1 }) => {
      if (anomaly === 'dedupe-miss' && offset < (this.#forgottenBelow.get(partition!) ?? 0)) return false;
      if (partition !== undefined && this.#lossy.has(partition) && OF_LOST_HISTORY.has(anomaly)) return false;
      return !ABOUT_ORDER.has(anomaly) || !lines.some((line) => this.#leadersWord.has(line));
    });
    if (wrong.length === 0) return;
    throw new Error(
      wrong
        .slice(0, 10)
        .map((one) => JSON.stringify(one))
        .join('\n'),
    );
  }

  get length(): number {
    return this.#lines;
  }
}

/** Records are identified by the first word of their value. */
export function readRecords(views: readonly Buffer[], from: number): [offset: number, value: string, epoch: number][] {
  const found: [number, string, number][] = [];
  for (const view of views) {
    for (let at = 0; at < view.length; at += batchSizeAt(view, at)) {
      if (isControlAt(view, at)) continue;
      const epoch = epochAt(view, at);
      forEachRecord(view, at, view.length, (offset, _timestamp, bytes, _key, _keyLength, valueStart, valueLength) => {
        if (offset < from) return;
        const value = bytes.toString('latin1', valueStart, valueStart + valueLength);
        found.push([offset, value.slice(0, value.indexOf(' ')), epoch]);
      });
    }
  }
  return found;
}
