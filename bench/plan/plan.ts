/**
 * Expands settings into cells, in measurement order. A cell is one combination of settings.
 *
 * The acks × flush grid runs at one batch size and one codec (256 KiB and none, if they are among those asked for); all batch
 * sizes and codecs are crossed at acks=all, flush=sync (or, when that is not asked for, at every cell of the grid).
 */
import type { Acks } from '../../src/client/options.js';
import type { FlushMode } from '../../src/disk/disk.js';
import type { Compression } from '../../src/record/types.js';
import type { FloorStorage } from '../floor/floor-cluster.js';
import type { Arrivals } from '../load/arrivals.js';
import type { RecordsPlan } from '../payload/templates.js';
import {
  type BenchEnvironment,
  type EnvironmentName,
  environmentLabel,
  LOCAL,
  namedEnvironment,
  type RemoteKind,
} from './environments.js';
import { FAULT_NAMES, type Fault } from './fault.js';
import { combinationsOf, type Variant, variantText } from './variants.js';
import type { WorkloadPlan } from './workload-plan.js';

/** The batch size in bytes, or 'record' for one record per batch. */
export type BatchSetting = 'record' | number;

export interface CellSettings extends Variant {
  readonly acks: Acks;
  readonly flush: FlushMode;
  readonly batch: BatchSetting;
  readonly compression: Compression;
  readonly recordBytes: number;
  /** The environment in which the cell is measured; absent for 'local'. */
  readonly environment?: EnvironmentName;
}

export interface MatrixSettings {
  readonly acks: readonly Acks[];
  readonly flush: readonly FlushMode[];
  readonly batch: readonly BatchSetting[];
  readonly compression: readonly Compression[];
  readonly recordBytes: readonly number[];
  /** Each cell is measured once per variant in this list. */
  readonly variants?: readonly Variant[];
  /** The environments to measure in. Default: only 'local'. */
  readonly environments?: readonly BenchEnvironment[];
  /** Measures only the acks and flush settings of `durabilitiesOf`, at one batch size and codec. */
  readonly oneChange?: boolean;
  /** Makes a run with `oneChange` a question: it measures only the main table, whose rows are all combinations of the listed values. */
  readonly mainTableOnly?: boolean;
  /** Whether the question names batch sizes, so that they belong to its rows. Otherwise the column of Java's rules has its own. */
  readonly hasBatchRows?: boolean;
  /** The number of nodes. Default: 3. */
  readonly nodes?: number;
}

export interface BenchPlan extends MatrixSettings, Omit<RecordsPlan, 'batch'> {
  readonly preset: PresetName;
  /** The workload for which batching and compression are chosen. Absent if the run has nothing to choose from. */
  readonly workload?: WorkloadPlan;
  /** What the run does differently from its workload file. */
  readonly unhonored?: readonly string[];
  /** Times each cell is measured. Rounds go through the cells forward, then backward, and so on. */
  readonly rounds: number;
  /**
   * After each round, at most this many extra rounds measure only the comparisons whose interval is still wide. Default: none.
   */
  readonly extraRounds?: number;
  /** The slices of each of the main table's loads. Default: as `pairsOf` in main-table.ts. */
  readonly pairs?: number;
  readonly seconds: number;
  readonly warmUpSeconds: number;
  /** Warm-up load before the first round. Default: in proportion to `warmUpSeconds`. */
  readonly firstLoadSeconds?: number;
  readonly producers: number;
  readonly window: number;
  /** The open-loop rate, in records per second over all producers. */
  readonly ratePerSecond?: number;
  /** Open loop: when records are due. Default: 'constant'. */
  readonly arrivals?: Arrivals;
  /** Which cells get fault tests: all, one per acks × flush, or none. */
  readonly survival: SurvivalScope;
  readonly faults: readonly Fault[];
  /** How many times each fault is injected for each setting, alternating between a high and a low rate. Default: 2. */
  readonly strikes?: number;
  /** Simulate power cuts even where loop devices are available. */
  readonly simulatePowerCut?: boolean;
  /** Whether to measure latency-throughput curves for some cells of the grid. */
  readonly curves?: boolean;
  /** Makes the curves a sustained load: every acks and flush setting gets one, with points of this length, and with retention running. */
  readonly sustainedSeconds?: number;
  /** Whether a consumer reads the records as they arrive. */
  readonly consumer?: boolean;
  /** Leaves the deletion of records to the topic's retention, with this time. It needs `consumer`, which verifies them before. */
  readonly retentionMs?: number;
  /** Whether to measure latency under light loads (light-loads.ts). */
  readonly lightLoads?: boolean;
  readonly seed: number;
  /** Client processes that share the producers. Default: 1, the benchmark's own. */
  readonly processes?: number;
  /** The time budget. A run that would exceed it does fewer rounds and adds a warning. Default: no limit. */
  readonly budgetSeconds?: number;
}

