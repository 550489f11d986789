/**
 * JMS clients under faults, over either wire protocol. The queue checker judges what they see; this file adds timers and transactions.
 *
 *     ordered      exclusive consumers; like the topic's durable subscriber, each gets a producer's messages in order
 *     shared       competing consumers; some messages are scheduled, and some may expire before they are delivered
 *     rejected     ─▶ ActiveMQ.DLQ by its consumers
 *     expiring     ─▶ ActiveMQ.DLQ, since it has no consumer
 *     input        ─▶ output and the topic, in a transaction that is sometimes rolled back
 */
import assert from 'node:assert/strict';
import { DEAD_LETTER_QUEUE as DEAD, type Destination } from '../../src/brokers/activemq/jms/destinations.js';
import { activeMqMachines } from '../../src/brokers/activemq/listener.js';
import { openQueues } from '../../src/queue/main.js';
import { QueueChecker } from '../processes/load/queue-checker.js';
import { type Incoming, type JmsProtocol, type JmsSession, type Outgoing, ErrorResponse } from './jms-session.js';
import { type ModelClient, Outage } from './model-client.js';
import type { Workload, World } from './workloads.js';

/** How early a timer may fire: the cluster's time may be 500 ms ahead, and a node's clock up to 1 s ahead of that. */
const SKEW_MS = 1500;
/** The name of the JMS topic and its durable subscription, which the checker treats as a queue. */
const TOPIC = 'news';
const OUTPUTS = ['output', TOPIC];
const ROUTES: readonly { readonly to: string; readonly end?: string; readonly timer?: 'delay' | 'expiry' }[] = [
  ...['ordered', 'shared', 'input', TOPIC].map((to) => ({ to })),
  { to: 'shared', timer: 'delay' },
  { to: 'shared', timer: 'expiry' },
  { to: TOPIC, timer: 'delay' },
  { to: 'rejected', end: DEAD },
  { to: 'expiring', end: DEAD, timer: 'expiry' },
];
const COUNTED = ['repeated sends', 'redelivered', 'dead letters', 'timers', 'commits', 'rollbacks', 'aborts'];

type Sent = (typeof ROUTES)[number] & { /** Simulated time, free of clock skew. */ readonly dueAt: number };

export class JmsWorkload implements Workload {
  readonly nodeOptions = { machines: activeMqMachines };
  readonly #world: World;
  readonly #protocol: JmsProtocol;
  readonly #checker: QueueChecker;
  readonly #sent = new Map<string, Sent>();
  /** The output message of each committed transaction, keyed by the input message that it consumed. */
  readonly #outputs = new Map<string, string>();
  #lastId = 0;
  #isDrained = false;

  constructor(world: World, protocol: JmsProtocol) {
    this.#world = world;
    this.#protocol = protocol;
    this.#checker = new QueueChecker(world.fail.bind(world), () => world.now);
    for (const what of COUNTED) world.count(what, 0);
  }

