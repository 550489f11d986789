import { execFile } from 'node:child_process';
import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { build } from 'esbuild';
import { expect, test } from 'vitest';
import { COMPILER_FLAGS } from '../cli/varve.js';
import { temporaryDirectory } from '../temporary-directory.js';

const root = join(import.meta.dirname, '../..');

// One process runs all three programs, so that they share the worker thread and its loaded code.
test('a broker starts under timers faked before its import, the examples pass, and the process exits and leaves no files without closing it', async () => {
  const contents = "import './idempotent-consumer.ts'; import './delayed-retry.ts';";
  const { outputFiles } = await build({
    stdin: { contents, resolveDir: join(root, 'examples') },
    ...{ bundle: true, packages: 'external', format: 'esm', platform: 'node' },
    ...{ write: false, tsconfigRaw: {}, ignoreAnnotations: true },
  });
  const args = ['--import', './test/testing/unclosed-broker.mjs', '--input-type=module', '-e', outputFiles[0].text];
  const env = { ...process.env, TMPDIR: temporaryDirectory() };
  const { stdout } = await promisify(execFile)(process.execPath, [...COMPILER_FLAGS, ...args], { cwd: root, env });
  expect(stdout).toMatch(/^queue a: \[\]\n.*pass 3/s);
  expect(readdirSync(env.TMPDIR)).toEqual([]);
});
