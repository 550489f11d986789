/** Parsers for the flags of `varve torture`. */
import { InvalidArgumentError } from 'commander';
import { VarveError } from '../src/errors/errors.js';
import { argument, integerArgument } from '../src/input/argument.js';
import { parseChoice, parseDuration, parseList } from '../src/input/values.js';

export const MAX_SEED = 2 ** 32 - 1;

/** A new seed, below 2^31 to leave room for consecutive seeds. */
export function newSeed(): number {
  return Math.floor(Math.random() * 2 ** 31);
}

/** A Commander option parser for a decimal or hexadecimal (0x…) integer. */
export const number = integerArgument;

export const listOf = argument(parseList);

export const seedOf = number(0, MAX_SEED);

export function rangeOf(text: string): [number, number] {
  const [first, last, ...rest] = text.split('..');
  if (first === undefined || last === undefined || rest.length > 0) throw notARange();
  const range: [number, number] = [seedOf(first), seedOf(last)];
  if (range[0] > range[1]) throw notARange();
  return range;
}

function notARange(): InvalidArgumentError {
  return new InvalidArgumentError('give the first and the last seed: 1..10000.');
}

export function numbersOf(text: string): number[] {
  return text === 'none' ? [] : listOf(text).map(number(1, Number.MAX_SAFE_INTEGER));
}

/** Parses a comma-separated subset of `names`. */
export function someOf<Name extends string>(names: readonly Name[]): (text: string) => Name[] {
  return (text) => listOf(text).map((word) => oneOf(names)(word));
}

export function oneOf<Name extends string>(names: readonly Name[]): (text: string) => Name {
  return argument((text) => parseChoice(text, names));
}

/** A duration in seconds, which is also the unit of a number without one. */
export const secondsOf = argument((text) => parseDuration(text, 's'));

/** Parses a positive duration. @returns milliseconds */
export function positiveTimeOf(text: string): number {
  const time = timeOf(text);
  if (time > 0) return time;
  throw new InvalidArgumentError('give a time above 0: 90s, 10m or 2h.');
}

/** Parses a duration. @returns milliseconds */
export function timeOf(text: string): number {
  return secondsOf(text) * 1000;
}

export interface SeedFlags {
  readonly seed?: number;
  readonly seeds?: readonly [first: number, last: number];
  readonly budget?: number;
}

export interface SeedRange {
  readonly first: number;
  readonly last: number;
  readonly budgetMs: number;
}

/**
 * Selects one seed, a range, random seeds until the budget ends, or one random seed. @throws VarveError INVALID_CONFIG for
 * conflicting flags
 */
export function seedsFrom({ seed, seeds, budget }: SeedFlags): SeedRange {
  if (seed !== undefined && seeds !== undefined)
    throw new VarveError('INVALID_CONFIG', '--seed and --seeds are mutually exclusive');
  const budgetMs = budget ?? Number.POSITIVE_INFINITY;
  const first = seed ?? seeds?.[0] ?? newSeed();
  const last = seeds?.[1] ?? (seed === undefined && budget !== undefined ? MAX_SEED : first);
  return { first, last, budgetMs };
}
