/** Consumer groups, classic and KIP-848, and committed offsets. ../schema.ts explains the notation. */
import { api } from '../schema.js';

export const FindCoordinator = api({
  key: 10,
  name: 'FindCoordinator',
  versions: [0, 6],
  flexible: 3,
  request: { key: 'string 0-3', keyType: 'int8 1+', coordinatorKeys: 'string[] 4+' },
  response: {
    throttleTimeMs: 'int32 1+',
    errorCode: 'int16 0-3',
    errorMessage: 'string? 1-3',
    nodeId: 'int32 0-3',
    host: 'string 0-3',
    port: 'int32 0-3',
    coordinators: [
      '[] 4+',
      { key: 'string', nodeId: 'int32', host: 'string', port: 'int32', errorCode: 'int16', errorMessage: 'string?' },
    ],
  },
});

export const JoinGroup = api({
  key: 11,
  name: 'JoinGroup',
  versions: [0, 9],
  flexible: 6,
  keepsRepeats: true,
  request: {
    groupId: 'string',
    sessionTimeoutMs: 'int32',
    rebalanceTimeoutMs: 'int32 1+ =-1',
    memberId: 'string',
    groupInstanceId: 'string? 5+ =null',
    protocolType: 'string',
    protocols: ['[]', { name: 'string', metadata: 'bytes' }],
    reason: 'string? 8+ =null',
  },
  response: {
    throttleTimeMs: 'int32 2+',
    errorCode: 'int16',
    generationId: 'int32 =-1',
    protocolType: 'string? 7+ =null',
    protocolName: 'string? null:7+',
    leader: 'string',
    skipAssignment: 'bool 9+',
    memberId: 'string',
    members: ['[]', { memberId: 'string', groupInstanceId: 'string? 5+ =null', metadata: 'bytes' }],
  },
});

export const SyncGroup = api({
  key: 14,
  name: 'SyncGroup',
  versions: [0, 5],
  flexible: 4,
  keepsRepeats: true,
  request: {
    groupId: 'string',
    generationId: 'int32',
    memberId: 'string',
    groupInstanceId: 'string? 3+ =null',
    protocolType: 'string? 5+ =null',
    protocolName: 'string? 5+ =null',
    assignments: ['[]', { memberId: 'string', assignment: 'bytes' }],
  },
  response: {
    throttleTimeMs: 'int32 1+',
    errorCode: 'int16',
    protocolType: 'string? 5+ =null',
    protocolName: 'string? 5+ =null',
    assignment: 'bytes',
  },
});

export const Heartbeat = api({
  key: 12,
  name: 'Heartbeat',
  versions: [0, 4],
  flexible: 4,
  request: { groupId: 'string', generationId: 'int32', memberId: 'string', groupInstanceId: 'string? 3+ =null' },
  response: { throttleTimeMs: 'int32 1+', errorCode: 'int16' },
});

export const LeaveGroup = api({
  key: 13,
  name: 'LeaveGroup',
  versions: [0, 5],
  flexible: 4,
  keepsRepeats: true,
  request: {
    groupId: 'string',
    memberId: 'string 0-2',
    members: ['[] 3+', { memberId: 'string', groupInstanceId: 'string? =null', reason: 'string? 5+ =null' }],
  },
  response: {
    throttleTimeMs: 'int32 1+',
    errorCode: 'int16',
    members: ['[] 3+', { memberId: 'string', groupInstanceId: 'string?', errorCode: 'int16' }],
  },
});

export const OffsetCommit = api({
  key: 8,
  name: 'OffsetCommit',
  versions: [0, 10],
  flexible: 8,
  keepsRepeats: true,
  request: {
    groupId: 'string',
    generationIdOrMemberEpoch: 'int32 1+ =-1',
    memberId: 'string 1+',
    groupInstanceId: 'string? 7+ =null',
    retentionTimeMs: 'int64 2-4 =-1',
    topics: [
      '[]',
      {
        name: 'string 0-9',
        topicId: 'uuid 10+',
        partitions: [
          '[]',
          {
            partitionIndex: 'int32',
            committedOffset: 'int64',
            committedLeaderEpoch: 'int32 6+ =-1',
            committedMetadata: 'string?',
          },
        ],
      },
    ],
  },
  response: {
    throttleTimeMs: 'int32 3+',
    topics: [
      '[]',
      { name: 'string 0-9', topicId: 'uuid 10+', partitions: ['[]', { partitionIndex: 'int32', errorCode: 'int16' }] },
    ],
  },
});

export const OffsetFetch = api({
  key: 9,
  name: 'OffsetFetch',
  versions: [0, 10],
  flexible: 6,
  request: {
    groupId: 'string 0-7',
    topics: ['[]? 0-7 null:2+', { name: 'string', partitionIndexes: 'int32[]' }],
    groups: [
      '[] 8+',
      {
        groupId: 'string',
        memberId: 'string? 9+ =null',
        memberEpoch: 'int32 9+ =-1',
        topics: ['[]?', { name: 'string 8-9', topicId: 'uuid 10+', partitionIndexes: 'int32[]' }],
      },
    ],
    requireStable: 'bool 7+',
  },
  response: {
    throttleTimeMs: 'int32 3+',
    topics: [
      '[] 0-7',
      {
        name: 'string',
        partitions: [
          '[]',
          {
            partitionIndex: 'int32',
            committedOffset: 'int64',
            committedLeaderEpoch: 'int32 5-7 =-1',
            metadata: 'string?',
            errorCode: 'int16',
          },
        ],
      },
    ],
    errorCode: 'int16 2-7',
    groups: [
      '[] 8+',
      {
        groupId: 'string',
        topics: [
          '[]',
          {
            name: 'string 8-9',
            topicId: 'uuid 10+',
            partitions: [
              '[]',
              {
                partitionIndex: 'int32',
                committedOffset: 'int64',
                committedLeaderEpoch: 'int32 =-1',
                metadata: 'string?',
                errorCode: 'int16',
              },
            ],
          },
        ],
        errorCode: 'int16',
      },
    ],
  },
});

