/**
 * Checks the arguments and options that programs pass, since types protect only the callers who have them. An error names the
 * argument, its value and what was expected; its code is INVALID_ARGUMENT. Text from flags and files is parsed in input/values.ts.
 */
import { type ErrorCode, VarveError } from './errors.js';
import { shown } from './shown.js';
import { didYouMean } from './suggestion.js';

const MAX_SHOWN_LENGTH = 300;

export interface Rule {
  readonly expected: string;
  test(value: unknown): boolean;
}

export const BOOLEAN: Rule = { expected: 'true or false', test: (value) => typeof value === 'boolean' };
export const FUNCTION: Rule = { expected: 'a function', test: (value) => typeof value === 'function' };
export const STRING: Rule = { expected: 'a string', test: (value) => typeof value === 'string' };

export function integer(min: number, max = Number.MAX_SAFE_INTEGER): Rule {
  const range = max === Number.MAX_SAFE_INTEGER ? `of at least ${min}` : `from ${min} to ${max}`;
  return { expected: `an integer ${range}`, test: (value) => isInteger(value, min, max) };
}

export function oneOf(values: readonly unknown[]): Rule {
  return { expected: `one of ${values.join(', ')}`, test: (value) => values.includes(value) };
}

export function isInteger(value: unknown, min: number, max = Number.MAX_SAFE_INTEGER): value is number {
  return Number.isInteger(value) && (value as number) >= min && (value as number) <= max;
}

export function isObject(value: unknown): value is Record<string, unknown> {
  return typeof value === 'object' && value !== null && !Array.isArray(value);
}

export function invalid(name: string, value: unknown, expected: string, code?: ErrorCode): VarveError {
  const given = shown(value).slice(0, MAX_SHOWN_LENGTH);
  return new VarveError(code ?? 'INVALID_ARGUMENT', `invalid ${name} ${given}: expected ${expected}`);
}

export function check<T>(name: string, value: T, rule: Rule, code?: ErrorCode): T {
  if (rule.test(value)) return value;
  throw invalid(name, value, rule.expected, code);
}

/** Checks an integer's range. It allocates nothing for a valid value, so it suits hot paths. */
export function checkInteger(name: string, value: unknown, min: number, max?: number): number {
  if (isInteger(value, min, max)) return value;
  throw invalid(name, value, integer(min, max).expected);
}

/** Checks a callback when it is registered. Otherwise a bad one would throw at some later event, outside its caller's stack. */
export function checkCallback(name: string, value: unknown): void {
  check(name, value, FUNCTION);
}

/** Refuses options that nobody would read, such as `asyncMaxMS` for `asyncMaxMs`. */
export function checkOptionNames(options: unknown, known: readonly string[]): asserts options is object {
  if (!isObject(options))
    throw new VarveError('INVALID_ARGUMENT', `options: give an object, with any of ${known.join(', ')}`);
  const unknown = Object.keys(options).find((name) => !known.includes(name));
  if (unknown !== undefined)
    throw new VarveError('INVALID_ARGUMENT', `there is no option "${unknown}"${didYouMean(unknown, known)}`);
}

/** Checks an object's fields against rules. Fields may be undefined, except the required one. */
export function checkFields(what: string, value: unknown, rules: Record<string, Rule>, required?: string): void {
  if (!isObject(value)) throw invalid(what, value, 'an object');
  for (const name in value) {
    if (!Object.hasOwn(rules, name)) throw invalid(`field of ${what}`, name, Object.keys(rules).join(', '));
  }
  for (const name in rules) {
    if (value[name] !== undefined || name === required) check(name, value[name], rules[name]!);
  }
}
