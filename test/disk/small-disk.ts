// A disk that can really be full: a file system of a few megabytes (tmpfs, or ext4 or XFS in a file), which only root can mount.
import { spawnSync } from 'node:child_process';
import { appendFileSync, readFileSync } from 'node:fs';
import { mkdir, mkdtemp, rm, statfs, truncate, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished } from 'vitest';
import { fastDirectory } from '../temporary-directory.js';

/** The reason why a small disk cannot be mounted here, or undefined if it can. */
export const noSmallDisk = await (async () => {
  if (process.getuid?.() !== 0) return 'only root can mount a tmpfs';
  const probe = await mkdtemp(join(tmpdir(), 'varve-mount-'));
  const mounted = mount(probe, 64 * 1024);
  if (mounted) spawnSync('umount', [probe]);
  await rm(probe, { recursive: true });
  return mounted ? undefined : 'mounting a tmpfs is not permitted here';
})();
if (noSmallDisk) console.warn(`tests of a full disk skipped: ${noSmallDisk}`);

function mount(path: string, bytes: number): boolean {
  return spawnSync('mount', ['-t', 'tmpfs', '-o', `size=${bytes}`, 'varve-test', path]).status === 0;
}

/** As `noSmallDisk`, for ext4, which needs a loop device. */
export const noExt4 = noSmallDisk ?? (await whyNoExt4());
if (noExt4 && !noSmallDisk) console.warn(`tests of a full ext4 skipped: ${noExt4}`);

export const noXfs = noExt4 ?? whyNoXfs();
if (noXfs && !noSmallDisk) console.warn(`tests of a full XFS skipped: ${noXfs}`);

/** The file systems that the manual recommends. */
export const RECOMMENDED = [
  { name: 'ext4', skip: noExt4, mount: smallExt4 },
  { name: 'XFS', skip: noXfs, mount: smallXfs },
];

async function whyNoExt4(): Promise<string | undefined> {
  const parent = await mkdtemp(join(tmpdir(), 'varve-mount-'));
  try {
    return await mountImage(parent, 'ext4', 16 * 1024 * 1024);
  } finally {
    spawnSync('umount', [join(parent, 'mounted')]);
    await rm(parent, { recursive: true });
  }
}

/** Making an XFS writes its whole log of 64 MiB, so this only looks for the tool and the driver. */
function whyNoXfs(): string | undefined {
  if (spawnSync('mkfs.xfs', ['-V']).status !== 0) return 'there is no mkfs.xfs (Debian: xfsprogs)';
  return readFileSync('/proc/filesystems', 'utf8').includes('xfs') ? undefined : 'the kernel has not loaded XFS';
}

/** Mounts an image at `<parent>/mounted`. @returns the reason if that fails */
async function mountImage(
  parent: string,
  type: 'ext4' | 'xfs',
  bytes: number,
  rootPercent = 0,
): Promise<string | undefined> {
  const image = join(parent, 'image');
  await mkdir(join(parent, 'mounted'));
  await writeFile(image, '');
  await truncate(image, bytes);
  const made = spawnSync(`mkfs.${type}`, ['-q', ...(type === 'ext4' ? ['-F', '-m', `${rootPercent}`] : []), image]);
  if (made.status !== 0) return 'there is no mkfs.ext4 (Debian: e2fsprogs)';
  const mounted = spawnSync('mount', ['-o', 'loop', image, join(parent, 'mounted')]);
  return mounted.status === 0 ? undefined : 'mounting a loop device is not permitted here';
}

/**
 * Mounts an ext4 of this size until the test ends. Its image is kept in memory if possible, since each sync on a loop
 * device would wait for everything that other tests have written to the same disk.
 */
export function smallExt4(bytes: number, rootPercent = 0): Promise<string> {
  return smallImage('ext4', bytes, rootPercent);
}

/** Like `smallExt4`. An XFS has at least 300 MiB, so a file takes all but `bytes` of it. */
export async function smallXfs(bytes: number): Promise<string> {
  const root = await smallImage('xfs', 300 * 1024 * 1024);
  const { bavail, bsize } = await statfs(root);
  expect(spawnSync('fallocate', ['-l', `${bavail * bsize - bytes}`, join(root, 'unused')]).status).toBe(0);
  return root;
}

async function smallImage(type: 'ext4' | 'xfs', bytes: number, rootPercent = 0): Promise<string> {
  const parent = fastDirectory();
  onTestFinished(async () => {
    spawnSync('umount', ['--lazy', join(parent, 'mounted')]);
    await rm(parent, { recursive: true });
  });
  expect(await mountImage(parent, type, bytes, rootPercent)).toBe(undefined);
  return join(parent, 'mounted');
}

/** Mounts a tmpfs of this size until the test ends, and returns its path. */
export async function smallDisk(bytes: number): Promise<string> {
  const parent = await mkdtemp(join(tmpdir(), 'varve-full-'));
  const root = join(parent, 'mounted');
  await mkdir(root);
  expect(mount(root, bytes)).toBe(true);
  onTestFinished(async () => {
    spawnSync('umount', ['--lazy', root]);
    await rm(parent, { recursive: true });
  });
  return root;
}

/** Appends to another program's file until the disk is full. */
export function fill(root: string): void {
  for (const bytes of [1024 * 1024, 4096]) {
    try {
      for (const block = Buffer.alloc(bytes); ; ) appendFileSync(join(root, 'other'), block);
    } catch (error) {
      expect(error.code).toBe('ENOSPC');
    }
  }
}

/** Fills the disk with a file named `ballast` until about `freeBytes` are left. A store may be writing concurrently. */
export async function leave(root: string, freeBytes: number): Promise<void> {
  for (;;) {
    const { bavail, bsize } = await statfs(root);
    const available = bavail * bsize;
    expect(available).toBeGreaterThan(freeBytes);
    try {
      await writeFile(join(root, 'ballast'), Buffer.alloc(available - freeBytes));
      return;
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'ENOSPC') throw error;
      await rm(join(root, 'ballast'));
    }
  }
}
