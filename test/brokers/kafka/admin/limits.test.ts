import { expect, test } from 'vitest';
import { CreatePartitions, CreateTopics, DescribeConfigs } from '../../../../src/brokers/kafka/protocol/apis/admin.js';
import { Errors } from '../../../../src/brokers/kafka/protocol/errors.js';
import { useKafka } from '../support/cluster.js';

const kafka = useKafka();

test('a config that has no effect is logged, and reads back as it was set', async () => {
  const client = await kafka.connect();
  const configs = [
    { name: 'compression.gzip.level', value: '9' },
    { name: 'retention.ms', value: '1000' },
  ];
  await client.send(CreateTopics, 5, { topics: [{ name: 'packed', numPartitions: 1, replicationFactor: 1, configs }] });
  const resources = [{ resourceType: 2, resourceName: 'packed', configurationKeys: configs.map(({ name }) => name) }];
  const { results } = await client.send(DescribeConfigs, 4, { resources });
  expect(results[0].configs.map(({ value }) => value)).toEqual(['9', '1000']);
  expect(kafka.events.filter(({ event }) => event === 'kafka-config-ignored')).toMatchObject([
    { details: { resource: 'packed', message: 'compression.gzip.level: not implemented, so without effect' } },
  ]);
});

test('one request adds at most 10,000 partitions, over all its topics', async () => {
  const topics = [await kafka.createTopic(), await kafka.createTopic()].map(({ name }) => ({
    name,
    count: 6000,
    assignments: null,
  }));
  const { results } = await (await kafka.connect()).send(CreatePartitions, 3, { topics, validateOnly: true });
  expect(results.map(({ errorCode }) => errorCode)).toEqual([Errors.NONE, Errors.POLICY_VIOLATION]);
});
