import { once } from 'node:events';
import { readFileSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test, vi } from 'vitest';
import { ServerProcess } from '../../../harness/server-process.js';
import { killAtCall } from '../../../torture/processes/injection/kill-at-call.js';
import { slowSyncs, trace, whyNoTracer } from '../../../torture/processes/injection/tracer.js';
import { temporaryDirectory } from '../../temporary-directory.js';
import { cleanupOfTest, programOf } from './stand-in.js';

const reason = await whyNoTracer();
if (reason !== undefined) console.warn(`faults at system calls skipped: ${reason}`);

/** A program that prints a line before and after each sync. */
const PROGRAM = `
import { fdatasyncSync, openSync, writeSync } from 'node:fs';
const file = openSync(process.argv[2], 'w');
setInterval(() => {
  writeSync(1, 'sync\\n');
  const began = performance.now();
  fdatasyncSync(file);
  writeSync(1, 'done ' + Math.floor(performance.now() - began) + '\\n');
}, 5);
`;

function nodeProcess(): ServerProcess {
  const folder = temporaryDirectory();
  const args = [programOf(PROGRAM), join(folder, 'file')];
  const node = new ServerProcess({ name: 'node 1', command: process.execPath, args, folder }, cleanupOfTest());
  node.start();
  return node;
}

test.skipIf(reason !== undefined)(
  'a process is killed on entering the system call, which does not count as its own failure',
  async () => {
    const node = nodeProcess();
    expect(await killAtCall(node, ['fdatasync'], 3, 60_000)).toBe(true);
    expect([node.isRunning, node.failure]).toEqual([false, undefined]);
    expect(readFileSync(node.logFile, 'utf8')).toMatch(/done \d+\nsync\n$/);

    node.start();
    // The call never happens, so the process is killed at the timeout.
    expect(await killAtCall(node, ['fallocate'], 1, 50)).toBe(false);
    expect([node.isRunning, node.failure]).toEqual([false, undefined]);
  },
);

test.skipIf(reason !== undefined)(
  'slowSyncs returns false for a process that another tracer is already attached to',
  async () => {
    const node = nodeProcess();
    const other = trace(node.pid as number, ['fsync'], 'delay_enter=0');
    await once(other.stderr!, 'data');
    expect(await slowSyncs(node, 1, 60_000)).toBe(false);
    other.kill('SIGKILL');
  },
);

test.skipIf(reason !== undefined)('injected sync delays slow the process down without stopping it', async () => {
  const node = nodeProcess();
  const longest = (): number => {
    return Math.max(
      0,
      ...Array.from(readFileSync(node.logFile, 'utf8').matchAll(/done (\d+)/g), ([, ms]) => Number(ms)),
    );
  };
  while (longest() < 300) await slowSyncs(node, 300, 1000);
  expect(node.isRunning).toBe(true);
  const { size } = statSync(node.logFile);
  await vi.waitFor(() => expect(statSync(node.logFile).size).toBeGreaterThan(size), 60_000);
});
