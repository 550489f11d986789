/**
 * AMQP streams and a consistent-hash exchange under faults.
 *
 *     hash ─▶ left, right    two streams; by plain publishes, by transactions, and as dead letters of the queue `expiring`
 *
 * Every confirmed message is in exactly one stream, once. A key always goes to the same stream, each publisher's messages keep their
 * order, and all consumers see the same message at an offset and skip none, also when they continue on another node.
 */
import assert from 'node:assert/strict';
import { amqpMachines, listenAmqp } from '../../src/brokers/amqp/listener.js';
import { Field, tableOf } from '../../src/exchange/format/field-table.js';
import { openQueues } from '../../src/queue/main.js';
import { AmqpChannel, type Delivered } from './amqp-channel.js';
import type { ModelClient } from './model-client.js';
import type { Workload, WorkloadFactory, World } from './workloads.js';

const STREAMS = ['left', 'right'];
const KEYS = ['a', 'b', 'c', 'd', 'e', 'f'];
const STREAM = tableOf({ 'x-queue-type': Field.text('stream') });
const EXPIRING = tableOf({ 'x-message-ttl': Field.long(0), 'x-dead-letter-exchange': Field.text('hash') });
const REPORTED: ReadonlySet<unknown> = new Set(['DISK_FULL', 'DISK_FAILED']);

/** How a message reaches a stream. Order is guaranteed only within one path. */
type Path = 'direct' | 'dead' | 'transaction';

export const streamsWorkload: WorkloadFactory = (world) => new StreamsWorkload(world);

class StreamsWorkload implements Workload {
  readonly nodeOptions = { machines: amqpMachines };
  readonly #world: World;
  /** The messages that any consumer has seen, by stream and offset. */
  readonly #logs = new Map(STREAMS.map((stream) => [stream, [] as string[]]));
  readonly #seen = new Set<string>();
  /** Messages that were confirmed and not yet seen. */
  readonly #owed = new Set<string>();
  readonly #rolledBack = new Set<string>();
  readonly #streamOfKey = new Map<string, string>();
  /** The last sequence number by stream, producer and path. */
  readonly #lastSequences = new Map<string, number>();
  #lastId = 0;
  #isDrained = false;

  constructor(world: World) {
    this.#world = world;
    for (const what of ['nacked', 'direct', 'dead', 'transaction', 'resumed']) world.count(what, 0);
  }

  readonly listen: Workload['listen'] = (node, options) => {
    const onError = (error: Error): void => {
      if (!('code' in error && REPORTED.has(error.code))) this.#world.fail(error);
    };
    return Promise.all([openQueues(node, { shards: 1, onError }), listenAmqp(node, options)]);
  };