export type SurvivalScope = 'every' | 'cells' | 'none';

export type PresetName = 'default' | 'start' | 'quick' | 'full' | 'headline' | 'sustained';

const EVERYTHING: MatrixSettings = {
  acks: [0, 1, 'all'],
  flush: ['sync', 'async', 'none'],
  batch: ['record', 16 * 1024, 256 * 1024],
  compression: ['none', 'lz4', 'zstd'],
  recordBytes: [100, 1024],
};

const BASE: Omit<BenchPlan, 'preset'> = {
  ...EVERYTHING,
  rounds: 3,
  seconds: 1,
  warmUpSeconds: 0.5,
  producers: 8,
  window: 128,
  survival: 'cells',
  faults: FAULT_NAMES,
  strikes: 4,
  curves: true,
  lightLoads: true,
  seed: 1,
};

export const PRESETS: Readonly<Record<PresetName, Omit<BenchPlan, 'preset'> & { readonly about: string }>> = {
  default: { ...BASE, extraRounds: 4, about: 'all settings, 3 to 15 rounds of 1 s, each fault 4 times' },
  start: {
    ...BASE,
    recordBytes: [1024],
    environments: [LOCAL, namedEnvironment('cloud')],
    oneChange: true,
    rounds: 1,
    extraRounds: 4,
    seconds: 0.6,
    // Full batches cost the least CPU, so that even two cores reach the emulated limits.
    producers: 4,
    window: 1024,
    warmUpSeconds: 0.15,
    firstLoadSeconds: 3,
    faults: ['kill-leader', 'power-all', 'cut-off'],
    strikes: 1,
    // A loop device keeps unsynced direct writes across a power cut, which can hide the losses of flush=async.
    simulatePowerCut: true,
    curves: false,
    // Beyond this, a run leaves out what it can do without, which ends it within four minutes unless the machine is slow.
    // It still injects all its faults.
    budgetSeconds: 225,
    about: 'speed and loss by setting, and advice for a workload, in about 5 minutes',
  },
  quick: {
    ...BASE,
    batch: [256 * 1024],
    compression: ['none'],
    recordBytes: [1024],
    rounds: 2,
    extraRounds: 10,
    seconds: 0.2,
    warmUpSeconds: 0.04,
    firstLoadSeconds: 8,
    curves: false,
    faults: ['kill-leader', 'power-all', 'cut-off'],
    strikes: 1,
    budgetSeconds: 115,
    about: 'acks × flush at 1 KiB with three kinds of fault, in under 2 minutes',
  },
  full: {
    ...BASE,
    rounds: 6,
    seconds: 3,
    warmUpSeconds: 1,
    strikes: 6,
    about: 'all settings, 6 rounds of 3 s, each fault 6 times',
  },
  headline: {
    ...BASE,
    acks: ['all'],
    flush: ['sync'],
    batch: [256 * 1024],
    compression: ['none'],
    rounds: 7,
    lightLoads: false,
    about: 'acks=all, flush=sync against its baseline, 7 rounds, no faults',
    survival: 'none',
  },
  sustained: {
    ...BASE,
    batch: [256 * 1024],
    compression: ['none'],
    recordBytes: [1024],
    rounds: 1,
    seconds: 2,
    producers: 4,
    window: 1024,
    sustainedSeconds: 10,
    consumer: true,
    lightLoads: false,
    survival: 'none',
    about: 'p99 by rate, with a consumer and retention, in about 9 minutes',
  },
};

/** The default `batch.size` of Kafka's Java client. */
export const SMALL_BATCH_BYTES = 16 * 1024;

