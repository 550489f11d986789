/** `npm run measure -- partitions <idle|cost|pauses|restart>`: the overhead of many partitions on three nodes. */
import { readdirSync } from 'node:fs';
import { setTimeout as delay } from 'node:timers/promises';
import { Argument } from 'commander';
import { Cleanup } from '../../harness/cleanup.js';
import { existingFolder } from '../../harness/data-folder.js';
import { memoryBytes, threadCpuMs } from '../../harness/process-cost.js';
import { ratioSpread } from '../../harness/report/format.js';
import { script } from '../../harness/script.js';
import type { ServerProcess } from '../../harness/server-process.js';
import { spread } from '../../harness/statistics.js';
import { Producer } from '../../src/client/producer/producer.js';
import { argument, integerArgument } from '../../src/input/argument.js';
import { GroupCluster, TOPIC } from './group-cluster.js';

const VALUE = Buffer.alloc(100, 'x');
const IDLE_MS = 10_000;
/** Records per round of the `cost` measurement. */
const RECORDS = 100_000;
/** Time between two records of one partition in the `pauses` measurement. */
const INTERVAL_MS = 20;
/** The wait after a fault, long enough for a restarted node to get its leaderships back. */
const CALM_MS = 3000;
const STOP_MS = 30_000;

interface Measurement {
  readonly partitions: number;
  readonly rounds: number;
  warmUp?(cluster: GroupCluster, producer: Producer): Promise<unknown>;
  /** @param node the node that this round stops or kills @returns the measured values by name */
  round(cluster: GroupCluster, producer: Producer, node: ServerProcess): Promise<Record<string, number>>;
}

const MEASUREMENTS: Readonly<Record<string, Measurement>> = {
  idle: { partitions: 1000, rounds: 3, round: idle },
  cost: { partitions: 1000, rounds: 5, warmUp: cost, round: cost },
  pauses: { partitions: 100, rounds: 20, warmUp: sweep, round: pauses },
  restart: { partitions: 3000, rounds: 3, round: restart },
};

/** Sends one record to each partition, and resolves when all are acknowledged. */
async function sweep({ groups }: GroupCluster, producer: Producer): Promise<void> {
  const send = (_: unknown, partition: number): Promise<unknown> =>
    producer.send({ topic: TOPIC, partition, value: VALUE });
  await Promise.all(Array.from({ length: groups }, send));
}

async function idle(_: GroupCluster, __: Producer, { pid }: ServerProcess): Promise<Record<string, number>> {
  const before = threadCpuMs(pid!);
  await delay(IDLE_MS);
  return {
    'CPU of a node, % of a core': (100 * (threadCpuMs(pid!) - before)) / IDLE_MS,
    'resident memory, MiB': memoryBytes(pid!, 'VmRSS') / 2 ** 20,
    'file descriptors': readdirSync(`/proc/${pid}/fd`).length,
  };
}

async function cost(cluster: GroupCluster, producer: Producer): Promise<Record<string, number>> {
  const usedMs = (): number => cluster.nodes.reduce((sum, { pid }) => sum + threadCpuMs(pid!), 0);
  const sweeps = Math.ceil(RECORDS / cluster.groups);
  const before = usedMs();
  for (let i = 0; i < sweeps; i++) await sweep(cluster, producer);
  return { 'CPU of all nodes per record, µs': (1000 * (usedMs() - before)) / (sweeps * cluster.groups) };
}

/** Measures both a clean stop and a kill of the node. */
async function overEnds(
  cluster: GroupCluster,
  node: ServerProcess,
  figure: string,
  measure: (end: () => Promise<unknown>) => Promise<number>,
): Promise<Record<string, number>> {
  return {
    [`${figure} kill -9, ms`]: await measure(() => node.kill().then(() => cluster.led())),
    [`${figure} SIGTERM, ms`]: await measure(() => node.stop(STOP_MS).then(() => cluster.led())),
  };
}

function pauses(cluster: GroupCluster, producer: Producer, node: ServerProcess): Promise<Record<string, number>> {
  return overEnds(cluster, node, 'longest wait over a restart by', async (end) => {
    let longestMs = 0;
    let isOver = false;
    const produce = async (): Promise<void> => {
      while (!isOver) {
        const began = performance.now();
        await sweep(cluster, producer);
        longestMs = Math.max(longestMs, performance.now() - began);
        await delay(INTERVAL_MS);
      }
    };
    const disturb = async (): Promise<void> => {
      await end();
      await cluster.restart(node);
      await delay(CALM_MS);
      isOver = true;
    };
    await Promise.all([produce(), disturb()]);
    return longestMs;
  });
}

function restart(cluster: GroupCluster, producer: Producer, node: ServerProcess): Promise<Record<string, number>> {
  return overEnds(cluster, node, 'start after', async (end) => {
    await sweep(cluster, producer);
    await end();
    const began = performance.now();
    await cluster.restart(node);
    const tookMs = performance.now() - began;
    await cluster.settled();
    return tookMs;
  });
}

async function measure(name: string, flags: { dir?: string; partitions?: number; rounds?: number }): Promise<void> {
  const { partitions, rounds, warmUp, round } = { ...MEASUREMENTS[name]!, ...flags };
  const cleanup = new Cleanup();
  const began = performance.now();
  const cluster = await GroupCluster.start(partitions, { folder: cleanup.folder(flags.dir), cleanup });
  await cluster.led();
  console.log(
    `${partitions} partitions have leaders ${((performance.now() - began) / 1000).toFixed(1)} s after the first start`,
  );
  await cluster.settled();
  const producer = new Producer({ brokers: cluster.brokers });
  await warmUp?.(cluster, producer);
  const found: Record<string, number>[] = [];
  for (let i = 0; i < rounds; i++) found.push(await round(cluster, producer, cluster.nodes[i % cluster.nodes.length]!));
  await producer.close();
  await cleanup.finish();
  console.log(`median (lowest–highest) of ${rounds} rounds`);
  for (const figure of Object.keys(found[0]!)) {
    console.log(`${figure}: ${ratioSpread(spread(found.map((figures) => figures[figure]!))!)}`);
  }
}

await script('measure partitions', 'what many partitions cost three nodes and their producers')
  .addArgument(new Argument('<name>', 'what to measure').choices(Object.keys(MEASUREMENTS)))
  .option('--partitions <n>', 'default: 100 for pauses, 3000 for restart, else 1000', integerArgument(1, 99_999))
  .option('--rounds <n>', 'default: 5 for cost, 20 for pauses, else 3', integerArgument(1, 1000))
  .option('--dir <folder>', 'data folder (default: the temporary folder)', argument(existingFolder))
  .addHelpText(
    'after',
    `
  idle      CPU, memory and file descriptors of each node in turn, over 10 s without load
  cost      server CPU time when one record of 100 bytes goes to each partition, again and again
  pauses    the longest wait of a producer to all partitions while the nodes are restarted in turn
  restart   time from the start of a node until it serves`,
  )
  .action(measure)
  .parseAsync();
