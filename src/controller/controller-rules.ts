/**
 * The controller's rules of replay (conventions/replay-rules.ts), by the feature level that must have begun. A cluster usually replays its
 * whole history at each start, and `apply` places the partitions. So a changed row would give old partitions other voters.
 */
import { type ReplayLevel, replayRules } from '../conventions/replay-rules.js';

const RULES = {
  /** When this level begins, the existing topics get the settings that their Kafka properties imply. */
  'settings-implied-at-level': 6,
  'settings-implied-at-creation': 6,
  'settings-implied-at-change': 6,
  /** The command that begins this level sets the cluster's identity. */
  'identity-at-level': 7,
  /** An added node waits for its share of the replicas. */
  'added-nodes-are-new': 7,
  /** Placement prefers nodes that already share partitions. */
  'placement-by-partners': 9,
  /** Placement gives a rack its replica even while the rack is down. */
  'placement-by-racks-first': 9,
  /** Placement considers machines, disks, and which nodes hear each other. */
  'placement-by-sites': 10,
  /** A node that has registered before it is added counts as new. */
  'early-nodes-are-new': 10,
  /** A reassignment records that the operator has chosen those voters. */
  'choices-recorded': 10,
  /** When this level begins, the empty nodes that were once in use count as drained. */
  'drains-adopted-at-level': 11,
  'drains-recorded': 11,
};

export type ControllerRule = keyof typeof RULES;
export type ControllerLevel = ReplayLevel<ControllerRule>;
export const { replayLevel, follows } = replayRules(RULES);
