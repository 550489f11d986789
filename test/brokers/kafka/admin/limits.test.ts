import { expect, test } from 'vitest';
import {
  CreatePartitions,
  CreateTopics,
  DescribeConfigs,
  IncrementalAlterConfigs,
} from '../../../../src/brokers/kafka/protocol/apis/admin.js';
import { Errors } from '../../../../src/brokers/kafka/protocol/errors.js';
import { useKafka } from '../support/cluster.js';

const kafka = useKafka();

test('a config that has no effect is logged, and reads back as it was set', async () => {
  const client = await kafka.connect();
  const configs = [
    { name: 'preallocate', value: 'true' },
    { name: 'retention.ms', value: '1000' },
  ];
  await client.send(CreateTopics, 5, { topics: [{ name: 'packed', numPartitions: 1, replicationFactor: 1, configs }] });
  const resources = [{ resourceType: 2, resourceName: 'packed', configurationKeys: configs.map(({ name }) => name) }];
  const { results } = await client.send(DescribeConfigs, 4, { resources });
  expect(results[0].configs.map(({ value }) => value)).toEqual(['true', '1000']);
  expect(kafka.events.filter(({ event }) => event === 'kafka-config-ignored')).toMatchObject([
    { details: { resource: 'packed', message: 'preallocate: not implemented, so without effect' } },
  ]);
});

test.each([
  ['gzip', '-1'],
  ['lz4', '9'],
  ['zstd', '3'],
])('a %s level other than the default is refused, unless the topic already has it', async (codec, usual) => {
  const [client, level] = [await kafka.connect(), `compression.${codec}.level`];
  const create = async (value: string) => {
    const topics = [{ name: 'levels', numPartitions: 1, replicationFactor: 1, configs: [{ name: level, value }] }];
    return (await client.send(CreateTopics, 5, { topics, validateOnly: true })).topics[0].errorCode;
  };
  expect([await create('5'), await create(usual)]).toEqual([Errors.INVALID_CONFIG, Errors.NONE]);
  const topic = await kafka.createTopic({ properties: { [`kafka.${level}`]: '5' } });
  const alter = async (name: string, value: string) => {
    const resources = [{ resourceType: 2, resourceName: topic.name, configs: [{ name, value }] }];
    return (await client.send(IncrementalAlterConfigs, 1, { resources })).responses[0].errorCode;
  };
  expect([await alter(level, '6'), await alter('retention.ms', '1000')]).toEqual([Errors.INVALID_CONFIG, Errors.NONE]);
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
