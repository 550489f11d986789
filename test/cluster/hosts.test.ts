// Several nodes on each host: stopping, draining and reinstalling a host, and what its nodes share.
import { totalmem } from 'node:os';
import { expect, onTestFinished, test, vi } from 'vitest';
import { ProcessLoad } from '../../src/cluster/node/process-load.js';
import { checkStop } from '../../src/cluster/node/stop-check.js';
import { Admin, Producer } from '../../src/main.js';
import { Store } from '../../src/store/store.js';
import { varve } from '../cli/varve.js';
import { removeDirectory } from '../temporary-directory.js';
import { eventually, simulateCluster, sleep, startCluster, untilVoters, votersOf, withNewNode } from './harness.js';
import { SimulatedHost } from './simulated-host.js';

const rackOf = (id: number, hosts = 3) => `host${((id - 1) % hosts) + 1}`;
const failures = (moves) => moves.flatMap(({ error }) => error?.message ?? []);

/** Hosts with two nodes each, and the topic "t". */
async function hostsOf(hosts: number) {
  const cluster = await simulateCluster(2 * hosts, (id) => ({ rack: rackOf(id, hosts), topics: [] }));
  await cluster.formed();
  const admin = cluster.admin();
  await admin.createTopic('t', { partitions: 4, replicas: 3 });
  return { cluster, admin, replicas: () => [0, 1, 2, 3].map((partition) => votersOf(cluster, 't', partition)) };
}

test('a host can stop unless it has the majority of a partition, or a needed node elsewhere is down', async () => {
  const { cluster, admin } = await hostsOf(3);
  const reasons = async (...ids: number[]) =>
    (await checkStop(cluster.node(2), ids, { allowOffline: true })).reasons.join();
  await eventually(async () => expect(await reasons(1, 4)).toBe(''));
  await admin.moveReplicas('t', 0, [1, 2, 4]);
  expect([await reasons(1), await reasons(4)]).toEqual(['', '']);
  expect(await reasons(1, 4)).toMatch(/^t-0: 2 of 3 replicas are on these nodes/);
  await admin.moveReplicas('t', 0, [2, 4, 6]);
  await cluster.stopNode(6);
  expect(await reasons(1, 4)).toContain('node 6 does not answer');
});

test('one of four hosts is removed, even with two replicas of a partition', async () => {
  const { admin, replicas } = await hostsOf(4);
  await admin.moveReplicas('t', 0, [1, 4, 8]);
  expect(failures(await admin.removeNode([4, 8]))).toEqual([]);
  for (const ids of replicas()) expect(ids.map((id) => rackOf(id, 4)).sort()).toEqual(['host1', 'host2', 'host3']);
  expect((await admin.describeCluster()).nodes.map(({ id }) => id)).toEqual([1, 2, 3, 5, 6, 7]);
});

test('one of three hosts is not drained into the other two', async () => {
  const { admin, replicas } = await hostsOf(3);
  expect(failures(await admin.removeNode([3, 6]))).toContainEqual(expect.stringMatching(/^t-0: one rack would get/));
  for (const ids of replicas()) expect(new Set(ids.map((id) => rackOf(id))).size).toBe(3);
});

test('each host gives up a node, through a client of those nodes, and gets it back', async () => {
  const { cluster, admin, replicas } = await hostsOf(3);
  const leaving = new Admin({ brokers: cluster.brokers.slice(3) }, cluster.runtime);
  onTestFinished(() => leaving.close());
  expect(failures(await leaving.removeNode([4, 5, 6]))).toEqual([]);
  expect(await admin.removeNode([4, 5, 6])).toEqual([]);
  expect([...replicas(), votersOf(cluster, '__controller')]).toEqual(Array(5).fill([1, 2, 3]));
  for (const { id, ...address } of cluster.peers.slice(3)) {
    await cluster.stopNode(id);
    await cluster.startNode(id);
    await admin.addNode(id, address);
  }
  await admin.moveReplicas('t', 0, [4, 5, 6]);
});

