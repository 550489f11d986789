/**
 * One group's delivery state in one partition. Offsets from `end` on have never been examined. Below it, only
 * unfinished records take memory, as runs of consecutive offsets in the same state:
 *
 *              start                                       end
 *     finished | available | finished | held | held | finished | new …
 *
 *     new ─▶ available ── acquire ──▶ held ── accept, reject ──▶ finished
 *                ▲                     │
 *                └── release, expiry ──┘   (finished instead, after the last allowed delivery)
 *
 * The state knows nothing of the log. A node that wants records reads them first, and describes what it found in a
 * `Stretch`.
 */
import { invariant } from '../main.js';

/** The most ranges of available records that a `ShareView` lists. */
const READY_MAX = 256;
export const NO_KEY = 0;

export type Range = readonly [first: number, last: number];
export type Delivery = readonly [first: number, last: number, deliveries: number];

/** A part of the log. Offsets in `[from, to)` that `records` does not cover have nothing to deliver. */
export interface Stretch {
  readonly from: number;
  readonly to: number;
  /** Sorted by offset. Records with the same key are delivered in order. */
  readonly records: readonly (readonly [first: number, last: number, key: number])[];
}

export interface Claim {
  readonly holder: string;
  readonly durationMs: number;
  readonly maxRecords: number;
  /** The most deliveries of one record; 0 for no limit. */
  readonly maxDeliveries: number;
  readonly onePerKey: boolean;
}

export interface Settlement {
  readonly first: number;
  readonly last: number;
  readonly action: 'accept' | 'release' | 'reject' | 'renew';
  /** For 'renew': how long the records are held from now. */
  readonly durationMs?: number;
  /** For 'renew': the records' new holder. Default: the same holder. */
  readonly holder?: string;
}

export interface ShareView {
  /** The first unfinished offset. */
  readonly start: number;
  /** The first offset that was never acquired or skipped. */
  readonly end: number;
  /** Unfinished records below `end`. */
  readonly pending: number;
  /** Pending records that a consumer holds. */
  readonly held: number;
  readonly epoch: number;
  /** Pending records that can be acquired now. */
  readonly ready: readonly Range[];
  /** Whether more records are available than `ready` lists. */
  readonly hasMore: boolean;
}

/** Consecutive records in the same state. Immutable, so the parts of a split run can share its fields. */
interface Run {
  readonly first: number;
  readonly last: number;
  readonly key: number;
  readonly deliveries: number;
  /** The member that holds the records, and until when; null while they are available. */
  readonly hold: { readonly holder: string; readonly until: number; readonly maxDeliveries: number } | null;
}

export interface StoredShare {
  readonly end: number;
  readonly epoch: number;
  readonly runs: readonly Run[];
}

export class ShareState {
  /** No record's lock expires before this time. */
  expiresAt = Number.POSITIVE_INFINITY;
  #end: number;
  #epoch: number;
  /** The runs of unfinished records. Invariant: ordered, disjoint, and below `end`. */
  #runs: Run[] = [];
  #pending = 0;
  #held = 0;
  #view: ShareView | undefined;

  constructor({ end, epoch, runs }: StoredShare) {
    this.#end = end;
    this.#epoch = epoch;
    this.#replace(0, 0, runs);
  }

  get runCount(): number {
    return this.#runs.length;
  }

