/** The refusals of a call that names its queue, which are the same in a folder, from a client and on a node. */
import { FEATURES } from '../../conventions/features.js';
import { VarveError } from '../../main.js';

export function unknownQueue(name: string): VarveError {
  return new VarveError('UNKNOWN_QUEUE', `queue ${JSON.stringify(name)} does not exist: declare() it first`);
}

export function noJobIds(): VarveError {
  return new VarveError(
    'UNSUPPORTED_VERSION',
    `a call by a job's id needs feature level ${FEATURES['job-queues']}: finish the upgrade of all nodes`,
  );
}

/** A purge, deletion or redrive has had to wait, and cannot tell that its queue is still the one that its caller meant. */
export function laterQueue(name: string): VarveError {
  const problem = `queue ${JSON.stringify(name)} may have been created while this call waited, and nothing was changed`;
  return new VarveError('CHANGE_FAILED', `${problem}. Repeat the call if it is meant for that queue`);
}
