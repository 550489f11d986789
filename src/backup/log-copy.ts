/** One partition's copy in a backup that is being created. It is extended each time the backup takes a new consistent cut. */
import type { ClusterClient } from '../client/cluster-client.js';
import type { LogPieceHeader } from '../cluster/session/backup-requests.js';
import { VarveError } from '../errors/errors.js';
import { findCorruption } from '../log/repair/corruption.js';
import { encodeEmptyBatch, hasRemovedMarkersAt, isEmptyAt } from '../record/empty-batch.js';
import { OpenTransactions } from '../record/open-transactions.js';
import { baseOffsetAt, batchSizeAt, epochAt, lastOffsetAt } from '../record/record-batch.js';
import { FrameType, type LogBoundsReplyHeader } from '../rpc/protocol.js';
import type { BackupTarget, LogSink } from './backup-target.js';
import { type BackupLog, isEssential } from './manifest.js';
import { patiently } from './stored-backups.js';

export type Source = Pick<BackupLog, 'topic' | 'topicId' | 'partition'>;

export interface Bounds extends Pick<BackupLog, 'start' | 'end' | 'hiddenBelow'> {
  /** Whether the log is a state machine's. Its start depends on a snapshot in the log, so it cannot advance unless the end does. */
  readonly isMachine: boolean;
  /** Whether the partition has no leader. `end` is then the furthest that its remaining replicas know. */
  readonly isLeaderless?: boolean;
}

interface Copied {
  readonly start: number;
  readonly hiddenBelow: number;
  readonly open: OpenTransactions;
  end: number;
  /** The last batch's epoch; -1 before the first read. */
  epoch: number;
}

/** How often a partition's copy may restart because records were deleted before they could be copied. */
const MAX_RESTARTS = 10;
/** The errors of a read that concern only its partition. */
const UNREADABLE = [
  'CORRUPT_LOG',
  'CORRUPT_BATCH',
  'OBJECT_NOT_FOUND',
  'OBJECT_STORE_UNAVAILABLE',
  'NOT_LEADER',
  'TIMEOUT',
];

export class LogCopy {
  readonly source: Source;
  /** Whether retention or a deletion removed records before they could be copied. */
  isOvertaken = false;
  /** Why the partition could not be read. The copy is then empty, and lies at the end offset, so a restore reuses no offset. */
  failure: VarveError | undefined;
  readonly #cluster: ClusterClient;
  readonly #sink: LogSink;
  #copied: Copied | undefined;

  constructor(cluster: ClusterClient, source: Source, target: BackupTarget) {
    this.source = source;
    this.#cluster = cluster;
    this.#sink = target.sinkOf(source);
  }

  /** The copy's manifest entry. Valid once `extend` has returned true. */
  get log(): BackupLog {
    const { topic, topicId, partition } = this.source;
    const { start, end, hiddenBelow } = this.#copied!;
    return { topic, topicId, partition, start, end, hiddenBelow, ...this.#sink.summary };
  }

  async #currentBounds(): Promise<Bounds> {
    const [start, end, hiddenBelow] = (await this.#ask(FrameType.LogBounds)).header as LogBoundsReplyHeader;
    return { start, end, hiddenBelow, isMachine: false };
  }

  /**
   * Copies what is missing up to the end of `bounds`.
   * @returns false if the leader no longer has the log as it was at `bounds`. The copy can still be extended to later bounds.
   */
  async extend(bounds: Bounds, signal: AbortSignal | undefined): Promise<boolean> {
    if (this.failure === undefined) {
      try {
        const name = `${this.source.topic}-${this.source.partition}`;
        if (bounds.isLeaderless) await this.#failRead(new VarveError('NOT_LEADER', `${name} has no leader`));
        return await this.#extend(bounds, signal);
      } catch (error) {
        // A cluster cannot be restored without its internal logs, nor a state machine without its snapshot.
        if (error !== this.failure || bounds.isMachine || isEssential(this.source.topic)) throw error;
      }
    }
    await this.remove();
    return this.#append({ ...bounds, start: bounds.end }, signal);
  }

  async #extend(bounds: Bounds, signal: AbortSignal | undefined): Promise<boolean> {
    for (let restarts = 0; ; restarts++) {
      if (this.#copied !== undefined && this.#copied.end < bounds.start) {
        this.isOvertaken ||= !bounds.isMachine;
        await this.remove();
      }
      try {
        return await this.#append(bounds, signal);
      } catch (error) {
        if ((error as VarveError).code !== 'OFFSET_OUT_OF_RANGE' || restarts === MAX_RESTARTS) throw error;
      }
      const current = await this.#currentBounds();
      if (bounds.isMachine || current.start <= this.#copied!.end) {
        await this.remove();
        return false;
      }
      bounds = { ...current, end: bounds.end };
    }
  }

