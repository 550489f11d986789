/**
 * The load of `varve torture mqtt`: publishers with QoS 1, and persistent sessions that must each get every acknowledged message, in
 * order. Clients go to any node, and leave without a DISCONNECT.
 */
import { connect, type Socket } from 'node:net';
import { EventEmitter, once } from 'node:events';
import { setTimeout as delay } from 'node:timers/promises';
import type { IPublishPacket, Packet } from 'mqtt-packet';
import { decode, encode, packetBytes } from '../../../src/brokers/mqtt/packets.js';
import { RunError } from '../../outcome/outcome.js';
import { ClientSessions } from '../load/client-sessions.js';
import { identifiedValue, identityOf } from '../../../harness/identified-value.js';
import { BrokerLoad, type Load, type LoadOptions } from '../load/load.js';
import type { Probes } from '../load/probes.js';
import { QueueChecker } from '../load/queue-checker.js';

const PUBLISHERS = 3;
const SUBSCRIBERS = ['s1', 's2'];
const BURST = 20;
/** The clients' timeout. It is shorter than a freeze, so that they take over sessions that a node still holds. */
const PATIENCE_MS = 10_000;

/** A connection of MQTT 3.1.1. It emits each packet under its name, and `error` when it ends. */
class Link extends EventEmitter {
  readonly socket: Socket;
  #lastId = 0;

  constructor(listener: string) {
    super();
    const [host, port] = listener.split(':');
    let unread: Buffer = Buffer.alloc(0);
    this.setMaxListeners(0).on('error', () => {});
    this.socket = connect({ host: host!, port: Number(port), noDelay: true }).on('error', () => {});
    this.socket.on('close', () => this.emit('error', new Error('the connection was closed')));
    this.socket.on('data', (chunk: Buffer) => {
      unread = Buffer.concat([unread, chunk]);
      for (let length = packetBytes(unread); length > 0 && length <= unread.length; length = packetBytes(unread)) {
        const packet = decode(unread.subarray(0, length), 4);
        unread = unread.subarray(length);
        this.emit(packet.cmd === 'puback' ? `puback ${packet.messageId}` : packet.cmd, packet);
      }
    });
  }

  /** @returns whether the broker still had the session */
  async open(clientId: string, clean: boolean): Promise<boolean> {
    const connack = await this.ask({ cmd: 'connect', clientId, clean }, 'connack');
    if (connack.cmd !== 'connack' || connack.returnCode !== 0) throw new Error('the connection was refused');
    return connack.sessionPresent;
  }

  async ask(packet: Packet, answer: string): Promise<Packet> {
    if (this.socket.destroyed) throw new Error('the connection was closed');
    this.socket.write(encode(packet, 4));
    return (await once(this, answer))[0];
  }

  subscribe(topic: string): Promise<Packet> {
    return this.ask({ cmd: 'subscribe', messageId: 1, subscriptions: [{ topic, qos: 1 }] }, 'suback');
  }

  publish(topic: string, payload: Buffer | string): Promise<Packet> {
    const messageId = (this.#lastId++ % 65_535) + 1;
    return this.ask(
      { cmd: 'publish', topic, payload, qos: 1, retain: false, dup: false, messageId },
      `puback ${messageId}`,
    );
  }

  acknowledge({ messageId }: IPublishPacket): void {
    this.socket.write(encode({ cmd: 'puback', messageId: messageId! }, 4));
  }
}

export class MqttWorkload extends BrokerLoad implements Load {
  readonly #checker = new QueueChecker(this.run.onBroken);
  readonly #subscribed = new Set<string>();
  readonly #progressed = new Set<string>();
  readonly #publishers: ClientSessions[];
  readonly #subscribers: ClientSessions[];
  /** The probes' connections and their listeners. */
  readonly #links = new Map<Link, string>();
  #arePaused = false;
  #probes = 0;

