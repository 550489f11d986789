/**
 * Spreads a window of sends over the time that one takes to be answered. Without that, a busy sender on a distant link fills its window
 * at once with small batches, and later records wait for a whole commit before they can leave.
 *
 * Only a batch that can still take records should ask for its turn.
 */

/** With fewer sends in flight, nothing waits: a lone writer, or two, never fills a window. */
const PACED_FROM = 2;
/** Timers cannot keep a shorter gap, so a near node is not paced. */
const MIN_GAP_MS = 1;

export class SendPace {
  #sentAtMs = Number.NEGATIVE_INFINITY;
  #lastCommitMs = 0;
  /** The lower of the last two times, so that one stalled commit delays nothing after it. */
  #commitMs = 0;

  noteSent(nowMs: number): void {
    this.#sentAtMs = nowMs;
  }

  noteCommit(ms: number): void {
    this.#commitMs = Math.min(this.#lastCommitMs, ms);
    this.#lastCommitMs = ms;
  }

  /** How long the next unfilled batch waits. Ask again after each answer. @param window how many sends may be in flight */
  waitMs(nowMs: number, inFlight: number, window: number): number {
    const gapMs = this.#commitMs / window;
    return inFlight < PACED_FROM || gapMs < MIN_GAP_MS ? 0 : Math.max(0, this.#sentAtMs + gapMs - nowMs);
  }
}
