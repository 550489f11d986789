/** The kinds of loss that are tried at a cut. Each is a sample of the model's states that breaks one assumption which programs make. */
import assert from 'node:assert/strict';
import { PAGE_BYTES, sizeAfter } from '../images/disk-model.js';
import type { Random } from '../images/random.js';
import { type Change, overlaps, type Range } from '../trace/traced-disk.js';
import { endsOf, pagesWrittenBy } from './allowed-states.js';
import { isMetadata, type Loss, lossesOf, sequencesOf, tornTruncation } from './crash-state.js';
import { exposedOnExt4, needsJournal } from './ext4.js';
import { groupBy, shuffled } from './lists.js';
import { siteOf } from './sites.js';
import type { Recording } from './subject.js';

const SECTOR_BYTES = 512;
/** The most files and directories that are lost one at a time, at each cut. */
const SINGLES_MAX = 4;

export type LossKind =
  | 'unsynced'
  | 'names'
  | 'contents'
  | 'single'
  | 'prefix'
  | 'ahead'
  | 'nothing'
  | 'torn'
  | 'zeros'
  | 'hole'
  | 'overtaken'
  | 'page'
  | 'journal'
  | 'class';
type Sample = [kind: LossKind, losses: Loss[]];

const bySite = (changes: readonly Change[]): Change[][] => groupBy(changes, (one) => siteOf(one.disk, one).id);

/** Each way in which a change of each site can be lost on its own. These fill in the classes (allowed-states.ts) that the other kinds miss. */
export function lossesByClass(pending: readonly Change[], random: Random): Sample[] {
  const samples = new Set(bySite(pending).flatMap((changes) => [changes[0]!, ...changes.slice(-2)]));
  return [...samples].flatMap((from) => {
    const [growth, ...ends] = endsOf(from);
    const pages = pagesWrittenBy(from);
    const ranges = [...new Set([pages[0], pages.at(-1)])].flatMap((at) =>
      at === undefined ? [] : { from, range: [at, at + PAGE_BYTES] as const },
    );
    const losses = [{ from }, growth, ends[random.below(ends.length)], ...ranges];
    return losses.flatMap((loss): Sample[] => (loss ? [['class', [loss]]] : []));
  });
}

/**
 * The journal stops before a change, while writeback still brings later overwrites to the disk, such as a header that counts on its
 * file's new size. The most is overwritten right before a sync returns, so only those cuts get this kind.
 */
export function lossesOfJournal(recording: Recording, cutMs: number): Sample[] {
  const exposed = exposedOnExt4(recording, cutMs);
  const firsts = bySite(exposed.filter(needsJournal)).map(([first]) => first!);
  return firsts.slice(-SINGLES_MAX).flatMap((first): Sample[] => {
    const later = exposed.filter(({ disk, atMs }) => disk === first.disk && atMs >= first.atMs);
    return later.every(needsJournal) ? [] : [['journal', sequencesOf(later).flatMap(withoutJournal)]];
  });
}

/** The losses that leave only the overwrites of a file. */
function withoutJournal(changes: readonly Change[]): Loss[] {
  const count = changes.findIndex((change) => isMetadata(change) && !change.isAppend);
  const before = count < 0 ? changes : changes.slice(0, count);
  if (before.every(needsJournal)) return lossesOf(changes);
  const growth = before.find(({ isAppend }) => isAppend);
  const size = growth?.sizeBefore ?? Infinity;
  const fills = before.filter((change) => change.allocates && overlaps(change, [0, size]));
  const rangeOf = (pages: readonly number[]): Range => [pages[0]!, pages.at(-1)! + PAGE_BYTES];
  return [
    ...(growth ? [{ from: growth, range: [size, Infinity] as const }] : []),
    ...fills.map((from) => ({ from, range: rangeOf(pagesWrittenBy(from)) })),
    ...lossesOf(changes.slice(before.length)),
  ];
}

/** @param last the change right before the cut; undefined if that was a sync */
export function lossesAt(
  recording: Recording,
  cutMs: number,
  pending: readonly Change[],
  last: Change | undefined,
  random: Random,
): Sample[] {
  const contents = lossesOf(pending.filter(({ data }) => data));
  // The directory entries of a start get a state of their own, which can only cause a warning.
  const names = lossesOf(pending.filter(({ data, atMs }) => !data && atMs > recording.readyMs));
  const singles = [...contents, ...names].sort((a, b) => b.from.atMs - a.from.atMs).slice(0, SINGLES_MAX);
  const all: Sample[] = [
    ['unsynced', lossesOf(exposedOnExt4(recording, cutMs))],
    ['names', names],
    ['contents', contents],
    ...singles.map((loss): Sample => ['single', [loss]]),
    ...prefixesOf(pending, last, random),
    // The latest change alone, so that every site has a state that loses it.
    ['single', last && last.durableMs > cutMs ? [{ from: last }] : []],
  ];
  const keys = all.map(([, losses]) => `${losses.map(({ from, range }) => [from.atMs, range])}`);
  const distinct = all.filter(([, losses], i) => losses.length > 0 && keys.indexOf(keys[i]!) === i);
  if (last === undefined) return distinct;
  return [
    ...distinct,
    ['nothing', []],
    ...(last.durableMs > cutMs
      ? [
          ...tearsOf(last, pending, random),
          ...aheadOfLog(last, pending, random),
          ...zerosOf(last),
          ...hollowedBy(last, pending),
          ...overtakenBy(last, pending, random),
        ]
      : []),
  ];
}

