/** Applies the writes of a Raft core's `Ready` to the replica's log. */
import { crashPoint } from '../../crash-points.js';
import { invariant, VarveError } from '../../errors.js';
import { ControlKind, type Log } from '../../log/log.js';
import type { LogWrite } from '../../raft/types.js';
import { encodeEmptyBatch, hasRemovedMarkersAt } from '../../record/empty-batch.js';
import { LOSS_GAP } from '../../record/loss-gap.js';
import { encodeConfiguration } from '../wire/control-batches.js';
import type { ReceivedAppend } from '../wire/raft-codec.js';
import type { MissedDeletions } from './missed-deletions.js';
import { storedConfiguration } from './raft-options.js';
import type { Replica } from './replica.js';
import type { ReplicaDeletion } from './replica-deletion.js';

const NO_VALUE = Buffer.alloc(0);

/**
 * Stores a leader's batches, or this leader's own control batches.
 * @param lostFrom for an own batch that follows an accepted loss: the end of the kept log
 * @throws VarveError as the log does, except for a refused append, which counts as a lost message
 */
export function storeWrite(
  replica: Replica,
  deletion: ReplicaDeletion,
  missed: MissedDeletions,
  write: LogWrite,
  lostFrom?: number,
): void {
  const { log, host, policy } = replica;
  // An earlier step or attempt of the same recovery may have left the gap already.
  const needsGap = lostFrom !== undefined && log.end < lostFrom + LOSS_GAP && policy.skipsLostOffsets?.() === true;
  switch (write.type) {
    case 'truncate':
      host.onDeleted(replica, 'truncation', replica.describeCut(write.to));
      deletion.truncate(write.to);
      log.truncate(write.to);
      crashPoint('truncate');
      break;
    case 'reset':
      host.warn(
        replica,
        'reset',
        new Error(`this replica is behind the leader's log start: its log was reset to offset ${write.logStart}`),
        replica.describeCut(),
      );
      deletion.truncate(0);
      log.reset(write.logStart, write.prevEpoch, storedConfiguration(write.configuration), write.hiddenBelow);
      break;
    case 'append': {
      const message = write.message as ReceivedAppend;
      if (!missed.admits(message, write.from)) break;
      try {
        storeReceived(log, message, write.from, replica.name);
      } catch (error) {
        // Treat a refused append as a lost message, which the leader sends again.
        if (!(error instanceof VarveError) || (error.code !== 'DISK_FULL' && error.code !== 'OVERLOADED')) throw error;
        host.warn(replica, 'append-refused', error);
        break;
      }
      deletion.noteStored(message, write.from);
      if (message.tombstonesRemovedTo !== undefined) log.noteTombstonesRemoved!(message.tombstonesRemovedTo);
      break;
    }
    case 'leader-change':
      log.appendControl(
        ControlKind.LeaderChange,
        NO_VALUE,
        write.epoch,
        policy.hidesControlBatches(),
        undefined,
        needsGap,
      );
      break;
    case 'configuration':
      log.appendControl(
        ControlKind.Configuration,
        encodeConfiguration(write.configuration),
        write.epoch,
        policy.hidesControlBatches(),
        undefined,
        needsGap,
      );
      crashPoint('membership');
      break;
  }
}

/** @param from offset of the first record that the log lacks */
function storeReceived(log: Log, { body, batches, term }: ReceivedAppend, from: number, name: string): void {
  const at = batches.findIndex((batch) => batch.end > from);
  const first = batches[at];
  if (first === undefined) return;
  const start = Math.max(first.start, from);
  // The append must begin at the log end, unless the log is empty and ends inside the incoming batch.
  invariant(
    start === log.end || (log.start === log.end && start < log.end && first.end > log.end),
    () => `${name}: an append at ${start} does not join the end ${log.end}`,
  );
  if (start === first.start) {
    // The batches were validated when the message was decoded.
    log.appendReplicated(body, first.position, body.length, term, true);
    return;
  }
  invariant(first.isEmpty === true, `${name}: records at ${first.start} would be cut at ${start}`);
  const rest = body.subarray(batches[at + 1]?.position ?? body.length);
  const gap = encodeEmptyBatch(start, first.end - 1, first.epoch, hasRemovedMarkersAt(body, first.position));
  const run = Buffer.concat([gap, rest]);
  log.appendReplicated(run, 0, run.length, term);
}
