/**
 * Tracks the replicas of partitions whose membership has changed. Each leader reports committed memberships, and the latest
 * report wins, by term and then by offset.
 */
import type { StoredMember } from './records.js';

export interface Placement {
  /** The reporting leader's term. */
  readonly term: number;
  /** The membership's offset in the partition's log. */
  readonly offset: number;
  /** The partition's voters and learners. */
  readonly replicas: readonly StoredMember[];
}

export type PlacementRow = readonly [topicId: string, partition: number, placement: Placement];

export class Placements {
  /** The known placements by topic id, then partition. */
  readonly #known: Map<string, Map<number, Placement>>;

  constructor(rows: readonly PlacementRow[] = []) {
    this.#known = new Map();
    for (const row of rows) this.set(...row);
  }

  of(topicId: string, partition: number): Placement | undefined {
    return this.#known.get(topicId)?.get(partition);
  }

  /** Records a partition's placement, unless a later one is known. */
  set(topicId: string, partition: number, placement: Placement): void {
    const present = this.of(topicId, partition);
    if (present !== undefined && !isLater(placement, present)) return;
    let partitions = this.#known.get(topicId);
    if (partitions === undefined) {
      partitions = new Map();
      this.#known.set(topicId, partitions);
    }
    partitions.set(partition, placement);
  }

  forget(topicId: string): void {
    this.#known.delete(topicId);
  }

  get rows(): PlacementRow[] {
    return [...this.#known].flatMap(([topicId, partitions]) =>
      Array.from(partitions, ([partition, placement]) => [topicId, partition, placement] as const),
    );
  }
}

export function isLater(a: Omit<Placement, 'replicas'>, b: Omit<Placement, 'replicas'>): boolean {
  return a.term === b.term ? a.offset > b.offset : a.term > b.term;
}
