// The code and commands of docs/guides/torture-a-broker.md, on a real Redis server.
import { execFile } from 'node:child_process';
import { mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { expect, onTestFinished, test } from 'vitest';
import { whyNoPowerCut } from '../../../harness/power/powered-disk.js';
import { findProgram } from '../../../harness/programs.js';
import { varve, workIn } from '../../cli/varve.js';
import { blocksOf, commandsOf, root } from '../../docs/pages.js';

const GUIDE = 'docs/guides/torture-a-broker.md';

test('Redis loses entries in a power cut with everysec, and none with always', { timeout: 600_000 }, async ({
  skip,
}) => {
  const reason = findProgram('redis-server') === undefined ? 'needs redis-server' : await whyNoPowerCut();
  if (reason !== undefined) skip(reason);
  const folder = mkdtempSync(join(tmpdir(), 'varve-guide-'));
  onTestFinished(() => rmSync(folder, { recursive: true, force: true }));
  workIn(folder);
  mkdirSync('node_modules');
  symlinkSync(root, 'node_modules/varve');
  symlinkSync(new URL('node_modules/ioredis', root), 'node_modules/ioredis');
  const [target, program] = blocksOf(GUIDE, 'js');
  writeFileSync('redis.mjs', target!);
  writeFileSync('program.mjs', program!);
  const [passing, failing, bench] = blocksOf(GUIDE, 'sh').flatMap(commandsOf);
  const short = ['--outage', '1ms', '--records', '200'];

  const passed = await varve(...passing!, ...short, '--only', 'power-all');
  expect(passed).toMatchObject({ code: 0, stdout: expect.stringContaining(', 0 lost') });
  // A power cut right after an fsync loses nothing, so repeat until one loses entries.
  expect(await varve(...failing!, ...short, '--repeat', '1000')).toMatchObject({
    code: 10,
    stdout: expect.stringMatching(/, [1-9].* lost/),
  });
  expect(readFileSync('varve-torture/target-everysec-1/timeline.html', 'utf8')).toContain('>anomalies<');
  const compared = await varve(...bench!, ...'--rounds 1 --seconds 0.05 --warmup 0 --no-kill'.split(' '));
  expect(compared).toMatchObject({ code: 0, stdout: expect.stringMatching(/^always .*\neverysec /m) });
  await promisify(execFile)(process.execPath, ['program.mjs']);
});
