/**
 * `npm run measure -- queue-size <scenario>`: what the queue engine needs on one node, which does a leader's work. Memory is the peak
 * of the process's anonymous memory, so it excludes the page cache. Each scenario ends with a restart, and reads from what it stored.
 */
import assert from 'node:assert/strict';
import { readdirSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { setFlagsFromString } from 'node:v8';
import { Argument } from 'commander';
import { Cleanup } from '../../harness/cleanup.js';
import { existingFolder } from '../../harness/data-folder.js';
import { memoryBytes } from '../../harness/process-cost.js';
import { script } from '../../harness/script.js';
import { HEAP_GROWING_PERCENT } from '../../src/cli/node-command.js';
import { argument, integerArgument } from '../../src/input/argument.js';
import { Node, VarveError } from '../../src/main.js';
import {
  type Message,
  openQueues,
  type Queue,
  type QueueEngine,
  type QueueSettings,
  queueMachines,
} from '../../src/queue/main.js';

const MIB = 1024 * 1024;
const DAY_MS = 24 * 60 * 60 * 1000;
const BURST = 2000;
const SAMPLE_MS = 100;

interface SizeScenario {
  /** The number of messages or queues. */
  readonly count: number;
  readonly limit: readonly ['memory' | 'disk', bytes: number];
  fill(engine: QueueEngine, count: number): Promise<unknown>;
  /** Verifies the stored data after the restart. */
  check(engine: QueueEngine, count: number): Promise<void>;
}

const small = Buffer.alloc(100, 'x');

const SCENARIOS: Readonly<Record<string, SizeScenario>> = {
  backlog: {
    count: 10_000_000,
    limit: ['memory', 512 * MIB],
    fill: async (engine, count) => publish(engine, await declare(engine, 'backlog'), count, () => ({ body: small })),
    async check(engine, count) {
      const { delivery, ready } = (await engine.get(await declare(engine, 'backlog')))!;
      assert.deepEqual([delivery.message.body, ready], [small, count - 1]);
    },
  },
  delayed: {
    count: 1_000_000,
    limit: ['memory', 512 * MIB],
    async fill(engine, count) {
      const delayed = (): Message => ({ body: small, delayMs: Math.floor((1 + 29 * Math.random()) * DAY_MS) });
      await publish(engine, await declare(engine, 'delayed'), count, delayed);
    },
    check: async (engine, count) => assert.equal((await engine.declare('delayed')).stats.delayed, count),
  },
  ids: jobsWithIds({}),
  deduplicated: jobsWithIds({ deduplicationMs: DAY_MS }),
  queues: {
    count: 10_000,
    limit: ['memory', 512 * MIB],
    async fill(engine, count) {
      const queues: Queue[] = [];
      await inBursts(count, async (i) => {
        queues.push(await declare(engine, `queue-${i}`));
        await engine.consume(queues.at(-1)!, { prefetch: 1, onDelivery: () => {} });
      });
      await inBursts(10 * count, (i) => engine.publish([queues[i % count]!], { body: small }));
    },
    async check(engine, count) {
      assert.equal([...engine.topology.queues()].length, count);
      assert.equal((await engine.declare(`queue-${count - 1}`)).stats.ready, 10);
    },
  },
  'old-message': {
    /** This many messages make 5 GB. */
    count: 305_176,
    limit: ['disk', 1024 * MIB],
    async fill(engine, count) {
      const queue = await declare(engine, 'busy');
      await engine.publish([queue], { body: small });
      await engine.get(queue);
      // Each burst waits until it is consumed, since a backlog would be live data that cannot be reclaimed.
      const consumed: (() => void)[] = [];
      await engine.consume(queue, { onDelivery: (delivery) => delivery.ack().then(consumed.shift()) });
      const body = Buffer.alloc(16 * 1024, 'x');
      const whenConsumed = (): Promise<void> => new Promise((resolve) => consumed.push(resolve));
      await inBursts(count, () => Promise.all([whenConsumed(), engine.publish([queue], { body })]));
    },
    check: async (engine) =>
      assert.deepEqual((await engine.get(await declare(engine, 'busy')))!.delivery.message.body, small),
  },
};

function jobsWithIds(settings: QueueSettings): SizeScenario {
  const idOf = (index: number): string => `${index}`.padStart(36, '0');
  return {
    count: 1_000_000,
    limit: ['memory', 1024 * MIB],
    async fill(engine, count) {
      await engine.declare('jobs', settings);
      await inBursts(count, (i) => engine.publish('jobs', { body: small, id: idOf(i) }));
    },
    check: async (engine, count) =>
      assert.deepEqual((await engine.findJob('jobs', idOf(count - 1)))!.message.body, small),
  };
}

async function declare(engine: QueueEngine, name: string): Promise<Queue> {
  return (await engine.declare(name)).queue;
}

async function inBursts(count: number, call: (index: number) => Promise<unknown>): Promise<void> {
  for (let from = 0; from < count; from += BURST) {
    await Promise.all(Array.from({ length: Math.min(BURST, count - from) }, (_, i) => call(from + i)));
  }
}

/** Waits for the queue's shard to be restored, which on a busy machine can exceed a single call's timeout. */
async function whenRestored(engine: QueueEngine, queue: Queue): Promise<void> {
  try {
    await engine.stats(queue);
  } catch (error) {
    if (!(error instanceof VarveError && error.code === 'TIMEOUT')) throw error;
    await whenRestored(engine, queue);
  }
}

function publish(engine: QueueEngine, queue: Queue, count: number, message: () => Message): Promise<void> {
  return inBursts(count, () => engine.publish([queue], message()));
}

/** Disk usage of the largest shard. */
function shardBytes(data: string): number {
  const folders = readdirSync(data).filter((name) => name.startsWith('__queue_shards'));
  const allocated = (file: string): number => 512 * (statSync(file, { throwIfNoEntry: false })?.blocks ?? 0);
  const sizeOf = (folder: string): number =>
    readdirSync(folder).reduce((sum, file) => sum + allocated(join(folder, file)), 0);
  return Math.max(...folders.map((name) => sizeOf(join(data, name))));
}

async function measure(name: string, flags: { readonly count?: number; readonly dir?: string }): Promise<void> {
  setFlagsFromString(`--heap-growing-percent=${HEAP_GROWING_PERCENT}`);
  const scenario = SCENARIOS[name]!;
  const { count = scenario.count } = flags;
  const cleanup = new Cleanup();
  const dataDirectory = join(cleanup.folder(flags.dir), 'data');
  const peak = { memory: 0, disk: 0 };
  const sample = (): void => {
    peak.memory = Math.max(peak.memory, memoryBytes(process.pid));
    peak.disk = Math.max(peak.disk, shardBytes(dataDirectory));
  };
  const run = async (what: string, work: (engine: QueueEngine, count: number) => Promise<unknown>): Promise<void> => {
    const [began, before] = [performance.now(), process.cpuUsage()];
    const listen = { host: '127.0.0.1', port: 0 };
    const node = await Node.start({
      nodeId: 1,
      clusterId: 'size',
      dataDirectory,
      listen,
      machines: queueMachines(),
      formatIfMissing: true,
    });
    const engine = await openQueues(node);
    const sampler = setInterval(sample, SAMPLE_MS);
    for (const queue of engine.topology.queues()) await whenRestored(engine, queue);
    await work(engine, count);
    clearInterval(sampler);
    sample();
    const { user, system } = process.cpuUsage(before);
    console.log(
      `${what}: ${((performance.now() - began) / 1000).toFixed(1)} s, ${((user + system) / 1e6).toFixed(1)} s of CPU; peak memory ${Math.round(peak.memory / MIB)} MiB`,
    );
    await engine.close();
    await node.close();
  };
  await run(`${name}, count ${count.toLocaleString('en-US')}`, scenario.fill);
  await run('restart', scenario.check);
  await cleanup.finish();
  const [resource, limit] = scenario.limit;
  const isMet = peak[resource] < limit;
  console.log(
    `peak memory ${Math.round(peak.memory / MIB)} MiB; largest shard on disk ${Math.round(peak.disk / MIB)} MiB`,
  );
  console.log(`${isMet ? 'met    ' : 'NOT MET'}  ${resource} under ${limit / MIB} MiB`);
  process.exitCode = isMet ? 0 : 1;
}

await script('measure queue-size', 'memory and disk of the queue engine')
  .addArgument(new Argument('<scenario>').choices(Object.keys(SCENARIOS)))
  .option('--count <n>', "messages or queues (default: the scenario's own)", integerArgument(1, 1e10))
  .option('--dir <folder>', 'data folder (default: the temporary folder)', argument(existingFolder))
  .action(measure)
  .parseAsync();