/** The default `buffer.memory` of Kafka's Java client, which its own load tool keeps full. */
export const KAFKA_BUFFER_BYTES = 32 * 1024 * 1024;

/** The plan for a question (question.ts): only the main table of the preset `start`, for the values that the flags list. */
export const MAIN_TABLE: (typeof PRESETS)[PresetName] = {
  ...PRESETS.start,
  mainTableOnly: true,
  acks: ['all'],
  flush: ['sync'],
  batch: [SMALL_BATCH_BYTES, 256 * 1024],
  compression: ['none'],
  environments: [namedEnvironment('cloud')],
  faults: ['power-all', 'cut-off'],
  budgetSeconds: 75,
};

/** The batches of a partition that an idempotent producer has in flight, and the requests that Kafka's producer has to a broker. */
export const BATCHES_IN_FLIGHT = 5;
/** Kafka's producer counts a batch's compressed bytes. Its window leaves room for this compression ratio. */
const COMPRESSION_RATIO_MAX = 12;
/** A window of this many times the batches in flight always has full batches waiting, as the buffer of Kafka's own load tool has. */
const KAFKA_WINDOW_FACTOR = 3;

/** The records in flight per producer. More than the producer can send would add no throughput, and only take long to drain. */
export function windowOf({ window }: BenchPlan, cell: CellSettings): number {
  const { acks, batch, environment, client, compression, partitions = 1 } = cell;
  const isKafka = environment === 'kafka' || client === 'java';
  if (batch === 'record') return acks === 'all' || isKafka ? Math.min(window, BASE.window * partitions) : window;
  if (!isKafka) return window;
  const ratio = compression === 'none' ? 1 : COMPRESSION_RATIO_MAX;
  return Math.min(window, KAFKA_WINDOW_FACTOR * ratio * recordsInFullBatches(cell));
}

/** About the records that `BATCHES_IN_FLIGHT` uncompressed batches of each partition hold. */
export function recordsInFullBatches({ batch, recordBytes, partitions = 1 }: CellSettings): number {
  // A batch's header, and that of each record, take a little of its size.
  const perBatch = batch === 'record' ? 1 : Math.max(1, Math.floor((batch - 61) / (recordBytes + 16)));
  return BATCHES_IN_FLIGHT * partitions * perBatch;
}

/** Whether the cells' rates are printed. A short run's single round at full speed verifies records and counts costs, but its rates are noise. */
export function showsCellRates(plan: BenchPlan): boolean {
  const { oneChange, lightLoads, rounds, variants = [], recordBytes, mainTableOnly } = plan;
  if (mainTableOnly) return false;
  return !(oneChange && lightLoads) || rounds > 1 || variants.length > 1 || recordBytes.length > 1;
}

/** One step of a round: a cell or a baseline to measure. */
export type PlanStep =
  | { readonly kind: 'cell'; readonly cell: CellSettings }
  | { readonly kind: 'floor'; readonly storage: FloorStorage; readonly recordBytes: number }
  | { readonly kind: 'sync-loop'; readonly recordBytes: number };

/** A cell's baseline: disk for flush=sync, memory otherwise. */
export function floorOf(cell: CellSettings): FloorStorage {
  return cell.flush === 'sync' ? 'disk' : 'memory';
}

/** The one batch size and codec at which the acks × flush grid runs. */
export function gridOf({ batch, compression }: MatrixSettings): { batch: BatchSetting; compression: Compression } {
  return {
    batch: batch.includes(256 * 1024) ? 256 * 1024 : (batch.at(-1) as BatchSetting),
    compression: compression.includes('none') ? 'none' : (compression[0] as Compression),
  };
}

/** The reference setting: the safest one, at the largest record size. Every comparison changes one of its parameters. */
export function referenceOf(matrix: MatrixSettings): CellSettings {
  return {
    acks: (['all', 1] as const).find((acks) => matrix.acks.includes(acks)) ?? 0,
    flush: (['sync', 'async'] as const).find((flush) => matrix.flush.includes(flush)) ?? 'none',
    ...gridOf(matrix),
    recordBytes: Math.max(...matrix.recordBytes),
  };
}

