/** Throughput–latency curves: one cell at fractions of its closed-loop throughput. */
import { type BenchPlan, type CellSettings, cellsOf, gridOf } from '../plan/plan.js';
import type { RatePoint } from '../result/result.js';
import { latencyMs } from '../result/summary.js';
import type { MeasuredCell } from '../round/round.js';

/** The loads at which a curve is measured, as fractions of the closed-loop throughput. */
export const CURVE_LOADS = [0.1, 0.3, 0.5, 0.7, 0.85];

/** The retention of a sustained run. It is longer than a node delays writing a segment, so nothing is deleted before it is on the disk. */
export const SUSTAINED_RETENTION_MS = 10_000;

/** Settings that get a latency curve, unless the run is sustained: the default, and those that do not wait for a majority or for an fsync. */
const CURVES: readonly Pick<CellSettings, 'acks' | 'flush'>[] = [
  { acks: 'all', flush: 'sync' },
  { acks: 1, flush: 'sync' },
  { acks: 'all', flush: 'async' },
];

const ACKS = ['all', 1, 0];

/** Selects the plan's cells that get a throughput-latency curve. Only the largest record size is used. */
export function curveCells(plan: BenchPlan): CellSettings[] {
  if (plan.curves !== true) return [];
  const { batch, compression } = gridOf(plan);
  const recordBytes = Math.max(...plan.recordBytes);
  const cells = cellsOf(plan).filter(
    (cell) => cell.batch === batch && cell.compression === compression && cell.recordBytes === recordBytes,
  );
  // The safest come first, in case the run ends early.
  if (plan.sustainedSeconds !== undefined) return cells.toSorted((a, b) => ACKS.indexOf(a.acks) - ACKS.indexOf(b.acks));
  return CURVES.flatMap(({ acks, flush }) => cells.find((cell) => cell.acks === acks && cell.flush === flush) ?? []);
}

/** Unless the run is sustained, the points of a curve are only plotted, so each is measured for half the usual time. */
export function pointPlan(plan: BenchPlan): BenchPlan {
  const { sustainedSeconds } = plan;
  if (sustainedSeconds !== undefined)
    return { ...plan, seconds: sustainedSeconds, retentionMs: SUSTAINED_RETENTION_MS };
  return { ...plan, seconds: plan.seconds / 2 };
}

/** Estimated duration of a point, including verification. */
export function pointSeconds(plan: BenchPlan): number {
  return pointPlan(plan).seconds + plan.warmUpSeconds + 0.4;
}

/**
 * A cell's open-loop result at a given rate. Latency counts from when each record was due, as a service would see it; the closed
 * loop only finds the maximum rate.
 */
export function ratePoint(ratePerSecond: number, measured: Omit<MeasuredCell, 'fault'>): RatePoint {
  const {
    recordsPerSecond,
    p50Ms,
    p99Ms,
    p999Ms,
    maxMs,
    behindRecords = 0,
    consumerLatency,
    deletedRecords,
  } = measured;
  const behindMs = (1000 * behindRecords) / ratePerSecond;
  return {
    ratePerSecond,
    recordsPerSecond,
    p50Ms,
    p99Ms,
    p999Ms,
    maxMs,
    behindMs,
    ...(consumerLatency && { consumer: latencyMs(consumerLatency) }),
    ...(deletedRecords !== undefined && { deletedRecords }),
  };
}
