/** The requests with which an administrator ends a wait that a node may not end by itself. */
export const REMEDY_CHANNEL = '__remedy';

export type RemedyRequest =
  /** Founds the cluster, if this node decides that. Answered with whether this node knew of a founding before. */
  | readonly ['found']
  /** Corrects stored times that lie in the future. `now` is the caller's time. Answered with how many milliseconds they were ahead. */
  | readonly ['accept-clock', now: number]
  /** Continues a partition from this node's replica: see moves/survivor-recovery.ts. Answered with an `UncleanRecovery`. */
  | readonly ['take-over', topic: string, partition: number, lost: readonly number[], mayLose: boolean]
  /** Ends the wait of this node's recovery for a second copy. Answered in the same way. */
  | readonly ['one-copy', topic: string, partition: number];
