/** Lists connections, consumers and rates, from the activity channel of every node (cluster/activity.ts). */
import {
  type Activity,
  ACTIVITY_CHANNEL,
  type AskNode,
  type ConnectionActivity,
  connectionId,
  type ConsumerActivity,
  type LeaderActivity,
  leaderFigures,
  listActivity,
  type MemberActivity,
  parseConnectionId,
  queueFigures,
  rateOf,
} from '../../cluster/activity.js';
import { responseOf } from '../../cluster/machine/call-replies.js';
import { FrameType } from '../../rpc/protocol.js';
import type { ClusterClient } from '../cluster-client.js';
import { describeCluster } from './topics.js';
import { invalid } from '../../errors/arguments.js';

type Kinds = Activity & { leaders: LeaderActivity };

/** An open connection of a client. */
export interface ConnectionDescription extends ConnectionActivity {
  /** The connection's id, which `Admin.closeConnection` takes. */
  readonly id: string;
  /** The node that the client is connected to. */
  readonly node: number;
}

/** A consumer of a queue. */
export interface ConsumerDescription extends ConsumerActivity {
  /** The node that the consumer is connected to. */
  readonly node: number;
}

/** How busy a topic, a queue or a connection is. A rate is null if the object was created, or changed its leader, during the measurement. */
export interface Rates {
  /** The kind of object measured. */
  readonly type: 'topic' | 'queue' | 'connection';
  /** The name of the topic or queue, or the id of the connection. */
  readonly name: string;
  /** Records appended, messages published, or bytes received, per second. */
  readonly inRate: number | null;
  /** Messages delivered, or bytes sent, per second. Null for a topic, whose reads are not counted. */
  readonly outRate: number | null;
}

export function activityAsker(cluster: ClusterClient): AskNode {
  return async (node, request) =>
    responseOf(await cluster.requestNode(node, FrameType.ChannelCall, [ACTIVITY_CHANNEL, 0, request]));
}

/** Collects one kind of activity from all live nodes, and pairs each item with its node id. */
export async function activityOf<Kind extends keyof Kinds>(
  cluster: ClusterClient,
  kind: Kind,
): Promise<(readonly [Kinds[Kind], number])[]> {
  const nodes = (await describeCluster(cluster)).nodes.filter(({ isUp }) => isUp);
  const ask = activityAsker(cluster);
  const lists = nodes.map(async ({ id }) =>
    (await listActivity<Kinds[Kind]>(ask, id, kind)).map((item) => [item, id] as const),
  );
  return (await Promise.all(lists)).flat();
}

export async function listConnections(cluster: ClusterClient): Promise<ConnectionDescription[]> {
  return (await activityOf(cluster, 'connections')).map(([each, node]) => ({
    id: connectionId(node, each),
    node,
    ...each,
  }));
}

export async function closeConnection(cluster: ClusterClient, id: string): Promise<boolean> {
  const target = typeof id === 'string' ? parseConnectionId(id) : undefined;
  if (target === undefined) throw invalid('connection id', id, 'one such as 1/amqp/127.0.0.1:50000');
  const header = [ACTIVITY_CHANNEL, 0, ['disconnect', target.listener, target.address]];
  return responseOf(await cluster.requestNode(target.node, FrameType.ChannelCall, header)) as boolean;
}

/** Lists group members without duplicates, since several nodes may report the same one. */
export async function listMembers(cluster: ClusterClient, group: string | undefined): Promise<MemberActivity[]> {
  const members = (await activityOf(cluster, 'members'))
    .map(([each]) => each)
    .filter((each) => each.group === (group ?? each.group));
  return [...new Map(members.map((each) => [JSON.stringify([each.protocol, each.group, each.id]), each])).values()];
}

/** Lists exchanges or bindings. Every node that serves AMQP reports the whole list. */
export async function listRouting<Kind extends 'exchanges' | 'bindings'>(
  cluster: ClusterClient,
  kind: Kind,
): Promise<Kinds[Kind][]> {
  const all = await activityOf(cluster, kind);
  return all.filter(([, node]) => node === all[0]![1]).map(([each]) => each);
}

export async function measureRates(cluster: ClusterClient, intervalMs: number): Promise<Rates[]> {
  const { environment } = cluster;
  const startedAt = environment.monotonic();
  const before = await countersOf(cluster);
  await cluster.pause(intervalMs);
  const elapsedMs = environment.monotonic() - startedAt;
  const sum = (a: number | null | undefined, b: number | null): number | null =>
    b === null ? (a ?? null) : (a ?? 0) + b;
  const rates = new Map<string, Rates>();
  for (const [key, { type, name, counts }] of await countersOf(cluster)) {
    const [inRate = null, outRate = null] = counts.map((count, i) =>
      rateOf(count, before.get(key)?.counts[i], elapsedMs),
    );
    // A topic has one counter per partition, so their rates are summed.
    rates.set(`${type} ${name}`, { type, name, inRate: sum(rates.get(`${type} ${name}`)?.inRate, inRate), outRate });
  }
  return [...rates.values()];
}

type Counter = Pick<Rates, 'type' | 'name'> & { readonly counts: readonly number[] };

/** @returns the current counters. A queue's key includes its epoch, since counts of different epochs are not comparable */
async function countersOf(cluster: ClusterClient): Promise<Map<string, Counter>> {
  const [leaders, queues, connections] = await Promise.all([
    activityOf(cluster, 'leaders'),
    activityOf(cluster, 'queues'),
    listConnections(cluster),
  ]);
  const counters = new Map<string, Counter>();
  for (const { topic: name, partition, end } of leaders.map(([each]) => leaderFigures(each)))
    counters.set(`topic ${name} ${partition}`, { type: 'topic', name, counts: [end] });
  for (const { name, id, epoch, published, delivered } of queues.map(([each]) => queueFigures(each))) {
    counters.set(`queue ${id} ${epoch}`, { type: 'queue', name, counts: [published, delivered] });
  }
  for (const { id, bytesIn, bytesOut } of connections)
    counters.set(id, { type: 'connection', name: id, counts: [bytesIn, bytesOut] });
  return counters;
}
