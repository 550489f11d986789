/** Committed offsets of consumer groups: one register per group and partition. */
import { entryOf, firstWhere } from './columns.js';
import type { HistoryState, Partition } from './history-state.js';
import type { CommitOffset, FetchOffset } from './operation.js';

interface Commit {
  readonly offset: number;
  readonly begin: number;
  readonly time: number;
  readonly line: number;
}

/** One group's commits in one partition, ordered by completion time. */
class Commits {
  readonly known: Commit[] = [];
  /** Element n is the commit with the latest start time among commits 0 to n. */
  readonly #newest: Commit[] = [];
  /** By offset, the earliest start of a commit of unknown outcome, which may take effect at any later time. */
  readonly #unknown = new Map<number, number>();
  /** Element n is the earliest start time among commits n and later. */
  #earliestFrom: Float64Array | undefined;

  add(commit: Commit, isKnown: boolean): void {
    if (!isKnown) {
      this.#unknown.set(commit.offset, Math.min(commit.begin, this.#unknown.get(commit.offset) ?? commit.begin));
      return;
    }
    this.known.push(commit);
    const newest = this.#newest.at(-1);
    this.#newest.push(newest === undefined || commit.begin > newest.begin ? commit : newest);
  }

  /** The last-started commit among those completed before `begin`. It supersedes all completed before its start. */
  newestBefore(begin: number): Commit | undefined {
    return this.#newest[this.#firstFrom(begin) - 1];
  }

  /** Whether a fetch completed at `time` may return `offset`, if commits completed before `since` are overwritten. */
  isPossible(offset: number, since: number, time: number): boolean {
    if ((this.#unknown.get(offset) ?? Number.POSITIVE_INFINITY) <= time) return true;
    this.#earliestFrom ??= this.#makeEarliest();
    for (let i = this.#firstFrom(since); i < this.known.length && this.#earliestFrom[i]! <= time; i += 1) {
      const commit = this.known[i]!;
      if (commit.offset === offset && commit.begin <= time) return true;
    }
    return false;
  }

  #makeEarliest(): Float64Array {
    const earliest = new Float64Array(this.known.length);
    let begin = Number.POSITIVE_INFINITY;
    for (let i = this.known.length - 1; i >= 0; i -= 1) {
      begin = Math.min(begin, this.known[i]!.begin);
      earliest[i] = begin;
    }
    return earliest;
  }

  /** Index of the first commit completed at or after `time`. */
  #firstFrom(time: number): number {
    return firstWhere(this.known.length, (i) => this.known[i]!.time >= time);
  }
}

export class GroupOffsets {
  readonly #state: HistoryState;
  readonly #commits = new Map<string, Commits>();
  readonly #fetches: { readonly fetch: FetchOffset; readonly partition: Partition; readonly line: number }[] = [];

  constructor(state: HistoryState) {
    this.#state = state;
  }

  commit(
    { group, offset, outcome = 'ok', time, begin = time }: CommitOffset,
    partition: Partition,
    line: number,
  ): void {
    if (outcome === 'failed') return;
    const commits = entryOf(this.#commits, `${partition.number} ${group}`, () => new Commits());
    commits.add({ offset, begin, time, line }, outcome === 'ok');
  }

  /** Records an offset fetch for checking at the end, since the commit that it saw may appear later in the history. */
  fetch(fetch: FetchOffset, partition: Partition, line: number): void {
    this.#fetches.push({ fetch, partition, line });
  }

  judge(): void {
    for (const { fetch, partition, line } of this.#fetches) {
      const commits = this.#commits.get(`${partition.number} ${fetch.group}`);
      if (commits !== undefined) this.#judge(fetch, commits, partition, line);
    }
  }

  #judge(fetch: FetchOffset, commits: Commits, partition: Partition, line: number): void {
    const { time, begin = time, offset, group } = fetch;
    const newest = commits.newestBefore(begin);
    if (newest === undefined) return;
    if (offset !== null && commits.isPossible(offset, newest.begin, time)) return;
    // An offset that is too high is wrong too, but is not a regression.
    if (offset !== null && offset >= newest.offset) return;
    this.#state.findings.report(
      'committed-offset-regression',
      { partition: partition.name, ...(offset !== null && { offset }) },
      [newest.line, line],
      () => `group ${group} had committed ${newest.offset}, and fetched ${offset === null ? 'nothing' : offset}`,
    );
  }
}
