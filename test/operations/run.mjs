// Operations on real processes under Kafka and AMQP load. Exits with 1 if an acknowledged message is lost or duplicated.
//
//   node test/operations/run.mjs grow           three nodes become five and are balanced; no writer may wait for a second
//   node test/operations/run.mjs upgrade <dir>  a rolling upgrade from the built checkout in <dir>, and then more queue shards
import assert from 'node:assert/strict';
import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';
import { freePorts } from '../../dist/harness/free-ports.js';
import { ROOT } from '../compatibility/release.mjs';
import { Load } from './load.mjs';

const LISTENERS = ['listen', 'kafka-listen', 'amqp-listen', 'metrics-listen'];
const FOUNDERS = [1, 2, 3];
const DEADLINE_MS = 600_000;

const [operation, release] = process.argv.slice(2);
if (operation !== 'grow' && !(operation === 'upgrade' && release)) {
  console.error('usage: run.mjs grow | upgrade <built checkout of a release>');
  process.exit(2);
}
const folder = mkdtempSync(join(tmpdir(), 'varve-operations-'));
const ports = await freePorts(5 * LISTENERS.length);
const addressOf = (id, listener) => `127.0.0.1:${ports[(id - 1) * LISTENERS.length + LISTENERS.indexOf(listener)]}`;
const programOf = (root) => join(root, 'dist/src/cli/main.js');
const nodes = new Map();
const errors = [];
process.on('exit', () => {
  for (const node of nodes.values()) node.kill('SIGKILL');
  rmSync(folder, { recursive: true, force: true, maxRetries: 5 });
});
for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, () => process.exit(130));
setTimeout(() => assert.fail(`not done after ${DEADLINE_MS} ms: ${errors}`), DEADLINE_MS).unref();

function start(id, root) {
  const peers = Array.from({ length: Math.max(3, id) }, (_, i) => `${i + 1}@${addressOf(i + 1, 'listen')}`);
  const flags = `--id ${id} --cluster-id operations --peers ${peers} --format-if-missing --amqp-guest --journal-file-bytes 4MiB`;
  const listeners = LISTENERS.flatMap((listener) => [`--${listener}`, addressOf(id, listener)]);
  const args = [programOf(root), 'node', ...flags.split(' '), ...listeners, '--data', join(folder, `${id}`)];
  const node = spawn(process.execPath, args, { stdio: ['ignore', 'ignore', 'pipe'] });
  createInterface({ input: node.stderr }).on('line', (line) => {
    if (/^[^{]|"level":[56]0|PROTOCOL_ERROR/.test(line)) errors.push(`node ${id}: ${line}`);
  });
  nodes.set(id, node);
}

async function untilReady(id) {
  const isReady = () =>
    fetch(`http://${addressOf(id, 'metrics-listen')}/readyz`).then(
      ({ ok }) => ok,
      () => false,
    );
  while (!(await isReady())) await sleep(200);
}

async function varve(...args) {
  const { stdout } = await promisify(execFile)(process.execPath, [
    programOf(ROOT),
    ...args,
    '--broker',
    addressOf(1, 'listen'),
  ]);
  return stdout.trimEnd();
}

async function grow(load) {
  for (const id of [4, 5]) {
    start(id, ROOT);
    await varve('node', 'add', `${id}@${addressOf(id, 'listen')}`);
    await untilReady(id);
  }
  await load.progress();
  load.resetWaits();
  console.log(await varve('cluster', 'balance'));
  await load.progress();
  const { nodes: shares } = JSON.parse(await varve('cluster', 'balance', '--dry-run', '--json'));
  console.table(shares.map(({ id, before }) => ({ node: id, ...before })));
  for (const name of ['replicas', 'leaders']) {
    const counts = shares.map(({ before }) => before[name]);
    const mean = counts.reduce((sum, count) => sum + count) / counts.length;
    if (counts.some((count) => Math.abs(count - mean) > Math.max(0.1 * mean, 0.99))) errors.push(`uneven ${name}`);
  }
}

async function upgrade(load) {
  for (const id of FOUNDERS) {
    nodes.get(id).kill('SIGTERM');
    await once(nodes.get(id), 'close');
    start(id, ROOT);
    await untilReady(id);
    await load.progress();
    console.log(`upgraded node ${id}`);
  }
  while (JSON.parse(await varve('cluster', 'describe', '--json')).featureLevel < 5) await sleep(200);
  console.log(await varve('queue', 'shards', '8'));
  await load.progress();
}

for (const id of FOUNDERS) start(id, release ?? ROOT);
for (const id of FOUNDERS) await untilReady(id);
const load = new Load(...['kafka-listen', 'amqp-listen'].map((name) => FOUNDERS.map((id) => addressOf(id, name))));
setInterval(() => console.log(`${Math.round(process.uptime())} s: ${load}`), 10_000).unref();
await load.start();
await { grow, upgrade }[operation](load);
const results = await load.finish();
console.table(results);
for (const { writer, lost, duplicated, longestWaitMs } of results) {
  if (lost + duplicated > 0) errors.push(`${writer}: ${lost} lost, ${duplicated} duplicated`);
  if (operation === 'grow' && longestWaitMs > 1000) errors.push(`${writer} waited for ${longestWaitMs} ms`);
}
console.log(errors.join('\n') || 'passed');
process.exit(errors.length > 0 ? 1 : 0);
