/** A client's jobs belong to its worker: they outlast nodes, and return only when the lease runs out. */
import { expect, test, vi } from 'vitest';
import type { Job } from '../../src/queue/main.js';
import { simulate } from './simulate.js';

const leaderOf = (cluster) => cluster.nodes.find(({ node }) => node?.machine('__queue_shards', 0).local?.isLeading)?.id;

/** A worker whose jobs run until the test finishes them. */
async function holdingWorker(cluster, options = {}, concurrency = 1) {
  const client = await cluster.queueClient(options);
  const runs: { job: Job; text: string; finish(): void }[] = [];
  const handler = (job) => new Promise((finish) => runs.push({ job, text: `${job.message.body}`, finish }));
  await client.queues.declare('jobs');
  return { ...client, runs, worker: await client.queues.work('jobs', handler, { concurrency }) };
}

test('a running job outlasts the kill, the freeze and the restart of its leader, and of all nodes', () =>
  simulate(3, async (cluster) => {
    const first = await holdingWorker(cluster);
    await first.queues.publish('jobs', { body: 'long' });
    await cluster.until(() => first.runs.length === 1);
    const second = await holdingWorker(cluster);

    const killed = cluster.sim(leaderOf(cluster));
    killed.kill();
    await cluster.sleep(40_000);
    killed.start();
    await cluster.sleep(5000);
    const frozen = cluster.sim(leaderOf(cluster)).machine.process;
    frozen.pause();
    await cluster.sleep(40_000);
    frozen.resume();
    for (const node of cluster.nodes) node.kill();
    await cluster.sleep(10_000);
    for (const node of cluster.nodes) node.start();
    await cluster.sleep(40_000);

    expect([first.runs.length, first.runs[0].job.signal.aborted, second.runs.length]).toEqual([1, false, 0]);
    expect(await first.runs[0].job.ack()).toBe(true);
    expect(await second.queues.stats('jobs')).toMatchObject({ ready: 0, unacknowledged: 0, consumers: 2 });
  }));

test.each([1, 2, 3])('a client goes on through the others while node %i runs with a failed disk', (id) =>
  simulate(3, async (cluster) => {
    const { queues, runs, events } = await holdingWorker(cluster);
    await queues.publish('jobs', { body: 'running' });
    await cluster.until(() => runs.length === 1);
    const [counter, publisher, purger] = await Promise.all([1, 2, 3].map(() => cluster.queueClient()));

    cluster.sim(id).faults = ({ operation }) => (operation === 'sync' ? 'EIO' : undefined);
    const published = queues.publish('jobs', { body: 'during' });
    await cluster.until(() => cluster.events.some(({ event }) => event === 'disk-failed'));
    await Promise.all([published, counter.queues.stats('jobs'), publisher.queues.publish('jobs', { body: 'after' })]);
    await cluster.sleep(40_000);
    expect([runs.length, runs[0].job.signal.aborted]).toEqual([1, false]);
    expect(await purger.queues.purge('jobs')).toBe(2);
    expect(await runs[0].job.ack()).toBe(true);
    expect(events).toEqual([]);
  }),
);

test('a process that is blocked for less than its lease keeps its job, and new jobs go to others meanwhile', () =>
  simulate(1, async (cluster) => {
    const blocked = await holdingWorker(cluster, {}, 5);
    await blocked.queues.publish('jobs', { body: 'long' });
    await cluster.until(() => blocked.runs.length === 1);
    const other = await holdingWorker(cluster, {}, 5);
    blocked.process.pause();
    await cluster.sleep(3000);
    for (const body of 'abcd') await other.queues.publish('jobs', { body });
    await cluster.sleep(24_000);
    expect(other.runs.map(({ text, job }) => [text, job.redeliveries])).toEqual([...'abcd'].map((text) => [text, 0]));

    blocked.process.resume();
    await cluster.sleep(1000);
    expect([await blocked.runs[0].job.ack(), blocked.runs.length]).toEqual([true, 1]);
  }));

