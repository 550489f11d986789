/**
 * What dense offsets cost: the same work on a dense and a sparse topic whose leaders are on the same node. Batches below 64 KiB are
 * copied when a dense topic is read and larger ones are not, so fetching is measured on both sides of that.
 */
import { Cleanup } from '../../../harness/cleanup.js';
import { Admin } from '../../../src/client/admin/admin.js';
import { Consumer } from '../../../src/client/consumer/consumer.js';
import { Producer } from '../../../src/client/producer/producer.js';
import { BenchCluster } from '../../cluster/cluster.js';
import type { Scenario, Variant } from './scenario.js';

const MODES = ['dense', 'sparse'] as const;
const WINDOW = 5000;

interface Shape {
  readonly name: string;
  readonly recordBytes: number;
  readonly batchRecords: number;
  /** Written once, and read again and again. */
  readonly records: number;
}

const PRODUCED: Shape = { name: 'produce', recordBytes: 100, batchRecords: 10, records: 0 };
const FETCHED: readonly Shape[] = [
  { name: 'fetch-100B', recordBytes: 100, batchRecords: 1, records: 50_000 },
  { name: 'fetch-4KiB', recordBytes: 1024, batchRecords: 4, records: 30_000 },
  { name: 'fetch-16KiB', recordBytes: 1024, batchRecords: 16, records: 30_000 },
  { name: 'fetch-256KiB', recordBytes: 1024, batchRecords: 250, records: 30_000 },
];

export function denseOffsets(): Scenario {
  return {
    name: 'dense-offsets',
    title: 'producing 1 KiB batches, and consuming batches of four sizes, with dense and sparse offsets',
    unit: 'records/s',
    higherIsBetter: true,
    checks: [PRODUCED, ...FETCHED].map(({ name }) => {
      return { says: `${name}: dense ÷ sparse`, value: `${name}-dense`, references: [`${name}-sparse`], atLeast: 0.95 };
    }),
    async open(folder) {
      const cleanup = new Cleanup();
      const cluster = await BenchCluster.start({ folder }, cleanup);
      const { brokers } = cluster;
      const admin = new Admin({ brokers });
      const variants: Variant[] = [];
      for (const shape of [PRODUCED, ...FETCHED]) {
        for (const offsets of MODES) {
          const name = `${shape.name}-${offsets}`;
          await admin.createTopic(name, { offsets, replicas: 3 });
          await admin.waitForLeader(name, 0);
          while ((await admin.transferLeadership(name, 0, 1)) !== 1);
          await produce(brokers, name, shape, (sent) => sent < shape.records);
          const measure: Variant['measure'] = (seconds) =>
            shape === PRODUCED
              ? produce(brokers, name, shape, (_sent, ms) => ms < 1000 * seconds)
              : consume(brokers, name, shape, seconds);
          variants.push({ name, measure });
        }
      }
      await admin.close();
      return { variants, close: () => cluster.stop().then(() => cleanup.finish()) };
    },
  };
}

/** @returns records per second */
async function produce(
  brokers: readonly string[],
  topic: string,
  { recordBytes, batchRecords }: Shape,
  goesOn: (sent: number, elapsedMs: number) => boolean,
): Promise<number> {
  // With idempotence only five batches are in flight, and the disk would hide what the processor does.
  const producer = new Producer({ brokers, batchRecords, idempotence: false });
  const record = { topic, partition: 0, value: Buffer.alloc(recordBytes, 'x') };
  const began = performance.now();
  let sent = 0;
  while (goesOn(sent, performance.now() - began)) {
    await Promise.all(Array.from({ length: WINDOW }, () => producer.send(record)));
    sent += WINDOW;
  }
  const rate = (1000 * sent) / (performance.now() - began);
  await producer.close();
  return rate;
}

/** @returns records per second, from the first response on */
async function consume(brokers: readonly string[], topic: string, shape: Shape, seconds: number): Promise<number> {
  const consumer = new Consumer({ brokers, topic, partition: 0 });
  let count = (await consumer.poll()).length;
  const [began, before] = [performance.now(), count];
  while (performance.now() - began < 1000 * seconds) {
    count += (await consumer.poll()).length;
    if (count % shape.records === 0) consumer.seek('earliest');
  }
  const rate = (1000 * (count - before)) / (performance.now() - began);
  await consumer.close();
  return rate;
}
