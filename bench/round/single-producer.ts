/** Measures the loads of a single producer: the light ones for latency, and those that rank the settings by throughput. */
import hdr from 'hdr-histogram-js';
import { milliseconds } from '../../harness/report/format.js';
import type { Progress, StepKinds } from '../../harness/report/progress.js';
import { mean, median, PAIRS_MIN } from '../../harness/statistics.js';
import { environmentLabel } from '../plan/environments.js';
import { type LightLoad, lightLoadsOf, steadyRate } from '../plan/light-loads.js';
import { type BenchPlan, type CellSettings, cellName, durabilityName, referencesOf, windowOf } from '../plan/plan.js';
import {
  isOfMainTable,
  RANKING_ROUNDS,
  type RankingPlan,
  rankedWindow,
  rankingsOf,
  runningEnvironments,
} from '../plan/rankings.js';
import { comparisonsOf, findSetting, isWide, type SettingComparison } from '../result/comparisons.js';
import type { Findings } from '../result/findings.js';
import { canBeDecided, type RankingRound, rankMeasured } from '../result/rankings.js';
import type { LightLoadResult } from '../result/result.js';
import { latencyMs } from '../result/summary.js';
import { producerLimit } from './cell-costs.js';
import type { MeasuredCell } from './round.js';
import { type Measure, measureSteady, noteFaults, steadySteps, withProducers } from './steady-loads.js';

/** The most rounds of the single-writer latency test, which outside the local environment repeats while a confidence interval is wide. */
const LATENCY_ROUNDS_MAX = 5;
/**
 * The rounds that rank acks and flush by throughput are this many times as long as the plan's. Under a full load, a store pauses once as it
 * switches to direct flush, which can take a fifth off a shorter round.
 */
const PIPELINED_ROUND_FACTOR = 1.5;
/** The same for the rounds of small batches, and for those of a p50 at a fixed rate, which have thousands of samples sooner. */
const BRIEF_ROUND_FACTOR = 0.75;
/**
 * A load lasts at least this many writes of the slowest row, one after the other. Behind a long link, a shorter one would consist of its
 * start and its end.
 */
const WRITES_PER_ROUND = 10;
const STEADY = 'timing a producer and a consumer';

/** Estimated time to set up a ranking's measurement and to verify its records. */
const SETUP_SECONDS = 0.25;

const STEP_NAMES: Readonly<Record<RankingPlan['subject'], string>> = {
  durability: 'timing a producer that waits for each record',
  pipelined: 'timing a producer that does not wait',
  'small-batches': "timing a producer with Java's rules",
  batch: 'timing each batch size',
  compression: 'timing each codec',
};

/** A setting that is in several rankings of the same load is measured once, so that all tables agree on it. */
function loadKey({ subject }: RankingPlan, cell: CellSettings): string {
  return `${subject === 'durability' ? 'one' : 'pipelined'} ${cellName(cell)}`;
}

function lightKey({ load, settings }: LightLoad): string {
  return `${load} ${cellName(settings)}`;
}

/** Whether a ranking measures this light load in passing. */
function isRanked(plan: BenchPlan, { settings }: LightLoad): boolean {
  const waiting = rankingsOf(plan).find(({ subject }) => subject === 'durability');
  return waiting?.settings.some((one) => cellName(one) === cellName(settings)) === true;
}

/** The length of one measurement. These loads vary little, so a short run gains more from further rounds than from longer ones. */
function secondsOf({ oneChange, seconds }: BenchPlan, subject?: RankingPlan['subject']): number {
  if (subject === 'pipelined') return PIPELINED_ROUND_FACTOR * seconds;
  if (subject === 'small-batches') return BRIEF_ROUND_FACTOR * seconds;
  return oneChange ? seconds / 2 : seconds;
}

function steadySeconds({ oneChange, seconds }: BenchPlan): number {
  return oneChange ? BRIEF_ROUND_FACTOR * seconds : seconds;
}

function lightsOf(plan: BenchPlan, kind: LightLoad['load']): LightLoad[] {
  return lightLoadsOf(plan).filter(({ load }) => load === kind);
}

function stepSeconds(plan: BenchPlan, subject?: RankingPlan['subject']): number {
  return secondsOf(plan, subject) + plan.warmUpSeconds + SETUP_SECONDS;
}

/** The steps that `SingleProducer` reports to the progress line. */
export function singleProducerSteps(plan: BenchPlan): StepKinds {
  const each = (subject?: RankingPlan['subject']): number => stepSeconds(plan, subject);
  const loads = rankingsOf(plan).map(({ subject, settings }) => [
    STEP_NAMES[subject],
    { count: RANKING_ROUNDS.min, expectedSeconds: each(subject) * settings.length },
  ]);
  return {
    light: { count: lightsOf(plan, 'one').filter((light) => !isRanked(plan, light)).length, expectedSeconds: each() },
    [STEADY]: steadySteps({ ...plan, seconds: steadySeconds(plan) }, lightsOf(plan, 'steady').length),
    ...Object.fromEntries(loads),
  };
}

