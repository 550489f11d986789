// Segment and index files that are missing, stale or belong to another log.
import { copyFileSync, existsSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { Trace } from '../../../src/disk/trace.js';
import type { Log } from '../../../src/log/log.js';
import { BatchBuilder } from '../../../src/record/batch-builder.js';
import { partitionDirectory } from '../../../src/segment/file-names.js';
import type { Store } from '../../../src/store/store.js';
import { crashImage, temporaryDirectory } from '../crash-image.js';
import { replicateRecords } from '../replicated-records.js';
import { openStore } from '../../store/small-store.js';
import { requireAddon } from '../../requirements.js';

/**
 * Regression: after a crash between a compaction and the next checkpoint, opening removed the replaced segments, but leaked their
 * indexes, their seals and any half-written files.
 */
describe('files of segments that are gone', () => {
  async function open(path: string): Promise<{ store: Store; log: Log }> {
    const store = await openStore(path, { create: true, checkpointIntervalMs: 3_600_000 });
    return { store, log: await store.openLog('t', 0, { cleanup: 'compact' }) };
  }

  function directoryOf(path: string): string {
    return join(path, readdirSync(path).find((name) => name.startsWith('t-0.'))!);
  }

  test('an opening after a crash removes all files of segments that are gone', async () => {
    const path = temporaryDirectory();
    const { store, log } = await open(path);
    for (let round = 0; round < 2; round++) {
      for (let i = 0; i < 3; i++) await log.append([{ key: 'the same', value: `${round} ${i}` }]);
      expect(await log.compact()).toMatchObject({ end: 'complete', segmentsAfter: 1 });
    }
    const image = crashImage(path);
    await store.close();
    writeFileSync(join(directoryOf(image), '00000000000000000003.snapshot.tmp'), 'half wr');

    const again = await open(image);
    expect((await again.log.read(0)).records.map(({ value }) => String(value))).toEqual(['1 2']);
    await again.store.close();
    const stem = '00000000000000000000.1000000000002';
    const aliases = ['00000000000000000000.index', '00000000000000000000.log'];
    expect(readdirSync(directoryOf(image)).sort()).toEqual([
      `${stem}.index`,
      `${stem}.log`,
      `${stem}.seal`,
      `${stem}.timeindex`,
      ...aliases,
      'leader-epoch-checkpoint',
    ]);
  });
});

/**
 * Regression: a sealed segment's missing index was rebuilt in memory, for the next checkpoint to write. That checkpoint saw no
 * change and skipped the log, so the timer started new checkpoints for ever.
 */
describe('saving a rebuilt index', () => {
  const MIB = 1024 * 1024;
  const OPTIONS = { create: true, journalFileBytes: MIB, checkpointIntervalMs: 3_600_000 };

  test('a rebuilt index is written by the next checkpoint, after which an idle store stops checkpointing', async () => {
    const path = temporaryDirectory();
    const first = await openStore(path, OPTIONS);
    const filled = await first.openLog('t', 0, { segmentBytes: MIB });
    while (filled.end < 40) await filled.append([{ value: 'x'.repeat(100_000) }]);
    await first.close();

    const store = await openStore(path, OPTIONS);
    const log = await store.openLog('t', 0, { segmentBytes: MIB });
    await store.checkpoint();
    const directory = join(path, readdirSync(path).find((name) => name.startsWith('t-0.'))!);
    const index = join(directory, '00000000000000000000.index');
    expect(existsSync(index)).toBe(true);
    rmSync(index);
    expect((await log.read(3)).records[0]?.offset).toBe(3);
    expect(log.recovery.rebuiltIndexes).toBe(1);
    await store.checkpoint();
    expect(existsSync(index)).toBe(true);
    const { checkpointedLogs } = store.stats();
    await store.checkpoint();
    expect(store.stats().checkpointedLogs).toBe(checkpointedLogs);
    await store.close();
  });
});

// A stale .timeindex is valid but incomplete. Regression: the log took its last entry for the largest timestamp, so lookups
// beyond it found nothing.
describe('older time index', () => {
  const OPTIONS = { create: true, journalFileBytes: 1024 * 1024, journalMaxBytes: 4 * 1024 * 1024 };
  // A segment shorter than the index interval is closed without index files, so use a small interval.
  const LOG_OPTIONS = { indexIntervalBytes: 64 };

  test('a time index that lacks its last entries is rebuilt', async () => {
    const path = temporaryDirectory();
    const append = async (timestamp: number): Promise<void> => {
      const store = await openStore(path, OPTIONS);
      const log = await store.openLog('t', 0, LOG_OPTIONS);
      await log.append([{ value: 'x', timestamp }]);
      await store.close();
    };
    await append(1000);
    const file = join(path, readdirSync(path).find((name) => name.startsWith('t-0.'))!, `${'0'.repeat(20)}.timeindex`);
    const older = readFileSync(file);
    await append(2000);
    writeFileSync(file, older);
    const store = await openStore(path, OPTIONS);
    const log = await store.openLog('t', 0, LOG_OPTIONS);
    expect(await log.offsetForTimestamp(1500)).toEqual({ offset: 1, timestamp: 2000 });
    await store.close();
    expect(readFileSync(file)).not.toEqual(older);
  });
});

/**
 * Regression: with timestamps older than the retention, every append found the active segment expired and rolled it, so a
 * backfill created a file per batch. Only the periodic retention check rolls an expired segment.
 */
describe('old timestamps', () => {
  const OPTIONS = { create: true, journalFileBytes: 1024 * 1024, checkpointIntervalMs: 3_600_000 };

  test('a backfill of records that are older than retentionMs shares segments', async () => {
    const path = temporaryDirectory();
    const store = await openStore(path, OPTIONS);
    const log = await store.openLog('t', 0, { retentionMs: 3_600_000 });
    for (let i = 0; i < 20; i++) await log.append([{ timestamp: 1000 + i, value: 'old' }]);
    const directory = join(path, readdirSync(path).find((name) => name.startsWith('t-0.'))!);
    const files = readdirSync(directory).filter((name) => name.endsWith('.log'));
    expect(files).toHaveLength(1);
    await store.checkpoint();
    expect([log.start, log.end]).toEqual([20, 20]);
    await store.close();
  });
});

/**
 * Regression: the file of a log's first segment was missing at opening, so its name counted as free. A replica that restarted at
 * offset 0 reused the name, and the next checkpoint deleted that file with the new records in it.
 */
test('the name of a segment whose file is missing is not reused until the segment is removed', async () => {
  const path = temporaryDirectory();
  const open = () => openStore(path, { create: true, checkpointIntervalMs: 3_600_000 });
  let store = await open();
  let log = await store.openLog('t', 0, { replicated: true });
  replicateRecords(log, 'lost', 'lost');
  log.advanceHighWatermark(2);
  await store.close();
  const directory = join(path, readdirSync(path).find((name) => name.startsWith('t-0.'))!);
  for (const file of readdirSync(directory)) if (file.endsWith('.log')) rmSync(join(directory, file));

  store = await open();
  log = await store.openLog('t', 0, { replicated: true });
  expect(log.health).toBe('damaged');
  await log.giveUp();
  replicateRecords(log, 'a', 'b', 'c', 'd', 'e');
  await log.flush();
  await store.checkpoint();
  expect((await log.verify({ active: true })).damaged).toEqual([]);
  await store.close();

  store = await open();
  log = await store.openLog('t', 0, { replicated: true });
  expect(log).toMatchObject({ health: 'sound', start: 0, end: 5 });
  await store.close();
});

// Regression: the segment with the durable mark was replaced by one from another log. Its batches were valid, so recovery ran
// past the positions in the checkpoint and the journal, and every opening failed with INVARIANT_BROKEN.
describe('segment of another log', () => {
  const KIB = 1024;
  const OPTIONS = { create: true, checkpointIntervalMs: 3_600_000 };
  const FIRST = '00000000000000000000.log';
  const ID = { large: 'aa'.repeat(16), small: 'bb'.repeat(16) };

  const fileOf = (path: string, name: 'large' | 'small'): string =>
    join(path, partitionDirectory(name, 0, ID[name]), FIRST);

  test('a segment file from another log is reported as damage where it contradicts the stored state', async () => {
    const directory = join(temporaryDirectory(), 'store');
    const store = await openStore(directory, OPTIONS);
    const large = await store.openLog('large', 0, { topicId: ID.large });
    const small = await store.openLog('small', 0, { topicId: ID.small });
    // The small log has more offsets in fewer bytes.
    for (let i = 0; i < 5; i++) await large.append([{ value: Buffer.alloc(8 * KIB) }]);
    for (let i = 0; i < 50; i++) await small.append([{ value: Buffer.alloc(200) }]);
    await store.checkpoint();
    const path = crashImage(directory);
    await store.close();
    copyFileSync(fileOf(path, 'small'), fileOf(path, 'large'));

    const again = await openStore(path, OPTIONS);
    const log = await again.openLog('large', 0, { topicId: ID.large });
    expect(log.end).toBe(5);
    expect(log.recovery.damaged).toMatchObject([{ endPosition: log.recovery.durableMark!.position }]);
    expect(await log.append([{ value: 'goes on behind it' }])).toMatchObject({ baseOffset: 5 });
    await again.close();
  });
});

// A cleanly closed log is opened from its checkpoint row, without reading its batches. Regression: another log's segment of equal
// length with more offsets gave index entries beyond the log end, and the first append broke an invariant.
describe('segment of another log of equal length', () => {
  const OPTIONS = { create: true, checkpointIntervalMs: 3_600_000 };
  const ID = { few: 'aa'.repeat(16), many: 'bb'.repeat(16) };
  const BATCHES = 100;

  function batchOf(...sizes: number[]): Buffer {
    const builder = new BatchBuilder();
    for (const size of sizes) builder.append(1, null, Buffer.alloc(size, 'x'));
    return Buffer.from(builder.finish());
  }

  test('a segment file of equal length from another log breaks no invariant', async () => {
    const one = batchOf(200);
    const two = Array.from({ length: 200 }, (_, size) => batchOf(50, size)).find(
      ({ length }) => length === one.length,
    )!;
    const path = join(temporaryDirectory(), 'store');
    const store = await openStore(path, OPTIONS);
    const few = await store.openLog('few', 0, { topicId: ID.few });
    const many = await store.openLog('many', 0, { topicId: ID.many });
    for (let i = 0; i < BATCHES; i++) {
      few.appendProduced(Buffer.from(one), 0, one.length, 0);
      many.appendProduced(Buffer.from(two), 0, two.length, 0);
    }
    expect([few.end, many.end]).toEqual([BATCHES, 2 * BATCHES]);
    await store.close();

    const [to, from] = (['few', 'many'] as const).map((name) => join(path, partitionDirectory(name, 0, ID[name])));
    for (const name of readdirSync(to!)) if (/index$/.test(name)) rmSync(join(to!, name));
    const [segment] = readdirSync(to!).filter((name) => name.endsWith('.log'));
    copyFileSync(join(from!, segment!), join(to!, segment!));

    const again = await openStore(path, OPTIONS);
    const log = await again.openLog('few', 0, { topicId: ID.few });
    expect(log.end).toBe(BATCHES);
    // Append enough to add index entries.
    for (let i = 0; i < 3; i++) {
      expect(await log.append([{ value: Buffer.alloc(5000) }])).toMatchObject({ baseOffset: BATCHES + i });
    }
    await again.close();
  });
});

// Regression: an I/O error while creating a segment refused one append with DISK_FAILED, which means that nothing is accepted
// until reopening, but the next append was accepted.
test('an I/O error at the creation of a segment fails the store', async () => {
  requireAddon();
  const trace = new Trace();
  const store = await openStore(temporaryDirectory(), { create: true, trace });
  const log = await store.openLog('t', 0, { segmentBytes: 1024 * 1024 });
  for (let i = 0; i < 10; i++) await log.append([{ value: Buffer.alloc(100_000, 'x') }]);
  trace.fail({ error: 'EIO', call: 1, kinds: ['create'], path: '.log' });
  await expect(log.append([{ value: Buffer.alloc(100_000, 'x') }])).rejects.toMatchObject({ code: 'DISK_FAILED' });
  expect(store.failed).toMatchObject({ code: 'DISK_FAILED' });
  await expect(log.append([{ value: 'small' }])).rejects.toBe(store.failed);
  await store.close();
});

describe.each(['index', 'timeindex'])('a directory in the place of a .%s file', (extension) => {
  test.each(['sealed', 'active'])(
    'of the %s segment keeps no lookup, checkpoint or deletion from working',
    async (which) => {
      const path = temporaryDirectory();
      const open = async () => {
        const store = await openStore(path, { create: true });
        return { store, log: await store.openLog('t', 0, { segmentBytes: 1 << 20 }) };
      };
      const append = async (log: Log, count: number) => {
        for (let i = 0; i < count; i++) await log.append([{ value: Buffer.alloc(100_000), timestamp: 1000 + log.end }]);
      };
      const first = await open();
      await append(first.log, 15);
      await first.store.close();
      const directory = join(path, readdirSync(path).find((name) => name.startsWith('t-0.'))!);
      const index = join(directory, `${(which === 'sealed' ? '0' : '10').padStart(20, '0')}.${extension}`);
      rmSync(index);
      mkdirSync(index);

      const { store, log } = await open();
      const lookUp = async () => [await log.offsetForTimestamp(1003), await log.offsetForTimestamp(1012)];
      expect(await lookUp()).toMatchObject([{ offset: 3 }, { offset: 12 }]);
      await append(log, 10);
      await store.checkpoint();
      expect(await lookUp()).toMatchObject([{ offset: 3 }, { offset: 12 }]);
      await log.deleteBefore(22);
      expect([store.failed, log.start]).toEqual([undefined, 22]);
      await store.close();
    },
  );
});
