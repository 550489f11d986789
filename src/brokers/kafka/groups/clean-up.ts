/** Expires a coordinator's offsets and empty groups, a few groups at a time. As in Kafka, share groups do not expire. */
import { Pacer } from '../../../main.js';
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
    const now = leader.clock.now();
    const isDue = (id: string): boolean => machine.hasExpired(id, retentionMs, now);
    if (deletedTopicIds.length > 0 || groups.some(isDue) || (ids.length === 0 && machine.hasExpiredMarkers(now)))
      await leader.submit({ type: 'clean-up', retentionMs, deletedTopicIds, groups });
  } while (ids.length > 0);
}
