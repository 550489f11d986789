/** What the MQTT connections of a node share: the replicated state, the exchanges, and the queues of sessions. */
import {
  type Channel,
  ensureInternalTopic,
  type ClientAccess,
  isTransient,
  type MachineHandle,
  type MachineSession,
  type Node,
  retry,
  VarveError,
} from '../../main.js';
import type { QueueEngine } from '../../queue/main.js';
import {
  type ExchangeAccess,
  type FoundRoute,
  openExchanges,
  type PaceSteps,
  type RoutedMessage,
} from '../../exchange/exchange-access.js';
import type { Client } from './client.js';
import { DirectDelivery } from './direct.js';
import type { Answers, Connected, MqttCommand, MqttMachine, MqttResult, Question, Will, Writer } from './machine.js';
import { MACHINE_KIND, TOPIC } from './machine-topic.js';
import { AmqpForm, type MqttMessage, pack } from './messages.js';
import type { MqttSettings } from './options.js';
import { Reason, MqttError, takenOver } from './packets.js';
import { SessionQueues } from './session-queues.js';
import { EXCHANGE } from './topics.js';

const MAX_RETAINED_PACKET_BYTES = 2 ** 20;
/** How often a node polls for client id takeovers, in case it missed a notification. */
const POLL_MS = 1000;
/** How long a new connection lets the one that it replaces finish its received packets. Afterwards the old one's writes are refused. */
const EVICTION_MS = 1000;
const RETRY_MS = 2000;
/** The minimum interval between log events about clients reaching the same limit. */
const LOG_MS = 10_000;
/** The memory of a subscription on the node of its client, besides its binding. */
const FILTER_BYTES = 512;

/** A connection that holds its MQTT client id. */
export interface Member {
  /** Ends the connection, and resolves when it has released all that it held. */
  end(reason: VarveError): Promise<void>;
}

/** What a CONNECT asks for. */
export interface ConnectRequest {
  readonly isClean: boolean;
  readonly expiryMs: number;
  readonly will: Will | undefined;
  /** Whether the client has closed its socket while the request was held up. */
  readonly hasGivenUp: () => Promise<boolean>;
}

export class Broker {
  readonly node: Node;
  readonly exchanges: ExchangeAccess;
  readonly engine: QueueEngine;
  readonly handle: MachineHandle<MqttMachine>;
  readonly maxRetainedBytes: number;
  readonly counts = { received: 0, sent: 0, dropped: 0, subscriptions: 0 };
  readonly queues: SessionQueues;
  readonly direct: DirectDelivery;
  /** Aborted when the node stops. */
  readonly signal: AbortSignal;
  /** The longest limit of this node's listeners, which the leader applies to the offline sessions. */
  maxSessionExpiryMs: number;
  readonly #loggedAt = new Map<string, number>();
  readonly #evictions: Channel<number, void>;
  /** The connections that hold a client id, each with its node's state machine session, by connection number. */
  readonly #members = new Map<number, { readonly member: Member; readonly holder: number }>();
  #session: MachineSession<MqttMachine> | undefined;
  /** The id of this node's state machine session, once the node has had a connection. */
  #holder: number | undefined;
  /** The highest connection number (stamp) that this node has seen in an answer. A node without a replica has no other source for it. */
  #lastConnection = 0;

  private constructor(node: Node, exchanges: ExchangeAccess, { maxRetainedBytes, maxSessionExpiryMs }: MqttSettings) {
    const stop = new AbortController();
    void node.stopped.then(() => stop.abort(new VarveError('CLOSED', 'the node has stopped')));
    this.signal = stop.signal;
    this.node = node;
    this.exchanges = exchanges;
    this.engine = exchanges.engine;
    this.handle = node.machine(TOPIC, 0);
    this.maxRetainedBytes = maxRetainedBytes;
    this.maxSessionExpiryMs = maxSessionExpiryMs;
    this.queues = new SessionQueues(exchanges, node.options.nodeId);
    this.direct = new DirectDelivery(node, exchanges, (count) => (this.counts.dropped += count));
    node.memory.track(MACHINE_KIND, () => FILTER_BYTES * (this.counts.subscriptions + this.direct.filters));
    this.#evictions = node.channel('mqtt-evictions');
    this.#evictions.serve((connection) => this.#evict(connection));
    void this.#watchHolder();
  }

