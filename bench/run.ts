/**
 * A run from beginning to end: preflight, floors, cluster, rounds, kill tests, result. Everything it starts is ended and
 * everything it writes is removed before it returns or throws.
 */
import { join } from 'node:path';
import { VarveError } from '../src/errors.js';
import { BenchCluster } from './cluster/cluster.js';
import { captureEnvironment } from './machine/environment.js';
import { changesSince, Findings, type FoundCell, type UnfinishedRun, unfinishedRun } from './result/findings.js';
import { firstLoadSeconds, runRounds, type Step } from './round/rounds.js';
import { type FloorCluster, type FloorStorage, startFloor } from './floor/floor-cluster.js';
import { runSyncLoop } from './floor/sync-loop.js';
import type { LatencyLogs } from './report/latency-logs.js';
import { CURVE_LOADS, curveCells, pointPlan, pointSeconds, ratePoint } from './knee/curve.js';
import type { Workspace } from './machine/workspace.js';
import { RecordSource, runIdentity } from './payload/record-source.js';
import { type Payload, type PayloadFigures, templatesOf } from './payload/templates.js';
import {
  type BenchPlan,
  type CellSettings,
  cellName,
  cellsOf,
  floorOf,
  type PlanStep,
  roundSteps,
} from './plan/plan.js';
import { Progress, type StepKinds } from '../harness/report/progress.js';
import { type AdviceInput, adviceFor } from './report/advice.js';
import { bytes, count, milliseconds, ratio, whole } from '../harness/report/format.js';
import {
  type BenchResult,
  type Environment,
  type CellResult,
  type CellRound,
  type FloorResult,
  type RatePoint,
  RESULT_SCHEMA,
  RESULT_SCHEMA_VERSION,
} from './result/result.js';
import { measureCell, measureFloor } from './round/round.js';
import { marksOf, notesOnMarks, quotable } from './result/round-marks.js';
import { median } from '../harness/statistics.js';
import { FAULTS, faultKind, faultName } from './plan/fault.js';
import { type Strike, strikesOf } from './plan/strikes.js';
import { summarizeStrikes } from './result/losses.js';
import { findPowerSupply, type PowerSupply } from '../harness/power/power-supply.js';
import { possibleStrikes, SurvivalTest } from './survival/survival-test.js';
import { summarizeCell, summarizeFloor } from './result/summary.js';
import { readTimers, timerDoubt } from './machine/timers.js';
import {
  durabilityDoubts,
  fileSystemOf,
  readYardstick,
  syncDisks,
  type YardstickReading,
} from './machine/yardstick.js';
import { Prng } from '../harness/prng.js';
import { comparisonsOf, isWide } from './result/comparisons.js';

/** Floor (a): records written at a time. 64 KiB is what floor (b) has in a frame. */
const SYNC_LOOP_BYTES = [0, 64 * 1024];
const SYNC_LOOP_MS = 250;
/** What a strike takes, mostly the restart and the election. */
const STRIKE_SECONDS = 6.5;
/** Rounds and curves leave at most this part of a time budget to the strikes. */
const STRIKES_BUDGET_SHARE = 0.5;
/** A first guess at the extra rounds after one round, for the progress line. */
const EXTRA_ROUNDS_SECONDS = 20;
const FIRST_LOAD_SLICE_SECONDS = 0.25;
const RATIO_TOLERANCE = 0.1;
/** What is due in so much time may be late at the end; with more, --rate was not reached, and the latencies are those of another load. */
const LATE_SECONDS = 0.1;

export interface RunOptions extends Workspace {
  readonly plan: BenchPlan;
  readonly command: string;
  /** Told of the latencies of each measurement. */
  readonly latencies?: LatencyLogs;
  /** Goes on with it instead of beginning anew; `plan` is its own. */
  readonly resumed?: UnfinishedRun;
  /** Given what another process could go on from, whenever a part of the run is done. */
  readonly save?: (run: UnfinishedRun, say: (line: string) => void) => void;
}

