/**
 * A node's live activity: its connections, consumers, group members and so on. Brokers add sources with `Node.addActivity`, and
 * `Admin` and the HTTP listener ask every node over one channel. Nothing is computed until somebody asks.
 */

/** The client at the other end of a connection. */
export interface ClientIdentity {
  /** 'varve', or the name of a broker's listener, such as 'kafka'. */
  readonly listener: string;
  /** The client's address, as "host:port". */
  readonly address: string;
  /** The user, or the names of the certificate; null if anonymous. */
  readonly user: string | null;
  /** What the client calls itself: a client id or connection name. May be empty. */
  readonly name: string;
}

/** An open connection of a client. */
export interface ConnectionActivity extends ClientIdentity {
  /** The connection's AMQP virtual host, if any. */
  readonly vhost: string | null;
  /** When the client connected, in milliseconds since 1970. */
  readonly connectedAt: number;
  /** Bytes received on the connection. */
  readonly bytesIn: number;
  /** Bytes sent on the connection. */
  readonly bytesOut: number;
}

/** A listener's totals since it opened. */
export interface TrafficActivity extends Pick<ConnectionActivity, 'listener' | 'bytesIn' | 'bytesOut'> {
  /** The number of open connections. */
  readonly connections: number;
}

/** A consumer of a queue. */
export interface ConsumerActivity {
  /** The consumer's id, unique in the cluster. */
  readonly id: string;
  /** The queue's name. */
  readonly queue: string;
  /** The consumer tag, if the protocol has one. */
  readonly tag: string;
  /** The consumer's client; null for a consumer inside the node. */
  readonly client: ClientIdentity | null;
  /** The consumer's prefetch limit; 0 means no limit. */
  readonly prefetch: number;
  /** The number of messages that the consumer has not acknowledged; null while the queue's shard has no leader. */
  readonly unacknowledged: number | null;
  /** When the consumer was given its oldest unacknowledged message, in milliseconds since 1970. */
  readonly heldSince: number | null;
}

/** A member of a broker's consumer group. */
export interface MemberActivity {
  /** The group's name. */
  readonly group: string;
  /** The group's protocol, named as in `GroupStore`. */
  readonly protocol: string;
  /** The member's id, unique in the group. Several nodes may report one member. */
  readonly id: string;
  /** The client id, as the client gave it. */
  readonly clientId: string;
  /** The host that the member connects from. */
  readonly host: string;
  /** The member's assigned partitions; empty if the broker does not know them. */
  readonly assignment: readonly { readonly topic: string; readonly partition: number }[];
}

/** A transaction that has begun and is not complete. */
export interface TransactionActivity {
  /** Kafka's `transactional.id`. */
  readonly id: string;
  /** The protocol of the transaction's producer, such as 'kafka'. */
  readonly protocol: string;
  /** The transaction's state in the protocol's words, such as 'Ongoing'. */
  readonly state: string;
  /** When the transaction began, in milliseconds since 1970. */
  readonly startedAt: number;
  /** The transaction is aborted after this long. */
  readonly timeoutMs: number;
  /** The partitions that wait for the transaction's outcome. */
  readonly partitions: MemberActivity['assignment'];
}

/** An AMQP exchange. */
export interface ExchangeDescription {
  /** The exchange's virtual host. */
  readonly vhost: string;
  /** The exchange's name; empty for the default exchange. */
  readonly name: string;
  /** The exchange's type, such as 'topic'. */
  readonly type: string;
  /** Whether the exchange was declared durable. */
  readonly durable: boolean;
  /** The exchange is deleted with its last binding. */
  readonly autoDelete: boolean;
  /** Whether only other exchanges may publish to this exchange. */
  readonly internal: boolean;
  /** The arguments that have an effect, such as 'alternate-exchange'. */
  readonly arguments: Readonly<Record<string, unknown>>;
  /** The number of bindings with this exchange as their source. */
  readonly bindings: number;
}

/** An AMQP binding. */
export interface BindingDescription {
  /** The binding's virtual host. */
  readonly vhost: string;
  /** The source exchange. */
  readonly source: string;
  /** The destination exchange or queue, as clients name it. */
  readonly destination: string;
  /** The queue's name in the cluster; null if the destination is an exchange. */
  readonly queue: string | null;
  /** A routing key or pattern. */
  readonly routingKey: string;
  /** The headers that a headers exchange matches. */
  readonly arguments: Readonly<Record<string, unknown>>;
}

