import { closeSync, openSync, readdirSync, readFileSync, writeSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import type { Log } from '../../../src/log/log.js';
import { BatchBuilder } from '../../../src/record/batch-builder.js';
import type { Compression, Record, RecordInput } from '../../../src/record/types.js';
import { validateStoredBatch } from '../../../src/record/validate-batch.js';
import { type OpenLogOptions, openStore, type Store } from '../../../src/store/store.js';
import { crashImage, temporaryDirectory } from '../crash-image.js';
import { Faults, openFailing, pathText } from '../failing-disk.js';

const MIB = 1024 * 1024;
const STORE = { create: true, journalFileBytes: MIB, journalMaxBytes: 8 * MIB, checkpointIntervalMs: 3_600_000 };
const COMPACT: OpenLogOptions = { cleanup: 'compact', segmentBytes: MIB };
const KEYS = 200;

/** The expected contents of a compacted log: the last offset and value of each key. */
type Model = Map<string, { readonly offset: number; readonly value: string | null }>;

/** Appends `count` records over `KEYS` keys, in batches of 40. About 2,000 records fill a segment. */
async function fill(log: Log, model: Model, count: number, compression: Compression = 'none'): Promise<void> {
  const pending: Promise<unknown>[] = [];
  for (let i = 0; i < count; i += 40) {
    const records: RecordInput[] = [];
    for (let n = i; n < i + 40; n++) {
      const at = log.end + records.length;
      const key = `key ${(at * 7919) % KEYS}`;
      const value = at % 97 === 0 ? null : `value ${at} ${'x'.repeat(520)}`;
      records.push({ key, value, timestamp: 1_700_000_000_000 + at });
    }
    const { length } = records;
    const first = log.end;
    pending.push(log.append(records, { compression }));
    if (compression !== 'none') await pending.at(-1);
    expect(log.end).toBe(first + length);
    for (const [n, { key, value }] of records.entries()) {
      model.set(key as string, { offset: first + n, value: value as string | null });
    }
  }
  await Promise.all(pending);
}

/** Reads all records, checking that the batches are valid and contiguous. */
async function recordsOf(log: Log): Promise<Record[]> {
  const all: Record[] = [];
  for (let offset = log.start; offset < log.highWatermark; ) {
    const { records, nextOffset } = await log.read(offset, { maxBytes: 100_000 });
    all.push(...records);
    const { views } = log.viewsFrom(offset, 100_000);
    for (const view of views) {
      for (let at = 0; at < view.length; ) at += validateStoredBatch(view, at, view.length, 4 * MIB);
    }
    expect(nextOffset).toBeGreaterThan(offset);
    offset = nextOffset;
  }
  return all;
}

function expectModel(records: readonly Record[], model: Model): void {
  const found = records.map(({ key, offset, value }) => [String(key), offset, value === null ? null : String(value)]);
  const wanted = [...model].map(([key, { offset, value }]) => [key, offset, value]);
  wanted.sort((a, b) => Number(a[1]) - Number(b[1]));
  expect(found).toEqual(wanted);
}

function logFiles(path: string): string[] {
  const partition = readdirSync(path).find((name) => name.startsWith('t-0'))!;
  return readdirSync(join(path, partition)).filter((name) => name.endsWith('.log'));
}

test('keeps the last record of every key at its offset, over passes and reopenings', async () => {
  const path = temporaryDirectory();
  const model: Model = new Map();
  let store = await openStore(path, STORE);
  let log = await store.openLog('t', 0, COMPACT);
  await fill(log, model, 4_000);
  const { end } = log;
  const report = await log.compact();
  expect(report).toMatchObject({ end: 'complete', from: 0, to: 4_000, recordsKept: KEYS, recordsRemoved: 3_800 });
  expect(report.bytesAfter).toBeLessThan(report.bytesBefore / 10);
  expect([log.start, log.end, log.highWatermark]).toEqual([0, end, end]);
  expectModel(await recordsOf(log), model);
  expect(await log.offsetForTimestamp(1_700_000_000_000)).toMatchObject({ offset: (await recordsOf(log))[0]!.offset });
  expect(store.stats().compaction).toMatchObject({ passes: 1, recordsRemoved: 3_800, failures: 0 });

  await fill(log, model, 2_000, 'lz4');
  await store.close();
  store = await openStore(path, STORE);
  log = await store.openLog('t', 0, COMPACT);
  expectModel(
    (await recordsOf(log)).filter(({ offset }) => offset >= 5_800),
    new Map([...model].filter(([, { offset }]) => offset >= 5_800)),
  );
  expect(await log.compact()).toMatchObject({ end: 'complete', from: 4_000, to: 6_000, recordsKept: KEYS });
  expectModel(await recordsOf(log), model);
  await store.checkpoint();
  // The log now has one compacted segment and the active one.
  expect(logFiles(path)).toHaveLength(2);
  await fill(log, model, 40);
  await store.close();

  store = await openStore(path, STORE);
  log = await store.openLog('t', 0, COMPACT);
  expect(log.end).toBe(6_040);
  await log.compact();
  expectModel(await recordsOf(log), model);
  await store.close();
});

test('a log is compacted automatically after a checkpoint, once half of it is dirty', async () => {
  const store = await openStore(temporaryDirectory(), STORE);
  const log = await store.openLog('t', 0, COMPACT);
  const other = await store.openLog('u', 0, { segmentBytes: MIB });
  const model: Model = new Map();
  await fill(log, model, 2_400);
  await fill(other, new Map(), 2_400);
  await store.checkpoint();
  await expect.poll(() => store.stats().compaction.passes).toBe(1);
  expect((await recordsOf(log)).length).toBeLessThan(2_400);
  expect(await recordsOf(other)).toHaveLength(2_400);
  // The log is now below its dirty ratio, so another checkpoint starts no compaction.
  await store.checkpoint();
  expect(store.stats().compaction.passes).toBe(1);
  await store.close();
});

test('nothing above the high watermark is compacted, nor what is younger than the lag', async () => {
  const store = await openStore(temporaryDirectory(), STORE);
  const log = await store.openLog('t', 0, { ...COMPACT, replicated: true });
  for (let i = 0; i < 6; i++) {
    const batch = batchOf([{ key: 'k', value: String(i) }]);
    log.appendProduced(batch, 0, batch.length, 1);
  }
  await log.flush();
  log.advanceHighWatermark(3);
  expect(await log.compact()).toMatchObject({ end: 'nothing-to-do' });
  log.advanceHighWatermark(6);
  expect(await log.compact()).toMatchObject({ end: 'complete', recordsKept: 1, recordsRemoved: 5 });
  await store.close();

  const again = await openStore(temporaryDirectory(), STORE);
  const young = await again.openLog('t', 0, { ...COMPACT, minCompactionLagMs: 3_600_000 });
  await young.append([{ key: 'k', value: '1', timestamp: Date.now() - 7_200_000 }]);
  await young.append([{ key: 'k', value: '2', timestamp: Date.now() }]);
  expect(await young.compact()).toMatchObject({ end: 'nothing-to-do' });
  await again.close();
});

test('maxCompactionLagMs rolls and compacts an idle log that is below its dirty ratio', async () => {
  const store = await openStore(temporaryDirectory(), { ...STORE, checkpointIntervalMs: 10 });
  const log = await store.openLog('t', 0, { ...COMPACT, minCleanableDirtyRatio: 1, maxCompactionLagMs: 20 });
  await log.append([{ key: 'k', value: 'old' }]);
  await log.compact();
  await log.append([{ key: 'k', value: 'new' }]);
  await expect.poll(async () => (await recordsOf(log)).map(({ offset }) => offset), { timeout: 30_000 }).toEqual([1]);
  await store.close();
});

test('tombstones stay for deleteRetentionMs after their first compaction, and then go', async () => {
  const store = await openStore(temporaryDirectory(), STORE);
  const log = await store.openLog('t', 0, { ...COMPACT, deleteRetentionMs: 0 });
  await log.append([
    { key: 'a', value: '1' },
    { key: 'b', value: '2' },
  ]);
  await log.append([{ key: 'a', value: null }]);
  await log.compact();
  expect((await recordsOf(log)).map(({ offset, value }) => [offset, value === null])).toEqual([
    [1, false],
    [2, true],
  ]);
  expect(await log.compact()).toMatchObject({ recordsRemoved: 1 });
  expect((await recordsOf(log)).map(({ offset }) => offset)).toEqual([1]);
  expect(log.end).toBe(3);
  await store.close();
});

test('a pass ends when its key buffer is full, and the next pass continues from there', async () => {
  const store = await openStore(temporaryDirectory(), { ...STORE, compactionBufferBytes: 4096 });
  const log = await store.openLog('t', 0, COMPACT);
  const model: Model = new Map();
  await fill(log, model, 600);
  const ends: string[] = [];
  for (let to = 0; to < 600; ) {
    const report = await log.compact();
    expect(report.to).toBeGreaterThan(to);
    ends.push(report.end);
    ({ to } = report);
  }
  expect(ends.length).toBeGreaterThan(3);
  expect(ends.at(-1)).toBe('complete');
  expectModel(await recordsOf(log), model);
  await store.close();
});

test('a long segment that changes only after its first 4 MiB is compacted correctly', async () => {
  const store = await openStore(temporaryDirectory(), STORE);
  const log = await store.openLog('t', 0, { ...COMPACT, segmentBytes: 32 * MIB });
  const value = 'x'.repeat(100_000);
  const keys = Array.from({ length: 100 }, (_, i) => `${i === 60 ? 55 : i}`);
  for (let i = 0; i < keys.length; i += 5) await log.append(keys.slice(i, i + 5).map((key) => ({ key, value })));
  expect(await log.compact()).toMatchObject({ end: 'complete', recordsKept: 99, recordsRemoved: 1 });
  expect((await recordsOf(log)).map(({ key }) => String(key))).toEqual(keys.filter((_, i) => i !== 55));
  await store.close();
});

test('held views and reads in progress return the original data when compacted segments are swapped in', async () => {
  const store = await openStore(temporaryDirectory(), STORE);
  const log = await store.openLog('t', 0, COMPACT);
  await fill(log, new Map(), 2_000);
  const { views } = await log.readViews(0, { maxBytes: 8 * MIB });
  const before = views.map((view) => Buffer.from(view));
  const reading = log.read(0, { maxBytes: 8 * MIB });
  const timestamp = log.offsetForTimestamp(1_700_000_000_000 + 1_999);
  const compacting = log.compact();
  expect((await reading).records).toHaveLength(2_000);
  expect(await timestamp).toMatchObject({ offset: 1_999 });
  await compacting;
  await store.checkpoint();
  for (const [i, view] of views.entries()) expect(view.equals(before[i]!)).toBe(true);
  await store.close();
});

test('appends, truncations and deletions go on while a log is compacted', async () => {
  const store = await openStore(temporaryDirectory(), STORE);
  const log = await store.openLog('t', 0, { ...COMPACT, replicated: true });
  const append = (key: string, value: string) => {
    const batch = batchOf([{ key, value }]);
    return log.appendProduced(batch, 0, batch.length, 1).baseOffset;
  };
  for (let i = 0; i < 200; i++) append(`key ${i % 10}`, `${i} ${'x'.repeat(11_200)}`);
  await log.flush();
  log.advanceHighWatermark(log.end);
  const compacting = log.compact();
  for (let i = 0; i < 50; i++) {
    const cut = append('new', String(i));
    append('new', `${i} again`);
    if (i % 2 === 0) log.truncate(cut + 1);
    await new Promise((resolve) => setImmediate(resolve));
  }
  const deleting = log.deleteBefore(100);
  expect(['complete', 'interrupted']).toContain((await compacting).end);
  await deleting;
  await log.flush();
  log.advanceHighWatermark(log.end);
  await log.compact();
  const records = await recordsOf(log);
  expect(records.slice(0, 10).map(({ offset }) => offset)).toEqual(Array.from({ length: 10 }, (_, i) => 190 + i));
  expect(String(records.at(-1)!.value)).toBe('49 again');
  expect(records).toHaveLength(11);
  await store.close();
});

test('closing the store interrupts a compaction, loses no record, and leaves no partial files', async () => {
  const path = temporaryDirectory();
  const store = await openStore(path, { ...STORE, compactionBytesPerSecond: 1_000_000 });
  const log = await store.openLog('t', 0, COMPACT);
  const model: Model = new Map();
  await fill(log, model, 2_400);
  const compacting = log.compact();
  await store.close();
  expect((await compacting).end).toBe('interrupted');
  expect(logFiles(path).filter((name) => name.length > 24)).toEqual([]);

  const again = await openStore(path, STORE);
  const reopened = await again.openLog('t', 0, COMPACT);
  expect(reopened.recovery.clean).toBe(true);
  await reopened.compact();
  expectModel(await recordsOf(reopened), model);
  await again.close();
});

describe('records without a key', () => {
  test.each(['none', 'gzip', 'snappy', 'lz4'] as const)(
    'are refused with %s, and nothing is stored',
    async (compression) => {
      const store = await openStore(temporaryDirectory(), STORE);
      const log = await store.openLog('t', 0, { cleanup: 'compact+delete' });
      expect(log.options.cleanup).toBe('compact,delete');
      const refused = { code: 'INVALID_BATCH', message: expect.stringContaining('record 1') };
      const records = [{ key: '', value: 'x'.repeat(500) }, { value: 'y'.repeat(500) }];
      await expect(log.append(records, { compression })).rejects.toMatchObject(refused);
      const builder = new BatchBuilder();
      for (const { key, value } of records) builder.append(1, key, value);
      const batch = await builder.finishCompressed(compression);
      expect(() => log.appendProduced(batch, 0, batch.length, 0)).toThrow(expect.objectContaining(refused));
      expect(log.end).toBe(0);
      await store.close();
    },
  );

  test('that were there before the log was compacted stay', async () => {
    const path = temporaryDirectory();
    const store = await openStore(path, STORE);
    let log = await store.openLog('t', 0);
    await log.append([{ value: '1' }, { key: 'k', value: '2' }, { value: '3' }, { key: 'k', value: '4' }]);
    await log.close();
    log = await store.openLog('t', 0, COMPACT);
    await log.compact();
    expect((await recordsOf(log)).map(({ value }) => String(value))).toEqual(['1', '3', '4']);
    await store.close();
  });
});

test('a crash after the swap restores no removed record', async () => {
  const path = temporaryDirectory();
  const store = await openStore(path, STORE);
  const log = await store.openLog('t', 0, COMPACT);
  const model: Model = new Map();
  await fill(log, model, 2_400);
  await log.compact();
  await fill(log, model, 40);
  const image = crashImage(path);
  await store.close();

  const again = await openStore(image, STORE);
  const recovered = await again.openLog('t', 0, COMPACT);
  expect(recovered.recovery.damaged).toEqual([]);
  expect((await recordsOf(recovered)).length).toBeLessThan(260);
  await recovered.compact();
  expectModel(await recordsOf(recovered), model);
  await again.close();
});

function batchOf(records: readonly RecordInput[]): Buffer {
  const builder = new BatchBuilder();
  for (const { key, value } of records) builder.append(1, key, value);
  return builder.finish();
}

describe('a compaction that fails', () => {
  async function prepared(faults: Faults): Promise<{ store: Store; log: Log; path: string; model: Model }> {
    const path = temporaryDirectory();
    const store = await openFailing(path, faults, STORE);
    const log = await store.openLog('t', 0, COMPACT);
    const model: Model = new Map();
    await fill(log, model, 2_000);
    return { store, log, path, model };
  }

  test('for want of space changes nothing, leaves nothing behind, and succeeds when space returns', async () => {
    const faults = new Faults();
    const { store, log, path, model } = await prepared(faults);
    faults.fail('writeFile', '.log', 'DISK_FULL');
    const report = await log.compact();
    expect(report).toMatchObject({ end: 'disk-full', segmentsAfter: 0, reason: expect.stringContaining('writeFile') });
    expect(await recordsOf(log)).toHaveLength(2_000);
    expect(store.failed).toBeUndefined();
    expect(store.stats().compaction.failures).toBe(1);
    faults.heal();
    faults.fail('replaceFiles', '.timeindex', 'DISK_FULL');
    expect(await log.compact()).toMatchObject({ end: 'disk-full' });
    expect(logFiles(path).filter((name) => name.length > 24)).toEqual([]);
    faults.heal();
    expect(await log.compact()).toMatchObject({ end: 'complete' });
    expectModel(await recordsOf(log), model);
    await store.close();
  });

  test('on a write error fails the store, which still serves reads', async () => {
    const faults = new Faults();
    const { store, log } = await prepared(faults);
    faults.fail('writeFile', '.log', 'DISK_FAILED');
    await expect(log.compact()).rejects.toMatchObject({ code: 'DISK_FAILED' });
    expect(store.failed).toMatchObject({ code: 'DISK_FAILED' });
    expect(await recordsOf(log)).toHaveLength(2_000);
    await store.close();
  });

  test('before its swap is durable has no effect', async () => {
    const faults = new Faults();
    const { store, log } = await prepared(faults);
    let failing = false;
    const check = faults.check.bind(faults);
    // Fail the journal at the last disk call before the swap is journalled.
    faults.check = (method, path) => {
      check(method, path);
      if (failing || method !== 'replaceFiles' || !pathText(path).includes('.1000000000001.timeindex')) return;
      failing = true;
      faults.failJournal('fdatasync: input/output error');
    };
    const outcome = await log.compact().then(
      ({ end }) => end,
      ({ code }) => code,
    );
    expect(failing).toBe(true);
    expect(['interrupted', 'DISK_FAILED']).toContain(outcome);
    expect(await recordsOf(log)).toHaveLength(2_000);
    await store.close();
  });

  test('on a corrupted segment removes nothing', async () => {
    const path = temporaryDirectory();
    const store = await openStore(path, STORE);
    // The log becomes a compacted one only after the checkpoint, which would start a compaction in the background.
    const plain = await store.openLog('t', 0, { segmentBytes: MIB });
    await fill(plain, new Map(), 2_000);
    await store.checkpoint();
    await plain.close();
    const log = await store.openLog('t', 0, COMPACT);
    const partition = readdirSync(path).find((name) => name.startsWith('t-0'))!;
    const file = join(path, partition, `${'0'.repeat(20)}.log`);
    const bytes = readFileSync(file);
    bytes[5000]! ^= 1;
    const opened = openSync(file, 'r+');
    writeSync(opened, bytes, 5000, 1, 5000);
    closeSync(opened);
    expect(await log.compact()).toMatchObject({
      end: 'damaged',
      segmentsAfter: 0,
      reason: expect.stringContaining(file.slice(-24)),
    });
    expect(store.failed).toBeUndefined();
    expect(readFileSync(file).equals(bytes)).toBe(true);
    await store.close();
  });
});
