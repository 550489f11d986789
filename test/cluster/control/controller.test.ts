/** The controller on real nodes: any node serves requests, and all follow its log, even with a new disk. */
import { rmSync } from 'node:fs';
import { expect, onTestFinished, test, vi } from 'vitest';
import { Controller } from '../../../src/cluster/control/controller.js';
import { VarveError } from '../../../src/errors/errors.js';
import { FEATURE_LEVEL } from '../../../src/conventions/features.js';
import { FrameType } from '../../../src/rpc/protocol.js';
import { CONTROLLER_TOPIC } from '../../../src/conventions/topic-name.js';
import { eventually, simulateCluster, type TestClient, type TestCluster, until } from '../harness.js';

let ids = 0;
const newId = (): string => `${++ids}`.padStart(32, 'a');

function creation(name: string, topicId = newId(), more: object = {}): object {
  return { type: 'create-topic', name, topicId, partitions: 1, replicas: 0, settings: {}, ...more };
}

function create(client: TestClient, ...what: Parameters<typeof creation>): Promise<unknown> {
  return client.connection.request(FrameType.Command, [creation(...what)]);
}

async function topicsAt(client: TestClient): Promise<string[]> {
  const { header } = await client.connection.request(FrameType.DescribeTopics, [null]);
  return (header[0] as [string][]).map(([name]) => name).sort();
}

async function nodesAt({ connection }: TestClient): Promise<unknown[][]> {
  const { header } = await connection.request(FrameType.DescribeCluster, []).catch(() => ({ header: [] }));
  return (header[3] as unknown[][] | undefined) ?? [];
}

/** Waits until all nodes are registered and know the controller's leader. @returns a client of each */
async function ready(cluster: TestCluster): Promise<TestClient[]> {
  await cluster.leader(CONTROLLER_TOPIC);
  const clients = await Promise.all(cluster.peers.map(({ id }) => cluster.client(id)));
  for (const client of clients)
    await until('all nodes are registered', async () => (await nodesAt(client)).length === clients.length);
  return clients;
}

test('any node accepts commands, and its answers reflect all earlier ones', async () => {
  const cluster = await simulateCluster(3);
  const clients = await ready(cluster);
  const expected = ['events'];
  for (const round of [1, 2]) {
    for (const [i, client] of clients.entries()) {
      const name = `t${round}${i}`;
      await create(client, name);
      expected.push(name);
      for (const other of clients) expect(await topicsAt(other)).toEqual([...expected].sort());
    }
  }
  // The controller activates this feature level automatically once every node supports it.
  const level = async () => (await clients[0]!.connection.request(FrameType.DescribeCluster, [])).header[2];
  await eventually(async () => expect(await level()).toBe(FEATURE_LEVEL));
  await expect(create(clients[0]!, 't10')).rejects.toMatchObject({ code: 'TOPIC_EXISTS' });
});

test('a topic from the node configuration exists even before the controller has registered it', async () => {
  const { submit } = Controller.prototype;
  const held = vi.spyOn(Controller.prototype, 'submit').mockImplementation(function (
    this: Controller,
    command,
    ...rest
  ) {
    if (command.type !== 'adopt-topic') return submit.call(this, command, ...rest);
    return Promise.reject(new VarveError('NOT_LEADER', 'held back by the test'));
  });
  onTestFinished(() => held.mockRestore());
  const [client] = await ready(await simulateCluster(1));
  await expect(topicsAt(client)).rejects.toMatchObject({ code: 'NOT_LEADER' });
  await expect(create(client, 'events')).rejects.toMatchObject({ code: 'TOPIC_EXISTS' });
  held.mockRestore();
  await until('it is registered', () => topicsAt(client).then(Boolean, () => false));
  expect(await topicsAt(client)).toEqual(['events']);
});

test('an invalid command is refused before it reaches the log', async () => {
  const [client] = await ready(await simulateCluster(1));
  await expect(create(client, '../../x')).rejects.toMatchObject({ code: 'INVALID_TOPIC' });
  await expect(create(client, CONTROLLER_TOPIC)).rejects.toMatchObject({ code: 'INVALID_TOPIC' });
  await expect(create(client, 'x', newId(), { partitions: 0 })).rejects.toMatchObject({ code: 'INVALID_ARGUMENT' });
  await expect(create(client, 'x', newId(), { replicas: 2 })).rejects.toMatchObject({ code: 'NOT_ENOUGH_NODES' });
  const wrong = { settings: { segmentBytes: 5 } };
  await expect(create(client, 'x', newId(), wrong)).rejects.toMatchObject({ code: 'INVALID_ARGUMENT' });
  const unknown = { settings: { topicId: newId() } };
  await expect(create(client, 'x', newId(), unknown)).rejects.toMatchObject({ code: 'INVALID_ARGUMENT' });
  await eventually(async () => expect(await topicsAt(client)).toEqual(['events']));
});

test.each([
  { type: 'allocate-producer-ids' },
  { type: 'delete-topic' },
  { type: 'delete-topic', topicId: 'x' },
  { type: 'constructor' },
  { type: 'delete-topic', topicId: newId(), nodes: {} },
])('a client that sends %j is cut off', async (command) => {
  const cluster = await simulateCluster(1);
  const { connection } = await cluster.client(1);
  await expect(connection.request(FrameType.Command, [command])).rejects.toBeDefined();
  await until('the connection is closed', () => !connection.isOpen);
});

test('a node with a new disk follows the controller log as a non-voter, and is registered with that disk', async () => {
  const cluster = await simulateCluster(3);
  await ready(cluster);
  await cluster.stopNode(3);
  await cluster.command(creation('late'));
  rmSync(cluster.directoryOf(3), { recursive: true });
  await cluster.startNode(3);
  const { directoryId } = cluster.node(3).status();
  const client = await cluster.client(3);
  await until('it is registered', async () => (await nodesAt(client)).some((node) => node[1] === directoryId));
  expect(await topicsAt(client)).toContain('late');
  const { voters } = cluster.node(1).replica(CONTROLLER_TOPIC, 0).membership.configuration;
  expect(voters.map(({ directory }) => directory)).not.toContain(directoryId);
});
