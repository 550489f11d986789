// The crash model against real power cuts. run.mjs tries many more programs.
import { mkdtempSync, realpathSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { PoweredDisk, whyNoPowerCut } from '../../../harness/power/powered-disk.js';
import { whyNoTrace } from '../../../torture/trace/strace.js';
import { compare } from './comparison.mjs';

/** On ext4 these leave zeros after an append, a write lost before a synchronous one, a torn truncation, and half of an append. */
const SEEDS = [39, 103, 134, 172];

test.for(['ext4', 'xfs'] as const)('the model allows what %s leaves', async (fileSystem, { skip }) => {
  const reason = whyNoTrace() ?? (await whyNoPowerCut(fileSystem));
  skip(reason !== undefined, reason);
  const folder = realpathSync(mkdtempSync(join(tmpdir(), 'varve-kernel-')));
  const disk = await PoweredDisk.create(join(folder, 'disk'), undefined, fileSystem, false);
  onTestFinished(() => disk.remove().then(() => rmSync(folder, { recursive: true })));
  const results = [];
  for (const seed of SEEDS) results.push(await compare(disk, fileSystem, seed, folder));
  expect(results.flatMap(({ problem }) => problem ?? [])).toEqual([]);
  expect(results.some(({ hasLost }) => hasLost)).toBe(true);
});
