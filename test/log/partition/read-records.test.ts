// `read` with `maxRecords` gives the same records as a whole read, in pages of exactly that many.
import { closeSync, openSync, writeSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { openStore } from '../../../src/main.js';
import { producedBatch } from '../../../torture/images/produced-batch.js';
import { requireAddon } from '../../requirements.js';
import { SMALL_STORE } from '../../store/small-store.js';
import { temporaryDirectory } from '../../temporary-directory.js';
import { sharedStore } from '../shared-store.js';

const openLog = sharedStore();

/** Small and large records, in single, long, compressed and transactional batches. */
async function mixedLog() {
  const log = await openLog();
  const records = (count, bytes) =>
    Array.from({ length: count }, (_, i) => ({ key: `${i}`, value: 'x'.repeat(bytes) }));
  for (const [sequence, outcome] of [
    [0, 'abort'],
    [4, 'commit'],
  ] as const) {
    for (const bytes of [1, 30_000, 10]) await log.append(records(1, bytes));
    await log.append(records(20, 100));
    await log.append(records(9, 5000), { compression: 'gzip' });
    const batch = producedBatch({ producerId: 1, epoch: 0, sequence, count: 4, transactional: true });
    log.appendProduced(batch, 0, batch.length);
    log.appendMarker(1, 0, outcome, 0);
  }
  await log.append(records(2, 1));
  return log;
}

test.each(['read_uncommitted', 'read_committed'] as const)('%s, from every offset', async (isolation) => {
  const log = await mixedLog();
  const { records: all } = await log.read(0, { isolation });
  expect(all).toHaveLength(isolation === 'read_committed' ? 70 : 74);
  for (let offset = 0; offset <= log.end; offset++) {
    for (const maxRecords of [1, 2, 7, 1000]) {
      const { records, nextOffset } = await log.read(offset, { maxRecords, isolation });
      const expected = all.filter((record) => record.offset >= offset).slice(0, maxRecords);
      expect(records.map((record) => [record.offset, record.value?.length])).toEqual(
        expected.map((record) => [record.offset, record.value?.length]),
      );
      expect(nextOffset).toBe(records.length === maxRecords ? records.at(-1)!.offset + 1 : log.end);
    }
  }
});

test('maxBytes still limits the read, and a long poll returns the first records that arrive', async () => {
  const log = await mixedLog();
  expect((await log.read(0, { maxRecords: 50, maxBytes: 20_000 })).records).toHaveLength(1);
  const waiting = log.read(log.end, { maxRecords: 2, maxWaitMs: Infinity });
  await log.append([{ value: 'a' }]);
  expect((await waiting).records.map(({ value }) => String(value))).toEqual(['a']);
});

test('a limit that is no positive integer is refused, and so is any limit for whole batches', async () => {
  const log = await openLog();
  for (const maxRecords of [0, 1.5, '1', null]) await expect(log.read(0, { maxRecords })).rejects.toThrow(/maxRecords/);
  await expect(log.readViews(0, { maxRecords: 1 })).rejects.toThrow(/no option "maxRecords"/);
});

test('a few records of a large batch are copies, which do not hold the batch', async () => {
  const log = await openLog();
  const recordOf = (i) => ({
    key: `k${i}`,
    value: `${i}`.repeat(100),
    headers: [{ key: 'h', value: Buffer.from(`${i}`) }],
  });
  await log.append(Array.from({ length: 1000 }, (_, i) => recordOf(i)));
  const [whole, few] = [await log.read(500), await log.read(500, { maxRecords: 2 })];
  expect(few.records).toEqual(whole.records.slice(0, 2));
  for (const { key, value, headers } of few.records) {
    for (const bytes of [key!, value!, headers[0]!.value!])
      expect(bytes.fill(0).buffer.byteLength).toBeLessThan(100_000);
  }
  expect((await log.read(500, { maxRecords: 2 })).records).toEqual(whole.records.slice(0, 2));
});

test('a corrupted byte anywhere in a large batch fails the read of one of its records', async () => {
  requireAddon();
  const directory = temporaryDirectory();
  const store = await openStore(directory, { ...SMALL_STORE, create: true });
  onTestFinished(() => store.close());
  const log = await store.openLog('events', 0);
  await log.append(Array.from({ length: 1000 }, () => ({ value: 'x'.repeat(100) })));
  const fd = openSync(join(directory, log.fileOf(0)), 'r+');
  writeSync(fd, 'y', 100_000);
  closeSync(fd);
  await expect(log.read(0, { maxRecords: 1 })).rejects.toMatchObject({ code: 'CORRUPT_LOG' });
});
