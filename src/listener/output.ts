/**
 * The unsent bytes of one connection. They reach the socket in slices, so that a client that reads a large response slowly can be
 * told from one that has stopped reading.
 *
 * A large buffer is a *body*. It counts in full towards its connection's limits, but only once in the budget of all connections.
 */
import { type Environment, type InPlaceSocket, Pacer } from '../main.js';
import type { Budget } from './budget.js';
import type { UnsentBodies } from './unsent-bodies.js';

export const BODY_BYTES = 64 * 1024;
const SLICE_BYTES = 1024 * 1024;
/**
 * A socket gets one slice in a turn, while each producer may bring in as much. So a client that has just taken a slice within `ms` gets
 * a longer one next, as long as the kernel's largest default send buffer.
 */
const FAST_READER = { ms: 250, sliceBytes: 4 * SLICE_BYTES };
/** This many connections send the same body at full speed, as a topic's consumer groups do. For further ones it is a broadcast. */
const FEW_READERS = 8;
/** The slice size of a broadcast. It is small because the socket writes the rest of a slice by itself, outside the pacer's control. */
const BROADCAST_SLICE_BYTES = { plain: 256 * 1024, encrypted: 64 * 1024 };
/** The work of writing a slice, in a pacer's steps. */
const SLICE_STEPS = 100;
/** The limit on pieces in one slice. A body's frames exist only while they are in a slice, and each takes memory. */
const SLICE_PIECES = 64;
/** Bytes charged to each further connection that sends a shared body in plain text. */
const SHARER_BYTES = 16 * 1024;
/** The memory of a buffer object. A smaller buffer counts as this much. */
const MIN_BUFFER_BYTES = 128;
const JOINED_BYTES = 64 * 1024;
/** The connection is not writable while this many bytes are unsent. */
const HIGH_WATER_BYTES = 1024 * 1024;

/** Each node has one pacer for all broadcasts, so that they delay neither heartbeats nor other clients. */
const pacers = new WeakMap<Environment, Pacer>();

/** A body in its wire format: a sequence of pieces, which are views of the body and the protocol's framing between them. */
export interface FramedBody {
  readonly body: Buffer;
  readonly pieces: Iterator<Buffer>;
  /** The size of all pieces together. */
  readonly bytes: number;
}

interface QueuedBody extends FramedBody {
  readonly sliceBytes: number;
  readonly sharerBytes: number;
  /** The part of the body not yet given to the socket: the rest of the current piece, and its length together with all later pieces. */
  piece: Buffer | undefined;
  leftBytes: number;
}

/** The part of the output that the socket is sending. */
interface Slice {
  readonly pieces: (Buffer | string)[];
  bytes: number;
  /** Bytes to release once the slice is sent. */
  chargedBytes: number;
  endedBodies: number;
  hasBroadcast: boolean;
}

export class Output {
  /** When the socket last accepted bytes, or when the output last became non-empty. */
  progressAt: number;
  readonly #environment: Environment;
  readonly #socket: InPlaceSocket;
  readonly #budget: Budget;
  readonly #onSent: () => void;
  readonly #bodies: UnsentBodies;
  #queue: (Buffer | string | QueuedBody)[] = [];
  /** The bodies in the queue or in the current slice, in order. */
  readonly #held: Buffer[] = [];
  /** Bytes charged to the budget besides the held bodies. */
  #chargedBytes = 0;
  #bytes = 0;
  /** Bytes added since the output was last empty. A client with few may keep writing while the shared budget is exhausted. */
  #burstBytes = 0;
  #sliceBytes = SLICE_BYTES;
  #isSending = false;
  #isDiscarded = false;
  #waiters: (() => void)[] = [];
  #sentBytes = 0;
  /** Callbacks that wait for `#sentBytes` to reach their `atBytes`, in that order. */
  readonly #marks: { readonly atBytes: number; readonly done: () => void }[] = [];

