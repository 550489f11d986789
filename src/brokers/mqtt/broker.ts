/** What the MQTT connections of a node share: the replicated state, the exchanges, and the queues of sessions. */
import {
  type Channel,
  ensureInternalTopic,
  isTransient,
  type MachineHandle,
  type MachineSession,
  type Node,
  retry,
  sleep,
  VarveError,
} from '../../main.js';
import type { Queue, QueueEngine, QueueOwner, QueueSettings } from '../../queue/main.js';
import { type ExchangeAccess, openExchanges, type PaceSteps, type RoutedMessage } from '../amqp/exchange-access.js';
import type { Answers, Connected, MqttCommand, MqttMachine, Question, Will } from './machine.js';
import { MACHINE_KIND, TOPIC } from './machine-topic.js';
import { type MqttMessage, pack, toAmqp } from './messages.js';
import { Reason, Refusal } from './packets.js';
import { EXCHANGE } from './topics.js';

const MAX_RETAINED_PACKET_BYTES = 2 ** 20;
/** How often a node asks for takeovers whose notice it may have missed. */
const POLL_MS = 1000;
/** How long a new connection waits for the old one to end, and for its will. */
const TAKEOVER_MS = 2000;

/** A connection that has its client id. */
export interface Member {
  /** Resolves when it has given back all that it held. */
  end(reason: VarveError): Promise<void>;
}

/** The id of the session that a queue belongs to. It is stored in the queue's `metadata`. */
export function sessionOf({ settings }: Queue): number | undefined {
  return (settings.metadata as { mqtt?: number } | null | undefined)?.mqtt;
}

export class Broker {
  readonly node: Node;
  readonly exchanges: ExchangeAccess;
  readonly engine: QueueEngine;
  readonly handle: MachineHandle<MqttMachine>;
  readonly maxRetainedBytes: number;
  readonly counts = { received: 0, sent: 0, dropped: 0 };
  /** Aborted when the node stops. */
  readonly signal: AbortSignal;
  /** Owns the queues of sessions that end with their connection. */
  readonly #owner: QueueOwner;
  /** A new connection gets no message before the old one has given back all of its own, so their order holds. */
  readonly #queueSettings: QueueSettings;
  readonly #evictions: Channel<number, void>;
  /** By connection. */
  readonly #members = new Map<number, { readonly member: Member; readonly holder: number }>();
  #session: MachineSession<MqttMachine> | undefined;
  /** The id of that session, once it has had a connection. */
  #holder: number | undefined;

  private constructor(node: Node, exchanges: ExchangeAccess, maxRetainedBytes: number) {
    const stop = new AbortController();
    void node.stopped.then(() => stop.abort(new VarveError('CLOSED', 'the node has stopped')));
    this.signal = stop.signal;
    this.node = node;
    this.exchanges = exchanges;
    this.engine = exchanges.engine;
    this.handle = node.machine(TOPIC, 0);
    this.maxRetainedBytes = maxRetainedBytes;
    this.#owner = this.engine.owner();
    this.#queueSettings = { ...exchanges.queueSettings({}), singleActiveConsumer: true };
    this.#evictions = node.channel('mqtt-evictions');
    this.#evictions.serve((connection) => this.#evict(connection));
    void this.#watchHolder();
  }

  static async open(node: Node, maxRetainedBytes: number): Promise<Broker> {
    const topic = { machine: MACHINE_KIND, offsets: 'sparse', maxBatchBytes: 2 * MAX_RETAINED_PACKET_BYTES } as const;
    const [exchanges] = await Promise.all([openExchanges(node), ensureInternalTopic(node.cluster, TOPIC, topic)]);
    // A subscriber must be able to connect, in order to drain a full disk. The engine keeps measuring it.
    await node.keepHeadroom([TOPIC]);
    return new Broker(node, exchanges, maxRetainedBytes);
  }

