/**
 * Fits the key-value load to a store, and judges each recording that it makes on the way. These have no fault, so a write that is lost,
 * wrong or hangs in one is a finding. The load gets easier only for a store that refuses with an error, and loses nothing by that.
 */
import { SERIAL_WRITES, SHORTEST_LOAD } from '../../harness/target/key-value.js';
import { RunError } from '../outcome/outcome.js';
import { hasCompacted, writesUntilLastPlace } from './compaction.js';
import type { Evidence } from './kept-image.js';
import type { StagesRun } from './stages-run.js';
import type { StoreSubject } from './store-subject.js';
import type { Recording, Script } from './subject.js';
import { RunEnded } from './trials.js';

/** The workload looks for new places that write for so many writes per crash state, and goes on for a few after the last. */
const SEARCH = { writesPerState: 10, writesMax: 900, writesAfter: 15 };
/** A store that rewrites all its data at each write gets only as many more writes as would store this much in the short load. */
const REWRITTEN_BYTES_MAX = 4 * 2 ** 20;
const SERIALIZE = [
  'advice   one write at a time works. If the store promises no more than that, serialize its calls in the adapter:',
  '         let last = Promise.resolve(); const inTurn = (call) => (last = last.then(call, call));',
  '         put: (key, value) => inTurn(() => db.put(key, value)), and likewise del and batch.',
  '         A program answers each request before it reads the next.',
];

export interface Problem extends Evidence {
  /** `refusal`: writes threw. `exit`: the process ended. In both cases the store has kept all that it acknowledged. */
  readonly cause: 'refusal' | 'exit' | 'hang' | 'check';
}

/** Checks what a recording has just left in the data directory. @returns what went wrong in it, if anything */
export async function problemOf(store: StoreSubject, recording: Recording): Promise<Problem | undefined> {
  const { ledger, endMs, error, isRefused, load } = recording;
  const scene = { images: store.imagesLeft, debt: ledger.debtAt(endMs, 'kill'), load };
  const found = await store.check({ ...scene, images: [] });
  const story = ['fault    none'];
  const trial = { fault: 'none', recording, state: { cutMs: endMs, losses: [] }, isKill: true };
  if (error?.kind === 'liveness' && found?.kind !== 'correctness')
    return { cause: 'hang', symptom: { kind: error.kind, message: error.message }, scene, story, trial };
  if (found !== undefined) {
    const before = error ? [`before   ${error.message}`] : [];
    return { cause: 'check', symptom: found, scene, story: [...story, ...before], trial };
  }
  if (error === undefined) return undefined;
  return {
    cause: isRefused ? 'refusal' : 'exit',
    symptom: { kind: error.kind, message: error.message },
    scene,
    story,
    trial,
  };
}

/** @param stage the first part of the finding's name @throws RunEnded */
export function reportProblem({ trials }: StagesRun, stage: string, problem: Problem): Promise<void> {
  return trials.fail(`${stage}:${problem.symptom.isLoss ? 'loss' : problem.symptom.kind}`, problem);
}

/**
 * Records the store's load, and if concurrent writes fail, a serial one.
 * @returns the last recording, and its problem if that is not a finding by itself
 * @throws RunEnded
 */
async function recordJudged(
  run: StagesRun,
  store: StoreSubject,
  script: Script,
): Promise<{ recording: Recording; problem?: Problem }> {
  const recording = await run.record('the load', script);
  const problem = await problemOf(store, recording);
  if (problem === undefined) return { recording };
  const { load } = store;
  const { size } = recording.ledger.entries;
  const isBroken = problem.symptom.kind === 'correctness' || (problem.symptom.kind === 'liveness' && size > 0);
  if (!load.isConcurrent || size <= SERIAL_WRITES) return isBroken ? endWith(run, problem) : { recording, problem };
  store.load = { ...load, isConcurrent: false };
  if (isBroken) {
    // The serial load only decides about the advice, and must not end the run before this finding is reported.
    const serial = await run.record('the load', script).catch(() => undefined);
    if (serial === undefined || (await problemOf(store, serial))) return endWith(run, problem);
    await failConcurrent(run, problem);
    return { recording: serial };
  }
  const serial = await recordJudged(run, store, script);
  if (serial.problem !== undefined) {
    store.load = load;
    return problem.cause === 'refusal' ? serial : { recording, problem };
  }
  if (problem.cause !== 'refusal') await failConcurrent(run, problem);
  else
    run.giveWay(
      'serial-load',
      `the run makes one write at a time, since the store refuses concurrent writes: ${problem.symptom.message}`,
    );
  return serial;
}

