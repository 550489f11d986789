/** Says in plain words what a run is doing, and what a fault did. */
import { bytes, count, milliseconds, whole } from '../../harness/report/format.js';
import { CURVE_LOADS } from '../knee/curve.js';
import { environmentLabel } from '../plan/environments.js';
import { FAULTS } from '../plan/fault.js';
import {
  type BenchPlan,
  type CellSettings,
  cellName,
  cellsOf,
  durabilityName,
  type PlanStep,
  showsCellRates,
} from '../plan/plan.js';
import { hasMainTable } from '../plan/main-table.js';
import { batchingStrikes, type PacedStrike, type Strike, strikesOf } from '../plan/strikes.js';
import { variantText } from '../plan/variants.js';
import { groupBy, worstOf } from '../result/losses.js';
import { faultMeasurement } from '../result/measurement-list.js';
import type { RatePoint, SurvivalResult } from '../result/result.js';
import { atOtherRate } from './loss-tables.js';

export function intentionOf(plan: BenchPlan): string {
  const counted = (number: number, what: string): string => `${number} ${what}${number === 1 ? '' : 's'}`;
  const faults = strikesOf(plan).length + batchingStrikes(plan, []).length;
  const measured = showsCellRates(plan)
    ? `${counted(cellsOf(plan).length, 'setting')} × ${counted(plan.rounds, 'round')}${plan.extraRounds ? ' or more' : ''} of ${plan.seconds} s`
    : `the speed of ${plan.mainTableOnly ? counted(cellsOf(plan).length, 'setting') : 'each setting'}`;
  const records = `records of ${plan.recordBytes.map(bytes).join(' and ')}, seed ${plan.seed}`;
  if (hasMainTable(plan)) return `varve bench: ${measured}, and ${counted(faults, 'fault')} of nodes; ${records}`;
  const sustained = plan.sustainedSeconds && `${plan.sustainedSeconds} s at each of ${CURVE_LOADS.length} rates`;
  const then = sustained && faults === 0 ? sustained : `${counted(faults, 'fault')} of nodes`;
  return `varve bench: ${measured}, then ${then}; ${records}`;
}

export function stepName(plan: BenchPlan, step: PlanStep): string {
  if (step.kind === 'sync-loop') return `baseline: write + fsync, ${bytes(step.recordBytes)}`;
  if (step.kind === 'floor') return `baseline: 3 minimal servers, ${step.storage}, ${bytes(step.recordBytes)}`;
  if (showsCellRates(plan)) return cellName(step.cell);
  return `writing and reading back with ${durabilityName(step.cell)}${variantText(step.cell)}, ${environmentLabel(step.cell.environment)}`;
}

export function pointOutcome({ acks }: CellSettings, { p50Ms, p99Ms, consumer }: RatePoint): string {
  const ofProducer = acks === 0 ? [] : [`p50 ${milliseconds(p50Ms)} ms, p99 ${milliseconds(p99Ms)} ms`];
  return [...ofProducer, ...(consumer ? [`consumer's p99 ${milliseconds(consumer.p99Ms)} ms`] : [])].join(', ');
}

export function strikeName({ fault, rate, cells, perSecond }: PacedStrike): string {
  const first = cells[0]!;
  const { idempotence: _, ...shared } = first;
  const load =
    rate === 'moderate'
      ? durabilityName(first)
      : `flush=${first.flush}${variantText(shared)}, ${count(perSecond)} records/s`;
  return `${FAULTS[fault].about} (${load})`;
}

/** @param results those of all attempts at the fault */
export function strikeOutcome({ rate }: Strike, results: readonly SurvivalResult[]): string {
  const worst = groupBy(results, ({ settings }) => cellName(settings)).map(worstOf);
  if (worst.some(({ verified }) => verified === undefined)) return 'the records could not be read back';
  const counts = worst.map(({ verified }) => verified!.lost);
  const records = (lost: number): string => (lost === 0 ? 'nothing' : `${whole(lost)} record${lost === 1 ? '' : 's'}`);
  if (rate !== 'moderate')
    return worst
      .map(
        (one, i) => `acks=${one.settings.acks} lost ${records(counts[i]!)}${atOtherRate(faultMeasurement(one), rate)}`,
      )
      .join(', ');
  const least = Math.min(...counts);
  const most = Math.max(...counts);
  return `${worst.length} ways of batching each lost ${least < most ? `${whole(least)} to ` : ''}${records(most)}`;
}
