/** The group APIs over the wire, on one node. */
import { describe, expect, onTestFinished, test } from 'vitest';
import { GROUP_TOPIC } from '../../../../src/brokers/kafka/coordinator/coordinator-topic.js';
import { partitionOf } from '../../../../src/brokers/kafka/coordinator/homes.js';
import * as apis from '../../../../src/brokers/kafka/protocol/apis/groups.js';
import { Errors } from '../../../../src/brokers/kafka/protocol/errors.js';
import { Admin } from '../../../../src/main.js';
import { groupLagMetrics } from '../../../../src/metrics/group-lag.js';
import { batchOf } from '../../../cluster/harness.js';
import { TestKafka, until, useKafka } from '../support/cluster.js';
import { LONG_MS, membersOf } from './members.js';

const kafka = useKafka({
  kafka: { groupMinSessionTimeoutMs: 10, consumerSessionTimeoutMs: LONG_MS },
  families: [
    {
      start({ hooks }) {
        hooks.allowed = (_context, _operation, type, name) => type !== 'cluster' && !name.includes('secret');
      },
    },
  ],
});
const { Client, Classic, Consumer, stablePair } = membersOf(kafka);

test('keys map to partitions by Java’s string hash', () => {
  // The hash codes are 99162322, 0 and -2^31.
  expect(['hello', '', 'polygenelubricants'].map(partitionOf)).toEqual([4, 0, 0]);
});

test('FindCoordinator checks the right on the group or transactional id', async () => {
  const connection = await kafka.connect();
  const find = async (keyType) =>
    (await connection.send(apis.FindCoordinator, 6, { keyType, coordinatorKeys: ['secret'] })).coordinators[0];
  expect((await Promise.all([0, 1, 9].map(find))).map(({ errorCode }) => errorCode)).toEqual([
    Errors.GROUP_AUTHORIZATION_FAILED,
    Errors.TRANSACTIONAL_ID_AUTHORIZATION_FAILED,
    Errors.INVALID_REQUEST,
  ]);
});

describe('the classic protocol', () => {
  test('rebalances for a new member, and fences the old generation', async () => {
    const topic = await kafka.createTopic();
    const [a, b] = await stablePair('pair');
    expect([a.epoch, a.joined.leader, a.joined.members.length, b.joined.members.length]).toEqual([2, a.memberId, 2, 0]);
    expect(await a.describe()).toMatchObject({
      groupState: 'Stable',
      protocolData: 'range',
      members: [{ clientHost: '/127.0.0.1' }, {}],
    });
    expect(await a.commit(topic, 1)).toBe(Errors.NONE);
    expect(await a.commit(topic, 2, { generationIdOrMemberEpoch: 1 })).toBe(Errors.ILLEGAL_GENERATION);
    expect(await new Client('pair').commit(topic, 3)).toBe(Errors.UNKNOWN_MEMBER_ID);
    expect(await a.delete()).toBe(Errors.NON_EMPTY_GROUP);
    const left = await a.send(apis.LeaveGroup, 5, { members: [a, b, a].map(({ memberId }) => ({ memberId })) });
    expect(left.members.map(({ errorCode }) => errorCode)).toEqual([0, 0, Errors.UNKNOWN_MEMBER_ID]);
    expect([(await a.describe()).groupState, await a.offsets()]).toEqual(['Empty', [`${topic.name}@1`]]);
    expect(await a.delete()).toBe(Errors.NONE);
    expect([(await a.describe()).groupState, (await a.describe(6)).errorCode]).toEqual([
      'Dead',
      Errors.GROUP_ID_NOT_FOUND,
    ]);
  });

  test('refuses an invalid JoinGroup', async () => {
    const join = async (groupId, fields, memberId = '') =>
      (await Object.assign(new Classic(groupId, fields), { memberId }).join()).errorCode;
    expect(await join('')).toBe(Errors.INVALID_GROUP_ID);
    expect(await join('bad', { sessionTimeoutMs: 9 })).toBe(Errors.INVALID_SESSION_TIMEOUT);
    expect(await join('bad', { protocols: [] })).toBe(Errors.INCONSISTENT_GROUP_PROTOCOL);
    expect(await join('bad', {}, 'made-up')).toBe(Errors.UNKNOWN_MEMBER_ID);
  });

  test('removes a member that stops heartbeating, of any protocol type', async () => {
    const member = new Classic('silent', { sessionTimeoutMs: 20, protocolType: 'connect' });
    expect((await member.join(0)).generationId).toBe(1);
    await until('the group is empty', async () => (await member.describe()).groupState === 'Empty');
    expect((await member.describe()).protocolType).toBe('connect');
  });

  test('lets a static member restart without a rebalance, and fences its old instance', async () => {
    const [a, b] = await stablePair('static', { groupInstanceId: 'a' });
    const [second, third] = [0, 1].map(() => new Classic('static', { groupInstanceId: 'a' }));
    expect(await second.join(5)).toMatchObject({ generationId: 2, leader: a.memberId, members: [] });
    expect(await third.join()).toMatchObject({ generationId: 2, leader: third.memberId, skipAssignment: true });
    expect(await third.sync()).toBe(a.memberId);
    expect([await a.heartbeat(), await b.heartbeat()]).toEqual([Errors.FENCED_INSTANCE_ID, Errors.NONE]);
  });
});

