/**
 * The replicated state of one shard: its queues, and the sessions that use them. It is a pure function of the log. Messages are
 * assigned to consumers here, so a new leader knows every unsettled delivery.
 */

import type { LogTime } from '../../conventions/log-time.js';
import { type Entry, invariant } from '../../main.js';
import { ownBuffers } from '../contract/own-buffers.js';
import { mayHoldJobs } from '../contract/job-queues.js';
import { isRevisable, optionallyRevised, revisionOf } from '../contract/revisions.js';
import { SequenceMap } from '../contract/sequence-map.js';
import type { DeadLetterReason, Queue, QueueAdjustment, QueueSettings, RemoteClient } from '../contract/types.js';
import { BlockMemory } from './block-memory.js';
import { Heap } from './heap.js';
import { LetterOutbox, reasonOf } from './letter-outbox.js';
import { MessageList } from './message-list.js';
import { type MessageRef, NO_CHUNKS, relocate } from './message-ref.js';
import type { Consumer, Hold, Holder } from './holders.js';
import { type Publication, type QueueCounters, type QueueHost, QueueState } from './queue-state.js';
import { select } from './selection.js';
import { SequenceArchive } from './sequence-archive.js';
import { SessionHolds } from './session-holds.js';
import {
  type AnswerOf,
  CHUNK_BYTES,
  type CommandName,
  type CommandOf,
  type ConsumerSettings,
  type Declared,
  type Envelope,
  MAX_SHARDS,
  type Notice,
  type Outcome,
  type PublishAnswer,
  type Settlement,
  type ShardCommand,
  type ShardErrorCode,
  worstOf,
} from './shard-commands.js';
import { follows, replayLevel, type ShardLevel } from './shard-rules.js';
import { type WorkerCommand, type WorkerSession, WorkerSessions, type WorkerStep } from './worker-sessions.js';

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