test.each(['killed', 'frozen', 'cut off'])(
  'the job of a worker that is %s returns after the lease, as an attempt',
  (fault) =>
    simulate(1, async (cluster) => {
      const lost = await holdingWorker(cluster, { leaseMs: 6000 });
      await lost.queues.publish('jobs', { body: 'job' });
      await cluster.until(() => lost.runs.length === 1);
      const other = await holdingWorker(cluster);
      await cluster.sleep(3000);
      ({ killed: lost.kill, frozen: () => lost.process.pause(), 'cut off': () => lost.cut(true) })[fault]();

      const waitedMs = await cluster.time(() => cluster.until(() => other.runs.length === 1));
      expect(waitedMs).toBeGreaterThan(4900);
      expect(waitedMs).toBeLessThan(7500);
      expect(other.runs[0].job).toMatchObject({ failures: 1, redeliveries: 1 });
      if (fault === 'killed') return;

      lost.cut(false);
      if (fault === 'frozen') lost.process.resume();
      await cluster.until(() => lost.runs[0].job.signal.aborted);
      expect([lost.runs[0].job.signal.reason.code, await lost.runs[0].job.ack()]).toEqual(['SESSION_EXPIRED', false]);
      lost.runs[0].finish();
      await other.queues.publish('jobs', { body: 'next' });
      await cluster.until(() => lost.runs.at(-1).text === 'next');
    }),
);

test('a job that kills each of its workers becomes a dead letter', () =>
  simulate(1, async (cluster) => {
    const { queues } = await cluster.queueClient();
    await queues.declare('failed');
    await queues.declare('jobs', { maxDeliveries: 2, deadLetter: { queue: 'failed' } });
    await queues.publish('jobs', { body: 'poison' });
    for (const _ of [1, 2]) {
      const { runs, kill } = await holdingWorker(cluster, { leaseMs: 1000 });
      await cluster.until(() => runs.length === 1);
      kill();
    }
    await cluster.sleep(3000);
    expect(await queues.peek('failed', 5)).toMatchObject([{ message: { deadLetterReason: 'delivery-limit' } }]);
  }));

test('a stop returns unfinished jobs at once, without an attempt, and leaves no session', () =>
  simulate(1, async (cluster) => {
    const stopped = await holdingWorker(cluster, {}, 2);
    for (const body of 'abc') await stopped.queues.publish('jobs', { body });
    await cluster.until(() => stopped.runs.length === 2);
    const stop = stopped.worker.stop({ timeoutMs: 1000 });
    stopped.runs[0].finish();
    expect([await stop, stopped.runs.length]).toEqual([false, 2]);

    const left = await stopped.queues.peek('jobs', 5);
    expect(left.map(({ message, failures }) => `${message.body} ${failures}`)).toEqual(['b 0', 'c 0']);
    await stopped.queues.close();
    expect(cluster.sim(1).node.machine('__queue_shards', 0).local.machine.state.workers.size).toBe(0);
  }));

test('publishes are stored once and in order through kills and freezes of the leader', () =>
  simulate(3, async (cluster) => {
    const { queues } = await cluster.queueClient();
    await queues.declare('jobs');
    const results: Promise<boolean>[] = [];
    for (let round = 0; round < 12; round++) {
      await cluster.until(() => leaderOf(cluster));
      const leader = cluster.sim(leaderOf(cluster));
      for (let i = 0; i < 5; i++) results.push(queues.publish('jobs', { body: `${results.length}` }));
      // The fault strikes before, during and after the write.
      await cluster.sleep(round * 0.7);
      if (round % 2 === 0) leader.kill();
      else leader.machine.process.pause();
      await Promise.all(results);
      if (round % 2 === 0) leader.start();
      else leader.machine.process.resume();
      await cluster.sleep(3000);
    }
    const stored = await queues.peek('jobs', 100);
    expect(stored.map(({ message }) => Number(message.body))).toEqual(results.map((_, i) => i));
  }));

test.each(['the same', 'another'])(
  'a numbered message whose publish failed is stored once, when %s client resends it behind later ones',
  (which) =>
    simulate(1, async (cluster) => {
      const first = await cluster.queueClient({ requestTimeoutMs: 2000 });
      let { queues } = first;
      await queues.declare('jobs');
      const publish = (sequence: number) => queues.publish('jobs', { body: `${sequence}`, producer: 'web', sequence });
      await publish(1);
      first.cut(true);
      // This call ends the connection, so the message never leaves the client.
      await expect(queues.stats('jobs')).rejects.toMatchObject({ code: 'TIMEOUT' });
      await expect(publish(2)).rejects.toMatchObject({ code: 'TIMEOUT' });
      await cluster.sleep(60_000);
      first.cut(false);
      if (which === 'another') ({ queues } = await cluster.queueClient());
      for (const sequence of [3, 4, 2, 1, 2, 3, 4]) await publish(sequence);
      expect((await queues.peek('jobs', 9)).map(({ message }) => Number(message.body))).toEqual([1, 3, 4, 2]);
    }),
);

