/**
 * The types of the Raft core, which are all plain data. Nothing in this folder imports from outside it.
 *
 * Raft's log is the partition's log: an index is a record offset, and a term is a leader epoch. Log positions are
 * always *ends*: `end` is the offset after the last record, so an empty log that starts at 0 has end 0, and "prev" of
 * an append that starts at offset s is the record s − 1.
 */
export type NodeId = number;
/** The id of a data directory, generated at random when it is formatted. */
export type DirectoryId = string;

/**
 * A replica's identity: its node and data directory. A node that returns with another directory has lost its votes and records,
 * so it is a different member (KIP-853).
 */
export interface Member {
  readonly id: NodeId;
  readonly directory: DirectoryId;
}

/** One process of a member: the incarnation id is new with every start. */
export interface Sender extends Member {
  readonly incarnation: string;
}

/**
 * A group's membership. In the joint phase of a change (`outgoing` not empty) every decision needs a majority of `voters` and one
 * of `outgoing` (dissertation §4.3). Learners replicate the log but do not vote.
 */
export interface Configuration {
  readonly voters: readonly Member[];
  readonly outgoing: readonly Member[];
  readonly learners: readonly Member[];
  /** Set while the one voter only copies its log to the learners, in a recovery. Nothing is committed meanwhile. */
  readonly isProvisional?: true;
}

/** A configuration and its position in the log. Its control batch takes one offset. */
export interface LoggedConfiguration {
  /** The offset of the configuration's control batch; −1 for the initial configuration, which is not in the log. */
  readonly offset: number;
  readonly configuration: Configuration;
}

/** Raft's persistent state. It must be durable before any message that depends on it leaves the node (Raft paper, figure 2). */
export interface HardState {
  readonly term: number;
  /** The node voted for in this term; 0 if none. */
  readonly vote: NodeId;
  /** The term in which this replica lost data that it may have acknowledged (abstention.ts). Absent if it lost none. */
  readonly forgot?: number;
}

/** A replica's role in its Raft group. */
export type Role = 'follower' | 'pre-candidate' | 'candidate' | 'leader';

/**
 * The log's last epoch at or below a requested one, and its end offset (KIP-101, KIP-279). If there is none, the epoch
 * is −1 and the end is the log start.
 */
export interface EpochEnd {
  /** The epoch; −1 if the log has none that is low enough. */
  readonly epoch: number;
  /** The offset after the epoch's last record. */
  readonly end: number;
}

/** The log position that elections compare. */
export interface LogEnd {
  /** Epoch of the last record; −1: there is none. */
  readonly lastEpoch: number;
  readonly end: number;
}

/** A run of whole batches: its end offset and its size in bytes. */
export interface LogSpan {
  readonly end: number;
  readonly bytes: number;
}

/**
 * The core's read-only view of the log that it replicates. Reads use memory (the epoch index, the sparse index and
 * batch headers). Only `baseOf` may read the disk: one header, once a follower's position is found. The view covers all
 * appended batches; `Raft.logProgress` reports what is written and durable.
 */
export interface LogView {
  /**
   * The base offset of the first retained batch, where appends to followers may begin. It is at or below the log start; for an empty log,
   * it is the log end.
   */
  readonly start: number;
  /** The first offset that readers see; it may lie inside the batch at `start`. */
  readonly logStart: number;
  /** Log end offset. */
  readonly end: number;
  /** Epoch of the last record; −1 when the log is empty and nothing is known of what preceded it. */
  readonly lastEpoch: number;
  /** Epoch of the record at `offset` (start − 1 ≤ offset < end); −1 if unknown. */
  epochAt(offset: number): number;
  /** The last epoch at or below `epoch`, and its end offset. */
  endForEpoch(epoch: number): EpochEnd;
  /** The base of the batch that holds `offset` (start ≤ offset < end); undefined if the batch is corrupted. */
  baseOf(offset: number): number | undefined;
  /**
   * Whole batches from `start` (a batch boundary): at most `maxBytes`, but at least one if there is any. Undefined if
   * they are corrupted, or must first be read from disk; the driver then calls `Raft.accepted` when they are in memory.
   */
  span(start: number, maxBytes: number): LogSpan | undefined;
  /** How many control batches below an offset are hidden from clients, which a reset passes on to the follower. Default: none. */
  hiddenBelow?(offset: number): number;
}

