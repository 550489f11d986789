/**
 * Which partition of a coordinator has a key (a group id or a transactional id). Pure, and part of the stored format.
 *
 * The number of partitions doubles as the cluster grows, and a key has one *home* for each number so far. A stored key never moves: it
 * is in the first of its homes that holds it, and a new key goes to the last. Two rules keep a key from being stored twice:
 *
 *   1. A partition that is *sealed* for a number creates no key whose home for that number is another partition.
 *   2. A node passes over a home only if that is sealed and lacks the key. By the first rule, it then lacks the key for good.
 *
 * A node that has yet to learn the new number meets the seal, and answers NOT_COORDINATOR.
 */
import { createHash } from 'node:crypto';
import { invariant, type TopicView } from '../../../main.js';

export const MIN_PARTITIONS = 6;
/** The possible numbers of partitions. Each is twice the last, so a key never returns to a home that it has passed over. */
const COUNTS: readonly number[] = [MIN_PARTITIONS, 12, 24, 48, 96, 192];
/** The partitions are doubled once there are this many nodes for each. */
const NODES_PER_PARTITION_MAX = 1.5;
/** Longer keys stay in the first six partitions, so that a key and its short name (short-names.ts) have the same home. */
const SPREAD_LENGTH_MAX = 200;

/** The command that seals partition `index`, and its part of a snapshot. */
export interface Seal {
  readonly type: 'seal';
  readonly index: number;
  readonly count: number;
}

/** Asks a partition for the `Residence` of a key. */
export interface Locate {
  readonly locate: string;
}

/** A key that is 'absent' could still be created in the partition, and one that is 'elsewhere' cannot. */
export type Residence = 'here' | 'absent' | 'elsewhere';

/** A key's home among six partitions, by Kafka's mapping: Java's `String.hashCode`, without its sign. */
export function partitionOf(key: string): number {
  let hash = 0;
  for (let i = 0; i < key.length; i++) hash = (Math.imul(hash, 31) + key.charCodeAt(i)) | 0;
  return hash === -0x8000_0000 ? 0 : Math.abs(hash) % MIN_PARTITIONS;
}

export function homeOf(key: string, count: number): number {
  if (count === MIN_PARTITIONS || key.length > SPREAD_LENGTH_MAX) return partitionOf(key);
  // The ids of a numbered series stay within six partitions, or ../transactions/retired-ids.ts could not keep them as runs.
  const series = key.replace(/(-\d+-)\d+$/, '$1');
  const block = createHash('sha256').update(series).digest()[0]! % (count / MIN_PARTITIONS);
  return block * MIN_PARTITIONS + partitionOf(key);
}

export function countFor(nodes: number): number {
  return COUNTS.find((count) => nodes < NODES_PER_PARTITION_MAX * count) ?? COUNTS.at(-1)!;
}

/** The numbers of partitions so far, with the current one last. The topic may have more, which a client of an earlier release added. */
export function countsOf({ properties: { shards, addedShards } }: TopicView): number[] {
  return [shards ?? MIN_PARTITIONS, ...(addedShards?.split(' ') ?? [])].map(Number);
}

export function laterSeal(present: Seal | undefined, seal: Seal): Seal {
  invariant(present === undefined || present.index === seal.index, 'all seals of a partition name that partition');
  return present !== undefined && present.count >= seal.count ? present : seal;
}

/** The residence of a key that a partition does not hold. */
export function residenceOfMissing(key: string, seal: Seal | undefined): Residence {
  return seal === undefined || homeOf(key, seal.count) === seal.index ? 'absent' : 'elsewhere';
}
