// Group commit: one sync covers all waiting appends, whatever their partitions.
import { expect, test } from 'vitest';
import { BatchBuilder } from '../../src/record/batch-builder.js';
import { openStore, Store } from '../../src/store/store.js';
import { TwinDisk } from '../../torture/twin/twin-disk.js';
import { TwinFileSystem } from '../../torture/twin/twin-file-system.js';
import { PromptScheduler } from '../../torture/twin/twin-schedulers.js';
import { journalRecords, temporaryDirectory } from '../log/crash-image.js';
import { sized } from '../size.js';

const OPTIONS = { create: true, checkpointIntervalMs: 3_600_000, journalFileBytes: 8 * 1024 * 1024 };
const PARTITIONS = sized(64, 512);

test(`small batches, or 2 MB in all, pending in ${PARTITIONS} partitions are made durable by one sync`, async () => {
  const path = temporaryDirectory({ onDisk: false });
  const store = await openStore(path, OPTIONS);
  const partitions = Array.from({ length: PARTITIONS }, (_, partition) => partition);
  const logs = await Promise.all(partitions.map((partition) => store.openLog('t', partition, { flush: 'none' })));
  const batches = [50, 2_048_000 / PARTITIONS].map((bytes) => {
    const builder = new BatchBuilder();
    builder.append(1, null, Buffer.alloc(bytes, 'x'));
    return Buffer.from(builder.finish());
  });
  await logs[0]!.flush();
  for (const batch of batches) {
    const before = store.stats().journal;
    for (const log of logs) log.appendProduced(batch, 0, batch.length, 0);
    await logs[0]!.flush();
    const { syncs, records } = store.stats().journal;
    expect(records - before.records).toBe(PARTITIONS);
    // The journal writes on its own once a MiB is pending, which adds a group but no sync.
    expect(syncs - before.syncs).toBe(1);
    expect(logs.every((log) => log.durable === log.end)).toBe(true);
  }
  const payloads = journalRecords(path).map(({ payload }) => payload);
  await store.close();
  for (const batch of batches) {
    // The log stamps the header. Only the bytes from the CRC on are the producer's.
    expect(payloads.filter((payload) => payload.subarray(17).equals(batch.subarray(17))).length).toBe(PARTITIONS);
  }
}, 120_000);

test('concurrent appends share a sync, and a lone append is synced at once', async () => {
  // The simulated journal runs only after all callers have appended, however fast its disk is.
  const disk = new TwinDisk(new TwinFileSystem(), { scheduler: new PromptScheduler() });
  const store = await Store.open({ disk, path: '/twin', bootId: 'boot 1' }, { ...OPTIONS, journalFileBytes: 2 ** 20 });
  const log = await store.openLog('t', 0);
  const { syncs } = store.stats().journal;
  await log.append([{ value: 'alone' }]);
  expect(store.stats().journal.syncs).toBe(syncs + 1);
  await Promise.all(Array.from({ length: 64 }, () => log.append([{ value: 'x'.repeat(1000) }])));
  expect(store.stats().journal.syncs).toBe(syncs + 2);
  await store.close();
});
