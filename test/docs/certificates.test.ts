// The commands of docs/guides/security.md make certificates with which nodes start and commands are answered.
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { expect, test, vi } from 'vitest';
import { startVarve, varve, workIn } from '../cli/varve.js';
import { temporaryDirectory } from '../temporary-directory.js';
import { commandsOf, read } from './pages.js';

const shell = (commands: string) => promisify(execFile)('bash', ['-euo', 'pipefail', '-c', commands]);

test('the commands in the security guide make certificates that a node and `varve status` accept, and SIGHUP reloads them', async () => {
  workIn(temporaryDirectory());
  const [, section] = /\n## Certificates\n(.*?)\n## /s.exec(read('docs/guides/security.md'));
  const [ca, nodes, client, status] = Array.from(section.matchAll(/```sh\n(.*?)```/gs), ([, block]) => block);
  const [, files] = /`(--tls-cert-file node-1[^`]+)`/.exec(section);
  const firstNode = nodes.replace('in 1 2 3', 'in 1');
  await shell(ca + firstNode + client);

  const flags = `--id 1 --cluster-id demo --data d1 --listen 127.0.0.1:0 --journal-file-bytes 1MiB --format-if-missing ${files}`;
  const { child, line } = await startVarve('node', ...flags.split(' '));
  let log = '';
  child.stderr.on('data', (chunk) => (log += chunk));
  for (const [, name, value] of /^export (.*)/.exec(status)[1].matchAll(/(\w+)=(\S+)/g)) vi.stubEnv(name, value);
  const [words] = commandsOf(status.replace('9101', JSON.parse(line).port));
  // The command reports a problem until the partitions have leaders.
  await expect.poll(() => varve(...words), { interval: 200 }).toMatchObject({ code: 0 });

  await shell(firstNode);
  child.kill('SIGHUP');
  await expect.poll(() => log).toContain('"msg":"certificates-renewed"');
  expect(await varve(...words)).toMatchObject({ code: 0 });
});
