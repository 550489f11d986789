/**
 * Schedules message dispatch on one connection. Its consumers take turns while the socket is full or the connection has
 * used up its quota or event-loop time, so ten thousand consumers cause no larger burst than one.
 */
import { Budget } from '../../../listener/budget.js';
import type { BrokerConnection } from '../../../listener/connection.js';

/** The most bytes read from the log at once for dead letters, and for pulls with a selector. */
const READING_BYTES = 8 * 2 ** 20;

export class Dispatcher {
  readonly deadLetterBudget = new Budget(READING_BYTES);
  readonly scanBudget = new Budget(READING_BYTES);
  readonly #transport: BrokerConnection;
  readonly #waiting = new Set<() => void>();
  #nextSlice: Promise<unknown> | undefined;

  constructor(transport: BrokerConnection) {
    this.#transport = transport;
  }

  /** Whether a message may be handled now. If not, call `wait`. */
  get isOpen(): boolean {
    return this.#waiting.size === 0 && this.#nextSlice === undefined && this.#transport.mayDeliver;
  }

  /** Charges a message's CPU work to the connection. Dispatch pauses once the connection's time slice is used up. */
  spend(steps: number): void {
    this.#nextSlice ??= this.#transport.pace(steps)?.then(() => (this.#nextSlice = undefined));
  }

  /** Queues a task. @param task handles one message, even if the socket has closed; must not throw */
  wait(task: () => void): void {
    if (this.#waiting.add(task).size === 1) void this.#serve();
  }

  async #serve(): Promise<void> {
    const transport = this.#transport;
    for (const task of this.#waiting) {
      while (this.#nextSlice !== undefined || !transport.mayDeliver)
        await (this.#nextSlice ?? transport.whenMayDeliver());
      task();
      this.#waiting.delete(task);
    }
  }
}

/** Runs `work` once `bytes` can be reserved from the budget. */
export async function within<T>(budget: Budget, bytes: number, work: () => Promise<T>): Promise<T> {
  await new Promise<void>((resolve) => budget.take(bytes, resolve) && resolve());
  try {
    return await work();
  } finally {
    budget.release(bytes);
  }
}
