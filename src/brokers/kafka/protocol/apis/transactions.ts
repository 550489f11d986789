/** Producer ids and transactions. ../schema.ts explains the notation. */
import { api } from '../schema.js';

export const InitProducerId = api({
  key: 22,
  name: 'InitProducerId',
  versions: [0, 6],
  flexible: 2,
  request: {
    transactionalId: 'string?',
    transactionTimeoutMs: 'int32',
    producerId: 'int64 3+ =-1',
    producerEpoch: 'int16 3+ =-1',
    enable2Pc: 'bool 6+',
    keepPreparedTxn: 'bool 6+',
  },
  response: {
    throttleTimeMs: 'int32',
    errorCode: 'int16',
    producerId: 'int64 =-1',
    producerEpoch: 'int16',
    ongoingTxnProducerId: 'int64 6+ =-1',
    ongoingTxnProducerEpoch: 'int16 6+ =-1',
  },
});

const TOPIC_RESULT = {
  name: 'string',
  resultsByPartition: ['[]', { partitionIndex: 'int32', partitionErrorCode: 'int16' }],
} as const;

export const AddPartitionsToTxn = api({
  key: 24,
  name: 'AddPartitionsToTxn',
  versions: [0, 5],
  flexible: 3,
  request: {
    transactions: [
      '[] 4+',
      {
        transactionalId: 'string',
        producerId: 'int64',
        producerEpoch: 'int16',
        verifyOnly: 'bool',
        topics: ['[]', { name: 'string', partitions: 'int32[]' }],
      },
    ],
    v3AndBelowTransactionalId: 'string 0-3',
    v3AndBelowProducerId: 'int64 0-3',
    v3AndBelowProducerEpoch: 'int16 0-3',
    v3AndBelowTopics: ['[] 0-3', { name: 'string', partitions: 'int32[]' }],
  },
  response: {
    throttleTimeMs: 'int32',
    errorCode: 'int16 4+',
    resultsByTransaction: [
      '[] 4+',
      {
        transactionalId: 'string',
        topicResults: ['[]', TOPIC_RESULT],
      },
    ],
    resultsByTopicV3AndBelow: ['[] 0-3', TOPIC_RESULT],
  },
});

export const AddOffsetsToTxn = api({
  key: 25,
  name: 'AddOffsetsToTxn',
  versions: [0, 4],
  flexible: 3,
  request: { transactionalId: 'string', producerId: 'int64', producerEpoch: 'int16', groupId: 'string' },
  response: { throttleTimeMs: 'int32', errorCode: 'int16' },
});

export const EndTxn = api({
  key: 26,
  name: 'EndTxn',
  versions: [0, 5],
  flexible: 3,
  request: { transactionalId: 'string', producerId: 'int64', producerEpoch: 'int16', committed: 'bool' },
  response: { throttleTimeMs: 'int32', errorCode: 'int16', producerId: 'int64 5+ =-1', producerEpoch: 'int16 5+ =-1' },
});

export const WriteTxnMarkers = api({
  key: 27,
  name: 'WriteTxnMarkers',
  versions: [0, 2],
  flexible: 1,
  request: {
    markers: [
      '[]',
      {
        producerId: 'int64',
        producerEpoch: 'int16',
        transactionResult: 'bool',
        topics: ['[]', { name: 'string', partitionIndexes: 'int32[]' }],
        coordinatorEpoch: 'int32',
        transactionVersion: 'int8 2+',
      },
    ],
  },
  response: {
    markers: [
      '[]',
      {
        producerId: 'int64',
        topics: ['[]', { name: 'string', partitions: ['[]', { partitionIndex: 'int32', errorCode: 'int16' }] }],
      },
    ],
  },
});

export const TxnOffsetCommit = api({
  key: 28,
  name: 'TxnOffsetCommit',
  versions: [0, 6],
  flexible: 3,
  keepsRepeats: true,
  request: {
    transactionalId: 'string',
    groupId: 'string',
    producerId: 'int64',
    producerEpoch: 'int16',
    generationIdOrMemberEpoch: 'int32 3+ =-1',
    memberId: 'string 3+',
    groupInstanceId: 'string? 3+ =null',
    topics: [
      '[]',
      {
        name: 'string 0-5',
        topicId: 'uuid 6+',
        partitions: [
          '[]',
          {
            partitionIndex: 'int32',
            committedOffset: 'int64',
            committedLeaderEpoch: 'int32 2+ =-1',
            committedMetadata: 'string?',
          },
        ],
      },
    ],
  },
  response: {
    throttleTimeMs: 'int32',
    topics: [
      '[]',
      { name: 'string 0-5', topicId: 'uuid 6+', partitions: ['[]', { partitionIndex: 'int32', errorCode: 'int16' }] },
    ],
  },
});

export const DescribeProducers = api({
  key: 61,
  name: 'DescribeProducers',
  versions: [0, 0],
  flexible: 0,
  request: { topics: ['[]', { name: 'string', partitionIndexes: 'int32[]' }] },
  response: {
    throttleTimeMs: 'int32',
    topics: [
      '[]',
      {
        name: 'string',
        partitions: [
          '[]',
          {
            partitionIndex: 'int32',
            errorCode: 'int16',
            errorMessage: 'string? =null',
            activeProducers: [
              '[]',
              {
                producerId: 'int64',
                producerEpoch: 'int32',
                lastSequence: 'int32 =-1',
                lastTimestamp: 'int64 =-1',
                coordinatorEpoch: 'int32',
                currentTxnStartOffset: 'int64 =-1',
              },
            ],
          },
        ],
      },
    ],
  },
});

export const DescribeTransactions = api({
  key: 65,
  name: 'DescribeTransactions',
  versions: [0, 0],
  flexible: 0,
  request: { transactionalIds: 'string[]' },
  response: {
    throttleTimeMs: 'int32',
    transactionStates: [
      '[]',
      {
        errorCode: 'int16',
        transactionalId: 'string',
        transactionState: 'string',
        transactionTimeoutMs: 'int32',
        transactionStartTimeMs: 'int64',
        producerId: 'int64',
        producerEpoch: 'int16',
        topics: ['[]', { topic: 'string', partitions: 'int32[]' }],
      },
    ],
  },
});

export const ListTransactions = api({
  key: 66,
  name: 'ListTransactions',
  versions: [0, 2],
  flexible: 0,
  request: {
    stateFilters: 'string[]',
    producerIdFilters: 'int64[]',
    durationFilter: 'int64 1+ =-1',
    transactionalIdPattern: 'string? 2+ =null',
  },
  response: {
    throttleTimeMs: 'int32',
    errorCode: 'int16',
    unknownStateFilters: 'string[]',
    transactionStates: ['[]', { transactionalId: 'string', producerId: 'int64', transactionState: 'string' }],
  },
});
