/** Keeps a built-in machine's command out of its log until every node can apply it: see conventions/machine-features.ts. */
import { FEATURE_LEVEL, FEATURES, supports } from '../../conventions/features.js';
import { featureOfCommand } from '../../conventions/machine-features.js';
import { VarveError } from '../../errors/errors.js';

/** @returns a promise that rejects with UNSUPPORTED_VERSION; undefined if the command may be submitted */
export function refuseEarly(topic: string, command: unknown, featureLevel: number): Promise<never> | undefined {
  const feature = featureLevel < FEATURE_LEVEL ? featureOfCommand(topic, command) : undefined;
  if (feature === undefined || supports(featureLevel, feature)) return undefined;
  const message = `topic "${topic}": this command needs feature level ${FEATURES[feature]}: finish the upgrade of all nodes`;
  return Promise.reject(new VarveError('UNSUPPORTED_VERSION', message));
}
