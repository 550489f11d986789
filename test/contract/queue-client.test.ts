/** The rules of docs/reference/calls.md that only a queue's client has cause to keep: it alone owes results, and batches through another node. */
import { expect, test, vi } from 'vitest';
import { VarveError } from '../../src/main.js';
import { simulate } from '../queue/simulate.js';

const MB = 1_000_000;

test('a backlog crosses a link on which each batch outlasts the first attempt, and the whole outlasts the time-out', () =>
  simulate(1, async (cluster) => {
    const { queues, links } = await cluster.queueClient({ requestTimeoutMs: 20_000 });
    await Promise.all(['jobs', 'other'].map((name) => queues.declare(name)));
    for (const link of links) link.narrowBytesPerMs = 500;

    const published = Promise.all(
      Array.from({ length: 5 }, () => queues.publish('jobs', { body: Buffer.alloc(3 * MB) })),
    );
    // Calls that time out behind the upload do not end it.
    for (let i = 0; i < 20; i++) void cluster.sleep(1000 * i).then(() => queues.stats('other').catch(() => {}));
    const tookMs = await cluster.time(() => published);
    expect(await cluster.engine(1).stats('jobs')).toMatchObject({ ready: 5 });
    expect(tookMs).toBeGreaterThan(30_000);
    expect(tookMs).toBeLessThan(45_000);
  }));

test('a worker gets a job that takes longer to arrive than its first poll may take', () =>
  simulate(1, async (cluster) => {
    const { queues, links } = await cluster.queueClient({ leaseMs: 120_000 });
    await queues.declare('jobs');
    await cluster.engine(1).publish('jobs', { body: Buffer.alloc(3 * MB) });
    for (const link of links) link.narrowBytesPerMs = 200;

    const job = await new Promise((resolve) => queues.work('jobs', resolve));
    expect(job).toMatchObject({ redeliveries: 0 });
  }));

test('results that a full disk refuses are sent again, for longer than the time-out of a call', () =>
  simulate(1, async (cluster) => {
    const { queues, events } = await cluster.queueClient({ requestTimeoutMs: 5000 });
    await queues.declare('jobs');
    await Promise.all(['ack', 'reject'].map((body) => queues.publish('jobs', { body })));
    const jobs = [];
    await queues.work('jobs', (job) => jobs.push(job) && cluster.sleep(100_000), { concurrency: 2 });
    await cluster.until(() => jobs.length === 2);

    const leader = cluster.engine(1).shards.all[0].handle.local;
    const submit = vi.spyOn(leader, 'submit').mockRejectedValue(new VarveError('DISK_FULL', 'no space left'));
    const results = Promise.all([jobs[0].ack(), jobs[1].reject('no address')]);
    await cluster.sleep(20_000);
    submit.mockRestore();
    expect(await results).toEqual([true, true]);
    expect(await queues.stats('jobs')).toMatchObject({ ready: 0, unacknowledged: 0 });
    expect(events).toEqual([]);
  }));

test('close waits for a result through a pause of 4 s, but not for an idle worker of a cluster that is down', () =>
  simulate(1, async (cluster) => {
    const [busy, idle] = await Promise.all([cluster.queueClient(), cluster.queueClient()]);
    await Promise.all([
      busy.queues.declare('jobs'),
      busy.queues.publish('jobs', { body: 'one' }),
      idle.queues.declare('none'),
    ]);
    await idle.queues.work('none', () => {});
    const job = await new Promise((resolve) =>
      busy.queues.work('jobs', (job) => resolve(job) ?? cluster.sleep(100_000)),
    );

    const { process } = cluster.sim(1).machine;
    process.pause();
    void cluster.sleep(4000).then(() => process.resume());
    expect(await Promise.all([job.ack(), busy.queues.close()])).toEqual([true, undefined]);
    cluster.sim(1).kill();
    expect(await cluster.time(() => idle.queues.close())).toBeLessThan(2500);
  }));

test.each([
  ['every message', 0, 'TIMEOUT'],
  ['the second half', 2, 'OUTCOME_UNKNOWN'],
])('if a node keeps refusing %s of a batch, after storing %i, the publishes fail with %s', (_, stored, code) =>
  simulate(1, async (cluster) => {
    const { queues } = await cluster.queueClient({ requestTimeoutMs: 5000 });
    await queues.declare('jobs');
    const engine = cluster.engine(1);
    const store = engine.publishAs.bind(engine);
    using publish = vi.spyOn(engine, 'publishAs').mockRejectedValue(new VarveError('OVERLOADED', 'out of memory'));
    for (let i = 0; i < stored; i++) publish.mockImplementationOnce(store);

    const codes = await Promise.all(
      [1, 2, 3, 4].map(() => queues.publish('jobs', { body: 'job' }).catch(({ code }) => code)),
    );
    expect(codes).toEqual(Array(4).fill(code));
    expect(await queues.stats('jobs')).toMatchObject({ ready: stored });
  }),
);

test('DISK_FULL after a part of a batch is stored does not pass for a refusal', () =>
  simulate(1, async (cluster) => {
    const { queues } = await cluster.queueClient();
    await queues.declare('jobs');
    const engine = cluster.engine(1);
    const store = engine.publishAs.bind(engine);
    using _ = vi
      .spyOn(engine, 'publishAs')
      .mockRejectedValue(new VarveError('DISK_FULL', 'no space left'))
      .mockImplementationOnce(store);

    const [first] = await Promise.allSettled([1, 2].map(() => queues.publish('jobs', { body: 'job' })));
    expect(first).toMatchObject({ reason: { code: 'OUTCOME_UNKNOWN' } });
  }));

test('a node of level 12 does not say what it has stored, so its refusals leave the outcome unknown', () =>
  simulate(
    1,
    async (cluster) => {
      const { queues } = await cluster.queueClient({ requestTimeoutMs: 5000 });
      await queues.declare('jobs');
      using _ = vi
        .spyOn(cluster.engine(1), 'publishAs')
        .mockRejectedValue(new VarveError('OVERLOADED', 'out of memory'));
      await expect(queues.publish('jobs', { body: 'job' })).rejects.toMatchObject({ code: 'OUTCOME_UNKNOWN' });
    },
    { featureLevel: 12 },
  ));
