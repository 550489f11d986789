/**
 * The fault tests of a run. A strike is one fault injected under load. Strikes are listed most informative first, so that a run
 * that is out of time drops the least informative.
 */
import { type Fault, faultKind } from './fault.js';
import { type BenchPlan, type CellSettings, cellsOf, gridOf } from './plan.js';

/** The load during a fault. 'low' and 'high' are the same rates for every setting, so that losses can be compared. 'max' is a closed loop. */
export type StrikeRate = 'low' | 'high' | 'max';

export interface Strike {
  readonly fault: Fault;
  readonly rate: StrikeRate;
  /** The settings that run side by side during the fault; they differ only in acks. */
  readonly cells: readonly CellSettings[];
  /** Whether the fault test runs even when the time budget is spent. */
  readonly isRequired: boolean;
}

/** The order of fault tests. Faults whose outcome depends most on the settings come first. */
const PRIORITY: readonly Fault[] = ['power-all', 'cut-off', 'kill-leader', 'power-leader', 'kill-all'];
const HIGH_RECORDS_PER_SECOND = 10_000;
const HIGH_BYTES_PER_SECOND = 10 * 2 ** 20;
const LOW_FRACTION = 0.03;
const LOW_RECORDS_PER_SECOND_MIN = 10;
const LINGER_MS = 20;

/** Records per second offered to each setting; undefined for a closed loop. */
export function offeredRate(rate: StrikeRate, recordBytes: number): number | undefined {
  if (rate === 'max') return undefined;
  const high = Math.min(HIGH_RECORDS_PER_SECOND, HIGH_BYTES_PER_SECOND / recordBytes);
  return rate === 'high' ? high : Math.max(LOW_RECORDS_PER_SECOND_MIN, high * LOW_FRACTION);
}

/** Whether the fault is expected to lose records under this setting, unless it happens right after an fsync. */
export function exposes(fault: Fault, { acks, flush }: CellSettings): boolean {
  return fault === 'power-all' ? flush !== 'sync' : fault === 'cut-off' && acks !== 'all';
}

export function strikesOf(plan: BenchPlan): Strike[] {
  if (plan.survival === 'none') return [];
  const { strikes = 2 } = plan;
  const faults = PRIORITY.filter((fault) => plan.faults.includes(fault));
  const groups = groupsOf(plan);
  const ranked: { readonly rank: number; readonly strike: Strike }[] = [];
  for (const fault of faults) {
    // A fault of the leader alone has the same effect in every flush mode.
    for (const cells of plan.oneChange && faultKind(fault).nodes === 'leader' ? groups.slice(0, 1) : groups) {
      for (let pass = 0; pass < strikes; pass += 1) {
        const showsLoss = fault === 'power-all' || (fault === 'cut-off' && cells === groups[0]);
        const isRequired = showsLoss && plan.survival === 'cells' && pass < 2;
        const strike = { fault, rate: pass % 2 === 0 ? 'high' : 'low', cells, isRequired } as const;
        ranked.push({ rank: isRequired ? -1 : pass, strike });
      }
    }
  }
  for (let pass = 0; pass < strikes; pass += 2) {
    for (const cell of batchingCells(plan)) {
      ranked.push({
        rank: pass + 0.5,
        strike: { fault: faults[0] as Fault, rate: 'max', cells: [cell], isRequired: false },
      });
    }
  }
  return ranked.sort((a, b) => a.rank - b.rank).map(({ strike }) => strike);
}

/** Flush modes cannot share a fault test, because one fsync of a node's journal covers all its topics. */
function groupsOf(plan: BenchPlan): CellSettings[][] {
  const groups = new Map<string, CellSettings[]>();
  const { variants: _, environments: __, ...base } = plan;
  const { batch, compression } = gridOf(plan);
  const one = { batch: [batch], compression: [compression], recordBytes: [Math.max(...plan.recordBytes)] };
  for (const cell of cellsOf(plan.survival === 'every' ? base : { ...base, ...one })) {
    const key = JSON.stringify({ ...cell, acks: undefined });
    groups.set(key, [...(groups.get(key) ?? []), cell]);
  }
  return [...groups.values()];
}

/**
 * The cells that show how batching affects loss: the plan's weakest flush mode, and then the same with another batch size, a linger time
 * and another codec, one at a time. Empty if the plan varies none of these. acks=0 is left out, since it has no acknowledgements to pace
 * a closed loop.
 */
function batchingCells(plan: BenchPlan): CellSettings[] {
  const acks = (['all', 1] as const).find((one) => plan.acks.includes(one));
  const flush = (['none', 'async', 'sync'] as const).find((one) => plan.flush.includes(one));
  if (plan.oneChange || acks === undefined || flush === undefined) return [];
  const base: CellSettings = { acks, flush, ...gridOf(plan), recordBytes: Math.max(...plan.recordBytes) };
  const batch = plan.batch.find((one) => one !== base.batch);
  const compression = plan.compression.findLast((one) => one !== base.compression);
  const lingers = plan.variants?.flatMap(({ lingerMs }) => lingerMs ?? []) ?? [];
  const lingerMs = lingers.length === 0 && batch !== undefined ? LINGER_MS : Math.max(0, ...lingers);
  const others = [
    ...(batch === undefined ? [] : [{ ...base, batch }]),
    ...(lingerMs === 0 ? [] : [{ ...base, lingerMs }]),
    ...(compression === undefined ? [] : [{ ...base, compression }]),
  ];
  return others.length === 0 ? [] : [base, ...others];
}
