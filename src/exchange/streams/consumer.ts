/**
 * A consumer of a stream. Its position is not stored: the client learns offsets from its deliveries, and names one when
 * it reconnects. Any ack, nack or reject only frees prefetch for the next delivery.
 */
import { setMaxListeners } from 'node:events';
import { type Environment, isTransient, type Pacer, retry, turn, VarveError } from '../../main.js';
import type { ConsumeOptions, Delivery, Message, Queue, QueueConsumer } from '../../queue/main.js';
import { EMPTY } from '../../listener/bytes.js';
import type { Entry, Page, Pages } from './pages.js';
import type { Subscription } from './subscription.js';

/** The memory limit for pages that a node's consumers keep while waiting for their clients. Pages beyond it are dropped and read again. */
const KEPT_BYTES_MAX = 64 * 2 ** 20;
const DELIVERY_STEPS = 4;
const SETTLED = Promise.resolve(true);
const SENT: Message = { body: EMPTY };

/**
 * Limits a consumer's unsettled deliveries, whatever its prefetch, to `timesFree` times the node's remaining capacity for deliveries, but
 * no fewer than `min`.
 */
const UNSETTLED = { timesFree: 8, min: 16 };

/** Options of a stream consumer. Unlike in a queue, a delivery's message is valid only during `onDelivery`. */
export interface StreamConsumeOptions extends ConsumeOptions {
  /** Called when the stream cannot be read any further. The consumer still has to be cancelled. */
  readonly onError: (error: unknown) => void;
}

/** What the consumers of a node share. */
export interface Readers {
  readonly environment: Environment;
  readonly pacer: Pacer;
  keptBytes: number;
  delivered: number;
  /** How many more unsettled deliveries fit into the memory that the node reserves for them. */
  freeDeliveries: number;
  /** The consumers that wait for `freeDeliveries` to rise. */
  readonly starved: Set<StreamConsumer>;
}

export class StreamConsumer implements Omit<QueueConsumer, 'drain'> {
  /** The consumer that is registered with the queue engine on behalf of this stream consumer. */
  registration: QueueConsumer | undefined;
  readonly #stream: Queue;
  readonly #subscription: Subscription;
  readonly #options: StreamConsumeOptions;
  readonly #readers: Readers;
  readonly #ended = new AbortController();
  readonly #waiting: (() => void)[] = [];
  #prefetch: number;
  #unsettled = 0;
  #isPaused = false;

  constructor(stream: Queue, subscription: Subscription, options: StreamConsumeOptions, readers: Readers) {
    this.#stream = stream;
    this.#subscription = subscription;
    this.#options = options;
    this.#readers = readers;
    this.#prefetch = options.prefetch ?? 0;
    // Lift the listener limit, since each partition that waits to retry adds an abort listener.
    setMaxListeners(0, this.ended);
  }

  get ended(): AbortSignal {
    return this.#ended.signal;
  }

