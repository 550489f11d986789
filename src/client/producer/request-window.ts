/**
 * Limits the produce requests in flight to one node. A node's work depends more on the number of batches than on their bytes. So when
 * requests with many batches queue up at the node, the producer holds most of them back, and their batches keep filling.
 *
 * Queueing is detected as latency well above the lowest seen, as in TCP Vegas. A node that is merely far away keeps the whole window, and
 * the default window grows with its latency.
 */
import { SendPace } from '../../concurrency/send-pace.js';

/** No further request is sent to a congested node once this many batches are in flight to it. */
const CONGESTED_BATCHES = 32;
const QUEUEING = { factor: 2, ms: 5 };
/** A node counts as distant if its lowest latency is at least this. From there on, the default windows cannot fill a 1 Gbit/s link. */
const DISTANT_MS = 4;
/** The window grows by one request per this much of a node's lowest latency, which fills about 4 Gbit/s. */
const MS_PER_REQUEST = 2;
const MAX_ADDED_REQUESTS = 27;

export class RequestWindow {
  readonly pace = new SendPace();
  readonly #maxRequests: number;
  readonly #mayGrow: boolean;
  #requests = 0;
  #batches = 0;
  #lowestMs = Number.POSITIVE_INFINITY;
  #isCongested = false;

  constructor(maxRequests: number, mayGrow = false) {
    this.#mayGrow = mayGrow;
    this.#maxRequests = maxRequests;
  }

  /** The lowest latency of a distant node; 0 for one that is near or has not answered yet. */
  get distanceMs(): number {
    return this.#lowestMs >= DISTANT_MS && this.#lowestMs < Number.POSITIVE_INFINITY ? this.#lowestMs : 0;
  }

  get #size(): number {
    return this.#maxRequests + (this.#mayGrow ? Math.min(MAX_ADDED_REQUESTS, this.distanceMs / MS_PER_REQUEST) : 0);
  }

  /** @see SendPace.waitMs */
  paceMs(nowMs: number): number {
    return this.pace.waitMs(nowMs, this.#requests, this.#size);
  }

  get hasRoom(): boolean {
    return this.#requests < this.#size && (!this.#isCongested || this.#batches < CONGESTED_BATCHES);
  }

  add(batches: number): void {
    this.#requests++;
    this.#batches += batches;
  }

  remove(batches: number): void {
    this.#requests--;
    this.#batches -= batches;
  }

  noteLatency(ms: number): void {
    this.pace.noteCommit(ms);
    this.#lowestMs = Math.min(this.#lowestMs, ms);
    this.#isCongested = ms > QUEUEING.factor * this.#lowestMs + QUEUEING.ms;
  }
}
