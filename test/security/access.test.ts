/** ACLs that are based on the name in a client's certificate. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import type { AccessRequest } from '../../src/access/access-rules.js';
import { Consumer, Producer } from '../../src/main.js';
import type { Connection } from '../../src/rpc/connection.js';
import { FrameType } from '../../src/rpc/protocol.js';
import { batchOf, startCluster } from '../cluster/harness.js';
import { sharedDirectory } from '../temporary-directory.js';
import { Authority } from './authority.js';

const RULES = `
rules:
  - who: CN:orders
    may: produce
    topics: events
  - who: CN:reports
    may: consume
    topics: events
  - who: CN:alice
    may: admin
`;
const authority = new Authority(sharedDirectory());
const NOT_AUTHORIZED = expect.objectContaining({ code: 'NOT_AUTHORIZED' });

/** A topic creation that cannot succeed. Only authorized clients get its error instead of a denial. */
function creationOf(name: string): object {
  return { type: 'create-topic', name, topicId: 'a'.repeat(32), partitions: 1, replicas: 99, settings: {} };
}

/** Returns the response that a client gets to each kind of request about a topic. */
async function answers(connection: Connection, topic: string): Promise<Record<string, string>> {
  const bytes = batchOf('x');
  const requests: Record<string, [type: number, header: unknown[], body?: Buffer[]]> = {
    produce: [FrameType.Produce, [-1, 5000, [[topic, 0, bytes.length]]], [bytes]],
    fetch: [FrameType.Fetch, [topic, 0, 0, 1000, 0, 0]],
    listOffsets: [FrameType.ListOffsets, [topic, 0, -2]],
    endOfEpoch: [FrameType.EndOfEpoch, [topic, 0, 1]],
    commit: [FrameType.CommitPositions, ['billing', 'me', 1, [[topic, 'id', 0, 1, 0, 0]]]],
    metadata: [FrameType.Metadata, [[topic]]],
    deleteRecords: [FrameType.DeleteRecords, [topic, 0, 0]],
    describe: [FrameType.DescribeReplica, [topic, 0]],
    assign: [FrameType.AssignReplicas, [topic, 0, []]],
    transfer: [FrameType.TransferLeadership, [topic, 0, 1]],
    unclean: [FrameType.AllowUncleanRecovery, [topic, 0, 0, 0]],
    status: [FrameType.Status, []],
    createTopic: [FrameType.Command, [creationOf(topic)]],
    describeCluster: [FrameType.DescribeCluster, []],
  };
  const told: Record<string, string> = {};
  for (const [name, [type, header, body]] of Object.entries(requests)) {
    told[name] = await connection.request(type, header, body).then(
      ({ header: reply }) => (name === 'produce' ? (reply as [[string][]])[0][0]![0] : ''),
      (error: { code: string }) => error.code,
    );
  }
  return told;
}

test('each request is allowed only to the principals that the ACLs name', async () => {
  const accessFile = join(authority.directory, 'access.yaml');
  writeFileSync(accessFile, RULES);
  const cluster = await startCluster(1, (id) => ({ tls: authority.node(id), accessFile }));
  await cluster.leader();
  const allowed = async (name: string, topic = 'events'): Promise<string[]> => {
    const { connection } = await cluster.client(1, authority.client(name));
    const told = await answers(connection, topic);
    return Object.keys(told).filter((request) => told[request] !== 'NOT_AUTHORIZED');
  };
  expect(await allowed('orders')).toEqual(['produce', 'metadata']);
  expect(await allowed('reports')).toEqual(['fetch', 'listOffsets', 'endOfEpoch', 'commit', 'metadata']);
  const admin = [
    'metadata',
    'deleteRecords',
    'describe',
    'assign',
    'transfer',
    'unclean',
    'status',
    'createTopic',
    'describeCluster',
  ];
  expect(await allowed('alice')).toEqual(admin);
  expect(await allowed('mallory')).toEqual([]);
  // A denial does not reveal whether the topic exists.
  expect(await allowed('orders', 'another')).toEqual([]);
  // A reserved topic name is refused before the ACLs are checked.
  expect(await allowed('orders', '__controller')).toEqual(['createTopic']);
  expect(await allowed('alice', '__controller')).toEqual(expect.arrayContaining(['fetch', 'describe']));
});

