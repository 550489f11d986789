/** A client's PUBLISH packets: they are stored, and acknowledged, in the order of their arrival. */
import type { IPublishPacket } from 'mqtt-packet';
import { VarveError } from '../../main.js';
import type { FoundRoute } from '../../exchange/exchange-access.js';
import type { Broker } from './broker.js';
import type { Client } from './client.js';
import type { Writer } from './machine.js';
import { type MqttMessage, messageOf } from './messages.js';
import { type Decoded, encode, Reason, MqttError } from './packets.js';

export const MAX_TOPIC_ALIAS = 16;
/** The polling interval of a message that waits for disk space, memory, a will or a quorum. */
const WAIT_MS = 100;
/** The work steps charged for sending a message from memory to one subscriber. */
const DIRECT_STEPS = 8;

export class Publisher {
  /** Settles when all packets so far are answered. Never rejects. */
  answered: Promise<unknown> | undefined;
  readonly #broker: Broker;
  readonly #client: Client;
  readonly #writer: Writer;
  readonly #aliases: string[] = [];
  /** Set while a message has to wait before it goes to the engine. Later ones wait behind it, and fail with it. */
  #routed: Promise<unknown> | undefined;
  /** Set while messages wait for storage space or for an earlier connection's will. The wait comes before a message is retained. */
  #unblocked: Promise<void> | undefined;
  /** Publishing waits for earlier wills, or a late "offline" would overwrite the "online" that the client publishes now. */
  #awaitsWills: boolean;

  /** @param wills resolves with whether the wills of the client's earlier connections were published, if there are any */
  constructor(broker: Broker, client: Client, writer: Writer, wills?: Promise<boolean>) {
    this.#writer = writer;
    this.#awaitsWills = wills !== undefined;
    void wills?.then((arePublished) => (this.#awaitsWills = !arePublished));
    this.#broker = broker;
    this.#client = client;
  }

  /** @returns a promise that resolves when the packet is answered, unless nothing is left to do; @throws MqttError */
  publish(packet: IPublishPacket & Decoded): Promise<unknown> | undefined {
    const { transport, version, fail } = this.#client;
    const { qos, messageId, properties } = packet;
    if (qos === 2 && version === 5) throw new MqttError(Reason.qosNotSupported, 'the maximum QoS is 1');
    if (properties?.subscriptionIdentifier !== undefined)
      throw new MqttError(Reason.protocolError, "a client's PUBLISH must not have a subscription identifier");
    if (properties?.topicAlias !== undefined) packet.topic = this.#resolve(properties.topicAlias, packet.topic);
    const message = messageOf(packet, packet.userProperties);
    this.#client.require('produce', 'exchange');
    this.#broker.counts.received++;
    const stored = this.#store(message);
    if (qos === 0 && typeof stored === 'number') return undefined;
    // The error is handled later, in packet order.
    if (typeof stored !== 'number') stored.catch(() => {});
    this.answered = Promise.resolve(this.answered)
      .then(() => stored)
      .then((reasonCode) => {
        if (reasonCode === Reason.quotaExceeded && qos === 0) this.#broker.counts.dropped++;
        if (qos === 0) return;
        // MQTT 3 has no negative acknowledgement. Disconnecting instead would make the client resend the message
        // forever, to all other subscribers too.
        if (reasonCode === Reason.quotaExceeded && version !== 5) {
          const why = 'a queue is full, or there is no room for a retained message';
          return this.#broker.warn(
            this.#client,
            'storage',
            `a message to ${JSON.stringify(message.topic)} gets no PUBACK: ${why}`,
          );
        }
        // MQTT 3 clients cannot be told the maximum QoS, so their QoS 2 messages get a PUBREC. Subscribers are granted
        // QoS 1, which allows duplicates.
        transport.write(encode({ cmd: qos === 1 ? 'puback' : 'pubrec', messageId: messageId!, reasonCode }, version));
      })
      .catch(fail);
    return this.answered;
  }

  #resolve(alias: number, topic: string): string {
    if (alias < 1 || alias > MAX_TOPIC_ALIAS)
      throw new MqttError(Reason.invalidTopicAlias, `a topic alias must be from 1 to ${MAX_TOPIC_ALIAS}`);
    if (topic !== '') this.#aliases[alias] = topic;
    const known = this.#aliases[alias];
    if (known === undefined) throw new MqttError(Reason.protocolError, `topic alias ${alias} has not been set`);
    return known;
  }

