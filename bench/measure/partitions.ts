/**
 * `npm run measure -- partitions <cost|pauses|restart|crowded>`: what many partitions cost three real nodes, and their producers. With
 * `--base`, another build runs beside this one in alternating rounds. The client is this build's for both.
 */
import { existsSync } from 'node:fs';
import { availableParallelism } from 'node:os';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { Worker } from 'node:worker_threads';
import { Argument } from 'commander';
import { Cleanup } from '../../harness/cleanup.js';
import { existingFolder } from '../../harness/data-folder.js';
import { compiled } from '../../harness/package-root.js';
import { processCost } from '../../harness/process-cost.js';
import { spreadOf } from '../../harness/report/format.js';
import { script } from '../../harness/script.js';
import { spread } from '../../harness/statistics.js';
import { Producer } from '../../src/client/producer/producer.js';
import { VarveError } from '../../src/errors.js';
import { argument, integerArgument } from '../../src/input/argument.js';
import { GroupCluster, TOPIC } from './group-cluster.js';

const VALUE = Buffer.alloc(100, 'x');
/** Between two records of one partition in `pauses`. */
const INTERVAL_MS = 20;
/** Before and after a fault: long enough for a restarted node to get its leaderships back. */
const CALM_MS = 3000;
const STOP_MS = 30_000;
const CROWDED_MS = 15_000;
const BUSY_THREADS_PER_CORE = 8;

interface Flags {
  readonly base?: string;
  readonly dir?: string;
  readonly partitions?: number;
  readonly rounds?: number;
  readonly records: number;
}

interface Measurement {
  readonly partitions: number;
  readonly rounds: number;
  /** Rounds before those that count. */
  readonly warmups: number;
  /** @returns figures by their names; less is better */
  round(cluster: GroupCluster, producer: Producer, round: number, flags: Flags): Promise<Record<string, number>>;
}

const MEASUREMENTS: Readonly<Record<string, Measurement>> = {
  cost: { partitions: 1000, rounds: 5, warmups: 1, round: cost },
  pauses: { partitions: 100, rounds: 20, warmups: 0, round: pauses },
  restart: { partitions: 3000, rounds: 3, warmups: 0, round: restart },
  crowded: { partitions: 1000, rounds: 3, warmups: 0, round: crowded },
};

function cpuMs(pid: number): number {
  return [...processCost(pid).cpuMs.values()].reduce((sum, ms) => sum + ms, 0);
}

/** One record to each partition; resolves when all are acknowledged. */
function sweep({ groups }: GroupCluster, producer: Producer): Promise<void> {
  return new Promise((resolve, reject) => {
    let left = groups;
    const onAcknowledged = (error: Error | null): void => {
      if (error !== null) reject(error);
      else if (--left === 0) resolve();
    };
    for (let partition = 0; partition < groups; partition++) {
      producer.enqueue({ topic: TOPIC, partition, value: VALUE }, onAcknowledged);
    }
  });
}

async function cost(
  cluster: GroupCluster,
  producer: Producer,
  _round: number,
  { records }: Flags,
): Promise<Record<string, number>> {
  const usedMs = (): number => cluster.nodes.reduce((sum, { pid }) => sum + cpuMs(pid!), 0);
  const sweeps = Math.ceil(records / cluster.groups);
  const before = usedMs();
  for (let i = 0; i < sweeps; i++) await sweep(cluster, producer);
  return { 'CPU of all nodes per record, µs': (1000 * (usedMs() - before)) / (sweeps * cluster.groups) };
}

/** @returns the longest time that any record waited while `fault` ran, in milliseconds */
async function longestWait(cluster: GroupCluster, producer: Producer, fault: () => Promise<void>): Promise<number> {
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
  const disturb = (): Promise<void> =>
    fault().finally(() => {
      isOver = true;
    });
  await Promise.all([produce(), disturb()]);
  return longestMs;
}

async function pauses(cluster: GroupCluster, producer: Producer, round: number): Promise<Record<string, number>> {
  const node = cluster.nodes[round % cluster.nodes.length]!;
  const around = (end: () => Promise<unknown>): Promise<number> =>
    longestWait(cluster, producer, async () => {
      await end();
      await cluster.leaders();
      await cluster.restart(node.id);
      await delay(CALM_MS);
    });
  return {
    'longest wait over kill -9 and restart, ms': await around(() => node.kill()),
    'longest wait over SIGTERM and restart, ms': await around(() => node.stop(STOP_MS)),
  };
}

