/**
 * DeleteTopics, versions 0 to 6, and DeleteRecords, versions 0 to 2.
 *
 *   DeleteTopics   6   topics can be named by id
 */
import { type TopicView, withoutRaftBatches } from '../../../main.js';
import { checkLeader, partitionOf, topicNamed, topicWithId } from '../data/topics.js';
import { DeleteRecords, DeleteTopics } from '../protocol/apis/admin.js';
import { KafkaError } from '../protocol/errors.js';
import { type Item, type RequestOf, type ResponseOf, ZERO_UUID } from '../protocol/schema.js';
import type { Broker, RequestContext } from '../server/contract.js';
import { deadlineOf, outcomeOf, refuseInternal, repeated } from './requests.js';

type Request = RequestOf<typeof DeleteTopics>;
type Target = Item<Request['topics']>;

/** In DeleteRecords, this offset means the high watermark. */
const HIGH_WATERMARK = -1;

export function serveDeleteTopics(broker: Broker): void {
  broker.handle(DeleteTopics, DeleteTopics.versions, deleteTopics, {
    failed: (request, errorCode, errorMessage) => ({
      responses: targetsOf(request).map((target) => ({ ...target, errorCode, errorMessage })),
    }),
  });
  broker.handle(DeleteRecords, DeleteRecords.versions, deleteRecords);
}

function targetsOf({ topics, topicNames }: Request): Target[] {
  return [...topics, ...topicNames.map((name) => ({ name, topicId: ZERO_UUID }))];
}

function keyOf({ name, topicId }: Target): string {
  return name === null ? topicId : `${topicId} ${name}`;
}

async function deleteTopics(request: Request, context: RequestContext): Promise<ResponseOf<typeof DeleteTopics>> {
  const { cluster } = context.node;
  const timeLeft = deadlineOf(context, request.timeoutMs);
  const targets = targetsOf(request);
  const refuseReplaced = await cluster.syncFor(
    targets.flatMap(({ name }) => name ?? []),
    timeLeft(),
  );
  const duplicates = repeated(targets.map(keyOf));
  const names = new Set(targets.map(({ name }) => name));
  const ids = new Set(targets.map(({ topicId }) => topicId));

  const remove = async (target: Target): Promise<Target> => {
    if ((target.name === null) === (target.topicId === ZERO_UUID))
      throw new KafkaError('INVALID_REQUEST', 'Give either the name or the id of a topic.');
    if (duplicates.has(keyOf(target))) throw new KafkaError('INVALID_REQUEST', 'Duplicate topic.');
    const topic = deletable(target, context);
    const { name, topicId } = topic;
    if (names.has(name) && ids.has(topicId))
      throw new KafkaError('INVALID_REQUEST', 'The topic is given both by name and by id.');
    refuseInternal(topic);
    refuseReplaced(name);
    await cluster.deleteTopic(name, timeLeft());
    context.connection.transport.access.changed('deleted', { type: 'topic', name });
    return { name, topicId };
  };
  const unique = [...new Map(targets.map((target) => [keyOf(target), target])).values()];
  return {
    responses: await context.map(unique, async (target) => ({ ...target, ...(await outcomeOf(() => remove(target))) })),
  };
}

/** Finds a topic to delete. The describe right is enough to learn that the topic does not exist. */
function deletable({ name, topicId }: Target, context: RequestContext): TopicView {
  if (name === null) return topicWithId(context, 'delete', topicId);
  topicNamed(context, 'describe', name);
  return topicNamed(context, 'delete', name);
}

async function deleteRecords(
  { topics }: RequestOf<typeof DeleteRecords>,
  context: RequestContext,
): Promise<ResponseOf<typeof DeleteRecords>> {
  const truncate = async (name: string, index: number, offset: number): Promise<{ lowWatermark: number }> => {
    const topic = topicNamed(context, 'delete', name);
    refuseInternal(topic);
    const partition = withoutRaftBatches(partitionOf(context.node, topic, index));
    checkLeader(context.node, partition);
    if (topic.settings.cleanup === 'compact') throw new KafkaError('POLICY_VIOLATION');
    const { offset: end } = await partition.offsetFor('end');
    if (offset < HIGH_WATERMARK || offset > end) throw new KafkaError('OFFSET_OUT_OF_RANGE');
    await context.connection.transport.requireAwaited(context.origin);
    return { lowWatermark: await partition.deleteBefore(offset === HIGH_WATERMARK ? end : offset) };
  };
  return {
    topics: await context.map(topics, async ({ name, partitions }) => ({
      name,
      partitions: await context.map(partitions, async ({ partitionIndex, offset }) => ({
        partitionIndex,
        lowWatermark: -1,
        ...(await outcomeOf(() => truncate(name, partitionIndex, offset))),
      })),
    })),
  };
}
