/** Clients of a cluster in which a node is down, has stale metadata, or is known under several addresses. */
import { expect, onTestFinished, test } from 'vitest';
import { VarveError } from '../../src/errors/errors.js';
import { Admin, Consumer, Producer } from '../../src/main.js';
import { FrameType } from '../../src/rpc/protocol.js';
import { until } from '../cluster/harness.js';
import { FakeCluster, type FakeRequest } from './fake-cluster.js';

async function opened(nodes: number, topics: { readonly [name: string]: number }): Promise<FakeCluster> {
  const cluster = await FakeCluster.open(nodes, topics);
  onTestFinished(() => cluster.close());
  return cluster;
}

function replyMetadata(
  cluster: FakeCluster,
  { connection, correlationId }: FakeRequest,
  topics: unknown[],
  host = '127.0.0.1',
) {
  const nodes = cluster.nodes.map(({ id, listener }) => [id, id === 1 ? host : '127.0.0.1', listener.port]);
  connection.reply(FrameType.MetadataReply, correlationId, [cluster.clusterId, nodes, topics]);
  return true;
}

test('a request that any node can answer fails over to the next node', async () => {
  const cluster = await opened(2, { t: 1 });
  cluster.intercept = ({ type, connection, correlationId }) => {
    if (type !== FrameType.DescribeTopics) return false;
    connection.reply(FrameType.DescribeTopicsReply, correlationId, [[]]);
    return true;
  };
  cluster.partition().leader = 2;
  const admin = new Admin({ brokers: cluster.brokers });
  onTestFinished(() => admin.close());
  await admin.waitForLeader('t', 0);
  await cluster.kill(1);
  for (let i = 0; i < 3; i++) expect(await admin.listTopics()).toEqual([]);
});

test('a node that has left the cluster is not asked while others answer', async () => {
  const cluster = await opened(3, { t: 1, u: 1 });
  cluster.partition('t').leader = 2;
  cluster.partition('u').leader = 2;
  const admin = new Admin({ brokers: [cluster.brokers[1]!] });
  onTestFinished(() => admin.close());
  await admin.waitForLeader('t', 0);
  const [gone] = cluster.nodes.splice(0, 1);
  onTestFinished(() => gone!.listener.close());
  await admin.waitForLeader('u', 0);
  // A request to the removed node would hang: its machine is gone, or its address has been reused.
  const asked: number[] = [];
  cluster.intercept = ({ type, node, connection, correlationId }) => {
    if (type !== FrameType.DescribeTopics) return false;
    asked.push(node.id);
    connection.reply(FrameType.DescribeTopicsReply, correlationId, [[]]);
    return true;
  };
  for (let i = 0; i < 6; i++) await admin.listTopics();
  expect(asked.sort()).toEqual([2, 2, 2, 3, 3, 3]);
});

test('a working connection is kept when metadata gives its node another host name', async () => {
  const cluster = await opened(2, { t: 1, u: 1, v: 1 });
  let held: (() => void) | undefined;
  cluster.partition('u').leader = 2;
  cluster.partition('v').leader = 2;
  cluster.intercept = (request) => {
    const { type, node, header, proceed } = request;
    if (type === FrameType.Metadata) {
      const rows = (header[0] as string[]).map((name) => {
        return [name, `id-of-${name}`, 'sync', [[cluster.partition(name).leader, 1, [1, 2]]]];
      });
      return replyMetadata(cluster, request, rows, node.id === 2 ? 'localhost' : '127.0.0.1');
    }
    if (type !== FrameType.Produce || node.id !== 1 || held !== undefined) return false;
    held = proceed;
    return true;
  };
  const producer = new Producer({ brokers: cluster.brokers, acks: 1 });
  onTestFinished(() => producer.close());
  const first = producer.send({ topic: 't', value: '0' });
  await until('it is on its way', () => held !== undefined);
  // Each of the two new topics causes a metadata request.
  for (const topic of ['u', 'v', 't']) await producer.send({ topic, value: '1' });
  held!();
  expect(await first).toMatchObject({ topic: 't' });
});

test('one node\'s "unknown topic" is not final while other nodes are unreachable', async () => {
  const cluster = await opened(2, { t: 1 });
  cluster.partition().leader = 2;
  const producer = new Producer({ brokers: cluster.brokers });
  onTestFinished(() => producer.close());
  await producer.send({ topic: 't', value: '0' });
  let refusals = 0;
  cluster.intercept = ({ type, node, connection, correlationId }) => {
    if (type !== FrameType.Metadata || node.id !== 1 || refusals === 3) return false;
    if (++refusals === 3) cluster.partition().moveTo(1);
    connection.replyError(correlationId, new VarveError('UNKNOWN_TOPIC', 'not heard of yet'));
    return true;
  };
  await cluster.kill(2);
  expect(await producer.send({ topic: 't', value: '1' })).toMatchObject({ offset: 1 });
});

test('a stale leader cannot report the log end offset', async () => {
  const cluster = await opened(5, { t: 1 });
  const producer = new Producer({ brokers: cluster.brokers });
  onTestFinished(() => producer.close());
  for (let n = 0; n < 10; n++) await producer.send({ topic: 't', value: `${n}` });
  cluster.partition().moveTo(3);
  cluster.intercept = (request) => {
    const { type, node, connection, correlationId } = request;
    if (node.id > 2) return false;
    if (type === FrameType.Metadata)
      return replyMetadata(cluster, request, [['t', 'id-of-t', 'sync', [[1, 1, [1, 2, 3, 4, 5]]]]]);
    const code = type === FrameType.Fetch ? 'OFFSET_OUT_OF_RANGE' : 'NOT_LEADER';
    connection.replyError(correlationId, new VarveError(code, 'cut off from the others'));
    return true;
  };
  const consumer = new Consumer({ brokers: [cluster.brokers[0]!], topic: 't', partition: 0, from: 8, maxWaitMs: 50 });
  onTestFinished(() => consumer.close());
  expect((await consumer.poll()).map(({ offset }) => offset)).toEqual([8, 9]);
});

test('a closed client opens no connections', async () => {
  const cluster = await opened(3, { t: 1 });
  const admin = new Admin({ brokers: [cluster.brokers[0]!] });
  await admin.waitForLeader('t', 0);
  await admin.close();
  await expect(admin.metadata()).rejects.toMatchObject({ code: 'CLOSED' });
});