/**
 * A queue's statistics, as a tuple since there may be very many queues. The last three fields are counters, whose values can be compared
 * only while `epoch` is unchanged.
 */
export type QueueActivity = readonly [
  name: string,
  id: number,
  epoch: number,
  ready: number,
  readyBytes: number,
  unacknowledged: number,
  delayed: number,
  consumers: number,
  oldestAt: number | null,
  published: number,
  delivered: number,
  acknowledged: number,
  /** The oldest unacknowledged delivery's number, and when its message was stored. */
  oldestHold?: readonly [delivery: number, storedAt: number] | null,
];

/** The activity that a broker can report, by kind. Each node reports all exchanges and bindings, but otherwise only its own items. */
export interface Activity {
  /** This node's client connections. */
  connections: ConnectionActivity;
  /** The traffic totals of each listener. */
  traffic: TrafficActivity;
  /** This node's queue consumers, and the clients' workers in the shards that it leads. */
  consumers: ConsumerActivity;
  /** Members of the groups that this node coordinates, or members connected to it. */
  members: MemberActivity;
  /** Transactions that this node coordinates. */
  transactions: TransactionActivity;
  /** All exchanges of the cluster. */
  exchanges: ExchangeDescription;
  /** All bindings of the cluster. */
  bindings: BindingDescription;
  /** Queues in the shards that this node leads. */
  queues: QueueActivity;
}

/** A provider of a node's activity, for `Node.addActivity`. Its items must be plain data. */
export type ActivitySource = {
  readonly [Kind in keyof Activity]?: () => Iterable<Activity[Kind]> | Promise<Iterable<Activity[Kind]>>;
} & {
  /** Closes a client's connection. @returns false if this source has no such connection */
  readonly disconnect?: (listener: string, address: string) => boolean;
};

/** The offsets (as clients see them) and size of a partition that the node leads. */
export type LeaderActivity = readonly [
  topic: string,
  partition: number,
  start: number,
  end: number,
  sizeBytes: number,
  records?: number,
];

/** Converts a `LeaderActivity` to an object. It is sent as a tuple because a node may send thousands. */
export function leaderFigures([topic, partition, start, end, sizeBytes, records = end - start]: LeaderActivity) {
  return { topic, partition, start, end, sizeBytes, records };
}
export type LeaderFigures = ReturnType<typeof leaderFigures>;

/** Converts a `QueueActivity` tuple to an object. */
export function queueFigures([name, id, epoch, ...figures]: QueueActivity) {
  const [ready, readyBytes, unacknowledged, delayed, consumers, oldestAt, published, delivered, acknowledged] = figures;
  const gauges = { ready, readyBytes, unacknowledged, delayed, consumers, oldestAt };
  return { name, id, epoch, gauges, published, delivered, acknowledged, oldestHold: figures[9] };
}
export type QueueFigures = ReturnType<typeof queueFigures>;

export const ACTIVITY_CHANNEL = 'activity';

export type ActivityRequest =
  | readonly ['list', kind: string, from: number]
  | readonly ['disconnect', listener: string, address: string];

export interface ActivityPage<Item> {
  readonly items: Item[];
  readonly isLast: boolean;
}

export type AskNode = (node: number, request: ActivityRequest) => Promise<unknown>;

/** Lists one kind of activity on one node. A list that takes several pages is not a consistent snapshot. */
export async function listActivity<Item>(ask: AskNode, node: number, kind: string): Promise<Item[]> {
  for (let items: Item[] = []; ; ) {
    const page = (await ask(node, ['list', kind, items.length])) as ActivityPage<Item>;
    items = items.concat(page.items);
    if (page.isLast) return items;
  }
}

export function connectionId(node: number, { listener, address }: ClientIdentity): string {
  return `${node}/${listener}/${address}`;
}

/** Splits a connection id into its node, listener and address; undefined for a malformed id. */
export function parseConnectionId(id: string): { node: number; listener: string; address: string } | undefined {
  const [, node, listener, address] = /^(\d{1,10})\/([^/]+)\/(.+)$/.exec(id) ?? [];
  return address === undefined ? undefined : { node: Number(node), listener: listener!, address };
}

/** A counter's growth per second. Null without an earlier value, or if the counter has started again. */
export function rateOf(count: number, earlier: number | undefined, elapsedMs: number): number | null {
  return earlier === undefined || count < earlier || elapsedMs <= 0 ? null : (1000 * (count - earlier)) / elapsedMs;
}
