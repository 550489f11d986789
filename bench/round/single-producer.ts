/** Measures the loads of a single producer: the light ones for latency, and those that rank the settings by throughput. */
import { milliseconds } from '../../harness/report/format.js';
import type { Progress, StepKinds } from '../../harness/report/progress.js';
import { mean, PAIRS_MIN } from '../../harness/statistics.js';
import { environmentLabel } from '../plan/environments.js';
import { type LightLoad, lightLoadsOf, steadyRate } from '../plan/light-loads.js';
import { type BenchPlan, type CellSettings, cellName, durabilityName, referencesOf } from '../plan/plan.js';
import { RANKING_ROUNDS, type RankingPlan, rankingsOf, runningEnvironments } from '../plan/rankings.js';
import { comparisonsOf, findSetting, isWide, type SettingComparison } from '../result/comparisons.js';
import type { Findings } from '../result/findings.js';
import { groupBy } from '../result/losses.js';
import { type RankingRound, rank } from '../result/rankings.js';
import { latencyMs } from '../result/summary.js';
import { isCpuSaturated } from './cell-costs.js';
import type { MeasuredCell } from './round.js';
import { type Measure, measureSteady, noteFaults, steadySteps } from './steady-loads.js';

/** The most rounds of the single-writer latency test, which outside the local environment repeats while a confidence interval is wide. */
const LATENCY_ROUNDS_MAX = 5;
/**
 * The rounds that rank acks and flush by throughput are this many times as long as the plan's. Under a full load, a store pauses once as it
 * switches to direct flush, which can take a fifth off a shorter round.
 */
const PIPELINED_ROUND_FACTOR = 1.5;
const STEADY = 'timing a producer and a consumer';

/** Rankings of the same load share their rounds. */
function loadName({ subject }: RankingPlan): string {
  return `timing a producer that ${subject === 'durability' ? 'waits for each record' : 'does not wait'}`;
}

/** Whether a ranking measures this light load in passing. */
function isRanked(plan: BenchPlan, { settings }: LightLoad): boolean {
  const waiting = rankingsOf(plan).find(({ subject }) => subject === 'durability');
  return waiting?.settings.some((one) => cellName(one) === cellName(settings)) === true;
}

function isPipelined(rankings: readonly RankingPlan[], cell: CellSettings): boolean {
  const pipelined = rankings.find(({ subject }) => subject === 'pipelined');
  return pipelined?.settings.some((one) => cellName(one) === cellName(cell)) === true;
}

function lightsOf(plan: BenchPlan, kind: LightLoad['load']): LightLoad[] {
  return lightLoadsOf(plan).filter(({ load }) => load === kind);
}

/** The steps that `SingleProducer` reports to the progress line. */
export function singleProducerSteps(plan: BenchPlan): StepKinds {
  const seconds = plan.seconds + plan.warmUpSeconds;
  const loads = groupBy(rankingsOf(plan), loadName).map((group) => [
    loadName(group[0]!),
    { count: RANKING_ROUNDS, expectedSeconds: seconds * group.flatMap(({ settings }) => settings).length },
  ]);
  return {
    light: { count: lightsOf(plan, 'one').filter((light) => !isRanked(plan, light)).length, expectedSeconds: seconds },
    [STEADY]: steadySteps(plan, lightsOf(plan, 'steady').length),
    ...Object.fromEntries(loads),
  };
}

export class SingleProducer {
  readonly #plan: BenchPlan;
  readonly #findings: Findings;
  readonly #progress: Progress;
  readonly #measure: Measure;
  readonly #lights: readonly LightLoad[];
  /** The light loads with a single record in flight. */
  readonly #writers: readonly LightLoad[];
  readonly #histograms: MeasuredCell['latency'][] = [];

  constructor(plan: BenchPlan, findings: Findings, progress: Progress, measure: Measure) {
    this.#plan = plan;
    this.#findings = findings;
    this.#progress = progress;
    this.#measure = measure;
    this.#lights = lightLoadsOf(plan);
    this.#writers = this.#lights.filter(({ load }) => load === 'one');
  }

