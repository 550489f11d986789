/**
 * The result of a run, as `--json` writes it. `schemaVersion` increases when a field is removed or changes meaning; new fields
 * may come with any release.
 */
import type { FloorStorage } from '../floor/floor-cluster.js';
import type { BenchPlan, CellSettings } from '../plan/plan.js';
import type { EnvironmentName } from '../plan/environments.js';
import type { LightLoad } from '../plan/light-loads.js';
import type { RoundMark } from './round-marks.js';
import type { Interval, Spread } from '../../harness/statistics.js';
import type { Fault } from '../plan/fault.js';
import type { LossPromise } from '../plan/guarantee.js';
import type { StrikeRate } from '../plan/strikes.js';
import type { Environment } from '../machine/environment.js';
import type { PayloadFigures } from '../payload/templates.js';
import type { TimelineFigures } from '../load/timeline.js';
import type { Verification } from '../load/verify.js';
import type { YardstickReading } from '../machine/yardstick.js';
import type { SettingComparison } from './comparisons.js';

export type { Environment };

export const RESULT_SCHEMA = 'varve-bench';
export const RESULT_SCHEMA_VERSION = 2;

export interface LatencyMs {
  readonly p50Ms: number;
  readonly p99Ms: number;
  readonly p999Ms: number;
  readonly maxMs: number;
}

/** One measurement of a cell or a baseline. */
export interface RoundFigures extends LatencyMs {
  readonly round: number;
  readonly recordsPerSecond: number;
  /** 10⁶ bytes of record values per second. */
  readonly mbPerSecond: number;
  readonly yardstickMs: number;
}

/** One process's resource usage during a measurement. */
export interface ProcessFigures {
  readonly role: 'client' | 'leader' | 'follower';
  /** The node id; absent for clients. */
  readonly node?: number;
  /** Percent of one core; more than 100 when several threads were busy. */
  readonly cpuPercent: number;
  /** CPU time ÷ records taken by the leader, in microseconds. */
  readonly cpuUsPerRecord: number;
  readonly residentBytes: number;
  readonly loopDelayP99Ms: number;
  readonly loopDelayMaxMs: number;
  /** Share of the time spent in garbage collection. */
  readonly gcPercent: number;
}

/** Syncs of the leader's journal while a cell was measured. */
export interface SyncFigures {
  readonly p50Ms: number;
  readonly p99Ms: number;
  /** counts[i]: syncs that took less than 2^i × 16 µs and not less than half of that; the last one has no upper bound. */
  readonly counts: readonly number[];
  /** Bytes written to the journal ÷ syncs. */
  readonly bytesPerSync: number;
}

/** Bytes written by the leader ÷ bytes of record values that it took. */
export interface WriteFigures {
  /** The log: batches as they are stored. */
  readonly log: number;
  /** The journal, headers and padding included. */
  readonly journal: number;
  /** What the kernel counts as sent to the device for this process, log and journal included. Linux only. */
  readonly device?: number;
}

/** Sums over all processes. The nodes' costs count from before the first record until every replica has the last. */
export interface RecordCosts {
  readonly clientCpuUs: number;
  readonly nodesCpuUs: number;
  /** Linux only. */
  readonly deviceBytes?: number;
  /** Between clients and nodes and among the nodes, without TCP's headers. */
  readonly networkBytes?: number;
  readonly fsyncs: number;
}

/** The bottleneck: client CPU, node CPU, disk or network. 'cluster': anything but the client. */
export type Limit = 'client' | 'node' | 'disk' | 'network' | 'cluster';

