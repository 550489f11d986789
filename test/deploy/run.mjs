// Runs the container files of deploy/ from a tarball, in clean Debian roots and network namespaces.
// It needs root, mmdebstrap and micromamba, and exits with 3 without them. No container engine takes part.
//
//   node test/deploy/run.mjs varve-<version>.tgz [image] [compose] [kubernetes]
import { spawnSync } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { buildImage, checkCompose, checkDefaultCommand, checkStatefulSet } from './image.mjs';
import { createBridge, printLogs } from './machine.mjs';
import { cached, conda, need, run, skip } from './tools.mjs';

const CHECKS = { image: checkDefaultCommand, compose: checkCompose, kubernetes: checkStatefulSet };
const ISOLATED = ['--mount', '--pid', '--fork', '--kill-child', '--mount-proc'];
const [tarball, ...only] = process.argv.slice(2);
if (tarball === undefined || only.some((name) => !(name in CHECKS))) {
  console.error(`usage: run.mjs TARBALL [${Object.keys(CHECKS).join('] [')}]`);
  process.exit(2);
}
need('ip', 'unshare');
if (process.getuid() !== 0 || spawnSync('unshare', [...ISOLATED, '--net', 'true']).status !== 0) skip('needs root');

// Like the image node:22-bookworm-slim, with some clients.
const debian = cached('bookworm', (folder) =>
  run('mmdebstrap', ['--variant=minbase', '--include=kcat,amqp-tools,curl,openssl', 'bookworm', folder]),
);
const node = cached('node-22', (folder) =>
  conda(join(folder, 'usr/local'), '--relocate-prefix=/usr/local', 'nodejs=22'),
);

const { VARVE_DEPLOY_FOLDER: folder } = process.env;
if (folder === undefined) {
  const env = { ...process.env, VARVE_DEPLOY_FOLDER: mkdtempSync(join(tmpdir(), 'varve-deploy-')) };
  const { status } = spawnSync('unshare', [...ISOLATED, ...process.argv], { stdio: 'inherit', env });
  rmSync(env.VARVE_DEPLOY_FOLDER, { recursive: true });
  process.exit(status ?? 1);
}

process.on('exit', (code) => code === 0 || printLogs());
createBridge();
const context = { folder, base: [node, debian], tarball: resolve(tarball), npmCache: join(folder, 'npm') };
const image = buildImage(context);
for (const name of only.length > 0 ? only : Object.keys(CHECKS)) {
  await CHECKS[name](context, image);
  console.log(`passed: ${name}`);
}