  async run(): Promise<void> {
    const admin = this.#world.client('admin');
    await this.#whenUpgraded(admin);
    await this.#use(admin, (channel) => this.#declare(channel));
    const publishers = [1, 2].map((i) => this.#publish(this.#world.client(`publisher ${i}`)));
    const drained = Promise.all([...publishers, this.#transact(admin)]).then(async () => {
      while (this.#owed.size > 0) await admin.sleep(500);
      this.#isDrained = true;
    });
    await Promise.all([drained, ...[1, 2].map((i) => this.#consume(this.#world.client(`consumer ${i}`)))]);
  }

  waitsFor(): string {
    if (this.#owed.size > 0) return `confirmed messages (${[...this.#owed].slice(0, 5).join(', ')})`;
    return `an answer (${this.#world.outages})`;
  }

  probe(healthyIds: readonly number[]): Promise<void> {
    return AmqpChannel.use(this.#world.client('probe'), healthyIds, async (channel) => {
      await channel.call('basic.qos', { prefetchCount: 10 });
      for (const queue of STREAMS) await channel.call('basic.consume', { queue, consumerTag: queue });
      for (const queue of STREAMS) channel.publish('', queue, 'probe');
      for (const waiting = new Set(STREAMS); waiting.size > 0; )
        waiting.delete((await channel.delivery(1000))?.consumerTag ?? '');
    });
  }

  async #whenUpgraded(client: ModelClient): Promise<void> {
    const world = this.#world;
    while (world.nodeIds.some((id) => (world.node(id)?.cluster.view.featureLevel ?? 0) < 5)) await client.sleep(100);
  }

  async #declare(channel: AmqpChannel): Promise<void> {
    await channel.call('exchange.declare', { exchange: 'hash', type: 'x-consistent-hash' });
    for (const queue of STREAMS) {
      await channel.call('queue.declare', { queue, durable: true, arguments: STREAM });
      await channel.call('queue.bind', { queue, exchange: 'hash', routingKey: '1' });
    }
    await channel.call('queue.declare', { queue: 'expiring', durable: true, arguments: EXPIRING });
    await channel.call('queue.bind', { queue: 'expiring', exchange: 'amq.fanout' });
  }

  /** Publishes in bursts, without waiting for confirms. Each connection is a new producer. */
  #publish(client: ModelClient): Promise<void> {
    const [world, { random }] = [this.#world, client];
    return this.#use(client, async (channel) => {
      const producer = ++this.#lastId;
      await channel.call('confirm.select');
      let sequence = 0;
      do {
        world.sending();
        for (let left = 1 + random.below(6); left > 0; left--) {
          const path: Path = random.chance(0.2) ? 'dead' : 'direct';
          const identity = `${path} ${producer} ${sequence++}`;
          channel.publish(path === 'dead' ? 'amq.fanout' : 'hash', random.pick(KEYS), identity, {}, (isStored) =>
            isStored ? this.#confirmed(identity) : world.count('nacked'),
          );
        }
        await channel.idle(random.below(2000));
      } while (!world.isStopped);
      await channel.whenConfirmed();
    });
  }

  #transact(client: ModelClient): Promise<void> {
    const { random } = client;
    return this.#use(client, async (channel) => {
      const producer = ++this.#lastId;
      await channel.call('tx.select');
      for (let sequence = 0, isLast = false; !isLast; await channel.idle(random.below(4000))) {
        isLast = this.#world.isStopped;
        const identities = [1, 2].map(() => `transaction ${producer} ${sequence++}`);
        const rollsBack = !isLast && random.chance(0.2);
        for (const identity of identities) channel.publish('hash', random.pick(KEYS), identity);
        if (rollsBack) for (const identity of identities) this.#rolledBack.add(identity);
        await channel.call(rollsBack ? 'tx.rollback' : 'tx.commit');
        if (!rollsBack) for (const identity of identities) this.#confirmed(identity);
      }
    });
  }

  async #consume(client: ModelClient): Promise<void> {
    const { random } = client;
    const positions = new Map(STREAMS.map((stream) => [stream, 0]));
    const subscribe = async (channel: AmqpChannel): Promise<void> => {
      await channel.call('basic.qos', { prefetchCount: random.pick([1, 5, 100]) });
      for (const [queue, offset] of positions) {
        const args = tableOf({ 'x-stream-offset': Field.long(offset) });
        await channel.call('basic.consume', { queue, consumerTag: queue, arguments: args });
        if (offset > 0) this.#world.count('resumed');
      }
      while (!this.#isDrained && !random.chance(0.02)) {
        const delivery = await channel.delivery(1000);
        if (delivery === undefined) continue;
        const offset = positions.get(delivery.consumerTag)!;
        this.#check(delivery, offset);
        positions.set(delivery.consumerTag, offset + 1);
        channel.send('basic.ack', { deliveryTag: delivery.deliveryTag });
      }
    };
    while (!this.#isDrained) await this.#use(client, subscribe);
  }

  #confirmed(identity: string): void {
    this.#world.count('acknowledged');
    if (!this.#seen.has(identity)) this.#owed.add(identity);
  }

  #check({ consumerTag: stream, text: identity, routingKey, properties }: Delivered, offset: number): void {
    const log = this.#logs.get(stream)!;
    assert.equal(properties.headers?.get('x-stream-offset')?.integer, offset, `the next offset of ${stream}`);
    assert.equal(identity, log[offset] ?? identity, `offset ${offset} of ${stream}`);
    if (offset < log.length) return;
    log.push(identity);
    assert(!this.#seen.has(identity), `${identity} is stored twice`);
    assert(!this.#rolledBack.has(identity), `${identity} was rolled back`);
    this.#seen.add(identity);
    this.#owed.delete(identity);
    assert.equal(this.#streamOfKey.get(routingKey) ?? stream, stream, `the stream of key ${routingKey}`);
    this.#streamOfKey.set(routingKey, stream);
    const [path, producer, sequence] = identity.split(' ');
    const source = `${stream} ${producer} ${path}`;
    assert(Number(sequence) > (this.#lastSequences.get(source) ?? -1), `${identity} is out of order in ${stream}`);
    this.#lastSequences.set(source, Number(sequence));
    this.#world.count(path!);
  }

  #use(client: ModelClient, work: (channel: AmqpChannel) => Promise<void>): Promise<void> {
    return AmqpChannel.use(client, this.#world.nodeIds, work);
  }
}
