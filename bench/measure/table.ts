/**
 * `npm run measure -- table`: the durable puts of a table against etcd's and classic-level's, a million local keys beside classic-level,
 * the cost of idle watches, and the memory and disk of a large table. It exits with 1 if a target is missed.
 */
import assert from 'node:assert/strict';
import { execFileSync, spawnSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { connect } from 'node:http2';
import { join, resolve as resolvePath } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { Argument } from 'commander';
import protobuf from 'protobufjs/light.js';
import { shuffleInPlace } from 'simple-statistics';
import { Cleanup } from '../../harness/cleanup.js';
import { freePorts } from '../../harness/free-ports.js';
import { compiled } from '../../harness/package-root.js';
import { Prng } from '../../harness/prng.js';
import { memoryBytes } from '../../harness/process-cost.js';
import { script } from '../../harness/script.js';
import { spread } from '../../harness/statistics.js';
import { inParallel } from '../../src/concurrency/in-parallel.js';
import { integerArgument } from '../../src/input/argument.js';
import { Table, type TableOptions } from '../../src/table/main.js';
import { startServer } from '../peers/server.js';
import { CLASSIC_LEVEL, diskBytes, installClassicLevel, shown, verdict } from './level-comparison.js';
import type { Figures, Run } from './table-million.js';

const MIB = 2 ** 20;
const WRITERS = 64;
const IDLE_WATCHES = 10_000;
/** The heap that Node.js gives itself in a container of 512 MiB. The node derives its memory limit from it. */
const SMALL_HEAP = '--max-old-space-size=256';

const command = script('measure table', 'puts against etcd and classic-level; memory and disk of a large table')
  .addArgument(
    new Argument('[parts...]', 'what to measure (default: all)').choices([
      'local',
      'million',
      'watches',
      'cluster',
      'size',
    ]),
  )
  .option('--etcd <program>', 'the etcd server, 3.4 or later', 'etcd')
  .option('--rounds <n>', 'measured rounds of each system, after one to warm up', integerArgument(1, 100), 5)
  .option('--round-ms <n>', 'length of a round', integerArgument(100, 600_000), 1500)
  .option('--keys <n>', 'keys of the large table', integerArgument(1000, 100_000_000), 1_000_000)
  .option('--against <checkout>', 'a built checkout of another version, whose table the part "million" also measures')
  .parse();
const { etcd, rounds, roundMs, keys, against } = command.opts<{
  etcd: string;
  rounds: number;
  roundMs: number;
  keys: number;
  against?: string;
}>();

type Put = (key: string, value: Buffer, writer: number) => Promise<unknown>;

const random = new Prng(1);
const noise = randomBytes(MIB);
const keyOf = (i: number): string => `key-${String(i).padStart(12, '0')}`;
const bytesOf = (i: number, length: number): Buffer => noise.subarray((i * 4099) % (MIB - length)).subarray(0, length);
const tableOf = (options: TableOptions<string, Buffer>): Table<string, Buffer> =>
  new Table({ ...options, valueEncoding: 'buffer' });

/** Each writer awaits its put before it makes the next. */
async function putsPerSecond(put: Put, valueBytes: number, writers: number): Promise<number> {
  const start = performance.now();
  let puts = 0;
  const write = async (_: unknown, writer: number): Promise<void> => {
    while (performance.now() - start < roundMs)
      await put(keyOf(random.below(100_000)), bytesOf(puts++, valueBytes), writer);
  };
  await Promise.all(Array.from({ length: writers }, write));
  return (1000 * puts) / (performance.now() - start);
}

/** Measures the systems in turns. The first is the reference, and the target applies to the second. */
async function compare(systems: Record<string, Put>, target: number, writers = WRITERS): Promise<void> {
  for (const valueBytes of [256, 4096]) {
    const runs = Object.entries(systems).map(([name, put]) => ({ name, put, rates: [] as number[] }));
    for (const { put } of runs) await putsPerSecond(put, valueBytes, writers);
    for (let round = 0; round < rounds; round++) {
      for (const { put, rates } of round % 2 === 0 ? runs : runs.toReversed())
        rates.push(await putsPerSecond(put, valueBytes, writers));
    }
    console.log(`${writers} writers, values of ${valueBytes} bytes: median (range) of ${rounds} rounds`);
    for (const [i, { name, rates }] of runs.entries()) {
      const ratios = rates.map((rate, round) => rate / runs[0]!.rates[round]!);
      const judged = i === 1 ? `; ${verdict(spread(ratios)!.median >= target, target.toFixed(2))}` : '';
      console.log(
        `  ${name.padEnd(32)} ${shown(rates, 0)} puts/s${i === 0 ? '' : `, ratio ${shown(ratios, 2)}`}${judged}`,
      );
    }
  }
}

async function startNodes(
  count: number,
  cleanup: Cleanup,
  nodeFlags: string[] = [],
): Promise<{ brokers: string[]; pid: number; folder: string }> {
  const brokers = (await freePorts(count)).map((port) => `127.0.0.1:${port}`);
  const peers = brokers.map((address, i) => `${i + 1}@${address}`);
  const folders = brokers.map(() => cleanup.folder());
  const servers = folders.map((folder, i) => {
    const flags = `node --id ${i + 1} --cluster-id measure --data data --format-if-missing --peers ${peers} --listen ${brokers[i]}`;
    const args = [...nodeFlags, compiled('src/cli/main.js'), ...flags.split(' ')];
    return startServer({ name: `varve-${i + 1}`, command: process.execPath, args, folder }, cleanup);
  });
  await Promise.all(servers.map((server) => server.logged('"ready"')));
  return { brokers, pid: servers[0]!.pid!, folder: join(folders[0]!, 'data') };
}

/** Starts three members with their defaults. @returns the leader's URL */
async function startEtcd(cleanup: Cleanup): Promise<string> {
  const urls = (await freePorts(6)).map((port) => `http://127.0.0.1:${port}`);
  const peers = urls.splice(3);
  for (const [i, url] of urls.entries()) {
    const flags = [
      `--name e${i} --data-dir data --listen-client-urls ${url} --advertise-client-urls ${url}`,
      `--listen-peer-urls ${peers[i]} --initial-advertise-peer-urls ${peers[i]}`,
      `--initial-cluster ${peers.map((peer, n) => `e${n}=${peer}`)} --quota-backend-bytes ${8192 * MIB}`,
    ];
    startServer(
      { name: `etcd-${i}`, command: etcd, args: flags.join(' ').split(' '), folder: cleanup.folder() },
      cleanup,
    );
  }
  for (let attempt = 0; attempt < 300; attempt++, await delay(200)) {
    const url = urls[attempt % urls.length]!;
    const metrics = await fetch(`${url}/metrics`).then((response) => response.text(), String);
    if (metrics.includes('\netcd_server_is_leader 1')) return url;
  }
  throw new Error('etcd has elected no leader');
}

/** Speaks gRPC on `node:http2` directly, so that the client takes as little as possible of the cores that etcd needs. */
function etcdClient(url: string): { put: Put; close: () => void } {
  const session = connect(url);
  const headers = {
    ':method': 'POST',
    ':path': '/etcdserverpb.KV/Put',
    'content-type': 'application/grpc',
    te: 'trailers',
  };
  const put: Put = (key, value) =>
    new Promise((resolve, reject) => {
      const message = protobuf.Writer.create().uint32(10).string(key).uint32(18).bytes(value).finish();
      const frame = Buffer.concat([Buffer.alloc(5), message]);
      frame.writeUInt32BE(message.length, 1);
      const settle = (fields: Record<string, unknown>): void => {
        if (fields['grpc-status'] === '0') resolve(undefined);
        else if ('grpc-status' in fields) reject(new Error(`etcd refused a put: ${fields['grpc-message']}`));
      };
      session.request(headers).on('response', settle).on('trailers', settle).on('error', reject).resume().end(frame);
    });
  return { put, close: () => session.destroy() };
}

async function local(cleanup: Cleanup): Promise<void> {
  const { ClassicLevel } = await import(installClassicLevel(cleanup));
  const level = new ClassicLevel(cleanup.folder(), { valueEncoding: 'buffer' });
  const table = tableOf({ directory: cleanup.folder() });
  const systems: Record<string, Put> = {
    [`${CLASSIC_LEVEL}, sync`]: (key, value) => level.put(key, value, { sync: true }),
    'local table': (key, value) => table.put(key, value),
  };
  await compare(systems, 1);
  await Promise.all([level.close(), table.close()]);
}

/** Each figure's label, and the highest ratio to classic-level's that is a target. */
const MILLION_ROWS: readonly (readonly [keyof Figures, string, number?])[] = [
  ['loadMs', 'load with batch(array), ms', 1],
  ['chainedLoadMs', 'load with chained batches, ms'],
  ['longestCallMs', 'longest call, ms', 2],
  ['closeMs', 'close, ms'],
  ['reopenMs', 'reopen and first get, ms'],
  ['getUs', 'get, µs', 1],
  ['firstPacedUs', 'CPU of a get at 100 a second, just after reopening, µs'],
  ['pacedUs', 'CPU of a get at 100 a second, later, µs', 1.5],
  ['getManyMs', 'getMany(1000) after a pause, ms', 3],
  ['rowUs', 'scan with for await, µs a key', 1],
  ['pagedRowUs', 'scan with nextv(1000), µs a key'],
  ['memoryMib', 'anonymous memory after the load, MiB'],
];

async function million(cleanup: Cleanup): Promise<void> {
  const modules = { table: compiled('src/table/main.js'), [CLASSIC_LEVEL]: installClassicLevel(cleanup) };
  const systems = Object.entries({
    ...modules,
    ...(against && { other: resolvePath(against, 'dist/src/table/main.js') }),
  }).map(([name, module]) => ({ name, module, runs: [] as Run[] }));
  for (let round = 0; round < rounds; round++) {
    for (const { module, runs } of round % 2 === 0 ? systems : systems.toReversed()) {
      const args = [compiled('bench/measure/table-million.js'), module, cleanup.folder(), `${keys}`];
      runs.push(JSON.parse(execFileSync(process.execPath, args, { encoding: 'utf8' })));
    }
  }
  console.log(`${keys} local keys with values of 100 bytes: median (range) of ${rounds} rounds`);
  for (const [figure, label, classicTarget] of MILLION_ROWS) {
    console.log(`  ${label}`);
    for (const { name, runs } of systems) {
      const values = runs.map((run) => run[figure]);
      const ratios = values.map((value, round) => systems[0]!.runs[round]![figure] / value);
      const parts = [`    ${name.padEnd(20)} ${shown(values, figure.endsWith('Us') ? 2 : 0)}`];
      if (name !== 'table') parts.push(`the table's is ${shown(ratios, 2)} of it`);
      if (name === CLASSIC_LEVEL && classicTarget !== undefined)
        parts.push(verdict(spread(ratios)!.median <= classicTarget, `${classicTarget}`));
      console.log(parts.join('; '));
    }
  }
  const purges = systems[0]!.runs.map(({ purgeMs, chainedLoadMs }) => purgeMs! / chainedLoadMs);
  console.log(
    `  purge, as a multiple of the load with chained batches: ${shown(purges, 2)}; ${verdict(spread(purges)!.median <= 2, '2')}`,
  );
}

async function watches(cleanup: Cleanup): Promise<void> {
  const plain = tableOf({ directory: cleanup.folder() });
  const watched = tableOf({ directory: cleanup.folder() });
  // The prefixes lie among the keys that are written, and match none.
  for (let i = 0; i < IDLE_WATCHES; i++) void watched.watch({ prefix: `${keyOf(10 * i)}/` }).next();
  const systems: Record<string, Put> = {
    'no watches': (key, value) => plain.put(key, value),
    [`${IDLE_WATCHES} idle watches`]: (key, value) => watched.put(key, value),
  };
  for (const writers of [1, WRITERS]) await compare(systems, 1 / 1.2, writers);
  await Promise.all([plain.close(), watched.close()]);
}

async function cluster(cleanup: Cleanup): Promise<void> {
  const version = spawnSync(etcd, ['--version'], { encoding: 'utf8' }).stdout?.match(/\d+\.\d+\.\d+/);
  if (!version)
    return console.log(`cannot run "${etcd}": install etcd, or name it with --etcd; ${verdict(false, '2')}`);
  const { brokers } = await startNodes(3, cleanup);
  const client = etcdClient(await startEtcd(cleanup));
  const tables = Array.from({ length: WRITERS }, () => tableOf({ brokers, name: 'measure', replicas: 3 }));
  await Promise.all(tables.map((table) => table.open()));
  const systems: Record<string, Put> = {
    [`3 etcd ${version}, one connection`]: client.put,
    '3 nodes, one handle': (key, value) => tables[0]!.put(key, value),
    '3 nodes, a handle per writer': (key, value, writer) => tables[writer]!.put(key, value),
  };
  await compare(systems, 2);
  client.close();
  await Promise.all(tables.map((table) => table.close()));
}

async function size(cleanup: Cleanup): Promise<void> {
  const { brokers, pid, folder } = await startNodes(1, cleanup, [SMALL_HEAP]);
  const table = tableOf({ brokers, name: 'measure' });
  const liveBytes = keys * (keyOf(0).length + 4096);
  const peak = { memory: 0, disk: 0 };
  const sampler = setInterval(() => {
    peak.memory = Math.max(peak.memory, memoryBytes(pid));
    peak.disk = Math.max(peak.disk, diskBytes(folder));
  }, 200).unref();
  console.log(`${keys} keys with values of 4096 bytes on one node, written three times in random order`);
  const order = [...Array(keys).keys()];
  for (let pass = 1; pass <= 3; pass++) {
    shuffleInPlace(order, () => random.next());
    const start = performance.now();
    await inParallel(order, WRITERS, (i) => table.put(keyOf(i), bytesOf(i + pass, 4096)));
    const rate = Math.round((1000 * keys) / (performance.now() - start));
    console.log(
      `  pass ${pass}: ${rate} puts/s; the disk holds ${(diskBytes(folder) / liveBytes).toFixed(2)} times the live bytes`,
    );
  }
  const ratio = diskBytes(folder) / liveBytes;
  const sample = Array.from({ length: 1000 }, () => random.below(keys));
  await inParallel(sample, WRITERS, async (i) => assert.deepEqual(await table.get(keyOf(i)), bytesOf(i + 3, 4096)));
  clearInterval(sampler);
  await table.close();
  console.log(
    `  anonymous memory: at most ${Math.round(peak.memory / MIB)} MiB; ${verdict(peak.memory <= 512 * MIB, '512 MiB')}`,
  );
  console.log(
    `  disk: ${ratio.toFixed(2)} at the end, ${(peak.disk / liveBytes).toFixed(2)} at its peak; ${verdict(ratio <= 2.5, '2.5')}`,
  );
}

for (const [name, part] of Object.entries({ local, million, watches, cluster, size })) {
  if (command.args.length > 0 && !command.args.includes(name)) continue;
  const cleanup = new Cleanup();
  await part(cleanup).finally(() => cleanup.finish());
}
