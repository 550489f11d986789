/**
 * Validates request headers field by field. A malformed header is a PROTOCOL_ERROR, which closes the connection. A well-formed
 * but invalid value, such as a negative offset, is an INVALID_ARGUMENT for that request alone.
 */
import { VarveError } from '../../errors/errors.js';
import { unpackHeader } from '../../rpc/frame.js';
import { readPlace } from '../../rpc/pages.js';
import type {
  AllowUncleanRecoveryHeader,
  AssignReplicasHeader,
  BadBatchesHeader,
  CommitPositionsHeader,
  DeleteRecordsHeader,
  DescribeReplicaHeader,
  EndOfEpochHeader,
  EndTransactionHeader,
  FetchHeader,
  FetchManyHeader,
  HeartbeatHeader,
  ListLogsHeader,
  ListOffsetsHeader,
  ListPositionsHeader,
  LostBatchesHeader,
  MetadataHeader,
  ProduceHeader,
  ReadLogHeader,
  StatusHeader,
  TransferLeadershipHeader,
} from '../../rpc/protocol.js';
import { MAX_TOPIC_LENGTH } from '../../conventions/topic-name.js';
import { MAX_NEW_READS } from '../../rpc/protocol.js';

const MAX_PARTS = 4096;
/** Limit for group names, owners and topic ids. */
const MAX_NAME_LENGTH = 200;

export function produceHeader(bytes: Buffer): ProduceHeader {
  const header = unpackHeader(bytes);
  const [acks, timeoutMs, parts] = header;
  if ((acks !== 0 && acks !== 1 && acks !== -1) || !isCount(timeoutMs) || !Array.isArray(parts)) {
    throw wrongShape('produce');
  }
  if (parts.length === 0 || parts.length > MAX_PARTS) throw wrongShape('produce');
  for (const part of parts as unknown[]) {
    if (!Array.isArray(part)) throw wrongShape('produce');
    const [topic, partition, byteLength, topicId, epoch = 0, expectedOffset = 0] = part as unknown[];
    if (typeof topic !== 'string' || !isCount(partition) || !isCount(byteLength)) throw wrongShape('produce');
    if ((topicId !== undefined && typeof topicId !== 'string') || !isCount(epoch)) throw wrongShape('produce');
    if (!Number.isSafeInteger(expectedOffset)) throw wrongShape('produce');
  }
  return header as ProduceHeader;
}

export function fetchHeader(bytes: Buffer): FetchHeader {
  const header = unpackHeader(bytes);
  const [topic, partition, offset, maxBytes, minBytes, maxWaitMs, topicId, isolation = 'read_uncommitted'] = header;
  if (typeof topic !== 'string' || !isCount(partition) || !isCount(maxBytes) || !isCount(minBytes)) {
    throw wrongShape('fetch');
  }
  if (!Number.isSafeInteger(offset) || !isCount(maxWaitMs) || !isIsolation(isolation)) throw wrongShape('fetch');
  if (topicId !== undefined && typeof topicId !== 'string') throw wrongShape('fetch');
  return header as FetchHeader;
}

export function fetchManyHeader(bytes: Buffer): FetchManyHeader {
  const header = unpackHeader(bytes);
  const [isolation, maxBytes, minBytes, maxWaitMs, reads] = header;
  const isRead = (read: unknown): boolean =>
    Array.isArray(read) && isCount(read[0]) && isPartition(read[1], read[2], read[4]) && Number.isSafeInteger(read[3]);
  if (!isIsolation(isolation) || ![maxBytes, minBytes, maxWaitMs].every(isCount)) throw wrongShape('fetch');
  if (!Array.isArray(reads) || reads.length > MAX_NEW_READS || !reads.every(isRead)) throw wrongShape('fetch');
  return header as FetchManyHeader;
}

/** Parses an EndTransaction header. The transaction marker's fields are validated later, by the partition. */
export function endTransactionHeader(bytes: Buffer): EndTransactionHeader {
  const header = unpackHeader(bytes);
  const [topic, partition, topicId, epoch] = header;
  if (!isPartition(topic, partition, topicId) || !isCount(epoch)) throw wrongShape('end-transaction');
  return header as EndTransactionHeader;
}

export function metadataHeader(bytes: Buffer): MetadataHeader {
  const header = unpackHeader(bytes);
  const [topics] = header;
  const isList = Array.isArray(topics) && topics.every((topic) => typeof topic === 'string');
  if (topics !== null && !isList) throw wrongShape('metadata');
  return [topics === null ? null : [...new Set(topics as string[])], readPlace(header[1])];
}

