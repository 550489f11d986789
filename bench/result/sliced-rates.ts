/** Reduces the slices of each of the main table's loads to their rates, their costs, and what limited them. Pure. */
import { sum } from '../../harness/statistics.js';
import { columnsOf, runningEnvironments, type SlicedLoad } from '../plan/main-table.js';
import { type BenchPlan, type CellSettings, cellName } from '../plan/plan.js';
import { isLinkFull, limitOf, SATURATED_PERCENT } from './limits.js';
import type { Limit } from './result.js';

/** What one slice of a load did. */
export interface SliceFigures {
  readonly records: number;
  /** The time in which writers had their records acknowledged, or in which those of a producer that does not wait were replicated. */
  readonly ms: number;
  readonly clientCpuMs: number;
  /** Empty for the user's own cluster. */
  readonly nodesCpuMs: readonly number[];
  readonly batches: number;
  /** The bytes of the batches as stored, and as they would be without a codec. */
  readonly storedBytes: number;
  readonly plainBytes: number;
}

export interface SlicedRates {
  readonly settings: CellSettings;
  /** Absent for a producer that does not wait. */
  readonly writers?: number;
  /** The records per second of each round's slice; 0 if none was acknowledged. */
  readonly rates: readonly number[];
  /** Absent if nothing was saturated, so that the load waited for its acknowledgements. */
  readonly limitedBy?: Limit;
  readonly recordsPerBatch: number;
  readonly compressionRatio: number;
  /** The CPU time of the producer's process for a record, which includes making it. */
  readonly clientCpuUs: number;
}

/** The key of a load's slices in `Findings`. */
export function loadKey(writers: number | undefined, { settings }: SlicedLoad): string {
  return `${writers ?? 'pipelined'} ${cellName(settings)}`;
}

/** A load is left out if none of its records was acknowledged. */
export function slicedRatesOf(
  plan: BenchPlan,
  slices: Readonly<Record<string, readonly SliceFigures[]>>,
): SlicedRates[] {
  const running = { ...plan, environments: runningEnvironments(plan) };
  return columnsOf(plan).flatMap(({ writers, loads }) =>
    loads.flatMap((load): SlicedRates[] => {
      const own = slices[loadKey(writers, load)] ?? [];
      const total = (pick: (slice: SliceFigures) => number): number => sum(own.map(pick));
      const records = total((slice) => slice.records);
      if (records === 0) return [];
      const compressionRatio = total((slice) => slice.plainBytes) / total((slice) => slice.storedBytes) || 1;
      const limitedBy = limitOfSlices(running, load.settings, own, compressionRatio);
      return [
        {
          settings: load.settings,
          ...(writers !== undefined && { writers }),
          rates: own.map((slice) => (1000 * slice.records) / slice.ms),
          ...(limitedBy && { limitedBy }),
          recordsPerBatch:
            records /
            Math.max(
              1,
              total((slice) => slice.batches),
            ),
          compressionRatio,
          clientCpuUs: (1000 * total((slice) => slice.clientCpuMs)) / records,
        },
      ];
    }),
  );
}

/** A loaded journal is always in an fsync, so the disk counts only if its emulated throughput was used up. */
function limitOfSlices(
  plan: BenchPlan,
  cell: CellSettings,
  slices: readonly SliceFigures[],
  compressionRatio: number,
): Limit | undefined {
  const ms = sum(slices.map((slice) => slice.ms));
  const busy = (cpuMsOf: (slice: SliceFigures) => number) => ({ cpuPercent: (100 * sum(slices.map(cpuMsOf))) / ms });
  const storedPerSecond = (1000 * sum(slices.map((slice) => slice.records))) / ms / compressionRatio;
  if (isLinkFull(plan, cell, storedPerSecond)) return 'network';
  const nodes = slices[0]!.nodesCpuMs.map((_, node) => busy((slice) => slice.nodesCpuMs[node]!));
  const cpu = limitOf([busy((slice) => slice.clientCpuMs)], nodes, 0);
  if (cpu !== undefined) return cpu;
  const { diskMiBps } = plan.environments?.find(({ name }) => name === cell.environment)?.emulated ?? {};
  const writtenMiBps = (storedPerSecond * cell.recordBytes) / 2 ** 20;
  return cell.flush === 'sync' && diskMiBps && (100 * writtenMiBps) / diskMiBps >= SATURATED_PERCENT
    ? 'disk'
    : undefined;
}
