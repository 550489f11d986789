/** ShareGroupHeartbeat and ShareGroupDescribe. A heartbeat leaves out what has not changed, and in a stable group writes nothing. */
import { isDeepStrictEqual } from 'node:util';
import { groupConfigOf } from '../configs/broker-configs.js';
import { isInternal } from '../data/topics.js';
import { describeEach, notFound } from '../groups/group-admin.js';
import {
  authorizeGroup,
  check,
  clientHostOf,
  groupCoordinator,
  leaderForNamed,
  store,
} from '../groups/group-coordinator.js';
import type { GroupLeader } from '../groups/group-leader.js';
import type { ShareProfile, SubscribedTopic } from '../groups/machine/commands.js';
import type { GroupMachine } from '../groups/machine/group-machine.js';
import type { ShareGroup } from '../groups/machine/share-group.js';
import type { ShareGroupDescribe, ShareGroupHeartbeat } from '../protocol/apis/share.js';
import { KafkaError } from '../protocol/errors.js';
import type { Item, ResponseOf } from '../protocol/schema.js';
import type { Broker, Handler, RequestContext } from '../server/contract.js';
import { checkId } from './share-groups.js';

const JOIN_EPOCH = 0;
const LEAVE_EPOCH = -1;

export const shareGroupHeartbeat: Handler<typeof ShareGroupHeartbeat> = async (request, context) => {
  const { groupId: group, memberId, memberEpoch: epoch, subscribedTopicNames: names } = request;
  authorizeGroup(context, 'read', group);
  if (names?.some((name) => !context.allowed('describe', 'topic', name)))
    throw new KafkaError('TOPIC_AUTHORIZATION_FAILED');
  checkId('group', group);
  checkId('member', memberId);
  if (request.rackId?.trim() === '') throw new KafkaError('INVALID_REQUEST', 'the rack id is empty');
  if (epoch < LEAVE_EPOCH) throw new KafkaError('INVALID_REQUEST', `invalid member epoch ${epoch}`);
  if (epoch === JOIN_EPOCH && !names?.length)
    throw new KafkaError('INVALID_REQUEST', 'a member that joins needs a subscription');
  const { broker, node } = context;
  const leader = await broker.service(groupCoordinator).leaderOf(group);
  const known =
    epoch === JOIN_EPOCH ? undefined : (await checkedGroup(leader, group, memberId, epoch)).members.get(memberId);
  if (epoch === LEAVE_EPOCH) {
    await leader.submit({ type: 'leave', group, members: [{ memberId, instanceId: null }] });
    return { memberId, memberEpoch: epoch };
  }
  const profile: ShareProfile = {
    clientId: context.clientId,
    clientHost: clientHostOf(context),
    rackId: request.rackId ?? known?.profile.rackId ?? null,
    topicNames: names === null ? (known?.profile.topicNames ?? []) : [...new Set(names)].sort(),
  };
  if (!isDeepStrictEqual(profile, known?.profile))
    check(await store(context, leader, { type: 'share-join', group, memberId, instanceId: null, profile }));
  leader.touch(group, memberId);
  const membership = await checkedGroup(leader, group, memberId, epoch);
  await broker.service(topicUpdates)(leader, group, membership);
  // After an error the client sends all its fields again. It may have missed its assignment, so resend that.
  const assigned = epoch !== membership.epoch || names !== null ? membership.assignmentOf(memberId) : undefined;
  return {
    memberId,
    memberEpoch: membership.epoch,
    heartbeatIntervalMs:
      groupConfigOf(node.cluster.view, group, 'share.heartbeat.interval.ms') ??
      broker.options.consumerHeartbeatIntervalMs,
    assignment: assigned && { topicPartitions: assigned.map(([topicId, partitions]) => ({ topicId, partitions })) },
  };
};

/** Validates a member's id and epoch, and returns its group. An error makes the member rejoin, so a deposed leader must not send one. */
async function checkedGroup(
  leader: GroupLeader,
  groupId: string,
  memberId: string,
  epoch: number,
): Promise<ShareGroup> {
  const faultOf = (): KafkaError | undefined => {
    const group = leader.machine.share(groupId);
    if (group === undefined) return notFound(leader.machine, groupId);
    const member = group.members.get(memberId);
    if (member === undefined) return new KafkaError('UNKNOWN_MEMBER_ID');
    return epoch > group.epoch || (epoch > JOIN_EPOCH && epoch < member.joinEpoch)
      ? new KafkaError('FENCED_MEMBER_EPOCH')
      : undefined;
  };
  if (faultOf() !== undefined) await leader.confirm();
  const fault = faultOf();
  if (fault !== undefined) throw fault;
  return leader.machine.share(groupId)!;
}

/** @returns a function that brings a group's topics up to date with its subscriptions and the cluster */
function topicUpdates(broker: Broker): (leader: GroupLeader, groupId: string, group: ShareGroup) => Promise<void> {
  const { cluster } = broker.node;
  /** The group epoch at which each group's topics were last verified. Cleared when the cluster view changes. */
  let checked = new WeakMap<ShareGroup, number>();
  broker.onClose(
    cluster.watch(() => {
      checked = new WeakMap();
    }),
  );
  const topicsOf = (group: ShareGroup): SubscribedTopic[] =>
    [...group.subscribedTopics((name) => cluster.view.topic(name) !== undefined)].sort().flatMap((name) => {
      const topic = cluster.view.topic(name)!;
      return isInternal(topic) ? [] : [{ name, topicId: topic.topicId, partitions: topic.partitions.length }];
    });
  return async (leader, groupId, group) => {
    if (checked.get(group) === group.epoch) return;
    // This node's view may lack a topic that was just created, or be behind that of the previous coordinator.
    if (group.topics.length === 0 || !isDeepStrictEqual(topicsOf(group), group.topics))
      await broker.service(groupCoordinator).syncTopics();
    const topics = topicsOf(group);
    if (isDeepStrictEqual(topics, group.topics)) checked.set(group, group.epoch);
    else await leader.submit({ type: 'share-topics', group: groupId, topics });
  };
}

export const shareGroupDescribe: Handler<typeof ShareGroupDescribe> = async (request, context) => ({
  groups: await describeEach(context, request.groupIds, request.includeAuthorizedOperations, describe, leaderForNamed),
});

function describe(
  machine: GroupMachine,
  groupId: string,
  context: RequestContext,
): Item<ResponseOf<typeof ShareGroupDescribe>['groups']> {
  const group = machine.share(groupId);
  if (group === undefined) throw notFound(machine, groupId);
  const names = new Map(group.topics.map(({ topicId, name }) => [topicId, name]));
  const named = ([topicId, partitions]: readonly [string, readonly number[]]) => {
    const topicName = names.get(topicId)!;
    if (!context.allowed('describe', 'topic', topicName)) throw new KafkaError('TOPIC_AUTHORIZATION_FAILED');
    return { topicId, topicName, partitions };
  };
  return {
    groupId,
    groupState: group.state,
    groupEpoch: group.epoch,
    assignmentEpoch: group.epoch,
    assignorName: 'simple',
    members: Array.from(group.members.values(), ({ memberId, profile: { topicNames, ...profile } }) => ({
      memberId,
      memberEpoch: group.epoch,
      ...profile,
      subscribedTopicNames: topicNames,
      assignment: { topicPartitions: group.assignmentOf(memberId).map(named) },
    })),
  };
}
