/** The members of the groups that this node coordinates, for operators. */
import type { MemberActivity, Node } from '../../../main.js';
import { CoordinatorTopic, GROUP_TOPIC } from '../coordinator/coordinator-topic.js';
import { shortName } from '../coordinator/short-names.js';
import { Reader } from '../protocol/reader.js';
import { listOf, type PartitionList } from './machine/commands.js';
import { partitionsOf } from './machine/consumer-group.js';
import type { GroupMachine } from './machine/group-machine.js';
import type { ShareGroup } from './machine/share-group.js';

type Assignment = MemberActivity['assignment'];

/** The protocol name under which `varve group` and the console show share groups. */
export const SHARE_PROTOCOL = 'kafka-share';

export function* ledMembers(node: Node): Iterable<MemberActivity> {
  const coordinators = new CoordinatorTopic<GroupMachine>(node, GROUP_TOPIC);
  for (const index of coordinators.led) {
    for (const [group, { membership }] of coordinators.handle(index).local?.machine.groups ?? []) {
      for (const member of membership.members.values()) {
        const { clientId, clientHost } = member.profile;
        const assignment =
          'assigned' in member
            ? named(node, listOf(partitionsOf(member.assigned)))
            : 'assignment' in member
              ? classicAssignment(node, membership.protocolType, member.assignment)
              : named(node, (membership as ShareGroup).assignmentOf(member.memberId));
        const protocol = membership.type === 'share' ? SHARE_PROTOCOL : 'kafka';
        const host = clientHost.replace(/^\//, '');
        yield { group: shortName(group), protocol, id: member.memberId, clientId, host, assignment };
      }
    }
  }
}

function named(node: Node, topics: PartitionList): Assignment {
  return topics.flatMap(([topicId, partitions]) => {
    const topic = node.cluster.view.topicById(topicId)?.name;
    return topic === undefined ? [] : partitions.map((partition) => ({ topic, partition }));
  });
}

/** Parses a ConsumerProtocolAssignment. A client wrote it, so unknown and repeated partitions are dropped. */
function classicAssignment(node: Node, protocolType: string, bytes: Buffer): Assignment {
  if (protocolType !== 'consumer') return [];
  const assignment = new Map<object, Assignment[number]>();
  try {
    const reader = new Reader(bytes, 2);
    for (let topics = reader.int32(); topics > 0; topics--) {
      const topic = node.cluster.view.topic(reader.text(reader.uint16()));
      for (let partitions = reader.int32(); partitions > 0; partitions--) {
        const partition = reader.int32();
        const state = topic?.partitions[partition];
        if (state !== undefined) assignment.set(state, { topic: topic!.name, partition });
      }
    }
  } catch {
    return [];
  }
  return [...assignment.values()];
}
