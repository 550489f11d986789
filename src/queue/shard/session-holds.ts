/**
 * The unsettled deliveries of one session, and their quota. A node keeps every such delivery in memory, whatever
 * prefetch its clients ask for. The quota is set through the log, so all replicas stop at the same message; the
 * constants here are part of the replicated rules.
 *
 * A consumer may hold a multiple of the quota that is still free, so one that never acknowledges leaves room for the
 * next. However little is free, each consumer may hold an equal share of a reserve, and at least one message.
 */
import type { MessageRef } from './message-ref.js';
import type { HoldQuota } from './shard-commands.js';

const DELIVERY_BYTES = 1024;
/** The most metadata counted per delivery, since a message with more is not kept decoded: see stored-message.ts. */
const HEAD_BYTES = 1024;
export const TIMES_FREE = 8;
const RESERVE = 1 / 8;

export class SessionHolds {
  quota: HoldQuota | undefined = undefined;
  #count = 0;
  #headBytes = 0;
  #messageBytes = 0;

  get size(): number {
    return this.#count;
  }

  /** The memory that the deliveries take on the session's node. */
  get bytes(): number {
    return this.#count * DELIVERY_BYTES + 2 * this.#headBytes + (this.quota?.withBodies ? this.#messageBytes : 0);
  }

  count({ size, bodySize }: MessageRef, sign: 1 | -1): void {
    this.#count += sign;
    this.#headBytes += sign * Math.min(size - bodySize, HEAD_BYTES);
    this.#messageBytes += sign * size;
  }

  /** Whether one of the session's consumers, which has `held` deliveries, may have another. */
  allows(held: number, prefetch: number, consumerCount: number): boolean {
    if (this.quota === undefined || held === 0) return true;
    const { bytes, quota } = this;
    const freeBytes = (prefetch > 0 ? quota.prefetchBytes : quota.bytes) - bytes;
    const share = Math.max(TIMES_FREE * freeBytes, (RESERVE * quota.bytes) / consumerCount);
    return held * bytes < share * this.#count;
  }
}
