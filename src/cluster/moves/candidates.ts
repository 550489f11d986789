/** Describes the nodes to placement (controller/placement.ts), for a leader that adds replicas to its partition. Pure. */
import type { ControllerState } from '../../controller/controller-state.js';
import type { Candidate } from '../../controller/placement.js';
import type { Links } from '../../controller/replica-set.js';
import type { NodeId } from '../../raft/types.js';

/** @param load the number of replicas on each node */
export function candidatesOf(
  state: ControllerState,
  links: Links,
  load: ReadonlyMap<NodeId, number> = state.replicaCounts(),
): (id: NodeId) => Candidate {
  const { nodes } = state;
  const missingLinks = new Map<NodeId, number>();
  const missingLinksOf = (id: NodeId): number => {
    if (!missingLinks.has(id))
      missingLinks.set(id, nodes.filter((other) => other.id !== id && links(id, other.id) === false).length);
    return missingLinks.get(id)!;
  };
  return (id) => ({
    id,
    ...state.domains.siteOf(id),
    load: load.get(id) ?? 0,
    isUp: true,
    partners: state.partnersOf(id),
    isCutOffFrom: (other) => links(id, other) === false,
    missingLinks: missingLinksOf(id),
  });
}
