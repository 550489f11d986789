// Shrinks a failing run to a minimal one. A fake bug decides which runs fail.
import { expect, test } from 'vitest';
import type { Outcome, Players, Run } from '../../torture/players.js';
import { shrink } from '../../torture/shrink.js';
import type { SimulationOptions } from '../../torture/sim/cluster-simulation.js';
import type { FailedRun } from '../../torture/simulate.js';

const FAULTS = Array.from({ length: 12 }, (_, i) => i + 1);
const PLAN = { jobs: 2, budgetMs: 60_000, onSmaller: () => {} };

/** A fake run that fails at second 20, if faults 4 and 9 were injected and there are at least two partitions. */
function outcomeOf({ seed, options }: Run): Outcome {
  const { simulatedMs, onlyFaults = FAULTS, partitions = 3 } = options;
  const isWrong = simulatedMs >= 20_000 && partitions >= 2 && [4, 9].every((number) => onlyFaults.includes(number));
  if (!isWrong) return { report: {} as never, cpuMs: 0 };
  const struck = onlyFaults.map((number) => [number, 'kill'] as const);
  return {
    failure: { seed, options, kind: 'correctness', message: '', step: 9, simulatedMs: 20_000, struck, log: [] },
  };
}

const players = { play: async (run: Run) => outcomeOf(run) } as unknown as Players;
const options: SimulationOptions = { simulatedMs: 60_000, faultEveryMs: 4000, appendsPerSecond: 16 };

test('shrinking removes everything that the failure does not need', async () => {
  const failed = outcomeOf({ seed: 7, options, twice: false }).failure!;
  const smallest = await shrink(players, failed, PLAN);
  expect(smallest).toMatchObject({ seed: 7, kind: 'correctness' });
  expect(smallest.options).toEqual({
    simulatedMs: 20_001,
    faultEveryMs: 4000,
    appendsPerSecond: 1,
    onlyFaults: [4, 9],
    clients: 1,
    partitions: 2,
    nodes: 3,
  });
});

test('a run that crashed its process is shrunk although it has no list of faults', async () => {
  const dead: FailedRun = {
    seed: 7,
    options,
    kind: 'crash',
    message: '',
    step: 0,
    simulatedMs: 0,
    struck: [],
    log: [],
  };
  const dies = { play: async ({ seed, options: smaller }: Run) => ({ failure: { ...dead, seed, options: smaller } }) };
  const { options: least } = await shrink(dies as unknown as Players, dead, PLAN);
  expect(least).toMatchObject({ appendsPerSecond: 1, clients: 1, partitions: 1, nodes: 3 });
  expect(least.simulatedMs).toBeLessThan(200);
  expect(least.onlyFaults).toBeUndefined();
});
