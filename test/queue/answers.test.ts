/**
 * Generated programs call the queue engine with outdated handles, passed deadlines and batches of which only some parts apply. Each
 * answer, and what the queues hold afterwards, must be what a small model says. ANSWER_SEEDS=1..1000 chooses the seeds.
 */
import { expect, test } from 'vitest';
import { Prng } from '../../harness/prng.js';
import type { Delivery, Queue } from '../../src/queue/main.js';
import { simulate } from './simulate.js';

const [first, last = first] = (process.env['ANSWER_SEEDS'] ?? '1..8').split('..').map(Number);
const STEPS = 120;
/** The model's time moves in ticks. Deadlines lie in the middle of one, so that the time which the calls take does not matter. */
const TICK_MS = 10_000;
const ACK_TICKS = 1.5;
const MAX_LENGTH = 4;
const MAX_DELIVERIES = 3;
const SETTINGS = {
  ackTimeoutMs: ACK_TICKS * TICK_MS,
  maxLength: MAX_LENGTH,
  overflow: 'reject',
  maxDeliveries: MAX_DELIVERIES,
  deadLetter: { queue: 'failed' },
} as const;

interface Job {
  readonly number: number;
  failures: number;
}

interface Held {
  readonly queue: ModelQueue;
  readonly job: Job;
  readonly delivery: Delivery;
  deadline: number;
}

class ModelQueue {
  readonly handle: Queue;
  isDeleted = false;
  ready: Job[] = [];
  readonly held = new Set<Held>();

  constructor(handle: Queue) {
    this.handle = handle;
  }
}

/** Each step makes its calls on the engine, changes the model, and compares the answers. */
class Program {
  readonly trace: string[] = [];
  readonly #cluster;
  readonly #random: Prng;
  /** Every handle and delivery that the program has ever got, most of which are outdated. */
  readonly #queues: ModelQueue[] = [];
  readonly #deliveries: Held[] = [];
  readonly #deadLetters: string[] = [];
  #tick = 0;
  #lastJob = 0;

  constructor(cluster, seed: number) {
    this.#cluster = cluster;
    this.#random = new Prng(seed);
  }