/** One batch of an append message. A message's batches are in offset order, without gaps. */
export interface BatchSpan {
  readonly start: number;
  readonly end: number;
  readonly epoch: number;
  /** Set for a configuration control batch. */
  readonly configuration?: Configuration | undefined;
  /** Set for an empty batch that replaces several compacted ones. A follower may hold the first few of the originals. */
  readonly isEmpty?: boolean | undefined;
}

interface MessageBase {
  readonly from: Sender;
  /** The recipient. A node that now has another directory id must ignore the message. */
  readonly to: Member;
  readonly term: number;
}

export interface VoteRequest extends MessageBase {
  readonly type: 'pre-vote' | 'vote';
  readonly lastEpoch: number;
  readonly end: number;
  /** Part of a leadership transfer, so voters grant it even while they hear the leader. */
  readonly transfer: boolean;
  /** The highest term that the candidate has led since it started or last lost data; 0 if none. */
  readonly led: number;
}

export interface VoteReply extends MessageBase {
  readonly type: 'pre-vote-reply' | 'vote-reply';
  readonly granted: boolean;
  /**
   * Set if the vote was granted under `longest-log`: the voter may have lost data, so the candidate may lack what that voter had
   * acknowledged. Not used for pre-votes.
   */
  readonly unclean?: true;
}

/**
 * Replicates [start, end). `start === end` is a probe: it only checks prevEpoch. The core names the span; the driver
 * adds the bytes when it sends, and on arrival checks them and fills `batches` from their headers.
 */
export interface AppendRequest extends MessageBase {
  readonly type: 'append';
  readonly start: number;
  readonly prevEpoch: number;
  readonly end: number;
  readonly bytes: number;
  /** The batches in the span. Empty when the core emits the message. */
  readonly batches: readonly BatchSpan[];
  readonly highWatermark: number;
  /** @see Heartbeat.counted */
  readonly counted: number;
  /** Sent only to an abstaining follower. */
  readonly recovery?: Recovery | undefined;
}

export interface AppendReply extends MessageBase {
  readonly type: 'append-reply';
  /** The `start` of the rejected append; −1 if this is not a rejection. */
  readonly rejectedStart: number;
  /** For a rejection: the follower's last epoch ≤ prevEpoch and its end. Otherwise { epoch: −1, end: 0 }. */
  readonly hint: EpochEnd;
  /**
   * The follower's written offset, capped at the end that this term's appends have verified (0 before the first). It
   * never decreases within one term and truncation generation.
   */
  readonly written: number;
  readonly durable: number;
  /** The follower's truncation generation. */
  readonly generation: number;
  /** Whether the follower may have lost data, in which case its offsets do not count for a commit. */
  readonly abstaining: boolean;
}

export interface Heartbeat extends MessageBase {
  readonly type: 'heartbeat';
  /** The leader's high watermark, capped at this follower's match offset. */
  readonly highWatermark: number;
  /** The latest read-index round that the leader has begun (read-index.ts). */
  readonly round: number;
  /** The highest offset that the leader has counted towards commits for this follower in this term, across the follower's restarts. */
  readonly counted: number;
  /** Sent only to an abstaining follower. */
  readonly recovery?: Recovery | undefined;
}

/** Tells an abstaining follower how much of the leader's log it must hold durably to stop abstaining. */
export interface Recovery {
  /** The id of the follower's current process, as the leader knows it. */
  readonly incarnation: string;
  /** The leader's log end after it first heard from that process. */
  readonly end: number;
}

/** The reply to a heartbeat. It keeps check-quorum alive, and lets the leader detect lost messages. */
export interface HeartbeatReply extends MessageBase {
  readonly type: 'heartbeat-reply';
  /** Echoes the heartbeat's round. */
  readonly round: number;
  /** The follower's high watermark, so that the leader knows when it is up to date. */
  readonly highWatermark: number;
  readonly abstaining: boolean;
}