  readonly probes: Probes = {
    roundTrip: (listener) =>
      this.#probe(listener, `probe-${this.#probes++}`, true, async (link, topic) => {
        await link.subscribe(topic);
        await Promise.all([once(link, 'publish'), link.publish(topic, 'x')]);
      }),
    plant: async (listener, name) => {
      await this.#probe(listener, name, false, (link) => link.subscribe(name));
      return () =>
        this.#probe(listener, name, false, async (_, __, isKept) => (isKept ? [] : ['a session has expired']));
    },
    beginBackup: () =>
      this.#checker.beginBackup(async (isPaused) => {
        this.#arePaused = isPaused;
      }),
    read: async (listener, onFound) => {
      const seen = new Set<string>();
      for (const name of SUBSCRIBERS) {
        const link = this.#link(listener).on('publish', (message: IPublishPacket) => {
          const identity = identityOf(message.payload as Buffer);
          // Each session has its own copy of a message, so only a repeat within one session is a duplicate.
          if (!seen.has(identity) || seen.has(`${name} ${identity}`)) onFound(identity);
          seen.add(identity).add(`${name} ${identity}`);
          link.acknowledge(message);
        });
        await link.open(name, false);
      }
    },
    disconnect: async (listener) => {
      for (const [link, address] of this.#links) if (address === listener) link.socket.destroy();
    },
  };

  constructor(options: LoadOptions) {
    super(options);
    const start = (name: string, work: (link: Link, session: string, isOver: () => boolean) => Promise<void>) => {
      const run = async (session: string): Promise<void> => {
        const link = new Link(options.random.pick(options.cluster.listeners));
        link.socket.setTimeout(PATIENCE_MS, () => link.socket.destroy());
        await work(link, session, () => sessions.isStopping || link.socket.destroyed).finally(() =>
          link.socket.destroy(),
        );
      };
      const sessions: ClientSessions = new ClientSessions(name, run, () => {});
      return sessions;
    };
    this.#subscribers = SUBSCRIBERS.map((name) => start(name, (...args) => this.#consume(name, ...args)));
    this.#publishers = Array.from({ length: PUBLISHERS }, (_, i) =>
      start(`p${i}`, (...args) => this.#publish(`p${i}`, ...args)),
    );
  }

  async reachesAll(): Promise<void> {
    this.#progressed.clear();
    await this.until('a PUBACK for every publisher', () => this.#progressed.size === PUBLISHERS);
  }

  async stop(): Promise<void> {
    await Promise.all(this.#publishers.map((each) => each.stop()));
  }

  readAll(): Promise<void> {
    // MQTT cannot ask for the depth of a queue, so a message that does not come counts as lost.
    return this.untilDelivered(this.#checker, async () => 0);
  }

  async close(): Promise<void> {
    for (const link of this.#links.keys()) link.socket.destroy();
    await Promise.all([...this.#publishers, ...this.#subscribers].map((each) => each.stop()));
  }

  protected lastErrors(): string {
    return [...this.#publishers, ...this.#subscribers].map(({ lastError }) => lastError).join('');
  }

  async #publish(name: string, link: Link, session: string, isOver: () => boolean): Promise<void> {
    if (this.#subscribed.size < SUBSCRIBERS.length) return;
    await link.open(name, true);
    for (let sequence = 0; !isOver(); ) {
      const send = async (): Promise<void> => {
        const [identity, value] = [`${session}-${sequence}`, identifiedValue(session, sequence++)];
        this.#checker.sending(identity);
        await link.publish(`data/${name}`, value);
        for (const subscriber of SUBSCRIBERS) this.#checker.confirmed(subscriber, identity);
        this.tally.acknowledged++;
        this.#progressed.add(name);
      };
      await Promise.all([
        ...Array.from({ length: BURST }, send),
        delay((1000 * BURST * PUBLISHERS) / this.run.recordsPerSecond),
      ]);
    }
  }

  async #consume(queue: string, link: Link, consumer: string, isOver: () => boolean): Promise<void> {
    const held: IPublishPacket[] = [];
    link.on('publish', (message: IPublishPacket) => {
      const identity = identityOf(message.payload as Buffer);
      this.#checker.delivered({ queue, identity, consumer, isRedelivered: message.dup, isOrdered: true });
      this.tally.read++;
      if (message.dup) this.run.count('redeliveries');
      held.push(message);
    });
    const isKept = await link.open(queue, false);
    if (!this.#subscribed.has(queue)) await link.subscribe('data/#');
    else if (!isKept) this.onBroken(new RunError('correctness', `the session of ${queue} is lost`));
    this.#subscribed.add(queue);
    for (; !isOver(); await delay(10)) {
      for (const message of this.#arePaused || isOver() ? [] : held.splice(0)) {
        this.#checker.settling(queue, identityOf(message.payload as Buffer));
        link.acknowledge(message);
      }
    }
  }

  #link(listener: string): Link {
    const link = new Link(listener);
    this.#links.set(link, listener);
    return link.once('error', () => this.#links.delete(link));
  }

  async #probe<T>(
    listener: string,
    name: string,
    clean: boolean,
    use: (link: Link, name: string, isKept: boolean) => Promise<T>,
  ): Promise<T> {
    const link = this.#link(listener);
    try {
      return await use(link, name, await link.open(name, clean));
    } finally {
      link.socket.destroy();
    }
  }
}
