/**
 * Converts a shard's state to and from snapshot parts, which are a stored format. A part is a kind and a list of items,
 * and a kind may repeat. Each `queue`, `source` and `deleted` part is followed by the parts that belong to it.
 */
import type { Revision } from '../contract/revisions.js';
import type { WorkerSession } from './worker-sessions.js';
import type { StoredJobId } from './job-ids.js';
import { type BlockSnapshot, MessageList } from './message-list.js';
import { packRefs, unpackRefs } from './message-ref.js';
import { type Consumer, Hold, type Holder } from './holders.js';
import type { Publication, QueueCounters, QueueState } from './queue-state.js';
import type { Source } from './letter-outbox.js';
import type { LastRun } from './producers.js';
import type { HoldQuota, Notice, Round } from './shard-commands.js';
import type { ShardState, Transaction } from './shard-state.js';
import type { Queue, QueueAdjustment, RemoteClient } from '../contract/types.js';

const PART_ITEMS = 256;

interface Items {
  head: { readonly last: ShardState['last']; readonly lastLetter: number; readonly floors: [number, number][] };
  session: { readonly id: number; chunks: number[]; staged: Publication[]; readonly copies: [number, number][] };
  quota: readonly [session: number, quota: HoldQuota];
  worker: WorkerSession;
  ending: readonly [session: number, delivery: number];
  restUntil: number;
  work: readonly [at: number, work: number];
  shardCount: number;
  notice: Notice;
  transaction: Transaction;
  source: { readonly queue: Queue; readonly round: Round | undefined };
  letters: BlockSnapshot;
  deleted: Queue;
  leftovers: BlockSnapshot;
  arrived: readonly [queue: number, floor: number, highest: number, numbers: number[]];
  queue: { readonly queue: Queue; readonly counters: QueueCounters; readonly due: number };
  revision: Revision;
  adjustment: QueueAdjustment;
  consumer: Consumer;
  ready: readonly [priority: number, block: BlockSnapshot];
  delayed: BlockSnapshot;
  id: readonly [id: string, until: number];
  jobId: StoredJobId;
  resting: readonly [group: number, count: number];
  producer: readonly [producer: string, last: LastRun];
  archive: Float64Array;
  waiting: BlockSnapshot;
  sticky: readonly [group: number, consumer: Holder];
  hold: readonly [
    number: number,
    queue: number,
    session: number,
    consumer: number,
    deliveredAt: number,
    spent: number,
    isPinned: boolean,
    message: Buffer,
    /** Stored once the consumer, which has the client otherwise, is gone. */
    client?: RemoteClient | undefined,
    isHandedOver?: boolean,
  ];
  extended: readonly [delivery: number, extendedTo: number];
}

export type StatePart = { [Kind in keyof Items]: readonly [Kind, Items[Kind][]] }[keyof Items];

export function* snapshotOf(state: ShardState): Iterable<StatePart> {
  const { outbox } = state;
  yield ['head', [{ last: state.last, lastLetter: outbox.last, floors: [...outbox.floors] }]];
  for (const { id, chunks, staged, copies, holds } of state.sessions.values()) {
    yield ['session', [{ id, chunks, staged, copies: [...copies] }]];
    if (holds.quota !== undefined) yield ['quota', [[id, holds.quota]]];
  }
  yield* parts('worker', state.workers.values());
  yield* parts('ending', state.ending);
  if (state.restUntil > 0) yield ['restUntil', [state.restUntil]];
  if (state.workAt > 0) yield ['work', [[state.workAt, state.work]]];
  if (state.shardCount > 0) yield ['shardCount', [state.shardCount]];
  yield* parts('notice', state.notices);
  yield* parts('transaction', state.transactions.values());
  for (const { queue, round, letters } of outbox.sources.values()) {
    yield ['source', [{ queue, round }]];
    yield* parts('letters', letters.snapshot());
  }
  for (const { queue, letters } of state.leftovers.values()) {
    yield ['deleted', [queue]];
    yield* parts('leftovers', letters.snapshot());
  }
  for (const [queue, { floor, highest, numbers }] of outbox.arrived)
    yield ['arrived', [[queue, floor, highest, [...numbers]]]];
  for (const {
    declared: queue,
    revision,
    adjustment,
    counters,
    due,
    consumers,
    lanes,
    delayed,
    waiting,
    ids,
    jobIds,
    groups: { inBackoff, sticky },
    producers,
  } of state.queues.values()) {
    yield ['queue', [{ queue, counters, due }]];
    if (revision !== undefined) yield ['revision', [revision]];
    if (adjustment !== undefined) yield ['adjustment', [adjustment]];
    yield* parts('consumer', consumers);
    for (const lane of lanes) {
      yield* parts(
        'ready',
        mapped(lane.snapshot(), (block) => [lane.priority, block] as const),
      );
    }
    yield* parts('delayed', delayed.snapshot());
    yield* parts('waiting', waiting.snapshot());
    yield* parts('id', ids);
    yield* parts('jobId', jobIds.snapshot());
    yield* parts('resting', inBackoff);
    yield* parts('producer', producers.recent);
    yield* parts('sticky', sticky);
  }
  for (const rows of state.archive.snapshot()) yield ['archive', [rows]];
  yield* parts(
    'hold',
    mapped(state.holds.values(), (hold) => holdItem(state, hold)),
  );
  yield* parts('extended', extensionsOf(state));
}

