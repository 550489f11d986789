/** Builds a node's full status (`varve status --json`), and the smaller set of figures for metrics. */
import { NATIVE_PROTOCOL } from '../../controller/position-state.js';
import type { VarveError } from '../../errors/errors.js';
import type { Listener, Refusals } from '../../rpc/listener.js';
import type { Store, StoreStats } from '../../store/store.js';
import type { GroupClock } from '../clock/group-clock.js';
import type { ControlPlane } from '../control/control-plane.js';
import type { GroupStore, LedGroup } from '../group-store.js';
import type { HealthMonitor } from '../health/health-monitor.js';
import { machineFindings, replicaFindings, troubledOf } from '../health/node-findings.js';
import { replicationFindings, replicationStatus } from '../health/replication-status.js';
import type { ResolvedNodeOptions } from '../node-options.js';
import type { LogCare } from '../repair/log-care.js';
import type { Partitions } from '../replica/partitions.js';
import { basicFindings, healthOf, messagesOf, worded } from '../reported-health.js';
import type { Latencies, RequestLatencies } from '../session/request-latencies.js';
import type { NodeHealth, NodeStatus } from '../status.js';
import { VERSION } from '../version.js';
import type { PeerLink } from '../wire/peer-link.js';
import type { MemoryAccount } from './memory-account.js';
import type { NodeRuntime } from './runtime-types.js';

export interface ReportedNode {
  tier(): NodeStatus['tier'];
  readonly options: ResolvedNodeOptions;
  readonly store: Store;
  readonly partitions: Partitions;
  readonly links: readonly PeerLink[];
  readonly clock: GroupClock;
  readonly care: LogCare;
  readonly plane: ControlPlane;
  readonly health: HealthMonitor;
  readonly load: ReturnType<NodeRuntime['createLoad']>;
  readonly machine: string | undefined;
  readonly memory: MemoryAccount;
  /** The node's listener; undefined before the port is open. */
  readonly listener: Listener | undefined;
  readonly refusals: Refusals;
  readonly latencies: RequestLatencies;
  readonly uptimeMs: number;
  readonly clockSkewMs: number;
  readonly accessDigests: NonNullable<NodeStatus['accessDigests']>;
  readonly diskFailure: VarveError | undefined;
  readonly missingFounders: readonly number[];
}

/** The node's status without its partitions, which are paged (status-page.ts). */
export function ownStatus(node: ReportedNode): Omit<NodeStatus, 'partitions'> {
  const { options, plane } = node;
  const { journal, ...store } = node.store.stats();
  const tier = node.tier();
  const figures = nodeFigures(node);
  return {
    nodeId: options.nodeId,
    clusterId: options.clusterId,
    directoryId: node.store.directoryId,
    incarnation: node.store.incarnationId,
    version: VERSION,
    ...node.load.take(),
    ...(node.machine !== undefined && node.load.host && { host: { machine: node.machine, ...node.load.host() } }),
    memoryAccount: node.memory.usage(),
    uptimeMs: node.uptimeMs,
    clockSkewMs: node.clockSkewMs,
    accessDigests: node.accessDigests,
    diskFailure: node.diskFailure?.message ?? '',
    journal,
    store,
    scrubber: node.care.scrubber,
    repairs: node.care.repairs,
    ...(tier !== undefined && { tier }),
    missingFounders: node.missingFounders,
    connections: node.listener?.connections.size ?? 0,
    traffic: node.listener?.traffic ?? { bytesIn: 0, bytesOut: 0 },
    peers: node.links.map((link) => ({
      nodeId: link.id,
      address: link.address,
      control: link.isUp('control'),
      data: link.isUp('data'),
      outgoingBytes: link.outgoingBytes,
      lastError: link.lastError?.message ?? '',
    })),
    awakePartitions: node.clock.awake,
    unknownPartitions: plane.strays,
    controller: plane.controller.replica.status(),
    positions: plane.positionsReplica.status(),
    replication: figures.replication,
    warnings: figures.warnings,
    health: figures.checked,
  };
}

/** The one health report of a node. `/readyz`, the metrics, the console and the status show it, and through the status, the CLI. */
function healthReport(node: ReportedNode): Pick<NodeFigures, 'replication' | 'warnings' | 'checked'> {
  const { plane, partitions, options, health, diskFailure, missingFounders } = node;
  const replication = replicationStatus(plane, partitions, options.clusterId);
  const findings = [
    ...basicFindings({ diskFailure: diskFailure?.message ?? '', store: node.store.stats(), missingFounders }),
    // Either cause explains the state of every replica.
    ...(diskFailure || missingFounders.length > 0
      ? []
      : replicaFindings(plane, partitions.replicas, health, options.electionMs)),
    ...machineFindings(plane, partitions.replicas, options),
    ...replicationFindings(
      replication,
      options.nodeId,
      node.links.length + 1,
      plane.mover.moves.filter(({ reason }) => reason === 'recovery').length,
    ),
    ...health.findings(),
  ].map(worded);
  return { replication, warnings: messagesOf(findings, 'risk'), checked: healthOf(findings) };
}

