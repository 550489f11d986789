// A disk that can really be full: a file system of a few megabytes (tmpfs, or ext4 in a file), which only root can mount.
import { spawnSync } from 'node:child_process';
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

async function whyNoExt4(): Promise<string | undefined> {
  const parent = await mkdtemp(join(tmpdir(), 'varve-mount-'));
  try {
    return await mountExt4(parent, 16 * 1024 * 1024);
  } finally {
    spawnSync('umount', [join(parent, 'mounted')]);
    await rm(parent, { recursive: true });
  }
}

/** Mounts an ext4 image at `<parent>/mounted`. @returns the reason if that fails */
async function mountExt4(parent: string, bytes: number): Promise<string | undefined> {
  const image = join(parent, 'image');
  await mkdir(join(parent, 'mounted'));
  await writeFile(image, '');
  await truncate(image, bytes);
  const made = spawnSync('mkfs.ext4', ['-q', '-F', '-m', '0', image]);
  if (made.status !== 0) return 'there is no mkfs.ext4 (Debian: e2fsprogs)';
  const mounted = spawnSync('mount', ['-o', 'loop', image, join(parent, 'mounted')]);
  return mounted.status === 0 ? undefined : 'mounting a loop device is not permitted here';
}

/**
 * Mounts an ext4 of this size until the test ends. Its image is kept in memory if possible, since each sync on a loop
 * device would wait for everything that other tests have written to the same disk.
 */
export async function smallExt4(bytes: number): Promise<string> {
  const parent = fastDirectory();
  onTestFinished(async () => {
    spawnSync('umount', ['--lazy', join(parent, 'mounted')]);
    await rm(parent, { recursive: true });
  });
  expect(await mountExt4(parent, bytes)).toBe(undefined);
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
