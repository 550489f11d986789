/**
 * The acknowledgements of ShareFetch and ShareAcknowledge. Those of one partition take effect together or not at all,
 * and are confirmed only when they are replicated. Any node accepts them, since record locks are not kept by the
 * partition's leader.
 */
import type { Settlement, SharedPartition } from '../../../share/main.js';
import { isInternal, partitionOf, topicWithId } from '../data/topics.js';
import type { ShareAcknowledge } from '../protocol/apis/share.js';
import { errorFieldsOf, KafkaError } from '../protocol/errors.js';
import type { Item, RequestOf } from '../protocol/schema.js';
import type { RequestContext } from '../server/contract.js';
import { type ShareConfig, sharesOf } from './share-groups.js';
import { keyOf, type ShareSession } from './share-sessions.js';

type Request = Pick<RequestOf<typeof ShareAcknowledge>, 'topics' | 'isRenewAck'>;
type Batch = Item<Item<Item<Request['topics']>['partitions']>['acknowledgementBatches']>;

/** The action for each acknowledge type. Type 0 is an offset without a record. */
const ACTIONS = ['accept', 'accept', 'release', 'reject', 'renew'] as const;

export interface Acknowledged {
  readonly topicId: string;
  readonly index: number;
  readonly errorCode?: number;
  readonly errorMessage?: string;
}

/** @throws KafkaError UNKNOWN_TOPIC_ID, UNKNOWN_TOPIC_OR_PARTITION, TOPIC_AUTHORIZATION_FAILED */
export function sharedPartition(
  context: RequestContext,
  groupId: string,
  topicId: string,
  index: number,
): SharedPartition {
  const topic = topicWithId(context, 'read', topicId);
  if (isInternal(topic)) throw new KafkaError('TOPIC_AUTHORIZATION_FAILED');
  partitionOf(context.node, topic, index);
  return sharesOf(context.node).partition(groupId, topic.name, index);
}

export function hasAcknowledgements({ topics }: Request): boolean {
  return topics.some(({ partitions }) =>
    partitions.some(({ acknowledgementBatches }) => acknowledgementBatches.length > 0),
  );
}

/** @param answersAll whether to return results for partitions without acknowledgements too */
export function acknowledge(
  request: Request,
  session: ShareSession,
  config: ShareConfig,
  context: RequestContext,
  answersAll: boolean,
): Promise<Acknowledged[]> {
  const named = new Map<string, { topicId: string; index: number; batches: Batch[] }>();
  for (const { topicId, partitions } of request.topics) {
    for (const { partitionIndex: index, acknowledgementBatches: batches } of partitions) {
      const before = named.get(keyOf(topicId, index));
      if (before !== undefined) for (const batch of batches) before.batches.push(batch);
      else if (answersAll || batches.length > 0) named.set(keyOf(topicId, index), { topicId, index, batches });
    }
  }
  return context.map([...named.values()], async ({ topicId, index, batches }) => {
    try {
      const shared = sharedPartition(context, session.groupId, topicId, index);
      await settle(shared, session.memberId, settlementsOf(batches, request.isRenewAck, config));
      return { topicId, index };
    } catch (error) {
      return { topicId, index, ...errorFieldsOf(error) };
    }
  });
}

/**
 * As in Kafka, offsets below the group's start offset are finished and need no lock.
 * @throws KafkaError INVALID_REQUEST, INVALID_RECORD_STATE
 */
async function settle(shared: SharedPartition, memberId: string, settlements: readonly Settlement[]): Promise<void> {
  if (settlements.length === 0 || (await shared.settle(memberId, settlements))) return;
  const { start = 0, end = Number.POSITIVE_INFINITY } = (await shared.bounds()) ?? {};
  if (settlements.at(-1)!.last >= end)
    throw new KafkaError('INVALID_REQUEST', `the group has not acquired offset ${end}`);
  const rest = settlements
    .filter(({ last }) => last >= start)
    .map((each) => ({ ...each, first: Math.max(each.first, start) }));
  if (rest.length === 0 || (settlements[0]!.first < start && (await shared.settle(memberId, rest)))) return;
  throw new KafkaError(
    'INVALID_RECORD_STATE',
    'the member does not hold all of these records: their locks may have expired',
  );
}

/** @throws KafkaError INVALID_REQUEST, INVALID_RECORD_STATE */
function settlementsOf(
  batches: readonly Batch[],
  isRenewAck: boolean,
  { durationMs, mayRenew }: ShareConfig,
): Settlement[] {
  const settlements: { -readonly [Field in keyof Settlement]: Settlement[Field] }[] = [];
  for (const { firstOffset, lastOffset, acknowledgeTypes: types } of batches) {
    const isOrdered = firstOffset > (settlements.at(-1)?.last ?? -1) && firstOffset <= lastOffset;
    if (!isOrdered || (types.length !== 1 && types.length !== lastOffset - firstOffset + 1))
      throw new KafkaError(
        'INVALID_REQUEST',
        'expected ascending batches, with one type for each batch or for each offset',
      );
    for (const [i, type] of types.entries()) {
      const action = ACTIONS[type];
      if (action === undefined || (action === 'renew' && !isRenewAck))
        throw new KafkaError('INVALID_REQUEST', `invalid acknowledge type ${type}`);
      if (action === 'renew' && !mayRenew)
        throw new KafkaError('INVALID_RECORD_STATE', 'share.renew.acknowledge.enable is false for this group');
      const [first, last] = [firstOffset + i, types.length === 1 ? lastOffset : firstOffset + i];
      const previous = settlements.at(-1);
      if (previous?.action === action && previous.last === first - 1) previous.last = last;
      else settlements.push({ first, last, action, ...(action === 'renew' && { durationMs }) });
    }
  }
  return settlements;
}
