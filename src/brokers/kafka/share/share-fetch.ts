/** ShareFetch and ShareAcknowledge, versions 1 and 2. Version 2 adds a strict limit on records (KIP-1206) and renewal (KIP-1222). */
import { LeaderHints } from '../data/leader-hints.js';
import { authorizeGroup } from '../groups/group-coordinator.js';
import type { ShareAcknowledge, ShareFetch } from '../protocol/apis/share.js';
import { KafkaError } from '../protocol/errors.js';
import type { Item, RequestOf, ResponseOf } from '../protocol/schema.js';
import type { Handler, RequestContext } from '../server/contract.js';
import { acknowledge, hasAcknowledgements } from './acknowledgements.js';
import { Acquisition } from './acquisition.js';
import { checkId, shareConfigOf } from './share-groups.js';
import { FINAL_EPOCH, keyOf, OPEN_EPOCH, type ShareSession, shareSessions } from './share-sessions.js';

type Request = RequestOf<typeof ShareFetch>;
type Result = Item<Item<ResponseOf<typeof ShareFetch>['responses']>['partitions']>;

export const shareFetch: Handler<typeof ShareFetch> = async (request, context) => {
  const { shareSessionEpoch: epoch, isRenewAck, maxRecords, maxBytes } = request;
  const [groupId, memberId] = idsOf(request, context);
  if (request.shareAcquireMode !== 0 && request.shareAcquireMode !== 1)
    throw new KafkaError('INVALID_REQUEST', `unknown acquire mode ${request.shareAcquireMode}: use 0 or 1`);
  if (isRenewAck && [maxRecords, maxBytes, request.minBytes, request.maxWaitMs].some((limit) => limit !== 0))
    throw new KafkaError('INVALID_REQUEST', 'a request that renews locks cannot fetch: set its limits to 0');
  if (epoch === OPEN_EPOCH && hasAcknowledgements(request))
    throw new KafkaError('INVALID_REQUEST', 'a request that opens a share session cannot acknowledge');
  const sessions = context.broker.service(shareSessions);
  const session =
    epoch === OPEN_EPOCH
      ? sessions.open(groupId, memberId, context.connection)
      : sessions.resume(groupId, memberId, epoch);
  if (epoch !== FINAL_EPOCH) update(session, request);
  if (!session.charge()) {
    await sessions.close(session);
    throw new KafkaError('SHARE_SESSION_LIMIT_REACHED', 'this connection has too many share sessions or partitions');
  }
  const config = shareConfigOf(context.node.cluster.view, groupId);
  // Acknowledge and fetch concurrently, so that one round of replication serves both.
  const [acknowledged, fetched] = await Promise.all([
    acknowledge(request, session, config, context, false),
    epoch === FINAL_EPOCH ? [] : new Acquisition(request, session, config, context).run(),
  ]);
  const results = new Results<Result>();
  if (epoch === OPEN_EPOCH) for (const partition of session.partitions.values()) results.add(partition, {});
  for (const { errorCode, errorMessage, ...partition } of acknowledged)
    results.add(partition, { acknowledgeErrorCode: errorCode, acknowledgeErrorMessage: errorMessage });
  const hints = new LeaderHints(context);
  for (const each of fetched) {
    const { errorCode, records, granted } = each;
    for (const { length } of records ?? []) context.connection.transport.quota.count('consume', length);
    results.add(each, {
      errorCode,
      currentLeader:
        errorCode === undefined
          ? undefined
          : (hints.leaderOf(each.partition, errorCode) ?? { leaderId: -1, leaderEpoch: -1 }),
      records,
      acquiredRecords: granted?.map(([firstOffset, lastOffset, deliveryCount]) => {
        return { firstOffset, lastOffset, deliveryCount };
      }),
    });
  }
  if (epoch === FINAL_EPOCH) await sessions.close(session);
  return { acquisitionLockTimeoutMs: config.durationMs, responses: results.byTopic, nodeEndpoints: hints.endpoints };
};

export const shareAcknowledge: Handler<typeof ShareAcknowledge> = async (request, context) => {
  const [groupId, memberId] = idsOf(request, context);
  const sessions = context.broker.service(shareSessions);
  const session = sessions.resume(groupId, memberId, request.shareSessionEpoch);
  const config = shareConfigOf(context.node.cluster.view, groupId);
  const results = new Results<Pick<Result, 'partitionIndex' | 'errorCode' | 'errorMessage'>>();
  for (const { errorCode, errorMessage, ...partition } of await acknowledge(request, session, config, context, true))
    results.add(partition, { errorCode, errorMessage });
  if (request.shareSessionEpoch === FINAL_EPOCH) await sessions.close(session);
  return { acquisitionLockTimeoutMs: config.durationMs, responses: results.byTopic };
};

function idsOf(
  { groupId, memberId }: Pick<Request, 'groupId' | 'memberId'>,
  context: RequestContext,
): [string, string] {
  authorizeGroup(context, 'read', groupId ?? '');
  return [checkId('group', groupId), checkId('member', memberId)];
}

function update({ partitions }: ShareSession, { topics, forgottenTopicsData }: Request): void {
  for (const { topicId, partitions: added } of topics) {
    for (const { partitionIndex: index } of added)
      if (!partitions.has(keyOf(topicId, index)))
        partitions.set(keyOf(topicId, index), { topicId, index, bytesPerRecord: 0 });
  }
  for (const { topicId, partitions: indexes } of forgottenTopicsData)
    for (const index of indexes) partitions.delete(keyOf(topicId, index));
}

/** Collects a response's results, merging the fields of each partition. */
class Results<Fields extends { partitionIndex?: number | undefined }> {
  readonly #topics = new Map<string, Map<number, Fields>>();

  add({ topicId, index }: { readonly topicId: string; readonly index: number }, fields: Fields): void {
    const partitions = this.#topics.get(topicId) ?? new Map<number, Fields>();
    this.#topics.set(topicId, partitions.set(index, { ...partitions.get(index), ...fields, partitionIndex: index }));
  }

  get byTopic(): { topicId: string; partitions: Fields[] }[] {
    return Array.from(this.#topics, ([topicId, partitions]) => ({ topicId, partitions: [...partitions.values()] }));
  }
}
