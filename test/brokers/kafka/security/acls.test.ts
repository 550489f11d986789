/** Calls every advertised API, in every version, as users who lack the right. A new API needs a row here. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Kafka, logLevel } from 'kafkajs';
import { beforeAll, expect, onTestFinished, test } from 'vitest';
import { SaslAuthenticate, SaslHandshake } from '../../../../src/brokers/kafka/protocol/apis/security.js';
import { Errors } from '../../../../src/brokers/kafka/protocol/errors.js';
import type { KafkaBroker } from '../../../../src/brokers/kafka/server/broker.js';
import { sized } from '../../../size.js';
import { sharedDirectory } from '../../../temporary-directory.js';
import type { RawClient } from '../support/client.js';
import { until, useKafka } from '../support/cluster.js';
import { batchOf } from '../support/records.js';

const accessFile = join(sharedDirectory(), 'access.yaml');
writeFileSync(
  accessFile,
  `rules:
  - { who: User:app, may: [produce, consume], topics: secret-topic, groups: secret-*, transactionalIds: secret-txn }
  - { who: User:neighbour, may: [consume, admin], topics: other, groups: other, transactionalIds: other, queues: "*" }
  - { who: User:no-produce, may: [consume, admin] }
  - { who: User:no-consume, may: [produce, admin] }
  - { who: User:no-admin, may: [produce, consume] }
  - { who: User:no-topic, may: [produce, consume, admin], groups: "*", transactionalIds: "*" }
  - { who: User:no-group, may: [produce, consume, admin], topics: "*", transactionalIds: "*" }
`,
);
const USERS = ['app', 'nobody', 'neighbour', 'no-produce', 'no-consume', 'no-admin', 'no-topic', 'no-group'];
const users = Object.fromEntries(USERS.map((user) => [user, 'password']));
const kafka = useKafka({
  node: { accessFile },
  kafka: { users, autoCreateTopics: true, authenticationTimeoutMs: 120_000 },
});

const TOPIC = Errors.TOPIC_AUTHORIZATION_FAILED;
const GROUP = Errors.GROUP_AUTHORIZATION_FAILED;
const CLUSTER = Errors.CLUSTER_AUTHORIZATION_FAILED;
const TXN = Errors.TRANSACTIONAL_ID_AUTHORIZATION_FAILED;
/** Expects a response without an error that lists nothing which the user may not see. */
const FILTERED = Errors.NONE;

const [name, groupId, transactionalId] = ['secret-topic', 'secret-group', 'secret-txn'];
/** A partition entry with the field names of all APIs; the encoder uses those that it needs. */
const partition = {
  index: 0,
  partition: 0,
  partitionIndex: 0,
  offset: 1,
  committedOffset: 0,
  timestamp: -1,
  replicas: [1],
};
const topic = { name, topic: name, topicName: name, topicId: '', partitionIndexes: [0], partitions: [partition] };
const topics = [topic];
const indexed = [{ name, topic: name, partitions: [0] }];
const member = { groupId, memberId: 'm', generationId: 1 };
const resources = [{ resourceType: 2, resourceName: name, configs: [{ name: 'retention.ms', value: '1' }] }];
const brokerResources = [{ resourceType: 4, resourceName: '1' }];
const groupResources = [{ resourceType: 32, resourceName: groupId }];
const joining = { groupId, sessionTimeoutMs: 10_000, protocolType: 'consumer', protocols: [{ name: 'range' }] };

/** The users "nobody" and "neighbour" must get the error `code`, and those in `others` the code listed there. */
type Row = [api: string, request: object, code: number, others?: Record<string, number>, versions?: [number, number]];

