import { spawnSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { changesSince, Findings, unfinishedRun } from '../../bench/result/findings.js';
import { compiled } from '../../harness/package-root.js';
import { cannedResult } from './canned-result.js';
import { temporaryDirectory } from '../temporary-directory.js';

const { environment: BEGUN, ...RESULT } = cannedResult();

test('a run resumed in the same environment reports no change', () => {
  expect(changesSince(BEGUN, { ...BEGUN, loadAverage: 7 })).toEqual([]);
});

test('a run resumed on another disk with the same file system reports the change', () => {
  expect(changesSince(BEGUN, { ...BEGUN, disk: 'sda, 4000 GiB' })).toEqual([
    'disk was vda, 252 GiB when the run began, and sda, 4000 GiB when it resumed',
  ]);
});

test('a resumed run uses its original data directory by default', () => {
  const folder = temporaryDirectory();
  const file = join(folder, 'unfinished.json');
  const { startedAt, seconds, command, plan } = RESULT;
  // This directory cannot be created, so the run fails before it starts any node.
  const dir = join(file, 'data');
  const findings = new Findings();
  const run = { startedAt, seconds, command, dir, plan, environment: BEGUN, findings, latencies: {} };
  writeFileSync(file, JSON.stringify(unfinishedRun(run)));
  const args = [compiled('src/cli/main.js'), 'bench', '--resume', file];
  const { status, stderr } = spawnSync(process.execPath, args, { encoding: 'utf8', cwd: folder });
  expect(stderr).toContain(`--dir: cannot write "${dir}"`);
  expect(status).toBe(2);
});
