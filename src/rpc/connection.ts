/**
 * One TCP connection that carries frames: correlation of requests and replies, one-way sends, back-pressure, timeouts.
 *
 * Contract.
 *   - Frames leave in the order of the calls. All frames of one event-loop turn leave in one gathered write.
 *   - Bodies are written without a copy: the caller must not change them afterwards.
 *   - Memory is bounded: `outgoingMaxBytes` waiting for the kernel, `maxInFlight` requests waiting for a reply, one
 *     incomplete frame coming in (of all clients of a node together: frame-memory.ts). `writable` says when to hold back, `hold` stops
 *     reading.
 *   - A request fails exactly once or succeeds exactly once. When the connection ends: CONNECTION_LOST if the request
 *     never left, or only reads; OUTCOME_UNKNOWN if it left and may have changed something.
 *   - `onClose` runs once, after all requests have failed.
 *
 * What can go wrong: bytes that are not frames close the connection, after an Error frame (correlation id 0) that says why.
 */
import { type Environment, systemEnvironment, type Timer } from '../system/environment.js';
import { ERROR_CODES, type ErrorCode, VarveError } from '../errors/errors.js';
import { encodeFrame, type Frame, FrameDecoder, unpackHeader } from './frame.js';
import type { FrameMemory, FrameRoom } from './frame-memory.js';
import { NO_BYTES, NO_HEADER, PendingRequests, type ReplyCallback } from './pending-requests.js';
import { FrameType, MAX_FRAME_BYTES } from './protocol.js';
import type { ByteStream } from './transport.js';
import { inNextTurn, sharedWriteScheduler, WriteScheduler } from './write-scheduler.js';

export interface ConnectionOptions {
  /** Largest frame in either direction. Default 8 MiB. */
  readonly maxFrameBytes?: number;
  /** `writable` turns false when this many bytes are queued for the kernel. Default 4 MiB. */
  readonly outgoingHighBytes?: number;
  /** Further frames are refused with OVERLOADED when this many bytes are queued for the kernel. Default 64 MiB. */
  readonly outgoingMaxBytes?: number;
  /** The most requests that may wait for a reply. Default 1024. */
  readonly maxInFlight?: number;
  /** The connection is closed when nothing was sent or received for so long. 0 (default): never. */
  readonly idleMs?: number;
  readonly scheduler?: WriteScheduler;
  /** The source of time and timers. Default: `systemEnvironment`. */
  readonly environment?: Environment;
  /** A buffer pool for incoming frames, which are then valid only until `onFrame` returns. Not for a side that awaits replies. */
  readonly frameMemory?: FrameMemory;
  /** The memory budget that all clients' incomplete frames share. Default: unlimited. */
  readonly clientFrameRoom?: FrameRoom;
}

/** Why reading is stopped; several reasons may hold at once. */
export const Hold = {
  /** Reading pauses because replies are waiting for the kernel to take them. */
  Outgoing: 1,
  /** Reading pauses because the unanswered requests hold too many bytes. */
  InFlight: 2,
  /** Reading pauses because the store is throttling appends. */
  Throttled: 4,
  /** Reading pauses because other clients' partial frames have used up the shared frame memory. */
  FrameRoom: 8,
  /** Reading pauses because requests that were already read are still queued. */
  Paced: 16,
} as const;
export type Hold = (typeof Hold)[keyof typeof Hold];

export interface Reply {
  readonly header: unknown[];
  readonly body: Buffer;
}

/** A one-way frame whose sender waits for the kernel to take it. */
interface Unwritten {
  /** The frame's number, counted from 1. The frame has been written once `#framesWritten` reaches it. */
  readonly frame: number;
  readonly done: (error: VarveError | undefined) => void;
}

const NO_BODIES: readonly Buffer[] = [];

/** Buffers smaller than this are merged before writing, which is cheaper than one entry each in the gathered write. */
const MERGE_BELOW_BYTES = 2048;

/** How long a closing connection waits for the peer to read the reason and close its side. */
const LINGER_MS = 1000;

export class Connection {
  /** Called for the peer's requests and one-way frames. It may throw only a VarveError, which closes the connection. */
  onFrame: ((frame: Frame) => void) | undefined;
  /** Called once, when the connection has ended. `error` says why; it is CLOSED when this side asked for it. */
  onClose: ((error: VarveError) => void) | undefined;
  /** Called when `writable` becomes true again. */
  onWritable: (() => void) | undefined;
  /**
   * Stops reading while the connection is not `writable`, which bounds the replies to a peer that does not read them.
   * Only a side that just answers requests may set it: if both sides did, they could deadlock.
   */
  holdWhenBlocked = false;
  /** The peer's "host:port", for error messages. */
  readonly remote: string;

