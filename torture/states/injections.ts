/** The stages that have strace hold a system call, or make it fail. */
import { PAGE_BYTES } from '../images/disk-model.js';
import type { TargetStage } from '../outcome/outcome.js';
import type { Injection } from '../trace/strace.js';
import type { SystemCall } from '../trace/system-calls.js';
import type { Sync } from '../trace/traced-disk.js';
import { droppedPages, seenFrom, worstOnExt4 } from './choice.js';
import { graceOf } from './ledger.js';
import { SAMPLES, type StagesRun } from './stages-run.js';
import type { Recording, Scene } from './subject.js';
import { type Busiest, busiestCall, busiestSync, earlyAcknowledgements, syncsOf } from './syncs.js';
import { sceneOf } from './trials.js';

const LONG_HOLD_MS = 2500;
/** After the first, every so many calls of a thread fail. A prime reaches each step of a commit that takes several. */
const FAILURE_STEP = 7;
/** Each of these records fills a page of its own, which the next append does not write again. */
const FAILING_LOAD = { records: 70, recordBytesMin: 2 * PAGE_BYTES };
const FAILING_WRITES = {
  one: { which: 'one', step: '' },
  some: { which: `every ${FAILURE_STEP}th`, step: `+${FAILURE_STEP}` },
  all: { which: 'every', step: '+1' },
};
const PATHS_MAX = 1000;

export async function holdSyncs(run: StagesRun, first: Recording): Promise<void> {
  await checkEarly(run, 'hold-fsync', first, `hold-fsync: every fsync is held for ${run.hold.holdMs} ms`);
  await injectSyncs(run, 'hold-fsync', first, `is held for ${LONG_HOLD_MS / 1000} s`, { holdMs: LONG_HOLD_MS });
}

export function failSyncs(run: StagesRun, first: Recording): Promise<void> {
  return injectSyncs(run, 'fail-fsync', first, 'fails with EIO', {});
}

/** Fails some writes to the data files, and then all from one on. The program is killed, and restarted on what it left. */
export async function failWrites(run: StagesRun, first: Recording): Promise<void> {
  const { disks, readyMs, isStore } = first;
  const writes = disks.flatMap((disk) => disk.writes);
  const underLoad = writes.filter(({ call }) => call.beginMs > readyMs);
  const chosen = isStore && underLoad.length === 0 ? writes : underLoad;
  const paths = [...new Set(chosen.map(({ path }) => path))].slice(0, PATHS_MAX);
  const calls = [...new Set(chosen.map(({ call }) => call.name))];
  const callsOf = (disk: (typeof disks)[number]): SystemCall[] =>
    disk.writes.filter(({ path }) => paths.includes(path)).map(({ call }) => call);
  const busiest = busiestCall(first, disks.map(callsOf));
  if (busiest === undefined) {
    return void run.report.skipped.push({ fault: 'fail-write', reason: 'the target writes only through mmap' });
  }
  // A setting that acknowledges before the write can keep its promise only with space and time for another attempt.
  const isBuffered = graceOf(run.subject.plan).kill > 0;
  const idleMs = (isBuffered ? 2 : 1) * run.idleMs();
  const { one, some, all } = FAILING_WRITES;
  for (const { which, step } of isBuffered ? [one] : idleMs > 0 ? [some] : [some, all]) {
    const fault = `fail-write: ${which} write fails with ENOSPC`;
    let recording: Recording | undefined;
    for (const { nth, ...start } of writeAttempts(run, first, busiest)) {
      const injection = { calls, paths, error: 'ENOSPC', when: `${nth}${step}` } as const;
      recording = await run.record(fault, { ...FAILING_LOAD, ...start, injection, idleMs });
      if (recording.hits > 0 && recording.readyMs < Infinity && recording.whyIncomplete === undefined) break;
      recording = undefined;
    }
    if (recording === undefined) {
      // strace needs the names in advance. Some file systems report a full disk only at the sync.
      const reason = "no write was hit, since the files' names or threads differ in each run";
      if (idleMs > 0) return void run.report.untraceable.push({ fault: 'fail-write', reason });
      run.report.notTried.push(`a write that fails: ${reason}`);
      return injectSyncs(run, 'fail-write', first, 'fails with ENOSPC', { error: 'ENOSPC' });
    }
    run.count('failed writes', recording.hits);
    await run.trials.run({
      fault: `${fault}, then a restart`,
      recording,
      state: { cutMs: recording.endMs, losses: [] },
      isKill: true,
    });
  }
}

/**
 * With a weak setting, no other stage loads a broker on empty data a second time, so its module may create a subscription only once.
 * Such a broker continues on what the first recording left. It starts anew only if it then writes to other files.
 */
function writeAttempts(run: StagesRun, first: Recording, busiest: Busiest): { nth: number; scene?: Scene }[] {
  const { endMs, isStore } = first;
  const anew = firstHits(run, busiest).map((nth) => ({ nth }));
  if (isStore || run.idleMs() === 0 || seenFrom(first, endMs) > endMs) return anew;
  const scene = sceneOf({ fault: 'fail-write', recording: first, state: { cutMs: endMs, losses: [] } });
  return [{ ...anew[0]!, scene }, ...anew];
}

