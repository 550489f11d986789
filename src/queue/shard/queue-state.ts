/**
 * One queue in a shard's state. A message is in exactly one place: delayed, ready in the lane of its priority, or held by a
 * consumer. It leaves by an acknowledgement, a purge, or as a dead letter.
 *
 * After any change the shard calls `dispatch`, which delivers what can be delivered and enforces the limits.
 */
import { failedQueueOf, mayHoldJobs, withJobDefaults } from '../contract/job-queues.js';
import { type Revision, revisionOf } from '../contract/revisions.js';
import { invariant } from '../../main.js';
import { type BlockMemory, messagesOf } from './block-memory.js';
import type { HeapItem } from './heap.js';
import { type Consumer, Hold, type Holder, isSame } from './holders.js';
import { JobIds } from './job-ids.js';
import { type BlockSnapshot, firstNot, MessageList } from './message-list.js';
import { attachDetail, HAS_TIMED_OUT, MessageRef, type Piece } from './message-ref.js';
import { Producers, type ProducersHost } from './producers.js';
import { QueueGroups } from './queue-groups.js';
import { firstMatch, forget, remember, type Selection } from './selection.js';
import { CREDIT_BYTES, type JobRefusal, type Outcome, type Place } from './shard-commands.js';
import { heapBytes, textBytes } from '../contract/heap-bytes.js';
import { SequenceMap } from '../contract/sequence-map.js';
import type { DeadLetterReason, Queue, QueueAdjustment, QueueSettings } from '../contract/types.js';
import { logTime } from '../../conventions/log-time.js';
import { follows } from './shard-rules.js';
import type { StoredStats } from './stored-stats.js';

/** How many messages delivery may skip because their group is busy. A job queue's workers have no such limit. */
const GROUP_LOOKAHEAD = 1000;
/** The most messages that one log entry expires or makes ready; the rest follow a millisecond later. */
const TIMER_MESSAGES = 10_000;
/** A full queue may drop this many messages whatever the shard's work limit, so that publishing alone never makes it too long. */
const MIN_DROPS = 4;
/** Expired message ids are ignored at once, but removed from memory only at this interval. */
const FORGET_IDS_MS = 1000;
/** A queue that is held back by a session's quota retries at multiples of this interval, since other queues can free that quota too. */
const QUOTA_RETRY_MS = 1000;
/** How long an auto-delete queue waits for a remote client to reconnect, after its last consumer ended with that client's connection. */
const RECONNECT_MS = 10_000;
/** Estimated memory sizes. `entry` is one entry of a map with numeric keys, and `id` excludes the id's text. */
const BYTES = { queue: 2400, lane: 600, consumer: 250, hold: 336, entry: 80, id: 70, candidate: 100 };

/** A stored message that is being added to queues. */
export interface Publication
  extends Pick<MessageRef, 'offset' | 'chunks' | 'size' | 'bodySize' | 'priority' | 'group'> {
  readonly queues: readonly number[];
  readonly ttlMs: number | null;
  readonly delayMs: number;
  readonly id: string;
  readonly producer: string;
  readonly sequence: number;
  readonly isProducerUnique?: boolean | undefined;
}

export interface QueueHost extends ProducersHost {
  /** All unsettled deliveries of the shard, by delivery number. */
  readonly holds: SequenceMap<Hold>;
  readonly blocks: BlockMemory;
  /** Counts the items that timers and limits have processed, to bound the work per log entry. */
  work: number;
  /** How many more items timers and limits may process in this millisecond. */
  readonly workLeft: number;
  nextDelivery(): number;
  countHold(hold: Hold, sign: 1 | -1): void;
  isWithinQuota(consumer: Consumer): boolean;
  /** A holder's consumer; undefined once that is cancelled. */
  consumerOf(holder: Holder): Consumer | undefined;
  deadLetter(queue: Queue, message: MessageRef, reason: DeadLetterReason): void;
}

/** A queue's counters and timestamps. The times are lower bounds, or Infinity. */
export interface QueueCounters {
  ownerSession: number | undefined;
  /** The owner that has adopted an exclusive queue from its declarer. */
  adopter?: string;
  /** The number of the adopter's connection. An earlier connection cannot adopt the queue. */
  adopterConnection?: number;
  /** When an auto-delete queue that waits for its client is deleted. */
  deleteAt?: number | undefined;
  /**
   * How far interrupted deliveries, on their return, have taken a drop-head queue beyond its limits. The queue drops no messages for this
   * excess, since it exists only because a node failed or stopped. The excess shrinks as consumers take messages.
   */
  excess?: { readonly count: number; readonly bodySize: number } | undefined;
  isJobQueue?: true;
  /** The number of the notice that announced the queue to the topology. */
  readonly notice: number;
  nextSeq: number;
  usedAt: number;
  timeoutAt: number;
  forgetIdsAt: number;
}

