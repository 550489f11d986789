/** Describes the nodes to placement (controller/placement.ts), for a leader that adds replicas to its partition. Pure. */
import type { ControllerState } from '../../controller/controller-state.js';
import type { Candidate } from '../../controller/placement.js';
import type { Links } from '../../controller/replica-set.js';
import type { NodeId } from '../../raft/types.js';

/**
 * @param load the number of replicas on each node
 * @param missingLinks see `countMissingLinks`. A recovery does without, since it chooses again in every round
 */
export function candidatesOf(
  state: ControllerState,
  links: Links,
  load: ReadonlyMap<NodeId, number> = state.replicaCounts(),
  missingLinks: ReadonlyMap<NodeId, number> = new Map(),
): (id: NodeId) => Candidate {
  return (id) => ({
    id,
    ...state.domains.siteOf(id),
    load: load.get(id) ?? 0,
    isUp: true,
    partners: state.partnersOf(id),
    isCutOffFrom: (other) => links(id, other) === false,
    missingLinks: missingLinks.get(id) ?? 0,
  });
}

/** How many running nodes each node does not hear. This asks about every pair, so one answer should serve many partitions. */
export function countMissingLinks({ nodes }: ControllerState, links: Links): Map<NodeId, number> {
  const missingOf = (id: NodeId): number =>
    nodes.filter((other) => other.id !== id && links(id, other.id) === false).length;
  return new Map(nodes.map(({ id }) => [id, missingOf(id)]));
}
