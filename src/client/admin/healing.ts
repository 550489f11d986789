/** Shows and pauses self-healing (docs/guides/self-healing.md). */
import { HEALING_CHANNEL, type HealingDescription } from '../../cluster/healing.js';
import { responseOf } from '../../cluster/machine/call-replies.js';
import { FrameType } from '../../rpc/protocol.js';
import type { ClusterClient } from '../cluster-client.js';

export async function describeHealing(cluster: ClusterClient): Promise<HealingDescription> {
  const reply = await cluster.requestAny('the controller', FrameType.ChannelCall, [HEALING_CHANNEL, 0, ['describe']]);
  return responseOf(reply) as HealingDescription;
}

export async function pauseHealing(cluster: ClusterClient, isPaused: boolean): Promise<void> {
  await cluster.requestAny('the controller', FrameType.Command, [{ type: 'pause-healing', isPaused }]);
}
