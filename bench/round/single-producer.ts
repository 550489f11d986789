/** Measures the latencies of a single producer under light loads: with one record in flight, and at a fixed rate. */
import hdr from 'hdr-histogram-js';
import { milliseconds } from '../../harness/report/format.js';
import type { Progress, StepKinds } from '../../harness/report/progress.js';
import { mean, median, PAIRS_MIN } from '../../harness/statistics.js';
import { type LightLoad, lightLoadsOf, steadyRate } from '../plan/light-loads.js';
import { hasMainTable, mainRows } from '../plan/main-table.js';
import { type BenchPlan, type CellSettings, cellName, referencesOf } from '../plan/plan.js';
import { comparisonsOf, findSetting, isWide, type SettingComparison } from '../result/comparisons.js';
import type { Findings } from '../result/findings.js';
import type { LightLoadResult } from '../result/result.js';
import { slicedRatesOf } from '../result/sliced-rates.js';
import { latencyMs } from '../result/summary.js';
import type { MeasuredCell } from './round.js';
import { type Measure, measureSteady, noteFaults, steadySteps, withProducers } from './steady-loads.js';

/** The most rounds of the single-writer latency test, which outside the local environment repeats while a confidence interval is wide. */
const LATENCY_ROUNDS_MAX = 5;
/** A short run's rounds of a p50 at a fixed rate are this many times as long as the plan's, since they have thousands of samples sooner. */
const BRIEF_ROUND_FACTOR = 0.75;
const STEADY = 'timing a producer and a consumer';

/** Estimated time to set up a measurement and to verify its records. */
const SETUP_SECONDS = 0.25;

function lightKey({ load, settings }: LightLoad): string {
  return `${load} ${cellName(settings)}`;
}

/** The length of one measurement of single writes, which vary little. */
function writerSeconds({ oneChange, seconds }: BenchPlan): number {
  return oneChange ? seconds / 2 : seconds;
}

function steadySeconds({ oneChange, seconds }: BenchPlan): number {
  return oneChange ? BRIEF_ROUND_FACTOR * seconds : seconds;
}

function lightsOf(plan: BenchPlan, kind: LightLoad['load']): LightLoad[] {
  return lightLoadsOf(plan).filter(({ load }) => load === kind);
}

/** The steps that `SingleProducer` reports to the progress line. */
export function singleProducerSteps(plan: BenchPlan): StepKinds {
  const expectedSeconds = writerSeconds(plan) + plan.warmUpSeconds + SETUP_SECONDS;
  return {
    light: { count: lightsOf(plan, 'one').length, expectedSeconds },
    [STEADY]: steadySteps({ ...plan, seconds: steadySeconds(plan) }, lightsOf(plan, 'steady').length),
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

  /**
   * Measures the latency with one record in flight.
   * @param hasTime whether the run can afford further rounds
   */
  async timeWriters(hasTime: () => boolean): Promise<void> {
    for (const light of this.#writers) if (this.#found(light) === undefined) await this.#light(light);
    if (!this.#plan.extraRounds) return;
    const repeated = this.#writers.filter(
      (light) => this.#found(light)!.roundsP50Ms?.length === 1 && light.settings.environment !== undefined,
    );
    const needsMore = ({ settings, decision }: SettingComparison): boolean =>
      findSetting(repeated, settings) !== undefined && isWide(decision!, PAIRS_MIN);
    for (let done = 1; done < LATENCY_ROUNDS_MAX; done += 1) {
      const { cells, lightLoads } = this.#findings;
      if (done >= PAIRS_MIN && !(hasTime() && comparisonsOf(this.#plan, cells, lightLoads).some(needsMore))) break;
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

  /** The peak rates from which the rates of lighter loads are derived. In a main table, they are those of the producer that does not wait. */
  peaks(): { readonly settings: CellSettings; readonly recordsPerSecond: number }[] {
    const plan = this.#plan;
    if (hasMainTable(plan)) {
      const pipelined = slicedRatesOf(plan, this.#findings.slices).filter(({ writers }) => writers === undefined);
      return mainRows(plan).flatMap((settings) => {
        const found = findSetting(pipelined, settings);
        return found ? { settings, recordsPerSecond: median([...found.rates]) } : [];
      });
    }
    return this.#findings.cells.map(({ settings, rounds }) => ({
      settings,
      recordsPerSecond: median(rounds.map((round) => round.recordsPerSecond)),
    }));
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
    const name = `${cellName(light.settings)}, one record at a time`;
    this.#progress.begin(name);
    const { ratePerSecond: _, ...closedLoop } = this.#plan;
    const plan = { ...closedLoop, seconds: writerSeconds(this.#plan), window: 1 };
    const measured = await this.#measure(plan, withProducers(plan, light.settings));
    noteFaults(name, measured, this.#findings);
    if (this.#found(light) === undefined)
      this.#progress.end(
        'light',
        name,
        `p50 ${milliseconds(measured.p50Ms)} ms, p99 ${milliseconds(measured.p99Ms)} ms`,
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
}
