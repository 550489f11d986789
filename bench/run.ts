/**
 * A run from beginning to end: preflight, the main table, rounds, advice, faults, result. Everything it starts is ended and
 * everything it writes is removed before it returns or throws.
 */
import { join } from 'node:path';
import { limitsText } from '../harness/emulation/limits.js';
import { findPowerSupply, type PowerSupply } from '../harness/power/power-supply.js';
import { Prng } from '../harness/prng.js';
import { bytes, count, milliseconds, ratio, whole } from '../harness/report/format.js';
import { Progress, type StepKinds } from '../harness/report/progress.js';
import { median, PAIRS_MIN } from '../harness/statistics.js';
import { invariant, VarveError } from '../src/errors/errors.js';
import { advise, batchingText } from './advice/advise.js';
import { GRID_AXES } from './advice/grid.js';
import { localTarget } from './advice/replay.js';
import { RecordsMissing } from './advice/trial.js';
import { CLIENT_DEFAULTS } from './clients/client-settings.js';
import { BenchCluster } from './cluster/cluster.js';
import { type FloorCluster, type FloorStorage, startFloor } from './floor/floor-cluster.js';
import { runSyncLoop } from './floor/sync-loop.js';
import { CURVE_LOADS, curveCells, pointPlan, pointSeconds, ratePoint } from './knee/curve.js';
import { factsOf, type Workload, workloadText } from './load/workload.js';
import { captureEnvironment } from './machine/environment.js';
import { readFreeCores } from './machine/free-cores.js';
import { readTimers, timerDoubt } from './machine/timers.js';
import { say, type Workspace } from './machine/workspace.js';
import {
  durabilityDoubts,
  fileSystemOf,
  readYardstick,
  syncFileSystem,
  type YardstickReading,
} from './machine/yardstick.js';
import { RecordSource, runIdentity } from './payload/record-source.js';
import { type Payload, type PayloadFigures, templatesOf } from './payload/templates.js';
import { type EnvironmentName, environmentLabel, LOCAL } from './plan/environments.js';
import { faultKind, faultName } from './plan/fault.js';
import {
  type BenchPlan,
  type CellSettings,
  cellName,
  cellsOf,
  floorOf,
  type PlanStep,
  showsCellRates,
  remoteOf,
  roundSteps,
  windowOf,
} from './plan/plan.js';
import { isRanked, mainEnvironment, RANKING_ROUNDS, rankingsOf, runningEnvironments } from './plan/rankings.js';
import {
  batchingStrikes,
  firstStrikes,
  type PacedStrike,
  type Strike,
  strikesOf,
  sustainableRate,
} from './plan/strikes.js';
import { recordBytesFor, workloadOf } from './plan/workload-plan.js';
import { ByteCapReached, type RemoteCluster } from './remote/remote-cluster.js';
import { remoteTarget } from './remote/replay-target.js';
import { adviceFor, OWN_WORKLOAD } from './report/advice.js';
import type { LatencyLogs } from './report/latency-logs.js';
import { intentionOf, pointOutcome, stepName, strikeName, strikeOutcome } from './report/progress-text.js';
import type { TablesToShow } from './report/table.js';
import { comparisonsOf, findSetting, isWide, type SettingComparison } from './result/comparisons.js';
import { disagreements, impossibleFigures } from './result/cross-checks.js';
import { changesSince, Findings, type FoundCell, type UnfinishedRun, unfinishedRun } from './result/findings.js';
import { summarizeStrikes } from './result/losses.js';
import { measurementsOf } from './result/measurement-list.js';
import {
  type BenchResult,
  type CellResult,
  type CellRound,
  type Environment,
  type FloorResult,
  type RatePoint,
  RESULT_SCHEMA,
  RESULT_SCHEMA_VERSION,
  type UnansweredResult,
} from './result/result.js';
import { marksOf, notesOnMarks, quotable } from './result/round-marks.js';
import { summarizeCell, summarizeFloor } from './result/summary.js';
import { type MeasuredCell, measureCell, measureFloor, measureRemote } from './round/round.js';
import { firstLoadSeconds, runRounds, type Step } from './round/rounds.js';
import { SingleProducer, singleProducerSteps } from './round/single-producer.js';
import { measureSlowFollower, slowFollowerSeconds, slowFollowerSteps } from './round/slow-follower.js';
import { noteFaults } from './round/steady-loads.js';
import { attemptStrike } from './survival/attempts.js';
import { brokenBy, measureRisks, riskSettings } from './survival/batching-risks.js';
import { possibleStrikes, SurvivalTest } from './survival/survival-test.js';

