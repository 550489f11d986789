import { beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest';
import { partitionOf } from '../../../../src/brokers/kafka/coordinator/homes.js';
import * as apis from '../../../../src/brokers/kafka/protocol/apis/admin.js';
import {
  ApiVersions,
  DescribeCluster,
  DescribeQuorum,
  DescribeTopicPartitions,
  Metadata,
} from '../../../../src/brokers/kafka/protocol/apis/cluster.js';
import { ConsumerGroupHeartbeat } from '../../../../src/brokers/kafka/protocol/apis/groups.js';
import { Errors } from '../../../../src/brokers/kafka/protocol/errors.js';
import { CopyRoom } from '../../../../src/cluster/moves/copy-room.js';
import { readBatchHeader } from '../../../../src/main.js';
import type { RawClient } from '../support/client.js';
import { until, useKafka } from '../support/cluster.js';
import { batchOf, fetchFrom, produce } from '../support/records.js';

const [TOPIC, BROKER, GROUP] = [2, 4, 32];
const [SET, DELETE, APPEND, SUBTRACT] = [0, 1, 2, 3];
const INTERNAL = '__consumer_offsets';
const timeoutMs = 60_000;

const kafka = useKafka({
  nodes: 3,
  // The long election timeout keeps a busy machine from moving leaders.
  node: { electionMs: 5000 },
  kafka: { autoCreateTopics: true },
  families: [
    {
      start({ hooks }) {
        hooks.allowed = ({ clientId }) => clientId !== 'denied';
      },
    },
  ],
});
let client: RawClient;
beforeAll(async () => {
  client = await kafka.connect(2);
  await until(
    'all nodes can hold a replica',
    async () => (await create('probe', { replicationFactor: 3 })).errorCode === 0,
  );
});

const nameOf = (errorCode: number) => Object.keys(Errors).find((name) => Errors[name] === errorCode);
const pairs = (configs) => Object.entries(configs).map(([name, value]) => ({ name, value }));
const assigned = (...lists: number[][]) => lists.map((brokerIds, partitionIndex) => ({ partitionIndex, brokerIds }));
const viewOf = (name: string) => kafka.node(2).cluster.view.topic(name);

async function create(name: string, more = {}, validateOnly = false) {
  const topics = [{ name, numPartitions: -1, replicationFactor: -1, ...more }];
  return (await client.send(apis.CreateTopics, 7, { topics, timeoutMs, validateOnly })).topics[0];
}

async function grow(name: string, count: number, assignments = null) {
  const { results } = await client.send(apis.CreatePartitions, 3, {
    topics: [{ name, count, assignments }],
    timeoutMs,
  });
  return nameOf(results[0].errorCode);
}

async function alter(resourceType: number, resourceName: string, ...changes: [number, string, string?][]) {
  const configs = changes.map(([configOperation, name, value = null]) => ({ configOperation, name, value }));
  const { responses } = await client.send(apis.IncrementalAlterConfigs, 1, {
    resources: [{ resourceType, resourceName, configs }],
  });
  return nameOf(responses[0].errorCode);
}

/** Returns a resource's configs, except default and static ones. */
async function overrides(resourceType: number, resourceName: string, from = client) {
  const resources = [{ resourceType, resourceName, configurationKeys: null }];
  const [{ errorCode, configs }] = (await from.send(apis.DescribeConfigs, 4, { resources })).results;
  if (errorCode !== 0) return nameOf(errorCode);
  return Object.fromEntries(
    configs.filter(({ configSource }) => ![4, 5].includes(configSource)).map(({ name, value }) => [name, value]),
  );
}

describe('topics', () => {
  test('a topic is created with its configs, grown, and deleted by id', async () => {
    const created = await create('life', { numPartitions: 2, configs: pairs({ 'retention.ms': '60000' }) });
    expect(created).toMatchObject({
      errorCode: 0,
      numPartitions: 2,
      replicationFactor: 3,
      topicId: viewOf('life').topicId,
    });
    expect(created.configs).toContainEqual(
      expect.objectContaining({ name: 'retention.ms', value: '60000', configSource: 1 }),
    );
    expect(viewOf('life').settings).toMatchObject({ retentionMs: 60_000, offsets: 'dense', flush: 'sync' });
    expect([
      await grow('life', 2),
      await grow('life', 10_001),
      await grow('life', 3, [{ brokerIds: [1] }]),
      await grow('none', 2),
    ]).toEqual(['INVALID_PARTITIONS', 'POLICY_VIOLATION', 'INVALID_REPLICA_ASSIGNMENT', 'UNKNOWN_TOPIC_OR_PARTITION']);
    expect(await grow('life', 3, [{ brokerIds: [3, 1, 2] }])).toBe('NONE');
    expect(viewOf('life').partitions[2].replicas).toEqual([3, 1, 2]);

    const topics = [{ topicId: created.topicId }, { name: 'none' }, { topicId: 'f'.repeat(32) }, { name: null }];
    const { responses } = await client.send(apis.DeleteTopics, 6, { topics, timeoutMs });
    expect(responses.map(({ name, errorCode }) => [name, nameOf(errorCode)])).toEqual([
      ['life', 'NONE'],
      ['none', 'UNKNOWN_TOPIC_OR_PARTITION'],
      [null, 'UNKNOWN_TOPIC_ID'],
      [null, 'INVALID_REQUEST'],
    ]);
    expect(viewOf('life')).toBeUndefined();
  });

  test.each([
    ['probe', {}, 'TOPIC_ALREADY_EXISTS'],
    ['a b', {}, 'INVALID_TOPIC_EXCEPTION'],
    ['__transaction_state', {}, 'INVALID_REQUEST'],
    ['t', { numPartitions: 0 }, 'INVALID_PARTITIONS'],
    ['t', { numPartitions: 2 ** 31 - 1 }, 'POLICY_VIOLATION'],
    ['t', { replicationFactor: 4 }, 'INVALID_REPLICATION_FACTOR'],
    ['t', { numPartitions: 1, assignments: assigned([1]) }, 'INVALID_REQUEST'],
    ['t', { assignments: assigned([1, 1]) }, 'INVALID_REPLICA_ASSIGNMENT'],
    ['t', { assignments: assigned([1], [1, 2]) }, 'INVALID_REPLICA_ASSIGNMENT'],
    ['t', { assignments: assigned([9]) }, 'INVALID_REPLICA_ASSIGNMENT'],
    ['t', { configs: pairs({ 'retention.ms': null }) }, 'INVALID_CONFIG'],
    ['t', {}, 'NONE'],
  ])('validating %s with %j gives %s, and creates nothing', async (name, more, error) => {
    expect(nameOf((await create(name, more, true)).errorCode)).toBe(error);
    expect(viewOf('t')).toBeUndefined();
  });

  test('DeleteRecords advances the log start on the leader, but is refused for a compacted topic', async () => {
    await create('log', { assignments: assigned([2]) });
    await create('table', { assignments: assigned([2]), configs: pairs({ 'cleanup.policy': 'compact' }) });
    await kafka.leaderOf('log');
    await kafka.leaderOf('table');
    for (const value of ['a', 'b', 'c']) await produce(client, 'log', batchOf([value]));
    const truncate = async (name: string, offset: number, from = client) => {
      const topics = [{ name, partitions: [{ partitionIndex: 0, offset }] }];
      const [{ errorCode, lowWatermark }] = (await from.send(apis.DeleteRecords, 2, { topics, timeoutMs })).topics[0]
        .partitions;
      return errorCode === 0 ? lowWatermark : nameOf(errorCode);
    };
    expect([await truncate('log', 2), await truncate('log', 1), await truncate('log', 4)]).toEqual([
      2,
      2,
      'OFFSET_OUT_OF_RANGE',
    ]);
    expect((await fetchFrom(client, 'log', 1)).errorCode).toBe(Errors.OFFSET_OUT_OF_RANGE);
    expect(await truncate('log', -1, await kafka.connect(1))).toBe('NOT_LEADER_OR_FOLLOWER');
    expect([await truncate('log', -1), await truncate('table', 0)]).toEqual([3, 'POLICY_VIOLATION']);
  });
});

describe('configs', () => {
  test('config changes are atomic, reach the topic settings, and are visible at once through another node', async () => {
    await create('tuned', { configs: pairs({ 'segment.ms': '90000' }) });
    expect(
      await alter(
        TOPIC,
        'tuned',
        [APPEND, 'cleanup.policy', 'compact'],
        [SET, 'min.insync.replicas', '3'],
        [DELETE, 'segment.ms'],
      ),
    ).toBe('NONE');
    expect(await alter(TOPIC, 'tuned', [SUBTRACT, 'cleanup.policy', 'compact'], [SET, 'retention.ms', 'x'])).toBe(
      'INVALID_CONFIG',
    );
    expect(await alter(TOPIC, 'tuned', [APPEND, 'retention.ms', '1'])).toBe('INVALID_CONFIG');
    expect(await alter(TOPIC, 'tuned', [SET, 'retention.ms'])).toBe('INVALID_REQUEST');
    expect(await overrides(TOPIC, 'tuned', await kafka.connect(3))).toEqual({
      'cleanup.policy': 'delete,compact',
      'min.insync.replicas': '3',
    });
    expect(viewOf('tuned').settings).toMatchObject({
      cleanup: 'compact,delete',
      minInSyncReplicas: 3,
      segmentMs: 604_800_000,
    });

    const resources = [{ resourceType: TOPIC, resourceName: 'tuned', configs: pairs({ 'retention.ms': '5000' }) }];
    await client.send(apis.AlterConfigs, 2, { resources, validateOnly: true });
    expect(viewOf('tuned').settings.retentionMs).toBe(604_800_000);
    await client.send(apis.AlterConfigs, 2, { resources });
    expect(await overrides(TOPIC, 'tuned')).toEqual({ 'retention.ms': '5000' });
    expect(await overrides(TOPIC, 'none')).toBe('UNKNOWN_TOPIC_OR_PARTITION');
  });

  test('compression.type and the native setting compression stay equal, whichever side changes it', async () => {
    await create('packed', { replicationFactor: 3, configs: pairs({ 'compression.type': 'uncompressed' }) });
    const both = async () => [viewOf('packed').settings.compression, await overrides(TOPIC, 'packed')];
    expect(await both()).toEqual(['none', { 'compression.type': 'uncompressed' }]);
    await alter(TOPIC, 'packed', [SET, 'compression.type', 'gzip']);
    const leader = await kafka.connect(await kafka.leaderOf('packed', 0));
    for (const id of [1, 2, 3]) await kafka.node(id).cluster.sync();
    await produce(leader, 'packed', batchOf(['a', 'b']));
    const { records, values } = await fetchFrom(leader, 'packed', 0);
    expect([readBatchHeader(records, 0).codec, values]).toEqual([1, ['a', 'b']]);
    await kafka.node(2).cluster.alterTopic('packed', { compression: 'lz4' });
    expect(await both()).toEqual(['lz4', { 'compression.type': 'lz4' }]);
    await alter(TOPIC, 'packed', [DELETE, 'compression.type']);
    expect(await both()).toEqual(['producer', {}]);
  });

  test('new topics inherit the cluster-wide broker defaults, and a deleted topic config reverts to them', async () => {
    await create('before', { replicationFactor: 1 });
    const defaults = { 'compression.type': 'zstd', 'log.retention.ms': '3600000' };
    expect(await alter(BROKER, '', [SET, 'log.retention.ms', '1'], [SET, 'compression.type', 'zip'])).toBe(
      'INVALID_CONFIG',
    );
    expect(await alter(BROKER, '', ...Object.entries(defaults).map((pair) => [SET, ...pair]))).toBe('NONE');
    expect([await overrides(BROKER, ''), await overrides(BROKER, '2')]).toEqual([defaults, defaults]);
    await create('after', { replicationFactor: 1 });
    await create('own', {
      replicationFactor: 1,
      configs: pairs({ 'compression.type': 'producer', 'retention.ms': '5' }),
    });
    await client.send(Metadata, 12, { topics: [{ name: 'automatic' }], allowAutoTopicCreation: true });
    const settingsOf = (name: string) => [viewOf(name).settings.compression, viewOf(name).settings.retentionMs];
    for (const name of ['before', 'after']) await alter(TOPIC, name, [SET, 'segment.ms', '60000']);
    expect(['before', 'after', 'automatic', 'own'].map(settingsOf)).toEqual([
      ['producer', 604_800_000],
      ['zstd', 3_600_000],
      ['zstd', 3_600_000],
      ['producer', 5],
    ]);

    await alter(TOPIC, 'own', [DELETE, 'compression.type'], [DELETE, 'retention.ms']);
    const resources = [
      { resourceType: TOPIC, resourceName: 'own', configurationKeys: ['compression.type', 'retention.ms'] },
    ];
    expect((await client.send(apis.DescribeConfigs, 4, { resources })).results[0].configs).toMatchObject([
      { value: 'zstd', configSource: 3 },
      { value: '3600000', configSource: 3 },
    ]);
    await alter(BROKER, '', ...Object.keys(defaults).map((name) => [DELETE, name]));
    expect(await overrides(BROKER, '')).toEqual({});
    expect(await overrides(TOPIC, 'own')).toEqual({ 'compression.type': 'zstd', 'retention.ms': '3600000' });
  });

  test('broker and group configs are stored, and their internal topic is protected', async () => {
    expect(await alter(BROKER, '', [SET, 'num.io.threads', '4'])).toBe('NONE');
    expect(await alter(BROKER, '2', [SET, 'leader.replication.throttled.rate', '9'])).toBe('NONE');
    expect(await overrides(BROKER, '2')).toEqual({ 'num.io.threads': '4', 'leader.replication.throttled.rate': '9' });
    expect(await alter(BROKER, '2', [SET, 'log.retention.ms', '1'])).toBe('INVALID_REQUEST');
    expect(await overrides(BROKER, '1')).toBe('INVALID_REQUEST');
    expect(await alter(GROUP, 'a:b', [SET, 'consumer.session.timeout.ms', '50000'])).toBe('NONE');
    expect(await overrides(GROUP, 'a:b')).toEqual({ 'consumer.session.timeout.ms': '50000' });
    await alter(GROUP, 'a:b', [SET, 'consumer.heartbeat.interval.ms', '7000']);
    const coordinator = await kafka.connect(await kafka.leaderOf(INTERNAL, partitionOf('a:b')));
    const join = {
      groupId: 'a:b',
      memberId: 'm',
      rebalanceTimeoutMs: 1000,
      subscribedTopicNames: ['probe'],
      topicPartitions: [],
    };
    await until(
      'a member is told the interval',
      async () => (await coordinator.send(ConsumerGroupHeartbeat, 1, join)).heartbeatIntervalMs === 7000,
    );
    const { configResources } = await client.send(apis.ListConfigResources, 1, { resourceTypes: [GROUP] });
    expect(configResources).toEqual([{ resourceType: GROUP, resourceName: 'a:b' }]);

    const deleted = await client.send(apis.DeleteTopics, 5, { topicNames: [INTERNAL], timeoutMs });
    const truncated = await client.send(apis.DeleteRecords, 2, {
      topics: [{ name: INTERNAL, partitions: [{ offset: -1 }] }],
    });
    const refusals = [
      nameOf(deleted.responses[0].errorCode),
      nameOf(truncated.topics[0].partitions[0].errorCode),
      await grow(INTERNAL, 100),
      await alter(TOPIC, INTERNAL, [SET, 'unclean.leader.election.enable', 'true']),
    ];
    expect(refusals).toEqual(Array(4).fill('INVALID_TOPIC_EXCEPTION'));
  });
});

test('every request is refused to a client without rights', async () => {
  const denied = await kafka.connect(2);
  denied.clientId = 'denied';
  const resources = (resourceType: number) => ({ resources: [{ resourceType, resourceName: 'probe' }] });
  const cases = [
    [apis.CreateTopics, { topics: [{ name: 'new', numPartitions: 1, replicationFactor: 1 }] }, 'TOPIC'],
    [apis.CreatePartitions, { topics: [{ name: 'probe', count: 5 }] }, 'TOPIC'],
    [
      apis.DeleteTopics,
      { topics: [{ name: 'probe' }, { name: 'none' }, { topicId: viewOf('probe').topicId }] },
      'TOPIC',
    ],
    [apis.DeleteRecords, { topics: [{ name: 'probe', partitions: [{}] }] }, 'TOPIC'],
    [DescribeTopicPartitions, { topics: [{ name: 'probe' }, { name: 'none' }] }, 'TOPIC'],
    ...[apis.DescribeConfigs, apis.AlterConfigs, apis.IncrementalAlterConfigs].flatMap((api) => [
      [api, resources(TOPIC), 'TOPIC'],
      [api, resources(GROUP), 'GROUP'],
      [api, resources(BROKER), 'CLUSTER'],
    ]),
    ...[
      apis.ListConfigResources,
      apis.DescribeLogDirs,
      apis.ElectLeaders,
      apis.AlterPartitionReassignments,
      apis.ListPartitionReassignments,
    ].map((api) => [api, {}, 'CLUSTER']),
  ];
  for (const [api, request, kind] of cases) {
    const text = JSON.stringify(await denied.send(api, api.versions[1], request));
    const codes = new Set(Array.from(text.matchAll(/"errorCode":(\d+)/g), ([, code]) => nameOf(Number(code))));
    expect([...codes], api.name).toEqual([`${kind}_AUTHORIZATION_FAILED`]);
  }
  expect((await denied.send(DescribeTopicPartitions, 0, {})).topics).toEqual([]);
});

describe('the cluster', () => {
  test('Kafka tools recognize the cluster as a KRaft cluster', async () => {
    const { controller } = kafka.node(1).cluster.view;
    const client = await kafka.connect(controller);
    const { finalizedFeatures } = await client.send(ApiVersions, 3, {
      clientSoftwareName: 'a',
      clientSoftwareVersion: '1',
    });
    expect(finalizedFeatures).toContainEqual({ name: 'metadata.version', minVersionLevel: 25, maxVersionLevel: 25 });
    const ask = (topicName: string) => client.send(DescribeQuorum, 2, { topics: [{ topicName, partitions: [{}] }] });
    const [quorum] = (await ask('__cluster_metadata')).topics[0].partitions;
    expect(quorum).toMatchObject({ errorCode: 0, leaderId: controller, observers: [] });
    expect(quorum.currentVoters.map(({ replicaId }) => replicaId).sort()).toEqual([1, 2, 3]);
    expect(
      quorum.currentVoters.filter(({ logEndOffset }) => logEndOffset >= quorum.highWatermark).length,
    ).toBeGreaterThan(1);
    expect((await ask('other')).errorCode).toBe(Errors.UNKNOWN_TOPIC_OR_PARTITION);
  });

  test('brokers, pages of partitions and log directories are described', async () => {
    const { brokers } = await client.send(DescribeCluster, 2, {});
    expect(brokers.map(({ brokerId, port }) => [brokerId, port])).toEqual(kafka.ids.map((id) => [id, kafka.port(id)]));
    expect((await client.send(DescribeCluster, 2, { endpointType: 2 })).errorCode).toBe(
      Errors.MISMATCHED_ENDPOINT_TYPE,
    );

    await create('page-a', { assignments: assigned([1], [2], [3]) });
    await create('page-b', { assignments: assigned([1], [1]) });
    const pages = [];
    let cursor = null;
    do {
      const request = { topics: [{ name: 'page-b' }, { name: 'page-a' }], responsePartitionLimit: 2, cursor };
      const { topics, nextCursor } = await client.send(DescribeTopicPartitions, 0, request);
      pages.push(
        topics
          .flatMap(({ name, partitions }) => partitions.map(({ partitionIndex }) => `${name}/${partitionIndex}`))
          .join(),
      );
      cursor = nextCursor;
    } while (cursor !== null);
    expect(pages).toEqual(['page-a/0,page-a/1', 'page-a/2,page-b/0', 'page-b/1']);

    await kafka.leaderOf('page-a', 1);
    await produce(client, 'page-a', batchOf(['x'.repeat(1000)]), { index: 1 });
    const [dir] = (await client.send(apis.DescribeLogDirs, 4, { topics: [{ topic: 'page-a', partitions: [0, 1] }] }))
      .results;
    expect(dir.topics).toMatchObject([{ name: 'page-a', partitions: [{ partitionIndex: 1 }] }]);
    expect(dir.topics[0].partitions[0].partitionSize).toBeGreaterThan(2000);
  });

  test('replicas are reassigned, and the preferred one is elected', async () => {
    await create('moving', { assignments: assigned([1]) });
    const reassign = async (replicas: number[] | null, allowReplicationFactorChange = true) => {
      const topics = [{ name: 'moving', partitions: [{ partitionIndex: 0, replicas }] }];
      const { responses } = await client.send(apis.AlterPartitionReassignments, 1, {
        topics,
        allowReplicationFactorChange,
      });
      return nameOf(responses[0].partitions[0].errorCode);
    };
    const elect = async (electionType: number) => {
      const request = { electionType, topicPartitions: [{ topic: 'moving', partitions: [0] }] };
      return nameOf(
        (await client.send(apis.ElectLeaders, 2, request)).replicaElectionResults[0].partitionResult[0].errorCode,
      );
    };
    const reserve = vi.spyOn(CopyRoom.prototype, 'lackOn').mockResolvedValueOnce('node 2 lacks room');
    onTestFinished(() => reserve.mockRestore());
    expect(await reassign([2])).toBe('INVALID_REPLICA_ASSIGNMENT');
    expect([await reassign(null), await reassign([9]), await reassign([1, 2], false), await reassign([2, 1])]).toEqual([
      'NO_REASSIGNMENT_IN_PROGRESS',
      'INVALID_REPLICA_ASSIGNMENT',
      'INVALID_REPLICATION_FACTOR',
      'NONE',
    ]);
    await until(
      'it has ended',
      async () => (await client.send(apis.ListPartitionReassignments, 0, {})).topics.length === 0,
    );
    await until('the preferred replica leads', async () => (await elect(0)) === 'ELECTION_NOT_NEEDED');
    expect(viewOf('moving').partitions[0]).toMatchObject({ leader: 2, replicas: [2, 1] });
    expect(await elect(1)).toBe('ELECTION_NOT_NEEDED');

    await kafka.stop(3);
    await reassign([2, 3]);
    expect((await client.send(apis.ListPartitionReassignments, 0, {})).topics).toEqual([
      {
        name: 'moving',
        partitions: [{ partitionIndex: 0, replicas: [2, 3, 1], addingReplicas: [3], removingReplicas: [1] }],
      },
    ]);
    expect(await reassign(null)).toBe('NONE');
    expect((await client.send(apis.ListPartitionReassignments, 0, {})).topics).toEqual([]);
  });
});
