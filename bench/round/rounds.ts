/**
 * Schedules interleaved rounds: all servers stay up, each round measures every step once, and every second round runs
 * backward. This spreads a slow period of the machine over all steps, and keeps compared measurements close in time.
 */
import { Progress } from '../../harness/report/progress.js';
import type { Workspace } from '../machine/workspace.js';
import { readYardstick, syncFileSystem, type YardstickReading } from '../machine/yardstick.js';

/** The default warm-up before the first round, long enough for the JIT to compile most of the write path. */
export const FIRST_LOAD_SECONDS = 8;
const WARM_UP_SECONDS = 0.5;
/** Estimated setup and teardown time of a step, in addition to its load time. */
const OVERHEAD_SECONDS = 0.7;

export interface Timing {
  readonly warmUpSeconds: number;
  readonly seconds: number;
}

export interface Step {
  readonly name: string;
  /** The step's kind in the progress display. Default: the kind that `progressOf` uses. */
  readonly kind?: string;
  /** @param yardstickMs the fsync latency measured just before the step @returns a short summary */
  measure(round: number, yardstickMs: number): Promise<string>;
}

export interface Rounds {
  readonly steps: readonly Step[];
  readonly rounds: number;
  /** Rounds that an earlier process has measured. */
  readonly done?: number;
  readonly progress: Progress;
  /** Waits for the previous step's background work. */
  settle?(): Promise<void>;
  /** Called after each round. @returns whether to run further rounds */
  afterRound?(round: number, readings: readonly YardstickReading[]): boolean | Promise<boolean>;
}

export async function runRounds({ folder }: Workspace, options: Rounds): Promise<void> {
  const { steps, rounds, done = 0, progress } = options;
  for (let round = done; round < rounds; round += 1) {
    const readings: YardstickReading[] = [];
    for (const step of round % 2 === 0 ? steps : steps.toReversed()) {
      const name = rounds === 1 ? step.name : `round ${round + 1}/${rounds}  ${step.name}`;
      progress.begin(name);
      await options.settle?.();
      await syncFileSystem(folder);
      const reading = readYardstick(folder);
      readings.push(reading);
      progress.end(step.kind ?? 'measurement', name, await step.measure(round, reading.medianMs));
    }
    if ((await options.afterRound?.(round, readings)) === false) break;
  }
  progress.close();
}

/** A progress display for rounds of `steps` steps of similar duration. */
export function progressOf(steps: number, { rounds, seconds, warmUpSeconds }: Timing & { rounds: number }): Progress {
  const expectedSeconds = seconds + warmUpSeconds + OVERHEAD_SECONDS;
  return new Progress(process.stderr, { measurement: { count: rounds * steps, expectedSeconds } });
}

/**
 * How long servers are loaded before the first round. They get faster while their code is being compiled: on two cores the
 * records/s of a new cluster double within 5 to 8 s. It scales with the per-measurement warm-up, so that quick runs stay quick.
 */
export function firstLoadSeconds({ warmUpSeconds }: Pick<Timing, 'warmUpSeconds'>): number {
  return (FIRST_LOAD_SECONDS * warmUpSeconds) / WARM_UP_SECONDS;
}
