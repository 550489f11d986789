/**
 * The vocabulary of the Raft core: plain data in, plain data out. Nothing here (or in this folder) imports from outside it.
 *
 * Raft's log is the partition's log: an index is a record offset, a term is a leader epoch. Log positions are always
 * *ends*: `end` is the offset after the last record, so an empty log that starts at 0 has end 0, and "prev" of an append
 * that starts at offset s is the record s − 1.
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
}

/** Where a configuration stands in the log: the offset of its control batch, which takes one offset. */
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
 * The last epoch ≤ the one asked for that the log holds, and where it ends (KIP-101, KIP-279). Epoch −1, end = log start:
 * none.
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

/** Whole batches: where they end, and how long they are. */
export interface LogSpan {
  readonly end: number;
  readonly bytes: number;
}

/**
 * The core's read-only view of the log it replicates. Reads are of memory (the epoch index, the sparse index and batch
 * headers), never of a cold disk, but for `baseOf`: one header, when the place of a follower was found. All of it describes *accepted* bytes; what is written and durable is told by
 * `Raft.logProgress`.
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
  /** Where an epoch ended. */
  endForEpoch(epoch: number): EpochEnd;
  /** The base of the batch that holds `offset` (start ≤ offset < end); undefined if the batch is corrupted. */
  baseOf(offset: number): number | undefined;
  /**
   * Whole batches from `start` (a batch boundary), at most `maxBytes` of them but at least one if there is one. Undefined:
   * they have to be read from the disk first, and `Raft.accepted` follows when they are there; or they are damaged.
   */
  span(start: number, maxBytes: number): LogSpan | undefined;
  /** How many batches below an offset are hidden from clients; a reset tells the follower. Default: none. */
  hiddenBelow?(offset: number): number;
}

/** A batch as an append message names it, in offset order without gaps. */
export interface BatchSpan {
  readonly start: number;
  readonly end: number;
  readonly epoch: number;
  /** Set for a configuration control batch. */
  readonly configuration?: Configuration | undefined;
  /** An empty batch that replaces several compacted ones. A follower may hold the first of those. */
  readonly isEmpty?: boolean | undefined;
}

interface MessageBase {
  readonly from: Sender;
  /** A receiver with another directory id must ignore the message. */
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
  /** `start` of the request this rejects; −1: not a rejection. */
  readonly rejectedStart: number;
  /** For a rejection: the follower's last epoch ≤ prevEpoch and its end. Otherwise { epoch: −1, end: 0 }. */
  readonly hint: EpochEnd;
  /**
   * The follower's cursor, capped at the end verified by this term's appends, and 0 before the first of them. It never decreases within a
   * (term, generation).
   */
  readonly written: number;
  readonly durable: number;
  /** The follower's truncation generation. */
  readonly generation: number;
  /** An abstaining follower's cursors do not count for a commit. */
  readonly abstaining: boolean;
}

export interface Heartbeat extends MessageBase {
  readonly type: 'heartbeat';
  /** min(leader's high watermark, what this follower is known to match). */
  readonly highWatermark: number;
  /** The last round of read index that the leader has begun (read-index.ts). */
  readonly round: number;
  /** The highest offset that the leader has counted for this follower in this term, over all incarnations. */
  readonly counted: number;
  /** Sent only to an abstaining follower. */
  readonly recovery?: Recovery | undefined;
}

/** Tells an abstaining follower how much of the leader's log it must hold durably to stop abstaining. */
export interface Recovery {
  /** The follower's incarnation, as the leader knows it. */
  readonly incarnation: string;
  /** The leader's log end after it learned of that incarnation. */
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
 * Tells a follower that needs records which retention has deleted to empty its log and continue at the leader's log start. It
 * carries no records.
 */
export interface ResetRequest extends MessageBase {
  readonly type: 'reset';
  readonly logStart: number;
  /** Epoch of the record logStart − 1; −1 if unknown. */
  readonly prevEpoch: number;
  /** The last committed configuration; its offset is below logStart here, wherever it stands in the leader's log. */
  readonly configuration: LoggedConfiguration;
  /** Hidden batches below logStart. Missing: none. */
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

/** A change to the log that the driver makes at once, in order, before it gives the core anything else. */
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
 * What the driver must do after each call into the core. Order: 1. issue `writes`, 2. issue the write of `hardState`
 * (call `hardStateDurable` when it is durable, never from inside the same turn), 3. send `messages`, 4. publish
 * what else it says, 5. if there were writes, call `accepted` (when this node wrote a control batch of its own)
 * and `logProgress` with the log's cursors of now. The manual with the loop is at the top of raft.ts.
 *
 * The core itself holds back every message that needs a hard state that is not durable yet, so `messages` may always be
 * sent at once, and should be: a span may be truncated by the next call.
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
  /** A sole voter recovers without an operator's permission. */
  readonly isAlone: boolean;
}

/** What the log reports: a gap-free prefix is `written` (page cache) and `durable` (disk); durable ≤ written ≤ end. */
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
  /** The follower's cursors as it last told them, 0 while unknown. */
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
   * The log's configuration history, in offset order, at least one. The first may be the initial one (offset −1); an empty
   * initial configuration is that of a replica which does not know yet who the voters are: it only follows.
   */
  readonly configurations: readonly LoggedConfiguration[];
  /** The hard state recovered at start-up. */
  readonly hardState: HardState;
  /** A lower bound on the high watermark, recovered at start-up. */
  readonly highWatermark: number;
  readonly progress: LogProgress;
  readonly log: LogView;
  /** 'durable' under flush: sync, 'written' under the relaxed modes: which cursor makes a replica count for a commit. */
  readonly countBy: 'durable' | 'written';
  /** 'longest-log' always lets abstaining replicas vote by log length, which may lose records. */
  readonly uncleanRecovery: 'never' | 'longest-log';
  /** While this returns true, the replica acts as with `uncleanRecovery: 'longest-log'`. */
  readonly allowsUnclean?: (() => boolean) | undefined;
  /** Heartbeats are sent every this many ticks. */
  readonly heartbeatTicks: number;
  /** Elections start after a random number of ticks in [electionTicks, 2 × electionTicks). */
  readonly electionTicks: number;
  /** Limits of what is in flight to one follower. */
  readonly maxInflightMessages: number;
  readonly maxInflightBytes: number;
  /** A limit that this group shares with others. Default: none. */
  readonly budgetOf?: (follower: Member) => InflightBudget;
  /**
   * Whether node heartbeats cover this follower, in both directions: then the group sends it no heartbeats as long as it answers
   * (docs/internals/raft.md, Quiet groups). Default: false.
   */
  readonly speaksFor?: (follower: Member) => boolean;
  /** Bytes of one append message, unless one batch is larger. */
  readonly maxAppendBytes: number;
  /** Returns a uniform random number in [0, 1). The core's only source of randomness. */
  readonly random: () => number;
}
