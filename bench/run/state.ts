/** What the parts of a run share: its findings, its clock and its progress line. It saves the findings, and makes the result of them. */
import type { PowerSupply } from '../../harness/power/power-supply.js';
import type { Progress } from '../../harness/report/progress.js';
import { captureEnvironment } from '../machine/environment.js';
import { RecordSource, runIdentity } from '../payload/record-source.js';
import type { BenchPlan } from '../plan/plan.js';
import type { TablesToShow } from '../report/table.js';
import { changesSince, type Findings, unfinishedRun } from '../result/findings.js';
import type { BenchResult, Environment } from '../result/result.js';
import type { RunOptions, RunRecords } from './inputs.js';
import { resultOf } from './result.js';

export class RunState {
  readonly options: RunOptions;
  readonly plan: BenchPlan;
  readonly records: RunRecords;
  readonly findings: Findings;
  readonly progress: Progress;
  /** Undefined unless the run cuts the power. */
  readonly power: PowerSupply | undefined;
  readonly #environment: Environment;
  readonly #startedAt: string;
  readonly #beganMs: number;

  constructor(given: Pick<RunState, 'options' | 'records' | 'findings' | 'progress' | 'power'>) {
    const { plan, resumed, folder } = given.options;
    this.options = given.options;
    this.plan = plan;
    this.records = given.records;
    this.findings = given.findings;
    this.progress = given.progress;
    this.power = given.power;
    this.#startedAt = resumed?.startedAt ?? new Date().toISOString();
    this.#beganMs = performance.now() - 1000 * (resumed?.seconds ?? 0);
    const environment = captureEnvironment(folder);
    if (resumed !== undefined) this.findings.problems.push(...changesSince(resumed.environment, environment));
    this.#environment = resumed?.environment ?? environment;
  }

  /** Seconds since the run began, including time before a resume. */
  get elapsed(): number {
    return (performance.now() - this.#beganMs) / 1000;
  }

  hasTime(seconds: number): boolean {
    return this.elapsed + seconds < (this.plan.budgetSeconds ?? Infinity);
  }

  /** Returns true, and adds a warning to the result, if that many more seconds exceed the plan's time budget. */
  givesUp(seconds: number, consequence: string): boolean {
    if (this.hasTime(seconds)) return false;
    const { budgetSeconds, preset } = this.plan;
    this.findings.warnings.push(
      `The ${budgetSeconds} s of the preset "${preset}" ran out: ${consequence}. The default preset has no time limit.`,
    );
    return true;
  }

  /** The records of a new load, which differ from those of all earlier loads. */
  nextSource(recordBytes: number, payload = this.records.templates.get(recordBytes)!): RecordSource {
    this.findings.loads += 1;
    return new RecordSource(payload, runIdentity(this.plan.seed, this.findings.loads));
  }

  save(): void {
    const { latencies, save } = this.options;
    save(unfinishedRun({ ...this.#facts, findings: this.findings, latencies: latencies.packed() }), (line) =>
      this.progress.say(line),
    );
    this.publish('none');
  }

  publish(tables: TablesToShow): void {
    if (tables !== 'none') this.progress.close();
    // An interrupted run reports the last published result. That must be a copy, since the findings go on changing, even after the
    // interrupt has killed the nodes.
    this.options.publish(structuredClone(this.result(true)), tables);
  }

  result(unfinished = false): BenchResult {
    const facts = {
      ...this.#facts,
      ...(unfinished && { unfinished }),
      ...(this.power && { powerCut: this.power.name, powerCutSimulated: this.power.isSimulated }),
      payload: [...this.records.templates.values()].map(({ figures }) => figures),
    };
    return resultOf(facts, this.findings, this.options.remote?.distortions() ?? []);
  }

  get #facts(): Pick<BenchResult, 'command' | 'startedAt' | 'seconds' | 'plan' | 'environment'> {
    const { command, plan } = this.options;
    return { command, startedAt: this.#startedAt, seconds: this.elapsed, plan, environment: this.#environment };
  }
}
