/** Simulates whole clusters, each from one seed. `varve torture sim` runs many more seeds. */
import { expect, onTestFinished, test, vi } from 'vitest';
import { ClusterSimulation } from '../../../torture/sim/cluster-simulation.js';
import { TwinFile } from '../../../torture/twin/twin-file.js';

const play = (seed: number) =>
  new ClusterSimulation(seed, { simulatedMs: 20_000, faultEveryMs: 2000, appendsPerSecond: 20 }).run();

test('clusters keep every guarantee and recover under all kinds of faults, and a seed determines the run', async () => {
  const first = await play(1);
  expect(await play(1)).toEqual(first);
  expect((await play(2)).trace).not.toBe(first.trace);
});

test('the simulation detects lost records on disks that ignore syncs', async () => {
  const sync = vi.spyOn(TwinFile.prototype, 'finishSync').mockImplementation(() => {});
  onTestFinished(() => sync.mockRestore());
  const playAll = async () => {
    for (let seed = 1; seed <= 20; seed++) await play(seed);
  };
  await expect(playAll()).rejects.toThrow(/recovered|durable|committed|exited/);
});
