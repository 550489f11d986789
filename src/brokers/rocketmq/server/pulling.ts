/** Pulls (request codes 11, 361), offsets by position and time (29 to 32), and messages by physical offset (33). */
import { type PartitionRead, sleep, type TopicView, withoutRaftBatches } from '../../../main.js';
import type { RequestBudget } from '../../../listener/request-budget.js';
import { quote, RemotingError, Status } from '../protocol/codes.js';
import type { Command, Content } from '../protocol/command.js';
import {
  encodePulled,
  LARGE_BODY_BYTES,
  type Origin,
  POSITION_OFFSETS,
  positionOf,
  type StoredMessage,
} from '../protocol/message.js';
import type { MessageQueue, Page } from '../storage/message-queue.js';
import { rocketmqName } from '../storage/names.js';
import type { Broker, Handler } from './broker.js';
import type { Client } from './client.js';
import { type Choice, filterOf, matchSteps } from './filters.js';
import { isOffset, MAX_CHARGED_BYTES, pageAt } from './reading.js';

const PullFlag = { Commit: 1, Suspend: 2, Subscription: 4, ClassFilter: 8 };
const MAX_WAIT_MS = 60_000;
/** How long a throttled pull waits for its quota, if it is not a long poll. */
const MIN_THROTTLED_MS = 1000;
/** The size limit of a response, which has at least one message even if that exceeds it. */
const MAX_PULL_BYTES = 256 * 1024;
/** The approximate size of a delivered message without its body and properties. */
const DELIVERED_BYTES = 100;
/** The cost of a search by time, which may decode a batch. */
const SEARCH_STEPS = 1000;

/** The queue that a request names. @param operation undefined if any right will do */
export async function queueIn(
  { topics }: Broker,
  client: Client,
  request: Command,
  operation?: 'consume',
): Promise<{ readonly topic: TopicView; readonly queue: MessageQueue }> {
  const queueId = request.int('queueId');
  const topic = await topics.require(client.topic(operation, request.text('topic')), queueId);
  return { topic, queue: topics.queue(topic, queueId) };
}

