/** Decides who gives up leadership (docs/internals/raft.md, "Nodes that half work"). Pure. */
import { invariant } from '../../errors/errors.js';
import { majority } from '../../raft/quorum.js';
import type { NodeId } from '../../raft/types.js';

export interface NodeFacts {
  readonly self: NodeId;
  /** The node turns clients away, or cannot apply the controller's log. */
  readonly isDisabled: boolean;
  readonly isSlow: boolean;
  readonly wasFit: boolean;
  /** The connected peers; those of them that take writes; and those with which only heartbeats can be exchanged. */
  readonly connected: readonly NodeId[];
  readonly working: readonly NodeId[];
  readonly broken: readonly NodeId[];
}

export interface ReplicaFacts {
  readonly voters: readonly NodeId[];
  readonly leader: NodeId;
  /** @see CommitWatch.stuck */
  readonly stuck: 'stalled' | 'full-followers' | undefined;
  /** The replica has no state machine any more, or has just refused an append for lack of space. */
  readonly isHindered: boolean;
}

export interface Decision {
  /** A replica that hands over leads until a successor is ready. One that stands aside resigns anyway, and is slow to campaign. */
  readonly stance: 'lead' | 'hand-over' | 'stand-aside';
  /** The replica cannot work without a broken path, which makes its node unfit. */
  readonly isCutOff: boolean;
}

export function decideLeadership(node: NodeFacts, { voters, leader, stuck, isHindered }: ReplicaFacts): Decision {
  const { self, connected, working, broken } = node;
  invariant(
    working.every((id) => id !== self && connected.includes(id)),
    'only a connected peer can take over',
  );
  const present = voters.filter((id) => id === self || connected.includes(id));
  const reached = present.filter((id) => !broken.includes(id));
  const lacksMajority = reached.length < present.length && reached.length < majority(voters.length);
  // Once this node follows, only the path to the leader carries records and can show the fault.
  const isCutOff = voters.includes(self) && (lacksMajority || (!node.wasFit && broken.includes(leader)));
  const isUnable = node.isDisabled || isCutOff || stuck === 'stalled';
  if (stuck === 'full-followers' || (isUnable && voters.some((id) => working.includes(id))))
    return { stance: 'stand-aside', isCutOff };
  return { stance: node.isSlow || isHindered ? 'hand-over' : 'lead', isCutOff };
}
