/**
 * Serves backups: lists all logs, and reads their committed batches as they are stored. It needs cluster admin and read access.
 * A tiered partition is served whole, as if it were all local, so a backup never depends on its objects.
 */
import type { ControllerState } from '../../controller/controller-state.js';
import { VarveError } from '../../errors/errors.js';
import { findCorruption } from '../../log/repair/corruption.js';
import { baseOffsetAt } from '../../record/record-batch.js';
import { unpackHeader } from '../../rpc/frame.js';
import {
  FrameType,
  type ListLogsReplyHeader,
  type LogBoundsReplyHeader,
  MAX_BATCH_BYTES,
  type ReadLogReplyHeader,
} from '../../rpc/protocol.js';
import { staticTopicId } from '../control/topic-id.js';
import { INTERNAL_LOGS } from '../node-options.js';
import { readRemoteBatches, remoteReaderOf } from '../partition/remote-reads.js';
import type { Replica } from '../replica/replica.js';
import { withoutRemote } from '../wire/control-batches.js';
import { listLogsHeader, readLogHeader } from '../wire/request-headers.js';
import type { ControllerRequestHost } from './controller-requests.js';
import type { OperatorRequest, ReplicaRequestHost } from './replica-requests.js';
import { restoreLog } from './restore-requests.js';

type Host = ControllerRequestHost & ReplicaRequestHost;
type LogRow = ListLogsReplyHeader[0][number];

/** The reply to ReadLog says whether compaction has left its batches as they were written. */
export type LogPieceHeader = [...ReadLogReplyHeader, isOriginal?: boolean];

/** The limit on topics in one reply, so that it fits a frame's header even with the longest names. */
const TOPICS_PER_REPLY = 1000;

export function logsOf(clusterId: string, topics: ControllerState['topics']): LogRow[] {
  return [
    ...INTERNAL_LOGS.map(({ name }): LogRow => [name, staticTopicId(clusterId, name), 1, false]),
    ...Array.from(topics.values(), ({ name, topicId, partitions, settings }): LogRow => {
      return [name, topicId, partitions.length, String(settings['cleanup']).includes('compact')];
    }),
  ];
}

function listLogs({ access, controller, clusterId }: Host, header: Buffer): Promise<ListLogsReplyHeader> {
  access.require('admin', undefined);
  const [after] = listLogsHeader(header);
  return controller.queryTopics((topics) => {
    const rows = logsOf(clusterId, topics);
    const later = rows.filter(([name]) => name > after).sort(([a], [b]) => (a < b ? -1 : 1));
    return [later.slice(0, TOPICS_PER_REPLY)];
  });
}

function leaderOf(host: Host, topic: string, partition: number, topicId: string): Replica {
  host.access.require('admin', undefined);
  host.access.require('consume', topic);
  const replica = host.replica(topic, partition);
  if (replica.log.topicId !== topicId || !replica.mayRead) throw replica.notLeader();
  return replica;
}

async function logBounds(host: Host, header: Buffer): Promise<LogBoundsReplyHeader> {
  const [topic, partition, topicId] = readLogHeader(header);
  const replica = leaderOf(host, topic, partition, topicId);
  await replica.readIndex();
  // Read the start and the end together, so that the snapshot or deletion that moved the start lies below the end.
  const { wholeStart, highWatermark } = replica;
  return [wholeStart.start, highWatermark, wholeStart.hiddenBelow];
}

async function readLog(host: Host, header: Buffer): Promise<{ header: LogPieceHeader; body: readonly Buffer[] }> {
  const [topic, partition, topicId, offset, previousEpoch] = readLogHeader(header);
  // The offset at which the backup will stop. Older clients do not send it.
  const end = Number(unpackHeader(header)[5]);
  // Errors are ignored, since a failure shows again in the read.
  await leaderOf(host, topic, partition, topicId)
    .log.warm(offset, MAX_BATCH_BYTES)
    ?.catch(() => {});
  const replica = leaderOf(host, topic, partition, topicId);
  const { log, name, highWatermark } = replica;
  const reader = remoteReaderOf(replica, host.objectCache);
  if (reader !== undefined && offset >= reader.remote.start && offset < log.start) {
    const { views } = await readRemoteBatches(replica, reader, offset, MAX_BATCH_BYTES);
    return { header: [highWatermark, true], body: withoutRemote(views) };
  }
  const isInLog = offset >= log.start && offset < highWatermark;
  if (!isInLog || (previousEpoch >= 0 && offset > log.start && log.epochAt(offset - 1) !== previousEpoch)) {
    throw new VarveError('OFFSET_OUT_OF_RANGE', `${name}: offset ${offset} was deleted or truncated during the backup`);
  }
  try {
    const { views, nextOffset } = log.viewsFrom(offset, MAX_BATCH_BYTES);
    // Check the CRCs here, since the log does not verify batches that it has just appended.
    const corruption = findCorruption(views, offset);
    if (corruption === undefined) {
      if (nextOffset >= end || host.shortage() !== '') replica.trimHold?.end();
      else replica.trimHold?.renew();
      const isOriginal = views.every((view) => log.isOriginal(Math.max(offset, baseOffsetAt(view, 0))));
      return { header: [highWatermark, isOriginal], body: withoutRemote(views) };
    }
    log.suspect(corruption.offset);
    throw new VarveError(
      'CORRUPT_LOG',
      `${name}: the batch at offset ${corruption.offset} is corrupted: ${corruption.fault}`,
    );
  } catch (error) {
    throw replica.readFailure(error);
  }
}

export const BACKUP_REQUESTS: ReadonlyMap<number, OperatorRequest<Host>> = new Map<number, OperatorRequest<Host>>([
  [FrameType.ListLogs, { replyType: FrameType.ListLogsReply, serve: listLogs }],
  [FrameType.LogBounds, { replyType: FrameType.LogBoundsReply, serve: logBounds }],
  [FrameType.ReadLog, { replyType: FrameType.ReadLogReply, serve: readLog }],
  [FrameType.RestoreLog, { replyType: FrameType.RestoreLogReply, serve: restoreLog }],
]);
