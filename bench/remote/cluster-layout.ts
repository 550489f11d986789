/** Where a cluster keeps the replicas of its topics, and the settings that decide what those topics can lose. */

export interface PartitionLayout {
  /** Undefined while the partition is offline. */
  readonly leader: number | undefined;
  readonly replicas: readonly number[];
  readonly inSync: readonly number[];
}

export interface TopicLayout {
  readonly name: string;
  readonly isInternal: boolean;
  /** By partition number. */
  readonly partitions: readonly PartitionLayout[];
  /** Those of `LAYOUT_CONFIGS` that the cluster reports. */
  readonly configs: { readonly [name in (typeof LAYOUT_CONFIGS)[number]]?: string };
  /** Why the partitions or the configs are missing. */
  readonly refusal?: string | undefined;
}

export interface ClusterLayout {
  /** Whose rules of replication apply. Many systems speak Kafka's protocol and replicate in their own way. */
  readonly system: 'kafka' | 'varve' | 'unknown';
  /** Before Kafka 3.7, `min.insync.replicas` applies even if a partition has fewer replicas. */
  readonly hasUncappedMinimum?: boolean;
  /** The rack of each running broker; empty if it has none. */
  readonly racks: ReadonlyMap<number, string>;
  readonly topics: readonly TopicLayout[];
}

export const LAYOUT_CONFIGS = [
  'cleanup.policy',
  'compression.type',
  'flush.messages',
  'min.insync.replicas',
  'remote.storage.enable',
  'retention.bytes',
  'retention.ms',
  'unclean.leader.election.enable',
  'varve.flush',
] as const;
