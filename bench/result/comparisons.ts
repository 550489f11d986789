/**
 * Measures how one change of acks, flush, batch size or codec affects throughput, as the per-round ratio of the
 * changed setting to the reference setting.
 *
 * Each change is also judged on the metric that it is meant to improve, chosen before the run: see `Decision`.
 *
 * A comparison is repeated while its confidence interval is wide. Stopping at the first significant result would
 * favour chance findings, and the intervals would be wrong more often than their confidence level states.
 */
import {
  compareSamples,
  estimate,
  type Interval,
  type Noise,
  pooledNoise,
  typicalRatio,
} from '../../harness/statistics.js';
import { type BenchPlan, type CellSettings, cellName, changesOf, referencesOf } from '../plan/plan.js';
import type { CellRound, LightLoadResult } from './result.js';

/** The confidence level. With eight comparisons in a run, one of the usual 95 % intervals would be wrong in every third run. */
export const CONFIDENCE = 0.99;
/** Two settings count as equally fast if their ratio is between this factor and its inverse. */
export const SAME_WITHIN = 1.1;
/** The minimum number of paired measurements before a comparison may stop. Fewer may lie close together by luck. */
const PAIRS_TO_STOP = 10;

export interface PairedRatio {
  readonly ratio: number;
  /** The confidence interval; absent with too few paired measurements. */
  readonly interval?: Interval;
  readonly pairs: number;
  /** 'same' means within 10 %, even if a smaller difference is statistically significant. */
  readonly verdict: 'faster' | 'slower' | 'same' | 'undecided';
}

/**
 * The comparison that decides on a setting: acks=1 and flush modes are judged by one writer's latency, codecs by the bytes sent and
 * stored, and other settings by throughput.
 */
export interface Decision extends Omit<PairedRatio, 'verdict'> {
  readonly quantity: 'latency' | 'bytes' | 'throughput';
  readonly verdict: 'higher' | 'lower' | 'same' | 'undecided';
}

/** Compares one setting with the reference setting. The inherited ratio and verdict refer to throughput. */
export interface SettingComparison extends PairedRatio {
  /** The comparison that decides on this setting. Absent in the results of earlier releases. */
  readonly decision?: Decision;
  readonly settings: CellSettings;
  readonly reference: CellSettings;
}

type MeasuredRound = Pick<CellRound, 'round' | 'recordsPerSecond'> & Partial<CellRound>;
type OneWriter = Pick<LightLoadResult, 'settings' | 'roundsP50Ms'>;

interface MeasuredSetting {
  readonly settings: CellSettings;
  readonly rounds: readonly MeasuredRound[];
}

/** @param noise the noise in the logarithm of one ratio. Default: estimated from the ratios */
export function pairedRatio(ratios: readonly number[], noise?: Noise): PairedRatio {
  const typical = typicalRatio(ratios, CONFIDENCE);
  const { ratio, interval } = noise ? estimate(Math.log(typical.ratio), noise, 1 / ratios.length, CONFIDENCE) : typical;
  return { ratio, ...(interval.low > 0 && { interval }), pairs: ratios.length, verdict: verdictOf(interval) };
}

function verdictOf({ low, high }: Interval): PairedRatio['verdict'] {
  if (low > 1 / SAME_WITHIN && high < SAME_WITHIN) return 'same';
  if (low > 1) return 'faster';
  return high < 1 ? 'slower' : 'undecided';
}

/**
 * Whether a confidence interval needs more measurements. It is narrow enough once its high ÷ low is at most
 * `SAME_WITHIN` or the measured ratio. The ratio only matters when it is far beyond the verdict's threshold.
 */
export function isWide({ ratio, interval, pairs }: Omit<PairedRatio, 'verdict'>, pairsToStop = PAIRS_TO_STOP): boolean {
  if (interval === undefined || pairs < pairsToStop) return true;
  return interval.high / interval.low > Math.max(SAME_WITHIN, ratio, 1 / ratio);
}

/** Compares the settings with the reference. Empty at a fixed rate, where all settings have the same throughput. */
export function comparisonsOf(
  plan: BenchPlan,
  cells: readonly MeasuredSetting[],
  lightLoads: readonly OneWriter[] = [],
): SettingComparison[] {
  if (plan.ratePerSecond !== undefined) return [];
  return referencesOf(plan).flatMap((reference) =>
    Object.values(changesOf(plan, reference))
      .flat()
      .flatMap((settings) => {
        const ratios = ratiosOf(cells, settings, reference);
        if (ratios.length === 0) return [];
        const isShort = plan.oneChange && ratios.length < PAIRS_TO_STOP;
        const throughput = pairedRatio(ratios, isShort ? sharedNoise(cells, settings, reference) : undefined);
        const decision =
          settings.compression === reference.compression
            ? latencyDecision(lightLoads, settings, reference)
            : bytesDecision(cells, settings, reference);
        return { settings, reference, ...throughput, decision: decision ?? decided('throughput', throughput) };
      }),
  );
}

