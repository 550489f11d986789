/**
 * Decides whether a partition may continue from this node's replica, at the request of an operator or of self-healing, and begins that
 * recovery. recoverer.ts carries it out. Without a controller, direct-takeover.ts stands in.
 */
import { termOfAttempt } from '../../controller/fences.js';
import { CONTROLLER_TOPIC } from '../../conventions/topic-name.js';
import type { Replica } from '../replica/replica.js';
import { historyOf } from '../replica/takeover.js';
import { uncleanRecoveryOf } from '../replica/unclean-recovery.js';
import type { UncleanRecovery } from '../status.js';
import { stopAwaitingCopies, takeOverDirectly } from './direct-takeover.js';
import { catchUp } from './parts.js';
import type { Recoverer } from './recoverer.js';
import { checkIsCalledFor, givesUpAllOthers, refusal, type SurvivorRequest } from './survivor-request.js';

/** Resolves once the recovery is stored. @throws VarveError CHANGE_FAILED, and the errors of `Controller.submit` */
export async function recoverFromSurvivor(
  recoverer: Recoverer,
  replica: Replica,
  request: SurvivorRequest,
): Promise<UncleanRecovery> {
  const { parts } = recoverer;
  const hasController = replica.log.topic !== CONTROLLER_TOPIC && (await catchUp(parts));
  if (!hasController) {
    if (request.by === 'healing') throw refusal(replica, 'self-healing needs the controller');
    return takeOverDirectly(recoverer, replica, request);
  }
  parts.controller.requireBegun();
  await recoverer.begin(replica, {
    mayLose: request.by === 'operator' && request.mayLose,
    mayLoseRacks: request.by === 'operator',
    proposed: request.by === 'healing' ? [request.receiver] : [],
    check: () => checkIsCalledFor(parts, replica, request.lost),
  });
  if (givesUpAllOthers(parts, request)) recoverer.continueAlone(replica);
  return outcomeOf(recoverer, replica);
}

/** Carries out an operator's choice not to wait for a second copy. @throws VarveError CHANGE_FAILED */
export async function continueOnOneCopy(recoverer: Recoverer, replica: Replica): Promise<UncleanRecovery> {
  await catchUp(recoverer.parts);
  if (replica.isLeader && replica.recovery.awaitsCopies) return stopAwaitingCopies(recoverer.parts, replica);
  const outcome = outcomeOf(recoverer, replica);
  recoverer.continueAlone(replica);
  return outcome;
}

function outcomeOf(recoverer: Recoverer, replica: Replica): UncleanRecovery {
  const attempt = recoverer.attemptOf(replica);
  if (attempt === undefined)
    throw refusal(replica, `no recovery runs on this node: see "varve partition describe ${replica.name}"`);
  const { end } = historyOf(replica, recoverer.fenceOf(replica));
  const outcome = uncleanRecoveryOf(replica.log, { end, isAlone: false }, termOfAttempt(attempt.epoch));
  return attempt.kept === undefined ? { ...outcome, isLossless: true } : outcome;
}
