/** Share groups over the wire, on one node. test/clients/kafka compares the error cases with Kafka's. */
import { expect, onTestFinished, test } from 'vitest';
import { IncrementalAlterConfigs } from '../../../../src/brokers/kafka/protocol/apis/admin.js';
import { FindCoordinator, ListGroups, OffsetCommit } from '../../../../src/brokers/kafka/protocol/apis/groups.js';
import * as apis from '../../../../src/brokers/kafka/protocol/apis/share.js';
import { Errors } from '../../../../src/brokers/kafka/protocol/errors.js';
import { ShareGroup } from '../../../../src/brokers/kafka/groups/machine/share-group.js';
import { Admin, BatchBuilder } from '../../../../src/main.js';
import { until, useKafka } from '../support/cluster.js';

const kafka = useKafka({
  kafka: { consumerSessionTimeoutMs: 3_600_000, offsetsRetentionMs: 1, offsetsRetentionCheckMs: 50 },
});

function append(
  topic: string,
  count: number,
  timestamp = Date.now(),
  producer?: Parameters<BatchBuilder['finish']>[0],
) {
  const builder = new BatchBuilder();
  for (let i = 0; i < count; i++) builder.append(timestamp, null, 'x');
  return kafka.node().partition(topic, 0).append(builder.finish(producer));
}

async function memberOf(groupId: string, memberId: string, topic: { name: string; topicId: string }, configs = {}) {
  const client = await kafka.connect();
  const entries = Object.entries<string>({
    'share.auto.offset.reset': 'earliest',
    'share.record.lock.duration.ms': '60000',
    ...configs,
  });
  const resources = [
    { resourceType: 32, resourceName: groupId, configs: entries.map(([name, value]) => ({ name, value })) },
  ];
  expect((await client.send(IncrementalAlterConfigs, 1, { resources })).responses[0].errorCode).toBe(0);
  const beat = (memberEpoch: number) =>
    client.send(apis.ShareGroupHeartbeat, 1, { groupId, memberId, memberEpoch, subscribedTopicNames: [topic.name] });
  await client.send(FindCoordinator, 1, { key: groupId });
  await until('the member has joined', async () => (await beat(0)).errorCode === Errors.NONE);
  let shareSessionEpoch = 0;
  /** @returns the acquired ranges, as "first-last#deliveries" */
  const fetch = async (fields = {}, acknowledgementBatches = []) => {
    const topics = [{ topicId: topic.topicId, partitions: [{ acknowledgementBatches }] }];
    const request = { groupId, memberId, shareSessionEpoch: shareSessionEpoch++, maxRecords: 1000, topics, ...fields };
    const { errorCode, responses } = await client.send(apis.ShareFetch, 2, request);
    const { acquiredRecords = [], ...result } = responses[0]?.partitions[0] ?? {};
    expect(errorCode || result.errorCode || result.acknowledgeErrorCode || 0).toBe(0);
    return acquiredRecords.map((each) => `${each.firstOffset}-${each.lastOffset}#${each.deliveryCount}`);
  };
  return { client, beat, fetch };
}

const accept = (firstOffset: number, lastOffset: number) => [{ firstOffset, lastOffset, acknowledgeTypes: [1] }];
const WAIT = { maxWaitMs: 600_000, minBytes: 1 };

test('an acknowledgement frees room under the record lock limit, and a closed connection releases its records to a waiting member', async () => {
  const topic = await kafka.createTopic();
  for (const count of [100, 5]) await append(topic.name, count);
  const configs = { 'share.partition.max.record.locks': '100' };
  const [a, b] = [await memberOf('window', 'a', topic, configs), await memberOf('window', 'b', topic, configs)];
  expect([await a.fetch(), await b.fetch()]).toEqual([['0-99#1'], []]);
  expect(await a.fetch({ ...WAIT, shareAcquireMode: 1 }, accept(1, 2))).toEqual(['100-101#1']);
  const waiting = b.fetch(WAIT);
  a.client.close();
  expect(await waiting).toEqual(['0-0#2', '3-101#2']);
});

test('a share group can start at a timestamp, skips aborted records and markers, and waits for minBytes', async () => {
  const topic = await kafka.createTopic({ offsets: 'dense' });
  const producer = { producerId: 7, producerEpoch: 0, baseSequence: 0, transactional: true };
  await append(topic.name, 1, 1000);
  await append(topic.name, 1);
  await append(topic.name, 2, Date.now(), producer);
  await kafka
    .node()
    .partition(topic.name, 0)
    .endTransaction({ producerId: 7, producerEpoch: 0, coordinatorEpoch: 0, result: 'abort' });
  await append(topic.name, 1);
  const configs = { 'share.auto.offset.reset': 'by_duration:P1D', 'share.isolation.level': 'read_committed' };
  const member = await memberOf('committed', 'a', topic, configs);
  expect(await member.fetch()).toEqual(['1-1#1', '5-5#1']);
  const waiting = member.fetch({ ...WAIT, minBytes: 500 });
  for (const count of [1, 100]) await append(topic.name, count);
  expect(await waiting).toEqual(['6-106#1']);
});

