/** Builds a run's result from its findings, by adding the summaries, the checks, the list of measurements and the recommendations. */
import { median } from '../../harness/statistics.js';
import { floorOf, showsCellRates } from '../plan/plan.js';
import { adviceFor } from '../report/advice.js';
import { comparisonsOf } from '../result/comparisons.js';
import { impossibleFigures } from '../result/cross-checks.js';
import type { Findings, FoundCell } from '../result/findings.js';
import { summarizeStrikes } from '../result/losses.js';
import { measurementsOf } from '../result/measurement-list.js';
import {
  type BenchResult,
  type CellResult,
  type FloorResult,
  RESULT_SCHEMA,
  RESULT_SCHEMA_VERSION,
  type UnansweredResult,
} from '../result/result.js';
import { busyProblem, marksOf, notesOnMarks, quotable } from '../result/round-marks.js';
import { slicedRatesOf } from '../result/sliced-rates.js';
import { summarizeCell, summarizeFloor } from '../result/summary.js';

const UNFINISHED = 'The run was interrupted, so this report has only what was measured until then.';

type RunFacts = Pick<
  BenchResult,
  | 'command'
  | 'startedAt'
  | 'seconds'
  | 'plan'
  | 'environment'
  | 'unfinished'
  | 'powerCut'
  | 'powerCutSimulated'
  | 'payload'
>;

/** @param distortions what distorted the measurement of an existing cluster */
export function resultOf(facts: RunFacts, findings: Findings, distortions: readonly string[]): BenchResult {
  const { plan, unfinished } = facts;
  const { yardstick, curves, lightLoads, failures, workloadAdvice, batchingRisks, slowFollower } = findings;
  const slicedRates = slicedRatesOf(plan, findings.slices);
  const floors = findings.floors.map((floor) => ({ ...floor, summary: summarizeFloor(floor.rounds) }));
  const cells = findings.cells.map((cell) => pair(cell, floors));
  const notes = notesOnMarks(cells);
  const problems = [
    ...findings.problems,
    ...distortions,
    ...notes.problems,
    ...busySlices(findings),
    ...impossibleFigures({ plan, cells, lightLoads }),
  ];
  const warnings = [...(unfinished ? [UNFINISHED] : []), ...findings.warnings];
  // A short run omits the warnings about disturbed rounds, since it does not show those rounds' rates. Its tables state their own spread.
  if (showsCellRates(plan)) warnings.push(...notes.warnings);
  const result: UnansweredResult = {
    schema: RESULT_SCHEMA,
    schemaVersion: RESULT_SCHEMA_VERSION,
    ...facts,
    yardstick,
    valid: problems.length === 0,
    problems,
    failed: failures.length > 0,
    failures,
    warnings,
    floors,
    cells,
    comparisons: comparisonsOf(plan, findings.cells, lightLoads),
    curves,
    lightLoads,
    ...(slowFollower && { slowFollower }),
    ...(slicedRates.length > 0 && { slicedRates }),
    ...summarizeStrikes(findings.strikeResults),
    ...(batchingRisks && { batchingRisks }),
    ...(distortions.length > 0 ? { distortions } : workloadAdvice && { workloadAdvice }),
  };
  return { ...result, ...adviceFor(result), measurements: measurementsOf(result) };
}

function busySlices({ slicesOthersCpuPercents }: Findings): string[] {
  const problem = busyProblem(slicesOthersCpuPercents);
  return problem === undefined ? [] : [`the main table: ${problem}`];
}

/** Pairs each round of a cell with the same round of its baseline. */
function pair(cell: FoundCell, floors: readonly FloorResult[]): CellResult {
  const storage = floorOf(cell.settings);
  const floor = floors.find(
    (candidate) =>
      candidate.kind === 'server' &&
      candidate.storage === storage &&
      candidate.recordBytes === cell.settings.recordBytes,
  );
  const usualMs = floor ? median(floors.flatMap((one) => one.rounds.map((round) => round.yardstickMs))) : Infinity;
  const rounds = cell.rounds.map((round) => {
    const beside = floor?.rounds.find((candidate) => candidate.round === round.round);
    const marks = marksOf(round, storage, cell.settings.environment === undefined ? usualMs : Infinity);
    return { ...round, marks, ...(beside && { ratioToFloor: round.recordsPerSecond / beside.recordsPerSecond }) };
  });
  return { settings: cell.settings, floor: storage, rounds, summary: summarizeCell(quotable(rounds)) };
}
