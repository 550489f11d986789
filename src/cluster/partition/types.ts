/** The contract of `node.partition()`. docs/reference/broker-api.md is the guide. */
import type { AbortOptions } from '../../concurrency/abort.js';
import type { Isolation, ProducerDescription } from '../../log/log.js';
import type { AbortedRange } from '../../record/aborted-records.js';
import type { TransactionResult } from '../../record/transaction-marker.js';

/** Options of `node.partition`. */
export interface PartitionOptions {
  /**
   * Sends each call to the partition's leader if that is another node, instead of failing with NOT_LEADER. A call is sent once:
   * during an election it still fails with a retriable error. Default false.
   */
  readonly forward?: boolean;
}

/** Options of `Partition.append`. */
export interface AppendOptions extends AbortOptions {
  /**
   * When the append is acknowledged. 'all' (default): once committed, and on `minInSyncReplicas` replicas. 1: once stored on the leader.
   * 0: once accepted by the leader.
   */
  readonly acks?: 0 | 1 | 'all';
  /** After this long the call fails with OUTCOME_UNKNOWN. Default 30,000 ms. */
  readonly timeoutMs?: number;
  /**
   * Appends only if the first record gets this offset. Otherwise the call fails with OFFSET_TAKEN, once the record at that offset is
   * committed, or with OFFSET_OUT_OF_RANGE if the log ends before it. With sparse offsets, Raft's own batches take offsets too.
   */
  readonly expectedOffset?: number;
}

/** The result of an append. */
export interface AppendResult {
  /** Offset of the first record; for a duplicate, that of the original. */
  readonly baseOffset: number;
  /** The partition's first offset. */
  readonly logStart: number;
}

/** A transaction marker (KIP-98). */
export interface EndTransactionOptions {
  /** The producer whose transaction ends. */
  readonly producerId: number;
  /** The producer's epoch. One that is higher than its current epoch fences the producer. */
  readonly producerEpoch: number;
  /** The leader epoch of the coordinator that decided. A marker from an older one is refused. */
  readonly coordinatorEpoch: number;
  /** Whether the transaction is committed or aborted. */
  readonly result: TransactionResult;
  /** The call's timeout, as in `AppendOptions`. */
  readonly timeoutMs?: number;
}

/** What to read of one partition. */
export interface ReadLimits {
  /** The size limit of the read. At least one whole batch is returned, even if it is larger. Default 1 MiB. */
  readonly maxBytes?: number;
  /** 'read_committed' stops at the last stable offset and lists aborted transactions. Default 'read_uncommitted'. */
  readonly isolation?: Isolation;
  /**
   * Lets this node's replica answer although it only follows, if it is in sync and holds the offset. It returns committed records
   * only, but its watermarks may lag the leader's. Otherwise the read fails with NOT_LEADER, or is forwarded. Default false.
   */
  readonly fromFollower?: boolean;
}

/** Options of a long poll. */
export interface WaitOptions {
  /** Wait until this many bytes can be read. With 0, a read is empty while the object store is still sending its records. Default 1. */
  readonly minBytes?: number;
  /** The longest wait for `minBytes`. Default 0. */
  readonly maxWaitMs?: number;
  /** Ends the wait: the call then rejects with the signal's reason. */
  readonly signal?: AbortSignal;
}

/** Options of `Partition.read`. */
export interface PartitionReadOptions extends ReadLimits, WaitOptions {}

/** Committed record batches of one partition. */
export interface PartitionRead {
  /** The offset that was asked for. The first batch may begin below it. */
  readonly offset: number;
  /**
   * Buffers that together hold whole, consecutive batches, ready for a gathered write; one buffer may end inside a batch. Most are views
   * of the mapped log: they stay valid while they are held, and must never be written to.
   */
  readonly views: readonly Buffer[];
  /**
   * Releases the views that are copies; absent if there are none. Later reads may then overwrite them, which makes reading small batches
   * several times cheaper, so call it once the socket has taken them. Otherwise the garbage collector frees them.
   */
  readonly release?: () => void;
  /** Total length of the views. */
  readonly bytes: number;
  /** The offset at which to continue reading. */
  readonly nextOffset: number;
  readonly highWatermark: number;
  readonly lastStableOffset: number;
  readonly logStart: number;
  /** With 'read_committed': the transactions whose records the consumer must skip, by first offset. Otherwise empty. */
  readonly abortedTransactions: readonly AbortedRange[];
  /** Set if the read is empty because its batches are being loaded from the object store; resolves when to retry. @internal */
  readonly loading?: Promise<void>;
}

/** An answer of `Partition.offsetFor`. */
export interface PartitionOffset {
  readonly offset: number;
  /** The record's timestamp; −1 for 'start' and 'end'. */
  readonly timestamp: number;
  /** The leader epoch of the record at that offset; the current epoch for 'end'. */
  readonly epoch: number;
}