  get stored(): StoredShare {
    return { end: this.#end, epoch: this.#epoch, runs: this.#runs };
  }

  get view(): ShareView {
    if (this.#view !== undefined) return this.#view;
    const ready: [number, number][] = [];
    const blocked = new Set<number>();
    let hasMore = false;
    for (const { first, last, key, hold } of this.#held < this.#pending ? this.#runs : []) {
      if (hold !== null && key !== NO_KEY) blocked.add(key);
      if (hold !== null || blocked.has(key)) continue;
      if (ready.at(-1)?.[1] === first - 1) ready.at(-1)![1] = last;
      else if (ready.length < READY_MAX) ready.push([first, last]);
      else {
        hasMore = true;
        break;
      }
    }
    const [end, start] = [this.#end, this.#runs[0]?.first ?? this.#end];
    this.#view = { start, end, pending: this.#pending, held: this.#held, epoch: this.#epoch, ready, hasMore };
    return this.#view;
  }

  isFinished(offset: number): boolean {
    return offset < this.#end && this.#indexOf(offset) === this.#indexAfter(offset);
  }

  /**
   * Adds a range of the log to the state, and gives the claimant those of its records that are available and that no earlier record
   * blocks.
   */
  acquire({ from, to, records }: Stretch, claim: Claim, time: number): Delivery[] {
    const { holder, durationMs, maxDeliveries } = claim;
    const hold = { holder, until: time + durationMs, maxDeliveries };
    if (from <= this.#end && this.#end < to) {
      this.#replace(this.#runs.length, this.#runs.length, [
        { first: this.#end, last: to - 1, key: NO_KEY, deliveries: 0, hold: null },
      ]);
      this.#end = to;
    }
    const [low, high] = [this.#indexOf(from), this.#indexAfter(to - 1)];
    const blocked = new Set<number>();
    if (records.some(([_first, _last, key]) => key !== NO_KEY))
      for (let i = 0; i < low; i++) blocked.add(this.#runs[i]!.key);
    const granted: [number, number, number][] = [];
    const next: Run[] = [];
    let left = claim.maxRecords;
    let at = 0;
    const keep = (run: Run): void => {
      blocked.add(run.key);
      push(next, run);
    };
    for (const run of this.#runs.slice(low, high)) {
      if (run.hold !== null) {
        keep(run);
        continue;
      }
      if (run.first < from) keep({ ...run, last: from - 1 });
      while (at < records.length && records[at]![1] < run.first) at++;
      for (let i = at; i < records.length && records[i]![0] <= run.last; i++) {
        const [first, last, key] = [
          Math.max(records[i]![0], run.first),
          Math.min(records[i]![1], run.last),
          records[i]![2],
        ];
        const allowed = key === NO_KEY ? left : blocked.has(key) ? 0 : claim.onePerKey ? 1 : left;
        // A record's last allowed delivery is made on its own, so that a poison record does not cause others to be dropped with it.
        const isLast = maxDeliveries > 2 && run.deliveries + 1 >= maxDeliveries;
        const count = Math.min(left, allowed, !isLast ? last - first + 1 : granted.length === 0 ? 1 : 0);
        if (claim.onePerKey) blocked.add(key);
        if (count > 0) {
          const deliveries = run.deliveries + 1;
          push(next, { first, last: first + count - 1, key, deliveries, hold });
          const previous = granted.at(-1);
          if (previous?.[1] === first - 1 && previous[2] === deliveries) previous[1] += count;
          else granted.push([first, first + count - 1, deliveries]);
          left -= count;
        }
        if (isLast && granted.length > 0) left = 0;
        if (first + count <= last) keep({ ...run, first: first + count, last, key });
      }
      if (run.last >= to) keep({ ...run, first: to });
    }
    this.#replace(low, high, next);
    return granted;
  }

  /**
   * Applies all of the settlements or none.
   * @param settlements ordered and disjoint
   * @param mayGrow whether the state may take more memory afterwards
   */
  settle(
    holder: string,
    settlements: readonly Settlement[],
    time: number,
    mayGrow: boolean,
  ): 'done' | 'not-held' | 'full' {
    if (settlements.length === 0) return 'done';
    const [low, high] = [this.#indexOf(settlements[0]!.first), this.#indexAfter(settlements.at(-1)!.last)];
    const runs = this.#runs.slice(low, high);
    const next: Run[] = [];
    let at = 0;
    for (const { first, last, action, durationMs = 0, holder: successor = holder } of settlements) {
      while (at < runs.length && runs[at]!.last < first) push(next, runs[at++]!);
      for (let offset = first; offset <= last; ) {
        const run = runs[at];
        if (run === undefined || run.first > offset || run.hold?.holder !== holder) return 'not-held';
        if (run.first < offset) push(next, { ...run, last: offset - 1 });
        const part = { ...run, first: offset, last: Math.min(last, run.last) };
        if (action === 'release') push(next, released(part));
        if (action === 'renew')
          push(next, { ...part, hold: { ...run.hold, holder: successor, until: time + durationMs } });
        offset = part.last + 1;
        if (offset > run.last) at++;
        else runs[at] = { ...run, first: offset };
      }
    }
    for (const run of runs.slice(at)) push(next, run);
    if (!mayGrow && next.length > high - low) return 'full';
    this.#replace(low, high, next);
    return 'done';
  }

  expire(time: number): void {
    this.#rewrite((run) => (run.hold !== null && run.hold.until <= time ? released(run) : run));
  }

  /** Releases all records that a holder has acquired. */
  abandon(holder: string, wasDelivered = true): void {
    this.#rewrite((run) => (run.hold?.holder !== holder ? run : wasDelivered ? released(run) : uncounted(run)));
  }

  /**
   * Releases the held records when the leader epoch changes, since no holder can settle them any more. Those deliveries
   * do not count towards the delivery limit.
   */
  fence(epoch: number): void {
    if (epoch === this.#epoch) return;
    this.#epoch = epoch;
    this.#rewrite((run) => (run.hold === null ? run : uncounted(run)));
  }

  /** Called when the log has lost its records from this offset on. */
  truncate(end: number): void {
    this.#end = Math.min(this.#end, end);
    this.#rewrite((run) => (run.first < end ? { ...run, last: Math.min(run.last, end - 1) } : undefined));
  }

  #rewrite(change: (run: Run) => Run | undefined): void {
    const next: Run[] = [];
    for (const run of this.#runs) push(next, change(run));
    this.expiresAt = Number.POSITIVE_INFINITY;
    this.#replace(0, this.#runs.length, next);
  }

  #replace(low: number, high: number, next: readonly Run[]): void {
    for (let i = low; i < high; i++) this.#count(this.#runs[i]!, -1);
    for (const run of next) {
      this.#count(run, 1);
      if (run.hold !== null) this.expiresAt = Math.min(this.expiresAt, run.hold.until);
    }
    // Spreading a long array into `splice` could overflow the stack.
    if (next.length < 1000) this.#runs.splice(low, high - low, ...next);
    else this.#runs = [...this.#runs.slice(0, low), ...next, ...this.#runs.slice(high)];
    this.#view = undefined;
    invariant(this.#held >= 0 && this.#held <= this.#pending, 'held records are pending');
  }

  #count({ first, last, hold }: Run, sign: 1 | -1): void {
    this.#pending += sign * (last - first + 1);
    if (hold !== null) this.#held += sign * (last - first + 1);
  }

  /** Index of the first run that ends at or after an offset. */
  #indexOf(offset: number): number {
    let [low, high] = [0, this.#runs.length];
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (this.#runs[middle]!.last < offset) low = middle + 1;
      else high = middle;
    }
    return low;
  }

  /** Index of the first run that begins after an offset. */
  #indexAfter(offset: number): number {
    const index = this.#indexOf(offset);
    return index < this.#runs.length && this.#runs[index]!.first <= offset ? index + 1 : index;
  }
}

/** A run after its release; undefined after its last allowed delivery. */
function released(run: Run): Run | undefined {
  const { maxDeliveries } = run.hold!;
  return maxDeliveries > 0 && run.deliveries >= maxDeliveries ? undefined : { ...run, hold: null };
}

function uncounted(run: Run): Run {
  return { ...run, deliveries: run.deliveries - 1, hold: null };
}

/** Appends a run, or extends the last one. Holds are compared by value, since a snapshot does not keep their identity. */
function push(runs: Run[], run: Run | undefined): void {
  if (run === undefined) return;
  const last = runs.at(-1);
  const continues =
    last?.last === run.first - 1 &&
    last.key === run.key &&
    last.deliveries === run.deliveries &&
    last.hold?.holder === run.hold?.holder &&
    last.hold?.until === run.hold?.until &&
    last.hold?.maxDeliveries === run.hold?.maxDeliveries;
  if (continues) runs[runs.length - 1] = { ...last, last: run.last };
  else runs.push(run);
}
