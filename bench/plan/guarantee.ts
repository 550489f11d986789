/** What each setting may lose in each fault, as docs/reference/durability.md states it. Measured losses are checked against this. */
import type { Acks } from '../../src/client/options.js';
import type { FlushMode } from '../../src/disk/disk.js';
import { resolveStoreOptions } from '../../src/log/resolved-options.js';
import { NODES } from '../cluster/cluster.js';
import { FAULT_NAMES, type Fault, faultKind } from './fault.js';
import type { CellSettings } from './plan.js';

/** Which acknowledged records may be lost. */
export interface LossPromise {
  readonly mayLose: 'nothing' | 'unsynced' | 'unreplicated' | 'anything';
  /** The longest time span that lost records may cover; null means unbounded. */
  readonly windowMs: number | null;
  /** A majority may lose acknowledged data, leaving the partition offline until an unclean recovery. */
  readonly mayNeedOperator: boolean;
}

type Replication = Pick<CellSettings, 'replicas' | 'minInSyncReplicas'>;

/** The replicas that Varve's acks=all waits for. */
export function quorumOf({ replicas = NODES, minInSyncReplicas = 1 }: Replication): number {
  return Math.max(Math.floor(replicas / 2) + 1, minInSyncReplicas);
}

/** Whether the other replicas can elect a leader while one is down. */
export function outlivesOneNode({ replicas = NODES }: Replication): boolean {
  return quorumOf({ replicas }) < replicas;
}

/** Whether a setting's writes are acknowledged while one replica is down. */
export function writesWithoutOneNode(cell: Replication & Pick<CellSettings, 'acks'>): boolean {
  return cell.acks === 'all' ? quorumOf(cell) < (cell.replicas ?? NODES) : outlivesOneNode(cell);
}

export function promiseOf(fault: Fault, acks: Acks, flush: FlushMode, replicas = NODES): LossPromise {
  const { nodes, power } = faultKind(fault);
  // Only on Linux can a node detect a reboot. Elsewhere it treats every crash as a power cut.
  const isPowerCut = power || process.platform !== 'linux';
  const hasHealthyMajority = nodes === 'leader' && outlivesOneNode({ replicas });
  const mayNeedOperator = isPowerCut && !hasHealthyMajority && flush !== 'sync';
  // A follower that the fault has spared has whatever was committed.
  if (acks === 'all' && nodes === 'leader' && replicas > 1) return { mayLose: 'nothing', windowMs: 0, mayNeedOperator };
  if (acks === 0) return { mayLose: 'anything', windowMs: null, mayNeedOperator };
  if (acks === 1) return { mayLose: 'unreplicated', windowMs: null, mayNeedOperator };
  if (!mayNeedOperator) return { mayLose: 'nothing', windowMs: 0, mayNeedOperator };
  return {
    mayLose: 'unsynced',
    windowMs: flush === 'async' ? resolveStoreOptions({}).asyncMaxMs : null,
    mayNeedOperator,
  };
}

/** A setting's weakest guarantee over all kinds of fault, including those that a run did not inject. */
export function weakestPromise({ acks, flush }: Pick<CellSettings, 'acks' | 'flush'>): LossPromise {
  const promises = FAULT_NAMES.map((fault) => promiseOf(fault, acks, flush));
  return promises.find(({ mayLose }) => mayLose !== 'nothing') ?? (promises[0] as LossPromise);
}
