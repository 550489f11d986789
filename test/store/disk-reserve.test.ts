// Races between the disk reserve and changes in free space, on a fake disk that only counts bytes.
import { expect, test } from 'vitest';
import type { Disk } from '../../src/disk/disk.js';
import { systemEnvironment } from '../../src/system/environment.js';
import { DiskReserve } from '../../src/store/disk-reserve.js';

const RESERVE_BYTES = 100;

/** A fake disk whose `free` can be set. `onAllocated` runs once the reserve is allocated, before that call returns. */
function smallDisk(free: number, onAllocated: () => void = () => {}) {
  const disk = {
    free,
    held: 0,
    freeSpace: async () => ({ freeBytes: disk.free, totalBytes: 1000, blockBytes: 1 }),
    fileSize: async () => undefined,
    allocateFile: async (_path: string, bytes: number) => {
      disk.shrinkFile(_path, bytes);
      onAllocated();
    },
    shrinkFile: (_path: string, bytes: number) => {
      disk.free += disk.held - bytes;
      disk.held = bytes;
    },
    dropFile: (path: string) => disk.shrinkFile(path, 0),
    stats: () => ({ pinnedDeletedBytes: 0 }),
  };
  return disk;
}

function reserveOn(disk: ReturnType<typeof smallDisk>): DiskReserve {
  return new DiskReserve({
    environment: systemEnvironment,
    disk: disk as unknown as Disk,
    path: 'there',
    bytes: RESERVE_BYTES,
    onFailure: (error) => {
      throw error;
    },
    onLack: () => {},
    journalNeeds: () => RESERVE_BYTES,
    releaseUnused: () => false,
    releaseHeadroom: () => 0,
    onJournalRoom: () => {},
  });
}

test('a deletion right after an append ran out of space signals that space is available', async () => {
  const disk = smallDisk(110);
  const reserve = reserveOn(disk);
  await reserve.restore();
  reserve.noteLack();
  const space = reserve.whenSpace();
  // Deleting takes a sync of the journal first.
  await new Promise((resolve) => setImmediate(resolve));
  disk.free += 500;
  reserve.noteFreed();
  await space;
  expect(reserve.isFull).toBe(false);
  await reserve.stop();
});

test('the disk reserve is released to a journal that stalls on a full disk, even while the reserve is being allocated', async () => {
  const disk = smallDisk(110, () => {
    reserve.journalSpace = 'waiting';
  });
  const reserve = reserveOn(disk);
  await reserve.restore();
  expect(disk.free).toBe(60);
  // The last part follows, since the journal stays stalled and no deletion can pass it.
  await reserve.restore();
  expect(disk.free).toBe(110);
  expect(reserve.refusal).toMatchObject({ code: 'DISK_FULL' });
  await reserve.stop();
});