describe('offsets', () => {
  test('are checked partition by partition, and read in every version', async () => {
    const [topic, client] = [await kafka.createTopic(), new Client('simple')];
    expect(await client.commit(topic, 1, { generationIdOrMemberEpoch: 1 })).toBe(Errors.ILLEGAL_GENERATION);
    expect(await client.commit(topic, 1, { generationIdOrMemberEpoch: 1, version: 9 })).toBe(Errors.GROUP_ID_NOT_FOUND);
    expect(await client.commit({ name: 'missing' }, 1)).toBe(Errors.UNKNOWN_TOPIC_OR_PARTITION);
    expect(await client.commit({ topicId: '1'.repeat(32) }, 1, { version: 10 })).toBe(Errors.UNKNOWN_TOPIC_ID);
    expect(await client.commit(topic, 1, { partition: { partitionIndex: 1 } })).toBe(Errors.UNKNOWN_TOPIC_OR_PARTITION);
    expect(await client.commit(topic, 1, { partition: { committedMetadata: 'x'.repeat(4097) } })).toBe(
      Errors.OFFSET_METADATA_TOO_LARGE,
    );
    expect(await client.commit(topic, 7, { version: 10, partition: { committedMetadata: 'note' } })).toBe(Errors.NONE);
    const topics = [{ ...topic, partitionIndexes: [0, 1] }];
    for (let version = 1; version <= 10; version++) {
      const response = await client.send(apis.OffsetFetch, version, {
        topics,
        groups: [{ groupId: 'simple', topics }],
      });
      expect((response.groups[0] ?? response).topics[0].partitions).toMatchObject([
        { committedOffset: 7, metadata: 'note', errorCode: 0 },
        { committedOffset: -1, metadata: '', errorCode: 0 },
      ]);
    }
  });

  test('of a deleted topic do not apply to a new one of its name', async () => {
    const [topic, client] = [await kafka.createTopic(), new Client('recreated')];
    await client.commit(topic, 7);
    await kafka.node().cluster.deleteTopic(topic.name);
    await kafka.createTopic({ name: topic.name });
    expect(await client.offsets()).toEqual([]);
  });

  test('can be deleted unless their topic is subscribed', async () => {
    const [used, unused] = [await kafka.createTopic(), await kafka.createTopic()];
    const member = new Consumer('deleting', { subscribedTopicNames: [used.name] });
    await member.heartbeat();
    for (const topic of [used, unused]) await member.commit(topic, 1, { version: 9 });
    const topics = [used.name, unused.name, 'missing', 'secret'].map((name) => ({
      name,
      partitions: [{ partitionIndex: 0 }],
    }));
    expect(
      (await member.send(apis.OffsetDelete, 0, { topics })).topics.map(({ partitions }) => partitions[0].errorCode),
    ).toEqual([
      Errors.GROUP_SUBSCRIBED_TO_TOPIC,
      Errors.NONE,
      Errors.UNKNOWN_TOPIC_OR_PARTITION,
      Errors.TOPIC_AUTHORIZATION_FAILED,
    ]);
    expect(await member.offsets()).toEqual([`${used.name}@1`]);
  });
});