export const pull: Handler = async (broker, client, request, budget) => {
  const { transport } = client;
  const { environment } = broker.node;
  const group = client.group(request.text('consumerGroup'));
  if (request.body.length > 0) throw new RemotingError(Status.InvalidParameter, 'a pull has no body');
  const { queue } = await queueIn(broker, client, request, 'consume');
  const flags = request.int('sysFlag');
  const choice = choiceIn(client, group, request, flags);
  const maxCount = Math.max(1, request.int('maxMsgNums'));
  const maxBytes = Math.min(MAX_PULL_BYTES, request.int('maxMsgBytes', 0) || MAX_PULL_BYTES);
  const waitMs = flags & PullFlag.Suspend ? Math.min(request.long('suspendTimeoutMillis'), MAX_WAIT_MS) : 0;
  const startedAt = environment.monotonic();
  const deadline = startedAt + waitMs;
  const committed = flags & PullFlag.Commit ? request.long('commitOffset') : -1;
  if (isOffset(committed)) broker.groups.commitSoon(broker.groups.admit(group), queue.partition, committed);
  let offset = request.long('queueOffset');
  broker.traffic.received.total.pulls++;

  const attempt = async (
    isFirst: boolean,
    arrived?: PartitionRead,
  ): Promise<Content | 'again' | 'wait' | 'throttled'> => {
    await transport.whenWritable();
    if (transport.closed) return { code: Status.PullNotFound };
    if (transport.quota.waitMs('consume') > 0) return 'throttled';
    let page = await pageAt(queue, offset, budget, arrived);
    if (page === undefined) {
      const [start, end] = await Promise.all([queue.bound('start'), queue.bound('end')]);
      return pulled(Status.PullOffsetMoved, offset < start ? start : Math.min(offset, end), { start, end });
    }
    // Applications read until `maxOffset`, so it must cover all that was stored before the pull. A page from a follower or the cache may
    // report an older end, so the end is fetched again. That is unnecessary for an empty page, which only the leader gives, and for a page
    // that ends a long poll, since that poll began with an empty page.
    const mayBeStale = arrived === undefined && page.nextOffset > offset;
    const bounds = { start: page.start, end: mayBeStale ? await queue.endAfter(page) : page.end };
    // A client that does not poll may pull only once, so it must also get the messages that such a page lacks at its end.
    if (waitMs === 0 && page.nextOffset >= page.end && page.end < bounds.end) {
      page = (await pageAt(queue, offset, budget, await queue.read(offset, 0, 'leader'))) ?? page;
      bounds.end = Math.max(bounds.end, page.end);
    }
    const number = queue.number ?? (await broker.groups.numberOf(queue));
    const { messages, used } = await select(queue, page, choice, { maxCount, maxBytes }, budget);
    if (!transport.mayDeliver) return 'again';
    // The rights may have been withdrawn while the pull waited.
    client.group(group);
    client.topic('consume', request.text('topic'));
    offset = queue.keep(page, used);
    if (messages.length > 0) {
      broker.counts.pulled += messages.length;
      const bytes = messages.reduce((sum, { message }) => sum + message.body.length, 0);
      broker.traffic.countReceived(request.text('topic'), group, messages.length, bytes);
      const storeHost = broker.storeHosts.of(client);
      const origin = { topic: request.text('topic'), queueId: queue.partition.index, number, storeHost };
      const content = encodePulled(origin, messages);
      for (const { length } of [content.body, ...(content.more ?? [])]) transport.quota.count('consume', length);
      return { ...pulled(Status.Success, offset, bounds), ...content };
    }
    if (offset < bounds.end || (isFirst && used > 0)) return pulled(Status.PullRetryImmediately, offset, bounds);
    return environment.monotonic() >= deadline ? pulled(Status.PullNotFound, offset, bounds) : 'wait';
  };

  let arrival: Promise<PartitionRead | undefined> | undefined;
  for (let isFirst = true; ; ) {
    const arrived = await arrival;
    const { chargedBytes } = budget;
    const outcome = await client.reads.run(() => attempt(isFirst, arrived));
    if (typeof outcome === 'object') return outcome;
    budget.release(budget.chargedBytes - chargedBytes);
    isFirst &&= outcome !== 'wait';
    if (outcome === 'throttled' && !(await isDueBy(transport, Math.max(deadline, startedAt + MIN_THROTTLED_MS)))) {
      const [start, end] = await Promise.all([queue.bound('start'), queue.bound('end')]);
      return pulled(Status.PullNotFound, offset, { start, end });
    }
    const waits = outcome === 'wait' && !transport.closed;
    arrival = waits ? queue.poll(offset, deadline - environment.monotonic(), client.wakers) : undefined;
  }
};

/** Waits for the client's quota, but not until its request times out. */
async function isDueBy({ quota, environment }: Client['transport'], deadline: number): Promise<boolean> {
  const [waitMs, leftMs] = [quota.waitMs('consume'), deadline - environment.monotonic()];
  await (waitMs <= leftMs ? quota.whenDue('consume') : sleep(environment, Math.max(0, leftMs)));
  return waitMs <= leftMs;
}

/** The messages at the start of a page that match the filter, and how many records it took to find them. */
async function select(
  queue: MessageQueue,
  { records, bytes: pageBytes }: Page,
  choice: Choice,
  { maxCount, maxBytes }: { readonly maxCount: number; readonly maxBytes: number },
  budget: RequestBudget,
): Promise<{ readonly messages: StoredMessage[]; readonly used: number }> {
  await budget.pace(choice.expression.length / 4);
  const filter = filterOf(choice.type, choice.expression);
  const messages: StoredMessage[] = [];
  let [used, bytes] = [0, 0];
  for (; used < records.length && messages.length < maxCount; used++) {
    const stored = queue.messageOf(records[used]!);
    const { properties, body } = stored.message;
    let length = 0;
    for (const [name, value] of properties) length += name.length + value.length + 2;
    const turn = budget.pace(1 + records[used]!.headers.length / 2 + matchSteps(choice, length));
    if (turn !== undefined) {
      // Charge for the page now, since a read-ahead page was not charged. A large message is shared with other pulls.
      if (body.length < LARGE_BODY_BYTES)
        budget.charge(Math.max(0, Math.min(pageBytes, MAX_CHARGED_BYTES) - budget.chargedBytes), 'filtering');
      await turn;
    }
    if (!filter(properties)) continue;
    bytes += DELIVERED_BYTES + length + body.length;
    if (bytes > maxBytes && messages.length > 0) break;
    messages.push(stored);
  }
  return { messages, used };
}

