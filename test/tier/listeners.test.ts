/** Every listener reads records that only a slow object store has. Each has its own topic, so the cache is cold. */
import { beforeAll, expect, onTestFinished, test } from 'vitest';
import { IncrementalAlterConfigs } from '../../src/brokers/kafka/protocol/apis/admin.js';
import { FindCoordinator } from '../../src/brokers/kafka/protocol/apis/groups.js';
import { ListOffsets } from '../../src/brokers/kafka/protocol/apis/data.js';
import { ShareFetch, ShareGroupHeartbeat } from '../../src/brokers/kafka/protocol/apis/share.js';
import { systemEnvironment } from '../../src/system/environment.js';
import { amqpMachines, listenAmqp } from '../../src/exports/amqp.js';
import { listenRocketmq, rocketmqMachines } from '../../src/exports/rocketmq.js';
import { listenHttp } from '../../src/http/main.js';
import { openQueues } from '../../src/queue/main.js';
import { joined } from './tiered-cluster.js';
import { TwinObjectStore } from '../../torture/twin/twin-object-store.js';
import { until, useKafka } from '../brokers/kafka/support/cluster.js';
import { TestClient } from '../brokers/rocketmq/client.js';
import { GrpcClient, texts } from '../brokers/rocketmq/grpc-client.js';
import { Session, subscribe, text } from '../clients/amqp/amqplib/session.mjs';
import { batchOf } from '../cluster/harness.js';

const VALUES = ['first', 'second', 'local'];
const store = new TwinObjectStore(systemEnvironment);
const kafka = useKafka({
  node: {
    objectStore: joined(store, new TwinObjectStore(systemEnvironment)),
    machines: { ...amqpMachines, ...rocketmqMachines },
  },
});

beforeAll(async () => {
  const node = kafka.node();
  await openQueues(node, { shards: 1 });
  const offload = async (name: string): Promise<void> => {
    await kafka.createTopic({ name, offsets: 'dense', localRetentionBytes: 0, segmentMs: 100 });
    const partition = node.partition(name, 0);
    const { log } = node.replica(name, 0);
    for (const value of VALUES.slice(0, 2)) await partition.append(batchOf(value));
    await until(`${name} is remote`, () => {
      log.reconfigure(log.options);
      return partition.tier?.local.offset === 2;
    });
    // The last record is never uploaded, since the tests count the store's reads and an upload is read back.
    await node.cluster.alterTopic(name, { localRetentionBytes: 2 ** 30, segmentMs: 3_600_000 });
    await until(`${name} has the new settings`, () => log.options.segmentMs === 3_600_000);
    await partition.append(batchOf(VALUES[2]));
  };
  await Promise.all(['share', 'stream', 'stalled', 'classic', 'grpc', 'http', 'time-a', 'time-b'].map(offload));
  // This latency is longer than a share fetch waits for one partition.
  store.latencyMs = 60;
});

function closing<T extends { close(): unknown }>(resource: T): T {
  onTestFinished(async () => void (await resource.close()));
  return resource;
}

async function streamReader() {
  const { port } = closing(await listenAmqp(kafka.node(), { allowAnonymous: true }));
  const channel = await closing(new Session([`127.0.0.1:${port}`], '')).channel();
  await channel.prefetch(10);
  return async (name: string, from: string | number) => {
    await channel.assertQueue(name, { arguments: { 'x-queue-type': 'stream' } });
    return subscribe(channel, name, { arguments: { 'x-stream-offset': from } });
  };
}

test('a share group acquires remote records', async () => {
  const client = await kafka.connect();
  const member = { groupId: 'group', memberId: 'member' };
  const configs = [{ name: 'share.auto.offset.reset', value: 'earliest' }];
  await client.send(IncrementalAlterConfigs, 1, { resources: [{ resourceType: 32, resourceName: 'group', configs }] });
  await client.send(FindCoordinator, 1, { key: 'group' });
  const join = { ...member, memberEpoch: 0, subscribedTopicNames: ['share'] };
  await until('the member has joined', async () => (await client.send(ShareGroupHeartbeat, 1, join)).errorCode === 0);
  const topics = [{ topicId: kafka.node().partition('share', 0).topicId, partitions: [{}] }];
  const request = { ...member, shareSessionEpoch: 0, maxRecords: 10, maxWaitMs: 600_000, minBytes: 1, topics };
  const [{ acquiredRecords, records }] = (await client.send(ShareFetch, 2, request)).responses[0].partitions;
  expect(acquiredRecords).toEqual([{ firstOffset: 0, lastOffset: 1, deliveryCount: 1 }]);
  for (const value of VALUES.slice(0, 2)) expect(Buffer.concat([records].flat()).includes(value)).toBe(true);
});

test("Kafka's searches by time in several partitions reach the store together", async () => {
  const client = await kafka.connect();
  const held = new Set<string>();
  store.faultOf = (operation, key) => (operation === 'get' && held.add(key) ? 'hang' : undefined);
  const topics = ['time-a', 'time-b'].map((name) => ({ name, partitions: [{ partitionIndex: 0, timestamp: 0 }] }));
  const reply = client.send(ListOffsets, 1, { replicaId: -1, topics });
  await until('both searches wait for the store', () => store.hangingCalls === 2);
  store.faultOf = () => undefined;
  store.release();
  expect((await reply).topics.map(({ partitions }) => partitions[0].offset)).toEqual([0, 0]);
  expect(held.size).toBe(2);
});

test('a stream delivers remote records', async () => {
  const { take } = await (await streamReader())('stream', 'first');
  expect((await take(3)).map(text)).toEqual(VALUES);
});

test("a stream's consumer that waits for the store does not delay one of local records", async () => {
  const consume = await streamReader();
  store.faultOf = (operation) => (operation === 'get' ? 'hang' : undefined);
  const recover = (): void => {
    store.faultOf = () => undefined;
    store.release();
  };
  onTestFinished(recover);
  const { get } = store.calls;
  const stalled = await consume('stalled', 'first');
  await until('the read hangs', () => store.hangingCalls > 0);
  let isWaiting = true;
  const waiting = kafka.node().partition('stalled', 0).read(0);
  waiting.catch(() => (isWaiting = false));
  expect((await (await consume('stalled', 2)).take(1)).map(text)).toEqual(['local']);
  expect([isWaiting, store.calls.get]).toEqual([true, get + 1]);
  recover();
  expect((await stalled.take(3)).map(text)).toEqual(VALUES);
});

test("both of RocketMQ's protocols deliver remote records", async () => {
  const { port } = closing(await listenRocketmq(kafka.node()));
  expect((await new TestClient(port).read('classic', 3)).map(({ body }) => String(body))).toEqual(VALUES);
  expect(texts(await new GrpcClient(port).take('grpc', 3))).toEqual(VALUES);
});

test('the console lists remote records', async () => {
  const { port } = closing(await listenHttp(kafka.node(), { users: { root: 'secret' } }));
  const headers = { authorization: `Basic ${btoa('root:secret')}` };
  const values: string[] = [];
  for (let query = new URLSearchParams({ topic: 'http', from: 'earliest' }); values.length < VALUES.length; ) {
    const page = await (await fetch(`http://127.0.0.1:${port}/v1/topic/records?${query}`, { headers })).json();
    expect(page.failures).toEqual([]);
    values.push(...page.records.map(({ value }) => value.data));
    query = new URLSearchParams({ topic: 'http', cursor: page.cursor });
  }
  expect(values).toEqual(VALUES);
});
