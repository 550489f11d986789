/** State that one client stores in a coordinator does not harm other clients. */
import { beforeAll, describe, expect, test } from 'vitest';
import { GROUP_TOPIC, TRANSACTION_TOPIC } from '../../../../src/brokers/kafka/coordinator/coordinator-topic.js';
import { partitionOf } from '../../../../src/brokers/kafka/coordinator/homes.js';
import { shortName } from '../../../../src/brokers/kafka/coordinator/short-names.js';
import { KafkaGroupStore } from '../../../../src/brokers/kafka/groups/group-store.js';
import { GroupMachine } from '../../../../src/brokers/kafka/groups/machine/group-machine.js';
import * as apis from '../../../../src/brokers/kafka/protocol/apis/groups.js';
import {
  DescribeTransactions,
  InitProducerId,
  ListTransactions,
} from '../../../../src/brokers/kafka/protocol/apis/transactions.js';
import { Errors } from '../../../../src/brokers/kafka/protocol/errors.js';
import { decodeResponse, encodeRequest } from '../../../../src/brokers/kafka/protocol/frames.js';
import { adminOf } from '../../../backup/clients.js';
import { membersOf } from '../groups/members.js';
import type { RawClient } from '../support/client.js';
import { until, useKafka } from '../support/cluster.js';

const NOT_UTF8_BYTES = 11_000;
/** The string that the invalid UTF-8 bytes decode to. */
const OVERLONG = '\ufffd'.repeat(NOT_UTF8_BYTES);
/** Replaced with the invalid UTF-8 bytes when a request is sent. */
const PLACEHOLDER = '?'.repeat(NOT_UTF8_BYTES);

function useCoordinators(options = {}) {
  const kafka = useKafka({ kafka: options });
  let client: RawClient;
  const send = async (api, version, body = {}) => {
    const frame = Buffer.concat(encodeRequest(api, { version, correlationId: 1, clientId: null }, body));
    const at = frame.indexOf(PLACEHOLDER);
    client.socket.write(at < 0 ? frame : frame.fill(0xff, at, at + NOT_UTF8_BYTES));
    return decodeResponse(api, version, await client.nextFrame());
  };
  const commit = async (groupId, committedMetadata = '') => {
    const topics = [{ name: 't', partitions: [{ committedOffset: 1, committedMetadata }] }];
    return (await send(apis.OffsetCommit, 2, { groupId, topics })).topics[0].partitions[0].errorCode;
  };
  const init = async (transactionalId) =>
    (await send(InitProducerId, 0, { transactionalId, transactionTimeoutMs: 1000 })).errorCode;
  const listed = async () => (await send(apis.ListGroups, 0)).groups.map(({ groupId }) => groupId);
  beforeAll(async () => {
    client = await kafka.connect();
    await kafka.createTopic({ name: 't' });
    for (const keyType of [0, 1]) await send(apis.FindCoordinator, 1, { key: 'any', keyType });
    await until('all coordinators have loaded', async () => {
      const lists = [await send(apis.ListGroups, 0), await send(ListTransactions, 0)];
      return lists.every(({ errorCode }) => errorCode === Errors.NONE);
    });
  });
  return { kafka, send, commit, init, listed };
}

const { kafka, send, commit, init, listed } = useCoordinators();

