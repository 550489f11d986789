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

/** With a noise of 15 % in each round, this many find a slowdown of a third. Each takes about 1.5 s. */
export const GATE_ROUNDS = 6;

/** The safest setting, without emulation if the run has that. */
export function gateCell(plan: BenchPlan): CellSettings {
  const references = referencesOf(plan);
  return references.find(({ environment }) => environment === undefined) ?? references[0]!;
}

/** The steps of each round after the first. A run of the main table alone has no time for them, and the user's cluster is spared them. */
export function gateSteps(plan: BenchPlan): PlanStep[] {
  if (showsCellRates(plan) || plan.mainTableOnly || remoteOf(plan)) return [];
  const cell = gateCell(plan);
  const baseline = { kind: 'floor', storage: floorOf(cell), recordBytes: cell.recordBytes } as const;
  return [...(cell.environment === undefined ? [baseline] : []), { kind: 'cell', cell }];
}