  get #engine() {
    return this.#cluster.engine(1);
  }

  async run() {
    const { queue: failed } = await this.#engine.declare('failed');
    await this.declare();
    const weights = { declare: 3, publish: 8, take: 8, settle: 6, commit: 4, wait: 2, delete: 1, purge: 1 };
    const steps = Object.entries(weights).flatMap(([name, weight]) => Array(weight).fill(name));
    for (let i = 0; i < STEPS; i++) {
      await this[this.#random.pick(steps)]();
      await this.#compareContents();
    }
    await this.#cluster.sleep(1000);
    const letters = (await this.#engine.peek(failed, 1000)).map(({ message }) =>
      letterOf(`${message.body}`, message.deadLetterReason, message.deadLetterDetail),
    );
    expect(letters.sort()).toEqual(this.#deadLetters.sort());
  }

  async declare() {
    const name = this.#random.pick(['a', 'b', 'c']);
    const { queue, isNew } = await this.#engine.declare(name, SETTINGS);
    const exists = this.#queues.some(({ handle, isDeleted }) => handle.name === name && !isDeleted);
    this.#check(`declare ${name}`, isNew, !exists);
    if (isNew) this.#queues.push(new ModelQueue(queue));
  }

  /** Half of the time a publish follows at once, before any node's topology shows the deletion. */
  async delete() {
    const queue = this.#anyQueue();
    const ifEmpty = this.#random.chance(0.3);
    const answer = answerOf(this.#engine.delete(queue.handle, { ifEmpty }));
    const isRefused = ifEmpty && queue.ready.length > 0;
    const expected = queue.isDeleted ? 'UNKNOWN_QUEUE' : isRefused ? 'QUEUE_NOT_EMPTY' : queue.ready.length;
    if (!isRefused) {
      queue.isDeleted = true;
      queue.ready = [];
      queue.held.clear();
    }
    if (this.#random.chance(0.5)) await this.publish([queue]);
    this.#check(`delete ${queue.handle.id}`, await answer, expected);
  }

  async purge() {
    const queue = this.#anyQueue();
    const expected = queue.isDeleted ? 'UNKNOWN_QUEUE' : queue.ready.splice(0).length;
    this.#check(`purge ${queue.handle.id}`, await answerOf(this.#engine.purge(queue.handle)), expected);
  }

  async publish(targets = this.#someQueues()) {
    const skipDeleted = this.#random.chance(0.2);
    const number = ++this.#lastJob;
    const handles = targets.map(({ handle }) => handle);
    const answer = answerOf(this.#engine.publish(handles, { body: Buffer.from(`${number}`) }, { skipDeleted }));
    const existing = targets.filter(({ isDeleted }) => !isDeleted);
    const withRoom = existing.filter(({ ready }) => ready.length < MAX_LENGTH);
    for (const { ready } of withRoom) ready.push({ number, failures: 0 });
    const isRefused = existing.length < targets.length && !skipDeleted;
    const expected = isRefused ? 'UNKNOWN_QUEUE' : withRoom.length === existing.length;
    this.#check(`publish ${number} to ${handles.map(({ id }) => id)}`, await answer, expected);
  }

  async take() {
    const queue = this.#anyQueue();
    const taken = await answerOf(this.#engine.get(queue.handle));
    const job = queue.ready.shift();
    const seen = taken?.delivery ? `${taken.delivery.message.body} ${taken.delivery.redeliveries}` : taken;
    const expected = queue.isDeleted ? 'UNKNOWN_QUEUE' : job && `${job.number} ${job.failures}`;
    this.#check(`get from ${queue.handle.id}`, seen, expected);
    if (job === undefined) return;
    const held = { queue, job, delivery: taken.delivery, deadline: this.#tick + ACK_TICKS };
    queue.held.add(held);
    this.#deliveries.push(held);
  }

  /** The calls are made in one turn, so that they share a batch. A delivery may be in it twice. */
  async settle() {
    if (this.#deliveries.length === 0) return;
    const calls = Array.from({ length: 1 + this.#random.below(4) }, () => {
      const held = this.#anyDelivery();
      const [method, argument] = this.#random.pick([
        ['ack'],
        ['release'],
        ['requeue'],
        ['reject'],
        ['reject', `reason ${this.trace.length}`],
        ['extend'],
        ['extend', 0.5 * TICK_MS],
        ['extend', 3.5 * TICK_MS],
      ]);
      const expected = held.queue.held.has(held);
      if (expected) this.#apply(held, method, argument);
      return { name: `${method} ${held.job.number}`, answer: held.delivery[method]?.(argument), expected };
    });
    for (const { name, answer, expected } of calls) this.#check(name, await answer, expected);
  }

  async commit() {
    const targets = this.#random.chance(0.8) ? this.#someQueues() : [];
    const held = this.#deliveries.length > 0 && this.#random.chance(0.7) ? this.#anyDelivery() : undefined;
    const outcome = this.#random.pick(['ack', 'release', 'reject']);
    const number = ++this.#lastJob;
    const publish = [{ queues: targets.map(({ handle }) => handle), message: { body: Buffer.from(`${number}`) } }];
    const answer = await answerOf(this.#engine.commit({ publish, [outcome]: held ? [held.delivery] : [] }));
    const isHeld = held?.queue.held.has(held);
    const applies =
      isHeld !== false && targets.every(({ isDeleted, ready }) => !isDeleted && ready.length < MAX_LENGTH);
    if (isHeld) this.#apply(held, applies ? outcome : 'release');
    if (applies) for (const { ready } of targets) ready.push({ number, failures: 0 });
    const name = `commit ${number} to ${targets.map(({ handle }) => handle.id)}, ${outcome} ${held?.job.number}`;
    this.#check(name, answer, applies ? undefined : 'TRANSACTION_ABORTED');
  }

  async wait() {
    this.trace.push('wait');
    await this.#cluster.sleep(TICK_MS);
    this.#tick++;
    for (const held of this.#queues.flatMap((queue) => [...queue.held]))
      if (held.deadline < this.#tick) this.#apply(held, 'release');
  }

  #apply(held: Held, method: string, argument?) {
    const { queue, job } = held;
    if (method === 'extend') {
      held.deadline = Math.max(held.deadline, this.#tick + (argument === undefined ? ACK_TICKS : argument / TICK_MS));
      return;
    }
    queue.held.delete(held);
    if (method === 'ack') return;
    if (method === 'release') job.failures++;
    if (method === 'reject') this.#deadLetters.push(letterOf(job.number, 'rejected', argument));
    else if (job.failures >= MAX_DELIVERIES) this.#deadLetters.push(letterOf(job.number, 'delivery-limit'));
    else queue.ready = [...queue.ready, job].sort((a, b) => a.number - b.number);
  }

  async #compareContents() {
    for (const { handle, ready, held } of this.#queues.filter(({ isDeleted }) => !isDeleted)) {
      const [messages, stats] = await Promise.all([this.#engine.peek(handle, 100), this.#engine.stats(handle)]);
      const seen = [messages.map(({ message }) => Number(message.body)), stats.unacknowledged];
      expect(seen, `queue ${handle.id} after ${this.#recent}`).toEqual([ready.map(({ number }) => number), held.size]);
    }
  }

  #check(call: string, seen: unknown, expected: unknown) {
    this.trace.push(`${call} -> ${expected}`);
    expect(seen, this.#recent).toBe(expected);
  }

  get #recent(): string {
    return this.trace.slice(-12).join('\n');
  }

  #anyQueue(): ModelQueue {
    const existing = this.#queues.filter(({ isDeleted }) => !isDeleted);
    return this.#random.pick(existing.length > 0 && this.#random.chance(0.8) ? existing : this.#queues);
  }

  #someQueues(): ModelQueue[] {
    return [...new Set(Array.from({ length: 1 + this.#random.below(2) }, () => this.#anyQueue()))];
  }

  #anyDelivery(): Held {
    return this.#random.pick(this.#deliveries.slice(-5));
  }
}

const answerOf = (call: Promise<unknown>) => call.catch((error) => error.code ?? error);
const letterOf = (body: unknown, reason: string, detail?: string) => `${body} ${reason} ${detail}`;

test.each(Array.from({ length: last - first + 1 }, (_, i) => first + i))(
  'the answers in program %i are true for their own items',
  (seed) => simulate(1, (cluster) => new Program(cluster, seed).run(), { queueShards: 2 }),
);

test('a publish or a transaction to a deleted queue fails too, and says what to do', () =>
  simulate(1, async (cluster) => {
    const engine = cluster.engine(1);
    const { queue } = await engine.declare('jobs');
    await engine.delete(queue);
    const { queue: again } = await engine.declare('jobs');
    const message = { body: Buffer.from('job') };
    const advice = expect.stringMatching(/"jobs" has been deleted.*declare\(\)/);
    const failures = [engine.publish([queue], message), engine.commit({ publish: [{ queues: [queue], message }] })];
    expect(await Promise.all(failures.map((call) => call.catch((error) => error)))).toMatchObject([
      { code: 'UNKNOWN_QUEUE', message: advice },
      { code: 'TRANSACTION_ABORTED', message: advice },
    ]);
    await engine.publish([again], message);
    const { delivery } = await engine.get(again);
    expect(await answerOf(engine.commit({ ack: [delivery], release: [delivery] }))).toBe('INVALID_ARGUMENT');
    expect(await delivery.reject('dropped')).toBe(true);
  }));
