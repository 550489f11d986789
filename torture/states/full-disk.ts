/** The stage `fail-write`: writes that fail, or store only a part of their bytes, as on a full disk. */
import { dirname } from 'node:path';
import { isShortWrite, limitFor } from '../trace/size-limit.js';
import type { SystemCall } from '../trace/system-calls.js';
import { type Change, overlaps, type TracedDisk } from '../trace/traced-disk.js';
import { seenFrom } from './choice.js';
import { FAILING_LOAD, FAILURE_STEP, firstHits, injectSyncs } from './injections.js';
import { graceOf } from './ledger.js';
import { LimitedWrites, positionOf } from './limited-writes.js';
import {
  RUNS_SHARE,
  restartAfter,
  loadFor,
  type SiteError,
  sitesFor,
  strikeEachSite,
  type Traced,
} from './site-errors.js';
import { shapeOf, siteOf } from './sites.js';
import type { StagesRun } from './stages-run.js';
import { isMapped, type Recording, type Scene } from './subject.js';
import { type Busiest, busiestCall } from './syncs.js';
import { sceneOf } from './trials.js';

const FAILING_WRITES = {
  one: { which: 'one', step: '' },
  some: { which: `every ${FAILURE_STEP}th`, step: `+${FAILURE_STEP}` },
  all: { which: 'every', step: '+1' },
};
const PATHS_MAX = 1000;
/** The writes that are held for a short write: that one, the write of its rest, and the next. */
const HELD = { writes: 3, holdMs: 250 };

/** The writes that can fail, or those that can be cut short, since they cross the end of a page. */
export function writesFor(effect: 'failed' | 'shortened', first: Recording): Pick<SiteError, 'effect' | 'candidates'> {
  const canBeShort = (write: Change): boolean => {
    // The nodes of a broker write at other positions in each run, so only their appends can be aimed at.
    const limit = limitFor((first.isStore ? positionOf(write) : undefined) ?? write.sizeBefore!);
    return overlaps(write, [limit, Infinity]) && overlaps(write, [0, limit]);
  };
  return {
    effect,
    candidates({ changes, writes }) {
      const calls = new Set(writes.map(({ call }) => call));
      return changes.filter(
        (one): one is Change & Traced => calls.has(one.call!) && (effect === 'failed' || canBeShort(one)),
      );
    },
  };
}

/** An error of one write to a file of a known name: it fails, or stores only the bytes that fit. Only that file is traced. */
function writeError(run: StagesRun, first: Recording, effect: 'failed' | 'shortened', idleMs: number): SiteError {
  /** The store's folders that have another name in each run, so that no attempt can reach their files. */
  const renamed = new Set<string>();
  const isShort = effect === 'shortened';
  const fault = `fail-write: one write ${isShort ? 'stores only a part' : 'fails with ENOSPC'}`;
  const counted = ({ writes }: TracedDisk, { call, path }: Traced): SystemCall[] =>
    writes.filter((one) => one.path === path && one.call.name === call.name).map(({ call }) => call);
  return {
    ...writesFor(effect, first),
    counted,
    async strike(operation, nth) {
      const folder = dirname(operation.path);
      if (renamed.has(folder)) return;
      const { name } = operation.call;
      const position = first.isStore ? positionOf(operation as Change) : undefined;
      const limit = { call: name, nth, position, isShort, holdMs: HELD.holdMs };
      const how = isShort ? { limit, when: `${nth}..${nth + HELD.writes - 1}` } : { when: `${nth}` };
      const injection = { calls: [name], paths: [operation.path], error: 'ENOSPC', ...how } as const;
      const recording = await run.inject(fault, { ...loadFor(first, operation), injection, idleMs });
      if (recording.readyMs === Infinity || recording.whyIncomplete !== undefined) return;
      if (first.isStore && folder !== '.' && !recording.disks[0]!.calls.some((call) => call.name === name)) {
        const [left] = sceneOf(restartAfter(recording, fault)).images;
        const hasNamesake = [...left!.keys()].some((path) => shapeOf(path) === shapeOf(folder));
        if (hasNamesake && !left!.has(folder)) renamed.add(folder);
      }
      // The trace of one file shows no sites, so a hit is known by its number among the writes to that file.
      const hits = first.disks.flatMap((disk, i) => {
        const calls = recording.disks[i]!.calls.filter((call) => call.name === name);
        const index = calls.findIndex(({ resultText }) => /DELAYED|INJECTED/.test(resultText));
        if (index < 0 || (isShort && !isShortWrite(calls[index]!))) return [];
        const same = counted(disk, operation)[index];
        const write = same && disk.changes.find(({ call }) => call === same);
        // Another thread may have reached the count first, with a write that must not have this error.
        const isStray = first.isStore && write && write.atMs < first.readyMs;
        return isStray ? [] : [write];
      });
      if (hits.length === 0) return;
      const writes = hits.filter((write) => write !== undefined);
      for (const write of writes) run.trials.sites.strike(effect, siteOf(write.disk, write));
      run.count(`${effect} writes`, hits.length);
      if (first.isStore) run.giveWay('unreached', 'a kill at the first promise after some of the failed writes');
      await run.trials.run({
        ...restartAfter(recording, fault),
        error: writes[0] && { recording: first, write: writes[0] },
      });
    },
  };
}