/** @returns a function that adds each part to an empty state */
export function restorerOf(state: ShardState): (part: StatePart) => void {
  const { outbox } = state;
  let current: QueueState;
  let source: Source;
  let leftovers: MessageList;
  const restorers: { [Kind in keyof Items]: (item: Items[Kind]) => unknown } = {
    head({ last, lastLetter, floors }) {
      Object.assign(state.last, last);
      outbox.last = lastLetter;
      for (const [shard, floor] of floors) outbox.floors.set(shard, floor);
    },
    session: ({ id, chunks, staged, copies }) =>
      Object.assign(state.session(id), { chunks, staged, copies: new Map(copies) }),
    quota: ([session, quota]) => (state.session(session).holds.quota = quota),
    worker: (worker) => state.workers.add(worker),
    ending: ([session, delivery]) => state.ending.set(session, delivery),
    restUntil: (time) => (state.restUntil = time),
    work: ([workAt, work]) => Object.assign(state, { workAt, work }),
    shardCount: (count) => (state.shardCount = count),
    notice: (notice) => state.notices.push(notice),
    transaction: (transaction) => state.transactions.set(transaction.id, transaction),
    source({ queue, round }) {
      source = outbox.sourceOf(queue);
      source.round = round;
    },
    letters: (block) => source.letters.restore(block),
    deleted(queue) {
      leftovers = new MessageList({ memory: state.blocks });
      state.leftovers.set(queue.id, { queue, letters: leftovers });
    },
    leftovers: (block) => leftovers.restore(block),
    arrived: ([queue, floor, highest, numbers]) =>
      outbox.arrived.set(queue, { floor, highest, numbers: new Set(numbers) }),
    queue({ queue, counters, due }) {
      current = state.addQueue(queue, counters);
      state.timers.set(current, due);
    },
    revision(revision) {
      current.revision = revision;
      current.adjust(undefined);
    },
    adjustment: (adjustment) => current.adjust(adjustment),
    consumer(consumer) {
      current.consumers.push(consumer);
      if (consumer.selection !== undefined) current.selections.add(consumer.selection);
      state.session(consumer.session).consumers.set(consumer.id, consumer);
    },
    ready: ([priority, block]) => current.lane(priority).restore(block),
    delayed: (block) => current.restoreDelayed(block),
    id: ([id, until]) => current.addId(id, until),
    jobId: (stored) => current.jobIds.add(stored),
    resting: ([group, count]) => current.groups.inBackoff.set(group, count),
    producer: ([producer, last]) => current.producers.restore(producer, last),
    archive: (rows) => state.archive.restore(rows),
    waiting: (block) => current.waiting.restore(block),
    sticky: ([group, consumer]) => current.groups.sticky.set(group, consumer),
    hold([number, queueId, session, id, deliveredAt, spent, isPinned, packed, storedClient, isHandedOver = false]) {
      const queue = state.queues.get(queueId)!;
      const message = unpackRefs(packed.toString('latin1'))[0]!;
      const client = storedClient ?? state.consumerOf({ session, id })?.client;
      const hold = new Hold({ session, id, client }, number, queue, message, deliveredAt, spent);
      hold.isPinned = isPinned;
      hold.isHandedOver = isHandedOver;
      queue.addHold(hold);
      state.recount(queue);
    },
    extended: ([number, extendedTo]) => (state.holds.get(number)!.extendedTo = extendedTo),
  };
  return ([kind, items]) => {
    for (const item of items) restorers[kind](item as never);
    if (current !== undefined) state.recount(current);
  };
}

function holdItem(state: ShardState, hold: Hold): Items['hold'] {
  const { number, queue, session, id, deliveredAt, spent, isPinned, message, client, isHandedOver } = hold;
  const packed = Buffer.from(packRefs([message]), 'latin1');
  const item = [number, queue.queue.id, session, id, deliveredAt, spent, isPinned, packed] as const;
  const isPlain = !isHandedOver && (client === undefined || state.consumerOf(hold) !== undefined);
  return isPlain ? item : [...item, client, isHandedOver];
}

function* extensionsOf({ holds }: ShardState): Iterable<Items['extended']> {
  for (const { number, extendedTo } of holds.values()) if (extendedTo > 0) yield [number, extendedTo];
}

function* parts<Kind extends keyof Items>(kind: Kind, items: Iterable<Items[Kind]>): Iterable<StatePart> {
  let part: Items[Kind][] = [];
  for (const item of items) {
    if (part.push(item) < PART_ITEMS) continue;
    yield [kind, part] as StatePart;
    part = [];
  }
  if (part.length > 0) yield [kind, part] as StatePart;
}

function* mapped<From, To>(items: Iterable<From>, map: (item: From) => To): Iterable<To> {
  for (const item of items) yield map(item);
}
