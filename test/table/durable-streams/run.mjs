// Runs examples/durable-streams on three processes. The protocol's own suite, which is installed into a temporary folder, must pass on a node
// that does not lead. Then the leader is killed again and again under writers and followers, who must lose and repeat nothing.
//
//   [TESTS=pattern] [KILLS=5] node test/table/durable-streams/run.mjs [suite] [kills]
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { Cleanup } from '../../../dist/harness/cleanup.js';
import { freePorts } from '../../../dist/harness/free-ports.js';
import { Admin } from '../../../dist/src/main.js';

const SUITE = '@durable-streams/server-conformance-tests';
const SUITE_VERSION = '0.3.6';
const SERVER = join(import.meta.dirname, '../../../examples/durable-streams/server.mjs');
const POLL_MS = 500;
const KILLS = Number(process.env.KILLS ?? 5);
const WRITERS = 8;
const PATHS = ['/kills/a', '/kills/b'];
/** Each writer has this many appends acknowledged between two kills. */
const APPENDS_PER_KILL = 25;
const PATIENCE_MS = 120_000;
const JSON_TYPE = { 'content-type': 'application/json' };

const cleanup = new Cleanup();
const ports = await freePorts(6);
const nodes = [1, 2, 3].map((id) => ({
  id,
  address: `127.0.0.1:${ports[id - 1]}`,
  http: `127.0.0.1:${ports[id + 2]}`,
  data: cleanup.folder(),
}));

function start(node) {
  const peers = nodes.map(({ id, address }) => `${id}@${address}`).join();
  const identity = `--id ${node.id} --cluster-id durable --listen ${node.address} --peers ${peers}`;
  const flags = `${identity} --format-if-missing --log-level error --durable-listen ${node.http} --durable-poll-ms ${POLL_MS}ms`;
  const stdio = ['ignore', 'ignore', 'inherit'];
  node.process = cleanup.spawn(process.execPath, [SERVER, ...flags.split(' '), '--data', node.data], { stdio });
}

async function until(what, isDone) {
  for (const deadline = Date.now() + PATIENCE_MS; !(await isDone()); await sleep(20))
    assert(Date.now() < deadline, `timed out until ${what}`);
}

/** @returns undefined if the node is down, or cannot answer */
async function ask(node, path, init) {
  try {
    const response = await fetch(`http://${node.http}${path}`, init);
    const { status, headers } = response;
    return status === 503 ? undefined : { status, headers, text: await response.text() };
  } catch {
    return undefined;
  }
}

/** Repeats a request on one node after the other, as a client behind a load balancer would. */
async function askAny(first, path, init) {
  let answer;
  let attempt = first;
  await until(`${path} is answered`, async () => (answer = await ask(nodes[attempt++ % nodes.length], path, init)));
  return answer;
}

const serves = (node) => until(`node ${node.id} serves`, async () => (await ask(node, '/none'))?.status === 404);

async function leader() {
  const admin = new Admin({ brokers: nodes.map(({ address }) => address) });
  return nodes[(await admin.waitForLeader('durable-streams', 0).finally(() => admin.close())) - 1];
}

async function suite() {
  const folder = cleanup.folder();
  const packages = [`${SUITE}@${SUITE_VERSION}`];
  execFileSync('npm', ['install', '--prefix', folder, '--no-audit', '--no-fund', '--ignore-scripts', ...packages]);
  const follower = nodes[(await leader()).id % nodes.length];
  const options = JSON.stringify({ baseUrl: `http://${follower.http}`, longPollTimeoutMs: POLL_MS });
  const program = `import { runConformanceTests } from '${SUITE}';\nrunConformanceTests(${options});\n`;
  writeFileSync(join(folder, 'suite.test.mjs'), program);
  const vitest = [join(folder, 'node_modules/vitest/vitest.mjs'), 'run', '--testTimeout=60000'];
  if (process.env.TESTS !== undefined) vitest.push('-t', process.env.TESTS);
  const [code] = await once(cleanup.spawn(process.execPath, vitest, { cwd: folder, stdio: 'inherit' }), 'exit');
  assert.equal(code, 0, 'the suite has failed');
}

/** Reads a stream until it is closed. */
async function readAll(first, path) {
  const items = [];
  for (let offset = '-1'; ; ) {
    const { status, headers, text } = await askAny(first, `${path}?offset=${offset}&live=long-poll`);
    assert(status === 200 || status === 204, `${path}: ${status} ${text}`);
    if (status === 200) items.push(...JSON.parse(text));
    if (headers.has('stream-closed')) return items;
    offset = headers.get('stream-next-offset');
  }
}

async function kills() {
  for (const path of PATHS) assert.equal((await askAny(0, path, { method: 'PUT', headers: JSON_TYPE })).status, 201);
  const acknowledged = Array(WRITERS).fill(0);
  let repeats = 0;
  let isWriting = true;
  async function write(_, writer) {
    for (let seq = 0; isWriting; acknowledged[writer] = ++seq) {
      const headers = { ...JSON_TYPE, 'producer-id': `writer-${writer}`, 'producer-epoch': 0, 'producer-seq': seq };
      const request = { method: 'POST', headers, body: JSON.stringify({ writer, seq }) };
      const { status, text } = await askAny(writer, PATHS[writer % PATHS.length], request);
      assert(status === 200 || status === 204, `writer ${writer}, append ${seq}: ${status} ${text}`);
      if (status === 204) repeats++;
    }
  }
  function progress() {
    const goals = acknowledged.map((count) => count + APPENDS_PER_KILL);
    return until('all writers go on', () => goals.every((goal, writer) => acknowledged[writer] >= goal));
  }
  const writers = Promise.all(acknowledged.map(write));
  const followers = Promise.all(PATHS.map((path) => Promise.all(nodes.map((_, i) => readAll(i, path)))));
  for (let i = 0; i < KILLS; i++) {
    await progress();
    const victim = await leader();
    victim.process.kill('SIGKILL');
    await once(victim.process, 'exit');
    await progress();
    start(victim);
    await serves(victim);
    console.log(`node ${victim.id} was killed, and is back; acknowledged appends: ${acknowledged.join(' ')}`);
  }
  isWriting = false;
  await writers;
  for (const path of PATHS) await askAny(0, path, { method: 'POST', headers: { 'stream-closed': 'true' } });
  for (const [i, followed] of (await followers).entries()) {
    const stored = await readAll(0, PATHS[i]);
    for (const items of followed) assert.deepEqual(items, stored, 'a follower has seen what is stored');
    for (const [writer, count] of acknowledged.entries()) {
      const sent = writer % PATHS.length === i ? Array.from({ length: count }, (_, seq) => ({ writer, seq })) : [];
      const kept = stored.filter((item) => item.writer === writer);
      assert.deepEqual(kept, sent, `the appends of writer ${writer} are stored once and in order`);
    }
  }
  const total = acknowledged.reduce((sum, count) => sum + count);
  console.log(`ok      ${KILLS} kills of the leader: ${total} appends stored once, ${repeats} of them sent again`);
}

const PARTS = { suite, kills };
const names = process.argv.length > 2 ? process.argv.slice(2) : Object.keys(PARTS);
for (const name of names) assert(name in PARTS, `expected one of ${Object.keys(PARTS).join(', ')}`);
nodes.forEach(start);
await Promise.all(nodes.map(serves));
for (const name of names) await PARTS[name]();
for (const node of nodes) {
  node.process.kill('SIGTERM');
  assert.deepEqual(await once(node.process, 'exit'), [0, null], `node ${node.id} stops cleanly`);
}
await cleanup.finish();
