/**
 * The replicated state of one shard: its queues, and the sessions that use them. It is a pure function of the log. Messages are
 * assigned to consumers here, so a new leader knows every unsettled delivery.
 */
import type { LogTime } from '../../conventions/log-time.js';
import { type Entry, invariant } from '../../main.js';
import { mayHoldJobs } from '../contract/job-queues.js';
import { ownBuffers } from '../contract/own-buffers.js';
import { isRevisable, optionallyRevised, revisionOf } from '../contract/revisions.js';
import { SequenceMap } from '../contract/sequence-map.js';
import type { DeadLetterReason, Queue, QueueAdjustment, QueueSettings } from '../contract/types.js';
import { BlockMemory } from './block-memory.js';
import { runCommand, stepWorker } from './command-handlers.js';
import { makeWorkers, removeConsumer } from './consuming.js';
import { Heap } from './heap.js';
import type { Consumer, Hold, Holder } from './holders.js';
import { LetterOutbox, reasonOf } from './letter-outbox.js';
import { MessageList } from './message-list.js';
import { type MessageRef, relocate } from './message-ref.js';
import { type Publication, type QueueCounters, type QueueHost, QueueState } from './queue-state.js';
import { SequenceArchive } from './sequence-archive.js';
import { SessionHolds } from './session-holds.js';
import {
  type AnswerOf,
  type Declared,
  MAX_SHARDS,
  type Notice,
  type Settlement,
  type ShardCommand,
  type ShardErrorCode,
} from './shard-commands.js';
import { follows, replayLevel, type ShardLevel } from './shard-rules.js';
import { WorkerSessions } from './worker-sessions.js';

/**
 * The work limit for timers, length limits, deletions and ending sessions, in messages; a queue counts as several. Remaining work
 * continues a millisecond later. Version 3 allows `max` for each entry. From version 4, the entries of one millisecond share `perMs`,
 * since those of a batch have one timestamp and are applied in one turn of the event loop.
 */
const WAKE_WORK = { max: 20_000, perMs: 5000, queue: 8 };

export interface Session {
  readonly id: number;
  readonly consumers: Map<number, Consumer>;
  readonly holds: SessionHolds;
  /** Offsets of the chunks of the session's next message. */
  chunks: number[];
  /** Messages staged for the next `prepare`. */
  staged: Publication[];
  /** The new offset of each copied piece, for the session's next `relocate`. */
  readonly copies: Map<number, number>;
}

/** A transaction that is prepared and not finished: see transactions.ts. */
export interface Transaction {
  readonly id: string;
  /** The participating shards. The first decides the outcome. */
  readonly shards: readonly number[];
  readonly session: number;
  publications: readonly Publication[];
  readonly settlements: readonly Settlement[];
  /** Set only in the shard that decides the outcome, once it has applied its part. */
  isCommitted: boolean;
}

export class ShardState implements QueueHost {
  readonly index: number;
  /** The last command's offset, and the last number assigned to a queue, a delivery and a notice. */
  readonly last = { offset: -1, queue: 0, delivery: 0, notice: 0 };
  readonly queues = new Map<number, QueueState>();
  readonly sessions = new Map<number, Session>();
  /** The sessions of clients' workers, by key. Each also has a `Session`. */
  readonly workers = new WorkerSessions();
  /** The sessions that have ended and are still being removed, each with the number of the next delivery to look at. */
  readonly ending = new Map<number, number>();
  /** The waiting dead letters of deleted queues that have yet to return to the outbox, by queue id. */
  readonly leftovers = new Map<number, { readonly queue: Queue; readonly letters: MessageList }>();
  readonly holds = new SequenceMap<Hold>();
  readonly transactions = new Map<string, Transaction>();
  readonly blocks: BlockMemory;
  readonly outbox: LetterOutbox;
  /** No timer runs before this time, because the last timers used up the work limit of their entry. */
  restUntil = 0;
  work = 0;
  /** The millisecond in which `work` was done; 0 before version 4. */
  workAt = 0;
  /** The highest shard count that a `locate` command has reported. */
  shardCount = 0;
  /** Notices of created and deleted queues that the topology may not have yet. */
  notices: Notice[] = [];
  readonly timers = new Heap<QueueState>(({ queue }) => queue.id);
  /** The ids of changed queues whose filtered consumers have yet to be signalled. Not replicated. */
  readonly toScan = new Set<number>();
  readonly archive = new SequenceArchive();
  /** The rules and session of the command being applied. */
  level: ShardLevel = replayLevel(1);
  sender = 0;
  readonly byName = new Map<string, QueueState>();
  /** The time of the entry that is being applied. */
  now = 0;
  #queueBytes = 0;

