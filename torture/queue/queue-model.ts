/**
 * What the queues of a shard should do, written as plainly as possible: each queue is one array, and every question is a scan.
 * It has no blocks, heaps, cached bounds or snapshots. It does not model the bounds on the work of one entry, so keep queues with
 * groups below 1,000 messages, and others below 10,000.
 */
import {
  CREDIT_BYTES,
  type ConsumerSettings,
  type Envelope,
  type Outcome,
} from '../../src/queue/shard/shard-commands.js';
import type { DeadLetterReason, QueueSettings } from '../../src/queue/main.js';

export interface ModelMessage {
  offset: number;
  seq: number;
  /** 0: not delayed. */
  due: number;
  expiresAt: number;
  failures: number;
  readonly size: number;
  readonly bodySize: number;
  readonly priority: number;
  readonly group: number;
  /** "session/consumer" */
  holder: string | undefined;
  deadline: number;
  isPinned: boolean;
}

export interface ModelConsumer extends ConsumerSettings {
  readonly holder: string;
  prefetch: number;
  limit: number;
  spent: number;
}

export class ModelQueue {
  messages: ModelMessage[] = [];
  consumers: ModelConsumer[] = [];
  /** "offset reason", since the last look. */
  readonly deadLetters: string[] = [];
  readonly settings: QueueSettings;
  readonly ownerSession: number | undefined;
  usedAt: number;
  readonly #ids = new Map<string, number>();
  #seq = 0;

  constructor(settings: QueueSettings, ownerSession: number | undefined, now: number) {
    this.settings = settings;
    this.ownerSession = ownerSession;
    this.usedAt = now;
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
    return (
      this.settings.overflow !== undefined && this.settings.overflow !== 'drop-head' && this.#exceeds(count, bytes)
    );
  }

  publish(offset: number, size: number, envelope: Envelope, now: number, force: boolean): boolean {
    const [, bodySize, priority = 0, ttlMs, delayMs = 0, group = 0, id = ''] = envelope;
    const { deduplicationMs = 0, maxPriority = 0, overflow } = this.settings;
    if (id !== '' && now < (this.#ids.get(id) ?? 0)) return true;
    const message: ModelMessage = {
      offset,
      seq: ++this.#seq,
      due: delayMs === 0 ? 0 : now + delayMs,
      expiresAt: now + delayMs + Math.min(ttlMs ?? Infinity, this.settings.ttlMs ?? Infinity),
      failures: 0,
      size,
      bodySize,
      priority: Math.min(priority, maxPriority),
      group,
      holder: undefined,
      deadline: Infinity,
      isPinned: false,
    };
    if (!force && this.refuses(1, bodySize)) {
      if (overflow === 'reject-dead-letter') this.#remove(message, 'overflow');
      return false;
    }
    this.#ids.set(id, now + deduplicationMs);
    this.messages.push(message);
    this.deliver(now);
    return true;
  }

  /** Gives the holder the next message that it may have. */
  take(holder: string, now: number): ModelMessage | undefined {
    const busy = this.messages.filter(
      (each) => (each.holder ?? holder) !== holder || (each.due > 0 && each.failures > 0),
    );
    const message = this.ready.find(({ group }) => group === 0 || !busy.some((each) => each.group === group));
    return message && Object.assign(message, { holder, deadline: now + (this.settings.ackTimeoutMs ?? Infinity) });
  }

  settle(message: ModelMessage, outcome: Outcome | 'unseen', now: number): void {
    const { maxDeliveries = Infinity, backoffMs = [0] } = this.settings;
    Object.assign(message, { holder: undefined, deadline: Infinity, isPinned: false });
    if (outcome !== 'unseen') message.failures++;
    const backoff = outcome === 'release' ? (backoffMs[message.failures - 1] ?? backoffMs.at(-1)!) : 0;
    const delayMs = typeof outcome === 'number' ? outcome : backoff;
    if (outcome === 'ack') this.#remove(message);
    else if (outcome === 'reject') this.#remove(message, 'rejected');
    else if (message.failures >= maxDeliveries) this.#remove(message, 'delivery-limit');
    else if (message.expiresAt <= now) this.#remove(message, 'expired');
    else if (delayMs > 0) message.due = Math.min(now + delayMs, message.expiresAt);
  }

  /** Time has passed. */
  advance(now: number): void {
    for (const message of this.held)
      if (message.deadline <= now && !message.isPinned) this.settle(message, 'release', now);
    for (const message of this.delayed) if (message.due <= now && message.failures > 0) message.due = 0;
    this.#expire(now);
    for (const message of this.delayed.filter(({ due }) => due <= now)) {
      Object.assign(message, { seq: ++this.#seq, due: 0, expiresAt: message.expiresAt + now - message.due });
    }
    this.deliver(now);
  }

  deliver(now: number): void {
    while (this.#deliverOne(now));
    this.#expire(now);
    if ((this.settings.overflow ?? 'drop-head') !== 'drop-head') return;
    while (this.#exceeds(0, 0)) this.#remove(this.ready[0]!, 'overflow');
  }

  #deliverOne(now: number): boolean {
    const isSingle = this.settings.singleActiveConsumer;
    const order = isSingle ? this.consumers.slice(0, 1) : this.consumers.toSorted((a, b) => b.priority - a.priority);
    for (const consumer of order) {
      const held = this.held.filter(({ holder }) => holder === consumer.holder).length;
      if (isSingle && held < this.held.length) return false;
      if (held >= (consumer.prefetch || Infinity) || (held > 0 && consumer.spent >= consumer.limit)) continue;
      const message = this.take(consumer.holder, now);
      if (message === undefined) continue;
      consumer.spent += 1 + Math.floor(message.size / CREDIT_BYTES);
      if (!isSingle) this.consumers = [...this.consumers.filter((each) => each !== consumer), consumer];
      return true;
    }
    return false;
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
    if (reason !== undefined && this.settings.deadLetter !== undefined)
      this.deadLetters.push(`${message.offset} ${reason}`);
  }
}
