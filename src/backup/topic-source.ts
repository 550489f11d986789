/** What a topic is restored from: a backup (backed-up-topics.ts), or the objects of a tiered topic (uploaded-topics.ts). */
import type { TopicSettings } from '../controller/records.js';

export interface TopicSource {
  /** Names the source. It is stored with the new topic, so that only a restore from the same source continues it. */
  readonly origin: string;
  readonly settings: TopicSettings;
  /** The replication factor, if it is known. */
  readonly replicas?: number;
  /** Whether a replication factor of 1 was chosen, and is not just what a cluster of one node could give. */
  readonly isUnreplicated?: boolean;
  /** When the records stopped aging (cluster/retention-pause.ts), if that is known. */
  readonly agedUntil?: number;
  readonly partitions: readonly PartitionSource[];
}

/** All offsets are those that clients see. */
export interface PartitionSource {
  readonly bytes: number;
  /**
   * Calls `take` with each batch in order, except hidden ones. `take` may change the batch.
   * @returns the log start offset
   */
  read(take: (batch: Buffer, offset: number) => Promise<void>): Promise<number>;
}
