/**
 * ListGroups, DescribeGroups, ConsumerGroupDescribe, DeleteGroups and OffsetDelete.
 *
 * A node lists the groups that it coordinates; ListGroups 4 filters by state and 5 by type. DescribeGroups shows classic groups and
 * ConsumerGroupDescribe the others. Before DescribeGroups 6, a group that is not found is Dead, without an error (KIP-1043).
 */
import { listedNames, stepsFor, storedIds } from '../coordinator/short-names.js';
import { topicNamed } from '../data/topics.js';
import type {
  ConsumerGroupDescribe,
  DeleteGroups,
  DescribeGroups,
  ListGroups,
  OffsetDelete,
} from '../protocol/apis/groups.js';
import { Errors, errorCodeOf, errorFieldsOf, KafkaError } from '../protocol/errors.js';
import type { Item, ResponseOf } from '../protocol/schema.js';
import type { Handler, RequestContext } from '../server/contract.js';
import { assignorOf } from './assignors.js';
import { check, groupCoordinator, leaderFor, leaderForNamed } from './group-coordinator.js';
import { listOf, type PartitionKey } from './machine/commands.js';
import { partitionsOf } from './machine/consumer-group.js';
import { type GroupMachine, idsOf, type Membership } from './machine/group-machine.js';

type ClassicDescription = Item<ResponseOf<typeof DescribeGroups>['groups']>;
type ConsumerDescription = Item<ResponseOf<typeof ConsumerGroupDescribe>['groups']>;

/** `memberType` of a member that speaks KIP-848. */
const CONSUMER_MEMBER = 1;

export const listGroups: Handler<typeof ListGroups> = async ({ statesFilter, typesFilter }, context) => {
  const leaders = await context.broker.service(groupCoordinator).leaders();
  await Promise.all(leaders.map((leader) => leader.confirm()));
  const seesAll = context.holds('describe', 'cluster');
  const [hasState, hasType] = [filterOf(statesFilter), filterOf(typesFilter)];
  const listed = listedNames();
  const groups = [];
  for (const { machine } of leaders) {
    for (const [id, { membership }] of machine.groups) {
      const waiting = context.budget.pace(stepsFor(id) + stepsFor(membership.protocolType) + stepsOf(membership));
      if (waiting !== undefined) await waiting;
      const { state: groupState, type: groupType, protocolType } = membership;
      if (!hasState(groupState) || !hasType(groupType) || !(seesAll || context.holds('describe', 'group', id)))
        continue;
      groups.push({ groupId: listed(id), protocolType: listed(protocolType), groupState, groupType });
    }
  }
  return { groups };
};

function filterOf(words: readonly string[]): (word: string) => boolean {
  const wanted = new Set(words.map((word) => word.trim().toLowerCase()));
  return (word) => wanted.size === 0 || wanted.has(word.toLowerCase());
}

export const describeGroups: Handler<typeof DescribeGroups> = async (request, context) => ({
  groups: await describeEach(context, request.groups, request.includeAuthorizedOperations, describeClassic),
});

export const consumerGroupDescribe: Handler<typeof ConsumerGroupDescribe> = async (request, context) => ({
  groups: await describeEach(
    context,
    request.groupIds,
    request.includeAuthorizedOperations,
    describeConsumer,
    leaderForNamed,
  ),
});

export function describeEach<Description extends { errorCode?: number | undefined }>(
  context: RequestContext,
  groupIds: readonly string[],
  withOperations: boolean,
  describe: (machine: GroupMachine, groupId: string, context: RequestContext) => Description,
  findLeader = leaderFor,
): Promise<(Description | { groupId: string })[]> {
  const storedId = storedIds(context, idsOf);
  const describeOne = async (groupId: string): Promise<Description | { groupId: string }> => {
    try {
      const leader = await findLeader(context, 'describe', groupId);
      await leader.confirm();
      const id = await storedId(leader.machine, groupId);
      await context.budget.pace(stepsOf(leader.machine.groups.get(id)?.membership));
      const description = { ...describe(leader.machine, id, context), groupId };
      if (!withOperations || description.errorCode !== undefined) return description;
      return { ...description, authorizedOperations: context.authorizedOperations('group', groupId) };
    } catch (error) {
      return { groupId, ...errorFieldsOf(error) };
    }
  };
  return context.map(groupIds, describeOne);
}

/** The number of work steps that describing a group takes. */
function stepsOf(membership: Membership | undefined): number {
  let steps = 0;
  for (const member of membership?.members.values() ?? []) {
    steps += 'target' in member ? 1 + 2 * member.target.length : 1;
  }
  return steps;
}

