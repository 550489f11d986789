// Runs docs/guides/first-cluster.md in bash. It starts about twenty processes and waits for self-healing, so it runs only at full size.
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { symlinkSync } from 'node:fs';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { expect, onTestFinished, test } from 'vitest';
import { freePorts } from '../cluster/harness.js';
import { temporaryDirectory } from '../temporary-directory.js';
import { blocksOf, root } from './pages.js';
import { onRequest } from '../requirements.js';

const GUIDE = 'docs/guides/first-cluster.md';

test('the first cluster keeps its records as the guide shows', {
  ...onRequest('FULL_SIZE'),
  timeout: 600_000,
}, async () => {
  const folder = temporaryDirectory();
  symlinkSync(new URL('scripts/varve.mjs', root), join(folder, 'varve'));
  const ports = await freePorts(3);
  const commands = blocksOf(GUIDE, 'sh')
    .join('')
    .replaceAll(/:910(\$1|\d)/g, (_, id) => `:\${ports[${id}]}`);
  const shell = spawn('bash', ['-c', `PATH="$PWD:$PATH"; ports=(0 ${ports.join(' ')})\n${commands}`], {
    cwd: folder,
    detached: true,
    stdio: ['ignore', 'pipe', 'inherit'],
  });
  onTestFinished(() => void (shell.exitCode === null && process.kill(-shell.pid, 'SIGKILL')));
  const [output, [code]] = await Promise.all([text(shell.stdout), once(shell, 'exit')]);

  const stableLines = (printed: string) => printed.match(/^(created topic|no problems|\d+ \w+$).*/gm);
  expect(stableLines(output)).toEqual(stableLines(blocksOf(GUIDE, 'text').join('')));
  expect(output).toContain('is unreachable');
  expect(output).toContain('"reason":"empty-disk"');
  expect(code).toBe(0);
});
