/** Injects a run's faults: those of nodes, and the killed producers and flipped bytes that show what batching risks. */
import { join } from 'node:path';
import type { StepKinds } from '../../harness/report/progress.js';
import type { RecordSource } from '../payload/record-source.js';
import { faultKind, faultName } from '../plan/fault.js';
import type { BenchPlan } from '../plan/plan.js';
import { hasMainTable } from '../plan/main-table.js';
import { batchingStrikes, type PacedStrike, type Strike, sustainableRate } from '../plan/strikes.js';
import { variantText } from '../plan/variants.js';
import { strikeName, strikeOutcome } from '../report/progress-text.js';
import type { Findings } from '../result/findings.js';
import type { SingleProducer } from '../round/single-producer.js';
import { attemptStrike } from '../survival/attempts.js';
import { brokenBy, measureRisks, riskSettings } from '../survival/batching-risks.js';
import { possibleStrikes, SurvivalTest } from '../survival/survival-test.js';
import type { RunState } from './state.js';

/** Estimated duration of one fault test, mostly the restart and the election. */
const STRIKE_SECONDS = 7;
/** Estimated duration of the producer kills and the flipped bytes. */
const RISKS_SECONDS = 17;

/** @param strikes the faults of nodes that are left */
export function faultSteps(plan: BenchPlan, findings: Findings, strikes: number): StepKinds {
  return {
    risks: { count: Number(hasRisksLeft(plan, findings)), expectedSeconds: RISKS_SECONDS },
    survival: { count: strikes, expectedSeconds: STRIKE_SECONDS },
  };
}

export function faultSeconds({ plan, findings }: RunState, strikes: number): number {
  return strikes * STRIKE_SECONDS + (hasRisksLeft(plan, findings) ? RISKS_SECONDS : 0);
}

function hasRisksLeft({ workload, survival }: BenchPlan, { batchingRisks }: Findings): boolean {
  return workload !== undefined && survival !== 'none' && batchingRisks === undefined;
}

/** The faults of nodes that show what the batching settings of the workload's advice lose. */
export async function strikesOfBatching({ plan, records, findings }: RunState): Promise<Strike[]> {
  if (findings.workloadAdvice === undefined) return [];
  const { recordBytes } = records.stated!.payload;
  const cells = riskSettings(findings.workloadAdvice).map(({ batchBytes: batch, ...rest }) => ({
    ...rest,
    batch,
    recordBytes,
  }));
  return possibleStrikes(batchingStrikes(plan, cells), findings.warnings);
}

/** Measures what the same settings lose if a producer is killed or a stored byte is corrupted, once there is advice. */
async function measureBatchingRisks({ options, plan, records, findings, progress }: RunState): Promise<void> {
  if (findings.workloadAdvice === undefined || !hasRisksLeft(plan, findings)) return;
  const settings = riskSettings(findings.workloadAdvice);
  const name = 'killing producers, and corrupting stored bytes';
  progress.begin(name);
  findings.batchingRisks = await measureRisks(options, settings, records.stated!.payload, findings.warnings);
  findings.failures.push(...findings.batchingRisks.flatMap(brokenBy));
  progress.end('risks', name, `counted the losses of ${settings.length} ways of batching`);
}

/** Injects the faults that are not done yet. */
export async function injectFaults(run: RunState, planned: readonly Strike[], single: SingleProducer): Promise<void> {
  const { options, findings } = run;
  const folder = join(options.folder, `faults-${findings.strikesDone}`);
  const test = new SurvivalTest(run.power, { ...options, folder }, run.plan.nodes);
  const { ratePerSecond, mainTableOnly } = run.plan;
  const peaks = ratePerSecond === undefined || mainTableOnly ? single.peaks() : [];
  // The rows of a question are compared with each other, so all get the rate that the slowest sustains.
  const rateOf = (strike: Strike): number => {
    const compared = mainTableOnly ? planned.filter(({ rate }) => rate === strike.rate) : [strike];
    return Math.min(...compared.map((one) => sustainableRate(one, peaks)));
  };
  // The clusters start together, since each waits for its first elections. Loop devices are set up one at a time.
  const required = planned.slice(findings.strikesDone).filter(({ isRequired }) => isRequired);
  await Promise.all([test.prepare(run.power?.isSimulated === false ? [] : required), measureBatchingRisks(run)]);
  let seconds = STRIKE_SECONDS;
  for (const strike of planned.slice(findings.strikesDone)) {
    const before = run.elapsed;
    const consequence = `only ${findings.strikesDone} of ${planned.length} faults were injected`;
    if (!strike.isRequired && run.givesUp(seconds, consequence)) break;
    const paced = { ...strike, perSecond: rateOf(strike) };
    await inject(run, test, paced, planned.length - findings.strikesDone);
    seconds = run.elapsed - before;
    findings.strikesDone += 1;
    run.save();
  }
  await test.close();
}

/** @param left the faults that the run has yet to inject, with this one */
async function inject(run: RunState, test: SurvivalTest, strike: PacedStrike, left: number): Promise<void> {
  const { findings, progress } = run;
  const { fault, rate, cells } = strike;
  const isSimulated = faultKind(fault).power && run.power?.isSimulated === true;
  const name = `${isSimulated ? 'simulated ' : ''}${strikeName(strike)}`;
  progress.begin(name);
  const payload = rate === 'moderate' ? run.records.stated!.payload : undefined;
  const sources = (): RecordSource[] => cells.map(({ recordBytes }) => run.nextSource(recordBytes, payload));
  // Another attempt must leave time for the rest of the run. A run with a main table injects its faults first, so most other parts remain.
  const hasTime = (): boolean => run.hasTime(hasMainTable(run.plan) ? progress.secondsLeft : left * STRIKE_SECONDS);
  const { results, warnings } = await attemptStrike(strike, (attempt) => test.run(attempt, sources()), hasTime);
  findings.warnings.push(...warnings);
  for (const { settings, broken } of results) {
    if (broken === undefined) continue;
    findings.failures.push(
      `${faultName(fault, settings)}${variantText(settings)}: ${broken}${isSimulated ? ' (simulated power cut)' : ''}`,
    );
  }
  findings.strikeResults.push(...results);
  progress.end('survival', name, strikeOutcome(strike, results));
}
