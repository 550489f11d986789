/**
 * What one request may cost beyond its frame. A handler charges memory before it inflates, multiplies or collects anything, and
 * counts work wherever the client chooses how much there is. The connection gives the memory back when the request is answered.
 */
import { type Pacer, VarveError } from '../main.js';
import type { Budget } from './budget.js';

export const MAX_REQUEST_BYTES = 64 * 2 ** 20;
/** The work that a request may do without yielding. */
export const MAX_REQUEST_STEPS = 200_000;
/** A connection may hold this much however full the node is, so that ordinary requests are never refused. */
const ASSURED_BYTES = 64 * 1024;
/** Charging this many bytes also counts as one work step. */
const BYTES_PER_STEP = 1024;

/** The state that all request budgets of one connection share. */
export interface Account {
  readonly pool: Budget;
  readonly pacer: Pacer;
  readonly counters: { refusals: number };
  /** The total bytes that the connection's budgets have charged. */
  bytes: number;
}

/** The memory and work of one request, beyond its frame. */
export class RequestBudget {
  readonly #account: Account;
  readonly #maxBytes: number;
  #bytes = 0;
  #steps = 0;
  #hasEnded = false;

  /** @internal */
  constructor(account: Account, maxBytes = MAX_REQUEST_BYTES) {
    this.#account = account;
    this.#maxBytes = maxBytes;
  }

  /** Bytes that were charged and not released. */
  get chargedBytes(): number {
    return this.#bytes;
  }

  /** Bytes that may still be charged, for a decompressor's output limit. */
  get remainingBytes(): number {
    return this.#maxBytes - this.#bytes;
  }

  /**
   * Counts memory that is about to be allocated.
   * @param what the cause, for the client: "the inflated body"
   * @throws VarveError INVALID_ARGUMENT if the request needs too much; OVERLOADED if the node has too little now
   */
  charge(bytes: number, what: string): void {
    this.#check(bytes, what);
    const account = this.#account;
    if (!this.#hasEnded) {
      if (!this.#isSpared(bytes) && !account.pool.fits(bytes))
        throw this.#refusal('OVERLOADED', `no memory is free for ${what}; try again`);
      account.pool.add(bytes);
    }
    this.#count(bytes);
  }

  /**
   * Like `charge`, but waits for memory. A request that already holds memory does not wait, since two such requests could deadlock.
   * @returns a promise if it has to wait
   */
  reserve(bytes: number, what: string): Promise<void> | undefined {
    const { pool } = this.#account;
    if (this.#hasEnded || this.#bytes > 0 || this.#isSpared(bytes)) return void this.charge(bytes, what);
    this.#check(bytes, what);
    let resolve: () => void;
    const onTaken = (): void => {
      this.#count(bytes);
      if (this.#hasEnded) pool.release(bytes);
      resolve();
    };
    if (pool.take(bytes, onTaken)) return void this.#count(bytes);
    return new Promise((resolved) => (resolve = resolved));
  }

  /** Gives back memory before the request ends. */
  release(bytes: number): void {
    const released = Math.min(bytes, this.#bytes);
    this.#bytes -= released;
    if (this.#hasEnded) return;
    this.#account.bytes -= released;
    this.#account.pool.release(released);
  }

  /**
   * Counts work that cannot yield, in steps of about a microsecond: one for a small item, or for a KiB that is scanned.
   * @throws VarveError INVALID_ARGUMENT
   */
  work(steps: number, what: string): void {
    if (!(this.#steps + steps <= MAX_REQUEST_STEPS))
      throw this.#refusal('INVALID_ARGUMENT', `too much work in one request for ${what}; send smaller requests`);
    this.#steps += steps;
    this.#account.pacer.add(steps);
  }

  /** Counts work that is about to be done and can yield, which has no limit. @returns a promise if it has to wait */
  pace(steps: number): Promise<void> | undefined {
    const waiting = this.#account.pacer.pace(steps);
    if (waiting !== undefined) this.#steps = 0;
    return waiting;
  }

  /** Lets the requests of other connections go first, if this one has had its share of the turn. @internal */
  giveWay(): Promise<void> | undefined {
    return this.#account.pacer.giveWay();
  }

  /** Gives back all memory. Later charges are checked against the limit, but reserve no memory. Idempotent. */
  end(): void {
    if (this.#bytes > 0) this.release(this.#bytes);
    this.#hasEnded = true;
  }

  #isSpared(bytes: number): boolean {
    const heldBytes = this.#account.bytes + bytes;
    return heldBytes <= ASSURED_BYTES || this.#account.pool.spares(heldBytes);
  }

  #check(bytes: number, what: string): void {
    if (bytes >= 0 && bytes <= this.remainingBytes) return;
    const limit = `${Math.floor(this.#maxBytes / 2 ** 20)} MiB`;
    throw this.#refusal('INVALID_ARGUMENT', `${what} would take more than ${limit} of memory; send less at once`);
  }

  #count(bytes: number): void {
    this.#bytes += bytes;
    if (!this.#hasEnded) this.#account.bytes += bytes;
    this.#account.pacer.add(bytes / BYTES_PER_STEP);
  }

  #refusal(code: VarveError['code'], message: string): VarveError {
    this.#account.counters.refusals++;
    return new VarveError(code, message);
  }
}
