/** The program in each node of a queue simulation: it publishes, consumes, runs transactions and changes the topology. */
import assert from 'node:assert/strict';
import { sleep } from '../../src/system/environment.js';
import { decodeRead, type Node, VarveError } from '../../src/main.js';
import {
  type Delivery,
  type Message,
  openQueues,
  type Queue,
  type QueueEngine,
  type QueueSettings,
} from '../../src/queue/main.js';
import type { World } from './workloads.js';
import { isCommitted, type QueueLedger } from '../queue/queue-ledger.js';

export const SHARDS = 2;
export const DEAD = 'dead';
/** The topic that receives half messages (RocketMQ's transactional messages) once they commit. */
export const TOPIC = 'committed';
const deadLetter = { queue: DEAD };
/** The workload's queues and their settings. `input` is consumed by transactions, which publish to both outputs. */
const QUEUES = {
  ordered: { singleActiveConsumer: true },
  work: { deadLetter, maxDeliveries: 3, backoffMs: [0, 300], maxPriority: 2, ackTimeoutMs: 2500 },
  limited: { deadLetter, maxLength: 4, ttlMs: 1500 },
  input: { maxLength: 20, overflow: 'reject', ackTimeoutMs: 2500 },
  'output-a': {},
  'output-b': {},
  'output-c': {},
  /** This queue's consumers use filters. */
  filtered: { maxPriority: 1, stickyGroups: true },
  half: { tickets: true, backoffMs: [300], deadLetter: { router: TOPIC } },
  [DEAD]: {},
} as const satisfies Record<string, QueueSettings>;
type Name = keyof typeof QUEUES;
const TARGETS: readonly Name[] = ['ordered', 'work', 'limited', 'input', 'filtered'];
const OUTPUTS: readonly Name[] = ['output-a', 'output-b', 'output-c'];
const EXPECTED: ReadonlySet<string> = new Set([
  'OUTCOME_UNKNOWN',
  'SESSION_EXPIRED',
  'TIMEOUT',
  'CLOSED',
  'TRANSACTION_ABORTED',
  'UNKNOWN_QUEUE',
  'DISK_FULL',
]);
/** Errors expected from the engine's background work. */
const REPORTED: ReadonlySet<string> = new Set(['DISK_FULL', 'DISK_FAILED']);

export interface QueueCluster {
  readonly ledger: QueueLedger;
  /** The engines of the running nodes. */
  engines(): QueueEngine[];
  newId(): number;
}

export class QueueClient {
  engine: QueueEngine | undefined;
  /** The client has stopped publishing and has no request in flight. */
  isDone = false;
  readonly #node: Node;
  readonly #world: World;
  readonly #cluster: QueueCluster;
  readonly #queues = new Map<Name, Queue>();

  constructor(node: Node, world: World, cluster: QueueCluster) {
    this.#node = node;
    this.#world = world;
    this.#cluster = cluster;
    void this.#attempt(() => this.#start());
  }

  /** Reads the whole topic, once a leader answers. */
  async readTopic(): Promise<string[]> {
    const partition = this.#node.partition(TOPIC, 0, { forward: true });
    for (;;) {
      try {
        const { offset: end } = (await partition.offsetFor('end'))!;
        const texts: string[] = [];
        for (let offset = 0; offset < end; ) {
          const read = await partition.read(offset);
          for (const { value } of await decodeRead(read)) texts.push(`${value}`);
          offset = read.nextOffset;
        }
        return texts;
      } catch (error) {
        if (!(error as VarveError).retriable) throw error;
        await this.#sleep(200);
      }
    }
  }

