/** The JSON result of `varve bench peers --faults`, and how the outcome of an injected fault is judged. */
import type { Fault } from '../plan/fault.js';
import type { Environment } from '../result/result.js';
import type { WarmUp } from './warm-up.js';

export const STRIKES_SCHEMA = 'varve-bench-peer-faults/1';

/** The durability that a system's documentation guarantees for acknowledged records. */
export interface DocumentedPromise {
  readonly text: string;
  /** The faults in which no record may be lost. */
  readonly covers: readonly Fault[];
  readonly source: string;
  /** Faults in which the system is known to lose records despite its guarantee. */
  readonly exception?: { readonly faults: readonly Fault[]; readonly why: string };
}

export interface Counts {
  readonly outcome: 'counted';
  readonly acknowledged: number;
  /** Records that were acknowledged and not read back intact. */
  readonly lost: number;
  readonly duplicates: number;
  /** Records that were read back with bytes that were never sent. */
  readonly corrupt: number;
  /** Time from the fault until the first acknowledgement of a record that was sent after it and not lost. */
  readonly resumeMs: number;
}

/** Outcomes in which the loss could not be counted. */
export interface Uncounted {
  readonly outcome: 'not applied' | 'did not restart' | 'did not resume' | 'not read back';
  readonly why: string;
}

export type Verdict = Counts | Uncounted;

export interface RowResult {
  /** The name used on the command line. */
  readonly peer: string;
  readonly title: string;
  readonly isVarve: boolean;
  readonly nodes: number;
  readonly settings: string;
  readonly promise: DocumentedPromise;
  version?: string | undefined;
  recordsPerSecond?: number;
  /** The warm-up before that rate, which a system's rows share. */
  warmUp?: WarmUp | undefined;
  readonly strikes: (Verdict & { readonly fault: Fault })[];
}

export interface StrikesResult {
  readonly schema: typeof STRIKES_SCHEMA;
  readonly environment: Environment;
  rows: RowResult[];
  /** The peers whose run completed. */
  readonly finished: string[];
  /** Systems and faults that this machine cannot run, with the reason. */
  readonly skipped: string[];
  /** Failures of the benchmark itself. */
  readonly failures: { readonly peer: string; readonly why: string }[];
}

/** The driver's reply to `audit`. Times are milliseconds since 1970. */
export interface Audit {
  /** Send and acknowledgement times by sequence number. A record that was not acknowledged has 0. */
  readonly times: readonly (readonly [sentAt: number, acknowledgedAt: number])[];
  /** The sequence numbers in the order read; −1 for a corrupt or unknown record. */
  readonly found: readonly number[];
}

export interface StrikeTimes {
  /** When the disks were last synced before the fault. Only records acknowledged after that can be lost. */
  readonly loadedFrom: number;
  readonly struckAt: number;
  /** When the killed servers had exited. */
  readonly deadAt: number;
}

export function judge({ times, found }: Audit, { loadedFrom, struckAt, deadAt }: StrikeTimes): Verdict {
  const kept = new Set(found.filter((sequence) => sequence >= 0));
  const acknowledged = times
    .map(([sentAt, at], sequence) => ({ sentAt, at, isKept: kept.has(sequence) }))
    .filter(({ at }) => at > 0);
  const lost = acknowledged.filter(({ isKept }) => !isKept).length;
  // Lost records always count, but finding no loss is meaningful only if some records were at risk.
  if (lost === 0 && !acknowledged.some(({ at }) => at >= loadedFrom && at <= struckAt)) {
    return { outcome: 'not applied', why: 'no record was acknowledged in the load before the fault' };
  }
  const later = acknowledged.filter(({ sentAt }) => sentAt >= deadAt);
  if (later.length === 0) return { outcome: 'did not resume', why: 'no record was acknowledged after the fault' };
  if (!later.at(-1)?.isKept) {
    const why = `the read stalled after ${kept.size} of ${acknowledged.length} records, before the last one`;
    return { outcome: 'not read back', why };
  }
  const corrupt = found.filter((sequence) => sequence < 0).length;
  return {
    outcome: 'counted',
    acknowledged: acknowledged.length,
    lost,
    duplicates: found.length - corrupt - kept.size,
    corrupt,
    // With acks=0, a write to a dead connection counts as acknowledged.
    resumeMs: later.reduce((first, { at, isKept }) => (isKept ? Math.min(first, at) : first), Infinity) - struckAt,
  };
}

/** Whether the servers can be reused for the next fault. Configurations that the fault missed are ignored. */
export function leavesServersWhole(verdicts: readonly Verdict[]): boolean {
  const outcomes = verdicts.map(({ outcome }) => outcome).filter((outcome) => outcome !== 'not applied');
  return outcomes.length > 0 && outcomes.every((outcome) => outcome === 'counted');
}

export function breaksPromise({ covers }: DocumentedPromise, fault: Fault, verdict: Verdict): boolean {
  return verdict.outcome === 'counted' && verdict.lost > 0 && covers.includes(fault);
}
