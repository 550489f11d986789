/** The reports of a message whose only copy is corrupted. It is always kept. Each cause names the file, and says to restore a backup. */
import { VarveError } from '../../main.js';

function report(queue: string, effect: string, cause: VarveError): VarveError {
  const remedy = `To give the message up instead, stop the queue's consumers and purge it, which also removes its other messages`;
  return new VarveError('CORRUPT_LOG', `queue ${JSON.stringify(queue)}: ${effect}: ${cause.message}. ${remedy}`, {
    cause,
  });
}

export function corruptedDelivery(queue: string, cause: VarveError): VarveError {
  return report(
    queue,
    "a corrupted message stays unacknowledged, and takes one place of its consumer's concurrency",
    cause,
  );
}

export function corruptedNext(queue: string, cause: VarveError): VarveError {
  return report(queue, 'the next message is corrupted, and only a consumer can get past it', cause);
}

export function corruptedLetter(queue: string, cause: VarveError): VarveError {
  return report(queue, 'a corrupted dead letter cannot be moved, and waits in this queue', cause);
}

export function corruptedAtLogStart(queue: string, cause: VarveError): VarveError {
  return report(
    queue,
    "a corrupted message cannot be copied forward, so its shard's log is not trimmed and keeps growing",
    cause,
  );
}

/** A dead letter outlives its queue, and no call can remove it then. */
export function corruptedOrphan(queue: string, cause: VarveError): VarveError {
  const what = `a corrupted dead letter of the deleted queue ${JSON.stringify(queue)} cannot be moved, and keeps its shard's log from being trimmed`;
  return new VarveError('CORRUPT_LOG', `${what}: ${cause.message}`, { cause });
}
