/**
 * The requests of one connection that await a reply, by correlation id, with their deadlines. Each fails once or succeeds
 * once: OUTCOME_UNKNOWN if it left and may have changed something, otherwise TIMEOUT or CONNECTION_LOST.
 */
import { MAX_TIMER_MS } from '../concurrency/timer-limit.js';
import type { Environment, Timer } from '../system/environment.js';
import { type ErrorCode, VarveError } from '../errors/errors.js';
import { FrameType } from './protocol.js';

/** Called once per request: with an error, or with the reply's header and body. */
export type ReplyCallback = (error: VarveError | undefined, header: unknown[], body: Buffer) => void;

export interface PendingRequest {
  readonly type: number;
  /** The number of the request's frame on the connection, counted from 1. */
  readonly frame: number;
  /** The deadline on the environment's monotonic clock; Infinity if there is none. */
  readonly deadline: number;
  readonly timeoutMs: number;
  readonly done: ReplyCallback;
}

export const NO_HEADER: unknown[] = [];
export const NO_BYTES: Buffer = Buffer.alloc(0);

/** The minimum interval between checks for expired requests. */
const SWEEP_MS = 100;
const MAX_ID = 0xffff_ffff;

/** The request types that may have taken effect even if no reply arrived. */
export const MUTATING: ReadonlySet<number> = new Set<number>([
  FrameType.Produce,
  FrameType.EndTransaction,
  FrameType.MachineCall,
  FrameType.ChannelCall,
  FrameType.DeleteRecords,
  FrameType.Command,
]);

export class PendingRequests {
  readonly #environment: Environment;
  /** The peer's address, for error messages. */
  readonly #remote: string;
  readonly #pending = new Map<number, PendingRequest>();
  #lastId = 0;
  #sweep: Timer | undefined;
  /** When the next deadline check is due; Infinity if no request has a deadline. */
  #sweepAt = Infinity;

  constructor(environment: Environment, remote: string) {
    this.#environment = environment;
    this.#remote = remote;
  }

  get size(): number {
    return this.#pending.size;
  }

  /** Returns an unused correlation id, never 0, which marks frames without a reply. */
  nextId(): number {
    do {
      this.#lastId = this.#lastId === MAX_ID ? 1 : this.#lastId + 1;
    } while (this.#pending.has(this.#lastId));
    return this.#lastId;
  }

  /** @param timeoutMs the request's timeout; 0 for no deadline */
  add(id: number, type: number, frame: number, timeoutMs: number, done: ReplyCallback): void {
    const now = timeoutMs > 0 ? this.#environment.monotonic() : 0;
    const deadline = timeoutMs > 0 ? now + timeoutMs : Infinity;
    this.#pending.set(id, { type, frame, deadline, timeoutMs, done });
    if (deadline < Infinity) this.#sweepBy(deadline, now);
  }

  get(id: number): PendingRequest | undefined {
    return this.#pending.get(id);
  }

  delete(id: number): void {
    this.#pending.delete(id);
  }

  /** Fails all requests when the connection has ended. @param framesWritten the frames up to this number were sent */
  failAll(reason: VarveError, framesWritten: number): void {
    this.#stopSweep();
    if (this.#pending.size === 0) return;
    const all = [...this.#pending.values()];
    this.#pending.clear();
    for (const { type, frame, done } of all) {
      const code: ErrorCode = frame <= framesWritten && MUTATING.has(type) ? 'OUTCOME_UNKNOWN' : 'CONNECTION_LOST';
      done(new VarveError(code, reason.message, { cause: reason }), NO_HEADER, NO_BYTES);
    }
  }

  /** Schedules a deadline check. A reply does not cancel the timer: the next request reuses it, or it fires with nothing to do. */
  #sweepBy(deadline: number, now: number): void {
    const waitMs = Math.min(Math.max(SWEEP_MS, deadline - now), MAX_TIMER_MS);
    if (now + waitMs >= this.#sweepAt) return;
    const environment = this.#environment;
    environment.cancel(this.#sweep);
    this.#sweepAt = now + waitMs;
    this.#sweep = environment.after(waitMs, () => this.#expire());
    this.#sweep.unref();
  }

  #expire(): void {
    const now = this.#environment.monotonic();
    this.#sweepAt = Infinity;
    let next = Infinity;
    for (const [id, { type, deadline, timeoutMs, done }] of this.#pending) {
      if (deadline > now) {
        next = Math.min(next, deadline);
        continue;
      }
      this.#pending.delete(id);
      const code = MUTATING.has(type) ? 'OUTCOME_UNKNOWN' : 'TIMEOUT';
      done(new VarveError(code, `no response from ${this.#remote} within ${timeoutMs} ms`), NO_HEADER, NO_BYTES);
    }
    if (next < Infinity) this.#sweepBy(next, now);
  }

  #stopSweep(): void {
    this.#environment.cancel(this.#sweep);
    this.#sweepAt = Infinity;
  }
}
