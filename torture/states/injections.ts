/** The stages that have strace hold a system call, or make it fail. */
import { PAGE_BYTES } from '../images/disk-model.js';
import type { TargetStage } from '../outcome/outcome.js';
import { isShortWrite, limitFor } from '../trace/short-write.js';
import { type Injection, SYNC_CALLS } from '../trace/strace.js';
import type { SystemCall } from '../trace/system-calls.js';
import { type Change, overlaps, type Sync, type TracedDisk } from '../trace/traced-disk.js';
import { droppedPages, seenFrom, worstOnExt4 } from './choice.js';
import { graceOf } from './ledger.js';
import { type SiteError, sitesFor, strikeEachSite, type Traced } from './site-errors.js';
import { siteOf } from './sites.js';
import { SAMPLES, type StagesRun } from './stages-run.js';
import type { Recording, Scene } from './subject.js';
import { type Busiest, busiestCall, busiestSync, earlyAcknowledgements, syncsOf } from './syncs.js';
import { sceneOf, type Trial } from './trials.js';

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
/** A broker's load ends soon after an error at one site, or once it has clearly missed the site. */
const SITE_LOAD = { records: 10, sendsMax: 200 };
const PATHS_MAX = 1000;

export async function holdSyncs(run: StagesRun, first: Recording): Promise<void> {
  await checkEarly(run, 'hold-fsync', first, `hold-fsync: every fsync is held for ${run.hold.holdMs} ms`);
  await injectSyncs(run, 'hold-fsync', first, `is held for ${LONG_HOLD_MS / 1000} s`, { holdMs: LONG_HOLD_MS });
}

export async function failSyncs(run: StagesRun, first: Recording): Promise<void> {
  await injectSyncs(run, 'fail-fsync', first, 'fails with EIO', {});
  await strikeEachSite(run, first, {
    effect: 'failed',
    candidates: ({ syncs }) => syncs.filter(({ call, inode }) => inode && SYNC_CALLS.includes(call.name)),
    counted: ({ calls }, { call }) => calls.filter(({ name }) => name === call.name),
    async strike({ call }, nth) {
      const fault = `fail-fsync: one ${call.name} fails with EIO`;
      const recording = await run.record(fault, { ...SITE_LOAD, injection: { calls: [call.name], when: `${nth}` } });
      // An error while the store is being created breaks no promise.
      if (syncsOf(recording).some(({ call }) => /INJECTED/.test(call.resultText) && !hasStarted(recording, call)))
        return;
      if (!(await checkSyncHits(run, 'fail-fsync', recording, fault)) || recording.whyIncomplete !== undefined) return;
      // The handling of the error may itself have deleted something. An image of a mapped file can lack what a kill keeps.
      if (recording.disks.every(({ mapped }) => mapped.size === 0))
        await run.trials.run(restartAfter(recording, fault));
    },
  });
}

const hasStarted = ({ readyMs, ledger }: Recording, { endMs }: SystemCall): boolean =>
  endMs > readyMs && ledger.acknowledged.length > 1;

function restartAfter(recording: Recording, fault: string): Trial {
  return { fault: `${fault}, then a restart`, recording, state: { cutMs: recording.endMs, losses: [] }, isKill: true };
}

/** An error of one write: it fails, or stores only the bytes that fit. */
function writeError(run: StagesRun, first: Recording, effect: 'failed' | 'shortened', idleMs: number): SiteError {
  const isShort = effect === 'shortened';
  const fault = `fail-write: one write ${isShort ? 'stores only a part' : 'fails with ENOSPC'}`;
  // The limit that shortens a write holds for all files, and must not reach the one that takes a store's promises.
  const promisesBytes = first.isStore ? Buffer.byteLength([...first.ledger.entries.keys()].join()) : 0;
  const sparesPromises = ({ sizeBefore }: Change): boolean => promisesBytes < limitFor(sizeBefore!);
  const canBeShort = (write: Change): boolean =>
    sparesPromises(write) &&
    overlaps(write, [limitFor(write.sizeBefore!), Infinity]) &&
    overlaps(write, [0, limitFor(write.sizeBefore!)]);
  const counted = ({ writes }: TracedDisk, { call, path }: Traced): SystemCall[] =>
    writes.filter((one) => one.path === path && one.call.name === call.name).map(({ call }) => call);
  return {
    effect,
    counted,
    candidates({ changes, writes }) {
      const calls = new Set(writes.map(({ call }) => call));
      return changes.filter((one): one is Change & Traced => calls.has(one.call!) && (!isShort || canBeShort(one)));
    },
    async strike(operation, nth) {
      const { name } = operation.call;
      const injection = { calls: [name], paths: [operation.path], error: 'ENOSPC', isShort, when: `${nth}` } as const;
      const recording = await run.record(fault, { ...SITE_LOAD, injection, idleMs });
      if (recording.readyMs === Infinity || recording.whyIncomplete !== undefined) return;
      // The trace of one file shows no sites, so a hit is known by its number among the writes to that file.
      const hits = first.disks.flatMap((disk, i) => {
        const calls = recording.disks[i]!.calls.filter((call) => call.name === name);
        const index = calls.findIndex(({ resultText }) => /DELAYED|INJECTED/.test(resultText));
        if (index < 0 || (isShort && !isShortWrite(calls[index]!))) return [];
        const same = counted(disk, operation)[index];
        const write = same && disk.changes.find(({ call }) => call === same);
        // Another thread may have reached the count first, with a write that must not have this error.
        const isStray = first.isStore && write && (write.atMs < first.readyMs || (isShort && !sparesPromises(write)));
        return isStray ? [] : [write];
      });
      if (hits.length === 0) return;
      const writes = hits.filter((write) => write !== undefined);
      for (const write of writes) run.trials.sites.strike(effect, siteOf(write.disk, write));
      run.count(`${effect} writes`, hits.length);
      await run.trials.run({
        ...restartAfter(recording, fault),
        error: writes[0] && { recording: first, write: writes[0] },
      });
    },
  };
}

/** Fails the writes of each site, some of all writes, and then all from one on. The program is killed, and restarted on what it left. */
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
  const errors = isBuffered
    ? [writeError(run, first, 'failed', idleMs)]
    : [writeError(run, first, 'failed', 0), writeError(run, first, 'shortened', 0)];
  for (const error of errors) {
    // A broker with a weak setting must not start anew (`writeAttempts`), and on other data its calls have other numbers.
    if (isStore || idleMs === 0) await strikeEachSite(run, first, error);
    else sitesFor(run, first, error);
  }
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
    await run.trials.run(restartAfter(recording, fault));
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
    if (await checkSyncHits(run, stage, recording, fault)) return;
  }
  run.report.inconclusive.push({ fault: stage, reason: `no ${busiest.name} was hit under load${cause}` });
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
  await cutAfterErrors(run, stage, recording, fault, hits, cutMs);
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
