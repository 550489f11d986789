// A power cut of one machine while another keeps running: unsynced data is lost, and the disk works again afterwards.
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, onTestFinished, test } from 'vitest';
import {
  cutPower,
  FILE_SYSTEMS,
  type FileSystem,
  PoweredDisk,
  whyNoPowerCut,
} from '../../harness/power/powered-disk.js';
import { temporaryDirectory } from '../log/crash-image.js';

const cases = await Promise.all(
  FILE_SYSTEMS.map(async (fileSystem) => ({ fileSystem, missing: await whyNoPowerCut(fileSystem) })),
);
for (const { fileSystem, missing } of cases) if (missing) console.warn(`${fileSystem} skipped: ${missing}`);

const DISK_BYTES = 32 * 1024 * 1024;
const DIRECT_BYTES = 64 * 1024;

async function startMachine(
  folder: string,
  fileSystem: FileSystem,
): Promise<{ readonly disk: PoweredDisk; readonly process: ChildProcess }> {
  const disk = await PoweredDisk.create(folder, DISK_BYTES, fileSystem);
  const script = `
    cd ${disk.path}
    echo a > synced
    head -c ${DIRECT_BYTES} /dev/zero > direct
    sync synced direct .
    echo b > unsynced
    # As a journal is written: past the page cache, and its sync is still to come.
    head -c ${DIRECT_BYTES} /dev/zero | tr '\\0' x | dd of=direct bs=${DIRECT_BYTES} iflag=fullblock oflag=direct conv=notrunc status=none
    echo ready
    exec sleep 600`;
  const process = spawn(...disk.command('sh', ['-c', script]), { stdio: ['ignore', 'pipe', 'inherit'] });
  onTestFinished(async () => {
    process.kill('SIGKILL');
    await disk.remove();
  });
  await once(process.stdout!, 'data');
  return { disk, process };
}

describe.each(cases)('$fileSystem', ({ fileSystem, missing }) => {
  test.skipIf(missing)(
    "repeated power cuts lose only a machine's unsynced data, while another machine keeps running",
    async () => {
      const folder = temporaryDirectory();
      const { disk, process } = await startMachine(join(folder, 'one'), fileSystem);
      const other = await startMachine(join(folder, 'other'), fileSystem);
      const machine = {
        pause: () => void process.kill('SIGSTOP'),
        kill: async () => {
          const ended = once(process, 'exit');
          process.kill('SIGKILL');
          await ended;
        },
      };
      await cutPower([{ disk, machine }]);
      expect(readFileSync(join(disk.path, 'synced'), 'utf8')).toBe('a\n');
      expect(existsSync(join(disk.path, 'unsynced'))).toBe(false);
      expect(readFileSync(join(disk.path, 'direct')).equals(Buffer.alloc(DIRECT_BYTES))).toBe(true);
      writeFileSync(join(disk.path, 'new'), 'it works again');
      await cutPower([{ disk, machine: { pause: () => {}, kill: async () => {} } }]);
      expect(existsSync(join(disk.path, 'new'))).toBe(false);
      expect(readFileSync(join(disk.path, 'synced'), 'utf8')).toBe('a\n');
      expect(readFileSync(join(other.disk.path, 'unsynced'), 'utf8')).toBe('b\n');
    },
  );
});
