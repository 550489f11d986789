/**
 * Majority arithmetic. Pure.
 *
 * Raft's safety rests on any two majorities of a set sharing a member, and on a joint configuration needing a majority
 * of both its sets. So a majority is defined only here.
 */
import { includes, sameMember } from './membership.js';
import type { Configuration, Member } from './types.js';

export function majority(voters: number): number {
  return Math.floor(voters / 2) + 1;
}

/** The voter sets that each need a majority: one, or two in a joint configuration. An empty set has no majority. */
export function votingSets({ voters, outgoing }: Configuration): readonly (readonly Member[])[] {
  return outgoing.length > 0 ? [voters, outgoing] : [voters];
}

/**
 * The highest offset that a majority has reached, given one offset per voter (0 if unknown). Sorts `cursors` in place,
 * since it is called for every acknowledgement.
 */
export function majorityCursor(cursors: number[]): number {
  // Voter sets are tiny; an insertion sort makes no garbage and no comparator calls.
  for (let i = 1; i < cursors.length; i++) {
    const cursor = cursors[i]!;
    let j = i;
    for (; j > 0 && cursors[j - 1]! < cursor; j--) cursors[j] = cursors[j - 1]!;
    cursors[j] = cursor;
  }
  return cursors[majority(cursors.length) - 1] ?? 0;
}

export type BallotResult = 'pending' | 'won' | 'lost';

/** Tallies the votes of one election round. A voter's first answer counts, and repeats are ignored. */
export class Ballot {
  readonly #sets: readonly (readonly Member[])[];
  readonly #granted: Member[] = [];
  readonly #refused: Member[] = [];

  constructor(configuration: Configuration) {
    this.#sets = votingSets(configuration);
  }

  /** Answers from non-voters are not counted. */
  record(voter: Member, granted: boolean): void {
    const answered = [...this.#granted, ...this.#refused].some((other) => sameMember(other, voter));
    if (!answered) (granted ? this.#granted : this.#refused).push(voter);
  }

  get result(): BallotResult {
    let result: BallotResult = 'won';
    for (const voters of this.#sets) {
      const count = (answers: Member[]): number => voters.filter((voter) => includes(answers, voter)).length;
      const needed = majority(voters.length);
      if (count(this.#granted) >= needed) continue;
      if (count(this.#refused) > voters.length - needed) return 'lost';
      result = 'pending';
    }
    return result;
  }
}
