/**
 * Sends one partition's batches to the leader of a topic that is being restored (cluster/session/restore-requests.ts).
 *
 * The new topic has dense offsets, so its own control batches take none, and each record can keep its offset. Empty batches stand in for
 * whatever else took offsets in the source. The same source always gives the same batches, so the log's end says where to resume.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import type { ClusterClient } from '../client/cluster-client.js';
import { VarveError } from '../errors/errors.js';
import { withNewCrc } from '../record/batch-header.js';
import { isRaftBatchAt } from '../record/control-batch.js';
import { encodeEmptyBatch } from '../record/empty-batch.js';
import {
  baseOffsetAt,
  hasProducerAt,
  isControlAt,
  isTransactionalAt,
  lastOffsetAt,
  PRODUCER_ID_AT,
  producerEpochAt,
  producerIdAt,
  stampBatch,
  writeInt64,
} from '../record/record-batch.js';
import { encodeMarker } from '../record/transaction-marker.js';
import { FrameType, type RestoreLogReplyHeader } from '../rpc/protocol.js';
import type { BackupLog } from './manifest.js';
import type { PartitionSource } from './topic-source.js';

const RUN_BYTES = 2 ** 20;
const MAX_GAP = 2 ** 30;
/** Moves the source's producer ids beyond those that a cluster gives out, or a new producer's records could pass for duplicates. */
const PRODUCER_ID_SHIFT = 2 ** 44;
const REQUEST_TIMEOUT_MS = 30_000;
const PAUSE_MS = 50;
/** How long the leader may take nothing, as it does while it uploads a tiered topic's segments. */
const STALL_MS_MAX = 600_000;

type Target = Pick<BackupLog, 'topic' | 'topicId' | 'partition'> & {
  /** The value of the topic's property MIGRATION. */
  readonly migration?: string;
};

export interface ImportedPartition {
  readonly start: number;
  readonly end: number;
  /** How many transactions were open at the source's end, and were aborted. */
  readonly abortedTransactions: number;
}

/** @param onRead called with the size of each batch of the source */
export async function importPartition(
  cluster: ClusterClient,
  target: Target,
  source: PartitionSource,
  onRead: (bytes: number) => void,
): Promise<ImportedPartition> {
  const writer = new RunWriter(cluster, target);
  await writer.begin();
  /** The producer epochs of the open transactions, by producer id. */
  const open = new Map<number, number>();
  let end = 0;
  const start = await source.read(async (batch, offset) => {
    stampBatch(batch, 0, offset, 0);
    end = lastOffsetAt(batch, 0) + 1;
    if (hasProducerAt(batch, 0)) {
      const id = shiftProducerId(batch);
      if (isControlAt(batch, 0)) open.delete(id);
      else if (isTransactionalAt(batch, 0)) open.set(id, producerEpochAt(batch, 0));
    }
    if (!isRaftBatchAt(batch, 0)) await writer.add(batch);
    onRead(batch.length);
  });
  end = Math.max(start, end);
  end = await writer.abort(open, end);
  await writer.fillTo(end);
  await writer.flush();
  if (start > 0) await writer.deleteBefore(start);
  return { start, end, abortedTransactions: open.size };
}

/** The caller has checked the batch's CRC, which this replaces. @returns the new id */
export function shiftProducerId(batch: Buffer): number {
  const id = producerIdAt(batch, 0) + PRODUCER_ID_SHIFT;
  writeInt64(batch, PRODUCER_ID_AT, id);
  withNewCrc(batch);
  return id;
}

/** Batches that lie next to each other, as in a fetch response, are sent without a copy. */
function joined(run: readonly Buffer[]): Buffer[] {
  const [first] = run;
  if (first === undefined) return [];
  let end = first.byteOffset;
  for (const { buffer, byteOffset, length } of run) {
    if (buffer !== first.buffer || byteOffset !== end) return [Buffer.concat(run)];
    end += length;
  }
  return [Buffer.from(first.buffer, first.byteOffset, end - first.byteOffset)];
}

