import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { Cleanup } from '../../harness/cleanup.js';
import { isRunning } from './support.js';

test('the children of a detached process end with it', async () => {
  const cleanup = new Cleanup();
  const script = 'sleep 600 & echo $!; wait';
  const child = cleanup.spawn('sh', ['-c', script], { detached: true, stdio: ['ignore', 'pipe', 'ignore'] });
  const [line] = (await once(child.stdout!, 'data')) as [Buffer];
  const grandchild = Number(line.toString());
  expect(isRunning(grandchild)).toBe(true);
  await cleanup.finish();
  await expect.poll(() => isRunning(grandchild)).toBe(false);
});

test('a missing program does not block the cleanup', async () => {
  const cleanup = new Cleanup();
  const child = cleanup.spawn('/nowhere/server', [], { detached: true, stdio: 'ignore' });
  await once(child, 'error');
  await cleanup.finish();
});

test('a folder is removed even while files are still being written into it', async () => {
  const cleanup = new Cleanup();
  const folder = cleanup.folder();
  const script = 'i=0; while [ $i -lt 1500 ]; do i=$((i + 1)); : > "$0/$i" || exit 0; done';
  const writer = spawn('sh', ['-c', script, folder], { stdio: 'ignore' });
  const ended = once(writer, 'exit');
  await expect.poll(() => existsSync(join(folder, '20'))).toBe(true);
  await cleanup.finish();
  expect(existsSync(folder)).toBe(false);
  await ended;
});
