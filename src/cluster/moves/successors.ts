/** Chooses the nodes that get a copy of a recovered partition. Pure. */
import type { ControllerState } from '../../controller/controller-state.js';
import { rankCandidates } from '../../controller/placement.js';
import { checkReplicaSet, type Links, type Objection } from '../../controller/replica-set.js';
import type { Member, NodeId } from '../../raft/types.js';
import { candidatesOf } from './candidates.js';
import { type Obstacle, unsafe } from './obstacle.js';

export interface SuccessorChoice {
  readonly partition: number;
  /** The voters whose spread the result must match. */
  readonly former: readonly NodeId[];
  /** The nodes that have the partition, and keep it. */
  readonly present: readonly NodeId[];
  readonly replicas: number;
  /** The nodes to take before any other, the best first. */
  readonly preferred: readonly NodeId[];
  readonly links: Links;
  /** @see Surroundings.mayLoseRacks */
  readonly mayLoseRacks?: boolean;
  isAble(member: Member): boolean;
}

export interface Successors {
  readonly members: Member[];
  /** If there are too few: why the best of the other able nodes was refused. */
  readonly obstacle?: Obstacle;
}

/** The registered members that bring the partition as close to `replicas` as the able nodes and the check of the set allow. */
export function chooseSuccessors(state: ControllerState, choice: SuccessorChoice): Successors {
  const { partition, former, present, replicas, preferred, links, mayLoseRacks = false, isAble } = choice;
  const { nodes, domains } = state;
  const candidateOf = candidatesOf(state, links);
  const able = nodes.filter((node) => !present.includes(node.id) && isAble(node)).map(({ id }) => id);
  // Only a link that is known to be missing counts here, since a receiver keeps its place while it restarts.
  const surroundings = { domains, mayLoseRacks, links: (a: NodeId, b: NodeId) => links(a, b) !== false };
  const chosen = [...present];
  let obstacle: Obstacle | undefined;
  while (chosen.length < replicas && obstacle === undefined) {
    const spare = able.filter((id) => !chosen.includes(id));
    const ranked = rankCandidates(chosen.map(candidateOf), spare.map(candidateOf), partition).map(({ id }) => id);
    const inOrder = [...preferred.filter((id) => spare.includes(id)), ...ranked];
    if (inOrder.length === 0) break;
    const objectionTo = (id: NodeId): Objection | undefined => checkReplicaSet(former, [...chosen, id], surroundings);
    const next = inOrder.find((id) => objectionTo(id) === undefined);
    if (next === undefined) obstacle = unsafe(objectionTo(inOrder[0]!)!, inOrder.slice(0, 1));
    else chosen.push(next);
  }
  const members = chosen
    .slice(present.length)
    .map((id) => ({ id, directory: nodes.find((node) => node.id === id)!.directory }));
  return { members, ...(obstacle && { obstacle }) };
}
