/** The job queues that are compared. Each stores a job, and later its result, with an fsync. Their workers run in this process. */
import { createRequire } from 'node:module';
import { join } from 'node:path';
import type { Cleanup } from '../../../harness/cleanup.js';
import { freePorts } from '../../../harness/free-ports.js';
import { compiled } from '../../../harness/package-root.js';
import { startServer } from '../../peers/server.js';
import { installOnce, startRedis } from '../adapters/backends.js';
import { startQueueNode } from './queue-node.js';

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

/** The first node runs in this process, and each other in its own. */
export async function startVarve(nodes: number, cleanup: Cleanup): Promise<JobSystem> {
  const ports = await freePorts(nodes);
  for (let id = 2; id <= nodes; id++) {
    const args = [compiled('bench/measure/jobs/peer-process.js'), `${id}`, ...ports.map(String)];
    startServer({ name: `varve ${id}`, command: process.execPath, args, folder: cleanup.folder() }, cleanup);
  }
  const engine = await startQueueNode(1, ports, join(cleanup.folder(), 'data'));
  // The time-out equals the duration of BullMQ's lock on a job.
  const { queue } = await engine.declare(QUEUE, { ackTimeoutMs: 30_000 });
  const publish = (id: number) => engine.publish([queue], { body: Buffer.from(JSON.stringify(dataOf(id))) });
  return {
    name: nodes === 1 ? 'Varve, one node' : `Varve, ${nodes} nodes`,
    add: (ids) => inBursts(ids, (burst) => Promise.all(burst.map(publish))),
    async work(concurrency, handler) {
      const worker = await engine.work(QUEUE, async ({ message }) => handler(JSON.parse(`${message.body}`).id), {
        concurrency,
      });
      return () => worker.stop();
    },
    async unfinished() {
      const { ready, delayed, unacknowledged } = await engine.stats(queue);
      return ready + delayed + unacknowledged;
    },
  };
}
