/**
 * What a shard knows about a consumer with a filter. `apply` cannot read messages, so the consumer's node does: it asks for those
 * that are unchecked, and logs which ones match. The shard then assigns the matches like any other messages.
 *
 * Invariant: a ready message is after `scanned`, or among the `candidates`, or known not to match. A scan misses what is held at the
 * time, so each message that returns to its lane is checked again, and nothing behind it is delivered meanwhile.
 */
import { firstNot, type MessageList } from './message-list.js';
import type { MessageRef } from './message-ref.js';

/** The scan pauses while this many matches wait for the consumer. */
const WINDOW = 512;

type Candidate = [seq: number, group: number, isMatch: boolean];

/** A filtered consumer's scan state, indexed by priority. It is plain data, and stored in snapshots. */
export type Selection = { scanned: number; readonly candidates: Candidate[] }[];

/** Yields, in order, the ready messages of one priority that the filter must check next. */
export function* unchecked(
  selection: Selection,
  priority: number,
  lane: MessageList,
  window = WINDOW,
): Iterable<MessageRef> {
  const { scanned = 0, candidates = [] } = selection[priority] ?? {};
  let matches = 0;
  for (const [seq, _group, isMatch] of candidates) {
    if (isMatch) matches++;
    else if (seq <= scanned) yield lane.find(0, seq)!;
  }
  if (matches < window) yield* lane.after(scanned);
}

/** Records a filter's results. @param checked a prefix of an earlier result of `unchecked` */
export function select(
  selection: Selection,
  priority: number,
  lane: MessageList,
  checked: readonly number[],
  matches: readonly number[],
): void {
  const part = partOf(selection, priority);
  for (const seq of checked) {
    part.scanned = Math.max(part.scanned, seq);
    forget(selection, { priority, seq });
  }
  for (const seq of matches) {
    const message = lane.find(0, seq);
    if (message !== undefined) remember(selection, message, true);
  }
}

/** Adds a candidate for a filtered consumer. @param isMatch false for a requeued message, which needs a new check */
export function remember(selection: Selection, { priority, seq, group }: MessageRef, isMatch: boolean): void {
  const { candidates } = partOf(selection, priority);
  const at = placeOf(candidates, seq);
  candidates.splice(at, candidates[at]?.[0] === seq ? 1 : 0, [seq, group, isMatch]);
}

/** Called when a message leaves the ready list of its priority. */
export function forget(selection: Selection, { priority, seq }: Pick<MessageRef, 'priority' | 'seq'>): void {
  const candidates = selection[priority]?.candidates ?? [];
  const at = placeOf(candidates, seq);
  if (candidates[at]?.[0] === seq) candidates.splice(at, 1);
}

/** @returns the `seq` of the first match whose group is acceptable */
export function firstMatch(
  selection: Selection,
  priority: number,
  accept: (group: number) => boolean,
): number | undefined {
  const found = selection[priority]?.candidates.find(([, group, isMatch]) => !isMatch || accept(group));
  return found?.[2] ? found[0] : undefined;
}

function partOf(selection: Selection, priority: number): Selection[number] {
  while (selection.length <= priority) selection.push({ scanned: 0, candidates: [] });
  return selection[priority]!;
}

function placeOf(candidates: readonly Candidate[], seq: number): number {
  return firstNot(candidates, ([each]) => each < seq);
}
