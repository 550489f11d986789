/**
 * What `compare` needs of a short run. The rates that such a run prints are capped by emulated hardware, which can hide slower code, and its
 * peak rates have a single round. So one setting's peak rate, with its baseline, gets further rounds.
 */
import {
  type BenchPlan,
  type CellSettings,
  floorOf,
  type PlanStep,
  referencesOf,
  remoteOf,
  showsCellRates,
} from './plan.js';

/** The rounds that `compare` needs to detect a slowdown of a third, if rates vary by 15 % between rounds. Each takes about 1.5 s. */
export const GATE_ROUNDS = 6;

/** The setting whose peak rate gets `GATE_ROUNDS` rounds: the safest one, in the environment without emulation if the run has one. */
export function gateCell(plan: BenchPlan): CellSettings {
  const references = referencesOf(plan);
  return references.find(({ environment }) => environment === undefined) ?? references[0]!;
}

/**
 * The steps that measure `gateCell` and its baseline in each round after the first. There are none if the run prints all peak rates anyway,
 * if it measures only the main table and so has no time for them, or if they would put more load on the user's own cluster.
 */
export function gateSteps(plan: BenchPlan): PlanStep[] {
  if (showsCellRates(plan) || plan.mainTableOnly || remoteOf(plan)) return [];
  const cell = gateCell(plan);
  const baseline = { kind: 'floor', storage: floorOf(cell), recordBytes: cell.recordBytes } as const;
  return [...(cell.environment === undefined ? [baseline] : []), { kind: 'cell', cell }];
}
