import { existsSync } from 'node:fs';
import { Kafka, logLevel, Partitioners } from 'kafkajs';
import { expect, onTestFinished, test } from 'vitest';
import { REQUEST_KINDS } from '../../../../src/brokers/kafka/server/request-kinds.js';
import { ApiVersions, Metadata } from '../../../../src/brokers/kafka/protocol/apis/cluster.js';
import { Fetch, ListOffsets, Produce } from '../../../../src/brokers/kafka/protocol/apis/data.js';
import { Errors, KafkaError } from '../../../../src/brokers/kafka/protocol/errors.js';
import { decodeResponse, encodeRequest } from '../../../../src/brokers/kafka/protocol/frames.js';
import { api } from '../../../../src/brokers/kafka/protocol/schema.js';
import type { ClientConnection, Family } from '../../../../src/brokers/kafka/server/contract.js';
import { startKafka } from '../../../../src/exports/kafka.js';
import { decodeRead } from '../../../../src/main.js';
import { until, useKafka } from '../support/cluster.js';
import { batchOf, fetchFrom, produce } from '../support/records.js';

const Probe = api({
  key: 1000,
  name: 'Probe',
  versions: [0, 2],
  flexible: 2,
  request: { bytes: 'int32', fails: 'bool' },
  response: { errorCode: 'int16 1+', padding: 'bytes' },
});
REQUEST_KINDS.set(Probe.name, 'adds');
let probes = 0;
let probed: ClientConnection;
const padding = Buffer.alloc(1 << 20);
const probe: Family = {
  start: (broker) =>
    broker.handle(Probe, [0, 1], ({ bytes, fails }, { connection }) => {
      probes++;
      probed = connection;
      if (fails) throw new KafkaError('POLICY_VIOLATION');
      return { padding: padding.subarray(0, bytes) };
    }),
};

const kafka = useKafka({ families: [probe], kafka: { maxRequestBytes: 100_000 } });

const produceRequest = (name: string, value: string, acks: number) => {
  return { acks, timeoutMs: 60_000, topicData: [{ name, partitionData: [{ records: batchOf([value]) }] }] };
};

test('ApiVersions lists what is registered, also for a client without an id', async () => {
  const client = await kafka.connect();
  client.clientId = null;
  const { errorCode, apiKeys } = await client.send(ApiVersions, 4, {
    clientSoftwareName: 'a',
    clientSoftwareVersion: '1.0',
  });
  expect(errorCode).toBe(0);
  expect(apiKeys).toContainEqual({ apiKey: Produce.key, minVersion: 0, maxVersion: 13 });
  expect(apiKeys).toContainEqual({ apiKey: Probe.key, minVersion: 0, maxVersion: 1 });
  expect(apiKeys.map(({ apiKey }) => apiKey)).not.toContain(52);
  expect((await client.send(ApiVersions, 3, { clientSoftwareName: 'a b' })).errorCode).toBe(Errors.INVALID_REQUEST);
});

test('an ApiVersions request of an unknown version gets UNSUPPORTED_VERSION and the ranges in version 0, and no disconnect', async () => {
  const client = await kafka.connect();
  client.sendOnly(ApiVersions, 99, {});
  const { errorCode, apiKeys } = decodeResponse(ApiVersions, 0, await client.nextFrame());
  expect(errorCode).toBe(Errors.UNSUPPORTED_VERSION);
  expect(apiKeys).toContainEqual({ apiKey: 18, minVersion: 0, maxVersion: 5 });
  expect((await client.send(ApiVersions, 0)).errorCode).toBe(0);
});

test("a handler's error becomes the top-level code, or closes the connection in a version without one", async () => {
  const client = await kafka.connect();
  expect((await client.send(Probe, 1, { fails: true })).errorCode).toBe(Errors.POLICY_VIOLATION);
  await expect(client.send(Probe, 0, { fails: true })).rejects.toThrow('connection closed');
});

test.each([
  ['an unknown API', '0000000a 7fff 0000 00000001 ffff'],
  ['a version that is not served', '0000000a 03e8 0002 00000001 ffff'],
  ['an empty frame', '00000000'],
  ['a truncated body', '0000000c 0003 0001 00000001 ffff 0000'],
  ['a huge array', '0000000e 0003 0001 00000001 ffff 7fffffff'],
  ['a negative length', 'ffffffff'],
  ['a length above the limit', '000186a1'],
  ['HTTP', Buffer.from('GET / HTTP/1.1\r\n\r\n').toString('hex')],
])('%s closes the connection, and nothing after it is written', async (_, bytes) => {
  const { name } = await kafka.createTopic();
  const client = await kafka.connect();
  const later = encodeRequest(
    Produce,
    { version: 9, correlationId: 1, clientId: null },
    produceRequest(name, 'lost', 1),
  );
  client.socket.write(Buffer.concat([Buffer.from(bytes.replaceAll(' ', ''), 'hex'), ...later]));
  await client.closed;
  expect((await produce(await kafka.connect(), name, batchOf(['first']))).baseOffset).toBe(0);
});

