/** A program keeps jobs of 100 bytes on one node, or in BullMQ on Redis. Both cross a socket, and fsync every change. */
import assert from 'node:assert/strict';
import { setTimeout as delay } from 'node:timers/promises';
import { openQueues } from '../../../src/queue/main.js';
import { redis } from '../../peers/redis.js';
import { startNode, startRedis } from '../adapters/backends.js';
import { library, PEERS } from './peers.js';
import type { Row, Sides, Stage } from './rounds.js';

const BODY = 'x'.repeat(100);
const FAILED_JOBS = 1000;
const CONCURRENCY = 50;
const POLL_MS = 20;

async function startBoth({ cleanup, atEnd }: Stage) {
  const queues = await openQueues({ brokers: (await startNode(cleanup)).brokers });
  atEnd(() => queues.close());
  await queues.declare('jobs', { maxDeliveries: 1, deadLetter: { queue: 'failed' } });
  const connection = { host: '127.0.0.1', port: await startRedis(cleanup, redis.find()) };
  const bull = new (library('bullmq').Queue)('jobs', { connection });
  atEnd(() => bull.close());
  return { queues, bull, connection };
}

async function startAdding(stage: Stage): Promise<Sides> {
  const { queues, bull } = await startBoth(stage);
  return {
    varve: { run: () => queues.publish('jobs', { body: BODY }) },
    peer: { run: () => bull.add('job', BODY) },
  };
}

/** The same jobs fail again before each redrive. */
async function startRedriving(stage: Stage): Promise<Sides> {
  const { queues, bull, connection } = await startBoth(stage);
  await queues.declare('failed');
  await Promise.all(Array.from({ length: FAILED_JOBS }, () => queues.publish('jobs', { body: BODY })));
  await bull.addBulk(Array.from({ length: FAILED_JOBS }, () => ({ name: 'job', data: BODY })));
  const fail = (): Promise<never> => Promise.reject(new Error('the job has failed'));
  return {
    varve: {
      async prepare() {
        const worker = await queues.work('jobs', fail, { concurrency: CONCURRENCY, onError() {} });
        while ((await queues.stats('failed')).ready < FAILED_JOBS) await delay(POLL_MS);
        await worker.stop();
      },
      run: async () => assert.equal(await queues.redrive('failed'), FAILED_JOBS),
    },
    peer: {
      async prepare() {
        const worker = new (library('bullmq').Worker)('jobs', fail, { connection, concurrency: CONCURRENCY });
        while ((await bull.getFailedCount()) < FAILED_JOBS) await delay(POLL_MS);
        await worker.close();
      },
      run: () => bull.retryJobs(),
    },
  };
}

export const JOB_ROWS: readonly Row[] = [
  { name: 'job', operation: 'Add one job', peer: PEERS.bullmq, target: 1.4, start: startAdding },
  { name: 'redrive', operation: 'Redrive 1,000 jobs', peer: PEERS.bullmq, target: 2, runs: 2, start: startRedriving },
];
