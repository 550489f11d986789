/**
 * Aims an error at each call site, the rarest first. Many programs stop at their first error, so a checkpoint only sees one in a run of
 * its own.
 *
 * strace chooses a call by its number within its thread, which a second run need not repeat. So a site gets a few attempts, and the credit
 * goes to the site that was really hit.
 */
import type { SystemCall } from '../trace/system-calls.js';
import type { Operation, TracedDisk } from '../trace/traced-disk.js';
import { groupBy } from './lists.js';
import { type Effect, siteOf } from './sites.js';
import type { StagesRun } from './stages-run.js';
import type { Recording, Script } from './subject.js';
import type { Trial } from './trials.js';

/** The most runs for one kind of error, as a share of `--states`. A broker takes several times as long for each. */
export const RUNS_SHARE = { store: 1 / 3, broker: 1 / 15 };
/** What an error has damaged often shows only once the program has carried on. */
const PROMISES_AFTER = 3;
/** A broker's load ends soon after an error at one site, or once it has clearly missed the site. */
const SITE_LOAD = { records: 10, sendsMax: 200 };
/** A key-value load ends this many writes after the one that is to get the error. */
const WRITES_AFTER = 12;

/** The load for an error at this operation of the first recording. */
export function loadFor({ ledger }: Recording, { atMs }: Operation): Script {
  const writes = ledger.acknowledged.filter(([, { acknowledgedMs }]) => acknowledgedMs < atMs).length;
  return { ...SITE_LOAD, writesMax: writes + WRITES_AFTER };
}

export type Traced = Operation & { readonly call: SystemCall };

export interface SiteError {
  readonly effect: Effect;
  /** The operations of the first recording that can have this error. */
  candidates(disk: TracedDisk): readonly Traced[];
  /** The calls that strace counts on its way to an operation. */
  counted(disk: TracedDisk, operation: Traced): readonly SystemCall[];
  /** Runs the program with an error at the nth of those, checks it, and notes in the coverage what was hit. */
  strike(operation: Traced, nth: number): Promise<void>;
}

export const callsLike: SiteError['counted'] = ({ calls }, { call }) => calls.filter(({ name }) => name === call.name);

export const hasStarted = ({ readyMs, ledger, isPrepared = false }: Recording, { endMs }: SystemCall): boolean =>
  endMs > readyMs && (isPrepared || ledger.acknowledged.length > 1);

export function restartAfter(recording: Recording, fault: string): Trial {
  return { fault: `${fault}, then a restart`, recording, state: { cutMs: recording.endMs, losses: [] }, isKill: true };
}

/** Kills a store at its first promise after each of these errors, before a later save can hide the damage, and at its end. */
export function restartsAfterErrors(recording: Recording, fault: string, errors: readonly SystemCall[]): Trial[] {
  const times = recording.ledger.acknowledged.map(([, { acknowledgedMs }]) => acknowledgedMs);
  const cuts = new Set(errors.flatMap(({ endMs }) => times.find((ms) => ms > endMs) ?? []));
  const atEnd = restartAfter(recording, fault);
  const atPromise = (cutMs: number): Trial => ({
    ...atEnd,
    fault: `${fault}, then a kill at the next promise`,
    state: { cutMs, losses: [] },
  });
  const lastChangeMs = recording.disks[0]!.changes.at(-1)?.atMs ?? 0;
  return [...[...cuts].filter((ms) => ms < lastChangeMs).map(atPromise), atEnd];
}

/** Notes the sites that can have the error. @returns them, the rarest first */
export function sitesFor(
  { trials }: StagesRun,
  { disks, readyMs }: Recording,
  error: Pick<SiteError, 'effect' | 'candidates'>,
) {
  const members = disks.flatMap((disk) =>
    error
      .candidates(disk)
      .filter(({ call }) => call.beginMs > readyMs)
      .map((operation) => ({ disk, operation, site: siteOf(disk, operation) })),
  );
  for (const { site } of members) trials.sites.allow(error.effect, site);
  return groupBy(members, ({ site }) => site.id).sort((a, b) => a.length - b.length);
}

export async function strikeEachSite(
  run: StagesRun,
  first: Recording,
  error: SiteError,
  runsMax = run.subject.plan.states * RUNS_SHARE[first.isStore ? 'store' : 'broker'],
): Promise<void> {
  // A broker's load and a key-value load end soon after the error. Any other workload runs to its end, where the next checkpoint would
  // repair an early error.
  const runsToEnd = run.subject.plan.store?.workload !== undefined;
  const latestMs = (first.isStore && first.ledger.acknowledged.at(-PROMISES_AFTER)?.[1].acknowledgedMs) || 0;
  const attempts = sitesFor(run, first, error).flatMap((members) => {
    const late = members.findLast(({ operation }) => operation.atMs < latestMs) ?? members[0]!;
    const chosen = runsToEnd ? [late, members[0]!] : [members[0]!, late];
    const aims = chosen.flatMap(({ disk, operation, site }) => {
      const before = error.counted(disk, operation).filter(({ beginMs }) => beginMs <= operation.call.beginMs);
      const inThread = before.filter(({ thread }) => thread === operation.call.thread);
      // A pool of threads shrinks to one under an injection.
      return (disk.hasThreads ? [before, inThread] : [inThread]).map(({ length }) => ({
        operation,
        site,
        nth: length,
      }));
    });
    return groupBy(aims, ({ operation, nth }) => `${nth} ${operation.path}`).map(([aim], turn) => ({ ...aim!, turn }));
  });
  let runsLeft = runsMax;
  for (const { operation, site, nth } of attempts.sort((a, b) => a.turn - b.turn)) {
    if (!run.trials.sites.has(error.effect, site) && runsLeft-- > 0) await error.strike(operation, nth);
  }
}
