// The soak, disk 2: a sync of a file system reports any write that has failed since it was mounted. So `full` ended the run with the
// error that `failed-syncs` had made on purpose.
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { PoweredDisk, whyNoPowerCut } from '../../torture/power/powered-disk.js';
import type { Arena } from '../../torture/processes/arena.js';
import { NEMESES } from '../../torture/processes/nemeses.js';
import { temporaryDirectory } from '../temporary-directory.js';

const missing = await whyNoPowerCut();
if (missing !== undefined) console.warn(`a full disk after failed syncs skipped: ${missing}`);

const MIB = 1024 * 1024;

test.skipIf(missing)('a disk whose syncs have failed can be filled and freed', async () => {
  const disk = await PoweredDisk.createThin(join(temporaryDirectory(), 'machine'), 64 * MIB);
  onTestFinished(() => disk.remove());
  await disk.device.shrink();
  expect(() => writeFileSync(join(disk.path, 'lost'), Buffer.alloc(8 * MIB, 1), { flush: true })).toThrow(/ENOSPC|EIO/);
  await disk.device.grow();
  const arena = { cluster: { disk: () => disk }, history: { now: 0, add: () => {} }, count: () => {} };
  await NEMESES.full.strike(arena as unknown as Arena, { nemesis: 'full', nodes: [1], forMs: 1, seed: 1 });
});