export interface CellRound extends RoundFigures {
  /** Counts the extra rounds after `round`, from 1. They have no baseline of their own. */
  readonly extra?: number;
  readonly errors: number;
  readonly firstError?: string;
  /** Fsyncs per second, measured on the leader. */
  readonly syncsPerSecond: number;
  /** Records accepted by the leader ÷ its syncs; absent when it made none. */
  readonly recordsPerSync?: number;
  /** Bytes of the batches as they would be without a codec ÷ as they are stored. */
  readonly compressionRatio: number;
  readonly verified: Verification;
  /** records/s ÷ the baseline's in the same round, which is never emulated. Absent in a run without 'local'. */
  readonly ratioToFloor?: number;
  /** Open loop: the generator fell behind its schedule. */
  readonly behindRecords?: number;
  /** Why the round is left out of the summary, as long as there are others. */
  readonly marks?: readonly RoundMark[];
  /** CPU used by unrelated programs, as a percentage of all cores. */
  readonly othersCpuPercent?: number;
  /** These four are absent when the leader changed meanwhile, and where the target is no cluster of varve nodes. */
  readonly syncs?: SyncFigures;
  readonly writtenPerByte?: WriteFigures;
  readonly processes?: readonly ProcessFigures[];
  readonly timeline?: TimelineFigures;
  readonly perRecord?: RecordCosts;
  /** Absent at a fixed rate. */
  readonly limitedBy?: Limit;
}

export interface CellSummary {
  readonly recordsPerSecond: Spread;
  readonly mbPerSecond: Spread;
  readonly p50Ms: Spread;
  readonly p99Ms: Spread;
  readonly p999Ms: Spread;
  readonly syncsPerSecond: Spread;
  readonly recordsPerSync?: Spread;
  readonly compressionRatio: Spread;
  readonly verifiedRecords: number;
  readonly ratioToFloor?: Spread & { readonly interval: Interval };
  /** Medians. */
  readonly perRecord?: Partial<RecordCosts>;
  /** The bottleneck in most rounds. */
  readonly limitedBy?: Limit;
}

export interface CellResult {
  readonly settings: CellSettings;
  readonly floor: FloorStorage;
  readonly rounds: readonly CellRound[];
  readonly summary: CellSummary;
}

export interface FloorResult {
  /** 'sync-loop': the disk baseline. 'server': the replicated baseline. */
  readonly kind: 'sync-loop' | 'server';
  readonly storage: FloorStorage;
  readonly recordBytes: number;
  /** 'sync-loop' only. */
  readonly recordsPerSync?: number;
  readonly rounds: readonly (RoundFigures | Omit<RoundFigures, keyof LatencyMs>)[];
  readonly summary: { readonly recordsPerSecond: Spread; readonly p50Ms?: Spread; readonly p99Ms?: Spread };
}

/** A cell at one rate, open loop. */
export interface RatePoint extends LatencyMs {
  /** The offered rate. */
  readonly ratePerSecond: number;
  /** The acknowledged rate. */
  readonly recordsPerSecond: number;
  /** The backlog at the end: how overdue the oldest unsent record was. */
  readonly behindMs: number;
}

/** Latency over throughput, each point measured once, by rising rate. */
export interface CurveResult {
  readonly settings: CellSettings;
  readonly points: readonly RatePoint[];
}

/** What one kill -9 of the leader under load did to one cell of acks × flush. */
export interface KillResult {
  readonly acks: CellSettings['acks'];
  readonly flush: CellSettings['flush'];
  readonly recordBytes: number;
  /** Records acknowledged before the leader was killed, and in all. */
  readonly acknowledgedBeforeKill: number;
  readonly acknowledged: number;
  readonly inFlightAtKill: number;
  readonly verified: Verification;
  /** Time from the kill to the first acknowledgement by another leader. */
  readonly unavailableMs: number;
  /** Time from the restart until the killed node caught up. Absent after a violated guarantee, when it stays down. */
  readonly catchUpMs?: number;
  /** Acknowledgements from a second before the kill on. */
  readonly timeline?: TimelineFigures;
  /** True when the setting promises to lose nothing here. */
  readonly mustLoseNothing: boolean;
}