const ROWS: Row[] = [
  ['Metadata', { topics: [{ name }, { name: 'new' }] }, TOPIC],
  ['Metadata', { topics: null }, FILTERED, {}, [1, 99]],
  [
    'Produce',
    { acks: -1, topicData: [Object.assign(topic, { partitionData: [{ index: 0, records: batchOf(['x']) }] })] },
    TOPIC,
    { 'no-produce': TOPIC },
    [3, 99],
  ],
  ['Fetch', { topics }, TOPIC, { 'no-consume': TOPIC }],
  ['ListOffsets', { replicaId: -1, topics }, TOPIC],
  ['OffsetForLeaderEpoch', { topics }, TOPIC],

  ['FindCoordinator', { key: groupId, coordinatorKeys: [groupId] }, GROUP],
  ['FindCoordinator', { keyType: 1, key: transactionalId, coordinatorKeys: [transactionalId] }, TXN, {}, [1, 99]],
  ['JoinGroup', joining, GROUP, { 'no-consume': GROUP }],
  ['SyncGroup', { ...member, protocolType: 'consumer', protocolName: 'range' }, GROUP, { 'no-consume': GROUP }],
  ['Heartbeat', member, GROUP, { 'no-consume': GROUP }],
  ['LeaveGroup', { ...member, members: [member] }, GROUP, { 'no-consume': GROUP }],
  [
    'ConsumerGroupHeartbeat',
    { ...member, rebalanceTimeoutMs: 1000, subscribedTopicNames: [name], topicPartitions: [] },
    GROUP,
    { 'no-consume': GROUP, 'no-topic': TOPIC },
  ],
  ['OffsetCommit', { groupId, topics }, GROUP, { 'no-consume': GROUP, 'no-topic': TOPIC }],
  ['OffsetFetch', { groupId, topics, groups: [{ groupId, topics }] }, GROUP, { 'no-topic': TOPIC }],
  ['OffsetDelete', { groupId, topics }, GROUP, { 'no-admin': GROUP, 'no-topic': TOPIC }],
  ['DescribeGroups', { groups: [groupId] }, GROUP],
  ['ConsumerGroupDescribe', { groupIds: [groupId] }, GROUP],
  ['DeleteGroups', { groupsNames: [groupId] }, GROUP, { 'no-admin': GROUP }],
  ['ListGroups', {}, FILTERED],

  [
    'ShareGroupHeartbeat',
    { ...member, subscribedTopicNames: [name] },
    GROUP,
    { 'no-consume': GROUP, 'no-topic': TOPIC },
  ],
  ['ShareGroupDescribe', { groupIds: [groupId] }, GROUP],
  ['ShareFetch', { ...member, maxRecords: 1, topics }, GROUP, { 'no-consume': GROUP, 'no-topic': TOPIC }],
  ['ShareAcknowledge', { ...member, topics }, GROUP, { 'no-consume': GROUP }],
  [
    'DescribeShareGroupOffsets',
    { groups: [{ groupId, topics: [{ topicName: name, partitions: [0] }] }] },
    GROUP,
    { 'no-topic': TOPIC },
  ],
  ['AlterShareGroupOffsets', { groupId: 'secret-share', topics }, GROUP, { 'no-consume': GROUP, 'no-topic': TOPIC }],
  ['DeleteShareGroupOffsets', { groupId, topics }, GROUP, { 'no-admin': GROUP }],

  ['InitProducerId', { transactionalId: null }, CLUSTER, { 'no-produce': CLUSTER }],
  ['InitProducerId', { transactionalId, transactionTimeoutMs: 1000 }, TXN, { 'no-produce': TXN }],
  [
    'AddPartitionsToTxn',
    { v3AndBelowTransactionalId: transactionalId, v3AndBelowTopics: indexed },
    TXN,
    { 'no-produce': TXN, 'no-topic': TOPIC },
  ],
  ['AddOffsetsToTxn', { transactionalId, groupId }, TXN, { 'no-produce': TXN, 'no-group': GROUP }],
  [
    'TxnOffsetCommit',
    { transactionalId, groupId, topics },
    TXN,
    { 'no-produce': TXN, 'no-group': GROUP, 'no-topic': TOPIC },
  ],
  ['EndTxn', { transactionalId }, TXN, { 'no-produce': TXN }],
  ['WriteTxnMarkers', { markers: [{ topics }] }, CLUSTER, { 'no-admin': CLUSTER }],
  ['DescribeProducers', { topics }, TOPIC, { 'no-consume': TOPIC }],
  ['DescribeTransactions', { transactionalIds: [transactionalId] }, TXN],
  ['ListTransactions', {}, FILTERED],

  ['CreateTopics', { topics: [{ name: 'new', numPartitions: 1, replicationFactor: 1 }] }, TOPIC, { 'no-admin': TOPIC }],
  ['CreatePartitions', { topics: [{ name, count: 2, assignments: null }] }, TOPIC, { 'no-admin': TOPIC }],
  ['DeleteTopics', { topicNames: [name], topics: [{ name }] }, TOPIC, { 'no-admin': TOPIC }],
  ['DeleteRecords', { topics }, TOPIC, { 'no-admin': TOPIC }],
  ['DescribeTopicPartitions', { topics }, TOPIC],
  ['DescribeTopicPartitions', { topics: [] }, FILTERED],
  ['DescribeConfigs', { resources }, TOPIC],
  ['DescribeConfigs', { resources: brokerResources }, CLUSTER, { 'no-admin': CLUSTER }],
  ['DescribeConfigs', { resources: groupResources }, GROUP],
  ['AlterConfigs', { resources }, TOPIC, { 'no-admin': TOPIC }],
  ['IncrementalAlterConfigs', { resources }, TOPIC, { 'no-admin': TOPIC }],
  ['IncrementalAlterConfigs', { resources: groupResources }, GROUP, { 'no-admin': GROUP }],
  ['ListConfigResources', { resourceTypes: [2] }, CLUSTER, { 'no-admin': CLUSTER }],
  ['DescribeLogDirs', { topics: null }, FILTERED, { 'no-admin': FILTERED }, [0, 2]],
  ['DescribeLogDirs', { topics: null }, CLUSTER, { 'no-admin': CLUSTER }, [3, 99]],
  ['DescribeQuorum', { topics }, CLUSTER, { 'no-admin': CLUSTER }],
  ['DescribeCluster', {}, FILTERED],
  ['ElectLeaders', { topicPartitions: indexed }, CLUSTER, { 'no-admin': CLUSTER }],
  ['AlterPartitionReassignments', { topics }, CLUSTER, { 'no-admin': CLUSTER }],
  ['ListPartitionReassignments', {}, CLUSTER, { 'no-admin': CLUSTER }],

  ['DescribeAcls', {}, CLUSTER, { 'no-admin': CLUSTER }],
  ['CreateAcls', { creations: [{}] }, CLUSTER, { 'no-admin': CLUSTER }],
  ['DeleteAcls', { filters: [{}] }, CLUSTER, { 'no-admin': CLUSTER }],
  ['DescribeUserScramCredentials', {}, CLUSTER, { 'no-admin': CLUSTER }],
  ['AlterUserScramCredentials', { deletions: [{ name: 'app' }] }, CLUSTER, { 'no-admin': CLUSTER }],
  ['DescribeClientQuotas', {}, CLUSTER, { 'no-admin': CLUSTER }],
  ['AlterClientQuotas', { entries: [{}] }, CLUSTER, { 'no-admin': CLUSTER }],
];

