/**
 * Input that is read before its turn, because the renewal of a token may be behind messages that wait for their quota. The protocol
 * scans it for the renewal; everything else is still handled in order, and at the quota's rate.
 */
import type { RequestBudget } from './request-budget.js';

/** Bytes charged for each chunk on top of its length, so that the number of chunks is limited too. */
const CHUNK_OVERHEAD_BYTES = 512;

export class ReadAhead {
  readonly #chunks: Buffer[] = [];
  readonly #budget: RequestBudget;
  readonly #scan: (chunk: Buffer) => void;
  #bytes = 0;

  constructor(budget: RequestBudget, scan: (chunk: Buffer) => void) {
    this.#budget = budget;
    this.#scan = scan;
  }

  get bytes(): number {
    return this.#bytes;
  }

  /** @throws VarveError if there is no memory */
  add(chunk: Buffer): void {
    this.#budget.charge(chunk.length + CHUNK_OVERHEAD_BYTES, "messages before a token's renewal");
    this.#bytes += chunk.length + CHUNK_OVERHEAD_BYTES;
    this.#chunks.push(chunk);
    this.#scan(chunk);
  }

  take(): Buffer | undefined {
    const chunk = this.#chunks.shift();
    if (chunk === undefined) return undefined;
    this.#bytes -= chunk.length + CHUNK_OVERHEAD_BYTES;
    this.#budget.release(chunk.length + CHUNK_OVERHEAD_BYTES);
    return chunk;
  }
}
