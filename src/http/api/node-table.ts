/** The nodes, with their load. */
import { rateOf } from '../../cluster/activity.js';
import type { Node } from '../../cluster/node/node.js';
import type { LoadActivity } from '../../cluster/node/node-activity.js';
import type { NodeHealth } from '../../cluster/status.js';
import { formatAddress } from '../../input/address.js';
import type { NodeLoad, NodeRow, Sampled } from './contract.js';
import { sumOf } from './lists.js';
import type { Earlier } from './sampler.js';
import { survey } from './survey.js';

/** The upper bound of the first of `JournalStats.syncLatencyBuckets`. Each further bucket doubles it. */
const FIRST_BUCKET_MS = 0.016;

type Load = LoadActivity &
  Readonly<Record<'connections' | 'bytesIn' | 'bytesOut', number>> & { readonly health: NodeHealth };

export interface NodeTable extends Sampled {
  readonly size: number;
  readonly rows: readonly Omit<NodeRow, 'process'>[];
  /** The load of each node that answered. */
  readonly loads: ReadonlyMap<number, Load>;
}

export async function measureNodes(node: Node, earlier: Earlier<NodeTable> | undefined): Promise<NodeTable> {
  const [{ at, unreachable, answers }, traffic] = await Promise.all([survey(node, 'load'), survey(node, 'traffic')]);
  const loads = new Map<number, Load>();
  for (const [id, [load]] of answers) {
    const listeners = traffic.answers.get(id);
    if (listeners === undefined) continue;
    const total = (name: 'connections' | 'bytesIn' | 'bytesOut'): number => sumOf(listeners, (each) => each[name])!;
    loads.set(id, {
      ...load!,
      health: load!.figures.checked,
      connections: total('connections'),
      bytesIn: total('bytesIn'),
      bytesOut: total('bytesOut'),
    });
  }
  const all = node.cluster.view.topics.flatMap(({ partitions }) => partitions);
  const rows = node.cluster.view.nodes.map(({ id, rack, advertised }) => {
    const load = loads.get(id);
    const listeners = Object.entries(advertised).map(([name, address]) => [name, formatAddress(address)]);
    const status = load === undefined ? null : statusOf(load, earlier?.value.loads.get(id));
    const held = all.filter(({ replicas }) => replicas.includes(id));
    const partitions = { held: held.length, led: held.filter(({ leader }) => leader === id).length };
    return { id, rack, partitions, listeners: Object.fromEntries(listeners), status };
  });
  // The sample's size is the replica count, since the cost of sampling a node grows with its partitions.
  const size = sumOf(rows, ({ status }) => status?.replicas) ?? 0;
  return { at, unreachable, size, rows, loads };
}

function statusOf(load: Load, earlier: Load | undefined): NodeLoad {
  const before = earlier?.incarnation === load.incarnation ? earlier : undefined;
  const rate = (name: 'cpuMs' | 'bytesIn' | 'bytesOut'): number | null =>
    rateOf(load[name], before?.[name], load.uptimeMs - (before?.uptimeMs ?? 0));
  const { figures, uptimeMs, connections, disk, memoryBytes } = load;
  const cpuMs = rate('cpuMs');
  return {
    version: figures.version,
    uptimeMs,
    notReadyBecause: [...load.health.reasons],
    replicas: figures.partitions.total,
    leaders: figures.partitions.led,
    connections,
    disk,
    memoryBytes,
    memoryAccount: figures.memoryAccount ?? null,
    cpu: cpuMs && cpuMs / 1000,
    eventLoopUtilization: load.eventLoopUtilization ?? null,
    bytesInRate: rate('bytesIn'),
    bytesOutRate: rate('bytesOut'),
    fsync: fsyncOf(load, before),
  };
}

function fsyncOf(load: Load, before: Load | undefined): NodeLoad['fsync'] {
  const [now, then] = [load.figures.store.journal, before?.figures.store.journal];
  const counts = now.syncLatencyBuckets.map((count, i) => count - (then?.syncLatencyBuckets[i] ?? 0));
  const total = counts.reduce((sum, count) => sum + count, 0);
  if (total === 0) return null;
  let seen = 0;
  const bucket = counts.findIndex((count) => {
    seen += count;
    return seen >= 0.99 * total;
  });
  return { meanMs: (now.syncMsTotal - (then?.syncMsTotal ?? 0)) / total, p99Ms: FIRST_BUCKET_MS * 2 ** bucket };
}
