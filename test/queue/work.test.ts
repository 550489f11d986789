/** `work`, and what `consume` does with a handler's promise. */
import { expect, test } from 'vitest';
import { Prng } from '../../harness/prng.js';
import { SimulatedCluster } from '../cluster/simulated-cluster.js';
import { seedsOf, sized } from '../size.js';
import { simulate } from './simulate.js';

const never = new Promise(() => {});
const bodyOf = ({ message }) => `${message.body}`;
const whenAborted = ({ signal }) =>
  new Promise((_, reject) => signal.addEventListener('abort', () => reject(signal.reason)));

async function fill(engine, settings, ...bodies) {
  const { queue } = await engine.declare('jobs', settings);
  await Promise.all(bodies.map((body) => engine.publish([queue], { body: Buffer.from(`${body}`) })));
  return queue;
}

async function deadLetters(engine) {
  const failed = engine.topology.queue('failed');
  return failed === undefined ? [] : await engine.peek(failed, 1000);
}

test('returning acknowledges, and throwing retries with a backoff until a dead letter has the reason', () =>
  simulate(1, async (cluster) => {
    const engine = cluster.engine(1);
    const queue = await fill(engine, { maxDeliveries: 3, deadLetter: { queue: 'failed' } }, 'bad', 'good', 'useless');
    const runs = [];
    const worker = await engine.work('jobs', (job) => {
      runs.push(bodyOf(job));
      if (bodyOf(job) === 'bad') throw `attempt ${job.redeliveries + 1}`;
      if (bodyOf(job) === 'useless') void job.reject('unknown');
    });
    await cluster.sleep(2000);
    expect(runs).toEqual(['bad', 'good', 'useless', 'bad']);
    await cluster.sleep(3000);
    const letters = (await deadLetters(engine)).map((letter) => [bodyOf(letter), letter.message.deadLetterDetail]);
    expect(Object.fromEntries(letters)).toEqual({ useless: 'unknown', bad: 'attempt 3' });
    const logged = cluster.events.filter(({ event }) => event === 'job-failed').map(({ details }) => details.message);
    expect(logged).toEqual(['attempt 1', 'attempt 2', 'attempt 3']);
    expect(await worker.stop()).toBe(true);
    expect(await engine.stats(queue)).toMatchObject({ ready: 0, delayed: 0, unacknowledged: 0, consumers: 0 });
    await expect(engine.work('jbos', () => {})).rejects.toMatchObject({ code: 'UNKNOWN_QUEUE' });
    for (const given of [[queue, () => {}], ['jobs'], ['jobs', () => {}, { concurrency: 0 }]])
      await expect(engine.work(...given)).rejects.toMatchObject({ code: 'INVALID_ARGUMENT' });
  }));

test('the signal aborts at the extended deadline, in an outage, with the queue and with the node, but not in an election', () =>
  SimulatedCluster.run(
    1,
    async (cluster) => {
      const leader = () => cluster.sim(1).node.machine('__queue_shards', 0).leader;
      const id = (leader() % 3) + 1;
      const engine = cluster.engine(id);
      const queue = await fill(engine, { ackTimeoutMs: 30_000 }, 'job');
      const jobs = [];
      const reasons = () => jobs.map(({ signal }) => signal.reason?.code);
      await engine.work('jobs', (job) => jobs.push(job) && whenAborted(job));
      await cluster.until(() => jobs.length === 1);
      expect(await jobs[0].extend(40_000)).toBe(true);
      const former = leader();
      cluster.isolate(former);
      await cluster.sleep(10_000);
      cluster.heal();
      await cluster.sleep(25_000);
      expect(reasons()).toEqual([undefined]);
      await cluster.until(() => jobs.length === 2);
      cluster.isolate(id);
      await cluster.sleep(7000);
      expect(reasons()).toEqual(['TIMEOUT', 'SESSION_EXPIRED']);
      cluster.heal();
      await cluster.until(() => jobs.length === 3);
      await engine.delete(queue);
      await fill(engine, {}, 'job');
      await cluster.until(() => jobs.length === 4);
      await engine.close();
      await cluster.sleep(10);
      expect(reasons().slice(2)).toEqual(['UNKNOWN_QUEUE', 'CLOSED']);
      expect(cluster.events.filter(({ event }) => /^(job|queue-work)-failed/.test(event))).toMatchObject([
        { event: 'job-failed', details: { outcome: 'retried', message: expect.stringContaining('no longer held') } },
      ]);
    },
    { queueShards: 1, topics: [] },
  ));

