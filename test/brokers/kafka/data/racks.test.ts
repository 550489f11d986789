// Three nodes in three racks.
import { expect, test, vi } from 'vitest';
import { Errors } from '../../../../src/brokers/kafka/protocol/errors.js';
import { simulateKafka, until } from '../support/cluster.js';
import { batchOf, fetchFrom, produce } from '../support/records.js';

const racks = ['a', 'b', 'c'];
const kafka = simulateKafka({ nodes: 3, racks });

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
