/** Compares each host's nodes with its cores. A node has one event loop, so it cannot use the idle cores beside it. Pure. */
import type { NodeStatus } from '../../cluster/status.js';
import { plural } from '../reports/plural.js';
import { type Finding, orOk, warning } from './findings.js';

/** The utilization of an event loop from which requests begin to queue. */
const BUSY = 0.8;
/** Below this utilization, a node could take over a useful part of a busy one's work. */
const SPARE = 0.4;

export function judgeCores(statuses: readonly NodeStatus[]): readonly Finding[] {
  const machines = new Set(statuses.flatMap(({ host }) => host?.machine ?? []));
  if (machines.size === 0) return [];
  const findings = [...machines].flatMap((machine) =>
    judgeHost(statuses.filter(({ host }) => host?.machine === machine)),
  );
  return orOk('cores', 'no busy node has idle cores beside it', findings);
}

function judgeHost(nodes: readonly NodeStatus[]): Finding[] {
  const utilizations = nodes.map(({ eventLoopUtilization = 0 }) => eventLoopUtilization);
  const highest = Math.max(...utilizations);
  const { nodeId, host } = nodes[utilizations.indexOf(highest)]!;
  const { cores, loadAverage } = host!;
  // The load average includes other programs and the nodes' other threads, but takes a minute to follow a change.
  const usedCores = Math.max(
    loadAverage,
    utilizations.reduce((sum, each) => sum + each),
  );
  const idleCores = Math.floor(cores - usedCores);
  if (highest < BUSY || idleCores < 1) return [];
  const message = `node ${nodeId} is ${Math.round(100 * highest)} % busy, and its host has ${plural(idleCores, 'idle core')} of ${cores}`;
  const advice =
    nodes.length >= cores || Math.min(...utilizations) < SPARE
      ? 'Other nodes there have time: run "varve cluster balance". One partition or queue uses one core, so split a busy one.'
      : `The host runs ${plural(nodes.length, 'node')}. Add more with "varve cluster init --cores ${cores}", or on Kubernetes add pods.`;
  return [warning('cores', message, advice)];
}