test('a stop waits for handlers, and returns the jobs that outlast it without counting a failure', () =>
  simulate(1, async (cluster) => {
    const engine = cluster.engine(1);
    const queue = await fill(engine, { maxDeliveries: 1 }, 'slow', 'hung', 'later');
    const jobs = [];
    const handler = (job) => jobs.push(job) && (bodyOf(job) === 'slow' ? cluster.sleep(2000) : never);
    const worker = await engine.work('jobs', handler, { concurrency: 2 });
    await cluster.until(() => jobs.length === 2);
    expect(await worker.stop({ timeoutMs: 5000 })).toBe(false);
    expect(jobs.map(({ signal }) => signal.reason?.code)).toEqual([undefined, 'CLOSED']);
    expect((await engine.peek(queue, 10)).map(bodyOf)).toEqual(['hung', 'later']);
  }));

test('a handler may acknowledge its job in a transaction', () =>
  simulate(1, async (cluster) => {
    const engine = cluster.engine(1);
    const queue = await fill(engine, {}, 1, 2);
    const { queue: next } = await engine.declare('next');
    await engine.work('jobs', (job) =>
      engine.commit({ ack: [job], publish: [{ queues: [next], message: job.message }] }),
    );
    await cluster.sleep(1000);
    expect((await engine.peek(next, 10)).map(bodyOf)).toEqual(['1', '2']);
    expect(await engine.stats(queue)).toMatchObject({ ready: 0, unacknowledged: 0 });
  }));

test.each(seedsOf(sized(4, 100)))(
  'generated workers keep their concurrency, and every job gets a result (seed %i)',
  (seed) =>
    SimulatedCluster.run(
      seed,
      async (cluster) => {
        const random = new Prng(seed);
        const bodies = Array.from({ length: 60 }, (_, i) => `${i}`);
        const settings = { ackTimeoutMs: 2000, maxDeliveries: 3, backoffMs: [300], deadLetter: { queue: 'failed' } };
        const queue = await fill(cluster.engine(1), settings, ...bodies);
        const [done, thrown, reported, signals] = [new Set(), [], [], []];
        const behaviours = [
          () => {},
          () => cluster.sleep(random.below(1500)),
          () => cluster.sleep(2000 + random.below(6000)),
          (job) => job.ack().then(() => cluster.sleep(3000)),
          whenAborted,
          (job) => {
            thrown.push(new Error(`job ${bodyOf(job)} failed`));
            throw thrown.at(-1);
          },
        ];
        async function startWorker(id: number) {
          const state = { concurrency: 1 + random.below(4), running: 0, isStopped: false };
          async function handler(job) {
            if (++state.running > state.concurrency) cluster.fail(new Error(`node ${id} exceeds its concurrency`));
            if (state.isStopped) cluster.fail(new Error(`node ${id} starts a job after its stop`));
            signals.push(job.signal);
            try {
              await behaviours[random.below(behaviours.length)](job);
              done.add(bodyOf(job));
            } finally {
              state.running--;
            }
          }
          const options = { concurrency: state.concurrency, onError: (error) => reported.push(error) };
          const worker = await cluster.engine(id).work('jobs', handler, options);
          return async (timeoutMs: number) => {
            state.isStopped = true;
            const late = cluster.sleep(timeoutMs + 1100).then(() => 'late');
            const result = await Promise.race([worker.stop({ timeoutMs }), late]);
            expect(result).toBe(state.running === 0);
          };
        }
        const restartWorker = (id: number) =>
          startWorker(id).catch(() => cluster.sleep(500).then(() => restartWorker(id)));
        const stops = await Promise.all([1, 2, 3].map(startWorker));
        for (let step = 0; step < 4; step++) {
          await cluster.sleep(random.below(3000));
          const id = 1 + random.below(3);
          const cut = [[], [id], [1, 2, 3]][random.below(3)];
          const isStopping = random.below(2) === 0;
          for (const each of cut) cluster.isolate(each);
          await cluster.sleep(random.below(8000));
          if (isStopping) await stops[id - 1](random.below(4000));
          cluster.heal();
          if (isStopping) stops[id - 1] = await restartWorker(id);
        }
        const engine = cluster.engine(1);
        for (let left = 1; left > 0; ) {
          await cluster.sleep(3000);
          const { ready, delayed, unacknowledged } = await engine.stats(queue);
          left = ready + delayed + unacknowledged;
        }
        await Promise.all(stops.map((stop) => stop(10_000)));
        await cluster.sleep(2000);
        const letters = await deadLetters(engine);
        const dead = new Set(letters.map(bodyOf));
        expect(bodies.filter((body) => !done.has(body) && !dead.has(body))).toEqual([]);
        for (const letter of letters.filter(({ message }) => message.deadLetterReason === 'rejected'))
          expect(letter.message.deadLetterDetail).toMatch(new RegExp(`job ${bodyOf(letter)} failed|no longer held`));
        const timeouts = signals.map(({ reason }) => reason).filter((reason) => reason?.code === 'TIMEOUT');
        expect(reported.filter((error) => !timeouts.includes(error))).toEqual(thrown);
        expect(reported).toHaveLength(thrown.length + timeouts.length);
        expect((await engine.stats(queue)).consumers).toBe(0);
      },
      { queueShards: 1, topics: [], heartbeatMs: 300, electionMs: 1500 },
    ),
);

