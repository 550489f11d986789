/** Builds the metadata reply: node addresses and partition leaders, as this node knows them. */
import { VarveError } from '../../errors/errors.js';
import { DEFAULT_LOG_OPTIONS } from '../../log/resolved-options.js';
import { membersOf } from '../../raft/membership.js';
import { majority } from '../../raft/quorum.js';
import type { Member, NodeId } from '../../raft/types.js';
import { pageOf } from '../../rpc/pages.js';
import type { MetadataReplyHeader, OfflineReason, Place } from '../../rpc/protocol.js';
import { type KnownTopic, unknownTopic } from './known-topics.js';
import type { Leadership, Leaderships, ToldLeadership } from './leaderships.js';
import type { PeerOptions, ResolvedNodeOptions } from '../node-options.js';
import type { Partitions } from '../replica/partitions.js';
import type { Replica } from '../replica/replica.js';
import type { PeerLink } from '../wire/peer-link.js';

/** A partition's leader and replicas, as one node knows them. */
export interface PartitionState {
  /** The leader's node id; 0 if none is known, or this node is not connected to it. */
  readonly leader: number;
  /** The leader epoch, which the leader writes into batches. */
  readonly epoch: number;
  /** The replicas' node ids, with the preferred leader first and those that are still being added last. */
  readonly replicas: readonly number[];
  /** The leader, and the connected voters that have caught up with it within `replicaLagMs`. Empty without a leader. */
  readonly inSyncReplicas: readonly number[];
}

export interface MetadataContext {
  readonly options: Pick<ResolvedNodeOptions, 'clusterId'>;
  /** All nodes, including this one, with their client addresses. */
  readonly nodes: readonly PeerOptions[];
  readonly topics: ReadonlyMap<string, KnownTopic>;
  /** Whether this node knows all topics. False until it has caught up after its start. */
  readonly areAllKnown: boolean;
  readonly partitions: Partitions;
  readonly leaderships: Leaderships;
  readonly links: ReadonlyMap<NodeId, PeerLink>;
  /** The replicas of the internal logs. */
  readonly internal: readonly Replica[];
}

/** The range of topics that one metadata reply lists. A page holds whole topics. */
export interface MetadataPage {
  readonly from?: Place | undefined;
  readonly mayKnow?: (topic: string) => boolean;
}

/** @param names the topics; null for all @throws VarveError UNKNOWN_TOPIC; NOT_LEADER if this node cannot tell yet */
export function describeCluster(
  context: MetadataContext,
  names: readonly string[] | null,
  { from, mayKnow = () => true }: MetadataPage = {},
): MetadataReplyHeader {
  const { options, topics, internal } = context;
  const { clusterId } = options;
  const nodes = context.nodes.map(({ id, host, port }): [number, string, number] => [id, host, port]);
  const listed = names ?? [...topics.keys(), ...internal.map(({ log }) => log.topic)].filter(mayKnow);
  const describe = (name: string): TopicRow => {
    const topic = topics.get(name);
    if (topic !== undefined) return describeTopic(context, topic);
    const replica = internal.find(({ log }) => log.topic === name);
    if (replica !== undefined) return describeInternal(context, replica);
    // Fail a request for several topics at once. The client then asks for each alone, so the known ones are not
    // delayed.
    if (context.areAllKnown || names!.length > 1) throw unknownTopic(name);
    throw new VarveError('NOT_LEADER', 'this node has just started and does not know all topics yet: retry');
  };
  return [clusterId, nodes, ...pageOf(listed, from, (name) => [name, 0], describe)];
}

type TopicRow = MetadataReplyHeader[2][number];
type PartitionRow = TopicRow[3][number];

function describeInternal(context: MetadataContext, { log }: Replica): TopicRow {
  const { topic, topicId, options } = log;
  return [topic, topicId, options.flush, [describePartition(context, topicId, 0, [])], options.maxBatchBytes];
}

function describeTopic(context: MetadataContext, topic: KnownTopic): TopicRow {
  const { name, topicId, log, initialVoters } = topic;
  const rows = Array.from({ length: topic.partitions }, (_, partition) =>
    describePartition(context, topicId, partition, initialVoters[partition] ?? []),
  );
  return [name, topicId, log.flush, rows, log.maxBatchBytes ?? DEFAULT_LOG_OPTIONS.maxBatchBytes];
}

function describePartition(
  context: MetadataContext,
  topicId: string,
  partition: number,
  initialVoters: readonly Member[],
): PartitionRow {
  const { leader, term, replicas } = leadershipOf(context, topicId, partition, initialVoters);
  const row: PartitionRow = [leader, term, [...new Set(replicas)].sort((a, b) => a - b)];
  const replica = leader === 0 ? context.partitions.find(topicId, partition) : undefined;
  const offline = replica && whyOffline(replica, context.links);
  if (offline !== undefined) row[3] = offline;
  return row;
}

/** Why a partition has no leader; undefined if this replica knows of no obstacle to an election. */
function whyOffline(replica: Replica, links: MetadataContext['links']): OfflineReason | undefined {
  const { voters } = replica.membership.configuration;
  if (voters.length === 1 && replica.stopped?.code === 'DISK_FAILED') return 'disk-failed';
  const reachable = voters.filter(({ id }) => id === replica.host.self.id || links.get(id)?.isUp('control'));
  if (reachable.length < majority(voters.length)) return 'no-quorum';
  if (replica.isAbstaining) return 'forgetful';
  return replica.log.health === 'damaged' ? 'damaged' : undefined;
}

/**
 * A partition's leadership: the local replica's view or the leader's announcement, whichever is newer. The local view
 * goes stale once the replica is moved away.
 */
export function leadershipOf(
  { partitions, leaderships }: Pick<MetadataContext, 'partitions' | 'leaderships'>,
  topicId: string,
  partition: number,
  initialVoters: readonly Member[],
): Leadership {
  const replica = partitions.find(topicId, partition);
  const told = leaderships.of(topicId, partition);
  if (replica === undefined)
    return told ?? { leader: 0, term: 0, replicas: initialVoters.map(({ id }) => id), inSync: [] };
  if (told !== undefined && isLater(told, replica)) return told;
  const { leader, term, membership, isLeader } = replica;
  const replicas = membersOf(membership.configuration).map(({ id }) => id);
  const ofFollower = told?.term === term ? told.inSync : [leader];
  return { leader, term, replicas, inSync: isLeader ? replica.inSyncReplicas : ofFollower };
}

/**
 * Whether a leader's announcement is newer than the local replica's view. If the terms are equal and the replica knows
 * no leader, the announcement wins only for a former member: a current member has lost that leader.
 */
function isLater(told: ToldLeadership, own: Replica): boolean {
  return told.term > own.term || (told.term === own.term && own.leader === 0 && !told.isMember);
}
