/**
 * The commands of the group machine. They are stored, so every later release must apply them with the same result: add optional
 * fields or new types, and gate any change of behaviour on `entry.version`. Settings and generated ids travel in the command,
 * because they differ between nodes. Every command is answered with a Kafka error code; `leave` with one per member.
 */
import { KAFKA_GROUP_FEATURES } from '../../../../conventions/machine-features.js';
import type { TransactionResult } from '../../../../main.js';
import type { Seal } from '../../coordinator/homes.js';

/** Identifies the sender of a request. */
export interface MemberRef {
  readonly memberId: string;
  /** `group.instance.id` of a static member (KIP-345). */
  readonly instanceId: string | null;
}

/** A member, and the generation or member epoch that its request states. */
export interface Claim extends MemberRef {
  readonly epoch: number;
}

export interface Protocol {
  readonly name: string;
  readonly metadata: Buffer;
}

/** The properties that a classic member sends in JoinGroup. */
export interface ClassicProfile {
  readonly clientId: string;
  readonly clientHost: string;
  readonly sessionTimeoutMs: number;
  readonly rebalanceTimeoutMs: number;
  /** The member's protocols, the preferred one first. */
  readonly protocols: readonly Protocol[];
}

export interface Join extends MemberRef {
  readonly type: 'join';
  readonly group: string;
  /** Whether the coordinator has just issued the member id. */
  readonly isNew: boolean;
  readonly protocolType: string;
  readonly profile: ClassicProfile;
  /** How long the first rebalance of an empty group waits for another member. */
  readonly initialDelayMs: number;
}

export interface Sync extends Claim {
  readonly type: 'sync';
  readonly group: string;
  readonly protocolType: string | null;
  readonly protocolName: string | null;
  /** The members' assignments; ignored unless the sender is the group's leader. */
  readonly assignments: readonly (readonly [memberId: string, assignment: Buffer])[];
}

/** Removes members that left or timed out, in any protocol. An empty member id selects by instance id. */
export interface Leave {
  readonly type: 'leave';
  readonly group: string;
  readonly members: readonly MemberRef[];
}

export type PartitionList = readonly (readonly [topicId: string, partitions: readonly number[]])[];

/** The properties that a KIP-848 member sends in ConsumerGroupHeartbeat. */
export interface ConsumerProfile {
  readonly clientId: string;
  readonly clientHost: string;
  readonly rackId: string | null;
  readonly rebalanceTimeoutMs: number;
  /** The names of the subscribed topics, sorted. */
  readonly topicNames: readonly string[];
  /** The subscription's regular expression; empty if there is none. */
  readonly regex: string;
  /** The topics that match `regex` and that the member may describe, sorted. */
  readonly matched: readonly string[];
  readonly assignor: string | null;
}

export interface ConsumerClaim extends Claim {
  /** The partitions that the member reports as its own; null if they are unchanged since its last report. */
  readonly owned: PartitionList | null;
}

/** A KIP-848 member joins (epoch 0) or changes its profile. */
export interface Subscribe extends ConsumerClaim {
  readonly type: 'subscribe';
  readonly group: string;
  readonly profile: ConsumerProfile;
}

export interface SubscribedTopic {
  readonly name: string;
  readonly topicId: string;
  readonly partitions: number;
}

/** A new target assignment. The leader computes it, so assignors can change between releases. */
export interface Assign {
  readonly type: 'assign';
  readonly group: string;
  /** The group epoch for which the assignment was computed. */
  readonly epoch: number;
  readonly topics: readonly SubscribedTopic[];
  readonly targets: readonly (readonly [memberId: string, partitions: PartitionList])[];
}

/** Moves a KIP-848 member one step towards its target. Epoch -1 leaves the group, and -2 leaves it temporarily. */
export interface Reconcile extends ConsumerClaim {
  readonly type: 'reconcile';
  readonly group: string;
}

/** The properties that a share group member sends in ShareGroupHeartbeat. */
export type ShareProfile = Pick<ConsumerProfile, 'clientId' | 'clientHost' | 'rackId' | 'topicNames'>;

