// What clients are told when leadership moves among three nodes.
import { expect, test } from 'vitest';
import { Metadata } from '../../../../src/brokers/kafka/protocol/apis/cluster.js';
import { ListOffsets, OffsetForLeaderEpoch, Produce } from '../../../../src/brokers/kafka/protocol/apis/data.js';
import { Errors } from '../../../../src/brokers/kafka/protocol/errors.js';
import type { RawClient } from '../support/client.js';
import { simulateKafka, until } from '../support/cluster.js';
import { batchOf, fetchFrom, produce } from '../support/records.js';

const kafka = simulateKafka({ nodes: 3 });

async function endOfEpoch(client: RawClient, topic: string, leaderEpoch: number) {
  const { topics } = await client.send(OffsetForLeaderEpoch, 4, { topics: [{ topic, partitions: [{ leaderEpoch }] }] });
  return topics[0].partitions[0];
}

test('after a change of leader, the old one redirects, and the new one knows epochs and duplicates', async () => {
  const { name } = await kafka.createTopic();
  const first = await kafka.leaderOf(name);
  const second = (first % 3) + 1;
  const [old, next] = [await kafka.connect(first), await kafka.connect(second)];
  const batch = batchOf(['a', 'b'], { producerId: 1, producerEpoch: 0, baseSequence: 0 });
  expect((await produce(old, name, batch)).baseOffset).toBe(0);
  const oldEpoch = kafka.node(first).partition(name, 0).epoch;
  const polling = fetchFrom(old, name, 2, { maxWaitMs: 600_000 });

  await kafka.node(first).cluster.transferLeadership(name, 0, second);
  expect(await kafka.leaderOf(name)).toBe(second);
  const { epoch } = kafka.node(second).partition(name, 0);
  const refused = { errorCode: Errors.NOT_LEADER_OR_FOLLOWER };
  expect(await polling).toMatchObject(refused);
  expect(await endOfEpoch(old, name, oldEpoch)).toMatchObject(refused);
  const { topics } = await old.send(ListOffsets, 7, { topics: [{ name, partitions: [{ timestamp: -1 }] }] });
  expect(topics[0].partitions[0]).toMatchObject({ ...refused, offset: -1 });
  const topicData = [{ name, partitionData: [{ records: batch }] }];
  expect(await old.send(Produce, 10, { acks: -1, topicData })).toMatchObject({
    responses: [{ partitionResponses: [{ ...refused, currentLeader: { leaderId: second, leaderEpoch: epoch } }] }],
    nodeEndpoints: [{ nodeId: second, port: kafka.port(second) }],
  });

  expect(await produce(next, name, batch)).toMatchObject({ errorCode: 0, baseOffset: 0 });
  expect((await produce(next, name, batchOf(['c']))).baseOffset).toBe(2);
  expect(await endOfEpoch(next, name, oldEpoch)).toMatchObject({ leaderEpoch: oldEpoch, endOffset: 2 });
  expect(await endOfEpoch(next, name, epoch)).toMatchObject({ leaderEpoch: epoch, endOffset: 3 });
  expect(await endOfEpoch(next, name, epoch + 1)).toMatchObject({ errorCode: 0, leaderEpoch: -1, endOffset: -1 });
  const errors = [oldEpoch, epoch, epoch + 1].map((currentLeaderEpoch) =>
    fetchFrom(next, name, 0, { currentLeaderEpoch }),
  );
  expect((await Promise.all(errors)).map(({ errorCode }) => errorCode)).toEqual([
    Errors.FENCED_LEADER_EPOCH,
    0,
    Errors.UNKNOWN_LEADER_EPOCH,
  ]);
  const metadata = await old.send(Metadata, 12, { topics: [{ name }] });
  expect(metadata.topics[0].partitions[0]).toMatchObject({ leaderId: second, leaderEpoch: epoch });
});

test('a topic that one node has created is known to the others at once', async () => {
  const client = await kafka.connect(2);
  await kafka.node(1).cluster.createTopic('fresh');
  expect((await client.send(Metadata, 12, { topics: [{ name: 'fresh' }] })).topics[0].errorCode).toBe(0);
});

test('Metadata drops a stopped node from the brokers and the ISR; a node without a majority lists all brokers and disconnects', async () => {
  const { name } = await kafka.createTopic();
  const leader = await kafka.leaderOf(name);
  const [stopped, survivor] = kafka.ids.filter((id) => id !== leader);
  const describe = (client: RawClient) => client.send(Metadata, 12, { topics: [{ name }] });
  const client = await kafka.connect(survivor);
  await kafka.stop(stopped);
  await until('it has left', async () => {
    const { brokers, topics } = await describe(client);
    const { isrNodes } = topics[0].partitions[0];
    return brokers.length === 2 && isrNodes.length === 2 && !isrNodes.includes(stopped);
  });
  expect((await describe(client)).topics[0].partitions[0].offlineReplicas).toEqual([stopped]);

  await kafka.stop(leader);
  await until(
    'the leader is missed',
    () => kafka.node(survivor).cluster.view.nodes.filter(({ isUp }) => isUp).length === 1,
  );
  const { brokers, topics } = await describe(client);
  expect(brokers).toHaveLength(3);
  expect(topics[0].partitions[0]).toMatchObject({ errorCode: Errors.LEADER_NOT_AVAILABLE, leaderId: -1 });
  await client.closed;
});
