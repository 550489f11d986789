/** Where a partition begins and ends, which offset a time falls on, and where a leader epoch ended. */
import { VarveError } from '../errors/errors.js';
import { type EndOfEpochHeader, FrameType, type ListOffsetsHeader } from '../rpc/protocol.js';
import type { ClusterClient } from './cluster-client.js';

/** Sentinel timestamps that ask for the end or the start of a log. */
export const LATEST = -1;
export const EARLIEST = -2;

/** The result of an offset lookup. */
export interface FoundOffset {
  /** The offset found; −1 if no record is at or after the timestamp. */
  readonly offset: number;
  /** The timestamp of the record found; −1 for a lookup of the log start or end. */
  readonly timestamp: number;
}

export async function listOffset(
  cluster: ClusterClient,
  topic: string,
  partition: number,
  timestamp: number,
  isolation: ListOffsetsHeader[4] = 'read_uncommitted',
): Promise<FoundOffset> {
  const request = (topicId: string): ListOffsetsHeader => [topic, partition, timestamp, topicId, isolation];
  const { header } = await cluster.requestLeader(topic, partition, FrameType.ListOffsets, request);
  const [offset, found] = header;
  if (!Number.isSafeInteger(offset) || !Number.isSafeInteger(found)) {
    throw new VarveError(
      'PROTOCOL_ERROR',
      `${topic}-${partition}: the list-offsets response has no offset and timestamp`,
    );
  }
  return { offset: offset as number, timestamp: found as number };
}

/** Looks up the log start offset. Offsets from `recordsEnd` up to it held no records, so skipping them loses none. */
export async function listStart(
  cluster: ClusterClient,
  topic: string,
  partition: number,
): Promise<{ readonly offset: number; readonly recordsEnd: number }> {
  const request = (topicId: string): ListOffsetsHeader => [
    topic,
    partition,
    EARLIEST,
    topicId,
    'read_uncommitted',
    true,
  ];
  const { header } = await cluster.requestLeader(topic, partition, FrameType.ListOffsets, request);
  const [offset, _timestamp, _epoch, recordsEnd = offset] = header;
  if (!Number.isSafeInteger(offset) || !Number.isSafeInteger(recordsEnd)) {
    throw new VarveError('PROTOCOL_ERROR', `${topic}-${partition}: the list-offsets response has no offset`);
  }
  return { offset: offset as number, recordsEnd: recordsEnd as number };
}

/** The log's latest epoch ≤ `epoch` (−1 if none), and its end offset. */
export async function endOfEpoch(
  cluster: ClusterClient,
  topic: string,
  partition: number,
  epoch: number,
): Promise<{ readonly epoch: number; readonly end: number }> {
  const request = (topicId: string): EndOfEpochHeader => [topic, partition, epoch, topicId];
  const { header } = await cluster.requestLeader(topic, partition, FrameType.EndOfEpoch, request);
  const [found, end] = header;
  if (!Number.isSafeInteger(found) || !Number.isSafeInteger(end)) {
    throw new VarveError('PROTOCOL_ERROR', `${topic}-${partition}: the end-of-epoch response has no epoch and offset`);
  }
  return { epoch: found as number, end: end as number };
}