export const OffsetDelete = api({
  key: 47,
  name: 'OffsetDelete',
  versions: [0, 0],
  flexible: Infinity,
  request: { groupId: 'string', topics: ['[]', { name: 'string', partitions: ['[]', { partitionIndex: 'int32' }] }] },
  response: {
    errorCode: 'int16',
    throttleTimeMs: 'int32',
    topics: ['[]', { name: 'string', partitions: ['[]', { partitionIndex: 'int32', errorCode: 'int16' }] }],
  },
});

export const DescribeGroups = api({
  key: 15,
  name: 'DescribeGroups',
  versions: [0, 6],
  flexible: 5,
  request: { groups: 'string[]', includeAuthorizedOperations: 'bool 3+' },
  response: {
    throttleTimeMs: 'int32 1+',
    groups: [
      '[]',
      {
        errorCode: 'int16',
        errorMessage: 'string? 6+ =null',
        groupId: 'string',
        groupState: 'string',
        protocolType: 'string',
        protocolData: 'string',
        members: [
          '[]',
          {
            memberId: 'string',
            groupInstanceId: 'string? 4+ =null',
            clientId: 'string',
            clientHost: 'string',
            memberMetadata: 'bytes',
            memberAssignment: 'bytes',
          },
        ],
        authorizedOperations: 'int32 3+ =-2147483648',
      },
    ],
  },
});

export const ListGroups = api({
  key: 16,
  name: 'ListGroups',
  versions: [0, 5],
  flexible: 3,
  request: { statesFilter: 'string[] 4+', typesFilter: 'string[] 5+' },
  response: {
    throttleTimeMs: 'int32 1+',
    errorCode: 'int16',
    groups: ['[]', { groupId: 'string', protocolType: 'string', groupState: 'string 4+', groupType: 'string 5+' }],
  },
});

export const DeleteGroups = api({
  key: 42,
  name: 'DeleteGroups',
  versions: [0, 3],
  flexible: 2,
  request: { groupsNames: 'string[]' },
  response: {
    throttleTimeMs: 'int32',
    results: ['[]', { groupId: 'string', errorCode: 'int16', errorMessage: 'string? 3+ =null' }],
  },
});

export const ConsumerGroupHeartbeat = api({
  key: 68,
  name: 'ConsumerGroupHeartbeat',
  versions: [0, 1],
  flexible: 0,
  request: {
    groupId: 'string',
    memberId: 'string',
    memberEpoch: 'int32',
    instanceId: 'string? =null',
    rackId: 'string? =null',
    rebalanceTimeoutMs: 'int32 =-1',
    subscribedTopicNames: 'string[]? =null',
    subscribedTopicRegex: 'string? 1+ =null',
    serverAssignor: 'string? =null',
    topicPartitions: ['[]? =null', { topicId: 'uuid', partitions: 'int32[]' }],
  },
  response: {
    throttleTimeMs: 'int32',
    errorCode: 'int16',
    errorMessage: 'string? =null',
    memberId: 'string? =null',
    memberEpoch: 'int32',
    heartbeatIntervalMs: 'int32',
    assignment: ['{}? =null', { topicPartitions: ['[]', { topicId: 'uuid', partitions: 'int32[]' }] }],
  },
});

export const MEMBER_ASSIGNMENT = [
  '{}',
  { topicPartitions: ['[]', { topicId: 'uuid', topicName: 'string', partitions: 'int32[]' }] },
] as const;

export const ConsumerGroupDescribe = api({
  key: 69,
  name: 'ConsumerGroupDescribe',
  versions: [0, 1],
  flexible: 0,
  request: { groupIds: 'string[]', includeAuthorizedOperations: 'bool' },
  response: {
    throttleTimeMs: 'int32',
    groups: [
      '[]',
      {
        errorCode: 'int16',
        errorMessage: 'string? =null',
        groupId: 'string',
        groupState: 'string',
        groupEpoch: 'int32',
        assignmentEpoch: 'int32',
        assignorName: 'string',
        members: [
          '[]',
          {
            memberId: 'string',
            instanceId: 'string? =null',
            rackId: 'string? =null',
            memberEpoch: 'int32',
            clientId: 'string',
            clientHost: 'string',
            subscribedTopicNames: 'string[]',
            subscribedTopicRegex: 'string? =null',
            assignment: MEMBER_ASSIGNMENT,
            targetAssignment: MEMBER_ASSIGNMENT,
            memberType: 'int8 1+ =-1',
          },
        ],
        authorizedOperations: 'int32 =-2147483648',
      },
    ],
  },
});

/** A classic consumer's subscription. It has versions 0 to 3, is never flexible, and follows an int16 with the version. */
export const ConsumerProtocolSubscription = {
  topics: 'string[]',
  userData: 'bytes? =null',
  ownedPartitions: ['[] 1+', { topic: 'string', partitions: 'int32[]' }],
  generationId: 'int32 2+ =-1',
  rackId: 'string? 3+ =null',
} as const;

/** A classic consumer's assignment. It has versions 0 to 3, is never flexible, and follows an int16 with the version. */
export const ConsumerProtocolAssignment = {
  assignedPartitions: ['[]', { topic: 'string', partitions: 'int32[]' }],
  userData: 'bytes? =null',
} as const;
