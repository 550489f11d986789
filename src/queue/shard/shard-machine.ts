/** The state machine of a shard: its state, the reads of it, and signals for the code on this node that waits for changes. */
import { mayHoldJobs, sourceByName } from '../contract/job-queues.js';
import type { Revision } from '../contract/revisions.js';
import type { WorkerSession } from './worker-sessions.js';
import type { Entry, PartedStateMachine, SessionInfo } from '../../main.js';
import { firstNeeded, LogSpace, type SpaceSnapshot } from './log-space.js';
import { type MessageRef, piecesOf } from './message-ref.js';
import type { QueueState } from './queue-state.js';
import { unchecked } from './selection.js';
import type {
  DeliveryRow,
  FeedPosition,
  MessageRow,
  Place,
  ShardErrorCode,
  ScanPosition,
  ShardCommand,
} from './shard-commands.js';
import { restorerOf, type StatePart, snapshotOf } from './shard-snapshot.js';
import { ShardState } from './shard-state.js';
import { type DatedStats, datedStats } from './stored-stats.js';
import { Signal } from '../contract/waiting.js';
import {
  type DateOf,
  logTime,
  type MachineClock,
  plusMs,
  STOPPED_CLOCK,
  type WallTime,
} from '../../conventions/log-time.js';
import { latestVersion } from '../../conventions/replay-rules.js';
import { VERSION_LEVELS } from './shard-rules.js';

/** The limits of one page of the delivery feed. */
const FEED = { messages: 1024, bytes: 8 * 1024 * 1024 };
export const PEEK_BYTES = 32 * 1024 * 1024;
/** The size of the pool of signals that wake filtered consumers. Several queues share one signal. */
const QUEUE_SIGNALS = 61;
/** A timer that is due this soon may fire before a rehearsed command would have been applied, or be due by another replica's clock. */
export const REHEARSAL_MARGIN_MS = 1000;

export type ShardPart = StatePart | readonly ['space', SpaceSnapshot];
export type ShardQuestion =
  | readonly ['stats', queues: number[], withUsage?: boolean]
  | readonly ['peek', queue: number, count: number]
  | readonly ['find', queue: number, ticket: number]
  | readonly ['findJob', queue: number, id: string]
  | readonly ['isTarget', name: string]
  | readonly ['browse', queue: number, withHeld: boolean, from: BrowsePosition | undefined]
  | readonly ['holders', { readonly session: number }]
  // A leader ignores `now`, which nodes of 0.8.0 still send.
  | readonly ['rehearse', { readonly command: ShardCommand; readonly now: number }]
  | readonly ['inspect', Inspection];

/** A consumer with unsettled deliveries: its id, their count, and the time of the oldest. */
export type HolderRow = readonly [consumer: number, held: number, since: WallTime];

/** An inspected message's sort key: [priority, seq] if ready, [due, seq] if delayed, [0, delivery number] if held. */
export type MessageKey = readonly [number, number];

/** A request for the next page of a queue's messages in one state. */
export interface Inspection {
  readonly queue: number;
  readonly state: 'ready' | 'delayed' | 'held';
  readonly after?: MessageKey | undefined;
  /** Ready messages from this `seq` on are left out. By default, those published after this call are. */
  readonly end?: number | undefined;
  readonly limit: typeof FEED;
}

export interface InspectedPage extends BrowsePage {
  /** The sort key of each row. */
  readonly keys: MessageKey[];
  /** The consumer that holds each row's message, and since when. Only for unacknowledged messages. */
  readonly holds: (readonly [session: number, consumer: number, since: WallTime])[];
  /** When each row's message is due. Only for delayed messages; a leader of 0.7.0 or earlier omits it, and has only `keys`. */
  readonly dueDates?: WallTime[];
  /** How many messages are in this state. */
  readonly total: number;
}

/** A queue's storage usage in the shard's log. */
export interface QueueUsage {
  /** The size of all the queue's messages, whatever their state. A message that is in several queues counts in each. */
  readonly storedBytes: number;
  /** Dead letters that have not reached their targets. */
  readonly deadLetters: number;
  readonly revision?: Revision;
}

export interface BrowsePosition {
  readonly after: Place;
  /** Browsing stops before this `seq`, which leaves out messages published after the first page. */
  readonly end: number;
}

/** The job with an id, if there is one. */
export interface FoundJob extends BrowsePage {
  readonly dueAt?: WallTime;
}

/** A page of browsed messages. An empty page is the last. */
export interface BrowsePage {
  readonly rows: MessageRow[];
  readonly end: number;
}