  /** Declares a queue and publishes to it, then moves the message to queues of both shards in one transaction. */
  async probe(): Promise<void> {
    const engine = this.engine!;
    const roundTrip = async (): Promise<void> => {
      const text = `${this.#cluster.newId()}`;
      const { queue } = await engine.declare(`probe ${text}`);
      await engine.publish([queue], { body: Buffer.from(text) });
      const { delivery } = (await engine.get(queue))!;
      await engine.commit({ publish: [{ queues: this.#named(OUTPUTS), message: delivery.message }], ack: [delivery] });
    };
    while (!(await this.#attempt(roundTrip))) await this.#sleep(200);
  }

  async #start(): Promise<void> {
    const onError = (error: Error): void => {
      if (!REPORTED.has((error as VarveError).code)) this.#world.fail(error);
    };
    await this.#repeatUntil(
      () => this.engine !== undefined,
      async () => {
        this.engine = await openQueues(this.#node, { shards: SHARDS, onError });
      },
    );
    this.engine!.route(TOPIC, ({ message }) => ({
      partition: this.#node.partition(TOPIC, 0, { forward: true }),
      record: { value: message.body },
    }));
    const names = Object.keys(QUEUES) as Name[];
    const declare = async (name: Name) =>
      this.#queues.set(name, (await this.engine!.declare(name, QUEUES[name])).queue);
    await this.#repeatUntil(
      () => this.#queues.size === names.length,
      () => Promise.all(names.map(declare)),
    );
    for (const name of names)
      void this.#repeatUntil(
        () => false,
        () => this.#consume(name),
      );
    const isStopped = (): boolean => this.#world.isStopped;
    await Promise.all([
      this.#repeatUntil(isStopped, () => this.#publish()),
      this.#repeatUntil(isStopped, () => this.#bind()),
      this.#repeatUntil(isStopped, () => Promise.all([this.#deposit(), this.#deposit(), this.#deposit()])),
    ]);
    this.isDone = true;
  }

  /** Publishes one numbered stream of messages, and ends it after the first failure. */
  async #publish(): Promise<void> {
    const [{ random }, { ledger }] = [this.#world, this.#cluster];
    const stream = this.#cluster.newId();
    const calls: Promise<boolean>[] = [];
    let hasFailed = false;
    for (let number = 0; number < 30 && !hasFailed && !this.#world.isStopped; number++) {
      const text = `${stream}.${number}`;
      const names = TARGETS.filter(() => random.chance(0.5));
      const isPlain = names.includes('ordered');
      const message = {
        body: Buffer.from(text.padEnd(random.chance(0.005) ? 600_000 : random.below(500))),
        priority: random.below(3),
        ...(!isPlain && random.chance(0.2) && { delayMs: random.below(2000) }),
        ...(!isPlain && random.chance(0.3) && { group: `${random.below(3)}` }),
      };
      const call = this.#attempt(async () => {
        const isAccepted = await this.engine!.publish(this.#named(names), message);
        for (const name of names) ledger[isAccepted || name !== 'input' ? 'confirmed' : 'forbidden'](name, text);
      });
      calls.push(call);
      void call.then((isDone) => (hasFailed ||= !isDone));
      if (random.chance(0.4)) await this.#sleep(1200);
    }
    await Promise.all(calls);
  }

  /** Sends a half message (one that stays invisible until committed). Its id decides the outcome; some wait for the transaction check. */
  async #deposit(): Promise<void> {
    const [{ random }, { ledger }] = [this.#world, this.#cluster];
    const text = `${this.#cluster.newId()}`;
    const message = { body: Buffer.from(text), delayMs: random.below(2000) };
    const ticket = await this.engine!.deposit(this.#queues.get('half')!, message);
    ledger.deposited(text);
    await this.#sleep(500);
    if (random.chance(0.7)) await this.#decide(ticket, text);
  }

  #decide(ticket: number, text: string): Promise<boolean> {
    return this.engine!.decide(this.#queues.get('half')!, ticket, isCommitted(text) ? 'commit' : 'rollback');
  }

  /** Consumes from a queue with one consumer, or with one `get`. */
  async #consume(name: Name): Promise<void> {
    const { random } = this.#world;
    const queue = this.#queues.get(name)!;
    if (name === 'work' && random.chance(0.5)) {
      const got = await this.engine!.get(queue);
      if (got !== undefined) await this.#handle(name, got.delivery);
      return;
    }
    const parity = random.below(2);
    const filter = (message: Message): boolean =>
      Number.parseInt(message.body.toString('latin1', 0, 20), 10) % 2 === parity;
    const last = new Map<string, number>();
    let isLost = false;
    const consumer = await this.engine!.consume(queue, {
      prefetch: random.pick([0, 1, 5]),
      filter: name === 'filtered' ? filter : undefined,
      onCancel: () => (isLost = true),
      onDelivery: (delivery) => {
        void this.#attempt(() => this.#handle(name, delivery));
        assert(name !== 'filtered' || filter(delivery.message), `${textOf(delivery)} has passed the wrong filter`);
        if (name !== 'ordered' || delivery.redeliveries > 0) return;
        const [stream, number] = textOf(delivery).split('.');
        assert(Number(number) > (last.get(stream!) ?? -1), `ordered ${stream}.${number} came after a later message`);
        last.set(stream!, Number(number));
      },
    });
    while (!isLost && random.chance(0.9)) {
      if (random.chance(0.1)) consumer.pause();
      await this.#sleep(2000);
      if (random.chance(0.7)) consumer.resume();
    }
    await consumer.cancel();
  }

  async #handle(name: Name, delivery: Delivery): Promise<void> {
    const [{ random }, { ledger }] = [this.#world, this.#cluster];
    const { redeliveries, message } = delivery;
    const text = name === DEAD ? `${message.deadLetterQueue} ${textOf(delivery)}` : textOf(delivery);
    ledger.delivered(name, text, redeliveries);
    if (OUTPUTS.includes(name)) {
      ledger.transformed(text.split('>')[0]!, text);
      ledger.settling('input', text.split('>')[0]!);
      for (const output of OUTPUTS) ledger.confirmed(output, text);
    }
    if (random.chance(0.3)) await this.#sleep(random.chance(0.1) ? 5000 : 300);
    if (!this.#world.isStopped && random.chance(0.15)) {
      await (name === 'work' && random.chance(0.3) ? delivery.reject() : delivery.release());
    } else if (name === 'half') {
      await this.#decide(delivery.ticket!, text);
    } else if (name === 'input') {
      await this.#transform(text, delivery);
    } else {
      ledger.settling(name, text);
      // After a timeout, an acknowledgement has no effect.
      if ((await delivery.ack()) && name !== 'work') ledger.acknowledged(name, text, redeliveries);
    }
  }

  async #transform(input: string, delivery: Delivery): Promise<void> {
    const { ledger } = this.#cluster;
    const output = `${input}>${this.#cluster.newId()}`;
    try {
      await this.engine!.commit({
        publish: [{ queues: this.#named(OUTPUTS), message: { body: Buffer.from(output) } }],
        ack: [delivery],
      });
    } catch (error) {
      if ((error as VarveError).code !== 'TRANSACTION_ABORTED') throw error;
      for (const name of OUTPUTS) ledger.forbidden(name, output);
      this.#world.count('aborts');
      return;
    }
    for (const name of OUTPUTS) ledger.confirmed(name, output);
    ledger.acknowledged('input', input, delivery.redeliveries);
    this.#world.count('commits');
  }

  /** Checks that a completed binding change is visible on every node that may route. */
  async #bind(): Promise<void> {
    const engine = this.engine!;
    const key = `binding ${this.#cluster.newId()}`;
    const check = (isThere: boolean): void => {
      for (const { topology } of this.#cluster.engines()) {
        assert(
          !topology.isCurrent || (topology.entry(key) !== undefined) === isThere,
          `a current node is wrong about ${key}`,
        );
      }
    };
    await engine.topology.add({ key, value: null, queue: this.#queues.get('work')!.id });
    check(true);
    await this.#sleep(1500);
    await engine.topology.remove(key);
    check(false);
    const owner = engine.owner();
    await engine.declare(key, {}, owner).finally(() => this.#sleep(1500).then(() => owner.close()));
  }

  #named(names: readonly Name[]): Queue[] {
    return names.map((name) => this.#queues.get(name)!);
  }

  async #repeatUntil(isDone: () => boolean, step: () => Promise<unknown>): Promise<void> {
    while (!isDone()) {
      await this.#attempt(step);
      await this.#sleep(200);
    }
  }

  /** @returns false after an error expected under faults */
  #attempt(call: () => Promise<unknown>): Promise<boolean> {
    return call().then(
      () => true,
      (error: unknown) => {
        if (!(error instanceof VarveError && EXPECTED.has(error.code))) this.#world.fail(error);
        return false;
      },
    );
  }

  #sleep(maxMs: number): Promise<void> {
    return sleep(this.#node.environment, this.#world.random.next() * maxMs);
  }
}

function textOf({ message }: Delivery): string {
  return message.body.toString('latin1').trimEnd();
}
