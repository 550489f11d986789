/**
 * The result of a run, as `--json` writes it. `schemaVersion` increases when a field is removed or changes meaning; new fields
 * may come with any release.
 */
import type { Advice } from '../advice/advise.js';
import type { Batching, SettingsBlock } from '../clients/client-settings.js';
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
import type { Measurement } from './measurement.js';
import type { RateComparison } from './rate-comparison.js';
import type { SlicedRates } from './sliced-rates.js';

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
  /** CPU time per record accepted by the leader, in microseconds. */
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

/** Write amplification: bytes written by the leader ÷ bytes of record values that it accepted. */
export interface WriteFigures {
  /** Bytes written to the log, which holds the batches as stored. */
  readonly log: number;
  /** Bytes written to the journal, including headers and padding. */
  readonly journal: number;
  /** What the kernel counts as sent to the device for this process, log and journal included. Linux only. */
  readonly device?: number;
}

/** Costs per record, summed over all processes. The nodes' costs count from before the first record until every replica has the last. */
export interface RecordCosts {
  readonly clientCpuUs: number;
  readonly nodesCpuUs: number;
  /** Bytes written to the block device per record. Linux only. */
  readonly deviceBytes?: number;
  /** Network bytes per record, between clients and nodes and among the nodes, without TCP headers. */
  readonly networkBytes?: number;
  readonly fsyncs: number;
}

/** The bottleneck: client CPU, node CPU, disk or network. 'cluster': anything but the client. */
export type Limit = 'client' | 'node' | 'disk' | 'network' | 'cluster';

export interface CellRound extends RoundFigures {
  /** For an extra round, its number after `round`, counted from 1. Extra rounds have no baseline of their own. */
  readonly extra?: number;
  readonly errors: number;
  readonly firstError?: string;
  /** Fsyncs per second, measured on the leader. */
  readonly syncsPerSecond: number;
  /** Records accepted by the leader ÷ its syncs; absent when it made none. */
  readonly recordsPerSync?: number;
  /** Uncompressed size of the batches ÷ their stored size. */
  readonly compressionRatio: number;
  /** The mean number of records in a stored batch. Absent in the results of earlier releases. */
  readonly recordsPerBatch?: number;
  readonly verified: Verification;
  /** Throughput ÷ that of the local baseline in the same round. Absent if the run has no 'local' environment. */
  readonly ratioToFloor?: number;
  /** In an open loop, the number of records by which the load generator fell behind its schedule. */
  readonly behindRecords?: number;
  /** Disturbances during the round. A marked round is left out of the summary, unless all rounds are marked. */
  readonly marks?: readonly RoundMark[];
  /** CPU used by unrelated programs, as a percentage of all cores. */
  readonly othersCpuPercent?: number;
  /**
   * `syncs`, `writtenPerByte`, `processes` and `timeline` are absent if the leader changed during the round, or the target is not a
   * cluster of Varve nodes.
   */
  readonly syncs?: SyncFigures;
  readonly writtenPerByte?: WriteFigures;
  readonly processes?: readonly ProcessFigures[];
  readonly timeline?: TimelineFigures;
  readonly perRecord?: RecordCosts;
  /** The bottleneck. Absent at a fixed rate, and if nothing was saturated. */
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
  /** The median costs per record. */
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
  /** Records per fsync. Set only for the 'sync-loop' baseline. */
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
  /** From when a record was due until the consumer had it. This and `deletedRecords` are set in a sustained run. */
  readonly consumer?: LatencyMs;
  /** The records that retention deleted meanwhile. */
  readonly deletedRecords?: number;
}

/** A latency-throughput curve. Each point is measured once, in order of rising rate. */
export interface CurveResult {
  readonly settings: CellSettings;
  readonly points: readonly RatePoint[];
}

/** The result of killing the leader (kill -9) under load, for one combination of acks and flush. */
export interface KillResult
  extends Pick<CellSettings, 'acks' | 'flush' | 'recordBytes'>,
    Pick<SurvivalResult, 'acknowledgedBeforeKill' | 'acknowledged' | 'inFlightAtKill'> {
  readonly verified: Verification;
  /** Time from the kill to the first acknowledgement by another leader. */
  readonly unavailableMs: number;
  /** Time from the restart until the killed node caught up. Absent after a violated guarantee, when it stays down. */
  readonly catchUpMs?: number;
  /** The timeline of acknowledgements, starting one second before the kill. */
  readonly timeline?: TimelineFigures;
  /** True when the setting promises to lose nothing here. */
  readonly mustLoseNothing: boolean;
}

/** One injection of a fault. */
export interface StrikeFigures {
  readonly rate: StrikeRate;
  /** The rate offered to each setting. Absent in the results of earlier releases. */
  readonly offeredPerSecond?: number;
  /** The acknowledged rate before the fault. */
  readonly recordsPerSecond: number;
  /** `lost` and `windowMs` are null if the log could not be read back. */
  readonly lost: number | null;
  readonly windowMs: number | null;
}

/**
 * What one kind of fault did to one setting. All fields but `strikes` and `offlineUntilOperator` describe the injection with the worst
 * outcome.
 */