  submit(command: MqttCommand): Promise<Connected | boolean> {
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

  /** Takes a client id, from any other connection that has it. Call `leave` afterwards. @throws Refusal */
  async join(member: Member, client: string, isClean: boolean, expiryMs: number, will?: Will): Promise<Connected> {
    const { environment } = this.node;
    // An idle machine session learns of its expiry only now.
    const policy = { when: isTransient, timeoutMs: TAKEOVER_MS, signal: this.signal };
    const connected = await retry(environment, policy, async () => {
      const [answer, session] = [this.submit(['connect', client, isClean, expiryMs, will]), this.#session];
      const result = (await answer) as Connected | false;
      if (result && session === this.#session) this.#holder = result.holder;
      return result;
    });
    if (!connected)
      throw new Refusal(
        Reason.quotaExceeded,
        'too many wills are waiting: connect later, or without one',
        'OVERLOADED',
      );
    const { connection, holder, evicted } = connected;
    this.#members.set(connection, { member, holder });
    const deadline = environment.monotonic() + TAKEOVER_MS;
    if (evicted !== undefined) {
      const ended = this.#evictions.request(evicted.node, evicted.connection).catch(() => {});
      await Promise.race([ended, this.pause(TAKEOVER_MS / 2)]);
    }
    // Or "offline" would overwrite the "online" that the client is about to publish.
    for (let waits = connected.hasPendingWill; waits && environment.monotonic() < deadline; ) {
      await sleep(environment, 20);
      waits = await this.ask('hasPendingWill', client).catch(() => false);
    }
    return connected;
  }

  /** Never rejects: if the command fails, so has the machine session, which takes its connections with it. */
  async leave(client: string, connection: number, expiryMs: number, sendsWill: boolean): Promise<void> {
    await this.submit(['disconnect', client, connection, expiryMs, sendsWill]).catch(() => {});
    this.#members.delete(connection);
  }

  /** Creates a session's queue, in place of that of an earlier session. @throws Refusal */
  async declare(name: string, id: number, isExclusive: boolean): Promise<Queue> {
    const settings = { ...this.#queueSettings, metadata: { ...(this.#queueSettings.metadata as object), mqtt: id } };
    for (;;) {
      const { queue } = await this.engine.declare(name, settings, isExclusive ? this.#owner : undefined);
      const session = sessionOf(queue);
      if (session === id) return queue;
      if (session === undefined)
        throw new Refusal(Reason.implementationSpecific, `queue ${JSON.stringify(name)} is not of MQTT: delete it`);
      if (session > id) throw takenOver();
      await this.delete(queue);
    }
  }

  async delete(queue: Queue): Promise<void> {
    await this.engine.delete(queue).catch((error: VarveError) => {
      if (error.code !== 'UNKNOWN_QUEUE') throw error;
    });
  }

  /** Makes it the retained message of its topic, or with an empty payload removes that. @returns false if there is no room */
  async retain(vhost: string, message: MqttMessage, willOf?: string): Promise<boolean> {
    const packet = message.payload.length === 0 ? undefined : pack(message);
    if (packet !== undefined && packet.length > MAX_RETAINED_PACKET_BYTES) return false;
    const ttlMs = 1000 * (message.properties.messageExpiryInterval ?? Infinity);
    const key = `${vhost}\0${message.topic}`;
    return (await this.submit(['retain', key, packet, ttlMs, this.maxRetainedBytes, willOf])) === true;
  }

  /** Call it while the topology is current. @returns a promise only if `pace` did */
  route(
    vhost: string,
    clientId: string,
    message: MqttMessage,
    pace: PaceSteps,
  ): RoutedMessage[] | Promise<RoutedMessage[]> {
    return this.exchanges.route(vhost, EXCHANGE, toAmqp(message, clientId), pace);
  }

  /** Resolves with the reason code for a PUBACK, once every queue has flushed the message on a majority. */
  async store(routed: readonly RoutedMessage[]): Promise<number> {
    const results = await Promise.all(routed.map(({ queues, message }) => this.engine.publish(queues, message)));
    if (results.includes(false)) return Reason.quotaExceeded;
    return routed.length === 0 ? Reason.noMatchingSubscribers : Reason.success;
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

function takenOver(): Refusal {
  return new Refusal(Reason.sessionTakenOver, 'another connection has taken this client id', 'CLOSED');
}
