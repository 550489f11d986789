// sim 21607: the history said that a disk was fast again while a sync on it still hung, and the power cut that came then seemed to take
// more than the bound of flush async.
import { expect, test } from 'vitest';
import type { Fault } from '../../src/checker/operation.js';
import { Prng } from '../../torture/prng.js';
import { ClusterFaults, type ClusterFaultsParts } from '../../torture/sim/cluster-faults.js';
import { EventLoop } from '../../torture/sim/event-loop.js';
import { FAST_DISK, SimMachine } from '../../torture/sim/sim-machine.js';
import type { TwinCall } from '../../torture/sim/twin-process.js';

test('a disk stands still until the last sync that was begun while it was slow is done', () => {
  const loop = new EventLoop();
  const machine = new SimMachine(loop, 'n1', 1, new Prng(1));
  const { scheduler } = machine.startProcess();
  let toldAt: number | undefined;
  const add = ({ fault }: Fault): void => {
    if (fault === 'pause') toldAt = loop.now;
  };
  const parts = { loop, random: new Prng(1), nodes: [{ id: 1, machine }], history: { now: 0, add }, note: () => {} };
  const faults = new ClusterFaults({
    ...parts,
    everyMs: 1000,
    kinds: ['slow-disk'],
    only: [1],
  } as unknown as ClusterFaultsParts);
  faults.begin();
  while (machine.disk === FAST_DISK && loop.step()) faults.sending();

  let syncedAt: number | undefined;
  machine.disk = { ...machine.disk, stall: 1, stallMs: 60_000 };
  scheduler.complete({ operation: 'sync' } as TwinCall, () => {
    syncedAt = loop.now;
  });
  while (toldAt === undefined || syncedAt === undefined) loop.step();
  expect(toldAt).toBeCloseTo(syncedAt);
});
