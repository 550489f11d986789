/** What the flags of `varve torture` may say, and what is answered to anything else. */
import { InvalidArgumentError } from 'commander';
import { VarveError } from '../src/errors.js';

export const MAX_SEED = 2 ** 32 - 1;
const UNITS_MS: Readonly<Record<string, number>> = { '': 1000, s: 1000, m: 60_000, h: 3_600_000 };

/** Leaves room for those after it. */
export function newSeed(): number {
  return Math.floor(Math.random() * 2 ** 31);
}

/** A whole number, decimal or 0x…, for one of commander's options. */
export function number(min: number, max: number): (text: string) => number {
  return (text) => {
    const value = /^(\d+|0x[\da-f]+)$/i.test(text) ? Number(text) : Number.NaN;
    if (value >= min && value <= max) return value;
    throw new InvalidArgumentError(`give a whole number from ${min} to ${max}.`);
  };
}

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
  return text === 'none' ? [] : text.split(',').map(number(1, Number.MAX_SAFE_INTEGER));
}

/** Some of these names, separated by commas. */
export function someOf<Name extends string>(names: readonly Name[]): (text: string) => Name[] {
  return (text) =>
    text.split(',').map((word) => {
      const name = names.find((each) => each === word);
      if (name === undefined) throw new InvalidArgumentError(`"${word}" is none of ${names.join(', ')}.`);
      return name;
    });
}

export function decimal(text: string): number {
  if (/^\d+(\.\d+)?$/.test(text)) return Number(text);
  throw new InvalidArgumentError('give a number of seconds.');
}

/** @returns milliseconds */
export function positiveTimeOf(text: string): number {
  const time = timeOf(text);
  if (time > 0) return time;
  throw new InvalidArgumentError('give a time above 0: 90s, 10m or 2h.');
}

/** @returns milliseconds */
export function timeOf(text: string): number {
  const [, amount, unit] = /^(\d+(?:\.\d+)?)([smh]?)$/.exec(text) ?? [];
  if (amount === undefined) throw new InvalidArgumentError('give a time: 90s, 10m or 2h.');
  return Number(amount) * UNITS_MS[unit!]!;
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

/** One seed, a range, new ones as long as there is time, or one new one. @throws VarveError INVALID_CONFIG for two of these at once */
export function seedsFrom({ seed, seeds, budget }: SeedFlags): SeedRange {
  if (seed !== undefined && seeds !== undefined)
    throw new VarveError('INVALID_CONFIG', '--seed and --seeds exclude each other: give one of them');
  const budgetMs = budget ?? Number.POSITIVE_INFINITY;
  const first = seed ?? seeds?.[0] ?? newSeed();
  const last = seeds?.[1] ?? (seed === undefined && budget !== undefined ? MAX_SEED : first);
  return { first, last, budgetMs };
}
