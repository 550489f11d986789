/** Formats a node's status: problems first, then a table of its partitions. */
import Table from 'cli-table3';
import { reportedHealth } from '../../cluster/reported-health.js';
import type { NodeStatus, PartitionStatus } from '../../cluster/status.js';
import { FittedTable } from './fitted-table.js';

/** A table style without rules between rows, since there may be hundreds of partitions. */
const DENSE = { mid: '', 'left-mid': '', 'mid-mid': '', 'right-mid': '' };

export function render(status: NodeStatus): string {
  const { uptimeMs, memory, journal } = status;
  const title = `up ${(uptimeMs / 1000).toFixed(0)} s, ${mib(memory.rss)} MiB, ${journal.syncs} fsyncs`;
  const table = newTable(
    ['partition', 'flush', 'role', 'leader', 'term', 'start', 'high watermark', 'durable', 'end'],
    FittedTable,
  );
  for (const p of status.partitions) {
    const offsets = [p.logStart, p.highWatermark, p.durable, p.logEnd];
    table.push([nameOf(p), p.flush, p.role, leaderOf(p), p.term, ...offsets, remarksOf(p, status).join('; ')]);
  }
  const internal = (status.replication?.internalLogs ?? []).map(({ topic, voters }) => {
    return `voters of ${topic}: ${voters.toSorted((a, b) => a - b).join(', ') || 'unknown'}`;
  });
  return `${[...headOf(status, title), ...internal, table.toString()].join('\n')}\n`;
}

/**
 * Renders a status with rates since `before`, an earlier status of the same process. Unhealthy partitions come first, then the
 * busiest, up to `lines` lines in all.
 */
export function renderChange(status: NodeStatus, before: NodeStatus, lines: number): string {
  const seconds = Math.max(status.uptimeMs - before.uptimeMs, 1) / 1000;
  const cpuMs = cpuOf(status) - cpuOf(before);
  const title = [
    `up ${(status.uptimeMs / 1000).toFixed(0)} s`,
    `${mib(status.memory.rss)} MiB`,
    `${(cpuMs / seconds / 10).toFixed(0)} % of a core`,
    `${((status.journal.syncs - before.journal.syncs) / seconds).toFixed(0)} fsyncs/s`,
    `${mib((status.journal.payloadBytes - before.journal.payloadBytes) / seconds, 1)} MiB/s`,
    `event loop delay ${status.eventLoopDelay.p99Ms.toFixed(0)} ms (p99)`,
  ].join(', ');
  const ends = new Map(before.partitions.map((p) => [nameOf(p), p.logEnd]));
  const rows = status.partitions
    .map((p) => ({ p, remarks: remarksOf(p, status), added: p.logEnd - (ends.get(nameOf(p)) ?? p.logEnd) }))
    .sort((a, b) => b.remarks.length - a.remarks.length || b.added - a.added);
  const head = headOf(status, title);
  const shown = rows.slice(0, Math.max(lines - head.length - TABLE_FRAME_LINES - 1, 1));
  const table = newTable(['partition', 'role', 'leader', 'term', 'records/s', 'uncommitted', 'unflushed', 'end']);
  for (const { p, remarks, added } of shown) {
    const behind = [p.logEnd - p.highWatermark, p.logEnd - p.durable];
    const rate = (added / seconds).toFixed(0);
    table.push([nameOf(p), p.role, leaderOf(p), p.term, rate, ...behind, p.logEnd, remarks.join('; ')]);
  }
  const rest = rows.length - shown.length;
  return [...head, table.toString(), ...(rest > 0 ? [`and ${rest} more`] : [])].join('\n');
}

/** The lines that a table's borders and column names take. */
const TABLE_FRAME_LINES = 4;

/** The node's identity and warnings. */
function headOf(status: NodeStatus, title: string): string[] {
  const { nodeId, clusterId, peers, warnings } = status;
  const health = reportedHealth(status);
  return [
    `node ${nodeId} of cluster ${clusterId}, ${title}`,
    ...health.reasons.map((reason) => `NOT READY: ${reason}`),
    ...[...health.warnings, ...warnings].map((warning) => `WARNING: ${warning}`),
    ...peers.map((peer) => {
      const state =
        peer.control && peer.data ? 'connected' : `not connected${peer.lastError && ` (${peer.lastError})`}`;
      return `peer ${peer.nodeId} at ${peer.address}: ${state}`;
    }),
  ];
}

/**
 * Creates a table with text columns left-aligned, and the others right-aligned.
 * @param Kind the table class; `--watch` counts the lines, so its rows must not wrap
 */
function newTable(columns: readonly string[], Kind: typeof Table = Table): Table.Table {
  const isText = (name: string): boolean => ['partition', 'flush', 'role'].includes(name);
  return new Kind({
    head: [...columns, 'remarks'],
    style: { head: [], border: [] },
    chars: DENSE,
    colAligns: [...columns.map((name) => (isText(name) ? ('left' as const) : ('right' as const))), 'left'],
  });
}

function nameOf({ topic, partition }: PartitionStatus): string {
  return `${topic}-${partition}`;
}

function leaderOf({ leader }: PartitionStatus): string {
  return leader === 0 ? '?' : String(leader);
}

function cpuOf({ cpu }: NodeStatus): number {
  return cpu.userMs + cpu.systemMs;
}

/** A partition's current problems. */
export function remarksOf(
  { stopped, throttled, forgetful, health, damaged, membership }: PartitionStatus,
  node: Pick<NodeStatus, 'nodeId' | 'directoryId' | 'missingFounders' | 'health'>,
): string[] {
  const { nodeId, directoryId, missingFounders } = node;
  const { voters, learners, outgoing } = membership.configuration;
  const members = [...voters, ...learners, ...outgoing];
  const isIn = members.some(({ id, directory }) => id === nodeId && directory === directoryId);
  const isReplaced = !isIn && missingFounders.length === 0 && members.some(({ id }) => id === nodeId);
  // A node that judges its own health names the remedy there, since it knows whether self-healing is at work.
  const remedy = node.health === undefined ? `: add it with "varve node replace ${nodeId}"` : '';
  return [
    stopped && `stopped: ${stopped}`,
    isReplaced && `this data directory is not a member${remedy}`,
    throttled && 'throttled',
    // The warning is not shown for a node that is no longer a replica.
    forgetful && isIn && 'may have lost unflushed data: not counted in quorums until it has caught up with a leader',
    health === 'damaged' && `${damaged.length} corrupted ranges: cannot lead until repaired from a peer`,
    health === 'suspect' && 'a read failed; verifying the log',
  ].filter((remark): remark is string => typeof remark === 'string' && remark !== '');
}

function mib(bytes: number, digits = 0): string {
  return (bytes / 2 ** 20).toFixed(digits);
}
