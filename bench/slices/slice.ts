/**
 * One slice: a short load on open producers. It ends with its records replicated and flushed, or one row's work would fall into the next
 * row's slice.
 */
import type { OfferedRate } from '../load/arrivals.js';
import { drained, Load } from '../load/load.js';
import type { SentRun } from '../load/verify.js';
import type { RecordSource } from '../payload/record-source.js';
import { PACE_BACKLOG_MS, PACE_FACTOR, PACE_REACHED } from '../round/round.js';
import type { Observation, SliceTarget } from './slice-target.js';

/** The wait for a slice's records ends after this long without a new one: if some may be lost, and if none may. */
const QUIET_MS = { afterFailure: 600, exact: 20_000 };

export interface SentSlice extends SentRun {
  readonly records: number;
  /** The time until the last acknowledgement, and until the records were stored. */
  readonly acknowledgedMs: number;
  readonly storedMs: number;
  readonly p50Ms: number;
  readonly clientCpuMs: number;
  readonly nodesCpuMs: readonly number[];
  readonly errors: number;
  readonly firstError: Error | undefined;
  /** Whether a leader may have changed, so that acks=1 may have lost records. */
  readonly hadElection: boolean;
}

export class Slicer {
  readonly target: SliceTarget;
  /** The rate of a paced load, which rises for as long as the cluster keeps up with it. */
  #pace: number | undefined;

  constructor(target: SliceTarget) {
    this.target = target;
    this.#pace = target.slowPerSecond && PACE_FACTOR * target.slowPerSecond;
  }

  async slice(source: RecordSource, ms: number): Promise<SentSlice> {
    const { target } = this;
    const rate: OfferedRate | undefined =
      this.#pace === undefined ? undefined : { perSecond: this.#pace, backlogMsMax: PACE_BACKLOG_MS };
    const before = await target.observe();
    const cpuBefore = process.cpuUsage();
    const beganMs = performance.now();
    const load = new Load(target.producers, source, target.window, rate);
    const { latency } = await load.measure(ms);
    await target.orStopped(drained(load));
    const acknowledgedMs = performance.now() - beganMs;
    const { user, system } = process.cpuUsage(cpuBefore);
    const { ledger, errors, firstError } = load;
    const hadElection = (now: Observation): boolean => errors > 0 || now.term !== before.term;
    const { observed, askedAtMs } = await untilStored(
      () => target.observe(),
      before.stored + ledger.acknowledged,
      hadElection,
    );
    await target.flush();
    const storedMs = askedAtMs === undefined ? acknowledgedMs : askedAtMs - beganMs;
    if (this.#pace !== undefined && (1000 * ledger.acknowledged) / storedMs >= PACE_REACHED * this.#pace)
      this.#pace *= PACE_FACTOR;
    return {
      ledger,
      source,
      records: ledger.acknowledged,
      acknowledgedMs,
      storedMs,
      p50Ms: latency.getValueAtPercentile(50) / 1000,
      clientCpuMs: (user + system) / 1000,
      nodesCpuMs: observed.nodesCpuMs.map((cpuMs, node) => cpuMs - before.nodesCpuMs[node]!),
      errors,
      firstError,
      hadElection: hadElection(observed),
    };
  }

  async close(): Promise<void> {
    await Promise.all(this.target.producers.map((producer) => producer.close()));
  }
}

/**
 * Asks without a pause, since a slice is only a few round trips long.
 * @returns the last observation, and when it was asked for; no time if that was the first, so that the asking itself does not count
 */
export async function untilStored<Seen extends Pick<Observation, 'stored'>>(
  observe: () => Promise<Seen>,
  wanted: number,
  mayLose: (observed: Seen) => boolean,
): Promise<{ readonly observed: Seen; readonly askedAtMs: number | undefined }> {
  let observed = await observe();
  let askedAtMs: number | undefined;
  for (let movedAtMs = performance.now(); observed.stored < wanted; ) {
    askedAtMs = performance.now();
    if (askedAtMs - movedAtMs > (mayLose(observed) ? QUIET_MS.afterFailure : QUIET_MS.exact)) break;
    const earlier = observed.stored;
    observed = await observe();
    if (observed.stored !== earlier) movedAtMs = performance.now();
  }
  return { observed, askedAtMs };
}
