/** Discovery: versions, nodes and topics. ../schema.ts explains the notation. */
import { api } from '../schema.js';

export const ApiVersions = api({
  key: 18,
  name: 'ApiVersions',
  versions: [0, 5],
  flexible: 3,
  request: {
    clientSoftwareName: 'string 3+',
    clientSoftwareVersion: 'string 3+',
    clusterId: 'string? 5+ =null',
    nodeId: 'int32 5+ =-1',
  },
  response: {
    errorCode: 'int16',
    apiKeys: ['[]', { apiKey: 'int16', minVersion: 'int16', maxVersion: 'int16' }],
    throttleTimeMs: 'int32 1+',
    supportedFeatures: ['[] 3+ tag:0', { name: 'string', minVersion: 'int16', maxVersion: 'int16' }],
    finalizedFeaturesEpoch: 'int64 3+ tag:1 =-1',
    finalizedFeatures: ['[] 3+ tag:2', { name: 'string', maxVersionLevel: 'int16', minVersionLevel: 'int16' }],
    zkMigrationReady: 'bool 3+ tag:3',
  },
});

export const Metadata = api({
  key: 3,
  name: 'Metadata',
  versions: [0, 13],
  flexible: 9,
  request: {
    topics: ['[]? null:1+', { topicId: 'uuid 10+', name: 'string? null:10+' }],
    allowAutoTopicCreation: 'bool 4+ =true',
    includeClusterAuthorizedOperations: 'bool 8-10',
    includeTopicAuthorizedOperations: 'bool 8+',
  },
  response: {
    throttleTimeMs: 'int32 3+',
    brokers: ['[]', { nodeId: 'int32', host: 'string', port: 'int32', rack: 'string? 1+ =null' }],
    clusterId: 'string? 2+ =null',
    controllerId: 'int32 1+ =-1',
    topics: [
      '[]',
      {
        errorCode: 'int16',
        name: 'string? null:12+',
        topicId: 'uuid 10+',
        isInternal: 'bool 1+',
        partitions: [
          '[]',
          {
            errorCode: 'int16',
            partitionIndex: 'int32',
            leaderId: 'int32',
            leaderEpoch: 'int32 7+ =-1',
            replicaNodes: 'int32[]',
            isrNodes: 'int32[]',
            offlineReplicas: 'int32[] 5+',
          },
        ],
        topicAuthorizedOperations: 'int32 8+ =-2147483648',
      },
    ],
    clusterAuthorizedOperations: 'int32 8-10 =-2147483648',
    errorCode: 'int16 13+',
  },
});

export const DescribeCluster = api({
  key: 60,
  name: 'DescribeCluster',
  versions: [0, 2],
  flexible: 0,
  request: { includeClusterAuthorizedOperations: 'bool', endpointType: 'int8 1+ =1', includeFencedBrokers: 'bool 2+' },
  response: {
    throttleTimeMs: 'int32',
    errorCode: 'int16',
    errorMessage: 'string? =null',
    endpointType: 'int8 1+ =1',
    clusterId: 'string',
    controllerId: 'int32 =-1',
    brokers: ['[]', { brokerId: 'int32', host: 'string', port: 'int32', rack: 'string? =null', isFenced: 'bool 2+' }],
    clusterAuthorizedOperations: 'int32 =-2147483648',
  },
});

export const DescribeTopicPartitions = api({
  key: 75,
  name: 'DescribeTopicPartitions',
  versions: [0, 0],
  flexible: 0,
  request: {
    topics: ['[]', { name: 'string' }],
    responsePartitionLimit: 'int32 =2000',
    cursor: ['{}? =null', { topicName: 'string', partitionIndex: 'int32' }],
  },
  response: {
    throttleTimeMs: 'int32',
    topics: [
      '[]',
      {
        errorCode: 'int16',
        name: 'string?',
        topicId: 'uuid',
        isInternal: 'bool',
        partitions: [
          '[]',
          {
            errorCode: 'int16',
            partitionIndex: 'int32',
            leaderId: 'int32',
            leaderEpoch: 'int32 =-1',
            replicaNodes: 'int32[]',
            isrNodes: 'int32[]',
            eligibleLeaderReplicas: 'int32[]? =null',
            lastKnownElr: 'int32[]? =null',
            offlineReplicas: 'int32[]',
          },
        ],
        topicAuthorizedOperations: 'int32 =-2147483648',
      },
    ],
    nextCursor: ['{}? =null', { topicName: 'string', partitionIndex: 'int32' }],
  },
});

const REPLICA_STATE = {
  replicaId: 'int32',
  replicaDirectoryId: 'uuid 2+',
  logEndOffset: 'int64',
  lastFetchTimestamp: 'int64 1+ =-1',
  lastCaughtUpTimestamp: 'int64 1+ =-1',
} as const;

export const DescribeQuorum = api({
  key: 55,
  name: 'DescribeQuorum',
  versions: [0, 2],
  flexible: 0,
  request: { topics: ['[]', { topicName: 'string', partitions: ['[]', { partitionIndex: 'int32' }] }] },
  response: {
    errorCode: 'int16',
    errorMessage: 'string? 2+',
    topics: [
      '[]',
      {
        topicName: 'string',
        partitions: [
          '[]',
          {
            partitionIndex: 'int32',
            errorCode: 'int16',
            errorMessage: 'string? 2+',
            leaderId: 'int32',
            leaderEpoch: 'int32',
            highWatermark: 'int64',
            currentVoters: ['[]', REPLICA_STATE],
            observers: ['[]', REPLICA_STATE],
          },
        ],
      },
    ],
    nodes: ['[] 2+', { nodeId: 'int32', listeners: ['[]', { name: 'string', host: 'string', port: 'uint16' }] }],
  },
});
