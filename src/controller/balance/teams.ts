/**
 * Divides the nodes into *teams* of three, and moves whole partitions to them. A node whose partitions all lie on its team has two
 * partners (../partners.ts), however large the cluster is. Pure.
 *
 * Teams are not stored. Nodes that hold many partitions together are a team, and the others are grouped by rack and id: with three
 * racks, the k-th node of each. Nodes that are left over have no team, and get their replicas one by one (replica-plan.ts).
 */
import { invariant } from '../../errors/errors.js';
import { DEFAULT_REPLICAS } from '../records.js';
import { rackOf } from '../racks.js';
import { cheapest, type Layout, type NodeLoad, type Slot, Tally } from './layout.js';

export type Team = readonly NodeLoad[];

interface TeamMove {
  readonly slot: Slot;
  /** Each of these nodes is replaced by the arriving one with the same index. */
  readonly leaving: readonly NodeLoad[];
  readonly arriving: readonly NodeLoad[];
}

/** Whether the cluster is large enough for the number of partners to matter. */
export function minimizesPartners({ nodes }: { readonly nodes: readonly unknown[] }): boolean {
  return nodes.length >= 2 * DEFAULT_REPLICAS;
}

/** The teams, each as well spread over the racks as the cluster allows. None if there would be only one. */
export function teamsOf(layout: Layout): Team[] {
  const wantedRacks = Math.min(DEFAULT_REPLICAS, racksOf(layout.nodes));
  const free = new Set(layout.nodes.toSorted((a, b) => a.id - b.id));
  const teams: Team[] = [];
  const form = (team: Team): boolean => {
    if (!team.every((node) => free.has(node)) || racksOf(team) < wantedRacks) return false;
    for (const node of team) free.delete(node);
    teams.push(team);
    return true;
  };
  for (const ids of commonSets(layout)) form(ids.map((id) => layout.node(id)));
  while (free.size >= DEFAULT_REPLICAS) if (!form(nextTeam([...free]))) break;
  return teams.length > 1 ? teams : [];
}

/** Moves whole partitions to the least loaded teams, as long as that evens out the replica counts. */
export function fillTeams(layout: Layout, teams: readonly Team[]): void {
  const next = (): TeamMove | undefined => {
    const sources = layout.nodes.toSorted((a, b) => b.replicas - a.replicas);
    for (const team of teams.toSorted((a, b) => replicasOf(a) - replicasOf(b))) {
      const to = cheapest(team, ({ replicas }) => [replicas])!;
      for (const from of sources) {
        const move = from.replicas - to.replicas >= 2 ? evenMove(layout, from, to, team) : undefined;
        if (move !== undefined) return move;
      }
    }
    return undefined;
  };
  for (let move = next(); move !== undefined; move = next()) apply(layout, move);
}

/** Moves each partition to the team that has most of its replicas. */
export function gatherInTeams(layout: Layout, teams: readonly Team[]): void {
  for (const slot of layout.slots) {
    if (slot.source.isFixed || slot.source.isInternal) continue;
    const moves = teams.flatMap((team) => moveTo(layout, slot, team) ?? []);
    const best = cheapest(moves, ({ arriving }) => [arriving.length, replicasOf(arriving)]);
    if (best !== undefined) apply(layout, best);
  }
}

/** The best move of a partition of `from` to the team, whose least loaded node is `to`. */
function evenMove(layout: Layout, from: NodeLoad, to: NodeLoad, team: Team): TeamMove | undefined {
  const fittingBytes = (from.bytes - to.bytes) / (from.replicas - to.replicas);
  for (let slots = [...from.movable]; slots.length > 0; ) {
    const slot = cheapest(slots, ({ source, replicas }) => [
      Number(!team.some(({ id }) => replicas.includes(id))),
      to.topics.of(source.topic) - from.topics.of(source.topic),
      Math.abs(source.bytes - fittingBytes),
    ])!;
    const move = moveTo(layout, slot, team);
    // This is the condition for a lower sum of squared counts.
    if (move !== undefined && replicasOf(move.leaving) - replicasOf(move.arriving) > move.leaving.length) return move;
    // Other partitions on the same nodes would do no better.
    slots = slots.filter((other) => !haveSameNodes(slot, other));
  }
  return undefined;
}

export function haveSameNodes({ replicas: a }: Slot, { replicas: b }: Slot): boolean {
  return a.length === b.length && a.every((id) => b.includes(id));
}

/** Undefined if the team is too small, or the partition would be in fewer racks. */
function moveTo(layout: Layout, slot: Slot, team: Team): TeamMove | undefined {
  const present = slot.replicas.map((id) => layout.node(id));
  if (present.length > team.length) return undefined;
  const staying = present.filter((node) => team.includes(node));
  const leaving = present.filter((node) => !team.includes(node));
  const spare = team.filter((node) => !present.includes(node)).sort((a, b) => a.replicas - b.replicas);
  const arriving = spare.slice(0, leaving.length);
  return racksOf([...staying, ...arriving]) < racksOf(present) ? undefined : { slot, leaving, arriving };
}

function apply(layout: Layout, { slot, leaving, arriving }: TeamMove): void {
  invariant(leaving.length === arriving.length, 'a partition keeps its number of replicas');
  for (const [i, from] of leaving.entries()) layout.move(slot, from, arriving[i]!);
}

/** The sets of three nodes that hold partitions, those with the most first. */
function commonSets({ slots }: Layout): number[][] {
  const keys = slots
    .filter(({ source, replicas }) => !source.isInternal && replicas.length === DEFAULT_REPLICAS)
    .map(({ replicas }) => replicas.toSorted((a, b) => a - b).join());
  const counts = new Tally<string>();
  for (const key of keys) counts.add(key, 1);
  return [...new Set(keys)].sort((a, b) => counts.of(b) - counts.of(a)).map((key) => key.split(',').map(Number));
}

/** Takes nodes from the racks that have the most left, so that later teams can be spread too. */
function nextTeam(free: readonly NodeLoad[]): Team {
  const team: NodeLoad[] = [];
  const inRackOf = (node: NodeLoad, nodes: readonly NodeLoad[]): number =>
    nodes.filter((other) => rackOf(other) === rackOf(node)).length;
  while (team.length < DEFAULT_REPLICAS) {
    const rest = free.filter((node) => !team.includes(node));
    team.push(cheapest(rest, (node) => [inRackOf(node, team), -inRackOf(node, rest)])!);
  }
  return team;
}

function racksOf(nodes: readonly NodeLoad[]): number {
  return new Set(nodes.map(rackOf)).size;
}

function replicasOf(nodes: readonly NodeLoad[]): number {
  return nodes.reduce((sum, { replicas }) => sum + replicas, 0);
}
