/**
 * The few statistics a benchmark of three to ten rounds can carry honestly: the median, what it lies between, and whether
 * two things measured in the same rounds differ at all. What is quoted is never a mean: one hiccup of a shared machine
 * would be in it.
 */
import { extent, mean, median, quantile, sampleVariance, tTestTwoSample } from 'simple-statistics';
import { Prng } from './prng.js';

export { mean, median, quantile };

export interface Spread {
  readonly median: number;
  readonly min: number;
  readonly max: number;
  readonly count: number;
}

/** `undefined` for no values. */
export function spread(values: readonly number[]): Spread | undefined {
  if (values.length === 0) return undefined;
  const [min, max] = extent(values);
  return { median: median(values), min, max, count: values.length };
}

export interface Interval {
  readonly low: number;
  readonly high: number;
}

const RESAMPLES = 1000;

/** 95 % bootstrap interval of the median (percentile method), reproducible by its seed. */
export function bootstrapMedian(values: readonly number[], seed: number): Interval {
  if (values.length === 0) throw new RangeError('an interval of no values');
  const random = randomFrom(seed);
  const medians = Array.from({ length: RESAMPLES }, () =>
    median(values.map(() => values[Math.floor(random() * values.length)] as number)),
  );
  return { low: quantile(medians, 0.025), high: quantile(medians, 0.975) };
}

/** Fewer differences than this have no spread to hold them against. */
export const PAIRS_MIN = 3;

/** Two things are told apart when they would differ so much by chance in less than one of a hundred comparisons. */
export const SIGNIFICANT = 0.01;

export interface PairComparison {
  /** Median of the ratios. */
  readonly ratio: number;
  readonly interval: Interval;
  /** How likely it is that two equal things differ so much. */
  readonly chance: number;
  readonly verdict: 'higher' | 'lower' | 'not distinguishable';
}

/**
 * Compares two things measured in the same rounds by their ratio in each round, which takes the machine's slow and fast
 * spells out.
 */
export function comparePairs(values: readonly number[], references: readonly number[], seed: number): PairComparison {
  if (values.length !== references.length) throw new RangeError('pairs want as many references as values');
  const ratios = values.map((value, i) => value / (references[i] as number));
  const ratio = median(ratios);
  const chance = chanceOfNoDifference(ratios.map(Math.log));
  const isTold = chance < SIGNIFICANT && ratio !== 1;
  const verdict = isTold ? (ratio > 1 ? 'higher' : 'lower') : 'not distinguishable';
  return { ratio, interval: bootstrapMedian(ratios, seed), chance, verdict };
}

/** Cut off at either end: a hiccup in one round of five or more decides nothing. */
const TRIMMED = 0.2;

/**
 * How likely differences lie so far to one side if there is none: the t-test of the trimmed mean (Tukey & McLaughlin 1963).
 * Tests that only count signs or ranks can't tell anything from five rounds, however far apart they are.
 */
export function chanceOfNoDifference(differences: readonly number[]): number {
  const n = differences.length;
  if (n < PAIRS_MIN) return 1;
  const sorted = [...differences].sort((a, b) => a - b);
  const cut = Math.floor(TRIMMED * n);
  const kept = sorted.slice(cut, n - cut);
  const [low, high] = [kept[0] as number, kept.at(-1) as number];
  const middle = mean(kept);
  const winsorized = sorted.map((value) => Math.min(high, Math.max(low, value)));
  const variance = sampleVariance(winsorized);
  if (variance === 0) return middle === 0 ? 1 : 0;
  const t = (Math.abs(middle) * (kept.length / n) * Math.sqrt(n)) / Math.sqrt(variance);
  return studentTail(t, kept.length - 1);
}

/**
 * How likely the means of two sets lie so far apart if nothing differs: Student's t-test, which can tell something from three values of each.
 * No test of ranks can: chance puts three above three others, or below them, in every tenth case.
 */
export function chanceOfEqualMeans(values: readonly number[], others: readonly number[]): number {
  if (mean(values) === mean(others)) return 1;
  return studentTail(Math.abs(tTestTwoSample(values, others, 0) ?? 0), values.length + others.length - 2);
}

/** P(|T| > t) for whole degrees of freedom (Abramowitz & Stegun 26.7.3 and 26.7.4); simple-statistics has no t distribution. */
export function studentTail(t: number, degrees: number): number {
  const angle = Math.atan(t / Math.sqrt(degrees));
  const [sin, cos] = [Math.sin(angle), Math.cos(angle)];
  const isOdd = degrees % 2 === 1;
  let term = isOdd ? cos : 1;
  let sum = degrees === 1 ? 0 : term;
  for (let k = isOdd ? 3 : 2; k <= degrees - 2; k += 2) {
    term *= (cos * cos * (k - 1)) / k;
    sum += term;
  }
  const within = isOdd ? (2 / Math.PI) * (angle + sin * sum) : sin * sum;
  return Math.min(1, Math.max(0, 1 - within));
}

/** Uniform in [0, 1), from a 32-bit seed. */
export function randomFrom(seed: number): () => number {
  const prng = new Prng(seed);
  return () => prng.next();
}
