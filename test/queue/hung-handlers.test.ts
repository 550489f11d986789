/** Handlers that outlast their jobs cost no other job an attempt, and each time-out is reported. The same holds for every kind of worker. */
import { describe, expect, test } from 'vitest';
import { simulate } from './simulate.js';

const FORMS = {
  client: async (cluster) => (await cluster.queueClient()).queues,
  node: (cluster) => cluster.engine(1),
};

describe.each(Object.keys(FORMS))('%s', (form) => {
  /** A worker whose handlers hang until `recover` is called, on a queue with 40 jobs. */
  async function hungWorker(cluster, settings = {}) {
    const queues = await FORMS[form](cluster);
    await queues.declare('jobs', { ackTimeoutMs: 500, maxDeliveries: 3, backoffMs: [100], ...settings });
    await Promise.all(Array.from({ length: 40 }, (_, i) => queues.publish('jobs', { body: `${i}` })));
    const [runs, errors] = [[], []];
    let recover: () => void;
    const recovered = new Promise((resolve) => (recover = resolve));
    const handler = ({ message, redeliveries }) => runs.push([Number(message.body), redeliveries]) && recovered;
    const worker = await queues.work('jobs', handler, { concurrency: 4, onError: ({ code }) => errors.push(code) });
    await cluster.sleep(30_000);
    return { queues, worker, runs, errors, recover };
  }

  test.each([{}, { autoDelete: true }, { singleActiveConsumer: true }])(
    'the jobs that no handler can start wait in a queue with %j, and run when one is free',
    (settings) =>
      simulate(1, async (cluster) => {
        const { queues, runs, errors, recover } = await hungWorker(cluster, settings);
        expect(await queues.stats('jobs')).toMatchObject({ ready: 40, unacknowledged: 0 });
        expect(errors).toEqual(Array(4).fill('TIMEOUT'));

        recover();
        await cluster.sleep(5000);
        const attempts = Array.from({ length: 40 }, (_, i) => [i, i < 4 ? 1 : 0]);
        expect(runs.slice(4).sort(([a], [b]) => a - b)).toEqual(attempts);
        expect(await queues.stats('jobs')).toMatchObject({ ready: 0, unacknowledged: 0, consumers: 1 });
        expect(errors).toHaveLength(4);
      }),
  );

  test.each([0, 0.3, 1, 3])('a worker that stops %d ms after its handlers are free leaves nothing held', (ms) =>
    simulate(1, async (cluster) => {
      const { queues, worker, runs, recover } = await hungWorker(cluster);
      recover();
      await cluster.sleep(ms);
      expect(await worker.stop()).toBe(true);
      await cluster.sleep(100);
      expect(await queues.stats('jobs')).toMatchObject({ ready: 44 - runs.length, unacknowledged: 0, consumers: 0 });
    }),
  );

  test('a worker goes on with a queue that was declared again while its handlers hung', () =>
    simulate(1, async (cluster) => {
      const { queues, runs, recover } = await hungWorker(cluster);
      await Promise.all([queues.delete('jobs'), queues.declare('jobs'), queues.publish('jobs', { body: '99' })]);
      recover();
      await cluster.sleep(5000);
      expect(runs.slice(4)).toEqual([[99, 0]]);
      expect(await queues.stats('jobs')).toMatchObject({ ready: 0, consumers: 1 });
    }));
});
