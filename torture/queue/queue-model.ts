/**
 * A naive reference model of a shard's queues: each queue is one array, and every query is a scan. It has no blocks,
 * heaps, cached bounds or snapshots. It does not model the per-entry work limits, so keep queues with groups below
 * 1,000 messages, and others below 10,000, with fewer than 1,024 groups and producers.
 */
import {
  CREDIT_BYTES,
  type ConsumerSettings,
  type Envelope,
  type JobRefusal,
  type Outcome,
  type Place,
} from '../../src/queue/shard/shard-commands.js';
import type { DeadLetterReason, QueueSettings, RemoteClient } from '../../src/queue/main.js';

export interface ModelMessage {
  offset: number;
  seq: number;
  /** When the message's delay ends; 0 if it is not delayed. */
  due: number;
  expiresAt: number;
  failures: number;
  interruptions: number;
  readonly size: number;
  readonly bodySize: number;
  priority: number;
  readonly group: number;
  /** The consumer that holds the message, as "session/consumer". */
  holder: string | undefined;
  /** The remote client of the holder, if it has one. */
  client?: RemoteClient | undefined;
  /** Whether a single active consumer may start before the holder has settled the message. */
  isHandedOver?: boolean;
  deadline: number;
  isPinned: boolean;
  /** The job's id and digest, until a later job takes the id. */
  job?: { readonly id: string; readonly digest: number } | undefined;
  /** Whether each consumer's filter matches the message. 'again': the message was requeued since the filter ran. */
  readonly verdicts: Map<string, boolean | 'again'>;
}

export interface ModelLetter {
  readonly number: number;
  offset: number;
  readonly bodySize: number;
  readonly reason: DeadLetterReason;
}

/** The log entry that published a message. */
export interface Origin {
  readonly now: number;
  readonly version: number;
  readonly session: number | undefined;
}

interface ModelRun {
  readonly from: number;
  to: number;
  at: number;
  session: number | undefined;
}

export interface ModelConsumer extends ConsumerSettings {
  readonly holder: string;
  prefetch: number;
  limit: number;
  spent: number;
  hasYielded?: boolean;
  isAway?: boolean;
  isWorker?: boolean;
  awaited?: readonly number[];
}

export class ModelQueue {
  messages: ModelMessage[] = [];
  consumers: ModelConsumer[] = [];
  /** The dead letters since the last comparison, each as "offset reason". */
  readonly deadLetters: string[] = [];
  settings: QueueSettings;
  isJobQueue = false;
  readonly #mayHoldJobs: boolean;
  ownerSession: number | undefined;
  adopter: string | undefined;
  adopterConnection = 0;
  /** When an auto-delete queue stops waiting for the client of its last consumer. */
  deleteAt = Infinity;
  /** How many messages and bytes beyond its limits the queue keeps, because deliveries were interrupted. */
  #spareCount = 0;
  #spareBytes = 0;
  usedAt: number;
  readonly #ids = new Map<string, number>();
  /** Each producer's sends, without duplicates, as runs of sequence numbers. A refused send is an empty run. */
  readonly #runs = new Map<string, ModelRun[]>();
  /** Dead letters that wait for a retry, because they had no target queue. */
  waiting: ModelLetter[] = [];
  /** For sticky message groups: the consumer that last received from each group. */
  readonly sticky = new Map<number, string>();
  seq = 0;
  readonly #version: () => number;

  /** @param version returns the shard's current version */
  constructor(settings: QueueSettings, ownerSession: number | undefined, now: number, version: () => number) {
    this.#version = version;
    this.settings = settings;
    this.ownerSession = ownerSession;
    this.usedAt = now;
    const { tickets, stickyGroups, deadLetter = {}, metadata } = settings;
    const isBrokers = Object.keys(metadata ?? {}).some((name) => !name.startsWith('varve'));
    this.#mayHoldJobs =
      ownerSession === undefined && !tickets && !stickyGroups && !('router' in deadLetter) && !isBrokers;
  }

  /** Called for a worker or a job. @returns whether the queue is a job queue now */
  mark(): boolean {
    this.isJobQueue ||= this.#mayHoldJobs && this.#version() >= 7;
    return this.isJobQueue;
  }