/**
 * Another file than the one being written keeps only the start of its unsynced writes, whole or torn. This tests the write-ahead rule:
 * a log that is lost altogether does no harm to newer pages, but its start is replayed over them.
 */
function prefixesOf(pending: readonly Change[], last: Change | undefined, random: Random): Sample[] {
  const files = sequencesOf(pending.filter(({ data, inodes }) => data && inodes[0] !== last?.inodes[0]));
  return shuffled(files, random)
    .slice(0, SINGLES_MAX)
    .flatMap((changes) => {
      const from = changes[1 + random.below(changes.length - 1)];
      const [torn] = tearsOf(changes[random.below(changes.length)]!, pending, random);
      return [from ? [{ from }] : [], torn?.[1] ?? []].map((losses): Sample => ['prefix', losses]);
    });
}

/** The other half of that rule: an overwrite is torn, while the log that would repair it is lost. */
function aheadOfLog(last: Change, pending: readonly Change[], random: Random): Sample[] {
  const { data, sizeBefore, inodes } = last;
  const others = lossesOf(pending.filter((one) => !isMetadata(one) && one.inodes[0] !== inodes[0]));
  if (data?.do !== 'write' || data.position >= sizeBefore! || others.length === 0) return [];
  const [torn] = tearsOf(last, pending, random);
  return torn ? [['ahead', [...torn[1], ...others]]] : [];
}

/** A write that reaches the disk before a page of an earlier write to its file, such as a header before what it points to. */
function overtakenBy(last: Change, pending: readonly Change[], random: Random): Sample[] {
  const writes = pending.filter((one) => one.inodes[0] === last.inodes[0] && !isMetadata(one));
  if (writes.length < 2 || isMetadata(last)) return [];
  const pageOf = ({ data }: Change): Loss[] => {
    assert(data?.do === 'write');
    const start = Math.floor((data.position + random.below(data.length)) / PAGE_BYTES) * PAGE_BYTES;
    const range = [start, start + PAGE_BYTES] as const;
    return [{ from: writes.find((one) => overlaps(one, range))!, range }];
  };
  const states: Sample[] = [['overtaken', pageOf(writes[random.below(writes.length - 1)]!)]];
  // The stores of one reading have no known order, so the last may be overtaken too.
  return writes.at(-2)!.atMs === last.atMs ? [...states, ['page', pageOf(last)]] : states;
}

/** Zeros up to the end of a page: an append of which only the size has reached the disk, or a truncation of which only that has not. */
function zerosOf(from: Change): Sample[] {
  const truncation = tornTruncation(from);
  if (truncation) return [['zeros', [truncation]]];
  const { data, isAppend, sizeBefore = 0 } = from;
  // ext4 logs the new size at once only within a page that the file already has.
  const end = Math.ceil(sizeBefore / PAGE_BYTES) * PAGE_BYTES;
  if (data?.do !== 'write' || !isAppend || !overlaps(from, [sizeBefore, end]) || end === sizeBefore) return [];
  const rest: Loss[] = overlaps(from, [end, Infinity]) ? [{ from, range: [end, Infinity] }] : [];
  return [['zeros', [...rest, { from, range: [Math.max(data.position, end - PAGE_BYTES), end] }]]];
}

/** A file that has replaced another, with its size but without its unsynced bytes. */
function hollowedBy({ named, removed }: Change, pending: readonly Change[]): Sample[] {
  const writes = pending.filter((one) => removed && one.inodes[0] === named && !isMetadata(one));
  const size = writes.reduce((most, { data }) => sizeAfter(most, data!), 0);
  return writes[0] ? [['zeros', [{ from: writes[0], range: [0, size] }]]] : [];
}

/** A write that lacks its end, and one that lacks a sector or page before its end. */
function tearsOf(last: Change, pending: readonly Change[], random: Random): Sample[] {
  const { data, isAppend, inodes } = last;
  if (data?.do !== 'write') return [];
  const unit = isAppend ? PAGE_BYTES : SECTOR_BYTES;
  const first = Math.floor(data.position / unit) + 1;
  const count = Math.ceil((data.position + data.length) / unit) - first;
  if (count <= 0) return [];
  const boundary = (first + random.below(count)) * unit;
  const range = [boundary - unit, boundary] as const;
  const from = pending.find((one) => one.inodes[0] === inodes[0] && overlaps(one, range));
  assert(from !== undefined, 'the last write is pending');
  return [
    ['torn', [{ from: last, range: [boundary, Infinity] }]],
    ['hole', [{ from, range }]],
  ];
}
