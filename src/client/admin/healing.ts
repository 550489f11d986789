/** Shows and pauses self-healing (docs/guides/self-healing.md). */
import { HEALING_CHANNEL, type HealingDescription } from '../../cluster/healing.js';
import { responseOf } from '../../cluster/machine/call-replies.js';
import { VarveError } from '../../errors/errors.js';
import { FEATURES, supports } from '../../conventions/features.js';
import { FrameType } from '../../rpc/protocol.js';
import type { ClusterClient } from '../cluster-client.js';
import { describeCluster } from './topics.js';

export async function describeHealing(cluster: ClusterClient): Promise<HealingDescription> {
  await requireHealing(cluster);
  const reply = await cluster.requestAny('the controller', FrameType.ChannelCall, [HEALING_CHANNEL, 0, ['describe']]);
  return responseOf(reply) as HealingDescription;
}

export async function pauseHealing(cluster: ClusterClient, isPaused: boolean): Promise<void> {
  await requireHealing(cluster);
  await cluster.requestAny('the controller', FrameType.Command, [{ type: 'pause-healing', isPaused }]);
}

/** A node of an earlier release would take these requests for malformed ones. */
async function requireHealing(cluster: ClusterClient): Promise<void> {
  const { featureLevel } = await describeCluster(cluster);
  if (supports(featureLevel, 'self-healing')) return;
  const message = `self-healing needs feature level ${FEATURES['self-healing']}, and the cluster is at ${featureLevel}: upgrade all nodes first`;
  throw new VarveError('UNSUPPORTED_VERSION', message);
}