  /** @param unpackedBytes the memory limit for unpacked message references (block-memory.ts) */
  constructor(index: number, unpackedBytes?: number) {
    this.index = index;
    this.blocks = new BlockMemory(unpackedBytes);
    this.outbox = new LetterOutbox(this.blocks);
  }

  get memoryBytes(): number {
    return this.blocks.bytes + this.#queueBytes + this.archive.memoryBytes + this.workers.memoryBytes;
  }

  /** Brings a queue's part of `memoryBytes` up to date. */
  recount(state: QueueState, bytes = state.memoryBytes): void {
    this.#queueBytes += bytes - state.countedBytes;
    state.countedBytes = bytes;
  }

  /** Dry-runs a command. Returns `[answer]` if applying it now would change nothing that matters; else null. */
  rehearse(command: ShardCommand, now: LogTime): [answer: unknown] | null {
    const [name, key] = command;
    const state = name === 'declare' ? this.byName.get(key) : this.queues.get(key as number);
    // A queue with `expiresMs` always needs the write, since using it postpones its expiry.
    if (state === undefined || state.unusedAt !== Infinity || state.due <= now) return null;
    if (name === 'declare') return isRevising(state, command[2]) ? null : [declaredOf(state, false)];
    if (name === 'touch') return [state.stats];
    if (name === 'get' && state.ready === 0) return [null];
    return name === 'purge' && state.ready + state.delayed.length + state.waiting.length === 0 ? [0] : null;
  }

  apply(command: ShardCommand, entry: Entry): unknown {
    if (entry.session === undefined && command[0] !== 'worker')
      throw new Error('a shard takes commands only through a session');
    this.#begin(entry);
    this.last.offset = entry.offset;
    if (command[0] === 'worker') return stepWorker(this, command[1], command[2], entry);
    return runCommand(this, command, this.session(entry.session!.id), entry);
  }

