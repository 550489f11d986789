/**
 * A compact record of transactional ids that were retired to free memory. Flink names its ids
 * PREFIX-SUBTASK-CHECKPOINT, uses each once, and repeats the commit when it restores a checkpoint or a savepoint. Ids
 * with consecutive numbers are therefore kept as one run. Other applications use such names for long-lived producers,
 * so a run also stores enough to restore an id.
 *
 * Invariant: every id of a run that maps to this coordinator was initialized once, and all that it wrote was committed.
 */
import { idBytes } from '../coordinator/capacity.js';
import { partitionOf } from '../coordinator/homes.js';
import { ORDINARY_LENGTH } from '../coordinator/short-names.js';
import type { ProducerIdentity, RetiredRun, RetiredSeries, Transaction } from './types.js';

const DAY_MS = 86_400_000;
const SERIES_BYTES = 250;
const RUN_BYTES = 140;

/** Splits a transactional id into its series and number; undefined for an id of another form. */
export function placeInSeries(id: string): { readonly series: string; readonly number: number } | undefined {
  const digits = id.length > ORDINARY_LENGTH ? undefined : /-\d+-(0|[1-9]\d{0,14})$/.exec(id)?.[1];
  return digits === undefined ? undefined : { series: id.slice(0, -digits.length), number: Number(digits) };
}

export class RetiredIds {
  /** Estimated memory of the runs. */
  bytes = 0;
  /** A lower bound on the `dayEnd` of all runs. It determines the expiry timer and cannot be recomputed, so snapshots include it. */
  oldest = Number.POSITIVE_INFINITY;
  /** The runs of each id series, which are in order and do not overlap. */
  readonly #series = new Map<string, RetiredRun[]>();

  /** Records a retired id, which must not be in a run yet. An id that belongs to no series leaves no trace. */
  add({ transactionalId, producerId, producerEpoch, timeoutMs, changedAt }: Transaction<unknown>): void {
    const place = placeInSeries(transactionalId);
    if (place === undefined) return;
    const { series, number } = place;
    const runs = this.#series.get(series) ?? [];
    const at = countUpTo(runs, number);
    const before = runs[at - 1];
    const dayEnd = (Math.floor(changedAt / DAY_MS) + 1) * DAY_MS;
    if (before?.dayEnd === dayEnd && before.timeoutMs === timeoutMs && neighbourOf(series, before.last, 1) === number) {
      before.last = number;
      before.minProducerId = Math.min(before.minProducerId, producerId);
      before.maxProducerId = Math.max(before.maxProducerId, producerId);
      before.minEpoch = Math.min(before.minEpoch, producerEpoch);
      return;
    }
    const run = { first: number, last: number, minProducerId: producerId, maxProducerId: producerId, dayEnd };
    this.#splice(series, at, 0, [{ ...run, minEpoch: producerEpoch, timeoutMs }]);
    this.oldest = Math.min(this.oldest, dayEnd);
  }

  has(id: string): boolean {
    return this.#find(id) !== undefined;
  }

  /** Whether this producer id and epoch may be the ones that the transactional id had when it was retired. */
  mayResume(id: string, { producerId, producerEpoch }: ProducerIdentity): boolean {
    return this.hasProducer(id, producerId) && producerEpoch <= 1 && producerEpoch >= this.#find(id)!.run.minEpoch;
  }

  hasProducer(id: string, producerId: number): boolean {
    const run = this.#find(id)?.run;
    return run !== undefined && producerId >= run.minProducerId && producerId <= run.maxProducerId;
  }

  /** Removes an id that is used again, since its next transaction may be aborted. @returns the run that contained it */
  delete(id: string): RetiredRun | undefined {
    const found = this.#find(id);
    if (found === undefined) return undefined;
    const { series, number, at, run } = found;
    const rest = [
      ...(number > run.first ? [{ ...run, last: neighbourOf(series, number, -1) }] : []),
      ...(number < run.last ? [{ ...run, first: neighbourOf(series, number, 1) }] : []),
    ];
    this.#splice(series, at, 1, rest);
    return run;
  }

  /** Removes the runs of retired ids whose last day of use had ended by `time`. */
  expire(time: number): void {
    if (this.oldest > time) return;
    const all = [...this.#series];
    this.#series.clear();
    this.bytes = 0;
    this.oldest = Number.POSITIVE_INFINITY;
    for (const [series, runs] of all) this.restore([series, runs.filter(({ dayEnd }) => dayEnd > time)]);
  }

  get stored(): Iterable<RetiredSeries> {
    return this.#series;
  }

  restore([series, runs]: RetiredSeries): void {
    if (runs.length === 0) return;
    this.#series.set(series, runs);
    this.bytes += bytesOf(series, runs);
    for (const { dayEnd } of runs) this.oldest = Math.min(this.oldest, dayEnd);
  }

  #find(id: string): { series: string; number: number; at: number; run: RetiredRun } | undefined {
    const place = placeInSeries(id);
    const runs = place && this.#series.get(place.series);
    if (place === undefined || runs === undefined) return undefined;
    const at = countUpTo(runs, place.number) - 1;
    const run = runs[at];
    return run !== undefined && place.number <= run.last ? { ...place, at, run } : undefined;
  }

  #splice(series: string, at: number, count: number, added: readonly RetiredRun[]): void {
    const runs = this.#series.get(series) ?? [];
    this.bytes -= bytesOf(series, runs);
    runs.splice(at, count, ...added);
    this.bytes += bytesOf(series, runs);
    if (runs.length === 0) this.#series.delete(series);
    else this.#series.set(series, runs);
  }
}

function bytesOf(series: string, runs: readonly RetiredRun[]): number {
  return runs.length === 0 ? 0 : SERIES_BYTES + idBytes(series) + runs.length * RUN_BYTES;
}

/** How many runs begin at or before the number. */
function countUpTo(runs: readonly RetiredRun[], number: number): number {
  let [low, high] = [0, runs.length];
  while (low < high) {
    const middle = (low + high) >> 1;
    if (runs[middle]!.first <= number) low = middle + 1;
    else high = middle;
  }
  return low;
}

/** The nearest number in the series whose id maps to the same coordinator. The last digit is added to the hash, so the search is short. */
function neighbourOf(series: string, number: number, step: 1 | -1): number {
  const coordinator = partitionOf(series + number);
  let next = number + step;
  while (partitionOf(series + next) !== coordinator) next += step;
  return next;
}
