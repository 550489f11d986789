import { once } from 'node:events';
import { type AddressInfo, connect, createServer } from 'node:net';
import { expect, onTestFinished, test } from 'vitest';
import {
  type Batching,
  CLIENT_DEFAULTS,
  type ClientName,
  clientSettings,
  type ProducerLoad,
  topicSettings,
} from '../../bench/clients/client-settings.js';
import { Producer } from '../../src/client/producer/producer.js';
import { TestKafka } from '../brokers/kafka/support/cluster.js';

const LOAD: ProducerLoad = {
  ...{ ratePerSecond: 1000, producers: 2, partitions: 24, p99BudgetMs: 250 },
  ...{ isKeyed: true, isSticky: false, valueBytes: 700, maxRecordBytes: 900 },
};

/** The block for zstd, with a second step of a linger of 50 ms and `more`. */
function blockOf(name: ClientName, load: Partial<ProducerLoad> = {}, more: Partial<Batching> = {}) {
  const from = CLIENT_DEFAULTS[name === 'kafkajs' ? 'varve' : name];
  const settings = { ...from, compression: 'zstd' } as const;
  const second = { from: settings, settings: { ...settings, lingerMs: 50, ...more }, bytesPerRecord: 200 };
  return clientSettings(name, { ...LOAD, ...load }, { from, settings, bytesPerRecord: 500 }, second);
}

test.each<[ClientName, string, string]>([
  ['java', 'compression.type=zstd', 'linger.ms=50'],
  ['librdkafka', 'compression.type=zstd', 'linger.ms=50'],
  ['varve', "new Producer({ brokers, compression: 'zstd' })", 'lingerMs: 50'],
  [
    'kafkajs',
    expect.stringMatching(/idempotent: false, retry: \{ retries: 0 \}.*compression: CompressionTypes.GZIP/s),
    '// collect messages for 50 ms, and pass at most 1011 to one send()',
  ],
])('each step for %s has only the lines that change', (name, first, second) => {
  expect(blockOf(name)).toMatchObject({ text: first, secondStep: { text: second } });
});

test.each([
  [1, 262_144, undefined],
  [24, 262_144, 36],
  [200, 131_072, 150],
  [4000, 16_384, 375],
])("Java's buffer holds six batches for each of %i keyed partitions", (partitions, batchBytes, mib) => {
  const { text, secondStep } = blockOf('java', { partitions }, { batchBytes });
  expect(text).toBe('compression.type=zstd');
  expect(/buffer.memory=(\d+)/.exec(secondStep!.text)?.[1]).toBe(mib && `${mib * 2 ** 20}`);
});

test('a record above 1 MiB raises the limits for a new topic, and leaves those of an existing one alone', () => {
  const large = { ...LOAD, maxRecordBytes: 1_500_000 };
  expect(
    [blockOf('java', large), blockOf('librdkafka', large), ...topicSettings(large)].map(({ text }) => text),
  ).toEqual([
    'compression.type=zstd\nmax.request.size=2097152',
    'compression.type=zstd\nmessage.max.bytes=2097152',
    'min.insync.replicas=2\nflush.messages=1\nmax.message.bytes=2097152',
    expect.stringContaining('maxBatchBytes: 2097152'),
  ]);
  const existing = { ...large, limitBytes: 10_000_000 };
  for (const name of ['java', 'librdkafka'] as const)
    expect(blockOf(name, existing).text).toBe('compression.type=zstd');
  expect(blockOf('kafkajs', existing).secondStep!.text).toContain('at most 6 to one send()');
});

test('librdkafka stays on one partition for longer than the linger, and gets the queue for it', () => {
  expect(blockOf('librdkafka', { isSticky: true, ratePerSecond: 400_000 }).secondStep!.text).toBe(
    'linger.ms=50\nsticky.partitioning.linger.ms=100\nqueue.buffering.max.messages=210000',
  );
});

// The blocks of Kafka's clients get the same faults in test/clients/kafka/advice.mjs.
test.each([1, 2])("Varve's producer stores each record once over broken connections, after %i steps", async (steps) => {
  let isBreakDue = false;
  const link = createServer((client) => {
    const node = connect(cluster.node().port, '127.0.0.1');
    const cut = () => [client.destroy(), node.destroy()];
    for (const socket of [client, node]) socket.on('error', cut).on('close', cut);
    client.pipe(node).on('data', (response) => {
      if (isBreakDue) cut();
      else client.write(response);
      isBreakDue = false;
    });
  });
  await once(link.listen(0, '127.0.0.1'), 'listening');
  const { port } = link.address() as AddressInfo;
  const cluster = new TestKafka({ node: { advertise: { varve: { host: '127.0.0.1', port } } } });
  await cluster.open();
  onTestFinished(() => cluster.close().then(() => void link.close()));
  const { name: topic } = await cluster.createTopic();
  const { text, secondStep } = blockOf('varve');
  const pasted = steps === 1 ? text : text.replace(' })', `, ${secondStep!.text} })`);
  const producer: Producer = new Function('Producer', 'brokers', `return ${pasted}`)(Producer, [`127.0.0.1:${port}`]);
  const send = async () => (await producer.send({ topic, value: 'order'.repeat(100) })).offset;
  const offsets = [await send()];
  for (let breaks = 0; breaks < 5; breaks++) {
    isBreakDue = true;
    offsets.push(...(await Promise.all([send(), send(), send()])));
    expect(isBreakDue).toBe(false);
  }
  await producer.close();
  expect(offsets).toEqual(Array.from({ length: 16 }, (_, i) => offsets[0]! + i));
});