  #begin({ time, version }: Entry): void {
    const hadJobQueues = follows(this.level, 'job-queues');
    this.now = time;
    this.level = replayLevel(version);
    const sharesWork = follows(this.level, 'work-limited-per-ms');
    if (!sharesWork || time !== this.workAt) this.work = 0;
    if (sharesWork) this.workAt = time;
    if (hadJobQueues || !follows(this.level, 'job-queues')) return;
    // The clients' workers began under an earlier version. A replica that has restored a later snapshot comes here too, and changes nothing.
    makeWorkers(
      this,
      [...this.workers.values()].flatMap(({ id }) => [...this.sessions.get(id)!.consumers.values()]),
    );
  }

  /** @returns false if the queue is a broker's */
  markAsJobQueue(state: QueueState): boolean {
    if (state.markAsJobQueue()) this.#retarget(state);
    return state.counters.isJobQueue === true;
  }

  wake(entry: Entry): void {
    const now = entry.time;
    this.#begin(entry);
    for (const id of this.ending.keys()) this.#removeSession(id);
    for (const id of this.leftovers.keys()) this.#returnLeftovers(id);
    for (; this.timers.due <= now; this.work += WAKE_WORK.queue) {
      if (this.#isSpent) {
        this.restUntil = now + 1;
        return;
      }
      const state = this.timers.first!;
      if (state.unusedAt <= now) {
        this.delete(state);
      } else {
        state.advance(now);
        this.changed(state);
      }
    }
  }

  /**
   * Ends a session. Deliveries to handlers in its own process count as failed, since one of the messages may have crashed that process.
   * Deliveries to remote clients are only interrupted.
   */
  endSession(id: number, entry: Entry): void {
    const session = this.sessions.get(id);
    if (session === undefined) return;
    this.#begin(entry);
    // Pause the consumers instead of removing them, so that no standby consumer takes over before the messages are requeued in order.
    for (const consumer of session.consumers.values()) consumer.hasYielded = true;
    this.ending.set(id, 0);
    this.#removeSession(id);
  }

  /** Removes as much of a session as the entry's work limit allows, and leaves the rest to `wake`. */
  #removeSession(id: number): void {
    const changed = new Set<QueueState>();
    if (this.#releaseHolds(id, changed) && this.#leaveQueues(id, changed)) {
      invariant(this.sessions.get(id)!.consumers.size === 0, 'the consumers of a session end with it');
      this.sessions.delete(id);
      this.ending.delete(id);
    } else {
      this.restUntil = this.now + 1;
    }
    for (const state of changed) this.changed(state);
  }

  /** @returns false if some of the session's deliveries are left to release */
  #releaseHolds(session: number, changed: Set<QueueState>): boolean {
    for (const hold of this.holds.values(this.ending.get(session))) {
      if (hold.session !== session || hold.isPinned) continue;
      if (this.#isSpent) {
        this.ending.set(session, hold.number);
        return false;
      }
      this.work++;
      hold.queue.endHold(hold, hold.client === undefined ? 'release' : 'interrupted', this.now);
      changed.add(hold.queue);
    }
    this.ending.set(session, this.last.delivery + 1);
    return true;
  }

  /** Removes a session's consumers and exclusive queues. @returns false if some are left */
  #leaveQueues(session: number, changed: Set<QueueState>): boolean {
    for (const state of this.queues.values()) {
      const consumers = state.consumers.filter((each) => each.session === session);
      const isOwned = state.counters.ownerSession === session;
      const waiting = state.consumers.filter(({ awaited }) => awaited?.includes(session));
      if (consumers.length === 0 && waiting.length === 0 && !isOwned) continue;
      if (this.#isSpent) return false;
      this.work += WAKE_WORK.queue + consumers.length;
      const isRemote = consumers.some(({ client }) => client !== undefined);
      for (const consumer of consumers) removeConsumer(this, state, consumer, isRemote);
      for (const consumer of waiting) consumer.awaited = consumer.awaited!.filter((id) => id !== session);
      if (isOwned) this.delete(state);
      changed.add(state);
    }
    return true;
  }

  get #isSpent(): boolean {
    if (follows(this.level, 'work-limited-per-ms')) return this.workLeft === 0;
    return follows(this.level, 'work-limited-per-entry') && this.work >= WAKE_WORK.max;
  }

  get workLeft(): number {
    return follows(this.level, 'work-limited-per-ms') ? Math.max(0, WAKE_WORK.perMs - this.work) : Infinity;
  }

  /** Returns the session with this id, creating it if necessary. */
  session(id: number): Session {
    let session = this.sessions.get(id);
    if (session === undefined) {
      session = { id, consumers: new Map(), holds: new SessionHolds(), chunks: [], staged: [], copies: new Map() };
      this.sessions.set(id, session);
    }
    return session;
  }

  addQueue(queue: Queue, counters: QueueCounters): QueueState {
    ownBuffers(queue);
    const state = new QueueState(queue, counters, this);
    this.queues.set(queue.id, state);
    this.byName.set(queue.name, state);
    return state;
  }

  /** All message lists. Together with the unsettled deliveries, they have every stored message. */
  *lists(): Iterable<MessageList> {
    for (const { letters } of this.outbox.sources.values()) yield letters;
    for (const { letters } of this.leftovers.values()) yield letters;
    for (const state of this.queues.values()) {
      yield state.delayed;
      yield state.waiting;
      yield* state.lanes;
    }
  }

  nextDelivery(): number {
    return ++this.last.delivery;
  }

  consumerOf({ session, id }: Holder): Consumer | undefined {
    return this.sessions.get(session)?.consumers.get(id);
  }

  countHold({ session, message }: Hold, sign: 1 | -1): void {
    // The session may be gone, since a prepared transaction outlives its session.
    this.sessions.get(session)?.holds.count(message, sign);
    if (sign > 0 && this.workers.withId(session) !== undefined) this.workers.changed.add(session);
  }

  isWithinQuota({ session, held, prefetch }: Consumer): boolean {
    const { holds, consumers } = this.sessions.get(session)!;
    return holds.allows(held, prefetch, consumers.size);
  }

  deadLetter(queue: Queue, message: MessageRef, reason: DeadLetterReason): void {
    const isFailedJob = queue.isJobQueue && (reason === 'rejected' || reason === 'delivery-limit');
    if (isFailedJob || queue.settings.deadLetter !== undefined) this.outbox.add(queue, message, reason);
  }

  change<T>(id: number, change: (state: QueueState) => T): T | ShardErrorCode {
    const state = this.queues.get(id);
    if (state === undefined) return 'UNKNOWN_QUEUE';
    const answer = change(state);
    this.changed(state);
    return answer;
  }

  changed(state: QueueState): void {
    if (!this.queues.has(state.queue.id)) return;
    state.dispatch(this.now);
    if (state.selections.size > 0) this.toScan.add(state.queue.id);
    this.timers.set(state, Math.max(state.nextTimer, this.now + 1));
    this.recount(state);
  }

  declare(
    session: Session,
    name: string,
    settings: QueueSettings,
    owner: string | undefined,
    adjustment?: QueueAdjustment,
  ): Declared {
    let state = this.byName.get(name);
    const isNew = state === undefined;
    if (state === undefined) {
      const queue = { id: ++this.last.queue * MAX_SHARDS + this.index, name, settings, owner };
      state = this.addQueue(queue, {
        ownerSession: owner === undefined ? undefined : session.id,
        notice: this.#notify(queue),
        nextSeq: 1,
        usedAt: this.now,
        timeoutAt: Infinity,
        forgetIdsAt: Infinity,
      });
      if (adjustment !== undefined) state.adjust(adjustment);
    } else {
      this.revise(state, settings);
    }
    this.changed(this.touch(state));
    return declaredOf(state, isNew);
  }

  revise(state: QueueState, settings: QueueSettings): boolean {
    if (!isRevising(state, settings)) return false;
    const changesLimits = follows(this.level, 'limits-revised') && mayHoldJobs(state.declared);
    const limits = changesLimits && { ...optionallyRevised(state.revision ?? {}), ...optionallyRevised(settings) };
    // A program declares before its first job, and a new limit must not drop the jobs that are waiting.
    if (limits && Object.keys(limits).length > 0) this.markAsJobQueue(state);
    state.revise({ ...revisionOf(settings), ...limits });
    this.#retarget(state);
    return true;
  }

  adjust(state: QueueState, adjustment: QueueAdjustment | undefined): void {
    const { expiresMs } = state.queue.settings;
    state.adjust(adjustment);
    // When a policy changes the expiry, the queue's idle time starts again.
    if (state.queue.settings.expiresMs !== expiresMs) this.touch(state);
    this.#retarget(state);
  }

  /** Sends the dead letters that have not left yet to the queue's new target. Without one, they keep the old. */
  #retarget({ queue }: QueueState): void {
    const source = this.outbox.sources.get(queue.id);
    if (source !== undefined && (queue.settings.deadLetter !== undefined || queue.isJobQueue)) source.queue = queue;
  }

  adopt({ counters }: QueueState, session: Session, owner: string, connection: number): AnswerOf<'adopt'> {
    if (counters.ownerSession === undefined || connection < (counters.adopterConnection ?? 0)) return 'QUEUE_IN_USE';
    counters.ownerSession = session.id;
    counters.adopter = owner;
    counters.adopterConnection = connection;
    return undefined;
  }

  touch(state: QueueState): QueueState {
    state.counters.usedAt = this.now;
    return state;
  }

  deleteIf(state: QueueState, ifUnused: boolean, ifEmpty: boolean): ShardErrorCode | { ready: number; notice: number } {
    const { ready } = state;
    if (ifUnused && state.consumers.length > 0) return 'QUEUE_IN_USE';
    if (ifEmpty && ready + state.delayed.length + state.waiting.length > 0) return 'QUEUE_NOT_EMPTY';
    state.purge();
    this.delete(state);
    return { ready, notice: this.last.notice };
  }

  delete(state: QueueState): void {
    if (!this.queues.delete(state.queue.id)) return;
    invariant(this.byName.get(state.queue.name) === state, 'a name belongs to one queue');
    this.byName.delete(state.queue.name);
    this.timers.set(state, Infinity);
    for (const hold of state.holds.values()) {
      this.holds.delete(hold.number);
      this.countHold(hold, -1);
    }
    for (const { session, id } of state.consumers) {
      this.sessions.get(session)!.consumers.delete(id);
      this.workers.noteDeleted(session, id);
    }
    this.leftovers.set(state.queue.id, { queue: state.queue, letters: state.waiting });
    state.waiting = new MessageList({ memory: this.blocks });
    state.purge();
    this.recount(state, 0);
    this.#returnLeftovers(state.queue.id);
    this.#notify(state.queue.id);
  }

  /** Returns as many of a deleted queue's waiting dead letters to the outbox as the work limit allows, and leaves the rest to `wake`. */
  #returnLeftovers(id: number): void {
    const { queue, letters } = this.leftovers.get(id)!;
    const count = Math.min(letters.length, this.workLeft);
    for (let i = 0; i < count; i++) {
      const letter = letters.shift()!;
      this.outbox.add(queue, letter, reasonOf(letter));
    }
    if (follows(this.level, 'leftovers-are-work')) this.work += count;
    if (letters.length === 0) this.leftovers.delete(id);
    else this.restUntil = this.now + 1;
  }

  defer(id: number, last: number, numbers: ReadonlySet<number>): void {
    const source = this.outbox.sources.get(id)?.queue;
    const state = this.queues.get(id);
    const deferred: MessageRef[] = [];
    this.outbox.removeUpTo(id, last, (letter) => numbers.has(letter.seq) && deferred.push(letter));
    for (const letter of deferred) {
      if (state === undefined) this.outbox.add(source!, letter, reasonOf(letter));
      else state.waiting.add(letter);
    }
  }

  retry({ queue, waiting }: QueueState, numbers: readonly number[]): void {
    for (const number of numbers) {
      const letter = waiting.remove(0, number);
      if (letter !== undefined) this.outbox.add(queue, letter, reasonOf(letter));
    }
  }

  #notify(queue: Queue | number): number {
    this.notices.push([++this.last.notice, queue]);
    return this.last.notice;
  }

  relocate(copies: Map<number, number>, upTo: number | undefined): void {
    const highest = upTo ?? [...copies.keys()].reduce((a, b) => Math.max(a, b), -1);
    for (const list of this.lists()) list.relocate(copies, highest);
    for (const { message } of this.holds.values()) relocate(message, copies);
    copies.clear();
  }
}

function isRevising({ declared, revision }: QueueState, settings: QueueSettings): boolean {
  const isNewer = (settings.revision ?? 0) > ((revision ?? declared.settings).revision ?? 0);
  return isNewer && isRevisable(declared.settings) && isRevisable(settings);
}

function declaredOf({ declared, stats, counters, revision }: QueueState, isNew: boolean): Declared {
  return { queue: declared, isNew, stats, notice: counters.notice, ...(revision && { revision }) };
}