export class QueueState implements HeapItem {
  due = Infinity;
  heapIndex = -1;
  /** Message counters, for rates. They are not replicated: each replica counts from when it loaded the queue. */
  published = 0;
  delivered = 0;
  acknowledged = 0;
  /** The queue's `memoryBytes`, as counted in the shard's total. */
  countedBytes = 0;
  readonly declared: Queue;
  revision: Revision | undefined = undefined;
  adjustment: QueueAdjustment | undefined = undefined;
  /** The queue with its revised and adjusted settings. */
  queue: Queue;
  /** What a delivery's receiver must know beyond the declared settings, if anything. */
  retries: Revision | undefined = undefined;
  readonly counters: QueueCounters;
  /** The ready messages of each priority that has been used, lowest first. */
  readonly lanes: MessageList[] = [];
  delayed: MessageList;
  /** The queue's dead letters that have no target yet: see dead-letters.ts. `seq` is the number that each had in the outbox. */
  waiting: MessageList;
  /** The consumers, in the order in which they are served. */
  readonly consumers: Consumer[] = [];
  /** The unsettled deliveries, by delivery number. */
  readonly holds = new SequenceMap<Hold>();
  /** Maps each message id to the end of its deduplication window, soonest first. */
  readonly ids = new Map<string, number>();
  readonly jobIds = new JobIds();
  readonly groups = new QueueGroups();
  readonly producers: Producers;
  /** The scan states of the consumers that have a filter. */
  readonly selections = new Set<Selection>();
  /** In a queue with `tickets`: the due time of each delayed message, by `seq`. */
  readonly #dues = new Map<number, number>();
  #settings: QueueSettings;
  /** Whether a job queue rejects at its limits only by default, so that its publishers do not expect `false`. */
  #throwsIfFull = false;
  #settingsBytes: number;
  #idBytes = 0;
  #handedOverCount = 0;
  /** When to retry a delivery that a quota held back. Each `dispatch` sets it, so a snapshot needs only the resulting `due`. */
  #retryAt = Infinity;
  readonly #host: QueueHost;

  constructor(queue: Queue, counters: QueueCounters, host: QueueHost) {
    this.declared = queue;
    this.queue = queue;
    this.counters = counters;
    this.#settings = queue.settings;
    this.#host = host;
    this.producers = new Producers(queue.id, host);
    this.#settingsBytes = heapBytes(queue);
    this.delayed = new MessageList({ memory: host.blocks });
    this.waiting = new MessageList({ memory: host.blocks });
    if (counters.isJobQueue) this.adjust(undefined);
  }

  /** The queue's memory, excluding the blocks of its lists, which the shard counts. */
  get memoryBytes(): number {
    let bytes =
      BYTES.queue + this.#settingsBytes + this.#idBytes + this.jobIds.memoryBytes + this.producers.memoryBytes;
    bytes += this.lanes.length * BYTES.lane + this.consumers.length * BYTES.consumer + this.holds.size * BYTES.hold;
    bytes += this.#dues.size * BYTES.entry + this.groups.memoryBytes;
    if (this.selections.size === 0) return bytes;
    for (const selection of this.selections) {
      for (const { candidates } of selection) bytes += candidates.length * BYTES.candidate;
    }
    return bytes;
  }

  get ready(): number {
    let count = 0;
    for (let i = 0; i < this.lanes.length; i++) count += this.lanes[i]!.length;
    return count;
  }

  get stats(): StoredStats {
    const heads = this.lanes.flatMap((lane) => lane.first?.storedAt ?? []);
    return {
      ready: this.ready,
      readyBytes: this.#readyBytes,
      unacknowledged: this.holds.size,
      delayed: this.delayed.length,
      consumers: this.consumers.length,
      oldestAt: heads.length === 0 ? undefined : logTime(Math.min(...heads)),
    };
  }

