/** Implements the operators of message selectors. `null` is both SQL's NULL and its third truth value, UNKNOWN. */
import type { PropertyValue, SelectorDialect } from '../contract/types.js';

export type Value = PropertyValue | null;
export type Comparison = '=' | '<' | '<=' | '>' | '>=';
export type Arithmetic = '+' | '-' | '*' | '/' | '%';

/** The work budget of one evaluation: how many more characters it may examine. */
export interface Budget {
  steps: number;
}

/** A LIKE pattern is a list of code points and these two wildcard values. */
export const ANY_ONE = -1;
export const ANY_MANY = -2;

const NUMERIC = /^[+-]?(?:\d+(?:\.\d*)?|\.\d+)(?:e[+-]?\d+)?$/i;
const MAX_NUMERIC_LENGTH = 64;

export function compare(operator: Comparison, a: Value, b: Value, dialect: SelectorDialect): boolean | null {
  if (a === null || b === null) return null;
  if (isNumber(a) && isNumber(b)) return order(operator, a, b);
  if (typeof a === typeof b) {
    if (operator === '=') return a === b;
    return dialect === 'rocketmq' ? compare(operator, numberOf(a), numberOf(b), dialect) : order(operator, a, b);
  }
  if (dialect === 'jms' || (typeof a !== 'string' && typeof b !== 'string')) return false;
  const convert = typeof a === 'boolean' || typeof b === 'boolean' ? booleanOf : numberOf;
  return compare(operator, convert(a), convert(b), dialect) ?? (dialect === 'rocketmq' ? null : false);
}

/** Applies an arithmetic operator. As in ActiveMQ, division is never integer division. */
export function calculate(operator: Arithmetic, a: Value, b: Value): Value {
  if (!isNumber(a) || !isNumber(b)) return null;
  const isExact = (typeof a === 'bigint' || typeof b === 'bigint') && isInteger(a) && isInteger(b);
  if (isExact && operator !== '/' && Number(b) !== 0) {
    const [x, y] = [BigInt(a), BigInt(b)];
    return BigInt.asIntN(64, operator === '+' ? x + y : operator === '-' ? x - y : operator === '*' ? x * y : x % y);
  }
  if (isExact && (operator === '+' || operator === '-')) return a;
  const [x, y] = [Number(a), Number(b)];
  if (operator === '+' || operator === '-') return operator === '+' ? x + y : x - y;
  return operator === '*' ? x * y : operator === '/' ? x / y : x % y;
}

export function numberOf(value: Value): Value {
  if (typeof value !== 'string') return isNumber(value) ? value : null;
  if (value.length > MAX_NUMERIC_LENGTH || !NUMERIC.test(value)) return null;
  return /^[+-]?\d{16,}$/.test(value) ? BigInt(value) : Number(value);
}

export function booleanOf(value: PropertyValue): PropertyValue {
  return typeof value === 'string' ? value.length === 4 && value.toLowerCase() === 'true' : value;
}

/** Matches a LIKE pattern. It backtracks only to the last `%`, so the work is at most the product of the lengths. */
export function isLike(text: string, pattern: readonly number[], budget: Budget): boolean | null {
  let next = 0;
  let retryNext = -1;
  let retryAt = 0;
  for (let at = 0; at < text.length; ) {
    if (--budget.steps < 0) return null;
    const wanted = pattern[next];
    const found = text.codePointAt(at)!;
    if (wanted === ANY_MANY) {
      retryNext = ++next;
      retryAt = at;
      if (next === pattern.length) return true;
    } else if (wanted === found || wanted === ANY_ONE) {
      next++;
      at += found > 0xffff ? 2 : 1;
    } else if (retryNext < 0) {
      return false;
    } else {
      next = retryNext;
      retryAt += text.codePointAt(retryAt)! > 0xffff ? 2 : 1;
      at = retryAt;
    }
  }
  while (pattern[next] === ANY_MANY) next++;
  return next === pattern.length;
}

function order(operator: Comparison, a: PropertyValue, b: PropertyValue): boolean {
  // Unlike ===, <= and >= compare a number with a bigint by value.
  if (operator === '=') return a <= b && a >= b;
  return operator === '<' ? a < b : operator === '<=' ? a <= b : operator === '>' ? a > b : a >= b;
}

function isNumber(value: Value): value is number | bigint {
  return typeof value === 'number' || typeof value === 'bigint';
}

function isInteger(value: number | bigint): boolean {
  return typeof value === 'bigint' || Number.isSafeInteger(value);
}
