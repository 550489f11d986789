/**
 * A consumer on this node. Besides its prefetch, credit limits what the shard assigns to it: more is granted only as deliveries
 * are handed on, so a consumer without a prefetch, or a paused one, cannot draw a whole backlog into memory.
 */
import { corruptedDelivery } from '../contract/corrupted-messages.js';
import { type AbortOptions, unlessAborted, type VarveError } from '../../main.js';
import { callSafely, isThenable } from '../../diagnostics/callback-errors.js';
import { check, integer } from '../../errors/arguments.js';
import type { SessionWait } from '../sessions/lost-connections.js';
import { retryLater, RunningHandlers } from './running-handlers.js';
import type { CommandOf, ShardErrorCode } from '../shard/shard-commands.js';
import type { HeldDelivery, Receiver, ShardSession } from '../sessions/shard-session.js';
import type { ConsumeOptions, Message, Queue, QueueConsumer } from '../contract/types.js';
import { isRecoverable, Signal } from '../contract/waiting.js';
import { type CopyHolder, WaitingCopies } from './waiting-copies.js';

/** A consumer's flow-control credits: enough for this many small messages, or 8 MiB. */
const CREDITS = 2048;
const PREFETCH = integer(0);
/** A consumer must be paused this long before its waiting messages are requeued, since that costs two commands and a second read. */
const YIELD_MS = 50;
/** How often a draining consumer asks the shard what it holds, since timeouts and transactions end deliveries without its knowledge. */
const DRAIN_POLL_MS = 250;
/** How long a draining consumer waits for the shard to answer. If it gives up, its messages are released when this node's session ends. */
const DRAIN_SILENCE_MS = { allSettled: 5000, unsettled: 30_000 };

export class LocalConsumer implements QueueConsumer, Receiver, CopyHolder {
  readonly queue: Queue;
  readonly #session: ShardSession;
  readonly #options: ConsumeOptions;
  /** Waits until all nodes know that the queue was deleted. */
  readonly #onDeleted: (notice: number) => Promise<void>;
  readonly #id: number;
  /** Deliveries not yet passed to `onDelivery`. */
  #waiting: HeldDelivery[] = [];
  /** The bytes of waiting deliveries that came from another node. */
  #copies: Map<HeldDelivery, Buffer> | undefined;
  /** The function that `resume` calls to restart deliveries. Set if the paused consumer returned its messages and has no `onYield`. */
  #reclaim: (() => Promise<void>) | undefined;
  /** The deliveries that are corrupted beyond repair. They are held until the consumer stops, so that the others can pass them. */
  readonly #corrupted: number[] = [];
  #prefetch: number;
  #limit = CREDITS;
  #lastSeen = 0;
  /** Deliveries received and not settled. Those settled by a transaction stay counted. */
  #unsettledCount = 0;
  #isStarted = false;
  #isPaused = false;
  /** The `onYield` callback given to the current `pause`. */
  #onYield: Parameters<QueueConsumer['pause']>[0];
  #isYieldTimerSet = false;
  /** Deliveries up to this number were returned to the queue. */
  #yieldedUpTo = 0;
  #ended: 'cancelled' | 'deleted' | 'lost' | undefined;
  #cancelling: Promise<void> | undefined;
  #draining: Promise<void> | undefined;
  /** While the consumer drains: fires when its last delivery is being settled. */
  #allSettled: Signal | undefined;
  /** Counts the `onDelivery` calls whose promises are pending. It comes from the options, or is created at the first such promise. */
  #handlers: RunningHandlers | undefined;
  #isWaitingForHandlers = false;

  constructor(
    session: ShardSession,
    queue: Queue,
    options: ConsumeOptions,
    onDeleted: (notice: number) => Promise<void>,
  ) {
    this.queue = queue;
    this.#session = session;
    this.#options = options;
    this.#onDeleted = onDeleted;
    this.#prefetch = options.prefetch ?? 0;
    this.#handlers = options.handlers as RunningHandlers | undefined;
    this.#id = session.addReceiver(this);
  }

