/**
 * What a run measures: settings checked and turned into cells, in the order in which they are measured.
 *
 * The acks × flush grid runs at one batch size and one codec (256 KiB and none, if they are among those asked for); all
 * batch sizes and codecs are crossed at acks=all, flush=sync (or, when that is not asked for, at every cell of the grid).
 */
import type { Acks } from '../../src/client/options.js';
import type { FlushMode } from '../../src/disk/disk.js';
import type { Compression } from '../../src/record/types.js';
import type { Arrivals } from '../load/arrivals.js';
import type { FloorStorage } from '../floor/floor-cluster.js';
import type { RecordsPlan } from '../payload/templates.js';
import { type Fault, FAULT_NAMES } from './fault.js';
import { type Variant, variantText } from './variants.js';

/** 'record': each record is a batch of its own. Else the bytes at which a batch is closed. */
export type BatchSetting = 'record' | number;

export interface CellSettings extends Variant {
  readonly acks: Acks;
  readonly flush: FlushMode;
  readonly batch: BatchSetting;
  readonly compression: Compression;
  readonly recordBytes: number;
}

export interface MatrixSettings {
  readonly acks: readonly Acks[];
  readonly flush: readonly FlushMode[];
  readonly batch: readonly BatchSetting[];
  readonly compression: readonly Compression[];
  readonly recordBytes: readonly number[];
  /** Each cell is measured in all of these ways. */
  readonly variants?: readonly Variant[];
}

export interface BenchPlan extends MatrixSettings, Omit<RecordsPlan, 'batch'> {
  readonly preset: PresetName;
  /** Times each cell is measured. Rounds go through the cells forward, then backward, and so on. */
  readonly rounds: number;
  /** After each round, at most so many more measure only the comparisons whose interval is still wide. Default: none. */
  readonly extraRounds?: number;
  readonly seconds: number;
  readonly warmUpSeconds: number;
  /** Of load before the first round. Default: in proportion to `warmUpSeconds`. */
  readonly firstLoadSeconds?: number;
  readonly producers: number;
  readonly window: number;
  /** Open loop, records per second over all producers. */
  readonly ratePerSecond?: number;
  /** Open loop: when records are due. Default: 'constant'. */
  readonly arrivals?: Arrivals;
  /** Whether every cell is struck by faults, one for each acks × flush, or none. */
  readonly survival: SurvivalScope;
  readonly faults: readonly Fault[];
  /** How often each fault strikes each setting, at a high and a low rate in turn. Default: 2. */
  readonly strikes?: number;
  /** Simulate power cuts even where loop devices are available. */
  readonly simulatePowerCut?: boolean;
  /** Latency over throughput, for some cells of the grid. */
  readonly curves?: boolean;
  readonly seed: number;
  /** That make the load, with a part of the producers each. Default: 1, which is the benchmark's own. */
  readonly processes?: number;
  /** A run that would take longer ends with fewer rounds, and says so. Default: it takes the time it takes. */
  readonly budgetSeconds?: number;
}

export type SurvivalScope = 'every' | 'cells' | 'none';

export type PresetName = 'default' | 'start' | 'quick' | 'full' | 'headline';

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
  seed: 1,
};

export const PRESETS: Readonly<Record<PresetName, Omit<BenchPlan, 'preset'> & { readonly about: string }>> = {
  default: { ...BASE, extraRounds: 4, about: 'all settings, 3 to 15 rounds of 1 s, 4 strikes per fault' },
  start: {
    ...BASE,
    recordBytes: [1024],
    rounds: 3,
    extraRounds: 50,
    // A burst of twice the length varies just as much, so the number of bursts decides how narrow an interval gets.
    seconds: 0.1,
    warmUpSeconds: 0.04,
    // A node lowers its compiler's threshold after 10 s (src/cli/eager-compilation.ts), and compiles for some more.
    firstLoadSeconds: 16,
    faults: ['kill-leader', 'power-all', 'cut-off'],
    strikes: 1,
    curves: false,
    // With the installation and the build of a fresh clone, 5 minutes.
    budgetSeconds: 240,
    about: 'all settings at 1 KiB in many short rounds, 1 strike per fault, in 4 minutes',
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
    faults: ['kill-leader', 'power-all'],
    strikes: 2,
    budgetSeconds: 115,
    about: 'acks × flush at 1 KiB with two kinds of fault, in under 2 minutes',
  },
  full: {
    ...BASE,
    rounds: 6,
    seconds: 3,
    warmUpSeconds: 1,
    strikes: 6,
    about: 'all settings, 6 rounds of 3 s, 6 strikes per fault',
  },
  headline: {
    ...BASE,
    acks: ['all'],
    flush: ['sync'],
    batch: [256 * 1024],
    compression: ['none'],
    rounds: 7,
    about: 'acks=all, flush=sync against its baseline, 7 rounds, no faults',
    survival: 'none',
  },
};

/** One thing to measure in a round. */
export type PlanStep =
  | { readonly kind: 'cell'; readonly cell: CellSettings }
  | { readonly kind: 'floor'; readonly storage: FloorStorage; readonly recordBytes: number }
  | { readonly kind: 'sync-loop'; readonly recordBytes: number };

/** The floor a cell is held against: who promises the disk against the disk, who promises memory against memory. */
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

/** The safest setting at the largest record size. Every comparison changes one thing in it. */
export function referenceOf(matrix: MatrixSettings): CellSettings {
  return {
    acks: (['all', 1] as const).find((acks) => matrix.acks.includes(acks)) ?? 0,
    flush: (['sync', 'async'] as const).find((flush) => matrix.flush.includes(flush)) ?? 'none',
    ...gridOf(matrix),
    recordBytes: Math.max(...matrix.recordBytes),
  };
}

export function cellsOf(matrix: MatrixSettings): CellSettings[] {
  const grid = gridOf(matrix);
  const hasStrictest = matrix.acks.includes('all') && matrix.flush.includes('sync');
  const cells: CellSettings[] = [];
  for (const recordBytes of matrix.recordBytes) {
    for (const flush of matrix.flush) {
      for (const acks of matrix.acks) {
        const crossed = !hasStrictest || (acks === 'all' && flush === 'sync');
        for (const batch of crossed ? matrix.batch : [grid.batch]) {
          for (const compression of crossed ? matrix.compression : [grid.compression]) {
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
 * The steps of one round. Each floor stands in the middle of the cells that are held against it, so that both see the
 * same spell of the machine.
 */
export function roundSteps(matrix: MatrixSettings): PlanStep[] {
  const steps: PlanStep[] = [];
  const cells = cellsOf(matrix);
  for (const recordBytes of matrix.recordBytes) {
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
  return steps;
}

/** `acks=all sync 256k lz4 1k`: how a cell is called in tables and messages. */
export function cellName(cell: CellSettings): string {
  return `acks=${cell.acks} ${cell.flush} ${batchName(cell.batch)} ${cell.compression} ${sizeName(cell.recordBytes)}${variantText(cell)}`;
}

/** A row's batch size, and what else its cell differs in. */
export function batchText(cell: CellSettings): string {
  return batchName(cell.batch) + variantText(cell);
}

export function batchName(batch: BatchSetting): string {
  return batch === 'record' ? '1' : sizeName(batch);
}

/** `100`, `1k`, `256k`, `1m`: as flags take it. */
export function sizeName(bytes: number): string {
  if (bytes % (1024 * 1024) === 0) return `${bytes / (1024 * 1024)}m`;
  return bytes % 1024 === 0 ? `${bytes / 1024}k` : `${bytes}`;
}
