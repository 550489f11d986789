// All logs of a store share one memory limit for producer state, which is enforced against the logs that use too much.
import { expect, onTestFinished, test, vi } from 'vitest';
import type { Log } from '../../../src/log/log.js';
import { TxnIndexCache } from '../../../src/log/producers/txn-index-cache.js';
import { openStore } from '../../../src/store/store.js';
import { producedBatch } from '../../../torture/images/produced-batch.js';
import { crashImage, temporaryDirectory } from '../crash-image.js';

const LIMIT_BYTES = 100_000;
const range = (count: number, from = 0): number[] => Array.from({ length: count }, (_, i) => from + i);

async function open(path = temporaryDirectory(), limitBytes = LIMIT_BYTES) {
  const store = await openStore(path, { create: true, journalFileBytes: 1 << 20, reserveBytes: 0 });
  onTestFinished(() => store.close());
  const memory = store.producerMemory;
  memory.memoryLimitBytes = () => 8 * limitBytes;
  const openLog = (topic: string, partition: number) =>
    store.openLog(topic, partition, { flush: 'none', segmentBytes: 1 << 20 });
  const other = await openLog('other', 0);
  const [quiet, ...flooded] = await Promise.all(range(5).map((partition) => openLog('flooded', partition)));
  return { store, path, memory, other, quiet, flooded };
}

function produce(log: Log, producerId: number, sequence = 0, transactional = false) {
  const bytes = producedBatch({ producerId, epoch: 0, sequence, count: 1, transactional });
  return log.appendProduced(bytes, 0, bytes.length);
}

function flood(logs: Log[]): void {
  for (const id of range(200, 1000)) for (const log of logs) produce(log, id);
}

test.each(['running', 'closed', 'killed'])(
  'a flood of producer ids evicts no producers of other logs, in a store that was %s',
  async (how) => {
    let opened = await open(undefined, how === 'running' ? LIMIT_BYTES : Infinity);
    for (const id of range(90)) produce(opened.other, id);
    for (const id of range(10)) produce(opened.quiet, id);
    for (const sequence of range(2)) produce(opened.flooded[0], 1, sequence);
    produce(opened.flooded[1], 2, 0, true);
    flood(opened.flooded);
    if (how === 'closed') await opened.store.close();
    else await opened.other.flush();
    if (how !== 'running') opened = await open(how === 'killed' ? crashImage(opened.path) : opened.path);

    const { memory, other, quiet, flooded } = opened;
    expect(memory.bytes).toBeLessThanOrEqual(LIMIT_BYTES);
    expect(other.producerState.describe()).toHaveLength(90);
    expect(quiet.producerState.describe()).toHaveLength(10);
    expect(produce(flooded[0], 1, 1).duplicate).toBe(true);
    expect(flooded[1].producerState.describe(2)).toMatchObject([{ transactionStart: 0 }]);
    for (const log of flooded) expect(produce(log, 1199).duplicate).toBe(true);
    for (const log of flooded) expect(log.producerState.describe().length).toBeLessThan(100);
    await Promise.all([other.delete(), ...[quiet, ...flooded].map((log) => log.close())]);
    expect(memory.bytes).toBe(0);
  },
);

test('open transactions that fill the memory stop new ones on their topic, until they end', async () => {
  const { memory, other, quiet: log } = await open();
  produce(other, 1);
  const begin = () => range(1000).map((id) => produce(log, id, 0, true));
  expect(begin).toThrow(expect.objectContaining({ code: 'OVERLOADED' }));
  expect(memory.bytes).toBeLessThan(1.3 * LIMIT_BYTES);
  expect(produce(other, 1).duplicate).toBe(true);
  produce(other, 2, 0, true);
  for (const id of range(log.end)) log.appendMarker(id, 0, 'commit', 0);
  expect(produce(log, 1000, 0, true).lastOffset).toBe(log.end - 1);
});

test('producers expire after 15 minutes only while memory is short', async () => {
  const { other, flooded } = await open();
  produce(other, 1);
  other.expireProducers();
  const later = Date.now() + 16 * 60_000;
  const monotonic = vi.spyOn(performance, 'now').mockReturnValue(performance.now() + later - Date.now());
  onTestFinished(() => monotonic.mockRestore());
  const now = vi.spyOn(Date, 'now').mockReturnValue(later);
  onTestFinished(() => now.mockRestore());
  other.expireProducers();
  expect(other.producerState.describe()).toHaveLength(1);
  flood(flooded);
  other.expireProducers();
  expect(other.producerState.describe()).toEqual([]);
});

test('the cache of aborted transactions evicts the least recently used file', () => {
  const cache = new TxnIndexCache(() => 25_000);
  const files = range(3).map((base) => ({ base, count: 100, crc: 0 }));
  cache.set(files[0], []);
  cache.set(files[1], []);
  cache.get(files[0]);
  cache.set(files[2], []);
  expect(files.map((file) => cache.get(file))).toEqual([[], undefined, []]);
});
