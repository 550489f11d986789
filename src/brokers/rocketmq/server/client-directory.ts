/** Reaches the classic clients of all nodes, for an operator's requests. */
import { type Channel, type Node, sleep } from '../../../main.js';
import { Request } from '../protocol/codes.js';
import type { Content } from '../protocol/command.js';
import type { Client, Membership } from './client.js';
import type { Subscription } from './filters.js';

/** How long to wait for an answer: less than mqadmin's timeout of 5 s. */
const ANSWER_MS = 4000;
/**
 * A repeated offset reset is suppressed for this long: mqadmin sends one to every node, and a Java consumer pauses for 10 s each time
 * that it is told.
 */
const REPEAT_MS = 5000;

/** A client connection, described with RocketMQ's field names. */
export interface Connection {
  readonly clientId: string;
  readonly clientAddr: string;
  readonly language: string;
  readonly version: number;
}

export interface ConnectedConsumer {
  readonly node: number;
  readonly connection: Connection;
  readonly mode: Membership['mode'];
}

interface Consumer {
  readonly group: string;
  readonly clientId: string;
}

type Call =
  | { readonly type: 'consumers' | 'producers'; readonly group: string }
  | ({ readonly type: 'subscriptions' } & Consumer)
  | ({ readonly type: 'ask'; readonly request: Content } & Consumer)
  | ({ readonly type: 'reset'; readonly fields: Record<string, string>; readonly body: Buffer } & Consumer);

export class ClientDirectory {
  /** This node's clients that have sent a heartbeat. */
  readonly local = new Set<Client>();
  readonly close: () => void;
  readonly #node: Node;
  readonly #channel: Channel<Call, unknown>;
  readonly #lastResets = new WeakMap<Client, { readonly text: string; readonly at: number }>();

  constructor(node: Node) {
    this.#node = node;
    this.#channel = node.channel('rocketmq-clients');
    this.close = this.#channel.serve((call) => this.#answer(call));
  }

  /** Lists each consumer once, with the lowest id of the nodes that it is connected to. */
  async consumers(group: string): Promise<ConnectedConsumer[]> {
    const all = await this.#gather<ConnectedConsumer>({ type: 'consumers', group });
    return distinct(all, ({ connection }) => connection.clientId);
  }

  async producers(group: string): Promise<Connection[]> {
    return distinct(await this.#gather<Connection>({ type: 'producers', group }), ({ clientId }) => clientId);
  }

  subscriptions(group: string, { node, connection: { clientId } }: ConnectedConsumer): Promise<SubscriptionList> {
    return this.#channel.request(node, { type: 'subscriptions', group, clientId }) as Promise<SubscriptionList>;
  }

  /** Passes a request on to a consumer. @returns its response; undefined without one */
  ask(
    group: string,
    { node, connection: { clientId } }: ConnectedConsumer,
    request: Content,
  ): Promise<Content | undefined> {
    return this.#channel.request(node, { type: 'ask', group, clientId, request }) as Promise<Content | undefined>;
  }

  /** Tells a consumer to continue from other offsets. */
  async reset(
    group: string,
    { node, connection }: ConnectedConsumer,
    fields: Record<string, string>,
    body: Buffer,
  ): Promise<void> {
    await this.#channel.request(node, { type: 'reset', group, clientId: connection.clientId, fields, body });
  }

  /** Collects the answers of all nodes. A slow node is left out, since its clients are connected to the others too. */
  async #gather<T>(call: Call): Promise<T[]> {
    const { nodes } = this.#node.cluster.view;
    const ask = (id: number): Promise<T[] | undefined> =>
      this.#inTime(this.#channel.request(id, call) as Promise<T[]>, ANSWER_MS / 2).catch(() => undefined);
    const lists = await Promise.all(nodes.filter(({ isUp }) => isUp).map(({ id }) => ask(id)));
    return lists.flatMap((list) => list ?? []);
  }

  #inTime<T>(answer: Promise<T>, ms: number): Promise<T | undefined> {
    const timer = new AbortController();
    const timeout = sleep(this.#node.environment, ms, timer.signal).then(() => undefined);
    return Promise.race([answer, timeout]).finally(() => timer.abort());
  }

  #answer(call: Call): unknown {
    const { group } = call;
    if (call.type === 'producers')
      return [...this.local]
        .filter(({ producerGroups }) => producerGroups.has(group))
        .map((each) => connectionOf(each));
    const members = [...this.local].filter(({ memberships }) => memberships.has(group));
    if (!('clientId' in call)) {
      return members.map((client): ConnectedConsumer => {
        const { clientId, mode } = client.memberships.get(group)!;
        return { node: this.#node.cluster.view.nodeId, connection: connectionOf(client, clientId), mode };
      });
    }
    const client = members.findLast(({ memberships }) => memberships.get(group)!.clientId === call.clientId);
    if (call.type === 'subscriptions') return [...(client?.memberships.get(group)?.subscriptions ?? [])];
    if (client === undefined || !client.transport.writable) return undefined;
    if (call.type === 'ask') {
      const { response, cancel } = client.ask(call.request);
      return this.#inTime(response, ANSWER_MS).finally(cancel);
    }
    const [text, at] = [JSON.stringify(call.fields), this.#node.environment.monotonic()];
    const last = this.#lastResets.get(client);
    if (last?.text === text && at - last.at < REPEAT_MS) return undefined;
    this.#lastResets.set(client, { text, at });
    return client.notify({ code: Request.ResetClientOffsets, fields: call.fields, body: call.body });
  }
}

type SubscriptionList = [topic: string, Subscription][];

function connectionOf({ transport, release }: Client, clientId = transport.name): Connection {
  return { clientId, clientAddr: `${transport.remote.host}:${transport.remote.port}`, ...release };
}

/** Keeps the first item with each key. */
function distinct<T>(items: readonly T[], keyOf: (item: T) => string): T[] {
  return [...new Map(items.toReversed().map((item) => [keyOf(item), item])).values()].reverse();
}
