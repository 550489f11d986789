/**
 * Chooses the nodes for a new partition's replicas: live nodes and as many racks as possible, then partners
 * (partners.ts) among the least loaded, with ties rotating by partition. Pure, so that every replica of the controller computes the same answer.
 */
import { type RackedNode, rackOf } from './racks.js';
import { invariant } from '../errors.js';

export interface Candidate extends RackedNode {
  /** The number of replicas placed on the node so far. */
  readonly load: number;
  readonly isUp: boolean;
  /** The nodes that it shares partitions with; undefined if that is not to be considered. */
  readonly partners?: ReadonlySet<number> | undefined;
}

/** A partner is preferred until it has this many more replicas than another node. */
export const PARTNER_ADVANTAGE = 3;

/**
 * @param racksFirst whether a rack that is down gets its replica, if a majority is up without it. Otherwise a partition that is created
 *   while a host reboots has two of three replicas on another host
 * @returns node ids; undefined if too few nodes exist, or too few are up to form a Raft group
 */
export function placeReplicas(
  nodes: readonly Candidate[],
  replicas: number,
  partition: number,
  racksFirst = false,
): readonly number[] | undefined {
  if (nodes.length < replicas) return undefined;
  const chosen = addReplicas([], nodes, replicas, partition, racksFirst);
  const up = chosen.filter(({ isUp }) => isUp).length;
  if (up > replicas / 2) return chosen.map(({ id }) => id);
  return racksFirst ? placeReplicas(nodes, replicas, partition) : undefined;
}

/** Adds the best of `nodes` to the `present` replicas until there are `replicas`. There must be enough nodes. */
export function addReplicas(
  present: readonly Candidate[],
  nodes: readonly Candidate[],
  replicas: number,
  partition: number,
  racksFirst = false,
): Candidate[] {
  const chosen = [...present];
  const strangersTo = ({ partners }: Candidate): number =>
    partners === undefined ? 0 : chosen.filter(({ id }) => !partners.has(id)).length;
  const cost = (node: Candidate): readonly number[] => [
    node.isUp || racksFirst ? 0 : 1,
    chosen.filter((other) => rackOf(other) === rackOf(node)).length,
    node.isUp ? 0 : 1,
    node.load + PARTNER_ADVANTAGE * strangersTo(node),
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
