/** The programs and commands of docs/guides/build-a-broker.md, as processes on free ports. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { cpSync, writeFileSync } from 'node:fs';
import { connect } from 'node:net';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { text } from 'node:stream/consumers';
import { Redis } from 'ioredis';
import { beforeAll, expect, onTestFinished, test } from 'vitest';
import { ownBrokerCommand } from '../../src/cli/own-broker.js';
import { Admin, Node } from '../../src/main.js';
import { varve } from '../cli/varve.js';
import { freePorts } from '../cluster/harness.js';
import { createProject } from '../example-project.js';
import { sized } from '../size.js';
import { sharedDirectory } from '../temporary-directory.js';
import { blocksOf, read, root } from './pages.js';

const GUIDE = 'docs/guides/build-a-broker.md';
const [program] = blocksOf(GUIDE, 'js');
const [runNotes, runStreams, redisCommands] = blocksOf(GUIDE, 'sh');
const project = sharedDirectory();

beforeAll(async () => {
  await createProject(project);
  cpSync(new URL('examples/redis-streams', root), join(project, 'redis-streams'), { recursive: true });
});

/** Runs the `node` command of a shell block until its ready line. Ports of four digits become free ones. */
async function start(block: string, ...more: string[]) {
  const [, words] = /node (.*?)(?: &)?$/m.exec(block.replaceAll('\\\n', '').replaceAll(/:\d{4}\b/g, ':0'));
  const child = spawn(process.execPath, [...words.split(/ +/), '--journal-file-bytes', '1MiB', ...more], {
    cwd: project,
  });
  const [exited, log] = [once(child, 'exit'), text(child.stderr)];
  const stop = async (signal: NodeJS.Signals) => {
    child.kill(signal);
    return { code: (await exited)[0], log: await log };
  };
  onTestFinished(async () => void (await stop('SIGKILL')));
  const printed: string[] = [];
  const lines = createInterface(child.stdout).on('line', (line) => printed.push(line));
  await Promise.race([once(lines, 'line'), once(lines, 'close')]);
  if (printed.length === 0) throw new Error(await log);
  return { ...JSON.parse(printed.shift()), printed, stop };
}

/** Runs a node of the Redis Streams example in this process. */
async function embedStreams(nodeId: number, ports: number[]) {
  const file = join(project, `redis-streams/node-${nodeId}.mjs`);
  writeFileSync(file, read('examples/redis-streams/server.mjs').replace('await runBroker', 'export default '));
  const peers = ports.map((port, i) => ({ id: i + 1, host: '127.0.0.1', port }));
  const node = await Node.start({
    ...{ nodeId, peers, clusterId: 'streams', listen: { host: '127.0.0.1', port: ports[nodeId - 1] } },
    ...{ dataDirectory: join(project, `d${nodeId}`), formatIfMissing: true, store: { journalFileBytes: 1 << 20 } },
  });
  onTestFinished(() => node.close());
  const { listener } = await (await import(file)).default.start(node, { listen: { host: '127.0.0.1', port: 0 } });
  onTestFinished(() => listener.close());
  return { redisPort: listener.port };
}

test('the notes broker answers, reads settings, serves metrics and the console, and stops on SIGTERM', async () => {
  const settings = `settings: { maxAgeMs: { kind: 'duration' }, maxBytes: { kind: 'size' } },
    start: (node, options, own) => (console.error(own), start(node, options)) }`;
  writeFileSync(join(project, 'notes.mjs'), program.replace('start }', settings));
  writeFileSync(join(project, 'notes.yaml'), 'notes:\n  maxAgeMs: 2s\n  maxBytes: 1k\n');
  const { notesPort, metricsPort, httpPort, stop } = await start(
    runNotes,
    '--config',
    'notes.yaml',
    '--notes-max-bytes',
    '2k',
  );
  const socket = connect(notesPort, '127.0.0.1');
  const lines = createInterface(socket)[Symbol.asyncIterator]();
  socket.write('hello\nget 0\n');
  expect([(await lines.next()).value, (await lines.next()).value]).toEqual(['stored at 0', 'hello']);
  socket.destroy();

  const get = (port: number, path: string) => fetch(`http://127.0.0.1:${port}${path}`);
  expect(await (await get(metricsPort, '/metrics')).text()).toMatch(/accepted_connections_total{.*"notes".*} 1/);
  await expect.poll(async () => (await get(metricsPort, '/readyz')).status, { timeout: 30_000 }).toBe(200);
  expect(await (await get(httpPort, '/')).text()).toContain('<html');
  expect(await stop('SIGTERM')).toEqual({
    code: 0,
    log: expect.stringMatching(/maxAgeMs: 2000, maxBytes: 2048.*"closed"/s),
  });
});

