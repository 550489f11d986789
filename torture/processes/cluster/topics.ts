/** The topics of a torture run, and their settings for the checker. */

import type { FlushMode } from '../../../src/disk/disk.js';
import type { CreateTopicOptions } from '../../../src/main.js';
import type { PartitionSettings } from '../../checker/operation.js';

const MIB = 1024 * 1024;

interface Topic {
  readonly flush: FlushMode;
  readonly compacted?: true;
  readonly retentionBytes?: number;
  readonly hasDenseOffsets?: true;
  readonly isTiered?: true;
}

const ALL = {
  sync: { flush: 'sync' },
  async: { flush: 'async' },
  none: { flush: 'none' },
  compacted: { flush: 'sync', compacted: true },
  shortened: { flush: 'sync', retentionBytes: MIB },
} satisfies Record<string, Topic>;

const FOR_KAFKA = {
  orders: { flush: 'sync', hasDenseOffsets: true },
  payments: { flush: 'sync', hasDenseOffsets: true },
} satisfies Record<string, Topic>;

const FOR_TIER = { tiered: { flush: 'sync', isTiered: true } } satisfies Record<string, Topic>;

export type TopicName = keyof typeof ALL | keyof typeof FOR_KAFKA | keyof typeof FOR_TIER;
export const TOPICS: Readonly<Record<TopicName, Topic>> = { ...ALL, ...FOR_KAFKA, ...FOR_TIER };
export const KAFKA_TOPIC_NAMES = Object.keys(FOR_KAFKA) as readonly TopicName[];
export const TOPIC_NAMES = Object.keys(ALL) as readonly TopicName[];

/** The topic for a broker's probes, with one partition per node. */
export const PROBE_TOPIC = 'probes';

export function topicOptions(name: TopicName, partitions: number): CreateTopicOptions {
  const { flush, compacted, retentionBytes, hasDenseOffsets, isTiered } = TOPICS[name];
  return {
    partitions,
    flush,
    segmentBytes: MIB,
    ...(hasDenseOffsets && { offsets: 'dense' }),
    ...(isTiered && { segmentMs: 700, segmentJitterMs: 300, localRetentionBytes: 0 }),
    ...(compacted && { cleanup: 'compact', minCleanableDirtyRatio: 0.1 }),
    ...(retentionBytes !== undefined && { retentionBytes }),
  };
}

/** The value of `varve node --topic`. */
export function topicFlag(name: string, options: CreateTopicOptions): string {
  const settings = Object.entries(options).map(([setting, value]) => `${setting}=${value}`);
  return `${name}:${settings.join()}`;
}

export function partitionOf(name: TopicName, partition: number, replicas: readonly number[]): PartitionSettings {
  // Omit `dense`, which to the checker means that every offset holds a record. Here transaction markers take offsets.
  const { hasDenseOffsets: _, isTiered: __, ...settings } = TOPICS[name];
  return { op: 'partition', partition: `${name}-${partition}`, replicas, ...settings };
}
