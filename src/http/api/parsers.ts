/** Checks the fields of a request. A query has only strings, so numbers and booleans may be given as text. */
import { VarveError } from '../../errors/errors.js';
import type { HeaderValue, Payload } from './contract.js';
import { integer as integerRule, isInteger } from '../../errors/arguments.js';

/** @param name the field's name, for the error message @throws VarveError INVALID_ARGUMENT */
export type Parser<T> = (value: unknown, name: string) => T;
export type Fields<T> = { readonly [Name in keyof T]-?: Parser<T[Name]> };

const MAX_HEADERS = 1000;
const HEADER_NAME_BYTES = 255;

export function invalid(name: string, value: unknown, expected: string): VarveError {
  if (value === undefined) return new VarveError('INVALID_ARGUMENT', `${name} is missing: expected ${expected}`);
  const given = typeof value === 'object' && value !== null ? '' : ` ${JSON.stringify(value).slice(0, 100)}`;
  return new VarveError('INVALID_ARGUMENT', `invalid ${name}${given}: expected ${expected}`);
}

export function text(maxLength = Number.POSITIVE_INFINITY): Parser<string> {
  return (value, name) => {
    // Half of a surrogate pair has no UTF-8 form.
    if (typeof value !== 'string' || /\p{Surrogate}/u.test(value)) throw invalid(name, value, 'a Unicode string');
    if (value.length > maxLength) throw invalid(name, value, `at most ${maxLength} characters`);
    return value;
  };
}

export function integer(min: number, max = Number.MAX_SAFE_INTEGER): Parser<number> {
  return (value, name) => {
    const number = typeof value === 'string' && /^-?\d+$/.test(value) ? Number(value) : value;
    if (isInteger(number, min, max)) return number;
    throw invalid(name, value, integerRule(min, max).expected);
  };
}

export const flag: Parser<boolean> = (value, name) => {
  if (value === true || value === 'true') return true;
  if (value === false || value === 'false') return false;
  throw invalid(name, value, 'true or false');
};

export function oneOf<const Choice extends string>(...choices: readonly Choice[]): Parser<Choice> {
  return (value, name) => {
    if (choices.includes(value as Choice)) return value as Choice;
    throw invalid(name, value, `one of ${choices.join(', ')}`);
  };
}

export function optional<T>(parse: Parser<T>): Parser<T | undefined> {
  return (value, name) => (value === undefined ? undefined : parse(value, name));
}

export function nullable<T>(parse: Parser<T>): Parser<T | null> {
  return (value, name) => (value === null ? null : parse(value, name));
}

export function listOf<T>(parse: Parser<T>, maxLength: number): Parser<T[]> {
  return (value, name) => {
    if (!Array.isArray(value) || value.length > maxLength) throw invalid(name, value, `a list of at most ${maxLength}`);
    return value.map((item, i) => parse(item, `${name}[${i}]`));
  };
}

/** A parser for an object, which refuses unknown fields and leaves out absent ones. */
export function object<T>(fields: Fields<T>): Parser<T> {
  const names = Object.keys(fields);
  return (value, name) => {
    const given = plainObject(value, name);
    const unknown = Object.keys(given).find((key) => !names.includes(key));
    if (unknown !== undefined) throw invalid(`field of ${name}`, unknown, names.join(', ') || 'none');
    const prefix = name === 'request' ? '' : `${name}.`;
    const entries = names.map((key) => [key, fields[key as keyof T](given[key], prefix + key)]);
    return Object.fromEntries(entries.filter(([, parsed]) => parsed !== undefined));
  };
}

export function headersOf<T>(parse: Parser<T>): Parser<Record<string, T>> {
  return (value, name) => {
    const entries = Object.entries(plainObject(value, name));
    if (entries.length > MAX_HEADERS) throw invalid(name, value, `at most ${MAX_HEADERS}`);
    return Object.fromEntries(
      entries.map(([key, item]) => {
        const isLong = Buffer.byteLength(text()(key, `name in ${name}`)) > HEADER_NAME_BYTES;
        if (isLong) throw invalid(`name in ${name}`, key, `at most ${HEADER_NAME_BYTES} bytes`);
        return [key, parse(item, `${name}.${key}`)];
      }),
    );
  };
}

export const headerValue: Parser<HeaderValue> = (value, name) => {
  if (typeof value === 'boolean' || Number.isFinite(value)) return value as HeaderValue;
  if (typeof value === 'string') return text()(value, name);
  throw invalid(name, value, 'a string, a number or a boolean');
};

const PAYLOAD = object<Payload>({ encoding: oneOf('utf8', 'base64'), data: text() });

export const payload: Parser<Payload> = (value, name) => {
  const { encoding, data } = PAYLOAD(value, name);
  // Node.js silently skips invalid base64, so check the round trip.
  const isWrong = encoding === 'base64' && Buffer.from(data, 'base64').toString('base64') !== data;
  if (isWrong) throw invalid(`${name}.data`, data, 'base64 with padding');
  return { encoding, data };
};

/** The name of a topic, queue, exchange or group. The longest is Kafka's group id. */
export const resourceName = text(32_767);

export function plainObject(value: unknown, name: string): Record<string, unknown> {
  if (typeof value !== 'object' || value === null || Array.isArray(value)) throw invalid(name, value, 'an object');
  return value as Record<string, unknown>;
}