function describeClassic(machine: GroupMachine, groupId: string, { version }: RequestContext): ClassicDescription {
  const group = machine.classic(groupId);
  if (group === undefined) {
    return { groupId, groupState: 'Dead', ...(version >= 6 && errorFieldsOf(notFound(machine, groupId))) };
  }
  const isStable = group.state === 'Stable';
  return {
    groupId,
    groupState: group.state,
    protocolType: group.protocolType,
    protocolData: isStable ? group.protocolName! : '',
    members: Array.from(group.members.values(), (member) => ({
      memberId: member.memberId,
      groupInstanceId: member.instanceId,
      clientId: member.profile.clientId,
      clientHost: member.profile.clientHost,
      ...(isStable && { memberMetadata: group.metadataOf(member), memberAssignment: member.assignment }),
    })),
  };
}

function describeConsumer(machine: GroupMachine, groupId: string, context: RequestContext): ConsumerDescription {
  const group = machine.consumer(groupId);
  if (group === undefined) throw notFound(machine, groupId);
  const assignmentOf = (keys: readonly PartitionKey[]) => ({
    topicPartitions: listOf(keys).flatMap(([topicId, partitions]) => {
      const topicName = context.node.cluster.view.topicById(topicId)?.name;
      if (topicName === undefined) return [];
      if (!context.allowed('describe', 'topic', topicName)) throw new KafkaError('TOPIC_AUTHORIZATION_FAILED');
      return [{ topicId, topicName, partitions }];
    }),
  });
  return {
    groupId,
    groupState: group.state,
    groupEpoch: group.epoch,
    assignmentEpoch: group.assignmentEpoch,
    assignorName: assignorOf(group),
    members: Array.from(group.members.values(), ({ memberId, instanceId, epoch, profile, assigned, target }) => ({
      memberId,
      instanceId,
      rackId: profile.rackId,
      memberEpoch: epoch,
      clientId: profile.clientId,
      clientHost: profile.clientHost,
      subscribedTopicNames: profile.topicNames,
      subscribedTopicRegex: profile.regex,
      assignment: assignmentOf(partitionsOf(assigned)),
      targetAssignment: assignmentOf(target),
      memberType: CONSUMER_MEMBER,
    })),
  };
}

export function notFound(machine: GroupMachine, groupId: string): KafkaError {
  const type = machine.groups.get(groupId)?.membership.type;
  return new KafkaError('GROUP_ID_NOT_FOUND', `group "${groupId}" ${type ? `is a ${type} group` : 'does not exist'}`);
}

export const deleteGroups: Handler<typeof DeleteGroups> = async ({ groupsNames }, context) => {
  const storedId = storedIds(context, idsOf);
  const deleteOne = async (groupId: string): Promise<{ groupId: string; errorCode: number }> => {
    try {
      const leader = await leaderFor(context, 'delete', groupId);
      const group = await storedId(leader.machine, groupId);
      await context.connection.transport.requireAwaited(context.origin);
      if (leader.machine.share(group)?.members.size === 0) {
        await leader.confirm();
        if (leader.machine.share(group)?.members.size === 0)
          await context.broker.hooks.deleteShareState?.(group, context.origin);
      }
      return { groupId, errorCode: await leader.submit({ type: 'delete-group', group }) };
    } catch (error) {
      return { groupId, errorCode: errorCodeOf(error) };
    }
  };
  return { results: await context.map(groupsNames, deleteOne) };
};

export const offsetDelete: Handler<typeof OffsetDelete> = async ({ groupId, topics }, context) => {
  const leader = await leaderForNamed(context, 'delete', groupId);
  const coordinator = context.broker.service(groupCoordinator);
  if (topics.some(({ name }) => context.node.cluster.view.topic(name) === undefined)) await coordinator.syncTopics();
  await leader.confirm();
  await coordinator.resolveTopics(leader, [groupId]);
  await context.connection.transport.requireAwaited(context.origin);
  const named = new Set(topics.map(({ name }) => name));
  const subscribed = leader.machine.groups.get(groupId)?.membership.subscribedTopics((name) => named.has(name));
  const doomed: [string, number[]][] = [];
  const results = topics.map(({ name, partitions }) => {
    const indexes = partitions.map(({ partitionIndex }) => partitionIndex);
    let errorOf: (index: number) => number;
    try {
      const topic = topicNamed(context, 'read', name);
      const error = subscribed?.has(name) === true ? Errors.GROUP_SUBSCRIBED_TO_TOPIC : Errors.NONE;
      errorOf = (index) => (topic.partitions[index] === undefined ? Errors.UNKNOWN_TOPIC_OR_PARTITION : error);
      doomed.push([topic.topicId, indexes.filter((index) => errorOf(index) === Errors.NONE)]);
    } catch (error) {
      errorOf = () => errorCodeOf(error);
    }
    return {
      name,
      partitions: indexes.map((partitionIndex) => ({ partitionIndex, errorCode: errorOf(partitionIndex) })),
    };
  });
  check(await leader.submit({ type: 'delete-offsets', group: groupId, partitions: doomed }));
  return { topics: results };
};
