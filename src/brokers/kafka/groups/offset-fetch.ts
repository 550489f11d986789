/**
 * OffsetFetch. From version 2, null stands for all topics and a group's error is in the response's own field. Version 7
 * adds `requireStable` (KIP-447), 8 many groups, 9 the member epoch of KIP-848, and 10 names topics by id.
 *
 * A missing offset makes a consumer reset its position, so only a confirmed leader with a current view of the topics
 * reports one.
 */
import type { ClusterView } from '../../../main.js';
import { shownOffset } from '../data/offsets.js';
import type { OffsetFetch } from '../protocol/apis/groups.js';
import { Errors, errorCodeOf } from '../protocol/errors.js';
import { type Item, type RequestOf, type ResponseOf, ZERO_UUID } from '../protocol/schema.js';
import type { Handler, RequestContext } from '../server/contract.js';
import { check, groupCoordinator, leaderFor } from './group-coordinator.js';
import { COPIED_EPOCH } from './machine/commands.js';
import { listOf, partitionKey } from './machine/commands.js';
import type { GroupOffsets } from './machine/group-offsets.js';

type GroupRequest = Item<RequestOf<typeof OffsetFetch>['groups']>;
type TopicRequest = Item<GroupRequest['topics']>;
type GroupResponse = Item<ResponseOf<typeof OffsetFetch>['groups']>;
type TopicResponse = Item<GroupResponse['topics']>;

/** Bytes charged for each returned offset that the request does not name. */
const OFFSET_BYTES = 100;

export const offsetFetch: Handler<typeof OffsetFetch> = async (request, context) => {
  const { groupId, requireStable } = request;
  const fetch = (group: GroupRequest): Promise<GroupResponse> =>
    fetchGroup(context, group, requireStable).then(
      (topics) => ({ groupId: group.groupId, topics }),
      (error: unknown) => ({ groupId: group.groupId, errorCode: errorCodeOf(error) }),
    );
  if (context.version >= 8) return { groups: await context.map(distinctGroups(request.groups), fetch) };
  const topics = request.topics?.map((topic) => ({ ...topic, topicId: ZERO_UUID })) ?? null;
  const response = await fetch({ groupId, memberId: null, memberEpoch: -1, topics });
  const { errorCode } = response;
  if (errorCode === undefined || context.version >= 2) return response;
  return { topics: topics?.map((topic) => withoutOffsets(topic, errorCode)) };
};

async function fetchGroup(
  context: RequestContext,
  request: GroupRequest,
  requireStable: boolean,
): Promise<TopicResponse[]> {
  const { groupId, memberId, memberEpoch: epoch } = request;
  const { view } = context.node.cluster;
  const leader = await leaderFor(context, 'describe', groupId);
  await leader.confirm();
  const coordinator = context.broker.service(groupCoordinator);
  await coordinator.resolveTopics(leader, [groupId]);
  if (context.version >= 10 && request.topics?.some(({ topicId }) => view.topicById(topicId) === undefined)) {
    await coordinator.syncTopics();
  }
  if (memberId !== null || epoch >= 0) {
    check(
      leader.machine.consumer(groupId)?.checkFetch({ memberId: memberId ?? '', instanceId: null, epoch }) ??
        Errors.NONE,
    );
  }
  const count = leader.machine.groups.get(groupId)?.offsets.committed.size ?? 0;
  if (request.topics === null) context.budget.charge(count * OFFSET_BYTES, 'the offsets of the groups');
  await context.budget.pace(count);
  const offsets = leader.machine.groups.get(groupId)?.offsets;
  const topics =
    request.topics ?? allTopics(view, offsets).filter(({ name }) => context.holds('describe', 'topic', name));
  return topics.map((given) => {
    const topic = context.version >= 10 ? view.topicById(given.topicId) : view.topic(given.name);
    if (topic === undefined && context.version >= 10) return withoutOffsets(given, Errors.UNKNOWN_TOPIC_ID);
    if (!context.allowed('describe', 'topic', topic?.name ?? given.name)) {
      return withoutOffsets(given, Errors.TOPIC_AUTHORIZATION_FAILED);
    }
    if (topic === undefined || offsets === undefined) return withoutOffsets(given, Errors.NONE);
    const partitions = given.partitionIndexes.map((partitionIndex) => {
      const key = partitionKey(topic.topicId, partitionIndex);
      if (requireStable && offsets.isPending(key)) return noOffset(partitionIndex, Errors.UNSTABLE_OFFSET_COMMIT);
      const found = offsets.committed.get(key);
      if (found === undefined) return noOffset(partitionIndex, Errors.NONE);
      return {
        partitionIndex,
        committedOffset: shownOffset(context.node, topic, partitionIndex, found.offset),
        committedLeaderEpoch: found.leaderEpoch === COPIED_EPOCH ? -1 : found.leaderEpoch,
        metadata: found.metadata,
      };
    });
    return { name: topic.name, topicId: topic.topicId, partitions };
  });
}

/** Removes duplicate groups. `mergeRepeats` leaves those that differ in member id or epoch. */
function distinctGroups(groups: readonly GroupRequest[]): GroupRequest[] {
  const seen = new Set<string>();
  return groups.filter(({ groupId }) => !seen.has(groupId) && seen.add(groupId));
}

function allTopics(view: ClusterView, offsets: GroupOffsets | undefined): TopicRequest[] {
  return listOf(offsets?.committed.keys() ?? []).flatMap(([topicId, partitionIndexes]) => {
    const name = view.topicById(topicId)?.name;
    return name === undefined ? [] : [{ name, topicId, partitionIndexes }];
  });
}

function withoutOffsets({ name, topicId, partitionIndexes }: TopicRequest, errorCode: number): TopicResponse {
  return { name, topicId, partitions: partitionIndexes.map((index) => noOffset(index, errorCode)) };
}

function noOffset(partitionIndex: number, errorCode: number): Item<TopicResponse['partitions']> {
  return { partitionIndex, committedOffset: -1, metadata: '', errorCode };
}