async function failConcurrent(run: StagesRun, problem: Problem): Promise<void> {
  await reportProblem(run, 'no-fault', { ...problem, story: [...problem.story, ...SERIALIZE] });
  run.giveWay('serial-load-after-finding');
}

async function endWith(run: StagesRun, problem: Problem): Promise<never> {
  await reportProblem(run, 'no-fault', problem);
  run.giveWay('no-sound-load', 'the store fails without any fault, so no fault was injected');
  throw new RunEnded();
}

/** Records a load that works. @throws VarveError INVALID_CONFIG if the store takes none; RunEnded */
export async function recordKeys(run: StagesRun, store: StoreSubject, script: Script): Promise<Recording> {
  const { recording, problem } = await recordJudged(run, store, script);
  if (problem) throw store.mistake(`without any fault, ${(recording.error ?? problem.symptom).message}`);
  // The check writes too, and runs a second time after a crash during recovery.
  const again = await problemOf(store, recording);
  if (again === undefined) return recording;
  if (again.symptom.kind !== 'crash') return endWith(run, again);
  throw store.mistake(`without any fault, at its second restart, ${again.symptom.message}`);
}

/**
 * Makes the load long enough for the last new place that writes, such as a merge that follows several flushes.
 * @returns whether the load has changed, so that `first` no longer stands for it
 */
export async function growLoad(run: StagesRun, store: StoreSubject, first: Recording): Promise<boolean> {
  if (first.whyIncomplete !== undefined) return false;
  const { writes, isConcurrent } = store.load;
  const writesMax = longestLoad(first, store.plan.states);
  store.load = { ...store.load, writes: Math.max(writes, writesMax) };
  const longer = writesMax > writes ? await recordLonger(run, store) : first;
  if (typeof longer === 'string')
    run.giveWay('no-compaction', `a compaction or merge after ${writes} writes: ${longer}`);
  else if (hasCompacted(longer)) {
    const searched = `${store.load.writes} writes; raise --states, or configure it to compact early`;
    run.giveWay('no-compaction', `a compaction or merge of a kind that the store did not make in ${searched}`);
  } else {
    const reason = `the store reused no space in ${store.load.writes} writes; configure it to compact early`;
    run.giveWay('no-compaction', `a compaction under load: ${reason}`);
  }
  const needed = typeof longer === 'string' || longer === first ? 0 : writesUntilLastPlace(longer);
  const total = Math.max(writes, needed + SEARCH.writesAfter);
  store.load = { ...store.load, writes: total };
  return total !== writes || store.load.isConcurrent !== isConcurrent;
}

function longestLoad(first: Recording, states: number): number {
  const writesMax = Math.min(SEARCH.writesMax, SEARCH.writesPerState * states);
  if (!hasCompacted(first)) return writesMax;
  const bytes = first.disks[0]!.changes.reduce((sum, { data }) => sum + (data?.do === 'write' ? data.length : 0), 0);
  return Math.min(writesMax, Math.floor(SHORTEST_LOAD.writes * (1 + REWRITTEN_BYTES_MAX / bytes)));
}

/** @returns the recording of the store's load, or why there is none */
async function recordLonger(run: StagesRun, store: StoreSubject): Promise<Recording | string> {
  try {
    const { recording, problem } = await recordJudged(run, store, { records: 0 });
    if (problem?.cause === 'refusal') run.giveWay('short-load', `in a longer load, ${problem.symptom.message}`);
    else if (problem) await reportProblem(run, 'no-fault', problem);
    return problem ? 'a longer load fails' : (recording.whyIncomplete ?? recording);
  } catch (error) {
    // The trace is too large.
    if (error instanceof RunError && error.kind === 'tool') return error.message;
    throw error;
  }
}