  readonly #socket: ByteStream;
  readonly #environment: Environment;
  readonly #decoder: FrameDecoder;
  readonly #scheduler: WriteScheduler;
  readonly #maxFrameBytes: number;
  readonly #outgoingHighBytes: number;
  readonly #outgoingMaxBytes: number;
  readonly #maxInFlight: number;
  readonly #clientFrameRoom: FrameRoom | undefined;
  #queue: Buffer[] = [];
  #queuedBytes = 0;
  #framesQueued = 0;
  #framesWritten = 0;
  #isSealed: boolean;
  #blocked = false;
  #holds = 0;
  #state: 'open' | 'closing' | 'closed' = 'open';
  #reason: VarveError | undefined;
  readonly #pending: PendingRequests;
  #unwritten: Unwritten[] = [];
  #linger: Timer | undefined;
  /** The monotonic time at which the partly received frame began; undefined between frames. */
  #frameBegan: number | undefined;
  #bytesIn = 0;
  #bytesOut = 0;

  /**
   * Takes over a connected socket.
   * @param firstFrameBytes the frame size limit until `handshaken` is called
   * @param dialled the address as it was dialled, for error messages
   */
  constructor(socket: ByteStream, options: ConnectionOptions = {}, firstFrameBytes?: number, dialled?: string) {
    this.#socket = socket;
    this.#environment = options.environment ?? systemEnvironment;
    this.#scheduler =
      options.scheduler ??
      (options.environment === undefined ? sharedWriteScheduler : new WriteScheduler(inNextTurn(options.environment)));
    this.#maxFrameBytes = options.maxFrameBytes ?? MAX_FRAME_BYTES;
    this.#outgoingHighBytes = options.outgoingHighBytes ?? 4 * 1024 * 1024;
    this.#outgoingMaxBytes = options.outgoingMaxBytes ?? 64 * 1024 * 1024;
    this.#maxInFlight = options.maxInFlight ?? 1024;
    this.remote = dialled ?? `${socket.remoteAddress ?? '?'}:${socket.remotePort ?? '?'}`;
    this.#pending = new PendingRequests(this.#environment, this.remote);
    this.#decoder = new FrameDecoder(
      firstFrameBytes ?? this.#maxFrameBytes,
      (frame) => this.#receive(frame),
      options.frameMemory,
    );
    this.#isSealed = firstFrameBytes !== undefined;
    this.#decoder.isSealed = this.#isSealed;
    this.#decoder.onRoom = () => this.#environment.nextTurn(() => this.#proceed());
    this.#clientFrameRoom = options.clientFrameRoom;