/** A member of a share group joins or changes its profile. */
export interface ShareJoin extends MemberRef {
  readonly type: 'share-join';
  readonly group: string;
  readonly profile: ShareProfile;
}

/** Sets the topics whose partitions are assigned to a share group's members. */
export interface ShareTopics {
  readonly type: 'share-topics';
  readonly group: string;
  readonly topics: readonly SubscribedTopic[];
}

/** Creates a share group, or checks that an existing one has no members. */
export interface ShareCreate {
  readonly type: 'share-create';
  readonly group: string;
}

export interface TopicOffsets {
  readonly topicId: string;
  readonly topic: string;
  readonly partitions: readonly (readonly [partition: number, offset: number, leaderEpoch: number, metadata: string])[];
}

export interface Commit extends Claim {
  readonly type: 'commit';
  readonly group: string;
  readonly topics: readonly TopicOffsets[];
  /** Replaces the coordinator's retention for these offsets (OffsetCommit 2 to 4). */
  readonly retentionMs?: number;
  /**
   * If set, the offsets are pending until this producer's next transaction marker. `coordinatorEpoch` is the epoch at
   * which the transaction was verified.
   */
  readonly transaction?: { readonly producerId: number; readonly coordinatorEpoch: number };
}

/** A transaction marker. `coordinatorEpoch` rises with every attempt to end a transaction of the producer. */
export interface EndTransaction {
  readonly type: 'end-transaction';
  readonly producerId: number;
  readonly producerEpoch: number;
  readonly coordinatorEpoch: number;
  readonly result: TransactionResult;
}

export interface DeleteGroup {
  readonly type: 'delete-group';
  readonly group: string;
}

/** Deletes committed offsets, except those of topics that the group subscribes to. */
export interface DeleteOffsets {
  readonly type: 'delete-offsets';
  readonly group: string;
  readonly partitions: PartitionList;
}

/** Removes expired offsets, those of deleted topics, and groups that have neither members nor offsets. */
export interface CleanUp {
  readonly type: 'clean-up';
  readonly retentionMs: number;
  readonly deletedTopicIds: readonly string[];
  /** From feature level 6, only these groups are cleaned up, and the empty share groups among them are marked as idle. */
  readonly groups?: readonly string[];
}

/** Moves offsets to the ids that their topics have after a backup was restored. */
export interface ReplaceTopicIds {
  readonly type: 'replace-topic-ids';
  readonly ids: readonly (readonly [before: string, after: string])[];
}

export type GroupCommand =
  | Seal
  | Join
  | Sync
  | Leave
  | Subscribe
  | Assign
  | Reconcile
  | ShareJoin
  | ShareTopics
  | ShareCreate
  | Commit
  | EndTransaction
  | DeleteGroup
  | DeleteOffsets
  | CleanUp
  | ReplaceTopicIds;

// A new command states its feature in conventions/machine-features.ts: see CONTRIBUTING.md.
KAFKA_GROUP_FEATURES satisfies Record<GroupCommand['type'], string>;

export type PartitionKey = `${string}:${number}`;

export function partitionKey(topicId: string, partition: number): PartitionKey {
  return `${topicId}:${partition}`;
}

export function keysOf(list: PartitionList): PartitionKey[] {
  return list.flatMap(([topicId, partitions]) => partitions.map((partition) => partitionKey(topicId, partition)));
}

export function listOf(keys: Iterable<PartitionKey>): [topicId: string, partitions: number[]][] {
  const topics = new Map<string, number[]>();
  for (const key of keys) {
    const [topicId, partition] = key.split(':') as [string, string];
    if (!topics.has(topicId)) topics.set(topicId, []);
    topics.get(topicId)!.push(Number(partition));
  }
  return Array.from(topics, ([topicId, partitions]) => [topicId, partitions.sort((a, b) => a - b)]);
}

/** The leader epoch of an offset that a migration has committed. It has none, and clients are told −1. */
export const COPIED_EPOCH = -2;
