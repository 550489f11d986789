// Nodes that answer heartbeats, but cannot serve.
import { rmSync } from 'node:fs';
import { expect, onTestFinished, test, vi } from 'vitest';
import { MINIMUM_LEVEL } from '../../../src/conventions/features.js';
import { BrokerListener } from '../../../src/listener/listener.js';
import { AccessState } from '../../../src/access/access-state.js';
import { AccessLag } from '../../../src/cluster/health/access-lag.js';
import { DataProgress } from '../../../src/cluster/wire/data-progress.js';
import { Admin, type Node, Producer } from '../../../src/main.js';
import { readinessOf } from '../../../src/metrics/readiness.js';
import { FAST_DISK } from '../../../torture/sim/sim-machine.js';
import { SimStream } from '../../../torture/sim/sim-stream.js';
import { simulateCluster, sleep, until, withNewNode } from '../harness.js';
import { NO_QUEUES, SimulatedCluster } from '../simulated-cluster.js';

const reasonsOf = (node: Node) => readinessOf(node.figures()).reasons.join();
const leaderOf = ({ nodes }: SimulatedCluster) => nodes.find(({ node }) => node.replica('events', 0).mayRead);

/** Runs a scenario once a first record is written. `send` writes one of 5 KB. */
function withProducer(scenario: (cluster: SimulatedCluster, send: () => Promise<unknown>) => Promise<void>) {
  const run = async (cluster: SimulatedCluster) => {
    const producer = new Producer(...cluster.client());
    const send = () => producer.send({ topic: 'events', value: Buffer.alloc(5000) });
    await send();
    await scenario(cluster, send);
  };
  return SimulatedCluster.run(1, run, NO_QUEUES);
}

/** Makes up to `count` connections of a node carry nothing more from their first large write on. */
function swallowLargeWrites(id: number, count: number) {
  const [stuck, { write }] = [new Set(), SimStream.prototype];
  const spy = vi.spyOn(SimStream.prototype, 'write').mockImplementation(function (data, ...rest) {
    const isOfNode =
      this.process.machine.host === `n${id}` ||
      (this.remoteAddress === `n${id}` && this.process.machine.host !== 'client');
    if (isOfNode && data.length > 1400 && stuck.size < count) stuck.add(this);
    return stuck.has(this) || write.call(this, data, ...rest);
  });
  onTestFinished(() => spy.mockRestore());
  return spy;
}

test("a leader's stuck data connections are replaced, without an election", () =>
  withProducer(async (cluster, send) => {
    const { id, node } = leaderOf(cluster);
    const { term } = node.replica('events', 0);
    swallowLargeWrites(id, 2);
    expect(await cluster.time(send)).toBeLessThan(4 * node.options.electionMs);
    expect(cluster.events.filter(({ details }) => /is stuck/.test(`${details.message}`))).not.toEqual([]);
    expect([node.replica('events', 0).term, reasonsOf(node)]).toEqual([term, '']);
  }));

test('a leader whose large packets are dropped stands aside within ten election timeouts, and is unready until that ends', () =>
  withProducer(async (cluster, send) => {
    const { id, node } = leaderOf(cluster);
    const fault = swallowLargeWrites(id, Number.POSITIVE_INFINITY);
    expect(await cluster.time(send)).toBeLessThan(10 * node.options.electionMs);
    await cluster.sleep(40_000);
    expect(node.replicas.filter(({ isLeader }) => isLeader)).toHaveLength(0);
    expect(cluster.nodes.filter((each) => reasonsOf(each.node) !== '').map((each) => each.id)).toEqual([id]);
    expect(reasonsOf(node)).toContain('but records do not');
    fault.mockRestore();
    await cluster.until(() => reasonsOf(node) === '');
  }));

test('neither a slow link, an idle one nor a frozen peer counts as stuck', () => {
  for (const at of [(i) => [1e9, 100 + i], () => [100, 100], (i) => [i === 0 ? 1e9 : undefined, 100]]) {
    const progress = new DataProgress();
    for (let i = 0; i < 100; i++) {
      progress.reportedBytes = at(i)[0];
      expect([progress.check(at(i)[1]), progress.isBroken]).toEqual([false, false]);
    }
  }
});

test('a node is unready from 20 s after its fsync hangs until it returns', () =>
  withProducer(async (cluster, send) => {
    const { machine, node } = leaderOf(cluster);
    machine.disk = { ...FAST_DISK, syncMinMs: 30_000 };
    await send();
    await cluster.sleep(19_000);
    expect(reasonsOf(node)).not.toContain('fsync');
    await cluster.sleep(3000);
    expect(reasonsOf(node)).toContain('no fsync has completed for 2');
    machine.disk = FAST_DISK;
    await cluster.until(() => reasonsOf(node) === '');
  }));