    socket.setNoDelay(true);
    socket.setKeepAlive(true, 10_000);
    socket.nextRead = () => this.#decoder.missing;
    socket.on('data', (chunk: Buffer) => this.#onData(chunk));
    socket.on('drain', () => this.#onDrain());
    socket.on('end', () => this.#onEnd());
    socket.on('error', (cause) => {
      this.#finish(new VarveError('CONNECTION_LOST', `connection to ${this.remote}: ${cause.message}`, { cause }));
    });
    socket.on('close', () => {
      // Create the error only if it is needed: it costs a stack trace.
      if (this.#state !== 'closed')
        this.#finish(new VarveError('CONNECTION_LOST', `the connection to ${this.remote} ended`));
    });
    socket.on('timeout', () =>
      this.close(new VarveError('TIMEOUT', `the connection to ${this.remote} was idle for ${socket.timeout} ms`)),
    );
    if (options.idleMs !== undefined) socket.setTimeout(options.idleMs);
  }

  get isOpen(): boolean {
    return this.#state === 'open';
  }

  /** False while so many bytes are queued that the caller should stop sending, until `onWritable` is called. */
  get writable(): boolean {
    return this.#state === 'open' && !this.#blocked;
  }

  /** Bytes given to `send` and the like that the kernel has not taken yet. */
  get outgoingBytes(): number {
    return this.#queuedBytes + this.#socket.writableLength;
  }

  get inFlight(): number {
    return this.#pending.size;
  }

  get bytesIn(): number {
    return this.#bytesIn;
  }

  get bytesOut(): number {
    return this.#bytesOut;
  }

  /** Marks the handshake as done, which lifts the small frame limit. Between nodes, later frames carry a header checksum (frame.ts). */
  handshaken(isBetweenNodes: boolean): void {
    this.#decoder.maxFrameBytes = this.#maxFrameBytes;
    this.#decoder.isSealed = isBetweenNodes;
    if (!isBetweenNodes) this.#decoder.room = this.#clientFrameRoom;
    this.#isSealed = isBetweenNodes;
  }

  setIdleTimeout(idleMs: number): void {
    this.#socket.setTimeout(idleMs);
  }

  /** Closes the connection if one frame has taken longer than the timeout to arrive, while reading was not paused. */
  endIfStalled(frameTimeoutMs: number): void {
    if (this.#frameBegan === undefined) return;
    const now = this.#environment.monotonic();
    if (this.#holds !== 0) this.#frameBegan = now;
    else if (now - this.#frameBegan > frameTimeoutMs) {
      this.close(new VarveError('TIMEOUT', `a frame was not complete after ${frameTimeoutMs} ms`));
    }
  }

  /**
   * Sends a request; `done` is called once, never before this returns. Errors: CONNECTION_LOST, OVERLOADED (nothing was
   * sent), OUTCOME_UNKNOWN, TIMEOUT, or what the peer answered.
   * @throws VarveError FRAME_TOO_LARGE: the caller's mistake
   */
  requestWith(
    type: number,
    header: readonly unknown[],
    bodies: readonly Buffer[] | undefined,
    timeoutMs: number,
    done: ReplyCallback,
  ): void {
    if (this.#pending.size >= this.#maxInFlight) {
      const error = new VarveError(
        'OVERLOADED',
        `too many in-flight requests to ${this.remote} (limit ${this.#maxInFlight})`,
      );
      queueMicrotask(() => done(error, NO_HEADER, NO_BYTES));
      return;
    }
    const id = this.#pending.nextId();
    const refused = this.#enqueue(type, id, header, bodies ?? NO_BODIES);
    if (refused !== undefined) {
      queueMicrotask(() => done(refused, NO_HEADER, NO_BYTES));
      return;
    }
    this.#pending.add(id, type, this.#framesQueued, timeoutMs, done);
  }

  /** Like `requestWith`, but returns a promise. A `timeoutMs` of 0 means no deadline. */
  request(
    type: number,
    header: readonly unknown[],
    bodies?: readonly Buffer[],
    options?: { readonly timeoutMs?: number },
  ): Promise<Reply> {
    return new Promise((resolve, reject) => {
      this.requestWith(type, header, bodies, options?.timeoutMs ?? 0, (error, replyHeader, body) => {
        if (error !== undefined) reject(error);
        else resolve({ header: replyHeader, body });
      });
    });
  }

  /** Sends a frame that has no reply. Returns false when it was not taken: the connection ended or is overloaded. */
  send(type: number, header: readonly unknown[], bodies?: readonly Buffer[]): boolean {
    return this.#enqueue(type, 0, header, bodies ?? NO_BODIES) === undefined;
  }

  /**
   * As `send`; `done` is called once, never before this returns: when the kernel has taken the frame, or with
   * CONNECTION_LOST, OVERLOADED (it never left) or OUTCOME_UNKNOWN.
   */
  sendWith(
    type: number,
    header: readonly unknown[],
    bodies: readonly Buffer[] | undefined,
    done: (error: VarveError | undefined) => void,
  ): void {
    const refused = this.#enqueue(type, 0, header, bodies ?? NO_BODIES);
    if (refused !== undefined) queueMicrotask(() => done(refused));
    else this.#unwritten.push({ frame: this.#framesQueued, done });
  }

  /**
   * Answers a request. A reply that can't be delivered closes the connection: the peer must not wait for it.
   * @param onSent called when the kernel has taken the frame, if it ever does
   */
  reply(
    type: number,
    correlationId: number,
    header: readonly unknown[],
    bodies?: readonly Buffer[],
    onSent?: () => void,
  ): void {
    if (this.#state !== 'open') return;
    const refused = this.#enqueue(type, correlationId, header, bodies ?? NO_BODIES);
    if (refused !== undefined) this.destroy(refused);
    else if (onSent !== undefined)
      this.#unwritten.push({ frame: this.#framesQueued, done: (error) => error ?? onSent() });
  }

  replyError(correlationId: number, error: VarveError): void {
    this.reply(FrameType.Error, correlationId, errorHeader(error));
  }

  /** Stops reading until each reason has been released. */
  hold(reason: Hold): void {
    if (this.#holds === 0 && this.#state === 'open') this.#socket.pause();
    this.#holds |= reason;
  }

  release(reason: Hold): void {
    if ((this.#holds & reason) === 0) return;
    this.#holds &= ~reason;
    if (this.#holds === 0 && this.#state === 'open') this.#socket.resume();
  }

  /** Writes the frames queued in this turn. The write scheduler calls this, and an owner may call it to send sooner. */
  flush(): void {
    const queue = this.#queue;
    if (queue.length === 0) return;
    this.#queue = [];
    this.#bytesOut += this.#queuedBytes;
    this.#queuedBytes = 0;
    this.#framesWritten = this.#framesQueued;
    if (this.#state === 'closed') return;
    const socket = this.#socket;
    const buffers = queue.length === 1 ? queue : mergeSmall(queue);
    const last = buffers.length - 1;
    if (last > 0) socket.cork();
    for (let i = 0; i < last; i++) socket.write(buffers[i]!);
    if (this.#unwritten.length === 0) socket.write(buffers[last]!);
    else this.#writeAndTell(buffers[last]!, this.#framesWritten);
    if (last > 0) socket.uncork();
    if (this.#blocked && socket.writableLength < this.#outgoingHighBytes / 2) this.#unblock();
  }

  /** Closes the connection after sending the queued frames and, if there is an `error`, an Error frame. */
  close(error?: VarveError): void {
    if (this.#state !== 'open') return;
    if (error !== undefined) this.#enqueue(FrameType.Error, 0, errorHeader(error), NO_BODIES);
    this.flush();
    this.#reason = error ?? new VarveError('CLOSED', `the connection to ${this.remote} was closed`);
    this.#state = 'closing';
    this.#decoder.stop();
    this.#failPending(this.#reason);
    // Keep reading and discard the data: closing with unread bytes would reset the connection, and could lose the Error
    // frame.
    this.#socket.resume();
    this.#socket.end();
    this.#linger = this.#environment.after(LINGER_MS, () => this.#socket.destroy());
    this.#linger.unref();
  }

  /** Ends the connection at once. */
  destroy(error?: VarveError): void {
    this.#finish(error ?? new VarveError('CLOSED', `the connection to ${this.remote} was closed`));
  }

  #enqueue(
    type: number,
    correlationId: number,
    header: readonly unknown[],
    bodies: readonly Buffer[],
  ): VarveError | undefined {
    if (this.#state !== 'open') {
      return new VarveError('CONNECTION_LOST', `the connection to ${this.remote} has ended`);
    }
    let bodyBytes = 0;
    for (const body of bodies) bodyBytes += body.length;
    const outgoing = this.outgoingBytes;
    if (outgoing > 0 && outgoing + bodyBytes > this.#outgoingMaxBytes) {
      return new VarveError(
        'OVERLOADED',
        `${outgoing} bytes are waiting to be sent to ${this.remote}; the limit is ${this.#outgoingMaxBytes}`,
      );
    }
    const first = encodeFrame(type, correlationId, header, bodyBytes, this.#maxFrameBytes, this.#isSealed);
    if (this.#queue.length === 0) this.#scheduler.add(this);
    this.#queue.push(first);
    for (const body of bodies) if (body.length > 0) this.#queue.push(body);
    this.#queuedBytes += first.length + bodyBytes;
    this.#framesQueued++;
    if (!this.#blocked && this.outgoingBytes >= this.#outgoingHighBytes) {
      this.#blocked = true;
      if (this.holdWhenBlocked) this.hold(Hold.Outgoing);
    }
    return undefined;
  }

  /** Writes the last buffer of a turn, and notifies the senders that wait for the kernel to take their frames. */
  #writeAndTell(buffer: Buffer, framesWritten: number): void {
    this.#socket.write(buffer, (failed) => {
      // A failed write closes the connection, which notifies the waiters.
      if (failed) return;
      const unwritten = this.#unwritten;
      let taken = 0;
      while (taken < unwritten.length && unwritten[taken]!.frame <= framesWritten) taken++;
      for (const { done } of unwritten.splice(0, taken)) done(undefined);
    });
  }

  #onData(chunk: Buffer): void {
    if (this.#state !== 'open') return;
    this.#bytesIn += chunk.length;
    this.#decode(() => this.#decoder.push(chunk));
    if (this.#decoder.isWaiting) this.hold(Hold.FrameRoom);
  }

  /** Resumes reading once memory is available for the incoming frame. */
  #proceed(): void {
    if (this.#state !== 'open') return;
    this.#decode(() => this.#decoder.proceed());
    if (!this.#decoder.isWaiting) this.release(Hold.FrameRoom);
  }

  #decode(step: () => void): void {
    const { frames } = this.#decoder;
    try {
      step();
      if (this.#decoder.atBoundary) this.#frameBegan = undefined;
      else if (this.#frameBegan === undefined || this.#decoder.frames > frames) {
        this.#frameBegan = this.#environment.monotonic();
      }
    } catch (error) {
      // A VarveError is the peer's mistake, and is sent to it. Any other error is a bug here and must not be hidden.
      if (!(error instanceof VarveError) || error.code === 'INVARIANT_BROKEN') throw error;
      this.close(error);
    }
  }

  #receive(frame: Frame): void {
    if (this.#state !== 'open') return;
    const pending = frame.correlationId === 0 ? undefined : this.#pending.get(frame.correlationId);
    if (frame.type === FrameType.Error) {
      const error = unpackError(frame, this.remote);
      if (frame.correlationId === 0) {
        this.#finish(error);
      } else if (pending !== undefined) {
        this.#pending.delete(frame.correlationId);
        pending.done(error, NO_HEADER, NO_BYTES);
      }
    } else if (pending !== undefined && frame.type === pending.type + 1) {
      const header = unpackHeader(frame.header);
      this.#pending.delete(frame.correlationId);
      pending.done(undefined, header, frame.body);
    } else if (REPLIES.has(frame.type)) {
      // Ignore the reply to a request that has already timed out.
    } else if (this.onFrame !== undefined) {
      this.onFrame(frame);
    } else {
      throw new VarveError('PROTOCOL_ERROR', `unexpected frame of type ${frame.type}`);
    }
  }

  #onDrain(): void {
    if (this.#blocked && this.#queuedBytes === 0) this.#unblock();
  }

  #unblock(): void {
    this.#blocked = false;
    this.release(Hold.Outgoing);
    this.onWritable?.();
  }

  /** Handles the peer closing its side, after which no reply would be read. */
  #onEnd(): void {
    if (this.#state === 'open' && !this.#decoder.atBoundary) {
      this.#finish(new VarveError('CONNECTION_LOST', `${this.remote} closed the connection in the middle of a frame`));
    } else {
      this.#finish(new VarveError('CONNECTION_LOST', `${this.remote} closed the connection`));
    }
  }

  #finish(error: VarveError): void {
    if (this.#state === 'closed') return;
    const reason = this.#reason ?? error;
    this.#state = 'closed';
    this.#decoder.stop();
    this.#environment.cancel(this.#linger);
    this.#queue = [];
    this.#queuedBytes = 0;
    this.#socket.destroy();
    this.#failPending(reason);
    this.onClose?.(reason);
    this.onFrame = undefined;
    this.onWritable = undefined;
  }

  #failPending(reason: VarveError): void {
    for (const { frame, done } of this.#unwritten.splice(0)) {
      const code: ErrorCode = frame <= this.#framesWritten ? 'OUTCOME_UNKNOWN' : 'CONNECTION_LOST';
      done(new VarveError(code, reason.message, { cause: reason }));
    }
    this.#pending.failAll(reason, this.#framesWritten);
  }
}

const REPLIES: ReadonlySet<number> = new Set(
  Object.entries(FrameType).flatMap(([name, type]) => (name.endsWith('Reply') ? [type] : [])),
);

/** Joins runs of small buffers; large ones pass through uncopied. */
function mergeSmall(buffers: readonly Buffer[]): readonly Buffer[] {
  const merged: Buffer[] = [];
  let at = 0;
  while (at < buffers.length) {
    let end = at;
    let bytes = 0;
    while (end < buffers.length && buffers[end]!.length < MERGE_BELOW_BYTES) bytes += buffers[end++]!.length;
    if (end - at < 2) {
      merged.push(buffers[at]!);
      at++;
      continue;
    }
    const joined = Buffer.allocUnsafe(bytes);
    let position = 0;
    for (; at < end; at++) position += buffers[at]!.copy(joined, position);
    merged.push(joined);
  }
  return merged;
}

const MAX_MESSAGE_CHARS = 2000;

/**
 * Encodes the header of an Error frame: the code and message of a VarveError.
 *
 * Messages may quote what the peer sent, and must fit the frame whatever that was.
 */
function errorHeader({ code, message }: VarveError): readonly unknown[] {
  return [code, message.length <= MAX_MESSAGE_CHARS ? message : `${message.slice(0, MAX_MESSAGE_CHARS)} …`];
}

/** Decodes an Error frame. @throws VarveError PROTOCOL_ERROR if it is malformed */
function unpackError(frame: Frame, remote: string): VarveError {
  const [code, message] = unpackHeader(frame.header);
  if (typeof code !== 'string' || typeof message !== 'string') {
    throw new VarveError('PROTOCOL_ERROR', 'an Error frame carries no code and message');
  }
  if (!(ERROR_CODES as readonly string[]).includes(code)) {
    return new VarveError('PROTOCOL_ERROR', `${remote} answered with the unknown error ${code}: ${message}`);
  }
  return new VarveError(code as ErrorCode, message);
}
