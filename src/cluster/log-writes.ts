/** Stores what the Raft core wants written: what a leader sent, and what a leader appends of its own. */
import { crashPoint } from '../crash-points.js';
import { invariant, VarveError } from '../errors.js';
import { ControlKind, type Log } from '../log/log.js';
import type { LogWrite } from '../raft/types.js';
import { encodeEmptyBatch } from '../record/empty-batch.js';
import { encodeConfiguration } from './control-batches.js';
import type { ReceivedAppend } from './raft-codec.js';
import { storedConfiguration } from './raft-ground.js';
import type { ReplicaDeletion } from './replica-deletion.js';

export interface LogWritesParts {
  readonly log: Log;
  /** Of the partition, for messages. */
  readonly name: string;
  readonly deletion: ReplicaDeletion;
  /** The first batch of a leadership was appended, and ends before this offset. */
  onLeaderChange(end: number): void;
  warn(event: string, error: unknown): void;
}

/** @throws VarveError as the log does, but for an append that it refuses: to the core that is a lost message */
export function storeWrite(write: LogWrite, parts: LogWritesParts): void {
  const { log, deletion } = parts;
  switch (write.type) {
    case 'truncate':
      deletion.truncate(write.to);
      log.truncate(write.to);
      crashPoint('truncate');
      break;
    case 'reset':
      deletion.truncate(0);
      log.reset(write.logStart, write.prevEpoch, storedConfiguration(write.configuration));
      parts.warn(
        'reset',
        new Error(`the others have deleted what this replica lacks: it goes on at ${write.logStart}`),
      );
      break;
    case 'append': {
      const message = write.message as ReceivedAppend;
      try {
        storeReceived(log, message, write.from, parts.name);
      } catch (error) {
        // The leader sends it again.
        if (!(error instanceof VarveError) || (error.code !== 'DISK_FULL' && error.code !== 'OVERLOADED')) throw error;
        parts.warn('append-refused', error);
        break;
      }
      deletion.noteStored(message, write.from);
      break;
    }
    case 'leader-change': {
      const { lastOffset } = log.appendControl(ControlKind.LeaderChange, NO_VALUE, write.epoch);
      parts.onLeaderChange(lastOffset + 1);
      break;
    }
    case 'configuration':
      log.appendControl(ControlKind.Configuration, encodeConfiguration(write.configuration), write.epoch);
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
  // An empty log may end inside the batch that comes.
  invariant(
    start === log.end || (log.start === log.end && start < log.end && first.end > log.end),
    `${name}: an append at ${start} does not join the end ${log.end}`,
  );
  if (start === first.start) {
    log.appendReplicated(body, first.position, body.length, term);
    return;
  }
  invariant(first.isEmpty === true, `${name}: records at ${first.start} would be cut at ${start}`);
  const rest = body.subarray(batches[at + 1]?.position ?? body.length);
  const run = Buffer.concat([encodeEmptyBatch(start, first.end - 1, first.epoch), rest]);
  log.appendReplicated(run, 0, run.length, term);
}

const NO_VALUE = Buffer.alloc(0);
