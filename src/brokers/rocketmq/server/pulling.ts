/** Pulls (11, 361), offsets by position and time (29 to 32), and messages by physical offset (33). */
import { type TopicView, VarveError } from '../../../main.js';
import { quote, Refusal, Status } from '../protocol/codes.js';
import type { Command, Content } from '../protocol/command.js';
import { encodeDelivered, type Origin, POSITION_OFFSETS, positionOf, type StoredMessage } from '../protocol/message.js';
import type { MessageQueue, Page } from '../storage/message-queue.js';
import { rocketmqName } from '../storage/names.js';
import type { Broker, Handler } from './broker.js';
import type { Client } from './client.js';
import { EVERYTHING, type Filter, filterOf } from './filters.js';

const PullFlag = { Commit: 1, Suspend: 2, Subscription: 4 };
const MAX_WAIT_MS = 60_000;
/** A response has at least one message. */
const MAX_PULL_BYTES = 256 * 1024;

/** The queue that a request names. @param operation undefined: any right will do */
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

export const pull: Handler = async (broker, client, request) => {
  const group = client.group(request.text('consumerGroup'));
  const { queue } = await queueIn(broker, client, request, 'consume');
  const flags = request.int('sysFlag');
  const filter = filterIn(client, group, request, flags);
  const maxCount = Math.max(1, request.int('maxMsgNums'));
  const maxBytes = Math.min(MAX_PULL_BYTES, request.int('maxMsgBytes', 0) || MAX_PULL_BYTES);
  const waitMs = flags & PullFlag.Suspend ? Math.min(request.long('suspendTimeoutMillis'), MAX_WAIT_MS) : 0;
  const deadline = performance.now() + waitMs;
  const committed = flags & PullFlag.Commit ? request.long('commitOffset') : -1;
  if (isOffset(committed)) broker.groups.commitSoon(group, queue.partition, committed);

  let offset = request.long('queueOffset');
  for (let isFirst = true; ; isFirst = false) {
    await client.transport.whenWritable();
    const page = await pageAt(queue, offset, isFirst ? 0 : deadline - performance.now());
    if (page === undefined) {
      const [start, end] = await Promise.all([queue.bound('start'), queue.bound('end')]);
      return pulled(Status.PullOffsetMoved, offset < start ? start : Math.min(offset, end), { start, end });
    }
    const number = queue.number ?? (await broker.groups.numberOf(queue));
    if (!client.transport.writable) continue;
    const messages: StoredMessage[] = [];
    let [used, bytes] = [0, 0];
    for (; used < page.records.length && messages.length < maxCount; used++) {
      const stored = queue.messageOf(page.records[used]!);
      if (!filter(stored.message.properties)) continue;
      bytes += stored.message.body.length;
      if (bytes > maxBytes && messages.length > 0) break;
      messages.push(stored);
    }
    offset = queue.keep(page, used);
    if (messages.length > 0) {
      broker.counts.pulled += messages.length;
      const origin = {
        topic: request.text('topic'),
        queueId: queue.partition.index,
        number,
        storeHost: client.storeHost,
      };
      return { ...pulled(Status.Success, offset, page), body: encodeDelivered(origin, messages) };
    }
    if (offset < page.end || (isFirst && used > 0)) return pulled(Status.PullRetryImmediately, offset, page);
    if (performance.now() >= deadline || client.transport.closed) return pulled(Status.PullNotFound, offset, page);
  }
};

export const searchOffset: Handler = async (broker, client, request) => {
  const { queue } = await queueIn(broker, client, request);
  const isUpper = request.optional('boundaryType')?.toUpperCase() === 'UPPER';
  // Before the search, so that a message that arrives between the two is not skipped.
  const end = await queue.bound('end');
  const found = (await queue.firstSince(request.long('timestamp') + (isUpper ? 1 : 0)))?.offset ?? end;
  return { fields: { offset: String(isUpper ? Math.max(found - 1, await queue.bound('start')) : found) } };
};

export function bound(at: 'start' | 'end'): Handler {
  return async (broker, client, request) => {
    const { queue } = await queueIn(broker, client, request);
    return { fields: { offset: String(await queue.bound(at)) } };
  };
}

export const earliestStoreTime: Handler = async (broker, client, request) => {
  const { queue } = await queueIn(broker, client, request);
  return { fields: { timestamp: String((await queue.firstSince(0))?.timestamp ?? -1) } };
};

export const viewMessage: Handler = async (broker, client, request) => {
  const { origin, stored } = await lookUp(broker, client, request.bigint('offset'));
  return { body: encodeDelivered(origin, [stored]) };
};

/** The message with this physical offset, if the client may consume it. @throws Refusal */
export async function lookUp(
  { groups, topics }: Broker,
  client: Client,
  physical: bigint,
): Promise<{ readonly origin: Origin; readonly stored: StoredMessage }> {
  const missing = (): Refusal => new Refusal(Status.SystemError, `there is no message at physical offset ${physical}`);
  const position = positionOf(physical);
  const found = await groups.queueOf(position.number);
  if (found === undefined) throw missing();
  const topic = client.topic('consume', rocketmqName(found.topic.name));
  const queue = topics.queue(found.topic, found.queueId);
  const wraps = Math.max(0, Math.floor(((await queue.bound('end')) - position.offset) / POSITION_OFFSETS));
  const offset = position.offset + wraps * POSITION_OFFSETS;
  const record = (await pageAt(queue, offset, 0))?.records[0];
  if (record?.offset !== offset) throw missing();
  const origin = { topic, queueId: found.queueId, number: position.number, storeHost: client.storeHost };
  return { origin, stored: queue.messageOf(record) };
}

export function isOffset(value: number): boolean {
  return Number.isSafeInteger(value) && value >= 0;
}

/** Undefined if the offset is out of range. */
async function pageAt(queue: MessageQueue, offset: number, maxWaitMs: number): Promise<Page | undefined> {
  try {
    return isOffset(offset) ? await queue.read(offset, maxWaitMs) : undefined;
  } catch (error) {
    if (error instanceof VarveError && error.code === 'OFFSET_OUT_OF_RANGE') return undefined;
    throw error;
  }
}

/** A push consumer's pull carries no filter: its heartbeat does. */
function filterIn(client: Client, group: string, request: Command, flags: number): Filter {
  const type = request.optional('expressionType') || 'TAG';
  if (flags & PullFlag.Subscription) return filterOf(type, request.optional('subscription') ?? '');
  const subscription = client.memberships.get(group)?.subscriptions.get(request.text('topic'));
  if (subscription !== undefined && subscription.version >= request.long('subVersion', 0)) {
    return filterOf(subscription.type, subscription.expression);
  }
  // Clients check tags themselves, so they need not wait for their next heartbeat after they have moved to this node.
  if (type === 'TAG') return EVERYTHING;
  const status = subscription === undefined ? Status.SubscriptionNotExist : Status.SubscriptionNotLatest;
  throw new Refusal(status, `the current subscription of group ${quote(group)} has not arrived in a heartbeat yet`);
}

function pulled(code: number, next: number, { start, end }: Pick<Page, 'start' | 'end'>): Content {
  const offsets = { nextBeginOffset: String(next), minOffset: String(start), maxOffset: String(end) };
  return { code, fields: { suggestWhichBrokerId: '0', ...offsets } };
}
