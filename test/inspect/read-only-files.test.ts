import { statSync, truncateSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished, test, vi } from 'vitest';
import { lockDirectory } from '../../src/disk/directory-lock.js';
import { ReadOnlyFiles } from '../../src/inspect/read-only-files.js';
import { temporaryDirectory } from '../temporary-directory.js';

const kernel = vi.hoisted(() => ({ moreLocks: '' }));
vi.mock('node:fs/promises', async (importOriginal) => {
  const real = await importOriginal();
  const readFile = async (path, ...rest) =>
    path === '/proc/locks' ? kernel.moreLocks + (await real.readFile(path, ...rest)) : real.readFile(path, ...rest);
  return { ...real, readFile };
});

test.runIf(process.platform === 'linux')(
  'a lock on the same inode number of another disk is not a holder',
  async () => {
    const directory = temporaryDirectory();
    const files = new ReadOnlyFiles(directory);
    (await lockDirectory(directory, false))();
    const lock = join(directory, 'LOCK');
    kernel.moreLocks = `1: FLOCK  ADVISORY  WRITE 4711 fff:ff:${statSync(lock, { bigint: true }).ino} 0 EOF\n`;
    expect(await files.holder()).toBeUndefined();

    // Without its pid in the file, only the kernel's list shows the holder.
    onTestFinished(await lockDirectory(directory, false));
    truncateSync(lock);
    expect(await files.holder()).not.toBeOneOf([undefined, 4711]);
  },
);
