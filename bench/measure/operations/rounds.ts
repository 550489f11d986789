/** What a row of `npm run measure -- operations` is, and how its two systems are timed. */
import { Bench } from 'tinybench';
import type { Workspace } from '../../machine/workspace.js';
import type { Peer } from './peers.js';

/** A system is warm once two successive rounds differ by at most `share`. Warming ends after `rounds` in any case. */
const WARM = { share: 0.1, rounds: 8 };
/**
 * Before that, it runs this often, or for this many rounds' time. V8 optimizes code only after thousands of calls, and two rounds
 * before that agree too, at several times the final cost.
 */
const COMPILED = { runs: 10_000, rounds: 20 };

export interface Stage extends Workspace {
  /** Registers what closes a client. It runs before the servers are stopped. */
  atEnd(close: () => unknown): void;
}

export interface Side {
  /** The operation. It checks its result. */
  run(): unknown;
  /** Set if `run` returns no promise, so that none is awaited. */
  readonly isSync?: true;
  /** Prepares each run, and is not timed. */
  prepare?(): Promise<unknown>;
}

export interface Sides {
  readonly varve: Side;
  readonly peer: Side;
}

export interface Row {
  /** The name on the command line. */
  readonly name: string;
  readonly operation: string;
  readonly peer: Peer;
  /** The most that Varve's time should be, as a multiple of the peer's. */
  readonly target: number;
  /** The runs of a round, for an operation whose preparation takes long. Default: as many as fit into its time. */
  readonly runs?: number;
  /** Set if each run is a new process, which no earlier run can warm. */
  readonly isProcess?: true;
  /** Starts new servers, so that no row depends on those before it. */
  start(stage: Stage): Promise<Sides>;
}

interface Rounds {
  readonly rounds: number;
  readonly roundMs: number;
}

/** @returns the mean time of an operation in each round */
export async function timeInTurns(
  { varve, peer }: Sides,
  { runs, isProcess }: Pick<Row, 'runs' | 'isProcess'>,
  { rounds, roundMs }: Rounds,
): Promise<{ varveMs: number[]; peerMs: number[]; isWarm: boolean }> {
  const round = (side: Side): Promise<number> => meanMs(side, runs === undefined ? roundMs : 0, runs ?? 1);
  const warm = async (side: Side): Promise<boolean> => {
    if (!isProcess) await runUntilCompiled(side, COMPILED.rounds * roundMs);
    return warmUp(() => round(side));
  };
  const isPeerWarm = await warm(peer);
  const isVarveWarm = await warm(varve);
  const varveMs: number[] = [];
  const peerMs: number[] = [];
  const turns = [async () => varveMs.push(await round(varve)), async () => peerMs.push(await round(peer))];
  for (let i = 0; i < rounds; i++) for (const turn of i % 2 === 0 ? turns : turns.toReversed()) await turn();
  return { varveMs, peerMs, isWarm: isPeerWarm && isVarveWarm };
}

async function runUntilCompiled({ run, prepare }: Side, limitMs: number): Promise<void> {
  const endMs = performance.now() + limitMs;
  for (let i = 0; i < COMPILED.runs && performance.now() < endMs; i++) {
    await prepare?.();
    await run();
  }
}

/** @returns whether two successive rounds have agreed */
export async function warmUp(round: () => Promise<number>): Promise<boolean> {
  let previous = await round();
  for (let i = 1; i < WARM.rounds; i++) {
    const latest = await round();
    if (Math.abs(latest - previous) <= WARM.share * previous) return true;
    previous = latest;
  }
  return false;
}

async function meanMs({ run, isSync, prepare }: Side, time: number, iterations: number): Promise<number> {
  const bench = new Bench({ time, iterations, warmup: false, throws: true });
  bench.add('operation', run, { async: !isSync, ...(prepare && { beforeEach: async () => void (await prepare()) }) });
  const { result } = (await bench.run())[0]!;
  if (result.state !== 'completed') throw new Error(`a round has ended as "${result.state}"`);
  return result.latency.mean;
}

/** Counts what a consumer gets, for one caller at a time. */
export class Arrivals {
  #missing = 0;
  #onComplete: (() => void) | undefined;

  readonly add = (): void => {
    if (--this.#missing === 0) this.#onComplete?.();
  };

  /** Call it before sending. It resolves once this many have arrived. */
  expect(count: number): Promise<void> {
    this.#missing = count;
    return new Promise((resolve) => {
      this.#onComplete = resolve;
    });
  }
}

export const randomBelow = (limit: number): number => Math.floor(Math.random() * limit);
