/** Runs seeds in parallel child processes. Each uses one core, and a crash or hang is reported like any other failure. */
import { type ChildProcess, fork } from 'node:child_process';
import { join } from 'node:path';
import { compiled } from '../harness/package-root.js';
import { runQueueMs } from '../harness/process-cost.js';
import { memoryFlags } from './memory-flags.js';
import type { SimulationOptions, SimulationReport } from './sim/cluster-simulation.js';
import type { FailureKind } from './outcome/outcome.js';
import type { FailedRun } from './simulate.js';

export interface Run {
  readonly seed: number;
  readonly options: SimulationOptions;
  /** Run the seed twice and require identical traces. */
  readonly twice: boolean;
  /** The folder in which the run leaves its timeline and history: see `simulate`. */
  readonly keepIn?: string;
}

export type Outcome =
  | { readonly report: SimulationReport; readonly cpuMs: number; readonly failure?: undefined }
  | { readonly failure: FailedRun; readonly report?: undefined };

/** The timeout of one seed, to detect hangs. A normal run takes seconds. */
const RUN_MAX_MS = 10 * 60_000;
const ERROR_TEXT_MAX = 8000;

export function folderOf(seed: number): string {
  return `sim-${seed}`;
}

export class Players {
  readonly #idle: Player[];
  readonly #waiting: ((player: Player) => void)[] = [];
  readonly #all: readonly Player[];

  constructor(jobs: number, waitedMs: typeof runQueueMs = runQueueMs) {
    this.#all = Array.from({ length: jobs }, () => new Player(waitedMs));
    this.#idle = [...this.#all];
  }

  async play(run: Run): Promise<Outcome> {
    const player = this.#idle.pop() ?? (await new Promise<Player>((resolve) => this.#waiting.push(resolve)));
    try {
      return await player.play(run);
    } finally {
      const next = this.#waiting.shift();
      if (next === undefined) this.#idle.push(player);
      else next(player);
    }
  }

  /** Replays a failed run to save its timeline under `out`. The original failure stands, whatever the replay does. */
  async recorded(failed: FailedRun, out: string, name = folderOf(failed.seed)): Promise<FailedRun> {
    const { seed, options, step } = failed;
    // Do not replay a run whose process died or hung: it would do so again.
    if (step === 0) return failed;
    const { failure } = await this.play({ seed, options, twice: false, keepIn: join(out, name) });
    return failure?.folder === undefined ? failed : { ...failed, folder: failure.folder };
  }

  close(): void {
    for (const player of this.#all) player.close();
  }
}

class Player {
  readonly #waitedMs: typeof runQueueMs;
  #process: ChildProcess | undefined;

  constructor(waitedMs: typeof runQueueMs) {
    this.#waitedMs = waitedMs;
  }

  play(run: Run): Promise<Outcome> {
    const child = this.#process ?? this.#start();
    return new Promise((resolve) => {
      let errors = '';
      const listen = (text: Buffer): void => {
        errors = `${errors}${text}`.slice(-ERROR_TEXT_MAX);
      };
      const ends = (outcome: Outcome): void => {
        clearTimeout(deadline);
        child.stderr!.off('data', listen);
        child.off('message', ends).off('close', onClose).off('error', onError);
        resolve(outcome);
      };
      const fails = (kind: FailureKind, message: string): void => {
        this.close();
        const { seed, options } = run;
        ends({ failure: { seed, options, kind, message, step: 0, simulatedMs: 0, struck: [], log: [] } });
      };
      const onClose = (code: number | null, signal: string | null): void => {
        // The engine never sends these signals: they come from the OOM killer or another program.
        const isKilled = signal === 'SIGKILL' || signal === 'SIGTERM';
        fails(isKilled ? 'tool' : 'crash', `the process ended (${signal ?? `exit code ${code}`})\n${errors.trim()}`);
      };
      const onError = (error: Error): void => fails('tool', `cannot run a simulator process: ${error.message}`);
      const waitedBeforeMs = this.#waitedMs(child.pid);
      const deadline = setTimeout(() => {
        const message = `timed out after ${RUN_MAX_MS / 60_000} minutes`;
        const waitedMs = this.#waitedMs(child.pid) - waitedBeforeMs;
        if (waitedMs < 0.75 * RUN_MAX_MS) fails('liveness', message);
        else fails('tool', `${message}, most of them waiting for a CPU: run it on a less busy machine`);
      }, RUN_MAX_MS);
      child.stderr!.on('data', listen);
      child.on('message', ends).on('close', onClose).on('error', onError);
      child.send(run);
    });
  }

  close(): void {
    this.#process?.kill('SIGKILL');
    this.#process = undefined;
  }

  #start(): ChildProcess {
    const child = fork(compiled('torture/player.js'), [], {
      stdio: ['ignore', 'ignore', 'pipe', 'ipc'],
      execArgv: [...process.execArgv, ...memoryFlags()],
    });
    this.#process = child;
    return child;
  }
}