export class RunWriter {
  readonly #cluster: ClusterClient;
  readonly #target: Target;
  readonly #stallMsMax: number;
  #run: Buffer[] = [];
  #runBytes = 0;
  /** The offset after the last batch that is committed or in the run. */
  #next = 0;

  constructor(cluster: ClusterClient, target: Target, stallMsMax: number = STALL_MS_MAX) {
    this.#stallMsMax = stallMsMax;
    this.#cluster = cluster;
    this.#target = target;
  }

  get next(): number {
    return this.#next;
  }

  /** Continues at the partition's high watermark. @returns its open transactions, if the leader has told them */
  async begin(): Promise<RestoreLogReplyHeader[1]> {
    const [end, open] = await this.#send([]);
    this.#next = end;
    return open;
  }

  /**
   * Adds markers from `offset` on. No coordinator of this cluster knows these transactions, so they would block `read_committed` for ever.
   * @returns the offset after the markers
   */
  async abort(open: Iterable<readonly [producerId: number, producerEpoch: number]>, offset: number): Promise<number> {
    let end = offset;
    for (const [id, epoch] of open)
      await this.add(encodeMarker(id, epoch, { result: 'abort', coordinatorEpoch: 0 }, end++, 0, Date.now()));
    return end;
  }

  async deleteBefore(start: number): Promise<void> {
    const { topic, partition, topicId } = this.#target;
    await this.#cluster.requestLeader(topic, partition, FrameType.DeleteRecords, [topic, partition, start, topicId]);
  }

  /** Adds a batch, unless an earlier attempt has written it. */
  async add(batch: Buffer): Promise<void> {
    if (lastOffsetAt(batch, 0) < this.#next) return;
    await this.fillTo(baseOffsetAt(batch, 0));
    await this.#push(batch);
  }

  async fillTo(offset: number): Promise<void> {
    while (this.#next < offset)
      await this.#push(encodeEmptyBatch(this.#next, Math.min(offset, this.#next + MAX_GAP) - 1, 0));
  }

  /** Resolves when the run is committed. */
  async flush(): Promise<void> {
    const { environment } = this.#cluster;
    const name = `${this.#target.topic}-${this.#target.partition}`;
    for (const deadline = environment.monotonic() + this.#stallMsMax; this.#run.length > 0; ) {
      const [end] = await this.#send(this.#run);
      this.#run = this.#run.filter((batch) => lastOffsetAt(batch, 0) >= end);
      if (this.#run.length === 0) break;
      if (baseOffsetAt(this.#run[0]!, 0) < end) {
        const why = 'which is inside a batch of the source. Delete the topic, and restore it again';
        throw new VarveError('CHANGE_FAILED', `${name} ends at offset ${end}, ${why}`);
      }
      if (environment.monotonic() > deadline) {
        const advice = 'Check with "varve doctor" that its uploads work, and repeat the command';
        throw new VarveError(
          'TIMEOUT',
          `${name} has taken no records after offset ${end} for ${this.#stallMsMax / 1000} s. ${advice}`,
        );
      }
      await sleep(PAUSE_MS);
    }
    this.#runBytes = 0;
  }

  async #push(batch: Buffer): Promise<void> {
    // A run goes into one segment, whose offsets are 32-bit deltas.
    const offsets = lastOffsetAt(batch, 0) - baseOffsetAt(this.#run[0] ?? batch, 0);
    if (this.#runBytes + batch.length > RUN_BYTES || offsets > MAX_GAP) await this.flush();
    this.#run.push(batch);
    this.#runBytes += batch.length;
    this.#next = lastOffsetAt(batch, 0) + 1;
  }

  /** Offers batches to the leader. A repeated request does no harm. */
  async #send(run: readonly Buffer[]): Promise<RestoreLogReplyHeader> {
    const { topic, partition, topicId, migration } = this.#target;
    const request = [topic, partition, topicId, ...(migration === undefined ? [] : [migration])];
    const { header } = await this.#cluster.withLeader(topic, partition, REQUEST_TIMEOUT_MS, (link, _, leftMs) =>
      link.request(FrameType.RestoreLog, request, leftMs, joined(run)),
    );
    return header as RestoreLogReplyHeader;
  }
}
