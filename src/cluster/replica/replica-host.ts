/** The interface that a node provides to its replicas. */
import type { VarveError } from '../../errors/errors.js';
import type { Log } from '../../log/log.js';
import type { NodeEvent } from '../../diagnostics/node-event.js';
import type { Raft } from '../../raft/raft.js';
import type { Member, Message, NodeId, RaftOptions, Sender } from '../../raft/types.js';
import type { Replica } from './replica.js';
import type { ReplicationBudget } from './replication-budget.js';

/**
 * The topic's settings, read each time a replica needs them. No method is optional, since leaving one out could silently allow an operation
 * that the setting forbids.
 */
export interface ReplicaPolicy {
  /** Whether the topic has dense offsets, and every node that could lead it supports them. */
  hidesControlBatches(): boolean;
  /** The feature level that every node supports. */
  commonLevel(): number;
  minInSyncReplicas(): number;
  /** Whether an accepted loss leaves a gap in the offsets (record/loss-gap.ts). */
  skipsLostOffsets(): boolean;
  /** The end of the kept log, while a recovery with an accepted loss is unconfirmed. */
  keptEnd(): number | undefined;
  /** @see Moves.recoveringReplicasOf */
  recoveringReplicas(): number;
  /** The same after a direct takeover, whose writes wait for those replicas; otherwise 0. */
  owedReplicas(): number;
  allowsUncleanRecovery(): boolean;
  /** Whether the topic is being restored. Other appends are refused meanwhile, since they would take the offsets of restored records. */
  isRestoring(): boolean;
  /** Whether a restore or a migration has filled the topic, whose records may thus be older than their segments. */
  wasRestored(): boolean;
  /** The log's `retentionMs` as it applies now, which is longer for a while after a restore (retention-pause.ts). */
  retentionMs(log: Pick<Log, 'options' | 'agesAt'>): number;
  /** The topic's property MIGRATION. While it is set, retention deletes nothing and tombstones stay. */
  migration(): string | undefined;
}

export interface ReplicaHost {
  readonly self: Sender;
  /** The cluster's initial voters; empty while unknown. */
  initialVoters(): readonly Member[];
  readonly heartbeatTicks: number;
  readonly electionTicks: number;
  readonly maxInflightMessages: number;
  readonly maxInflightBytes: number;
  /** @see NodeOptions.replicaLagMs */
  readonly replicaLagMs: number;
  /** Whether batches can be sent to this member's data directory. */
  isConnected(member: Member): boolean;
  /** Whether this peer could serve clients as a leader. */
  canServe(peer: NodeId): boolean;
  /** The nodes whose disks are full, by their latest reports. */
  fullNodes(): ReadonlySet<NodeId>;
  budgetOf(peer: NodeId): ReplicationBudget;
  /** @see NodeOptions.uncleanRecovery */
  readonly uncleanRecovery: 'never' | 'longest-log';
  /** The monotonic time in milliseconds. */
  readonly now: () => number;
  /** Returns a uniformly distributed random number in [0, 1). */
  readonly random: () => number;
  readonly createCore: (options: RaftOptions, log: Log) => Raft;
  send(log: Log, message: Message, bodies: readonly Buffer[], bytes: number): void;
  /** Resolves once the peer has sent an intact copy of the replica's offsets. @throws VarveError */
  checkCopy(replica: Replica, peer: NodeId): Promise<void>;
  /** Schedules `Replica.pass` for the end of this event-loop turn. */
  schedule(replica: Replica): void;
  /** Requests ticks until the replica is quiet again. */
  wake(replica: Replica): void;
  /** @see GroupClock.expectFollowerReads */
  expectFollowerReads(replica: Replica): void;
  /** @see RaftOptions.speaksFor */
  speaksFor(replica: Replica, follower: Member): boolean;
  /** Schedules `Replica.expire` for this time of the monotonic clock. */
  setAlarm(replica: Replica, time: number): void;
  /** Whether the log has the topic's current settings. After a restart, the node may not know them yet. */
  hasItsSettings(replica: Replica): boolean;
  /** Whether this node knows that no recovery from a survivor has given the log up. */
  isUnfenced(log: Log): boolean;
  /** Whether retention and compaction may act on the log's settings: they are current, and not this node's alone. */
  mayCleanUp(replica: Replica): boolean;
  onLeadership(replica: Replica): void;
  onMembership(replica: Replica): void;
  /** Called when the log of a state machine has committed more. */
  onCommands(replica: Replica): void;
  /** Called when the in-sync replicas of a partition that this node leads have changed. */
  onInSync(replica: Replica): void;
  /** Called when corruption in the replica's log is suspected, found or repaired. */
  onHealth(replica: Replica): void;
  /** Called when the replica should not lead: it has refused an append for lack of space, or its state machine has stopped. */
  onHindered(replica: Replica, lack: 'space' | 'machine'): void;
  onAbstention(replica: Replica, abstaining: boolean): void;
  /** Called when the disk has failed, and the store accepts nothing any more. */
  onDiskFailed(error: VarveError): void;
  /** Called on a broken invariant, after which the node must stop. */
  onFatal(error: unknown): void;
  /** Records in the node's log that records are deleted, and on what evidence. */
  onDeleted(replica: Replica, reason: 'retention' | 'truncation', evidence: NodeEvent['details']): void;
  warn(replica: Replica, event: string, error: unknown, details?: NodeEvent['details']): void;
}
