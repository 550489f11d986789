/** Applies the commands of consumers, and settles their deliveries. */
import type { RemoteClient } from '../contract/types.js';
import type { Consumer, Hold, Holder } from './holders.js';
import type { QueueState } from './queue-state.js';
import { select } from './selection.js';
import type { ConsumerSettings, Outcome, Settlement, ShardErrorCode } from './shard-commands.js';
import { follows } from './shard-rules.js';
import type { Session, ShardState } from './shard-state.js';

export function consume(
  shard: ShardState,
  state: QueueState,
  session: Session,
  id: number,
  settings: ConsumerSettings,
): ShardErrorCode | null {
  const [first] = state.consumers;
  if (first !== undefined && (first.isExclusive || settings.isExclusive)) return 'QUEUE_IN_USE';
  const { prefetch, priority, isExclusive, isSingle = false, isFiltered, limit, client, awaited } = settings;
  const isOfWorker = settings.isWorker || shard.workers.withId(session.id) !== undefined;
  const isWorker = isOfWorker && follows(shard.level, 'job-queues') && shard.markAsJobQueue(state);
  const selection = isFiltered ? [] : undefined;
  const queue = state.queue.id;
  const consumer = {
    session: session.id,
    id,
    queue,
    priority,
    isExclusive,
    isSingle,
    selection,
    prefetch,
    limit,
    spent: 0,
    held: 0,
    ...(client !== undefined && { client }),
    ...(awaited !== undefined && { awaited }),
    ...(isWorker && { isWorker }),
  };
  session.consumers.set(id, consumer);
  state.addConsumer(consumer);
  return null;
}

/** Gives running consumers the rules of workers, and marks their queues. */
export function makeWorkers(shard: ShardState, consumers: readonly Consumer[]): void {
  const changed = new Set<QueueState>();
  for (const consumer of consumers) {
    const state = shard.queues.get(consumer.queue)!;
    if (consumer.isWorker || !shard.markAsJobQueue(state)) continue;
    consumer.isWorker = true;
    changed.add(state);
  }
  for (const state of [...changed].sort((a, b) => a.queue.id - b.queue.id)) shard.changed(state);
}

export function identify(shard: ShardState, consumer: Consumer | undefined, client: RemoteClient): void {
  if (consumer === undefined) return;
  consumer.client = client;
  for (const hold of shard.queues.get(consumer.queue)!.holds.values())
    if (hold.session === consumer.session && hold.id === consumer.id) hold.client = client;
}

export function takeOver(shard: ShardState, state: QueueState, { id, connection }: RemoteClient): void {
  const isReplaced = ({ client }: Holder): boolean => client?.id === id && client.connection < connection;
  for (const hold of state.holds.values()) {
    if (isReplaced(hold) && !hold.isPinned) state.endHold(hold, 'interrupted', shard.now);
  }
  for (const consumer of state.consumers.filter(isReplaced)) removeConsumer(shard, state, consumer, true);
}

export function flow(shard: ShardState, consumer: Consumer | undefined, prefetch: number, limit: number): void {
  if (consumer === undefined) return;
  consumer.prefetch = prefetch;
  consumer.limit = limit;
  shard.changed(shard.queues.get(consumer.queue)!);
}

export function yieldConsumer(shard: ShardState, consumer: Consumer | undefined, lastSeen: number): number {
  if (consumer !== undefined) {
    const state = shard.queues.get(consumer.queue)!;
    consumer.hasYielded = true;
    consumer.spent -= state.recall(consumer, lastSeen, shard.now);
    shard.changed(state);
  }
  return shard.last.delivery;
}

export function resume(shard: ShardState, consumer: Consumer | undefined): number {
  if (consumer !== undefined) {
    consumer.hasYielded = false;
    if (consumer.awaited !== undefined) consumer.awaited = [];
    shard.changed(shard.queues.get(consumer.queue)!);
  }
  return shard.last.delivery;
}

export function selectMatches(
  shard: ShardState,
  consumer: Consumer | undefined,
  priority: number,
  checked: readonly number[],
  matches: readonly number[],
): void {
  if (consumer?.selection === undefined) return;
  const state = shard.queues.get(consumer.queue)!;
  select(consumer.selection, priority, state.lane(priority), checked, matches);
  shard.changed(state);
}

export function cancel(
  shard: ShardState,
  session: Session,
  id: number,
  lastSeen: number,
  handsOver: boolean,
  isInterrupted: boolean,
): number {
  const consumer = session.consumers.get(id);
  if (consumer === undefined) return 0;
  const state = shard.queues.get(consumer.queue)!;
  state.recall(consumer, lastSeen, shard.now, isInterrupted);
  if (handsOver && consumer.held > 0) state.handOver(consumer);
  removeConsumer(shard, state, consumer, isInterrupted);
  shard.changed(state);
  return shard.queues.has(consumer.queue) ? 0 : shard.last.notice;
}

/** @param mayReturn the consumer's client has lost its connection, and may be about to consume again */
export function removeConsumer(shard: ShardState, state: QueueState, consumer: Consumer, mayReturn: boolean): void {
  shard.sessions.get(consumer.session)!.consumers.delete(consumer.id);
  state.removeConsumer(consumer, shard.now);
  if (!state.queue.settings.autoDelete || state.consumers.length > 0) return;
  if (mayReturn) state.awaitClient(shard.now);
  else shard.delete(state);
}

/**
 * Settles deliveries. Nothing is redelivered until all are settled, so that released messages keep their order.
 * @returns the positions of those that it could not settle
 */
export function settle(
  shard: ShardState,
  settlements: readonly Settlement[],
  may: (hold: Hold) => boolean,
  instead?: Outcome,
): number[] {
  const changed = new Set<QueueState>();
  const missed: number[] = [];
  let position = -1;
  for (const [outcome, numbers, isExcused] of settlements) {
    const isPutBack = isExcused && typeof outcome === 'number' && follows(shard.level, 'releases-excused');
    for (const number of numbers) {
      position++;
      const hold = shard.holds.get(number);
      if (hold === undefined || !may(hold)) {
        missed.push(position);
        continue;
      }
      if (isPutBack) hold.queue.putBack(hold, outcome, shard.now);
      else hold.queue.endHold(hold, instead ?? outcome, shard.now);
      changed.add(hold.queue);
    }
  }
  for (const state of changed) shard.changed(state);
  return missed;
}

/** @returns false if the session no longer holds the delivery */
export function changeHold(
  shard: ShardState,
  session: Session,
  delivery: number,
  change: (hold: Hold) => void,
): boolean {
  const hold = shard.holds.get(delivery);
  if (hold === undefined || !maySettle(session, hold)) return false;
  change(hold);
  shard.changed(hold.queue);
  return true;
}

export function maySettle(session: Session, hold: Hold): boolean {
  return hold.session === session.id && !hold.isPinned;
}
