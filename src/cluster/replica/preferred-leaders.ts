/**
 * Chooses a new partition's preferred leader, the first voter of its first configuration (leader-balance.ts). Nodes with equal
 * numbers of a topic's replicas get equal numbers of its leaders. Pure: every node computes the same, since initial voters never
 * change.
 */
import type { Member } from '../../raft/types.js';

/** Rotates the cluster's initial voters, so that adjacent partitions of a configured topic prefer different leaders. */
export function inTurn(initialVoters: readonly Member[], topicId: string, partition: number): readonly Member[] {
  const first = turnOf(topicId, partition) % Math.max(1, initialVoters.length);
  return [...initialVoters.slice(first), ...initialVoters.slice(0, first)];
}

/** A partition's rotation offset, which differs between topics and increases by one from each partition to the next. */
export function turnOf(topicId: string, partition: number): number {
  return Number.parseInt(topicId.slice(0, 8), 16) + partition;
}

/**
 * Reorders each partition's voters to put its preferred leader first.
 * @param partitions each partition's initial voters. Adding partitions does not affect earlier ones
 * @param assigned the partitions whose order the user chose, which is kept
 */
export function leadersFirst(
  topicId: string,
  partitions: readonly (readonly Member[])[],
  assigned: ReadonlySet<number> = new Set(),
): readonly (readonly Member[])[] {
  const shares = new Map<number, number>();
  const shareOf = ({ id }: Member): number => shares.get(id) ?? 0;
  return partitions.map((initialVoters, partition) => {
    const members = assigned.has(partition) ? initialVoters : inTurn(initialVoters, topicId, partition);
    const first = assigned.has(partition)
      ? members[0]!
      : members.reduce((least, member) => (shareOf(member) < shareOf(least) ? member : least));
    shares.set(first.id, shareOf(first) + 1);
    return [first, ...members.filter((member) => member !== first)];
  });
}
