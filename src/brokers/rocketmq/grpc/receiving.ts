/** A long poll over all queues of a topic. The group's shared consumption decides who gets which message, and counts the attempts. */
import { isTransient, type Record, sleep, type TopicView, VarveError } from '../../../main.js';
import type { Received, ReceiveOptions, SharedPartition, Start } from '../../../share/main.js';
import { LARGE_BODY_BYTES, type StoredMessage } from '../protocol/message.js';
import { type Choice, filterOf, matchSteps } from '../server/filters.js';
import { RECENT_MS } from '../server/membership.js';
import type { GroupSettings } from '../storage/group-machine.js';
import type { MessageQueue } from '../storage/message-queue.js';
import { DLQ_PREFIX } from '../storage/names.js';
import type { CallContext } from './call.js';
import { LEASE_MS } from './leases.js';
import { MESSAGE_GROUP, toWire } from './messages.js';
import { hasOnly } from './routes.js';
import { MessageType, toMs, toTime, type Wire } from './schema.js';
import type { Method, Session } from './session.js';
import {
  copyToDeadLetters,
  invisibleMsOf,
  newHolder,
  receiptOf,
  type Subscription,
  subscriptionIn,
} from './settling.js';
import { CallError, Code, OK, statusOf } from './status.js';

const SQL_FILTER = 2;
/** The most messages that one receive returns, as in RocketMQ. */
const MAX_BATCH_SIZE = 32;
const MAX_WAIT_MS = 20_000;
/** The size limit of a response, which has at least one message even if that exceeds it. */
const MAX_BYTES = 1024 * 1024;
/** Time left for the answer to reach the client before its deadline. */
const MARGIN_MS = 500;
/** Once a receive has messages, it reads further queues for only this long, since their invisible time is running. */
const FILL_MS = 50;
const RETRY_MS = 100;
const MAX_ATTEMPT_ID_LENGTH = 64;

/** The messages acquired from one queue. */
interface Taken {
  readonly queue: MessageQueue;
  readonly shared: SharedPartition;
  readonly holder: string;
  readonly received: readonly Received[];
}

export const receive: Method<'ReceiveRequest', 'ReceiveResponse'> = async (session, request, context) => {
  const reception = new Reception(session, request, context);
  try {
    return await deliver(reception, session, request, context);
  } finally {
    reception.release();
  }
};

async function deliver(
  reception: Reception,
  session: Session,
  request: Wire<'ReceiveRequest'>,
  context: CallContext,
): Promise<Wire<'ReceiveResponse'>> {
  const { service } = session;
  const { environment } = service.broker.node;
  const { clientId, signal } = context;
  const attemptId = request.attemptId?.slice(0, MAX_ATTEMPT_ID_LENGTH);
  if (attemptId)
    await service.leases.release(session, (lease) => lease.attemptId === attemptId && lease.clientId === clientId);

  const taken = await reception.poll();
  if (signal.aborted) await Promise.all(taken.map(({ shared, holder }) => shared.abandon(holder, false)));
  if (signal.aborted || taken.length === 0)
    return { status: { code: Code.MessageNotFound, message: 'no new message' } };
  const holders = taken.map(({ holder }) => holder);
  context.ifLost(() => service.leases.revoke(session, holders));
  context.write({ status: OK });
  for (const { queue, shared, holder, received } of taken) {
    for (const { record, deliveries } of received) {
      const stored = reception.messageOf(queue, record);
      const attempt = Math.max(1, (stored.message.reconsumeTimes + deliveries) | 0);
      const delivery = { queueId: queue.partition.index, receipt: receiptOf(shared, record.offset, holder), attempt };
      session.transport.quota.count('consume', bytesOf(record));
      context.write({ message: toWire(reception.subscription.name, stored, delivery) });
    }
    service.broker.counts.pulled += received.length;
    const { name, group } = reception.subscription;
    const bytes = received.reduce((sum, { record }) => sum + (record.value?.length ?? 0), 0);
    service.broker.traffic.countReceived(name, group, received.length, bytes);
    if (!request.isRenewed || signal.aborted) continue;
    const offsets = new Set(received.map(({ record }) => record.offset));
    service.leases.add({ session, clientId, attemptId, shared, holder, offsets });
  }
  // Omit the default status, since each response of this stream may set only one field.
  return { status: undefined, deliveredAt: toTime(environment.now()) };
}

class Reception {
  readonly subscription: Subscription;
  readonly #session: Session;
  readonly #context: CallContext;
  readonly #isRenewed: boolean;
  readonly #durationMs: number;
  readonly #batchSize: number;
  readonly #deadline: number;
  readonly #choice: Choice;
  readonly #messages = new WeakMap<Record, StoredMessage>();
  /** Why a queue could not be read in the latest round. */
  #failure: unknown;
  /** Whether the latest round found a queue in which the group had no state yet. */
  #isNew = false;
  /** Whether the latest round found no memory for a large body. */
  #lacksRoom = false;
  readonly #bodies: Buffer[] = [];
  #chargedBytes = 0;

