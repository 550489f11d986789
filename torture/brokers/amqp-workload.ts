/**
 * AMQP 0-9-1 clients under faults. The queue checker judges what they see, and this file adds timers and transactions.
 *
 *     amq.fanout ─▶ ordered (one active consumer), shared (competing consumers that requeue)
 *     limited       refuses when it is full
 *     rejected   ─▶ dead      by a rejection or the delivery limit
 *     expiring   ─▶ late      by a TTL, at least once; the target is declared in the middle of the run
 *     delayed    ─▶ due       by x-delay
 *     input      ─▶ output-a, output-b   in a transaction over two shards, which is sometimes rolled back
 */
import assert from 'node:assert/strict';
import { amqpMachines, listenAmqp } from '../../src/brokers/amqp/listener.js';
import { Field, type Table } from '../../src/exchange/format/field-table.js';
import type { Properties } from '../../src/exchange/format/properties.js';
import { openQueues } from '../../src/queue/main.js';
import { QueueChecker } from '../processes/load/queue-checker.js';
import { Aborted, AmqpChannel, type Delivered } from './amqp-channel.js';
import type { ModelClient } from './model-client.js';
import type { Workload, WorkloadFactory, World } from './workloads.js';

/** How early a timer may fire. A node uses its own clock if that is within this much of the cluster's time. */
const SKEW_MS = 1000;
/** Errors expected from background work: disk faults, and dead-lettering before the `late` queue is declared. */
const REPORTED: ReadonlySet<unknown> = new Set(['DISK_FULL', 'DISK_FAILED', 'UNKNOWN_QUEUE']);
const QUORUM = { 'x-queue-type': 'quorum' };
const toQueue = (name: string) => ({ 'x-dead-letter-exchange': '', 'x-dead-letter-routing-key': name });
const QUEUES = {
  ordered: { 'x-single-active-consumer': true },
  shared: {},
  limited: { 'x-max-length': 1, 'x-overflow': 'reject-publish' },
  rejected: { ...QUORUM, 'x-delivery-limit': 1, ...toQueue('dead') },
  dead: {},
  expiring: { ...QUORUM, 'x-dead-letter-exchange': 'late', 'x-dead-letter-strategy': 'at-least-once' },
  due: {},
  input: {},
  'output-a': {},
  'output-b': {},
};
const OUTPUTS = ['output-a', 'output-b'];
const CONSUMED = ['ordered', 'shared', 'limited', 'rejected', 'dead', 'due', ...OUTPUTS];

interface Route {
  readonly exchange?: string;
  readonly key: string;
  /** The queues that a confirmed message must reach. */
  readonly ends: readonly string[];
  readonly timer?: (ms: number) => Properties;
}

const ROUTES: readonly Route[] = [
  { exchange: 'amq.fanout', key: '', ends: ['ordered', 'shared'] },
  { key: 'limited', ends: ['limited'] },
  { key: 'rejected', ends: ['dead'] },
  { key: 'expiring', ends: ['late'], timer: (ms) => ({ expiration: `${ms}` }) },
  { exchange: 'delayed', key: '', ends: ['due'], timer: (ms) => ({ headers: table({ 'x-delay': ms }) }) },
  { key: 'input', ends: ['input'] },
];
const COUNTED = ['nacked', 'redelivered', 'dead letters', 'timers', 'commits', 'rollbacks', 'aborts'];

export const amqpWorkload: WorkloadFactory = (world) => new AmqpWorkload(world);

class AmqpWorkload implements Workload {
  readonly nodeOptions = { machines: amqpMachines };
  readonly #world: World;
  readonly #checker: QueueChecker;
  /** The earliest permitted delivery of each message with a delay or TTL, in simulated time without clock skew. */
  readonly #notBefore = new Map<string, number>();
  /** The output message of each committed transaction, keyed by the input message that it consumed. */
  readonly #outputs = new Map<string, string>();
  #lastId = 0;
  #isDrained = false;

