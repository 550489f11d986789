import { setTimeout as delay } from 'node:timers/promises';
import { Kafka, logLevel, Partitioners } from 'kafkajs';
import { expect, onTestFinished, test, vi } from 'vitest';
import { startKafka } from '../../../src/exports/kafka.js';
import { consumeUntil } from '../../../torture/processes/kafka/clients.js';
import { commit } from '../../../torture/processes/kafka/readers.js';

const eventually = (check) => vi.waitFor(check, { timeout: 50_000 });

test('a commit that a stopping kafkajs consumer drops does not count as acknowledged', async () => {
  const broker = await startKafka();
  onTestFinished(broker.close);
  const kafka = new Kafka({ brokers: [broker.bootstrap], connectionTimeout: 60_000, logLevel: logLevel.NOTHING });
  const producer = kafka.producer({ createPartitioner: Partitioners.DefaultPartitioner });
  const [consumer, admin] = [kafka.consumer({ groupId: 'g', maxWaitTimeInMs: 50 }), kafka.admin()];
  const clients = [producer, consumer, admin];
  await Promise.all(clients.map((client) => client.connect()));
  await producer.send({ topic: 't', messages: [{ value: 'a' }, { value: 'b' }] });
  await consumer.subscribe({ topic: 't', fromBeginning: true });

  const acknowledged = await new Promise((resolve, reject) => {
    const eachBatch = async () => {
      const first = await commit(consumer, { topic: 't', partition: 0, offset: '1' });
      void consumer.stop();
      resolve([first, await commit(consumer, { topic: 't', partition: 0, offset: '2' })]);
    };
    consumer.run({ autoCommit: false, eachBatch }).catch(reject);
  });
  const [stored] = await admin.fetchOffsets({ groupId: 'g', topics: ['t'] });
  await Promise.all(clients.map((client) => client.disconnect()));
  expect(acknowledged).toEqual([true, false]);
  expect(stored!.partitions[0]!.offset).toBe('1');
});

test('a consumer stops even if asked to while kafkajs replaces its fetchers', async () => {
  const broker = await startKafka({ nodes: 3 });
  onTestFinished(broker.close);
  const logged: string[] = [];
  const onLog = ({ log: { message } }) => {
    logged.push(message);
    // If kafkajs is stuck in a busy loop, only an exception from its logger can end it.
    if (logged.length > 1000 && logged.slice(-1000).every((line) => line === message)) throw new Error(message);
  };
  const brokers = broker.brokers.slice(0, 2);
  const kafka = new Kafka({ brokers, connectionTimeout: 60_000, logLevel: logLevel.DEBUG, logCreator: () => onLog });
  const producer = kafka.producer({ createPartitioner: Partitioners.DefaultPartitioner });
  const consumer = kafka.consumer({ groupId: 'g', maxWaitTimeInMs: 20, metadataMaxAge: 20, sessionTimeout: 300_000 });
  const admin = kafka.admin();
  const clients = [producer, consumer, admin];
  await broker.kill(3);
  await Promise.all(clients.map((client) => client.connect()));
  await eventually(async () => expect((await admin.describeCluster()).brokers).toHaveLength(2));
  await producer.send({ topic: 't', messages: [{ value: 'a' }] });
  await consumer.subscribe({ topic: 't', fromBeginning: true });

  let isDone = false;
  // This fetcher is busy while the other one finds that there is a third broker.
  const eachBatch = async () => {
    logged.length = 0;
    await broker.restart(3);
    await eventually(() => expect(logged).toContain('Stopping fetchers...'));
    isDone = true;
    await delay(100);
  };
  await consumeUntil(consumer, { autoCommit: false, eachBatch }, () => isDone);
  await Promise.all(clients.map((client) => client.disconnect()));
  expect(logged).toContain('Rebalancing fetchers...');
  expect(logged.filter((line) => line === 'consumer not running, exiting').length).toBeLessThan(10);
});