  /** Delivers a partition from an offset on, until the consumer ends. */
  follow(pages: Pages, from: number): void {
    this.#follow(pages, from).catch((error: unknown) => {
      if (pages.partition.isDeleted) this.end('deleted');
      else if (!this.ended.aborted) this.#options.onError(error);
    });
  }

  pause(): void {
    this.#isPaused = true;
  }

  resume(): void {
    this.#isPaused = false;
    this.#wake();
  }

  setPrefetch(prefetch: number): void {
    this.#prefetch = prefetch;
    this.#wake();
  }

  async cancel(): Promise<void> {
    this.#ended.abort();
    this.#wake();
    await this.registration?.cancel();
  }

  /** A stream's messages never return, so these only cancel. */
  readonly handOver = this.cancel;
  readonly interrupt = this.cancel;

  end(reason: 'deleted' | 'lost'): void {
    if (this.ended.aborted) return;
    void this.cancel();
    this.#options.onCancel?.(reason);
  }

  get #wantsMore(): boolean {
    return !this.#isPaused && !this.ended.aborted && this.#unsettled < (this.#prefetch || Infinity);
  }

  get #hasRoom(): boolean {
    return (
      this.#wantsMore && this.#unsettled < Math.max(UNSETTLED.min, UNSETTLED.timesFree * this.#readers.freeDeliveries)
    );
  }

  #mayDeliver(): boolean {
    if (this.#hasRoom) this.#options.beforeDelivery?.();
    return this.#hasRoom;
  }

  async #follow(pages: Pages, from: number): Promise<void> {
    const { environment } = this.#readers;
    const policy = { when: isTransient, signal: this.ended };
    await turn(environment);
    for (let offset = from; !this.ended.aborted; ) {
      if (!this.#hasRoom) {
        await this.#change();
        continue;
      }
      try {
        offset = await this.#deliverPage(await retry(environment, policy, () => pages.read(offset)));
      } catch (error) {
        if (!(error instanceof VarveError && error.code === 'OFFSET_OUT_OF_RANGE')) throw error;
        // Retention has deleted the offset, or an unclean recovery has truncated the log.
        offset = await retry(environment, policy, () => pages.locate(offset));
      }
    }
  }

  /** @returns the offset at which to continue */
  async #deliverPage({ entries, nextOffset, bytes }: Page): Promise<number> {
    const readers = this.#readers;
    const { start, wants } = this.#subscription;
    for (const entry of entries) {
      if (readers.pacer.isSpent) await readers.pacer.pace(1);
      readers.pacer.add(1);
      if ((typeof start === 'number' && entry.offset < start) || !wants(entry.filterValue)) continue;
      while (!this.#mayDeliver()) {
        if (this.ended.aborted || readers.keptBytes + bytes > KEPT_BYTES_MAX) return entry.offset;
        readers.keptBytes += bytes;
        await this.#change();
        readers.keptBytes -= bytes;
      }
      this.#deliver(entry);
    }
    return nextOffset;
  }

  #deliver(entry: Entry): void {
    this.#unsettled++;
    this.#readers.freeDeliveries--;
    this.#readers.delivered++;
    this.#readers.pacer.add(DELIVERY_STEPS + (entry.message.body.length >> 11));
    const delivery = new StreamDelivery(this.#stream, entry, this.#onSettled);
    this.#options.onDelivery(delivery);
    delivery.message = SENT;
  }

  readonly #onSettled = (): void => {
    this.#unsettled--;
    this.#readers.freeDeliveries++;
    this.#wake();
    for (const other of this.#readers.starved) other.#wake();
  };

  #change(): Promise<void> {
    if (this.#wantsMore) this.#readers.starved.add(this);
    return new Promise((resolve) => this.#waiting.push(resolve));
  }

  /** Wakes the waiting partitions, rotating which one goes first. */
  #wake(): void {
    if (this.#waiting.length === 0) return;
    this.#readers.starved.delete(this);
    const [first, ...others] = this.#waiting.splice(0);
    for (const resolve of others) resolve();
    first!();
  }
}

class StreamDelivery implements Delivery {
  readonly queue: Queue;
  readonly storedAt: number;
  readonly redeliveries = 0;
  readonly failures = 0;
  readonly ticket = undefined;
  /** The message is dropped once sent, since it keeps its whole page alive. */
  message: Message;
  #onSettled: (() => void) | undefined;

  constructor(stream: Queue, { message, timestamp }: Entry, onSettled: () => void) {
    this.queue = stream;
    this.message = message;
    this.storedAt = timestamp;
    this.#onSettled = onSettled;
  }

  ack(): Promise<boolean> {
    this.#onSettled?.();
    this.#onSettled = undefined;
    return SETTLED;
  }

  /** A stream's deliveries have no deadline. */
  async extend(): Promise<boolean> {
    return this.#onSettled !== undefined;
  }

  readonly release = this.ack;
  readonly postpone = this.ack;
  readonly requeue = this.ack;
  readonly reject = this.ack;
  readonly interrupt = this.ack;
}