test.each([
  [{ name: 'My Broker' }, 'invalid name'],
  [{ name: 'store' }, 'is used by Varve'],
  [{ name: 'metrics' }, '--metrics-listen exists already'],
  [{ start: undefined }, 'start must be a function'],
  [{ settings: { limit: { kind: 'number' } } }, 'with a kind of switch'],
  [{ settings: { maxConnections: { kind: 'integer' } } }, '--notes-max-connections exists already'],
])('runBroker refuses %j', (mistake, message) => {
  expect(() => ownBrokerCommand({ name: 'notes', start() {}, ...mistake } as never)).toThrow(message);
});

test('the Redis Streams example serves ioredis on three nodes, and keeps a pipeline in order while one is killed', async () => {
  const ports = await freePorts(3);
  const run = (id: number) =>
    start(runStreams.replaceAll('$i', `${id}`).replaceAll(/:920(\d)/g, (_, i) => `:${ports[i - 1]}`));
  const nodes = await Promise.all([run(1), ...[2, 3].map((id) => sized(embedStreams, run)(id, ports))]);
  const clients = nodes.map(({ redisPort }) => new Redis(redisPort, '127.0.0.1'));
  for (const client of clients) onTestFinished(() => client.disconnect());
  const commands = [...redisCommands.replaceAll("'", '').matchAll(/-p 638(\d) (\w+) (.*?) +# (.*)/g)];
  expect(commands).toHaveLength(3);
  for (const [, id, name, words, printed] of commands) {
    const reply = await clients[Number(id) - 1].call(name, words.split(' ')).catch(({ message }) => message);
    expect([reply].flat(5).join(' ')).toContain(printed);
  }

  const [first, second, third] = clients;
  const blocked = second.xreadBuffer('BLOCK', 0, 'STREAMS', 'orders', 'new:é', '$', '0');
  const large = Buffer.alloc(200_000, '\xff\r\n\0', 'latin1');
  await third.xadd('new:é', '*', 'large', large);
  const [[key, [[, [, value]]]]] = await blocked;
  expect([String(key), value.equals(large)]).toEqual(['new:é', true]);
  expect(await second.xread('BLOCK', 1, 'STREAMS', 'orders', '$')).toBeNull();

  first.disconnect();
  const entries = Array.from({ length: 300 }, (_, i) => [`${i + 2}-0`, ['n', `${i}`]] as const);
  const added = entries.map(([, fields]) => second.xadd('orders', '*', ...fields));
  const read = second.xrange('orders', '(1-0', '+');
  await nodes[0].stop('SIGKILL');
  expect(await Promise.all(added)).toEqual(entries.map(([id]) => id));
  expect(await read).toEqual(entries);
  expect(await third.xrange('orders', '3', '9', 'COUNT', 2)).toEqual(entries.slice(1, 3));
});

test('the jobs broker answers as documented, follows a recreated queue, and finishes its jobs when it is stopped', async () => {
  writeFileSync(join(project, 'jobs.mjs'), blocksOf(GUIDE, 'js')[1]);
  const { port, jobsPort, printed, stop } = await start(blocksOf(GUIDE, 'sh')[3]);
  const admin = new Admin({ brokers: [`127.0.0.1:${port}`] });
  onTestFinished(() => admin.close());
  async function ask(...requests: string[]) {
    const socket = connect(jobsPort, '127.0.0.1');
    socket.write(`${requests.join('\n')}\n`);
    const replies = [];
    for await (const line of createInterface(socket)) if (replies.push(line) === requests.length) break;
    socket.destroy();
    return replies;
  }
  expect(await ask('resize 42', 'crop 7')).toEqual(['queued', 'queued']);
  await expect.poll(() => printed).toEqual(['done: resize 42']);
  const failed = async () => (await varve('queue', 'peek', 'jobs/failed', '--broker', `127.0.0.1:${port}`)).stdout;
  await expect.poll(failed).toMatch(/rejected in jobs: only "resize" is known.*crop 7/);
  await admin.deleteQueue('jobs');
  await admin.createQueue('jobs');
  // Jobs are delivered in order, so the first has begun when the second is rejected.
  expect(await ask('resize é', 'crop 8')).toEqual(['queued', 'queued']);
  await expect.poll(failed).toContain('crop 8');
  expect((await stop('SIGTERM')).code).toBe(0);
  await expect.poll(() => printed).toEqual(['done: resize 42', 'done: resize é']);
});
