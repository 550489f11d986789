/**
 * A consumer that outlasts outages. An engine consumer ends with its node's session, so this one starts another whenever that
 * happens, with the same prefetch and pause. At most one of them exists at a time.
 */
import { type AbortOptions, unlessAborted, type VarveError } from '../../main.js';
import { callSafely } from '../../diagnostics/callback-errors.js';
import { check, integer } from '../../errors/arguments.js';
import type { ConsumeOptions, QueueConsumer } from '../contract/types.js';
import { isRecoverable, type Lifetime } from '../contract/waiting.js';
import { RunningHandlers } from './running-handlers.js';

type OnYield = Parameters<QueueConsumer['pause']>[0];

/**
 * The errors that are normal when a consumer starts again. The shard may still count the lost consumer, which keeps an exclusive one out,
 * and a node that is short of memory refuses new ones.
 */
const EXPECTED_REFUSALS: ReadonlySet<string> = new Set(['QUEUE_IN_USE', 'OVERLOADED', 'SESSION_EXPIRED']);
export const RETRY_MS = 1000;

/** Whether an outage or a shortage of memory explains why a consumer could not start again. */
export function isExpectedRefusal(error: unknown): boolean {
  return isRecoverable(error) || EXPECTED_REFUSALS.has((error as VarveError).code);
}

export class ReconnectingConsumer implements QueueConsumer {
  readonly #consume: (options: ConsumeOptions) => Promise<QueueConsumer>;
  readonly #options: ConsumeOptions;
  readonly #lifetime: Lifetime;
  readonly #onError: (error: Error) => void;
  readonly #handlers: RunningHandlers;
  /** Undefined during an outage. */
  #current: QueueConsumer | undefined;
  #prefetch: number | undefined;
  #pause: { readonly onYield: OnYield } | undefined;
  #isStopped = false;

  constructor(
    consume: (options: ConsumeOptions) => Promise<QueueConsumer>,
    options: ConsumeOptions,
    lifetime: Lifetime,
    onError: (error: Error) => void,
  ) {
    this.#consume = consume;
    this.#options = options;
    this.#prefetch = options.prefetch;
    this.#lifetime = lifetime;
    this.#onError = onError;
    this.#handlers = new RunningHandlers(lifetime, 'until-settled');
  }

  /**
   * Starts a consumer, and applies any `pause`, `setPrefetch` or `cancel` that was called meanwhile. They take effect in time, since a new
   * consumer delivers nothing before the next turn of the event loop.
   */
  async start(): Promise<void> {
    const prefetch = this.#prefetch;
    const onCancel = (reason: 'deleted' | 'lost'): void => this.#onCancel(reason);
    const consumer = await this.#consume({ ...this.#options, prefetch, handlers: this.#handlers, onCancel });
    if (this.#isStopped) return consumer.cancel();
    this.#current = consumer;
    if (this.#prefetch !== prefetch) consumer.setPrefetch(this.#prefetch!);
    if (this.#pause !== undefined) consumer.pause(this.#pause.onYield);
  }

  pause(onYield?: OnYield): void {
    this.#pause = { onYield };
    this.#current?.pause(onYield);
  }

  resume(): void {
    this.#pause = undefined;
    this.#current?.resume();
  }

  setPrefetch(prefetch: number): void {
    this.#prefetch = check('prefetch', prefetch, integer(0));
    this.#current?.setPrefetch(prefetch);
  }

  async cancel(): Promise<void> {
    this.#isStopped = true;
    await this.#current?.cancel();
  }

  async handOver(): Promise<void> {
    this.#isStopped = true;
    await this.#current?.handOver();
  }

  async interrupt(): Promise<void> {
    this.#isStopped = true;
    await this.#current?.interrupt();
  }

  drain(options?: AbortOptions): Promise<void> {
    return unlessAborted(options, async () => {
      this.#isStopped = true;
      await (this.#current?.drain() ?? this.#handlers.until(() => this.#handlers.count === 0));
    });
  }

  #onCancel(reason: 'deleted' | 'lost'): void {
    this.#current = undefined;
    if (reason === 'deleted') this.#end(reason);
    else this.#reconnect().catch(this.#onError);
  }

  async #reconnect(): Promise<void> {
    while (!this.#isStopped && !this.#lifetime.isClosed) {
      try {
        return await this.start();
      } catch (error) {
        const { code } = error as VarveError;
        if (code === 'UNKNOWN_QUEUE') return this.#end('deleted');
        const isExpected = isExpectedRefusal(error) || this.#lifetime.isClosed;
        if (!isExpected) this.#onError(error as Error);
        await this.#lifetime.wait(RETRY_MS);
      }
    }
    this.#end('lost');
  }

  #end(reason: 'deleted' | 'lost'): void {
    if (this.#isStopped) return;
    this.#isStopped = true;
    callSafely(() => this.#options.onCancel?.(reason), this.#onError);
  }
}