/** A setting that acknowledges before the write can keep its promise only with space and time for another attempt. */
function bufferingOf(run: StagesRun): { isBuffered: boolean; idleMs: number } {
  const isBuffered = graceOf(run.subject.plan).kill > 0;
  return { isBuffered, idleMs: (isBuffered ? 2 : 1) * run.idleMs() };
}

export async function failEachWrite(run: StagesRun, first: Recording, runsMax?: number): Promise<void> {
  const { isBuffered, idleMs } = bufferingOf(run);
  const errors = isBuffered
    ? [writeError(run, first, 'failed', idleMs)]
    : [writeError(run, first, 'failed', 0), writeError(run, first, 'shortened', 0)];
  for (const error of errors) {
    // An image of a mapped file can lack what a kill keeps.
    if (first.isStore && !isMapped(first)) {
      const runs = runsMax ?? run.subject.plan.states * RUNS_SHARE.store;
      await new LimitedWrites(run, first, isBuffered ? idleMs : 0, runs).strikeEachSite(error);
    }
    // A broker with a weak setting must not start anew (`writeAttempts`), and on other data its calls have other numbers.
    if (first.isStore || idleMs === 0) await strikeEachSite(run, first, error, runsMax);
    else sitesFor(run, first, error);
  }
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
    return run.giveWay('nothing-to-strike', 'the target writes only through mmap');
  }
  const { isBuffered, idleMs } = bufferingOf(run);
  await failEachWrite(run, first);
  const { one, some, all } = FAILING_WRITES;
  for (const { which, step } of isBuffered ? [one] : idleMs > 0 ? [some] : [some, all]) {
    const fault = `fail-write: ${which} write fails with ENOSPC`;
    let recording: Recording | undefined;
    for (const { nth, ...start } of writeAttempts(run, first, busiest)) {
      const injection = { calls, paths, error: 'ENOSPC', when: `${nth}${step}` } as const;
      recording = await run.inject(fault, { ...FAILING_LOAD, ...start, injection, idleMs });
      if (recording.hits > 0 && recording.readyMs < Infinity && recording.whyIncomplete === undefined) break;
      recording = undefined;
    }
    if (recording === undefined) {
      if (isStore && run.happened['failed writes'] !== undefined)
        return run.giveWay('unreached', "a series of failed writes: the files' names or threads differ in each run");
      // Some file systems report a full disk only at the sync.
      const reason = "no write was hit, since the files' names or threads differ in each run";
      if (idleMs > 0) return run.giveWay('no-images', reason);
      run.giveWay('errors-at-syncs', `a write that fails: ${reason}`);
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
