/**
 * Chooses the nodes for a partition's replicas: as many racks, machines and disks as possible, live nodes that hear each other, and then
 * partners (partners.ts) among the least loaded, with ties rotating by partition. Pure, so that every replica of the controller computes
 * the same answer. This file only has preferences: replica-set.ts says which results are allowed.
 */
import { isLess } from './costs.js';
import { type RackedNode, rackOf } from './racks.js';
import { ELECTS, electsOf } from './replica-set.js';
import { invariant } from '../errors/errors.js';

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

/** The number of first nodes that are tried around a missing link. A topic of thousands of partitions is placed in one step. */
const STARTS_MAX = 8;

/**
 * @param racksFirst whether a rack that is down gets its replica, if a majority is up without it. Otherwise a partition that is created
 *   while a host reboots has two of three replicas on another host
 * @returns node ids; undefined if too few nodes exist, or too few are up and hear each other to elect a leader
 */
export function placeReplicas(
  nodes: readonly Candidate[],
  replicas: number,
  partition: number,
  racksFirst = false,
): readonly number[] | undefined {
  if (nodes.length < replicas) return undefined;
  const best = addReplicas([], nodes, replicas, partition, racksFirst);
  const hasMissingLink = best.some((node) => best.some(({ id }) => node.isCutOffFrom?.(id)));
  const choices = hasMissingLink ? alternativesTo(best, nodes, partition, racksFirst) : [best];
  for (const choice of choices)
    if (electsAmong(choice, (node) => node.isUp) > ELECTS.never) return choice.map(({ id }) => id);
  return racksFirst ? placeReplicas(nodes, replicas, partition) : undefined;
}

/**
 * Replica sets to try if the best one lacks a link, in order: those that are spread as well and outlast a failure, then the others that are
 * spread as well, and last those that a single node holds together, however crowded. Self-healing spreads those later.
 */
function* alternativesTo(
  best: readonly Candidate[],
  nodes: readonly Candidate[],
  partition: number,
  racksFirst: boolean,
): Generator<readonly Candidate[]> {
  const isSturdy = (choice: readonly Candidate[]): boolean =>
    electsAmong(choice, () => true) === ELECTS.afterAnyFailure;
  if (isSturdy(best)) yield best;
  const starts = rankCandidates([], nodes, partition).slice(0, STARTS_MAX);
  const spread = [best];
  for (const first of starts) {
    spread.push(addReplicas([first], nodes, best.length, partition, racksFirst));
    if (isSturdy(spread.at(-1)!)) yield spread.at(-1)!;
  }
  yield* spread;
  for (const first of starts) {
    const heard = nodes.filter(({ id }) => !first.isCutOffFrom?.(id));
    if (heard.length >= best.length) yield addReplicas([first], heard, best.length, partition, racksFirst);
  }
}

/** One of `ELECTS`, if only the nodes that pass this test run. */
function electsAmong(voters: readonly Candidate[], runs: (node: Candidate) => boolean): number {
  const running = new Map(voters.filter(runs).map((node) => [node.id, node]));
  if (running.size === 0) return ELECTS.never;
  const ids = voters.map(({ id }) => id);
  return electsOf(ids, (a, b) => running.has(a) && running.has(b) && !running.get(a)!.isCutOffFrom?.(b));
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
