/**
 * Log divergence detection (KIP-595). A fetch may give the epoch of the client's last record; if the log has diverged,
 * the response says at which offset.
 */
import type { Fetch } from '../protocol/apis/data.js';
import { Errors, errorCodeOf } from '../protocol/errors.js';
import type { Item, RequestOf, ResponseOf } from '../protocol/schema.js';
import type { RequestContext } from '../server/contract.js';
import { checkLeader, isInternal, partitionOf, topicNamed, topicWithId } from './topics.js';

type Topics = RequestOf<typeof Fetch>['topics'];
type Position = Item<Item<Topics>['partitions']>;
type TopicResult = Item<ResponseOf<typeof Fetch>['responses']>;
type Result = Item<TopicResult['partitions']>;

/** Diverging epochs by topic name or id, and partition. */
export type Divergences = Map<string, Map<number, Result>>;

export function namesEpochs(topics: Topics): boolean {
  return topics.some(({ partitions }) => partitions.some(({ lastFetchedEpoch }) => lastFetchedEpoch >= 0));
}

export async function divergencesOf(topics: Topics, context: RequestContext): Promise<Divergences> {
  const found: Divergences = new Map();
  await context.map(topics, ({ topic, topicId, partitions }) =>
    context.map(partitions, async (position) => {
      const key = context.version >= 13 ? topicId : topic;
      const result = position.lastFetchedEpoch < 0 ? undefined : await divergenceOf(key, position, context);
      if (result !== undefined) found.set(key, (found.get(key) ?? new Map()).set(position.partition, result));
    }),
  );
  return found;
}

async function divergenceOf(key: string, position: Position, context: RequestContext): Promise<Result | undefined> {
  const { partition: partitionIndex, currentLeaderEpoch, lastFetchedEpoch, fetchOffset } = position;
  let partition: ReturnType<typeof partitionOf>;
  try {
    const topic = (context.version >= 13 ? topicWithId : topicNamed)(context, 'read', key);
    partition = partitionOf(context.node, topic, partitionIndex);
    checkLeader(context.node, partition, currentLeaderEpoch);
    if (isInternal(topic) || fetchOffset < partition.start) return undefined;
  } catch (error) {
    // Ignore the error, which the fetch itself reports. `errorCodeOf` rethrows internal errors.
    errorCodeOf(error);
    return undefined;
  }
  if (lastFetchedEpoch === partition.epoch && fetchOffset <= partition.highWatermark) return undefined;
  const failed = (errorCode: number): Result => ({
    partitionIndex,
    errorCode,
    highWatermark: -1,
    abortedTransactions: null,
  });
  if (lastFetchedEpoch > partition.epoch) return failed(Errors.OFFSET_OUT_OF_RANGE);
  try {
    const { epoch: known, end: endOffset } = await partition.endOfEpoch(lastFetchedEpoch);
    const epoch = known < 0 ? lastFetchedEpoch : known;
    if (epoch === lastFetchedEpoch && endOffset >= fetchOffset) return undefined;
    const { highWatermark, lastStableOffset, start: logStartOffset } = partition;
    const divergingEpoch = { epoch, endOffset };
    return {
      partitionIndex,
      highWatermark,
      lastStableOffset,
      logStartOffset,
      divergingEpoch,
      abortedTransactions: null,
    };
  } catch (error) {
    return failed(errorCodeOf(error));
  }
}

/** Returns the fetch responses, with the diverging epochs in place of the records that were read. */
export function withDivergences(responses: readonly TopicResult[], divergences: Divergences): TopicResult[] {
  const byTopic = new Map(responses.map((each) => [each.topic ?? each.topicId!, each.partitions!]));
  for (const [key, results] of divergences) {
    const others = (byTopic.get(key) ?? []).filter(({ partitionIndex }) => !results.has(partitionIndex!));
    byTopic.set(key, [...others, ...results.values()]);
  }
  return Array.from(byTopic, ([key, partitions]) => ({ topic: key, topicId: key, partitions }));
}