export function remoteOf({ environments }: MatrixSettings): RemoteKind | undefined {
  const name = environments?.[0]?.name;
  return name === 'broker' || name === 'kafka' ? name : undefined;
}

/** The reference setting of each environment, as it is measured. */
export function referencesOf(matrix: MatrixSettings): CellSettings[] {
  return inEnvironments(matrix, [{ ...referenceOf(matrix), ...matrix.variants?.[0] }]);
}

export type Change = 'acks' | 'flush' | 'batch' | 'lingerMs' | 'compression';

/** The settings that differ from `reference` in exactly one parameter. */
export function changesOf(matrix: MatrixSettings, reference: CellSettings): Record<Change, CellSettings[]> {
  const changed = <Name extends Change>(name: Name, values: readonly CellSettings[Name][]): CellSettings[] =>
    [...new Set(values)].filter((value) => value !== reference[name]).map((value) => ({ ...reference, [name]: value }));
  return {
    acks: changed('acks', matrix.acks),
    flush: changed('flush', matrix.flush),
    batch: changed('batch', matrix.batch),
    lingerMs: changed('lingerMs', matrix.variants?.map(({ lingerMs }) => lingerMs) ?? []),
    compression: changed('compression', matrix.compression),
  };
}

/**
 * The acks and flush settings that a report compares, safest first: the reference, each change of one of the two, and acks=1 without
 * fsync, which is what acks=1 means on Kafka. For a question, they are its rows in the reference's environment.
 */
export function durabilitiesOf(matrix: MatrixSettings, reference: CellSettings): CellSettings[] {
  if (matrix.mainTableOnly)
    return questionRows(matrix).filter(({ environment }) => environment === reference.environment);
  const { flush, acks } = changesOf(matrix, reference);
  const unflushed = flush.filter((one) => one.flush === 'none');
  const leaderOnly = acks.some((one) => one.acks === 1) ? [reference, ...unflushed] : [];
  return [
    reference,
    ...flush,
    ...leaderOnly.map((one): CellSettings => ({ ...one, acks: 1 })),
    ...acks.filter((one) => one.acks === 0),
  ];
}

/** Every combination of a question's values: acks and flush with the safest first, and the others in the order of their lists. */
function questionRows(matrix: MatrixSettings): CellSettings[] {
  const { variants = [{}], hasBatchRows } = matrix;
  const lists = {
    acks: (['all', 1, 0] as const).filter((acks) => matrix.acks.includes(acks)),
    flush: (['sync', 'async', 'none'] as const).filter((flush) => matrix.flush.includes(flush)),
    batch: hasBatchRows ? matrix.batch : [gridOf(matrix).batch],
    compression: matrix.compression,
    recordBytes: matrix.recordBytes,
  };
  const rows = combinationsOf<CellSettings>(lists).flatMap((row) =>
    variants.map((variant) => ({
      ...row,
      ...variant,
      ...(variant.idempotence && { idempotence: row.acks === 'all' }),
    })),
  );
  // Only acks=all can be idempotent, so "on" and "off" are one row for other acks values.
  return inEnvironments(matrix, [...new Map(rows.map((row) => [cellName(row), row])).values()]);
}

function inEnvironments({ environments = [LOCAL] }: MatrixSettings, cells: CellSettings[]): CellSettings[] {
  return environments.flatMap(({ name }) =>
    name === 'local' ? cells : cells.map((cell) => ({ ...cell, environment: name })),
  );
}

export function cellsOf(matrix: MatrixSettings): CellSettings[] {
  // Readers of the JSON find a question's cells in the order of its flags.
  const place = ({ acks, flush }: CellSettings): number =>
    matrix.flush.indexOf(flush) * matrix.acks.length + matrix.acks.indexOf(acks);
  if (matrix.mainTableOnly) return questionRows(matrix).sort((a, b) => place(a) - place(b));
  const reference = referenceOf(matrix);
  const isOneChange = ({ acks, flush, batch, compression }: CellSettings): boolean =>
    batch === reference.batch &&
    compression === reference.compression &&
    durabilitiesOf(matrix, reference).some((one) => one.acks === acks && one.flush === flush);
  const all = crossed(matrix);
  if (!matrix.oneChange) return inEnvironments(matrix, all);
  // A run against the user's own cluster has no time budget. So after the settings of the main table, it also measures every batch size and
  // codec for the JSON result.
  const isOfBatching = (cell: CellSettings): boolean =>
    !isOneChange(cell) && cell.acks === reference.acks && cell.flush === reference.flush;
  return inEnvironments(matrix, [...all.filter(isOneChange), ...(remoteOf(matrix) ? all.filter(isOfBatching) : [])]);
}

