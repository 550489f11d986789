/** Adding and removing nodes in a running cluster, also when some support only an older feature level. */
import { expect, onTestFinished, test, vi } from 'vitest';
import { FEATURE_LEVEL, MINIMUM_LEVEL } from '../../../src/conventions/features.js';
import { ControlPlane } from '../../../src/cluster/control/control-plane.js';
import type { Admin } from '../../../src/client/admin/admin.js';
import type { VarveError } from '../../../src/errors/errors.js';
import { notReadyBecause } from '../../../src/metrics/readiness.js';
import { CONTROLLER_TOPIC } from '../../../src/conventions/topic-name.js';
import { batchOf, freePorts, isNotYet, simulateCluster, sleep, type TestCluster, until } from '../harness.js';

/** Adds node 4, configured with the initial voters and itself as peers. Resolves when replicas can be moved to it. */
async function addFourth(cluster: TestCluster, admin: Admin): Promise<void> {
  const [port] = await freePorts(1);
  const address = { host: '127.0.0.1', port: port! };
  cluster.peers.push({ id: 4, ...address });
  await cluster.startNode(4);
  await admin.addNode(4, address);
  // Each node has its own view of which nodes are up, and the client asks them in turn.
  await until('all know that it is up', async () => {
    const answers = await Promise.all(cluster.nodes.map(() => admin.describeCluster()));
    return answers.every(({ nodes }) => nodes.length === 4 && nodes.every(({ isUp }) => isUp));
  });
}

test('a new node replaces another, which is removed, without any restart', async () => {
  const cluster = await simulateCluster(3);
  const client = await cluster.client(await cluster.leader());
  await client.produce(batchOf('a'));
  const admin = cluster.admin();
  await addFourth(cluster, admin);
  const incarnations = cluster.nodes.map(({ incarnation }) => incarnation);

  const moved = await admin.removeNode(1);
  expect(moved.filter(({ error }) => error !== undefined)).toEqual([]);
  expect(moved.map(({ topic }) => topic).sort()).toEqual(['__controller', '__positions', 'events']);
  expect((await admin.describeCluster()).nodes.map(({ id }) => id)).toEqual([2, 3, 4]);
  await until('nobody knows it', () => {
    return [2, 3, 4].every((id) =>
      cluster
        .node(id)
        .status()
        .peers.every(({ nodeId }) => nodeId !== 1),
    );
  });
  await until('it gets nothing any more', () => {
    const { voters, learners } = cluster.node(4).replica(CONTROLLER_TOPIC, 0).membership.configuration;
    return [...voters, ...learners].every(({ id }) => id !== 1);
  });
  expect(cluster.nodes.map(({ incarnation }) => incarnation)).toEqual(incarnations);

  await cluster.stopNode(1);
  // The membership changes survive a restart, whatever the configured peers are.
  await cluster.stopNode(3);
  await cluster.startNode(3);
  expect(
    cluster
      .node(3)
      .status()
      .peers.map(({ nodeId }) => nodeId),
  ).toEqual([2, 4]);
  const reader = await cluster.client(await cluster.leader());
  expect(await reader.readAll()).toEqual(['a']);
});

test('a node is not removed if no other can take its partitions; a client that knew the cluster then can use a new node', async () => {
  const cluster = await simulateCluster(3);
  await cluster.leader();
  const admin = cluster.admin();
  const moved = await admin.removeNode(3);
  expect(moved.map(({ error }) => error?.code)).toEqual(Array(3).fill('CHANGE_FAILED'));
  expect((await admin.describeCluster()).nodes.map(({ id }) => id)).toEqual([1, 2, 3]);
  await admin.describePartition('events', 0);
  await addFourth(cluster, admin);
  await admin.moveReplicas('events', 0, [1, 2, 4]);
  const { voters } = cluster.node(4).replica('events', 0).membership.configuration;
  expect(voters.map(({ id }) => id).sort()).toEqual([1, 2, 4]);
});