export function statusHeader(bytes: Buffer): StatusHeader {
  const header = unpackHeader(bytes);
  const [next] = header;
  const isPlace = Array.isArray(next) && typeof next[0] === 'string' && isCount(next[1]);
  if (next !== undefined && !isPlace) throw wrongShape('status');
  return header as StatusHeader;
}

export function listOffsetsHeader(bytes: Buffer): ListOffsetsHeader {
  const header = unpackHeader(bytes);
  const [topic, partition, timestamp, topicId, isolation = 'read_uncommitted'] = header;
  if (!isPartition(topic, partition, topicId) || !Number.isSafeInteger(timestamp) || !isIsolation(isolation)) {
    throw wrongShape('list-offsets');
  }
  return header as ListOffsetsHeader;
}

export function deleteRecordsHeader(bytes: Buffer): DeleteRecordsHeader {
  const header = unpackHeader(bytes);
  const [topic, partition, beforeOffset, topicId] = header;
  if (!isPartition(topic, partition, topicId) || !Number.isSafeInteger(beforeOffset)) {
    throw wrongShape('delete-records');
  }
  return header as DeleteRecordsHeader;
}

export function lostBatchesHeader(bytes: Buffer): LostBatchesHeader {
  const header = unpackHeader(bytes);
  const [topicId, partition, offset, end, isAny] = header;
  if (typeof topicId !== 'string' || !isCount(partition) || !isCount(offset) || !isCount(end) || end <= offset) {
    throw wrongShape('lost-batches');
  }
  if (typeof isAny !== 'boolean') throw wrongShape('lost-batches');
  return header as LostBatchesHeader;
}

export function badBatchesHeader(bytes: Buffer): BadBatchesHeader {
  const header = unpackHeader(bytes);
  const [topicId, partition, offset] = header;
  if (typeof topicId !== 'string' || !isCount(partition) || !isCount(offset)) throw wrongShape('bad-batches');
  return header as BadBatchesHeader;
}

export function heartbeatHeader(bytes: Buffer): HeartbeatHeader {
  const header = unpackHeader(bytes);
  const [number, answered, ...rest] = header;
  const areGroups = rest.slice(0, 4).every((list) => Array.isArray(list) && list.every(isGroup));
  const isWhole = rest.length <= 4 || (rest.length === 5 && isWatch(rest[4]));
  if (!isCount(number) || !isCount(answered) || !isWhole || !areGroups) throw wrongShape('heartbeat');
  return header as HeartbeatHeader;
}

function isWatch(value: unknown): boolean {
  return Array.isArray(value) && typeof value[0] === 'boolean' && Array.isArray(value[1]) && value[1].every(isCount);
}

export function confirmTermHeader(bytes: Buffer): [topicId: string, partition: number] {
  const [topicId, partition] = unpackHeader(bytes);
  if (typeof topicId !== 'string' || !isCount(partition)) throw wrongShape('confirm-term');
  return [topicId, partition];
}

/** Whether the value names a Raft group: [topic id, partition], with or without a term. */
function isGroup(value: unknown): boolean {
  return Array.isArray(value) && typeof value[0] === 'string' && value.slice(1).every(isCount);
}

export function listLogsHeader(bytes: Buffer): ListLogsHeader {
  const [after] = unpackHeader(bytes);
  if (typeof after !== 'string') throw wrongShape('list-logs');
  return [after];
}

/** Parses a ReadLog header, or a LogBounds header, which has only the first three fields. */
export function readLogHeader(bytes: Buffer): ReadLogHeader {
  const header = unpackHeader(bytes);
  const [topic, partition, topicId, offset = 0, previousEpoch = -1] = header;
  if (!isPartition(topic, partition, topicId) || !isCount(offset) || !isCountOrNone(previousEpoch)) {
    throw wrongShape('read-log');
  }
  return [topic, partition, topicId, offset, previousEpoch] as ReadLogHeader;
}

export function restoreLogHeader(
  bytes: Buffer,
): [topic: string, partition: number, topicId: string, migration: unknown] {
  const [topic, partition, topicId, migration] = unpackHeader(bytes);
  if (!isPartition(topic, partition, topicId)) throw wrongShape('restore-log');
  return [topic as string, partition as number, topicId as string, migration];
}