  get prefetch(): number {
    return this.#prefetch;
  }

  get options(): ConsumeOptions {
    return this.#options;
  }

  get origin(): ConsumeOptions['origin'] {
    return this.#options.origin;
  }

  async start(wait?: SessionWait): Promise<ShardErrorCode | null> {
    const session = this.#session;
    const { priority = 0, exclusive: isExclusive = false, single: isSingle = false, filter, client } = this.#options;
    const settings = {
      prefetch: this.#prefetch,
      priority,
      isExclusive,
      isSingle,
      isFiltered: filter !== undefined,
      limit: this.#limit,
      ...(client !== undefined && { client }),
      ...(this.#options.isWorker && { isWorker: true }),
      ...(wait !== undefined && { awaited: wait.sessions }),
    };
    try {
      const refusal = await session.submit<'consume'>(['consume', this.queue.id, this.#id, settings]);
      if (refusal !== null) session.receivers.delete(this.#id);
      else session.lifetime.environment.nextTurn(() => this.#begin());
      if (refusal === null) void wait?.released.then(() => this.#endWait());
      return refusal;
    } catch (error) {
      session.receivers.delete(this.#id);
      throw error;
    }
  }

  /** Repeats `isWorker`, which a shard ignores until it has job queues. @returns false if it must be repeated again */
  confirmWorker(): Promise<boolean> {
    return this.#session.submit<'work'>(['work', this.#id]).catch(() => false);
  }

  receive(delivery: HeldDelivery, copy?: Buffer): void {
    if (delivery.number <= this.#yieldedUpTo) return;
    this.#waiting.push(delivery);
    this.#unsettledCount++;
    if (!this.#hasRoom) this.#session.hurry();
    this.#handOn();
    this.#watchWaiting();
    if (copy === undefined || this.#waiting.length === 0) return;
    this.#copies ??= new Map();
    this.#copies.set(delivery, copy);
    WaitingCopies.of(this.#session.lifetime).hold(this, copy);
  }

  receiveCorrupted(number: number, error: VarveError): void {
    if (number <= this.#yieldedUpTo) return;
    this.#corrupted.push(number);
    this.#session.onError(corruptedDelivery(this.queue.name, error));
  }

  giveBack(): void {
    if (this.#isPaused) this.#yield(this.#onYield ?? ((reclaim) => (this.#reclaim = reclaim)));
  }

  onSettled(): boolean {
    const mayWait = this.#options.lazyAcks === true && this.#ended === undefined && this.#hasRoom;
    if (--this.#unsettledCount <= 0) this.#allSettled?.fire();
    return mayWait && this.#draining === undefined;
  }

  end(reason: 'deleted' | 'lost'): void {
    if (this.#ended !== undefined) return;
    this.#stop(reason);
    if (this.#isStarted) this.#call(() => this.#options.onCancel?.(reason));
  }

  pause(onYield?: (reclaim: () => Promise<void>) => void): void {
    this.#isPaused = true;
    this.#onYield = onYield;
    this.#watchWaiting();
  }

  resume(): void {
    this.#isPaused = false;
    this.#onYield = undefined;
    void this.#reclaim?.();
    this.#reclaim = undefined;
    queueMicrotask(() => this.#handOn());
  }

  setPrefetch(prefetch: number): void {
    check('prefetch', prefetch, PREFETCH);
    this.#prefetch = prefetch;
    this.#sendFlow();
    this.#handlers?.changed.fire();
  }

  cancel(): Promise<void> {
    return this.#cancel(['cancel', this.#id, this.#lastSeen]);
  }

  handOver(): Promise<void> {
    return this.#cancel(['cancel', this.#id, this.#lastSeen, true]);
  }

  interrupt(): Promise<void> {
    return this.#cancel(['cancel', this.#id, this.#lastSeen, false, true]);
  }

  #cancel(command: CommandOf<'cancel'>): Promise<void> {
    this.#stop('cancelled');
    this.#cancelling ??= this.#session
      .submit<'cancel'>(command)
      .then((notice) => (notice > 0 ? this.#onDeleted(notice) : undefined))
      // Ignore the failure: if the session fails, its consumers are cancelled with it.
      .catch(() => {});
    this.#returnCorrupted();
    return this.#cancelling;
  }

  /** Nobody else could settle them, and a purge leaves deliveries alone. */
  #returnCorrupted(): void {
    for (const number of this.#corrupted.splice(0)) void this.#session.settle('unseen', number, false, true);
  }

  drain(options?: AbortOptions): Promise<void> {
    return unlessAborted(options, () => (this.#draining ??= this.#drain()));
  }

  /** Waits until the consumer holds nothing, and only then cancels it. Cancelling may delete an `autoDelete` queue with its messages. */
  async #drain(): Promise<void> {
    const session = this.#session;
    this.#allSettled = new Signal();
    if (this.#ended === undefined) this.#yield(() => {});
    this.#returnCorrupted();
    const isAnswering = await this.#whenNothingIsHeld();
    const cancelled = this.cancel();
    if (isAnswering) await session.lifetime.within(DRAIN_SILENCE_MS.allSettled, cancelled);
    await this.#handlers?.until(() => this.#handlers!.count === 0);
  }

  /** @returns false if the shard has stopped answering */
  async #whenNothingIsHeld(): Promise<boolean> {
    const session = this.#session;
    while (!session.isEnded) {
      const countBefore = this.#unsettledCount;
      try {
        const silenceMs = countBefore > 0 ? DRAIN_SILENCE_MS.unsettled : DRAIN_SILENCE_MS.allSettled;
        const holdsAny = await session.lifetime.within(silenceMs, session.holdsAny(this.#id));
        if (holdsAny !== true) return holdsAny === false;
      } catch (error) {
        if (!isRecoverable(error) && !session.isEnded) session.onError(error as Error);
      }
      const hasMissedSignal = countBefore > 0 && this.#unsettledCount <= 0;
      if (!hasMissedSignal) await session.lifetime.wait(DRAIN_POLL_MS, this.#allSettled);
    }
    return true;
  }

  get #mayStartHandler(): boolean {
    return this.#handlers === undefined || this.#prefetch === 0 || this.#handlers.count < this.#prefetch;
  }

  /** Whether the prefetch has room for the shard to keep delivering, even without the settlements that this node has not sent yet. */
  get #hasRoom(): boolean {
    return this.#prefetch === 0 || 2 * (this.#unsettledCount + this.#session.unsentCount) <= this.#prefetch;
  }

  #begin(): void {
    const ended = this.#ended;
    this.#isStarted = true;
    if (this.#options.filter) void this.#session.scan(this.#id, this.queue, (message) => this.#wants(message));
    if (ended === 'deleted' || ended === 'lost') this.#call(() => this.#options.onCancel?.(ended));
    this.#handOn();
  }

  /**
   * Tells the shard that the consumer need no longer wait for the sessions of lost nodes. Nothing is sent if the consumer has returned its
   * messages with `#yield`, since it would discard new deliveries. The `reclaim` function of that yield resumes it later.
   */
  #endWait(): void {
    if (this.#yieldedUpTo !== Infinity) this.#session.send<'resume'>(['resume', this.#id]);
  }

  #stop(reason: 'cancelled' | 'deleted' | 'lost'): void {
    this.#ended = reason;
    this.#dropWaiting();
    this.#session.receivers.delete(this.#id);
  }

  #handOn(): void {
    while (this.#isStarted && !this.#isPaused && this.#waiting.length > 0) {
      if (!this.#mayStartHandler) {
        void this.#waitForHandlers();
        return;
      }
      if (this.#options.beforeDelivery !== undefined) this.#call(this.#options.beforeDelivery);
      if (this.#isPaused || this.#ended !== undefined) return;
      const delivery = this.#waiting.shift()!;
      this.#releaseCopy(delivery);
      this.#lastSeen = delivery.number;
      if (this.#limit - delivery.spent <= CREDITS / 2) {
        this.#limit = delivery.spent + CREDITS;
        this.#sendFlow();
      }
      this.#deliver(delivery);
    }
  }

  #deliver(delivery: HeldDelivery): void {
    try {
      const result: unknown = this.#options.onDelivery(delivery);
      if (!isThenable(result)) return;
      const running = Promise.resolve(result).catch((error: unknown) => this.#onHandlerError(delivery, error));
      this.#handlers ??= new RunningHandlers(this.#session.lifetime, 'until-settled');
      this.#handlers.add(delivery, running);
    } catch (error) {
      this.#onHandlerError(delivery, error);
    }
  }

  #onHandlerError(delivery: HeldDelivery, error: unknown): void {
    if (delivery.settledBy !== 'call') void retryLater(delivery);
    this.#session.onError(error as Error);
  }

  /**
   * Waits until another handler may start. The waiting messages go back to the queue meanwhile, since they could time out here while other
   * consumers have room.
   */
  async #waitForHandlers(): Promise<void> {
    if (this.#isWaitingForHandlers) return;
    this.#isWaitingForHandlers = true;
    let reclaim: (() => Promise<void>) | undefined;
    this.#yield((given) => (reclaim = given));
    await this.#handlers!.until(() => this.#mayStartHandler || this.#ended !== undefined);
    this.#isWaitingForHandlers = false;
    if (this.#ended !== undefined || this.#session.isEnded) return;
    void reclaim?.();
    this.#handOn();
  }

  #dropWaiting(): void {
    for (const delivery of this.#waiting) this.#releaseCopy(delivery);
    this.#waiting = [];
  }

  #releaseCopy(delivery: HeldDelivery): void {
    const copy = this.#copies?.get(delivery);
    if (copy === undefined) return;
    this.#copies!.delete(delivery);
    WaitingCopies.of(this.#session.lifetime).release(this, copy);
  }

  #watchWaiting(): void {
    if (this.#onYield === undefined || this.#isYieldTimerSet || this.#waiting.length === 0) return;
    const { number } = this.#waiting.at(-1)!;
    const look = (): void => {
      this.#isYieldTimerSet = false;
      const hasWaited = (this.#waiting[0]?.number ?? Infinity) <= number;
      if (hasWaited && this.#onYield !== undefined) this.#yield(this.#onYield);
      else this.#watchWaiting();
    };
    this.#isYieldTimerSet = true;
    this.#session.lifetime.environment.after(YIELD_MS, look).unref();
  }

  /** Returns the waiting deliveries to the queue. Failures are ignored: a failed session cancels its consumers. */
  #yield(onYield: (reclaim: () => Promise<void>) => void): void {
    const session = this.#session;
    this.#unsettledCount -= this.#waiting.length;
    this.#dropWaiting();
    // Only the shard's answer tells which in-flight deliveries were returned to the queue, so `resume` waits for it.
    this.#yieldedUpTo = Infinity;
    const yielded = session.submit<'yield'>(['yield', this.#id, this.#lastSeen]);
    yielded.catch(() => {});
    const reclaim = async (): Promise<void> => {
      const lastYielded = await yielded;
      if (this.#draining !== undefined) return;
      this.#yieldedUpTo = lastYielded;
      await session.whenPassed(await session.submit<'resume'>(['resume', this.#id]));
    };
    let reclaimed: Promise<void> | undefined;
    this.#call(() => onYield(() => (reclaimed ??= reclaim().catch(() => {}))));
  }

  /** Applies the consumer's filter. An exception counts as no match. */
  #wants(message: Message): boolean {
    let isWanted = false;
    this.#call(() => (isWanted = this.#options.filter!(message)));
    return isWanted;
  }

  #sendFlow(): void {
    this.#session.send<'flow'>(['flow', this.#id, this.#prefetch, this.#limit]);
  }

  /** Calls a consumer's callback. An exception from it must not stop the deliveries to other consumers. */
  #call(callback: () => void): void {
    callSafely(callback, this.#session.onError);
  }
}