test("gaps in a producer's numbers cost a shard no memory", () =>
  simulate(1, async (cluster) => {
    const { queues } = await cluster.queueClient();
    await queues.declare('jobs');
    for (let i = 1; i < 20; i++) await queues.publish('jobs', { body: 'job', producer: 'web', sequence: 10 * i });
    const { archive } = cluster.sim(1).node.machine('__queue_shards', 0).local.machine.state;
    expect([...archive.snapshot()]).toEqual([]);
  }));

test('a worker continues with a new queue of its name, and gets a message larger than a response', () =>
  simulate(1, async (cluster) => {
    const { queues, runs } = await holdingWorker(cluster);
    await queues.publish('jobs', { body: 'first' });
    await cluster.until(() => runs.length === 1);
    await queues.delete('jobs');
    await cluster.until(() => runs[0].job.signal.reason?.code === 'UNKNOWN_QUEUE');
    runs[0].finish();

    const body = Buffer.alloc(7 << 20, 'large!!');
    await queues.declare('jobs');
    await expect(queues.publish('jobs', { body })).rejects.toMatchObject({
      code: 'BATCH_TOO_LARGE',
      message: /3145728/,
    });
    await cluster.engine(1).publish('jobs', { body });
    await cluster.until(() => runs.length === 2);
    expect(runs[1].job.message.body.equals(body)).toBe(true);
  }));

test('a redrive does not go on with a new queue of its name', () =>
  simulate(1, async (cluster) => {
    const { queues } = await cluster.queueClient();
    await queues.declare('mail');
    await queues.declare('failed');
    await queues.publish('failed', { body: 'old' });
    // A redrive counts the ready messages before it moves any. The queue is replaced between the two.
    const engine = cluster.engine(1);
    const stats = engine.stats.bind(engine);
    vi.spyOn(engine, 'stats').mockImplementationOnce(async (queue) => {
      const counted = await stats(queue);
      await engine.delete('failed');
      await engine.declare('failed');
      await engine.publish('failed', { body: 'new' });
      return counted;
    });
    await expect(queues.redrive('failed', { to: 'mail' })).rejects.toMatchObject({ code: 'UNKNOWN_QUEUE' });
    expect([await stats('failed'), await stats('mail')]).toMatchObject([{ ready: 1 }, { ready: 0 }]);
  }));

test("a node's limit of workers also bounds their deliveries", () =>
  simulate(
    1,
    async (cluster) => {
      const { queues } = await cluster.queueClient();
      await queues.declare('jobs');
      const work = (concurrency: number) => queues.work('jobs', () => {}, { concurrency });
      await expect(work(10_000_000)).rejects.toMatchObject({ code: 'INVALID_ARGUMENT', message: /65536/ });
      await work(65_536);
      await expect(work(65_536)).rejects.toThrow(/this node serves 1025 workers/);
      await work(100);
    },
    { memoryLimitBytes: 64 << 20 },
  ));

test("a node refuses workers beyond its limit, and a killed process's workers stop counting", () =>
  simulate(
    1,
    async (cluster) => {
      const { queues, kill } = await cluster.queueClient({ leaseMs: 1000 });
      await queues.declare('jobs');
      let refusal: Error | undefined;
      let count = 0;
      while (refusal === undefined) {
        const started = await Promise.allSettled(Array.from({ length: 64 }, () => queues.work('jobs', () => {})));
        refusal = started.find(({ status }) => status === 'rejected')?.reason;
        count += started.filter(({ status }) => status === 'fulfilled').length;
      }
      expect(refusal.message).toMatch(/this node serves \d+ workers/);
      expect(count).toBeLessThan(2048 + 64);
      kill();
      await cluster.sleep(3000);
      expect(await (await holdingWorker(cluster)).queues.stats('jobs')).toMatchObject({ consumers: 1 });
    },
    { memoryLimitBytes: 64 << 20 },
  ));
