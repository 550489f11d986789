/**
 * Decides what an operator's command means by asking a leader for some voters. Pure. The command states its move, and then polls with the
 * same request until the move is done. Any poll may reach a new leader, or find that the move has ended in between.
 *
 * The first row that applies decides:
 *
 *   | Row | The command          | The leader finds                                        | Case               |
 *   | --- | -------------------- | ------------------------------------------------------- | ------------------ |
 *   | A   | waits                | that it has finished this move, whatever came after it  | `done`             |
 *   | B   | states or waits      | these voters, and no request that is still to be ended  | `done`             |
 *   | C   | waits, or repeats it | this request                                            | `running`          |
 *   | D   | waits                | no such request, but its table may be stale             | `unknown`          |
 *   | E   | waits                | no such request, and these voters in another order      | `done`             |
 *   | F   | waits                | no such request                                         | `replaced`         |
 *   | G   | states               | that these cannot be voters                             | `invalid`          |
 *   | H   | states fewer voters  | a recovery that is still adding replicas                | `after-recovery`   |
 *   | I   | states one voter     | a blocked recovery whose writes wait for a second copy  | `against-recovery` |
 *   | J   | states               | that a needed member is not connected                   | `absent`           |
 *   | K   | states               | none of the above                                       | `new`              |
 */
import type { Move } from '../../controller/moves.js';
import { impossible, includes } from '../../raft/membership.js';
import type { Member, NodeId } from '../../raft/types.js';
import { awaitedOf, type MoveFacts } from './move-rules.js';

export interface Poll {
  readonly facts: MoveFacts;
  readonly wanted: readonly Member[];
  readonly bytesPerSecond: number;
  /** Whether an earlier poll of this command was accepted. */
  readonly isWaiting: boolean;
  /** Whether the leader has just caught up with the controller. */
  readonly isCurrent: boolean;
  /** False if the partition's request is only in the leader's memory. */
  readonly isStored: boolean;
  /** Whether the wanted members are the committed voters, in that order, and no partial copy is left. */
  readonly isComplete: boolean;
  /** The operator's move that this leader has finished last. */
  readonly finished: Move | undefined;
  /** @see ReplicaRecovery.awaitsCopies */
  readonly awaitsCopies: boolean;
}

export type PollCase =
  | { readonly case: 'done' | 'running' | 'unknown' | 'replaced' | 'after-recovery' | 'against-recovery' | 'new' }
  | { readonly case: 'invalid'; readonly problem: string }
  | { readonly case: 'absent'; readonly node: NodeId };

export function classifyPoll(poll: Poll): PollCase {
  const { facts, wanted, isWaiting, isCurrent } = poll;
  const { request, voters } = facts;
  const directories = wanted.map(({ directory }) => directory).join();
  const isStated = request?.directories?.join() === directories;

  // Row A. Growth may have changed the voters again since the command's last poll.
  if (!isStated && poll.finished?.directories?.join() === directories) return { case: 'done' };

  // Row B. A command's own request is first taken out of the table, if the controller answers. Another request is no concern of a command
  // that waits, but one that states its move must replace it.
  const needsEnd = isStated && isCurrent;
  const needsReplacing = request !== undefined && !isStated && !isWaiting;
  if (poll.isComplete && !needsEnd && !needsReplacing) return { case: 'done' };

  // Row C. A repeated command states the move anew if it has another throttle, or if the controller could store it now.
  const mayStoreNow = !poll.isStored && isCurrent;
  const isRestated = !isWaiting && (mayStoreNow || request?.bytesPerSecond !== poll.bytesPerSecond);
  if (isStated && !isRestated) return { case: 'running' };

  if (!isWaiting) return classifyStatement(poll);
  // Rows D, E and F.
  if (!isCurrent) return { case: 'unknown' };
  const hasMembers = voters.length === wanted.length && wanted.every((member) => includes(voters, member));
  return { case: hasMembers ? 'done' : 'replaced' };
}

function classifyStatement({ facts, wanted, awaitsCopies }: Poll): PollCase {
  // Row G.
  const problem =
    wanted.length === 0
      ? 'a configuration needs at least one voter'
      : impossible({ voters: wanted, outgoing: [], learners: [] });
  if (problem !== undefined) return { case: 'invalid', problem };

  // Rows H and I. Commands such as `node replace` derive their request from the present voters, and must not cut a recovery short by that.
  const { request } = facts;
  if (request?.reason === 'recovery' && wanted.length < request.to.length) {
    if (!request.obstacle) return { case: 'after-recovery' };
    if (awaitsCopies && wanted.length === 1) return { case: 'against-recovery' };
  }

  // Rows J and K.
  const absent = awaitedOf(wanted, facts);
  return absent === undefined ? { case: 'new' } : { case: 'absent', node: absent.id };
}
