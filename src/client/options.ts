import type { Node } from '../cluster/node/node.js';
import type { Compression, Record, RecordInput } from '../record/types.js';
import type { TlsOptions } from '../rpc/tls-credentials.js';

/** What `Producer`, `Consumer` and `Admin` have in common: how to reach the cluster. */
export interface ClientOptions {
  /** Bootstrap servers, as "host:port"; an item may hold several, separated by commas. Needed unless there is a `node`. */
  readonly brokers?: readonly string[];
  /** A node in this process. It is reached without a socket, and serves as the bootstrap server. Without `tls`, the client uses its certificate and rights. */
  readonly node?: Node;
  /** Nodes of other clusters are refused (WRONG_CLUSTER). Default: the cluster of the first node that answers. */
  readonly clusterId?: string;
  /**
   * Certificates for connections to nodes that have them. The files are read again for each connection: renewing them needs no
   * new client. Default: plain text.
   */
  readonly tls?: TlsOptions;
  /** The total time allowed to find a leader and get an answer. Default 30,000 ms. */
  readonly requestTimeoutMs?: number;
}

/**
 * When a record is acknowledged. 0: never; 1: when the leader has it; 'all': when a majority has it. The topic's flush mode decides
 * whether that means on disk or in memory.
 */
export type Acks = 0 | 1 | 'all';

/** Settings of a `Producer`. */
export interface ProducerOptions extends ClientOptions {
  /** How many replicas must have a record before it is acknowledged. Default 'all'. */
  readonly acks?: Acks;
  /**
   * Stores retried batches once and in order (KIP-98), with at most five in flight per partition. Requires acks 'all', where it
   * is the default.
   */
  readonly idempotence?: boolean;
  /** The compression codec for batches. Default 'none'. */
  readonly compression?: Compression;
  /**
   * Chooses the partition of records that name none. Records with a key go by its hash, as in any Kafka client. For records without a
   * key, 'sticky' (default) fills a batch of one partition, then one of the next (KIP-480), and 'round-robin' takes the next partition
   * for each record. A function decides for records with and without a key.
   */
  readonly partitioner?: 'sticky' | 'round-robin' | Partitioner;
  /** Interceptors that observe each record and its outcome. Default: none. */
  readonly interceptors?: readonly ProducerInterceptor[];
  /**
   * The time allowed for a record from `send` to its outcome, over all attempts and leader changes (KIP-91). Default:
   * requestTimeoutMs, which limits one attempt.
   */
  readonly deliveryTimeoutMs?: number;
  /** How long a batch waits for more records when it is not full. Default 0: until the end of the event-loop tick. */
  readonly lingerMs?: number;
  /** A batch is closed at this many bytes (before compression), or at the topic's `maxBatchBytes` if that is less. Default 256 KiB, and up to 1 MiB for a distant node. */
  readonly batchBytes?: number;
  /** A batch is closed at this many records. Default: no limit. */
  readonly batchRecords?: number;
  /** Requests in flight to one node. Default 5, and up to 32 for a distant node. */
  readonly maxInFlight?: number;
  /** Bytes of records that are buffered or in flight; beyond it `send` waits. Default 32 MiB. */
  readonly bufferBytes?: number;
}

/** A record for a topic. */
export interface ProducerRecord extends RecordInput {
  readonly topic: string;
  /** The record's partition. Default: chosen by the producer's `partitioner`. */
  readonly partition?: number;
}

/** The location of an acknowledged record. */
export interface SendResult {
  readonly topic: string;
  readonly partition: number;
  /** The record's offset; −1 with acks 0. */
  readonly offset: number;
}

/** Chooses a partition, from 0 to `partitions` − 1, for a record that names none. */
export type Partitioner = (record: ProducerRecord, partitions: number) => number;

/**
 * Observes each record before it is sent, and its outcome. Interceptors run in order. An exception in `onSend` goes to the
 * sender, and nothing is sent. One in `onAcknowledged` becomes a warning of the process.
 */
export interface ProducerInterceptor {
  /** @returns the record to send, which may be the given one or a replacement */
  readonly onSend?: (record: ProducerRecord) => ProducerRecord;
  /** Called just before the `SendCallback`, with the record as it was sent. */
  readonly onAcknowledged?: (record: ProducerRecord, error: Error | null, offset: number, partition: number) => void;
}

/**
 * The callback of `Producer.enqueue`, which avoids a promise per record. Called once, with an error or an offset (−1
 * with acks 0), and the record's partition (−1 if none could be chosen).
 */
export type SendCallback = (error: Error | null, offset: number, partition: number) => void;

/** Names one partition. */
export interface TopicPartition {
  /** The topic's name: 1 to 249 characters out of a-z, A-Z, 0-9, ".", "_" and "-". */
  readonly topic: string;
  /** The partition's zero-based index. */
  readonly partition: number;
}

/** An offset in a partition, with the leader epoch that detects truncation. */
export interface ConsumerPosition {
  /** The offset of the next record. */
  readonly offset: number;
  /** The leader epoch of the record before `offset`; −1 if unknown, in which case truncation is not checked. */
  readonly epoch: number;
}

/**
 * Where to read: at an offset; at the first record ('earliest') or after the last committed one ('latest'); at the first record
 * whose timestamp is `time` (milliseconds since 1970) or later; at the first record of leader epoch `epoch`; or at a saved
 * position, which fails with LOG_TRUNCATED if the log has lost the records before it.
 */
export type SeekTarget =
  | number
  | 'earliest'
  | 'latest'
  | { readonly time: number }
  | { readonly epoch: number }
  | ConsumerPosition;

/** Settings of a `Consumer`. */
export interface ConsumerOptions extends ClientOptions {
  /** The topic to read. If omitted, nothing is read until `Consumer.assign`. */
  readonly topic?: string;
  /**
   * The partition to read. Default: all partitions of the topic. Partitions added later are detected within seconds, and read from their
   * start.
   */
  readonly partition?: number;
  /**
   * The consumer group, for which the cluster stores committed offsets. 1 to 200 characters out of a-z, A-Z, 0-9, ".", "_" and
   * "-". Default: none.
   */
  readonly name?: string;
  /** Where to begin without a committed offset. For 'latest' or a time, that position is committed at once. Default 'earliest'. */
  readonly from?: SeekTarget;
  /**
   * The fetch size per partition; at least one batch is returned. Default 1 MiB. While there is a backlog, up to 16 more responses per node
   * are prefetched.
   */
  readonly maxBytes?: number;
  /** A fetch waits for this many bytes, summed over a node's partitions. Default 1. */
  readonly minBytes?: number;
  /** The longest wait for `minBytes`. Default 500 ms. */
  readonly maxWaitMs?: number;
  /**
   * 'read_committed', the default, waits for transactions to end, and leaves out the records of aborted ones: see `Consumer.heldBack`.
   * 'read_uncommitted' returns every record at once.
   */
  readonly isolation?: 'read_uncommitted' | 'read_committed';
}

/** A consumed record, with its topic and partition. */
export interface ConsumerRecord extends Record, TopicPartition {
  /** The leader epoch in which the record was written. */
  readonly epoch: number;
}

/** Consecutive records of one partition, as passed to `eachBatch`. */
export interface ConsumedBatch extends TopicPartition {
  readonly records: readonly ConsumerRecord[];
}

/** Options of `Consumer.run`. */
export interface RunOptions {
  /** Processes a batch. It is awaited before the next call. */
  readonly eachBatch: (batch: ConsumedBatch) => void | Promise<void>;
  /** Ends `run` after the current batch. */
  readonly signal?: AbortSignal;
}
