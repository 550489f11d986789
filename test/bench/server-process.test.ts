/** A node that exits unexpectedly must be distinguished from one that was stopped. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { ServerProcess } from '../../harness/server-process.js';
import { workspace } from './support.js';

/** Starts a script as a server, and waits until it reports that it is ready. */
async function start(script: string): Promise<ServerProcess> {
  const { cleanup, folder } = workspace();
  const program = join(folder, 'program.mjs');
  writeFileSync(program, `${script}\nsetInterval(() => {}, 1000);\nconsole.log('runs');`);
  const node = new ServerProcess({ name: 'node 1', command: process.execPath, args: [program], folder }, cleanup);
  await node.start().logged('runs');
  return node;
}

test('a node that crashes just before it is killed counts as failed', async () => {
  const node = await start('setTimeout(() => process.exit(3), 500);');
  expect(await node.endsWithin(60_000)).toBe(true);
  expect(node.failure?.message).toContain('node 1 ended by itself (code 3)');
});

test('a node that exits with an error when stopped counts as failed', async () => {
  const node = await start(`process.on('SIGTERM', () => process.exit(1));`);
  await node.stop(60_000);
  expect(node.failure?.message).toContain('code 1');
});

test('a node that is killed, or stops cleanly on request, does not count as failed', async () => {
  const node = await start(`process.on('SIGTERM', () => process.exit(0));`);
  expect(await node.stop(60_000)).toBe(true);
  node.start();
  await node.kill();
  expect(node.failure).toBeUndefined();
});
