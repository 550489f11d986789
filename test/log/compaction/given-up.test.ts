// After a compacted log is discarded, its new records are compacted as in a fresh log.
import { expect, test } from 'vitest';
import { openDisk } from '../../../src/disk/native-disk.js';
import { systemEnvironment } from '../../../src/system/environment.js';
import type { Log } from '../../../src/log/log.js';
import { openStore, type OpenLogOptions, Store } from '../../../src/store/store.js';
import { BatchBuilder } from '../../../src/record/batch-builder.js';
import { crashImage, temporaryDirectory } from '../crash-image.js';

const STORE = { create: true, journalFileBytes: 1024 * 1024, checkpointIntervalMs: 3_600_000 };
const COMPACT: OpenLogOptions = { cleanup: 'compact', deleteRetentionMs: 0, replicated: true };

/** Writes each record in its own batch, and commits them all. */
async function write(log: Log, records: readonly (readonly [key: string, value: string | null])[]): Promise<void> {
  const builder = new BatchBuilder();
  for (const [key, value] of records) {
    builder.append(1, key, value);
    const batch = builder.finish();
    log.appendProduced(batch, 0, batch.length, 1);
  }
  await log.flush();
  log.advanceHighWatermark(log.end);
}

test.each(['stays open', 'is killed', 'is closed'] as const)(
  'compaction of a log that was discarded and rewritten does not bring back a deleted key, if the store %s',
  async (then) => {
    const path = temporaryDirectory();
    let store = await openStore(path, STORE);
    let log = await store.openLog('t', 0, COMPACT);
    await write(log, [
      ['a', '1'],
      ['b', '1'],
      ['c', '1'],
      ['d', '1'],
    ]);
    expect((await log.compact()).end).toBe('complete');
    await store.checkpoint();
    await log.giveUp();
    await write(log, [
      ['key', 'value'],
      ['key', null],
      ['a', '2'],
      ['b', '2'],
      ['c', '2'],
    ]);
    if (then !== 'stays open') {
      const left = then === 'is killed' ? crashImage(path) : path;
      await store.close();
      store = await openStore(left, STORE);
      log = await store.openLog('t', 0, COMPACT);
      log.advanceHighWatermark(log.end);
    }
    // The first compaction removes the records before the tombstone, and the second removes the tombstone.
    for (let i = 0; i < 2; i++) expect((await log.compact()).end).toBe('complete');
    const { records } = await log.read(0);
    expect(records.map(({ key, value }) => `${key} ${value}`)).toEqual(['a 2', 'b 2', 'c 2']);
    await store.close();
  },
);

test('discarding a log during its compaction does not fail the store', async () => {
  const path = temporaryDirectory();
  let onTurn = (): void => {};
  const environment = {
    ...systemEnvironment,
    nextTurn: (task: () => void) => {
      onTurn();
      systemEnvironment.nextTurn(task);
    },
  };
  const store = await Store.open({ disk: await openDisk(path), path, bootId: '', environment }, STORE);
  const log = await store.openLog('t', 0, COMPACT);
  await write(log, [
    ['a', '1'],
    ['a', '2'],
    ['a', '3'],
  ]);
  let givenUp: Promise<void> | undefined;
  // Compaction yields to the event loop before it reads the first batch.
  onTurn = () => {
    givenUp ??= log.giveUp();
  };
  expect(await log.compact()).toMatchObject({ end: 'interrupted', recordsRemoved: 2 });
  await givenUp;
  expect([log.end, log.compaction.compactedTo, store.failed]).toEqual([0, 0, undefined]);
  await write(log, [['b', '1']]);
  await store.close();
});