/** APIs that need no login. sasl.test.ts covers them. */
const OPEN = ['ApiVersions', 'SaslHandshake', 'SaslAuthenticate'];

const clients = new Map<string, RawClient>();
const routes = () => [...(kafka.broker() as KafkaBroker).routes.values()];

function errorCodesIn(value: unknown, key = ''): number[] {
  if (/errorCode$/i.test(key)) return value === 0 ? [] : [value as number];
  if (typeof value !== 'object' || value === null || Buffer.isBuffer(value)) return [];
  return Object.entries(value).flatMap(([each, inner]) => errorCodesIn(inner, each));
}

beforeAll(async () => {
  topic.topicId = (await kafka.createTopic({ name })).topicId;
  for (const user of USERS) {
    const client = await kafka.connect();
    await client.send(SaslHandshake, 1, { mechanism: 'PLAIN' });
    await client.send(SaslAuthenticate, 2, { authBytes: Buffer.from(`\0${user}\0password`) });
    clients.set(user, client);
  }
});

// This test also leaves a record, a group and a transactional id for the other tests to look for.
test('rights on a topic, a group and a transactional id are enough for a real client', async () => {
  const sasl = { mechanism: 'scram-sha-512', username: 'app', password: 'password' } as const;
  const patience = {
    connectionTimeout: 60_000,
    authenticationTimeout: 60_000,
    retry: { retries: 100, maxRetryTime: 300 },
  };
  const client = new Kafka({ brokers: kafka.bootstrap, sasl, logLevel: logLevel.NOTHING, ...patience });
  const [producer, consumer] = [
    client.producer({ transactionalId }),
    client.consumer({ groupId, maxWaitTimeInMs: 100 }),
  ];
  onTestFinished(async () => void (await Promise.all([producer.disconnect(), consumer.disconnect()])));
  await Promise.all([producer.connect(), consumer.connect()]);
  const values: string[] = [];
  await consumer.subscribe({ topic: name, fromBeginning: true });
  await consumer.run({ eachMessage: async ({ message }) => void values.push(String(message.value)) });
  const transaction = await producer.transaction();
  await transaction.send({ topic: name, messages: [{ value: 'kept' }] });
  await transaction.sendOffsets({
    consumerGroupId: groupId,
    topics: [{ topic: name, partitions: [{ partition: 0, offset: '0' }] }],
  });
  await transaction.commit();
  await until('the record is read', () => values.length > 0);
  expect(values).toEqual(['kept']);
});

