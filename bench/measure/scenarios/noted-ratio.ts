/** Ratios that nothing is asked of, and that belong beside those of the checks: kept round by round, told in a note. */
import { spreadOf } from '../../../harness/report/format.js';
import { spread } from '../../../harness/statistics.js';
import type { Variant } from './scenario.js';

type Measure = Variant['measure'];

/** Keeps what is measured, round by round. */
export function kept(values: number[], measure: Measure): Measure {
  return async (seconds) => {
    const value = await measure(seconds);
    values.push(value);
    return value;
  };
}

export function ratioNote(says: string, values: readonly number[], references: readonly number[]): string {
  const ratios = values.map((value, round) => value / references[round]!);
  return `${says}: ${spreadOf(spread(ratios)!, 3)}, no target`;
}