/** Write sizes of the disk baseline. 64 KiB is the replicated baseline's frame size. */
const SYNC_LOOP_BYTES = [0, 64 * 1024];
const SYNC_LOOP_MS = 250;
/** Estimated duration of one fault test, mostly the restart and the election. */
const STRIKE_SECONDS = 7;
/** The largest fraction of the time budget that is reserved for fault tests that run after the rounds. */
const STRIKES_BUDGET_SHARE = 0.5;
/** Estimated duration of the producer kills and the flipped bytes. */
const RISKS_SECONDS = 17;
/** A round of the workload is this many times as long as other measurements, since its p99 needs more records. */
const WORKLOAD_ROUND_FACTOR = 2;
const WORKLOAD_ROUND_SECONDS_MAX = 6;
/** Estimated duration of the advice, in rounds of the workload. */
const ADVICE_ROUNDS = 25;
/** The initial estimate of the extra rounds' duration after each round, for the progress line. */
const EXTRA_ROUNDS_SECONDS = 20;
const FIRST_LOAD_SLICE_SECONDS = 0.25;
const RATIO_TOLERANCE = 0.1;
/** The largest acceptable backlog at the end. With more, --rate was not reached and the latencies are invalid. */
const LATE_SECONDS = 0.1;
const UNFINISHED = 'The run was interrupted, so this report has only what was measured until then.';

export interface RunOptions extends Workspace {
  readonly plan: BenchPlan;
  readonly command: string;
  /** Set if and only if the plan targets an external cluster. */
  readonly remote?: RemoteCluster | undefined;
  /** Collects the latencies of each measurement. */
  readonly latencies: LatencyLogs;
  /** The run to resume; `plan` must be its plan. */
  readonly resumed?: UnfinishedRun;
  /** Called with resumable state after each part of the run. */
  readonly save: (run: UnfinishedRun, say: (line: string) => void) => void;
  /** Called with the result so far after each part of the run, and with the tables of it that are worth showing now. */
  readonly publish: (soFar: BenchResult, tables: TablesToShow) => void;
}

interface RunWorkload {
  readonly workload: Workload;
  readonly payload: Payload;
}

class Run {
  readonly #options: RunOptions;
  readonly #plan: BenchPlan;
  readonly #templates: ReadonlyMap<number, Payload>;
  readonly #stated: RunWorkload | undefined;
  readonly #findings: Findings;
  readonly #clusters = new Map<EnvironmentName, BenchCluster>();
  readonly #environment: Environment;
  readonly #warm = new Set<EnvironmentName>();
  #power: PowerSupply | undefined;
  readonly #startedAt: string;
  readonly #beganMs: number;

  constructor(options: RunOptions, templates: ReadonlyMap<number, Payload>, stated: RunWorkload | undefined) {
    this.#stated = stated;
    this.#options = options;
    this.#plan = options.plan;
    const { resumed } = options;
    this.#findings = resumed?.findings ?? new Findings();
    this.#startedAt = resumed?.startedAt ?? new Date().toISOString();
    this.#beganMs = performance.now() - 1000 * (resumed?.seconds ?? 0);
    this.#templates = templates;
    const environment = captureEnvironment(options.folder);
    if (resumed !== undefined) this.#findings.problems.push(...changesSince(resumed.environment, environment));
    this.#environment = resumed?.environment ?? environment;
  }

