/**
 * The order of a run's parts, which is the same for every preset. Each part skips what its plan lacks, and what the findings already have, so
 * a resumed run takes the same path. Everything that a run starts is ended, and everything that it writes is removed, with its workspace.
 */
import { findPowerSupply } from '../harness/power/power-supply.js';
import { Progress, type StepKinds } from '../harness/report/progress.js';
import { invariant } from '../src/errors/errors.js';
import { CURVE_LOADS, pointSeconds } from './knee/curve.js';
import { readFreeCores } from './machine/free-cores.js';
import { say } from './machine/workspace.js';
import type { EnvironmentName } from './plan/environments.js';
import { faultKind } from './plan/fault.js';
import { type BenchPlan, type CellSettings, cellsOf, remoteOf } from './plan/plan.js';
import { columnsOf, hasMainTable, mainRows, pairsOf } from './plan/main-table.js';
import { batchingStrikes, type Strike, strikesOf } from './plan/strikes.js';
import { ByteCapReached } from './remote/remote-cluster.js';
import { intentionOf } from './report/progress-text.js';
import { Findings } from './result/findings.js';
import type { BenchResult } from './result/result.js';
import { busyProblem } from './result/round-marks.js';
import { SingleProducer, singleProducerSteps } from './round/single-producer.js';
import { measureSlowFollower, slowFollowerSeconds, slowFollowerSteps } from './round/slow-follower.js';
import { Clusters } from './run/clusters.js';
import { curvesLeft, measureCurves } from './run/curves.js';
import { faultSeconds, faultSteps, injectFaults, strikesOfBatching } from './run/faults.js';
import { type RunOptions, recordsOf } from './run/inputs.js';
import { PeakRounds, peakSteps } from './run/peak-rounds.js';
import { preflight } from './run/preflight.js';
import { RunState } from './run/state.js';
import { adviceSteps, adviseOnWorkload } from './run/workload.js';
import { SliceRounds, sliceSteps } from './run/slice-rounds.js';
import { possibleStrikes } from './survival/survival-test.js';

/** The largest fraction of the time budget that is reserved for fault tests that run after the rounds. */
const STRIKES_BUDGET_SHARE = 0.5;

export async function runBench(options: RunOptions): Promise<BenchResult> {
  const { plan, folder, cleanup } = options;
  invariant(!remoteOf(plan) === !options.remote, 'a plan for a running cluster comes with its connection');
  const records = await recordsOf(plan);
  say(intentionOf(plan));
  const findings = options.resumed?.findings ?? new Findings();
  const planned = await possibleStrikes(strikesOf(plan), findings.warnings);
  const cutsPower = planned.some(({ fault }) => faultKind(fault).power);
  const power = cutsPower ? await findPowerSupply(plan.simulatePowerCut === true, folder, cleanup) : undefined;
  const progress = new Progress(process.stderr, stepsLeft(plan, findings, planned));
  return new Run(new RunState({ options, records, findings, progress, power }), planned).execute();
}

function strikesLeft(plan: BenchPlan, findings: Findings, planned: readonly Strike[]): number {
  return planned.length + batchingStrikes(plan, []).length - findings.strikesDone;
}

function stepsLeft(plan: BenchPlan, findings: Findings, planned: readonly Strike[]): StepKinds {
  return {
    ...sliceSteps(plan, findings),
    ...(findings.rounds === 0 && singleProducerSteps(plan)),
    ...peakSteps(plan, findings),
    advice: adviceSteps(plan, findings),
    curve: { count: curvesLeft(plan, findings).length * CURVE_LOADS.length, expectedSeconds: pointSeconds(plan) },
    ...(findings.slowFollower === undefined && slowFollowerSteps(plan)),
    ...faultSteps(plan, findings, strikesLeft(plan, findings, planned)),
  };
}

class Run {
  readonly #run: RunState;
  /** The planned node faults. Those that compare batching settings are not included, since they depend on the workload advice. */
  readonly #planned: readonly Strike[];
  readonly #clusters: Clusters;
  readonly #single: SingleProducer;

  constructor(run: RunState, planned: readonly Strike[]) {
    this.#run = run;
    this.#planned = planned;
    this.#clusters = new Clusters(run);
    this.#single = new SingleProducer(run.plan, run.findings, run.progress, this.#clusters.measureUndisturbed);
  }

