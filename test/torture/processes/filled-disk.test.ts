/** `full` fills the disk of a node, whatever its file system is. */
import { rmSync, statfsSync, writeFileSync } from 'node:fs';
import { statfs } from 'node:fs/promises';
import { join } from 'node:path';
import { expect, onTestFinished, test, vi } from 'vitest';
import { FILE_SYSTEMS, PoweredDisk, whyNoPowerCut } from '../../../harness/power/powered-disk.js';
import type { Arena } from '../../../torture/processes/arena.js';
import { NEMESES } from '../../../torture/processes/nemeses.js';
import { temporaryDirectory } from '../../temporary-directory.js';

vi.mock('node:fs/promises', { spy: true });

const DISK_BYTES = 64 * 1024 * 1024;
const missing = await whyNoPowerCut();

test.each(FILE_SYSTEMS)('%s: the free space is filled, and then released', async (fileSystem) => {
  const reason = fileSystem === 'ext4' ? missing : await whyNoPowerCut(fileSystem);
  if (reason !== undefined) return console.warn(`${fileSystem} skipped: ${reason}`);
  const disk = await PoweredDisk.create(join(temporaryDirectory(), 'machine'), DISK_BYTES, fileSystem);
  onTestFinished(() => disk.remove());
  const free = (): number => statfsSync(disk.path).bavail;
  const before = free();
  const happened: string[] = [];
  const history = { now: 0, add: () => {} };
  const arena = { cluster: { disk: () => disk }, history, count: (what: string) => void happened.push(what) };
  await NEMESES.full.strike(arena as unknown as Arena, { nemesis: 'full', nodes: [1], forMs: 1, seed: 1 });
  expect(happened).toEqual(['full disks']);
  expect(free()).toBeGreaterThan(before / 2);
});

test.skipIf(missing).each([
  [1, 'full disks'],
  [5, 'space became free again each of 5 times that the disk was filled'],
])('filling a disk from which a node frees space %i times at the last moment reports: %s', async (times, outcome) => {
  const disk = await PoweredDisk.create(join(temporaryDirectory(), 'machine'), DISK_BYTES);
  onTestFinished(() => disk.remove());
  const reserves = Array.from({ length: times }, (_, i) => join(disk.path, `reserve-${i}`));
  for (const reserve of reserves) writeFileSync(reserve, Buffer.alloc(3 * 1024 * 1024), { flush: true });
  vi.mocked(statfs).mockImplementation(async () => {
    const { bavail, bsize } = statfsSync(disk.path);
    if (bavail * bsize < 1024 * 1024 && reserves.length > 0) rmSync(reserves.pop()!);
    await disk.sync();
    return statfsSync(disk.path);
  });
  onTestFinished(() => void vi.mocked(statfs).mockReset());
  const told: string[] = [];
  const tell = (what: string) => void told.push(what);
  const arena = { cluster: { disk: () => disk }, history: { now: 0, add: () => {} }, count: tell, notApplied: tell };
  await NEMESES.full.strike(arena as unknown as Arena, { nemesis: 'full', nodes: [1], forMs: 1, seed: 1 });
  expect([told, reserves]).toEqual([[outcome], []]);
});
