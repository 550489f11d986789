/**
 * Chooses the nodes for a new partition's replicas: live nodes first, then as many racks as possible, then the least
 * loaded, with ties rotating by partition. Pure, so that every replica of the controller computes the same answer.
 */
import { type RackedNode, rackOf } from './racks.js';
import { invariant } from '../errors.js';

export interface Candidate extends RackedNode {
  /** The number of replicas placed on the node so far. */
  readonly load: number;
  readonly isUp: boolean;
}

/** @returns node ids; undefined if too few nodes exist, or too few are up to form a Raft group */
export function placeReplicas(
  nodes: readonly Candidate[],
  replicas: number,
  partition: number,
): readonly number[] | undefined {
  if (nodes.length < replicas) return undefined;
  const chosen = addReplicas([], nodes, replicas, partition);
  const up = chosen.filter(({ isUp }) => isUp).length;
  return up > replicas / 2 ? chosen.map(({ id }) => id) : undefined;
}

/** Adds the best of `nodes` to the `present` replicas until there are `replicas`. There must be enough nodes. */
export function addReplicas(
  present: readonly Candidate[],
  nodes: readonly Candidate[],
  replicas: number,
  partition: number,
): Candidate[] {
  const chosen = [...present];
  const cost = (node: Candidate): readonly number[] => [
    node.isUp ? 0 : 1,
    chosen.filter((other) => rackOf(other) === rackOf(node)).length,
    node.load,
    (nodes.indexOf(node) - (partition % nodes.length) + nodes.length) % nodes.length,
  ];
  while (chosen.length < replicas) {
    const rest = nodes.filter((node) => !chosen.includes(node));
    invariant(rest.length > 0, 'there is a node for each replica');
    chosen.push(rest.reduce((best, node) => (isLess(cost(node), cost(best)) ? node : best)));
  }
  return chosen;
}

/**
 * The replica count that a partition can grow to with this many nodes. Even counts below the target are skipped: two
 * voters lose their quorum if either node fails, so they are less available than one.
 */
export function reachableReplicas(target: number, nodes: number): number {
  return nodes >= target ? target : nodes - ((nodes + 1) % 2);
}

/** Compares two arrays lexicographically. */
export function isLess(a: readonly number[], b: readonly number[]): boolean {
  const at = a.findIndex((value, i) => value !== b[i]);
  return at >= 0 && a[at]! < b[at]!;
}
