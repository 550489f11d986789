/** Creating and deleting topics in a running cluster. */
import { existsSync, readdirSync } from 'node:fs';
import { expect, onTestFinished, test, vi } from 'vitest';
import { Leaderships } from '../../../src/cluster/control/leaderships.js';
import type { Replica } from '../../../src/cluster/replica/replica.js';
import { FrameType, type MetadataReplyHeader } from '../../../src/rpc/protocol.js';
import { openStore } from '../../store/small-store.js';
import { batchOf, simulateCluster, startCluster, type TestCluster, until } from '../harness.js';

async function create(cluster: TestCluster, name: string, more: object = {}): Promise<string> {
  const topicId = cluster.newTopicId();
  const given = { type: 'create-topic', name, topicId, partitions: 1, replicas: 0, settings: {}, ...more };
  await cluster.command(given);
  return topicId;
}

/** Returns each node's replica, or undefined for a node without one. */
function replicasOf(cluster: TestCluster, topic: string, partition = 0): (Replica | undefined)[] {
  return cluster.nodes.map((node) => {
    try {
      return node.replica(topic, partition);
    } catch {
      return undefined;
    }
  });
}

async function leaderOf(cluster: TestCluster, topic: string, partition = 0): Promise<number> {
  let leader = 0;
  await until(`${topic}-${partition} leads`, () => {
    leader = replicasOf(cluster, topic, partition).find((replica) => replica?.mayRead)?.host.self.id ?? 0;
    return leader !== 0;
  });
  return leader;
}

async function write(cluster: TestCluster, topic: string, ...values: string[]): Promise<void> {
  const client = await cluster.client(await leaderOf(cluster, topic));
  await client.produce(batchOf(...values), { topic });
}

async function read(cluster: TestCluster, topic: string): Promise<string[]> {
  return (await cluster.client(await leaderOf(cluster, topic))).readAll(topic);
}

const directories = (cluster: TestCluster, node: number, topic: string): string[] =>
  readdirSync(cluster.directoryOf(node)).filter((name) => name.startsWith(`${topic}-`));

test('a node that was down when a topic was created joins its Raft group, and all nodes serve it after a restart', async () => {
  const cluster = await simulateCluster(3, { topics: [] });
  await create(cluster, 'first');
  await leaderOf(cluster, 'first');
  await cluster.stopNode(3);
  await create(cluster, 'orders');
  await write(cluster, 'orders', 'a');
  const leader = replicasOf(cluster, 'orders')[(await leaderOf(cluster, 'orders')) - 1];
  await cluster.startNode(3);
  await until('it has everything', () => replicasOf(cluster, 'orders')[2]?.highWatermark === leader?.highWatermark);
  const memberships = replicasOf(cluster, 'orders').map((replica) => replica!.membership.configuration);
  expect(memberships[2]).toEqual(memberships[0]);
  expect(memberships[2]!.voters.map(({ id }) => id).sort()).toEqual([1, 2, 3]);

  for (const node of [1, 2, 3]) {
    await cluster.stopNode(node);
    await cluster.startNode(node);
  }
  await write(cluster, 'orders', 'b');
  expect(await read(cluster, 'orders')).toEqual(['a', 'b']);
});

test('a topic is deleted on all nodes, also one that was down, and can be recreated empty', async () => {
  const cluster = await startCluster(3, { topics: [] });
  const topicId = await create(cluster, 'orders');
  await write(cluster, 'orders', 'old');
  await until('all have it', () => replicasOf(cluster, 'orders').every((replica) => (replica?.highWatermark ?? 0) > 2));
  await cluster.stopNode(3);
  await cluster.command({ type: 'delete-topic', topicId });
  await create(cluster, 'orders');
  await write(cluster, 'orders', 'new');
  expect(await read(cluster, 'orders')).toEqual(['new']);
  expect(directories(cluster, 3, 'orders')).toEqual([`orders-0.${topicId}`]);
  await cluster.startNode(3);
  await until('the old one is gone, the new one there', () => {
    const replica = replicasOf(cluster, 'orders')[2];
    return replica !== undefined && replica.log.topicId !== topicId && replica.highWatermark > 2;
  });
  for (const node of [1, 2, 3]) {
    await until('its files are gone', () => !existsSync(`${cluster.directoryOf(node)}/orders-0.${topicId}`));
  }
});

