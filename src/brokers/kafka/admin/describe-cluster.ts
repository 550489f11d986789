/**
 * DescribeCluster, versions 0 to 2; DescribeTopicPartitions, version 0 (KIP-966); DescribeLogDirs, versions 0 to 5.
 *
 *   DescribeCluster   1   the client says whether it wants brokers or controllers      2   it can ask for brokers that are down
 *   DescribeLogDirs   4   size and free space of the file system
 */
import { statfs } from 'node:fs/promises';
import { resolve } from 'node:path';
import type { TopicView } from '../../../main.js';
import { endpointOf } from '../data/metadata.js';
import { catchUp, checkTopicName, isInternal, topicNamed } from '../data/topics.js';
import { DescribeLogDirs } from '../protocol/apis/admin.js';
import { DescribeCluster, DescribeTopicPartitions } from '../protocol/apis/cluster.js';
import { Errors, errorCodeOf, KafkaError } from '../protocol/errors.js';
import type { Item, RequestOf, ResponseOf } from '../protocol/schema.js';
import type { Broker, RequestContext } from '../server/contract.js';
import { requireOnCluster } from './requests.js';

type TopicsResponse = ResponseOf<typeof DescribeTopicPartitions>;
type Topic = Item<TopicsResponse['topics']>;

const BROKERS = 1;
const CONTROLLERS = 2;
/** Kafka's `max.request.partition.size.limit`. */
const PAGE_PARTITIONS = 2000;

export function serveDescribeCluster(broker: Broker): void {
  broker.handle(DescribeCluster, DescribeCluster.versions, describeCluster);
  broker.handle(DescribeTopicPartitions, DescribeTopicPartitions.versions, describeTopicPartitions, {
    failed: ({ topics }, errorCode) => ({ topics: topics.map(({ name }) => ({ name, errorCode })) }),
  });
  broker.handle(DescribeLogDirs, DescribeLogDirs.versions, describeLogDirs, {
    failed: (_, errorCode) => ({ errorCode }),
  });
}

function describeCluster(
  { endpointType, includeFencedBrokers, includeClusterAuthorizedOperations }: RequestOf<typeof DescribeCluster>,
  context: RequestContext,
): ResponseOf<typeof DescribeCluster> {
  if (endpointType === CONTROLLERS)
    throw new KafkaError('MISMATCHED_ENDPOINT_TYPE', 'This endpoint is a broker, not a controller.');
  if (endpointType !== BROKERS)
    throw new KafkaError('UNSUPPORTED_ENDPOINT_TYPE', `Unsupported endpoint type ${endpointType}`);
  const { view } = context.node.cluster;
  const nodes = view.nodes.filter(
    ({ advertised, isUp }) => context.listener in advertised && (isUp || includeFencedBrokers),
  );
  const operations = context.holds('describe', 'cluster') ? context.authorizedOperations('cluster') : 0;
  return {
    clusterId: view.clusterId,
    controllerId: context.broker.addressOf(view.controller, context.listener) ? view.controller : view.nodeId,
    brokers: nodes.map((node) => ({ ...endpointOf(node, context.listener), brokerId: node.id, isFenced: !node.isUp })),
    clusterAuthorizedOperations: includeClusterAuthorizedOperations ? operations : undefined,
  };
}

async function describeTopicPartitions(
  { topics: asked, cursor, responsePartitionLimit }: RequestOf<typeof DescribeTopicPartitions>,
  context: RequestContext,
): Promise<TopicsResponse> {
  const named = new Set(asked.map(({ name }) => name));
  if (cursor !== null && (cursor.partitionIndex < 0 || (named.size > 0 && !named.has(cursor.topicName))))
    throw new KafkaError('INVALID_REQUEST');
  const isCurrent = await catchUp(context);
  const { view } = context.node.cluster;
  const all = (): string[] =>
    view.topics.map(({ name }) => name).filter((name) => context.holds('describe', 'topic', name));
  const names = (named.size > 0 ? [...named] : all()).filter((name) => name >= (cursor?.topicName ?? '')).sort();
  const live = new Set(view.nodes.map(({ id }) => id).filter((id) => context.broker.addressOf(id, context.listener)));

  const topics: Topic[] = [];
  let room = Math.max(1, Math.min(PAGE_PARTITIONS, responsePartitionLimit));
  for (const name of names) {
    if (room === 0) return { topics, nextCursor: { topicName: name, partitionIndex: 0 } };
    const topic = lookUp(name, isCurrent, context);
    if (typeof topic === 'number') {
      topics.push({ name, errorCode: topic });
      continue;
    }
    const from = name === cursor?.topicName ? cursor.partitionIndex : 0;
    const partitions = topic.partitions
      .slice(from, from + room)
      .map(({ leader, epoch, replicas, inSyncReplicas }, i) => ({
        partitionIndex: from + i,
        leaderId: live.has(leader) ? leader : -1,
        leaderEpoch: epoch,
        replicaNodes: replicas,
        isrNodes: inSyncReplicas,
        eligibleLeaderReplicas: [],
        lastKnownElr: [],
        offlineReplicas: replicas.filter((id) => !live.has(id)),
      }));
    const topicAuthorizedOperations = context.authorizedOperations('topic', name);
    topics.push({ name, topicId: topic.topicId, isInternal: isInternal(topic), partitions, topicAuthorizedOperations });
    if (from + room < topic.partitions.length)
      return { topics, nextCursor: { topicName: name, partitionIndex: from + room } };
    room -= partitions.length;
  }
  return { topics };
}

/** @returns the topic, or an error code: LEADER_NOT_AVAILABLE for an unknown topic if the view may be stale */
function lookUp(name: string, isCurrent: boolean, context: RequestContext): TopicView | number {
  try {
    if (context.holds('describe', 'topic', name)) checkTopicName(name);
    return topicNamed(context, 'describe', name);
  } catch (error) {
    const code = errorCodeOf(error);
    return code === Errors.UNKNOWN_TOPIC_OR_PARTITION && !isCurrent ? Errors.LEADER_NOT_AVAILABLE : code;
  }
}

async function describeLogDirs(
  { topics: asked }: RequestOf<typeof DescribeLogDirs>,
  context: RequestContext,
): Promise<ResponseOf<typeof DescribeLogDirs>> {
  requireOnCluster(context, 'describe');
  const { node } = context;
  const logDir = resolve(node.options.dataDirectory);
  const disk = await statfs(logDir).catch(() => undefined);
  if (disk === undefined) return { results: [{ logDir, errorCode: Errors.KAFKA_STORAGE_ERROR }] };
  const { view } = node.cluster;
  const wanted = asked && new Map(asked.map(({ topic, partitions }) => [topic, new Set(partitions)]));
  const topics = view.topics.flatMap(({ name, partitions: states }) => {
    const partitions = states.flatMap(({ replicas }, partitionIndex) => {
      if (!replicas.includes(view.nodeId) || (wanted !== null && !wanted.get(name)?.has(partitionIndex))) return [];
      return [{ partitionIndex, partitionSize: Math.max(0, node.partition(name, partitionIndex).sizeBytes) }];
    });
    return partitions.length === 0 ? [] : [{ name, partitions }];
  });
  return { results: [{ logDir, topics, totalBytes: disk.blocks * disk.bsize, usableBytes: disk.bavail * disk.bsize }] };
}