async function restart(cluster: GroupCluster, producer: Producer, round: number): Promise<Record<string, number>> {
  const node = cluster.nodes[round % cluster.nodes.length]!;
  const figures: Record<string, number> = {};
  const ends = { 'kill -9': () => node.kill(), SIGTERM: () => node.stop(STOP_MS) };
  for (const [signal, end] of Object.entries(ends)) {
    await sweep(cluster, producer);
    await end();
    await cluster.leaders();
    const began = performance.now();
    await cluster.restart(node.id);
    figures[`start after ${signal}, ms`] = performance.now() - began;
    figures[`start after ${signal}, CPU ms`] = cpuMs(node.pid!);
    await cluster.settled();
  }
  return figures;
}

async function crowded(cluster: GroupCluster, producer: Producer): Promise<Record<string, number>> {
  const before = cluster.terms();
  const length = BUSY_THREADS_PER_CORE * availableParallelism();
  const threads = Array.from({ length }, () => new Worker('for (;;);', { eval: true }));
  try {
    const longestMs = await longestWait(cluster, producer, () => delay(CROWDED_MS));
    return { elections: cluster.terms() - before, 'longest wait, ms': longestMs };
  } finally {
    await Promise.all(threads.map((thread) => thread.terminate()));
  }
}

function programOf(folder: string): string {
  const program = join(folder, 'dist/src/cli/main.js');
  if (existsSync(program)) return program;
  throw new VarveError('INVALID_CONFIG', `--base: ${program} does not exist: run "npm ci" in that checkout`);
}

async function measure(name: string, flags: Flags): Promise<void> {
  const measurement = MEASUREMENTS[name]!;
  const { partitions = measurement.partitions, rounds = measurement.rounds } = flags;
  const programs = [compiled('src/cli/main.js'), ...(flags.base === undefined ? [] : [programOf(flags.base)])];
  const cleanup = new Cleanup();
  const sides: { cluster: GroupCluster; producer: Producer; rounds: Record<string, number>[] }[] = [];
  try {
    for (const program of programs) {
      const cluster = await GroupCluster.start(partitions, cleanup.folder(flags.dir), cleanup, program);
      await cluster.leaders();
      sides.push({ cluster, producer: new Producer({ brokers: cluster.brokers }), rounds: [] });
    }
    await Promise.all(sides.map(({ cluster }) => cluster.settled()));
    for (const { cluster, producer } of sides) await sweep(cluster, producer);
    for (let round = -measurement.warmups; round < rounds; round++) {
      for (const side of round % 2 === 0 ? sides : sides.toReversed()) {
        const figures = await measurement.round(side.cluster, side.producer, round, flags);
        if (round >= 0) side.rounds.push(figures);
      }
    }
  } finally {
    await Promise.allSettled(sides.map(({ producer }) => producer.close()));
    await cleanup.finish();
  }
  console.log(`${partitions} partitions on three nodes; median (lowest–highest) of ${rounds} rounds`);
  for (const figure of Object.keys(sides[0]!.rounds[0]!)) {
    const [own, base] = sides.map((side) => side.rounds.map((figures) => figures[figure]!));
    console.log(`${figure}: ${spreadOf(spread(own!)!, 0)}`);
    if (base === undefined) continue;
    const ratios = own!.map((value, round) => value / base[round]!);
    const ratio = base.includes(0) ? '' : `; this build ÷ base: ${spreadOf(spread(ratios)!, 2)}`;
    console.log(`  base: ${spreadOf(spread(base)!, 0)}${ratio}`);
  }
}

try {
  await script('measure partitions', 'what many partitions cost three nodes and their producers')
    .addArgument(new Argument('<name>', 'what to measure').choices(Object.keys(MEASUREMENTS)))
    .option('--base <folder>', 'a built checkout to compare with', argument(existingFolder))
    .option(
      '--partitions <n>',
      'default: 1000 for cost and crowded, 100 for pauses, 3000 for restart',
      integerArgument(1, 99_999),
    )
    .option('--rounds <n>', 'default: 5 for cost, 20 for pauses, 3 for restart and crowded', integerArgument(1, 1000))
    .option('--records <n>', 'records in one round of cost', integerArgument(1, 10_000_000), 100_000)
    .option('--dir <folder>', 'data folder (default: the temporary folder)', argument(existingFolder))
    .addHelpText(
      'after',
      `
  cost      server CPU time when one record of 100 bytes goes to each partition, again and again
  pauses    the longest wait of a producer to all partitions while the nodes are restarted in turn
  restart   time from the start of a node until it serves
  crowded   elections while eight busy threads per core compete with the nodes and a producer`,
    )
    .action(measure)
    .parseAsync();
} catch (error) {
  if (!(error instanceof VarveError)) throw error;
  console.error(`error: ${error.message}`);
  process.exitCode = 1;
}
