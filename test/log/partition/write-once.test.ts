// With a fixed direct-flush threshold, any number of busy logs bypass the journal, and light loads still use it.
import { readdirSync, renameSync } from 'node:fs';
import { expect, onTestFinished, test } from 'vitest';
import { DURABLE_MARK_RECORD_TYPE } from '../../../src/disk/journal-format.js';
import { Trace } from '../../../src/disk/trace.js';
import type { Log } from '../../../src/log/log.js';
import { BatchBuilder } from '../../../src/record/batch-builder.js';
import { openStore, type Store } from '../../../src/store/store.js';
import { copyFiles, journalRecords, powerCutImage, temporaryDirectory } from '../crash-image.js';
import { requireAddon } from '../../requirements.js';

const KIB = 1024;
const LOGS = 12;
const SHARE = 30 * KIB;
const STORE = {
  create: true,
  directFlushBytes: 250 * KIB,
  journalFileBytes: 1024 * KIB,
  checkpointIntervalMs: 3_600_000,
  directMarkMaxMs: 10_000,
};

/** Opens logs with `flush: 'none'`, which writes nothing until a flush, so the test decides what each flush covers. */
async function loaded(
  options: { trace?: Trace; directFlushBytes?: number } = {},
): Promise<{ path: string; store: Store; logs: Log[] }> {
  const path = temporaryDirectory();
  const store = await openStore(path, { ...STORE, ...options });
  onTestFinished(() => store.close().catch(() => {}));
  const logs = await Promise.all(Array.from({ length: LOGS }, (_, i) => store.openLog('t', i, { flush: 'none' })));
  // A log's first batch is always journalled.
  await appendToAll(logs, 10);
  await logs[0]!.flush();
  return { path, store, logs };
}

function appendToAll(logs: readonly Log[], bytes: number): Promise<unknown> {
  return Promise.all(logs.map((log) => log.append([{ value: Buffer.alloc(bytes, log.partition) }])));
}

function produce(replica: Log, bytes: number): Promise<void> {
  const builder = new BatchBuilder();
  builder.append(1, null, Buffer.alloc(bytes));
  const batch = builder.finish();
  replica.appendProduced(batch, 0, batch.length, 1);
  return replica.flush();
}

test('a direct flush syncs only its own bytes, however many were journalled before it', async () => {
  requireAddon();
  const trace = new Trace();
  const { logs } = await loaded({ trace });
  const log = logs[0]!;
  for (let i = 0; i < 20; i++) {
    await appendToAll([log], 100 * KIB);
    await log.flush();
  }
  const journalledBytes = log.sizeBytes;
  trace.take();
  await appendToAll([log], 300 * KIB);
  await log.flush();
  const syncs = trace.take().filter(({ kind, path }) => kind === 'sync-begin' && path.endsWith('.log'));
  expect(syncs).toHaveLength(1);
  const { position, length } = syncs[0]!;
  expect(position).toBeLessThanOrEqual(journalledBytes);
  expect(position + length).toBeGreaterThanOrEqual(log.sizeBytes);
  // The range is rounded to pages, of up to 64 KiB.
  expect(length).toBeLessThan((300 + 2 * 64) * KIB);
});

test('in one flush, large appends are fsynced in their segments and small ones share one journal group', async () => {
  const { path, store, logs } = await loaded();
  const before = store.stats().journal;
  for (let i = 0; i < 2; i++) {
    await appendToAll(logs.slice(0, 2), 500);
    await appendToAll(logs.slice(2), SHARE / 2);
  }
  await logs[0]!.flush();
  const after = store.stats().journal;
  expect(after).toMatchObject({ directFlushes: 1, directSyncs: LOGS - 2, syncs: before.syncs + LOGS - 1 });
  expect(after.writtenBytes - before.writtenBytes).toBe(4 * KIB);

  const recovered = await openStore(
    powerCutImage(path, () => false, 0),
    STORE,
  );
  onTestFinished(() => recovered.close());
  for (let i = 0; i < LOGS; i++) {
    const log = await recovered.openLog('t', i);
    expect([log.end, log.recovery.damaged]).toEqual([3, []]);
  }
});

test('a replica is acknowledged only once the durable marks of its flush are in the journal', async () => {
  const { path, store, logs } = await loaded();
  const replica = await store.openLog('r', 0, { replicated: true });
  await produce(replica, 10);
  await appendToAll(logs, SHARE);
  await produce(replica, SHARE);
  const marks = journalRecords(copyFiles(path)).filter(({ type }) => type === DURABLE_MARK_RECORD_TYPE);
  expect(marks).toHaveLength(LOGS + 1);
});

// A segment's first direct flush begins with an fsync of its directory.
test.each([
  ['directory', 0],
  ['segment', 1],
])('if the fsync of one %s fails, no log in that flush advances its durable offset', async (_, flushesBefore) => {
  requireAddon();
  const trace = new Trace();
  const { store, logs } = await loaded({ trace });
  if (flushesBefore > 0) {
    await appendToAll(logs, SHARE);
    await logs[0]!.flush();
  }
  expect(store.stats().journal.directFlushes).toBe(flushesBefore);
  await appendToAll(logs, SHARE);
  trace.fail({ error: 'EIO', call: 1, kinds: ['sync-begin'], path: 't-7.' });
  await expect(logs[0]!.flush()).rejects.toMatchObject({ code: 'DISK_FAILED' });
  expect(logs.map((log) => log.durable)).toEqual(logs.map(() => 1 + flushesBefore));
});

test('large appends bypass the journal only once they total the threshold, and small ones never do', async () => {
  const { store, logs } = await loaded();
  const directFlushesAfter = async (count: number, bytes: number): Promise<number> => {
    for (let i = 0; i < count; i++) await appendToAll(logs.slice(0, 1), bytes);
    await logs[0]!.flush();
    return store.stats().journal.directFlushes;
  };
  expect(await directFlushesAfter(1, 200 * KIB)).toBe(0);
  expect(await directFlushesAfter(2, 200 * KIB)).toBe(1);
  expect(await directFlushesAfter(1, SHARE)).toBe(1);
  expect(await directFlushesAfter(1100, 300)).toBe(1);
});

test('by default, one burst is journalled however large it is', async () => {
  const { store, logs } = await loaded({ directFlushBytes: 256 * KIB });
  await appendToAll(logs, 2 * SHARE);
  await logs[0]!.flush();
  expect(store.stats().journal.directFlushes).toBe(0);
});

test('if the directory of one segment cannot be opened, the whole flush goes through the journal', async () => {
  const { path, store, logs } = await loaded();
  await appendToAll(logs, SHARE);
  const directory = `${path}/${readdirSync(path).find((name) => name.startsWith('t-7.'))}`;
  renameSync(directory, `${path}/away`);
  await logs[0]!.flush();
  renameSync(`${path}/away`, directory);
  expect(store.stats().journal.directBytes).toBe(0);
  expect(logs.map((log) => log.durable)).toEqual(logs.map(() => 2));
});