/**
 * Tells a follower to empty its log and continue at the leader's log start, because retention has deleted the records
 * that it needs. The message carries no records.
 */
export interface ResetRequest extends MessageBase {
  readonly type: 'reset';
  readonly logStart: number;
  /** Epoch of the record logStart − 1; −1 if unknown. */
  readonly prevEpoch: number;
  /** The last committed configuration. Its offset in this message is below `logStart`, whatever it is in the leader's log. */
  readonly configuration: LoggedConfiguration;
  /** The number of control batches below `logStart` that are hidden from clients. Default 0. */
  readonly hiddenBelow?: number;
}

/** Tells the target of a leadership transfer to campaign at once. */
export interface TimeoutNow extends MessageBase {
  readonly type: 'timeout-now';
}

export type Message =
  | ResetRequest
  | VoteRequest
  | VoteReply
  | AppendRequest
  | AppendReply
  | Heartbeat
  | HeartbeatReply
  | TimeoutNow;

/** A change to the log. The driver must apply these at once and in order, before it gives the core any other input. */
export type LogWrite =
  /** Remove everything from `to` on (a batch boundary, never below the high watermark). */
  | { readonly type: 'truncate'; readonly to: number }
  /**
   * Empty the log, whatever it holds: it now starts and ends at `logStart`, perhaps inside a batch. Its epoch and configuration histories
   * restart with the given values. An append may follow whose first batch begins below `logStart`.
   */
  | {
      readonly type: 'reset';
      readonly logStart: number;
      readonly prevEpoch: number;
      readonly configuration: LoggedConfiguration;
      readonly hiddenBelow?: number | undefined;
    }
  /** Store the batches of `message` from offset `from`, which is a batch boundary or inside an empty batch. */
  | { readonly type: 'append'; readonly message: AppendRequest; readonly from: number }
  /** This node became leader: append the leader-change control batch of `epoch` before anything else. */
  | { readonly type: 'leader-change'; readonly epoch: number }
  /** Leader: append a control batch with this configuration, which is in effect already. */
  | { readonly type: 'configuration'; readonly epoch: number; readonly configuration: Configuration };

/**
 * What the driver must do after each call into the core, in this order (see the loop at the top of raft.ts):
 * 1. Issue `writes`.
 * 2. Issue the write of `hardState`. Call `hardStateDurable` when it is durable, never within the same turn.
 * 3. Send `messages`.
 * 4. Publish the other fields.
 * 5. If there were writes, call `accepted` (if this node wrote its own control batch), then `logProgress`.
 *
 * The core holds back every message that depends on a hard state that is not durable yet. So `messages` can always be
 * sent at once, and should be, since the next call may truncate their batches.
 */
export interface Ready {
  readonly writes: readonly LogWrite[];
  /** The hard state to persist, which replaces every earlier one. States become durable in the order in which they are given. */
  readonly hardState?: HardState | undefined;
  readonly messages: readonly Message[];
  /** The new high watermark. It is never above the end of the log once `writes` are done. */
  readonly highWatermark?: number | undefined;
  /** Present when role, term or known leader changed. `leader` 0: unknown. */
  readonly leadership?: { readonly role: Role; readonly term: number; readonly leader: NodeId } | undefined;
  /** Present when the configuration in effect changed, or became committed. */
  readonly membership?: Membership | undefined;
  /** Why an accepted membership change was abandoned. */
  readonly changeFailed?: string | undefined;
  /** Why a leadership transfer was abandoned. */
  readonly transferFailed?: string | undefined;
  /** Present when this replica starts or stops abstaining. */
  readonly abstaining?: boolean | undefined;
  /** This replica won an unclean election: acknowledged records that are not in its log are lost. */
  readonly unclean?: UncleanStart | undefined;
  /** Answers to `readIndex`. */
  readonly reads?: readonly Read[] | undefined;
}

