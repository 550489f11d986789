/**
 * A measurement's costs, from process status before and after: CPU, memory, event-loop delay and GC of each process, and the
 * leader's syncs and written bytes.
 */
import { cpus } from 'node:os';
import { deviceBytesOf } from '../../harness/process-cost.js';
import { sum } from '../../harness/statistics.js';
import { type LoadFigures, ProcessLoad } from '../../src/cluster/node/process-load.js';
import type { NodeStatus } from '../../src/cluster/status.js';
import type { BenchCluster, LeaderCounters } from '../cluster/cluster.js';
import { busyMs } from '../machine/free-cores.js';
import { limitOf } from '../result/limits.js';
import type { CellRound, ProcessFigures, RecordCosts, SyncFigures } from '../result/result.js';

/** Bucket i of the journal's histogram counts syncs faster than 2^i times this duration. */
const SYNC_BUCKET_MS = 0.016;

/** The state of all processes at one moment. */
export interface Moment {
  readonly atMs: number;
  readonly leader: LeaderCounters;
  /** Resource usage of the client processes, with this process first. */
  readonly clients: readonly LoadFigures[];
  /** Busy time of all cores since boot. */
  readonly busyMs: number;
  /** Bytes that the leader has sent to the device since it started. */
  readonly deviceBytes: number | undefined;
}

export class CostMeter {
  readonly #client = new ProcessLoad();

  constructor() {
    this.#client.start();
  }

