/** A queue client leaves a node that runs but cannot serve it. If no node can, its error says why. */
import { expect, test, vi } from 'vitest';
import { VarveError } from '../../src/main.js';
import { SimulatedCluster } from '../cluster/simulated-cluster.js';
import { simulate } from './simulate.js';

const NODES = [1, 2, 3];

function failDisk(cluster, id) {
  cluster.sim(id).faults = ({ operation }) => (operation === 'sync' ? 'EIO' : undefined);
  return cluster.until(() => cluster.events.some(({ event }) => event === 'disk-failed'));
}

test.each(NODES)('a purge succeeds just after the disk of node %i has failed', (id) =>
  simulate(3, async (cluster) => {
    const [publisher, purger] = await Promise.all([cluster.queueClient(), cluster.queueClient()]);
    for (const name of ['jobs', 'other']) await purger.queues.declare(name);
    await publisher.queues.publish('jobs', { body: 'old' });

    const published = publisher.queues.publish('other', { body: 'meets the fault' });
    await failDisk(cluster, id);
    expect(await purger.queues.purge('jobs')).toBe(1);
    await published;
  }),
);

test.each(NODES)('a purge succeeds while node %i is cut off from the other nodes', (id) =>
  simulate(3, async (cluster) => {
    const { queues } = await cluster.queueClient();
    await queues.declare('jobs');
    await queues.publish('jobs', { body: 'old' });

    cluster.isolate(id);
    for (const other of NODES.filter((other) => other !== id)) cluster.disconnect(id, other);
    await cluster.sleep(10_000);
    expect(await queues.purge('jobs')).toBe(1);
  }),
);

test.each(NODES)('each message of a batch is stored once, in order, if the disk of node %i fails under it', (id) =>
  simulate(3, async (cluster) => {
    const { queues } = await cluster.queueClient();
    await queues.declare('jobs');
    const bodies = Array.from({ length: 20 }, (_, i) => `job ${i}`);

    await Promise.all([failDisk(cluster, id), ...bodies.map((body) => queues.publish('jobs', { body }))]);
    const stored = await queues.peek('jobs', 100);
    expect(stored.map(({ message }) => `${message.body}`)).toEqual(bodies);
  }),
);

test('a batch is sent again if its node stores the first half, and fails the rest with DISK_FAILED', () =>
  simulate(1, async (cluster) => {
    const { queues } = await cluster.queueClient();
    await queues.declare('jobs');
    const bodies = Array.from({ length: 20 }, (_, i) => `job ${i}`);
    const engine = cluster.engine(1);
    const store = engine.publishAs.bind(engine);
    using publish = vi.spyOn(engine, 'publishAs');
    for (let i = 0; i < 10; i++) publish.mockImplementationOnce(store);
    for (let i = 0; i < 10; i++) publish.mockRejectedValueOnce(new VarveError('DISK_FAILED', 'fsync failed'));

    await Promise.all(bodies.map((body) => queues.publish('jobs', { body })));
    expect(publish).toHaveBeenCalledTimes(40);
    const stored = await queues.peek('jobs', 100);
    expect(stored.map(({ message }) => `${message.body}`)).toEqual(bodies);
  }));

test('the errors of a client name the failed disk of its only node', () =>
  simulate(1, async (cluster) => {
    const { queues } = await cluster.queueClient();
    await queues.declare('jobs');
    const namesDisk = { message: expect.stringContaining('the disk of node 1 has failed') };

    await Promise.all([
      failDisk(cluster, 1),
      expect(queues.publish('jobs', { body: 'unstored' })).rejects.toMatchObject(namesDisk),
    ]);
    await expect(queues.stats('jobs')).rejects.toMatchObject(namesDisk);
    await expect(queues.purge('jobs')).rejects.toMatchObject(namesDisk);
  }));

test('a client of a new cluster is told that the first start needs all nodes', () => {
  const cluster = new SimulatedCluster(1, { queueShards: 1, topics: [] });
  async function scenario() {
    for (const id of [1, 2]) cluster.sim(id).start();
    await cluster.sleep(5000);
    await expect(cluster.queueClient()).rejects.toThrow('all of them at its first start');

    cluster.sim(3).start();
    const { queues } = await cluster.queueClient();
    expect(await queues.declare('jobs')).toMatchObject({ isNew: true });
  }
  return cluster.play(scenario());
});
