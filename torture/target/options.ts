/** The options and the result of `tortureTarget`. */
import type { Permitted } from '../checker/anomaly.js';
import type { FailureKind, TargetFinding, TargetStage } from '../outcome/outcome.js';

export type { TargetFinding, TargetStage };

/** A kind of fault for a target; `varve torture --help` describes each. Partitions, power cuts and `full` need root. */
export type TargetFault =
  | TargetStage
  | 'kill'
  | 'kill-all'
  | 'kill-leader'
  | 'deposed-leader'
  | 'lone-leader'
  | 'stale-node'
  | 'stop-all'
  | 'pause'
  | 'rolling-restart'
  | 'split'
  | 'one-way'
  | 'bridge'
  | 'power'
  | 'power-all'
  | 'power-idle'
  | 'full';

/** The flags of `varve torture --target`. */
export interface TargetOptions {
  /** The name of the target's setting to test. Default: the target's first. */
  readonly setting?: string | undefined;
  /** The seed, which fixes the faults but not their timing. Default: random. */
  readonly seed?: number | undefined;
  /** The kinds of fault to inject. Default: all. */
  readonly only?: readonly TargetFault[] | undefined;
  /** The number of faults. Default: one of each. */
  readonly strikes?: number | undefined;
  /** Records per second, over all producers. Default 500. */
  readonly records?: number | undefined;
  /** The duration of each fault. Default: up to 4 s, by the seed. */
  readonly outageMs?: number | undefined;
  /** The time limit of each start and recovery. Default 60 s. */
  readonly patienceMs?: number | undefined;
  /** How many crash states of the load are tried. The limits for recoveries and call sites grow with it. Default 60. */
  readonly states?: number | undefined;
  /**
   * Whose crash states the target must survive. Default: all of ext4, and of the others that POSIX permits, those that would lose a
   * record by undoing an operation under load.
   */
  readonly fileSystem?: 'ext4' | 'posix' | undefined;
  /** The names of known findings, whole or up to a colon. They are reported, but neither fail nor end the run. */
  readonly accept?: readonly string[] | undefined;
  /** Continues after a finding, and reports each kind once. */
  readonly keepGoing?: boolean | undefined;
  /** Where the timeline, history, logs and data of a failed run are saved. Default `varve-torture`. */
  readonly out?: string | undefined;
  /** Saves the files for a run that passes, too. */
  readonly keep?: boolean | undefined;
}

/** The result of one run on a target. */
export interface TargetReport {
  readonly setting: string;
  readonly seed: number;
  /** The command that injects the same faults. */
  readonly replay: string;
  readonly tookMs: number;
  readonly acknowledged: number;
  /** Acknowledged records that the final read of some node lacks, permitted or not. Absent if the run ended before those reads. */
  readonly lost?: number;
  /** Event counts. */
  readonly happened: Readonly<Record<string, number>>;
  /** For each kind of fault, how many call sites of the traced program allow it, and how many of them had it. */
  readonly sites?: Readonly<
    Partial<Record<'lost' | 'torn' | 'shortened' | 'failed', { readonly covered: number; readonly total: number }>>
  >;
  /** Faults that this machine or cluster does not allow. */
  readonly skipped: readonly { readonly fault: TargetFault; readonly reason: string }[];
  /** Faults that cannot be shown to have struck, or whose absence leaves a promise untested. A run that has any does not pass. */
  readonly inconclusive?: readonly { readonly fault: TargetFault; readonly reason: string }[];
  /** What else the run says nothing about. */
  readonly notTried?: readonly string[];
  /** Findings that do not fail the run. */
  readonly warnings?: readonly string[];
  /** Where the run gave way although it may pass, each with the reason why that hides no loss. The verdict's line names them. */
  readonly concessions?: readonly { readonly what: string; readonly why: string }[];
  /** Anomalies that the setting's promises permit. */
  readonly permitted: readonly Permitted[];
  /** Where the run was saved. */
  readonly folder?: string;
  readonly findings?: readonly TargetFinding[];
  /** The findings that are not accepted. */
  readonly failure?: { readonly kind: FailureKind; readonly message: string };
}
