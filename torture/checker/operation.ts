/**
 * One line of a history (docs/reference/history.md). The types serve writers of histories; input is validated by
 * operation-fields.ts.
 */
import type { FlushMode } from './settings.js';

/** A name in a history: a string or an integer; 1 and "1" are equal. */
export type Name = string | number;

/** An operation's outcome, by default `ok`. `failed`: it certainly had no effect. `unknown`: it may take effect, even later. */
export type Outcome = 'ok' | 'failed' | 'unknown';

/** Completion time and start time (default: the same), in milliseconds of one clock. */
interface Timed {
  /** When it ended, in milliseconds. */
  readonly time: number;
  /** When it began. Default: `time`. */
  readonly begin?: number;
  /** A free-form annotation, ignored by the checker. */
  readonly note?: unknown;
}

interface OfPartition extends Timed {
  readonly partition: Name;
}

/** The first line of a history. */
export interface HistoryHeader {
  readonly op: 'history';
  readonly version: 1;
  /** The most `attempts` that a send may take. Default 1000. */
  readonly attemptsMax?: number;
  /** How long operations may keep failing after a `heal`. Default 30000. */
  readonly stuckMs?: number;
  readonly note?: unknown;
}

/** A partition's guarantees. Must precede all other lines of that partition. */
export interface PartitionSettings {
  readonly op: 'partition';
  readonly partition: Name;
  /** Default `sync`. */
  readonly flush?: FlushMode;
  /** The longest time before an fsync under `async`. Default 50. */
  readonly flushMs?: number;
  /** A kill or power cut of a majority may lose what was acknowledged in this last time. Default 0. */
  readonly killMs?: number;
  /** The partition's nodes. */
  readonly replicas?: readonly Name[];
  /** Whether compaction may remove records. Default false. */
  readonly compacted?: boolean;
  /** Whether every offset holds a record. Default false. */
  readonly dense?: boolean;
  readonly retentionMs?: number;
  readonly retentionBytes?: number;
  /** Its first offset. Default 0. */
  readonly logStart?: number;
  readonly note?: unknown;
}

/** A producer sent one record (`value`) or one batch (`values`). A value is the identity of its record. */
export interface Send extends OfPartition {
  readonly op: 'send';
  readonly producer: Name;
  /** Set either `value` or `values`. */
  readonly value?: Name;
  readonly values?: readonly Name[];
  readonly key?: Name;
  readonly keys?: readonly Name[];
  readonly timestamp?: number;
  readonly timestamps?: readonly number[];
  /** Whether it deletes its key. */
  readonly tombstone?: boolean;
  /** The acknowledgement that was asked for. Default `all`. */
  readonly acks?: 'all' | 1 | 0;
  readonly outcome?: Outcome;
  /** The offset of the first record. */
  readonly offset?: number;
  /** How often it was sent. Default 1. */
  readonly attempts?: number;
  /** The epoch of the leader that answered. */
  readonly epoch?: number;
  /** The leader that answered. */
  readonly node?: Name;
  /** With `producerEpoch` and `sequence`, the fields of an idempotent producer. */
  readonly producerId?: Name;
  readonly producerEpoch?: number;
  readonly sequence?: number;
  /** Whether the broker reported it as a duplicate. */
  readonly duplicate?: boolean;
  /** The transaction that it belongs to. */
  readonly transaction?: Name;
}

/** A record returned by a poll. The timestamp is in milliseconds. */
export type ReadRecord = readonly [offset: number, value: Name, epoch?: number | null, timestamp?: number];

/** A consumer read from `from` up to `next`. Offsets in that range that are not in `records` were skipped. */
export interface Poll extends OfPartition {
  readonly op: 'poll';
  readonly consumer: Name;
  readonly records?: readonly ReadRecord[];
  /** Where the read began. Default: the consumer's last position, or the first record. */
  readonly from?: number;
  /** Where the next read begins. Default: after the last record. */
  readonly next?: number;
  /** Default `read_uncommitted`. */
  readonly isolation?: 'read_uncommitted' | 'read_committed';
  /** As the reply had it, like `lastStableOffset` and `logStart`. */
  readonly highWatermark?: number;
  readonly lastStableOffset?: number;
  readonly logStart?: number;
  /** Whether it is part of a full read after all activity has ended. */
  readonly final?: boolean;
  readonly outcome?: Outcome;
}

/** A consumer moved to an offset on purpose, so its next poll counts neither as a skip nor as going backwards. */
export interface Seek extends OfPartition {
  readonly op: 'seek';
  readonly consumer: Name;
  readonly offset: number;
}

