/**
 * The fault tests of a run. A strike is one fault injected under load. Strikes are listed most informative first, so that a run
 * that is out of time drops the least informative.
 */
import { type Fault, faultKind } from './fault.js';
import { outlivesOneNode } from './guarantee.js';
import { type BenchPlan, type CellSettings, cellName, cellsOf, gridOf } from './plan.js';

/** The load during a fault. Each is the same for every setting, so that losses can be compared. 'moderate' compares batching. */
export type StrikeRate = 'low' | 'moderate' | 'high';

export interface Strike {
  readonly fault: Fault;
  readonly rate: StrikeRate;
  /** The settings that run side by side during the fault; they share a topic. */
  readonly cells: readonly CellSettings[];
  /** Whether the fault test runs even when the time budget is spent. */
  readonly isRequired: boolean;
}

export interface PacedStrike extends Strike {
  /** Records per second offered to each setting. */
  readonly perSecond: number;
}

/** The order of fault tests. Faults whose outcome depends most on the settings come first. */
const PRIORITY: readonly Fault[] = ['power-all', 'cut-off', 'kill-leader', 'power-leader', 'kill-all'];
const HIGH_RECORDS_PER_SECOND = 10_000;
const HIGH_BYTES_PER_SECOND = 10 * 2 ** 20;
const LOW_FRACTION = 0.03;
const LOW_RECORDS_PER_SECOND_MIN = 10;
const MODERATE_FRACTION = 0.1;
/** The high rates to choose from, as shares of the highest. */
const HIGH_STEPS = [1, 0.5, 0.2, 0.1, 0.05];
/** What all loads of a fault test together may take of the peak rate. Its nodes are new, its batches small, and a proxy may be in the way. */
const PEAK_SHARE = 0.125;

/** Records per second offered to each setting. For 'high' it is the upper bound: see `sustainableRate`. */
export function offeredRate(rate: StrikeRate, recordBytes: number): number {
  const high = Math.min(HIGH_RECORDS_PER_SECOND, HIGH_BYTES_PER_SECOND / recordBytes);
  return rate === 'high'
    ? high
    : Math.max(LOW_RECORDS_PER_SECOND_MIN, high * (rate === 'low' ? LOW_FRACTION : MODERATE_FRACTION));
}

/**
 * The rate of a fault test on this machine. All tests at the high rate get the same one, which even the slowest setting sustains.
 * @param peaks the measured peak rate of each setting; none if the run had a fixed rate
 */
export function sustainableRate(
  { rate, cells }: Strike,
  peaks: readonly { readonly settings: CellSettings; readonly recordsPerSecond: number }[],
): number {
  const { recordBytes, batch, compression } = cells[0]!;
  if (rate !== 'high') return offeredRate(rate, recordBytes);
  const alike = peaks.filter(
    ({ settings }) =>
      settings.recordBytes === recordBytes && settings.batch === batch && settings.compression === compression,
  );
  if (alike.length === 0) return offeredRate('moderate', recordBytes);
  // Faults are injected without emulation.
  const local = alike.filter(({ settings }) => settings.environment === undefined);
  const slowest = Math.min(...(local.length > 0 ? local : alike).map(({ recordsPerSecond }) => recordsPerSecond));
  const steps = HIGH_STEPS.map((share) => share * offeredRate('high', recordBytes));
  const fitting = steps.find((step) => step * cells.length <= PEAK_SHARE * slowest) ?? steps.at(-1)!;
  return Math.max(offeredRate('low', recordBytes), fitting);
}

/** Whether the fault is expected to lose records under this setting, unless it happens right after an fsync. */
export function exposes(fault: Fault, cell: CellSettings): boolean {
  if (fault === 'power-all' || (fault === 'power-leader' && cell.replicas === 1)) return cell.flush !== 'sync';
  // Without a majority, nobody replaces an isolated leader, and it returns with its log.
  return fault === 'cut-off' && cell.acks !== 'all' && outlivesOneNode(cell);
}

