/** One MQTT connection, from its CONNECT until it has released its messages and its client id. */
import type { IConnectPacket, IDisconnectPacket, Packet } from 'mqtt-packet';
import type { BrokerConnection, FrameHandler, QuotaKind, RequestBudget } from '../../listener/kit.js';
import { isTransient, type Node, VarveError } from '../../main.js';
import type { Queue } from '../../queue/main.js';
import type { Broker, Member } from './broker.js';
import { Client } from './client.js';
import type { Connected } from './machine.js';
import type { MqttSettings } from './options.js';
import { type Decoded, decode, encode, expandedBytes, MqttError, packetBytes, Reason } from './packets.js';
import { MAX_TOPIC_ALIAS, Publisher } from './publisher.js';
import { Subscriptions } from './subscriptions.js';

const CONNECT_TYPE = 1;
const PUBLISH_TYPE = 3;
/** A decoded packet up to this size needs no extra charge, since the listener charges this much for every unanswered packet. */
const COVERED_BYTES = 4096;
/** How long a connection waits for the client's CONNECT, and then for a quorum. */
const CONNECT_MS = 10_000;
/** How long a CONNACK waits for the previous connection's will. The client's messages wait for it without limit. */
const WILL_MS = 2000;
/** How many unrequested PINGRESPs a throttled client gets within 1.5 times its keep-alive. */
const PONGS_PER_TIMEOUT = 6;
/** MQTT 3's CONNACK return codes, by MQTT 5 reason code. Other reasons have no equivalent. */
const RETURN_CODES: Readonly<Record<number, number>> = {
  [Reason.unsupportedVersion]: 1,
  [Reason.invalidClientId]: 2,
  [Reason.serverUnavailable]: 3,
  [Reason.shuttingDown]: 3,
  [Reason.quotaExceeded]: 3,
  [Reason.badLogin]: 4,
  [Reason.notAuthorized]: 5,
};

/** What becomes of a packet whose client has left. Once a later connection has replaced this one, its fence refuses all that can undo. */
const REQUEST_KINDS = {
  connect: 'undoes',
  publish: 'adds',
  puback: 'adds',
  pubrel: 'adds',
  subscribe: 'adds',
  unsubscribe: 'adds',
  pingreq: 'adds',
  disconnect: 'adds',
} as const;

/** What the connections of a listener share. */
export interface Host {
  readonly node: Node;
  readonly settings: MqttSettings;
  /** The listener's connections, each of which stays here until it has been released. */
  readonly connections: Set<MqttConnection>;
  /**
   * The sequence number (stamp) of the last connection whose CONNECT this listener served without delay. A CONNECT that arrives later was
   * sent after that connection began. If its client leaves before it is served, this stamp is used as the `knownStamp` of its `Writer`.
   */
  promptStamp: number;
  broker(): Promise<Broker>;
}

interface Session {
  readonly broker: Broker;
  readonly client: Client;
  readonly connected: Connected;
  readonly publisher: Publisher;
  readonly subscriptions: Subscriptions;
  expiryMs: number;
  sendsWill: boolean;
  /** Whether the session has no queue and no will, so that it need not be kept. */
  isEmpty: boolean;
  /** Whether the replicated state says that the session has no subscription. */
  isBare: boolean;
  /** Whether the session's earlier connections can no longer change it. */
  isFenced: boolean;
}

export class MqttConnection implements FrameHandler, Member {
  readonly #host: Host;
  readonly #transport: BrokerConnection;
  #state: 'new' | 'connecting' | 'open' | 'leaving' = 'new';
  #version = 4;
  #isBridge = false;
  /** Whether the broker has closed the connection through no fault of the client. */
  #isInterrupted = false;
  #session: Session | undefined;
  /** Publishes the messages of a client that sent them without awaiting its CONNACK, and left before it got a session. */
  #lastWords: Publisher | undefined;
  /** The CONNECT, SUBSCRIBE or UNSUBSCRIBE being handled. No packet is read meanwhile. Never rejects. */
  #command: Promise<void> | undefined;
  #released: Promise<void> | undefined;
  #unanswered = 0;
  #heardAt: number;
  #patienceMs = CONNECT_MS;
  #pongedAt = Number.NEGATIVE_INFINITY;

  constructor(host: Host, transport: BrokerConnection) {
    this.#host = host;
    this.#transport = transport;
    this.#heardAt = transport.environment.monotonic();
    host.connections.add(this);
  }

