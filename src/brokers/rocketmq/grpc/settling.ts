/**
 * Settles a consumed message: acknowledges it, changes its invisible time, or dead-letters it. The receipt handle has
 * all the necessary data, so any node can do this:
 *
 *   queue-offset-holder
 */
import type { Environment } from '../../../main.js';
import type { Settlement, SharedPartition } from '../../../share/main.js';
import { quote } from '../protocol/codes.js';
import type { StoredMessage } from '../protocol/message.js';
import { checkProperties, retry } from '../server/producing.js';
import type { MessageQueue } from '../storage/message-queue.js';
import type { CallContext } from './call.js';
import { LEASE_MS } from './leases.js';
import { toMs, type Wire } from './schema.js';
import type { Service } from './service.js';
import type { Method } from './session.js';
import { CallError, type CallStatus, Code, OK, statusOf } from './status.js';

/** The longest invisibility time, as in RocketMQ. */
const MAX_INVISIBLE_MS = 12 * 3_600_000;
const MAX_ACKS = 1024;

/** A group and a topic that the caller may consume. */
export interface Subscription {
  readonly group: string;
  readonly name: string;
}

interface Receipt {
  readonly queue: MessageQueue;
  readonly shared: SharedPartition;
  readonly offset: number;
  readonly holder: string;
}

/** An unguessable holder id. It begins with R if a node renews the lease automatically, and with S otherwise. */
export function newHolder({ randomBytes }: Environment, isRenewed: boolean): string {
  return (isRenewed ? 'R' : 'S') + randomBytes(8).toString('hex');
}

export function receiptOf({ partition }: SharedPartition, offset: number, holder: string): string {
  return `${partition.index}-${offset}-${holder}`;
}

/** @throws CallError */
export function invisibleMsOf(time: Wire<'Time'> | undefined, minMs: number): number {
  const ms = toMs(time);
  if (ms >= minMs && ms <= MAX_INVISIBLE_MS) return ms;
  throw new CallError(Code.IllegalInvisibleTime, `the invisible time is ${ms} ms; expected ${minMs} ms to 12 hours`);
}

export const acknowledge: Method<'AckRequest', 'AckResponse'> = async ({ service }, request, context) => {
  const subscription = subscriptionIn(context, request);
  const given = request.entries ?? [];
  if (given.length === 0 || given.length > MAX_ACKS)
    throw new CallError(Code.BadRequest, `a request acknowledges 1 to ${MAX_ACKS} messages`);
  const accept = async (handle: string | undefined): Promise<CallStatus> => {
    const receipt = await receiptIn(service, subscription, handle);
    // An already finished message counts as success, since a client repeats an acknowledgement whose response was lost.
    if ((await settle(service, receipt, { action: 'accept' })) || (await receipt.shared.isFinished(receipt.offset)))
      return OK;
    throw expired();
  };
  const statuses = await Promise.all(given.map(({ receipt }) => accept(receipt).catch(statusOf)));
  const isUniform = statuses.every(({ code }) => code === statuses[0]!.code);
  return {
    status: isUniform ? statuses[0] : { code: Code.MultipleResults, message: 'see the entries' },
    entries: given.map(({ messageId, receipt }, i) => ({ messageId, receipt, status: statuses[i] })),
  };
};

/** Changes a message's invisible time, which is also how a push consumer has a failed message retried. */
export const changeInvisibleTime: Method<'InvisibleRequest', 'InvisibleResponse'> = async (
  { service },
  request,
  context,
) => {
  const subscription = subscriptionIn(context, request);
  const durationMs = invisibleMsOf(request.invisible, 0);
  const receipt = await receiptIn(service, subscription, request.receipt);
  // Changing the holder id stops automatic renewals, whichever node makes them.
  const holder = receipt.holder.startsWith('R') ? newHolder(service.broker.node.environment, false) : receipt.holder;
  if (!(await settle(service, receipt, { action: 'renew', durationMs, holder }))) throw expired();
  return { receipt: receiptOf(receipt.shared, receipt.offset, holder) };
};

/** Clients repeat this request until it succeeds, so a message that they no longer hold is not an error: it is left to its new holder. */
export const forwardToDeadLetters: Method<'DeadLetterRequest', 'Response'> = async ({ service }, request, context) => {
  const subscription = subscriptionIn(context, request);
  const receipt = await receiptIn(service, subscription, request.receipt);
  const { queue, shared, offset, holder } = receipt;
  if (!(await shared.settle(holder, [{ first: offset, last: offset, action: 'renew', durationMs: LEASE_MS }])))
    return {};
  const record = await shared.read(offset);
  if (record !== undefined) await copyToDeadLetters(service, context, subscription, queue.messageOf(record), 1);
  await settle(service, receipt, { action: 'reject' });
  return {};
};

/** Copies a message to the dead-letter topic. Settle it afterwards, so that a failure in between repeats the message instead of losing it. */
export async function copyToDeadLetters(
  { broker }: Service,
  { caller, budget }: CallContext,
  { group, name }: Subscription,
  { message }: StoredMessage,
  deliveries: number,
): Promise<void> {
  const properties = new Map(message.properties);
  if (!properties.has('RETRY_TOPIC')) properties.set('RETRY_TOPIC', name);
  checkProperties(properties, 0);
  const reconsumeTimes = (message.reconsumeTimes + deliveries) | 0;
  await retry(broker, caller, group, { ...message, properties, reconsumeTimes }, undefined, budget);
}

export function subscriptionIn(
  { caller }: CallContext,
  { group, topic }: Pick<Wire<'AckRequest'>, 'group' | 'topic'>,
): Subscription {
  return { group: caller.groupIn(group), name: caller.topicIn('consume', topic) };
}

async function receiptIn({ broker, shares }: Service, { group, name }: Subscription, handle = ''): Promise<Receipt> {
  const [, queueId, offset, holder] = /^(\d{1,6})-(\d{1,15})-([RS][\da-f]{16})$/.exec(handle) ?? [];
  if (holder === undefined) throw new CallError(Code.InvalidReceipt, `${quote(handle)} is not a receipt handle`);
  const topic = await broker.topics.require(name, Number(queueId));
  const queue = broker.topics.queue(topic, Number(queueId));
  return { queue, shared: shares.partition(group, topic.name, Number(queueId)), offset: Number(offset), holder };
}

/**
 * Settles a message. Its renewals end even if that fails, or a client that gives up would keep the message for hours.
 * @returns false if the message is not held
 */
function settle(
  { leases }: Service,
  { shared, offset, holder }: Receipt,
  settlement: Omit<Settlement, 'first' | 'last'>,
): Promise<boolean> {
  leases.remove(shared, holder, offset);
  return shared.settle(holder, [{ first: offset, last: offset, ...settlement }]);
}

function expired(): CallError {
  return new CallError(Code.InvalidReceipt, 'the receipt handle has expired: the message will be delivered again');
}
