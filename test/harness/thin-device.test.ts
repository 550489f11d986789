/** A thin-provisioned device that can run out of space during writes. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { statfsSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { whyNoPowerCut } from '../../harness/power/powered-disk.js';
import { ThinDevice } from '../../harness/power/thin-device.js';
import { temporaryDirectory } from '../temporary-directory.js';

const missing = await whyNoPowerCut();
if (missing !== undefined) console.warn(`thin devices skipped: ${missing}`);

const MIB = 1024 * 1024;

test.skipIf(missing)('a thin device shrinks to its current contents, even during continuous writes', async () => {
  const device = await ThinDevice.create(join(temporaryDirectory(), 'device'), 512 * MIB);
  onTestFinished(() => device.unmount());
  writeFileSync(join(device.path, 'image'), Buffer.alloc(MIB));
  // Write in small steps, as a node does.
  const script = 'i=0; while :; do i=$((i + 1)); head -c 4096 /dev/zero > "$0/$i" 2> /dev/null || : > "$0/full"; done';
  const writer = spawn('sh', ['-c', script, device.path], { stdio: 'ignore' });
  onTestFinished(async () => {
    const ended = once(writer, 'exit');
    writer.kill('SIGKILL');
    await ended;
  });
  for (let time = 0; time < 5; time++) {
    await device.shrink();
    const { bavail, bsize } = statfsSync(device.path);
    expect(bavail * bsize).toBeLessThan(MIB);
    await device.grow();
  }
});
