/** `varve torture` as used from scripts: replaying a seed, traces, JSON output, and invalid arguments. */
import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { plantMutant } from '../../harness/mutant.js';
import { whyNoPowerCut } from '../../harness/power/powered-disk.js';
import { findProgram } from '../../harness/programs.js';
import type { TimelineData } from '../../torture/outcome/timeline.js';
import { PROGRAM, varve } from '../cli/varve.js';
import { temporaryDirectory } from '../temporary-directory.js';

const torture = (...args: string[]) => spawnSync(process.execPath, [PROGRAM, 'torture', ...args], { encoding: 'utf8' });

test('a seed replays with the same trace, and the result is available as JSON', () => {
  const short = ['--seed', '0xC0FFEE', '--seconds', '2', '--nodes', '3'];
  const first = torture('sim', ...short);
  // Standard error is not checked, since a slow machine prints progress there.
  expect(first.status, first.stderr).toBe(0);
  const { status, stdout } = torture('sim', ...short, '--json');
  expect(status).toBe(0);
  const result = JSON.parse(stdout);
  expect(result).toMatchObject({ first: 0xc0ffee, seeds: 1, failures: [], options: { simulatedMs: 2000, nodes: 3 } });
  expect(first.stdout).toContain(`trace ${result.trace}`);
  expect(first.stdout).toMatch(/^passed: no guarantee was violated$/m);
});

test("keeping a run's files does not change the run, and its timeline has leaders, logs, faults and acknowledgements", () => {
  const out = temporaryDirectory();
  const run = ['sim', '--seed', '3', '--seconds', '8', '--nodes', '3', '--partitions', '1', '--out', out, '--json'];
  const plain = JSON.parse(torture(...run).stdout);
  expect(readdirSync(out)).toEqual([]);
  expect(JSON.parse(torture(...run, '--keep').stdout).trace).toBe(plain.trace);
  const timeline: TimelineData = JSON.parse(readFileSync(join(out, 'sim-3', 'timeline.json'), 'utf8')).timeline;
  expect(timeline.endMs).toBe(Math.round(plain.simulatedMs));
  expect(timeline.leaders['t-0']).not.toEqual([]);
  expect(Object.keys(timeline.logs['t-0']!)).toEqual(['1', '2', '3']);
  expect(timeline.faults.filter(({ fault }) => fault.startsWith('fault '))).toHaveLength(plain.faults);
  expect(Math.max(...timeline.acknowledged)).toBeGreaterThan(0);
  expect(spawnSync(process.execPath, [PROGRAM, 'check', join(out, 'sim-3', 'history.jsonl')]).status).toBe(0);
});

test('a planted bug gives exit code 10, a timeline, and a command that replays the failure', () => {
  const folder = temporaryDirectory();
  const program = plantMutant('leader-alone', join(folder, 'mutant'));
  const planted = (args: string) =>
    spawnSync(process.execPath, [program, ...args.split(' ')], { cwd: folder, encoding: 'utf8' });
  const { status, stdout } = planted('torture sim --seed 1');
  expect(status, stdout).toBe(10);
  const line = /^replay +npx varve (.*)$/m.exec(stdout)![1]!;
  const left = /^saved in +(.*): timeline/m.exec(stdout)![1]!;
  expect(readFileSync(join(left, 'timeline.html'), 'utf8')).toContain(`${line}\nFAILED (correctness)`);
  expect(planted(line).stdout).toContain(stdout.slice(0, stdout.indexOf('\nreplay ')));
});

test.each([
  ['--budget 20s', 'expected at least 2m'],
  ['--target missing.mjs --budget 20s', 'missing.mjs'],
  ['--seed 3 sim --budget 1s', '--seed has no effect before "sim"'],
  ['simm', 'unknown command "varve torture simm"; expected one of run, sim, images, kill'],
])('torture %s is refused: %s', async (args, why) => {
  expect(await varve('torture', ...args.split(' '))).toMatchObject({ code: 2, stderr: expect.stringContaining(why) });
});

test('a run reports what it did, and which of the requested faults never occurred', () => {
  const { stdout } = torture('sim', '--seed', '1', '--seconds', '1', '--only', 'kill', '--only-faults', '999');
  expect(stdout).toMatch(/^faults 0, acknowledged appends \d+$/m);
  expect(stdout).toContain('WARNING: requested but never injected: kill');
});

test.each(['1-5', '9..1'])('--seeds %s is refused with an example of a valid range', async (seeds) => {
  expect((await varve('torture', 'sim', '--seeds', seeds)).stderr).toContain('1..10000');
});

test.each([
  ['--seed', 'x'],
  ['--seed', '1', '--seeds', '1..2'],
  ['--budget', 'soon'],
  ['--nodes', '0'],
  ['--sed', '1'],
  ['--keep', '--seeds', '1..2'],
  ['--out', '/dev/null/x', '--keep', '--seed', '1'],
])('%s %s is refused with exit code 2 and one line', async (...args) => {
  const { code, stdout, stderr } = await varve('torture', 'sim', ...args);
  expect(code, stderr).toBe(2);
  expect(stderr).toMatch(/^varve: INVALID_CONFIG: .+\n$/);
  expect(stdout).toBe('');
});

const noDisks = await whyNoPowerCut();
if (noDisks !== undefined) console.warn(`interrupted examination skipped: ${noDisks}`);

test.skipIf(noDisks)("an interrupted check of this machine's capabilities cleans up after itself", async () => {
  const folder = temporaryDirectory();
  const mounts = (): string[] =>
    readFileSync('/proc/mounts', 'utf8')
      .split('\n')
      .filter((line) => line.includes(folder));
  // The check needs python3 while its disk is mounted. This one waits for the signal, so that the test cannot miss that moment.
  const programs = temporaryDirectory({ onDisk: true });
  const gate = join(programs, 'closed');
  writeFileSync(gate, '');
  const waiting = `#!/bin/sh\nwhile test -e ${gate}; do sleep 0.05; done; exec ${findProgram('python3')} "$@"`;
  writeFileSync(join(programs, 'python3'), waiting, { mode: 0o755 });
  const doctor = spawn(process.execPath, [PROGRAM, 'torture', 'doctor'], {
    env: { ...process.env, TMPDIR: folder, PATH: `${programs}:${process.env['PATH']}` },
    stdio: 'ignore',
  });
  onTestFinished(() => void doctor.kill('SIGKILL'));
  await expect.poll(mounts, { timeout: 60_000, interval: 5 }).not.toEqual([]);
  doctor.kill('SIGTERM');
  rmSync(gate);
  await once(doctor, 'exit');
  expect(mounts()).toEqual([]);
  expect(readdirSync(folder)).toEqual([]);
});

test('crash images of one operation are taken and counted', () => {
  const { status, stdout, stderr } = torture(
    'images',
    '--seed',
    '1',
    '--images',
    '3',
    '--only',
    'vote,restart:append',
    '--json',
  );
  expect(status, stderr).toBe(0);
  const result = JSON.parse(stdout);
  expect(result).toMatchObject({ seeds: 1, images: 6, failures: [] });
  expect(Object.keys(result.counts)).toEqual(['vote', 'restart']);
});

test('an unknown operation is refused with the list of valid ones', () => {
  const { status, stderr } = torture('images', '--only', 'restart:nothing');
  expect(status).toBe(2);
  expect(stderr).toMatch(/"restart:nothing"; expected one of append, .*, recovery, restart/);
});
