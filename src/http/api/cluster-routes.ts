/** The overview, replicas and leaders. */
import { VarveError } from '../../errors/errors.js';
import { adviceFor } from './advice.js';
import type { Caller } from './caller.js';
import type { ClusterData } from './cluster-data.js';
import type { Overview, PartitionReplicas } from './contract.js';
import { HttpError } from './failures.js';
import { groupRow } from './group-table.js';
import type { Handlers } from './handler.js';
import { compare, Listing, sumOf } from './lists.js';
import { flag, integer, oneOf, optional, resourceName } from './parsers.js';

const WORST = 5;
const MOVES_SHOWN = 50;

const PARTITIONS = new Listing<PartitionReplicas, 'topic' | 'leader'>(
  (row) => row.topic,
  {
    topic: (row) => row.topic,
    leader: (row) => row.leader,
  },
  (row) => row.isInternal,
);

export const clusterRoutes = {
  'GET /v1/overview': {
    fields: {},
    handle(_, { caller, data }) {
      caller.requireMonitor();
      return overview(data, caller);
    },
  },

  'GET /v1/partitions': {
    fields: {
      ...PARTITIONS.fields,
      topic: optional(resourceName),
      node: optional(integer(1)),
      unhealthy: optional(flag),
    },
    async handle(request, { caller, data }) {
      caller.requireMonitor();
      const ends = await data.logEnds.get();
      const topics = data.node.cluster.view.topics.filter(
        ({ name }) => name === (request.topic ?? name) && caller.monitors({ type: 'topic', name }),
      );
      const rows: PartitionReplicas[] = [];
      for (const { name: topic, isInternal, partitions } of topics.sort((a, b) => compare(a.name, b.name))) {
        for (const [partition, { leader, epoch, replicas, inSyncReplicas }] of partitions.entries()) {
          if (request.node !== undefined && !replicas.includes(request.node)) continue;
          if (request.unhealthy && leader !== 0 && inSyncReplicas.length >= replicas.length) continue;
          const states = replicas.map((node) => ({ node, isInSync: inSyncReplicas.includes(node), lag: null }));
          rows.push({ topic, partition, isInternal, leader, epoch, replicas: states });
        }
      }
      const page = await PARTITIONS.page(rows, request, ends, data.paced());
      for (const { topic, partition, replicas } of page.items) {
        const known = replicas.map(({ node }) => ends.byReplica.get(`${node} ${topic} ${partition}`));
        const longest = Math.max(...known.map((end) => end ?? 0));
        for (const [i, replica] of replicas.entries()) replica.lag = known[i] === undefined ? null : longest - known[i];
      }
      return page;
    },
  },

  'POST /v1/partition/leader': {
    fields: { topic: resourceName, partition: integer(0), node: integer(1) },
    async handle({ topic, partition, node }, { caller, data }) {
      caller.require('admin', { type: 'topic', name: topic });
      await data.node.cluster.transferLeadership(topic, partition, node, { timeoutMs: 10_000, origin: caller.origin });
      return {};
    },
  },

  'POST /v1/node/fault': {
    fields: { node: integer(1), fault: oneOf('kill', 'restart', 'freeze', 'resume') },
    async handle({ node, fault }, { caller, data: { processes } }) {
      caller.require('admin');
      if (processes === undefined) throw new HttpError(404, 'NOT_FOUND', 'only "varve dev" kills and freezes nodes');
      await processes.control(fault, node);
      return {};
    },
  },
} satisfies Partial<Handlers>;

async function overview(data: ClusterData, caller: Caller): Promise<Overview> {
  // Tolerate failures, since the overview is needed most when part of the cluster does not answer.
  const unlessFailed = (error: unknown): undefined => {
    if (!(error instanceof VarveError)) throw error;
  };
  const [nodes, topics, { groups }, queueTable, opened, processes] = await Promise.all([
    data.nodes.get(),
    data.topics.get(),
    data.groups.get(),
    data.queues.get().catch(unlessFailed),
    data.openQueues().catch(unlessFailed),
    data.processes?.nodes(),
  ]);
  const { controller } = data.node.cluster.view;
  const ownTopics = topics.rows.filter(({ isInternal }) => !isInternal);
  const queues = queueTable?.rows.filter(({ kind }) => kind !== 'internal') ?? [];
  // A stream retains messages that have been read, so its message count is not a backlog.
  const waiting = queues.filter(({ counts, topic }) => counts?.ready && topic === undefined);
  const deepest = waiting
    .filter(({ name }) => caller.monitors({ type: 'queue', name }))
    .sort((a, b) => b.counts!.ready - a.counts!.ready);
  const lagging = groups
    .filter(({ name, lag }) => lag && caller.monitors({ type: 'group', name }))
    .sort((a, b) => b.lag! - a.lag!);
  const counts = {
    topics: ownTopics.length,
    partitions: sumOf(ownTopics, (row) => row.partitions)!,
    internalPartitions: sumOf(topics.rows, (row) => (row.isInternal ? row.partitions : 0))!,
    offline: sumOf(topics.rows, (row) => row.offline)!,
    underReplicated: sumOf(topics.rows, (row) => row.underReplicated)!,
    groups: groups.length,
    queues: queues.length,
    connections: sumOf(nodes.rows, (row) => row.status?.connections) ?? 0,
  };
  const advice = adviceFor({
    nodes,
    controller,
    counts,
    groups: lagging,
    queues: deepest,
    blocked: opened?.engine.alarm.diskReason,
  });
  // A log of committed offsets that has no leader reports no groups at all. Only the node's own count includes that of native groups.
  const offline = nodes.loads.get(data.node.options.nodeId)?.figures.replication.offline;
  const unknown: Overview['unknown'] = [];
  if (offline !== 0 || groups.some(({ lag }) => lag === null)) unknown.push('groups');
  if (queueTable === undefined || queues.some((row) => row.counts === null) || (data.hasQueues && controller === 0))
    unknown.push('queues');
  const { moves } = data.node;
  return {
    at: nodes.at,
    unreachable: nodes.unreachable,
    health: advice[0]?.severity ?? 'ok',
    advice,
    controller,
    nodes: nodes.rows.map((row) => ({ ...row, process: processes?.find(({ id }) => id === row.id)?.state ?? null })),
    counts,
    rates: {
      records: sumOf(ownTopics, (row) => row.rate),
      published: sumOf(queues, (row) => row.counts?.publishRate),
      delivered: sumOf(queues, (row) => row.counts?.deliverRate),
      bytesIn: sumOf(nodes.rows, (row) => row.status?.bytesInRate),
      bytesOut: sumOf(nodes.rows, (row) => row.status?.bytesOutRate),
    },
    laggingGroups: lagging.slice(0, WORST).map(groupRow),
    deepestQueues: deepest.slice(0, WORST),
    unknown,
    moves: { total: moves.length, items: moves.slice(0, MOVES_SHOWN) },
  };
}
