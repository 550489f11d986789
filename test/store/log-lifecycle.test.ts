// Logs that are opened, closed, deleted and created again under the same name.
import { mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { bootId } from '../../src/disk/boot-id.js';
import type { Disk, NewFile } from '../../src/disk/disk.js';
import { openDisk } from '../../src/disk/native-disk.js';
import { VarveError } from '../../src/errors/errors.js';
import { CHECKPOINT_FILE } from '../../src/journal/checkpoint.js';
import type { Log } from '../../src/log/log.js';
import { Store } from '../../src/store/partition-store.js';
import { crashImage, powerCutImage, temporaryDirectory } from '../log/crash-image.js';
import { Faults, openFailing } from '../log/failing-disk.js';
import { replicateRecords } from '../log/replicated-records.js';
import { wallClock } from '../wall-clock.js';
import { openStore } from './small-store.js';

/** Regression: a second `close()` of a log resolved before the log was closed, so reopening it right afterwards was refused. */
test('a second close of a log waits for the first to finish', async () => {
  const store = await openStore(temporaryDirectory({ onDisk: false }), { create: true });
  const log = await store.openLog('events', 0);
  await log.append([{ value: 'a' }]);
  const first = log.close();
  await log.close();
  const again = await store.openLog('events', 0);
  expect(again.end).toBe(1);
  await first;
  await store.close();
});

/**
 * Regression: rolls and deletions continued after a closing log's state had been captured. The reopened log then could not roll,
 * because the name was taken, or reported missing files as damage.
 */
describe('log that was closed meanwhile', () => {
  const MIB = 1024 * 1024;
  const OPTIONS = { create: true, journalFileBytes: MIB, checkpointIntervalMs: 3_600_000 };
  const HOUR = 3_600_000;

  /** Wraps a disk so that `before` is called for each file of a multi-file replacement. */
  function watchedDisk(disk: Disk, before: (path: string) => void): Disk {
    return new Proxy(disk, {
      get(target, name: keyof Disk & string) {
        const method = target[name] as unknown;
        if (typeof method !== 'function') return method;
        if (name !== 'replaceFiles') return method.bind(target);
        return (files: readonly NewFile[]) => {
          for (const file of files) before(file.path);
          return target.replaceFiles(files);
        };
      },
    });
  }

  test('a log that is being closed is not rolled any more', async () => {
    const path = temporaryDirectory({ onDisk: false });
    let now = 1_700_000_000_000;
    let inBetween: (() => void) | undefined;
    const disk = watchedDisk(await openDisk(path), (file) => {
      if (!file.endsWith('.index')) return;
      inBetween?.();
      inBetween = undefined;
    });
    const store = await Store.open({ disk, path, bootId: bootId(path), environment: wallClock(() => now) }, OPTIONS);
    const log = await store.openLog('t', 0, { segmentMs: HOUR, segmentJitterMs: 0, indexIntervalBytes: 64 });
    await log.append([{ value: 'a' }]);

    let checkpoint: Promise<void> | undefined;
    inBetween = () => {
      now += 2 * HOUR;
      checkpoint = store.checkpoint();
    };
    await log.close();
    expect(checkpoint).toBeDefined();
    await checkpoint;
    expect(logFiles(path)).toHaveLength(1);

    const again = await store.openLog('t', 0, { segmentMs: HOUR, segmentJitterMs: 0 });
    await store.checkpoint();
    await again.append([{ value: 'b' }]);
    expect((await again.read(0)).records.map(({ value }) => String(value))).toEqual(['a', 'b']);
    expect(store.failed).toBeUndefined();
    await store.close();
  });

  test('closing a log during a deletion leaves no file reported as missing', async () => {
    const path = temporaryDirectory({ onDisk: false });
    const store = await Store.open({ disk: await openDisk(path), path, bootId: bootId(path) }, OPTIONS);
    const options = { segmentBytes: 2 * MIB };
    const log = await store.openLog('t', 0, options);
    while (log.end < 60) await log.append([{ value: 'x'.repeat(100_000) }]);
    await store.checkpoint();
    const deletion = log.deleteBefore(45).catch((error: unknown) => error);
    await log.close();
    await deletion;

    const again = await store.openLog('t', 0, options);
    expect([again.start, again.end].join()).toMatch(/^(0|45),60$/);
    expect((await again.verify()).damaged).toEqual([]);
    await again.deleteBefore(60);
    expect(logFiles(path)).toHaveLength(1);
    await store.close();
  });

  function logFiles(path: string): string[] {
    const directory = readdirSync(path).find((name) => name.startsWith('t-0.'))!;
    return readdirSync(join(path, directory)).filter((name) => name.endsWith('.log'));
  }
});

// A topic's first log chooses its id, which the other logs share. Regression: concurrently opened logs each chose their own id,
// and one partition could even be opened as two logs, which made later opens ambiguous.
describe('logs opened at once', () => {
  test('the logs of a topic that are opened at once share its id', async () => {
    const store = await openStore(`${temporaryDirectory({ onDisk: false })}/store`, { create: true });
    const logs = await Promise.all([0, 1, 2].map((partition) => store.openLog('events', partition)));
    expect(new Set(logs.map((log) => log.topicId)).size).toBe(1);
    await store.close();
  });

  test('of two concurrent attempts to open the same log, one is refused, whether or not the log is new', async () => {
    const store = await openStore(`${temporaryDirectory({ onDisk: false })}/store`, { create: true });
    for (let time = 0; time < 2; time++) {
      const attempts = [store.openLog('events', 0, { flush: 'none' }), store.openLog('events', 0, { flush: 'none' })];
      await expect(attempts[1]).rejects.toThrow('is already open');
      await (await attempts[0]!).close();
    }
    await store.close();
  });
});

/**
 * Regression: reopening a log freed the name of a truncated segment, although the previous checkpoint still needed the journal
 * record of its removal. When the newest checkpoint was corrupted, recovery set aside the new segment of that name, and lost
 * records that were synced only there.
 */
describe('segment name reused after a log was closed', () => {
  function open(path: string): Promise<Store> {
    return openStore(path, { create: true, checkpointIntervalMs: 3_600_000, directFlushBytes: 4096 });
  }

  function openLog(store: Store): Promise<Log> {
    return store.openLog('t', 0, { replicated: true, segmentBytes: 2 ** 20 });
  }

  test('the previous checkpoint is usable although a log was closed and a segment name reused', async () => {
    const path = temporaryDirectory({ onDisk: false });
    const store = await open(path);
    const before = await openLog(store);
    for (const value of ['a', 'b', 'c']) replicateRecords(before, value);
    // The first truncation starts a segment at offset 2, and the second removes it.
    before.truncate(2);
    before.truncate(1);
    await before.close();
    const log = await openLog(store);
    // The second record does not fit, and starts a segment at offset 2 again.
    for (let i = 0; i < 2; i++) {
      replicateRecords(log, 'x'.repeat(700_000));
      await log.flush();
    }
    expect(store.stats().journal.directFlushes).toBeGreaterThan(0);
    const image = crashImage(path);
    await store.close();
    const checkpoint = join(image, CHECKPOINT_FILE);
    const bytes = readFileSync(checkpoint);
    bytes[40]! ^= 0xff;
    writeFileSync(checkpoint, bytes);

    const storeAfter = await open(image);
    const after = await openLog(storeAfter);
    expect([after.end, after.recovery.damaged]).toEqual([3, []]);
    await storeAfter.close();
  });

  test('one checkpoint frees the segment names of many logs, so closing them needs no further ones', async () => {
    const store = await openStore(temporaryDirectory({ onDisk: false }), {
      create: true,
      checkpointIntervalMs: 3_600_000,
    });
    const logs = await Promise.all(
      [0, 1, 2, 3].map((partition) => store.openLog('t', partition, { replicated: true })),
    );
    for (const log of logs) {
      replicateRecords(log, 'cut off');
      log.truncate(0);
    }
    await store.checkpoint();
    const before = store.stats().checkpoints;
    for (const log of logs) await log.close();
    expect(store.stats().checkpoints - before).toBe(1);
    await store.close();
  });
});

/**
 * Regression: a truncated segment's name was reused after the next checkpoint. When that checkpoint was corrupted, recovery from
 * the previous one replayed the removal, set the new segment aside, and lost records that were synced only there.
 */
describe('segment name reused before a checkpoint is corrupted', () => {
  async function open(path: string): Promise<{ store: Store; log: Log }> {
    const store = await openStore(path, { create: true, checkpointIntervalMs: 3_600_000, directFlushBytes: 4096 });
    return { store, log: await store.openLog('t', 0, { replicated: true, segmentBytes: 2 ** 20 }) };
  }

  test('the previous checkpoint is usable although a segment name was reused', async () => {
    const path = temporaryDirectory({ onDisk: false });
    const { store, log } = await open(path);
    for (const value of ['a', 'b', 'c']) replicateRecords(log, value);
    // The first truncation starts a segment at offset 2, and the second removes it.
    log.truncate(2);
    log.truncate(1);
    await log.flush();
    await store.checkpoint();
    // The second record does not fit, and starts a segment at offset 2 again.
    for (let i = 0; i < 2; i++) {
      replicateRecords(log, 'x'.repeat(700_000));
      await log.flush();
    }
    expect(store.stats().journal.directFlushes).toBeGreaterThan(0);
    const image = crashImage(path);
    await store.close();
    const checkpoint = join(image, CHECKPOINT_FILE);
    const bytes = readFileSync(checkpoint);
    bytes[40]! ^= 0xff;
    writeFileSync(checkpoint, bytes);

    const after = await open(image);
    expect([after.log.end, after.log.recovery.damaged]).toEqual([3, []]);
    await after.store.close();
  });
});

/**
 * Regression: a deleted partition could not be recreated until the store was reopened. It inherited the topic id of the other
 * partitions, under which it was recorded as deleted.
 */
test('a partition that was deleted can be recreated at once, beside the others of its topic', async () => {
  const path = temporaryDirectory({ onDisk: false });
  const store = await openStore(path, { create: true });
  const gone = await store.openLog('events', 0);
  const other = await store.openLog('events', 1);
  await gone.append([{ value: 'old' }]);
  await other.append([{ value: 'other' }]);
  await gone.delete();
  const anew = await store.openLog('events', 0);
  await anew.append([{ value: 'new' }]);
  const image = await openStore(crashImage(path));
  await store.close();
  const values: (string | undefined)[] = [];
  for (const partition of [0, 1]) {
    const { records } = await (await image.openLog('events', partition)).read(0);
    for (const { value } of records) values.push(value?.toString());
  }
  expect(values).toEqual(['new', 'other']);
  await image.close();
});

/**
 * A deletion is journalled before it is carried out. A checkpoint in between must include it, because it frees that journal file.
 * Otherwise the deleted files are reported as missing after a crash.
 */
describe('a deletion during a checkpoint', () => {
  const MIB = 1024 * 1024;
  const OPTIONS = { create: true, journalFileBytes: MIB, checkpointIntervalMs: 3_600_000, directFlushBytes: 0 };
  const LOG = { segmentBytes: 2 * MIB };

  test('a deletion that overlaps a checkpoint survives a crash', async () => {
    const path = temporaryDirectory({ onDisk: false });
    let open: () => void = () => {};
    let gate: Promise<void> | undefined;
    const store = await Store.open(
      { disk: gatedDisk(await openDisk(path), () => gate), path, bootId: bootId(path) },
      OPTIONS,
    );
    const log = await store.openLog('t', 0, LOG);
    const append = async (): Promise<void> => void (await log.append([{ value: 'x'.repeat(100_000) }]));
    while (log.end < 60) await append();
    await store.checkpoint();

    // Delete records and fill that journal file while one checkpoint is running and the next one is queued.
    await append();
    gate = new Promise((resolve) => {
      open = resolve;
    });
    const first = store.checkpoint();
    const deletion = log.deleteBefore(45);
    const second = store.checkpoint();
    for (let i = 0; i < 30; i++) await append();
    gate = undefined;
    open();
    await Promise.all([first, deletion, second]);
    expect(log.start).toBe(45);
    const image = powerCutImage(path, () => false);
    await store.close();

    const again = await openStore(image, OPTIONS);
    const recovered = await again.openLog('t', 0, LOG);
    expect(recovered.recovery.damaged).toEqual([]);
    expect(recovered.start).toBe(45);
    expect(recovered.end).toBe(91);
    await again.close();
  });

  function gatedDisk(disk: Disk, gate: () => Promise<void> | undefined): Disk {
    return new Proxy(disk, {
      get(target, name: keyof Disk & string) {
        const method = target[name] as unknown;
        if (typeof method !== 'function') return method;
        if (name !== 'replaceFile' && name !== 'writeFile') return method.bind(target);
        return async (...values: unknown[]) => {
          if (values[0] === CHECKPOINT_FILE) await gate();
          return method.apply(target, values);
        };
      },
    });
  }

  test('closing the store during a deletion leaves no file reported as missing', async () => {
    const path = temporaryDirectory({ onDisk: false });
    const store = await openStore(path, OPTIONS);
    const log = await store.openLog('t', 0, LOG);
    while (log.end < 60) await log.append([{ value: 'x'.repeat(100_000) }]);
    const deletion = log.deleteBefore(45).catch((error: unknown) => error);
    await store.close();
    await deletion;

    const again = await openStore(path, OPTIONS);
    const reopened = await again.openLog('t', 0, LOG);
    expect(reopened.start).toBe(45);
    expect((await reopened.read(45)).records.length).toBeGreaterThan(0);
    expect(reopened.end).toBe(60);
    await again.close();
  });
});

/**
 * Regression: opening a new log failed after its first segment was created. Every retry found the segment's name taken, until the
 * store was reopened.
 */
describe('reopening a log after a failure', () => {
  const OPTIONS = { create: true, checkpointIntervalMs: 3_600_000 };

  async function storeWithFailedOpening() {
    const path = `${temporaryDirectory({ onDisk: false })}/store`;
    mkdirSync(path);
    const faults = new Faults();
    const store = await openFailing(path, faults, OPTIONS);
    let created = false;
    faults.onCall = (method, name) => {
      // Plant a snapshot beyond the log end, which is removed once the segments are open.
      if (method === 'readDirectory') writeFileSync(`${path}/${name}/00000000000000000009.snapshot`, '');
      else if (method === 'createSegment') created = true;
      else if (created && method === 'removeFiles') throw new VarveError('DISK_FAILED', 'too many open files');
    };
    await expect(store.openLog('t', 0)).rejects.toMatchObject({ code: 'DISK_FAILED' });
    faults.onCall = () => {};
    return { path, store };
  }

  test('a log whose opening failed is opened at the next attempt', async () => {
    const { store } = await storeWithFailedOpening();
    expect(store.stats().segments).toMatchObject({ mapped: 0, mappedSegments: 0 });
    const log = await store.openLog('t', 0);
    await log.append([{ value: 'a' }]);
    expect((await log.read(0)).records).toHaveLength(1);
    await store.close();
  });

  test('opening a log never removes a non-empty segment file that the store does not know', async () => {
    const { path, store } = await storeWithFailedOpening();
    const directory = join(path, readdirSync(path).find((name) => name.startsWith('t-0.'))!);
    const stranger = join(directory, '00000000000000000007.log');
    writeFileSync(stranger, 'somebody put this here');
    await store.openLog('t', 0);
    expect(readdirSync(directory)).toContain('00000000000000000007.log');
    await store.close();
  });
});

test('the directory of a deleted log stays while the journal names the log, and is removed without a restart', async () => {
  const path = temporaryDirectory({ onDisk: false });
  const options = { create: true, journalFileBytes: 2 ** 20, checkpointIntervalMs: 3_600_000, directFlushBytes: 0 };
  const store = await openStore(path, options);
  const [kept, doomed] = [await store.openLog('kept', 0), await store.openLog('doomed', 0)];
  await doomed.append([{ value: 'a' }]);
  await doomed.delete();
  for (const [appends, tombstones] of [
    [0, 1],
    [1, 1],
    [24, 0],
  ]) {
    for (let i = 0; i < appends; i++) await kept.append([{ value: 'x'.repeat(100_000) }]);
    await store.checkpoint();
    expect(readdirSync(path).filter((name) => name.endsWith('.deleted'))).toHaveLength(tombstones);
    const recovered = await openStore(crashImage(path), options);
    expect(recovered.listLogs().map(({ topic }) => topic)).toEqual(['kept']);
    expect((await recovered.openLog('kept', 0)).end).toBe(kept.end);
    await recovered.close();
  }
  await store.close();
});
