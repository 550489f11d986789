/**
 * The memory of a frame that has not arrived whole. It grows with the bytes that arrive, so a declared length reserves next to nothing.
 * To avoid copies, a client that has logged in gets all of the memory in advance, as long as few other clients have done so.
 */
import type { FrameMemory } from '../main.js';
import type { Budget } from './budget.js';

/** The frame size limit before authentication. Frames up to this size never wait for memory. */
export const SMALL_FRAME_BYTES = 64 * 1024;
const FIRST_BYTES = 1024;
const GROWTH = 4;
const MAX_ADVANCE_BYTES = 8 * 2 ** 20;
const EMPTY: Buffer = Buffer.alloc(0);

export class PartialFrame {
  filledBytes = 0;
  /** The frame's length as the protocol last gave it: 0 while it cannot tell, and Infinity if a NUL ends the frame. */
  frameBytes = 0;
  /** Bytes already searched for the frame's end. */
  searchedBytes = 0;
  /** The pooled buffer that holds the frame, to be returned to `lender`. */
  borrowed: Buffer | undefined;
  readonly maxBytes: number;
  readonly #budget: Budget;
  readonly #lender: FrameMemory | undefined;
  readonly #onRoom: () => void;
  #buffer = EMPTY;
  #takenBytes = 0;
  #awaitedBytes = 0;
  #advances: Budget | undefined;

  /** @param onRoom called when `isWaiting` has ended */
  constructor(maxBytes: number, budget: Budget, lender: FrameMemory | undefined, onRoom: () => void) {
    this.maxBytes = maxBytes;
    this.#budget = budget;
    this.#lender = lender;
    this.#onRoom = onRoom;
  }

  get filled(): Buffer {
    return this.#buffer.subarray(0, this.filledBytes);
  }

  /** Where the socket may put the next bytes. */
  get room(): Buffer | undefined {
    return this.filledBytes < this.#buffer.length ? this.#buffer.subarray(this.filledBytes) : undefined;
  }

  get takenBytes(): number {
    return this.#takenBytes;
  }

  get isWaiting(): boolean {
    return this.#awaitedBytes > 0;
  }

  /** Reserves the whole frame's memory in advance, if the budgets have room. */
  advance(advances: Budget): void {
    const bytes = this.maxBytes;
    if (bytes > MAX_ADVANCE_BYTES || !advances.fits(bytes) || this.#budget.isExhausted || !this.#budget.fits(bytes))
      return;
    this.#advances = advances;
    advances.add(bytes);
    this.#budget.add(bytes);
    this.#resize(bytes);
  }

  /**
   * @param heldBytes other memory that the connection holds
   * @returns how many bytes of the chunk were consumed: none while the frame waits for memory
   */
  fill(chunk: Buffer, heldBytes: number): number {
    if (this.filledBytes === this.#buffer.length) {
      const bytes = Math.min(this.maxBytes, Math.max(FIRST_BYTES, GROWTH * (this.filledBytes || chunk.length)));
      const more = bytes - this.#takenBytes;
      // Use the declared length for the exemption from waiting, so that large frames do not take the memory kept for small clients.
      const knownBytes = this.frameBytes === this.maxBytes ? this.maxBytes : bytes;
      if (bytes <= SMALL_FRAME_BYTES || this.#budget.spares(heldBytes + knownBytes)) this.#budget.add(more);
      else if (!this.#budget.take(more, this.#onTaken, true)) {
        this.#awaitedBytes = bytes;
        return 0;
      }
      this.#resize(bytes);
    }
    const copied = chunk.buffer === this.#buffer.buffer ? chunk.length : chunk.copy(this.#buffer, this.filledBytes);
    this.filledBytes += copied;
    return copied;
  }

  /** Call when the frame is complete or abandoned. */
  release(): void {
    if (this.isWaiting) this.#budget.cancel(this.#onTaken);
    this.#advances?.release(this.maxBytes);
    this.#budget.release(this.#takenBytes);
  }

  /** Call when the frame is answered or abandoned, so that another frame may exceed the budget. */
  settle(): void {
    this.#budget.cancel(this.#onTaken);
  }

  readonly #onTaken = (): void => {
    this.#resize(this.#awaitedBytes);
    this.#awaitedBytes = 0;
    this.#onRoom();
  };

  #resize(bytes: number): void {
    const { filled } = this;
    this.#takenBytes = bytes;
    if (bytes === this.maxBytes) this.borrowed = this.#lender?.take(bytes);
    // Avoid Node's buffer pool, so that `fill` can tell from the shared memory that the socket has read a chunk in place.
    this.#buffer = this.borrowed?.subarray(0, bytes) ?? Buffer.allocUnsafeSlow(bytes);
    filled.copy(this.#buffer);
  }
}
