/** Tests the harness of the broker workloads, with a broker whose requests are four bytes that a state machine counts. */
import { expect, test } from 'vitest';
import { BrokerListener } from '../../../src/listener/listener.js';
import { BrokerSimulation } from '../../../torture/brokers/broker-simulation.js';
import type { WorkloadFactory } from '../../../torture/brokers/workloads.js';

const OPTIONS = { simulatedMs: 8000, faultEveryMs: 1500, appendsPerSecond: 1 };
const frameBytes = () => 4;
const machines = { nothing: () => ({ apply: () => null, snapshot: () => null, restore() {} }) };

const echo =
  (probed: (healthy: readonly number[], all: readonly number[]) => readonly number[]): WorkloadFactory =>
  (world) => {
    const client = world.client('echo');
    const roundTrip = (id: () => number) =>
      client.retry(async () => {
        const connection = await client.connect(id(), frameBytes);
        connection.write(Buffer.from('ping'));
        expect(`${await connection.next(3000)}`).toBe('ping');
        connection.close();
        world.count('acknowledged');
      });
    const accept = (node) => (transport) => ({
      frameBytes,
      onFrame: async (frame) => {
        await node
          .machine('log', 0)
          .submit(1)
          .then(
            () => transport.write(frame),
            () => transport.close(),
          );
      },
      onClose() {},
    });
    return {
      nodeOptions: { machines, topics: [{ name: 'log', machine: 'nothing' }] },
      listen: (node, options) =>
        BrokerListener.open(node, { name: 'echo', maxFrameBytes: 4, idleMs: 0, accept: accept(node) }, options),
      async run() {
        while (!world.isStopped) await roundTrip(() => client.random.pick(world.nodeIds)).then(() => client.sleep(100));
      },
      waitsFor: () => 'an echo',
      async probe(healthy) {
        for (const id of probed(healthy, world.nodeIds)) await roundTrip(() => id);
      },
    };
  };

const echoes = (probed) => new BrokerSimulation(1, OPTIONS, echo(probed)).run();

test('a listener runs on the simulated network, and a seed decides the whole run', async () => {
  const [first, second] = [await echoes((healthy) => healthy), await echoes((healthy) => healthy)];
  expect(first.acknowledged).toBeGreaterThan(10);
  expect(first.struck).not.toEqual([]);
  expect(second).toEqual(first);
});

test('a client that waits for the frozen node fails the run', async () => {
  await expect(echoes((_, all) => all)).rejects.toMatchObject({
    kind: 'liveness',
    message: expect.stringMatching(/is frozen/),
  });
});

test('the frozen node is not resumed by the end of a pause that began before the faults were healed', async () => {
  const simulation = new BrokerSimulation(1, { ...OPTIONS, faultEveryMs: 300, faults: ['long-pause'] }, (world) => ({
    ...echo((_, all) => all)(world),
    // The run ends at once, while the pauses are pending.
    async run() {
      world.count('acknowledged');
      for (const client = world.client('idle'); !world.isStopped; ) await client.sleep(10);
    },
  }));
  await expect(simulation.run()).rejects.toThrow(/is frozen/);
});
