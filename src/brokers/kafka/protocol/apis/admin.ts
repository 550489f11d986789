/** Topics, configs, log directories, leaders and replicas. ../schema.ts explains the notation. */
import { api } from '../schema.js';

export const CreateTopics = api({
  key: 19,
  name: 'CreateTopics',
  versions: [0, 7],
  flexible: 5,
  keepsRepeats: true,
  request: {
    topics: [
      '[]',
      {
        name: 'string',
        numPartitions: 'int32',
        replicationFactor: 'int16',
        assignments: ['[]', { partitionIndex: 'int32', brokerIds: 'int32[]' }],
        configs: ['[]', { name: 'string', value: 'string?' }],
      },
    ],
    timeoutMs: 'int32 =60000',
    validateOnly: 'bool 1+',
  },
  response: {
    throttleTimeMs: 'int32 2+',
    topics: [
      '[]',
      {
        name: 'string',
        topicId: 'uuid 7+',
        errorCode: 'int16',
        errorMessage: 'string? 1+',
        topicConfigErrorCode: 'int16 5+ tag:0',
        numPartitions: 'int32 5+ =-1',
        replicationFactor: 'int16 5+ =-1',
        configs: [
          '[]? 5+',
          { name: 'string', value: 'string?', readOnly: 'bool', configSource: 'int8 =-1', isSensitive: 'bool' },
        ],
      },
    ],
  },
});

export const DeleteTopics = api({
  key: 20,
  name: 'DeleteTopics',
  versions: [0, 6],
  flexible: 4,
  keepsRepeats: true,
  request: {
    topics: ['[] 6+', { name: 'string? =null', topicId: 'uuid' }],
    topicNames: 'string[] 0-5',
    timeoutMs: 'int32',
  },
  response: {
    throttleTimeMs: 'int32 1+',
    responses: [
      '[]',
      { name: 'string? null:6+', topicId: 'uuid 6+', errorCode: 'int16', errorMessage: 'string? 5+ =null' },
    ],
  },
});

export const CreatePartitions = api({
  key: 37,
  name: 'CreatePartitions',
  versions: [0, 3],
  flexible: 2,
  keepsRepeats: true,
  request: {
    topics: ['[]', { name: 'string', count: 'int32', assignments: ['[]?', { brokerIds: 'int32[]' }] }],
    timeoutMs: 'int32',
    validateOnly: 'bool',
  },
  response: {
    throttleTimeMs: 'int32',
    results: ['[]', { name: 'string', errorCode: 'int16', errorMessage: 'string? =null' }],
  },
});

export const DeleteRecords = api({
  key: 21,
  name: 'DeleteRecords',
  versions: [0, 2],
  flexible: 2,
  request: {
    topics: ['[]', { name: 'string', partitions: ['[]', { partitionIndex: 'int32', offset: 'int64' }] }],
    timeoutMs: 'int32',
  },
  response: {
    throttleTimeMs: 'int32',
    topics: [
      '[]',
      { name: 'string', partitions: ['[]', { partitionIndex: 'int32', lowWatermark: 'int64', errorCode: 'int16' }] },
    ],
  },
});

export const DescribeConfigs = api({
  key: 32,
  name: 'DescribeConfigs',
  versions: [0, 4],
  flexible: 4,
  keepsRepeats: true,
  request: {
    resources: ['[]', { resourceType: 'int8', resourceName: 'string', configurationKeys: 'string[]?' }],
    includeSynonyms: 'bool 1+',
    includeDocumentation: 'bool 3+',
  },
  response: {
    throttleTimeMs: 'int32',
    results: [
      '[]',
      {
        errorCode: 'int16',
        errorMessage: 'string?',
        resourceType: 'int8',
        resourceName: 'string',
        configs: [
          '[]',
          {
            name: 'string',
            value: 'string?',
            readOnly: 'bool',
            configSource: 'int8 1+ =-1',
            isSensitive: 'bool',
            synonyms: ['[] 1+', { name: 'string', value: 'string?', source: 'int8' }],
            configType: 'int8 3+',
            documentation: 'string? 3+',
          },
        ],
      },
    ],
  },
});