function crossed(matrix: MatrixSettings): CellSettings[] {
  const grid = gridOf(matrix);
  const hasStrictest = matrix.acks.includes('all') && (matrix.flush.includes('sync') || remoteOf(matrix) === 'kafka');
  const cells: CellSettings[] = [];
  for (const recordBytes of matrix.recordBytes) {
    for (const flush of matrix.flush) {
      for (const acks of matrix.acks) {
        const isCrossed = !hasStrictest || (acks === 'all' && flush === referenceOf(matrix).flush);
        for (const batch of isCrossed ? matrix.batch : [grid.batch]) {
          for (const compression of isCrossed ? matrix.compression : [grid.compression]) {
            cells.push({ acks, flush, batch, compression, recordBytes });
          }
        }
      }
    }
  }
  const { variants } = matrix;
  return variants === undefined ? cells : cells.flatMap((cell) => variants.map((variant) => ({ ...cell, ...variant })));
}

/**
 * The steps of one round. Each baseline runs in the middle of its cells, so that they see the same machine conditions. Only the
 * local environment has baselines.
 */
export function roundSteps(matrix: MatrixSettings): PlanStep[] {
  const steps: PlanStep[] = [];
  const cells = cellsOf(matrix).filter(({ environment }) => environment === undefined);
  for (const recordBytes of cells.length === 0 ? [] : matrix.recordBytes) {
    steps.push({ kind: 'sync-loop', recordBytes });
    for (const storage of ['disk', 'memory'] as const) {
      const compared = cells.filter((cell) => cell.recordBytes === recordBytes && floorOf(cell) === storage);
      if (compared.length === 0) continue;
      const half = Math.ceil(compared.length / 2);
      steps.push(
        ...compared.slice(0, half).map((cell) => ({ kind: 'cell', cell }) as const),
        { kind: 'floor', storage, recordBytes },
        ...compared.slice(half).map((cell) => ({ kind: 'cell', cell }) as const),
      );
    }
  }
  for (const cell of cellsOf(matrix)) if (cell.environment !== undefined) steps.push({ kind: 'cell', cell });
  return steps;
}

/** A cell's name in tables and messages, such as `acks=all sync 256k lz4 1k`. */
export function cellName(cell: CellSettings): string {
  const where = cell.environment === undefined ? '' : `${environmentLabel(cell.environment)} `;
  return `${where}acks=${cell.acks} ${hasDefaultFlush(cell) ? '' : `${cell.flush} `}${batchName(cell.batch)} ${cell.compression} ${sizeName(cell.recordBytes)}${variantText(cell)}`;
}

export function durabilityName(cell: CellSettings): string {
  return hasDefaultFlush(cell) ? `acks=${cell.acks}` : `acks=${cell.acks}, flush=${cell.flush}`;
}

/** In Kafka's protocol, a topic can ask for an fsync (`flush.messages=1`). With flush=none it does not ask, and the cluster decides. */
export function hasDefaultFlush({ flush, environment }: CellSettings): boolean {
  return environment === 'kafka' && flush === 'none';
}

export function isIdempotent({ acks, idempotence = true }: CellSettings): boolean {
  return acks === 'all' && idempotence;
}

/** The label of a table row: the batch size, and any other settings in which the cell differs. */
export function batchText(cell: CellSettings): string {
  return batchName(cell.batch) + variantText(cell);
}

export function batchName(batch: BatchSetting): string {
  return batch === 'record' ? '1' : sizeName(batch);
}

/** Formats a size as flags accept it: `100`, `1k`, `256k`, `1m`. */
export function sizeName(bytes: number): string {
  if (bytes % (1024 * 1024) === 0) return `${bytes / (1024 * 1024)}m`;
  return bytes % 1024 === 0 ? `${bytes / 1024}k` : `${bytes}`;
}
