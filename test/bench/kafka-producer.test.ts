import { expect, test } from 'vitest';
import { loadEvents, wholeEventTemplates } from '../../bench/payload/record-source.js';
import { CompressionEstimate } from '../../bench/remote/compression-estimate.js';
import { KafkaProducer } from '../../bench/remote/kafka-producer.js';
import { baseSequenceAt } from '../../src/record/record-batch.js';

const BATCH_BYTES = 16 * 1024;
const templates = wholeEventTemplates(loadEvents());

test.each(['none', 'lz4', 'zstd'] as const)(
  'with %s, the batch size counts the bytes that are sent',
  async (compression) => {
    const sizes: number[] = [];
    const connection = {
      async request(_api, _version, { topicData }) {
        sizes.push(topicData[0].partitionData[0].records.length);
        return { responses: [{ partitionResponses: [{ index: 0, errorCode: 0, baseOffset: 0 }] }] };
      },
      close() {},
    };
    const cell = { acks: 1, flush: 'none', batch: BATCH_BYTES, compression, recordBytes: 0 } as const;
    const producer = new KafkaProducer(cell, 'events', [connection], new CompressionEstimate());
    let n = 0;
    const send = () =>
      new Promise((done) => {
        const start = templates.start(n);
        producer.send(templates.bytes.subarray(start, start + templates.bodyBytes(n++)), done);
      });
    // The estimate needs under 200 batches to learn the ratio.
    while (sizes.length < 220) await Promise.all(Array.from({ length: 1000 }, send));
    await producer.close();
    const median = sizes.slice(-15).sort((a, b) => a - b)[7]!;
    // The events compress to under a third, which is what a batch that counted uncompressed bytes would reach.
    expect(median / BATCH_BYTES).toBeGreaterThan(0.5);
    expect(median / BATCH_BYTES).toBeLessThanOrEqual(1);
  },
);

test('the estimate follows a worse ratio at once, and a better one slowly', () => {
  const estimate = new CompressionEstimate();
  const untaught = estimate.plainBytesIn(1000);
  estimate.observe(1000, 100);
  expect(estimate.plainBytesIn(1000) / untaught).toBeCloseTo(1.005, 3);
  for (let i = 0; i < 200; i += 1) estimate.observe(1000, 100);
  estimate.observe(1000, 500);
  expect(estimate.plainBytesIn(1000) / untaught).toBeCloseTo(2);
});

test('requests stay within 1 MiB, five are in flight, and each partition gets its turn in the order of its sequences', async () => {
  const requests = [];
  const connection = {
    request(_api, _version, { topicData: [{ partitionData }] }) {
      requests.push(partitionData.map(({ index, records }) => [index, baseSequenceAt(records, 0)]));
      return new Promise(() => {});
    },
    close() {},
  };
  const cell = { acks: 'all', flush: 'none', batch: 400 * 1024, compression: 'none', recordBytes: 0 } as const;
  const identity = { producerId: 7, producerEpoch: 0 };
  const producer = new KafkaProducer(cell, 'events', Array(3).fill(connection), new CompressionEstimate(), identity);
  for (let i = 0; i < 30; i += 1) producer.send(Buffer.alloc(390 * 1024), () => {});
  await expect.poll(() => requests.length).toBe(5);
  await producer.close();
  expect(requests.map((request) => request.map(([index, sequence]) => `${index}:${sequence}`).join())).toEqual([
    '0:0,1:0',
    '2:0,0:1',
    '1:1,2:1',
    '0:2,1:2',
    '2:2,0:3',
  ]);
});
