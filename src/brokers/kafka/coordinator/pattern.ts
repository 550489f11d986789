/**
 * Regular expressions that clients send. Their syntax is RE2's, whose matching takes linear time, so no pattern can backtrack for
 * seconds as a `RegExp` could. Patterns are limited in size.
 */
import type { RequestBudget } from '../../../listener/request-budget.js';
import { KafkaError } from '../protocol/errors.js';

const PATTERN_MAX = 8192;
/** The limit on a pattern's cost, which bounds compile time and program size (`x{n}` compiles to n copies of x). */
export const PATTERN_COST_MAX = 10_000;
/** Extra costs of compiling a pattern: a Unicode class is copied, and case-insensitive matching visits every character of a range. */
const COSTS = { unicodeClass: 50, foldedRange: 1000 };
/** The limit on one match's cost: name length times program size. Longer names are truncated for matching. */
const MATCH_COST_MAX = 128 * PATTERN_COST_MAX;
const MATCH_COST_PER_STEP = 32;
/** Memory for the automaton that is built while names are matched. */
const AUTOMATON_BYTES = 8 * 1024 * 1024;
const AUTOMATON_STEPS = 200_000;

/** @returns whether each whole name matches @throws KafkaError INVALID_REGULAR_EXPRESSION */
export async function matchNames(pattern: string, names: readonly string[], budget: RequestBudget): Promise<boolean[]> {
  const cost = patternCost(pattern);
  if (cost > PATTERN_COST_MAX) {
    throw new KafkaError(
      'INVALID_REGULAR_EXPRESSION',
      'the regular expression is too large: shorten it, repeat less, or use fewer Unicode classes',
    );
  }
  const results: boolean[] = [];
  do await matchSome(pattern, cost, names, results, budget);
  while (results.length < names.length);
  return results;
}

/** Matches some names, appending to `results`, and then releases its memory for other requests that may be waiting. */
async function matchSome(
  pattern: string,
  cost: number,
  names: readonly string[],
  results: boolean[],
  budget: RequestBudget,
): Promise<void> {
  const { RE2JS } = await import('re2js');
  await budget.reserve(AUTOMATON_BYTES, 'a regular expression');
  try {
    await budget.pace(10 * cost);
    let regex: InstanceType<typeof RE2JS>;
    try {
      regex = RE2JS.compile(pattern);
    } catch (error) {
      throw new KafkaError('INVALID_REGULAR_EXPRESSION', `invalid regular expression: ${(error as Error).message}`);
    }
    // Building the automaton has a cost for each character, however small the program.
    const size = Math.max(regex.programSize() / 2, 200);
    for (let stepsLeft = AUTOMATON_STEPS; stepsLeft > 0 && results.length < names.length; ) {
      const text = names[results.length]!.slice(0, Math.max(256, MATCH_COST_MAX / size));
      const steps = (text.length * size) / MATCH_COST_PER_STEP;
      stepsLeft -= steps;
      await budget.pace(steps);
      results.push(regex.matches(text));
    }
  } finally {
    budget.release(AUTOMATON_BYTES);
  }
}

export function patternCost(pattern: string): number {
  return pattern.length > PATTERN_MAX ? Number.POSITIVE_INFINITY : expandedLength(pattern) + classCost(pattern);
}

function classCost(pattern: string): number {
  const count = (regex: RegExp): number => pattern.match(regex)?.length ?? 0;
  const foldedRanges = /\(\?[a-zA-Z-]*i/.test(pattern) ? count(/-(\\x\{|[\u0100-\uffff])/g) : 0;
  return count(/\\p/gi) * COSTS.unicodeClass + foldedRanges * COSTS.foldedRange;
}

/**
 * An upper bound on a pattern's length with its `{n}` repetitions expanded, found without parsing. Only a count after `)` or `\E` can
 * repeat more than one element, and RE2 limits nested repetitions to 1,000 copies.
 */
function expandedLength(pattern: string): number {
  let [copies, single] = [1, 0];
  for (const [, group, min, max] of pattern.matchAll(/(\)|\\E|)\{(\d+),?(\d*)\}/g)) {
    const count = Math.max(1, Number(min), Number(max));
    if (group === '') single += count;
    else copies *= count;
  }
  return (pattern.length + single) * Math.min(copies, 1000);
}