describe('ids that do not fit a Kafka string', () => {
  /** Stores a group without validating its id, as an earlier release did. */
  const storeGroup = (group) => {
    const topics = [{ topic: 't', topicId: kafka.node().partition('t', 0).topicId, partitions: [[0, 1, -1, '']] }];
    const command = { type: 'commit', group, memberId: '', instanceId: null, epoch: -1, topics };
    return kafka.node().machine(GROUP_TOPIC.name, partitionOf(group)).submit(command);
  };
  const deleteGroup = async (name) => (await send(apis.DeleteGroups, 0, { groupsNames: [name] })).results[0].errorCode;

  test('are refused, also on the native port', async () => {
    expect(await commit(PLACEHOLDER)).toBe(Errors.INVALID_GROUP_ID);
    expect(await init(PLACEHOLDER)).toBe(Errors.INVALID_REQUEST);
    const join = { groupId: 'g', sessionTimeoutMs: 6000, protocolType: PLACEHOLDER, protocols: [{ name: 'range' }] };
    expect((await send(apis.JoinGroup, 0, join)).errorCode).toBe(Errors.INVALID_REQUEST);
    const offsets = [{ topic: 't', partition: 0, offset: 0 }];
    await expect(new KafkaGroupStore(kafka.node()).commit('x'.repeat(40_000), offsets)).rejects.toThrow(
      'at most 32767 bytes',
    );
    expect(await listed()).toEqual([]);
  });

  test.each([
    ['its short name', async () => expect(await deleteGroup(shortName(OVERLONG))).toBe(Errors.NONE)],
    ['the bytes that created it', async () => expect(await deleteGroup(PLACEHOLDER)).toBe(Errors.NONE)],
    ['the native port', () => new KafkaGroupStore(kafka.node()).delete(shortName(OVERLONG))],
  ])('of a stored group are listed under a short name, and the group is deleted by %s', async (_, remove) => {
    await storeGroup(OVERLONG);
    const name = shortName(OVERLONG);
    expect(await listed()).toEqual([name]);
    expect((await send(apis.DescribeGroups, 0, { groups: [name] })).groups).toMatchObject([
      { groupId: name, groupState: 'Empty' },
    ]);
    expect(await adminOf(kafka.node()).describeGroups()).toMatchObject([{ name, partitions: [{ offset: 1 }] }]);
    await remove();
    expect(await listed()).toEqual([]);
  });

  test('of a stored transaction are listed and described under a short name', async () => {
    const command = { type: 'init', transactionalId: OVERLONG, timeoutMs: 1, current: null, unusedProducerId: 77 };
    await kafka.node().machine(TRANSACTION_TOPIC.name, partitionOf(OVERLONG)).submit(command);
    const expected = [{ transactionalId: shortName(OVERLONG), producerId: 77 }];
    expect((await send(ListTransactions, 0)).transactionStates).toMatchObject(expected);
    const described = await send(DescribeTransactions, 0, { transactionalIds: [shortName(OVERLONG)] });
    expect(described.transactionStates).toMatchObject(expected);
  });

  test('of a client are truncated when its group is described', async () => {
    const client = await kafka.connect();
    const join = {
      groupId: 'cut',
      sessionTimeoutMs: 600_000,
      protocolType: 'consumer',
      protocols: [{ name: 'range' }],
    };
    const frame = Buffer.concat(
      encodeRequest(apis.JoinGroup, { version: 0, correlationId: 1, clientId: PLACEHOLDER }, join),
    );
    client.socket.write(frame.fill(0xff, 14, 14 + NOT_UTF8_BYTES));
    await client.nextFrame();
    const [{ members }] = (await send(apis.DescribeGroups, 0, { groups: ['cut'] })).groups;
    expect(members.map(({ clientId }) => clientId)).toEqual([OVERLONG.slice(0, 10_922)]);
  });

  test('a listing shows long ids in full only up to a megabyte', async () => {
    const ids = Array.from({ length: 100 }, (_, i) => `${i}`.padEnd(15_000, 'x'));
    await Promise.all(ids.map(storeGroup));
    const names = await listed();
    expect(ids.filter((id) => names.includes(id))).toHaveLength(69);
    expect(ids.filter((id) => names.includes(shortName(id)))).toHaveLength(31);
  });
});

