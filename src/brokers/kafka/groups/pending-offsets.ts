/** The group coordinators that this node leads, as participants of transactions. */
import type { Node } from '../../../main.js';
import { CoordinatorTopic, GROUP_TOPIC } from '../coordinator/coordinator-topic.js';
import type { LedParticipant } from '../transactions/hanging-transactions.js';
import type { GroupMachine } from './machine/group-machine.js';

export function* ledCoordinators(node: Node): Iterable<LedParticipant> {
  const coordinators = new CoordinatorTopic<GroupMachine>(node, GROUP_TOPIC);
  for (const partition of coordinators.led) {
    const { name: topic, topicId } = node.cluster.view.topic(GROUP_TOPIC.name)!;
    yield {
      participant: { topic, topicId, partition },
      openTransactions: () => coordinators.leading(partition).machine.openTransactions(),
      confirm: () => coordinators.leading(partition).query(() => {}),
    };
  }
}