export function nodeFigures(node: ReportedNode): NodeFigures {
  const { options, links, listener } = node;
  const { bytesIn = 0, bytesOut = 0 } = listener?.traffic ?? {};
  return {
    nodeId: options.nodeId,
    clusterId: options.clusterId,
    version: VERSION,
    store: node.store.stats(),
    scrubber: node.care.scrubber,
    repairs: node.care.repairs,
    memoryAccount: node.memory.usage(),
    diskFailed: node.diskFailure !== undefined,
    diskFailure: node.diskFailure?.message ?? '',
    missingFounders: node.missingFounders,
    partitions: partitionFigures(node),
    connections: listener?.connections.size ?? 0,
    peers: links.length,
    connectedPeers: links.filter((link) => link.isUp('control') && link.isUp('data')).length,
    receivedBytes: bytesIn,
    sentBytes: bytesOut,
    refusedConnections: listener?.refusals.counts ?? new Map(),
    refusedRequests: node.refusals.counts,
    latencies: node.latencies.byType,
    ...healthReport(node),
  };
}

/** The raw figures from which a node's metrics are built. Gathered on demand, in time proportional to the partition count. */
export interface NodeFigures
  extends Pick<
    NodeStatus,
    'nodeId' | 'clusterId' | 'version' | 'scrubber' | 'repairs' | 'replication' | 'warnings' | 'memoryAccount'
  > {
  readonly store: StoreStats;
  readonly diskFailed: boolean;
  /** Why the disk failed; empty if it has not. */
  readonly diskFailure?: string;
  /** The nodes that a new cluster still waits for before it can bootstrap. */
  readonly missingFounders: readonly number[];
  readonly partitions: PartitionFigures;
  /** Connections that clients and peers have made. */
  readonly connections: number;
  /** The number of peers whose control and data connections are both up. */
  readonly connectedPeers: number;
  readonly peers: number;
  /** Traffic on all accepted connections, open or closed, since the start. */
  readonly receivedBytes: number;
  readonly sentBytes: number;
  /** Refusals since the start, by error code. */
  readonly refusedConnections: ReadonlyMap<string, number>;
  readonly refusedRequests: ReadonlyMap<string, number>;
  /** Request latencies by frame type. */
  readonly latencies: ReadonlyMap<number, Latencies>;
  /** The health report. */
  readonly checked: NodeHealth;
}

/** Counts of this node's replicas, including the internal logs. */
interface PartitionFigures {
  readonly total: number;
  readonly led: number;
  /** Partitions led by this node in which not all voters are following. */
  readonly underReplicated: number;
  /** Partitions for which this node knows no leader. */
  readonly offline: number;
  /** Replicas with corruption. */
  readonly damaged: number;
  /** Replicas that have left replication. */
  readonly stopped: number;
  /** Replicas that may have lost data, and abstain from voting until they have caught up with a leader. */
  readonly abstaining: number;
  /** The largest number of uncommitted records in any partition that this node leads. */
  readonly uncommittedMax: number;
  /** Truncations of uncommitted records since the node started. */
  readonly truncations: number;
}

function partitionFigures({ partitions: { replicas, truncations }, plane }: ReportedNode): PartitionFigures {
  const { offline, damaged, stopped, abstaining } = troubledOf(plane, replicas);
  const led = replicas.filter(({ isLeader }) => isLeader);
  return {
    total: replicas.length,
    led: led.length,
    underReplicated: led.filter(({ isUnderReplicated }) => isUnderReplicated).length,
    offline: offline.length,
    damaged: damaged.length,
    stopped: stopped.length,
    abstaining: abstaining.length,
    uncommittedMax: led.reduce((most, { log, highWatermark }) => Math.max(most, log.end - highWatermark), 0),
    truncations,
  };
}

export interface CommittedOffset {
  readonly group: string;
  readonly protocol: string;
  readonly topic: string;
  /** The topic's partition count. */
  readonly partitions: number;
  readonly partition: number;
  readonly offset: number;
}

export function committedOffsets(plane: ControlPlane, stores: Iterable<GroupStore>): CommittedOffset[] {
  return [...ledGroups(plane, stores)].flatMap(([protocol, group, offsets]) =>
    offsets.flatMap((offset) => {
      const partitions = plane.topics.get(offset.topic)?.partitions ?? 0;
      return offset.partition < partitions ? [{ ...offset, group, protocol, partitions }] : [];
    }),
  );
}

/** The consumer groups whose offsets this node leads. */
export function* ledGroups(plane: ControlPlane, stores: Iterable<GroupStore>): Iterable<LedGroup> {
  const { machine } = plane.positions;
  for (const group of plane.positionsReplica.mayRead ? machine.namesAfter('', Number.POSITIVE_INFINITY) : []) {
    const positions = machine.positionsOf(group, (topic, topicId) => plane.topics.get(topic)?.topicId === topicId);
    yield [NATIVE_PROTOCOL, group, positions.map(([topic, partition, offset]) => ({ topic, partition, offset }))];
  }
  for (const store of stores) for (const [group, offsets] of store.led()) yield [store.protocol, group, offsets];
}