/** A client asked for the high watermark; under `read_committed`, for the last stable offset. */
export interface EndOffset extends OfPartition {
  readonly op: 'end-offset';
  readonly client: Name;
  readonly offset?: number;
  readonly isolation?: 'read_uncommitted' | 'read_committed';
  readonly logStart?: number;
  readonly outcome?: Outcome;
}

/** A lookup of the first offset whose record is not older than `timestamp`; null: there is none. */
export interface OffsetForTime extends OfPartition {
  readonly op: 'offset-for-time';
  readonly timestamp: number;
  readonly offset: number | null;
}

/** A lookup of where a leader epoch ends (KIP-320). */
export interface EpochEnd extends OfPartition {
  readonly op: 'epoch-end';
  readonly epoch: number;
  readonly offset: number;
}

/** A request to delete the records below `offset`. */
export interface DeleteRecords extends OfPartition {
  readonly op: 'delete-records';
  readonly offset: number;
  readonly outcome?: Outcome;
}

/** A transaction was committed or aborted, in all of its partitions. */
export interface EndTransaction extends Timed {
  readonly op: 'end-transaction';
  readonly transaction: Name;
  readonly decision: 'commit' | 'abort';
  readonly outcome?: Outcome;
}

/** A producer id got a new epoch: older ones may not write from now on (KIP-98). */
export interface Fence extends Timed {
  readonly op: 'fence';
  readonly producerId: Name;
  readonly producerEpoch: number;
}

/** A consumer group stored its position. */
export interface CommitOffset extends OfPartition {
  readonly op: 'commit-offset';
  readonly group: Name;
  readonly offset: number;
  readonly outcome?: Outcome;
}

/** A consumer group asked for its stored position; null: there is none. */
export interface FetchOffset extends OfPartition {
  readonly op: 'fetch-offset';
  readonly group: Name;
  readonly offset: number | null;
}

/** A node became the leader of a partition in a leader epoch. */
export interface Leader extends OfPartition {
  readonly op: 'leader';
  readonly node: Name;
  readonly epoch: number;
}

/** A log's state after its node started, before any replication. `epoch` is the term on its disk. */
export interface Open extends OfPartition {
  readonly op: 'open';
  readonly node: Name;
  readonly logEnd: number;
  readonly logStart?: number;
  readonly highWatermark?: number;
  readonly epoch?: number;
  /** Corrupted offset ranges, each [from, to). */
  readonly damaged?: readonly (readonly [number, number])[];
}

/** A node truncated its log at `offset`. */
export interface Truncate extends OfPartition {
  readonly op: 'truncate';
  readonly node: Name;
  readonly offset: number;
  readonly highWatermark?: number;
}

/** A batch in a replica: its first and its last offset, its leader epoch, and any hash of its bytes. */
export type ReplicaBatch = readonly [base: number, last: number, epoch: number, hash?: Name];

/** The contents of one node's replica of a partition, control batches included. */
export interface Replica extends OfPartition {
  readonly op: 'replica';
  readonly node: Name;
  readonly highWatermark: number;
  readonly batches: readonly ReplicaBatch[];
  readonly logStart?: number;
  readonly epochs?: readonly (readonly [epoch: number, start: number])[];
}

/** A membership committed at `offset`. `outgoing` are the old voters during joint consensus (Raft dissertation §4.3). */
export interface Config extends OfPartition {
  readonly op: 'config';
  readonly offset: number;
  readonly voters: readonly Name[];
  readonly outgoing?: readonly Name[];
  readonly node?: Name;
}

/** All values of `FaultName`. */
export const FAULTS = [
  'kill',
  'power-cut',
  'disk-lost',
  'sync-error',
  'bit-rot',
  'unclean-recovery',
  'pause',
  'network',
  'disk-full',
  'clock',
  'membership',
  'other',
] as const;

/** The kind of a fault. Some permit data loss; others only explain a lack of progress. */
export type FaultName = (typeof FAULTS)[number];

/** A fault hit `nodes`, at some moment between `begin` and `time`. */
export interface Fault extends Timed {
  readonly op: 'fault';
  readonly fault: FaultName;
  readonly nodes?: readonly Name[];
  readonly partition?: Name;
  readonly offset?: number;
}

/** All faults have ended. Operations that keep failing from now on are `stuck`. */
export interface Heal extends Timed {
  readonly op: 'heal';
}

/** Something that happened between `begin` and `time`, in milliseconds of a clock that all recorders share. */
export type TimedOperation =
  | Send
  | Poll
  | Seek
  | EndOffset
  | OffsetForTime
  | EpochEnd
  | DeleteRecords
  | EndTransaction
  | Fence
  | CommitOffset
  | FetchOffset
  | Leader
  | Open
  | Truncate
  | Replica
  | Config
  | Fault
  | Heal;

/** One line of a history. */
export type Operation = HistoryHeader | PartitionSettings | TimedOperation;