test('a node with a hung fsync closes its listeners and takes no leadership, until the fsync returns', () =>
  withProducer(async (cluster, send) => {
    const { id, machine, node } = leaderOf(cluster);
    const protocol = {
      name: 'door',
      maxFrameBytes: 1,
      idleMs: 0,
      accept: () => ({ frameBytes: () => 0, onClose() {} }),
    };
    const { port } = await BrokerListener.open(node, protocol, {
      listen: { host: machine.host, port: 0 },
      allowAnonymous: true,
    });
    const connect = () =>
      new Promise((resolve) => {
        const stream = cluster.client()[1].transport.connect(machine.host, port, () => resolve(stream));
        stream.on('error', ({ code }) => resolve(code));
      });
    const admin = new Admin(...cluster.client({ brokers: [`${machine.host}:${node.port}`], requestTimeoutMs: 500 }));
    await admin.metadata();
    machine.disk = { ...FAST_DISK, syncMinMs: 30_000 };
    await send();
    await cluster.sleep(15_000);
    let hasEnded = false;
    (await connect()).on('end', () => (hasEnded = true));
    await cluster.sleep(8000);
    expect([hasEnded, await connect()]).toEqual([true, 'ECONNREFUSED']);
    await expect(admin.metadata()).rejects.toThrow(`node ${id} admits no clients: no fsync has completed`);
    expect((await cluster.admin().status(id)).nodeId).toBe(id);
    expect(() => leaderOf(cluster).node.replica('events', 0).transferLeadership(id)).toThrow(
      'cannot serve as a leader',
    );
    machine.disk = FAST_DISK;
    await cluster.until(() => reasonsOf(node) === '');
    await cluster.sleep(1500);
    expect(await connect()).toBeInstanceOf(SimStream);
    await admin.metadata();
  }));

test('access rules are outdated only without progress, and then until the change is applied', () => {
  const [lag, state] = [new AccessLag(3), new AccessState()];
  const outdatedAfter = (applied: (i: number) => number, needed: number | undefined, isDraining = false) => {
    for (let i = 0; i < 10; i++) lag.check(state, applied(i), needed, isDraining);
    return lag.isOutdated;
  };
  expect(outdatedAfter(() => 5, undefined)).toBe(false);
  expect(outdatedAfter(() => 5, 100, true)).toBe(false);
  expect(outdatedAfter((i) => 10 + i, 100)).toBe(false);
  expect(outdatedAfter(() => 20, 100)).toBe(true);
  expect(outdatedAfter((i) => 30 + i, undefined)).toBe(true);
  expect(outdatedAfter(() => 100, 100)).toBe(false);
  expect(lag.changedBefore).toBe(0);
});

test('a leader that cannot commit for no known cause steps aside', () =>
  withProducer(async (cluster) => {
    const { id, node } = leaderOf(cluster);
    node.replica('events', 0).holdCommits(true);
    await new Producer(...cluster.client({ requestTimeoutMs: 60_000 })).send({ topic: 'events', value: 'x' });
    expect(leaderOf(cluster).id).not.toBe(id);
    expect(readinessOf(node.figures()).warnings.join()).toContain('could not commit in 1 partitions');
  }));

test('a node below the feature level is given no leadership, and loses an election to a better node', async () => {
  const cluster = await simulateCluster(3, { balanceAfterMs: 200, topics: [{ name: 'events', partitions: 6 }] });
  await sleep(3000);
  await cluster.stopNode(3);
  await sleep(1000);
  const since = cluster.events.length;
  await cluster.startNode(3, { featureLevel: MINIMUM_LEVEL });
  await sleep(3000);
  await cluster.stopNode(1);
  for (let i = 0; i < 6; i++) expect(await cluster.leader('events', i)).toBe(2);
  expect(cluster.events.slice(since).filter(({ node, details }) => node === 3 && details.role === 'leader')).toEqual(
    [],
  );
});

test('an added node that returns with an empty disk is unready until it has its replicas back', async () => {
  const cluster = await simulateCluster(3, { topics: [] });
  const admin = await withNewNode(cluster, 4);
  await admin.createTopic('orders');
  await admin.moveReplicas('orders', 0, [1, 2, 4]);
  await cluster.stopNode(4);
  rmSync(cluster.directoryOf(4), { recursive: true });
  const node = await cluster.startNode(4);
  await sleep(3000);
  expect(reasonsOf(node)).toContain('run "varve node replace 4"');
  await admin.replaceNode(4);
  await until('it is ready', () => reasonsOf(node) === '');
  expect(node.replica('orders', 0).leader).not.toBe(0);
});
