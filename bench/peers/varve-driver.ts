/**
 * The load driver for Varve's own client (tools/peers/README.md), with the loops of Load.java. Options of `create`: `partitions`
 * and `flush`. `call` chooses between `enqueue` and `send` in `start`, and between `poll` and `iterate` in `consume`.
 */
import { readFileSync } from 'node:fs';
import { performance } from 'node:perf_hooks';
import { createInterface } from 'node:readline';
import { setTimeout as delay } from 'node:timers/promises';
import { Admin, Consumer, type ConsumerRecord, type FlushMode, Producer, type SendCallback } from '../../src/main.js';
import { latencyHistogram } from '../load/load.js';
import { latencyMs } from '../result/summary.js';
import type { Fields, Reply } from './driver-process.js';

interface Topic {
  readonly brokers: readonly string[];
  readonly topic: string;
  readonly partitions: number;
}

/** A running load, which counts records from its start until `stop`. */
class Load {
  running = true;
  records = 0;
  /** Settles when the loop has ended and its client is closed. */
  #ended: Promise<void> | undefined;
  readonly #latencyUs = latencyHistogram();
  /** Records that were due before this moment count for latency, even if they are acknowledged later. */
  #measuredUntilMs = Number.NEGATIVE_INFINITY;

  run(loop: Promise<unknown>, client: Producer | Consumer): this {
    this.#ended = loop.then(() => client.close());
    // Avoid an unhandled rejection: `stop` reports the error.
    this.#ended.catch(() => {});
    return this;
  }

