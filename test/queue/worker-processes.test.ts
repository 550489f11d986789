/** Four worker processes and three nodes of `varve node`, through a rolling restart and through kills of workers. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { appendFileSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { compiled } from '../../harness/package-root.js';
import { openQueues } from '../../src/queue/main.js';
import { startVarve, stop } from '../cli/varve.js';
import { eventually, freePorts, sleep } from '../cluster/harness.js';
import { temporaryDirectory } from '../temporary-directory.js';

const WORKER = `
const [library, brokers, log, leaseMs] = process.argv.slice(1);
const queues = await require(library).openQueues({ brokers: brokers.split(), leaseMs: Number(leaseMs) });
await queues.work('jobs', async ({ message }) => {
  require('node:fs').appendFileSync(log, 'start ' + message.body + '\\n');
  await require('node:timers/promises').setTimeout(Number(message.body) % 20 === 0 ? 2000 : 50);
  require('node:fs').appendFileSync(log, 'end ' + message.body + '\\n');
}, { concurrency: 4 });
console.log('working');`;

test('workers lose no job and run none twice through a rolling restart, and lose none when they are killed', {
  timeout: 240_000,
}, async () => {
  const folder = temporaryDirectory();
  const log = join(folder, 'runs');
  appendFileSync(log, '');
  const brokers = (await freePorts(3)).map((port) => `127.0.0.1:${port}`);
  const flags = `--cluster-id jobs --format-if-missing --peers ${brokers.map((each, i) => `${i + 1}@${each}`)}`.split(
    ' ',
  );
  const startNode = (i: number) =>
    startVarve('node', '--id', `${i + 1}`, '--data', join(folder, `${i}`), '--listen', brokers[i], ...flags);
  async function startWorker(leaseMs: number) {
    const args = ['-e', `(async () => {${WORKER}})()`, compiled('src/queue/main.js'), brokers[0], log, `${leaseMs}`];
    const child = spawn(process.execPath, args, { stdio: ['ignore', 'pipe', 'inherit'] });
    onTestFinished(async () => void (await stop(child, 'SIGKILL')));
    await once(child.stdout, 'data');
    return child;
  }
  const nodes = await Promise.all([0, 1, 2].map(startNode));
  const queues = await openQueues({ brokers });
  onTestFinished(() => queues.close());
  await queues.declare('jobs');

  const logged = (what: string) =>
    Array.from(readFileSync(log, 'utf8').matchAll(new RegExp(`${what} (\\d+)`, 'g')), ([, id]) => Number(id));
  const published: number[] = [];
  async function underLoad(faults: () => Promise<void>) {
    let isOver = false;
    const load = async () => {
      for (; !isOver; await sleep(20)) {
        await queues.publish('jobs', { body: `${published.length}` });
        published.push(published.length);
      }
    };
    await Promise.all([load(), faults().finally(() => (isOver = true))]);
    await eventually(async () =>
      expect(await queues.stats('jobs')).toMatchObject({ ready: 0, unacknowledged: 0, delayed: 0 }),
    );
  }
  async function progress() {
    const before = logged('end').length;
    await eventually(() => expect(logged('end').length).toBeGreaterThan(before + 40));
  }

  const workers = await Promise.all([0, 1, 2, 3].map(() => startWorker(30_000)));
  await underLoad(async () => {
    for (const [i, { child }] of nodes.entries()) {
      await progress();
      expect(await stop(child, 'SIGTERM')).toBe(0);
      await progress();
      await startNode(i);
    }
    await progress();
  });
  expect(logged('start').sort((a, b) => a - b)).toEqual(published);

  for (const worker of workers) await stop(worker, 'SIGKILL');
  await underLoad(async () => {
    await startWorker(2000);
    for (let round = 0; round < 3; round++) {
      const victim = await startWorker(2000);
      await progress();
      await stop(victim, 'SIGKILL');
    }
  });
  expect([...new Set(logged('end'))].sort((a, b) => a - b)).toEqual(published);
});
