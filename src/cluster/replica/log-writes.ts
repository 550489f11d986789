/** Applies the writes of a Raft core's `Ready` to the replica's log. */
import { crashPoint } from '../../diagnostics/crash-points.js';
import { invariant, VarveError } from '../../errors/errors.js';
import { ControlKind, type Log } from '../../log/log.js';
import type { LogWrite } from '../../raft/types.js';
import { encodeEmptyBatch, hasRemovedMarkersAt } from '../../record/empty-batch.js';
import { LOSS_GAP } from '../../record/loss-gap.js';
import { encodeConfiguration } from '../wire/control-batches.js';
import type { ReceivedAppend } from '../wire/raft-codec.js';
import type { CoreAccess } from './core-access.js';
import type { MissedDeletions } from './missed-deletions.js';
import { storedConfiguration } from './raft-options.js';
import type { Replica } from './replica.js';
import type { ReplicaDeletion } from './replica-deletion.js';
import type { ReplicaReports } from './replica-reports.js';

const NO_VALUE = Buffer.alloc(0);

export interface LogWritesParts {
  readonly core: CoreAccess;
  readonly deletion: ReplicaDeletion;
  readonly missed: MissedDeletions;
  readonly reports: ReplicaReports;
}

export class LogWrites {
  readonly #replica: Pick<Replica, 'log' | 'name' | 'policy'>;
  readonly #parts: LogWritesParts;

  constructor(replica: Pick<Replica, 'log' | 'name' | 'policy'>, parts: LogWritesParts) {
    this.#replica = replica;
    this.#parts = parts;
  }

  /**
   * Stores the batches that a leader has sent, or the control batches that this replica writes as the leader.
   * @param lostFrom where the surviving records end, if this control batch follows an accepted loss of records
   * @throws VarveError as the log does, except for a refused append, which counts as a lost message
   */
  store(write: LogWrite, lostFrom?: number): void {
    const { log } = this.#replica;
    const { deletion, reports } = this.#parts;
    switch (write.type) {
      case 'truncate':
        reports.onDeleted('truncation', this.describeCut(write.to));
        deletion.truncate(write.to);
        log.truncate(write.to);
        crashPoint('truncate');
        break;
      case 'reset': {
        const why = `this replica is behind the leader's log start: its log was reset to offset ${write.logStart}`;
        reports.warn('reset', new Error(why), this.describeCut());
        deletion.truncate(0);
        log.reset(write.logStart, write.prevEpoch, storedConfiguration(write.configuration), write.hiddenBelow);
        break;
      }
      case 'append':
        this.#append(write.message as ReceivedAppend, write.from);
        break;
      case 'leader-change':
        this.#appendControl(ControlKind.LeaderChange, NO_VALUE, write.epoch, lostFrom);
        break;
      case 'configuration':
        this.#appendControl(ControlKind.Configuration, encodeConfiguration(write.configuration), write.epoch, lostFrom);
        crashPoint('membership');
        break;
    }
  }

  /** The details of a log event about a truncation at `from`: the offsets that it discards, and the leader that has demanded it. */
  describeCut(from = this.#replica.log.start): Readonly<Record<string, number>> {
    const { end, lastEpoch, highWatermark } = this.#replica.log;
    const { leader, term } = this.#parts.core.current();
    return { from, to: end, lastEpoch, highWatermark, leader, term };
  }

  #append(message: ReceivedAppend, from: number): void {
    const { log, name } = this.#replica;
    const { deletion, missed, reports } = this.#parts;
    if (!missed.admits(message, from)) return;
    try {
      storeReceived(log, message, from, name);
    } catch (error) {
      // Treat a refused append as a lost message, which the leader sends again.
      if (!(error instanceof VarveError) || (error.code !== 'DISK_FULL' && error.code !== 'OVERLOADED')) throw error;
      reports.warn('append-refused', error);
      return;
    }
    deletion.noteStored(message, from);
    if (message.tombstonesRemovedTo !== undefined) log.noteTombstonesRemoved(message.tombstonesRemovedTo);
  }

  #appendControl(
    kind: Parameters<Log['appendControl']>[0],
    value: Buffer,
    epoch: number,
    lostFrom: number | undefined,
  ): void {
    const { log, policy } = this.#replica;
    // After an accepted loss, the lost records' offsets are skipped, unless an earlier step or attempt of this recovery has done so
    // already.
    const needsGap = lostFrom !== undefined && log.end < lostFrom + LOSS_GAP && policy.skipsLostOffsets();
    log.appendControl(kind, value, epoch, policy.hidesControlBatches(), undefined, needsGap);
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
