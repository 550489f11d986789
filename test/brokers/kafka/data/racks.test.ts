// Three nodes in three racks. The long election timeout keeps a busy machine from moving leaders.
import { expect, test, vi } from 'vitest';
import { ApiVersions, DescribeQuorum } from '../../../../src/brokers/kafka/protocol/apis/cluster.js';
import { Errors } from '../../../../src/brokers/kafka/protocol/errors.js';
import { until, simulateKafka } from '../support/cluster.js';
import { batchOf, fetchFrom, produce } from '../support/records.js';

const racks = ['a', 'b', 'c'];
const kafka = simulateKafka({ nodes: 3, racks, node: { electionMs: 3000 } });

test('a consumer is redirected to the follower in its rack, which serves it but not other consumers', async () => {
  const { name } = await kafka.createTopic();
  const first = await kafka.leaderOf(name);
  const second = (first % 3) + 1;
  const [leader, follower] = [await kafka.connect(first), await kafka.connect(second)];
  const rackId = racks[second - 1];
  await produce(leader, name, batchOf(['x']));
  const { view } = kafka.node(first).cluster;
  await until('the racks are known', () => view.featureLevel >= 5 && view.nodes.every(({ rack }) => rack !== ''));
  await until('the follower has the record', () => kafka.node(second).partition(name, 0).highWatermark === 1);
  await until('all are in sync', () =>
    kafka.nodes.every((node) => node.partition(name, 0).inSyncReplicas.length === 3),
  );

  const announce = vi.spyOn(kafka.node(first).cluster, 'expectFollowerReads');
  const sent = { errorCode: 0, preferredReadReplica: second, highWatermark: 1, values: [] };
  expect(await fetchFrom(leader, name, 0, { rackId, maxWaitMs: 600_000 })).toMatchObject(sent);
  expect(announce.mock.calls).toEqual([[name, 0]]);
  const served = { errorCode: 0, preferredReadReplica: -1, values: ['x'] };
  expect(await fetchFrom(follower, name, 0, { rackId })).toMatchObject(served);
  for (const other of ['', 'elsewhere', racks[first - 1]]) {
    expect(await fetchFrom(leader, name, 0, { rackId: other })).toMatchObject(served);
    expect((await fetchFrom(follower, name, 0, { rackId: other })).errorCode).toBe(Errors.NOT_LEADER_OR_FOLLOWER);
  }
  const waiting = fetchFrom(follower, name, 1, { rackId, maxWaitMs: 600_000 });
  await produce(leader, name, batchOf(['y']));
  expect((await waiting).values).toEqual(['y']);

  expect((await fetchFrom(follower, name, 9, { rackId })).errorCode).toBe(Errors.NOT_LEADER_OR_FOLLOWER);
  expect((await fetchFrom(leader, name, 9, { rackId })).errorCode).toBe(Errors.OFFSET_OUT_OF_RANGE);
  const currentLeaderEpoch = kafka.node(first).partition(name, 0).epoch + 1;
  expect((await fetchFrom(follower, name, 0, { rackId, currentLeaderEpoch })).errorCode).toBe(
    Errors.UNKNOWN_LEADER_EPOCH,
  );
});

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
