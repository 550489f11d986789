/**
 * Sends transaction checks to producers for undecided half messages. A node consumes a producer group's half messages
 * only while one of its producers is connected to it, so checks are counted only when a producer can answer.
 */
import type { Delivery, QueueConsumer } from '../../../queue/main.js';
import type { BrokerConnection } from '../../../listener/connection.js';
import { HALF_PREFIX, type HeldMessage, type HeldMessages, unpack } from '../storage/held-messages.js';

const PREFETCH = 64;

/** A producer of either protocol. */
export interface CheckedProducer {
  readonly transport: Pick<BrokerConnection, 'closed' | 'writable' | 'whenWritable'>;
  readonly producerGroups: Set<string>;
  /** Asks the producer about a half message. @returns false if the ACLs no longer allow that */
  check(group: string, half: HeldMessage, delivery: Delivery): boolean;
}

interface ProducerGroup {
  /** The group's producers, least recently asked first. */
  readonly clients: Set<CheckedProducer>;
  consumer: Promise<QueueConsumer | undefined> | undefined;
}

export class CheckBacks {
  /** The number of transaction checks sent. */
  count = 0;
  readonly close: () => void;
  readonly #held: HeldMessages;
  readonly #groups = new Map<string, ProducerGroup>();

  constructor(held: HeldMessages) {
    this.#held = held;
    this.close = held.engine.topology.watch((change) => {
      if (change.type !== 'queue-added' || !change.queue.name.startsWith(HALF_PREFIX)) return;
      this.#consume(change.queue.name.slice(HALF_PREFIX.length));
    });
  }

  /** Adds a producer to its group. Each heartbeat calls this, so a cancelled consumer of the group's half queue is restarted. */
  register(client: CheckedProducer, name: string): void {
    if (client.transport.closed) return;
    const group = this.#groups.get(name) ?? { clients: new Set(), consumer: undefined };
    this.#groups.set(name, group);
    group.clients.add(client);
    client.producerGroups.add(name);
    this.#consume(name);
  }

  unregister(client: CheckedProducer, name: string): void {
    const group = this.#groups.get(name);
    client.producerGroups.delete(name);
    if (group === undefined || !group.clients.delete(client) || group.clients.size > 0) return;
    this.#groups.delete(name);
    void group.consumer?.then((consumer) => consumer?.cancel());
  }

  #consume(name: string): void {
    const group = this.#groups.get(name);
    const queue = this.#held.halfQueue(name);
    if (group === undefined || group.consumer !== undefined || queue === undefined) return;
    const onCancel = (): undefined => {
      group.consumer = undefined;
    };
    const onDelivery = (delivery: Delivery): void =>
      // A message that cannot be read counts as unanswered, and does not hold up the others.
      void this.#check(name, group, delivery).catch(() => delivery.release());
    group.consumer = this.#held.engine
      .consume(queue, { prefetch: PREFETCH, zeroCopy: true, onDelivery, onCancel })
      .catch(onCancel);
  }

  async #check(name: string, { clients, consumer }: ProducerGroup, delivery: Delivery): Promise<void> {
    const { queue, redeliveries } = delivery;
    const [client] = clients;
    if (client === undefined) return void delivery.requeue();
    if (redeliveries + 1 < queue.settings.maxDeliveries! && delivery.message.protocol === 'rocketmq') {
      clients.delete(client);
      clients.add(client);
      if (!client.transport.writable) {
        const paused = await consumer;
        paused?.pause();
        while (!client.transport.writable) await client.transport.whenWritable();
        paused?.resume();
      }
      if (client.check(name, unpack(delivery.message), delivery)) this.count++;
    }
    await delivery.release();
  }
}