test('pipelined requests take effect and are answered in order, with no answer for acks=0', async () => {
  const { name } = await kafka.createTopic();
  const client = await kafka.connect();
  const offsets: Promise<number>[] = [];
  const expected: number[] = [];
  client.socket.cork();
  for (let i = 0; i < 450; i++) {
    const request = produceRequest(name, `${i}`, [-1, 0, 1][i % 3]);
    if (request.acks === 0) client.sendOnly(Produce, 9, request);
    else {
      offsets.push(
        client.send(Produce, 9, request).then(({ responses }) => responses[0].partitionResponses[0].baseOffset),
      );
      expected.push(i);
    }
  }
  offsets.push(produce(client, name, batchOf(['last'])).then(({ baseOffset }) => baseOffset));
  const end = client.send(ListOffsets, 5, { topics: [{ name, partitions: [{ timestamp: -1 }] }] });
  client.socket.uncork();
  expect(await Promise.all(offsets)).toEqual([...expected, 450]);
  expect((await end).topics[0].partitions[0].offset).toBe(451);
});

test('a request that arrives byte by byte is served', async () => {
  const client = await kafka.connect();
  const response = client.nextFrame();
  for (const byte of Buffer.concat(encodeRequest(Metadata, { version: 12, correlationId: 1, clientId: 'slow' }, {}))) {
    client.socket.write(Buffer.of(byte));
    await new Promise(setImmediate);
  }
  expect(decodeResponse(Metadata, 12, await response).clusterId).toBe('test');
});

test('requests wait while a client does not read its responses, and continue when it does', async () => {
  const client = await kafka.connect();
  client.socket.pause();
  probes = 0;
  const responses = Array.from({ length: 48 }, () => client.send(Probe, 1, { bytes: padding.length }).then(() => 1));
  await until('the socket is full', () => probes > 0 && !probed.transport.writable);
  const other = await kafka.connect();
  for (let i = 0; i < 100; i++) await other.send(ApiVersions, 0);
  // Only the requests whose responses fit in the kernel's buffers were served.
  expect(probes).toBeLessThan(40);
  client.socket.resume();
  expect(await Promise.all(responses)).toHaveLength(48);
});

test('the broker notices a client that disconnects during a long poll', async () => {
  const { name } = await kafka.createTopic();
  const client = await kafka.connect();
  await client.send(Probe, 1);
  client.sendOnly(Fetch, 12, { maxWaitMs: 600_000, minBytes: 1, topics: [{ topic: name, partitions: [{}] }] });
  client.socket.end();
  await client.closed;
  expect(probed.closed.aborted).toBe(true);
});

test('an acks=0 producer that disconnects at once loses nothing, even while its requests are held back', async () => {
  const { name } = await kafka.createTopic();
  const client = await kafka.connect();
  await client.send(Probe, 1);
  probed.holdNext(new Promise((resolve) => setTimeout(resolve, 50)));
  client.sendOnly(Produce, 9, produceRequest(name, 'last words', 0));
  client.socket.end();
  await client.closed;
  expect((await fetchFrom(await kafka.connect(), name, 0, { maxWaitMs: 60_000 })).values).toEqual(['last words']);
});

test('startKafka serves a real client on a free port, and leaves nothing behind', async () => {
  const embedded = await startKafka();
  onTestFinished(embedded.close);
  const client = new Kafka({ brokers: [embedded.bootstrap], connectionTimeout: 60_000, logLevel: logLevel.NOTHING });
  const producer = client.producer({ createPartitioner: Partitioners.DefaultPartitioner });
  await producer.connect();
  await producer.send({ topic: 'new', messages: [{ value: 'a' }, { value: 'b' }] });
  await producer.disconnect();
  const records = await decodeRead(await embedded.node.partition('new', 0).read(0));
  expect(records.map(({ offset, value }) => `${offset} ${value}`)).toEqual(['0 a', '1 b']);
  await embedded.close();
  expect(existsSync(embedded.node.options.dataDirectory)).toBe(false);
});

test.each([
  [{ defaultPartitions: 0 }, 'invalid defaultPartitions 0: expected an integer of at least 1'],
  [{ autoCreateTopics: 'no' }, "invalid autoCreateTopics 'no': expected true or false"],
])('startKafka refuses %j', async (options, message) => {
  await expect(startKafka(options)).rejects.toThrow(message);
});