  constructor(world: World) {
    this.#world = world;
    this.#checker = new QueueChecker(
      (error) => world.fail(error),
      () => world.now,
    );
    for (const what of COUNTED) world.count(what, 0);
  }

  readonly listen: Workload['listen'] = (node, options) => {
    const onError = (error: Error): void => {
      if (!('code' in error && REPORTED.has(error.code))) this.#world.fail(error);
    };
    return Promise.all([openQueues(node, { shards: 2, onError }), listenAmqp(node, options)]);
  };

  async run(): Promise<void> {
    const admin = this.#world.client('admin');
    await this.#use(admin, (channel) => this.#declare(channel));
    const consumers = Promise.all([
      ...[1, 2].map((i) => this.#consume(this.#world.client(`consumer ${i}`), CONSUMED)),
      this.#consume(this.#world.client('transformer'), ['input']),
      this.#declareLate(admin).then(() => this.#consume(admin, ['late'])),
    ]);
    const drained = Promise.all([1, 2].map((i) => this.#publish(this.#world.client(`publisher ${i}`)))).then(
      async () => {
        while (this.#checker.owed > 0) await admin.sleep(500);
        this.#isDrained = true;
      },
    );
    await Promise.all([consumers, drained]);
  }

  waitsFor(): string {
    if (this.#checker.owed > 0) return `a delivery (${this.#checker.losses().message})`;
    return `an answer (${this.#world.outages})`;
  }

  /** Exercises declarations, a confirm, a timer, a dead letter, a delivery and a transaction, in both shards. */
  probe(healthyIds: readonly number[]): Promise<void> {
    return AmqpChannel.use(this.#world.client('probe'), healthyIds, async (channel) => {
      const [first, second] = ['expiring', 'dead'].map((name) => `${name} ${++this.#lastId}`) as [string, string];
      await declare(channel, second, {});
      await declare(channel, first, { 'x-message-ttl': 0, ...toQueue(second) });
      await channel.call('basic.consume', { queue: second, consumerTag: second });
      await channel.call('tx.select');
      for (const queue of [first, ...OUTPUTS]) channel.publish('', queue, 'probe');
      await channel.call('tx.commit');
      let delivery: Delivered | undefined;
      while (delivery === undefined) delivery = await channel.delivery(1000);
      channel.send('basic.ack', delivery);
      await channel.call('tx.commit');
    });
  }

  async #declare(channel: AmqpChannel): Promise<void> {
    for (const [queue, args] of Object.entries(QUEUES)) await declare(channel, queue, args);
    const args = table({ 'x-delayed-type': 'fanout' });
    await channel.call('exchange.declare', { exchange: 'delayed', type: 'x-delayed-message', arguments: args });
    await channel.call('queue.bind', { exchange: 'delayed', queue: 'due' });
    for (const queue of ['ordered', 'shared']) await channel.call('queue.bind', { exchange: 'amq.fanout', queue });
  }

  async #declareLate(client: ModelClient): Promise<void> {
    await client.sleep(client.random.below(15_000));
    await this.#use(client, async (channel) => {
      await channel.call('exchange.declare', { exchange: 'late', type: 'fanout' });
      await declare(channel, 'late', {});
      await channel.call('queue.bind', { exchange: 'late', queue: 'late' });
    });
  }

  /** Publishes in bursts, without waiting for confirms. Each connection is a new producer. */
  #publish(client: ModelClient): Promise<void> {
    const [world, checker, { random }] = [this.#world, this.#checker, client];
    return this.#use(client, async (channel) => {
      const producer = ++this.#lastId;
      await channel.call('confirm.select');
      let sequence = 0;
      do {
        world.sending();
        for (let left = 1 + random.below(8); left > 0; left--) {
          const { exchange = '', key, ends, timer } = random.pick(ROUTES);
          const identity = `${producer}-${sequence++}`;
          const waitMs = 1 + random.below(5000);
          if (timer !== undefined) this.#notBefore.set(identity, world.now + waitMs);
          checker.sending(identity);
          const text = identity.padEnd(random.chance(0.05) ? 10_000 : 0);
          channel.publish(exchange, key, text, timer?.(waitMs), (isStored) => {
            world.count(isStored ? 'acknowledged' : 'nacked');
            if (isStored) for (const queue of ends) checker.confirmed(queue, identity);
          });
        }
        await channel.idle(random.below(3000));
      } while (!world.isStopped);
      await channel.whenConfirmed();
    });
  }

  #consume(client: ModelClient, queues: readonly string[]): Promise<void> {
    const [world, checker, { random }] = [this.#world, this.#checker, client];
    const chance = (probability: number): boolean => !world.isStopped && random.chance(probability);
    const subscribe = async (channel: AmqpChannel): Promise<void> => {
      const consumer = `${client.name}/${++this.#lastId}`;
      checker.subscribing(consumer);
      if (queues.includes('input')) await channel.call('tx.select');
      await channel.call('basic.qos', { prefetchCount: random.pick([0, 1, 5]) });
      for (const queue of queues) await channel.call('basic.consume', { queue, consumerTag: queue });
      while (!this.#isDrained) {
        const delivery = await channel.delivery(1000);
        if (delivery === undefined) continue;
        const { consumerTag: queue, deliveryTag, text } = delivery;
        this.#check(delivery, consumer);
        if (chance(0.1)) await channel.idle(random.below(1000));
        // Disconnect without acknowledging.
        if (chance(0.02)) return;
        if (queue === 'input') await this.#transform(channel, delivery, chance(0.2));
        else if (queue === 'rejected') channel.send('basic.nack', { deliveryTag, requeue: random.chance(0.7) });
        else if (queue === 'shared' && chance(0.2)) channel.send('basic.reject', { deliveryTag, requeue: true });
        else {
          checker.settling(queue, text);
          channel.send('basic.ack', { deliveryTag });
        }
      }
    };
    return this.#use(client, subscribe).then(() => (this.#isDrained ? undefined : this.#consume(client, queues)));
  }

  #check({ consumerTag: queue, text: identity, redelivered, properties }: Delivered, consumer: string): void {
    const [world, checker] = [this.#world, this.#checker];
    checker.delivered({ queue, identity, consumer, isRedelivered: redelivered, isOrdered: queue === 'ordered' });
    if (redelivered) world.count('redelivered');
    if (queue === 'dead' || queue === 'late') {
      const deaths = properties.headers?.get('x-death')?.items?.map(({ table }) => table?.get('count')?.integer);
      assert.deepEqual(deaths, [1], `the x-death counts of ${identity} in queue ${queue}`);
      world.count('dead letters');
    }
    if (this.#notBefore.has(identity) && !world.haveClocksJumped) {
      const earlyMs = Math.round(this.#notBefore.get(identity)! - world.now);
      assert(earlyMs <= SKEW_MS, `${identity} has reached queue ${queue} ${earlyMs} ms early`);
      world.count('timers');
    }
    if (OUTPUTS.includes(queue)) this.#committed(identity);
  }

  async #transform(channel: AmqpChannel, { deliveryTag, text: input }: Delivered, rollsBack: boolean): Promise<void> {
    const output = `${input}>${++this.#lastId}`;
    const refuse = (what: string): void => {
      for (const queue of OUTPUTS) this.#checker.refused(queue, output);
      this.#world.count(what);
    };
    this.#checker.sending(output);
    for (const queue of OUTPUTS) channel.publish('', queue, output);
    channel.send('basic.ack', { deliveryTag });
    if (rollsBack) {
      refuse('rollbacks');
      await channel.call('tx.rollback');
      channel.send('basic.reject', { deliveryTag, requeue: true });
      await channel.call('tx.commit');
      return;
    }
    this.#world.sending();
    await channel.call('tx.commit').catch((error: unknown) => {
      if (error instanceof Aborted) refuse('aborts');
      throw error;
    });
    this.#committed(output);
    this.#checker.settled('input', input);
    this.#world.count('commits');
  }

  /** Records a transaction as committed, which seeing any of its outputs proves. */
  #committed(output: string): void {
    const input = output.split('>')[0]!;
    assert.equal(this.#outputs.get(input) ?? output, output, `two transactions have consumed ${input}`);
    this.#outputs.set(input, output);
    for (const queue of OUTPUTS) this.#checker.confirmed(queue, output);
    this.#checker.settling('input', input);
  }

  #use(client: ModelClient, work: (channel: AmqpChannel) => Promise<void>): Promise<void> {
    return AmqpChannel.use(client, this.#world.nodeIds, work);
  }
}

type Plain = Readonly<Record<string, string | number | boolean>>;

function table(values: Plain): Table {
  const fieldOf = (value: Plain[string]): Field =>
    typeof value === 'string'
      ? Field.text(value)
      : typeof value === 'number'
        ? Field.long(value)
        : Field.boolean(value);
  return new Map(Object.entries(values).map(([name, value]) => [name, fieldOf(value)]));
}

function declare(channel: AmqpChannel, queue: string, args: Plain): Promise<unknown> {
  return channel.call('queue.declare', { queue, durable: true, arguments: table(args) });
}
