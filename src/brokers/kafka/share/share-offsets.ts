/** DescribeShareGroupOffsets, AlterShareGroupOffsets and DeleteShareGroupOffsets. The last two need a group without members. */
import type { GroupOffset, TopicView } from '../../../main.js';
import type { ShareProgress } from '../../../share/main.js';
import { coordinatorError } from '../coordinator/coordinator-topic.js';
import { isInternal, partitionOf, topicNamed } from '../data/topics.js';
import { notFound } from '../groups/group-admin.js';
import { check, groupCoordinator, leaderForNamed, store } from '../groups/group-coordinator.js';
import type {
  AlterShareGroupOffsets,
  DeleteShareGroupOffsets,
  DescribeShareGroupOffsets,
} from '../protocol/apis/share.js';
import { errorFieldsOf, KafkaError } from '../protocol/errors.js';
import type { Item, RequestOf, ResponseOf } from '../protocol/schema.js';
import type { Handler, RequestContext } from '../server/contract.js';
import { checkId, shareConfigOf, sharesOf } from './share-groups.js';

type Asked = Item<RequestOf<typeof DescribeShareGroupOffsets>['groups']>;
type Described = Item<ResponseOf<typeof DescribeShareGroupOffsets>['groups']>;

export const describeShareGroupOffsets: Handler<typeof DescribeShareGroupOffsets> = async ({ groups }, context) => ({
  groups: await context.map(groups, (asked) =>
    describeGroup(asked, context).catch((error: unknown) => ({
      groupId: asked.groupId,
      ...errorFieldsOf(coordinatorError(error)),
    })),
  ),
});

async function describeGroup({ groupId, topics }: Asked, context: RequestContext): Promise<Described> {
  const { node } = context;
  await leaderForNamed(context, 'describe', groupId);
  const progress = new Map<string, Map<number, ShareProgress>>();
  for (const row of await sharesOf(node).describe(groupId))
    progress.set(row.topic, (progress.get(row.topic) ?? new Map()).set(row.partition, row));
  const { isolation } = shareConfigOf(node.cluster.view, groupId);
  const describePartition = async (topic: string, partitionIndex: number, isAllowed: boolean) => {
    const unknown = { partitionIndex, startOffset: -1 };
    if (!isAllowed) return { ...unknown, ...errorFieldsOf(new KafkaError('TOPIC_AUTHORIZATION_FAILED')) };
    const row = progress.get(topic)?.get(partitionIndex);
    if (row === undefined) return unknown;
    try {
      const partition = node.partition(topic, partitionIndex, { forward: true });
      const [first, end] = await Promise.all([partition.offsetFor('start'), partition.offsetFor('end', isolation)]);
      const startOffset = Math.max(row.start, first.offset);
      const lag = Math.max(0, Math.min(end.offset - startOffset, end.offset - row.end + row.pending));
      return { partitionIndex, startOffset, leaderEpoch: end.epoch, lag };
    } catch (error) {
      return { ...unknown, ...errorFieldsOf(error) };
    }
  };
  const wanted =
    topics ??
    Array.from(progress, ([topicName, rows]) => ({
      topicName,
      partitions: [...rows.keys()].sort((a, b) => a - b),
    })).filter(({ topicName }) => context.holds('describe', 'topic', topicName));
  const described = [];
  for (const { topicName, partitions } of wanted) {
    const isAllowed = context.allowed('describe', 'topic', topicName);
    described.push({
      topicName,
      topicId: isAllowed ? node.cluster.view.topic(topicName)?.topicId : undefined,
      partitions: await context.map(partitions, (index) => describePartition(topicName, index, isAllowed)),
    });
  }
  return { groupId, topics: described };
}

export const alterShareGroupOffsets: Handler<typeof AlterShareGroupOffsets> = async ({ groupId, topics }, context) => {
  const leader = await leaderForNamed(context, 'read', groupId);
  checkId('group', groupId);
  await context.broker.service(groupCoordinator).syncTopics();
  check(await store(context, leader, { type: 'share-create', group: groupId }));
  const offsets = new Map<object, GroupOffset>();
  const responses = topics.map(({ topicName, partitions }) => {
    let topicId: string | undefined;
    const results = partitions.map(({ partitionIndex, startOffset: offset }) => {
      try {
        const topic = readableTopic(context, topicName);
        topicId = topic.topicId;
        const partition = partitionOf(context.node, topic, partitionIndex);
        if (offset < 0 || !Number.isSafeInteger(offset + 1))
          throw new KafkaError('INVALID_REQUEST', `invalid offset ${offset}`);
        offsets.set(partition, { topic: topicName, partition: partitionIndex, offset });
        return { partitionIndex };
      } catch (error) {
        return { partitionIndex, ...errorFieldsOf(error) };
      }
    });
    return { topicName, topicId, partitions: results };
  });
  await sharesOf(context.node)
    .reset(groupId, [...offsets.values()], context.origin)
    .catch(rethrow);
  return { responses };
};

export const deleteShareGroupOffsets: Handler<typeof DeleteShareGroupOffsets> = async (
  { groupId, topics },
  context,
) => {
  const leader = await leaderForNamed(context, 'delete', groupId);
  await leader.confirm();
  const group = leader.machine.share(groupId);
  if (group === undefined) throw notFound(leader.machine, groupId);
  if (group.members.size > 0) throw new KafkaError('NON_EMPTY_GROUP');
  const shares = sharesOf(context.node);
  const started = new Set((await shares.describe(groupId).catch(rethrow)).map(({ topic }) => topic));
  const deleteOne = async ({ topicName }: { topicName: string }) => {
    try {
      const { topicId } = readableTopic(context, topicName);
      if (!started.has(topicName))
        throw new KafkaError('UNKNOWN_TOPIC_OR_PARTITION', 'the group has no offsets in this topic');
      await shares.delete(groupId, topicName, context.origin).catch(rethrow);
      return { topicName, topicId };
    } catch (error) {
      return { topicName, ...errorFieldsOf(error) };
    }
  };
  return { responses: await context.map(topics, deleteOne) };
};

function readableTopic(context: RequestContext, name: string): TopicView {
  const topic = topicNamed(context, 'read', name);
  if (isInternal(topic)) throw new KafkaError('TOPIC_AUTHORIZATION_FAILED');
  return topic;
}

function rethrow(error: unknown): never {
  throw coordinatorError(error);
}
