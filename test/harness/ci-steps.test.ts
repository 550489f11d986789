import { spawnSync } from 'node:child_process';
import { symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { temporaryDirectory } from '../temporary-directory.js';

const root = join(import.meta.dirname, '../..');

function run(steps: string, cwd = root) {
  const script = `set -u; source "$0"; ${steps}; finish`;
  const env = { PATH: process.env.PATH };
  const { status, stdout } = spawnSync('bash', ['-c', script, join(root, '.ci/steps.sh')], { cwd, env });
  return { status, lines: String(stdout).trim().split('\n') };
}

test.each([
  ['steps that succeed pass', "background 'a b' test 'x y' = 'x y'; start_background; step c true", 2, 0],
  ['a failure in the background counts', 'background a false; start_background', 0, 1],
  [
    'each queue in the background counts',
    'background a false; start_background; background b true; start_background',
    1,
    1,
  ],
  ['a skipped step does not count', "step a sh -c 'exit 3'", 0, 0],
  ['a skipped step fails with STRICT=1', "STRICT=1; step a sh -c 'exit 3'", 0, 1],
  ['a background step that is never started fails', 'background a true; step b true', 1, 1],
  ['a background step fails if its shell dies', 'renice() { exit; }; background a true; start_background', 0, 1],
])('in the CI script, %s', (_, steps, passed, failed) => {
  const { status, lines } = run(steps);
  expect([status, lines.at(-1)]).toEqual([failed, `${passed} passed, ${failed} failed`]);
});

test('the CI script prints the output of each queue in the background', () => {
  const { lines } = run('background a echo first; start_background; background b echo second; start_background');
  expect(lines).toEqual(expect.arrayContaining(['first', 'second']));
});

test.each([
  ['-t runs', 'ok'],
  ["-t 'runs|renamed'", 'FAILED'],
  ['moved.test', 'FAILED'],
  ['-t root', 'skipped'],
])('a step with the test filter %s is reported as %s', (filter, verdict) => {
  const folder = temporaryDirectory();
  symlinkSync(join(root, 'node_modules'), join(folder, 'node_modules'));
  writeFileSync(join(folder, 'a.test.js'), "test('runs', () => {}); test.skip('needs root', () => {});");
  const { lines } = run(`step filtered bash -c "tests a.test ${filter} --globals --no-cache"`, folder);
  expect(lines).toContainEqual(expect.stringMatching(`^${verdict} +\\d+ s  filtered`));
});