test("a reinstalled node rejoins although its peers setting lacks the controller's leader", async () => {
  const cluster = await simulateCluster(3, (id) => ({ rack: rackOf(id), healAfterMs: 900_000 }));
  const peers = [...cluster.peers];
  await cluster.formed();
  await withNewNode(cluster, 5);
  const admin = cluster.admin();
  await admin.moveReplicas('__controller', 0, [5, 1, 3]);
  await admin.transferLeadership('__controller', 0, 5);
  await cluster.stopNode(1);
  removeDirectory(cluster.directoryOf(1));
  const { directoryId } = (await cluster.startNode(1, { peers })).status();
  await eventually(async () => expect((await admin.describeCluster()).nodes[0].directory).toBe(directoryId));
});

test('a node that waits to be added dials rarely, and still joins', async () => {
  const cluster = await simulateCluster(3);
  await cluster.formed();
  const [admin, runtime] = [cluster.admin(), SimulatedHost.current.startProcess()];
  const address = { host: '127.0.0.1', port: SimulatedHost.current.freePorts(1)[0] };
  cluster.peers.push({ id: 4, ...address });
  const starting = cluster.startNode(4, { peers: [...cluster.peers] }, runtime);
  // The running nodes share this list, and must not see the new node in it.
  cluster.peers.pop();
  const node = await starting;
  await sleep(10_000);
  expect(node.status().peers[0].lastError).toContain('is not a member');
  const connect = vi.spyOn(runtime.transport, 'connect');
  await sleep(20_000);
  // Six connections that are each tried every second would make over 120.
  expect(connect.mock.calls.length).toBeLessThanOrEqual(20);
  await admin.addNode(4, address);
  await eventually(async () => expect((await admin.describeCluster()).nodes).toHaveLength(4));
});

test('copies to the nodes of one disk share its room', async () => {
  const { cluster, admin } = await hostsOf(3);
  for (const id of [1, 4]) {
    await cluster.stopNode(id);
    const runtime = SimulatedHost.current.startProcess();
    await cluster.startNode(
      id,
      {},
      { ...runtime, storage: { ...runtime.storage, locate: () => ({ machine: 'm', device: '1' }) } },
    );
  }
  const producer = new Producer({ brokers: cluster.brokers }, cluster.runtime);
  for (const partition of [0, 1]) await admin.moveReplicas('t', partition, [2, 3, 5]);
  for (const partition of [0, 0, 1, 1]) await producer.send({ topic: 't', partition, value: Buffer.alloc(600_000) });
  await producer.close();
  await sleep(2000);
  const space = vi
    .spyOn(Store.prototype, 'freeSpace')
    .mockResolvedValue({ freeBytes: 2 ** 31 + 2e6, totalBytes: 2 ** 40 });
  onTestFinished(() => space.mockRestore());
  const { cluster: api } = cluster.node(2);
  await api.reassign('t', 0, [2, 3, 1]);
  await expect(api.reassign('t', 1, [2, 3, 4])).rejects.toThrow('node 4 would get 2 MiB, but has room for 0 MiB');
  await api.reassign('t', 1, [2, 3, 6]);
  await untilVoters(cluster, [1, 2, 3], 't');
});

test('real nodes of one rack find that they share a machine, and commands take its name', async () => {
  const shareHost = vi.spyOn(ProcessLoad.prototype, 'shareHost');
  onTestFinished(() => shareHost.mockRestore());
  const cluster = await startCluster(3, (id) => ({ rack: rackOf(id, 2) }));
  await expect.poll(() => shareHost.mock.calls).toEqual([[2], [2]]);
  shareHost.mock.contexts[0].shareHost(512);
  expect(Math.min(...cluster.nodes.map(({ memory }) => memory.limitBytes))).toBeLessThanOrEqual(
    Math.max(2 ** 22, totalmem() / 4 / 512),
  );

  const canStop = (...args: string[]) => varve('node', 'can-stop', ...args, '--broker', cluster.brokers[0]);
  expect(await canStop('--host', 'host1')).toMatchObject({
    code: 1,
    stdout: expect.stringMatching(/^no: keep nodes 1, 3 /),
  });
  expect(await canStop('--host', 'typo')).toMatchObject({
    code: 2,
    stderr: expect.stringContaining('has host1, host2'),
  });
  for (const args of [[], ['--host', ''], ['1', '--host', 'host1'], ['1,9']])
    expect((await canStop(...args)).code).toBe(2);
});
