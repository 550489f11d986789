/** Measures latency at several shares of each setting's peak rate. */
import { count } from '../../harness/report/format.js';
import { median } from '../../harness/statistics.js';
import { VarveError } from '../../src/errors/errors.js';
import { CURVE_LOADS, curveCells, pointPlan, pointSeconds, ratePoint } from '../knee/curve.js';
import { type BenchPlan, type CellSettings, cellName } from '../plan/plan.js';
import { pointOutcome } from '../report/progress-text.js';
import { findSetting } from '../result/comparisons.js';
import type { Findings } from '../result/findings.js';
import type { RatePoint } from '../result/result.js';
import { type Measure, noteFaults } from '../round/steady-loads.js';
import type { RunState } from './state.js';

export function curvesLeft(plan: BenchPlan, findings: Findings): CellSettings[] {
  return curveCells(plan).slice(findings.curves.length);
}

/** @param reservedSeconds the time that the later parts of the run need */
export async function measureCurves(run: RunState, measure: Measure, reservedSeconds: number): Promise<void> {
  const cells = curvesLeft(run.plan, run.findings);
  for (const cell of cells) {
    const seconds = CURVE_LOADS.length * pointSeconds(run.plan) + reservedSeconds;
    if (run.givesUp(seconds, 'some latency curves are missing')) break;
    await measureCurve(run, measure, cell);
    run.save();
    if (run.plan.sustainedSeconds && cell !== cells.at(-1)) run.publish('main');
  }
}

async function measureCurve(
  { plan, findings, progress }: RunState,
  measure: Measure,
  cell: CellSettings,
): Promise<void> {
  const name = cellName(cell);
  const rounds = findSetting(findings.cells, cell)?.rounds ?? [];
  const most = median(rounds.map((round) => round.recordsPerSecond));
  const points: RatePoint[] = [];
  try {
    for (const load of CURVE_LOADS) {
      const ratePerSecond = load * most;
      const step = `${name} at ${count(ratePerSecond)} records/s`;
      progress.begin(step);
      const measured = await measure({ ...pointPlan(plan), ratePerSecond }, cell);
      const point = ratePoint(ratePerSecond, measured);
      noteFaults(step, measured, findings);
      points.push(point);
      progress.end('curve', step, pointOutcome(cell, point));
    }
  } catch (error) {
    if (!(error instanceof VarveError && error.code === 'OFFSET_OUT_OF_RANGE' && plan.sustainedSeconds)) throw error;
    findings.warnings.push(`${name}: the curve ends early, because retention overtook the consumer.`);
  } finally {
    // A run that ends at --max-bytes keeps the points that it has.
    findings.curves.push({ settings: cell, points });
  }
}
