// Real volumes on which the reported free space misleads. simulated/exhaustion.test.ts has more cases of each kind.
import { execFileSync } from 'node:child_process';
import { mkdirSync, rmSync, statfsSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import type { Log } from '../../src/log/log.js';
import { openStore } from '../../src/store/store.js';
import { Table } from '../../src/table/main.js';
import { fill, noExt4, noSmallDisk, noXfs, smallDisk, smallExt4, smallXfs } from '../disk/small-disk.js';
import { requireAddon } from '../requirements.js';

const MIB = 1024 * 1024;
const OPTIONS = { segmentBytes: 2 * MIB };

/** Leaves a closed store with about 8 MiB of records, in which the last block of the active segment is partly used. */
async function storeOn(root: string): Promise<string> {
  const path = join(root, 'store');
  await using store = await openStore(path, { create: true });
  const log = await store.openLog('t', 0, OPTIONS);
  for (let i = 0; i < 90; i++) await log.append([{ value: Buffer.alloc(100_001, 1) }]);
  return path;
}

function takeInodes(root: string): void {
  mkdirSync(join(root, 'others'));
  expect(() => {
    for (let i = 0; ; i++) writeFileSync(join(root, 'others', `${i}`), '');
  }).toThrow('ENOSPC');
}

async function refusalOf(log: Log, bytes: number): Promise<unknown> {
  try {
    for (;;) await log.append([{ value: Buffer.alloc(bytes, 1) }]);
  } catch (error) {
    return error;
  }
}

test.skipIf(noSmallDisk)(
  'without free inodes, appends are refused with that reason, and a deletion ends it',
  async () => {
    const root = await smallDisk(64 * MIB);
    execFileSync('mount', ['-o', 'remount,nr_inodes=100', root]);
    await using store = await openStore(await storeOn(root));
    const log = await store.openLog('t', 0, OPTIONS);
    takeInodes(root);
    expect(await refusalOf(log, 1000)).toMatchObject({ code: 'DISK_FULL', message: expect.stringMatching(/inodes/) });
    await log.deleteBefore(90);
    await store.whenSpace();
    await log.append([{ value: 'v' }]);
  },
);

test.skipIf(noSmallDisk)('without free inodes, a table refuses puts with that reason, and deletes keys', async () => {
  const root = await smallDisk(256 * MIB);
  execFileSync('mount', ['-o', 'remount,nr_inodes=100', root]);
  await using table = new Table({ directory: join(root, 'table') });
  await table.put('first', 'v');
  takeInodes(root);
  let count = 0;
  const put = async (): Promise<unknown> => {
    for (; ; count++) await table.put(`key${count}`, 'x'.repeat(10_000));
  };
  await expect(put()).rejects.toMatchObject({ code: 'DISK_FULL', message: expect.stringMatching(/inodes/) });
  for (let i = 0; i < count; i++) await table.del(`key${i}`);
  rmSync(join(root, 'others'), { recursive: true });
  await expect.poll(() => table.put('last', 'x'.repeat(10_000)).then(() => 'stored')).toBe('stored');
});

test.skipIf(noExt4)('root resumes after a deletion, although ext4 still reports no free space', async () => {
  const root = await smallExt4(64 * MIB, 40);
  await using store = await openStore(await storeOn(root));
  const log = await store.openLog('t', 0, OPTIONS);
  fill(root);
  expect(await refusalOf(log, 100_000)).toMatchObject({ code: 'DISK_FULL' });
  await log.deleteBefore(log.end);
  await store.whenSpace();
  await log.append([{ value: Buffer.alloc(500_000) }]);
  expect(statfsSync(root).bavail).toBe(0);
});

test.skipIf(noXfs).for(['before', 'after'])(
  'a store whose blocks a copy shares survives a disk that fills %s its opening',
  async (when) => {
    requireAddon();
    const root = await smallXfs(64 * MIB);
    const path = await storeOn(root);
    execFileSync('cp', ['-a', '--reflink=always', path, join(root, 'copy')]);
    if (when === 'before') fill(root);
    await using store = await openStore(path);
    const log = await store.openLog('t', 0, OPTIONS);
    fill(root);
    expect(await refusalOf(log, 100)).toMatchObject({ code: 'DISK_FULL' });
    for (let offset = 1; offset <= 90; offset++) await log.deleteBefore(offset);
    expect(store.failed).toBe(undefined);
  },
);
