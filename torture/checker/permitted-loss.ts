/**
 * What a cell of acks × flush permits to be lost under the faults of a history (docs/reference/history.md, "What a setting permits";
 * docs/reference/durability.md is the contract). Asked once everything is known.
 */
import type { PermitReason } from './anomaly.js';
import type { Fault } from './operation.js';
import { majorityOf, type ResolvedSettings } from './settings.js';

/** A record that is gone, and the promise that was given for it. */
export interface Promised {
  readonly acks: number;
  /** When the send was called. */
  readonly begin: number;
  /** The earliest moment at which it was known to be stored: acknowledged, or given to a reader. */
  readonly time: number;
  /** Of the answer; −1: not known. */
  readonly epoch: number;
  /** The node that answered; undefined: not known. */
  readonly node: string | undefined;
  /** Where it was; −1: not known. */
  readonly offset: number;
}

/** `acks: 'all'` as a number. */
export const ACKS_ALL = 2;

export class PermittedLoss {
  readonly #faults: Fault[] = [];
  readonly #pauses: Fault[] = [];
  /** @see #syncedUntil */
  readonly #synced = new Map<Fault, number>();
  /** The highest leader epoch that anybody named, by partition. */
  readonly #epochs = new Map<string, number>();

  addFault(fault: Fault): void {
    this.#faults.push(fault);
    if (fault.fault !== 'pause') return;
    this.#pauses.push(fault);
    this.#synced.clear();
  }

  addEpoch(partition: string, epoch: number): void {
    if (epoch > (this.#epochs.get(partition) ?? -1)) this.#epochs.set(partition, epoch);
  }

  get faults(): readonly Fault[] {
    return this.#faults;
  }

  /** @param goneBy when it was seen to be gone, if that is known */
  reason(
    partition: string,
    settings: ResolvedSettings,
    promised: Promised,
    goneBy = Number.POSITIVE_INFINITY,
  ): PermitReason | undefined {
    const { acks } = promised;
    if (acks === 0) return 'acks-0';
    const leaderOnly = acks === 1 && settings.replicas?.length !== 1;
    if (leaderOnly && this.#isLeaderReplaced(partition, promised)) return 'leader-replaced';
    for (const fault of this.#faults) {
      // What was begun when the fault was over is not its victim.
      if (promised.begin > fault.time) continue;
      // Nor is what was gone before it began. An unclean recovery, though, is told after the loss that it accepts.
      if (beginOf(fault) > goneBy && fault.fault !== 'unclean-recovery') continue;
      const reason = permits(fault, this.#syncedUntil(fault), partition, settings, promised, leaderOnly);
      if (reason !== undefined) return reason;
    }
    return undefined;
  }

  /**
   * A reason why the log may end at `offset` though more had been committed: a fault that was begun before a question was.
   * Bounds are not looked at: what is missing need not be known.
   */
  reasonForLowerEnd(
    partition: string,
    settings: ResolvedSettings,
    offset: number,
    before: number,
  ): PermitReason | undefined {
    for (const fault of this.#faults) {
      const began = beginOf(fault);
      if (began > before) continue;
      // A record that was there when the fault began, and was committed that moment.
      const promised = { acks: ACKS_ALL, begin: began, time: fault.time, epoch: -1, node: undefined, offset };
      const reason = permits(fault, began, partition, settings, promised, false);
      if (reason !== undefined) return reason;
    }
    return undefined;
  }

  /** When the last of those that a fault struck was still at work: who stands still syncs nothing. */
  #syncedUntil(fault: Fault): number {
    let until = this.#synced.get(fault);
    if (until === undefined) {
      until = beginOf(fault);
      const struck = new Set(fault.nodes?.map(String));
      for (const pause of this.#pauses) {
        const stands = beginOf(pause) <= beginOf(fault) && beginOf(fault) <= pause.time;
        if (stands && pause.nodes?.some((node) => struck.has(String(node)))) until = Math.min(until, beginOf(pause));
      }
      this.#synced.set(fault, until);
    }
    return until;
  }

  #isLeaderReplaced(partition: string, { begin, epoch }: Promised): boolean {
    if (epoch >= 0) return (this.#epochs.get(partition) ?? -1) > epoch;
    return this.#faults.some((fault) => fault.time >= begin);
  }
}

/** Where a log may end after a fault, though more had been committed; Infinity: it must still have everything. */
export function lowestEnd(fault: Fault, partition: string, settings: ResolvedSettings): number {
  const promised = { acks: ACKS_ALL, begin: fault.time, time: fault.time, epoch: -1, node: undefined, offset: -1 };
  if (permits(fault, fault.time, partition, settings, promised, false) === undefined) return Number.POSITIVE_INFINITY;
  return fault.offset ?? 0;
}

function beginOf({ begin, time }: Fault): number {
  return begin ?? time;
}

/** @param syncedUntil when those that it struck were last at work */
function permits(
  fault: Fault,
  syncedUntil: number,
  partition: string,
  settings: ResolvedSettings,
  { time, offset, node }: Promised,
  leaderOnly: boolean,
): PermitReason | undefined {
  switch (fault.fault) {
    case 'unclean-recovery':
      return String(fault.partition) === partition && (offset < 0 || offset >= fault.offset!)
        ? 'unclean-recovery'
        : undefined;
    case 'disk-lost':
      return isStruck(fault, settings, leaderOnly, node) ? 'disks-lost' : undefined;
    case 'power-cut': {
      if (settings.flush === 'sync' || !isStruck(fault, settings, leaderOnly, node)) return undefined;
      const unsyncedFrom = settings.flush === 'none' ? Number.NEGATIVE_INFINITY : syncedUntil - settings.flushMs;
      return time >= unsyncedFrom ? 'power-cut' : undefined;
    }
    default:
      return undefined;
  }
}

/** Did it strike those that the promise relied on? Where that is not known, yes: a doubt is no anomaly. */
function isStruck(
  { nodes = [] }: Fault,
  { replicas }: ResolvedSettings,
  leaderOnly: boolean,
  node: string | undefined,
): boolean {
  const struck = new Set(nodes.map(String));
  if (leaderOnly) return node === undefined || struck.has(node);
  if (replicas === undefined) return true;
  return replicas.filter((replica) => struck.has(replica)).length >= majorityOf(replicas.length);
}
