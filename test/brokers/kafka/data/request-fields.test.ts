/** Fields of Produce and Fetch that ordinary clients do not set. */
import { expect, test } from 'vitest';
import { Fetch, Produce } from '../../../../src/brokers/kafka/protocol/apis/data.js';
import { Errors } from '../../../../src/brokers/kafka/protocol/errors.js';
import { Pacer } from '../../../../src/main.js';
import { sized } from '../../../size.js';
import { budgetUse } from '../../shared/extremes.js';
import { useKafka } from '../support/cluster.js';
import { batchOf, produce } from '../support/records.js';

const kafka = useKafka();

test('a Produce with very many batches takes several event-loop turns, and the next request is appended after it', async () => {
  const { name } = await kafka.createTopic();
  const client = await kafka.connect();
  const count = sized(2500, 5000);
  const partitionData = new Array(count).fill({ records: batchOf(['x']) });
  const [{ responses }, next] = await Promise.all([
    client.send(Produce, 9, { acks: -1, timeoutMs: 60_000, topicData: [{ name, partitionData }] }),
    produce(client, name, batchOf(['next'])),
  ]);
  expect(responses[0].partitionResponses.map(({ baseOffset }) => baseOffset)).toEqual([...partitionData.keys()]);
  expect(next.baseOffset).toBe(count);
  const { steps, peakTurnSteps } = await budgetUse(kafka.node(), 'kafka');
  expect(steps).toBeGreaterThan((count / 1000) * Pacer.SLICE_STEPS);
  expect(peakTurnSteps).toBeLessThan(2 * Pacer.SLICE_STEPS);
});

test('a fetch from beyond the end of its last fetched epoch is told the end offset of that epoch', async () => {
  const { name: topic, topicId } = await kafka.createTopic();
  await produce(await kafka.connect(), topic, batchOf(['a', 'b']));
  const lastFetchedEpoch = kafka.node().partition(topic, 0).epoch;
  await kafka.stop(1);
  await kafka.start(1);
  await kafka.leaderOf(topic);
  const client = await kafka.connect();
  await produce(client, topic, batchOf(['c', 'd']));
  for (const version of [12, 13]) {
    const fetch = async (position) => {
      const topics = [{ topic, topicId, partitions: [{ partitionMaxBytes: 1000, lastFetchedEpoch, ...position }] }];
      return (await client.send(Fetch, version, { topics })).responses[0].partitions;
    };
    expect(await fetch({ fetchOffset: 3 })).toMatchObject([
      { errorCode: 0, divergingEpoch: { epoch: lastFetchedEpoch, endOffset: 2 }, records: Buffer.alloc(0) },
    ]);
    const [current] = await fetch({ fetchOffset: 2 });
    expect([current.divergingEpoch.epoch, current.records.includes('d')]).toEqual([-1, true]);
    expect(await fetch({ lastFetchedEpoch: 1000 })).toMatchObject([{ errorCode: Errors.OFFSET_OUT_OF_RANGE }]);
  }
});

test('an unknown isolation level is refused', async () => {
  const client = await kafka.connect();
  expect((await client.send(Fetch, 12, { isolationLevel: 2 })).errorCode).toBe(Errors.INVALID_REQUEST);
});
