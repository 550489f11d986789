/**
 * Serves a restore into a running cluster (backup/restore-topics.ts), and a migration. The leader appends stored batches that keep their
 * dense offsets, only to a topic that is being restored, and only at the end of its log. So a request may be repeated.
 */
import type { ControllerState } from '../../controller/controller-state.js';
import { VarveError } from '../../errors/errors.js';
import { validateStored } from '../../log/partition/batch-run.js';
import { isRaftBatchAt } from '../../record/control-batch.js';
import { baseOffsetAt, batchSizeAt, stampBatch } from '../../record/record-batch.js';
import type { RestoreLogReplyHeader } from '../../rpc/protocol.js';
import { endOf } from '../../tier/remote-log.js';
import { isTiered, MIGRATION } from '../partition-settings.js';
import { ProduceRequest } from '../replica/produce-request.js';
import type { Replica } from '../replica/replica.js';
import { restoreLogHeader } from '../wire/request-headers.js';
import type { ControllerRequestHost } from './controller-requests.js';
import type { ReplicaRequestHost } from './replica-requests.js';

const COMMIT_TIMEOUT_MS = 10_000;
/** The term in which each leader has caught up with the controller. A new one could else admit a command that its predecessor fenced. */
const informedTerms = new WeakMap<Replica, number>();

export async function restoreLog(
  host: ControllerRequestHost & ReplicaRequestHost,
  header: Buffer,
  body: Buffer,
): Promise<RestoreLogReplyHeader> {
  const [topic, partition, topicId, migration] = restoreLogHeader(header);
  host.access.require('admin', undefined);
  host.access.require('produce', topic);
  const replica = host.replica(topic, partition);
  const { log, name, policy } = replica;
  if (log.topicId !== topicId || !replica.mayRead) throw replica.notLeader();
  let batches = body;
  const { term } = replica;
  if (migration !== undefined && (informedTerms.get(replica) !== term || policy.migration() !== migration)) {
    // The frame's memory is reused after this turn.
    batches = Buffer.from(body);
    await host.controller.query(() => {});
    if (replica.term !== term || !replica.mayRead) throw replica.notLeader();
    informedTerms.set(replica, term);
  }
  const { state } = host.controller;
  requireMigration(state, topic, migration);
  if (!policy.isRestoring() || !policy.hidesControlBatches())
    throw new VarveError('INVALID_ARGUMENT', `${name} is not being restored`);
  validateStored(batches, 0, batches.length);
  const isNext = batches.length > 0 && baseOffsetAt(batches, 0) === log.hidden.toDense(log.end);
  if (isNext && !(isTiered(state.topicOf(topicId)?.settings ?? {}) && isUploadBehind(replica))) {
    if (host.shortage() !== '') throw new VarveError('DISK_FULL', `${name}: ${host.shortage()}`);
    for (let at = 0; at < batches.length; at += batchSizeAt(batches, at)) {
      if (isRaftBatchAt(batches, at))
        throw new VarveError('INVALID_BATCH', `${name}: Raft's control batches cannot be restored`);
      stampBatch(batches, at, baseOffsetAt(batches, at) + log.hidden.count, replica.term);
    }
    // Whatever the outcome, the high watermark tells the client what to send next.
    await new Promise((settle) => {
      const deadline = replica.host.now() + COMMIT_TIMEOUT_MS;
      replica.restore(new ProduceRequest(-1, 1, batches.length, deadline, settle), batches);
    });
  }
  const end = log.hidden.toDense(replica.highWatermark);
  if (migration === undefined || batches.length > 0 || replica.highWatermark < log.end) return [end];
  const open = log.producerState.describe().filter(({ transactionStart }) => transactionStart >= 0);
  return [end, open.map(({ producerId, producerEpoch }) => [producerId, producerEpoch])];
}

/** Fences the commands that no longer own a copy. @throws VarveError CHANGE_FAILED */
export function requireMigration(state: ControllerState, topic: string, migration: unknown): void {
  if (state.topics.get(topic)?.properties?.[MIGRATION] !== migration)
    throw new VarveError('CHANGE_FAILED', `another command has taken over topic "${topic}"`);
}

/** Whether more than a segment could be uploaded. The restore then waits, or it would fill the disks. */
function isUploadBehind({ log, remote }: Replica): boolean {
  const from = remote === undefined ? log.start : endOf(remote);
  const waiting = log.timedSegments.filter(
    ({ isActive, end }) => !isActive && end > from && end <= log.lastStableOffset,
  );
  return waiting.length > 1 && waiting.reduce((sum, { length }) => sum + length, 0) > log.options.segmentBytes;
}
