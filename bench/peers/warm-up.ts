/**
 * Warms a system up until a record costs it no less than it did a moment ago. A JVM on two cores keeps compiling for minutes, and how long
 * differs between runs, so a fixed time would flatter whichever system is ready first.
 */
import { mean } from '../../harness/statistics.js';
import type { Timing } from '../round/rounds.js';
import type { Figures } from './result.js';

/** A topic is written for no longer than this, so that a warm-up does not fill the disk. */
const SLICE_SECONDS = 4;
/** The passes over all loads that the usual time of a warm-up is divided into, and the most that are run. */
const PASSES = { usual: 4, max: 12 };
/** A system is warm once this many passes in a row lie within this factor. */
const STABLE = { passes: 3, factor: 1.1 };

export interface WarmUp {
  /** The servers' CPU time for a record, or where that is unknown, the rate. */
  readonly metric: 'serverCpuUs' | 'recordsPerSecond';
  /** The geometric mean of that metric over the loads, in each pass. */
  readonly series: readonly number[];
  readonly isStable: boolean;
  readonly seconds: number;
}

/**
 * @param usualSeconds about how long this system needs
 * @param run resolves to undefined if the system has failed
 * @returns undefined if there is no warm-up, or the system has failed
 */
export async function warmUp<Load>(
  usualSeconds: number,
  loads: readonly Load[],
  run: (load: Load, timing: Timing) => Promise<Figures | undefined>,
  sliceSeconds: number = SLICE_SECONDS,
): Promise<WarmUp | undefined> {
  if (usualSeconds === 0) return undefined;
  const passSeconds = usualSeconds / PASSES.usual;
  const slices = loads.length * Math.ceil(passSeconds / loads.length / sliceSeconds);
  const passes: Figures[][] = [];
  for (;;) {
    const pass: Figures[] = [];
    for (let i = 0; i < slices; i += 1) {
      const figures = await run(loads[i % loads.length]!, { warmUpSeconds: 0, seconds: passSeconds / slices });
      if (figures === undefined) return undefined;
      pass.push(figures);
    }
    passes.push(pass);
    const metric = passes.flat().every(({ serverCpuUs }) => serverCpuUs !== undefined)
      ? 'serverCpuUs'
      : 'recordsPerSecond';
    const series = passes.map((each) => Math.exp(mean(each.map((figures) => Math.log(figures[metric]!)))));
    const last = series.slice(-STABLE.passes);
    const isStable = last.length === STABLE.passes && Math.max(...last) / Math.min(...last) <= STABLE.factor;
    if (isStable || passes.length === PASSES.max)
      return { metric, series, isStable, seconds: passes.length * passSeconds };
  }
}

/** Empty if the system has settled. */
export function unsettledWarnings(name: string, found: WarmUp | undefined): string[] {
  if (found === undefined || found.isStable) return [];
  const what = found.metric === 'serverCpuUs' ? 'CPU time for a record' : 'rate';
  return [
    `${name} did not settle: its ${what} still varied after a warm-up of ${found.seconds.toFixed(0)} s, so it may be faster when warm.`,
  ];
}
