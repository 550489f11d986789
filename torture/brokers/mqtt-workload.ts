/**
 * The MQTT workload. Clients move from node to node, and often leave their old connection open, so that it is taken over.
 *
 * - Publishers send with QoS 1. Each persistent session must get every acknowledged message, in order, with repeats flagged.
 * - A new subscriber gets the last acknowledged retained message.
 * - A will is published once its connection is lost.
 */
import { listenMqtt, mqttMachines } from '../../src/brokers/mqtt/listener.js';
import type { MachineKind, Node, NodeOptions } from '../../src/main.js';
import type { ListenerOptions } from '../../src/listener/kit.js';
import { RunError } from '../outcome/outcome.js';
import { QueueChecker } from '../processes/load/queue-checker.js';
import type { ModelClient } from './model-client.js';
import { ANSWER_MS, MqttSession } from './mqtt-session.js';
import type { Workload, WorkloadFactory, World } from './workloads.js';

const NEVER_S = 0xffff_ffff;
const SUBSCRIBERS = ['s1', 's2'];

export const mqttWorkload: WorkloadFactory = (world) => new MqttWorkload(world);

class MqttWorkload implements Workload {
  readonly nodeOptions: Partial<NodeOptions> = {
    machines: { ...mqttMachines, mqtt: { ...(mqttMachines['mqtt'] as MachineKind), snapshotBytes: 4096 } },
  };
  readonly #world: World;
  readonly #checker: QueueChecker;
  readonly #subscribed = new Set<string>();
  readonly #wills = { owed: new Set<string>(), seen: new Set<string>() };
  #retained = -1;
  #writers = 0;
  #probes = 0;

  constructor(world: World) {
    this.#world = world;
    this.#checker = new QueueChecker(
      (error) => world.fail(error),
      () => world.now,
    );
    for (const name of ['redeliveries', 'takeovers', 'wills', 'retained reads']) world.count(name, 0);
  }

  listen(node: Node, options: ListenerOptions): Promise<unknown> {
    return listenMqtt(node, { ...options, maxSessionExpiryMs: 1000 * NEVER_S });
  }

  async run(): Promise<void> {
    const writers = [this.#publish('p1'), this.#publish('p2'), this.#retain(), this.#die()];
    this.#writers = writers.length;
    await Promise.all([
      ...writers.map((each) => each.then(() => this.#writers--)),
      ...SUBSCRIBERS.map((name) => this.#consume(name)),
    ]);
    const reader = this.#world.client('reader');
    await reader.retry(() => this.#readRetained(reader));
  }

  waitsFor(): string {
    if (this.#checker.owed > 0) return this.#checker.losses().message;
    return `the wills [${this.#missingWills}], or an answer to ${this.#writers} writers`;
  }

  async probe(healthyIds: readonly number[]): Promise<void> {
    const client = this.#world.client(`probe${++this.#probes}`);
    await client.retry(async () => {
      const session = await MqttSession.open(client, healthyIds, {});
      await session.subscribe(client.name);
      session.publish(client.name, 'x');
      await session.answer();
      if ((await session.receive(ANSWER_MS)) === undefined) throw session.connection.close('no message');
      session.connection.close();
    });
  }

  get #missingWills(): string[] {
    return [...this.#wills.owed].filter((will) => !this.#wills.seen.has(will));
  }

  /** Repeats `work` on new connections until the faults are over. */
  async #write(name: string, work: (client: ModelClient) => Promise<void>): Promise<void> {
    const client = this.#world.client(name);
    while (!this.#world.isStopped) {
      if (this.#subscribed.size === SUBSCRIBERS.length)
        await client.retry(async () => this.#world.isStopped || work(client));
      await client.sleep(200);
    }
  }

  #publish(name: string): Promise<void> {
    const world = this.#world;
    let sequence = 0;
    return this.#write(name, async (client) => {
      const session = await MqttSession.open(client, world.nodeIds, {});
      // Message order is guaranteed only within a connection.
      const stream = `${name}c${sequence}`;
      for (let left = 1 + client.random.below(10); left > 0 && !world.isStopped; left--) {
        const burst = Array.from({ length: 1 + client.random.below(4) }, () => `${stream}-${sequence++}`);
        world.sending();
        for (const identity of burst) {
          this.#checker.sending(identity);
          session.publish(`data/${name}`, identity, client.random.below(4) === 0);
        }
        for (const identity of burst) {
          await session.answer();
          for (const subscriber of SUBSCRIBERS) this.#checker.confirmed(subscriber, identity);
          world.count('acknowledged');
        }
        await client.sleep(client.random.below(600));
      }
    });
  }

  /** Publishes retained messages, each to a new topic, since an unconfirmed one may be stored after a later one. */
  #retain(): Promise<void> {
    let next = 0;
    return this.#write('retainer', async (client) => {
      const [session, value] = [await MqttSession.open(client, this.#world.nodeIds, {}), next++];
      for (const payload of ['old', 'new']) session.publish(`state/${value}`, payload, true);
      await session.answer();
      await session.answer();
      this.#retained = value;
      await client.sleep(1000);
      await this.#readRetained(client);
    });
  }

  async #readRetained(client: ModelClient): Promise<void> {
    if (this.#retained < 0) return;
    const session = await MqttSession.open(client, this.#world.nodeIds, {});
    await session.subscribe(`state/${this.#retained}/#`);
    const message = await session.receive(ANSWER_MS);
    if (message === undefined) throw session.connection.close('no retained message');
    if (`${message.payload}` !== 'new') throw new RunError('correctness', `${message.topic} has its old value`);
    this.#world.count('retained reads');
  }

  #die(): Promise<void> {
    let lives = 0;
    return this.#write('mortal', async (client) => {
      const payload = `will${lives++}`;
      const { connection } = await MqttSession.open(client, this.#world.nodeIds, {
        keepalive: 4,
        will: { topic: 'data/will', payload, qos: 1 },
      });
      this.#wills.owed.add(payload);
      await client.sleep(client.random.below(3000));
      if (client.random.below(2) === 0) connection.close();
    });
  }

  async #consume(name: string): Promise<void> {
    const [world, checker] = [this.#world, this.#checker];
    const client = world.client(name);
    const isDone = (): boolean => this.#writers === 0 && checker.owed === 0 && this.#missingWills.length === 0;
    for (let round = 0; !isDone(); ) {
      await client.retry(async () => {
        const consumer = `${name}#${round++}`;
        const properties = { sessionExpiryInterval: NEVER_S, receiveMaximum: 1 + client.random.below(8) };
        const session = await MqttSession.open(client, world.nodeIds, { clean: false, properties });
        if (!this.#subscribed.has(name)) await session.subscribe('data/#');
        else if (!session.isResumed) throw new RunError('correctness', `the session of ${name} is lost`);
        this.#subscribed.add(name);
        for (const until = world.now + 1000 + client.random.below(5000); world.now < until && !isDone(); ) {
          const message = await session.receive(500);
          if (message === undefined) continue;
          const identity = `${message.payload}`;
          if (message.dup) world.count('redeliveries');
          if (message.topic !== 'data/will') {
            checker.delivered({ queue: name, identity, consumer, isRedelivered: message.dup, isOrdered: true });
            if (client.random.below(30) === 0) break;
            checker.settling(name, identity);
          } else if (!this.#wills.seen.has(identity)) {
            this.#wills.seen.add(identity);
            world.count('wills');
          }
          session.send({ cmd: 'puback', messageId: message.messageId!, reasonCode: 0 });
        }
        if (client.random.below(2) === 0) session.connection.close();
        else world.count('takeovers');
      });
    }
  }
}
