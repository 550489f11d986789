// `simulate` of varve/torture: what it returns, what it throws, what it refuses.
import { afterEach, expect, test, vi } from 'vitest';
import { faults, SimulationError, simulate } from '../../torture/main.js';
import { replayLine } from '../../torture/replay-line.js';
import { PartitionReferee } from '../../torture/sim/cluster-referee.js';
import { EventLoop } from '../../torture/sim/event-loop.js';

const SHORT = { simulatedMs: 5000, nodes: 3, partitions: 1, clients: 1 };

afterEach(() => vi.restoreAllMocks());

test('equal seeds give equal runs, and omitting a fault does not change the other faults', async () => {
  const options = { ...SHORT, faultEveryMs: 500 };
  const first = await simulate(3, options);
  expect(await simulate(3, options)).toEqual(first);
  expect(first).toMatchObject({ nodes: 3, partitions: 1 });
  expect(first.struck.length).toBeGreaterThan(3);
  // Skip file faults, since whether they are possible depends on the faults before them.
  const kept = first.struck.filter(([, fault]) => !/lost|rot/.test(fault)).filter((_, i) => i === 0 || i === 2);
  expect(kept).toHaveLength(2);
  const { struck } = await simulate(3, { ...options, onlyFaults: kept.map(([number]) => number) });
  expect(struck).toEqual(kept);
});

test.each([
  ['correctness', () => vi.spyOn(PartitionReferee.prototype, 'acknowledged')],
  ['crash', () => vi.spyOn(EventLoop.prototype, 'step')],
])('a failure of %s is reported with its progress and its replay command', async (kind, plant) => {
  plant().mockImplementation(() => {
    throw new Error('planted');
  });
  const error = await simulate(1, SHORT).catch((thrown: unknown) => thrown);
  expect(error).toBeInstanceOf(SimulationError);
  const { run } = error as SimulationError;
  expect(run).toMatchObject({ kind, seed: 1, options: SHORT, message: expect.stringContaining('planted') });
  expect(replayLine(run)).toBe(
    'npx varve torture sim --seed 1 --seconds 5 --fault-every 4 --appends 16 --nodes 3 --partitions 1 --clients 1',
  );
});

test.each([
  [-1, {}, 'seed: -1'],
  [2 ** 32, {}, 'seed: 4294967296'],
  [1, { simulatedMs: 1.5 }, 'simulatedMs: 1.5'],
  [1, { nodes: 0 }, 'nodes: 0'],
  [1, { simulatedMS: 5 }, 'did you mean "simulatedMs"'],
])('the seed %s with the options %j is refused', async (seed, options, message) => {
  await expect(simulate(seed, options as object)).rejects.toMatchObject({
    code: 'INVALID_ARGUMENT',
    message: expect.stringContaining(message),
  });
});

test('only the requested kinds of faults are injected, and the replay command names them', async () => {
  const options = {
    ...SHORT,
    faultEveryMs: 300,
    appendsPerSecond: 4,
    faults: faults.filter((name) => name.startsWith('power')),
  };
  const { struck } = await simulate(3, options);
  expect(new Set(struck.map(([, fault]) => fault))).toEqual(new Set(['power-cut', 'power-cut-of-all']));
  expect(replayLine({ seed: 3, options })).toContain(' --only power-cut,power-cut-of-all');
});

test.each([[[]], [['kil']], ['kill']])('faults: %j is refused with the list of valid ones', async (given) => {
  await expect(simulate(1, { faults: given as never })).rejects.toThrow(/^faults: .*one or more of kill, power-cut/);
});
