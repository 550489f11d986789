/**
 * One direction of an emulated network interface. Connections share its bandwidth in turns, as under fair queueing, so an
 * acknowledgement does not wait for another connection's backlog. Nothing is lost, and there is no congestion control.
 */
import type { Clock } from './alarm-clock.js';

export const TURN_BYTES = 128 * 1024;
/** An idle link accumulates burst credit for at most this long. */
const BURST_MS = 8;
/** A backlog is sent in steps of this duration, which saves most timer signals, writes and receiver wake-ups. */
const BACKLOG_STEP_MS = 4;
const PACKET_BYTES = 1500;

/** One direction of a connection. */
export interface Flow {
  readonly delayMs: number;
  /** Receives the connection's bytes in order; null is the end of the stream. */
  deliver(piece: Buffer | null): void;
}

export class Link {
  readonly #clock: Clock;
  readonly #msPerByte: number;
  /** The queued data of each flow. The map's order is the round-robin order. */
  readonly #waiting = new Map<Flow, { readonly piece: Buffer | null; readonly sinceMs: number }[]>();
  #freeAtMs = Number.NEGATIVE_INFINITY;
  #isBusy = false;

  /** @param megabitsPerSecond the link's bandwidth; 0 means unlimited */
  constructor(megabitsPerSecond: number, clock: Clock) {
    this.#clock = clock;
    this.#msPerByte = megabitsPerSecond === 0 ? 0 : 8 / (1000 * megabitsPerSecond);
  }

  send(flow: Flow, bytes: Buffer | null): void {
    const sinceMs = this.#clock.now();
    const isLonePacket = bytes !== null && bytes.length <= PACKET_BYTES && !this.#waiting.has(flow);
    if (this.#isBusy && isLonePacket && this.#freeAtMs < sinceMs + BACKLOG_STEP_MS) {
      this.#carry(flow, bytes, sinceMs);
      return;
    }
    const queue = this.#waiting.get(flow) ?? [];
    let at = 0;
    do {
      queue.push({ piece: bytes?.subarray(at, at + TURN_BYTES) ?? null, sinceMs });
      at += TURN_BYTES;
    } while (at < (bytes?.length ?? 0));
    this.#waiting.set(flow, queue);
    if (!this.#isBusy) this.#transmit();
  }

  /** Times are computed from when bytes were queued, so a late timer costs no bandwidth. */
  #transmit(): void {
    this.#isBusy = true;
    for (const [flow, queue] of this.#waiting) {
      for (let bytes = 0; queue.length > 0 && bytes < TURN_BYTES; ) {
        const { piece, sinceMs } = queue.shift()!;
        bytes += piece?.length ?? 0;
        this.#freeAtMs = Math.max(this.#freeAtMs, sinceMs - BURST_MS);
        this.#carry(flow, piece, sinceMs);
      }
      this.#waiting.delete(flow);
      if (queue.length > 0) this.#waiting.set(flow, queue);
      if (this.#freeAtMs > this.#clock.now()) {
        this.#clock.at(this.#freeAtMs + (queue.length > 0 ? BACKLOG_STEP_MS : 0), () => this.#transmit());
        return;
      }
    }
    this.#isBusy = false;
  }

  #carry(flow: Flow, piece: Buffer | null, sinceMs: number): void {
    const arrivesAtMs = Math.max(sinceMs, this.#freeAtMs) + flow.delayMs;
    this.#freeAtMs += (piece?.length ?? 0) * this.#msPerByte;
    if (flow.delayMs === 0) flow.deliver(piece);
    else this.#clock.at(arrivesAtMs, () => flow.deliver(piece));
  }
}
