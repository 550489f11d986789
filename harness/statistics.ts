/**
 * The statistics of the benchmark: medians for single figures, and Student's t for every comparison. Ratios are compared as
 * logarithms, so that a factor weighs the same up and down.
 */
import { bisect, extent, mean, median, quantile, sampleVariance, sum } from 'simple-statistics';
import { Prng } from './prng.js';

export { mean, median, quantile, sum };

export interface Spread {
  readonly median: number;
  readonly min: number;
  readonly max: number;
  readonly count: number;
}

/** The median and extremes of the values; undefined if there are none. */
export function spread(values: readonly number[]): Spread | undefined {
  if (values.length === 0) return undefined;
  const [min, max] = extent(values);
  return { median: median(values), min, max, count: values.length };
}

export interface Interval {
  readonly low: number;
  readonly high: number;
}

/** The fewest pairs from which a variance is estimated. */
export const PAIRS_MIN = 3;

/** The significance level. */
export const SIGNIFICANT = 0.01;

export interface Estimate {
  readonly ratio: number;
  /** Confidence interval; from 0 to infinity if the noise is not known. */
  readonly interval: Interval;
  /** The p-value. */
  readonly chance: number;
}

/** The estimated variance of single measurements, with its degrees of freedom. */
export interface Noise {
  readonly variance: number;
  readonly degrees: number;
}

/** @param difference a difference of logarithms @param weight the variance of the difference ÷ the variance of the noise */
export function estimate(
  difference: number,
  { variance, degrees }: Noise,
  weight: number,
  confidence = 0.95,
): Estimate {
  const ratio = Math.exp(difference);
  if (degrees < 1) return { ratio, interval: { low: 0, high: Number.POSITIVE_INFINITY }, chance: 1 };
  const error = Math.sqrt(variance * weight);
  const margin = Math.exp(error * bisect((t) => studentTail(t, degrees) - (1 - confidence), 0, 1e4, 100, 1e-9));
  const chance = difference === 0 ? 1 : studentTail(Math.abs(difference) / error, degrees);
  return { ratio, interval: { low: ratio / margin, high: ratio * margin }, chance };
}

/** Pools the variance of small samples, which each estimate it poorly. */
export function pooledNoise(samples: readonly (readonly number[])[]): Noise {
  const several = samples.filter(({ length }) => length > 1);
  const degrees = sum(several.map(({ length }) => length - 1));
  return { variance: sum(several.map((one) => sampleVariance(one) * (one.length - 1))) / degrees, degrees };
}

/** Compares the means of two independent samples of logarithms. */
export function compareSamples(
  values: readonly number[],
  references: readonly number[],
  noise = pooledNoise([values, references]),
  confidence?: number,
): Estimate {
  return estimate(mean(values) - mean(references), noise, 1 / values.length + 1 / references.length, confidence);
}

/** The fraction trimmed at each end, so that one outlier in five or more rounds has no effect. */
const TRIMMED = 0.2;

/** The trimmed mean of the ratios' logarithms, with its t interval (Tukey & McLaughlin 1963). */
export function typicalRatio(ratios: readonly number[], confidence?: number): Estimate {
  const n = ratios.length;
  const sorted = ratios.map(Math.log).sort((a, b) => a - b);
  const cut = Math.floor(TRIMMED * n);
  const kept = sorted.slice(cut, n - cut);
  const winsorized = sorted.map((value) => Math.min(kept.at(-1)!, Math.max(kept[0]!, value)));
  const noise = { variance: pooledNoise([winsorized]).variance, degrees: n < PAIRS_MIN ? 0 : kept.length - 1 };
  return estimate(mean(kept), noise, (n - 1) / (kept.length * (kept.length - 1)), confidence);
}

export interface PairComparison extends Estimate {
  readonly verdict: 'higher' | 'lower' | 'not distinguishable';
}

/** A paired comparison by per-round ratios, which cancels drift in machine speed. */
export function comparePairs(ratios: readonly number[]): PairComparison {
  const found = typicalRatio(ratios);
  const side = found.ratio > 1 ? 'higher' : 'lower';
  return { ...found, verdict: found.chance < SIGNIFICANT ? side : 'not distinguishable' };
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

/** Returns a generator of uniform random numbers in [0, 1), from a 32-bit seed. */
export function randomFrom(seed: number): () => number {
  const prng = new Prng(seed);
  return () => prng.next();
}