test("a share fetch returns one second's worth of the client's quota, and reports the wait", async () => {
  const topic = await kafka.createTopic();
  for (let batch = 0; batch < 3; batch++) await append(topic.name, 100);
  const { client } = await memberOf('limited', 'a', topic);
  await kafka.node().quotas.change([{ user: null, consumeBytesPerSecond: 1 }]);
  onTestFinished(() => kafka.node().quotas.change([{ user: null, consumeBytesPerSecond: null }]));
  const topics = [{ topicId: topic.topicId, partitions: [{}] }];
  const request = { groupId: 'limited', memberId: 'a', shareSessionEpoch: 0, maxRecords: 1000, topics, ...WAIT };
  const { throttleTimeMs, responses } = await client.send(apis.ShareFetch, 2, request);
  const { acquiredRecords, records } = responses[0].partitions[0];
  expect(acquiredRecords).toMatchObject([{ firstOffset: 0, lastOffset: 99 }]);
  expect(throttleTimeMs / 1000 / Buffer.concat([records].flat()).length).toBeCloseTo(1, 0);
});

test('a share group without members outlasts the retention of offsets, and continues with its backlog', async () => {
  const topic = await kafka.createTopic();
  await append(topic.name, 2);
  const first = await memberOf('paused', 'a', topic);
  await first.fetch();
  await first.fetch({}, accept(0, 1));
  await first.beat(-1);
  await append(topic.name, 3);
  // A consumer group that expires shows that a clean-up has run.
  for (const groupId of ['brief-1', 'brief-2', 'brief-3']) {
    const topics = [{ name: topic.name, partitions: [{ committedOffset: 1 }] }];
    await first.client.send(OffsetCommit, 8, { groupId, topics });
    const isListed = async () =>
      (await first.client.send(ListGroups, 4, {})).groups.some((group) => group.groupId === groupId);
    await until('the consumer group has expired', async () => !(await isListed()));
  }
  const second = await memberOf('paused', 'b', topic, { 'share.auto.offset.reset': 'latest' });
  expect(await second.fetch()).toEqual(['2-4#1']);
});

test('operators see a share group, and can reset and delete it once it is empty', async () => {
  const topic = await kafka.createTopic();
  await append(topic.name, 5);
  const member = await memberOf('operated', 'a', topic);
  await member.fetch();
  await member.fetch({}, accept(0, 1));
  const { host, port } = kafka.node().options.listen;
  const admin = new Admin({ brokers: [`${host}:${port}`] });
  onTestFinished(() => admin.close());
  expect(await admin.describeGroups(['operated'])).toMatchObject([{ protocol: 'kafka-share', lag: 3 }]);
  const held = (await kafka.node().addedMetrics()).find(({ name }) => name === 'varve_share_held_records');
  expect(held.samples).toContainEqual([3, { protocol: 'kafka-share', group: 'operated' }]);
  await expect(admin.deleteGroup('operated')).rejects.toMatchObject({ code: 'GROUP_IN_USE' });
  await expect(admin.resetGroup('operated', { to: 'earliest' })).rejects.toMatchObject({ code: 'GROUP_IN_USE' });
  await member.beat(-1);
  await admin.resetGroup('operated', { to: 'earliest' });
  expect(await member.fetch()).toEqual(['0-4#1']);
  await admin.deleteGroup('operated');
  expect((await admin.describeGroups()).map(({ name }) => name)).not.toContain('operated');
});

test.each([
  [2, ['0 2 4', '1 3']],
  [6, ['0', '1', '2', '3', '4', '0']],
])('five partitions are spread over %i members, also after a snapshot', (count, expected) => {
  const group = new ShareGroup();
  const profile = { clientId: '', clientHost: '', rackId: null, topicNames: ['t'] };
  for (let i = 0; i < count; i++)
    group.join({ type: 'share-join', group: 'g', memberId: `m${i}`, instanceId: null, profile });
  group.setTopics([{ name: 't', topicId: 'id', partitions: 5 }]);
  const restored = ShareGroup.restore(structuredClone(group.snapshot()));
  expect([...restored.members.keys()].map((id) => restored.assignmentOf(id)[0][1].join(' '))).toEqual(expected);
});
