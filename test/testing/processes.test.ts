import { execFile } from 'node:child_process';
import { mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { build } from 'esbuild';
import { afterAll, expect, test } from 'vitest';

const root = join(import.meta.dirname, '../..');
const directory = mkdtempSync(join(tmpdir(), 'varve-test-'));
afterAll(() => rmSync(directory, { recursive: true, force: true }));

/** Rejects unless the program exits with 0. */
const run = (program: string) =>
  promisify(execFile)(process.execPath, ['--input-type=module', '-e', program], {
    cwd: root,
    env: { ...process.env, TMPDIR: directory },
  });

// One process runs both, so that they share the worker thread and its loaded code.
test('the examples idempotent-consumer and delayed-retry pass', async () => {
  const { outputFiles } = await build({
    stdin: {
      contents: "import './idempotent-consumer.ts'; import './delayed-retry.ts';",
      resolveDir: join(root, 'examples'),
    },
    ...{
      bundle: true,
      packages: 'external',
      format: 'esm',
      platform: 'node',
      write: false,
      tsconfigRaw: {},
      ignoreAnnotations: true,
    },
  });
  expect((await run(outputFiles[0].text)).stdout).toContain('pass 3');
});

test('a broker starts under timers faked before its import, and a process that never closes it exits and leaves no files', async () => {
  const { stdout } = await run(`
    (await import('node:test')).mock.timers.enable();
    const broker = await (await import('varve/testing')).startBroker({ kafka: true, topics: ['a'] });
    console.log(await broker.readTopic('a'));`);
  expect([stdout, readdirSync(directory)]).toEqual(['[]\n', []]);
});