  static async open(node: Node, settings: MqttSettings): Promise<Broker> {
    const topic = { machine: MACHINE_KIND, offsets: 'sparse', maxBatchBytes: 2 * MAX_RETAINED_PACKET_BYTES } as const;
    const [exchanges] = await Promise.all([openExchanges(node), ensureInternalTopic(node.cluster, TOPIC, topic)]);
    // Reserve disk space for MQTT's state, since a subscriber must be able to connect in order to drain a full disk. The engine keeps
    // measuring the free space.
    await node.keepHeadroom([TOPIC]);
    return new Broker(node, exchanges, settings);
  }

  /** Whether wills may be published and retained messages removed. Both free memory, so they are allowed during the memory alarm. */
  get mayRelease(): boolean {
    const [{ blocked }, { memory }] = [this.engine, this.node];
    return blocked === undefined || (blocked === memory.alarm && !memory.isFull);
  }

  /** Logs that a client has reached a limit, which MQTT may have no way to report to it. */
  warn({ id, vhost }: Client, limit: 'subscriptions' | 'storage' | 'backlog', message: string): void {
    const now = this.node.environment.monotonic();
    if (now - (this.#loggedAt.get(limit) ?? -Infinity) < LOG_MS) return;
    this.#loggedAt.set(limit, now);
    this.node.options.onEvent({
      level: 'warn',
      event: 'mqtt-limit-reached',
      details: { clientId: id, vhost, message },
    });
  }

  submit(command: MqttCommand): Promise<MqttResult> {
    if (this.#session === undefined || this.#session.ended !== undefined)
      [this.#session, this.#holder] = [this.handle.session(), undefined];
    return this.#session.submit(command);
  }

  ask<Name extends keyof Answers>(
    ...question: [Name, ...Parameters<Answers[Name]>]
  ): Promise<ReturnType<Answers[Name]>> {
    return this.handle.ask(question as unknown as Question) as Promise<ReturnType<Answers[Name]>>;
  }

  /** A wait that does not keep the process alive. */
  pause(ms: number): Promise<void> {
    return new Promise((resolve) => this.node.environment.after(ms, resolve).unref());
  }

  /**
   * Claims a client id, taking it over from any other connection. Call `leave` afterwards.
   * @returns undefined if the client has given up, and may be connected elsewhere
   * @throws MqttError
   */
  async join(member: Member, client: Client, request: ConnectRequest): Promise<Connected | undefined> {
    // An idle state machine session learns of its expiry only when it is used, so retry.
    const policy = { when: isTransient, timeoutMs: RETRY_MS, signal: this.signal };
    const connected = await retry(this.node.environment, policy, () => this.#connect(client, request));
    if (connected === undefined) return undefined;
    if (connected === 'owned') {
      const message = `client id ${JSON.stringify(client.id)} belongs to another user: taking it needs a right on its queue`;
      throw new MqttError(Reason.notAuthorized, message, 'NOT_AUTHORIZED');
    }
    if (!connected)
      throw new MqttError(
        Reason.quotaExceeded,
        'too many wills are waiting: connect later, or without one',
        'OVERLOADED',
      );
    const { connection, holder, evicted } = connected;
    this.#members.set(connection, { member, holder });
    if (evicted !== undefined) {
      const ended = this.#evictions.request(evicted.node, evicted.connection).catch(() => {});
      await Promise.race([ended, this.pause(EVICTION_MS)]);
    }
    return connected;
  }

  /**
   * Makes the replicated state refuse further writes of the connection that this one has taken over.
   * @throws MqttError if this connection has been taken over too
   */
  async fencePredecessor({ key }: Client, { connection, evicted }: Connected): Promise<void> {
    if (evicted !== undefined) await this.#write(['fence', key, connection]);
  }

  /** @throws MqttError if the connection has been taken over */
  async requireCurrent({ key }: Client, { connection }: Connected): Promise<void> {
    if ((await this.ask('connectionOf', key)) !== connection) throw takenOver();
  }

  /** Records whether a session has no subscription, and so no queue. */
  setBare({ key }: Client, { session, connection }: Connected, isBare: boolean): Promise<boolean> {
    return this.#write(['bare', key, session, isBare, connection]);
  }

  /** Resolves with true once the wills of a client's earlier connections are published, or with false if it is closed before. */
  whenWillsPublished({ key, transport }: Client): Promise<boolean> {
    return retry(this.node.environment, { when: isTransient, maxPauseMs: POLL_MS }, async () => {
      if (!(await this.ask('hasPendingWill', key).catch(() => true))) return true;
      if (transport.closed) return false;
      throw new VarveError('TIMEOUT', 'a will is not published yet');
    });
  }

  /**
   * Releases a client id. Never rejects: a failure means that the node's state machine session has ended, which releases all its client
   * ids.
   * @param isReleased whether neither this connection nor an earlier one can still change the MQTT session. The client's next connection
   * then need not lock them out
   */
  async leave([client, connection]: Writer, expiryMs: number, sendsWill: boolean, isReleased: boolean): Promise<void> {
    await this.submit(['disconnect', client, connection, expiryMs, sendsWill, isReleased]).catch(() => {});
    this.#members.delete(connection);
  }

  /**
   * Sets a topic's retained message, or removes it if the payload is empty.
   * @returns false if there is no room
   * @throws MqttError if the connection has been replaced, or the will has been published
   */
  async retain(vhost: string, message: MqttMessage, writer: Writer, isWill = false): Promise<boolean> {
    const packet = message.payload.length === 0 ? undefined : pack(message);
    if (packet !== undefined && packet.length > MAX_RETAINED_PACKET_BYTES) return false;
    const ttlMs = 1000 * (message.properties.messageExpiryInterval ?? Infinity);
    const key = `${vhost}\0${message.topic}`;
    return this.#write(['retain', key, packet, ttlMs, this.maxRetainedBytes, isWill ? writer[0] : undefined, writer]);
  }

  /** Routes a message to queues. Call it while the topology is current. @returns a promise only if `pace` returned one */
  route(
    vhost: string,
    clientId: string,
    message: MqttMessage,
    pace: PaceSteps,
    sender: ClientAccess | undefined,
  ): FoundRoute | Promise<FoundRoute> {
    return this.exchanges.findRoute(vhost, EXCHANGE, new AmqpForm(message, clientId), pace, sender);
  }

  /** Resolves with the reason code for a PUBACK, once every queue has flushed the message on a majority. */
  async store(routed: readonly RoutedMessage[]): Promise<number> {
    const results = await Promise.all(
      routed.map(({ queues, message }) => this.engine.publish(queues, message, { skipDeleted: true })),
    );
    return results.includes(false) ? Reason.quotaExceeded : Reason.success;
  }

  /** @throws MqttError if the command's connection has been replaced */
  async #write(command: MqttCommand): Promise<boolean> {
    const result = await this.submit(command);
    if (result === 'replaced') throw takenOver();
    return result === true;
  }

  /**
   * Submits `connect` with the latest sequence number (stamp) that this node knows, which is read before the check that the client still
   * waits. If the client gives up after that check and connects elsewhere, that connection gets a higher stamp. The state machine then
   * refuses this command, however late it arrives.
   */
  async #connect(client: Client, request: ConnectRequest): Promise<Connected | false | 'owned' | undefined> {
    const { isClean, expiryMs, will } = request;
    for (;;) {
      const knownStamp = Math.max(this.#lastConnection, this.handle.local?.machine.stamp ?? 0);
      if (await request.hasGivenUp()) {
        // This command changes nothing, and only tests the node's state machine session. If that has expired, the command fails and the
        // retry of `#connect` opens a new session, which is needed to store the retained messages that the client has already sent.
        await this.submit(['published', client.key, 0]);
        return undefined;
      }
      const answer = this.submit(['connect', client.key, isClean, expiryMs, will, client.claimOf(isClean), knownStamp]);
      const session = this.#session;
      const result = (await answer) as Connected | false | 'owned' | number;
      if (result === false || result === 'owned') return result;
      this.#lastConnection = Math.max(this.#lastConnection, typeof result === 'number' ? result : result.connection);
      if (typeof result === 'number') continue;
      if (session === this.#session) this.#holder = result.holder;
      return result;
    }
  }

  async #evict(connection: number): Promise<void> {
    await this.#members.get(connection)?.member.end(takenOver());
  }

  async #watchHolder(): Promise<void> {
    for (; !this.signal.aborted; await this.pause(POLL_MS)) {
      if (this.#members.size === 0) continue;
      const [session, holder] = [this.#session!, this.#holder];
      const evicted = holder === undefined ? [] : await this.ask('evicted', holder).catch(() => undefined);
      for (const connection of evicted ?? []) void this.#evict(connection);
      if (evicted === undefined) void session.close();
      const alive = this.#session!.ended === undefined ? this.#holder : undefined;
      for (const each of this.#members.values())
        if (each.holder !== alive) void each.member.end(new VarveError('SESSION_EXPIRED', 'this node was cut off'));
    }
  }
}
