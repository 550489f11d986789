/** The interface of a nemesis (a fault injector), and functions that nemeses share. */

import type { Prng } from '../../harness/prng.js';
import type { CrashPoint } from '../../src/diagnostics/crash-points.js';
import type { FaultName } from '../checker/operation.js';
import type { BrokerName } from './brokers.js';
import type { ProcessCluster } from './cluster/process-cluster.js';
import { momentAt } from './injection/trap.js';
import type { HistoryRecorder } from './load/history-recorder.js';
import type { Load } from './load/load.js';
import type { Prober } from './load/prober.js';
import type { Strike } from './plan.js';

export const LEVELS = ['kill', 'net', 'power', 'disk'] as const;
/** A torture level. 'tier' and the broker levels reuse some faults of the basic levels, and add their own. */
export type Level = (typeof LEVELS)[number] | 'tier' | BrokerName;

/** Time allowed to reach a crash point. Retention runs every 10 s. */
const POINT_MS = 20_000;

export interface Arena {
  readonly cluster: ProcessCluster;
  readonly history: HistoryRecorder;
  readonly workload: Load;
  /** Measures client waits. Set only in broker runs that include a fault in PROBED. */
  readonly prober?: Prober | undefined;
  /** Counts an event, such as `kills`, for the report. */
  readonly count: (what: string, times?: number) => void;
  /** Reports that the fault could not be applied as planned. The run goes on. */
  readonly notApplied: (reason: string) => void;
}

/** The part of `Arena` that a fault injector may use if it must work on any broker, not only Varve. */
export interface BasicArena extends Pick<Arena, 'history' | 'count' | 'notApplied'> {
  readonly cluster: Pick<ProcessCluster, 'nodeIds' | 'network' | 'node' | 'disk' | 'stop' | 'answers'>;
}

export interface Nemesis<A = Arena> {
  readonly level: Level | 'broker';
  readonly about: string;
  /** Victims: one node, a minority, or all nodes (among which the nemesis may choose). */
  readonly count: 'one' | 'minority' | 'all';
  readonly forMs: readonly [min: number, max: number];
  /** Another fault may run concurrently. */
  readonly pairs?: boolean;
  /** Each node needs a disk of its own, which only root can make. */
  readonly needsDisks?: boolean;
  /** The fault needs writes to preallocated space to succeed, which btrfs does not guarantee. */
  readonly needsAllocation?: boolean;
  /** Needs thin-provisioned devices, which can run out of space. */
  readonly needsThinDisks?: boolean;
  /** The fault needs more than one node, so that others hold the victim's data or keep serving. */
  readonly needsOthers?: boolean;
  /** The fault only cuts links between nodes, so a packet filter can apply it. */
  readonly cutsLinks?: boolean;
  /** Needs strace and permission to use it. */
  readonly needsTracer?: boolean;
  /** Each node needs a clock of its own: libfaketime. */
  readonly needsClocks?: boolean;
  /** The nodes run with self-healing, throughout the run. */
  readonly needsHealing?: boolean;
  /** The victims lose stored records. */
  readonly takesRecords?: boolean;
  /** Injects the fault, and leaves everything running and connected afterwards. */
  readonly strike: (arena: A, strike: Strike) => Promise<void>;
}

/** Applies a fault and records its start and end in the history. */
export async function faulted(
  history: HistoryRecorder,
  fault: FaultName,
  nodes: readonly number[],
  action: () => Promise<void>,
): Promise<void> {
  const begin = history.now;
  await action();
  history.add({ op: 'fault', fault, nodes, begin });
}

/** Runs `action`, which crashes the nodes, records the fault in the history, and disarms the nodes' crash points. */
export async function crashed(
  { cluster, history }: Arena,
  fault: 'kill' | 'power-cut',
  nodes: readonly number[],
  action: () => Promise<unknown>,
): Promise<void> {
  await faulted(history, fault, nodes, async () => {
    await action();
    for (const id of nodes) cluster.trap(id).clear();
    // The logs' recovery reports so far describe the previous crash, so record them first.
    recordOpenings(cluster, history, nodes);
    for (const id of nodes) cluster.keptEnds(id).crashed(fault === 'kill');
  });
}

/** @throws RunError correctness: a recovered log was shorter than its node had reported */
export function recordOpenings(cluster: ProcessCluster, history: HistoryRecorder, nodes: readonly number[]): void {
  for (const node of nodes) {
    for (const opening of cluster.takeOpenings(node)) {
      history.add({ op: 'open', node, ...opening });
      cluster.keptEnds(node).judge(opening);
    }
  }
}

/** Suspends the log-end check while `action` destroys records on these nodes and waits for their repair. */
export async function excused(
  { cluster, history }: Arena,
  nodes: readonly number[],
  action: () => Promise<void>,
): Promise<void> {
  recordOpenings(cluster, history, nodes);
  const ends = nodes.map((id) => cluster.keptEnds(id).excuse());
  await action();
  for (const end of ends) end();
}

/**
 * Arms a crash point on the nodes, and waits until each has stopped there or timed out. The caller must then crash them all.
 * @returns how many nodes stopped at the crash point
 */
export async function caughtAt(
  { cluster, count, notApplied }: Arena,
  point: CrashPoint,
  nodes: readonly number[],
  random: Prng,
): Promise<number> {
  const traps = nodes.map((id) => cluster.trap(id));
  for (const trap of traps) trap.set(momentAt(point, random));
  const endMs = performance.now() + Math.min(POINT_MS, cluster.patienceMs / 2);
  const free = (): number => traps.filter(({ isSprung }) => !isSprung).length;
  await cluster.until(`the crash point "${point}"`, async () => free() === 0 || performance.now() >= endMs);
  const missed = free();
  count('points not reached', missed);
  if (missed > 0) notApplied(`the crash point "${point}" was not reached in time; the node crashed elsewhere`);
  return nodes.length - missed;
}

/** Like `Promise.all`, but waits for all even if one fails. */
export async function allOf(work: readonly (Promise<void> | undefined)[]): Promise<void> {
  await Promise.allSettled(work);
  await Promise.all(work);
}
