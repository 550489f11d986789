import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdirSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { PROGRAM, stop } from '../../cli/varve.js';
import { temporaryDirectory } from '../../temporary-directory.js';
import { storeModules } from './modules.js';

const { scripts } = storeModules();

test("Ctrl-C leaves an earlier failure's folder where it was", async () => {
  const folder = temporaryDirectory();
  const [started, out] = [join(folder, 'started'), join(folder, 'out')];
  const file = scripts(`touch ${started}; sleep 600`);
  const failure = join(out, 'target-default-1');
  mkdirSync(join(failure, 'image'), { recursive: true });
  const args = [PROGRAM, 'torture', '--target', file, '--seed', '1', '--out', out];
  const tool = spawn(process.execPath, args, { stdio: 'ignore' });
  onTestFinished(async () => void (await stop(tool, 'SIGINT')));
  await expect.poll(() => existsSync(started)).toBe(true);
  tool.kill('SIGINT');
  await once(tool, 'exit');
  expect(readdirSync(out, { recursive: true })).toEqual(['target-default-1', 'target-default-1/image']);
});
