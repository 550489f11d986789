/**
 * Linearizable reads without writing to the log (Raft dissertation §6.4). The leader notes its high watermark, and then
 * confirms its leadership: a majority must answer a heartbeat sent after the read was requested. A reader that sees
 * everything below that high watermark sees all that was acknowledged before it asked.
 *
 * One round of heartbeats answers all reads requested before it began; later reads wait for the next round. Rounds are
 * numbered, and every heartbeat carries the latest number, so the next heartbeat makes up for a lost one. There are no
 * leases, since a paused process would serve stale reads.
 *
 * No read is answered before a batch of the leader's term is committed: until then its high watermark may be too low.
 */
import type { Read } from './types.js';

export interface ReadIndexHost {
  highWatermark(): number;
  /** Whether a batch of this term is committed. */
  mayDecide(): boolean;
  /** The latest heartbeat round that a majority has answered. */
  confirmed(): number;
  /** Sends heartbeats that carry the current `round`. */
  heartbeat(): void;
  answer(read: Read): void;
}

export class ReadIndex {
  readonly #host: ReadIndexHost;
  #round = 0;
  /** Reads requested since the current round began. */
  #queued: number[] = [];
  #asked: number[] = [];
  #highWatermark = -1;

  constructor(host: ReadIndexHost) {
    this.#host = host;
  }

  /** The round that heartbeats carry; 0 before the first read. */
  get round(): number {
    return this.#round;
  }

  /** A read is pending. */
  get isAsked(): boolean {
    return this.#asked.length > 0 || this.#queued.length > 0;
  }

  request(id: number): void {
    this.#queued.push(id);
    this.advance();
  }

  /** Called after a heartbeat reply or a commit. */
  advance(): void {
    for (;;) {
      if (this.#asked.length > 0) {
        if (this.#host.confirmed() < this.#round) return;
        for (const id of this.#asked) this.#host.answer({ id, highWatermark: this.#highWatermark });
        this.#asked = [];
      }
      if (this.#queued.length === 0 || !this.#host.mayDecide()) return;
      this.#asked = this.#queued;
      this.#queued = [];
      this.#round++;
      this.#highWatermark = this.#host.highWatermark();
      this.#host.heartbeat();
    }
  }

  /** Fails all pending reads when the leadership ends. */
  end(): void {
    for (const id of [...this.#asked, ...this.#queued]) this.#host.answer({ id, highWatermark: -1 });
    this.#asked = [];
    this.#queued = [];
  }
}
