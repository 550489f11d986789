/** A revision of a queue's time-out and retries, while jobs run and through restarts. */
import { expect, test } from 'vitest';
import { queueMachines } from '../../src/queue/main.js';
import { simulate } from './simulate.js';

test.each([
  ['added', undefined, 1000, 'keeps'],
  ['shortened', 60_000, 1000, 'keeps'],
  ['removed', 5000, undefined, 'keeps'],
  ['kept', 5000, 5000, 'loses'],
])('a time-out that is %s (%s to %s ms): a running job %s its hold', (_, before, after, result) =>
  simulate(1, async (cluster) => {
    const engine = cluster.engine(1);
    const { queue } = await engine.declare('jobs', { ackTimeoutMs: before });
    for (const body of 'ab') await engine.publish('jobs', { body });
    const running = (await engine.get(queue)).delivery;
    await engine.declare('jobs', { ackTimeoutMs: after, revision: 1 });
    const later = (await engine.get(queue)).delivery;
    await cluster.sleep(20_000);
    expect([await running.ack(), await later.ack()]).toEqual([result === 'keeps', after === undefined]);
  }),
);

test('a revision reaches workers on other nodes and in clients, and outlasts snapshots and restarts', () =>
  simulate(
    3,
    async (cluster) => {
      const { queues } = await cluster.queueClient();
      await queues.declare('jobs', { maxDeliveries: 1 });
      await queues.declare('jobs', {
        revision: 1,
        maxDeliveries: 2,
        backoffMs: [7000],
        deadLetter: { queue: 'failed' },
      });
      await queues.declare('noise');
      for (let i = 0; i < 40; i++) await queues.publish('noise', { body: Buffer.alloc(1000) });
      for (const node of cluster.nodes) node.kill();
      for (const node of cluster.nodes) node.start();
      await cluster.until(() => [1, 2, 3].every((id) => cluster.engine(id)));

      for (const source of [queues, ...[1, 2, 3].map((id) => cluster.engine(id))]) {
        const runs: number[] = [];
        const fail = () => Promise.reject(new Error(`run ${runs.push(cluster.now)}`));
        const worker = await source.work('jobs', fail, { onError() {} });
        await source.publish('jobs', { body: 'job' });
        await cluster.sleep(10_000);
        await worker.stop();
        expect(runs.map((at) => Math.round((at - runs[0]) / 1000))).toEqual([0, 7]);
        expect(await source.peek('failed', 9)).toMatchObject([
          { message: { deadLetterDetail: expect.stringContaining('run 2') } },
        ]);
        await source.purge('failed');
      }
    },
    () => ({ machines: queueMachines({ snapshotBytes: 4096 }) }),
  ));
