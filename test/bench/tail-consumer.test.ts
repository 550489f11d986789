// A load and its consumer on a fake clock, with delays planted in the writes or in the fetches.
import { afterEach, beforeEach, expect, test, vi } from 'vitest';
import { Deliveries } from '../../bench/load/deliveries.js';
import { Load } from '../../bench/load/load.js';
import { findFault } from '../../bench/load/verify.js';
import { latencyMs } from '../../bench/result/summary.js';
import { TailConsumer } from '../../bench/round/tail-consumer.js';
import { BatchBuilder } from '../../src/record/batch-builder.js';
import { SOURCE } from './support.js';

const PARTITIONS = 2;

beforeEach(() => void vi.useFakeTimers({ toFake: ['setTimeout', 'setInterval', 'clearInterval', 'performance'] }));
afterEach(() => void vi.useRealTimers());

/** Sends 100 records a second to a log that takes them in order. A record is acknowledged and fetched some time after it is stored. */
async function run({ writeMs = (_n) => 2, ackMs = 0, fetchMs = 1, isDropped = (_n) => false }) {
  const ends = Array(PARTITIONS).fill(0);
  const reader = { follow: vi.fn(async () => {}) };
  const take = (...fetched) => reader.follow.mock.calls[0][2](...fetched);
  let [sent, storedAtMs] = [0, 0];
  const send = (value, done) => {
    const n = sent++;
    const partition = n % PARTITIONS;
    const offset = ends[partition]++;
    const builder = new BatchBuilder();
    builder.append(0, null, value);
    const batch = Buffer.from(builder.finish());
    batch.writeBigInt64BE(BigInt(offset), 0);
    storedAtMs = Math.max(storedAtMs, performance.now() + writeMs(n));
    const waitMs = storedAtMs - performance.now();
    setTimeout(() => done(null, offset), waitMs + ackMs);
    setTimeout(() => take(partition, isDropped(n) ? [] : [batch], offset + 1), waitMs + fetchMs);
  };
  const deliveries = new Deliveries();
  const load = new Load([{ send }], SOURCE, 100, { perSecond: 100 }, deliveries);
  const consumer = new TailConsumer(reader, 'topic', [0, 0], { ledger: load.ledger, source: SOURCE }, deliveries);
  const { latency } = await deliveries.during(() => {
    const measured = load.measure(0);
    vi.advanceTimersByTime(2000);
    return measured;
  });
  const done = Promise.all([load.drain(60_000), consumer.reached(ends)]);
  vi.advanceTimersByTime(1000);
  await done;
  const p99s = [latency, deliveries.latency].map((one) => Math.round(latencyMs(one).p99Ms));
  return { p99s, fault: findFault(consumer.verifier.finish()[0], 'all') };
}

test('a delay in one write of fifty shows in the p99 of both the producer and the consumer', async () => {
  expect(await run({})).toEqual({ p99s: [2, 3], fault: undefined });
  expect(await run({ writeMs: (n) => (n % 50 === 0 ? 52 : 2) })).toEqual({ p99s: [52, 53], fault: undefined });
});

test("a delay in fetches shows only in the consumer's p99", async () => {
  expect(await run({ fetchMs: 30 })).toEqual({ p99s: [2, 32], fault: undefined });
});

test('a record may reach the consumer before its acknowledgement reaches the producer', async () => {
  expect(await run({ ackMs: 20 })).toEqual({ p99s: [22, 3], fault: undefined });
});

test('a record that the consumer never gets is lost', async () => {
  expect((await run({ isDropped: (n) => n === 7 })).fault).toMatch(/^1 lost, 1 offsets in no batch/);
});

test('a consumer that fails ends the wait for it', async () => {
  const reader = { follow: () => Promise.reject(new Error('no leader')) };
  const consumer = new TailConsumer(
    reader,
    'topic',
    [0],
    { ledger: { producers: 1 }, source: SOURCE },
    new Deliveries(),
  );
  await expect(consumer.reached([1])).rejects.toThrow('no leader');
});
