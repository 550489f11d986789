// `varve torture run` leaves the user's folder as it was, however the command reaches it and however the tool ends.
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdirSync, readdirSync, readFileSync, statSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished, test, vi } from 'vitest';
import { digestOf, readImage } from '../../../torture/trace/data-directory.js';
import { PROGRAM, stop } from '../../cli/varve.js';
import { inNewFolder, newFolder, requireMounts } from './folders.js';

requireMounts();

test.for(['SIGINT', 'SIGKILL'] as const)('the folder is unchanged after a %s of the tool', async (signal) => {
  const { outer, folder } = newFolder();
  const before = digestOf(readImage(folder));
  mkdirSync(join(outer, 'tmp'));
  symlinkSync(folder, join(outer, 'link'));
  const write = `for path in . ${folder} "$HOME" ${outer}/link; do echo new >$path/a; echo new >$path/b; done`;
  // After a SIGKILL, the command outlives the tool, and writes again.
  const script = `${write}; touch ${outer}/written; until test -e ${outer}/ended; do sleep 0.05; done; ${write}; touch ${outer}/again`;
  const env = { ...process.env, HOME: folder, TMPDIR: join(outer, 'tmp') };
  const args = [PROGRAM, 'torture', 'run', '--dir', '.', '--', 'sh', '-ec', script];
  const tool = spawn(process.execPath, args, { cwd: folder, env, stdio: 'ignore' });
  onTestFinished(async () => void (await stop(tool, 'SIGINT')));
  await expect.poll(() => existsSync(join(outer, 'written'))).toBe(true);
  expect(digestOf(readImage(folder))).toBe(before);
  tool.kill(signal);
  expect(await once(tool, 'exit')).toEqual(signal === 'SIGINT' ? [130, null] : [null, signal]);
  writeFileSync(join(outer, 'ended'), '');
  if (signal === 'SIGKILL') await expect.poll(() => existsSync(join(outer, 'again'))).toBe(true);
  expect(digestOf(readImage(folder))).toBe(before);
});

test('the command and the check start in the working directory, without arguments, and the folder stays as it was', async () => {
  const torture = inNewFolder();
  const before = digestOf(readImage('.'));
  symlinkSync(process.cwd(), '../link');
  const isPlain = `test $# = 0 && test "$(pwd -P)" = ${process.cwd()}`;
  const check = ['--check', `${isPlain} && test -s a && touch checked`, '--only', 'kill'];
  const save = `${isPlain}; echo saved; echo 1 >t; mv ../link/t ../link/a`;
  expect(await torture(save, ...check)).toMatchObject({ code: 0 });
  expect(digestOf(readImage('.'))).toBe(before);
});

test('without namespaces it names --in-place, which needs none and restores the folder', async () => {
  const torture = inNewFolder();
  mkdirSync('../bin');
  writeFileSync('../bin/unshare', '#!/bin/sh\necho "unshare: Operation not permitted" >&2; exit 1\n', { mode: 0o755 });
  vi.stubEnv('PATH', `${process.cwd()}/../bin:${process.env['PATH']}`);
  expect(await torture('echo new >a')).toMatchObject({
    code: 2,
    stderr: expect.stringMatching(/not permitted.*--in-place/),
  });
  expect(await torture('echo new >a', '--in-place')).toMatchObject({ code: 10 });
  expect(readFileSync('a', 'utf8')).toBe('old\n');
});

test('--in-place does not reset the folder to which the command has redirected --dir', async () => {
  const torture = inNewFolder();
  mkdirSync('../other');
  writeFileSync('../other/precious', 'kept');
  const other = join(process.cwd(), '../other');
  const { code } = await torture('echo new >a; cd ..; mv state former; ln -s other state', '--in-place');
  expect(readdirSync(other)).toEqual(['precious']);
  expect(code).toBe(13);
});

test('only the user can read the copy of the folder that a failure saves', async () => {
  expect(await inNewFolder()('echo new >a')).toMatchObject({ code: 10 });
  expect(readdirSync('../out').map((name) => statSync(join('../out', name)).mode & 0o777)).toEqual([0o700]);
});
