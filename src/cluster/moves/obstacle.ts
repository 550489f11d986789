/** What a move or a recovery waits for. Decisions read these fields; the sentences are for people only. Pure. */
import { describeObjection, type Objection } from '../../controller/replica-set.js';
import type { NodeId } from '../../raft/types.js';

export type Obstacle =
  | { readonly kind: 'absent'; readonly node: NodeId; readonly leader: NodeId }
  /** The message is the receiver's own, and has sizes that vary from one check to the next. */
  | { readonly kind: 'no-room'; readonly node: NodeId; readonly message: string }
  /** The receiver is connected, but stores nothing. */
  | { readonly kind: 'stalled'; readonly node: NodeId }
  | { readonly kind: 'step-failed'; readonly message: string }
  | { readonly kind: 'no-controller' }
  | { readonly kind: 'too-few-nodes' }
  /** The set with this receiver would be worse than the present one. */
  | { readonly kind: 'unsafe'; readonly node: NodeId; readonly objection: Objection }
  /** The survivor cannot read its whole log, and no peer has repaired it. */
  | { readonly kind: 'corrupted'; readonly node: NodeId }
  /** The survivor of an unfinished recovery cannot go on, and this replica may lack what that one had. */
  | { readonly kind: 'no-source'; readonly node: NodeId };

/** Blames the receiver that an objection names, or else the first. A change without receivers blames a member. */
export function unsafe(objection: Objection, receivers: readonly NodeId[]): Obstacle {
  const node = receivers.findLast((id) => objection.nodes.includes(id)) ?? receivers[0] ?? objection.nodes[0]!;
  return { kind: 'unsafe', node, objection };
}

/** Whether the obstacle is a missing connection, which may come back by itself. */
export function isDisconnection(obstacle: Obstacle | undefined): boolean {
  return obstacle?.kind === 'absent' || (obstacle?.kind === 'unsafe' && obstacle.objection.kind === 'link');
}

export function nodeOf(obstacle: Obstacle | undefined): NodeId | undefined {
  return obstacle !== undefined && 'node' in obstacle ? obstacle.node : undefined;
}

export function isSameObstacle(a: Obstacle | undefined, b: Obstacle | undefined): boolean {
  return a?.kind === b?.kind && nodeOf(a) === nodeOf(b);
}

export function describeObstacle(obstacle: Obstacle): string {
  switch (obstacle.kind) {
    case 'absent':
      return `node ${obstacle.node} is not connected to the leader, node ${obstacle.leader}`;
    case 'no-room':
    case 'step-failed':
      return obstacle.message;
    case 'stalled':
      return `node ${obstacle.node} does not store its copy`;
    case 'no-controller':
      return 'the controller does not answer';
    case 'too-few-nodes':
      return 'too few nodes can take a copy';
    case 'unsafe':
      return `node ${obstacle.node} cannot take a replica, since ${describeObjection(obstacle.objection)}`;
    case 'corrupted':
      return `the log of node ${obstacle.node} is corrupted, and no running node has an intact copy`;
    case 'no-source':
      return `the replica of node ${obstacle.node} is unavailable, and no other provably has its records`;
  }
}
