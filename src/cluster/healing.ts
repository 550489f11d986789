/** What administrators see of self-healing (docs/guides/self-healing.md), and the channel on which they ask for it. */

export const HEALING_CHANNEL = 'self-healing';

/** The replacement of one replica by self-healing. */
export interface HealingMoveDescription {
  readonly topic: string;
  readonly partition: number;
  /** The node that loses its replica. */
  readonly from: number;
  /** The node that gets a replica. It equals `from` if that node is refilled. */
  readonly to: number;
  /** The size of the replica. */
  readonly bytes: number;
  /** Why the replica moves. */
  readonly reason: 'empty-disk' | 'node-gone' | 'disk-filling' | 'crowded' | 'new-node';
}

/** A replica move that the cluster has stored and not finished. */
export interface MoveDescription {
  readonly topic: string;
  readonly partition: number;
  /** The nodes whose replicas are replaced. */
  readonly from: readonly number[];
  /** The nodes that take their place. */
  readonly to: readonly number[];
  /** The size of one replica; 0 if it is unknown. */
  readonly bytes: number;
  /** Who wants the move: self-healing, `targetReplicas`, an internal log with too many voters, an administrator's command, or a Kafka reassignment. */
  readonly reason:
    | HealingMoveDescription['reason']
    | 'recovery'
    | 'growth'
    | 'spare-voters'
    | 'operator'
    | 'reassignment';
  /** What the move waits for; empty if it runs, or only waits for its turn. */
  readonly obstacle: string;
}

/** What self-healing is doing, and would do next. */
export interface HealingDescription {
  /** The `healAfterMs` of the active controller; 0 if self-healing is off. */
  readonly afterMs: number;
  /** Whether an administrator has paused self-healing. */
  readonly isPaused: boolean;
  /** The moves in progress. */
  readonly running: readonly HealingMoveDescription[];
  /** The next moves, at most 1,000. They are listed even while self-healing is paused or off. */
  readonly planned: readonly HealingMoveDescription[];
  /** What keeps self-healing from its work, one sentence each. */
  readonly obstacles: readonly string[];
  /** The unfinished moves that others have asked for, at most 1,000; absent if there are none. */
  readonly requested?: readonly MoveDescription[];
}