  async remove(): Promise<void> {
    this.#copied = undefined;
    await this.#sink.remove();
  }

  async #append({ start, end, hiddenBelow }: Bounds, signal: AbortSignal | undefined): Promise<boolean> {
    if (this.#copied !== undefined && this.#copied.end >= end) return true;
    try {
      const open = new OpenTransactions();
      this.#copied ??= { start, hiddenBelow, open, end: await this.#sink.begin(start, end), epoch: -1 };
      return await this.#copyBatches(this.#copied, end, signal);
    } finally {
      await this.#sink.pause();
    }
  }

  async #copyBatches(copied: Copied, end: number, signal: AbortSignal | undefined): Promise<boolean> {
    const { topic, partition } = this.source;
    let isFaithful = true;
    while (copied.end < end) {
      signal?.throwIfAborted();
      const offset = copied.end;
      const read = patiently(() => this.#ask(FrameType.ReadLog, offset, copied.epoch, end), signal);
      const { header, body } = await read.catch((error: VarveError) => this.#failRead(error));
      const [highWatermark, isOriginal] = header as LogPieceHeader;
      // Compaction may have replaced a record with one after `end`, so the copy is valid only if it reaches the high watermark.
      if (isOriginal === false && highWatermark > end) isFaithful = false;
      const corruption = body.length === 0 ? { offset, fault: 'it is missing' } : findCorruption([body], offset);
      if (corruption !== undefined) {
        const message = `${topic}-${partition}: the batch at offset ${corruption.offset}: ${corruption.fault}`;
        return this.#failRead(new VarveError('CORRUPT_BATCH', message));
      }
      const batches = offset === copied.start ? body : joinedAt(offset, body);
      let length = 0;
      for (; length < batches.length && copied.end < end; length += batchSizeAt(batches, length)) {
        // Start over if compaction has removed the transaction marker of records that were copied before.
        if (!copied.open.add(batches, length)) return this.#discard();
        copied.end = lastOffsetAt(batches, length) + 1;
        copied.epoch = epochAt(batches, length);
      }
      if (!(await this.#sink.append(batches.subarray(0, length), isOriginal === true))) return this.#discard();
    }
    return (await this.#sink.sync()) ? isFaithful : this.#discard();
  }

  async #failRead(error: VarveError): Promise<never> {
    // The client retries some errors until it times out. The partition is to blame only if the controller still answers.
    if (error.code === 'TIMEOUT') await this.#cluster.requestAny('the list of logs', FrameType.ListLogs, ['~']);
    if (UNREADABLE.includes(error.code)) this.failure = error;
    throw error;
  }

  async #discard(): Promise<false> {
    await this.remove();
    return false;
  }

  async #ask(type: FrameType, ...fields: number[]): ReturnType<ClusterClient['requestLeader']> {
    const { topic, topicId, partition } = this.source;
    // Refresh the topic id, since the client may have cached that of an earlier topic with this name.
    if (this.#cluster.topicIdOf(topic) !== topicId) await this.#cluster.currentTopicId(topic);
    return this.#cluster.requestLeader(topic, partition, type, (currentId) => {
      if (currentId === topicId) return [topic, partition, topicId, ...fields];
      throw new VarveError('UNKNOWN_TOPIC', `topic "${topic}" was deleted and created again`);
    });
  }
}

/** Makes the batches begin at `offset`. Since the previous read, compaction may have merged those around it into one empty batch. */
function joinedAt(offset: number, batches: Buffer): Buffer {
  const base = baseOffsetAt(batches, 0);
  if (base === offset) return batches;
  if (base > offset || !isEmptyAt(batches, 0)) {
    throw new VarveError(
      'OFFSET_OUT_OF_RANGE',
      `the log changed during the backup: no batch begins at offset ${offset}`,
    );
  }
  const rest = batches.subarray(batchSizeAt(batches, 0));
  return Buffer.concat([
    encodeEmptyBatch(offset, lastOffsetAt(batches, 0), epochAt(batches, 0), hasRemovedMarkersAt(batches, 0)),
    rest,
  ]);
}
