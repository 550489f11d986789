/**
 * RabbitMQ's PerfTest against three nodes of RabbitMQ and then of Varve: quorum queues, persistent messages of 1 KiB, confirms and
 * acknowledgements, all clients on the first node. Each load runs at full speed, and again at half of RabbitMQ's rate for its
 * latency. The figures are medians of those that PerfTest prints for its last intervals; the ones before them warm up.
 */
import { once } from 'node:events';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { connect } from 'amqplib';
import { Option } from 'commander';
import type { Cleanup } from '../../harness/cleanup.js';
import { existingFolder } from '../../harness/data-folder.js';
import { writeOutput } from '../../harness/output-paths.js';
import { cpuMeter } from '../../harness/process-cost.js';
import { whole } from '../../harness/report/format.js';
import { plainTable } from '../../harness/report/table.js';
import { script } from '../../harness/script.js';
import { untilReady } from '../../harness/server-process.js';
import { median } from '../../harness/statistics.js';
import { argument, integerArgument } from '../../src/input/argument.js';
import { inWorkspace, jsonText } from '../machine/workspace.js';
import type { Deployment } from '../peers/broker.js';
import { install, mavenPackage } from '../peers/install.js';
import { rabbitmq } from '../peers/rabbitmq.js';
import { varveAmqp } from '../peers/varve-brokers.js';
import type { PerfTestResult, PerfTestSample as Sample } from './results/program-results.js';

const PERF_TEST = mavenPackage('perf-test-2.22.1', ['com.rabbitmq:perf-test:2.22.1']);
const CPU_SHARE_MAX = 1 / 3;
const INTERVAL = /received: (\d+) msg\/s.*?consumer latency:? ([\d/]+) µs/;
/** The position of p99 in PerfTest's latency output: min/median/75th/95th/99th/max. */
const P99_AT = 4;

/** Each queue has one producer and one consumer. `speedUp` is the speed-up over RabbitMQ that Varve aims for. */
const LOADS = [
  { queues: 1, speedUp: 3, flags: '--confirm 1000 --qos 1000 --multi-ack-every 100' },
  { queues: 100, speedUp: 2, flags: '--confirm 20 --qos 50 --multi-ack-every 10' },
] as const;

type Load = (typeof LOADS)[number];

interface Result {
  readonly system: keyof typeof SYSTEMS;
  readonly load: Load;
  readonly full: Sample;
  /** The sample taken at half of RabbitMQ's maximum rate; undefined if that rate is unknown. */
  readonly paced: Sample | undefined;
}

const SYSTEMS = { rabbitmq, varve: varveAmqp };

const flags = script('measure amqp-perftest', "RabbitMQ's PerfTest on RabbitMQ and on Varve (needs Java and Maven)")
  .addOption(new Option('--only <system>', 'measure one system, without targets').choices(Object.keys(SYSTEMS)))
  .addOption(new Option('--queues <n>', 'run one load').choices(LOADS.map(({ queues }) => `${queues}`)))
  .option('--seconds <n>', 'length of an interval; two warm up, or one at a fixed rate', integerArgument(1, 3600), 10)
  .option('--rounds <n>', 'measured intervals', integerArgument(1, 100), 3)
  .option('--json <file>', 'where the result goes as JSON')
  .option('--dir <folder>', 'data folder (default: the temporary folder)', argument(existingFolder))
  .parse()
  .opts<{ only?: string; queues?: string; seconds: number; rounds: number; json?: string; dir?: string }>();
const classPath = join(install(PERF_TEST, console.log), 'libs', '*');

/** Deletes the queues, since a backlog left by one run would slow the next. */
async function deleteQueues(address: string, count: number): Promise<void> {
  const connection = await connect(address, { noDelay: true });
  const remove = async (name: string): Promise<unknown> => (await connection.createChannel()).deleteQueue(name);
  await Promise.all(Array.from({ length: count }, (_, i) => remove(`perf-${i + 1}`)));
  await connection.close();
}

