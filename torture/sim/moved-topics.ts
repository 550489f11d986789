/**
 * Topics of one, two and three replicas, which are written to while an operator moves them and self-healing repairs them. It uses only
 * the public clients, so it runs against simulated and real nodes alike.
 */
import type { Prng } from '../../harness/prng.js';
import { type Environment, sleep } from '../../src/system/environment.js';
import { Admin, Consumer, Producer, VarveError } from '../../src/main.js';
import type { Transport } from '../../src/rpc/transport.js';
import { RunError } from '../outcome/outcome.js';

const MIB = 2 ** 20;
const REPLICAS = [1, 2, 3, 3];
/** The first topic of three replicas begins with large records, so that a throttled copy of it lasts long enough to meet a fault. */
const LARGE = { index: 2, records: 3, bytes: MIB / 2 };

export interface MovedTopicsParts {
  readonly brokers: readonly string[];
  readonly nodeIds: readonly number[];
  readonly runtime: { readonly environment: Environment; readonly transport: Transport };
  readonly random: Prng;
  count(what: string): void;
  note(line: string): void;
}

export class MovedTopics {
  readonly admin: Admin;
  /** Each topic has one partition. `keys` are those of its acknowledged records, by offset. */
  readonly topics = REPLICAS.map((replicas, i) => ({ topic: `moved${i}`, replicas, keys: new Map<number, string>() }));
  readonly #parts: MovedTopicsParts;
  readonly #producer: Producer;

  constructor(parts: MovedTopicsParts) {
    this.#parts = parts;
    this.admin = new Admin({ brokers: parts.brokers }, parts.runtime);
    this.#producer = new Producer({ brokers: parts.brokers }, parts.runtime);
  }

  /** @returns false if it must be called again */
  async create(): Promise<boolean> {
    for (const { topic, replicas } of this.topics) {
      const created = this.admin.createTopic(topic, { replicas, flush: 'sync', segmentBytes: MIB });
      if (
        !(await created.then(
          () => true,
          (error: VarveError) => error.code === 'TOPIC_EXISTS' || refused(error),
        ))
      )
        return false;
    }
    return true;
  }

  async write(isStopped: () => boolean, pauseMs: number): Promise<void> {
    const { random, runtime, count } = this.#parts;
    const writers = this.topics.map(async ({ topic, keys }, index) => {
      for (let i = 0; i === 0 || !isStopped(); i++) {
        const isLarge = index === LARGE.index && i < LARGE.records;
        const sent = await this.#producer
          .send({ topic, key: `${i}`, value: Buffer.alloc(isLarge ? LARGE.bytes : 100) })
          .catch(refused);
        if (sent && keys.has(sent.offset))
          throw new RunError('correctness', `${topic}-0: offset ${sent.offset} was acknowledged twice`);
        if (sent) keys.set(sent.offset, `${i}`);
        if (sent) count('acknowledged');
        if (!isLarge) await sleep(runtime.environment, random.below(2 * pauseMs));
      }
    });
    await Promise.all(writers);
  }

  /** Runs one random command. The operator interrupts it after a random time, and never repeats it. */
  async operate(): Promise<void> {
    const { random, nodeIds, runtime, count, note } = this.#parts;
    const { topic, replicas } = random.pick(this.topics);
    const left = [...nodeIds];
    const nodes = Array.from({ length: replicas }, () => left.splice(random.below(left.length), 1)[0]!);
    const interrupt = new AbortController();
    const { signal } = interrupt;
    const commands = {
      moves: () => this.admin.moveReplicas(topic, 0, nodes, { signal, throttle: MIB }),
      drains: () => this.admin.drainNode(nodes[0]!, { signal, throttle: 4 * MIB }),
      balances: () => this.admin.balance({ signal }),
    };
    const kind = random.pick(['moves', 'moves', 'moves', 'drains', 'drains', 'balances'] as const);
    note(`the operator ${kind}: ${topic}, nodes ${nodes}`);
    count(kind);
    const timer = runtime.environment.after(random.below(random.pick([500, 5000])), () => interrupt.abort());
    await commands[kind]().catch((error: unknown) =>
      error === signal.reason ? count('interrupted commands') : refused(error),
    );
    runtime.environment.cancel(timer);
  }

  /** What is left to do; empty once nothing moves, and each topic has exactly its replicas, all working. */
  async unsettled(): Promise<string> {
    const healing = await this.admin.describeHealing().catch(refused);
    if (!healing) return 'the controller does not answer';
    const { running, planned, requested = [], obstacles } = healing;
    if ([running, planned, requested, obstacles].flat().length > 0) return JSON.stringify(healing);
    for (const { topic, replicas } of this.topics) {
      const found = await this.admin.describePartition(topic, 0).catch(refused);
      if (!found) return `${topic}-0 does not answer`;
      const isWorking = found.replicas.every(
        ({ role, state }) => role === 'voter' && /^(leading|following)$/.test(state),
      );
      if (!isWorking || found.replicas.length !== replicas) return `${topic}-0 is ${JSON.stringify(found)}`;
    }
    return '';
  }

  /** @throws RunError correctness unless every acknowledged record is at its offset */
  async check(): Promise<void> {
    const { brokers, runtime } = this.#parts;
    for (const { topic, keys } of this.topics) {
      const { offset: last } = await this.#producer.send({ topic, value: 'end' });
      const consumer = new Consumer({ brokers, topic, from: 'earliest' }, runtime);
      const stored: string[] = [];
      try {
        while (stored.length <= last) for (const { offset, key } of await consumer.poll()) stored[offset] = `${key}`;
      } finally {
        await consumer.close();
      }
      for (const [offset, key] of keys)
        if (stored[offset] !== key)
          throw new RunError('correctness', `${topic}-0: the acknowledged offset ${offset} is lost`);
    }
  }

  async close(): Promise<void> {
    await Promise.all([this.admin.close(), this.#producer.close()]);
  }
}

/** Swallows the errors that faults may cause. */
function refused(error: unknown): false {
  if (error instanceof VarveError && !['INVARIANT_BROKEN', 'PROTOCOL_ERROR'].includes(error.code)) return false;
  throw error;
}
