/**
 * The test's side of the worker thread. All brokers of a process share one worker, so the code is loaded only once. The
 * worker keeps the process alive only while a call is pending, and exits a while after its last broker closes.
 *
 * This file never waits on the test's timers, ticks or microtasks, since they may be faked.
 */
import { scheduler } from 'node:timers/promises';
import { Worker } from 'node:worker_threads';
import type { NodeEvent } from '../diagnostics/node-event.js';
import type { Timer } from '../system/environment.js';
import { VarveError } from '../errors/errors.js';
import { realTime } from './real-time.js';
import type { Reply, Request } from './worker.js';

const IDLE_MS = 5000;

type Answer = Exclude<Reply, { event: NodeEvent }>;

let current: BrokerThread | undefined;

export class BrokerThread {
  // The test runner's flags, such as its loaders, are not meant for the broker.
  readonly #worker = new Worker(new URL('./worker.js', import.meta.url), { execArgv: [] });
  readonly #calls = new Map<number, (answer: Answer) => void>();
  readonly #brokers = new Map<number, ((event: NodeEvent) => void) | undefined>();
  #lastId = 0;
  #idleTimer: Timer | undefined;
  #failure: string | undefined;

  private constructor() {
    this.#worker.on('message', (reply: Reply) => {
      if ('event' in reply) this.#brokers.get(reply.broker)?.(reply.event);
      else this.#calls.get(reply.id)?.(reply);
    });
    this.#worker.on('error', (error: Error) => this.#fail(`the test broker has crashed: ${error.stack}`));
    this.#worker.on('exit', () => this.#fail("the test broker's thread has ended"));
  }

  static get shared(): BrokerThread {
    current ??= new BrokerThread();
    return current;
  }

  /** @returns the id of a new broker */
  add(onEvent: ((event: NodeEvent) => void) | undefined): number {
    realTime.cancel(this.#idleTimer);
    this.#brokers.set(++this.#lastId, onEvent);
    return this.#lastId;
  }

  remove(broker: number): void {
    this.#brokers.delete(broker);
    if (this.#brokers.size > 0) return;
    this.#idleTimer = realTime.after(IDLE_MS, () => {
      if (this.#brokers.size > 0) return;
      if (current === this) current = undefined;
      void this.#worker.terminate();
    });
    this.#idleTimer.unref();
  }

  async call<T>(broker: number, method: Request['method'], args: readonly unknown[]): Promise<T> {
    // Let clients flush their pending writes, so those arrive before this call. No library fakes `scheduler.yield`.
    await scheduler.yield();
    await scheduler.yield();
    if (this.#failure !== undefined) throw new VarveError('INVARIANT_BROKEN', this.#failure);
    const id = ++this.#lastId;
    try {
      this.#worker.postMessage({ id, broker, method, args } satisfies Request);
    } catch (cause) {
      throw new VarveError('INVALID_ARGUMENT', `${method}: expected plain data (${(cause as Error).message})`, {
        cause,
      });
    }
    this.#worker.ref();
    const answer = await new Promise<Answer>((resolve) => this.#calls.set(id, resolve));
    this.#calls.delete(id);
    if (this.#calls.size === 0) this.#worker.unref();
    // The error is created here, so that its stack trace leads to the test.
    if ('error' in answer) throw new VarveError(answer.error.code, answer.error.message);
    return copyOf(answer.value) as T;
  }

  #fail(message: string): void {
    this.#failure ??= message;
    if (current === this) current = undefined;
    for (const [id, settle] of this.#calls) settle({ id, error: { code: 'INVARIANT_BROKEN', message: this.#failure } });
  }
}

/** Under jest, a message's arrays and objects belong to another realm, and are not strictly equal to the test's own. */
function copyOf(value: unknown): unknown {
  if (typeof value !== 'object' || value === null) return value;
  if (Array.isArray(value)) return Array.from(value, copyOf);
  return Object.fromEntries(Object.entries(value).map(([key, each]) => [key, copyOf(each)]));
}