/** Each method measures only what `Findings` does not hold yet, so a resumed run can call the same methods as a new run. */
export class SingleProducer {
  readonly #plan: BenchPlan;
  readonly #findings: Findings;
  readonly #progress: Progress;
  readonly #measure: Measure;
  readonly #lights: readonly LightLoad[];
  /** The light loads with a single record in flight. */
  readonly #writers: readonly LightLoad[];

  constructor(plan: BenchPlan, findings: Findings, progress: Progress, measure: Measure) {
    this.#plan = plan;
    this.#findings = findings;
    this.#progress = progress;
    this.#measure = measure;
    this.#lights = lightLoadsOf(plan);
    this.#writers = this.#lights.filter(({ load }) => load === 'one');
  }

  /** Measures a round of the rankings in the table of acks and flush. @param round counted from 1 */
  async rankDurabilities(round: number): Promise<void> {
    for (const ranking of rankingsOf(this.#plan).filter(isOfMainTable)) await this.#rankingRound(ranking, round);
  }

  /** Measures a round of all rankings. @param round counted from 1 */
  async rankAll(round: number): Promise<void> {
    await this.rankDurabilities(round);
    for (const ranking of rankingsOf(this.#plan)) await this.#rankingRound(ranking, round);
  }

  /** Measures further rounds of each ranking that they can decide. @param hasTime whether the run can afford that many more seconds */
  async settleDoubts(hasTime: (seconds: number) => boolean): Promise<void> {
    for (const ranking of rankingsOf(this.#plan).filter(({ subject }) => subject !== 'durability')) {
      const seconds = ranking.settings.length * this.#longEnough(stepSeconds(this.#plan, ranking.subject));
      const isInDoubt = (): boolean =>
        this.#findings.rankings.some((one) => one.subject === ranking.subject && canBeDecided(one));
      for (
        let round = RANKING_ROUNDS.min + 1;
        round <= RANKING_ROUNDS.max && isInDoubt() && hasTime(seconds);
        round += 1
      )
        await this.#rankingRound(ranking, round);
    }
  }

  /**
   * Measures the latency with one record in flight, for the settings whose latency no ranking has measured.
   * @param hasTime whether the run can afford that many more seconds here
   */
  async timeWriters(hasTime: (seconds: number) => boolean): Promise<void> {
    for (const light of this.#writers) if (this.#found(light) === undefined) await this.#light(light);
    const { extraRounds, oneChange } = this.#plan;
    if (!extraRounds && !oneChange) return;
    const repeated = this.#writers.filter(
      (light) =>
        this.#found(light)!.roundsP50Ms?.length === 1 && (oneChange || light.settings.environment !== undefined),
    );
    const needsMore = ({ settings, decision }: SettingComparison): boolean =>
      findSetting(repeated, settings) !== undefined && isWide(decision!, PAIRS_MIN);
    for (let done = 1; done < (oneChange ? 2 : LATENCY_ROUNDS_MAX); done += 1) {
      const { cells, lightLoads } = this.#findings;
      // A short run's summary does not show these rounds, so they are skipped if the time is needed for rounds that it does show.
      if (oneChange && !hasTime(repeated.length * this.#plan.seconds)) break;
      if (done >= PAIRS_MIN && !(hasTime(0) && comparisonsOf(this.#plan, cells, lightLoads).some(needsMore))) break;
      for (const light of repeated.reverse()) await this.#light(light);
    }
  }

  async timeSteadyLoads(): Promise<void> {
    const plan = this.#plan;
    const steady = this.#lights.filter(({ load }) => load === 'steady');
    if (steady.every((light) => this.#found(light) !== undefined)) return;
    const settings = steady.map((light) => light.settings);
    const sizing = plan.mainTableOnly ? settings : referencesOf(plan);
    const peaks = sizing.flatMap((one) => findSetting(this.peaks(), one)?.recordsPerSecond ?? []);
    const recordBytes = Math.max(...settings.map((one) => one.recordBytes));
    const ratePerSecond = plan.ratePerSecond ?? steadyRate(recordBytes, Math.min(...peaks));
    const loads = { plan: { ...plan, seconds: steadySeconds(plan) }, settings, ratePerSecond, kind: STEADY };
    for (const result of await measureSteady(loads, this.#measure, this.#findings, this.#progress)) this.#keep(result);
  }

  /**
   * The peak rates from which the rates of lighter loads are derived. A run with a 'pipelined' ranking uses that ranking's first round, so
   * that later rounds do not change them.
   */
  peaks(): { readonly settings: CellSettings; readonly recordsPerSecond: number }[] {
    const pipelined = this.#findings.rankings.find(({ subject }) => subject === 'pipelined');
    if (pipelined) return pipelined.rows.map(({ settings, rates }) => ({ settings, recordsPerSecond: rates[0]! }));
    return this.#findings.cells.map(({ settings, rounds }) => ({
      settings,
      recordsPerSecond: median(rounds.map((round) => round.recordsPerSecond)),
    }));
  }

  async #rankingRound(ranking: RankingPlan, round: number): Promise<void> {
    const { subject, settings } = ranking;
    const due = settings.filter((cell) => this.#roundsOf(ranking, cell).length < round);
    const name = `${STEP_NAMES[subject]}, round ${round}`;
    if (due.length > 0) this.#progress.begin(name);
    for (const cell of round % 2 === 1 ? due.toReversed() : due) {
      const window = windowOf({ ...this.#plan, window: rankedWindow(ranking, cell) }, cell);
      const measured = await this.#load(`${cellName(cell)}, ${name}`, cell, window, subject);
      const light = findSetting(this.#writers, cell);
      if (subject === 'durability' && light !== undefined) this.#addLatency(light, measured);
      const { recordsPerSecond, compressionRatio, recordsPerBatch } = measured;
      const limitedBy = producerLimit({ environments: runningEnvironments(this.#plan), window }, cell, measured);
      this.#findings.rankingRounds[loadKey(ranking, cell)] = [
        ...this.#roundsOf(ranking, cell),
        {
          recordsPerSecond,
          compressionRatio,
          ...(recordsPerBatch && { recordsPerBatch }),
          ...(limitedBy && { limitedBy }),
        },
      ];
    }
    if (due.length > 0)
      this.#progress.end(STEP_NAMES[subject], name, `${due.length} setting${due.length === 1 ? '' : 's'}`);
    this.#findings.rankings = rankMeasured(rankingsOf(this.#plan), (one, cell) => this.#roundsOf(one, cell));
  }

  #roundsOf(ranking: RankingPlan, cell: CellSettings): readonly RankingRound[] {
    return this.#findings.rankingRounds[loadKey(ranking, cell)] ?? [];
  }

  #found(light: LightLoad): LightLoadResult | undefined {
    return this.#findings.lightLoads.find((one) => lightKey(one) === lightKey(light));
  }

  /** Adds or replaces a light load's result. The results stay in the plan's order. */
  #keep(result: LightLoadResult): void {
    this.#findings.lightLoads = this.#lights.flatMap((light) =>
      lightKey(light) === lightKey(result) ? result : (this.#found(light) ?? []),
    );
  }

  async #light(light: LightLoad): Promise<void> {
    const { settings } = light;
    const plan = this.#plan;
    const name = plan.oneChange
      ? `timing one write with ${durabilityName(settings)}, ${environmentLabel(settings.environment)}`
      : `${cellName(settings)}, one record at a time`;
    this.#progress.begin(name);
    const measured = await this.#load(name, settings, 1);
    if (this.#found(light) === undefined)
      this.#progress.end(
        'light',
        name,
        plan.oneChange
          ? `${milliseconds(measured.p50Ms)} ms`
          : `p50 ${milliseconds(measured.p50Ms)} ms, p99 ${milliseconds(measured.p99Ms)} ms`,
      );
    this.#addLatency(light, measured);
  }

  #addLatency(light: LightLoad, { latency, p50Ms, perRecord }: MeasuredCell): void {
    const { writerLatencies } = this.#findings;
    const earlier = writerLatencies[lightKey(light)];
    if (earlier !== undefined) latency.add(hdr.decodeFromCompressedBase64(earlier, 32));
    writerLatencies[lightKey(light)] = hdr.encodeIntoCompressedBase64(latency);
    const roundsP50Ms = [...(this.#found(light)?.roundsP50Ms ?? []), p50Ms];
    this.#keep({
      ...light,
      ...latencyMs(latency),
      roundsP50Ms,
      p50Ms: Math.exp(mean(roundsP50Ms.map(Math.log))),
      ...(perRecord && { perRecord }),
    });
  }

  async #load(
    name: string,
    cell: CellSettings,
    window: number,
    subject?: RankingPlan['subject'],
  ): Promise<MeasuredCell> {
    const environments = runningEnvironments(this.#plan);
    // A question's --rate belongs to its steady load alone.
    const { ratePerSecond: _, ...closedLoop } = this.#plan;
    const usualSeconds = secondsOf(this.#plan, subject);
    const isThroughput = subject !== undefined && subject !== 'durability';
    const timing = isThroughput
      ? { seconds: this.#longEnough(usualSeconds), countsReplicated: true }
      : { seconds: usualSeconds };
    const measured = await this.#measure(
      { ...closedLoop, ...timing, environments, window },
      withProducers(this.#plan, cell),
    );
    noteFaults(name, measured, this.#findings);
    return measured;
  }

  /** Extends a round by what the first round of single writes has shown, so that all rows and all later rounds get the same length. */
  #longEnough(seconds: number): number {
    if (!this.#plan.oneChange) return seconds;
    const writesMs = this.#findings.lightLoads.flatMap(({ roundsP50Ms }) => roundsP50Ms?.[0] ?? []);
    return Math.max(seconds, (WRITES_PER_ROUND * Math.max(0, ...writesMs)) / 1000);
  }
}