type Handler<Name extends CommandName> = (command: CommandOf<Name>, session: Session, entry: Entry) => AnswerOf<Name>;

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
  readonly #byName = new Map<string, QueueState>();
  /** The time of the entry that is being applied. */
  #now = 0;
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
    const state = name === 'declare' ? this.#byName.get(key) : this.queues.get(key as number);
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
    if (command[0] === 'worker') return this.#stepWorker(command[1], command[2], entry);
    return this.#run(command, this.session(entry.session!.id), entry);
  }

  #run(command: Exclude<ShardCommand, CommandOf<'worker'>>, session: Session, entry: Entry): unknown {
    this.sender = session.id;
    this.archive.expire(entry.time);
    const name = command[0];
    if (!Object.hasOwn(this.#handlers, name)) throw new Error(`unknown command ${String(name)}`);
    return (this.#handlers[name] as Handler<CommandName>)(command as never, session, entry);
  }

  readonly #handlers: { readonly [Name in Exclude<CommandName, 'worker'>]: Handler<Name> } = {
    declare: ([, name, settings, owner, adjustment, shards = 0], session) =>
      shards < this.shardCount && !this.#byName.has(name)
        ? null
        : this.#declare(session, name, settings, owner, adjustment),
    locate: ([, name, shards]) => {
      this.shardCount = Math.max(this.shardCount, shards);
      return this.#byName.has(name);
    },
    adjust: ([, queue, adjustment]) => this.#change(queue, (state) => void this.#adjust(state, adjustment)),
    revise: ([, queue, revision]) => this.#change(queue, (state) => this.#revise(state, revision)),
    delete: ([, queue, ifUnused, ifEmpty, owner]) =>
      this.#change(queue, (state) => {
        const isAdopted = owner !== undefined && (state.counters.adopter ?? owner) !== owner;
        return isAdopted ? 'QUEUE_IN_USE' : this.#deleteIf(state, ifUnused, ifEmpty);
      }),
    adopt: ([, queue, owner, connection], session) =>
      this.#change(queue, (state) => this.#adopt(state, session, owner, connection)),
    purge: ([, queue]) => this.#change(queue, (state) => state.purge()),
    touch: ([, queue]) => this.#change(queue, (state) => this.#touch(state).stats),

    chunk: ([, index], session, { offset }) => {
      if (index === 0) session.chunks = [];
      session.chunks.push(offset);
    },
    publish: ([, queues, envelope, needsQueues, reportsDuplicate, jobDigest], session, entry) => {
      const publication = publicationOf(session, queues, envelope, entry);
      if (publication !== undefined) {
        const answer =
          jobDigest !== undefined && follows(this.level, 'job-queues')
            ? this.#publishJob(publication, jobDigest)
            : this.#publishMessage(publication, reportsDuplicate);
        if (needsQueues && !this.#hasAll(queues)) return 'UNKNOWN_QUEUE';
        return answer;
      }
      const [_chunks, _bodySize, _priority, _ttlMs, _delayMs, _group, _id, producer, sequence] = envelope;
      this.#refuse(queues, producer ?? '', sequence ?? 0);
      return false;
    },
    removeJob: ([, queue, id]) => this.#change(queue, (state) => state.removeJob(id)),
    deposit: ([, queue, envelope], session, entry) => {
      const publication = publicationOf(session, [queue], envelope, entry);
      return this.#change(queue, (state) => {
        const ticket = state.counters.nextSeq;
        return publication && state.enqueue({ ...publication, id: '', producer: '' }, entry.time, true) ? ticket : 0;
      });
    },
    move: ([, queues, envelope, letter, needsQueue, withinLimits], session, entry) => {
      const publication = publicationOf(session, queues, envelope, entry);
      if (publication === undefined) return false;
      const isUnroutable = needsQueue && !queues.some((id) => this.queues.has(id));
      if (isUnroutable && follows(this.level, 'moves-need-a-queue')) return 'UNKNOWN_QUEUE';
      const isLimited = withinLimits === true && follows(this.level, 'moves-within-limits');
      const isFull = (id: number): boolean => this.queues.get(id)?.lacksRoom(1, publication.bodySize) === true;
      if (isLimited && needsQueue && queues.some(isFull) && !this.outbox.has(letter)) return 'QUEUE_FULL';
      if (this.outbox.admit(letter)) this.#publish(publication, !isLimited || needsQueue === true);
      return true;
    },
    refuse: ([, queues, producer, sequence]) => this.#refuse(queues, producer, sequence),
    forget: ([, queues], _, { time }) => {
      for (const id of queues) this.#change(id, ({ producers }) => producers.forgetExpired(time));
    },

    attach: (_, session, { offset }) => ({ session: session.id, offset, after: this.last.delivery }),
    quota: ([, quota], { holds }) => {
      holds.quota = quota;
    },
    consume: ([, queue, consumer, settings], session) =>
      this.#change(queue, (state) => this.#consume(state, session, consumer, settings)),
    work: ([, id], { consumers }) => {
      if (!follows(this.level, 'job-queues')) return false;
      this.#makeWorkers(consumers.has(id) ? [consumers.get(id)!] : []);
      return true;
    },
    identify: ([, consumer, client], session) => this.#identify(session.consumers.get(consumer), client),
    takeOver: ([, queue, client]) => this.#change(queue, (state) => void this.#takeOver(state, client)),
    flow: ([, consumer, prefetch, limit], session) => this.#flow(session.consumers.get(consumer), prefetch, limit),
    cancel: ([, consumer, lastSeen, handsOver = false, isInterrupted = false], session) =>
      this.#cancel(session, consumer, lastSeen, handsOver, isInterrupted),
    yield: ([, consumer, lastSeen], session) => this.#yield(session.consumers.get(consumer), lastSeen),
    resume: ([, consumer], session) => this.#resume(session.consumers.get(consumer)),
    select: ([, consumer, priority, checked, matches], session, { offset }) => {
      this.#select(session.consumers.get(consumer), priority, checked, matches);
      return offset;
    },
    get: ([, queue, consumer, place, client], session, { time }) =>
      this.#change(queue, (state) => {
        const delivery = state.get({ session: session.id, id: consumer, client }, time, place);
        return delivery === undefined ? null : { delivery, ready: state.ready };
      }),
    settle: ([, settlements, answersEach], session) => {
      const missed = this.#settle(settlements, (hold) => maySettle(session, hold));
      return answersEach ? missed : undefined;
    },
    reject: ([, delivery], session, { offset, body, time }) =>
      this.#changeHold(session, delivery, (hold) =>
        hold.queue.endHold(hold, 'reject', time, { offset, size: body!.length }),
      ),
    extend: ([, delivery, ms], session, { time }) =>
      this.#changeHold(session, delivery, (hold) => hold.queue.extend(hold, ms, time)),
    redeem: ([, queue, ticket, outcome], _, { time }) =>
      this.#change(queue, (state) => state.redeem(ticket, outcome, time)),

    stage: ([, queues, envelope, needsQueues], session, entry) => {
      const publication = publicationOf(session, queues, envelope, entry);
      if (publication !== undefined && (!needsQueues || this.#hasAll(queues))) session.staged.push(publication);
    },
    prepare: ([, id, shards, staged, settlements], session) => this.#prepare(session, id, shards, staged, settlements),
    decide: ([, id, commit]) => this.#decide(this.transactions.get(id), commit),
    finish: ([, id, commit]) => {
      this.#decide(this.transactions.get(id), commit);
      this.transactions.delete(id);
    },

    noticed: ([, last]) => {
      this.notices = this.notices.filter(([number]) => number > last);
    },
    seal: ([, queue, first, proposed]) => this.outbox.seal(queue, first, proposed),
    moved: ([, queue, last]) => this.outbox.removeUpTo(queue, last),
    defer: ([, queue, last, waiting]) => this.#defer(queue, last, new Set(waiting)),
    retry: ([, queue, waiting]) => this.#change(queue, (state) => void this.#retry(state, waiting)),
    copy: ([, original], session, { offset }) => void session.copies.set(original, offset),
    relocate: ([, upTo], session) => this.#relocate(session.copies, upTo),
  };

  #stepWorker(key: string, step: WorkerStep, entry: Entry): unknown {
    if (step[0] === 'open') return void this.session(this.workers.open(key, entry.offset, step[1], step[2]).id);
    const worker = this.workers.get(key);
    if (worker === undefined) return 'ended';
    const session = this.sessions.get(worker.id)!;
    this.workers.changed.add(worker.id);
    if (step[0] === 'run') return this.#runForWorker(step[1], worker, session, entry);
    if (step[0] === 'deny') {
      if (session.consumers.has(step[1])) worker.ended.push([step[1], 'denied']);
      return this.#cancel(session, step[1], step[2], false, false);
    }
    worker.isAway = step[0] !== 'back';
    for (const consumer of session.consumers.values()) consumer.isAway = worker.isAway;
    const changed = new Set(Array.from(session.consumers.values(), ({ queue }) => this.queues.get(queue)!));
    for (const hold of step[0] === 'back' || session.holds.size === 0 ? [] : this.holds.values(step[1] + 1)) {
      if (hold.session !== session.id) continue;
      hold.queue.endHold(hold, 'unseen', entry.time);
      changed.add(hold.queue);
    }
    // A snapshot does not keep the order of a session's consumers, and every replica must give the deliveries the same numbers.
    for (const state of [...changed].sort((a, b) => a.queue.id - b.queue.id)) this.#changed(state);
    if (step[0] !== 'end') return undefined;
    this.workers.delete(worker);
    return this.endSession(worker.id, entry);
  }

  #runForWorker(command: WorkerCommand, worker: WorkerSession, session: Session, entry: Entry): unknown {
    if (command[0] === 'cancel') worker.ended = worker.ended.filter(([consumer]) => consumer !== command[1]);
    if (command[0] === 'consume' && session.consumers.has(command[2])) return null;
    if ((command[0] === 'cancel' || command[0] === 'yield') && !session.consumers.has(command[1]))
      this.#recallFromRemoved(session, command[1], command[2]);
    return this.#run(command, session, entry);
  }

  /** A consumer that was denied keeps the deliveries that its client has received. If it stops, it returns those that no handler has got. */
  #recallFromRemoved(session: Session, consumer: number, lastSeen: number): void {
    const holds = session.holds.size === 0 ? [] : [...this.holds.values(lastSeen + 1)];
    const unseen = holds.filter((hold) => hold.session === session.id && hold.id === consumer);
    this.#settle([['unseen', unseen.map(({ number }) => number)]], () => true);
  }

  #begin({ time, version }: Entry): void {
    const hadJobQueues = follows(this.level, 'job-queues');
    this.#now = time;
    this.level = replayLevel(version);
    const sharesWork = follows(this.level, 'work-limited-per-ms');
    if (!sharesWork || time !== this.workAt) this.work = 0;
    if (sharesWork) this.workAt = time;
    if (hadJobQueues || !follows(this.level, 'job-queues')) return;
    // The clients' workers began under an earlier version. A replica that has restored a later snapshot comes here too, and changes nothing.
    this.#makeWorkers([...this.workers.values()].flatMap(({ id }) => [...this.sessions.get(id)!.consumers.values()]));
  }

  /** Gives running consumers the rules of workers, and marks their queues. */
  #makeWorkers(consumers: readonly Consumer[]): void {
    const changed = new Set<QueueState>();
    for (const consumer of consumers) {
      const state = this.queues.get(consumer.queue)!;
      if (consumer.isWorker || !this.#markAsJobQueue(state)) continue;
      consumer.isWorker = true;
      changed.add(state);
    }
    for (const state of [...changed].sort((a, b) => a.queue.id - b.queue.id)) this.#changed(state);
  }

  /** @returns false if the queue is a broker's */
  #markAsJobQueue(state: QueueState): boolean {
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
        this.#delete(state);
      } else {
        state.advance(now);
        this.#changed(state);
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
      this.restUntil = this.#now + 1;
    }
    for (const state of changed) this.#changed(state);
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
      hold.queue.endHold(hold, hold.client === undefined ? 'release' : 'interrupted', this.#now);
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
      for (const consumer of consumers) this.#removeConsumer(state, consumer, isRemote);
      for (const consumer of waiting) consumer.awaited = consumer.awaited!.filter((id) => id !== session);
      if (isOwned) this.#delete(state);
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
    this.#byName.set(queue.name, state);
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

  #change<T>(id: number, change: (state: QueueState) => T): T | ShardErrorCode {
    const state = this.queues.get(id);
    if (state === undefined) return 'UNKNOWN_QUEUE';
    const answer = change(state);
    this.#changed(state);
    return answer;
  }

  /** @returns false if the session no longer holds the delivery */
  #changeHold(session: Session, delivery: number, change: (hold: Hold) => void): boolean {
    const hold = this.holds.get(delivery);
    if (hold === undefined || !maySettle(session, hold)) return false;
    change(hold);
    this.#changed(hold.queue);
    return true;
  }

  #hasAll(queues: readonly number[]): boolean {
    return queues.every((id) => this.queues.has(id));
  }

  #changed(state: QueueState): void {
    if (!this.queues.has(state.queue.id)) return;
    state.dispatch(this.#now);
    if (state.selections.size > 0) this.toScan.add(state.queue.id);
    this.timers.set(state, Math.max(state.nextTimer, this.#now + 1));
    this.recount(state);
  }

  #declare(
    session: Session,
    name: string,
    settings: QueueSettings,
    owner: string | undefined,
    adjustment?: QueueAdjustment,
  ): Declared {
    let state = this.#byName.get(name);
    const isNew = state === undefined;
    if (state === undefined) {
      const queue = { id: ++this.last.queue * MAX_SHARDS + this.index, name, settings, owner };
      state = this.addQueue(queue, {
        ownerSession: owner === undefined ? undefined : session.id,
        notice: this.#notify(queue),
        nextSeq: 1,
        usedAt: this.#now,
        timeoutAt: Infinity,
        forgetIdsAt: Infinity,
      });
      if (adjustment !== undefined) state.adjust(adjustment);
    } else {
      this.#revise(state, settings);
    }
    this.#changed(this.#touch(state));
    return declaredOf(state, isNew);
  }

  #revise(state: QueueState, settings: QueueSettings): boolean {
    if (!isRevising(state, settings)) return false;
    const changesLimits = follows(this.level, 'limits-revised') && mayHoldJobs(state.declared);
    const limits = changesLimits && { ...optionallyRevised(state.revision ?? {}), ...optionallyRevised(settings) };
    state.revise({ ...revisionOf(settings), ...limits });
    this.#retarget(state);
    return true;
  }

  #adjust(state: QueueState, adjustment: QueueAdjustment | undefined): void {
    const { expiresMs } = state.queue.settings;
    state.adjust(adjustment);
    // When a policy changes the expiry, the queue's idle time starts again.
    if (state.queue.settings.expiresMs !== expiresMs) this.#touch(state);
    this.#retarget(state);
  }

  /** Sends the dead letters that have not left yet to the queue's new target. Without one, they keep the old. */
  #retarget({ queue }: QueueState): void {
    const source = this.outbox.sources.get(queue.id);
    if (source !== undefined && (queue.settings.deadLetter !== undefined || queue.isJobQueue)) source.queue = queue;
  }

  #adopt({ counters }: QueueState, session: Session, owner: string, connection: number): AnswerOf<'adopt'> {
    if (counters.ownerSession === undefined || connection < (counters.adopterConnection ?? 0)) return 'QUEUE_IN_USE';
    counters.ownerSession = session.id;
    counters.adopter = owner;
    counters.adopterConnection = connection;
    return undefined;
  }

  #touch(state: QueueState): QueueState {
    state.counters.usedAt = this.#now;
    return state;
  }

  #deleteIf(
    state: QueueState,
    ifUnused: boolean,
    ifEmpty: boolean,
  ): ShardErrorCode | { ready: number; notice: number } {
    const { ready } = state;
    if (ifUnused && state.consumers.length > 0) return 'QUEUE_IN_USE';
    if (ifEmpty && ready + state.delayed.length + state.waiting.length > 0) return 'QUEUE_NOT_EMPTY';
    state.purge();
    this.#delete(state);
    return { ready, notice: this.last.notice };
  }

  #delete(state: QueueState): void {
    if (!this.queues.delete(state.queue.id)) return;
    invariant(this.#byName.get(state.queue.name) === state, 'a name belongs to one queue');
    this.#byName.delete(state.queue.name);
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
    else this.restUntil = this.#now + 1;
  }

  #defer(id: number, last: number, numbers: ReadonlySet<number>): void {
    const source = this.outbox.sources.get(id)?.queue;
    const state = this.queues.get(id);
    const deferred: MessageRef[] = [];
    this.outbox.removeUpTo(id, last, (letter) => numbers.has(letter.seq) && deferred.push(letter));
    for (const letter of deferred) {
      if (state === undefined) this.outbox.add(source!, letter, reasonOf(letter));
      else state.waiting.add(letter);
    }
  }

  #retry({ queue, waiting }: QueueState, numbers: readonly number[]): void {
    for (const number of numbers) {
      const letter = waiting.remove(0, number);
      if (letter !== undefined) this.outbox.add(queue, letter, reasonOf(letter));
    }
  }

  #refuse(queues: readonly number[], producer: string, sequence: number): void {
    for (const id of producer === '' ? [] : queues) {
      const state = this.queues.get(id);
      if (state === undefined) continue;
      state.producers.refuse(producer, sequence, this.#now);
      this.recount(state);
    }
  }

  #notify(queue: Queue | number): number {
    this.notices.push([++this.last.notice, queue]);
    return this.last.notice;
  }

  #publishMessage(publication: Publication, reportsDuplicate: boolean | undefined): PublishAnswer {
    const { queues, producer, sequence } = publication;
    const repeated =
      reportsDuplicate && queues.filter((id) => this.queues.get(id)?.isDuplicate(publication, this.#now));
    const isAccepted = this.#publish(publication, false);
    // The sequence number counts as refused, so that a retry is told of the duplicate again.
    if (repeated) this.#refuse(repeated, producer, sequence);
    return isAccepted && repeated && repeated.length > 0 ? 'duplicate' : isAccepted;
  }

  #publishJob(publication: Publication, digest: number): PublishAnswer {
    let worst: PublishAnswer = true;
    for (const id of publication.queues) {
      const state = this.queues.get(id);
      if (state === undefined) continue;
      this.#markAsJobQueue(state);
      const answer = state.enqueueJob(publication, digest, this.#now);
      if (answer !== true) worst = worstOf([worst, answer]);
      this.#changed(state);
    }
    return worst;
  }

  #publish(publication: Publication, force: boolean): boolean {
    let isAccepted = true;
    for (const id of publication.queues) {
      const state = this.queues.get(id);
      if (state === undefined) continue;
      if (!state.enqueue(publication, this.#now, force)) isAccepted = false;
      this.#changed(state);
    }
    return isAccepted;
  }

  #consume(state: QueueState, session: Session, id: number, settings: ConsumerSettings): ShardErrorCode | null {
    const [first] = state.consumers;
    if (first !== undefined && (first.isExclusive || settings.isExclusive)) return 'QUEUE_IN_USE';
    const { prefetch, priority, isExclusive, isSingle = false, isFiltered, limit, client, awaited } = settings;
    const isOfWorker = settings.isWorker || this.workers.withId(session.id) !== undefined;
    const isWorker = isOfWorker && follows(this.level, 'job-queues') && this.#markAsJobQueue(state);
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

  #identify(consumer: Consumer | undefined, client: RemoteClient): void {
    if (consumer === undefined) return;
    consumer.client = client;
    for (const hold of this.queues.get(consumer.queue)!.holds.values())
      if (hold.session === consumer.session && hold.id === consumer.id) hold.client = client;
  }

  #takeOver(state: QueueState, { id, connection }: RemoteClient): void {
    const isReplaced = ({ client }: Holder): boolean => client?.id === id && client.connection < connection;
    for (const hold of state.holds.values()) {
      if (isReplaced(hold) && !hold.isPinned) state.endHold(hold, 'interrupted', this.#now);
    }
    for (const consumer of state.consumers.filter(isReplaced)) this.#removeConsumer(state, consumer, true);
  }

  #flow(consumer: Consumer | undefined, prefetch: number, limit: number): void {
    if (consumer === undefined) return;
    consumer.prefetch = prefetch;
    consumer.limit = limit;
    this.#changed(this.queues.get(consumer.queue)!);
  }

  #yield(consumer: Consumer | undefined, lastSeen: number): number {
    if (consumer !== undefined) {
      const state = this.queues.get(consumer.queue)!;
      consumer.hasYielded = true;
      consumer.spent -= state.recall(consumer, lastSeen, this.#now);
      this.#changed(state);
    }
    return this.last.delivery;
  }

  #resume(consumer: Consumer | undefined): number {
    if (consumer !== undefined) {
      consumer.hasYielded = false;
      if (consumer.awaited !== undefined) consumer.awaited = [];
      this.#changed(this.queues.get(consumer.queue)!);
    }
    return this.last.delivery;
  }

  #select(
    consumer: Consumer | undefined,
    priority: number,
    checked: readonly number[],
    matches: readonly number[],
  ): void {
    if (consumer?.selection === undefined) return;
    const state = this.queues.get(consumer.queue)!;
    select(consumer.selection, priority, state.lane(priority), checked, matches);
    this.#changed(state);
  }

  #cancel(session: Session, id: number, lastSeen: number, handsOver: boolean, isInterrupted: boolean): number {
    const consumer = session.consumers.get(id);
    if (consumer === undefined) return 0;
    const state = this.queues.get(consumer.queue)!;
    state.recall(consumer, lastSeen, this.#now, isInterrupted);
    if (handsOver && consumer.held > 0) state.handOver(consumer);
    this.#removeConsumer(state, consumer, isInterrupted);
    this.#changed(state);
    return this.queues.has(consumer.queue) ? 0 : this.last.notice;
  }

  /** @param mayReturn the consumer's client has lost its connection, and may be about to consume again */
  #removeConsumer(state: QueueState, consumer: Consumer, mayReturn: boolean): void {
    this.sessions.get(consumer.session)!.consumers.delete(consumer.id);
    state.removeConsumer(consumer, this.#now);
    if (!state.queue.settings.autoDelete || state.consumers.length > 0) return;
    if (mayReturn) state.awaitClient(this.#now);
    else this.#delete(state);
  }

  /**
   * Settles deliveries. Nothing is redelivered until all are settled, so that released messages keep their order.
   * @returns the positions of those that it could not settle
   */
  #settle(settlements: readonly Settlement[], may: (hold: Hold) => boolean, instead?: Outcome): number[] {
    const changed = new Set<QueueState>();
    const missed: number[] = [];
    let position = -1;
    for (const [outcome, numbers, isExcused] of settlements) {
      const isPutBack = isExcused && typeof outcome === 'number' && follows(this.level, 'releases-excused');
      for (const number of numbers) {
        position++;
        const hold = this.holds.get(number);
        if (hold === undefined || !may(hold)) {
          missed.push(position);
          continue;
        }
        if (isPutBack) hold.queue.putBack(hold, outcome, this.#now);
        else hold.queue.endHold(hold, instead ?? outcome, this.#now);
        changed.add(hold.queue);
      }
    }
    for (const state of changed) this.#changed(state);
    return missed;
  }

  #prepare(
    session: Session,
    id: string,
    shards: readonly number[],
    staged: number,
    settlements: readonly Settlement[],
  ): boolean {
    const publications = session.staged;
    session.staged = [];
    const holds = settlements.flatMap(([, numbers]) => numbers.map((number) => this.holds.get(number)));
    const isHeld = holds.every((hold) => hold !== undefined && maySettle(session, hold));
    if (!isHeld || publications.length !== staged || this.#isAnyFull(publications)) return false;
    for (const hold of holds) hold!.isPinned = true;
    const transaction = { id, shards, session: session.id, publications, settlements, isCommitted: false };
    if (shards.length === 1) this.#decide(transaction, true);
    else this.transactions.set(id, transaction);
    return true;
  }

  #isAnyFull(publications: readonly Publication[]): boolean {
    const added = new Map<number, readonly [count: number, bytes: number]>();
    for (const { queues, bodySize } of publications) {
      for (const id of queues) {
        const [count, bytes] = added.get(id) ?? [0, 0];
        added.set(id, [count + 1, bytes + bodySize]);
      }
    }
    return [...added].some(([id, [count, bytes]]) => this.queues.get(id)?.refuses(count, bytes));
  }

  /** Commits or aborts a transaction. The first decision stands. */
  #decide(transaction: Transaction | undefined, commit: boolean): boolean {
    if (transaction === undefined || transaction.isCommitted) return transaction !== undefined;
    const isPinned = (hold: Hold): boolean => {
      invariant(hold.isPinned, 'the deliveries of a prepared transaction are pinned');
      return true;
    };
    this.#settle(transaction.settlements, isPinned, commit ? undefined : 'release');
    if (commit) for (const publication of transaction.publications) this.#publish(publication, true);
    else this.transactions.delete(transaction.id);
    transaction.publications = [];
    transaction.isCommitted = commit;
    return commit;
  }

  #relocate(copies: Map<number, number>, upTo: number | undefined): void {
    const highest = upTo ?? [...copies.keys()].reduce((a, b) => Math.max(a, b), -1);
    for (const list of this.lists()) list.relocate(copies, highest);
    for (const { message } of this.holds.values()) relocate(message, copies);
    copies.clear();
  }
}