test('the data of an unknown topic is kept and reported', async () => {
  const cluster = await startCluster(1, { topics: [{ name: 'events' }] });
  await write(cluster, 'events', 'a');
  const { connection } = await cluster.client(1);
  await until('the controller knows it', async () => {
    const answer = await connection.request(FrameType.DescribeTopics, [null]).catch(() => undefined);
    return (answer?.header[0] as unknown[] | undefined)?.length === 1;
  });
  await cluster.stopNode(1);
  const store = await openStore(cluster.directoryOf(1));
  const log = await store.openLog('stray', 3, { topicId: 'ab'.repeat(16) });
  await log.append([{ value: 'x' }]);
  await store.close();
  const node = await cluster.startNode(1, { topics: [] });
  await until('it says so', () => cluster.events.some(({ event }) => event === 'unknown-topics'));
  expect(node.status().unknownPartitions).toEqual([`${cluster.directoryOf(1)}/stray-3.${'ab'.repeat(16)}`]);
  expect(directories(cluster, 1, 'stray')).toHaveLength(1);
  // The topic is no longer in the configuration, but the controller still has it.
  expect(await read(cluster, 'events')).toEqual(['a']);
});

test('partitions are spread over racks, any node reports their leaders, and a replica can move to a node that had none', async () => {
  const cluster = await simulateCluster(4, (id) => ({ topics: [], rack: id % 2 === 0 ? 'even' : 'odd' }));
  await cluster.leader('__controller');
  const { connection } = await cluster.client(1);
  await until('all are registered', async () => {
    const answer = await connection.request(FrameType.DescribeCluster, []).catch(() => undefined);
    return (answer?.header[3] as unknown[] | undefined)?.length === 4;
  });
  await create(cluster, 'spread', { partitions: 4, replicas: 2 });
  for (let partition = 0; partition < 4; partition++) {
    const leader = await leaderOf(cluster, 'spread', partition);
    const holders = replicasOf(cluster, 'spread', partition).flatMap((replica) => replica?.host.self.id ?? []);
    expect(holders.map((id) => id % 2).sort()).toEqual([0, 1]);
    for (const node of [1, 2, 3, 4]) {
      const { connection } = await cluster.client(node);
      await until(`node ${node} knows who leads`, async () => {
        const { header } = await connection.request(FrameType.Metadata, [['spread']]);
        const [known, , nodes] = (header as MetadataReplyHeader)[2][0]![3][partition]!;
        return known === leader && nodes.join() === holders.join();
      });
    }
  }
  const admin = cluster.admin();
  const holders = (await admin.describePartition('spread', 0)).replicas.map(({ node }) => node);
  const others = [1, 2, 3, 4].filter((node) => !holders.includes(node));
  await admin.moveReplicas('spread', 0, others);
  expect((await admin.describePartition('spread', 0)).replicas.map(({ node }) => node)).toEqual(others);
});

test('nodes without a replica forget the leaders of a topic when it is deleted', async () => {
  const heard = vi.spyOn(Leaderships.prototype, 'heard');
  onTestFinished(() => heard.mockRestore());
  const cluster = await simulateCluster(3, { topics: [] });
  const topicId = await create(cluster, 'orders', { replicas: 1 });
  const nodes = (): Leaderships[] => [...new Set(heard.mock.contexts as Leaderships[])];
  const knowing = (): number => nodes().filter((known) => known.of(topicId, 0) !== undefined).length;
  await until('the others know who leads it', () => knowing() === 2);
  await cluster.command({ type: 'delete-topic', topicId });
  await until('nobody does', () => knowing() === 0);
});