  /** When the queue is to be deleted for lack of use. */
  get unusedAt(): number {
    const isHeld = this.holds.size > 0 && follows(this.#host.level, 'deliveries-prevent-expiry');
    const isUsed = this.consumers.length > 0 || isHeld;
    const { usedAt, deleteAt = Infinity } = this.counters;
    return isUsed ? Infinity : Math.min(deleteAt, usedAt + (this.#settings.expiresMs ?? Infinity));
  }

  /** The earliest time at which one of the queue's timers may be due. */
  get nextTimer(): number {
    if (this.#mustDropHead) return 0;
    const { timeoutAt, forgetIdsAt } = this.counters;
    const delayEnd = this.delayed.first?.due ?? Infinity;
    return Math.min(this.#firstExpiry(), delayEnd, timeoutAt, forgetIdsAt, this.unusedAt, this.#retryAt);
  }

  adjust(adjustment: QueueAdjustment | undefined): void {
    const { isJobQueue } = this.counters;
    const revised = { ...this.declared.settings, ...this.revision };
    const settings = { ...revised, ...adjustment };
    this.adjustment = adjustment;
    this.#settings = isJobQueue ? withJobDefaults(settings) : settings;
    this.#throwsIfFull = settings.overflow !== this.#settings.overflow;
    this.queue = { ...this.declared, settings: this.#settings, ...(isJobQueue && { isJobQueue }) };
    this.retries =
      isJobQueue && revised.deadLetter === undefined
        ? { ...this.revision, ...revisionOf(revised), deadLetter: { queue: failedQueueOf(this.declared.name).name } }
        : this.revision;
    this.#settingsBytes =
      heapBytes(this.declared) + 2 * heapBytes(adjustment) + (this.revision ? heapBytes(this.revision) : 0);
  }

  /** Makes this a job queue, unless it is a broker's. @returns whether that has changed it */
  markAsJobQueue(): boolean {
    if (this.counters.isJobQueue || !mayHoldJobs(this.declared)) return false;
    this.counters.isJobQueue = true;
    this.adjust(this.adjustment);
    return true;
  }

  /** Replaces the revisable settings. The deliveries so far keep their deadlines, since their workers know no others. */
  revise(revision: Revision): void {
    const { ackTimeoutMs = Infinity } = this.#settings;
    if (revision.ackTimeoutMs !== undefined && revision.ackTimeoutMs < ackTimeoutMs)
      for (const hold of this.holds.values())
        hold.extendedTo = Math.max(hold.extendedTo, hold.deliveredAt + ackTimeoutMs);
    if (revision.ackTimeoutMs === undefined) this.counters.timeoutAt = Infinity;
    this.revision = revision;
    this.adjust(this.adjustment);
  }

  /** Whether `enqueue` would drop this message for its id. The retry of a message that its producer has stored is no such duplicate. */
  isDuplicate(publication: Publication, now: number): boolean {
    const { id } = publication;
    if (this.#settings.deduplicationMs === undefined || id === '' || (this.ids.get(id) ?? 0) <= now) return false;
    return !this.#isRetry(publication, now);
  }

  /** The lane of a priority, which is created if it is missing. */
  lane(priority: number): MessageList {
    const { lanes } = this;
    const at = lanes[0]?.priority === priority ? 0 : firstNot(lanes, (lane) => lane.priority < priority);
    if (lanes[at]?.priority !== priority)
      lanes.splice(at, 0, new MessageList({ expires: true, memory: this.#host.blocks, priority }));
    return lanes[at]!;
  }

  /** Whether the queue would refuse this many more messages. Waiting dead letters count, so that the limits bound them too. */
  refuses(count: number, bodySize: number): boolean {
    return this.lacksRoom(count + this.waiting.length, bodySize + this.waiting.bodySize);
  }

  /** Like `refuses`, but counts only ready messages, so queues that dead-letter to each other cannot deadlock. */
  lacksRoom(count: number, bodySize: number): boolean {
    return (this.#settings.overflow ?? 'drop-head') !== 'drop-head' && this.#exceeds(count, bodySize);
  }

  /** Like `enqueue`, for an application's message. */
  enqueueJob(publication: Publication, digest: number, now: number): boolean | JobRefusal {
    const { producer, sequence } = publication;
    const refusal = this.#refusalOfId(publication, digest, now);
    if (refusal === undefined)
      return this.enqueue(publication, now, false, digest) || (this.#throwsIfFull && 'QUEUE_FULL');
    // The sequence number counts as refused, so that a retry gets an answer of its own.
    if (producer !== '') this.producers.refuse(producer, sequence, now);
    return refusal;
  }

  /** @param force ignores the limits @param digest see `enqueueJob` @returns false if the message is refused */
  enqueue(publication: Publication, now: number, force: boolean, digest?: number): boolean {
    const { deduplicationMs, maxPriority = 0, overflow } = this.#settings;
    const { id, delayMs, producer, sequence } = publication;
    const isTracked = deduplicationMs !== undefined && id !== '';
    if (isTracked && (this.ids.get(id) ?? 0) > now) return true;
    const highest = producer === '' ? -1 : this.producers.search(producer, sequence, now);
    if (highest === 'stored') return true;
    const ttlMs = Math.min(publication.ttlMs ?? Infinity, this.#settings.ttlMs ?? Infinity);
    const message = new MessageRef();
    message.seq = this.counters.nextSeq++;
    message.offset = publication.offset;
    message.chunks = publication.chunks;
    message.size = publication.size;
    message.bodySize = publication.bodySize;
    message.storedAt = logTime(now);
    message.priority = Math.min(publication.priority, maxPriority);
    message.group = publication.group;
    if (delayMs > 0) message.due = now + delayMs;
    if (ttlMs !== Infinity) message.expiresAt = now + delayMs + ttlMs;
    if (!force && this.refuses(1, message.bodySize)) {
      if (overflow === 'reject-dead-letter') this.#deadLetter(message, 'overflow');
      if (producer !== '') this.producers.refuse(producer, sequence, now);
      return false;
    }
    this.published++;
    if (isTracked) this.#rememberId(id, now + deduplicationMs);
    if (producer !== '') this.producers.store(producer, sequence, highest, now, publication.isProducerUnique);
    if (digest !== undefined && id !== '' && this.counters.isJobQueue) this.jobIds.add([id, digest, message.seq, 0]);
    if (delayMs > 0) this.#delay(message);
    else this.lane(message.priority).add(message);
    return true;
  }

  addConsumer(consumer: Consumer): void {
    const { consumers } = this;
    const isRanked =
      !this.#settings.singleActiveConsumer ||
      (consumer.isSingle && follows(this.#host.level, 'single-consumers-ranked'));
    const at = isRanked ? consumers.findIndex((c) => c.priority < consumer.priority) : -1;
    consumers.splice(at < 0 ? consumers.length : at, 0, consumer);
    if (this.counters.deleteAt !== undefined) this.counters.deleteAt = undefined;
    if (consumer.selection !== undefined) this.selections.add(consumer.selection);
    // Forget the sticky groups, since their consumers may now be on standby.
    if (consumer.isSingle) this.groups.sticky.clear();
  }

  removeConsumer(consumer: Consumer, now: number): void {
    const at = this.consumers.indexOf(consumer);
    invariant(at >= 0, "a session's consumer is in its queue");
    this.consumers.splice(at, 1);
    this.counters.usedAt = now;
    if (consumer.selection !== undefined) this.selections.delete(consumer.selection);
    this.groups.unstick(consumer);
  }

  /** Delays the deletion of an auto-delete queue that has no consumer left. A new consumer cancels it. */
  awaitClient(now: number): void {
    this.counters.deleteAt = now + RECONNECT_MS;
  }

  /**
   * Requeues the consumer's deliveries after `lastSeen`.
   * @param isInterrupted they may take the queue beyond its limits
   * @returns the credits that they had cost
   */
  recall(consumer: Consumer, lastSeen: number, now: number, isInterrupted = false): number {
    let credits = 0;
    for (const hold of this.holds.values(lastSeen + 1)) {
      if (!isSame(hold, consumer)) continue;
      credits += creditsOf(hold.message);
      if (isInterrupted) this.#allowExcess(hold.message);
      this.endHold(hold, 'unseen', now);
    }
    return credits;
  }

  /** Lets the next single active consumer start although this holder has unsettled deliveries. */
  handOver(holder: Holder): void {
    if (!this.#settings.singleActiveConsumer) return;
    for (const hold of this.holds.values()) if (isSame(hold, holder)) this.#markHandedOver(hold);
  }

  /** Whether a session owns the queue, consumes from it or holds one of its messages. */
  isUsedBy(id: number): boolean {
    if (this.counters.ownerSession === id || this.consumers.some(({ session }) => session === id)) return true;
    for (const { session } of this.holds.values()) if (session === id) return true;
    return false;
  }

  restoreDelayed(block: BlockSnapshot): void {
    this.delayed.restore(block);
    if (!this.#settings.tickets) return;
    for (const { seq, due } of messagesOf(this.delayed.blocks.at(-1)!)) this.#dues.set(seq, due);
  }

  /** Adds a message id for deduplication, or moves it to the end of the expiry order. */
  addId(id: string, until: number): void {
    if (!this.ids.delete(id)) this.#idBytes += BYTES.id + textBytes(id);
    this.ids.set(id, until);
  }

  /** Finds the message with this ticket, and its unsettled delivery if it has one. */
  find(ticket: number): { readonly message: MessageRef; readonly hold?: Hold } | undefined {
    const message = this.#findWaiting(ticket, this.#dues.get(ticket) ?? 0);
    if (message !== undefined) return { message };
    for (const hold of this.holds.values()) if (hold.message.seq === ticket) return { message: hold.message, hold };
    return undefined;
  }

  /** Settles the message with this ticket. @returns false if it is gone, or held by a prepared transaction */
  redeem(ticket: number, outcome: 'ack' | 'reject', now: number): boolean {
    const { message, hold } = this.find(ticket) ?? {};
    if (message === undefined || hold?.isPinned) return false;
    if (hold !== undefined) {
      this.endHold(hold, outcome, now);
      return true;
    }
    this.#removeWaiting(message);
    if (outcome === 'reject') this.#deadLetter(message, 'rejected');
    return true;
  }

  /** Finds the ready or delayed job with this id. */
  findJob(id: string): MessageRef | undefined {
    const entry = this.jobIds.waiting(id);
    const message = entry && this.#findWaiting(entry.seq, entry.due);
    invariant(entry === undefined || message !== undefined, 'the job of a waiting id is in its queue');
    return message;
  }

  /** @returns false unless a ready or delayed job has this id */
  removeJob(id: string): boolean {
    const message = this.findJob(id);
    if (message === undefined) return false;
    this.#removeWaiting(message);
    this.jobIds.delete(this.jobIds.of(message));
    return true;
  }

  /** Delivers one message, if any. @returns the delivery number; 0 if more messages must expire first */
  get(holder: Holder, now: number, place?: Place): number | undefined {
    this.counters.usedAt = now;
    this.#expire(now, this.#itemsPerEntry);
    if (this.#firstExpiry() <= now) return 0;
    const message = place === undefined ? this.#take(holder) : this.#takeAt(holder, place);
    if (message === undefined) return undefined;
    const number = this.#deliver(holder, 0, message, now);
    // A single active consumer gets no messages while others hold unsettled deliveries. Marking a remote client's fetch as handed over
    // exempts it from that rule.
    if (holder.client !== undefined) this.#markHandedOver(this.holds.get(number)!);
    return number;
  }

  /** Registers an unsettled delivery, whether new or restored from a snapshot. */
  addHold(hold: Hold): void {
    this.holds.add(hold.number, hold);
    this.#host.holds.add(hold.number, hold);
    this.#host.countHold(hold, 1);
    if (hold.isHandedOver) this.#handedOverCount++;
    const jobId = this.jobIds.of(hold.message);
    if (jobId !== undefined) jobId.isRunning = true;
    this.groups.addHold(hold.message.group, hold);
  }

  /** Extends a delivery's deadline. It never moves the deadline earlier, which `#timeOut` relies on. */
  extend(hold: Hold, ms: number | undefined, now: number): void {
    const { ackTimeoutMs } = this.#settings;
    if (ackTimeoutMs !== undefined) hold.extendedTo = Math.max(hold.extendedTo, now + (ms ?? ackTimeoutMs));
  }

  /** @param detail the text that comes with a rejection */
  endHold(hold: Hold, outcome: Outcome, now: number, detail?: Piece): void {
    const { message } = hold;
    this.#removeHold(hold, now);
    if (outcome === 'interrupted') {
      message.interruptions++;
      this.#allowExcess(message);
    }
    if (detail !== undefined) attachDetail(message, detail);
    if (outcome === 'ack') this.#acknowledge(message);
    else if (outcome === 'reject') this.#deadLetter(message, 'rejected');
    else if (outcome === 'unseen' || outcome === 'interrupted') this.#requeue(message, 0, now);
    else this.#fail(message, outcome, now);
  }

  /** Ends a delivery without a failure. Its message waits as in a backoff. */
  putBack(hold: Hold, delayMs: number, now: number): void {
    this.#removeHold(hold, now);
    hold.message.interruptions++;
    this.#requeue(hold.message, delayMs, now);
  }

  /** @returns how many messages were dropped */
  purge(): number {
    const count = this.ready + this.delayed.length + this.waiting.length;
    for (const list of [this.waiting, this.delayed, ...this.lanes]) list.discard();
    this.waiting = new MessageList({ memory: this.#host.blocks });
    this.lanes.length = 0;
    this.delayed = new MessageList({ memory: this.#host.blocks });
    this.groups.purge();
    this.#dues.clear();
    this.jobIds.deleteWaiting();
    for (const selection of this.selections) selection.length = 0;
    return count;
  }

  /** Runs the timers that are due. */
  advance(now: number): void {
    if (this.counters.timeoutAt <= now) this.#timeOut(now);
    if (this.counters.forgetIdsAt <= now) this.#forgetIds(now);
    this.#expire(now, this.#timerItems);
    for (let left = this.#timerItems; left > 0 && (this.delayed.first?.due ?? Infinity) <= now; left--) {
      const message = this.delayed.shift()!;
      this.#host.work++;
      const lateMs = now - message.due;
      this.#endDelay(message);
      if (wasDelivered(message)) {
        this.#requeue(message, 0, now);
        continue;
      }
      // Start the message's time to live now, however late the timer has fired.
      if (message.expiresAt > 0) message.expiresAt += lateMs;
      if (this.#settings.tickets) {
        this.#returnToLane(message);
      } else {
        this.jobIds.renumber(message, this.counters.nextSeq++);
        this.lane(message.priority).add(message);
      }
    }
  }

  dispatch(now: number): void {
    this.#retryAt = Infinity;
    this.#expire(now - 1, this.#timerItems);
    // Deliver nothing while expired messages remain. Their timer triggers another dispatch.
    const mayDeliver = this.#firstExpiry() >= now;
    if (mayDeliver) while (this.#deliverOne(now));
    const { ready } = this;
    if (mayDeliver) this.#expire(now, this.#timerItems);
    for (let left = Math.max(MIN_DROPS, this.#itemsPerEntry); left > 0 && this.#mustDropHead; left--) {
      this.#host.work++;
      const head = this.#laneToDropFrom().shift()!;
      this.#deadLetter(this.#leaveLane(head), 'overflow');
    }
    // Deliver again: dropped messages may have blocked others, by awaiting a filter or filling the group lookahead.
    if (mayDeliver && this.ready < ready) while (this.#deliverOne(now));
    this.#shrinkExcess();
  }

  #isRetry({ producer, sequence }: Publication, now: number): boolean {
    return producer !== '' && this.producers.search(producer, sequence, now) === 'stored';
  }

  /** With `deduplicationMs`, only that decides, and it never compares two messages. */
  #refusalOfId(publication: Publication, digest: number, now: number): JobRefusal | undefined {
    if (publication.id === '' || this.#isRetry(publication, now)) return undefined;
    if (this.isDuplicate(publication, now)) return 'duplicate';
    const waiting = this.#settings.deduplicationMs === undefined ? this.jobIds.waiting(publication.id) : undefined;
    if (waiting !== undefined) return waiting.digest === digest ? 'duplicate' : 'DUPLICATE_ID';
    return this.jobIds.isFull ? 'QUEUE_FULL' : undefined;
  }

  #findWaiting(seq: number, due: number): MessageRef | undefined {
    for (const list of due === 0 ? this.lanes : [this.delayed]) {
      const message = list.find(due, seq);
      if (message !== undefined) return message;
    }
    return undefined;
  }

  #removeWaiting({ due, seq, priority }: MessageRef): void {
    if (due === 0) this.#leaveLane(this.lane(priority).remove(0, seq)!);
    else this.#endDelay(this.delayed.remove(due, seq)!);
  }

  #removeHold(hold: Hold, now: number): void {
    const { message } = hold;
    const wasHeld = this.holds.delete(hold.number) && this.#host.holds.delete(hold.number);
    invariant(wasHeld, 'a delivery is settled once');
    this.#host.countHold(hold, -1);
    if (hold.isHandedOver) this.#handedOverCount--;
    if (follows(this.#host.level, 'settling-postpones-expiry')) this.counters.usedAt = now;
    const consumer = this.#host.consumerOf(hold);
    if (consumer !== undefined) consumer.held--;
    invariant(consumer === undefined || consumer.held >= 0, 'a consumer settles only what it was given');
    const jobId = this.jobIds.of(message);
    if (jobId !== undefined) jobId.isRunning = false;
    this.groups.removeHold(message.group);
  }

  #acknowledge(message: MessageRef): void {
    this.acknowledged++;
    this.jobIds.delete(this.jobIds.of(message));
  }

  #deadLetter(message: MessageRef, reason: DeadLetterReason): void {
    this.jobIds.delete(this.jobIds.of(message));
    this.#host.deadLetter(this.queue, message, reason);
  }

  get #mustDropHead(): boolean {
    if ((this.#settings.overflow ?? 'drop-head') !== 'drop-head') return false;
    const { excess } = this.counters;
    return excess === undefined ? this.#exceeds(0, 0) : this.#exceeds(-excess.count, -excess.bodySize);
  }

  /**
   * The priority lane that a full queue drops from: the one with the oldest ready message. With `dropsByPriority` and before version 6, it
   * is the highest lane, so a new message of a higher priority than the rest is dropped at once.
   */
  #laneToDropFrom(): MessageList {
    const lanes = this.lanes.filter((lane) => lane.length > 0);
    if (!follows(this.#host.level, 'oldest-dropped') || this.#settings.dropsByPriority) return lanes.at(-1)!;
    return lanes.reduce((oldest, lane) => (lane.first!.seq < oldest.first!.seq ? lane : oldest));
  }

  #allowExcess(message: MessageRef): void {
    const { count = 0, bodySize = 0 } = this.counters.excess ?? {};
    this.counters.excess = { count: count + 1, bodySize: bodySize + message.bodySize };
  }

  #shrinkExcess(): void {
    const { excess } = this.counters;
    if (excess === undefined) return;
    const { maxLength = Infinity, maxBytes = Infinity } = this.#settings;
    const count = Math.max(0, Math.min(excess.count, this.ready - maxLength));
    const bodySize = Math.max(0, Math.min(excess.bodySize, this.#readyBytes - maxBytes));
    this.counters.excess = count + bodySize > 0 ? { count, bodySize } : undefined;
  }

  /** The limit on work per log entry. */
  get #itemsPerEntry(): number {
    return follows(this.#host.level, 'drops-limited') ? this.#timerItems : Infinity;
  }

  get #timerItems(): number {
    return Math.min(TIMER_MESSAGES, this.#host.workLeft);
  }

  get #readyBytes(): number {
    return this.lanes.reduce((sum, lane) => sum + lane.bodySize, 0);
  }

  #firstExpiry(): number {
    let expiry = Infinity;
    for (let i = 0; i < this.lanes.length; i++) expiry = Math.min(expiry, this.lanes[i]!.expiry);
    return expiry;
  }

  #exceeds(count: number, bodySize: number): boolean {
    const { maxLength, maxBytes } = this.#settings;
    if (maxLength !== undefined && this.ready + count > maxLength) return true;
    return maxBytes !== undefined && this.#readyBytes + bodySize > maxBytes;
  }

  #markHandedOver(hold: Hold): void {
    invariant(!hold.isHandedOver, 'a delivery is handed over once');
    hold.isHandedOver = true;
    this.#handedOverCount++;
  }

  #deliverOne(now: number): boolean {
    const { consumers } = this;
    if (consumers.length === 0 || this.ready === 0) return false;
    const takesTurns = this.#settings.singleActiveConsumer !== true;
    if (!takesTurns && consumers[0]!.held < this.holds.size - this.#handedOverCount) return false;
    const single = takesTurns ? consumers.findIndex((each) => each.isSingle) : 0;
    const isSingle = single >= 0;
    // All workers may take the same jobs, so one that finds none answers for the others.
    let hasJob = true;
    for (let at = Math.max(single, 0); at < (isSingle ? single + 1 : consumers.length); at++) {
      const consumer = consumers[at]!;
      const { held, prefetch, spent, limit, priority } = consumer;
      if (
        consumer.hasYielded ||
        consumer.isAway ||
        consumer.awaited?.length ||
        (consumer.isWorker && !hasJob) ||
        (held > 0 && (spent >= limit || (prefetch > 0 && held >= prefetch)))
      )
        continue;
      if (!this.#host.isWithinQuota(consumer)) {
        this.#retryAt = now - (now % QUOTA_RETRY_MS) + QUOTA_RETRY_MS;
        continue;
      }
      const message = consumer.isWorker ? this.groups.takeJob(this.lanes) : this.#take(consumer, consumer.selection);
      if (consumer.isWorker) hasJob = message !== undefined;
      if (message === undefined) continue;
      consumer.held++;
      consumer.spent += creditsOf(message);
      this.#deliver(consumer, consumer.spent, message, now);
      if (this.#settings.stickyGroups) this.groups.stick(message.group, consumer);
      // Round robin: the consumer moves behind the others of its priority.
      for (; !isSingle && consumers[at + 1]?.priority === priority; at++) consumers[at] = consumers[at + 1]!;
      consumers[at] = consumer;
      return true;
    }
    return false;
  }

  #take(holder: Holder, selection?: Selection): MessageRef | undefined {
    const { isAnyBusy } = this.groups;
    for (let i = this.lanes.length - 1; i >= 0; i--) {
      const lane = this.lanes[i]!;
      if (selection !== undefined) {
        const seq = firstMatch(selection, lane.priority, (group) => this.groups.mayHave(holder, group));
        if (seq !== undefined) return lane.remove(0, seq);
      } else {
        const message = isAnyBusy
          ? lane.take(({ group }) => this.groups.mayHave(holder, group), GROUP_LOOKAHEAD)
          : lane.shift();
        if (message !== undefined) return message;
      }
    }
    return undefined;
  }

  #takeAt(holder: Holder, [priority, seq]: Place): MessageRef | undefined {
    const lane = this.lanes.find((each) => each.priority === priority);
    const message = lane?.find(0, seq);
    return message !== undefined && this.groups.mayHave(holder, message.group) ? lane!.remove(0, seq) : undefined;
  }

  #deliver(holder: Holder, spent: number, message: MessageRef, now: number): number {
    invariant(message.due === 0, 'a delayed message is not delivered');
    const number = this.#host.nextDelivery();
    this.delivered++;
    this.#leaveLane(message);
    this.addHold(new Hold(holder, number, this, message, now, spent));
    this.counters.timeoutAt = Math.min(this.counters.timeoutAt, now + (this.#settings.ackTimeoutMs ?? Infinity));
    return number;
  }

  #fail(message: MessageRef, outcome: 'release' | 'postpone' | number, now: number): void {
    const { maxDeliveries = Infinity, backoffMs, tickets } = this.#settings;
    const delayMs = typeof outcome === 'number' ? outcome : undefined;
    // A ticket is the message's `seq`, which therefore must not change.
    if (outcome === 'postpone' && !tickets) {
      this.jobIds.renumber(message, this.counters.nextSeq++);
      message.priority = 0;
    }
    if (++message.failures >= maxDeliveries) this.#deadLetter(message, 'delivery-limit');
    else this.#requeue(message, delayMs ?? backoffMs?.[Math.min(message.failures, backoffMs.length) - 1] ?? 0, now);
  }

  #requeue(message: MessageRef, delayMs: number, now: number): void {
    const expiresAt = message.expiresAt || Infinity;
    if (expiresAt <= now) {
      this.#deadLetter(message, 'expired');
    } else if (delayMs === 0) {
      this.#returnToLane(message);
    } else {
      message.due = Math.min(now + delayMs, expiresAt);
      this.groups.countBackoff(message.group, 1);
      this.#delay(message);
    }
  }

  #returnToLane(message: MessageRef): void {
    const lane = this.lane(message.priority);
    lane.add(message);
    this.groups.onReturned(lane, message);
    for (const selection of this.selections) remember(selection, message, false);
  }

  /** Must be called for each message that is removed from a ready list. */
  #leaveLane(message: MessageRef): MessageRef {
    if (this.selections.size > 0) for (const selection of this.selections) forget(selection, message);
    return message;
  }

  #delay(message: MessageRef): void {
    if (this.#settings.tickets) this.#dues.set(message.seq, message.due);
    const jobId = this.jobIds.of(message);
    if (jobId !== undefined) jobId.due = message.due;
    this.delayed.add(message);
  }

  /** Must be called for each message that was taken out of `delayed`. */
  #endDelay(message: MessageRef): void {
    this.#dues.delete(message.seq);
    message.due = 0;
    const jobId = this.jobIds.of(message);
    if (jobId !== undefined) jobId.due = 0;
    if (wasDelivered(message)) this.groups.countBackoff(message.group, -1);
  }

  #expire(now: number, limit: number): void {
    let count = 0;
    for (let i = this.lanes.length - 1; i >= 0; i--) {
      const lane = this.lanes[i]!;
      while (lane.expiry <= now && count < limit) {
        const expired = lane.expire(now);
        for (const message of expired) this.#deadLetter(this.#leaveLane(message), 'expired');
        count += expired.length;
        this.#host.work += expired.length;
      }
    }
  }

  #timeOut(now: number): void {
    this.counters.timeoutAt = Infinity;
    const end = this.#host.work + this.#itemsPerEntry;
    for (const hold of this.holds.values()) {
      if (hold.isPinned) continue;
      const deadline = hold.deliveredAt + this.#settings.ackTimeoutMs!;
      // Skipping an extended delivery does not count as work, or enough of them would keep the later ones from ever timing out.
      if (deadline <= now && hold.extendedTo > now) {
        this.counters.timeoutAt = Math.min(this.counters.timeoutAt, hold.extendedTo);
        continue;
      }
      if (deadline > now || this.#host.work++ >= end) {
        this.counters.timeoutAt = Math.min(this.counters.timeoutAt, deadline);
        return;
      }
      const isLast = hold.message.failures + 1 >= (this.#settings.maxDeliveries ?? Infinity);
      if (isLast && this.counters.isJobQueue) hold.message.reason |= HAS_TIMED_OUT;
      this.endHold(hold, 'release', now);
    }
  }

  #rememberId(id: string, until: number): void {
    this.addId(id, until);
    this.counters.forgetIdsAt = Math.min(this.counters.forgetIdsAt, until + FORGET_IDS_MS);
  }

  #forgetIds(now: number): void {
    this.counters.forgetIdsAt = Infinity;
    const end = this.#host.work + this.#itemsPerEntry;
    for (const [id, until] of this.ids) {
      if (until > now || this.#host.work++ >= end) {
        this.counters.forgetIdsAt = until + FORGET_IDS_MS;
        return;
      }
      this.ids.delete(id);
      this.#idBytes -= BYTES.id + textBytes(id);
    }
  }
}

/** If such a message is delayed, it is in a backoff: it keeps its place, and blocks its group. */
function wasDelivered({ failures, interruptions }: MessageRef): boolean {
  return failures + interruptions > 0;
}

function creditsOf({ size }: MessageRef): number {
  return 1 + Math.floor(size / CREDIT_BYTES);
}
