/**
 * The regular expressions of permissions and policies. Their syntax is RE2's, whose matching takes linear time. The engine is
 * loaded when the first pattern needs it.
 */
import type { RE2JS } from 're2js';

/** The size limit of a compiled pattern, which bounds the time of one match. */
const PROGRAM_MAX = 20_000;
const EVERYTHING = ['', '.*', '^.*', '^'];

export type Matcher = (name: string) => boolean;

let engine: typeof RE2JS | undefined;

/** Loads the regular expression engine. @returns undefined if it is loaded or not needed */
export function loadPatterns(patterns: readonly string[]): Promise<void> | undefined {
  if (engine !== undefined || patterns.every((pattern) => EVERYTHING.includes(pattern))) return undefined;
  return import('re2js').then(({ RE2JS }) => {
    engine = RE2JS;
  });
}

/**
 * Compiles a matcher that searches for the pattern anywhere in a name. It matches nothing if `loadPatterns` has not finished.
 * @throws Error that says what is wrong with the pattern
 */
export function compilePattern(pattern: string): Matcher {
  if (EVERYTHING.includes(pattern)) return () => true;
  if (engine === undefined) return () => false;
  const regex = engine.compile(pattern);
  if (regex.programSize() > PROGRAM_MAX) throw new Error('it is too large');
  return (name) => regex.matcher(name).find();
}