/** Returns false for errors worth a retry. A node that was just stopped may still appear to be connected. */
function isAskedAgain(error: unknown): false {
  if (isNotYet(error) || (error as VarveError).code === 'UNSUPPORTED_VERSION') return false;
  throw error;
}

/** Retries the request until a leader answers, and returns the leader's error. */
test('in a rolling upgrade, the feature level stays until all nodes support the next, and older nodes are then refused', async () => {
  const cluster = await simulateCluster(3, {}, (id) => (id === 2 ? { featureLevel: MINIMUM_LEVEL } : {}));
  const admin = cluster.admin();
  const create = (name: string): Promise<void> => {
    const topicId = cluster.newTopicId();
    return cluster.command({ type: 'create-topic', name, topicId, partitions: 1, replicas: 3, settings: {} });
  };
  await create('before');
  const level = async () => (await admin.describeCluster()).featureLevel;
  await sleep(3000);
  expect(await level()).toBe(MINIMUM_LEVEL);

  await cluster.stopNode(2);
  await cluster.startNode(2);
  await until('the level has risen', async () => (await level()) === FEATURE_LEVEL);

  await cluster.stopNode(2);
  await cluster.startNode(2, { featureLevel: MINIMUM_LEVEL });
  await until('it says that it is too old', () =>
    cluster.events.some(({ node, event, details }) => {
      return node === 2 && event === 'machine-ended' && details['code'] === 'UNSUPPORTED_VERSION';
    }),
  );
  // The older node may still be elected. It must then redirect clients, not report that the cluster is too old.
  await until('it leads', async () => {
    const leader = await cluster.leader(CONTROLLER_TOPIC);
    if (leader === 2) return true;
    // The transfer stands in for that election, so it must pass the check of its target.
    const replica = cluster.node(leader).replica(CONTROLLER_TOPIC, 0);
    vi.spyOn(replica.host, 'canServe').mockReturnValueOnce(true);
    const transfer = replica.transferLeadership(2);
    return transfer.then(() => true, isAskedAgain);
  });
  await create('after');
  // The node keeps serving the partitions that it has.
  await until('it follows', () => cluster.node(2).replica('before', 0).leader !== 0);
});

test('a node whose partitions were moved away is ready, and waits for none of them', async () => {
  const cluster = await simulateCluster(3);
  const admin = cluster.admin();
  await addFourth(cluster, admin);
  // Pick a follower, which only learns that the move has begun.
  const leaders = [await cluster.leader(), await cluster.leader('__positions')];
  const left = [1, 2, 3].find((id) => !leaders.includes(id))!;
  const moved = await admin.drainNode(left);
  expect(moved.filter(({ error }) => error !== undefined)).toEqual([]);
  const replicas = ['events', '__positions'].map((topic) => cluster.node(left).replica(topic, 0));
  await until('it holds nothing', () => replicas[0]!.isAbstaining);
  await until('it hears nobody', () => replicas.every(({ leader }) => leader === 0));
  const missing = (): string[] => notReadyBecause(cluster.node(left).figures());
  await until('it is ready', () => missing().length === 0, missing);

  await until('the removed replica rests', () => !replicas[1]!.quiescence.isAwake);

  // Under a leader of an earlier release, it campaigns after each of three election timeouts instead, and is refused. It may still
  // learn of one new term.
  const hasLeft = vi.spyOn(ControlPlane.prototype, 'hasLeft').mockReturnValue(false);
  onTestFinished(() => hasLeft.mockRestore());
  replicas[1]!.host.wake(replicas[1]!);
  const before = cluster.events.length;
  const tick = vi.spyOn(replicas[1]!, 'tick');
  await until('it has asked for votes in vain', () => tick.mock.calls.length >= 120);
  const told = cluster.events.slice(before).filter(({ node, event, details }) => {
    return node === left && event === 'leadership' && details['partition'] === '__positions-0';
  });
  expect(told.length).toBeLessThan(2);
});