  get #overflow(): QueueSettings['overflow'] {
    return this.settings.overflow ?? (this.isJobQueue ? 'reject' : 'drop-head');
  }

  get ready(): ModelMessage[] {
    const ready = this.messages.filter(({ holder, due }) => holder === undefined && due === 0);
    return ready.sort((a, b) => b.priority - a.priority || a.seq - b.seq);
  }

  get delayed(): ModelMessage[] {
    return this.messages.filter(({ due }) => due > 0).sort((a, b) => a.due - b.due || a.seq - b.seq);
  }

  get held(): ModelMessage[] {
    return this.messages.filter(({ holder }) => holder !== undefined);
  }

  refuses(count: number, bytes: number): boolean {
    const withWaiting = this.waiting.reduce((sum, { bodySize }) => sum + bodySize, bytes);
    return this.#overflow !== 'drop-head' && this.#exceeds(count + this.waiting.length, withWaiting);
  }

  lacksRoom(bytes: number): boolean {
    return this.#overflow !== 'drop-head' && this.#exceeds(1, bytes);
  }

  publishJob(offset: number, size: number, envelope: Envelope, origin: Origin, digest: number): boolean | JobRefusal {
    const [, , , , , , id = '', producer, sequence = 0] = envelope;
    const job = this.mark() && id !== '' ? { id, digest } : undefined;
    const isRetry =
      producer && this.#runsOf(producer, origin.now).some(({ from, to }) => from <= sequence && sequence <= to);
    const rival = isRetry || this.settings.deduplicationMs !== undefined ? undefined : this.#waitingJob(id);
    if (rival === undefined && !this.isDuplicate(envelope, origin.now)) {
      const isFullByDefault = this.isJobQueue && this.settings.overflow === undefined;
      return this.publish(offset, size, envelope, origin, false, job) || (isFullByDefault && 'QUEUE_FULL');
    }
    if (producer) this.refuse(producer, sequence, origin);
    return rival === undefined || rival.job!.digest === digest ? 'duplicate' : 'DUPLICATE_ID';
  }

  removeJob(id: string): boolean {
    const message = this.#waitingJob(id);
    if (message !== undefined) this.#remove(message);
    return message !== undefined;
  }

  #waitingJob(id: string): ModelMessage | undefined {
    return this.messages.find(({ job, holder }) => job?.id === id && holder === undefined);
  }

  publish(
    offset: number,
    size: number,
    envelope: Envelope,
    origin: Origin,
    force: boolean,
    job?: ModelMessage['job'],
  ): boolean {
    const { now } = origin;
    const [, bodySize, priority = 0, ttlMs, delayMs = 0, group = 0, id = '', producer, sequence = 0] = envelope;
    const { deduplicationMs = 0, maxPriority = this.isJobQueue ? 255 : 0, overflow } = this.settings;
    if (id !== '' && now < (this.#ids.get(id) ?? 0)) return true;
    if (producer && this.#runsOf(producer, now).some(({ from, to }) => from <= sequence && sequence <= to)) return true;
    const message: ModelMessage = {
      offset,
      seq: ++this.seq,
      due: delayMs === 0 ? 0 : now + delayMs,
      expiresAt: now + delayMs + Math.min(ttlMs ?? Infinity, this.settings.ttlMs ?? Infinity),
      failures: 0,
      interruptions: 0,
      size,
      bodySize,
      priority: Math.min(priority, maxPriority),
      group,
      holder: undefined,
      deadline: Infinity,
      isPinned: false,
      verdicts: new Map(),
    };
    if (!force && this.refuses(1, bodySize)) {
      if (overflow === 'reject-dead-letter') this.#remove(message, 'overflow');
      if (producer) this.refuse(producer, sequence, origin);
      return false;
    }
    this.#ids.set(id, now + deduplicationMs);
    if (producer) this.#remember(producer, sequence, origin);
    for (const each of this.messages) if (each.job?.id === job?.id) each.job = undefined;
    this.messages.push(Object.assign(message, { job }));
    this.deliver(now);
    return true;
  }

  /** Whether the queue has this id from another send. */
  isDuplicate([, , , , , , id = '', producer, sequence = 0]: Envelope, now: number): boolean {
    const isRetry = producer && this.#runsOf(producer, now).some(({ from, to }) => from <= sequence && sequence <= to);
    return id !== '' && now < (this.#ids.get(id) ?? 0) && !isRetry;
  }

  /** The model does not follow a revision of the time-out while deliveries are held. */
  revise(given: QueueSettings): void {
    const { revision = 0, maxDeliveries, backoffMs, ackTimeoutMs, deadLetter } = given;
    if (revision <= (this.settings.revision ?? 0)) return;
    this.settings = { ...this.settings, revision, maxDeliveries, backoffMs, ackTimeoutMs, deadLetter };
    if (this.#version() < 7 || !this.#mayHoldJobs) return;
    for (const name of ['ttlMs', 'deduplicationMs', 'maxPriority', 'maxLength', 'maxBytes', 'overflow'] as const)
      if (given[name] !== undefined && this.mark()) this.settings = { ...this.settings, [name]: given[name] };
  }

  refuse(producer: string, sequence: number, { now, version, session }: Origin): void {
    const runs = this.#runsOf(producer, now);
    if (version < 2 || runs.some(({ to }) => to >= sequence)) return;
    this.#runs.set(producer, [...runs, { from: Infinity, to: sequence, at: now, session }]);
  }

  /** Delivers the next eligible message to the consumer `holder`. */
  take(holder: string, now: number, place?: Place): ModelMessage | undefined {
    const isWorker = this.consumers.some((each) => each.holder === holder && each.isWorker);
    const busy = this.messages.filter(
      (each) => (each.holder !== undefined && (isWorker || each.holder !== holder)) || isInBackoff(each),
    );
    const isFree = (group: number): boolean => {
      const last = this.consumers.find((each) => each.holder === this.sticky.get(group))?.holder ?? holder;
      return !busy.some((each) => each.group === group) && last === holder;
    };
    const { ready } = this;
    const isFiltered = this.consumers.some((each) => each.holder === holder && each.isFiltered);
    const isSelected = ({ verdicts, priority, seq }: ModelMessage): boolean =>
      verdicts.get(holder) === true &&
      !ready.some((each) => each.priority === priority && each.seq < seq && each.verdicts.get(holder) === 'again');
    const message = ready
      .filter(({ priority, seq }) => place === undefined || (priority === place[0] && seq === place[1]))
      .find((each) => (each.group === 0 || isFree(each.group)) && (!isFiltered || isSelected(each)));
    return message && Object.assign(message, { holder, deadline: now + (this.settings.ackTimeoutMs ?? Infinity) });
  }

  /** Messages that the consumer's filter has not evaluated yet. */
  unchecked(holder: string): ModelMessage[] {
    return this.ready.filter(({ verdicts }) => (verdicts.get(holder) ?? 'again') === 'again');
  }

  redeem(ticket: number, outcome: 'ack' | 'reject', now: number): boolean {
    const message = this.messages.find(({ seq, isPinned }) => seq === ticket && !isPinned);
    if (message?.holder !== undefined) this.#noteSettlement(now);
    if (message !== undefined) this.#remove(message, outcome === 'reject' ? 'rejected' : undefined);
    return message !== undefined;
  }

  /** A settlement counts as a use of the queue from version 5 on. An upgrade does not make earlier settlements count. */
  #noteSettlement(now: number): void {
    if (this.#version() >= 5) this.usedAt = now;
  }

  /** Raises the queue's limits by one message, for a delivery that was interrupted and is about to return to the queue. */
  spare({ bodySize }: ModelMessage): void {
    this.#spareCount++;
    this.#spareBytes += bodySize;
  }

  settle(message: ModelMessage, outcome: Outcome, now: number, isExcused = false): void {
    const { maxDeliveries = Infinity, backoffMs = [0] } = this.settings;
    Object.assign(message, { holder: undefined, deadline: Infinity, isPinned: false, isHandedOver: false });
    this.#noteSettlement(now);
    if (outcome === 'interrupted') {
      message.interruptions++;
      this.spare(message);
    } else if (isExcused && this.#version() >= 7) message.interruptions++;
    else if (outcome !== 'unseen') message.failures++;
    if (outcome === 'postpone' && !this.settings.tickets) Object.assign(message, { seq: ++this.seq, priority: 0 });
    const hasFailed = outcome !== 'unseen' && outcome !== 'interrupted' && !(isExcused && this.#version() >= 7);
    const backoff =
      outcome === 'release' || outcome === 'postpone' ? (backoffMs[message.failures - 1] ?? backoffMs.at(-1)!) : 0;
    const delayMs = typeof outcome === 'number' ? outcome : backoff;
    if (outcome === 'ack') this.#remove(message);
    else if (outcome === 'reject') this.#remove(message, 'rejected');
    else if (hasFailed && message.failures >= maxDeliveries) this.#remove(message, 'delivery-limit');
    else if (message.expiresAt <= now) this.#remove(message, 'expired');
    else if (delayMs > 0) message.due = Math.min(now + delayMs, message.expiresAt);
    else this.#comeBack(message);
  }

  advance(now: number): void {
    for (const message of this.held)
      if (message.deadline <= now && !message.isPinned) this.settle(message, 'release', now);
    for (const message of this.delayed) if (message.due <= now && isInBackoff(message)) this.#comeBack(message);
    this.#expire(now);
    for (const message of this.delayed.filter(({ due }) => due <= now)) {
      message.expiresAt += now - message.due;
      if (this.settings.tickets) this.#comeBack(message);
      else Object.assign(message, { seq: ++this.seq, due: 0 });
    }
    this.deliver(now);
  }

  deliver(now: number): void {
    while (this.#deliverOne(now));
    this.#expire(now);
    const dropsHead = this.#overflow === 'drop-head';
    while (dropsHead && this.#exceeds(-this.#spareCount, -this.#spareBytes)) this.#remove(this.#head, 'overflow');
    while (this.#deliverOne(now));
    const { maxLength = Infinity, maxBytes = Infinity } = this.settings;
    const bytes = this.ready.reduce((sum, { bodySize }) => sum + bodySize, 0);
    this.#spareCount = Math.min(this.#spareCount, Math.max(0, this.ready.length - maxLength));
    this.#spareBytes = Math.min(this.#spareBytes, Math.max(0, bytes - maxBytes));
  }

  /** The message that a full queue drops. */
  get #head(): ModelMessage {
    const isByPriority = this.#version() < 6 || this.settings.dropsByPriority;
    return (isByPriority ? this.ready : this.ready.sort((a, b) => a.seq - b.seq))[0]!;
  }

  #deliverOne(now: number): boolean {
    const isSingle = this.settings.singleActiveConsumer;
    const byPriority = this.consumers.toSorted((a, b) => b.priority - a.priority);
    const only = isSingle ? this.consumers[0] : byPriority.find((each) => each.isSingle);
    const order = only === undefined ? byPriority : [only];
    for (const consumer of order) {
      const held = this.held.filter(({ holder }) => holder === consumer.holder).length;
      if (isSingle && held < this.held.filter(({ isHandedOver }) => !isHandedOver).length) return false;
      if (consumer.hasYielded || consumer.isAway || consumer.awaited?.length) continue;
      if (held >= (consumer.prefetch || Infinity) || (held > 0 && consumer.spent >= consumer.limit)) continue;
      const message = this.take(consumer.holder, now);
      if (message === undefined) continue;
      message.client = consumer.client;
      consumer.spent += 1 + Math.floor(message.size / CREDIT_BYTES);
      if (this.settings.stickyGroups) this.sticky.set(message.group, consumer.holder);
      if (only === undefined) this.consumers = [...this.consumers.filter((each) => each !== consumer), consumer];
      return true;
    }
    return false;
  }

  #runsOf(producer: string, now: number): ModelRun[] {
    return (this.#runs.get(producer) ?? []).filter(({ at }) => now < at + 600_000);
  }

  #remember(producer: string, sequence: number, { now, version, session }: Origin): void {
    const runs = this.#runsOf(producer, now);
    const [top] = runs.toSorted((a, b) => b.to - a.to);
    const follows = top && top.from <= top.to && sequence > top.to;
    if (version < 2) this.#runs.set(producer, [{ from: 0, to: sequence, at: now, session: undefined }]);
    else if (follows && (top.session === session || sequence === top.to + 1))
      Object.assign(top, { to: sequence, at: now, session });
    else this.#runs.set(producer, [...runs, { from: sequence, to: sequence, at: now, session }]);
  }

  #comeBack(message: ModelMessage): void {
    message.due = 0;
    for (const { holder } of this.consumers) message.verdicts.set(holder, 'again');
  }

  #expire(now: number): void {
    for (const message of this.ready) if (message.expiresAt <= now) this.#remove(message, 'expired');
  }

  #exceeds(count: number, bytes: number): boolean {
    const { maxLength = Infinity, maxBytes = Infinity } = this.settings;
    const { ready } = this;
    return ready.length + count > maxLength || ready.reduce((sum, { bodySize }) => sum + bodySize, bytes) > maxBytes;
  }

  #remove(message: ModelMessage, reason?: DeadLetterReason): void {
    this.messages = this.messages.filter((each) => each !== message);
    const isFailedJob = this.isJobQueue && (reason === 'rejected' || reason === 'delivery-limit');
    if (reason !== undefined && (isFailedJob || this.settings.deadLetter !== undefined))
      this.deadLetters.push(`${message.offset} ${reason}`);
  }
}

function isInBackoff({ due, failures, interruptions }: ModelMessage): boolean {
  return due > 0 && failures + interruptions > 0;
}
