/** A run's results and progress so far. They are saved after each part of the run, for `--resume`. */
import { isDeepStrictEqual } from 'node:util';
import { median } from '../../harness/statistics.js';
import { VarveError } from '../../src/errors/errors.js';
import { named } from '../../src/input/values.js';
import { readJson } from './read-result.js';
import type { BenchPlan, CellSettings } from '../plan/plan.js';
import type {
  BenchResult,
  CellRound,
  CurveResult,
  Environment,
  FloorResult,
  LightLoadResult,
  SurvivalResult,
} from './result.js';
import type { YardstickReading } from '../machine/yardstick.js';
import { findSetting } from './comparisons.js';
import type { SliceFigures } from './sliced-rates.js';

export type UnpairedRound = Omit<CellRound, 'ratioToFloor'>;

export interface FoundCell {
  readonly settings: CellSettings;
  readonly rounds: UnpairedRound[];
}

type FloorKind = Omit<FloorResult, 'rounds' | 'summary'>;
export type FoundFloor = FloorKind & { readonly rounds: FloorResult['rounds'][number][] };

export class Findings {
  cells: FoundCell[] = [];
  floors: FoundFloor[] = [];
  yardstick: (YardstickReading & { readonly round: number })[] = [];
  curves: CurveResult[] = [];
  lightLoads: LightLoadResult[] = [];
  slowFollower: BenchResult['slowFollower'];
  /** The slices of the main table's loads, by `loadKey`, and the rounds that they belong to. */
  slices: Record<string, readonly SliceFigures[]> = {};
  slicedRounds = 0;
  /** The share of the CPU that other programs used during each block of slices. */
  slicesOthersCpuPercents: number[] = [];
  /** The share of the CPU that other programs used in each other measurement so far. */
  othersCpuPercents: number[] = [];
  /** The encoded latency histogram of each setting's single writer, over its rounds so far. */
  writerLatencies: Record<string, string> = {};
  /** One result per injected fault and setting. */
  strikeResults: SurvivalResult[] = [];
  workloadAdvice: BenchResult['workloadAdvice'];
  batchingRisks: BenchResult['batchingRisks'];
  failures: string[] = [];
  problems: string[] = [];
  warnings: string[] = [];
  /** Completed rounds. */
  rounds = 0;
  /** How many of the planned fault tests are done; they run in order. */
  strikesDone = 0;
  /** Loads started so far; each gets distinct records. */
  loads = 0;

  addFloor(floor: FloorKind, round: FloorResult['rounds'][number]): void {
    const same = this.floors.find(({ rounds: _, ...kind }) => isDeepStrictEqual(kind, floor));
    if (same === undefined) this.floors.push({ ...floor, rounds: [round] });
    else same.rounds.push(round);
  }

  /** @param readings the fsync latency before each step */
  endRound(readings: readonly YardstickReading[]): void {
    this.yardstick.push({
      round: this.rounds++,
      medianMs: median(readings.map((reading) => reading.medianMs)),
      p90Ms: median(readings.map((reading) => reading.p90Ms)),
      maxMs: Math.max(...readings.map((reading) => reading.maxMs)),
    });
  }

  addCell(settings: CellSettings, round: UnpairedRound): void {
    const same = findSetting(this.cells, settings);
    if (same === undefined) this.cells.push({ settings, rounds: [round] });
    else same.rounds.push(round);
  }
}

const SCHEMA = 'varve-bench-unfinished';
const SCHEMA_VERSION = 1;

/** The saved state from which a run can resume. */
export interface UnfinishedRun {
  readonly schema: typeof SCHEMA;
  readonly schemaVersion: typeof SCHEMA_VERSION;
  readonly startedAt: string;
  /** Time spent so far. */
  readonly seconds: number;
  readonly command: string;
  /** Absolute path of `--dir`, kept because another disk would give different results. */
  readonly dir?: string;
  /** The files that an interrupt has left partial, by the name of their flag. */
  readonly outputs?: readonly Readonly<Partial<Record<string, string>>>[];
  readonly plan: BenchPlan;
  readonly environment: Environment;
  readonly findings: Findings;
  /** @see LatencyLogs.packed */
  readonly latencies: Readonly<Record<string, string>>;
}

export function unfinishedRun(run: Omit<UnfinishedRun, 'schema' | 'schemaVersion'>): UnfinishedRun {
  return { schema: SCHEMA, schemaVersion: SCHEMA_VERSION, ...run };
}

/** @throws VarveError INVALID_ARGUMENT */
export function readUnfinishedRun(file: string): UnfinishedRun {
  const run = named('--resume', () => readJson<UnfinishedRun>(file));
  if (run?.schema !== SCHEMA || run.schemaVersion !== SCHEMA_VERSION) {
    throw new VarveError('INVALID_ARGUMENT', `--resume: ${file} is not the unfinished.json of an interrupted run`);
  }
  return { ...(run as UnfinishedRun), findings: Object.assign(new Findings(), run.findings) };
}

const SAME = [
  'varve',
  'gitCommit',
  'node',
  'kernel',
  'cpu',
  'cores',
  'fileSystem',
  'disk',
] as const satisfies readonly (keyof Environment)[];

/** Changes of the environment that make resumed rounds incomparable with earlier ones. */
export function changesSince(begun: Environment, now: Environment): string[] {
  return SAME.filter((name) => begun[name] !== now[name]).map(
    (name) =>
      `${name} was ${begun[name] ?? 'unknown'} when the run began, and ${now[name] ?? 'unknown'} when it resumed`,
  );
}
