/** Checks committed memberships: one per offset, and the majorities of consecutive ones must overlap. */
import { entryOf } from './columns.js';
import type { HistoryState, Partition } from './history-state.js';
import type { Config } from './operation.js';
import { majorityOf } from './settings.js';

interface Membership {
  readonly offset: number;
  readonly line: number;
  /** The voter sets: one, or the new and the outgoing one during joint consensus. A decision needs a majority of each. */
  readonly sets: readonly (readonly string[])[];
  readonly text: string;
}

export class Configurations {
  readonly #state: HistoryState;
  readonly #memberships = new Map<Partition, Map<number, Membership>>();

  constructor(state: HistoryState) {
    this.#state = state;
  }

  add({ offset, voters, outgoing }: Config, partition: Partition, line: number): void {
    const sets = [voters, ...(outgoing === undefined ? [] : [outgoing])].map((set) => set.map(String).sort());
    const membership = { offset, line, sets, text: sets.map((set) => `{${set.join(', ')}}`).join(' from ') };
    const known = entryOf(this.#memberships, partition, () => new Map());
    const other = known.get(offset);
    if (other === undefined) {
      known.set(offset, membership);
    } else if (other.text !== membership.text) {
      this.#report(
        partition,
        other,
        membership,
        `offset ${offset} is ${membership.text} to one, and ${other.text} to another`,
      );
    }
  }

  /** Whether the partition ever had voters other than `voters`. */
  haveOthers(partition: Partition, voters: readonly string[]): boolean {
    const text = [...voters].sort().join();
    const memberships = [...(this.#memberships.get(partition)?.values() ?? [])];
    return memberships.some(({ sets }) => sets.some((set) => set.join() !== text));
  }

  judge(): void {
    for (const [partition, known] of this.#memberships) {
      const ordered = [...known.values()].sort((a, b) => a.offset - b.offset);
      for (let i = 1; i < ordered.length; i += 1) {
        const before = ordered[i - 1]!;
        const after = ordered[i]!;
        if (before.sets.some((a) => after.sets.some((b) => mustMeet(a, b)))) continue;
        this.#report(
          partition,
          before,
          after,
          `${before.text} was followed by ${after.text}: their majorities need not overlap`,
        );
      }
    }
  }

  #report(partition: Partition, before: Membership, after: Membership, message: string): void {
    const { findings } = this.#state;
    findings.report(
      'config-fork',
      { partition: partition.name, offset: after.offset },
      [before.line, after.line],
      () => message,
    );
  }
}

/** Whether every majority of `a` overlaps every majority of `b`. */
function mustMeet(a: readonly string[], b: readonly string[]): boolean {
  const common = a.filter((voter) => b.includes(voter)).length;
  // The fewest common voters that each majority must include.
  const fromA = Math.max(0, majorityOf(a.length) - (a.length - common));
  const fromB = Math.max(0, majorityOf(b.length) - (b.length - common));
  return fromA + fromB > common;
}