export interface SurvivalResult {
  readonly fault: Fault;
  readonly settings: CellSettings;
  /** Records acknowledged before the fault. `acknowledged` counts those of the whole test. */
  readonly acknowledgedBeforeKill: number;
  readonly acknowledged: number;
  readonly inFlightAtKill: number;
  /** The result of verifying the log; absent if it could not be read back. */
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
  /** The timeline of acknowledgements, starting one second before the fault. */
  readonly timeline: TimelineFigures;
  /** Describes the violated guarantee, if any. */
  readonly broken?: string;
  /** The figures of every injection of the fault, including the worst. */
  readonly strikes: readonly StrikeFigures[];
}

/** What one kill of a producer's process lost. */
export interface ProducerLoss {
  readonly handedOver: number;
  /** Records that the application had handed over, and that were neither acknowledged nor stored. */
  readonly neverArrived: number;
  readonly acknowledgedLost: number;
}

/** What one flipped byte on the leader made unreadable. */
export interface FlipLoss {
  readonly replicas: number;
  /** The records of the batch that was hit. */
  readonly batchRecords: number;
  readonly unreadable: number;
}

/** The losses of one batching setting with acks=all and flush=sync. A fault that did not strike has no entry. */
export interface BatchingRisk {
  readonly settings: Batching;
  readonly ratePerSecond: number;
  readonly producerKills: readonly ProducerLoss[];
  readonly flips: readonly FlipLoss[];
}

export interface LightLoadResult extends LightLoad, LatencyMs {
  /** One writer's p50 in each round. `p50Ms` is their geometric mean; the other percentiles are of all rounds together. */
  readonly roundsP50Ms?: readonly number[];
  /** The rate of a steady load. */
  readonly ratePerSecond?: number;
  /** For a steady load, the time from when a record was due until the consumer had it, in all rounds together. */
  readonly consumer?: LatencyMs;
  /** The rounds of a steady load. This and `consumer` are absent in the results of earlier releases. */
  readonly rounds?: readonly SteadyRound[];
  readonly perRecord?: RecordCosts;
}

export interface SteadyRound extends LatencyMs {
  /** The records that the percentiles rest on. Absent in the results of earlier releases. */
  readonly records?: number;
  readonly consumer: LatencyMs;
}

/** Steady loads on a cluster with one slow follower. `lightLoads` has the same loads without it. */
export interface SlowFollowerResult {
  /** What that follower's round trip was longer by. */
  readonly delayMs: number;
  readonly loads: readonly LightLoadResult[];
}

/** The rates of two rows under one load. The rows differ in one setting. */
export interface RateCost {
  readonly settings: CellSettings;
  readonly base: CellSettings;
  /** Absent for a producer that does not wait. */
  readonly writers?: number | undefined;
  readonly comparison: RateComparison;
}

/** The recommendation for one environment. */
export interface Verdict {
  readonly environment: EnvironmentName;
  readonly choice: string;
  readonly reason: string;
  /** The recommended options for Varve's `Producer`; `kafka` has the equivalent Kafka properties. */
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
  /** If false, the figures must not be quoted; `problems` says why. */
  readonly valid: boolean;
  readonly problems: readonly string[];
  /** True if a durability guarantee was violated. The process then exits with 1. */
  readonly failed: boolean;
  readonly failures: readonly string[];
  readonly warnings: readonly string[];
  /** Set if the run had not ended: the result then has only what was measured so far. */
  readonly unfinished?: boolean;
  /** All figures as one list, in the form of the CSV. Absent in the results of earlier releases. */
  readonly measurements?: readonly Measurement[];
  readonly floors: readonly FloorResult[];
  readonly cells: readonly CellResult[];
  readonly comparisons: readonly SettingComparison[];
  readonly curves?: readonly CurveResult[];
  readonly lightLoads?: readonly LightLoadResult[];
  readonly slowFollower?: SlowFollowerResult;
  /** The rates of the main table, and of each batch size and codec. */
  readonly slicedRates?: readonly SlicedRates[];
  /** What each change of the recommended row costs. Absent if the run is invalid. */
  readonly costs?: readonly RateCost[];
  readonly kills: readonly KillResult[];
  readonly survival: readonly SurvivalResult[];
  /** Fault results by linger, batch size and codec, under acks=1 and under a relaxed flush mode. */
  readonly lossByBatching: readonly SurvivalResult[];
  readonly batchingRisks?: readonly BatchingRisk[];
  /** The computed grid and the measured choice for the plan's workload. */
  readonly workloadAdvice?: Advice & { readonly environment: EnvironmentName };
  /** What distorted the measurement of an existing cluster. With any, there is no advice. They are also in `problems`. */
  readonly distortions?: readonly string[];
  /** The advice as complete settings of each client and of the topic. */
  readonly clientSettings?: readonly SettingsBlock[];
  /** How power was cut. This and `powerCutSimulated` are absent if no power cut was requested. */
  readonly powerCut?: string;
  readonly powerCutSimulated?: boolean;
  /** Payload figures for each record size. */
  readonly payload: readonly PayloadFigures[];
  /** The recommendation as text. Absent if a guarantee was violated. */
  readonly recommendation?: string;
  /** The report's recommendations; empty if a guarantee was violated. `recommendation` and `advice` hold the same as text. */
  readonly answers: readonly Answer[];
  readonly advice: readonly string[];
}

/** A result without the recommendations and client settings, which are derived from its other fields. */
export type UnansweredResult = Omit<BenchResult, 'advice' | 'recommendation' | 'answers' | 'clientSettings' | 'costs'>;
