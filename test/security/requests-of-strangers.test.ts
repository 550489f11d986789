/** Requests that Varve's own clients never send. They must neither stop a node nor give access to other clients' data. */
import { expect, test } from 'vitest';
import { Admin } from '../../src/client/admin/admin.js';
import { staticTopicId } from '../../src/cluster/control/topic-id.js';
import { FrameType } from '../../src/rpc/protocol.js';
import { batchOf, simulateCluster, type TestCluster, until } from '../cluster/harness.js';

const ID = 'a'.repeat(32);

/** @returns the response's error code; '' if there was no error */
async function ask(cluster: TestCluster, type: FrameType, header: unknown[]): Promise<string> {
  const { connection } = await cluster.client(1);
  return connection.request(type, header).then(
    () => '',
    (error: { code: string }) => error.code,
  );
}

function creation(more: object): unknown[] {
  return [{ type: 'create-topic', name: 'theirs', topicId: ID, partitions: 1, replicas: 1, settings: {}, ...more }];
}

test('an invalid controller command closes the connection, and has no other effect', async () => {
  const cluster = await simulateCluster(1);
  await cluster.leader();
  const wrong = [
    [{ type: 'delete-topic', topicId: { toString: 1 } }],
    creation({ topicId: [ID] }),
    creation({ topicId: staticTopicId('test', 'events') }),
    creation({ topicId: staticTopicId('test', '__controller') }),
    creation({ settings: new Set(['segmentMs']) }),
    creation({ settings: Object.fromEntries(Array.from({ length: 1000 }, (_, i) => [`${i}`, null])) }),
    creation({ settings: { ['x'.repeat(100_000)]: 1 } }),
  ];
  for (const command of wrong) expect(await ask(cluster, FrameType.Command, command)).not.toBe('');
  const client = await cluster.client(1);
  await client.produce(batchOf('still there'));
  expect(cluster.events.filter(({ event }) => event === 'fatal')).toEqual([]);
  await cluster.stopNode(1);
  await cluster.startNode(1);
  await cluster.leader();
});

test('a topic cannot be created with the id of another topic', async () => {
  const cluster = await simulateCluster(1);
  await cluster.leader();
  await until('it is made', async () => (await ask(cluster, FrameType.Command, creation({}))) === '');
  expect(await ask(cluster, FrameType.Command, creation({ name: 'mine' }))).toBe('INVALID_ARGUMENT');
});

test('a commit that is empty, or names an unknown partition, is not stored', async () => {
  const cluster = await simulateCluster(1);
  await cluster.leader();
  expect(await ask(cluster, FrameType.CommitPositions, ['name', 'owner', 1, []])).toBe('CONNECTION_LOST');
  const invented = [['events', ID, 0, 1, 5, 1]];
  expect(await ask(cluster, FrameType.CommitPositions, ['name', 'owner', 1, invented])).toBe('NOT_LEADER');
  const admin = new Admin({ brokers: cluster.brokers }, cluster.runtime);
  expect(await admin.consumerNames()).toEqual([]);
  await admin.close();
});

test('an authorization hook that throws denies access', async () => {
  const authorize = (): boolean => {
    throw new Error('the directory service is down');
  };
  const cluster = await simulateCluster(1, { authorize });
  await until('it leads', () => cluster.replicas()[0]!.isLeader);
  expect(await ask(cluster, FrameType.DescribeCluster, [])).toBe('NOT_AUTHORIZED');
  expect(await ask(cluster, FrameType.Metadata, [['events']])).toBe('NOT_AUTHORIZED');
  expect(cluster.events.filter(({ event }) => event === 'authorize-failed')).toHaveLength(1);
});