export interface Read {
  /** The id passed to `readIndex`. */
  readonly id: number;
  /** Every record acknowledged before the request is below this offset. −1: leadership could not be confirmed. */
  readonly highWatermark: number;
}

/** The configuration in effect on this node. */
export interface Membership extends LoggedConfiguration {
  readonly committed: boolean;
}

/** The leader's log after an unclean recovery. */
export interface UncleanStart {
  /** The log end at the election. Acknowledged records from here on are lost. */
  readonly end: number;
  readonly lastEpoch: number;
  /** The last high watermark that this replica knew. */
  readonly highWatermark: number;
  /** Whether the replica is the only voter, and so recovered without an operator's permission. */
  readonly isAlone: boolean;
}

/** The log's progress: the offsets up to which it is `written` (page cache) and `durable` (disk); durable ≤ written ≤ end. */
export interface LogProgress {
  readonly generation: number;
  readonly written: number;
  readonly durable: number;
}

/** What the leader knows of one follower: for status and metrics. */
export interface PeerStatus {
  readonly id: NodeId;
  readonly directory: DirectoryId;
  readonly voter: boolean;
  readonly state: 'probe' | 'replicate' | 'reset';
  /** Where the next append begins. */
  readonly next: number;
  /** The follower's written and durable offsets, as it last reported them; 0 while unknown. */
  readonly written: number;
  readonly durable: number;
  readonly inflightMessages: number;
  readonly inflightBytes: number;
  /** The follower may have lost unflushed data, and does not count for commits. */
  readonly forgetful: boolean;
}

/** One group's handle on the in-flight limit that all groups share for a peer node. */
export interface InflightBudget {
  /** Whether a message of this size may be sent. After a false result, the driver calls `Raft.accepted` when there is room. */
  hasRoomFor(bytes: number): boolean;
  /** Negative amounts release acknowledged or abandoned messages. */
  add(messages: number, bytes: number): void;
}

export interface RaftOptions {
  readonly self: Sender;
  /**
   * The log's configurations in offset order; at least one. The first may be the initial configuration (offset −1).
   * That is empty if the replica does not know the voters yet, and the replica then only follows.
   */
  readonly configurations: readonly LoggedConfiguration[];
  /** The hard state recovered at start-up. */
  readonly hardState: HardState;
  /** A lower bound on the high watermark, recovered at start-up. */
  readonly highWatermark: number;
  readonly progress: LogProgress;
  readonly log: LogView;
  /** Which offset of a replica counts for a commit: 'durable' with `flush: sync`, 'written' with the relaxed flush modes. */
  readonly countBy: 'durable' | 'written';
  /** 'longest-log' always lets abstaining replicas vote by log length, which may lose records. */
  readonly uncleanRecovery: 'never' | 'longest-log';
  /** While this returns true, the replica acts as with `uncleanRecovery: 'longest-log'`. */
  readonly allowsUnclean?: (() => boolean) | undefined;
  /** Whether a sole voter may elect itself now; default: yes. It is asked again at later ticks. */
  readonly mayLeadAlone?: (() => boolean) | undefined;
  /** The one term that this node may lead under a provisional configuration. Default: none. */
  readonly provisionalTerm?: number | undefined;
  /** Heartbeats are sent every this many ticks. */
  readonly heartbeatTicks: number;
  /** Elections start after a random number of ticks in [electionTicks, 2 × electionTicks). */
  readonly electionTicks: number;
  /** Limits of what is in flight to one follower. */
  readonly maxInflightMessages: number;
  readonly maxInflightBytes: number;
  /** The in-flight limit for a follower that this group shares with other groups. Default: none. */
  readonly budgetOf?: (follower: Member) => InflightBudget;
  /**
   * Whether node heartbeats cover this follower, in both directions: then the group sends it no heartbeats as long as it answers
   * (docs/internals/raft.md, Quiet groups). Default: false.
   */
  readonly speaksFor?: (follower: Member) => boolean;
  /** The size limit of one append message, which a single larger batch may exceed. */
  readonly maxAppendBytes: number;
  /** Returns a uniform random number in [0, 1). The core's only source of randomness. */
  readonly random: () => number;
}
