/**
 * Pooled memory for frames that span several socket reads, reused as soon as each frame is handled.
 *
 * V8 counts buffers against a limit that grows with the JavaScript heap, which is small here. With a fresh buffer for
 * each frame, a node that receives 50 MB/s would run ten full collections a second, of about 10 ms each. Sizes are
 * powers of two. The pool is bounded, and idle connections hold nothing.
 */
export const SMALLEST_BYTES = 64 * 1024;
const KEPT_BYTES = 32 * 1024 * 1024;

/** A bounded pool of buffers for incoming frames, which spares the garbage collector. */
export class FrameMemory {
  readonly #free = new Map<number, Buffer[]>();
  #keptBytes = 0;

  /** Returns a buffer of at least `bytes`, whose contents are whatever was there. */
  take(bytes: number): Buffer {
    const size = frameMemoryBytes(bytes);
    const buffer = this.#free.get(size)?.pop();
    if (buffer === undefined) return Buffer.allocUnsafeSlow(size);
    this.#keptBytes -= size;
    return buffer;
  }

  /** Gives back a buffer that `take` returned. It must not be used afterwards. */
  give(buffer: Buffer): void {
    if (this.#keptBytes + buffer.length > KEPT_BYTES) return;
    this.#keptBytes += buffer.length;
    const free = this.#free.get(buffer.length);
    if (free === undefined) this.#free.set(buffer.length, [buffer]);
    else free.push(buffer);
  }
}

/** The buffer size for a frame of this length. */
export function frameMemoryBytes(bytes: number): number {
  let size = SMALLEST_BYTES;
  while (size < bytes) size *= 2;
  return size;
}

interface Waiting {
  readonly bytes: number;
  readonly onRoom: () => void;
}

/**
 * Limits the total memory of partially received frames from a node's clients. Connections between nodes are exempt. A
 * frame that spans several reads reserves its full size when it begins. If no memory is left, its connection is not
 * read until others release theirs, first come, first served.
 *
 * Clients that stall in the middle of large frames keep others waiting until they are disconnected
 * (`ListenerOptions.frameTimeoutMs`).
 */
export class FrameRoom {
  readonly #maxBytes: number;
  #takenBytes = 0;
  /** The bytes reserved by each connection, which receives one frame at a time. */
  readonly #taken = new Map<object, number>();
  readonly #waiting = new Map<object, Waiting>();

  /** @param maxBytes the total limit, which a single frame may always exceed */
  constructor(maxBytes: number) {
    this.#maxBytes = maxBytes;
  }

  get takenBytes(): number {
    return this.#takenBytes;
  }

  /**
   * Reserves memory for a frame of `bytes`. Small frames always get it, since an idle connection costs as much.
   * @returns whether the memory is reserved now; if not, `onRoom` is called once it is
   */
  take(who: object, bytes: number, onRoom: () => void): boolean {
    if (bytes <= SMALLEST_BYTES) return true;
    const wanted = frameMemoryBytes(bytes);
    if (this.#waiting.size === 0 && this.#hasRoomFor(wanted)) {
      this.#add(who, wanted);
      return true;
    }
    this.#waiting.set(who, { bytes: wanted, onRoom });
    return false;
  }

  /** Releases the reservation when the frame is finished or abandoned. */
  give(who: object): void {
    const wasWaiting = this.#waiting.delete(who);
    const bytes = this.#taken.get(who);
    if (bytes === undefined && !wasWaiting) return;
    this.#taken.delete(who);
    this.#takenBytes -= bytes ?? 0;
    for (const [next, waiting] of this.#waiting) {
      if (!this.#hasRoomFor(waiting.bytes)) return;
      this.#waiting.delete(next);
      this.#add(next, waiting.bytes);
      waiting.onRoom();
    }
  }

  #hasRoomFor(bytes: number): boolean {
    return this.#takenBytes === 0 || this.#takenBytes + bytes <= this.#maxBytes;
  }

  #add(who: object, bytes: number): void {
    this.#taken.set(who, bytes);
    this.#takenBytes += bytes;
  }
}
