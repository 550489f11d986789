/**
 * Bounds the rate of the events that record deleted data, for a whole node. Each reason has its own allowance, so that retention on
 * thousands of partitions cannot hide a reset. What exceeds the allowance is counted, and reported when the minute ends.
 */
import type { Environment, Timer } from '../../system/environment.js';
import type { NodeEvent } from '../../diagnostics/node-event.js';

const WINDOW_MS = 60_000;
const LINES_PER_WINDOW = 100;

interface Window {
  readonly endsAt: number;
  lines: number;
  timer?: Timer;
}

export class DeletionTrail {
  readonly #onEvent: (event: NodeEvent) => void;
  readonly #environment: Environment;
  /** The current window of each reason. The reasons are constants of the source. */
  readonly #windows = new Map<unknown, Window>();

  constructor(onEvent: (event: NodeEvent) => void, environment: Environment) {
    this.#onEvent = onEvent;
    this.#environment = environment;
  }

  /** Passes an event on, unless it records a deletion and exceeds the allowance. */
  emit(event: NodeEvent): void {
    const isDeletion = event.event === 'data-deleted' || event.event === 'reset';
    if (!isDeletion || this.#admits(event.details['reason'] ?? event.event)) this.#onEvent(event);
  }

  /** Reports the pending counts. */
  stop(): void {
    for (const reason of this.#windows.keys()) this.#endWindow(reason);
  }

  #admits(reason: unknown): boolean {
    const now = this.#environment.monotonic();
    if (now >= (this.#windows.get(reason)?.endsAt ?? Number.POSITIVE_INFINITY)) this.#endWindow(reason);
    const window = this.#windows.get(reason) ?? { endsAt: now + WINDOW_MS, lines: 0 };
    this.#windows.set(reason, window);
    if (++window.lines <= LINES_PER_WINDOW) return true;
    window.timer ??= this.#environment.after(window.endsAt - now, () => this.#endWindow(reason));
    window.timer.unref();
    return false;
  }

  #endWindow(reason: unknown): void {
    const { lines, timer } = this.#windows.get(reason)!;
    this.#windows.delete(reason);
    this.#environment.cancel(timer);
    const count = lines - LINES_PER_WINDOW;
    if (count > 0) this.#onEvent({ level: 'info', event: 'deletions-not-logged', details: { reason, count } });
  }
}