test('consume counts a handler that has outlasted its delivery, in its prefetch and in drain', () =>
  simulate(1, async (cluster) => {
    const engine = cluster.engine(1);
    const queue = await fill(engine, { ackTimeoutMs: 500, maxDeliveries: 3 }, 'slow');
    let [runs, running, most] = [0, 0, 0];
    async function onDelivery() {
      runs++;
      most = Math.max(most, ++running);
      await cluster.sleep(5000);
      running--;
    }
    const consumer = await engine.consume(queue, { prefetch: 1, onDelivery });
    await cluster.sleep(7000);
    await consumer.drain();
    expect({ runs, most, running }).toEqual({ runs: 2, most: 1, running: 0 });
  }));

test.each([
  ['acknowledges', 1000, (_, delivery) => delivery.ack()],
  ['commits', 1000, (engine, delivery) => engine.commit({ ack: [delivery] })],
  ['lets its delivery time out', 63_000, () => {}],
])('a handler of consume that %s and never ends gets its next message, and can be drained', (_, waitMs, settle) =>
  simulate(1, async (cluster) => {
    const engine = cluster.engine(1);
    const queue = await fill(engine, { ackTimeoutMs: 2000, maxDeliveries: 1 }, 1, 2);
    const got = [];
    async function onDelivery(delivery) {
      got.push(bodyOf(delivery));
      await cluster.sleep(10);
      await settle(engine, delivery);
      await never;
    }
    const consumer = await engine.consume(queue, { prefetch: 1, onDelivery });
    await cluster.sleep(waitMs);
    expect(got).toEqual(['1', '2']);
    await consumer.drain();
  }),
);

test.each([
  ['throws', (parse) => parse],
  ['rejects', (parse) => async (delivery) => parse(delivery)],
])('a handler of consume that %s is reported, and its message is released', (_, wrap) =>
  simulate(1, async (cluster) => {
    const engine = cluster.engine(1);
    const queue = await fill(engine, { maxDeliveries: 2, deadLetter: { queue: 'failed' } }, '{bad', 1, 2);
    const got = [];
    const onDelivery = wrap((delivery) => got.push(JSON.parse(bodyOf(delivery))) && void delivery.ack());
    const consumer = await engine.consume(queue, { prefetch: 1, onDelivery });
    await cluster.sleep(3000);
    await consumer.drain();
    expect([got, (await deadLetters(engine)).map(bodyOf)]).toEqual([[1, 2], ['{bad']]);
    const logged = cluster.events.filter(({ event }) => event === 'queue-work-failed');
    expect(logged.map(({ details }) => /JSON/.test(details.message))).toEqual([true, true]);
  }),
);
