// What the store's allocator assumes about a full disk, on each file system that the manual recommends, and on its simulation.
import { spawnSync } from 'node:child_process';
import { closeSync, fsyncSync, openSync, statSync, truncateSync, writeFileSync, writeSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, onTestFinished, test } from 'vitest';
import { openDisk } from '../../src/disk/native-disk.js';
import { TwinFileSystem } from '../../torture/twin/twin-file-system.js';
import { fill, RECOMMENDED } from './small-disk.js';

const KIB = 1024;
const MIB = 1024 * KIB;

function succeeds(call) {
  try {
    call();
    return true;
  } catch (error) {
    expect(error.code).toBeOneOf(['ENOSPC', 'DISK_FULL']);
    return false;
  }
}

for (const { name, skip, mount } of RECOMMENDED) {
  describe.skipIf(skip)(`a full ${name}`, () => {
    async function start() {
      const root = await mount(32 * MIB);
      const disk = await openDisk(root);
      onTestFinished(() => disk.close());
      disk.allocateFileSync('held', 4 * MIB);
      writeFileSync(join(root, 'empty'), '');
      fill(root);
      return { root, disk, held: join(root, 'held') };
    }

    test('lets a placeholder give space to another file and take it back, and a failed growth changes nothing', async () => {
      const { root, disk, held } = await start();
      expect(succeeds(() => disk.allocateFileSync('held', 5 * MIB))).toBe(false);
      expect(statSync(held).size).toBe(4 * MIB);
      disk.shrinkFile('held', 3 * MIB);
      writeFileSync(join(root, 'empty'), Buffer.alloc(MIB - 64 * KIB));
      truncateSync(join(root, 'empty'));
      disk.allocateFileSync('held', 4 * MIB - 16 * KIB);
      expect(512 * statSync(held).blocks).toBeGreaterThanOrEqual(4 * MIB - 16 * KIB);
    });

    test('writes and syncs into allocated space, and creates and renames a file within the last part of the reserve', async () => {
      const { root, disk, held } = await start();
      const file = openSync(held, 'r+');
      for (let at = 0; at < 4 * MIB; at += MIB) writeSync(file, Buffer.alloc(64 * KIB, 1), 0, 64 * KIB, at);
      fsyncSync(file);
      closeSync(file);
      disk.shrinkFile('held', 4 * MIB - 256 * KIB);
      writeFileSync(join(root, 'new'), 'x');
      await disk.rename('new', 'long name'.repeat(28));
    });

    test('is simulated as it behaves', async () => {
      const { root, held } = await start();
      const twin = new TwinFileSystem();
      const file = twin.createFile('held');
      file.truncate(4 * MIB);
      Object.assign(twin, { type: name.toLowerCase(), foreignBytes: twin.freeSpace().freeBytes });
      expect({
        allocatesAgain: succeeds(() => twin.takeRange(file, 0, MIB)),
        creates: succeeds(() => twin.createFile('new')),
      }).toEqual({
        allocatesAgain: spawnSync('fallocate', ['-l', `${MIB}`, held]).status === 0,
        creates: succeeds(() => writeFileSync(join(root, 'new'), '')),
      });
    });
  });
}