  frameBytes(head: Buffer): number {
    try {
      if (this.#state === 'new' && head[0]! >> 4 !== CONNECT_TYPE)
        throw new MqttError(Reason.protocolError, 'the first packet is not an MQTT CONNECT');
      const bytes = packetBytes(head);
      // Suspend the keep-alive check during a partial packet, which has a deadline of its own.
      if (this.#state === 'open' && bytes > head.length) this.#heardAt = Infinity;
      return bytes;
    } catch (error) {
      this.#fail(error);
      // Consume one byte, which is discarded.
      return 1;
    }
  }

  quotaOf(head: Buffer): QuotaKind | undefined {
    return head[0]! >> 4 === PUBLISH_TYPE ? 'produce' : undefined;
  }

  onFrame(bytes: Buffer, budget: RequestBudget): unknown {
    if (this.#transport.closed) return undefined;
    this.#heardAt = this.#transport.environment.monotonic();
    try {
      const packet = decode(bytes, this.#version, this.#isBridge);
      const expanded = expandedBytes(packet);
      if (expanded > COVERED_BYTES) budget.charge(expanded, 'the filters and properties of a packet');
      if (packet.cmd === 'publish') this.#transport.quota.count('produce', bytes.length);
      const work = this.#handle(packet);
      if (work === undefined) return undefined;
      this.#unanswered++;
      return work.then(() => {
        this.#unanswered--;
        this.#excuseSilence();
      });
    } catch (error) {
      return this.#fail(error);
    }
  }

  onOversized(bytes: number): void {
    this.#sayWhy(new MqttError(Reason.packetTooLarge, `a packet of ${bytes} bytes is too large`));
  }

  onShutdown(): void {
    this.#isInterrupted = true;
    this.#sayWhy(new MqttError(Reason.shuttingDown, 'the broker has closed the connection'));
  }

  onAbort(reason: VarveError): void {
    const isLogin = reason.code === 'AUTHENTICATION_FAILED';
    if (this.#state !== 'new') this.#sayWhy(isLogin ? new MqttError(Reason.notAuthorized, reason.message) : reason);
  }

  onClose(): void {
    this.#session?.subscriptions.outbox.adjust();
    void this.release();
  }

  end(reason: VarveError): Promise<void> {
    if (this.#state !== 'leaving') this.#fail(reason);
    return this.release();
  }

  /** Finishes the client's received packets, then requeues its deliveries and releases its client id. Never rejects. */
  release(): Promise<void> {
    this.#released ??= this.#release().finally(() => this.#host.connections.delete(this));
    return this.#released;
  }

  /**
   * Checks the connection; call it about once a second. Silence is not a timeout while packets await a response, since
   * the broker may not be reading.
   * @param now a time up to which all input has been read
   */
  check(now: number, hasAccessChanged: boolean): void {
    if (this.#transport.closed) return;
    try {
      if (this.#state === 'open' && hasAccessChanged) this.#session!.client.checkVirtualHost();
      if (this.#state === 'open') this.#session!.subscriptions.check(now);
      if (this.#state === 'open' && this.#unanswered > 0) this.#excuseSilence();
      if (this.#state === 'open' && this.#transport.isThrottled) this.#keepAlive(now);
      if (now - this.#heardAt <= this.#patienceMs) return;
      if (this.#state === 'open' || this.#state === 'new')
        throw new MqttError(Reason.keepAliveTimeout, `no packet from the client in ${this.#patienceMs} ms`, 'TIMEOUT');
      throw new VarveError('TIMEOUT', 'this node has no quorum');
    } catch (error) {
      this.#fail(error);
    }
  }

  /** The keep-alive counts from now, since the broker may not have been reading. */
  #excuseSilence(): void {
    this.#heardAt = Math.max(this.#heardAt, this.#transport.environment.monotonic());
  }

  /** Sends unrequested PINGRESPs: a throttled client's PINGREQ may still be unread, and it would disconnect. */
  #keepAlive(now: number): void {
    this.#excuseSilence();
    if (this.#patienceMs === Infinity || now - this.#pongedAt < this.#patienceMs / PONGS_PER_TIMEOUT) return;
    this.#pongedAt = now;
    this.#write({ cmd: 'pingresp' });
  }

  /** @returns a promise that never rejects, if the answer takes time */
  #handle(packet: Decoded): Promise<unknown> | undefined {
    if (this.#state === 'new') return this.#alone(() => this.#connect(packet as IConnectPacket & Decoded));
    if (this.#lastWords !== undefined) return packet.cmd === 'publish' ? this.#lastWords.publish(packet) : undefined;
    const session = this.#session!;
    const { broker, client, connected, publisher, subscriptions } = session;
    const messageId = packet.messageId!;
    switch (packet.cmd) {
      case 'publish':
        return publisher.publish(packet);
      case 'puback':
        return void subscriptions.outbox.acknowledge(messageId);
      case 'pingreq':
        return void this.#write({ cmd: 'pingresp' });
      case 'subscribe': {
        const declare = async (): Promise<Queue> => {
          session.isEmpty = false;
          if (session.isBare) await broker.setBare(client, connected, false);
          session.isBare = false;
          const queue = await broker.queues.declare(client.key, connected.session, session.expiryMs === 0);
          // A later connection locks earlier ones out of the session's queue, but cannot if it took over before the queue existed. So this
          // connection checks whether it has been taken over.
          if (session.expiryMs > 0) await broker.requireCurrent(client, connected);
          return queue;
        };
        const answer = (codes: number[]): void => {
          const granted = this.#version === 5 ? codes : codes.map((code) => Math.min(code, Reason.unspecified));
          this.#write({ cmd: 'suback', messageId, granted });
        };
        return this.#alone(() => subscriptions.subscribe(packet, declare, answer));
      }
      case 'unsubscribe':
        return this.#alone(async () => {
          const granted = await subscriptions.unsubscribe(packet.unsubscriptions);
          this.#write({ cmd: 'unsuback', messageId, granted });
        });
      case 'disconnect':
        return this.#disconnect(packet, session);
      default:
        if (packet.cmd === 'pubrel' && this.#version !== 5) return void this.#write({ cmd: 'pubcomp', messageId });
        throw new MqttError(Reason.protocolError, `unexpected ${packet.cmd.toUpperCase()}`);
    }
  }

  #alone(work: () => Promise<void>): Promise<void> {
    this.#transport.pause();
    // The work is deferred, so that `#command` is already set if it closes the connection.
    this.#command = Promise.resolve()
      .then(work)
      .catch(this.#fail)
      .then(() => this.#transport.environment.nextTurn(() => this.#transport.resume()));
    return this.#command;
  }

  async #connect(packet: IConnectPacket & Decoded & { readonly bridgeMode?: boolean }): Promise<void> {
    const [{ node, settings }, transport] = [this.#host, this.#transport];
    const { clean = false, keepalive = 0, properties } = packet;
    [this.#state, this.#version, this.#isBridge] = ['connecting', packet.protocolVersion!, packet.bridgeMode === true];
    const origin = transport.originOfRequest(REQUEST_KINDS.connect);
    const { promptStamp } = this.#host;
    const client = new Client(node, transport, packet, this.#fail);
    // The wait for a password's hash says nothing about the quorum.
    this.#heardAt = Infinity;
    await client.logIn(packet);
    this.#heardAt = transport.environment.monotonic();
    transport.quota.seat = `mqtt ${client.key}`;
    try {
      transport.quota.admit();
    } catch (error) {
      throw new MqttError(Reason.quotaExceeded, (error as VarveError).message, 'OVERLOADED');
    }
    const will = client.willOf(packet);
    const wantedMs = this.#version === 5 ? 1000 * (properties?.sessionExpiryInterval ?? 0) : clean ? 0 : Infinity;
    const expiryMs = Math.min(wantedMs, settings.maxSessionExpiryMs);
    const broker = await this.#host.broker();
    const { topology } = broker.engine;
    await topology.whenCurrent();
    // Without this check, any client could end another client's session.
    if (topology.queue(client.key) !== undefined) client.require(clean ? 'admin' : 'consume', 'queue');
    // The memory alarm refuses only new sessions that would store state. Existing sessions drain their queues, and
    // transient ones can remove retained messages.
    else if (node.memory.alarm !== undefined && (expiryMs > 0 || will !== undefined))
      throw new MqttError(Reason.quotaExceeded, `new sessions are refused: ${node.memory.alarm}`, 'OVERLOADED');
    if (transport.closed) return;
    const connected = await broker.join(this, client, {
      isClean: clean,
      expiryMs,
      will,
      hasGivenUp: () => transport.hasGivenUp(origin),
    });
    if (connected === undefined) {
      this.#state = 'leaving';
      this.#lastWords = new Publisher(broker, client, [client.key, 0, promptStamp]);
      return;
    }
    if (!origin.isHeldUp) this.#host.promptStamp = connected.connection;
    const wills = connected.hasPendingWill ? broker.whenWillsPublished(client) : undefined;
    const [publisher, subscriptions] = [
      new Publisher(broker, client, [client.key, connected.connection], wills),
      new Subscriptions(broker, client, connected),
    ];
    // A will takes effect only from the CONNACK on.
    const session = {
      broker,
      client,
      connected,
      publisher,
      subscriptions,
      expiryMs,
      sendsWill: false,
      isEmpty: false,
      isBare: false,
      isFenced: false,
    };
    this.#session = session;
    await broker.fencePredecessor(client, connected);
    if (wills !== undefined) await Promise.race([wills, broker.pause(WILL_MS)]);
    await topology.whenCurrent();
    const queue = await broker.queues.find(client, connected.session, clean);
    // A client discards its unacknowledged messages if the CONNACK says that it has no session. So the session of a client that only
    // publishes is kept too, although it has no queue.
    const sessionPresent = queue !== undefined || connected.isBare === true;
    session.isBare = queue === undefined && (sessionPresent || (expiryMs > 0 && client.mayPublish));
    if (session.isBare !== (connected.isBare === true))
      session.isBare = (await broker.setBare(client, connected, session.isBare)) && session.isBare;
    const resume = queue === undefined || transport.closed ? undefined : await subscriptions.attach(queue);
    if (transport.closed) return;
    this.#state = 'open';
    session.isFenced = true;
    session.sendsWill = will !== undefined;
    session.isEmpty = queue === undefined && !session.isBare && will === undefined;
    [this.#heardAt, this.#patienceMs] = [transport.environment.monotonic(), 1500 * keepalive || Infinity];
    const told = {
      maximumQoS: 1,
      maximumPacketSize: settings.maxPacketBytes,
      topicAliasMaximum: MAX_TOPIC_ALIAS,
      sharedSubscriptionAvailable: false,
      ...(expiryMs < wantedMs && { sessionExpiryInterval: Math.floor(expiryMs / 1000) }),
      ...(packet.clientId === '' && { assignedClientIdentifier: client.id }),
    };
    this.#write({ cmd: 'connack', returnCode: 0, reasonCode: 0, sessionPresent, properties: told });
    resume?.();
  }

  /** The socket closes last, so a client that waits for the close finds its disconnect fully processed when it connects again. */
  #disconnect({ reasonCode = Reason.success, properties }: IDisconnectPacket, session: Session): Promise<void> {
    const seconds = properties?.sessionExpiryInterval;
    if (seconds && session.expiryMs === 0)
      throw new MqttError(Reason.protocolError, 'a session that was to end with its connection cannot be kept');
    if (seconds !== undefined) session.expiryMs = Math.min(1000 * seconds, this.#host.settings.maxSessionExpiryMs);
    session.sendsWill &&= reasonCode !== Reason.success;
    [this.#state, this.#patienceMs] = ['leaving', CONNECT_MS];
    this.#transport.pause();
    session.subscriptions.outbox.hold();
    return this.release().then(() => this.#transport.close());
  }

  async #release(): Promise<void> {
    await this.#command;
    await this.#lastWords?.answered;
    if (this.#session === undefined) return;
    const { broker, client, connected, publisher, subscriptions, expiryMs, sendsWill, isEmpty, isFenced } =
      this.#session;
    const { leavesNothing } = subscriptions;
    const closed = subscriptions.close(this.#isInterrupted);
    // If the next connection depends on nothing that `close` stores, the client id is released in the same fsync.
    await Promise.all([leavesNothing || closed, publisher.answered]);
    const left = broker.leave(
      [client.key, connected.connection],
      isEmpty ? 0 : expiryMs,
      sendsWill && client.mayStillPublish(),
      isFenced,
    );
    await Promise.all([closed, left]);
  }

  readonly #fail = (error: unknown): void => {
    if (this.#transport.closed) return;
    this.#sayWhy(error);
    this.#transport.close(error);
  };

  #sayWhy(error: unknown): void {
    const isOpen = this.#state === 'open';
    const busy = isOpen ? Reason.serverBusy : Reason.serverUnavailable;
    // The other nodes go on without one whose disk has failed, so its clients should connect again too.
    const mayPass = isTransient(error) || (error instanceof VarveError && error.code === 'DISK_FAILED');
    const reason = error instanceof MqttError ? error.reason : mayPass ? busy : Reason.unspecified;
    if (this.#state === 'leaving') return;
    if (this.#version !== 5) {
      const returnCode = RETURN_CODES[reason];
      if (!isOpen && returnCode !== undefined) this.#write({ cmd: 'connack', returnCode, sessionPresent: false });
      return;
    }
    const reasonString = error instanceof VarveError ? error.message.slice(0, 300) : 'internal error';
    const fits = 16 + Buffer.byteLength(reasonString) <= (this.#session?.client.maxPacketBytes ?? Infinity);
    const why = fits ? { properties: { reasonString } } : {};
    if (isOpen) this.#write({ cmd: 'disconnect', reasonCode: reason, ...why });
    else {
      // The reason codes "shutting down" and "session taken over" are not valid in a CONNACK.
      const isForeign = reason === Reason.shuttingDown || reason === Reason.sessionTakenOver;
      this.#write({ cmd: 'connack', reasonCode: isForeign ? busy : reason, sessionPresent: false, ...why });
    }
  }

  #write(packet: Packet): void {
    this.#transport.write(encode(packet, this.#version));
  }
}