/** A page of a session's deliveries, with the next `after` position and the memory of all its unsettled deliveries. */
export type FeedPage =
  | {
      readonly rows: DeliveryRow[];
      readonly after: number;
      readonly heldBytes?: number;
      /** The revisions of the rows' queues, by consumer, if any has one. */
      readonly revisions?: readonly (readonly [consumer: number, Revision])[];
    }
  | 'ended';

export class ShardMachine implements PartedStateMachine<ShardCommand, unknown, ShardPart> {
  readonly version = VERSION_LEVELS.length;
  readonly zeroCopy = true;
  state: ShardState;
  space: LogSpace;
  /** Fires when there are new deliveries, or a session has ended. */
  readonly delivered = new Signal();
  /** Signals that wake the leader's background duties. */
  readonly hasNotices = new Signal();
  #signalledNotice = 0;
  readonly hasLetters = new Signal();
  readonly hasGrown = new Signal();
  readonly #scanSignals = Array.from({ length: QUEUE_SIGNALS }, () => new Signal());
  /** The signals of the worker sessions that have been polled on this node, by session id. */
  readonly #workerSignals = new Map<number, Signal>();
  #clock = STOPPED_CLOCK;
  readonly #reclaimBytes: number;
  readonly #unpackedBytes: number | undefined;

  constructor(index: number, reclaimBytes: number, unpackedBytes?: number) {
    this.#unpackedBytes = unpackedBytes;
    this.state = new ShardState(index, unpackedBytes);
    this.space = new LogSpace(reclaimBytes);
    this.#reclaimBytes = reclaimBytes;
  }

  versionAt(featureLevel: number): number {
    return latestVersion(VERSION_LEVELS, featureLevel);
  }

  onMachineClock(clock: MachineClock): void {
    this.#clock = clock;
  }

  apply(command: ShardCommand, entry: Entry): unknown {
    const { delivery } = this.state.last;
    const answer = this.state.apply(command, entry);
    if (this.space.record(this.state, entry.offset, entry.body?.length ?? 0)) this.hasGrown.fire();
    this.#signal(delivery);
    return answer;
  }

  wakeAt(): number | undefined {
    const { timers, restUntil, ending, leftovers } = this.state;
    if (ending.size > 0 || leftovers.size > 0) return restUntil;
    return timers.first && Math.max(timers.due, restUntil);
  }

  memoryBytes(): number {
    return this.state.memoryBytes;
  }

  wake(entry: Entry): void {
    const { delivery } = this.state.last;
    this.state.wake(entry);
    this.#signal(delivery);
  }

  sessionEnded({ id }: SessionInfo, entry: Entry): void {
    this.state.endSession(id, entry);
    this.#signal(-1);
  }

  lead(): void {
    this.#signal(-1);
  }

