/**
 * Chooses the crash states to try. A trace allows far more than a broker can be restarted on, but most differ only in a position or a file's
 * number. So states are grouped by the call sites around the cut and of what is lost, and each group gets a turn before any gets a second.
 */
import { PAGE_BYTES } from '../images/disk-model.js';
import type { Random } from '../images/random.js';
import { withBreaks } from '../trace/breaks.js';
import { TICK_MS } from '../trace/system-calls.js';
import { type Change, overlaps } from '../trace/traced-disk.js';
import { classOf } from './allowed-states.js';
import { type CrashState, isMetadata, type Loss, lossesOf, pendingAt } from './crash-state.js';
import { exposedOnExt4 } from './ext4.js';
import { groupBy, inTurns, shuffled } from './lists.js';
import { type LossKind, lossesAt, lossesByClass, lossesOfJournal } from './loss-kinds.js';
import { siteOf } from './sites.js';
import { lastChangeOf } from './story.js';
import type { Recording } from './subject.js';

const CUTS_MAX = 1500;
const TURNS = 2;
/** How many cuts of one shape supply states of the kind `class`. */
const CLASS_TURNS = 8;

export interface Choice extends CrashState {
  readonly kind: LossKind;
  /** Equal for the states of a group. */
  readonly group: string;
  /** Whether a lost write or file contains a record that the broker had promised. */
  readonly isSuspect: boolean;
  /** Higher for a state that is more likely to show a bug. */
  readonly rank: number;
}

/** The first moment from `cutMs` on at which the durable content of all mapped files is known. */
export function seenFrom(recording: Recording, cutMs: number): number {
  const unseen = recording.disks.flatMap((disk) => disk.unseen).find(([from, to]) => from <= cutMs && cutMs < to);
  return unseen ? seenFrom(recording, unseen[1]) : cutMs;
}

/** The share of the acknowledgements at which a mapped file had not been read during its last sync. */
export function unseenShare(recording: Recording): number {
  const times = recording.ledger.acknowledged.map(([, { acknowledgedMs }]) => acknowledgedMs);
  return times.filter((ms) => seenFrom(recording, ms) > ms).length / Math.max(1, times.length);
}

/** The most that ext4 can lose at a moment, or as soon after it as that is known. */
export function worstOnExt4(recording: Recording, atMs: number): CrashState {
  const seenMs = seenFrom(recording, atMs);
  const cutMs = seenMs > recording.endMs ? atMs : seenMs;
  return { cutMs, losses: lossesOf(exposedOnExt4(recording, cutMs)) };
}

/** The pages that a failed sync dropped. Linux marks them clean, so only a new write to a page brings it to the disk. */
export function droppedPages({ disks }: Recording, cutMs: number): Loss[] {
  return disks.flatMap(({ changes }) =>
    changes.flatMap((from) => {
      const { data, failedMs, inodes } = from;
      if (failedMs > cutMs || data?.do !== 'write') return [];
      const later = changes.filter(
        (one) => one.inodes[0] === inodes[0] && one.atMs > from.atMs && one.atMs <= cutMs && one.failedMs > cutMs,
      );
      const losses: Loss[] = [];
      for (let at = data.position - (data.position % PAGE_BYTES); at < data.position + data.length; at += PAGE_BYTES) {
        const range = [at, at + PAGE_BYTES] as const;
        if (!later.some((one) => overlaps(one, range))) losses.push({ from, range });
      }
      return losses;
    }),
  );
}

/** A moment at which the power can be cut. */
interface Cut {
  readonly cutMs: number;
  /** The change right before it; undefined if that was a sync. */
  readonly last: Change | undefined;
  /** Whether a sync returns next, or nothing follows. */
  readonly isBeforeSync: boolean;
  /** The call sites on both sides. */
  readonly shape: string;
}

/** The classes of a state, each with its call site. Without a loss, only the interruption of a change to names or sizes counts. */
export function classesOf(recording: Recording, { cutMs, losses }: CrashState): string[] {
  if (losses.length > 0)
    return losses.map((loss) => `${classOf(loss, cutMs)} at ${siteOf(loss.from.disk, loss.from).id}`);
  const last = lastChangeOf(recording, cutMs);
  return last && isMetadata(last) ? [`interrupted at ${siteOf(last.disk, last).id}`] : [];
}

