/** Generated programs of an application's calls agree with a plain model in all three forms, through kills of workers and nodes. */
import { cpSync } from 'node:fs';
import { setTimeout as realSleep } from 'node:timers/promises';
import { isDeepStrictEqual } from 'node:util';
import { expect, test } from 'vitest';
import { Prng } from '../../harness/prng.js';
import { openQueues, queueMachines } from '../../src/queue/main.js';
import { seedsOf, sized } from '../size.js';
import { temporaryDirectory } from '../temporary-directory.js';
import { simulate } from './simulate.js';

const SETTINGS = { maxDeliveries: 2, backoffMs: [0], maxLength: 6 };
const CONCURRENCY = 3;
const FOR_GOOD_MS = 86_400_000;
const STEPS = 150;

/** Each job is 'ready', 'delayed', 'put back' or 'running', until it is done, removed or in `failed`. */
class Model {
  jobs = [];
  running = [];
  failed = [];

  inState = (...states: string[]) => this.jobs.filter(({ state }) => states.includes(state));
  waiting = (id: string) => this.inState('ready', 'delayed', 'put back').find(({ heldId }) => heldId === id);
  ready = () => this.inState('ready').sort((a, b) => b.message.priority - a.message.priority);

  remove(job) {
    this.jobs = this.jobs.filter((each) => each !== job);
  }

  publish(message, heldId = message.id) {
    const rival = heldId && this.waiting(heldId);
    if (rival) return isDeepStrictEqual(rival.message, message) || 'DUPLICATE_ID';
    if (this.ready().length >= SETTINGS.maxLength) return 'QUEUE_FULL';
    for (const job of this.jobs) if (job.heldId === heldId) job.heldId = undefined;
    this.jobs.push({ message, heldId, failures: 0, state: message.delayMs ? 'delayed' : 'ready' });
    return true;
  }

  end(job, outcome: string) {
    this.running = this.running.filter((each) => each !== job);
    job.state = outcome === 'requeue' ? 'put back' : 'ready';
    const hasFailed = outcome === 'reject' || (outcome === 'throw' && ++job.failures === SETTINGS.maxDeliveries);
    if (hasFailed) this.failed = [...this.failed, job.message].sort((a, b) => b.priority - a.priority);
    if (hasFailed || outcome === 'return') this.remove(job);
  }

  dispatch() {
    for (const job of this.ready()) {
      const { group } = job.message;
      const isBlocked = group && this.inState('running', 'put back').some(({ message }) => message.group === group);
      if (isBlocked || this.running.length === CONCURRENCY) continue;
      job.state = 'running';
      this.running.push(job);
    }
  }
}