/** One injection of a fault. */
export interface StrikeFigures {
  readonly rate: StrikeRate;
  /** The acknowledged rate before the fault. */
  readonly recordsPerSecond: number;
  /** This count and the next are null when the log could not be read back. */
  readonly lost: number | null;
  readonly windowMs: number | null;
}

/** What one kind of fault did to one setting. All fields but `strikes` and `offlineUntilOperator` describe the worst strike. */
export interface SurvivalResult {
  readonly fault: Fault;
  readonly settings: CellSettings;
  /** Records acknowledged before the fault, and in all. */
  readonly acknowledgedBeforeKill: number;
  readonly acknowledged: number;
  readonly inFlightAtKill: number;
  /** Absent if the log could not be read back. */
  readonly verified?: Verification;
  readonly promise: LossPromise;
  /** Time between the acknowledgements of the first and last lost record; 0 without loss. */
  readonly windowMs?: number;
  /** The partition needed an unclean recovery. */
  readonly offlineUntilOperator: boolean;
  /** Nodes that failed to restart. */
  readonly didNotStart: readonly number[];
  /** Time from the fault to the first acknowledgement after it. */
  readonly unavailableMs?: number;
  /** Time from the old leader's restart until it caught up. */
  readonly catchUpMs?: number;
  /** Acknowledgements from a second before the fault on. */
  readonly timeline: TimelineFigures;
  /** Describes the violated guarantee, if any. */
  readonly broken?: string;
  /** Every strike, the worst included. */
  readonly strikes: readonly StrikeFigures[];
}

export interface LightLoadResult extends LightLoad, LatencyMs {
  /** One writer's p50 in each round. `p50Ms` is their geometric mean; the other percentiles are of all rounds together. */
  readonly roundsP50Ms?: readonly number[];
  /** The rate of a steady load. */
  readonly ratePerSecond?: number;
  readonly perRecord?: RecordCosts;
}

/** The recommendation for one environment. */
export interface Verdict {
  readonly environment: EnvironmentName;
  readonly choice: string;
  readonly reason: string;
  /** Options of Varve's `Producer`, and properties of Kafka's. */
  readonly varve: string;
  readonly kafka: string;
}

export interface Answer {
  readonly question: string;
  readonly verdicts: readonly Verdict[];
}

export interface BenchResult {
  readonly schema: typeof RESULT_SCHEMA;
  readonly schemaVersion: typeof RESULT_SCHEMA_VERSION;
  readonly command: string;
  readonly startedAt: string;
  readonly seconds: number;
  readonly plan: BenchPlan;
  readonly environment: Environment;
  readonly yardstick: readonly (YardstickReading & { readonly round: number })[];
  /** False: the figures must not be quoted; `problems` says why. */
  readonly valid: boolean;
  readonly problems: readonly string[];
  /** True when a promise was broken: the process exits with 1. */
  readonly failed: boolean;
  readonly failures: readonly string[];
  readonly warnings: readonly string[];
  readonly floors: readonly FloorResult[];
  readonly cells: readonly CellResult[];
  readonly comparisons: readonly SettingComparison[];
  readonly curves?: readonly CurveResult[];
  readonly lightLoads?: readonly LightLoadResult[];
  readonly kills: readonly KillResult[];
  readonly survival: readonly SurvivalResult[];
  /** One setting at its maximum rate, then the same with another batch size, linger time and codec. */
  readonly lossByBatching: readonly SurvivalResult[];
  /** How power was cut; both absent when no power cut was requested. */
  readonly powerCut?: string;
  readonly powerCutSimulated?: boolean;
  /** Payload figures for each record size. */
  readonly payload: readonly PayloadFigures[];
  /** Absent when a guarantee was violated. */
  readonly recommendation?: string;
  /** Empty when a guarantee was violated. `recommendation` and `advice` are the same as text. */
  readonly answers: readonly Answer[];
  readonly advice: readonly string[];
}