export const AlterConfigs = api({
  key: 33,
  name: 'AlterConfigs',
  versions: [0, 2],
  flexible: 2,
  keepsRepeats: true,
  request: {
    resources: [
      '[]',
      { resourceType: 'int8', resourceName: 'string', configs: ['[]', { name: 'string', value: 'string?' }] },
    ],
    validateOnly: 'bool',
  },
  response: {
    throttleTimeMs: 'int32',
    responses: ['[]', { errorCode: 'int16', errorMessage: 'string?', resourceType: 'int8', resourceName: 'string' }],
  },
});

export const IncrementalAlterConfigs = api({
  key: 44,
  name: 'IncrementalAlterConfigs',
  versions: [0, 1],
  flexible: 1,
  keepsRepeats: true,
  request: {
    resources: [
      '[]',
      {
        resourceType: 'int8',
        resourceName: 'string',
        configs: ['[]', { name: 'string', configOperation: 'int8', value: 'string?' }],
      },
    ],
    validateOnly: 'bool',
  },
  response: AlterConfigs.response,
});

export const ListConfigResources = api({
  key: 74,
  name: 'ListConfigResources',
  versions: [0, 1],
  flexible: 0,
  request: { resourceTypes: 'int8[] 1+' },
  response: {
    throttleTimeMs: 'int32',
    errorCode: 'int16',
    configResources: ['[]', { resourceName: 'string', resourceType: 'int8 1+ =16' }],
  },
});

export const DescribeLogDirs = api({
  key: 35,
  name: 'DescribeLogDirs',
  versions: [0, 5],
  flexible: 2,
  request: { topics: ['[]?', { topic: 'string', partitions: 'int32[]' }] },
  response: {
    throttleTimeMs: 'int32',
    errorCode: 'int16 3+',
    results: [
      '[]',
      {
        errorCode: 'int16',
        logDir: 'string',
        topics: [
          '[]',
          {
            name: 'string',
            partitions: [
              '[]',
              { partitionIndex: 'int32', partitionSize: 'int64', offsetLag: 'int64', isFutureKey: 'bool' },
            ],
          },
        ],
        totalBytes: 'int64 4+ =-1',
        usableBytes: 'int64 4+ =-1',
        isCordoned: 'bool 5+',
      },
    ],
  },
});

export const ElectLeaders = api({
  key: 43,
  name: 'ElectLeaders',
  versions: [0, 2],
  flexible: 2,
  request: {
    electionType: 'int8 1+',
    topicPartitions: ['[]?', { topic: 'string', partitions: 'int32[]' }],
    timeoutMs: 'int32 =60000',
  },
  response: {
    throttleTimeMs: 'int32',
    errorCode: 'int16 1+',
    replicaElectionResults: [
      '[]',
      {
        topic: 'string',
        partitionResult: ['[]', { partitionId: 'int32', errorCode: 'int16', errorMessage: 'string?' }],
      },
    ],
  },
});

export const AlterPartitionReassignments = api({
  key: 45,
  name: 'AlterPartitionReassignments',
  versions: [0, 1],
  flexible: 0,
  keepsRepeats: true,
  request: {
    timeoutMs: 'int32 =60000',
    allowReplicationFactorChange: 'bool 1+ =true',
    topics: ['[]', { name: 'string', partitions: ['[]', { partitionIndex: 'int32', replicas: 'int32[]? =null' }] }],
  },
  response: {
    throttleTimeMs: 'int32',
    allowReplicationFactorChange: 'bool 1+ =true',
    errorCode: 'int16',
    errorMessage: 'string?',
    responses: [
      '[]',
      { name: 'string', partitions: ['[]', { partitionIndex: 'int32', errorCode: 'int16', errorMessage: 'string?' }] },
    ],
  },
});

export const ListPartitionReassignments = api({
  key: 46,
  name: 'ListPartitionReassignments',
  versions: [0, 0],
  flexible: 0,
  request: { timeoutMs: 'int32 =60000', topics: ['[]? =null', { name: 'string', partitionIndexes: 'int32[]' }] },
  response: {
    throttleTimeMs: 'int32',
    errorCode: 'int16',
    errorMessage: 'string?',
    topics: [
      '[]',
      {
        name: 'string',
        partitions: [
          '[]',
          { partitionIndex: 'int32', replicas: 'int32[]', addingReplicas: 'int32[]', removingReplicas: 'int32[]' },
        ],
      },
    ],
  },
});