  async execute(): Promise<BenchResult> {
    const run = this.#run;
    const { plan, findings, progress } = run;
    await preflight(run);
    // This is read before the run's own servers start.
    const cores = plan.workload && (await readFreeCores());
    const isShort = hasMainTable(plan);
    try {
      if (isShort) await this.#mainTable();
      await this.#atPeak(isShort ? 0 : strikesLeft(plan, findings, this.#planned), cores);
      await this.#clusters.stopAllBut([]);
      if (findings.slowFollower === undefined && slowFollowerSeconds(plan) > 0) {
        this.#phase('timing acks=all with one slow follower');
        await measureSlowFollower(run.options, findings, progress, (recordBytes) => run.nextSource(recordBytes));
      }
      run.save();
      const ofBatching = await strikesOfBatching(run);
      if (ofBatching.length > 0) this.#phase('injecting faults into each way of batching');
      const strikes = isShort ? [...this.#planned, ...ofBatching] : [...ofBatching, ...this.#planned];
      await injectFaults(run, strikes, this.#single);
    } catch (error) {
      const hasTable = findings.slicedRounds > 0;
      const hasCells = findings.cells.length === cellsOf(plan).length;
      if (!(error instanceof ByteCapReached && (hasTable || hasCells))) throw error;
      findings.warnings.push('The run ended early, at --max-bytes. Raise it for narrower intervals.');
    }
    await this.#clusters.stopAllBut([]);
    progress.close();
    return run.result();
  }

  /** Measures the main table: the speed of each row, and the records that it loses in faults. */
  async #mainTable(): Promise<void> {
    const run = this.#run;
    const { plan, findings } = run;
    const clusters = this.#clusters;
    const environmentsOf = (cells: readonly CellSettings[]): EnvironmentName[] => [
      ...new Set(cells.map(({ environment = 'local' }) => environment)),
    ];
    const ofRows = environmentsOf(mainRows(plan));
    this.#phase('starting the nodes, and warming them up');
    await clusters.start(environmentsOf(columnsOf(plan).flatMap(({ loads }) => loads.map(({ settings }) => settings))));
    await clusters.warmUp(ofRows);
    if (findings.slicedRounds < pairsOf(plan)) {
      this.#phase(`measuring records/s in ${pairsOf(plan)} rounds of short slices`);
      await new SliceRounds(run).measure(clusters.openTarget);
    }
    await clusters.stopAllBut(ofRows);
    if (plan.lightLoads) this.#phase('timing a producer and a consumer at a fixed rate');
    await this.#judged('the rounds at a fixed rate', () => this.#single.timeSteadyLoads());
    if (findings.strikesDone < this.#planned.length)
      this.#phase('injecting faults, and counting the records that are gone');
    await injectFaults(run, this.#planned, this.#single);
  }

  /** A run with a main table prints one line for each of its parts, and others one for each measurement. */
  #phase(text: string): void {
    if (hasMainTable(this.#run.plan)) this.#run.progress.phase(text);
  }

  /** Measures a part of the main table, and saves it. The table has so few rounds that a disturbed one makes the run invalid. */
  async #judged(name: string, measure: () => Promise<void>): Promise<void> {
    const { othersCpuPercents, problems } = this.#run.findings;
    const before = othersCpuPercents.length;
    await measure();
    const problem = busyProblem(othersCpuPercents.slice(before));
    if (problem !== undefined) problems.push(`${name}: ${problem}`);
    this.#run.save();
  }

  /** Measures the peak rates, and what is derived from them: light loads, advice and curves. @param strikes the faults that come afterwards */
  async #atPeak(strikes: number, cores: number | undefined): Promise<void> {
    const run = this.#run;
    const { plan, findings } = run;
    const curves = curvesLeft(plan, findings).length;
    if (findings.rounds >= plan.rounds && curves === 0) return;
    const reservedSeconds = Math.min(
      faultSeconds(run, strikes) + slowFollowerSeconds(plan),
      STRIKES_BUDGET_SHARE * (plan.budgetSeconds ?? 0),
    );
    this.#phase(
      plan.workload ? 'measuring peak rates, and choosing a linger and codec for the workload' : 'measuring peak rates',
    );
    await new PeakRounds(run, this.#clusters).measure(reservedSeconds, async () => {
      await this.#single.timeWriters(() => run.hasTime(0));
      await this.#single.timeSteadyLoads();
      if (plan.lightLoads && !plan.oneChange) run.publish('main');
      await adviseOnWorkload(run, this.#clusters, cores);
    });
    if (strikes + curves > 0) run.publish('details');
    await measureCurves(run, this.#clusters.measure, reservedSeconds);
  }
}