describe('KIP-848', () => {
  test('hands a partition over only after its owner has given it up', async () => {
    const topic = await kafka.createTopic({ partitions: 2 });
    const [a, b] = [0, 1].map(() => new Consumer('handover', { subscribedTopicNames: [topic.name] }));
    const steps = [];
    for (const member of [a, b, a, b, a, b]) steps.push(await member.heartbeat());
    expect(steps).toEqual([[0, 1], [], [0], [], [0], [1]]);
    const [group] = (await a.send(apis.ConsumerGroupDescribe, 1, { groupIds: ['handover'] })).groups;
    expect(group).toMatchObject({ groupState: 'Stable', assignorName: 'uniform', groupEpoch: a.epoch });
    expect(group.members[1].assignment.topicPartitions).toEqual([
      { topicId: topic.topicId, topicName: topic.name, partitions: [1] },
    ]);
    expect((await new Classic('handover').join()).errorCode).toBe(Errors.INCONSISTENT_GROUP_PROTOCOL);
    await b.heartbeat({ memberEpoch: -1 });
    await kafka.node().cluster.addPartitions(topic.name, 3);
    await until('a has all partitions', async () => (await a.heartbeat()).length === 3);
    await a.heartbeat({ memberEpoch: -1 });
    expect((await new Classic('handover').join()).errorCode).toBe(Errors.NONE);
    expect(await new Consumer('handover', a.fields).heartbeat()).toBe(Errors.GROUP_ID_NOT_FOUND);
  });

  test('keeps the partitions of a static member for its next instance', async () => {
    const topic = await kafka.createTopic();
    const [old, next] = [0, 1].map(
      () => new Consumer('instances', { subscribedTopicNames: [topic.name], instanceId: 'i' }),
    );
    const other = new Consumer('instances', { subscribedTopicNames: [topic.name] });
    for (const member of [old, other, old]) await member.heartbeat();
    expect(await next.heartbeat()).toBe(Errors.UNRELEASED_INSTANCE_ID);
    await old.heartbeat({ memberEpoch: -2 });
    expect([await other.heartbeat(), await next.heartbeat(), next.epoch]).toEqual([[], [0], other.epoch]);
    expect(await old.heartbeat({ memberEpoch: next.epoch })).toBe(Errors.FENCED_INSTANCE_ID);
  });

  test('subscribes to the topics that match a regular expression and that the member may describe', async () => {
    // A backtracking engine would not finish on this name.
    for (const name of ['a'.repeat(200), 'aaab-secret']) await kafka.createTopic({ name });
    const member = new Consumer('regex', { subscribedTopicRegex: '(a+)+b.*' });
    expect(await member.heartbeat()).toEqual([]);
    const { topicId } = await kafka.createTopic({ name: 'aab' });
    await until('it is assigned', async () => (await member.heartbeat()).length > 0);
    expect(member.assigned).toEqual([{ topicId, partitions: [0] }]);
    for (const subscribedTopicRegex of ['(', '(a)\\1', `(${'a?'.repeat(500)}){1000}`]) {
      expect(await member.heartbeat({ subscribedTopicRegex })).toBe(Errors.INVALID_REGULAR_EXPRESSION);
    }
  });

  test('removes a member that stops heartbeating', async () => {
    const impatient = new TestKafka({ kafka: { consumerSessionTimeoutMs: 20 } });
    onTestFinished(() => impatient.close());
    await impatient.open();
    const member = new (membersOf(impatient).Consumer)('silent', { subscribedTopicNames: ['t'] });
    await member.heartbeat();
    await until('the group is empty', async () => {
      return (
        (await member.send(apis.ConsumerGroupDescribe, 1, { groupIds: ['silent'] })).groups[0].groupState === 'Empty'
      );
    });
  });

  test('refuses an invalid heartbeat', async () => {
    const heartbeat = (fields) => new Consumer('refused', { subscribedTopicNames: ['t'] }).heartbeat(fields);
    for (const fields of [
      { memberId: '' },
      { rebalanceTimeoutMs: -1 },
      { topicPartitions: null },
      { subscribedTopicNames: null },
      { memberEpoch: -2 },
    ]) {
      expect(await heartbeat(fields)).toBe(Errors.INVALID_REQUEST);
    }
    expect(await heartbeat({ serverAssignor: 'constructor' })).toBe(Errors.UNSUPPORTED_ASSIGNOR);
    expect(await heartbeat({ subscribedTopicNames: ['secret'] })).toBe(Errors.TOPIC_AUTHORIZATION_FAILED);
    expect(await heartbeat({ memberEpoch: 3 })).toBe(Errors.GROUP_ID_NOT_FOUND);
  });
});

