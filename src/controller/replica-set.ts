/**
 * The check that every automatic change of a partition's voters must pass: recovery, self-healing, growth, the trim of the internal logs,
 * and the placement of new partitions. Pure. An operator's own move is not checked.
 *
 * The rule is that the new set is no worse than the old one, so a cluster on one machine passes it like any other:
 *
 *   1. It spans as many racks, machines and disks, as far as its size allows.
 *   2. If no rack, machine or disk had a majority, none gets one. Otherwise a record could be acknowledged on one disk.
 *   3. A replacement puts no more of it together, and a smaller set gives no other rack, machine or disk a majority.
 *   4. Its members hear each other well enough to elect a leader, and to do so after any one of them fails if the old set could.
 */
import { majority } from '../raft/quorum.js';
import { DOMAIN_KINDS, type DomainKind, type FailureDomains, pairsIn } from './failure-domains.js';

/** Whether two nodes are connected to each other; undefined if that is not known, as for a node that is down. */
export type Links = (a: number, b: number) => boolean | undefined;

export interface Surroundings {
  readonly domains: FailureDomains;
  readonly links: Links;
  /** True if an operator has decided to go on without a rack. Machines and disks still count. */
  readonly mayLoseRacks?: boolean;
}

export type Objection =
  /** These members of the new set share a domain. */
  | { readonly kind: DomainKind; readonly nodes: readonly number[] }
  /** These two members of the new set are not known to hear each other. */
  | { readonly kind: 'link'; readonly nodes: readonly number[] };

/** What a set of voters can do with the links that it has, from the worst to the best. */
export const ELECTS = { never: 0, now: 1, afterAnyFailure: 2 } as const;

/** @param before the present voters; empty for a new partition. @returns undefined if `after` may replace them */
export function checkReplicaSet(
  before: readonly number[],
  after: readonly number[],
  { domains, links, mayLoseRacks }: Surroundings,
): Objection | undefined {
  for (const kind of DOMAIN_KINDS) {
    if (kind === 'rack' && mayLoseRacks) continue;
    if (isMoreCrowded(domains, kind, before, after)) return { kind, nodes: domains.groups(kind, after)[0]! };
  }
  // A link that is not known counts for the old set and against the new one.
  const had = electsOf(before, (a, b) => links(a, b) !== false);
  const best = after.length > 2 ? ELECTS.afterAnyFailure : ELECTS.now;
  const needed = Math.min(Math.max(had, ELECTS.now), best);
  if (electsOf(after, (a, b) => links(a, b) === true) >= needed) return undefined;
  const missing = pairsOf(after).filter(([a, b]) => links(a, b) !== true);
  return { kind: 'link', nodes: missing.find((pair) => pair.some((id) => !before.includes(id))) ?? missing[0]! };
}

export function describeObjection({ kind, nodes }: Objection): string {
  const names = nodes.toSorted((a, b) => a - b).join(', ');
  return kind === 'link' ? `nodes ${names} do not hear each other` : `nodes ${names} share a ${kind}`;
}

/** One of `ELECTS`. A leader needs to hear a majority, but its followers need not hear each other. */
export function electsOf(voters: readonly number[], hear: (a: number, b: number) => boolean): number {
  const canElect = (running: readonly number[]): boolean =>
    running.some(
      (leader) => running.filter((id) => id === leader || hear(leader, id)).length >= majority(voters.length),
    );
  if (!canElect(voters)) return ELECTS.never;
  const outlastsAny = voters.every((failed) => canElect(voters.filter((id) => id !== failed)));
  return outlastsAny ? ELECTS.afterAnyFailure : ELECTS.now;
}

export function pairsOf(ids: readonly number[]): [number, number][] {
  return ids.flatMap((a, i) => ids.slice(i + 1).map((b): [number, number] => [a, b]));
}

function isMoreCrowded(
  domains: FailureDomains,
  kind: DomainKind,
  before: readonly number[],
  after: readonly number[],
): boolean {
  const old = domains.groups(kind, before);
  const groups = domains.groups(kind, after);
  if (groups.length < Math.min(old.length, after.length)) return true;
  if (after.length === before.length && pairsIn(groups) > pairsIn(old)) return true;
  const [largest = []] = groups;
  if (before.length === 0 || largest.length < 2 || largest.length < majority(after.length)) return false;
  const [oldLargest = []] = old;
  if (oldLargest.length < majority(before.length)) return true;
  return after.length < before.length && domains.siteOf(largest[0]!)[kind] !== domains.siteOf(oldLargest[0]!)[kind];
}
