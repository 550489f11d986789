import { execFile } from 'node:child_process';
import { mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { transformSync } from 'esbuild';
import { afterAll, expect, test, vi } from 'vitest';
import { startStomp } from '../../src/exports/activemq.js';
import { startBroker } from '../../src/testing/main.js';
import { stomp } from './clients.js';

const root = join(import.meta.dirname, '../..');
const directory = mkdtempSync(join(tmpdir(), 'varve-test-'));
afterAll(() => rmSync(directory, { recursive: true, force: true }));

/** Rejects unless the program exits with 0. */
const run = (program: string) =>
  promisify(execFile)(process.execPath, ['--input-type=module', '-e', program], {
    cwd: root,
    env: { ...process.env, TMPDIR: directory },
  });

test.each([
  ['delayed-retry', 1],
  ['idempotent-consumer', 2],
])('the example %s passes', async (name, tests) => {
  const { code } = transformSync(readFileSync(join(root, `examples/${name}.ts`), 'utf8'), { loader: 'ts' });
  expect((await run(code)).stdout).toContain(`pass ${tests}`);
});

test('a broker starts under timers faked before its import, and a process that never closes it exits and leaves no files', async () => {
  const { stdout } = await run(`
    (await import('node:test')).mock.timers.enable();
    const broker = await (await import('varve/testing')).startBroker({ kafka: true, topics: ['a'] });
    console.log(await broker.readTopic('a'));`);
  expect([stdout, readdirSync(directory)]).toEqual(['[]\n', []]);
});

test("brokers in this thread and in the worker ignore vitest's fake timers", async () => {
  vi.useFakeTimers();
  try {
    const [near, far] = await Promise.all([startStomp({ queues: ['q'] }), startBroker({ stomp: true, queues: ['q'] })]);
    await stomp({ ...far.stomp, ...near.address }, 'SEND\ndestination:/queue/q', 'near');
    await stomp(far.stomp, 'SEND\ndestination:/queue/q', 'far');
    expect([await near.readQueue('q'), await far.readQueue('q')]).toMatchObject([
      [{ body: 'near' }],
      [{ body: 'far' }],
    ]);
    await Promise.all([near.close(), far.close()]);
  } finally {
    vi.useRealTimers();
  }
});
