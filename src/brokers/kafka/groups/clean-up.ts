/** Expires a coordinator's offsets, empty groups and idle share groups, a few groups at a time. */
import { Pacer } from '../../../main.js';
import { hasBoundedState } from '../coordinator/capacity.js';
import type { Broker } from '../server/contract.js';
import type { GroupCoordinator } from './group-coordinator.js';
import type { GroupLeader } from './group-leader.js';

/** The estimated size of the groups in one command. This bounds the time to apply it, and the length of their ids. */
const BATCH_BYTES = 256 * 1024;

/** @throws KafkaError a coordinator error */
export async function cleanUp(broker: Broker, coordinator: GroupCoordinator, leader: GroupLeader): Promise<void> {
  const { node, options } = broker;
  const { machine } = leader;
  const retentionMs = options.offsetsRetentionMs;
  const pacer = new Pacer(node.environment);
  const ids = [...machine.groups.keys()];
  do {
    const groups: string[] = [];
    for (let bytes = 0; bytes < BATCH_BYTES && ids.length > 0; groups.push(ids.pop()!))
      bytes += machine.bytesOf(ids.at(-1)!);
    await pacer.pace(Pacer.SLICE_STEPS / 4);
    const deletedTopicIds = await coordinator.resolveTopics(leader, groups);
    const [now, isUpgraded] = [node.environment.now(), hasBoundedState(node)];
    const isDue = (id: string): boolean =>
      machine.hasExpired(id, retentionMs, now) || (isUpgraded && machine.share(id)?.isNewlyIdle === true);
    if (deletedTopicIds.length > 0 || groups.some(isDue) || (ids.length === 0 && machine.hasExpiredMarkers(now)))
      await leader.submit({ type: 'clean-up', retentionMs, deletedTopicIds, ...(isUpgraded && { groups }) });
    await expireShareGroups(broker, leader, groups);
  } while (ids.length > 0);
}

/** A share group's progress is in another log. It is deleted first, so that a failure leaves a group that expires again. */
async function expireShareGroups(broker: Broker, leader: GroupLeader, candidates: readonly string[]): Promise<void> {
  const retentionMs = broker.options.offsetsRetentionMs;
  const isExpired = (id: string): boolean =>
    (leader.machine.share(id)?.idleSince ?? Number.POSITIVE_INFINITY) + retentionMs <= broker.node.environment.now();
  const groups = candidates.filter(isExpired);
  if (groups.length === 0) return;
  leader.expiring = new Set(groups);
  try {
    // This empty command is a barrier: joins that were submitted earlier are applied before it.
    await leader.submit({ type: 'clean-up', retentionMs, deletedTopicIds: [], groups: [] });
    // A group that fails is retried in the next round.
    await Promise.allSettled(
      groups.filter(isExpired).map(async (group) => {
        await broker.hooks.deleteShareState?.(group);
        await leader.submit({ type: 'delete-group', group });
      }),
    );
  } finally {
    leader.expiring = undefined;
  }
}
