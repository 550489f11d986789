/** What the scenarios of `npm run measure -- cores` take and report. */
import type { Cells } from '../../../harness/report/table.js';
import { spread } from '../../../harness/statistics.js';

export interface CoresOptions {
  readonly nodesPerHost?: readonly number[];
  readonly partitions: number;
  readonly rounds: number;
  readonly seconds: number;
  readonly dir?: string;
  readonly keep?: boolean;
}

export interface Target {
  readonly name: string;
  /** One value for each round. Their median is judged. */
  readonly values: readonly number[];
  readonly bound: 'at most' | 'at least';
  readonly limit: number;
}

export interface ScenarioResult {
  readonly cells: Cells;
  /** The targets whose sizes were measured. */
  readonly targets: readonly Target[];
}

export type Scenario = (options: CoresOptions) => Promise<ScenarioResult>;

export function isMet({ values, bound, limit }: Target): boolean {
  const { median } = spread(values)!;
  return bound === 'at most' ? median <= limit : median >= limit;
}

export function targetLine(target: Target): string {
  const { name, values, bound, limit } = target;
  const measured = medianAndRange(values, Number.isInteger(limit) ? 0 : 2);
  return `${isMet(target) ? 'met' : 'MISSED'}: ${name}: ${measured}, target ${bound} ${limit}`;
}

export function medianAndRange(values: readonly number[], decimals: number): string {
  const { median, min, max } = spread(values)!;
  const range = values.length > 1 ? ` (${min.toFixed(decimals)}–${max.toFixed(decimals)})` : '';
  return `${median.toFixed(decimals)}${range}`;
}

/** Divides round by round. */
export function ratios(values: readonly number[], references: readonly number[]): number[] {
  return values.map((value, round) => value / references[round]!);
}
