// Recovery when journal files are missing.
import { readdirSync, readFileSync, renameSync, rmSync, truncateSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { journalFileName } from '../../../src/disk/journal-format.js';
import { inspectDirectory } from '../../../src/inspect/inspect-directory.js';
import { CHECKPOINT_FILE, type Checkpoint, decodeCheckpoint } from '../../../src/journal/checkpoint.js';
import { openStore } from '../../../src/store/store.js';
import { crashImage, powerCutImage, temporaryDirectory } from '../../log/crash-image.js';
import { Faults, openFailing } from '../../log/failing-disk.js';

// A checkpoint names the first journal file that it needs. Regression: replay began at the first file that it found in use, so it
// silently skipped a missing or zeroed file and lost its acknowledged records.
describe('journal file gone', () => {
  const KIB = 1024;
  const OPTIONS = { create: true, journalFileBytes: 64 * KIB, checkpointIntervalMs: 3_600_000 };

  /**
   * Returns a crash image of two logs. The first log's records are only in the first journal file that recovery needs.
   */
  async function image(rolls: number): Promise<{ path: string; firstFile: string }> {
    const directory = `${temporaryDirectory({ onDisk: false })}/store`;
    const store = await openStore(directory, OPTIONS);
    const first = await store.openLog('first', 0);
    const second = await store.openLog('second', 0);
    // This fills one journal file: 4 KiB each for its header and end block, and four groups of 12 KiB.
    for (let i = 0; i < 4; i++) await first.append([{ value: 'x'.repeat(10_000) }]);
    expect(store.stats().journal.fileRolls).toBe(0);
    while (store.stats().journal.fileRolls < rolls) await second.append([{ value: 'x'.repeat(10_000) }]);
    const path = powerCutImage(directory, () => false);
    await store.close();
    const file = join(path, CHECKPOINT_FILE);
    const { journalFile } = decodeCheckpoint(readFileSync(file), file);
    return { path, firstFile: join(path, 'journal', journalFileName(journalFile)) };
  }

  test('a store with an intact journal opens with all its records', async () => {
    const { path } = await image(2);
    const store = await openStore(path, OPTIONS);
    expect((await store.openLog('first', 0)).end).toBe(4);
    await store.close();
  });

  test('a missing journal file is refused, and named', async () => {
    const { path, firstFile } = await image(2);
    rmSync(firstFile);
    expect(readdirSync(join(path, 'journal')).length).toBeGreaterThan(1);
    await expect(openStore(path, OPTIONS)).rejects.toMatchObject({ code: 'CORRUPT_JOURNAL' });
  });

  test.each([0, 2])(
    'a journal file that begins with zeros where it was written is refused (%d rolls)',
    async (rolls) => {
      const { path, firstFile } = await image(rolls);
      const bytes = readFileSync(firstFile);
      bytes.fill(0, 0, 8 * KIB);
      writeFileSync(firstFile, bytes);
      await expect(openStore(path, OPTIONS)).rejects.toMatchObject({ code: 'CORRUPT_JOURNAL' });
    },
  );
});

// An opening's checkpoint names the first journal file before it exists, so a crash can leave that file named but unused.
// Regression: recovery always assumed that case, and silently lost acknowledged records if the file was removed, zeroed or
// emptied. The same held for a last journal file begun after the last checkpoint, which nothing named.
describe('lost journal file', () => {
  const KIB = 1024;
  const OPTIONS = { create: true, journalFileBytes: 64 * KIB, checkpointIntervalMs: 3_600_000 };

  function checkpointOf(path: string): Checkpoint {
    const file = join(path, CHECKPOINT_FILE);
    return decodeCheckpoint(readFileSync(file), file);
  }

  /** Returns the journal file that the checkpoint refers to, which is the last one in these tests. */
  function journalFile(path: string): string {
    return join(path, 'journal', journalFileName(checkpointOf(path).journalFile));
  }

  async function append(path: string, count: number): Promise<void> {
    const store = await openStore(path, OPTIONS);
    const log = await store.openLog('t', 0);
    for (let i = 0; i < count; i++) await log.append([{ value: `record ${i}` }]);
    await store.close();
  }

  /** Returns the image of a store that was opened twice. The second run's records are only in the journal. */
  async function image(checkpoints = 0): Promise<string> {
    const directory = join(temporaryDirectory({ onDisk: false }), 'store');
    await append(directory, 1);
    const store = await openStore(directory, OPTIONS);
    const log = await store.openLog('t', 0);
    for (let i = 0; i < checkpoints; i++) {
      await log.append([{ value: 'covered' }]);
      await store.checkpoint();
    }
    for (let i = 0; i < 5; i++) await log.append([{ value: `acknowledged ${i}` }]);
    const path = powerCutImage(directory, () => false);
    await store.close();
    return path;
  }

  async function endOf(path: string): Promise<number> {
    const store = await openStore(path, OPTIONS);
    const { end } = await store.openLog('t', 0);
    await store.close();
    return end;
  }

  const LOSSES: readonly [string, (file: string) => void][] = [
    ['gone', (file) => rmSync(file)],
    ['zeroed', (file) => writeFileSync(file, Buffer.alloc(readFileSync(file).length))],
    ['cut to nothing', (file) => truncateSync(file, 0)],
  ];

  test('records of the second run, which only the journal has, are recovered', async () => {
    expect(await endOf(await image())).toBe(6);
  });

  test.each(LOSSES)('a last journal file that is %s is refused, and named in the error', async (_, lose) => {
    const path = await image();
    const file = journalFile(path);
    lose(file);
    await expect(openStore(path, OPTIONS)).rejects.toMatchObject({
      code: 'CORRUPT_JOURNAL',
      message: expect.stringContaining(file),
    });
    // The failed opening changed nothing, so restoring the file would recover everything.
    await expect(openStore(path, OPTIONS)).rejects.toMatchObject({ code: 'CORRUPT_JOURNAL' });
  });

  test.each(LOSSES)('a journal file that is %s after later checkpoints is refused as well', async (_, lose) => {
    const path = await image(3);
    lose(journalFile(path));
    await expect(openStore(path, OPTIONS)).rejects.toMatchObject({ code: 'CORRUPT_JOURNAL' });
  });

  /** Returns a crash image whose journal rolled after the last checkpoint. The second file holds the last records. */
  async function rolledImage(
    modes: readonly ('sync' | 'none')[] = ['sync'],
  ): Promise<{ path: string; last: string; end: number }> {
    const directory = join(temporaryDirectory({ onDisk: false }), 'store');
    const store = await openStore(directory, OPTIONS);
    const log = await store.openLog('t', 0);
    const other = await store.openLog('other', 0, { flush: modes.at(-1)! });
    while (store.stats().journal.fileRolls === 0) {
      for (const each of modes.length === 1 ? [log] : [other]) await each.append([{ value: 'x'.repeat(10_000) }]);
    }
    await log.append([{ value: 'acknowledged' }]);
    const path = powerCutImage(directory, () => false);
    const { end } = log;
    await store.close();
    const named = checkpointOf(path).journalFile;
    return { path, last: join(path, 'journal', journalFileName(named + 1)), end };
  }

  test('records after a journal roll are recovered from the file that no checkpoint names', async () => {
    const { path, last, end } = await rolledImage();
    const names = readdirSync(join(path, 'journal')).sort();
    expect(names.indexOf(journalFileName(checkpointOf(path).journalFile))).toBe(0);
    expect(names).toContain(last.split('/').at(-1));
    expect(await endOf(path)).toBe(end);
  });

  test.each(LOSSES)(
    'the last journal file, begun after the checkpoint, that is %s is refused and named',
    async (_, lose) => {
      const { path, last } = await rolledImage();
      lose(last);
      const file = last.slice(path.length + 1);
      for (let i = 0; i < 2; i++) {
        await expect(openStore(path, OPTIONS)).rejects.toMatchObject({
          code: 'CORRUPT_JOURNAL',
          message: expect.stringContaining(file),
        });
      }
      const { findings } = await inspectDirectory(path);
      expect(findings).toContainEqual(
        expect.objectContaining({ severity: 'damage', what: expect.stringContaining(file) }),
      );
    },
  );

  test('a last journal file that has lost only its first group is refused as well', async () => {
    const { path, last } = await rolledImage();
    const bytes = readFileSync(last);
    bytes.fill(0, 4 * KIB, 8 * KIB);
    writeFileSync(last, bytes);
    await expect(openStore(path, OPTIONS)).rejects.toMatchObject({ code: 'CORRUPT_JOURNAL' });
  });

  test('a lost journal file that was begun under flush none is detected once it has had a sync', async () => {
    const { path, last } = await rolledImage(['sync', 'none']);
    rmSync(last);
    await expect(openStore(path, OPTIONS)).rejects.toMatchObject({ code: 'CORRUPT_JOURNAL' });
  });

  test.each(LOSSES)(
    'varve inspect reports the file that the checkpoint names and that is %s as damage',
    async (_, lose) => {
      const path = await image();
      const file = journalFile(path);
      lose(file);
      const { findings, clean } = await inspectDirectory(path);
      expect(clean).toBeUndefined();
      expect(findings).toContainEqual(
        expect.objectContaining({ severity: 'damage', what: expect.stringContaining(file) }),
      );
    },
  );

  test('a missing journal file is read once it is put back', async () => {
    const path = await image();
    const file = journalFile(path);
    renameSync(file, `${path}.wal`);
    await expect(openStore(path, OPTIONS)).rejects.toMatchObject({ code: 'CORRUPT_JOURNAL' });
    renameSync(`${path}.wal`, file);
    expect(await endOf(path)).toBe(6);
  });

  test("a store opens after a crash between an opening's first checkpoint and the start of the journal", async () => {
    const directory = join(temporaryDirectory({ onDisk: false }), 'store');
    await append(directory, 3);
    const faults = new Faults();
    let checkpoints = 0;
    let crashed = '';
    faults.onCall = (method, path) => {
      if (method !== 'replaceFile' || path !== CHECKPOINT_FILE) return;
      // Take the image just before the second checkpoint. The journal file that the first one names is then removed from it.
      if (++checkpoints === 2) crashed = crashImage(directory);
    };
    const store = await openFailing(directory, faults, OPTIONS);
    await store.close();
    expect(checkpointOf(crashed).journalStarted).toBeUndefined();
    rmSync(journalFile(crashed));
    expect(await endOf(crashed)).toBe(3);
  });

  test('the store is not usable until a checkpoint records that the journal has begun', async () => {
    const directory = join(temporaryDirectory({ onDisk: false }), 'store');
    await append(directory, 3);
    const faults = new Faults();
    let checkpoints = 0;
    faults.onCall = (method, path) => {
      if (method === 'replaceFile' && path === CHECKPOINT_FILE && ++checkpoints === 2) {
        faults.fail('replaceFile', CHECKPOINT_FILE, 'DISK_FAILED');
      }
    };
    await expect(openFailing(directory, faults, OPTIONS)).rejects.toMatchObject({ code: 'DISK_FAILED' });
    expect(checkpoints).toBe(2);
    expect(await endOf(directory)).toBe(3);
  });

  test.each(LOSSES)('after a clean stop a journal file that is %s is not an error', async (_, lose) => {
    const path = join(temporaryDirectory({ onDisk: false }), 'store');
    await append(path, 3);
    const { journalFile: before } = checkpointOf(path);
    lose(journalFile(path));
    await append(path, 2);
    expect(checkpointOf(path).journalFile).toBeGreaterThan(before);
    expect(await endOf(path)).toBe(5);
  });

  test('a journal directory that is gone is refused after a crash, and recreated after a clean stop', async () => {
    const crashed = await image();
    rmSync(join(crashed, 'journal'), { recursive: true });
    await expect(openStore(crashed, OPTIONS)).rejects.toMatchObject({
      code: 'CORRUPT_JOURNAL',
      message: expect.stringContaining(join(crashed, 'journal')),
    });
    const stopped = join(temporaryDirectory({ onDisk: false }), 'store');
    await append(stopped, 3);
    rmSync(join(stopped, 'journal'), { recursive: true });
    await append(stopped, 2);
    expect(await endOf(stopped)).toBe(5);
  });
});
