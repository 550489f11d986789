/**
 * `npm run measure -- jobs`: compares the throughput and latency of a Varve worker, on one node and on three, with a BullMQ worker on Redis
 * with `appendfsync always`. Every worker crosses a socket. It exits with 1 if a target is missed.
 */
import { Cleanup } from '../../harness/cleanup.js';
import { writeOutput } from '../../harness/output-paths.js';
import { script } from '../../harness/script.js';
import { median, quantile, spread } from '../../harness/statistics.js';
import { integerArgument } from '../../src/input/argument.js';
import { jsonText } from '../machine/workspace.js';
import { BULLMQ_VERSION, type JobSystem, startBullMq, startVarve } from './jobs/systems.js';
import type { JobsLoad, JobsResult } from './results/program-results.js';

const CONCURRENCIES = [1, 50];
const MIB = 1024 * 1024;
const IDLE_WORKERS = { count: 1000, maxBytes: 100 * MIB };
/** At this concurrency, each system after BullMQ must reach a multiple of an earlier system's rate. */
const TARGETS = {
  concurrency: 50,
  systems: [
    { ratio: 2, to: 0 },
    { ratio: 1, to: 0 },
    { ratio: 0.9, to: 1 },
  ],
};

const { rounds, roundMs, json } = script('measure jobs', 'jobs a second and their p99, on Varve and on BullMQ')
  .option('--rounds <n>', 'measured rounds of each system, after one to warm up', integerArgument(1, 100), 5)
  .option('--round-ms <n>', 'length of each of the two loads in a round', integerArgument(100, 60_000), 1000)
  .option('--json <file>', 'where the result goes as JSON')
  .parse()
  .opts<{ rounds: number; roundMs: number; json?: string }>();

let lastId = 0;

/** Works off a backlog. The time runs from the start of the worker until it has stopped, and so has stored every result. */
async function jobsPerSecond(system: JobSystem, concurrency: number, count: number): Promise<number> {
  const ids = Array.from({ length: count }, () => ++lastId);
  await system.add(ids);
  const left = new Set(ids);
  let onLast!: () => void;
  const isDone = new Promise<void>((resolve) => (onLast = resolve));
  const start = performance.now();
  const stop = await system.work(concurrency, (id) => {
    if (!left.delete(id)) fail(`${system.name} has run job ${id} twice`);
    if (left.size === 0) onLast();
  });
  await isDone;
  await stop();
  const elapsedMs = performance.now() - start;
  if ((await system.unfinished()) > 0) fail(`${system.name} has not finished its jobs`);
  return (1000 * count) / elapsedMs;
}

/** Runs `concurrency` producers, each of which repeatedly adds a job and waits until its handler starts. @returns those waiting times */
async function latenciesMs(system: JobSystem, concurrency: number): Promise<number[]> {
  const waiting = new Map<number, () => void>();
  const stop = await system.work(concurrency, (id) => {
    waiting.get(id)?.();
    if (!waiting.delete(id)) fail(`${system.name} has run job ${id} twice`);
  });
  const latencies: number[] = [];
  const end = performance.now() + roundMs;
  async function produce(): Promise<void> {
    while (performance.now() < end) {
      const id = ++lastId;
      const addedAt = performance.now();
      const started = new Promise<number>((resolve) => waiting.set(id, () => resolve(performance.now())));
      await system.add([id]);
      latencies.push((await started) - addedAt);
    }
  }
  await Promise.all(Array.from({ length: concurrency }, produce));
  await stop();
  return latencies;
}

function fail(why: string): never {
  console.error(why);
  process.exit(2);
}

function judge(what: string, isMet: boolean): void {
  console.log(`    ${what}: ${isMet ? 'met' : 'MISSED'}`);
  if (!isMet) process.exitCode = 1;
}

function shown(values: readonly number[], digits: number): string {
  const { median, min, max } = spread(values)!;
  return `${median.toFixed(digits)} (${min.toFixed(digits)} to ${max.toFixed(digits)})`;
}

/** Measures the systems in turns. BullMQ is the first. */
async function compare(systems: readonly JobSystem[], concurrency: number): Promise<JobsLoad> {
  const runs = systems.map((system) => ({ system, count: 100, rates: [] as number[], p99s: [] as number[] }));
  for (const run of runs) {
    // The warm-up also sizes the backlog, so that working it off takes about one round.
    for (const until = performance.now() + 2 * roundMs; performance.now() < until; ) {
      const rate = await jobsPerSecond(run.system, concurrency, run.count);
      run.count = Math.ceil((rate * roundMs) / 1000);
    }
    await latenciesMs(run.system, concurrency);
  }
  for (let round = 0; round < rounds; round++) {
    for (const { system, count, rates, p99s } of round % 2 === 0 ? runs : runs.toReversed()) {
      rates.push(await jobsPerSecond(system, concurrency, count));
      p99s.push(quantile(await latenciesMs(system, concurrency), 0.99));
    }
  }
  console.log(`concurrency ${concurrency}: median (range) of ${rounds} rounds`);
  const base = runs[0]!.rates;
  for (const [i, { system, rates, p99s }] of runs.entries()) {
    const ratio = median(rates) / median(base);
    const { min, max } = spread(rates.map((rate, round) => rate / base[round]!))!;
    const compared = i === 0 ? '' : `, ratio ${ratio.toFixed(2)} (${min.toFixed(2)} to ${max.toFixed(2)})`;
    console.log(`  ${system.name.padEnd(36)} ${shown(rates, 0)} jobs/s${compared}, p99 ${shown(p99s, 1)} ms`);
    const target = TARGETS.systems[i - 1];
    if (target === undefined || concurrency !== TARGETS.concurrency) continue;
    const other = runs[target.to]!;
    const reached = median(rates) / median(other.rates);
    judge(
      `${reached.toFixed(2)} times the rate of ${other.system.name}, target ${target.ratio}`,
      reached >= target.ratio,
    );
  }
  return { concurrency, systems: runs.map(({ system, rates, p99s }) => ({ name: system.name, rates, p99s })) };
}

const cleanup = new Cleanup();
const crowded = await startVarve('Varve, one node, 1,000 idle workers', 1, cleanup);
const idleBytes = await crowded.addIdleWorkers(IDLE_WORKERS.count);
judge(
  `${IDLE_WORKERS.count} idle workers cost a node ${(idleBytes / MIB).toFixed(0)} MiB`,
  idleBytes < IDLE_WORKERS.maxBytes,
);
const systems = [
  await startBullMq(cleanup),
  await startVarve('Varve, one node', 1, cleanup),
  await startVarve('Varve, three nodes', 3, cleanup),
  crowded,
];
const loads: JobsLoad[] = [];
for (const concurrency of CONCURRENCIES) loads.push(await compare(systems, concurrency));
const result: JobsResult = { peer: `BullMQ ${BULLMQ_VERSION}`, roundMs, loads, idleBytes };
if (json !== undefined) writeOutput(json, jsonText(result));
// The clients would keep this process alive. Exiting makes `cleanup` kill the servers.
process.exit();