export function strikesOf(plan: BenchPlan): Strike[] {
  if (plan.survival === 'none') return [];
  const { strikes = 2 } = plan;
  const faults = PRIORITY.filter((fault) => plan.faults.includes(fault));
  const groups = groupsOf(plan);
  const ranked: { readonly rank: number; readonly strike: Strike }[] = [];
  for (const fault of faults) {
    // A short run compares the flush modes under the harshest fault of the leader only.
    const isOnce = plan.oneChange && !plan.mainTableOnly && faultKind(fault).nodes === 'leader' && fault !== 'cut-off';
    for (const cells of isOnce ? groups.slice(0, 1) : groups) {
      for (let pass = 0; pass < strikes; pass += 1) {
        const showsLoss = fault === 'power-all' || (fault === 'cut-off' && cells === groups[0]);
        // A short run has so few faults that its report needs each.
        const isRequired = plan.oneChange === true || (showsLoss && plan.survival === 'cells' && pass < 2);
        const strike = { fault, rate: pass % 2 === 0 ? 'high' : 'low', cells, isRequired } as const;
        ranked.push({ rank: isRequired ? -1 : pass, strike });
      }
    }
  }
  return ranked.sort((a, b) => a.rank - b.rank).map(({ strike }) => strike);
}

/**
 * Flush modes cannot share a fault test, because one fsync of a node's journal covers all its topics. Each flush mode gets every acks
 * value, even those that a short run does not time, so that the partition has the same load in all tests.
 */
function groupsOf(plan: BenchPlan): CellSettings[][] {
  const groups = new Map<string, CellSettings[]>();
  for (const cell of plan.mainTableOnly ? struckRows(plan) : struckCells(plan)) {
    const key = JSON.stringify({ ...cell, acks: undefined, idempotence: undefined });
    groups.set(key, [...(groups.get(key) ?? []), cell]);
  }
  return [...groups.values()];
}

/** A question's rows. Faults are injected without emulation, so a row with a far replica gets none. */
function struckRows(plan: BenchPlan): CellSettings[] {
  const rows = cellsOf(plan).flatMap(({ environment: _, ...row }) => (row.farReplicaMs ? [] : [row]));
  return [...new Map(rows.map((row) => [cellName(row), row])).values()];
}

/** A preset's cells, on one partition with the replication factor of its main table. */
function struckCells(plan: BenchPlan): CellSettings[] {
  const { variants, environments: _, oneChange: __, ...base } = plan;
  const { batch, compression } = gridOf(plan);
  const one = { batch: [batch], compression: [compression], recordBytes: [Math.max(...plan.recordBytes)] };
  const replicas = variants?.[0]?.replicas;
  return cellsOf(plan.survival === 'every' ? base : { ...base, ...one }).map((cell) => ({
    ...cell,
    ...(replicas !== undefined && { replicas }),
  }));
}

/** The faults that show how batching affects loss: of the leader under acks=1, and of the power under the plan's weakest flush mode. */
export function batchingStrikes(plan: BenchPlan, settings: readonly Omit<CellSettings, 'acks' | 'flush'>[]): Strike[] {
  const strike = (fault: Fault, durability: Pick<CellSettings, 'acks' | 'flush'>): Strike[] =>
    plan.survival !== 'none' && plan.workload !== undefined && plan.faults.includes(fault)
      ? [{ fault, rate: 'moderate', cells: settings.map((one) => ({ ...durability, ...one })), isRequired: true }]
      : [];
  const flush = (['none', 'async'] as const).find((one) => plan.flush.includes(one));
  return [
    ...(flush === undefined ? [] : strike('power-all', { acks: 'all', flush })),
    ...(plan.acks.includes(1) ? strike('cut-off', { acks: 1, flush: 'sync' }) : []),
  ];
}