/** @param form `open` gives the queues of a new process, and `kill` ends that process */
async function runProgram(seed: number, form) {
  const [random, model] = [new Prng(seed), new Model()];
  const bodies = (jobs) => jobs.map(({ message }) => `${message.body}`);
  const seen = new Set();
  let [queues, started, last] = [undefined, new Map(), undefined];
  const work = () => {
    const own = new Map();
    started = own;
    const handler = (job) => new Promise((resolve, reject) => own.set(`${job.message.body}`, { job, resolve, reject }));
    return queues.work('jobs', handler, { concurrency: CONCURRENCY, onError() {} });
  };
  const agree = async (what: string, workers = 1) => {
    const expected = {
      ready: bodies(model.ready()),
      delayed: bodies(model.inState('delayed', 'put back')).sort(),
      running: bodies(model.running).sort(),
      held: model.running.length,
      workers,
      failed: model.failed.map(({ body }) => body),
    };
    for (let waits = 0; ; waits++) {
      const { unacknowledged, consumers } = await queues.stats('jobs');
      const found = {
        ready: bodies(await queues.peek('jobs', 1000)),
        delayed: bodies(await queues.peek('jobs', 1000, { state: 'delayed' })).sort(),
        running: [...started.keys()].sort(),
        held: unacknowledged,
        workers: consumers,
        failed: bodies(await queues.peek('jobs/failed', 1000)),
      };
      if (waits === 250 || isDeepStrictEqual(found, expected)) return expect(found, what).toEqual(expected);
      await form.sleep(waits);
    }
  };
  const id = () => `id-${random.below(5)}`;
  const actions = {
    async publish(step: number) {
      const fresh = {
        body: `job ${step}`,
        id: random.pick([undefined, id(), id()]),
        group: random.pick([undefined, 'a', 'b', 'c']),
        priority: random.pick([0, 0, 1, 200]),
        delayMs: random.chance(0.1) ? FOR_GOOD_MS : undefined,
      };
      // A job is repeated only while it waits, so that its body names one job.
      last = last?.id && model.waiting(last.id)?.message === last && random.chance(0.3) ? last : fresh;
      const result = await queues.publish('jobs', last).catch(({ code }) => code);
      expect(result).toBe(model.publish(last));
      seen.add(result);
    },
    async end() {
      if (model.running.length === 0) return;
      const [modelled, outcome] = [
        random.pick(model.running),
        random.pick(['return', 'return', 'throw', 'throw', 'reject', 'requeue']),
      ];
      const { job, resolve, reject } = started.get(modelled.message.body);
      started.delete(modelled.message.body);
      if (outcome === 'throw') reject(new Error('failed'));
      else resolve({ reject: () => job.reject('no'), requeue: () => job.requeue(FOR_GOOD_MS) }[outcome]?.());
      model.end(modelled, outcome);
    },
    async remove() {
      const wanted = id();
      const job = model.waiting(wanted);
      expect((await queues.findJob('jobs', wanted))?.message.body.toString()).toBe(job?.message.body);
      expect(await queues.removeJob('jobs', wanted)).toBe(job !== undefined);
      model.remove(job);
    },
    async redrive() {
      if (model.ready().length >= SETTINGS.maxLength) return;
      const wanted = id();
      const message = model.failed.find((each) => each.id === wanted);
      expect(await queues.redrive('jobs/failed', { id: wanted, limit: 1 })).toBe(message ? 1 : 0);
      model.failed = model.failed.filter((each) => each !== message);
      if (message) model.publish(message, null);
    },
    async purge() {
      expect(await queues.purge('jobs')).toBe(model.jobs.length - model.running.length);
      model.jobs = model.inState('running');
    },
    async killWorker() {
      await form.kill();
      queues = await form.open();
      started = new Map();
      for (const job of model.running) model.end(job, 'throw');
      await agree('after a kill', 0);
      await work();
    },
    killNode: () => form.killNode?.(random),
  };

  queues = await form.open();
  await queues.declare('jobs', SETTINGS);
  await work();
  const weights = { publish: 14, end: 9, remove: 3, redrive: 3, purge: 1 };
  const names = Object.entries(weights).flatMap(([name, weight]) => Array(weight).fill(name));
  for (let step = 1; step <= STEPS; step++) {
    const name = step % 60 === 0 ? 'killWorker' : step % 60 === 30 ? 'killNode' : random.pick(names);
    await actions[name](step);
    model.dispatch();
    await agree(`seed ${seed}, step ${step}: ${name}`);
  }
  expect(seen).toContain('DUPLICATE_ID');
  return queues;
}

const SEEDS = seedsOf(sized(1, 10));

test.each(SEEDS)('in a folder (seed %i)', async (seed) => {
  let [directory, queues] = [temporaryDirectory(), undefined];
  const open = async () => (queues = await openQueues({ directory }));
  // A copy of the open folder is what a kill would leave.
  const kill = async () => {
    const copy = temporaryDirectory();
    cpSync(directory, copy, { recursive: true, filter: (path) => !path.endsWith('headroom') });
    directory = copy;
    await queues.close();
  };
  const reopen = async () => {
    await open();
    // The lock proves that the killed process is dead, so its jobs have returned already.
    expect((await queues.stats('jobs').catch(() => undefined))?.unacknowledged ?? 0).toBe(0);
    return queues;
  };
  await (await runProgram(seed, { open: reopen, kill, sleep: realSleep })).close();
});

test.each(['client', 'node'].flatMap((form) => SEEDS.map((seed) => [form, seed])))('on a %s (seed %i)', (form, seed) =>
  simulate(
    3,
    async (cluster) => {
      const restart = async (id: number) => {
        cluster.sim(id).kill();
        await cluster.sleep(1000);
        cluster.sim(id).start();
        await cluster.until(() => cluster.engine(id));
      };
      let killClient = () => {};
      const forms = {
        client: {
          async open() {
            const { queues, kill } = await cluster.queueClient({ leaseMs: 15_000 });
            killClient = kill;
            return queues;
          },
          kill: () => killClient(),
          killNode: (random: Prng) => restart(1 + random.below(3)),
        },
        node: {
          open: () => cluster.engine(1),
          kill: () => restart(1),
          killNode: (random: Prng) => restart(2 + random.below(2)),
        },
      };
      await runProgram(seed, { ...forms[form], sleep: (waits: number) => cluster.sleep(10 * waits) });
    },
    () => ({ machines: queueMachines({ snapshotBytes: 4096, sessionTimeoutMs: 15_000 }) }),
    3_600_000,
  ),
);
