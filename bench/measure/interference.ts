/**
 * `npm run measure -- interference`: a steady producer's p99 beside a consumer that reads old data from disk, and beside a follower
 * that catches up, as ratios to its p99 alone in the same round.
 */
import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { isMainThread, parentPort, Worker, workerData } from 'node:worker_threads';
import { Cleanup } from '../../harness/cleanup.js';
import { existingFolder } from '../../harness/data-folder.js';
import { spreadOf } from '../../harness/report/format.js';
import { script } from '../../harness/script.js';
import { quantile, spread } from '../../harness/statistics.js';
import { argument, integerArgument } from '../../src/input/argument.js';
import { Admin, Consumer, Producer } from '../../src/main.js';
import { GroupCluster, TOPIC } from './group-cluster.js';

const VALUE = Buffer.alloc(1024, 'x');
const RECORDS_PER_MS = 20;
/** What the consumer reads in a round, and what the follower lacks: 256 MiB. */
const BACKLOG_RECORDS = 256 * 1024;
const OLD_TOPIC = 'old';
const CALM_MS = 3000;
const POLL_MS = 100;
const STOP_MS = 30_000;

interface Disturbed {
  readonly p99Ms: number;
  readonly seconds: number;
}

/** Produces in an open loop while `disturb` runs. Latency counts from when a record was due. */
async function beside(producer: Producer, disturb: () => Promise<unknown>): Promise<Disturbed> {
  const latenciesMs: number[] = [];
  const startMs = performance.now();
  let isOver = false;
  const disturbing = disturb().finally(() => {
    isOver = true;
  });
  for (let sent = 0; !isOver; await delay(1)) {
    for (const due = (performance.now() - startMs) * RECORDS_PER_MS; sent < due; sent++) {
      const dueMs = startMs + sent / RECORDS_PER_MS;
      const isTaken = producer.enqueue({ topic: TOPIC, value: VALUE }, (error) => {
        if (error !== null) throw error;
        latenciesMs.push(performance.now() - dueMs);
      });
      if (!isTaken) break;
    }
  }
  const seconds = (performance.now() - startMs) / 1000;
  await Promise.all([disturbing, producer.flush()]);
  return { p99Ms: quantile(latenciesMs, 0.99), seconds };
}

async function fill(producer: Producer, topic: string, records: number): Promise<void> {
  const onAcknowledged = (error: Error | null): void => {
    if (error !== null) throw error;
  };
  for (let i = 0; i < records; i++) {
    while (!producer.enqueue({ topic, value: VALUE }, onAcknowledged)) await producer.whenWritable();
  }
  await producer.flush();
}

/** The kernel keeps the pages of mapped files, so the nodes are stopped for it. */
async function evictPageCache(cluster: GroupCluster, folder: string): Promise<void> {
  await Promise.all(cluster.nodes.map((node) => node.stop(STOP_MS)));
  for (const file of readdirSync(folder, { recursive: true, encoding: 'utf8' })) {
    if (file.endsWith('.log'))
      execFileSync('dd', [`if=${join(folder, file)}`, 'iflag=nocache', 'count=0', 'status=none']);
  }
  await Promise.all(cluster.nodes.map(({ id }) => cluster.restart(id)));
}

async function measure({ rounds, dir }: { readonly rounds: number; readonly dir?: string }): Promise<void> {
  const cleanup = new Cleanup();
  const folder = cleanup.folder(dir);
  const cluster = await GroupCluster.start(1, folder, cleanup);
  const { brokers } = cluster;
  const [admin, producer] = [new Admin({ brokers }), new Producer({ brokers })];
  const reader = new Worker(new URL(import.meta.url), { workerData: brokers });
  const results: Record<'alone' | 'cold read' | 'catch-up', Disturbed>[] = [];
  let elections = 0;
  try {
    await admin.createTopic(OLD_TOPIC);
    await fill(producer, OLD_TOPIC, (rounds + 1) * BACKLOG_RECORDS);
    await evictPageCache(cluster, folder);
    const readOld = (): Promise<unknown> => {
      reader.postMessage(undefined);
      return once(reader, 'message');
    };
    const caughtUp = async (follower: number, end: number): Promise<void> => {
      const reached = async (): Promise<number> =>
        (await admin.status(follower)).partitions.find(({ topic }) => topic === TOPIC)?.durable ?? 0;
      while ((await reached()) < end) await delay(POLL_MS);
    };
    // The first round warms up.
    for (let round = 0; round <= rounds; round++) {
      await beside(producer, () => delay(CALM_MS));
      const alone = await beside(producer, () => delay(CALM_MS));
      const cold = await beside(producer, readOld);
      const follower = ((await admin.waitForLeader(TOPIC, 0)) % cluster.nodes.length) + 1;
      await cluster.node(follower).stop(STOP_MS);
      await fill(producer, TOPIC, BACKLOG_RECORDS);
      const { offset } = await admin.listOffsets(TOPIC, 0, 'latest');
      await cluster.restart(follower);
      const terms = cluster.terms();
      const catchUp = await beside(producer, () => caughtUp(follower, offset));
      elections += cluster.terms() - terms;
      if (round > 0) results.push({ alone, 'cold read': cold, 'catch-up': catchUp });
    }
  } finally {
    await Promise.allSettled([producer.close(), admin.close(), reader.terminate()]);
    await cleanup.finish();
  }
  const of = (figure: (result: (typeof results)[number]) => number): string =>
    spreadOf(spread(results.map(figure))!, 1);
  console.log(`20,000 records of 1 KiB a second on three nodes; median (lowest–highest) of ${rounds} rounds`);
  console.log(`alone: p99 ${of(({ alone }) => alone.p99Ms)} ms`);
  for (const name of ['cold read', 'catch-up'] as const) {
    const ratio = of((result) => result[name].p99Ms / result.alone.p99Ms);
    const [p99, seconds] = [of((result) => result[name].p99Ms), of((result) => result[name].seconds)];
    console.log(`${name} of 256 MiB in ${seconds} s: p99 ${p99} ms; ÷ alone: ${ratio}`);
  }
  console.log(`changes of leader during all catch-ups: ${elections}`);
}

/** In a thread of its own, so that it does not delay the producer: reads the next backlog whenever it is asked. */
function serveReads(): void {
  const consumer = new Consumer({ brokers: workerData as string[], topic: OLD_TOPIC });
  let left = 0;
  parentPort!.on('message', async () => {
    for (left += BACKLOG_RECORDS; left > 0; ) left -= (await consumer.poll()).length;
    parentPort!.postMessage(undefined);
  });
}

if (isMainThread) {
  await script('measure interference', "a steady producer's p99 beside a cold read and a catch-up")
    .option('--rounds <n>', 'rounds', integerArgument(1, 100), 5)
    .option('--dir <folder>', 'data folder (default: the temporary folder)', argument(existingFolder))
    .action(measure)
    .parseAsync();
} else {
  serveReads();
}
