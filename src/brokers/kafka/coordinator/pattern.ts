/**
 * Regular expressions that clients send. Their syntax is RE2's, whose matching takes linear time, so no pattern can backtrack for
 * seconds as a `RegExp` could. Patterns are limited in size.
 */
import { KafkaError } from '../protocol/errors.js';

const PATTERN_MAX = 8192;
/** Bounds the compiled program, in which `x{n}` is n copies of x. */
const EXPANDED_MAX = 50_000;

/** @returns a test of whether a whole name matches @throws KafkaError INVALID_REGULAR_EXPRESSION */
export async function compilePattern(pattern: string): Promise<(name: string) => boolean> {
  if (pattern.length > PATTERN_MAX || expandedLength(pattern) > EXPANDED_MAX) {
    throw new KafkaError(
      'INVALID_REGULAR_EXPRESSION',
      'the regular expression is too large: shorten it, or repeat less',
    );
  }
  const { RE2JS } = await import('re2js');
  try {
    const regex = RE2JS.compile(pattern);
    return (name) => regex.matches(name);
  } catch (error) {
    throw new KafkaError('INVALID_REGULAR_EXPRESSION', `invalid regular expression: ${(error as Error).message}`);
  }
}

/** An upper bound, found without parsing: only a group can repeat more than one element, and RE2 nests up to 1,000 copies. */
function expandedLength(pattern: string): number {
  let [copies, single] = [1, 0];
  for (const [, group, min, max] of pattern.matchAll(/(\)?)\{(\d+),?(\d*)\}/g)) {
    const count = Math.max(1, Number(min), Number(max));
    if (group === '') single += count;
    else copies *= count;
  }
  return (pattern.length + single) * Math.min(copies, 1000);
}
