/** Refuses the other end of a connection if it is too old. A node judges what its peer announces, and a client only the node's build. */
import { MINIMUM_LEVEL, MINIMUM_RELEASE } from '../conventions/features.js';
import { VarveError } from '../errors/errors.js';
import type { Identity } from './handshake.js';

/** The two ways from an older feature level to this release. */
export const UPGRADE_ADVICE: string =
  `Either run Varve ${MINIMUM_RELEASE} on every node and then "varve cluster upgrade", before this release; ` +
  `or stop all nodes, and start them with this release and no --feature-level below ${MINIMUM_LEVEL}`;

/** A peer that is held below the minimum would stop at this node's commands, whatever its build. @throws VarveError UNSUPPORTED_VERSION */
export function checkPeerLevel({ nodeId, featureLevel = 0 }: Identity): void {
  if (featureLevel >= MINIMUM_LEVEL) return;
  const problem = `node ${nodeId} is at feature level ${featureLevel}, and the newer nodes need ${MINIMUM_LEVEL}`;
  throw new VarveError('UNSUPPORTED_VERSION', `${problem}. ${UPGRADE_ADVICE}`);
}

/** A held node is accepted, since an operator needs a client to release it. @throws VarveError UNSUPPORTED_VERSION */
export function checkNodeBuild(address: string, { featureLevel = 0, supportedLevel = featureLevel }: Identity): void {
  if (supportedLevel >= MINIMUM_LEVEL) return;
  const advice = "upgrade the cluster first, or use the client of the node's own release";
  throw new VarveError('UNSUPPORTED_VERSION', `${address} runs a release before Varve ${MINIMUM_RELEASE}: ${advice}`);
}