  /** @param hasTime whether the run can afford that many more seconds here */
  async run(hasTime: (seconds: number) => boolean): Promise<void> {
    for (const light of this.#writers) if (!isRanked(this.#plan, light)) await this.#light(light);
    const rankings = rankingsOf(this.#plan);
    const steady = steadySteps(this.#plan, this.#lights.length - this.#writers.length);
    const steadySeconds = steady.count * steady.expectedSeconds;
    for (const group of groupBy(rankings, loadName)) {
      const rounds = await this.#rankingRounds(group, (seconds) => hasTime(seconds + steadySeconds));
      for (const ranking of group)
        this.#findings.rankings[rankings.indexOf(ranking)] = rank(
          ranking,
          ranking.settings.map((cell) => rounds.get(cellName(cell))!),
        );
    }
    await this.#steadyLoads();
    const { extraRounds, oneChange } = this.#plan;
    if (!extraRounds && !oneChange) return;
    const { cells, lightLoads } = this.#findings;
    const repeated = this.#lights.filter(
      ({ settings }, i) =>
        lightLoads[i]!.roundsP50Ms?.length === 1 && (oneChange || settings.environment !== undefined),
    );
    const needsMore = ({ settings, decision }: SettingComparison): boolean =>
      findSetting(repeated, settings) !== undefined && isWide(decision!, PAIRS_MIN);
    for (let done = 1; done < (oneChange ? 2 : LATENCY_ROUNDS_MAX); done += 1) {
      // A short run's summary does not show these rounds, so they give way to its faults.
      if (oneChange && !hasTime(repeated.length * this.#plan.seconds)) break;
      if (done >= PAIRS_MIN && !(hasTime(0) && comparisonsOf(this.#plan, cells, lightLoads).some(needsMore))) break;
      for (const light of repeated.reverse()) await this.#light(light);
    }
  }

  /** A setting that is in several of the rankings is measured once, so that all tables agree on it. @returns the rounds by setting's name */
  async #rankingRounds(
    rankings: readonly RankingPlan[],
    hasTime: (seconds: number) => boolean,
  ): Promise<Map<string, RankingRound[]>> {
    const { subject, window } = rankings[0]!;
    const load = loadName(rankings[0]!);
    const order = groupBy(
      rankings.flatMap(({ settings }) => settings),
      cellName,
    ).map(([cell]) => cell!);
    const rounds = new Map(order.map((cell): [string, RankingRound[]] => [cellName(cell), []]));
    const beganMs = performance.now();
    for (let round = 1; round <= RANKING_ROUNDS; round += 1) {
      // A slow machine leaves out the second half of the rounds, which would take as long as the first.
      if (round === RANKING_ROUNDS / 2 + 1 && !hasTime((performance.now() - beganMs) / 1000)) break;
      const name = `${load}, round ${round} of ${RANKING_ROUNDS}`;
      this.#progress.begin(name);
      for (const cell of order.reverse()) {
        const measured = await this.#load(`${cellName(cell)}, ${name}`, cell, {
          window,
          ...(isPipelined(rankings, cell) && { seconds: PIPELINED_ROUND_FACTOR * this.#plan.seconds }),
        });
        const light = findSetting(this.#writers, cell);
        if (subject === 'durability' && light !== undefined) this.#addLatency(light, measured);
        const { recordsPerSecond, limitedBy, processes } = measured;
        const isSaturated = limitedBy === 'network' || processes === undefined || isCpuSaturated(processes);
        rounds.get(cellName(cell))!.push({ recordsPerSecond, ...(isSaturated && limitedBy && { limitedBy }) });
      }
      this.#progress.end(load, name, `${order.length} settings`);
    }
    return rounds;
  }

  async #steadyLoads(): Promise<void> {
    const plan = this.#plan;
    const steady = this.#lights.filter(({ load }) => load === 'steady');
    if (steady.length === 0) return;
    const settings = steady.map((light) => light.settings);
    const peaks = referencesOf(plan).map((one) => findSetting(this.#findings.cells, one)!.rounds[0]!.recordsPerSecond);
    const ratePerSecond = steadyRate(plan, settings[0]!.recordBytes, Math.min(...peaks));
    const loads = { plan, settings, ratePerSecond, kind: STEADY };
    const results = await measureSteady(loads, this.#measure, this.#findings, this.#progress);
    for (const [i, light] of steady.entries()) this.#findings.lightLoads[this.#lights.indexOf(light)] = results[i]!;
  }

  async #light(light: LightLoad): Promise<void> {
    const { settings } = light;
    const plan = this.#plan;
    const name = plan.oneChange
      ? `timing one write with ${durabilityName(settings)}, ${environmentLabel(settings.environment)}`
      : `${cellName(settings)}, one record at a time`;
    this.#progress.begin(name);
    const measured = await this.#load(name, settings, { window: 1 });
    if (this.#findings.lightLoads[this.#lights.indexOf(light)] === undefined)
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
    const i = this.#lights.indexOf(light);
    const earlier = this.#findings.lightLoads[i];
    if (earlier !== undefined) latency.add(this.#histograms[i]!);
    this.#histograms[i] = latency;
    const roundsP50Ms = [...(earlier?.roundsP50Ms ?? []), p50Ms];
    this.#findings.lightLoads[i] = {
      ...light,
      ...latencyMs(latency),
      roundsP50Ms,
      p50Ms: Math.exp(mean(roundsP50Ms.map(Math.log))),
      ...(perRecord && { perRecord }),
    };
  }

  async #load(
    name: string,
    cell: CellSettings,
    shape: Pick<BenchPlan, 'window'> & { readonly seconds?: number },
  ): Promise<MeasuredCell> {
    const { oneChange, seconds } = this.#plan;
    const environments = runningEnvironments(this.#plan);
    // These loads are steady, so a short run gains more from further rounds than from longer ones.
    const plan = { ...this.#plan, environments, seconds: oneChange ? seconds / 2 : seconds, ...shape };
    const measured = await this.#measure(plan, { ...cell, producers: 1 });
    noteFaults(name, measured, this.#findings);
    return measured;
  }
}