  /** Ends the polls, so that their clients find the next leader. */
  follow(): void {
    for (const signal of this.#workerSignals.values()) signal.fire();
    this.#workerSignals.clear();
  }

  releaseTo(): number {
    return firstNeeded(this.state);
  }

  answer(
    question: ShardQuestion,
  ):
    | (DatedStats | undefined)[]
    | MessageRow[]
    | HolderRow[]
    | BrowsePage
    | [unknown]
    | ShardErrorCode
    | boolean
    | null {
    const { queues } = this.state;
    if (question[0] === 'rehearse') return this.rehearse(question[1].command);
    if (question[0] === 'isTarget') return isDeadLetterTarget(this.state, question[1]);
    const dateOf = this.#clock.converter();
    if (question[0] === 'holders') return holdersOf(this.state, question[1].session, dateOf);
    if (question[0] === 'inspect') return inspect(queues.get(question[1].queue), question[1], dateOf);
    if (question[0] === 'stats') {
      const [, ids, withUsage] = question;
      return ids.map((id) => {
        const state = queues.get(id);
        return state && { ...datedStats(state.stats, dateOf), ...(withUsage && this.usageOf(state)) };
      });
    }
    const [, queue] = question;
    const state = queues.get(queue);
    if (state === undefined) return 'UNKNOWN_QUEUE';
    if (question[0] === 'find') {
      const [, , ticket] = question;
      const found = state.find(ticket);
      return found === undefined ? [] : [rowOf(found.message, dateOf)];
    }
    if (question[0] === 'findJob') return foundJob(state.findJob(question[2]), dateOf);
    const head: BrowsePosition = { after: [Infinity, 0], end: state.counters.nextSeq };
    if (question[0] === 'peek') {
      const [, , messages] = question;
      return firstRows(browsed(state, false, head), { messages, bytes: PEEK_BYTES }, dateOf);
    }
    const [, , withHeld, position] = question;
    const from = position ?? head;
    return { rows: firstRows(browsed(state, withHeld, from), FEED, dateOf), end: from.end };
  }

  /** @see ShardState.rehearse */
  rehearse(command: ShardCommand): [answer: unknown] | null {
    return this.state.rehearse(command, plusMs(this.#clock.now(), REHEARSAL_MARGIN_MS));
  }

  usageOf({ queue, lanes, delayed, waiting, holds, revision }: QueueState): QueueUsage {
    const letters = this.state.outbox.sources.get(queue.id)?.letters;
    let storedBytes = lanes.reduce((sum, { size }) => sum + size, delayed.size + waiting.size + (letters?.size ?? 0));
    for (const { message } of holds.values()) storedBytes += message.size;
    return { storedBytes, deadLetters: waiting.length + (letters?.length ?? 0), ...(revision && { revision }) };
  }

  /** A session's next deliveries. Any replica can answer, since it has a prefix of the committed deliveries. */
  feed({ session, offset, after }: FeedPosition): FeedPage {
    const { sessions, ending, holds, last } = this.state;
    if (ending.has(session)) return 'ended';
    if (!sessions.has(session)) return last.offset >= offset ? 'ended' : { rows: [], after };
    const heldBytes = sessions.get(session)!.holds.bytes;
    const rows: DeliveryRow[] = [];
    const dateOf = this.#clock.converter();
    let revisions: Map<number, Revision> | undefined;
    let [bytes, lastOffset] = [0, -1];
    for (const hold of holds.values(after + 1)) {
      if (hold.session !== session) continue;
      // The deliveries of a message that went to many queues share one read.
      const isRepeat = hold.message.offset === lastOffset;
      if (rows.length >= FEED.messages || (bytes >= FEED.bytes && !isRepeat))
        return { rows, after: rows.at(-1)![0], heldBytes, ...listed(revisions) };
      rows.push([hold.number, hold.id, hold.spent, rowOf(hold.message, dateOf)]);
      if (hold.queue.retries !== undefined) revisions = (revisions ?? new Map()).set(hold.id, hold.queue.retries);
      if (!isRepeat) bytes += hold.message.size;
      lastOffset = hold.message.offset;
    }
    return { rows, after: Math.max(after, last.delivery), heldBytes, ...listed(revisions) };
  }

  /** Messages of one priority that a consumer's filter has to check. Any replica can answer. */
  scan({ session, consumer, queue, offset }: ScanPosition): MessageRow[] {
    const selection = this.state.consumerOf({ session, id: consumer })?.selection;
    if (selection === undefined || this.state.last.offset < offset) return [];
    const { lanes } = this.state.queues.get(queue)!;
    for (const lane of lanes.toReversed()) {
      const rows = firstRows(unchecked(selection, lane.priority, lane), FEED, this.#clock.converter());
      if (rows.length > 0) return rows;
    }
    return [];
  }

  /** Fires when a poll of this worker session may have something to answer, so that a delivery wakes no other. */
  workerSignal({ id }: WorkerSession): Signal {
    if (!this.#workerSignals.has(id)) this.#workerSignals.set(id, new Signal());
    return this.#workerSignals.get(id)!;
  }

  /** Fires when `scan` may have more for a consumer of this queue. */
  scanSignal(queue: number): Signal {
    return this.#scanSignals[queue % QUEUE_SIGNALS]!;
  }

  *snapshotParts(): Iterable<ShardPart> {
    yield ['space', this.space.snapshot];
    yield* snapshotOf(this.state);
  }

  /** Restores a snapshot. Readers see the old state until the new one is complete. */
  async restoreParts(parts: AsyncIterable<ShardPart>): Promise<void> {
    const state = new ShardState(this.state.index, this.#unpackedBytes);
    const restore = restorerOf(state);
    for await (const part of parts) {
      if (part[0] === 'space') this.space = new LogSpace(this.#reclaimBytes, part[1]);
      else restore(part);
    }
    this.state = state;
    this.#signal(-1);
  }

  #signalWorker(id: number): void {
    this.#workerSignals.get(id)?.fire();
    if (this.state.workers.withId(id) === undefined) this.#workerSignals.delete(id);
  }

  #signal(lastDelivery: number): void {
    const { last, outbox, toScan, workers } = this.state;
    if (workers.changed.size > 0) {
      for (const id of workers.changed) this.#signalWorker(id);
      workers.changed.clear();
    }
    if (toScan.size > 0) {
      for (const queue of toScan) this.scanSignal(queue).fire();
      toScan.clear();
    }
    if (last.delivery !== lastDelivery) this.delivered.fire();
    if (last.notice !== this.#signalledNotice) this.hasNotices.fire();
    this.#signalledNotice = last.notice;
    if (outbox.sources.size > 0) this.hasLetters.fire();
  }
}

function listed(revisions: Map<number, Revision> | undefined): Pick<Exclude<FeedPage, 'ended'>, 'revisions'> {
  return revisions === undefined ? {} : { revisions: [...revisions] };
}

function holdersOf({ holds }: ShardState, session: number, dateOf: DateOf): HolderRow[] {
  const rows = new Map<number, HolderRow>();
  for (const hold of holds.values()) {
    if (hold.session !== session) continue;
    const [_consumer, held, since] = rows.get(hold.id) ?? [hold.id, 0, dateOf(hold.deliveredAt)];
    rows.set(hold.id, [hold.id, held + 1, since]);
  }
  return [...rows.values()];
}

/** Whether the dead letters or failed jobs of one of the shard's queues would go to a queue of this name. */
function isDeadLetterTarget({ queues }: ShardState, name: string): boolean {
  const source = sourceByName(name);
  for (const { queue, declared } of queues.values()) {
    const { deadLetter } = queue.settings;
    if (deadLetter === undefined && queue.name === source && mayHoldJobs(declared)) return true;
    if (deadLetter !== undefined && 'queue' in deadLetter && deadLetter.queue === name) return true;
  }
  return false;
}

function foundJob(message: MessageRef | undefined, dateOf: DateOf): FoundJob {
  const rows = message === undefined ? [] : [rowOf(message, dateOf)];
  return { rows, end: 0, ...(message?.due && { dueAt: dateOf(logTime(message.due)) }) };
}

/** Lists a page of a queue's messages; null if the queue has been deleted. */
function inspect(
  queue: QueueState | undefined,
  { state, after, limit, ...given }: Inspection,
  dateOf: DateOf,
): InspectedPage | null {
  if (queue === undefined) return null;
  const end = given.end ?? queue.counters.nextSeq;
  const keys: MessageKey[] = [];
  const holds: InspectedPage['holds'] = [];
  function* messages(from: QueueState): Iterable<MessageRef> {
    if (state === 'held') {
      for (const { number, session, id, deliveredAt, message } of from.holds.values((after?.[1] ?? 0) + 1)) {
        keys.push([0, number]);
        holds.push([session, id, dateOf(deliveredAt)]);
        yield message;
      }
      return;
    }
    const isReady = state === 'ready';
    const listed = isReady
      ? browsed(from, false, { after: after ?? [Infinity, 0], end })
      : from.delayed.after(after?.[1] ?? 0, after?.[0]);
    for (const message of listed) {
      keys.push([isReady ? message.priority : message.due, message.seq]);
      yield message;
    }
  }
  const rows = firstRows(messages(queue), limit, dateOf);
  const total = { ready: queue.ready, delayed: queue.delayed.length, held: queue.holds.size }[state];
  const page = { rows, keys: keys.slice(0, rows.length), holds: holds.slice(0, rows.length), total, end };
  return state === 'delayed' ? { ...page, dueDates: page.keys.map(([due]) => dateOf(logTime(due))) } : page;
}

export function dueDateOf({ dueDates, keys }: InspectedPage, index: number): WallTime {
  return dueDates?.[index] ?? keys[index]![0];
}

function rowOf(message: MessageRef, dateOf: DateOf): MessageRow {
  const { storedAt, failures, priority, seq, interruptions } = message;
  const row = [piecesOf(message), dateOf(storedAt), failures, priority, seq] as const;
  return interruptions === 0 ? row : [...row, interruptions];
}

/** The first rows that fit the limit: at least one, however large. */
function firstRows(messages: Iterable<MessageRef>, limit: typeof FEED, dateOf: DateOf): MessageRow[] {
  const rows: MessageRow[] = [];
  let bytes = 0;
  for (const message of messages) {
    bytes += message.size;
    if (rows.length >= limit.messages || (bytes > limit.bytes && rows.length > 0)) break;
    rows.push(rowOf(message, dateOf));
  }
  return rows;
}

/** Yields messages in queue order. */
function* browsed(
  { lanes, holds }: QueueState,
  withHeld: boolean,
  { after, end }: BrowsePosition,
): Iterable<MessageRef> {
  const held = withHeld ? Array.from(holds.values(), ({ message }) => message).sort((a, b) => b.seq - a.seq) : [];
  const priorities = new Set([...lanes, ...held].map(({ priority }) => priority));
  for (const priority of [...priorities].filter((each) => each <= after[0]).sort((a, b) => b - a)) {
    const start = priority === after[0] ? after[1] : 0;
    const rest = held.filter((each) => each.priority === priority && each.seq > start && each.seq < end);
    for (const message of lanes.find((lane) => lane.priority === priority)?.after(start) ?? []) {
      if (message.seq >= end) break;
      while (rest.length > 0 && rest.at(-1)!.seq < message.seq) yield rest.pop()!;
      yield message;
    }
    yield* rest.reverse();
  }
}
