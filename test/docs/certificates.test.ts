// The commands of docs/guides/security.md make certificates with which nodes start and commands are answered.
import { type ChildProcess, execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { chmodSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { expect, onTestFinished, test } from 'vitest';
import { varve } from '../cli/varve.js';
import { temporaryDirectory } from '../temporary-directory.js';

const root = fileURLToPath(new URL('../..', import.meta.url));
const program = join(root, 'dist/src/cli/main.js');

function startNode(
  folder: string,
  ...args: string[]
): { child: ChildProcess; logged: (event: string) => Promise<void> } {
  const child = spawn(process.execPath, [program, 'node', ...args], { cwd: folder, stdio: ['ignore', 'pipe', 'pipe'] });
  const lines = createInterface({ input: child.stderr! });
  const events: string[] = [];
  lines.on('line', (line) => events.push(line));
  const logged = async (event: string): Promise<void> => {
    while (!events.some((line) => line.includes(`"msg":"${event}"`))) {
      await Promise.race([
        once(lines, 'line'),
        once(child, 'exit').then(() => Promise.reject(new Error(events.join()))),
      ]);
    }
  };
  return { child, logged };
}

test('the commands in the security guide make certificates that a node and `varve status` accept, and SIGHUP reloads them', async () => {
  const folder = temporaryDirectory();
  writeFileSync(join(folder, 'varve'), `#!/bin/sh\nexec ${process.execPath} ${program} "$@"\n`);
  chmodSync(join(folder, 'varve'), 0o755);
  const page = readFileSync(join(root, 'docs/guides/security.md'), 'utf8');
  const section = /\n## Certificates\n([\s\S]*?)\n## /.exec(page)![1]!;
  const blocks = [...section.matchAll(/```sh\n([\s\S]*?)```/g)].map((match) => match[1]!);
  const status = blocks.pop()!;
  const files = /`(--tls-cert-file node-1[^`]+)`/.exec(section)![1]!.split(' ');
  const shell = (commands: string) =>
    promisify(execFile)('bash', ['-euo', 'pipefail', '-c', commands], {
      cwd: folder,
      env: { ...process.env, PATH: `${folder}:${process.env['PATH']}` },
    });

  await shell(blocks.join('\n'));
  const settings =
    '--id 1 --cluster-id demo --data d1 --listen 127.0.0.1:0 --topic events --journal-file-bytes 1MiB'.split(' ');
  const { child, logged } = startNode(folder, ...settings, '--format-if-missing', ...files);
  onTestFinished(async () => {
    child.kill('SIGKILL');
    if (child.exitCode === null && child.signalCode === null) await once(child, 'exit');
  });
  const [line] = (await once(createInterface({ input: child.stdout! }), 'line')) as [string];
  const { port } = JSON.parse(line) as { port: number };
  const alice = Object.entries({ cert: 'alice.pem', key: 'alice.key', ca: 'ca.pem' }).flatMap(([kind, file]) => [
    `--tls-${kind}-file`,
    join(folder, file),
  ]);
  const askStatus = () => varve('status', '--broker', `127.0.0.1:${port}`, ...alice);
  // The command reports a problem until the partitions have leaders.
  await expect.poll(askStatus).toMatchObject({ code: 0 });

  await shell(blocks[1]!);
  child.kill('SIGHUP');
  await logged('certificates-renewed');
  await shell(status.replace('9101', String(port)));
});