/** Which call to hit first, in each attempt. A broker's start may take more calls than the last did, and a workload may be short. */
function firstHits({ random, subject }: StagesRun, { atStart }: Busiest): number[] {
  const nth = atStart + 2 + random.below(2);
  return subject.plan.store ? [...new Set([nth, atStart + 1, 1])] : [nth, nth + atStart + 7];
}

/** Holds or fails the kind of sync that the program uses most, once its start is over. */
async function injectSyncs(
  run: StagesRun,
  stage: TargetStage,
  first: Recording,
  what: string,
  effect: Partial<Injection>,
): Promise<void> {
  const busiest = busiestSync(first);
  if (busiest === undefined)
    return void run.report.skipped.push({ fault: stage, reason: 'the target calls no fsync under load' });
  const isHold = effect.holdMs !== undefined;
  const fault = `${stage}: ${busiest.name} ${what}`;
  let cause = '';
  for (const nth of firstHits(run, busiest)) {
    const injection = { calls: [busiest.name], ...effect, when: isHold ? `${nth}` : `${nth}+${FAILURE_STEP}` };
    const recording = await run.record(fault, { ...(isHold ? { records: 1 } : FAILING_LOAD), injection });
    if (recording.error) cause = `: ${recording.error.message}`;
    const hits = syncsOf(recording).filter(({ call }) => /DELAYED|INJECTED/.test(call.resultText));
    if (!hits.some(({ call }) => first.isStore || call.endMs > recording.readyMs)) continue;
    run.count(isHold ? 'held fsyncs' : 'failed fsyncs', hits.length);
    // A process that exits has done all that it can about a failed sync. A workload that carries on has not.
    const cutMs = Math.min(recording.endMs, ...(first.isStore ? [] : hits.map(({ process }) => process.endMs)));
    await checkEarly(run, stage, recording, fault, cutMs);
    if (!isHold) await cutAfterErrors(run, stage, recording, fault, hits, cutMs);
    return;
  }
  run.report.inconclusive.push({ fault: stage, reason: `no ${busiest.name} was hit under load${cause}` });
}

/** Cuts the power as soon as the program has carried on after a failed sync. Later, a checkpoint might hide the dropped pages. */
async function cutAfterErrors(
  run: StagesRun,
  stage: TargetStage,
  recording: Recording,
  fault: string,
  errors: readonly Sync[],
  untilMs: number,
): Promise<void> {
  const { ledger, isStore, whyIncomplete } = recording;
  const entries = ledger.acknowledged.map(([, entry]) => entry);
  const times = errors.flatMap(({ call }) => [
    isStore ? ledger.promisedAfter(call.endMs) : Infinity,
    entries.find(({ sentMs }) => sentMs > call.endMs)?.acknowledgedMs ?? Infinity,
  ]);
  const cuts = [...new Set(times.map((ms) => seenFrom(recording, ms)))].filter((ms) => ms < untilMs);
  if (whyIncomplete !== undefined) {
    const reason = `it carries on after a failed sync, but ${whyIncomplete}`;
    if (cuts.length > 0) run.report.untraceable.push({ fault: stage, reason });
    return;
  }
  const states = cuts.map((cutMs) => ({ cutMs, losses: droppedPages(recording, cutMs) }));
  for (const state of states.filter(({ losses }) => losses.length > 0).slice(0, isStore ? 2 * SAMPLES : SAMPLES)) {
    await run.trials.run({ fault: `${fault}, then a power cut`, recording, state });
  }
}

/** Cuts the power at acknowledgements for which no sync had run. Where mmap prevents an image, a broker's acknowledgement is the failure. */
async function checkEarly(
  run: StagesRun,
  stage: TargetStage,
  recording: Recording,
  fault: string,
  untilMs = Infinity,
): Promise<void> {
  const { whyIncomplete, disks, isStore } = recording;
  const early = earlyAcknowledgements(recording).filter(({ atMs }) => atMs < untilMs);
  const isMapped = disks.some(({ mapped }) => mapped.size > 0);
  for (const { atMs, text } of early.slice(0, SAMPLES)) {
    if (isMapped && !isStore && (whyIncomplete !== undefined || seenFrom(recording, atMs) > atMs)) {
      return run.trials.report(`${stage}:loss:no-sync`, { kind: 'correctness', message: `${text}\nfault    ${fault}` });
    }
    if (whyIncomplete !== undefined) {
      const reason = `${isStore ? '' : `${text}, but `}the trace is incomplete: ${whyIncomplete}`;
      return void run.report.inconclusive.push({ fault: stage, reason });
    }
    await run.trials.run({ fault: `${fault}, then a power cut`, recording, state: worstOnExt4(recording, atMs) });
  }
}
