/**
 * All the states that the model allows at a cut, page by page, and the classes into which they fall. A long trace allows far too many to
 * try, so there the search covers each class at each call site. test/torture/states/search.test.ts holds both against an enumeration
 * that shares no code with this one.
 */
import { PAGE_BYTES, sizeAfter } from '../images/disk-model.js';
import { blocksOf } from '../trace/file-content.js';
import { type Change, overlaps } from '../trace/traced-disk.js';
import { isMetadata, type Loss, reaches, sequencesOf, tornTruncation } from './crash-state.js';

/** Lazy, since the number of combinations grows exponentially. */
type Choices = () => Iterable<Loss[]>;

function* combinations(choices: readonly Choices[], from = 0): Generator<Loss[]> {
  if (from === choices.length) return yield [];
  for (const others of combinations(choices, from + 1)) {
    for (const losses of choices[from]!()) yield [...losses, ...others];
  }
}

/** The ways in which a change can leave its file shorter than it made it, or a truncation longer, whatever happens to earlier bytes. */
export function endsOf(from: Change): Loss[] {
  const { data, isAppend, sizeBefore } = from;
  if (!isAppend) return [tornTruncation(from) ?? []].flat();
  const pages = isMetadata(from) ? [] : [...blocksOf(sizeBefore!, sizeAfter(0, data!), PAGE_BYTES)].slice(1);
  return [sizeBefore!, ...pages].map((size) => ({ from, range: [size, Infinity] }));
}

/** The pages that a change writes. */
export function pagesWrittenBy({ data }: Change): number[] {
  return data?.do === 'write' ? [...blocksOf(data.position, data.position + data.length, PAGE_BYTES)] : [];
}

/** A file keeps a prefix of its changes, may end early, and has each page as any of those changes left it. */
function* lossesIn(changes: readonly Change[]): Generator<Loss[]> {
  for (let count = changes.length; count >= 0; count--) {
    const kept = changes.slice(0, count);
    const rest = changes.slice(count, count + 1).map((from): Loss => ({ from }));
    for (const end of [undefined, ...kept.flatMap(endsOf)]) {
      const pages = [...new Set(kept.flatMap(pagesWrittenBy))].map((at): Choices => {
        const range = [at, at + PAGE_BYTES] as const;
        const isCutOff = (from: Change): boolean =>
          end !== undefined && at >= end.range![0] && from.atMs >= end.from.atMs;
        return () => [
          [],
          ...kept.filter((from) => overlaps(from, range) && !isCutOff(from)).map((from) => [{ from, range }]),
        ];
      });
      for (const losses of combinations(pages)) yield [...rest, ...(end ? [end] : []), ...losses];
    }
  }
}

/** Several lists may give the same image. @param pending the changes that are not durable at the cut */
export function allowedLosses(pending: readonly Change[]): Generator<Loss[]> {
  return combinations(sequencesOf(pending).map((changes) => () => lossesIn(changes)));
}

/** Whether a loss takes all that its change added to the size of the file. */
export const isGrowth = ({ from, range }: Loss): boolean =>
  from.isAppend === true && range?.[1] === Infinity && range[0] <= from.sizeBefore!;

function extentOf(loss: Loss): string {
  const { from, range } = loss;
  if (range === undefined || isGrowth(loss)) return 'whole';
  if (range[1] < Infinity) return from.isAppend && range[1] > from.sizeBefore! ? 'new page' : 'old page';
  return from.isAppend ? 'end' : 'size of a truncation';
}

/**
 * The class of a loss: how much of its change is lost, and what becomes of its disk's last change before the cut. Whatever overtakes a lost
 * change is the last one at some cut.
 */
export function classOf(loss: Loss, cutMs: number): string {
  const { from, range } = loss;
  const last = from.disk.changes.findLast(({ atMs }) => atMs <= cutMs)!;
  if (!last.inodes.some((inode) => from.inodes.includes(inode))) return `${extentOf(loss)}, overtaken elsewhere`;
  const isLost =
    !last.attributes === !from.attributes && (range === undefined || last === from || reaches(last, range));
  return `${extentOf(loss)}, ${isLost ? 'not overtaken' : 'overtaken in its file'}`;
}
