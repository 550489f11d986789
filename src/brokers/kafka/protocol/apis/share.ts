/** Share groups (KIP-932). ../schema.ts explains the notation. */
import { api } from '../schema.js';
import { ConsumerGroupHeartbeat, MEMBER_ASSIGNMENT } from './groups.js';

const OUTCOME = { errorCode: 'int16', errorMessage: 'string? =null' } as const;
const CURRENT_LEADER = ['{}', { leaderId: 'int32', leaderEpoch: 'int32' }] as const;
const NODE_ENDPOINTS = ['[]', { nodeId: 'int32', host: 'string', port: 'int32', rack: 'string? =null' }] as const;
const SESSION = { groupId: 'string? =null', memberId: 'string?', shareSessionEpoch: 'int32' } as const;
const ACKNOWLEDGED_TOPICS = [
  '[]',
  {
    topicId: 'uuid',
    partitions: [
      '[]',
      {
        partitionIndex: 'int32',
        acknowledgementBatches: ['[]', { firstOffset: 'int64', lastOffset: 'int64', acknowledgeTypes: 'int8[]' }],
      },
    ],
  },
] as const;

export const ShareGroupHeartbeat = api({
  key: 76,
  name: 'ShareGroupHeartbeat',
  versions: [1, 1],
  flexible: 0,
  request: {
    groupId: 'string',
    memberId: 'string',
    memberEpoch: 'int32',
    rackId: 'string? =null',
    subscribedTopicNames: 'string[]? =null',
  },
  response: ConsumerGroupHeartbeat.response,
});

export const ShareGroupDescribe = api({
  key: 77,
  name: 'ShareGroupDescribe',
  versions: [1, 1],
  flexible: 0,
  request: { groupIds: 'string[]', includeAuthorizedOperations: 'bool' },
  response: {
    throttleTimeMs: 'int32',
    groups: [
      '[]',
      {
        ...OUTCOME,
        groupId: 'string',
        groupState: 'string',
        groupEpoch: 'int32',
        assignmentEpoch: 'int32',
        assignorName: 'string',
        members: [
          '[]',
          {
            memberId: 'string',
            rackId: 'string? =null',
            memberEpoch: 'int32',
            clientId: 'string',
            clientHost: 'string',
            subscribedTopicNames: 'string[]',
            assignment: MEMBER_ASSIGNMENT,
          },
        ],
        authorizedOperations: 'int32 =-2147483648',
      },
    ],
  },
});

export const ShareFetch = api({
  key: 78,
  name: 'ShareFetch',
  versions: [1, 2],
  flexible: 0,
  keepsRepeats: true,
  request: {
    ...SESSION,
    maxWaitMs: 'int32',
    minBytes: 'int32',
    maxBytes: 'int32 =2147483647',
    maxRecords: 'int32',
    batchSize: 'int32',
    shareAcquireMode: 'int8 2+',
    isRenewAck: 'bool 2+',
    topics: ACKNOWLEDGED_TOPICS,
    forgottenTopicsData: ['[]', { topicId: 'uuid', partitions: 'int32[]' }],
  },
  response: {
    throttleTimeMs: 'int32',
    ...OUTCOME,
    acquisitionLockTimeoutMs: 'int32',
    responses: [
      '[]',
      {
        topicId: 'uuid',
        partitions: [
          '[]',
          {
            partitionIndex: 'int32',
            ...OUTCOME,
            acknowledgeErrorCode: 'int16',
            acknowledgeErrorMessage: 'string? =null',
            currentLeader: CURRENT_LEADER,
            records: 'records',
            acquiredRecords: ['[]', { firstOffset: 'int64', lastOffset: 'int64', deliveryCount: 'int16' }],
          },
        ],
      },
    ],
    nodeEndpoints: NODE_ENDPOINTS,
  },
});

export const ShareAcknowledge = api({
  key: 79,
  name: 'ShareAcknowledge',
  versions: [1, 2],
  flexible: 0,
  keepsRepeats: true,
  request: { ...SESSION, isRenewAck: 'bool 2+', topics: ACKNOWLEDGED_TOPICS },
  response: {
    throttleTimeMs: 'int32',
    ...OUTCOME,
    acquisitionLockTimeoutMs: 'int32 2+',
    responses: [
      '[]',
      { topicId: 'uuid', partitions: ['[]', { partitionIndex: 'int32', ...OUTCOME, currentLeader: CURRENT_LEADER }] },
    ],
    nodeEndpoints: NODE_ENDPOINTS,
  },
});

export const DescribeShareGroupOffsets = api({
  key: 90,
  name: 'DescribeShareGroupOffsets',
  versions: [0, 1],
  flexible: 0,
  request: { groups: ['[]', { groupId: 'string', topics: ['[]?', { topicName: 'string', partitions: 'int32[]' }] }] },
  response: {
    throttleTimeMs: 'int32',
    groups: [
      '[]',
      {
        groupId: 'string',
        topics: [
          '[]',
          {
            topicName: 'string',
            topicId: 'uuid',
            partitions: [
              '[]',
              { partitionIndex: 'int32', startOffset: 'int64', leaderEpoch: 'int32', lag: 'int64 1+ =-1', ...OUTCOME },
            ],
          },
        ],
        ...OUTCOME,
      },
    ],
  },
});

export const AlterShareGroupOffsets = api({
  key: 91,
  name: 'AlterShareGroupOffsets',
  versions: [0, 0],
  flexible: 0,
  request: {
    groupId: 'string',
    topics: ['[]', { topicName: 'string', partitions: ['[]', { partitionIndex: 'int32', startOffset: 'int64' }] }],
  },
  response: {
    throttleTimeMs: 'int32',
    ...OUTCOME,
    responses: [
      '[]',
      { topicName: 'string', topicId: 'uuid', partitions: ['[]', { partitionIndex: 'int32', ...OUTCOME }] },
    ],
  },
});

export const DeleteShareGroupOffsets = api({
  key: 92,
  name: 'DeleteShareGroupOffsets',
  versions: [0, 0],
  flexible: 0,
  request: { groupId: 'string', topics: ['[]', { topicName: 'string' }] },
  response: {
    throttleTimeMs: 'int32',
    ...OUTCOME,
    responses: ['[]', { topicName: 'string', topicId: 'uuid', ...OUTCOME }],
  },
});
