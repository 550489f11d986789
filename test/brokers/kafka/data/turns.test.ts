import { expect, test } from 'vitest';
import { Produce } from '../../../../src/brokers/kafka/protocol/apis/data.js';
import { Pacer } from '../../../../src/main.js';
import { budgetUse } from '../../shared/extremes.js';
import { simulateKafka } from '../support/cluster.js';
import { batchOf } from '../support/records.js';

const kafka = simulateKafka({});

test('a producer that pipelines requests gives way between them, before it has used up its slice', async () => {
  const { name } = await kafka.createTopic();
  const client = await kafka.connect();
  const batches = 250;
  const topicData = [{ name, partitionData: new Array(batches).fill({ records: batchOf(['x']) }) }];
  const send = () => client.send(Produce, 9, { acks: -1, timeoutMs: 60_000, topicData });
  const answers = await Promise.all(Array.from({ length: 8 }, send));
  const offsets = answers.map(({ responses }) => responses[0].partitionResponses[0].baseOffset);
  expect(offsets).toEqual(answers.map((_, request) => request * batches));
  const { steps, peakTurnSteps } = await budgetUse(kafka.node(), 'kafka');
  expect(steps).toBeGreaterThan(2 * Pacer.SLICE_STEPS);
  expect(peakTurnSteps).toBeLessThan(Pacer.SLICE_STEPS / 2);
});
