// What a full disk does to segments and to the journal.
import { describe, expect, test } from 'vitest';
import type { JournalSpace } from '../../src/disk/disk.js';
import { JournalReader } from '../../src/disk/journal-reader.js';
import { leave, noSmallDisk, smallDisk } from './small-disk.js';
import { DIRECTORY_ID, openTestDisk, openTestJournal } from './temporary-disk.js';

const KIB = 1024;
const DISK_BYTES = 4096 * KIB;
const withCode = (code: string) => expect.objectContaining({ name: 'VarveError', code });

async function fillableDisk() {
  const root = await smallDisk(DISK_BYTES);
  return { disk: await openTestDisk(root), fill: () => leave(root, 16 * KIB) };
}

describe.skipIf(noSmallDisk)('on a tmpfs', () => {
  test('a full disk refuses an append with DISK_FULL, changes nothing, and recovers by itself', async () => {
    const { disk, fill } = await fillableDisk();
    const segment = disk.createSegment('s.log', { reserveBytes: DISK_BYTES });
    segment.append(Buffer.alloc(60 * KIB, 1), 0, 60 * KIB);
    await fill();
    const piece = Buffer.alloc(40 * KIB, 2);
    expect(() => segment.append(piece, 0, piece.length)).toThrow(withCode('DISK_FULL'));
    expect(() => segment.append(piece, 0, piece.length)).toThrow(/fallocate of .*s\.log failed/);
    expect(segment.size).toBe(60 * KIB);
    // Appends that fit in the already allocated chunk still succeed.
    segment.append(piece, 0, 4 * KIB);
    await disk.removeFiles(['ballast']);
    expect(segment.append(piece, 0, piece.length)).toBe(64 * KIB);
    expect(segment.view(0, 60 * KIB).equals(Buffer.alloc(60 * KIB, 1))).toBe(true);
    expect(segment.view(64 * KIB, piece.length).equals(piece)).toBe(true);
    segment.close();
    await disk.close();
  });

  test('a journal that cannot create its first file waits for space, and reports the wait', async () => {
    const { disk, fill } = await fillableDisk();
    await disk.makeDirectory('journal');
    await fill();
    const spaces: JournalSpace[] = [];
    const { journal, durable, failures } = await openTestJournal(disk, {
      fileBytes: 64 * KIB,
      onSpace: (space) => {
        spaces.push(space);
        // The journal keeps retrying the file, so it notices the freed space.
        if (space === 'waiting') disk.dropFile('ballast');
      },
    });
    const log = journal.registerLog({ topicId: Buffer.alloc(16, 1), partition: 0 });
    await durable(journal.append(log, 2, 0, 0, Buffer.alloc(10), 'sync'));
    expect(failures).toEqual([]);
    expect(spaces.filter((space) => space !== 'lacking')).toEqual(['waiting', 'enough']);
    await disk.close();
  });

  test('a journal that lacks space for its first file fails with DISK_FULL when the disk is closed', async () => {
    const { disk, fill } = await fillableDisk();
    await disk.makeDirectory('journal');
    await fill();
    const { failed } = await openTestJournal(disk, { fileBytes: 64 * KIB });
    const closing = disk.close();
    expect(await failed()).toEqual(withCode('DISK_FULL'));
    await expect(closing).rejects.toThrow(withCode('DISK_FULL'));
  });

  test('a journal that cannot create its next file waits for space, and loses nothing', async () => {
    const { disk, fill } = await fillableDisk();
    const { journal, durable, failures } = await openTestJournal(disk, { fileBytes: 64 * KIB });
    const log = journal.registerLog({ topicId: Buffer.alloc(16, 1), partition: 0 });
    await journal.flush();
    await durable(journal.append(log, 2, 0, 0, Buffer.alloc(10), 'sync'));
    await fill();
    let ticket = 0;
    for (let i = 1; i <= 8; i++) ticket = journal.append(log, 2, 0, i, Buffer.alloc(20 * KIB, i), 'sync');
    // The first file holds two records.
    await durable(2);
    expect(journal.currentFileNumber).toBe(1);
    expect(journal.stats().pendingBytes).toBeGreaterThan(0);
    await disk.removeFiles(['ballast']);
    await durable(ticket);
    expect(failures).toEqual([]);
    await journal.close();
    const epochs: number[] = [];
    for await (const { epoch } of new JournalReader(disk, 'journal', DIRECTORY_ID).records()) epochs.push(epoch);
    expect(epochs).toEqual([0, 1, 2, 3, 4, 5, 6, 7, 8]);
    await disk.close();
  });

  test('a group that waits for the next journal file does not become durable with the previous file', async () => {
    const { disk, fill } = await fillableDisk();
    const { journal, durable, reported } = await openTestJournal(disk, { fileBytes: 64 * KIB });
    const log = journal.registerLog({ topicId: Buffer.alloc(16, 1), partition: 0 });
    await durable(journal.append(log, 2, 0, 0, Buffer.alloc(10), 'sync'));
    await fill();
    // Two records without a sync fill the file; the third asks for a sync and must wait for the next file.
    journal.append(log, 2, 0, 1, Buffer.alloc(20 * KIB), 'none');
    journal.append(log, 2, 0, 2, Buffer.alloc(20 * KIB), 'none');
    const waiting = journal.append(log, 2, 0, 3, Buffer.alloc(30 * KIB), 'sync');
    await durable(waiting - 1);
    expect(reported.at(-1)).toBe(waiting - 1);
    await disk.removeFiles(['ballast']);
    await durable(waiting);
    await disk.close();
  });

  test('a record larger than a journal file waits for space, and the journal reports the wait', async () => {
    const { disk, fill } = await fillableDisk();
    const spaces: JournalSpace[] = [];
    const { journal, durable, failures } = await openTestJournal(disk, {
      fileBytes: 64 * KIB,
      maxGroupBytes: 4096 * KIB,
      onSpace: (space) => {
        spaces.push(space);
        if (space === 'waiting') disk.dropFile('ballast');
      },
    });
    const log = journal.registerLog({ topicId: Buffer.alloc(16, 1), partition: 0 });
    await journal.flush();
    await fill();
    await durable(journal.append(log, 2, 0, 1, Buffer.alloc(1024 * KIB), 'sync'));
    expect(failures).toEqual([]);
    expect(spaces).toContain('waiting');
    await disk.close();
  });

  test('a record larger than a journal file that lacks space fails with DISK_FULL when the disk is closed', async () => {
    const { disk, fill } = await fillableDisk();
    const { journal, failed } = await openTestJournal(disk, { fileBytes: 64 * KIB, maxGroupBytes: 4096 * KIB });
    const log = journal.registerLog({ topicId: Buffer.alloc(16, 1), partition: 0 });
    await journal.flush();
    await fill();
    journal.append(log, 2, 0, 1, Buffer.alloc(1024 * KIB), 'sync');
    const closing = disk.close();
    expect(await failed()).toEqual(withCode('DISK_FULL'));
    await expect(closing).rejects.toThrow(withCode('DISK_FULL'));
  });
});