export function cutsOf(recording: Recording, fromMs: number): Cut[] {
  const events = recording.disks
    .flatMap((disk) =>
      disk.operations.map((operation) => ({ operation, atMs: operation.atMs, site: siteOf(disk, operation).id })),
    )
    .filter(({ atMs }) => atMs < recording.endMs)
    .sort((a, b) => a.atMs - b.atMs);
  // Each cut comes as late as it can, so that the most has been acknowledged.
  return events
    .map(({ operation, site }, i) => ({
      last: 'disk' in operation ? operation : undefined,
      cutMs: (events[i + 1]?.atMs ?? recording.endMs) - TICK_MS / 4,
      isBeforeSync: !('disk' in (events[i + 1]?.operation ?? {})),
      shape: `${site}; ${events[i + 1]?.site}`,
    }))
    .filter(({ cutMs }, i) => cutMs > fromMs && cutMs > events[i]!.atMs && seenFrom(recording, cutMs) === cutMs);
}

/** The states with a cut after `fromMs`, the most promising first. Those of the kind `class` come last. */
export async function chooseStates(recording: Recording, fromMs: number, random: Random): Promise<Choice[]> {
  const cuts = cutsOf(recording, fromMs);
  const { ledger, disks, isStore } = recording;
  const promisedMs = new Map<Change, number>();
  for await (const change of withBreaks(disks.flatMap(({ changes }) => changes))) {
    const { data, atMs } = change;
    if (isStore) promisedMs.set(change, ledger.promisedAfter(atMs));
    else promisedMs.set(change, data?.do === 'write' && data.bytes ? ledger.promisedIn(data.bytes) : Infinity);
  }
  const sample = inTurns(groupBy(shuffled(cuts, random), ({ shape }) => shape)).slice(0, CUTS_MAX);
  const turns = new Map<string, number>();
  const statesAt = ({ last, cutMs, isBeforeSync, shape }: Cut): Choice[] => {
    const pending = pendingAt(recording, cutMs);
    const promised = new Set(
      [...promisedMs].filter(([{ atMs }, ms]) => Math.max(atMs, ms) <= cutMs).map(([one]) => one),
    );
    const files = new Set([...promised].map(({ inodes }) => inodes[0]));
    const exposed = pending.filter((one) => promised.has(one) || files.has(one.named));
    const exposedMs = new Map(exposed.map(({ inodes, atMs }) => [inodes[0], atMs]));
    turns.set(shape, (turns.get(shape) ?? 0) + 1);
    const samples = [
      ...lossesAt(recording, cutMs, pending, last, random),
      ...(isBeforeSync ? lossesOfJournal(recording, cutMs) : []),
      ...(turns.get(shape)! <= CLASS_TURNS ? lossesByClass(pending, random) : []),
    ];
    return samples.map(([kind, losses]): Choice => {
      const isSuspect = losses.some(({ from }) => (exposedMs.get(from.inodes[0]) ?? 0) >= from.atMs);
      const lost = [...new Set(losses.map(({ from }) => siteOf(from.disk, from).id))].sort();
      // The write of a record that is not promised yet is an append to the log, rather than a copy.
      const tearsRecord = losses[0]?.range !== undefined && !promised.has(last!) && promisedMs.get(last!)! < Infinity;
      const rank =
        isSuspect && !losses[0]!.range ? 2 : Number(tearsRecord || (kind === 'nothing' && isMetadata(last!)));
      return { kind, cutMs, losses, isSuspect, rank, group: [kind, rank, shape, ...lost].join() };
    });
  };
  const states: Choice[] = [];
  for await (const cut of withBreaks(sample)) states.push(...statesAt(cut));
  // A small group belongs to a rare operation, such as a rename, whose code has had the least testing.
  const fillers = states.filter(({ kind }) => kind === 'class');
  const groups = groupBy(
    states.filter(({ kind }) => kind !== 'class'),
    ({ group }) => group,
  ).sort((a, b) => b[0]!.rank - a[0]!.rank || a.length - b.length);
  return [
    ...inTurns(inTurns(groupBy(groups, ([first]) => first!.kind)).map((group) => group.slice(0, TURNS))),
    ...fillers,
  ];
}
