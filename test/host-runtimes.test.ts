/** The library in hosts that differ from a plain Node.js process. */
import { execFile } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { beforeEach, expect, test } from 'vitest';
import { freePorts } from './cluster/harness.js';
import { requireAddon } from './requirements.js';
import { temporaryDirectory } from './temporary-directory.js';

beforeEach(requireAddon);

async function run(program: string, ...args: unknown[]) {
  const script = fileURLToPath(new URL('host-runtimes.mjs', import.meta.url));
  const { stdout } = await promisify(execFile)(process.execPath, [script, program, temporaryDirectory(), ...args]);
  return JSON.parse(stdout);
}

test('where external buffers are forbidden, as in Electron, reads and views are copies', async () => {
  expect(await run('withoutExternalBuffers')).toEqual([true, true]);
});

test('workers of node:cluster each get their own port 0, and can open a shared port', async () => {
  expect(await run('withWorkers', ...(await freePorts(1)))).toEqual({ distinctPorts: 2, greeting: 'hello' });
});