  /** @param onSent called whenever the socket has taken bytes */
  constructor(
    socket: InPlaceSocket,
    budget: Budget,
    bodies: UnsentBodies,
    environment: Environment,
    onSent: () => void,
  ) {
    this.progressAt = environment.monotonic();
    this.#environment = environment;
    this.#socket = socket;
    this.#budget = budget;
    this.#bodies = bodies;
    this.#onSent = onSent;
  }

  get bytes(): number {
    return this.#bytes;
  }

  get writable(): boolean {
    if (this.#isDiscarded) return true;
    return this.#bytes < HIGH_WATER_BYTES && (!this.#budget.isExhausted || this.#budget.spares(this.#burstBytes));
  }

  async whenWritable(): Promise<void> {
    while (!this.writable) {
      await new Promise<void>((resolve) => {
        this.#waiters.push(resolve);
        if (this.#bytes < HIGH_WATER_BYTES && this.#budget.take(1, this.#onRoom)) this.#onRoom();
      });
    }
  }

  add(buffer: Buffer): void {
    if (buffer.length === 0 || this.#isDiscarded) return;
    if (buffer.length >= BODY_BYTES) this.addBody({ body: buffer, pieces: [buffer].values(), bytes: buffer.length });
    else {
      this.#queue.push(buffer);
      this.#added(sizeOf(buffer));
    }
  }

  addBody({ body, pieces, bytes }: FramedBody): void {
    if (this.#isDiscarded) return;
    const [others, isEncrypted] = [this.#bodies.hold(body), 'encrypted' in this.#socket];
    const isBroadcast = others >= FEW_READERS;
    const sliceBytes = !isBroadcast ? SLICE_BYTES : BROADCAST_SLICE_BYTES[isEncrypted ? 'encrypted' : 'plain'];
    // TLS copies the slice that it sends.
    const sharerBytes = others === 0 ? 0 : isEncrypted ? Math.min(bytes, sliceBytes) : SHARER_BYTES;
    this.#held.push(body);
    this.#queue.push({ body, pieces, bytes, sliceBytes, sharerBytes, piece: undefined, leftBytes: bytes });
    this.#added(bytes, sharerBytes);
  }

  /** Adds Latin-1 text. Consecutive short texts are joined, which costs less than a buffer for each. */
  addText(text: string): void {
    if (text.length === 0 || this.#isDiscarded) return;
    const last = this.#queue.at(-1);
    if (typeof last === 'string' && last.length < JOINED_BYTES) this.#queue[this.#queue.length - 1] = last + text;
    else this.#queue.push(text);
    this.#added(text.length);
  }

  #added(bytes: number, chargedBytes = bytes): void {
    this.#burstBytes = this.#bytes === 0 ? bytes : this.#burstBytes + bytes;
    this.#bytes += bytes;
    this.#chargedBytes += chargedBytes;
    this.#budget.add(chargedBytes);
    if (this.#isSending) return;
    this.#isSending = true;
    this.progressAt = this.#environment.monotonic();
    // Everything that is written in this tick goes out in one system call.
    (this.#environment.afterPromises ?? this.#environment.nextTurn)(this.#send);
  }

  /** Calls `done` when the socket has taken all that was added so far, if it ever does. */
  afterSent(done: () => void): void {
    if (this.#isDiscarded) return;
    if (this.#bytes === 0) done();
    else this.#marks.push({ atBytes: this.#sentBytes + this.#bytes, done });
  }

  /** Drops the unsent output, after the socket has closed. */
  discard(): void {
    this.#isDiscarded = true;
    this.#queue = [];
    this.#bytes = 0;
    this.#budget.cancel(this.#onRoom);
    this.#release(this.#chargedBytes, this.#held.length);
    this.#wake();
  }

  readonly #send = (): void => {
    if (this.#isDiscarded) return;
    const slice = this.#takeSlice();
    if (slice.hasBroadcast) void this.#writeInTurn(slice);
    else this.#write(slice);
  };

  async #writeInTurn(slice: Slice): Promise<void> {
    const pacer = pacers.get(this.#environment) ?? new Pacer(this.#environment);
    pacers.set(this.#environment, pacer);
    while (pacer.isSpent) {
      await pacer.nextSlice();
      // Time spent waiting for the pacer does not count as a stalled client.
      this.progressAt = this.#environment.monotonic();
    }
    if (this.#isDiscarded) return;
    const start = this.#environment.monotonic();
    this.#write(slice);
    pacer.add(SLICE_STEPS);
    pacer.addTime(this.#environment.monotonic() - start);
  }

  #write(slice: Slice): void {
    const last = slice.pieces.pop()!;
    if (slice.pieces.length > 0) this.#socket.cork();
    for (const piece of slice.pieces) this.#socket.write(piece, 'latin1');
    this.#socket.write(last, 'latin1', (error) => {
      if (!error) this.#sent(slice);
    });
    this.#socket.uncork();
  }

  #takeSlice(): Slice {
    const slice: Slice = { pieces: [], bytes: 0, chargedBytes: 0, endedBodies: 0, hasBroadcast: false };
    let count = 0;
    for (; count < this.#queue.length && slice.bytes < this.#sliceBytes; count++) {
      const next = this.#queue[count]!;
      if (typeof next === 'string' || next instanceof Uint8Array) {
        const bytes = sizeOf(next);
        slice.pieces.push(next);
        slice.bytes += bytes;
        slice.chargedBytes += bytes;
      } else if (!takePieces(next, slice)) break;
    }
    this.#queue.splice(0, count);
    return slice;
  }

  #release(chargedBytes: number, bodies: number): void {
    this.#chargedBytes -= chargedBytes;
    this.#budget.release(chargedBytes);
    for (let i = 0; i < bodies; i++) this.#bodies.release(this.#held.shift()!);
  }

  #sent({ bytes, chargedBytes, endedBodies }: Slice): void {
    if (this.#isDiscarded) return;
    const now = this.#environment.monotonic();
    const isFast = bytes >= SLICE_BYTES && now - this.progressAt < FAST_READER.ms && !this.#budget.isExhausted;
    this.#sliceBytes = isFast ? FAST_READER.sliceBytes : SLICE_BYTES;
    this.progressAt = now;
    this.#bytes -= bytes;
    this.#sentBytes += bytes;
    this.#release(chargedBytes, endedBodies);
    while (this.#marks.length > 0 && this.#marks[0]!.atBytes <= this.#sentBytes) this.#marks.shift()!.done();
    // Send the rest in the next event-loop turn, so that whatever this turn still adds goes out together, and a large response does not
    // block the loop.
    this.#environment.nextTurn(this.#sendRest);
    if (this.#bytes < HIGH_WATER_BYTES) this.#wake();
    this.#onSent();
  }

  readonly #sendRest = (): void => {
    this.#isSending = this.#bytes > 0;
    if (this.#isSending) this.#send();
  };

  /** Called when the budget has room again. Releases the one byte that was reserved to get this notification. */
  readonly #onRoom = (): void => {
    this.#budget.add(-1);
    this.#wake();
  };

  #wake(): void {
    if (this.#waiters.length === 0) return;
    for (const resolve of this.#waiters.splice(0)) resolve();
  }
}

function sizeOf(piece: Buffer | string): number {
  return typeof piece === 'string' ? piece.length : Math.max(piece.length, MIN_BUFFER_BYTES);
}

/** Moves a slice's worth of a body into the slice. @returns whether that was the last of it */
function takePieces(from: QueuedBody, slice: Slice): boolean {
  slice.hasBroadcast ||= from.sliceBytes < SLICE_BYTES;
  for (let room = from.sliceBytes, count = 0; from.leftBytes > 0; count++) {
    if (room === 0 || count === SLICE_PIECES) return false;
    const whole: Buffer = from.piece ?? from.pieces.next().value;
    const piece = whole.length > room ? whole.subarray(0, room) : whole;
    from.piece = whole.length > room ? whole.subarray(room) : undefined;
    from.leftBytes -= piece.length;
    room -= piece.length;
    slice.pieces.push(piece);
    slice.bytes += piece.length;
  }
  slice.chargedBytes += from.sharerBytes;
  slice.endedBodies++;
  return true;
}