  /** Counts an acknowledged record and records its latency. @returns the current time */
  acknowledge(dueMs: number): number {
    const nowMs = performance.now();
    this.records++;
    if (dueMs < this.#measuredUntilMs) this.#latencyUs.recordValue(1 + Math.floor((nowMs - dueMs) * 1000));
    return nowMs;
  }

  async measure(ms: number): Promise<Fields> {
    this.#latencyUs.reset();
    this.#measuredUntilMs = Number.POSITIVE_INFINITY;
    const [before, startMs] = [this.records, performance.now()];
    await delay(ms);
    this.#measuredUntilMs = performance.now();
    return { records: this.records - before, seconds: (this.#measuredUntilMs - startMs) / 1000 };
  }

  async stop(): Promise<Fields> {
    this.running = false;
    await this.#ended;
    return { acknowledged: this.records, ...latencyMs(this.#latencyUs) };
  }
}

async function produce({ brokers, topic, partitions }: Topic, fields: Reply): Promise<Load> {
  const [file, size] = [readFileSync(fields['records']!), Number(fields['recordBytes'])];
  const values = Array.from({ length: file.length / size }, (_, i) => file.subarray(i * size, (i + 1) * size));
  const window = Number(fields['window']);
  const producer = new Producer({ brokers });
  const load = new Load();
  let sent = 0;
  const next = () => ({ topic, partition: sent % partitions, value: values[sent++ % values.length]! });
  await Promise.all(Array.from({ length: partitions }, () => producer.send(next())));

  /** When each slot of the window became free. A typed array avoids boxing these numbers on the heap. */
  const freeMs = new Float64Array(window);
  const sending = async (_: unknown, slot: number): Promise<void> => {
    freeMs[slot] = performance.now();
    while (load.running) {
      await producer.send(next());
      freeMs[slot] = load.acknowledge(freeMs[slot]!);
    }
  };
  const enqueuing = (): Promise<void> =>
    new Promise((resolve, reject) => {
      let busy = window;
      const enqueue = (done: SendCallback): void => {
        if (!producer.enqueue(next(), done)) reject(new Error("the window exceeds the producer's buffer"));
      };
      for (let slot = 0; slot < window; slot++) {
        freeMs[slot] = performance.now();
        enqueue(function done(error) {
          if (error !== null) return reject(error);
          freeMs[slot] = load.acknowledge(freeMs[slot]!);
          if (load.running) enqueue(done);
          else if (--busy === 0) resolve();
        });
      }
    });
  const atRate = async (intervalMs: number): Promise<void> => {
    let failure: Error | undefined;
    let started = 0;
    for (const startMs = performance.now(); load.running && failure === undefined; await delay(1)) {
      const due = (performance.now() - startMs) / intervalMs;
      for (; started < due && started - load.records < window; started++) {
        const dueMs = startMs + started * intervalMs;
        const done = (error: Error | null): void => {
          if (error === null) load.acknowledge(dueMs);
          else failure ??= error;
        };
        if (!producer.enqueue(next(), done)) break;
      }
    }
    await producer.flush();
    if (failure !== undefined) throw failure;
  };

  if (fields['rate'] !== undefined) return load.run(atRate(1000 / Number(fields['rate'])), producer);
  if (fields['call'] === 'send') return load.run(Promise.all(Array.from({ length: window }, sending)), producer);
  return load.run(enqueuing(), producer);
}

async function consume({ brokers, topic }: Topic, stored: number, call: string | undefined): Promise<Load> {
  // Keep `maxWaitMs` short, so that a long poll at the end of the topic does not delay the fetch after a rewind.
  const consumer = new Consumer({ brokers, topic, maxWaitMs: 1 });
  const load = new Load();
  while ((await consumer.poll()).length === 0);
  const take = ({ value }: ConsumerRecord): void => {
    if (!value?.length) throw new Error('an empty record');
    load.records++;
  };
  const polling = async (end: number): Promise<void> => {
    while (load.running && load.records < end) for (const record of await consumer.poll()) take(record);
  };
  const iterating = async (end: number): Promise<void> => {
    for await (const record of consumer) {
      take(record);
      if (!load.running || load.records === end) return;
    }
  };
  const passes = async (): Promise<void> => {
    while (load.running) {
      consumer.seek(0);
      await (call === 'iterate' ? iterating : polling)(load.records + stored);
    }
  };
  return load.run(passes(), consumer);
}

class Driver {
  #brokers: readonly string[] = [];
  #admin: Admin | undefined;
  #load: Load | undefined;
  readonly #topics = new Map<string, Topic>();

  async handle(request: string, fields: Reply): Promise<Fields | undefined> {
    const name = fields['topic']!;
    const topic = this.#topics.get(name)!;
    switch (request) {
      case 'connect':
        await this.#admin?.close();
        this.#brokers = fields['address']!.split(',');
        this.#admin = new Admin({ brokers: this.#brokers });
        return { nodes: (await this.#admin.metadata()).nodes.length };
      case 'create': {
        const partitions = Number(fields['partitions'] ?? 1);
        await this.#admin!.createTopic(name, { partitions, flush: fields['flush'] as FlushMode, offsets: 'dense' });
        return void this.#topics.set(name, { brokers: this.#brokers, topic: name, partitions });
      }
      case 'start':
        this.#load = await produce(topic, fields);
        return undefined;
      case 'consume':
        this.#load = await consume(topic, await this.#count(topic), fields['call']);
        return undefined;
      case 'measure':
        return this.#load!.measure(Number(fields['ms']));
      case 'stop':
        return this.#load!.stop();
      case 'count':
        return { records: await this.#count(topic) };
      case 'delete':
        return void (await this.#admin!.deleteTopic(name));
      default:
        throw new Error(`unknown request ${request}`);
    }
  }

  /** Counts records by summing end offsets, which works because offsets have no gaps and nothing is deleted. */
  async #count({ topic, partitions }: Topic): Promise<number> {
    const ends = Array.from({ length: partitions }, (_, i) => this.#admin!.listOffsets(topic, i, 'latest'));
    return (await Promise.all(ends)).reduce((sum, { offset }) => sum + offset, 0);
  }
}

const driver = new Driver();
for await (const line of createInterface({ input: process.stdin })) {
  const [request, query] = line.split(' ');
  const [status, fields] = await driver.handle(request!, Object.fromEntries(new URLSearchParams(query))).then(
    (reply) => ['ok', reply] as const,
    (error: Error) => ['error', { message: error.message }] as const,
  );
  process.stdout.write(`${status} ${new URLSearchParams(fields as Record<string, string>)}\n`);
}
process.exit(0);