/** @param rate messages per second of all producers together; default: no limit */
async function perfTest(
  { address, servers }: Deployment,
  load: Load,
  cleanup: Cleanup,
  rate?: number,
): Promise<Sample> {
  const { queues } = load;
  const line = [
    `--uri ${address} --quorum-queue --flag persistent --size 1024 ${load.flags} --interval ${flags.seconds}`,
    `--queue-pattern perf-%d --queue-pattern-from 1 --queue-pattern-to ${queues} -x ${queues} -y ${queues}`,
    ...(rate === undefined ? [] : [`--rate ${rate / queues} --producer-random-start-delay 1`]),
  ].join(' ');
  const args = ['-XX:+UseSerialGC', '-Dfile.encoding=UTF-8', '-Dstdout.encoding=UTF-8', '-cp', classPath];
  const client = cleanup.spawn('java', [...args, 'com.rabbitmq.perf.PerfTest', ...line.split(' ')], {
    stdio: ['ignore', 'pipe', 'inherit'],
  });
  const exited = once(client, 'exit');
  const meters = (): (() => number | undefined)[] =>
    [() => servers.flatMap(({ pids }) => pids), () => [client.pid!]].map(cpuMeter);
  let running = meters();
  let warmUps = rate === undefined ? 2 : 1;
  let last = '';
  const samples: Sample[] = [];
  for await (last of createInterface({ input: client.stdout! })) {
    const [, received, latencies] = INTERVAL.exec(last) ?? [];
    if (latencies === undefined) continue;
    const [serverUs, clientUs] = running.map((cores) => (1e6 * cores()!) / Number(received)) as [number, number];
    running = meters();
    if (warmUps-- > 0) continue;
    const p99Ms = Number(latencies.split('/')[P99_AT]) / 1000;
    if (samples.push({ rate: Number(received), serverUs, clientUs, p99Ms }) < flags.rounds) continue;
    client.kill('SIGKILL');
    await exited;
    await deleteQueues(address, queues);
    const of = (field: keyof Sample): number => median(samples.map((sample) => sample[field]));
    return { rate: of('rate'), serverUs: of('serverUs'), clientUs: of('clientUs'), p99Ms: of('p99Ms') };
  }
  throw new Error(`PerfTest ended early: ${last}`);
}

const results: Result[] = [];
const resultOf = (system: Result['system'], load: Load): Result | undefined =>
  results.find((result) => result.system === system && result.load === load);

for (const system of ['rabbitmq', 'varve'] as const) {
  if ((flags.only ?? system) !== system) continue;
  await inWorkspace(flags, async (workspace) => {
    const broker = SYSTEMS[system];
    if (broker.find() === undefined) install(broker.server!, console.log);
    const context = { ...workspace, say: console.log };
    const servers = (await broker.start(broker.find()!, context))[0]!;
    await untilReady(system, servers.servers, () => deleteQueues(servers.address, 1));
    for (const load of LOADS.filter(({ queues }) => Number(flags.queues ?? queues) === queues)) {
      console.log(`${system}, queues: ${load.queues}…`);
      const full = await perfTest(servers, load, workspace.cleanup);
      const baseline = system === 'rabbitmq' ? full : resultOf('rabbitmq', load)?.full;
      const paced = baseline && (await perfTest(servers, load, workspace.cleanup, baseline.rate / 2));
      results.push({ system, load, full, paced });
    }
  });
}

const rows = [['', 'queues', 'messages/s', 'server CPU, µs', 'client CPU, µs', 'paced at, /s', 'p99, ms']];
for (const { system, load, full, paced } of results) {
  const latency = paced === undefined ? ['', ''] : [whole(paced.rate), paced.p99Ms.toFixed(1)];
  rows.push([
    system,
    `${load.queues}`,
    whole(full.rate),
    full.serverUs.toFixed(1),
    full.clientUs.toFixed(1),
    ...latency,
  ]);
}
console.log(plainTable(rows, 1));
for (const load of LOADS) {
  const [ours, theirs] = [resultOf('varve', load)?.full, resultOf('rabbitmq', load)?.full];
  if (ours === undefined || theirs === undefined) continue;
  const [ourP99, theirP99] = (['varve', 'rabbitmq'] as const).map((system) => resultOf(system, load)!.paced!.p99Ms) as [
    number,
    number,
  ];
  const [speedUp, share] = [ours.rate / theirs.rate, ours.serverUs / theirs.serverUs];
  for (const [isMet, says] of [
    [speedUp >= load.speedUp, `${speedUp.toFixed(2)}× RabbitMQ's rate, target ≥ ${load.speedUp}`],
    [share <= CPU_SHARE_MAX, `${share.toFixed(2)} of its server CPU per message, target ≤ ${CPU_SHARE_MAX.toFixed(2)}`],
    [ourP99 <= theirP99, `${(ourP99 / theirP99).toFixed(2)}× its p99, target ≤ 1`],
  ] as const) {
    console.log(`${isMet ? 'met    ' : 'NOT MET'}  queues: ${load.queues}, ${says}`);
    if (!isMet) process.exitCode = 1;
  }
}
const result: PerfTestResult = { rounds: flags.rounds, seconds: flags.seconds, results };
if (flags.json !== undefined) writeOutput(flags.json, jsonText(result));
