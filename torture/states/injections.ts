/** The stages that have strace hold a sync, or make it fail. */
import { SHORTEST_LOAD } from '../../harness/target/key-value.js';
import { PAGE_BYTES } from '../images/disk-model.js';
import type { TargetStage } from '../outcome/outcome.js';
import { type Injection, SYNC_CALLS } from '../trace/strace.js';
import type { Sync } from '../trace/traced-disk.js';
import { droppedPages, seenFrom, worstOnExt4 } from './choice.js';
import { callsLike, hasStarted, loadFor, type SiteError, strikeEachSite } from './site-errors.js';
import { siteOf } from './sites.js';
import { SAMPLES, type StagesRun } from './stages-run.js';
import type { Recording } from './subject.js';
import { type Busiest, busiestSync, earlyAcknowledgements, syncsOf } from './syncs.js';

const LONG_HOLD_MS = 2500;
/** After the first, every so many calls of a thread fail. A prime reaches each step of a commit that takes several. */
export const FAILURE_STEP = 7;
/** Each of these records fills a page of its own, which the next append does not write again. */
export const FAILING_LOAD = { records: 70, recordBytesMin: 2 * PAGE_BYTES };

export async function holdSyncs(run: StagesRun, first: Recording): Promise<void> {
  await checkEarly(run, 'hold-fsync', first, `hold-fsync: every fsync is held for ${run.hold.holdMs} ms`);
  await injectSyncs(run, 'hold-fsync', first, `is held for ${LONG_HOLD_MS / 1000} s`, { holdMs: LONG_HOLD_MS });
}

export async function failSyncs(run: StagesRun, first: Recording): Promise<void> {
  await injectSyncs(run, 'fail-fsync', first, 'fails with EIO', {});
  await failEachSync(run, first);
}

export async function failEachSync(run: StagesRun, first: Recording, runsMax?: number): Promise<void> {
  const error: SiteError = {
    effect: 'failed',
    candidates: ({ syncs }) => syncs.filter(({ call, inode }) => inode && SYNC_CALLS.includes(call.name)),
    counted: callsLike,
    async strike(operation, nth) {
      const { call } = operation;
      const fault = `fail-fsync: one ${call.name} fails with EIO`;
      const recording = await run.inject(fault, {
        ...loadFor(first, operation),
        injection: { calls: [call.name], when: `${nth}` },
      });
      // An error while the store is being created breaks no promise.
      if (syncsOf(recording).some(({ call }) => /INJECTED/.test(call.resultText) && !hasStarted(recording, call)))
        return run.giveWay('error-at-start', 'a failed fsync while the store is being created');
      // The handling of the error may itself have deleted something.
      if (await checkSyncHits(run, 'fail-fsync', recording, fault)) await run.checkLeft(recording, fault);
    },
  };
  await strikeEachSite(run, first, error, runsMax);
}

/** Which call to hit first, in each attempt. A broker's start may take more calls than the last did, and a workload may be short. */
export function firstHits({ random, subject }: StagesRun, { atStart }: Busiest): number[] {
  const nth = atStart + 2 + random.below(2);
  return subject.plan.store ? [...new Set([nth, atStart + 1, 1])] : [nth, nth + atStart + 7];
}

/** Holds or fails the kind of sync that the program uses most, once its start is over. */
export async function injectSyncs(
  run: StagesRun,
  stage: TargetStage,
  first: Recording,
  what: string,
  effect: Partial<Injection>,
): Promise<void> {
  const busiest = busiestSync(first);
  if (busiest === undefined) return run.giveWay('nothing-to-strike', 'the target calls no fsync under load');
  const isHold = effect.holdMs !== undefined;
  const fault = `${stage}: ${busiest.name} ${what}`;
  let cause = '';
  for (const nth of firstHits(run, busiest)) {
    const injection = { calls: [busiest.name], ...effect, when: isHold ? `${nth}` : `${nth}+${FAILURE_STEP}` };
    const recording = await run.inject(fault, {
      ...(isHold ? { records: 1, writesMax: SHORTEST_LOAD.writes } : FAILING_LOAD),
      injection,
    });
    if (recording.error) cause = `: ${recording.error.message}`;
    if (!(await checkSyncHits(run, stage, recording, fault))) continue;
    // Writes that pile up behind a slow sync take paths that no other recording reaches.
    // A store's handling of an error may have deleted something.
    if (isHold ? recording.error === undefined : recording.isStore) await run.checkLeft(recording, fault);
    return;
  }
  run.giveWay('missed-call', `no ${busiest.name} was hit under load${cause}`);
}

/** Checks what the program did about the syncs that were held or failed. @returns whether there were any under load */
async function checkSyncHits(
  run: StagesRun,
  stage: TargetStage,
  recording: Recording,
  fault: string,
): Promise<boolean> {
  const { disks, isStore, readyMs, endMs } = recording;
  const hits = syncsOf(recording).filter(({ call }) => /DELAYED|INJECTED/.test(call.resultText));
  if (!hits.some(({ call }) => isStore || call.endMs > readyMs)) return false;
  const isHold = stage === 'hold-fsync';
  run.count(isHold ? 'held fsyncs' : 'failed fsyncs', hits.length);
  // A process that exits has done all that it can about a failed sync. A workload that carries on has not.
  const cutMs = Math.min(endMs, ...(isStore ? [] : hits.map(({ process }) => process.endMs)));
  await checkEarly(run, stage, recording, fault, cutMs);
  if (isHold) return true;
  await cutAfterErrors(run, recording, fault, hits, cutMs);
  for (const disk of disks) {
    // Only a node's first error counts: the program may have given up by the second.
    const hit = disk.syncs.find((sync) => hits.includes(sync));
    if (hit) run.trials.sites.strike('failed', siteOf(disk, hit));
  }
  return true;
}

/** Cuts the power as soon as the program has carried on after a failed sync. Later, a checkpoint might hide the dropped pages. */
async function cutAfterErrors(
  run: StagesRun,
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
    if (cuts.length > 0) run.giveWay('no-images', reason);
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
      return run.giveWay('broken-trace', reason);
    }
    await run.trials.run({ fault: `${fault}, then a power cut`, recording, state: worstOnExt4(recording, atMs) });
  }
}
