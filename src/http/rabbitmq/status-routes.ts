/** The overview, nodes and health checks. */
import { COMPATIBLE_VERSION } from '../../exchange/virtual-host.js';
import type { LoadActivity } from '../../cluster/node/node-activity.js';
import { checkStop } from '../../cluster/node/stop-check.js';
import { notReadyBecause } from '../../metrics/readiness.js';
import type { ClusterData } from '../api/cluster-data.js';
import { integer } from '../api/parsers.js';
import { connectionsOf } from './client-routes.js';
import { VERSIONS } from './definition-routes.js';
import { queuesOf, totalsOf } from './queue-routes.js';
import { found, type Handler, nodeName, type Request, type Routes } from './request.js';
import { exchangesOf } from './routing-routes.js';

const PROTOCOL_NAMES: Readonly<Record<string, string>> = { amqp091: 'amqp', 'amqp0-9-1': 'amqp' };

/** Builds a health check handler. @param reasonsOf returns the reasons why the check fails; none if it passes */
function check(reasonsOf: (request: Request) => readonly string[] | Promise<readonly string[]>): Handler {
  return async (request) => {
    const reasons = await reasonsOf(request);
    if (reasons.length === 0) return { status: 'ok' };
    return Response.json({ status: 'failed', reason: reasons.join('; ') }, { status: 503 });
  };
}

const isReady = check(({ data }) => notReadyBecause(data.node.figures()));

export const statusRoutes: Routes = {
  'GET /whoami': ({ caller: { name, tags, isAdmin } }) => ({
    name: name ?? 'guest',
    tags: [...new Set([...tags, ...(isAdmin ? ['administrator'] : [])])],
  }),

  'GET /cluster-name': ({ data }) => ({ name: data.node.options.clusterId }),

  /** The totals count only what the caller may see. */
  async 'GET /overview'(request) {
    const { data, caller } = request;
    const [queues, exchanges, connections] = await Promise.all([
      queuesOf(request),
      exchangesOf(request),
      connectionsOf(request),
    ]);
    const { message_stats: stats, ...totals } = totalsOf(queues);
    return {
      ...VERSIONS,
      management_version: COMPATIBLE_VERSION,
      rates_mode: 'basic',
      cluster_name: data.node.options.clusterId,
      node: nodeName(data.node.options.nodeId),
      message_stats: stats,
      queue_totals: totals,
      object_totals: {
        queues: queues.length,
        exchanges: exchanges.length,
        consumers: queues.reduce((sum, { figures }) => sum + (figures?.consumers ?? 0), 0),
        connections: connections.filter(({ user }) => caller.isMonitor || user === caller.name).length,
      },
      listeners: caller.isMonitor ? listenersOf(data) : [],
    };
  },

  'GET /aliveness-test/:vhost': isReady,
  'GET /health/checks/is-in-service': isReady,
  'GET /health/checks/ready-to-serve-clients': isReady,
  'GET /health/checks/virtual-hosts': isReady,
  'GET /health/checks/local-alarms': check(({ data }) => alarmsOf(data.node.figures())),

  'GET /health/checks/alarms': check(async ({ data }) =>
    [...(await data.nodes.get()).loads.values()].flatMap(({ figures }) => alarmsOf(figures)),
  ),

  'GET /health/checks/port-listener/:name': check(({ data, path }) => {
    const port = integer(0, 65_535)(path.name, 'port');
    return ownListeners(data).some((each) => each.port === port) ? [] : [`no listener advertises port ${port}`];
  }),

  'GET /health/checks/protocol-listener/:name': check(({ data, path }) => {
    const active = ownListeners(data).map(({ protocol }) => protocol);
    const wanted = path.name.toLowerCase().split(',');
    return wanted.filter((name) => !active.includes(PROTOCOL_NAMES[name] ?? name)).map((name) => `no ${name} listener`);
  }),

  /** The reasons name topics, which only an administrator may see. */
  'GET /health/checks/node-is-quorum-critical': check(async ({ data: { node }, caller }) => {
    const { canStop, reasons } = await checkStop(node, node.options.nodeId, { allowOffline: true });
    return canStop || caller.isMonitor ? reasons : ['partitions may lose their quorum without this node'];
  }),
};

export const nodeRoutes: Routes = {
  'GET /nodes': ({ data }) => nodesOf(data),
  'GET /nodes/:name': async ({ data, path }) => found((await nodesOf(data)).find(({ name }) => name === path.name)),
};

async function nodesOf(data: ClusterData): Promise<{ name: string }[]> {
  const { rows, loads } = await data.nodes.get();
  return rows.map(({ id, status }) => ({
    name: nodeName(id),
    type: 'disc',
    running: status !== null,
    ...(status && {
      uptime: Math.round(status.uptimeMs),
      mem_used: status.memoryBytes,
      mem_alarm: Boolean(status.memoryAccount?.alarm),
      disk_free: status.disk?.freeBytes,
      disk_free_alarm: loads.get(id)!.figures.store.full,
      partitions: [],
    }),
  }));
}

function alarmsOf({ nodeId, diskFailed, store, memoryAccount }: LoadActivity['figures']): string[] {
  const memory = memoryAccount?.alarm ? [memoryAccount.alarm] : [];
  if (!diskFailed && !store.full) return memory;
  return [...memory, `the disk of ${nodeName(nodeId)} ${diskFailed ? 'has failed' : 'is full'}`];
}

function listenersOf({ node }: ClusterData): { node: string; protocol: string; ip_address: string; port: number }[] {
  return node.cluster.view.nodes.flatMap(({ id, advertised }) =>
    Object.entries(advertised).map(([protocol, { host, port }]) => ({
      node: nodeName(id),
      protocol,
      ip_address: host,
      port,
    })),
  );
}

function ownListeners(data: ClusterData): ReturnType<typeof listenersOf> {
  return listenersOf(data).filter(({ node }) => node === nodeName(data.node.options.nodeId));
}