export function describeReplicaHeader(bytes: Buffer): DescribeReplicaHeader {
  const header = unpackHeader(bytes);
  const [topic, partition] = header;
  if (typeof topic !== 'string' || !isCount(partition)) throw wrongShape('describe-replica');
  return header as DescribeReplicaHeader;
}

export function assignReplicasHeader(bytes: Buffer): AssignReplicasHeader {
  const header = unpackHeader(bytes);
  const [topic, partition, members, bytesPerSecond = 0] = header;
  if (typeof topic !== 'string' || !isCount(partition) || !Array.isArray(members) || !isCount(bytesPerSecond)) {
    throw wrongShape('assign-replicas');
  }
  return header as AssignReplicasHeader;
}

export function transferLeadershipHeader(bytes: Buffer): TransferLeadershipHeader {
  const header = unpackHeader(bytes);
  const [topic, partition, node] = header;
  if (typeof topic !== 'string' || !isCount(partition) || !isCount(node)) throw wrongShape('transfer-leadership');
  return header as TransferLeadershipHeader;
}

export function allowUncleanRecoveryHeader(bytes: Buffer): AllowUncleanRecoveryHeader {
  const header = unpackHeader(bytes);
  const [topic, partition, lastEpoch, end] = header;
  if (typeof topic !== 'string' || !isCount(partition) || !Number.isSafeInteger(lastEpoch) || !isCount(end)) {
    throw wrongShape('allow-unclean-recovery');
  }
  return header as AllowUncleanRecoveryHeader;
}

export function endOfEpochHeader(bytes: Buffer): EndOfEpochHeader {
  const header = unpackHeader(bytes);
  const [topic, partition, epoch, topicId] = header;
  if (!isPartition(topic, partition, topicId) || !Number.isSafeInteger(epoch)) throw wrongShape('end-of-epoch');
  return header as EndOfEpochHeader;
}

/** Parses an offset commit strictly, because it goes into a log that every node applies. */
export function commitPositionsHeader(bytes: Buffer): CommitPositionsHeader {
  const [name, owner, sequence, changes] = unpackHeader(bytes);
  if (!isName(name) || !isName(owner) || !isCount(sequence) || !Array.isArray(changes)) {
    throw wrongShape('commit-positions');
  }
  if (changes.length === 0 || changes.length > MAX_PARTS) throw wrongShape('commit-positions');
  const checked = changes.map((change: unknown): CommitPositionsHeader[3][number] => {
    if (!Array.isArray(change)) throw wrongShape('commit-positions');
    const [topic, topicId, partition, generation, offset, epoch] = change as unknown[];
    if (!isName(topic, MAX_TOPIC_LENGTH) || !isName(topicId) || !isCount(partition) || !isCount(generation))
      throw wrongShape('commit-positions');
    if (!isCountOrNone(offset) || !isCountOrNone(epoch)) throw wrongShape('commit-positions');
    return [topic, topicId, partition, generation, offset, epoch];
  });
  return [name, owner, sequence, checked];
}

export function listPositionsHeader(bytes: Buffer): ListPositionsHeader {
  const [name, after, from] = unpackHeader(bytes);
  // Older clients send only the group name, without `after`.
  const isPlace = after === undefined || (typeof after === 'string' && after.length <= MAX_NAME_LENGTH);
  if (name === '' ? !isPlace : !isName(name)) throw wrongShape('list-positions');
  return [name as string, after as string, readPlace(from)];
}

export function consumerNameHeader(bytes: Buffer): [name: string] {
  const [name] = unpackHeader(bytes);
  if (typeof name !== 'string' || name.length > MAX_NAME_LENGTH) throw wrongShape('positions');
  return [name];
}

function isIsolation(value: unknown): boolean {
  return value === 'read_uncommitted' || value === 'read_committed';
}

function isName(value: unknown, maxLength: number = MAX_NAME_LENGTH): value is string {
  return typeof value === 'string' && value !== '' && value.length <= maxLength;
}

function isPartition(topic: unknown, partition: unknown, topicId: unknown): boolean {
  return typeof topic === 'string' && isCount(partition) && (topicId === undefined || typeof topicId === 'string');
}

function isCountOrNone(value: unknown): value is number {
  return value === -1 || isCount(value);
}

function isCount(value: unknown): value is number {
  return Number.isSafeInteger(value) && (value as number) >= 0;
}

function wrongShape(what: string): VarveError {
  return new VarveError('PROTOCOL_ERROR', `malformed header in a ${what} request`);
}
