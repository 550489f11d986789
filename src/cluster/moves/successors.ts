/** Chooses the nodes that get a copy of a recovered partition. Pure. */
import type { ControllerState } from '../../controller/controller-state.js';
import { addReplicas, type Candidate } from '../../controller/placement.js';
import type { Member, NodeId } from '../../raft/types.js';

export interface SuccessorChoice {
  readonly partition: number;
  /** The nodes that have the partition, and keep it. */
  readonly present: readonly NodeId[];
  readonly replicas: number;
  /** The nodes to take before any other, the best first. */
  readonly preferred: readonly NodeId[];
  isAble(member: Member): boolean;
}

/** The registered members that bring the partition as close to `replicas` as the able nodes allow. */
export function chooseSuccessors(state: ControllerState, choice: SuccessorChoice): Member[] {
  const { partition, present, replicas, preferred, isAble } = choice;
  const { nodes } = state;
  const able = nodes.filter((node) => !present.includes(node.id) && isAble(node)).map(({ id }) => id);
  const counts = state.replicaCounts();
  const candidate = (id: NodeId): Candidate => {
    const rack = nodes.find((node) => node.id === id)?.rack ?? '';
    return { id, rack, load: counts.get(id) ?? 0, isUp: true, partners: state.partnersOf(id) };
  };
  const first = [...new Set([...present, ...preferred.filter((id) => able.includes(id))])].slice(0, replicas);
  const spare = able.filter((id) => !first.includes(id));
  const count = Math.min(replicas, first.length + spare.length);
  return addReplicas(first.map(candidate), spare.map(candidate), count, partition)
    .slice(present.length)
    .map(({ id }) => ({ id, directory: nodes.find((node) => node.id === id)!.directory }));
}