  /** Takes a snapshot of all processes. Event-loop figures cover the time since the previous call. @param others the other client processes */
  async moment(cluster: BenchCluster, topic: string, others: readonly LoadFigures[]): Promise<Moment> {
    const leader = await cluster.counters(topic);
    const deviceBytes = deviceBytesOf(statusOf(leader, leader.node).pid);
    return {
      atMs: performance.now(),
      leader,
      clients: [this.#client.take(), ...others],
      busyMs: busyMs(),
      deviceBytes,
    };
  }

  close(): void {
    this.#client.stop();
  }
}

export function costsBetween(
  before: Moment,
  after: Moment,
  recordBytes: number,
): Pick<CellRound, 'syncs' | 'writtenPerByte' | 'processes' | 'othersCpuPercent' | 'limitedBy'> {
  const records = after.leader.logEnd - before.leader.logEnd;
  if (before.leader.node !== after.leader.node || records <= 0) return {};
  const [was, is] = [before, after].map(({ leader }) => statusOf(leader, leader.node)) as [NodeStatus, NodeStatus];
  const syncs = syncFigures(was, is);
  const acceptedBytes = records * recordBytes;
  const nodes = after.leader.nodes.map(({ nodeId }): ProcessFigures => {
    const [earlier, later] = [before, after].map(({ leader }) => statusOf(leader, nodeId)) as [NodeStatus, NodeStatus];
    const role = nodeId === after.leader.node ? 'leader' : 'follower';
    return { role, node: nodeId, ...processFigures(earlier, later, later.uptimeMs - earlier.uptimeMs, records) };
  });
  const clients = after.clients.map((client, i): ProcessFigures => {
    const earlier = before.clients[i] as LoadFigures;
    return { role: 'client', ...processFigures(earlier, client, after.atMs - before.atMs, records) };
  });
  const syncing = (is.journal.syncMsTotal - was.journal.syncMsTotal) / (is.uptimeMs - was.uptimeMs);
  const limitedBy = limitOf(clients, nodes, syncing);
  return {
    ...(syncs !== undefined && { syncs }),
    writtenPerByte: {
      log: (is.journal.payloadBytes - was.journal.payloadBytes) / acceptedBytes,
      journal: (is.journal.writtenBytes - was.journal.writtenBytes) / acceptedBytes,
      ...(before.deviceBytes !== undefined &&
        after.deviceBytes !== undefined && { device: (after.deviceBytes - before.deviceBytes) / acceptedBytes }),
    },
    processes: [...clients, ...nodes],
    othersCpuPercent: othersPercent(before, after, [...clients, ...nodes]),
    ...(limitedBy && { limitedBy }),
  };
}

/**
 * Computes costs per record from two snapshots, which must be taken without load so that no follower's work is left out.
 * @param processes the processes' resource usage under the load
 * @param deviceBytes bytes written between the snapshots; NaN if unknown
 */
export function costsPerRecord(
  before: LeaderCounters,
  after: LeaderCounters,
  processes: readonly ProcessFigures[],
  deviceBytes: number,
): RecordCosts {
  const records = after.logEnd - before.logEnd;
  const ofNodes = (pick: (node: NodeStatus) => number): number =>
    (sum(after.nodes.map(pick)) - sum(before.nodes.map(pick))) / records;
  // Counting only accepted connections covers all traffic exactly once. Older builds, in `bench ab`, do not report their traffic.
  const networkBytes = ofNodes(({ traffic }) => traffic?.bytesIn + traffic?.bytesOut);
  return {
    clientCpuUs: sum(processes.map(({ role, cpuUsPerRecord }) => (role === 'client' ? cpuUsPerRecord : 0))),
    nodesCpuUs: ofNodes(({ cpu }) => 1000 * (cpu.userMs + cpu.systemMs)),
    ...(deviceBytes >= 0 && { deviceBytes: deviceBytes / records }),
    ...(networkBytes >= 0 && { networkBytes }),
    fsyncs: ofNodes(({ journal }) => journal.syncs),
  };
}

function othersPercent(before: Moment, after: Moment, own: readonly Pick<ProcessFigures, 'cpuPercent'>[]): number {
  const all = (100 * (after.busyMs - before.busyMs)) / (after.atMs - before.atMs);
  const others = all - own.reduce((sum, { cpuPercent }) => sum + cpuPercent, 0);
  return Math.max(0, others / cpus().length);
}

function statusOf({ nodes }: LeaderCounters, id: number): NodeStatus {
  return nodes.find(({ nodeId }) => nodeId === id) as NodeStatus;
}

function processFigures(
  was: LoadFigures,
  is: LoadFigures,
  elapsedMs: number,
  records: number,
): Omit<ProcessFigures, 'role' | 'node'> {
  const cpuMs = is.cpu.userMs + is.cpu.systemMs - was.cpu.userMs - was.cpu.systemMs;
  return {
    cpuPercent: (100 * cpuMs) / elapsedMs,
    cpuUsPerRecord: (1000 * cpuMs) / records,
    residentBytes: is.memory.rss,
    loopDelayP99Ms: is.eventLoopDelay.p99Ms,
    loopDelayMaxMs: is.eventLoopDelay.maxMs,
    gcPercent: (100 * (is.garbageCollection.totalMs - was.garbageCollection.totalMs)) / elapsedMs,
  };
}

function syncFigures({ journal: was }: NodeStatus, { journal: is }: NodeStatus): SyncFigures | undefined {
  const counts = is.syncLatencyBuckets.map((count, i) => count - (was.syncLatencyBuckets[i] ?? 0));
  const syncs = counts.reduce((sum, count) => sum + count, 0);
  if (syncs === 0) return undefined;
  return {
    p50Ms: syncQuantile(counts, 0.5),
    p99Ms: syncQuantile(counts, 0.99),
    counts,
    bytesPerSync: (is.writtenBytes - was.writtenBytes) / syncs,
  };
}

/**
 * Estimates a quantile of sync latency, in milliseconds, from a histogram whose buckets double. Syncs are assumed to be log-uniform
 * within a bucket, so the error is at most a factor of 2. The last bucket has only a lower bound.
 */
export function syncQuantile(counts: readonly number[], q: number): number {
  const wanted = q * counts.reduce((sum, count) => sum + count, 0);
  let below = 0;
  for (const [i, count] of counts.entries()) {
    if (count > 0 && below + count >= wanted) {
      const part = i === counts.length - 1 ? 0 : (wanted - below) / count;
      return SYNC_BUCKET_MS * 2 ** (i - 1 + part);
    }
    below += count;
  }
  throw new RangeError('a quantile of no syncs');
}
