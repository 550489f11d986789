/** Simulated clusters of three hosts with several nodes each. */
import { expect, test } from 'vitest';
import { BrokerSimulation } from '../../../torture/brokers/broker-simulation.js';
import { simulate } from '../../../torture/simulate.js';

const HOSTS = ['1,4', '2,5', '3,6'];

/** Samples an idle cluster of six nodes under one kind of fault. */
async function watch(fault, sample) {
  const options = { simulatedMs: 5000, faultEveryMs: 1500, appendsPerSecond: 1, nodesPerHost: 2, faults: [fault] };
  const probed: string[] = [];
  await new BrokerSimulation(1, options, (world) => ({
    nodeOptions: {},
    listen: async () => {},
    async run() {
      world.count('acknowledged');
      for (const client = world.client('watcher'); !world.isStopped; await client.sleep(20)) {
        world.sending();
        sample(world.nodeIds.map((id) => world.simNode(id).machine));
      }
    },
    waitsFor: () => 'nothing',
    probe: async (healthy) => void probed.push(world.nodeIds.filter((id) => !healthy.includes(id)).join()),
  })).run();
  return { frozen: probed.at(-1) };
}

test.each([
  ['power-cut', (machine) => machine.isPowered],
  ['clock-jump', (machine) => machine.wallClock()],
  ['disk-full', (machine) => machine.fileSystem.freeSpace().freeBytes],
])('%s is the same for the nodes of a host, and a whole host freezes at the end', async (fault, read) => {
  let haveHostsDiffered = false;
  const { frozen } = await watch(fault, (machines) => {
    const values = machines.map(read);
    expect(values.slice(3)).toEqual(values.slice(0, 3));
    haveHostsDiffered ||= new Set(values).size > 1;
  });
  expect(haveHostsDiffered).toBe(true);
  expect(HOSTS).toContain(frozen);
});

test.each(['clients', 'kafka', 'amqp'])('the workload %s keeps its guarantees when hosts fail', async (workload) => {
  const report = await simulate(1, { workload, nodesPerHost: 2, simulatedMs: 10_000 });
  expect(report.nodes).toBe(6);
  expect(report.struck).not.toEqual([]);
});

test.each([{}, { workload: 'rollback' }, { workload: 'kafka', nodes: 6 }])(
  'hosts are refused with %j',
  async (more) => {
    await expect(simulate(1, { nodesPerHost: 2, ...more })).rejects.toMatchObject({ code: 'INVALID_ARGUMENT' });
  },
);
