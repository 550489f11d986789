/** The benchmark's side of the driver protocol, with Node.js scripts as server and driver. */
import { existsSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { beforeEach, expect, test, vi } from 'vitest';
import { type Broker, brokerPeer } from '../../../bench/peers/broker.js';
import { cpuMeter } from '../../../harness/process-cost.js';
import { DriverProcess } from '../../../bench/peers/driver-process.js';
import { install, installedFolder, runTool } from '../../../bench/peers/install.js';
import { PEERS } from '../../../bench/peers/list.js';
import { startServer } from '../../../bench/peers/server.js';
import type { Cleanup } from '../../../harness/cleanup.js';
import { SOURCE, workspace } from '../support.js';

/** Logs each request and answers from a table. */
const DRIVER = `
const replies = {
  connect: 'ok version=1.2&nodes=1',
  measure: 'ok records=500&seconds=0.25',
  stop: 'ok acknowledged=600&p50Ms=1&p99Ms=2&p999Ms=3&maxMs=4',
  probe: 'ok spans=1000-2500%2C3000-3250',
  count: 'ok records=600',
  refuse: 'error message=no+leader%0Ayet',
};
require('readline').createInterface({ input: process.stdin }).on('line', (line) => {
  console.error(line);
  const name = line.split(' ')[0];
  if (name === 'crash') process.exit(1);
  if (name !== 'hang') console.log(replies[name] ?? 'ok ');
});`;
const COMMAND = [process.execPath, '-e', DRIVER] as const;
const NO_TOOLS = { programs: [], install: '' };

let cleanup: Cleanup;
let folder: string;

beforeEach(() => {
  ({ cleanup, folder } = workspace());
  vi.stubEnv('VARVE_PEERS_DIR', join(folder, 'cache'));
});

test('a broker is measured through the requests of the driver protocol', async () => {
  const item = { folder: 'fake', toolchain: NO_TOOLS, build: () => {} };
  const row = { name: 'Fake', ack: 'one-disk', settings: '', isDefault: true, options: { 'a.b': 'c d&e' } } as const;
  const broker: Broker = {
    ...{ name: 'fake', addressHelp: '', server: item, alternative: '', warmUpFactor: 1, find: () => undefined },
    driver: () => ({ ...item, client: 'fake-client 3', command: () => COMMAND }),
    start: () => Promise.reject(new Error('an address was given')),
    external: (address) => ({ address, servers: [], rows: () => [row] }),
  };
  const started = await brokerPeer(broker).start({ folder, cleanup, address: 'somewhere', say: () => {} });
  expect(started).toMatchObject({ version: '1.2', client: 'fake-client 3' });

  const log = await started.contenders[0]!.open();
  const load = await log.start({ producers: 2, window: 50 }, SOURCE);
  expect(await load.measure(250.4)).toEqual({ records: 500, seconds: 0.25 });
  expect(await load.stop()).toEqual({ acknowledged: 600, latency: { p50Ms: 1, p99Ms: 2, p999Ms: 3, maxMs: 4 } });
  expect(await log.stored()).toBe(600);
  expect(await log.probe(2, SOURCE)).toEqual([
    { start: 1, end: 2.5 },
    { start: 3, end: 3.25 },
  ]);

  const requests = readFileSync(join(folder, 'driver-1', 'log'), 'utf8');
  const fields = (name: string) =>
    Object.fromEntries(new URLSearchParams(requests.split(`${name} `)[1]!.split('\n')[0]));
  expect(fields('create')).toMatchObject(row.options);
  expect(fields('measure')).toEqual({ ms: '250' });
  expect(fields('start')).toMatchObject({ producers: '2', window: '50', recordBytes: '100' });
  const file = fields('start')['records']!;
  expect(statSync(file).size % 100).toBe(0);
  expect(SOURCE.matches(readFileSync(file), 700, 0, 7)).toBe(true);
});

test('an error reply leaves the driver usable; a crash is reported with its log', async () => {
  const driver = new DriverProcess(COMMAND, join(folder, 'log'), cleanup);
  await expect(driver.request('refuse')).rejects.toThrow('refuse: no leader\nyet');
  expect(await driver.request('count')).toEqual({ records: '600' });
  await expect(driver.request('crash')).rejects.toThrow(/the load driver exited[\s\S]*crash/);
});

test('a driver that does not reply is killed, and later requests fail at once', async () => {
  const driver = new DriverProcess(COMMAND, join(folder, 'log'), cleanup);
  await expect(driver.request('hang', {}, 50)).rejects.toThrow('did not reply to "hang"');
  await expect(driver.request('count')).rejects.toThrow('did not reply to "hang"');
});

test('a driver that cannot be started reports the cause', async () => {
  const driver = new DriverProcess([join(folder, 'absent')], join(folder, 'log'), cleanup);
  await expect(driver.request('connect')).rejects.toThrow(/did not start: .*ENOENT/);
});

test('a killed server takes its children with it and starts again in its folder', async () => {
  const args = ['-c', 'sleep 60 & echo started >> state; wait'];
  const server = startServer({ name: 'server', command: 'sh', args, folder }, cleanup);
  const state = () => readFileSync(join(folder, 'state'), 'utf8');
  await expect.poll(state).toBe('started\n');
  expect(server.pids).toHaveLength(2);
  await server.kill();
  expect(server.pids).toEqual([]);
  server.start();
  await expect.poll(state).toBe('started\nstarted\n');
  expect(server.failure).toBeUndefined();
});

test('CPU time includes child processes that have exited', () => {
  const start = performance.now();
  const meter = cpuMeter(() => [process.pid]);
  runTool(process.execPath, ['-e', 'while (process.cpuUsage().user < 200_000) for (let i = 0; i < 1e6; i++);'], folder);
  const cores = meter() as number;
  expect(cores * (performance.now() - start)).toBeGreaterThan(170);
  expect(cpuMeter(() => [])()).toBeUndefined();
});

test('a package is built once, and a failed build starts over in an empty folder', () => {
  const build = vi.fn((target: string) => {
    expect(existsSync(join(target, 'partial'))).toBe(false);
    writeFileSync(join(target, 'partial'), '');
    if (build.mock.calls.length === 1) runTool('sh', ['-c', 'echo no network >&2; exit 1'], target);
  });
  const item = { folder: 'thing-1', toolchain: NO_TOOLS, build };
  expect(() => install(item, () => {})).toThrow(/sh failed in .*thing-1:\nno network/);
  expect(installedFolder(item)).toBeUndefined();
  expect(install(item, () => {})).toBe(join(folder, 'cache', 'thing-1'));
  install(item, () => {});
  expect(build).toHaveBeenCalledTimes(2);
});

test('a missing server or toolchain is reported with the way to install it', () => {
  vi.stubEnv('PATH', folder);
  vi.stubEnv('KAFKA_HOME', '');
  const kafka = PEERS.find(({ name }) => name === 'kafka')!;
  expect(kafka.missing(false)?.install).toMatch(
    /JDK 17.*then run "varve bench peers kafka --install"; or .*KAFKA_HOME/,
  );
  expect(kafka.missing(true)).toEqual({ reason: 'its client needs java', install: expect.stringContaining('JDK 17') });
  expect(() => kafka.install?.(() => {})).toThrow(/kafka-4.* needs java: install JDK 17/);
});
