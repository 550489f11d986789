/**
 * The stage `large-values`. Many stores keep a large value apart from the others, or write it in several calls. A short load of its own
 * reaches that code, and gets a few of the other stages' faults, mostly at the call sites that are new. Its findings have the names that
 * those stages give them.
 */
import { whole } from '../../harness/report/format.js';
import { LARGE_SIZES } from '../../harness/target/key-value.js';
import { RunError } from '../outcome/outcome.js';
import { worstOnExt4 } from './choice.js';
import { Explorer } from './explorer.js';
import { problemOf, reportProblem } from './faultless-load.js';
import { failEachWrite } from './full-disk.js';
import { failEachSync } from './injections.js';
import { graceOf } from './ledger.js';
import { recover } from './power-cuts.js';
import type { StagesRun } from './stages-run.js';
import type { StoreSubject } from './store-subject.js';
import type { Recording } from './subject.js';

/** The shares of `--states` for the crash states, and for the runs of each kind of error. */
const STATES_SHARE = 1 / 10;
const ERRORS_SHARE = 1 / 30;

export async function largeValues(run: StagesRun): Promise<void> {
  const store = run.subject as StoreSubject;
  const { load, plan } = store;
  try {
    const recording = await recordLargest(run, store);
    if (recording === undefined) return;
    run.count('loads with large values', 1);
    if (recording.whyIncomplete !== undefined)
      return run.giveWay('spare-trace', `faults with large values: ${recording.whyIncomplete}`);
    const base = { fault: 'crash-states: a power cut under a load with large values', recording };
    await run.trials.run({ ...base, state: worstOnExt4(recording, recording.endMs) });
    const passed = await new Explorer(run).explore(base, recording.readyMs, Math.ceil(plan.states * STATES_SHARE));
    const [torn] = passed.get('torn') ?? [];
    if (torn) await recover(run, torn);
    const runsMax = plan.states * ERRORS_SHARE;
    if (graceOf(plan)['power-cut'] === 0) await failEachSync(run, recording, runsMax);
    await failEachWrite(run, recording, runsMax);
  } catch (error) {
    if (!(error instanceof RunError) || error.kind !== 'tool') throw error;
    run.giveWay('spare-trace', `faults with large values: ${error.message}`);
  } finally {
    store.load = load;
  }
}

/** Records the load with the largest values that the store takes. @throws RunEnded */
async function recordLargest(run: StagesRun, store: StoreSubject): Promise<Recording | undefined> {
  let refusal: string | undefined;
  try {
    for (const largeBytes of LARGE_SIZES.toReversed()) {
      store.load = { ...store.load, largeBytes };
      const recording = await run.record('large values', { records: 0, injection: run.hold, idleMs: run.idleMs() });
      const problem = await problemOf(store, recording);
      if (problem === undefined) return recording;
      if (problem.cause === 'check' || problem.cause === 'hang') {
        await reportProblem(run, 'large-values', problem);
        return run.giveWay('unreached', 'faults with large values, which fail without any');
      }
      refusal = `values of ${whole(largeBytes)} bytes or more, which the store refuses: ${problem.symptom.message}`;
    }
    return undefined;
  } finally {
    if (refusal !== undefined) run.giveWay('refused-size', refusal);
  }
}
