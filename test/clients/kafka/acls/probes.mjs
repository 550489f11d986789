/** Requests that show what a client is allowed, and change nothing: they name an unknown partition or member, or only validate. */
import { batch } from '../requests/batches.mjs';
import * as api from '../requests/protocol.mjs';

/** The topic names to probe. Only the first two exist. */
export const TOPICS = ['orders', 'orders-eu', 'other'];
export const GROUPS = ['billing', 'billing-eu', 'audit'];
export const TRANSACTIONAL_IDS = ['txn', 'txn-eu', 'import'];

const { Errors } = api;
const REFUSALS = [
  Errors.TOPIC_AUTHORIZATION_FAILED,
  Errors.GROUP_AUTHORIZATION_FAILED,
  Errors.CLUSTER_AUTHORIZATION_FAILED,
  Errors.TRANSACTIONAL_ID_AUTHORIZATION_FAILED,
];
const NAME_FIELDS = ['name', 'topic', 'topicName', 'resourceName', 'groupId', 'key', 'transactionalId'];

/** A partition entry with the field names of all APIs; the encoder uses those that it needs. */
const partition = { index: 99, partition: 99, partitionIndex: 99, offset: 0, timestamp: -1, records: null };
const topicOf = (name) => ({ name, topic: name, partitionIndexes: [99], partitions: [partition] });

/** @returns [API, version, request, what else to compare] */
export function probes(pick) {
  const topics = TOPICS.map(topicOf);
  const [topic, groupId, transactionalId] = [pick(TOPICS), pick(GROUPS), pick(TRANSACTIONAL_IDS)];
  const member = { groupId, memberId: 'nobody', generationId: 7 };
  const producer = { transactionalId, producerId: 7, producerEpoch: 7 };
  const configs = [{ name: 'retention.ms', value: '86400000' }];
  const resources = TOPICS.map((resourceName) => ({ resourceType: 2, resourceName, configs, configurationKeys: null }));
  const own = (names) => names.filter((name) => !name.startsWith('__')).sort();
  const operations = (list, field) => list.filter(({ errorCode }) => errorCode === 0).map((each) => each[field]);
  return [
    [
      api.Metadata,
      12,
      { topics, allowAutoTopicCreation: false, includeTopicAuthorizedOperations: true },
      (answer) => operations(sortedBy(answer.topics, 'name'), 'topicAuthorizedOperations'),
    ],
    [api.Metadata, 12, { topics: null }, (answer) => own(answer.topics.map(({ name }) => name))],
    [api.DescribeTopicPartitions, 0, { topics }],
    [api.Produce, 9, { acks: -1, topicData: [{ name: topic, partitionData: [{ index: 99, records: batch() }] }] }],
    [api.Fetch, 12, { topics }],
    [api.ListOffsets, 7, { replicaId: -1, topics }],
    [api.OffsetForLeaderEpoch, 4, { replicaId: -1, topics }],
    [api.FindCoordinator, 4, { coordinatorKeys: GROUPS }],
    [api.FindCoordinator, 4, { keyType: 1, coordinatorKeys: TRANSACTIONAL_IDS }],
    [api.JoinGroup, 9, { ...member, sessionTimeoutMs: 1, protocolType: 'consumer', protocols: [{ name: 'range' }] }],
    [api.SyncGroup, 5, { ...member, protocolType: 'consumer', protocolName: 'range' }],
    [api.Heartbeat, 4, member],
    [api.LeaveGroup, 5, { groupId, members: [member] }],
    [api.ConsumerGroupHeartbeat, 1, { ...member, memberEpoch: 7, subscribedTopicNames: [topic] }],
    [api.OffsetCommit, 8, { groupId, topics }],
    [api.OffsetFetch, 8, { groups: [{ groupId, topics }] }],
    [api.OffsetDelete, 0, { groupId: GROUPS[0], topics }],
    [
      api.DescribeGroups,
      5,
      { groups: GROUPS.slice(0, 2), includeAuthorizedOperations: true },
      (answer) => operations(sortedBy(answer.groups, 'groupId'), 'authorizedOperations'),
    ],
    [api.ConsumerGroupDescribe, 0, { groupIds: GROUPS }],
    [api.DeleteGroups, 2, { groupsNames: ['audit', 'billing-us'] }],
    [api.ListGroups, 4, {}, (answer) => own(answer.groups.map((group) => group.groupId))],
    [api.InitProducerId, 4, { transactionalId: null }],
    [api.InitProducerId, 4, { transactionalId, transactionTimeoutMs: -1 }],
    [api.AddOffsetsToTxn, 3, { ...producer, groupId }],
    [api.TxnOffsetCommit, 3, { ...producer, groupId, topics }],
    [api.EndTxn, 3, producer],
    [api.DescribeTransactions, 0, { transactionalIds: TRANSACTIONAL_IDS }],
    [api.DescribeProducers, 0, { topics }],
    [
      api.CreateTopics,
      7,
      { topics: [{ name: 'other', numPartitions: 1, replicationFactor: 1 }], validateOnly: true, timeoutMs: 60_000 },
      (answer) => answer.topics.map(({ topicConfigErrorCode }) => topicConfigErrorCode),
    ],
    [
      api.CreatePartitions,
      3,
      { topics: [{ name: topic, count: 2, assignments: null }], validateOnly: true, timeoutMs: 60_000 },
    ],
    [api.DeleteTopics, 5, { topicNames: ['other', 'orders-us'], timeoutMs: 60_000 }],
    [api.DeleteRecords, 2, { topics }],
    [api.DescribeConfigs, 4, { resources }],
    [api.DescribeConfigs, 4, { resources: [{ resourceType: 4, resourceName: '1', configurationKeys: ['node.id'] }] }],
    [api.DescribeConfigs, 4, { resources: [{ resourceType: 32, resourceName: groupId }] }],
    [api.IncrementalAlterConfigs, 1, { resources, validateOnly: true }],
    [
      api.DescribeCluster,
      0,
      { includeClusterAuthorizedOperations: true },
      (answer) => answer.clusterAuthorizedOperations,
    ],
    [api.DescribeLogDirs, 4, { topics: [] }],
    [api.ListPartitionReassignments, 0, { timeoutMs: 60_000 }],
    [api.DescribeAcls, 3, { resourceTypeFilter: 2, resourceNameFilter: 'none', operation: 1, permissionType: 1 }],
    [
      api.DeleteAcls,
      3,
      { filters: [{ resourceTypeFilter: 2, resourceNameFilter: 'none', operation: 1, permissionType: 1 }] },
    ],
    [api.DescribeUserScramCredentials, 0, { users: [{ name: 'nobody' }] }],
    [api.DescribeClientQuotas, 1, {}],
  ];
}

/** The authorization errors in a response, each with the name of its resource. */
export function refusalsIn(value, about = '') {
  if (typeof value !== 'object' || value === null || Buffer.isBuffer(value)) return [];
  const name = NAME_FIELDS.map((field) => value[field]).find((each) => typeof each === 'string') ?? about;
  const own = REFUSALS.includes(value.errorCode) ? [`${name} ${value.errorCode}`] : [];
  return [...new Set([...own, ...Object.values(value).flatMap((inner) => refusalsIn(inner, name))])].sort();
}

function sortedBy(list, field) {
  return list.toSorted((a, b) => (a[field] < b[field] ? -1 : 1));
}