test('every advertised API has a row in the table of required rights', () => {
  const known = [...OPEN, ...ROWS.map(([api]) => api)];
  expect(
    routes()
      .map(({ api }) => api.name)
      .filter((api) => !known.includes(api)),
  ).toEqual([]);
});

test('every API refuses users without the right, and their requests change nothing', async () => {
  const state = () => {
    const { start, highWatermark } = kafka.node().partition(name, 0);
    const topics = kafka
      .node()
      .cluster.view.topics.map((each) => [each.name, each.settings, each.properties, each.partitions.length]);
    return { start, highWatermark, topics };
  };
  const before = state();
  const wrong: string[] = [];
  for (const { api, versions } of routes()) {
    for (const [, request, code, others, [min, max] = versions] of ROWS.filter(([each]) => each === api.name)) {
      for (let version = Math.max(min, versions[0]); version <= Math.min(max, versions[1]); version++) {
        const all = { nobody: code, neighbour: code, ...others };
        const isBound = version === Math.max(min, versions[0]) || version === Math.min(max, versions[1]);
        for (const [user, expected] of Object.entries(isBound ? all : sized({ neighbour: code }, all))) {
          const response = await clients.get(user)!.send(api, version, request as never);
          const codes = [...new Set(errorCodesIn(response))];
          const text = JSON.stringify(response);
          const isRight =
            expected === FILTERED ? codes.length === 0 && !/secret|__/.test(text) : `${codes}` === `${expected}`;
          if (!isRight) wrong.push(`${api.name} v${version} for ${user}: expected ${expected}, got ${text}`);
        }
      }
    }
  }
  expect(wrong).toEqual([]);
  expect(state()).toEqual(before);
});

test("a wildcard over topics does not reach the coordinators' logs", async () => {
  const { api } = routes().find((route) => route.api.name === 'Fetch')!;
  const request = { topics: [{ topic: '__consumer_offsets', partitions: [partition] }] };
  expect(errorCodesIn(await clients.get('no-group')!.send(api, 12, request as never))).toEqual([TOPIC]);
});