export const searchOffset: Handler = async (broker, client, request) => {
  const { queue } = await queueIn(broker, client, request);
  const isUpper = request.optional('boundaryType')?.toUpperCase() === 'UPPER';
  // Read the end before the search, so that a message that arrives between the two is not skipped.
  const end = await queue.bound('end');
  const found = (await firstSince(client, queue, request.long('timestamp') + (isUpper ? 1 : 0)))?.offset ?? end;
  return { fields: { offset: String(isUpper ? Math.max(found - 1, await queue.bound('start')) : found) } };
};

export function bound(at: 'start' | 'end'): Handler {
  return async (broker, client, request) => {
    const { queue } = await queueIn(broker, client, request);
    return { fields: { offset: String(shownOffset(broker, queue, await queue.bound(at))) } };
  };
}

/**
 * A committed offset as reported to clients. With sparse offsets, every election moves the log end, which would add to
 * a stopped group's lag. So an offset among trailing Raft control batches is lowered, if this node has a replica.
 */
export function shownOffset({ node }: Broker, { partition: { topic, index } }: MessageQueue, offset: number): number {
  const local = node.partition(topic, index);
  if (offset > local.highWatermark) return offset;
  return Math.min(offset, Math.max(local.start, withoutRaftBatches(local).highWatermark));
}

export const earliestStoreTime: Handler = async (broker, client, request) => {
  const { queue } = await queueIn(broker, client, request);
  return { fields: { timestamp: String((await firstSince(client, queue, 0))?.timestamp ?? -1) } };
};

export const viewMessage: Handler = async (broker, client, request, budget) => {
  const { origin, stored } = await lookUp(broker, client, request.bigint('offset'), budget);
  return encodePulled(origin, [stored]);
};

/** The message with this physical offset, if the client may consume it. @throws RemotingError */
export async function lookUp(
  { groups, topics, storeHosts }: Broker,
  client: Client,
  physical: bigint,
  budget: RequestBudget,
): Promise<{ readonly origin: Origin; readonly stored: StoredMessage }> {
  const missing = (): RemotingError =>
    new RemotingError(Status.SystemError, `there is no message at physical offset ${physical}`);
  const position = positionOf(physical);
  const found = await groups.queueOf(position.number);
  if (found === undefined) throw missing();
  const topic = client.topic('consume', rocketmqName(found.topic.name));
  const queue = topics.queue(found.topic, found.queueId);
  const wraps = Math.max(0, Math.floor(((await queue.bound('end')) - position.offset) / POSITION_OFFSETS));
  const offset = position.offset + wraps * POSITION_OFFSETS;
  const page = await client.reads.run(async () => {
    await client.transport.whenWritable();
    return pageAt(queue, offset, budget);
  });
  const record = page?.records[0];
  if (record?.offset !== offset) throw missing();
  const origin = { topic, queueId: found.queueId, number: position.number, storeHost: storeHosts.of(client) };
  return { origin, stored: queue.messageOf(record) };
}

export function firstSince(client: Client, queue: MessageQueue, time: number): ReturnType<MessageQueue['firstSince']> {
  return client.reads.run(async () => {
    await client.transport.pace(SEARCH_STEPS);
    return queue.firstSince(time);
  });
}

/** The filter for a pull. A push consumer sends its filter in its heartbeat instead of in the pull. */
function choiceIn(client: Client, group: string, request: Command, flags: number): Choice {
  if (flags & PullFlag.ClassFilter)
    throw new RemotingError(Status.NotSupported, 'class filters are not supported: use SQL92');
  const type = request.optional('expressionType') || 'TAG';
  if (flags & PullFlag.Subscription) return { type, expression: request.optional('subscription') ?? '' };
  const subscription = client.memberships.get(group)?.subscriptions.get(request.text('topic'));
  if (subscription !== undefined && subscription.version >= request.long('subVersion', 0)) return subscription;
  // Clients filter by tag themselves, so one that has just moved to this node gets all messages until its heartbeat.
  if (type === 'TAG') return { type, expression: '*' };
  const status = subscription === undefined ? Status.SubscriptionNotExist : Status.SubscriptionNotLatest;
  throw new RemotingError(
    status,
    `the current subscription of group ${quote(group)} has not arrived in a heartbeat yet`,
  );
}

function pulled(code: number, next: number, { start, end }: Pick<Page, 'start' | 'end'>): Content {
  const offsets = { nextBeginOffset: String(next), minOffset: String(start), maxOffset: String(end) };
  return { code, fields: { suggestWhichBrokerId: '0', ...offsets } };
}
