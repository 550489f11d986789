/**
 * Chooses the nodes for a partition's replicas: as many racks, machines and disks as possible, live nodes that hear each other, and then
 * partners (partners.ts) among the least loaded, with ties rotating by partition. Pure, so that every replica of the controller computes
 * the same answer. This file only has preferences: replica-set.ts says which results are allowed.
 */
import { type RackedNode, rackOf } from './racks.js';
import { invariant } from '../errors.js';

export interface Candidate extends RackedNode {
  /** See failure-domains.ts. New partitions are placed without these and the links below feature level 10. */
  readonly machine?: string;
  readonly disk?: string;
  isCutOffFrom?(other: number): boolean;
  /** The number of running nodes that it does not hear. Their clients could not reach a leader here. */
  readonly missingLinks?: number;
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
  while (chosen.length < replicas) {
    const rest = nodes.filter((node) => !chosen.includes(node));
    invariant(rest.length > 0, 'there is a node for each replica');
    const costs = rest.map(costBeside(chosen, nodes, partition, racksFirst));
    chosen.push(rest[costs.reduce((best, cost, i) => (isLess(cost, costs[best]!) ? i : best), 0)]!);
  }
  return chosen;
}

/** The nodes in the order in which they would be added to the `present` replicas. */
export function rankCandidates(
  present: readonly Candidate[],
  nodes: readonly Candidate[],
  partition: number,
): Candidate[] {
  const costOf = costBeside(present, nodes, partition, false);
  const costs = new Map(nodes.map((node) => [node, costOf(node)]));
  return nodes.toSorted((a, b) => (isLess(costs.get(a)!, costs.get(b)!) ? -1 : 1));
}

/** The cost of one more replica on a node, to be compared element by element. */
function costBeside(
  chosen: readonly Candidate[],
  nodes: readonly Candidate[],
  partition: number,
  racksFirst: boolean,
): (node: Candidate) => number[] {
  const count = (test: (other: Candidate) => boolean | undefined): number => chosen.filter(test).length;
  return (node) => [
    node.isUp || racksFirst ? 0 : 1,
    count((other) => rackOf(other) === rackOf(node)),
    count(({ machine }) => machine !== undefined && machine === node.machine),
    count(({ disk }) => disk !== undefined && disk === node.disk),
    node.isUp ? 0 : 1,
    count(({ id }) => node.isCutOffFrom?.(id)),
    node.missingLinks ?? 0,
    node.load + PARTNER_ADVANTAGE * count(({ id }) => node.partners?.has(id) === false),
    (nodes.indexOf(node) - (partition % nodes.length) + nodes.length) % nodes.length,
  ];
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