function decided(quantity: Decision['quantity'], { verdict, ...figures }: PairedRatio): Decision {
  return { quantity, ...figures, verdict: verdict === 'faster' ? 'higher' : verdict === 'slower' ? 'lower' : verdict };
}

/** A two-sample t interval of geometric means, with the variance pooled over `pool`. */
function compareRounds(
  values: readonly number[],
  references: readonly number[],
  pool: readonly (readonly number[])[],
): PairedRatio {
  const logs = (sample: readonly number[]): number[] => sample.map(Math.log);
  const { ratio, interval } = compareSamples(logs(values), logs(references), pooledNoise(pool.map(logs)), CONFIDENCE);
  return { ratio, ...(interval.low > 0 && { interval }), pairs: values.length, verdict: verdictOf(interval) };
}

/** Compares two settings by one writer's latency. Undefined for a setting that was not measured repeatedly with one writer. */
function latencyDecision(
  lightLoads: readonly OneWriter[],
  ...pair: [CellSettings, CellSettings]
): Decision | undefined {
  const pool = lightLoads.filter(
    (one) => (one.roundsP50Ms?.length ?? 0) > 1 && one.settings.environment === pair[0].environment,
  );
  const [values, references] = pair.map((settings) => findSetting(pool, settings)?.roundsP50Ms);
  const samples = pool.map(({ roundsP50Ms }) => roundsP50Ms!);
  return values && references && decided('latency', compareRounds(values, references, samples));
}

/** Compares two settings by bytes. Uncompressed sizes do not vary, so only compressed rounds estimate the variance. */
function bytesDecision(cells: readonly MeasuredSetting[], ...pair: [CellSettings, CellSettings]): Decision {
  const sizes = ({ rounds }: MeasuredSetting): number[] =>
    rounds.map(({ compressionRatio = 1 }) => 1 / compressionRatio);
  const [values, references] = pair.map((settings) => sizes(findSetting(cells, settings)!));
  const isCodec = ({ settings }: MeasuredSetting): boolean =>
    settings.compression !== 'none' &&
    cellName({ ...settings, compression: pair[1].compression }) === cellName(pair[1]);
  return decided('bytes', compareRounds(values!, references!, cells.filter(isCodec).map(sizes)));
}

/**
 * Two or three rounds estimate their own variance poorly, so the settings of an environment pool their variances. Settings that saturate
 * an emulated link are much steadier than the rest, and form their own pool.
 */
function sharedNoise(cells: readonly MeasuredSetting[], ...pair: [CellSettings, CellSettings]): Noise {
  const poolOf = ({ settings, rounds }: MeasuredSetting): string =>
    `${settings.environment} ${rounds.every(({ limitedBy }) => limitedBy === 'network')}`;
  const pools = pair.map((settings) => poolOf(findSetting(cells, settings)!));
  const [a, b] = pools.map((pool) =>
    pooledNoise(
      cells
        .filter((cell) => poolOf(cell) === pool)
        .map(({ rounds }) => rounds.map((one) => Math.log(one.recordsPerSecond))),
    ),
  ) as [Noise, Noise];
  const variance = a.variance + b.variance;
  // Degrees of freedom by the Welch–Satterthwaite equation.
  const degrees = Math.floor(variance ** 2 / (a.variance ** 2 / a.degrees + b.variance ** 2 / b.degrees));
  return { variance, degrees: Number.isNaN(degrees) ? 0 : pools[0] === pools[1] ? a.degrees : degrees };
}

export function findSetting<T extends { readonly settings: CellSettings }>(
  all: readonly T[],
  settings: CellSettings,
): T | undefined {
  const name = cellName(settings);
  return all.find((one) => cellName(one.settings) === name);
}

/** The throughput of `settings` ÷ that of `reference`, in each round that has both. */
export function ratiosOf(cells: readonly MeasuredSetting[], settings: CellSettings, reference: CellSettings): number[] {
  const references = findSetting(cells, reference)?.rounds;
  return (findSetting(cells, settings)?.rounds ?? []).flatMap(({ round, extra, recordsPerSecond }) => {
    const beside = references?.find((one) => one.round === round && one.extra === extra);
    return beside?.recordsPerSecond && recordsPerSecond ? recordsPerSecond / beside.recordsPerSecond : [];
  });
}