  readonly listen: Workload['listen'] = (node, options) =>
    Promise.all([openQueues(node, { shards: 2 }), this.#protocol.listen(node, options)]);

  async run(): Promise<void> {
    const subscriber = this.#world.client('subscriber');
    await this.#use(subscriber, (session) => subscribe(session, [TOPIC], 1));
    const consumers = [
      ...[1, 2].map((i) =>
        this.#consume(this.#world.client(`consumer${i}`), ['ordered', 'shared', 'rejected', DEAD, 'output']),
      ),
      this.#consume(this.#world.client('transformer'), ['input']),
      this.#consume(subscriber, [TOPIC]),
    ];
    const drained = Promise.all([1, 2].map((i) => this.#produce(this.#world.client(`producer${i}`)))).then(async () => {
      for (const [identity, { to, end = to, timer }] of this.#world.haveClocksJumped ? this.#sent : []) {
        // Do not require delivery of messages with timers, since the clocks may have been set back by an hour.
        if (timer !== undefined) this.#checker.settling(end, identity);
      }
      while (this.#checker.owed > 0) await subscriber.sleep(500);
      this.#isDrained = true;
    });
    await Promise.all([...consumers, drained]);
  }

  waitsFor(): string {
    const { outages } = this.#world;
    return this.#checker.owed > 0
      ? `a delivery (${this.#checker.losses().message}; ${outages})`
      : `an answer (${outages})`;
  }

  /** Exercises a subscription, a transaction over several queues, a scheduled message and an acknowledgement. */
  probe(healthyIds: readonly number[]): Promise<void> {
    const work = async (session: JmsSession): Promise<void> => {
      const destination: Destination = { type: 'topic', name: `probe${++this.#lastId}` };
      session.request(session.subscribe(0, { destination }, 1)).request(session.transact('Begin', 1));
      for (const to of OUTPUTS) session.request(session.send(this.#message(to, 'probe'), 1));
      session.request(session.send({ ...this.#message(TOPIC, 'probe'), destination, delayMs: 1 }, 1));
      await session.request(session.transact('Commit', 1)).sync();
      let message: Incoming | undefined;
      while (message === undefined) message = await session.receive();
      await session.request(message.ack()).sync();
    };
    return this.#use(this.#world.client(`probe${++this.#lastId}`), work, healthyIds);
  }

  /** Sends in bursts. Without failover, each connection is a new producer. */
  #produce(client: ModelClient): Promise<void> {
    const [world, checker, { random }] = [this.#world, this.#checker, client];
    const unanswered = new Set<Outgoing>();
    return this.#use(client, async (session) => {
      const producer = this.#protocol.hasFailover ? client.name : `${client.name}.${++this.#lastId}`;
      if (!this.#protocol.hasFailover) unanswered.clear();
      world.count('repeated sends', unanswered.size);
      do {
        for (let left = world.isStopped ? 0 : 1 + random.below(6); left > 0; left--) {
          const [route, waitMs, identity] = [
            random.pick(ROUTES),
            random.below(6000),
            `${producer}-${this.#lastId + 1}`,
          ];
          this.#sent.set(identity, { ...route, dueAt: world.now + waitMs });
          checker.sending(identity);
          unanswered.add({
            ...this.#message(route.to, identity),
            delayMs: route.timer === 'delay' ? waitMs : undefined,
            expiration: route.timer === 'expiry' ? client.environment.now() + waitMs : undefined,
          });
        }
        world.sending();
        for (const message of unanswered) {
          session.request(session.send(message), (isStored) => {
            unanswered.delete(message);
            if (!isStored) return;
            const { to, end = to } = this.#sent.get(message.text)!;
            checker.confirmed(end, message.text);
            world.count('acknowledged');
          });
        }
        if (!world.isStopped && random.chance(0.1)) {
          await client.sleep(random.below(20));
          throw new Outage('the producer has left without its answers');
        }
        await session.sync();
        await client.sleep(random.below(2500));
      } while (!world.isStopped);
    });
  }

  async #consume(client: ModelClient, queues: readonly string[]): Promise<void> {
    const [world, checker, { random }] = [this.#world, this.#checker, client];
    const chance = (probability: number): boolean => !world.isStopped && random.chance(probability);
    const work = async (session: JmsSession): Promise<void> => {
      const consumer = `${client.name}/${++this.#lastId}`;
      checker.subscribing(consumer);
      await subscribe(session, queues, random.pick([1, 3, 100]));
      while (!this.#isDrained) {
        const message = await session.receive();
        if (message === undefined) continue;
        const [queue, { text }] = [queues[message.consumer]!, message];
        this.#check(queue, message, consumer);
        if (chance(0.1)) await client.sleep(random.below(1500));
        // Leave without acknowledging, with or without a disconnect frame.
        if (chance(0.04)) return chance(0.5) ? session.request(session.disconnect()).sync() : undefined;
        if (queue === 'input') await this.#transform(session, message, chance(0.2));
        else if (queue === 'rejected') session.request(message.reject());
        else {
          checker.settling(queue, text);
          if (queue === DEAD) checker.settling(this.#sent.get(text)!.to, text);
          session.request(message.ack(), (isDone) => isDone && checker.settled(queue, text));
        }
      }
    };
    while (!this.#isDrained) await this.#use(client, work);
  }

  #check(queue: string, { text: identity, isRedelivered }: Incoming, consumer: string): void {
    const world = this.#world;
    const { to, timer, dueAt = 0 } = this.#sent.get(identity) ?? {};
    const isOrdered = (queue === 'ordered' || queue === TOPIC) && to !== undefined && timer === undefined;
    this.#checker.delivered({ queue, identity, consumer, isRedelivered, isOrdered });
    if (isRedelivered) world.count('redelivered');
    if (to === undefined) this.#committed(identity);
    else if (queue !== DEAD) assert.equal(queue, to, `${identity} has reached the wrong queue`);
    if (queue === DEAD) {
      assert(to === 'rejected' || timer === 'expiry', `${identity} was dead-lettered without a reason`);
      world.count('dead letters');
    }
    if (timer === (queue === DEAD ? 'expiry' : 'delay') && !world.haveClocksJumped) {
      const earlyMs = Math.round(dueAt - world.now);
      assert(earlyMs <= SKEW_MS, `${identity} has reached queue ${queue} ${earlyMs} ms early`);
      world.count('timers');
    }
  }

  /** Consumes `input` and sends its output in one transaction. After a rollback the consumer still holds `input`. */
  async #transform(session: JmsSession, input: Incoming, rollsBack: boolean): Promise<void> {
    const id = ++this.#lastId;
    const output = `${input.text}>${id}`;
    const refuse = (what: string): void => {
      for (const queue of OUTPUTS) this.#checker.refused(queue, output);
      this.#world.count(what);
    };
    this.#checker.sending(output);
    session.request(session.transact('Begin', id)).request(input.ack(id));
    for (const to of OUTPUTS) session.request(session.send(this.#message(to, output), id));
    await session.sync();
    if (rollsBack) {
      refuse('rollbacks');
      return this.#transform(session.request(session.transact('Rollback', id)), input, false);
    }
    this.#world.sending();
    try {
      await session.request(session.transact('Commit', id)).sync();
    } catch (error) {
      if (!(error instanceof ErrorResponse)) throw error;
      // Check that the connection is open: STOMP also reports an unknown outcome as an error, but then disconnects.
      await session.request(session.transact('Begin', id)).sync();
      refuse('aborts');
      throw error;
    }
    this.#committed(output);
    this.#checker.settled('input', input.text);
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

  #message(to: string, text: string): Outgoing {
    return { destination: destinationOf(to), text, sequence: ++this.#lastId };
  }

  /** Runs the work on a new connection, and starts over after each outage. */
  #use(
    client: ModelClient,
    work: (session: JmsSession) => Promise<void>,
    nodeIds = this.#world.nodeIds,
  ): Promise<void> {
    return client.retry(async () => {
      const connection = await client.connect(client.random.pick(nodeIds), this.#protocol.frameLength);
      try {
        const session = this.#protocol.create(client, connection);
        await session.request(session.connect(client.name === 'subscriber' ? client.name : undefined)).sync();
        await work(session);
      } finally {
        connection.close();
      }
    });
  }
}

function destinationOf(name: string): Destination {
  return { type: name === TOPIC ? 'topic' : 'queue', name };
}

function subscribe(session: JmsSession, names: readonly string[], prefetch: number): Promise<void> {
  for (const [i, name] of names.entries()) {
    const options = name === TOPIC ? { durableName: name } : { isExclusive: name === 'ordered' };
    session.request(session.subscribe(i, { destination: destinationOf(name), ...options }, prefetch));
  }
  return session.sync();
}
