/** One connection as the request handlers see it: its rights, and the groups that it has registered. */
import type { ClientAccess, Operation, Resource, Timer } from '../../../main.js';
import type { Delivery } from '../../../queue/main.js';
import type { BrokerConnection } from '../../../listener/connection.js';
import { quote, RemotingError, Request, Status } from '../protocol/codes.js';
import { type Command, type Content, encodeHead, Flag, type Release } from '../protocol/command.js';
import { encodeDelivered, encodeHost, messageId, noteDestination, SysFlag } from '../protocol/message.js';
import type { HeldMessage } from '../storage/held-messages.js';
import { mayUseTopic } from '../storage/topic-rights.js';
import { checkName, groupOf, varveName } from '../storage/names.js';
import type { Subscription } from './filters.js';
import { Gate } from './gate.js';
import { BROKER_NAME } from './name-server.js';

/** A consumer in one group. */
export interface Membership {
  readonly clientId: string;
  /** The consumer's subscriptions, by topic. */
  readonly subscriptions: ReadonlyMap<string, Subscription>;
  /** The memory of the subscriptions. */
  readonly bytes: number;
  /** The consume type, message model and start position that the consumer reports, shown to operators. */
  readonly mode: Readonly<Record<string, string>>;
}

/** The limit on consumer and producer groups of one connection. */
export const MAX_GROUPS = 1024;
const CONCURRENT_READS = 16;

export class Client {
  /** The connection's id, unique in its listener. */
  readonly id: number;
  readonly transport: BrokerConnection;
  readonly bornHost: Buffer;
  /** Where the client has reached this node. */
  readonly localHost: Buffer;
  /** The client's memberships, by group. */
  readonly memberships = new Map<string, Membership>();
  /** The timers that end the memberships, by group. */
  readonly expiries = new Map<string, Timer>();
  readonly producerGroups = new Set<string>();
  readonly reads = new Gate(CONCURRENT_READS);
  readonly creations = new Gate(1);
  /** Callbacks that end the client's long polls. */
  readonly wakers = new Set<() => void>();
  /** The client's language and version, as of its last heartbeat. */
  release: Release = { language: 'OTHER', version: 0 };
  /** Callbacks that await the client's responses, by request id (`opaque`). */
  readonly #askers = new Map<number, (response: Content) => void>();
  /** The groups whose membership change the client has not been told of yet. */
  readonly #changed = new Set<string>();
  #requests = 0;
  /** The last topic name that was checked, cached because most requests name the same topic as the one before. */
  #lastTopic: { readonly topic: string; readonly group: string | undefined; readonly resource: Resource } | undefined;

  /** @param port the listener's main port, which goes into message ids; clients derive the VIP port from it */
  constructor(transport: BrokerConnection, id: number, port = transport.local.port) {
    this.id = id;
    this.transport = transport;
    this.bornHost = encodeHost(transport.remote);
    this.localHost = encodeHost({ host: transport.local.host, port });
  }

  get access(): ClientAccess {
    return this.transport.access;
  }

