/**
 * Read-only access to a data directory: no lock is taken, no file created, nothing opened for writing. Paths are relative to the
 * directory.
 *
 * A failed read throws DISK_FAILED with the path and system call.
 */
import { open, readdir, readFile, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { lockHolder } from '../disk/directory-lock.js';
import type { DirectoryEntry, Disk } from '../disk/disk.js';
import { diskError, isMissing } from '../disk/disk-errors.js';
import { readRange } from '../disk/file-calls.js';

export type ReadableFiles = Pick<Disk, 'readDirectory' | 'readFile' | 'fileSize'>;

export class ReadOnlyFiles implements ReadableFiles {
  readonly #root: string;

  constructor(root: string) {
    this.#root = root;
  }

  async readDirectory(path: string): Promise<DirectoryEntry[]> {
    const target = join(this.#root, path);
    try {
      const entries = await readdir(target, { withFileTypes: true });
      return entries
        .map((entry) => ({ name: entry.name, isDirectory: entry.isDirectory(), isFile: entry.isFile() }))
        .sort((a, b) => (a.name < b.name ? -1 : 1));
    } catch (error) {
      if (isMissing(error)) return [];
      throw diskError(error, target);
    }
  }

  async fileSize(path: string): Promise<number | undefined> {
    const target = join(this.#root, path);
    try {
      return (await stat(target)).size;
    } catch (error) {
      if (isMissing(error)) return undefined;
      throw diskError(error, target);
    }
  }

  async readFile(path: string, position = 0, length?: number): Promise<Buffer | undefined> {
    const target = join(this.#root, path);
    try {
      const file = await open(target, 'r');
      try {
        return await readRange(file, position, length);
      } finally {
        await file.close();
      }
    } catch (error) {
      if (isMissing(error)) return undefined;
      throw diskError(error, target);
    }
  }

  /**
   * The pid of the process that has the directory open: 0 if its pid is unknown, undefined if there is none. Uses the
   * kernel's list of locks, which includes those of other users and containers.
   */
  async holder(): Promise<number | undefined> {
    const holder = lockHolder(this.#root);
    if (holder !== undefined || process.platform !== 'linux') return holder;
    try {
      const { ino } = await stat(join(this.#root, 'LOCK'), { bigint: true });
      const device = (await lockDeviceOf(this.#root)) ?? '\\w+:\\w+';
      const locks = await readFile('/proc/locks', 'latin1');
      // A line of /proc/locks looks like "1: FLOCK  ADVISORY  WRITE 4711 fe:00:131 0 EOF".
      const held = locks.split('\n').find((line) => new RegExp(`FLOCK .* ${device}:${ino} `).test(line));
      return held === undefined ? undefined : Math.max(0, Number(/WRITE\s+(-?\d+)/.exec(held)?.[1] ?? 0));
    } catch {
      return undefined;
    }
  }
}

/**
 * The device of a directory's file system, as /proc/locks writes it. That is the one in the mount table: on btrfs and overlayfs, `stat`
 * reports another. Undefined if the mount is not listed, as in a chroot.
 */
async function lockDeviceOf(directory: string): Promise<string | undefined> {
  const handle = await open(directory, 'r');
  const info = await readFile(`/proc/self/fdinfo/${handle.fd}`, 'latin1').finally(() => handle.close());
  const mountId = /^mnt_id:\s*(\d+)/m.exec(info)?.[1];
  const mounts = await readFile('/proc/self/mountinfo', 'latin1');
  const numbers = new RegExp(`^${mountId} \\d+ (\\d+):(\\d+) `, 'm').exec(mounts)?.slice(1);
  return numbers?.map((each) => Number(each).toString(16).padStart(2, '0')).join(':');
}