  /** @throws CallError, RemotingError */
  constructor(session: Session, request: Wire<'ReceiveRequest'>, context: CallContext) {
    const { filter, batchSize = 0, isRenewed = false, wait } = request;
    this.subscription = subscriptionIn(context, { group: request.group, topic: request.queue?.topic });
    if (batchSize < 1) throw new CallError(Code.BadRequest, `the batch size is ${batchSize}; expected at least 1`);
    this.#session = session;
    this.#context = context;
    this.#isRenewed = isRenewed;
    this.#durationMs = isRenewed ? LEASE_MS : invisibleMsOf(request.invisible, 1);
    this.#batchSize = Math.min(batchSize, MAX_BATCH_SIZE);
    const waitMs = wait === undefined ? MAX_WAIT_MS : Math.min(toMs(wait), MAX_WAIT_MS);
    this.#deadline = Math.min(session.transport.environment.monotonic() + waitMs, context.deadline - MARGIN_MS);
    this.#choice = { type: filter?.type === SQL_FILTER ? 'SQL92' : 'TAG', expression: filter?.expression ?? '' };
  }

  /** @returns no messages if the deadline is reached or the call is over */
  async poll(): Promise<Taken[]> {
    const { broker, shares, bodies } = this.#session.service;
    const { environment } = broker.node;
    const { signal } = this.#context;
    const { group, name } = this.subscription;
    while (!signal.aborted) {
      const throttledMs = this.#session.transport.quota.waitMs('consume');
      if (throttledMs > 0) {
        if (environment.monotonic() >= this.#deadline) break;
        await sleep(environment, Math.min(throttledMs, RETRY_MS));
        continue;
      }
      const topic = await broker.topics.require(name);
      const settings = await this.#session.service.settingsOf(group);
      const taken =
        this.#lacksRoom && bodies.isFull ? [] : await this.#session.reads.run(() => this.#round(topic, settings));
      const leftMs = this.#deadline - environment.monotonic();
      if (taken.length > 0) return taken;
      this.release();
      if (this.#failure !== undefined && (leftMs <= 0 || !isTransient(this.#failure))) throw this.#failure;
      if (leftMs <= 0) break;
      if (this.#failure !== undefined) await sleep(environment, RETRY_MS);
      else {
        const partitions = topic.partitions.map((_, id) => shares.partition(group, topic.name, id));
        await shares.wait(partitions, leftMs, signal);
      }
    }
    return [];
  }

  /** Releases the memory that `#admit` has reserved. */
  release(): void {
    for (const body of this.#bodies.splice(0)) this.#session.service.bodies.release(body);
    this.#context.budget.release(this.#chargedBytes);
    this.#chargedBytes = 0;
  }

  /** Takes the memory for a message before it is acquired. @throws VarveError OVERLOADED */
  #admit({ message: { body } }: StoredMessage): true {
    if (body.length < LARGE_BODY_BYTES) {
      this.#context.budget.charge(body.length, 'the messages that were read');
      this.#chargedBytes += body.length;
    } else if (this.#session.service.bodies.hold(body)) this.#bodies.push(body);
    else {
      this.#lacksRoom = true;
      throw new VarveError('OVERLOADED', 'no memory is free for a large message; try again');
    }
    return true;
  }

  messageOf(queue: MessageQueue, record: Record): StoredMessage {
    const stored = this.#messages.get(record) ?? queue.messageOf(record);
    this.#messages.set(record, stored);
    return stored;
  }

  /**
   * Reads each queue once: highest first in a priority topic, and otherwise from an arbitrary queue, so that none
   * starves.
   */
  async #round(topic: TopicView, settings: GroupSettings): Promise<Taken[]> {
    const { broker, shares } = this.#session.service;
    const { environment } = broker.node;
    const { budget, caller, signal } = this.#context;
    await this.#session.whenWritable();
    await budget.pace(this.#choice.expression.length / 4 + topic.partitions.length);
    // The rights may have been withdrawn while the call waited.
    caller.group(this.subscription.group);
    caller.topic('consume', this.subscription.name);
    const matches = this.#matcher();
    const { length } = topic.partitions;
    const first = hasOnly(topic, MessageType.Priority) ? length - 1 : Math.floor(environment.random() * length);
    const taken: Taken[] = [];
    let [maxRecords, maxBytes, fillUntil] = [this.#batchSize, MAX_BYTES, Number.POSITIVE_INFINITY];
    this.#failure = undefined;
    this.#isNew = false;
    this.#lacksRoom = false;
    for (let i = 0; i < length && maxRecords > 0 && maxBytes > 0; i++) {
      if (signal.aborted || environment.monotonic() > fillUntil) break;
      try {
        const id = (first - i + length) % length;
        const queue = broker.topics.queue(topic, id);
        const shared = shares.partition(this.subscription.group, topic.name, id);
        const holder = newHolder(environment, this.#isRenewed);
        const acquired = await shared.receive({
          holder,
          maxRecords,
          maxBytes,
          durationMs: this.#durationMs,
          start: () => this.#startIn(topic, queue),
          filter: (record) => matches(this.messageOf(queue, record)),
          ...this.#order(queue, settings),
        });
        const received = await this.#withoutDeadLetters({ queue, shared, holder, received: acquired }, settings);
        if (received.length === 0) continue;
        taken.push({ queue, shared, holder, received });
        maxRecords -= received.length;
        for (const { record } of received) maxBytes -= bytesOf(record);
        fillUntil = Math.min(fillUntil, environment.monotonic() + FILL_MS);
      } catch (error) {
        // The other queues may still work. `statusOf` rethrows internal errors.
        statusOf(error);
        this.#failure = error;
      }
    }
    if (this.#isNew && taken.length > 0) await this.#begin(topic);
    return taken;
  }

  /** Fixes the group's start offset in every queue now, since a queue's end may move long before it is first read. */
  async #begin(topic: TopicView): Promise<void> {
    const { broker, shares } = this.#session.service;
    const open = async (id: number): Promise<void> =>
      shares
        .partition(this.subscription.group, topic.name, id)
        .open(() => this.#startIn(topic, broker.topics.queue(topic, id)));
    // A queue that fails to open now is opened when it is next read.
    await Promise.all(topic.partitions.map((_, id) => open(id).catch(statusOf)));
  }

  /** @throws RemotingError */
  #matcher(): (stored: StoredMessage) => boolean | Promise<boolean> {
    const filter = filterOf(this.#choice.type, this.#choice.expression);
    return (stored) => {
      const { properties } = stored.message;
      let length = 0;
      for (const [name, value] of properties) length += name.length + value.length + 2;
      const turn = this.#context.budget.pace(1 + properties.size + matchSteps(this.#choice, length));
      const matches = (): boolean => filter(properties) && this.#admit(stored);
      return turn === undefined ? matches() : turn.then(matches);
    };
  }

  /**
   * A message waits for earlier ones of its message group. In an ordered consumer group, messages without a message
   * group wait for each other. A push consumer that is not in FIFO mode processes a batch concurrently.
   */
  #order(queue: MessageQueue, { isOrdered }: GroupSettings): Pick<ReceiveOptions, 'orderKey' | 'onePerKey'> {
    const others = isOrdered ? '' : undefined;
    return {
      orderKey: (record) => this.messageOf(queue, record).message.properties.get(MESSAGE_GROUP) ?? others,
      onePerKey: this.#isRenewed && this.#session.peers.get(this.#context.clientId)?.isFifo !== true,
    };
  }

  /** A group starts at its classic consumers' offset. As with those, a new one reads a recent queue from its start. */
  async #startIn(topic: TopicView, queue: MessageQueue): Promise<Start> {
    const { groups, node } = this.#session.service.broker;
    this.#isNew = true;
    const offset = await groups.offset(this.subscription.group, topic, queue.partition);
    if (offset !== undefined) return { offset };
    const first = await queue.firstSince(0);
    const isYoung = first === undefined || first.timestamp > node.environment.now() - RECENT_MS;
    return isYoung && (await queue.bound('start')) === 0 ? 'start' : 'end';
  }

  /** Dead-letters the messages that have used up their delivery attempts. A message that cannot be moved gets another attempt. */
  async #withoutDeadLetters(
    { queue, shared, holder, received }: Taken,
    { maxRetries }: GroupSettings,
  ): Promise<readonly Received[]> {
    const { group, name } = this.subscription;
    const kept: Received[] = [];
    for (const each of received) {
      const { record, deliveries } = each;
      if (deliveries <= maxRetries + 1 || name === DLQ_PREFIX + group) {
        kept.push(each);
        continue;
      }
      try {
        await copyToDeadLetters(
          this.#session.service,
          this.#context,
          this.subscription,
          this.messageOf(queue, record),
          deliveries,
        );
        await shared.settle(holder, [{ first: record.offset, last: record.offset, action: 'reject' }]);
      } catch (error) {
        statusOf(error);
        kept.push(each);
      }
    }
    return kept;
  }
}

function bytesOf({ key, value }: Record): number {
  return (key?.length ?? 0) + (value?.length ?? 0);
}