class Run {
  readonly #options: RunOptions;
  readonly #plan: BenchPlan;
  readonly #templates: ReadonlyMap<number, Payload>;
  readonly #findings: Findings;
  #environment: Environment | undefined;
  #power: PowerSupply | undefined;
  readonly #startedAt: string;
  readonly #beganMs: number;

  constructor(options: RunOptions, templates: ReadonlyMap<number, Payload>) {
    this.#options = options;
    this.#plan = options.plan;
    const { resumed } = options;
    this.#findings = resumed?.findings ?? new Findings();
    this.#startedAt = resumed?.startedAt ?? new Date().toISOString();
    this.#beganMs = performance.now() - 1000 * (resumed?.seconds ?? 0);
    this.#templates = templates;
  }

  async execute(): Promise<BenchResult> {
    this.#environment = this.#captureEnvironment();
    const planned = await possibleStrikes(strikesOf(this.#plan), this.#findings.warnings);
    if (planned.some(({ fault }) => faultKind(fault).power)) {
      const { folder, cleanup } = this.#options;
      this.#power = await findPowerSupply(this.#plan.simulatePowerCut === true, folder, cleanup);
    }
    const strikes = planned.length - this.#findings.strikesDone;
    const progress = new Progress(process.stderr, this.#stepKinds(strikes));
    await this.#preflight(progress);
    const curves = curveCells(this.#plan).slice(this.#findings.curves.length);
    if (this.#findings.rounds < this.#plan.rounds || curves.length > 0) await this.#measure(curves, strikes, progress);
    await this.#survive(planned, progress);
    progress.close();
    return this.#result();
  }

  /** Rounds and curves. */
  async #measure(curves: readonly CellSettings[], strikes: number, progress: Progress): Promise<void> {
    const reserved = Math.min(strikes * STRIKE_SECONDS, STRIKES_BUDGET_SHARE * (this.#plan.budgetSeconds ?? 0));
    const { folder, cleanup } = this.#options;
    const floors = new Map<FloorStorage, FloorCluster>();
    for (const storage of new Set(cellsOf(this.#plan).map(floorOf))) {
      floors.set(storage, await startFloor(storage, join(folder, `floor-${storage}`), cleanup));
    }
    const cluster = await BenchCluster.start({ folder: join(folder, 'cluster'), cleanup });
    await cluster.gatherLeaders();
    await this.#firstLoads(cluster, floors, progress);
    const steps = roundSteps(this.#plan).map(
      (step): Step => ({
        name: stepName(step),
        kind: step.kind,
        measure: (round, yardstickMs) => this.#step(step, round, yardstickMs, cluster, floors),
      }),
    );
    const { rounds } = this.#plan;
    let began = this.#elapsed;
    const afterRound = async (round: number, readings: readonly YardstickReading[]): Promise<boolean> => {
      const roundSeconds = this.#elapsed - began;
      const left = rounds - round - 1;
      // The time that rounds and strikes leave is spread over the run, so that all settings see the same spells of the machine.
      const spare =
        (this.#plan.budgetSeconds ?? Number.POSITIVE_INFINITY) - reserved - left * roundSeconds - this.#elapsed;
      if (this.#plan.extraRounds) await this.#extraRounds(cluster, round, this.#elapsed + spare / (left + 1), progress);
      this.#findings.endRound(readings);
      this.#save(progress);
      began = this.#elapsed;
      return (
        left > 0 &&
        !this.#isOver(began + roundSeconds + reserved, `only ${round + 1} of ${rounds} rounds were measured`)
      );
    };
    await runRounds(this.#options, { steps, rounds, done: this.#findings.rounds, progress, afterRound });
    for (const { servers } of floors.values()) await Promise.all(servers.map((server) => server.kill()));
    for (const cell of curves) {
      const seconds = CURVE_LOADS.length * pointSeconds(this.#plan) + reserved;
      if (this.#isOver(this.#elapsed + seconds, 'some latency curves are missing')) break;
      await this.#curve(cluster, cell, progress);
      this.#save(progress);
    }
    const killed = await cluster.stop();
    if (killed.length > 0)
      this.#findings.warnings.push(`node ${killed.join(', ')} did not shut down in time and was killed`);
  }

  /**
   * The reference is measured in the middle, near to all others. Their order is random, so that what one setting leaves behind does
   * not always fall on the same next one.
   */
  async #extraRounds(cluster: BenchCluster, round: number, untilSeconds: number, progress: Progress): Promise<void> {
    const name = `round ${round + 1}/${this.#plan.rounds}  extra rounds where the interval is wide`;
    const random = new Prng(this.#plan.seed + round);
    const wide = () => comparisonsOf(this.#plan, this.#findings.cells).filter(isWide);
    progress.begin(name);
    let extra = 0;
    for (let lastSeconds = 0; extra < this.#plan.extraRounds! && this.#elapsed + lastSeconds < untilSeconds; ) {
      const [began, comparisons] = [this.#elapsed, wide()];
      if (comparisons.length === 0) break;
      extra += 1;
      const cells: CellSettings[] = [];
      for (const { settings } of comparisons) cells.splice(random.below(cells.length + 1), 0, settings);
      cells.splice((cells.length + (extra % 2)) >> 1, 0, comparisons[0]!.reference);
      for (const cell of cells) {
        await syncDisks();
        await this.#cell(cluster, cell, { round, extra, yardstickMs: readYardstick(this.#options.folder).medianMs });
      }
      lastSeconds = this.#elapsed - began;
    }
    progress.end('extra', name, `${extra} measured, ${wide().length} intervals are still wide`);
  }

  async #survive(planned: readonly Strike[], progress: Progress): Promise<void> {
    const test = new SurvivalTest(this.#power, this.#options);
    let seconds = STRIKE_SECONDS;
    for (const strike of planned.slice(this.#findings.strikesDone)) {
      const before = this.#elapsed;
      const consequence = `only ${this.#findings.strikesDone} of ${planned.length} strikes were made`;
      if (!strike.isRequired && this.#isOver(before + seconds, consequence)) break;
      await this.#strike(test, strike, progress);
      seconds = this.#elapsed - before;
      this.#findings.strikesDone += 1;
      this.#save(progress);
    }
    await test.close();
  }

  /** Since the run began, what was spent by the process before included. */
  get #elapsed(): number {
    return (performance.now() - this.#beganMs) / 1000;
  }

  #captureEnvironment(): Environment {
    const environment = captureEnvironment(this.#options.folder);
    const begun = this.#options.resumed?.environment;
    if (begun !== undefined) this.#findings.problems.push(...changesSince(begun, environment));
    return begun ?? environment;
  }

  #save(progress: Progress): void {
    const { plan, command, latencies, save } = this.#options;
    save?.(
      unfinishedRun({
        startedAt: this.#startedAt,
        seconds: this.#elapsed,
        command,
        plan,
        environment: this.#environment as Environment,
        findings: this.#findings,
        latencies: latencies?.packed() ?? {},
      }),
      (line) => progress.say(line),
    );
  }

  /** True when going on would exceed the plan's budget of time; says so in the result. */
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
      extra: { count: this.#plan.extraRounds ? rounds : 0, expectedSeconds: EXTRA_ROUNDS_SECONDS },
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
    progress.say(
      `disk: ${fileSystem}, fsync latency (4 KiB) ${reading.medianMs.toFixed(3)} ms (p90 ${reading.p90Ms.toFixed(3)}, max ${reading.maxMs.toFixed(1)})`,
    );
    if (this.#power !== undefined) progress.say(`power cuts: ${this.#power.name}`);
    const timers = timerDoubt(await readTimers());
    const warnings = [
      ...durabilityDoubts(fileSystem, reading).map((doubt) => `The fsync figures do not show durability: ${doubt}.`),
      ...(timers === undefined ? [] : [`${timers}.`]),
      ...[...this.#templates.values()].flatMap(({ figures }) => payloadWarnings(figures)),
    ];
    for (const warning of new Set(warnings)) {
      progress.say(`warning: ${warning}`);
      // A resumed run has some of them already.
      if (!this.#findings.warnings.includes(warning)) this.#findings.warnings.push(warning);
    }
  }

  async #firstLoads(
    cluster: BenchCluster,
    floors: ReadonlyMap<FloorStorage, FloorCluster>,
    progress: Progress,
  ): Promise<void> {
    const seconds = this.#plan.firstLoadSeconds ?? firstLoadSeconds(this.#plan);
    if (seconds === 0) return;
    const cells = cellsOf(this.#plan);
    // As much as they take, also where the plan has a rate.
    const { ratePerSecond: _, ...plan } = { ...this.#plan, seconds: Math.min(seconds, FIRST_LOAD_SLICE_SECONDS) };
    progress.say(`warming up the cluster and the baselines for ${seconds.toFixed(1)} s`);
    for (const floor of floors.values()) await measureFloor(floor, plan, this.#source(cells[0]!.recordBytes));
    // Every setting has code of its own, and the first use of one would undo what was compiled for the others.
    for (let i = 0, until = this.#elapsed + seconds; this.#elapsed < until; i += 1) {
      const cell = cells[i % cells.length]!;
      const { fault } = await measureCell(cluster, plan, cell, this.#source(cell.recordBytes));
      if (fault !== undefined) this.#findings.failures.push(`${cellName(cell)}, before the first round: ${fault}`);
    }
  }

  async #step(
    step: PlanStep,
    round: number,
    yardstickMs: number,
    cluster: BenchCluster,
    floors: ReadonlyMap<FloorStorage, FloorCluster>,
  ): Promise<string> {
    if (step.kind === 'sync-loop') return this.#syncLoops(step.recordBytes, round, yardstickMs);
    if (step.kind === 'floor') {
      const floor = floors.get(step.storage) as FloorCluster;
      const measured = await measureFloor(floor, this.#plan, this.#source(step.recordBytes));
      const { storage, recordBytes } = step;
      this.#findings.addFloor({ kind: 'server', storage, recordBytes }, { ...measured, round, yardstickMs });
      return `${count(measured.recordsPerSecond)} records/s, p50 ${milliseconds(measured.p50Ms)} ms`;
    }
    return this.#cell(cluster, step.cell, { round, yardstickMs });
  }

  async #cell(
    cluster: BenchCluster,
    cell: CellSettings,
    when: Pick<CellRound, 'round' | 'extra' | 'yardstickMs'>,
  ): Promise<string> {
    const { round } = when;
    const name = cellName(cell);
    const { fault, leaderChanged, latency, ...measured } = await measureCell(
      cluster,
      this.#plan,
      cell,
      this.#source(cell.recordBytes),
    );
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
    this.#options.latencies?.add(cell, latency);
    this.#findings.addCell(cell, { ...measured, ...when });
    return `${count(measured.recordsPerSecond)} records/s, p50 ${milliseconds(measured.p50Ms)} ms, p99 ${milliseconds(measured.p99Ms)} ms, ${whole(measured.verified.verified)} verified`;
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

  async #curve(cluster: BenchCluster, cell: CellSettings, progress: Progress): Promise<void> {
    const name = cellName(cell);
    const rounds = this.#findings.cells.find(({ settings }) => cellName(settings) === name)?.rounds ?? [];
    const most = median(rounds.map((round) => round.recordsPerSecond));
    const points: RatePoint[] = [];
    for (const load of CURVE_LOADS) {
      const step = `${name} at ${count(load * most)} records/s`;
      progress.begin(step);
      const source = this.#source(cell.recordBytes);
      const plan = { ...pointPlan(this.#plan), ratePerSecond: load * most };
      const { fault, ...measured } = await measureCell(cluster, plan, cell, source);
      const point = ratePoint(plan.ratePerSecond, measured);
      if (fault !== undefined) this.#findings.failures.push(`${step}: ${fault}`);
      points.push(point);
      progress.end('curve', step, `p50 ${milliseconds(point.p50Ms)} ms, p99 ${milliseconds(point.p99Ms)} ms`);
    }
    this.#findings.curves.push({ settings: cell, points });
  }

  async #strike(test: SurvivalTest, strike: Strike, progress: Progress): Promise<void> {
    const { fault, rate, cells } = strike;
    const [first] = cells as [CellSettings];
    const how = faultKind(fault).power && this.#power?.isSimulated ? 'simulated ' : '';
    const name = `${how}${FAULTS[fault].about}, ${rate === 'max' ? cellName(first) : `flush=${first.flush}`}, ${rate} rate`;
    progress.begin(name);
    const sources = cells.map(() => this.#source(first.recordBytes));
    const results = await test.run(strike, sources);
    for (const { settings, broken } of results) {
      if (broken === undefined) continue;
      this.#findings.failures.push(
        `${faultName(fault, settings)}: ${broken}${how === '' ? '' : ' (simulated power cut)'}`,
      );
    }
    this.#findings.strikeResults.push(...results);
    const lost = results.map(({ settings: { acks }, acknowledged, verified }) =>
      verified ? `acks=${acks} ${whole(verified.lost)} of ${whole(acknowledged)}` : `acks=${acks} everything`,
    );
    progress.end('survival', name, `lost ${lost.join(', ')}`);
  }

  #source(recordBytes: number): RecordSource {
    this.#findings.loads += 1;
    return new RecordSource(
      this.#templates.get(recordBytes) as Payload,
      runIdentity(this.#plan.seed, this.#findings.loads),
    );
  }

  #result(): BenchResult {
    const plan = this.#plan;
    const { yardstick, curves, strikeResults, failures, warnings, problems } = this.#findings;
    const floors = this.#findings.floors.map((floor) => ({
      ...floor,
      summary: summarizeFloor(floor.rounds),
    }));
    const cells = this.#findings.cells.map((cell) => pair(cell, floors));
    const notes = notesOnMarks(cells);
    problems.push(...notes.problems);
    warnings.push(...notes.warnings);
    const result: AdviceInput = {
      schema: RESULT_SCHEMA,
      schemaVersion: RESULT_SCHEMA_VERSION,
      command: this.#options.command,
      startedAt: this.#startedAt,
      seconds: this.#elapsed,
      plan,
      environment: this.#environment as Environment,
      yardstick,
      valid: problems.length === 0,
      problems,
      failed: failures.length > 0,
      failures,
      warnings,
      floors,
      cells,
      comparisons: comparisonsOf(plan, cells),
      curves,
      ...summarizeStrikes(strikeResults),
      ...(this.#power !== undefined && { powerCut: this.#power.name, powerCutSimulated: this.#power.isSimulated }),
      payload: [...this.#templates.values()].map(({ figures }) => figures),
    };
    return { ...result, ...adviceFor(result) };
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

/** Each round of a cell beside the same round of its floor. */
function pair(cell: FoundCell, floors: readonly FloorResult[]): CellResult {
  const storage = floorOf(cell.settings);
  const floor = floors.find(
    (candidate) =>
      candidate.kind === 'server' &&
      candidate.storage === storage &&
      candidate.recordBytes === cell.settings.recordBytes,
  );
  const usualMs = median(floors.flatMap((one) => one.rounds.map((round) => round.yardstickMs)));
  const rounds = cell.rounds.map((round) => {
    const beside = floor?.rounds.find((candidate) => candidate.round === round.round);
    if (beside === undefined) throw new VarveError('INVARIANT_BROKEN', `round ${round.round} has no baseline`);
    const marks = marksOf(round, storage, usualMs);
    return { ...round, marks, ratioToFloor: round.recordsPerSecond / beside.recordsPerSecond };
  });
  return { settings: cell.settings, floor: storage, rounds, summary: summarizeCell(quotable(rounds)) };
}

function stepName(step: PlanStep): string {
  if (step.kind === 'cell') return cellName(step.cell);
  if (step.kind === 'floor') return `baseline: 3 minimal servers, ${step.storage}, ${bytes(step.recordBytes)}`;
  return `baseline: write + fsync, ${bytes(step.recordBytes)}`;
}

export async function runBench(options: RunOptions): Promise<BenchResult> {
  const { plan } = options;
  const templates = new Map<number, Payload>();
  for (const size of plan.recordBytes) templates.set(size, await templatesOf(plan, size));
  return new Run(options, templates).execute();
}