/**
 * One partition of one topic, with the node's own rights: a broker authorizes its clients itself. The handle is bound to the
 * topic id, and stays valid across elections, replica moves and changes of settings. All offsets are those that clients see.
 *
 * Every method can fail with NOT_LEADER (nothing was done; retry on the leader), UNKNOWN_TOPIC (the topic was deleted), CLOSED
 * and INVALID_ARGUMENT. Forwarded calls can also fail with CONNECTION_LOST, OVERLOADED, TIMEOUT and UNSUPPORTED_VERSION.
 */
export interface Partition {
  readonly topic: string;
  readonly index: number;
  /** The topic's id, as 32 hex digits. */
  readonly topicId: string;
  /** The leader's node id, as far as this node knows; 0 if there is none. */
  readonly leader: number;
  /** The leader epoch. It grows with every election. */
  readonly epoch: number;
  readonly inSyncReplicas: readonly number[];
  readonly isDeleted: boolean;
  /** The log offsets of this node's replica, which may be stale; −1 without a replica. Use `offsetFor` to answer a client. */
  readonly start: number;
  readonly highWatermark: number;
  readonly lastStableOffset: number;
  /** Where this node's replica ends, including records that it does not know to be committed. @internal */
  readonly logEnd?: number;
  /** The bytes of record batches in this node's replica; −1 if it has none. */
  readonly sizeBytes: number;
  /** For a tiered partition with a replica here: the first local offset, and the last uploaded one. @internal */
  readonly tier?: { readonly local: PartitionOffset; readonly uploaded: PartitionOffset | undefined } | undefined;

  /**
   * Appends whole encoded batches (magic 2), all or none. Appends take effect in call order, without the need to await them.
   * Batches with a producer id follow Kafka's rules (KIP-98, KIP-360): a retry of one of the producer's last five batches is
   * answered with the original offset.
   * @param batches their base offsets and epochs are overwritten. Do not change them until the promise settles, nor after an abort.
   * @throws VarveError OUTCOME_UNKNOWN: they may have been appended. Otherwise they were not: CORRUPT_BATCH, INVALID_BATCH,
   *   BATCH_TOO_LARGE, UNSUPPORTED_CODEC, OUT_OF_ORDER_SEQUENCE, PRODUCER_FENCED, NOT_ENOUGH_NODES, OVERLOADED, DISK_FULL,
   *   DISK_FAILED
   */
  append(batches: Uint8Array, options?: AppendOptions): Promise<AppendResult>;
  /**
   * Appends a commit or abort marker, in order with `append`, and resolves when it is committed.
   * @throws VarveError PRODUCER_FENCED, COORDINATOR_FENCED, NOT_ENOUGH_NODES, OUTCOME_UNKNOWN, DISK_FULL, DISK_FAILED
   */
  endTransaction(marker: EndTransactionOptions): Promise<AppendResult>;
  /** Resolves when the disk, the compression queue or the connection to the leader has room. Stop reading from producers until then. */
  whenWritable(options?: AbortOptions): Promise<void>;
  /** True while `whenWritable` would wait. */
  readonly throttled: boolean;

  /**
   * Reads committed batches. To wait for many partitions at once, use a `FetchSession`.
   * @throws VarveError OFFSET_OUT_OF_RANGE, OBJECT_STORE_UNAVAILABLE; CORRUPT_LOG only if no other replica can take over
   */
  read(offset: number, options?: PartitionReadOptions): Promise<PartitionRead>;
  /**
   * Calls back after a change of the high watermark, last stable offset, start, leadership or in-sync replicas, and when the
   * topic is deleted. Offsets are watched only if this node has a replica. One call may cover several changes, or none.
   * @returns a function that ends the watch
   */
  watch(onChange: () => void): () => void;
  /**
   * The first offset, the end, or the first record at or after a timestamp (undefined if there is none). The end is confirmed by
   * a majority, so it never goes backwards; with 'read_committed' it is the last stable offset.
   */
  offsetFor(at: 'start' | 'end', isolation?: Isolation, options?: AbortOptions): Promise<PartitionOffset>;
  offsetFor(
    at: 'start' | 'end' | number,
    isolation?: Isolation,
    options?: AbortOptions,
  ): Promise<PartitionOffset | undefined>;
  /**
   * Returns the last leader epoch at or below the given one, and its end offset, capped at the high watermark
   * (KIP-320). If there is none, returns epoch −1 and the log start.
   */
  endOfEpoch(epoch: number): Promise<{ readonly epoch: number; readonly end: number }>;
  /**
   * Deletes all records below an offset, on all replicas.
   * @returns the new start
   * @throws VarveError OFFSET_OUT_OF_RANGE above the high watermark, OUTCOME_UNKNOWN
   */
  deleteBefore(offset: number): Promise<number>;

  /**
   * The state of one producer; undefined if it is unknown. Synchronous, so that an `append` can depend on it, and
   * therefore never forwarded. With the topic setting `compression`, the state reflects an append only shortly after
   * the call, but a marker at once.
   */
  producer(producerId: number): ProducerDescription | undefined;
  /** All known producers; those with an open transaction have a `transactionStart`. Never forwarded. */
  producers(): ProducerDescription[];
}