  /** Sends a request that has no response. */
  notify(content: Content): void {
    this.#requests = (this.#requests + 1) | 0;
    this.write(content, this.#requests, Flag.OneWay, false);
  }

  /** Sends a request. Call `cancel` when the response is no longer awaited. */
  ask(content: Content): { readonly response: Promise<Content>; readonly cancel: () => void } {
    this.#requests = (this.#requests + 1) | 0;
    const opaque = this.#requests;
    const response = new Promise<Content>((resolve) => this.#askers.set(opaque, resolve));
    this.write(content, opaque, 0, false);
    return { response, cancel: () => this.#askers.delete(opaque) };
  }

  onResponse({ opaque, code, body }: Command): void {
    this.#askers.get(opaque)?.({ code, body });
  }

  /** Implements `CheckedProducer.check`. */
  check(group: string, { message, topic, partition }: HeldMessage, delivery: Delivery): boolean {
    if (!this.access.allows('produce', { type: 'transactionalId', name: group })) return false;
    const storeHost = this.localHost;
    const { queue, redeliveries, storedAt } = delivery;
    const ticket = delivery.ticket!;
    message.properties.set('PGROUP', group).set('TRANSACTION_CHECK_TIMES', String(redeliveries + 1));
    noteDestination(message.properties.set('WAIT', 'false'), topic, partition.index);
    const offsetMsgId = messageId(storeHost, 0, ticket);
    const msgId = message.properties.get('UNIQ_KEY') ?? offsetMsgId;
    const ids = { commitLogOffset: String(ticket), tranStateTableOffset: String(queue.id) };
    this.notify({
      code: Request.CheckTransaction,
      fields: { topic, bname: BROKER_NAME, msgId, offsetMsgId, transactionId: msgId, ...ids },
      body: encodeDelivered({ topic, queueId: partition.index, number: 0, storeHost }, [
        { message: { ...message, sysFlag: message.sysFlag & ~SysFlag.Prepared }, offset: ticket, storedAt },
      ]),
    });
    return true;
  }

  /** Notifies the client that a group has changed. Changes are coalesced while the client is not reading. */
  rebalance(group: string): void {
    const isWaiting = this.#changed.size > 0;
    this.#changed.add(group);
    if (isWaiting) return;
    const tell = (): void => {
      for (const consumerGroup of this.#changed)
        this.notify({ code: Request.MembersChanged, fields: { consumerGroup } });
      this.#changed.clear();
    };
    if (this.transport.writable) tell();
    else void this.transport.whenWritable().then(tell);
  }

  write(content: Content, opaque: number, flag: number, isBinary: boolean): void {
    this.transport.write(encodeHead(content, opaque, flag, isBinary));
    if (content.body !== undefined) this.transport.write(content.body);
    if (content.more !== undefined) this.transport.write(content.more);
  }

  /**
   * Checks a topic's name and the client's right.
   * @param operation undefined if any right will do
   * @throws RemotingError
   */
  topic(operation: Operation | undefined, given: unknown): string {
    const { access } = this;
    if (this.#lastTopic === undefined || given !== this.#lastTopic.topic) {
      const topic = checkName('topic', given);
      this.#lastTopic = { topic, group: groupOf(topic), resource: { type: 'topic', name: varveName(topic) } };
    }
    const { topic, group, resource } = this.#lastTopic;
    if (mayUseTopic(access, operation, resource, group)) return topic;
    throw denied(access, operation ?? 'any', resource);
  }

  /** Like `topic`, for a name that the broker has made, which may be longer than a client's. @throws RemotingError */
  requireOnTopic(operation: Operation, topic: string): void {
    const resource = { type: 'topic', name: varveName(topic) } as const;
    if (!mayUseTopic(this.access, operation, resource, groupOf(topic))) throw denied(this.access, operation, resource);
  }

  /** Whether listings show this topic to the client. */
  mayKnow(topic: string): boolean {
    return mayUseTopic(this.access, undefined, { type: 'topic', name: varveName(topic) }, groupOf(topic));
  }

  mayConsumeAs(group: string): boolean {
    return this.access.allows('consume', { type: 'group', name: group });
  }

  /** Checks a consumer group's name and the client's right. @throws RemotingError */
  group(given: unknown): string {
    return this.#require('consume', { type: 'group', name: checkName('group', given) });
  }

  /** Like `group`, for a transactional producer group. @throws RemotingError */
  producerGroup(given: unknown): string {
    return this.#require('produce', { type: 'transactionalId', name: checkName('group', given) });
  }

  /** @throws RemotingError */
  requireAdmin(): void {
    if (this.access.allows('admin')) return;
    this.access.denied('admin');
    throw new RemotingError(Status.NoPermission, 'the ACLs do not give this client admin on the cluster');
  }

  #require(operation: Operation, resource: Resource): string {
    if (!this.access.allows(operation, resource)) throw denied(this.access, operation, resource);
    return resource.name;
  }
}

function denied(access: ClientAccess, operation: Operation | 'any', { type, name }: Resource): RemotingError {
  access.denied(operation, { type, name });
  const right = operation === 'any' ? 'any right' : operation;
  return new RemotingError(Status.NoPermission, `the ACLs do not give this client ${right} on ${type} ${quote(name)}`);
}