  /** The parts of every preset, in the order of their tables. Each part skips what its plan lacks, and what the findings already have. */
  async execute(): Promise<BenchResult> {
    const planned = await possibleStrikes(strikesOf(this.#plan), this.#findings.warnings);
    if (planned.some(({ fault }) => faultKind(fault).power)) {
      const { folder, cleanup } = this.#options;
      this.#power = await findPowerSupply(this.#plan.simulatePowerCut === true, folder, cleanup);
    }
    const strikes = planned.length + batchingStrikes(this.#plan, []).length - this.#findings.strikesDone;
    const progress = new Progress(process.stderr, this.#stepKinds(strikes));
    const single = new SingleProducer(this.#plan, this.#findings, progress, (plan, cell) => this.#load(plan, cell));
    await this.#preflight(progress);
    // This is read before the run's own servers start.
    const cores = this.#stated && (await readFreeCores());
    const ranked = isRanked(this.#plan);
    try {
      if (ranked) await this.#mainTable(planned, single, progress);
      await this.#measure(ranked ? 0 : strikes, cores, single, progress);
      await this.#stopClusters(ranked ? this.#rankedEnvironments : []);
      if (this.#findings.slowFollower === undefined)
        await measureSlowFollower(this.#options, this.#findings, progress, (recordBytes) => this.#source(recordBytes));
      this.#save(progress);
      const ofBatching = await this.#batchingRisks(progress);
      await this.#survive(ranked ? [...planned, ...ofBatching] : [...ofBatching, ...planned], single, progress);
      if (ranked) await this.#spareRounds(single, progress);
    } catch (error) {
      const hasTable = this.#findings.rankings.some(({ subject }) => subject === 'pipelined');
      const hasCells = this.#findings.cells.length === cellsOf(this.#plan).length;
      if (!(error instanceof ByteCapReached && (hasTable || hasCells))) throw error;
      this.#findings.warnings.push('The run ended early, at --max-bytes. Raise it for narrower intervals.');
    }
    await this.#stopClusters([]);
    progress.close();
    return this.#result();
  }

  /** Measures what acks and flush cost and lose. The table is shown after one round and the most telling faults, and again when it is whole. */
  async #mainTable(planned: readonly Strike[], single: SingleProducer, progress: Progress): Promise<void> {
    const { name } = mainEnvironment(this.#plan);
    await this.#startClusters([name]);
    await this.#warmUp([name], progress);
    await single.rankDurabilities(1);
    this.#save(progress);
    const first = firstStrikes(planned).length;
    const showFirst = (): void => {
      const { strikesDone } = this.#findings;
      // A table with many settings has used most of its minute by the end of the first fault.
      if (strikesDone === first || (strikesDone === 1 && first > 2)) this.#publish(progress, 'main');
    };
    showFirst();
    await this.#survive(planned, single, progress, showFirst);
    await this.#startClusters(this.#rankedEnvironments);
    for (let round = 1; round <= RANKING_ROUNDS.min; round += 1) {
      const began = this.#elapsed;
      await single.rankAll(round);
      this.#findings.rankingRoundSeconds = Math.max(this.#findings.rankingRoundSeconds, this.#elapsed - began);
      this.#save(progress);
    }
    await single.timeSteadyLoads();
    this.#save(progress);
    if (!this.#plan.mainTableOnly) this.#publish(progress, 'overview');
  }

  /** Spends the rest of the time budget on further rounds of the rankings. */
  async #spareRounds(single: SingleProducer, progress: Progress): Promise<void> {
    for (let round = RANKING_ROUNDS.min + 1; round <= RANKING_ROUNDS.max; round += 1) {
      if (!this.#hasTime(this.#findings.rankingRoundSeconds)) return;
      await single.rankAll(round);
      this.#save(progress);
    }
  }

  get #rankedEnvironments(): EnvironmentName[] {
    const settings = rankingsOf(this.#plan).flatMap((ranking) => ranking.settings);
    return settings.map(({ environment = 'local' }) => environment);
  }

  /** Starts the clusters of those of these environments that have none. */
  async #startClusters(names: readonly EnvironmentName[]): Promise<void> {
    if (this.#options.remote) return;
    const { folder, cleanup } = this.#options;
    const missing = runningEnvironments(this.#plan).filter(
      ({ name }) => names.includes(name) && !this.#clusters.has(name),
    );
    const starting = missing.map(async ({ name, emulated }) => {
      const cluster = await BenchCluster.start(
        { folder: join(folder, emulated ? `cluster-${name}` : 'cluster'), cleanup },
        emulated,
      );
      this.#clusters.set(name, cluster);
      await cluster.gatherLeaders();
    });
    await Promise.all(starting);
  }

  async #stopClusters(kept: readonly EnvironmentName[]): Promise<void> {
    const ending = [...this.#clusters].filter(([name]) => !kept.includes(name));
    for (const [name] of ending) this.#clusters.delete(name);
    const killed = (await Promise.all(ending.map(([, cluster]) => cluster.stop()))).flat();
    if (killed.length > 0)
      this.#findings.warnings.push(`node ${killed.join(', ')} did not shut down in time and was killed`);
  }

  /** Measures the rounds at the plan's own load, the advice and the curves. @param strikes the faults that come afterwards */
  async #measure(
    strikes: number,
    cores: number | undefined,
    single: SingleProducer,
    progress: Progress,
  ): Promise<void> {
    const curves = curveCells(this.#plan).slice(this.#findings.curves.length);
    if (this.#findings.rounds >= this.#plan.rounds && curves.length === 0) return;
    const reserved = Math.min(
      strikes * STRIKE_SECONDS + (this.#hasRisksLeft ? RISKS_SECONDS : 0) + slowFollowerSeconds(this.#plan),
      STRIKES_BUDGET_SHARE * (this.#plan.budgetSeconds ?? 0),
    );
    const { folder, cleanup } = this.#options;
    const floors = new Map<FloorStorage, FloorCluster>();
    for (const storage of new Set(
      roundSteps(this.#plan).flatMap((step) => (step.kind === 'floor' ? step.storage : [])),
    )) {
      floors.set(storage, await startFloor(storage, join(folder, `floor-${storage}`), cleanup));
    }
    const names = (this.#plan.environments ?? [LOCAL]).map(({ name }) => name);
    await this.#startClusters(names);
    await this.#warmUp(names, progress, floors);
    const steps = roundSteps(this.#plan).map(
      (step): Step => ({
        name: stepName(this.#plan, step),
        kind: step.kind,
        measure: (round, yardstickMs) => this.#step(step, round, yardstickMs, floors),
      }),
    );
    const { rounds } = this.#plan;
    let began = this.#elapsed;
    const afterRound = async (round: number, readings: readonly YardstickReading[]): Promise<boolean> => {
      const roundSeconds = this.#elapsed - began;
      const left = rounds - round - 1;
      if (round === 0) {
        await single.timeWriters((seconds) =>
          this.#hasTime(seconds + (this.#plan.oneChange ? progress.secondsLeft : 0)),
        );
        await single.timeSteadyLoads();
        if (this.#plan.lightLoads && !this.#plan.oneChange) this.#publish(progress, 'main');
        await this.#advise(cores, progress);
      }
      // The time left over by rounds and fault tests is spread over the run, so that all settings see the same machine conditions.
      const spare =
        (this.#plan.budgetSeconds ?? Number.POSITIVE_INFINITY) - reserved - left * roundSeconds - this.#elapsed;
      if (this.#plan.extraRounds) {
        await this.#extraRounds(round, this.#elapsed + spare / (left + 1), progress);
      }
      this.#findings.endRound(readings);
      this.#save(progress);
      // Without light loads, the table has nothing to show until its rates have a range.
      if (round === 1 && left > 0 && !this.#plan.lightLoads) this.#publish(progress, 'main');
      began = this.#elapsed;
      return (
        left > 0 &&
        !this.#isOver(began + roundSeconds + reserved, `only ${round + 1} of ${rounds} rounds were measured`)
      );
    };
    await runRounds(this.#options, { steps, rounds, done: this.#findings.rounds, progress, afterRound });
    for (const { servers } of floors.values()) await Promise.all(servers.map((server) => server.kill()));
    if (strikes + curves.length > 0) this.#publish(progress, 'details');
    for (const cell of curves) {
      const seconds = CURVE_LOADS.length * pointSeconds(this.#plan) + reserved;
      if (this.#isOver(this.#elapsed + seconds, 'some latency curves are missing')) break;
      await this.#curve(cell, progress);
      this.#save(progress);
      if (this.#plan.sustainedSeconds && cell !== curves.at(-1)) this.#publish(progress, 'main');
    }
  }

  /**
   * In an extra round, the reference setting is measured in the middle, close in time to all other settings. Their order is random, so
   * that one setting's after-effects do not always hit the same successor.
   */
  async #extraRounds(round: number, untilSeconds: number, progress: Progress): Promise<void> {
    const name = `round ${round + 1}/${this.#plan.rounds}  extra rounds where the interval is wide`;
    const random = new Prng(this.#plan.seed + round);
    // Settings ranked last are dropped when time runs out. acks=0 is last, since its backlog makes it slow to measure.
    const rank = ({ settings, decision }: SettingComparison): number =>
      settings.acks === 0 ? 3 : ['throughput', 'bytes', 'latency'].indexOf(decision!.quantity);
    const needsMore = (one: SettingComparison): boolean =>
      one.settings.environment === undefined ? isWide(one) : isWide(one, PAIRS_MIN);
    const wide = () =>
      this.#comparisons()
        .filter(needsMore)
        .sort((a, b) => rank(a) - rank(b));
    progress.begin(name);
    let extra = 0;
    for (let secondsEach = 2.5 * this.#plan.seconds; extra < this.#plan.extraRounds!; ) {
      const began = this.#elapsed;
      const comparisons = wide().slice(0, Math.max(0, (untilSeconds - began) / secondsEach - 1));
      if (comparisons.length === 0) break;
      extra += 1;
      const cells: CellSettings[] = [];
      for (const { settings } of comparisons) cells.splice(random.below(cells.length + 1), 0, settings);
      cells.splice((cells.length + (extra % 2)) >> 1, 0, ...new Set(comparisons.map(({ reference }) => reference)));
      for (const cell of cells) {
        await syncFileSystem(this.#options.folder);
        await this.#cell(cell, { round, extra, yardstickMs: readYardstick(this.#options.folder).medianMs });
      }
      secondsEach = (this.#elapsed - began) / cells.length;
    }
    progress.end('extra', name, `${extra} measured, ${wide().length} intervals are still wide`);
  }

  async #advise(cores: number | undefined, progress: Progress): Promise<void> {
    if (this.#stated === undefined || this.#findings.workloadAdvice !== undefined) return;
    const { remote, folder } = this.#options;
    const { name: environment } = mainEnvironment(this.#plan);
    const workload = { ...this.#stated.workload, ...(remote && { brokers: remote.client.nodes }) };
    const name = 'choosing a linger and codec for the workload';
    progress.begin(name);
    await syncFileSystem(folder);
    const target = await (remote
      ? remoteTarget(remote, remoteOf(this.#plan)!, workload.partitions)
      : localTarget(this.#clusters.get(environment)!, workload.partitions));
    try {
      const advice = await advise(workload, CLIENT_DEFAULTS[target.client], target, {
        axes: { ...GRID_AXES, ...this.#plan.workload!.axes },
        seconds: this.#workloadSeconds,
        ...(cores && { cores }),
        say: (line) => progress.say(line),
      });
      this.#findings.workloadAdvice = { ...advice, environment };
      this.#findings.warnings.push(...disagreements(advice));
      progress.end('advice', name, advice.advised ? batchingText(advice.advised.settings) : 'no change won');
    } catch (error) {
      if (error instanceof RecordsMissing) this.#findings.failures.push(error.message);
      else if (!remote?.distortions().length) throw error;
    }
  }

  /** A round whose rates the report does not show only verifies records and counts costs, for which half of the time is enough. */
  get #roundPlan(): BenchPlan {
    return showsCellRates(this.#plan) ? this.#plan : { ...this.#plan, seconds: this.#plan.seconds / 2 };
  }

  get #workloadSeconds(): number {
    return Math.min(WORKLOAD_ROUND_SECONDS_MAX, WORKLOAD_ROUND_FACTOR * this.#plan.seconds);
  }

  get #hasRisksLeft(): boolean {
    return this.#stated !== undefined && this.#plan.survival !== 'none' && this.#findings.batchingRisks === undefined;
  }

  /** Kills producers and flips bytes. @returns the faults of nodes that the same settings get */
  async #batchingRisks(progress: Progress): Promise<Strike[]> {
    const { workloadAdvice, warnings, failures } = this.#findings;
    if (workloadAdvice === undefined) return [];
    const settings = riskSettings(workloadAdvice);
    const { payload } = this.#stated!;
    if (this.#hasRisksLeft) {
      const name = 'killing producers, and corrupting stored bytes';
      progress.begin(name);
      this.#findings.batchingRisks = await measureRisks(this.#options, settings, payload, warnings);
      failures.push(...this.#findings.batchingRisks.flatMap(brokenBy));
      progress.end('risks', name, `counted the losses of ${settings.length} ways of batching`);
    }
    const cells = settings.map(({ batchBytes: batch, ...rest }) => ({
      ...rest,
      batch,
      recordBytes: payload.recordBytes,
    }));
    return possibleStrikes(batchingStrikes(this.#plan, cells), warnings);
  }

  /** Injects the faults that are not done yet. @param afterEach called after each of them */
  async #survive(
    planned: readonly Strike[],
    single: SingleProducer,
    progress: Progress,
    afterEach?: () => void,
  ): Promise<void> {
    const folder = join(this.#options.folder, `faults-${this.#findings.strikesDone}`);
    const test = new SurvivalTest(this.#power, { ...this.#options, folder });
    const peaks = this.#plan.ratePerSecond === undefined ? single.peaks() : [];
    let seconds = STRIKE_SECONDS;
    for (const strike of planned.slice(this.#findings.strikesDone)) {
      const before = this.#elapsed;
      const consequence = `only ${this.#findings.strikesDone} of ${planned.length} faults were injected`;
      if (!strike.isRequired && this.#isOver(before + seconds, consequence)) break;
      const paced = { ...strike, perSecond: sustainableRate(strike, peaks) };
      await this.#strike(test, paced, planned.length - this.#findings.strikesDone, progress);
      seconds = this.#elapsed - before;
      this.#findings.strikesDone += 1;
      this.#save(progress);
      afterEach?.();
    }
    await test.close();
  }

  #comparisons(): SettingComparison[] {
    return comparisonsOf(this.#plan, this.#findings.cells, this.#findings.lightLoads);
  }

  /** Seconds since the run began, including time before a resume. */
  get #elapsed(): number {
    return (performance.now() - this.#beganMs) / 1000;
  }

  #save(progress: Progress): void {
    const { plan, command, latencies, save } = this.#options;
    save(
      unfinishedRun({
        startedAt: this.#startedAt,
        seconds: this.#elapsed,
        command,
        plan,
        environment: this.#environment,
        findings: this.#findings,
        latencies: latencies.packed(),
      }),
      (line) => progress.say(line),
    );
    this.#publish(progress, 'none');
  }

  #publish(progress: Progress, tables: TablesToShow): void {
    if (tables !== 'none') progress.close();
    // The findings go on changing, and an interrupt kills the nodes, so the report of an interrupted run needs its own copy.
    this.#options.publish(structuredClone(this.#result(true)), tables);
  }

  #hasTime(seconds: number): boolean {
    return this.#elapsed + seconds < (this.#plan.budgetSeconds ?? Infinity);
  }

  /** Returns true, and adds a warning to the result, if `secondsThen` exceeds the plan's time budget. */
  #isOver(secondsThen: number, consequence: string): boolean {
    const { budgetSeconds } = this.#plan;
    if (budgetSeconds === undefined || secondsThen <= budgetSeconds) return false;
    this.#findings.warnings.push(
      `The ${budgetSeconds} s of the preset "${this.#plan.preset}" ran out: ${consequence}. The default preset has no time limit.`,
    );
    return true;
  }

  #stepKinds(strikes: number): StepKinds {
    const seconds = this.#plan.seconds + this.#plan.warmUpSeconds;
    const steps = roundSteps(this.#plan);
    const rounds = this.#plan.rounds - this.#findings.rounds;
    const curves = curveCells(this.#plan).length - this.#findings.curves.length;
    const inAllRounds = (kind: PlanStep['kind']) => rounds * steps.filter((step) => step.kind === kind).length;
    return {
      advice: {
        count: Number(this.#stated !== undefined && this.#findings.workloadAdvice === undefined),
        expectedSeconds: ADVICE_ROUNDS * this.#workloadSeconds,
      },
      risks: { count: Number(this.#hasRisksLeft), expectedSeconds: RISKS_SECONDS },
      ...(this.#findings.rounds === 0 && singleProducerSteps(this.#plan)),
      ...(this.#findings.slowFollower === undefined && slowFollowerSteps(this.#plan)),
      extra: {
        count: this.#plan.extraRounds ? rounds : 0,
        expectedSeconds: EXTRA_ROUNDS_SECONDS,
      },
      cell: { count: inAllRounds('cell'), expectedSeconds: seconds + 0.5 },
      floor: { count: inAllRounds('floor'), expectedSeconds: seconds + 0.1 },
      'sync-loop': { count: inAllRounds('sync-loop'), expectedSeconds: (2 * SYNC_LOOP_MS) / 1000 + 0.1 },
      curve: { count: curves * CURVE_LOADS.length, expectedSeconds: pointSeconds(this.#plan) },
      survival: { count: strikes, expectedSeconds: STRIKE_SECONDS },
    };
  }

  async #preflight(progress: Progress): Promise<void> {
    const reading = readYardstick(this.#options.folder);
    const fileSystem = fileSystemOf(this.#options.folder);
    const { remote } = this.#options;
    const [{ figures }] = [...this.#templates.values()] as [Payload];
    if (this.#plan.payloadFile !== undefined) progress.say(`payload: ${figures.readAs}`);
    for (const { name, emulated } of this.#plan.environments ?? []) {
      if (emulated !== undefined) progress.say(`${environmentLabel(name)}: ${limitsText(emulated)}`);
    }
    progress.say(
      remote
        ? `cluster of ${remote.client.nodes}: writing to the topics ${remote.prefix}-*, which are deleted at the end`
        : `disk: ${fileSystem}, fsync latency (4 KiB) ${reading.medianMs.toFixed(3)} ms (p90 ${reading.p90Ms.toFixed(3)}, max ${reading.maxMs.toFixed(1)})`,
    );
    if (this.#power !== undefined) progress.say(`power cuts: ${this.#power.name}`);
    const timers = timerDoubt(await readTimers());
    const warnings = [
      ...(remote ? [] : durabilityDoubts(fileSystem, reading)).map(
        (doubt) => `The fsync figures do not show durability: ${doubt}.`,
      ),
      ...(this.#plan.unhonored ?? []).map((key) => `Not honored: ${key}.`),
      ...(timers === undefined ? [] : [`${timers}.`]),
      ...[...this.#templates.values()].flatMap(({ figures }) => payloadWarnings(figures)),
    ];
    for (const warning of new Set(warnings)) {
      progress.say(`warning: ${warning}`);
      // A resumed run may have this warning already.
      if (!this.#findings.warnings.includes(warning)) this.#findings.warnings.push(warning);
    }
  }

  /** Warms up the baselines, and those of these environments that have had no load yet. */
  async #warmUp(
    names: readonly EnvironmentName[],
    progress: Progress,
    floors: ReadonlyMap<FloorStorage, FloorCluster> = new Map(),
  ): Promise<void> {
    const cold = names.filter((name) => !this.#warm.has(name));
    for (const name of cold) this.#warm.add(name);
    const seconds = ((this.#plan.firstLoadSeconds ?? firstLoadSeconds(this.#plan)) * cold.length) / names.length;
    if (seconds === 0) return;
    // Interleave the environments, so that a short warm-up reaches all of them.
    const order = ({ environment: _, ...cell }: CellSettings): string => cellName(cell);
    const cells = cellsOf(this.#plan)
      .filter(({ environment = 'local' }) => cold.includes(environment))
      .sort((a, b) => order(b).localeCompare(order(a)));
    // Warm up at full speed, even if the plan has a rate.
    const { ratePerSecond: _, ...plan } = { ...this.#plan, seconds: Math.min(seconds, FIRST_LOAD_SLICE_SECONDS) };
    progress.say(`warming up for ${seconds.toFixed(1)} s`);
    for (const floor of floors.values()) await measureFloor(floor, plan, this.#source(cells[0]!.recordBytes));
    // Warm up every setting: the first use of a new code path would deoptimize the others.
    // Kafka's producer also learns each codec's ratio here, so none of its settings may be left out.
    const least = remoteOf(this.#plan) === 'kafka' ? cells.length : 0;
    for (let i = 0, until = this.#elapsed + seconds; i < least || this.#elapsed < until; i += 1) {
      const cell = cells[i % cells.length]!;
      const { fault } = await this.#load(plan, cell);
      if (fault !== undefined) this.#findings.failures.push(`${cellName(cell)}, before the first round: ${fault}`);
    }
  }

  async #step(
    step: PlanStep,
    round: number,
    yardstickMs: number,
    floors: ReadonlyMap<FloorStorage, FloorCluster>,
  ): Promise<string> {
    if (step.kind === 'sync-loop') return this.#syncLoops(step.recordBytes, round, yardstickMs);
    if (step.kind === 'floor') {
      const floor = floors.get(step.storage) as FloorCluster;
      const measured = await measureFloor(floor, this.#roundPlan, this.#source(step.recordBytes));
      const { storage, recordBytes } = step;
      this.#findings.addFloor({ kind: 'server', storage, recordBytes }, { ...measured, round, yardstickMs });
      return `${count(measured.recordsPerSecond)} records/s, p50 ${milliseconds(measured.p50Ms)} ms`;
    }
    return this.#cell(step.cell, { round, yardstickMs });
  }

  async #cell(cell: CellSettings, when: Pick<CellRound, 'round' | 'extra' | 'yardstickMs'>): Promise<string> {
    const { round } = when;
    const name = cellName(cell);
    const { fault, leaderChanged, latency, consumerLatency: _, ...measured } = await this.#load(this.#roundPlan, cell);
    if (fault !== undefined) this.#findings.failures.push(`${name}, round ${round + 1}: ${fault}`);
    if (leaderChanged)
      this.#findings.warnings.push(`${name}, round ${round + 1}: the leader changed during the measurement`);
    if (measured.errors > 0) {
      this.#findings.warnings.push(
        `${name}, round ${round + 1}: ${measured.errors} sends failed (${measured.firstError})`,
      );
    }
    const { ratePerSecond: due, producers, window } = this.#plan;
    const behind = measured.behindRecords ?? 0;
    if (due !== undefined && behind > Math.min(producers * window, LATE_SECONDS * due)) {
      this.#findings.problems.push(
        `${name}, round ${round + 1}: reached ${count(measured.recordsPerSecond)} of the ${count(due)} records/s of --rate, and ended ${behind} records behind`,
      );
    }
    this.#options.latencies.add(cell, latency);
    this.#findings.addCell(cell, { ...measured, ...when });
    if (!showsCellRates(this.#plan)) return fault === undefined ? 'all records verified' : 'verification failed';
    return `${count(measured.recordsPerSecond)} records/s, p50 ${milliseconds(measured.p50Ms)} ms, p99 ${milliseconds(measured.p99Ms)} ms, ${whole(measured.verified.verified)} verified`;
  }

  #load(given: BenchPlan, cell: CellSettings): Promise<MeasuredCell> {
    const plan = { ...given, window: windowOf(given, cell) };
    const { remote } = this.#options;
    const source = this.#source(cell.recordBytes);
    if (remote !== undefined) return measureRemote(remote, plan, cell, source);
    return measureCell(this.#clusters.get(cell.environment ?? 'local')!, plan, cell, source);
  }

  async #syncLoops(recordBytes: number, round: number, yardstickMs: number): Promise<string> {
    const said: string[] = [];
    for (const chunkBytes of SYNC_LOOP_BYTES) {
      const recordsPerSync = Math.max(1, Math.floor(chunkBytes / recordBytes));
      const { records, seconds } = await runSyncLoop(
        this.#options.folder,
        this.#source(recordBytes),
        recordsPerSync,
        SYNC_LOOP_MS,
      );
      const recordsPerSecond = records / seconds;
      const mbPerSecond = (recordsPerSecond * recordBytes) / 1e6;
      const floor = { kind: 'sync-loop', storage: 'disk', recordBytes, recordsPerSync } as const;
      this.#findings.addFloor(floor, { round, recordsPerSecond, mbPerSecond, yardstickMs });
      said.push(`${count(recordsPerSecond)} records/s at ${recordsPerSync} per fsync`);
    }
    return said.join(', ');
  }

  async #curve(cell: CellSettings, progress: Progress): Promise<void> {
    const name = cellName(cell);
    const rounds = findSetting(this.#findings.cells, cell)?.rounds ?? [];
    const most = median(rounds.map((round) => round.recordsPerSecond));
    const points: RatePoint[] = [];
    try {
      for (const load of CURVE_LOADS) {
        const step = `${name} at ${count(load * most)} records/s`;
        progress.begin(step);
        const plan = { ...pointPlan(this.#plan), ratePerSecond: load * most };
        const measured = await this.#load(plan, cell);
        const point = ratePoint(plan.ratePerSecond, measured);
        noteFaults(step, measured, this.#findings);
        points.push(point);
        progress.end('curve', step, pointOutcome(cell, point));
      }
    } catch (error) {
      if (!(error instanceof VarveError && error.code === 'OFFSET_OUT_OF_RANGE' && this.#plan.sustainedSeconds))
        throw error;
      this.#findings.warnings.push(`${name}: the curve ends early, because retention overtook the consumer.`);
    } finally {
      // A run that ends at --max-bytes keeps the points that it has.
      this.#findings.curves.push({ settings: cell, points });
    }
  }

  /** @param left the faults that the run has yet to inject, with this one */
  async #strike(test: SurvivalTest, strike: PacedStrike, left: number, progress: Progress): Promise<void> {
    const { fault, rate, cells } = strike;
    const isSimulated = faultKind(fault).power && this.#power?.isSimulated === true;
    const name = `${isSimulated ? 'simulated ' : ''}${strikeName(strike)}`;
    progress.begin(name);
    const payload = rate === 'moderate' ? this.#stated!.payload : undefined;
    const sources = (): RecordSource[] => cells.map(({ recordBytes }) => this.#source(recordBytes, payload));
    // A ranked run injects its faults first, and has most of its other parts left.
    const hasTime = (): boolean => this.#hasTime(isRanked(this.#plan) ? progress.secondsLeft : left * STRIKE_SECONDS);
    const { results, warnings } = await attemptStrike(strike, (attempt) => test.run(attempt, sources()), hasTime);
    this.#findings.warnings.push(...warnings);
    for (const { settings, broken } of results) {
      if (broken === undefined) continue;
      this.#findings.failures.push(
        `${faultName(fault, settings)}: ${broken}${isSimulated ? ' (simulated power cut)' : ''}`,
      );
    }
    this.#findings.strikeResults.push(...results);
    progress.end('survival', name, strikeOutcome(strike, results));
  }

  #source(recordBytes: number, payload = this.#templates.get(recordBytes) as Payload): RecordSource {
    this.#findings.loads += 1;
    return new RecordSource(payload, runIdentity(this.#plan.seed, this.#findings.loads));
  }

  #result(unfinished = false): BenchResult {
    const plan = this.#plan;
    const { yardstick, curves, lightLoads, strikeResults, failures } = this.#findings;
    const warnings = [...(unfinished ? [UNFINISHED] : []), ...this.#findings.warnings];
    const problems = [...this.#findings.problems];
    const floors = this.#findings.floors.map((floor) => ({
      ...floor,
      summary: summarizeFloor(floor.rounds),
    }));
    const cells = this.#findings.cells.map((cell) => pair(cell, floors));
    const notes = notesOnMarks(cells);
    const { workloadAdvice, batchingRisks, rankings, slowFollower } = this.#findings;
    const distortions = this.#options.remote?.distortions() ?? [];
    problems.push(...distortions, ...notes.problems, ...impossibleFigures({ plan, cells, lightLoads }));
    // These warn of single rounds' rates, which a short run does not show. Its tables state their own spread.
    if (showsCellRates(plan)) warnings.push(...notes.warnings);
    const result: UnansweredResult = {
      schema: RESULT_SCHEMA,
      schemaVersion: RESULT_SCHEMA_VERSION,
      command: this.#options.command,
      startedAt: this.#startedAt,
      seconds: this.#elapsed,
      plan,
      environment: this.#environment,
      yardstick,
      valid: problems.length === 0,
      problems,
      failed: failures.length > 0,
      failures,
      warnings,
      ...(unfinished && { unfinished }),
      floors,
      cells,
      comparisons: this.#comparisons(),
      curves,
      lightLoads,
      ...(slowFollower && { slowFollower }),
      ...(rankings.length > 0 && { rankings }),
      ...summarizeStrikes(strikeResults),
      ...(batchingRisks && { batchingRisks }),
      ...(distortions.length > 0 ? { distortions } : workloadAdvice && { workloadAdvice }),
      ...(this.#power !== undefined && { powerCut: this.#power.name, powerCutSimulated: this.#power.isSimulated }),
      payload: [...this.#templates.values()].map(({ figures }) => figures),
    };
    return { ...result, ...adviceFor(result), measurements: measurementsOf(result) };
  }
}

function payloadWarnings({ recordBytes, sourceRatio, recordsRatio, isExtended }: PayloadFigures): string[] {
  const extended =
    'The payload file is smaller than a batch. So that it does not repeat within one, it is followed by copies with ' +
    'substituted letters and digits.';
  const differs =
    `Records of ${bytes(recordBytes)} compress ${ratio(recordsRatio)}× with zstd, but their source ${ratio(sourceRatio)}×, ` +
    'so the compression figures are not those of the source. Use a larger file or larger records.';
  return [
    ...(isExtended ? [extended] : []),
    ...(Math.abs(recordsRatio / sourceRatio - 1) > RATIO_TOLERANCE ? [differs] : []),
  ];
}

/** Pairs each round of a cell with the same round of its baseline. */
function pair(cell: FoundCell, floors: readonly FloorResult[]): CellResult {
  const storage = floorOf(cell.settings);
  const floor = floors.find(
    (candidate) =>
      candidate.kind === 'server' &&
      candidate.storage === storage &&
      candidate.recordBytes === cell.settings.recordBytes,
  );
  const usualMs = floor ? median(floors.flatMap((one) => one.rounds.map((round) => round.yardstickMs))) : Infinity;
  const rounds = cell.rounds.map((round) => {
    const beside = floor?.rounds.find((candidate) => candidate.round === round.round);
    const marks = marksOf(round, storage, cell.settings.environment === undefined ? usualMs : Infinity);
    return { ...round, marks, ...(beside && { ratioToFloor: round.recordsPerSecond / beside.recordsPerSecond }) };
  });
  return { settings: cell.settings, floor: storage, rounds, summary: summarizeCell(quotable(rounds)) };
}

export async function runBench(options: RunOptions): Promise<BenchResult> {
  const { plan } = options;
  invariant(!remoteOf(plan) === !options.remote, 'a plan for a running cluster comes with its connection');
  const templates = new Map<number, Payload>();
  for (const size of plan.recordBytes) templates.set(size, await templatesOf(plan, size));
  const stated = await statedOf(plan);
  if (stated !== undefined) say(`Workload: ${workloadText(factsOf(stated.workload))}\n${OWN_WORKLOAD}`);
  say(intentionOf(plan));
  return new Run(options, templates, stated).execute();
}

async function statedOf({ workload, ...plan }: BenchPlan): Promise<RunWorkload | undefined> {
  if (workload === undefined) return undefined;
  // The payload must not repeat within the largest batch of any client.
  const records = { ...plan, batch: [2 ** 20], wholeEvents: workload.valueBytes === undefined };
  const payload = await templatesOf(records, recordBytesFor(workload));
  return { payload, workload: workloadOf(workload, payload) };
}