describe('a coordinator that fills up', () => {
  const coordinatorMaxBytes = 100_000;
  const { kafka, send, commit, init } = useCoordinators({ coordinatorMaxBytes });
  const { Classic, Consumer } = membersOf(kafka);
  /** Returns ids that map to the first coordinator partition. */
  const idsLike = (prefix) =>
    Array.from({ length: 600 }, (_, i) => `${prefix}${i}`).filter((id) => partitionOf(id) === 0);
  /** @returns the first error, and the ids that were stored before it */
  const fill = async (ids, store) => {
    for (const [i, id] of ids.entries()) {
      const errorCode = await store(id);
      if (errorCode !== Errors.NONE) return [errorCode, ids.slice(0, i)];
    }
    return [Errors.NONE, ids];
  };

  test('refuses long group ids first, then new groups, and keeps serving those that it has', async () => {
    const [known, later, last] = idsLike('known');
    expect(await commit(known)).toBe(Errors.NONE);
    const [errorCode, long] = await fill(idsLike('x'.repeat(3000)), commit);
    expect(errorCode).toBe(Errors.INVALID_COMMIT_OFFSET_SIZE);
    expect(await commit(later)).toBe(Errors.NONE);
    expect((await fill(idsLike('short'), commit))[0]).toBe(Errors.INVALID_COMMIT_OFFSET_SIZE);
    expect((await new Classic(last).join()).errorCode).toBe(Errors.GROUP_MAX_SIZE_REACHED);
    expect(await new Consumer(last, { subscribedTopicNames: ['t'] }).heartbeat()).toBe(Errors.GROUP_MAX_SIZE_REACHED);
    expect(kafka.events.filter(({ event }) => event === 'kafka-coordinator-full')).toHaveLength(1);

    expect(await commit(known, 'more')).toBe(Errors.NONE);
    expect((await new Classic(known).join()).errorCode).toBe(Errors.NONE);
    await send(apis.DeleteGroups, 0, { groupsNames: long });
    expect(await commit(last)).toBe(Errors.NONE);

    const { machine } = kafka.node().machine(GROUP_TOPIC.name, 0).local;
    const restored = new GroupMachine();
    await restored.restoreParts(machine.snapshotParts());
    expect(restored.bytes).toBe(machine.bytes);
  });

  test('refuses new transactional ids, and keeps serving those that it has', async () => {
    const [errorCode, [known]] = await fill(idsLike('x'.repeat(3000)), init);
    expect(errorCode).toBe(Errors.POLICY_VIOLATION);
    expect(await init(known)).toBe(Errors.NONE);
    expect(await init(idsLike('short')[0])).toBe(Errors.NONE);
  });

  test('forgets the oldest member ids that were issued and never used', async () => {
    const groupId = Array.from({ length: 9 }, (_, i) => `${i}`.padStart(15_000, 'g')).find(
      (id) => partitionOf(id) === 1,
    );
    const join = (memberId) =>
      send(apis.JoinGroup, 4, {
        groupId,
        memberId,
        sessionTimeoutMs: 600_000,
        protocolType: 'c',
        protocols: [{ name: 'p' }],
      });
    const issued = [];
    while (issued.length < 150) issued.push((await join('')).memberId);
    expect((await join(issued[0])).errorCode).toBe(Errors.UNKNOWN_MEMBER_ID);
    expect((await join(issued.at(-1))).errorCode).toBe(Errors.NONE);
  });

  test('refuses a member with a very long id, or with very many protocols', async () => {
    const consumer = new Consumer('limits', { subscribedTopicNames: ['t'] });
    expect(await consumer.heartbeat({ memberId: 'm'.repeat(256) })).toBe(Errors.INVALID_REQUEST);
    const protocols = Array.from({ length: 101 }, (_, i) => ({ name: `${i}` }));
    expect((await new Classic('limits', { protocols }).join()).errorCode).toBe(Errors.INVALID_REQUEST);
  });
});

test('the memory alarm makes new groups and transactional ids wait, while existing ones keep working', async () => {
  const { memory } = kafka.node();
  expect([await commit('old'), await init('old')]).toEqual([0, 0]);
  const holders = memory.usage().holders.filter(({ bytes }) => bytes > 0);
  expect(holders.map(({ name }) => name)).toEqual(expect.arrayContaining(['kafka-groups', 'kafka-transactions']));
  const release = memory.track('test', () => memory.limitBytes);
  await until('the alarm begins', () => memory.alarm !== undefined);
  const wait = Errors.COORDINATOR_LOAD_IN_PROGRESS;
  expect([await commit('old'), await init('old'), await commit('new'), await init('new')]).toEqual([0, 0, wait, wait]);
  release();
  await until('the alarm ends', () => memory.alarm === undefined);
  expect([await commit('new'), await init('new')]).toEqual([0, 0]);
});
