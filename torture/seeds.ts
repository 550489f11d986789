/** Runs seeds until none are left, the time is up, or enough of them have failed. */
import type { Players } from './players.js';
import type { SimulationOptions, SimulationReport } from './sim/cluster-simulation.js';
import type { FailedRun } from './simulate.js';

/** Every nth seed runs twice, and its traces must be equal. */
const TWICE_EVERY = 50;

export interface SeedsPlan {
  readonly first: number;
  readonly last: number;
  readonly options: SimulationOptions;
  /** No seed starts after this much time. */
  readonly budgetMs: number;
  readonly jobs: number;
  /** Stop after this many failed seeds. */
  readonly failures: number;
  /** After an abort no seed starts; running ones finish. */
  readonly signal: AbortSignal;
  readonly onPlayed: (played: Played) => void;
}

export interface Played {
  readonly seeds: number;
  /** The number of seeds that ran twice and had the same trace. */
  readonly twice: number;
  readonly simulatedMs: number;
  readonly tookMs: number;
  /** CPU time, summed over all cores. */
  readonly cpuMs: number;
  readonly faults: number;
  readonly acknowledged: number;
  readonly failures: readonly FailedRun[];
  /** Event counts, for the coverage table. */
  readonly happened: Readonly<Record<string, number>>;
  /** The event hash of the last seed that passed. */
  readonly trace: string;
}

export async function playSeeds(players: Pick<Players, 'play'>, plan: SeedsPlan): Promise<Played> {
  const { first, last, options, budgetMs, jobs, signal, onPlayed } = plan;
  const beganMs = performance.now();
  const failures: FailedRun[] = [];
  const happened: Record<string, number> = {};
  const sum = { seeds: 0, twice: 0, simulatedMs: 0, cpuMs: 0, acknowledged: 0, faults: 0, trace: '' };
  const played = (): Played => ({ ...sum, happened, failures, tookMs: performance.now() - beganMs });
  let next = first;
  const goesOn = (): boolean =>
    next <= last && failures.length < plan.failures && performance.now() - beganMs < budgetMs && !signal.aborted;
  const one = async (): Promise<void> => {
    while (goesOn()) {
      const seed = next++;
      const twice = seed % TWICE_EVERY === 0;
      const outcome = await players.play({ seed, options, twice });
      sum.seeds++;
      if (outcome.failure !== undefined) {
        const { simulatedMs, acknowledged = 0, struck } = outcome.failure;
        failures.push(outcome.failure);
        sum.simulatedMs += simulatedMs;
        sum.acknowledged += acknowledged;
        sum.faults += struck.length;
      } else {
        const { report } = outcome;
        if (twice) sum.twice++;
        sum.simulatedMs += report.simulatedMs * (twice ? 2 : 1);
        sum.acknowledged += report.acknowledged * (twice ? 2 : 1);
        sum.faults += report.struck.length * (twice ? 2 : 1);
        sum.cpuMs += outcome.cpuMs;
        sum.trace = report.trace;
        for (const [what, count] of happeningsOf(report)) happened[what] = (happened[what] ?? 0) + count;
      }
      onPlayed(played());
    }
  };
  await Promise.all(Array.from({ length: jobs }, one));
  return played();
}

function* happeningsOf({ happened, flush, faults }: SimulationReport): Generator<[string, number]> {
  yield* Object.entries(happened);
  for (const mode of ['sync', 'async', 'none']) yield [`topics with flush ${mode}`, mode === flush ? 1 : 0];
  for (const [fault, count] of Object.entries(faults)) yield [`fault: ${fault}`, count];
}
