// Runs the commands of a migration guide, from the real broker to three nodes that `varve cluster init` has set up.
// It installs the broker on first use, needs root for a network namespace, and exits with 3 if it cannot run.
//
//   node test/migration/run.mjs kafka|rabbitmq
//   KAFKA_VERSION=2.8.2 node test/migration/run.mjs kafka
import { spawnSync } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { install, missingProgram } from '../../dist/bench/peers/install.js';
import { startServer } from '../../dist/bench/peers/server.js';
import { Cleanup } from '../../dist/harness/cleanup.js';
import { eventually, need, read, root, run, skip } from '../deploy/tools.mjs';

const ISOLATED = ['--net', '--pid', '--fork', '--kill-child', '--mount-proc'];
const [name, ...installed] = process.argv.slice(2);
if (name !== 'kafka' && name !== 'rabbitmq') {
  console.error('usage: run.mjs kafka|rabbitmq');
  process.exit(2);
}
const { software, migrate } = await import(`./${name}.mjs`);

if (installed.length === 0) {
  need('ip', 'unshare', 'curl', 'jq');
  for (const { toolchain } of software) if (missingProgram(toolchain) !== undefined) skip(toolchain.install);
  if (spawnSync('unshare', [...ISOLATED, 'true']).status !== 0) skip('needs root');
  const command = [...process.argv, ...software.map((each) => install(each, console.log))];
  process.exit(spawnSync('unshare', [...ISOLATED, ...command], { stdio: 'inherit' }).status ?? 1);
}

const cleanup = new Cleanup();
const folder = cleanup.folder();
const env = { ...process.env, PATH: `${folder}:${process.env.PATH}` };
const context = {
  folder,
  installed,
  cleanup,
  nodes: [],
  env,
  blocks: Array.from(read(`docs/guides/from-${name}.md`).matchAll(/```sh\n(.*?)```/gs), ([, text]) =>
    text.replaceAll('host1', 'localhost'),
  ),
  shell: (commands) => run('bash', ['-eo', 'pipefail', '-c', commands], { cwd: folder, env }),
  /** Puts a program on the path. */
  provide: (program, command) =>
    writeFileSync(join(folder, program), `#!/bin/sh\nexec ${command} "$@"\n`, { mode: 0o755 }),
  start: (name, command) =>
    startServer({ name, command: 'bash', args: ['-c', `cd "$0"; exec ${command}`, folder], folder, env }, cleanup),
};

async function startVarve({ shell, provide, start, nodes }) {
  provide('varve', `${process.execPath} ${root}/dist/src/cli/main.js`);
  shell('varve cluster init localhost --nodes-per-host 3 --kafka --amqp --http');
  const host = join(folder, 'varve-cluster/hosts/localhost');
  for (const id of [1, 2, 3]) {
    const file = join(host, `node-${id}.yaml`);
    writeFileSync(file, readFileSync(file, 'utf8').replaceAll('/etc/varve', host).replaceAll('/var/lib/varve', folder));
    nodes.push(start(`varve-${id}`, `varve node --config ${file}`));
  }
  shell('. varve-cluster/admin/env; varve cluster found');
  await eventually(() => shell('curl -fsS http://127.0.0.1:9464/readyz'));
}

cleanup.keepFolders = true;
try {
  run('ip', ['link', 'set', 'lo', 'up']);
  await startVarve(context);
  await migrate(context);
  cleanup.keepFolders = false;
  console.log(`ok: from-${name}.md`);
} catch (error) {
  console.error(error);
  process.exitCode = 1;
} finally {
  if (cleanup.keepFolders) console.log(`data and logs: ${folder}`);
  await cleanup.finish();
}
