/**
 * The committed offsets of one group, and those of open transactions. They belong to a topic id, so a topic that is created again
 * under its old name starts without any.
 */
import { type Commit, type PartitionKey, partitionKey } from './commands.js';

export interface CommittedOffset {
  readonly topicId: string;
  readonly topic: string;
  readonly partition: number;
  readonly offset: number;
  readonly leaderEpoch: number;
  readonly metadata: string;
  readonly time: number;
  /** The log offset of the command that committed this offset. */
  readonly order: number;
  /** The offset's retention; null for the coordinator's default. */
  readonly retentionMs: number | null;
}

export interface OffsetsSnapshot {
  readonly committed: readonly CommittedOffset[];
  readonly pending: readonly (readonly [producerId: number, offsets: readonly CommittedOffset[]])[];
}

/** Estimated memory of one committed offset. */
export function offsetBytes(metadata: string): number {
  return 300 + 2 * metadata.length;
}

class OffsetMap extends Map<PartitionKey, CommittedOffset> {
  bytes = 0;

  override set(key: PartitionKey, offset: CommittedOffset): this {
    this.bytes += offsetBytes(offset.metadata) - this.#bytesAt(key);
    return super.set(key, offset);
  }

  override delete(key: PartitionKey): boolean {
    this.bytes -= this.#bytesAt(key);
    return super.delete(key);
  }

  #bytesAt(key: PartitionKey): number {
    const offset = this.get(key);
    return offset === undefined ? 0 : offsetBytes(offset.metadata);
  }
}

export class GroupOffsets {
  readonly committed: OffsetMap;
  /** The offsets of open transactions, by producer id. */
  readonly pending: Map<number, OffsetMap>;
  /** A cache of the keys in `pending`. */
  #pendingKeys: Set<PartitionKey> | undefined;

  constructor({ committed, pending }: OffsetsSnapshot = { committed: [], pending: [] }) {
    this.committed = mapOf(committed);
    this.pending = new Map(pending.map(([producerId, offsets]) => [producerId, mapOf(offsets)]));
  }

  snapshot(): OffsetsSnapshot {
    return {
      committed: [...this.committed.values()],
      pending: Array.from(this.pending, ([producerId, offsets]) => [producerId, [...offsets.values()]]),
    };
  }

  get isEmpty(): boolean {
    return this.committed.size === 0 && this.pending.size === 0;
  }

  /** Iterates over both committed and pending offsets. */
  *all(): Iterable<CommittedOffset> {
    for (const offsets of [this.committed, ...this.pending.values()]) yield* offsets.values();
  }

  get bytes(): number {
    let { bytes } = this.committed;
    for (const offsets of this.pending.values()) bytes += offsets.bytes;
    return bytes;
  }

  isPending(key: PartitionKey): boolean {
    if (this.pending.size === 0) return false;
    this.#pendingKeys ??= new Set([...this.pending.values()].flatMap((offsets) => [...offsets.keys()]));
    return this.#pendingKeys.has(key);
  }

  commit({ topics, transaction, retentionMs }: Commit, time: number, order: number): void {
    let offsets = this.committed;
    if (transaction !== undefined) {
      offsets = this.pending.get(transaction.producerId) ?? new OffsetMap();
      this.pending.set(transaction.producerId, offsets);
      this.#pendingKeys = undefined;
    }
    for (const { topicId, topic, partitions } of topics) {
      for (const [partition, offset, leaderEpoch, metadata] of partitions) {
        const value = { topicId, topic, partition, offset, leaderEpoch, metadata, time, order };
        offsets.set(partitionKey(topicId, partition), { ...value, retentionMs: retentionMs ?? null });
      }
    }
  }

  /** Commits or drops a producer's pending offsets. As in Kafka, the offset written last wins, whenever it commits. */
  endTransaction(producerId: number, isCommit: boolean): void {
    const offsets = this.pending.get(producerId);
    this.pending.delete(producerId);
    this.#pendingKeys = undefined;
    if (!isCommit) return;
    for (const offset of offsets?.values() ?? []) setIfLater(this.committed, offset);
  }

  replaceTopicIds(ids: ReadonlyMap<string, string>): void {
    this.#pendingKeys = undefined;
    for (const offsets of [this.committed, ...this.pending.values()]) {
      for (const [key, offset] of [...offsets].filter(([, { topicId }]) => ids.has(topicId))) {
        offsets.delete(key);
        setIfLater(offsets, { ...offset, topicId: ids.get(offset.topicId)! });
      }
    }
  }

  /** Deletes both committed and pending offsets. */
  deleteIf(test: (offset: CommittedOffset, key: PartitionKey) => boolean): void {
    for (const offsets of [this.committed, ...this.pending.values()]) {
      for (const [key, offset] of offsets) if (test(offset, key)) offsets.delete(key);
    }
    this.#pendingKeys = undefined;
  }
}

function setIfLater(offsets: OffsetMap, offset: CommittedOffset): void {
  const key = partitionKey(offset.topicId, offset.partition);
  if (offset.order > (offsets.get(key)?.order ?? -1)) offsets.set(key, offset);
}

function mapOf(offsets: readonly CommittedOffset[]): OffsetMap {
  const map = new OffsetMap();
  for (const offset of offsets) map.set(partitionKey(offset.topicId, offset.partition), offset);
  return map;
}