  /** Never throws. @returns the reason code, at once if the message has neither to wait nor to be stored */
  #store(message: MqttMessage): Promise<number> | number {
    try {
      const waits = this.#routed !== undefined || message.retain || !this.#mayRoute(message);
      const routed = waits ? this.#routeLater(message) : this.#route(message);
      return routed instanceof Promise ? this.#submitLater(routed, message) : this.#submit(routed, message);
    } catch (error) {
      return Promise.reject(error);
    }
  }

  async #submitLater(routed: Promise<FoundRoute | undefined>, message: MqttMessage): Promise<number> {
    const submitted = routed.then((found) => ({ stored: found ? this.#submit(found, message) : Reason.quotaExceeded }));
    this.#routed = submitted;
    const { stored } = await submitted;
    if (this.#routed === submitted) this.#routed = undefined;
    return stored;
  }

  /** @returns undefined if the message cannot be retained */
  async #routeLater(message: MqttMessage): Promise<FoundRoute | undefined> {
    const earlier = this.#routed;
    const lacksRoom =
      this.#broker.engine.blocked !== undefined && !(isRemoval(message) && this.#broker.node.memory.alarm);
    if (lacksRoom || this.#awaitsWills) this.#unblocked ??= this.#whenUnblocked(message);
    if (this.#unblocked !== undefined) await this.#unblocked;
    const [isKept] = await Promise.all([!message.retain || this.#retain(message), earlier]);
    // With QoS 0, closing the connection is the only way to report the failure to the publisher.
    if (!isKept && message.qos === 0)
      throw new MqttError(Reason.quotaExceeded, 'there is no room for a retained message', 'OVERLOADED');
    if (!isKept) return undefined;
    await this.#whenRoutable(message);
    return this.#route(message);
  }

  /**
   * Retains a message. If the client left before it had a session and has connected again since, the message is not retained. That counts
   * as success, so that the message is still delivered.
   */
  #retain(message: MqttMessage): Promise<boolean> {
    const [, connection] = this.#writer;
    return this.#broker.retain(this.#client.vhost, message, this.#writer).catch((error: unknown) => {
      if (connection === 0 && error instanceof MqttError) return true;
      throw error;
    });
  }

  async #whenUnblocked(message: MqttMessage): Promise<void> {
    await this.#whenRoutable(message);
    // Unblocking is deferred, or a new message could overtake those that have waited.
    this.#client.transport.environment.nextTurn(() => (this.#unblocked = undefined));
  }

  /** @throws VarveError CLOSED */
  async #whenRoutable(message: MqttMessage): Promise<void> {
    while (!this.#mayRoute(message)) {
      if (this.#client.transport.closed) throw new VarveError('CLOSED', 'the connection has ended');
      await this.#broker.pause(WAIT_MS);
    }
  }

  #mayRoute(message: MqttMessage): boolean {
    const { topology, blocked } = this.#broker.engine;
    const hasRoom = isRemoval(message) ? this.#broker.mayRelease : blocked === undefined;
    return topology.isCurrent && hasRoom && !this.#awaitsWills;
  }

  #route(message: MqttMessage): FoundRoute | Promise<FoundRoute> {
    const { vhost, id, transport } = this.#client;
    return this.#broker.route(vhost, id, message, (steps) => transport.pace(steps), transport.access);
  }

  /** @returns the reason code */
  #submit(found: FoundRoute, message: MqttMessage): Promise<number> | number {
    if (found.isUnroutable) return Reason.noMatchingSubscribers;
    const [{ engine, direct }, { transport, id }] = [this.#broker, this.#client];
    const { routed, nodes, waiting } = direct.divert(found, message, id);
    if (nodes.length > 0) this.#pauseFor(waiting ?? transport.pace(DIRECT_STEPS * found.queues.length));
    if (routed.length === 0) return Reason.success;
    const stored = this.#broker.store(routed);
    // Count the copies here, since the engine's backpressure counts a message per shard and not per queue.
    const copies = routed[0]!.queues.length;
    this.#pauseFor(engine.throttled ? engine.whenWritable() : copies > 1000 ? stored : transport.pace(copies));
    return stored;
  }

  #pauseFor(waiting: Promise<unknown> | undefined): void {
    if (waiting === undefined) return;
    const { transport } = this.#client;
    transport.pause();
    void Promise.allSettled([waiting]).then(() => transport.resume());
  }
}

function isRemoval({ retain, payload }: MqttMessage): boolean {
  return retain && payload.length === 0;
}
