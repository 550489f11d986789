/** How the parts of a replica reach its Raft core. The replica replaces the core after some failures, so nobody else may keep it. */
import type { Raft } from '../../raft/raft.js';

export interface CoreAccess {
  /** The current core, for questions. Whatever changes it must run inside `guard` or `tell`. */
  current(): Raft;
  /** Runs an action that calls the core or the log, and handles their errors. */
  guard(action: () => void): void;
  /** Carries out the core's pending `Ready` output. Call it inside `guard`. */
  drain(): void;
  /** Gives the core an input, and carries out what it decides. Does nothing while the replica is paused or stopped. */
  tell(input: (raft: Raft) => void): void;
}
