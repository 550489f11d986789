/** The job queues that are compared. Each stores a job, and later its result, with an fsync. Servers have processes of their own, and workers run in this one. */
import { createRequire } from 'node:module';
import type { Cleanup } from '../../../harness/cleanup.js';
import { freePorts } from '../../../harness/free-ports.js';
import { compiled } from '../../../harness/package-root.js';
import { memoryBytes } from '../../../harness/process-cost.js';
import { openQueues } from '../../../src/queue/main.js';
import { startServer } from '../../peers/server.js';
import { installOnce, startRedis } from '../adapters/backends.js';

export const BULLMQ_VERSION = '6.9.0';
const BULLMQ_PACKAGES = [`bullmq@${BULLMQ_VERSION}`, 'ioredis@6.2.0'];
const QUEUE = 'jobs';
/** The most jobs that are added at once. */
const BURST = 1000;

export interface JobSystem {
  readonly name: string;
  add(ids: readonly number[]): Promise<void>;
  /** Starts a worker. @returns the function that stops it, once its results are stored */
  work(concurrency: number, handler: (id: number) => void): Promise<() => Promise<unknown>>;
  /** The number of jobs that are waiting, running or have failed. */
  unfinished(): Promise<number>;
}

/** About 100 bytes of JSON. */
const dataOf = (id: number) => ({ id, padding: 'x'.repeat(75) });

async function inBursts(ids: readonly number[], add: (burst: number[]) => Promise<unknown>): Promise<void> {
  for (let at = 0; at < ids.length; at += BURST) await add(ids.slice(at, at + BURST));
}

export async function startBullMq(cleanup: Cleanup): Promise<JobSystem> {
  const { Queue, Worker } = createRequire(installOnce('bullmq', BULLMQ_PACKAGES))('bullmq');
  const connection = { host: '127.0.0.1', port: await startRedis(cleanup) };
  // Varve keeps no finished job either.
  const queue = new Queue(QUEUE, { connection, defaultJobOptions: { removeOnComplete: true } });
  const addAll = (ids: number[]) => queue.addBulk(ids.map((id) => ({ name: 'job', data: dataOf(id) })));
  return {
    name: 'BullMQ',
    add: (ids) => (ids.length === 1 ? queue.add('job', dataOf(ids[0]!)) : inBursts(ids, addAll)),
    async work(concurrency, handler) {
      const run = async ({ data }: { data: { id: number } }) => handler(data.id);
      const worker = new Worker(QUEUE, run, { connection, concurrency });
      await worker.waitUntilReady();
      return () => worker.close();
    },
    unfinished: () => queue.getJobCountByTypes('waiting', 'active', 'delayed', 'failed'),
  };
}

export interface VarveSystem extends JobSystem {
  /** Starts workers of other queues in another process. @returns by how many bytes the first node's memory has grown */
  addIdleWorkers(count: number): Promise<number>;
}

/** Starts nodes as `varve node` does by default, and a client of theirs. */
export async function startVarve(name: string, nodes: number, cleanup: Cleanup): Promise<VarveSystem> {
  const brokers = (await freePorts(nodes)).map((port) => `127.0.0.1:${port}`);
  const run = (title: string, program: string, args: string[]) =>
    startServer(
      { name: title, command: process.execPath, args: [compiled(program), ...args], folder: cleanup.folder() },
      cleanup,
    );
  const peers = brokers.map((address, i) => `${i + 1}@${address}`).join();
  const servers = brokers.map((address, i) => {
    const flags = `--id ${i + 1} --cluster-id jobs --data data --format-if-missing --listen ${address} --peers ${peers}`;
    return run(`varve ${i + 1}`, 'src/cli/main.js', ['node', ...flags.split(' ')]);
  });
  const queues = await openQueues({ brokers });
  // The lease of 30 s equals the duration of BullMQ's lock on a job.
  await queues.declare(QUEUE);
  const publish = (id: number) => queues.publish(QUEUE, { body: JSON.stringify(dataOf(id)) });
  return {
    name,
    add: (ids) => inBursts(ids, (burst) => Promise.all(burst.map(publish))),
    async work(concurrency, handler) {
      const worker = await queues.work(QUEUE, async ({ message }) => handler(JSON.parse(`${message.body}`).id), {
        concurrency,
      });
      return () => worker.stop();
    },
    async unfinished() {
      const { ready, delayed, unacknowledged } = await queues.stats(QUEUE);
      return ready + delayed + unacknowledged;
    },
    async addIdleWorkers(count) {
      const before = memoryBytes(servers[0]!.pid!);
      await run('idle workers', 'bench/measure/jobs/idle-workers.js', [brokers[0]!, `${count}`]).logged(
        'all workers wait',
      );
      return memoryBytes(servers[0]!.pid!) - before;
    },
  };
}