function maySettle(session: Session, hold: Hold): boolean {
  return hold.session === session.id && !hold.isPinned;
}

function isRevising({ declared, revision }: QueueState, settings: QueueSettings): boolean {
  const isNewer = (settings.revision ?? 0) > ((revision ?? declared.settings).revision ?? 0);
  return isNewer && isRevisable(declared.settings) && isRevisable(settings);
}

function declaredOf({ declared, stats, counters, revision }: QueueState, isNew: boolean): Declared {
  return { queue: declared, isNew, stats, notice: counters.notice, ...(revision && { revision }) };
}

/** Assembles a message from the session's chunks. Undefined if a chunk is missing because the log refused it. */
function publicationOf(
  session: Session,
  queues: readonly number[],
  envelope: Envelope,
  { offset, body }: Entry,
): Publication | undefined {
  const [chunkCount, bodySize, priority, ttlMs, delayMs, group, id, producer, sequence, isProducerUnique] = envelope;
  const chunks = chunkCount === 0 ? NO_CHUNKS : session.chunks;
  if (session.chunks.length > 0) session.chunks = [];
  if (chunks.length !== chunkCount) return undefined;
  const size = chunkCount * CHUNK_BYTES + body!.length;
  return {
    queues,
    offset,
    chunks,
    size,
    bodySize,
    priority: priority ?? 0,
    ttlMs: ttlMs ?? null,
    delayMs: delayMs ?? 0,
    group: group ?? 0,
    id: id ?? '',
    producer: producer ?? '',
    sequence: sequence ?? 0,
    isProducerUnique,
  };
}
