/**
 * What a cell does at a given rate: records are due by the clock, whether those before them were answered or not, and their latency
 * counts from when they were due. That is what a service sees; a full window (the closed loop) only says where the end is.
 */
import type { BenchCluster } from '../cluster/cluster.js';
import type { RecordSource } from '../payload/record-source.js';
import type { BenchPlan, CellSettings } from '../plan/plan.js';
import type { RatePoint } from '../result/result.js';
import { measureCell } from '../round/round.js';

export interface MeasuredPoint {
  readonly point: RatePoint;
  /** Why the measurement breaks a promise; undefined when it doesn't. */
  readonly fault: string | undefined;
}

export async function measureAtRate(
  cluster: BenchCluster,
  plan: BenchPlan,
  cell: CellSettings,
  source: RecordSource,
  ratePerSecond: number,
): Promise<MeasuredPoint> {
  const measured = await measureCell(cluster, { ...plan, ratePerSecond }, cell, source);
  const { recordsPerSecond, p50Ms, p99Ms, p999Ms, maxMs, behindRecords = 0, fault } = measured;
  const behindMs = (1000 * behindRecords) / ratePerSecond;
  return { point: { ratePerSecond, recordsPerSecond, p50Ms, p99Ms, p999Ms, maxMs, behindMs }, fault };
}