test("an in-process client has the node's identity; a client that may consume can commit", async () => {
  const cluster = await startCluster(1, (id) => ({
    tls: authority.node(id),
    authorize: ({ names, operation, topic }) =>
      names.includes('CN:reports') && operation === 'consume' && topic === 'events',
  }));
  const producer = new Producer({ node: cluster.node(1) });
  await producer.send({ topic: 'events', value: 'a' });
  await producer.close();
  const { host, port } = cluster.peers[0]!;
  const consumer = new Consumer({
    brokers: [`${host}:${port}`],
    tls: authority.client('reports'),
    topic: 'events',
    name: 'billing',
  });
  expect(await consumer.poll()).toHaveLength(1);
  await consumer.commit();
  await consumer.close();
});

test('a client that lists all topics sees only those on which it has a right', async () => {
  const cluster = await startCluster(1, (id) => ({
    tls: authority.node(id),
    topics: [{ name: 'open' }, { name: 'closed' }],
    authorize: ({ topic }) => topic === 'open',
  }));
  const { connection } = await cluster.client(1, authority.client('orders'));
  const namesIn = async (topics: string[] | null): Promise<string[]> => {
    const { header } = await connection.request(FrameType.Metadata, [topics]);
    return (header[2] as [string][]).map(([name]) => name);
  };
  expect(await namesIn(null)).toEqual(['open']);
  expect(await namesIn(['closed', 'open'])).toEqual(['open']);
  await expect(namesIn(['closed'])).rejects.toEqual(NOT_AUTHORIZED);
});

test('new ACLs apply to open connections; an invalid file changes nothing', async () => {
  const accessFile = join(authority.directory, 'access.yaml');
  writeFileSync(accessFile, RULES);
  const cluster = await startCluster(1, (id) => ({ tls: authority.node(id), accessFile }));
  await cluster.leader();
  const client = await cluster.client(1, authority.client('orders'));
  const reload = (text: string): void => {
    writeFileSync(accessFile, text);
    cluster.node(1).reload();
  };
  await client.produce(batchOf('a'));
  reload(RULES.replace('may: produce', 'may: everything'));
  expect(cluster.events.at(-1)).toMatchObject({
    event: 'access-rules-refused',
    details: { message: expect.stringMatching(/access\.yaml:4: "everything" is not an operation/) },
  });
  await client.produce(batchOf('b'));
  reload(RULES.replace('CN:orders', 'CN:nobody'));
  await expect(client.produce(batchOf('c'))).rejects.toEqual(NOT_AUTHORIZED);
  expect(cluster.node(1).replica('events', 0).log.end).toBe(cluster.node(1).replica('events', 0).highWatermark);
});

test('a hook that returns a promise denies access, and clients without certificates have no name', async () => {
  const asked: AccessRequest[] = [];
  const cluster = await startCluster(1, {
    authorize: (request) => {
      asked.push(request);
      return Promise.resolve(true) as unknown as boolean;
    },
  });
  await cluster.leader();
  const client = await cluster.client(1);
  await expect(client.produce(batchOf('a'))).rejects.toEqual(NOT_AUTHORIZED);
  await expect(client.produce(batchOf('a'))).rejects.toEqual(NOT_AUTHORIZED);
  expect(asked).toEqual([{ names: [], operation: 'produce', topic: 'events' }]);
});

test("a state machine's log is read only with admin on the cluster, whatever the rules say of its topic", async () => {
  const cluster = await startCluster(1, (id) => ({
    tls: authority.node(id),
    machines: { idle: () => ({ apply: () => null, snapshot: () => null, restore: () => {} }) },
    authorize: ({ names, operation }) => operation === 'consume' || names.includes('CN:alice'),
  }));
  await cluster.node(1).cluster.createTopic('state', { machine: 'idle' });
  await cluster.node(1).machine('state', 0).submit('secret');
  const fetch = async (name: string) => {
    const { connection } = await cluster.client(1, authority.client(name));
    return (await answers(connection, 'state')).fetch;
  };
  expect(await fetch('reports')).toBe('NOT_AUTHORIZED');
  expect(await fetch('alice')).toBe('');
});