test('every request needs a right on its group, and ListGroups shows only such groups', async () => {
  await new Classic('listed').join();
  const hidden = { type: 'commit', group: 'secret', memberId: '', instanceId: null, epoch: -1, topics: [] };
  await kafka.node().machine(GROUP_TOPIC.name, partitionOf('secret')).submit(hidden);
  const connection = await kafka.connect();
  const topics = [{ name: 't', partitions: [{}] }];
  const body = { groupId: 'secret', groups: ['secret'], groupIds: ['secret'], groupsNames: ['secret'], topics };
  for (const api of Object.values(apis).filter((each) => 'key' in each && !/^(Find|List)/.test(each.name))) {
    const response = await connection.send(api, /^Offset(Commit|Fetch)$/.test(api.name) ? 2 : 0, body);
    expect(JSON.stringify(response), api.name).toContain(`"errorCode":${Errors.GROUP_AUTHORIZATION_FAILED}`);
  }
  const list = async (groupId, filters) =>
    (await new Client(groupId).send(apis.ListGroups, 5, filters)).groups.map((each) => each.groupId);
  expect(await list('listed', { statesFilter: ['completingrebalance'], typesFilter: ['Classic'] })).toContain('listed');
  expect(await list('listed', { statesFilter: ['Stable'] })).not.toContain('listed');
  expect(await list('listed', {})).not.toContain('secret');
});

test('Admin and the lag metric show a Kafka group beside a native one, and change it only while it is empty', async () => {
  const admin = new Admin({ brokers: [`127.0.0.1:${kafka.node().options.listen.port}`] });
  onTestFinished(() => admin.close());
  const topic = await kafka.createTopic();
  await kafka
    .node()
    .partition(topic.name, 0)
    .append(batchOf('a', 'b', 'c'));
  await admin.resetGroup('both', { to: 2, topic: topic.name });
  const member = new Consumer('both', { subscribedTopicNames: [topic.name] });
  await member.heartbeat();
  await member.commit(topic, 1, { version: 9 });
  const lags = async (name) => (await admin.describeGroups([name])).map(({ protocol, lag }) => `${protocol} ${lag}`);
  expect(await lags('both')).toEqual(['kafka 2', 'varve 1']);
  await until('each lag is reported once', async () => {
    const samples = (await Promise.all(kafka.nodes.map(groupLagMetrics))).flatMap(([lag]) => lag.samples);
    const both = samples.filter(([, { group }]) => group === 'both').map(([lag, { protocol }]) => `${protocol} ${lag}`);
    return `${both.sort()}` === 'kafka 2,varve 1';
  });

  const protocol = 'kafka';
  await expect(admin.deleteGroup('both')).rejects.toThrow('name the protocol');
  await expect(admin.deleteGroup('both', { protocol })).rejects.toMatchObject({ code: 'GROUP_IN_USE' });
  await expect(admin.resetGroup('both', { to: 0, protocol })).rejects.toMatchObject({ code: 'GROUP_IN_USE' });
  await member.heartbeat({ memberEpoch: -1 });
  await admin.resetGroup('both', { to: 'latest', protocol });
  expect(await member.offsets()).toEqual([`${topic.name}@3`]);
  await admin.deleteGroup('both', { protocol });
  expect(await lags('both')).toEqual(['varve 1']);

  await admin.resetGroup('any name/é', { to: 0, topic: topic.name, protocol });
  expect(await lags('any name/é')).toEqual(['kafka 3']);
  await expect(admin.resetGroup('new', { to: 0, topic: topic.name, protocol: 'kafak' })).rejects.toThrow('kafak');
});

test('a KIP-848 member is told why it cannot join a classic group', async () => {
  const classic = new Classic('mixed-protocols');
  await classic.join();
  const join = { memberId: 'm', rebalanceTimeoutMs: 1, subscribedTopicNames: [], topicPartitions: [] };
  expect(await classic.send(apis.ConsumerGroupHeartbeat, 1, join)).toMatchObject({
    errorCode: Errors.GROUP_ID_NOT_FOUND,
    errorMessage: expect.stringContaining('has members with group.protocol=classic: stop them'),
  });
});
