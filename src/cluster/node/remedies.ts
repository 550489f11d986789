/** Serves the requests of remedy.ts. */
import { VarveError } from '../../errors/errors.js';
import type { Store } from '../../store/store.js';
import { acceptClock } from '../clock/stored-time.js';
import { continueOnOneCopy, recoverFromSurvivor } from '../moves/survivor-recovery.js';
import type { RemedyRequest } from '../remedy.js';
import type { NodeEvents } from './node-events.js';
import type { Replication } from './replication.js';

export function serveRemedy(given: unknown, replication: Replication, store: Store, events: NodeEvents): unknown {
  const request = (Array.isArray(given) ? given : []) as unknown as RemedyRequest;
  if (request[0] === 'found') {
    const { knowsFounding } = replication.foundingGuard;
    if (!knowsFounding) replication.founding.found();
    return knowsFounding;
  }
  if (request[0] === 'accept-clock' && Number.isFinite(request[1])) return acceptClock(store, request[1], events.emit);
  if (request[0] === 'take-over' && Number.isInteger(request[2]) && Array.isArray(request[3])) {
    const [{ plane }, [, topic, partition, lost, mayLose]] = [replication, request];
    return recoverFromSurvivor(plane.recoverer, plane.replica(`${topic}`, partition), {
      by: 'operator',
      lost,
      mayLose: mayLose === true,
    });
  }
  if (request[0] === 'one-copy' && Number.isInteger(request[2])) {
    const { plane } = replication;
    return continueOnOneCopy(plane.recoverer, plane.replica(`${request[1]}`, request[2]));
  }
  throw new VarveError('INVALID_ARGUMENT', 'this node does not know the request: upgrade it');
}
