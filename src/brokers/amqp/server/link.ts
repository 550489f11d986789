/** A client's socket as its channels use it: frames are batched per tick, and both directions have backpressure. */
import type { BrokerConnection } from '../../../listener/connection.js';
import { BODY_BYTES } from '../../../listener/output.js';
import { FrameWriter, framedBody } from '../protocol/frames.js';
import type { Arguments, MethodName } from '../protocol/methods.js';
import { TUNE } from './handshake.js';

const FLUSH_BYTES = 48 * 1024;
/** A client is told that it is blocked after this long. Shorter waits are ordinary flow control, which RabbitMQ does not announce either. */
const BLOCKED_AFTER_MS = 1000;

export interface Content {
  readonly properties: Buffer;
  readonly body: Buffer;
}

export class Link {
  /** The capabilities that the client has announced, such as `connection.blocked`. */
  capabilities: ReadonlySet<string> = new Set();
  /** Set by each write; the heartbeat timer clears it. */
  hasSent = false;
  readonly frames = new FrameWriter(TUNE.frameMax);
  readonly afterPromises: (task: () => void) => void;
  readonly #transport: BrokerConnection;
  readonly #onFullChanged: () => void;
  #isFlushDue = false;
  #isFull = false;
  #pauses = 0;
  /** The number of ongoing waits that were announced to the client with `connection.blocked`. */
  #announced = 0;
  #blocking: Promise<void> | undefined;

  constructor(transport: BrokerConnection, onFullChanged: () => void) {
    this.#transport = transport;
    this.afterPromises = transport.environment.afterPromises ?? transport.environment.nextTurn;
    this.#onFullChanged = onFullChanged;
  }

  /** Whether the connection is backed up, so that no deliveries should be sent. */
  get isFull(): boolean {
    return this.#isFull || this.#transport.closed;
  }

  /** Whether the broker has stopped reading, in which case the client's silence is not a timeout. */
  get isPaused(): boolean {
    return this.#pauses > 0 || this.#transport.isThrottled;
  }

  /** Resolves when the socket and the client's quota allow another delivery, or the socket closes. */
  whenWritable(): Promise<void> {
    return this.#transport.whenMayDeliver();
  }

  send<N extends MethodName>(channel: number, name: N, values: Partial<Arguments<N>> = {}, content?: Content): void {
    this.frames.method(channel, name, values);
    if (content !== undefined) this.#sendContent(channel, content);
    if (this.frames.length >= FLUSH_BYTES) this.flush();
    else if (!this.#isFlushDue) {
      this.#isFlushDue = true;
      this.afterPromises(this.#flushDue);
    }
  }

  flush(): void {
    if (this.frames.length === 0) return;
    this.hasSent = true;
    this.#transport.write(this.frames.take());
    this.checkRoom();
  }

  /** Updates `isFull`, and returns its opposite. Call it before a delivery: other connections may have used up the memory. */
  checkRoom(): boolean {
    if (this.#isFull || this.#transport.mayDeliver) return !this.isFull;
    this.#setFull(true);
    void this.whenWritable().then(() => this.#setFull(false));
    return false;
  }

  /** Stops reading until a promise settles. */
  async pauseUntil<T>(done: Promise<T>): Promise<T> {
    this.#pauses++;
    this.#transport.pause();
    try {
      return await done;
    } finally {
      this.#pauses--;
      // Resume in the next turn, so that the caller runs first: it may change how the next frame is handled.
      this.#transport.environment.nextTurn(() => this.#transport.resume());
    }
  }

  /** Like `pauseUntil`, and tells the client if the pause takes long. While one wait lasts, further calls join it. */
  block(reason: string, wait: () => Promise<void>): Promise<void> {
    this.#blocking ??= this.pauseUntil(this.announce(reason, wait())).finally(() => {
      this.#blocking = undefined;
    });
    return this.#blocking;
  }

  /** Tells the client that it is blocked if a wait lasts `afterMs`, and that it is unblocked when the last such wait has ended. */
  async announce(reason: string, done: Promise<void>, afterMs = BLOCKED_AFTER_MS): Promise<void> {
    let isAnnounced = false;
    const tell = (): void => {
      isAnnounced = this.capabilities.has('connection.blocked');
      if (isAnnounced && this.#announced++ === 0) this.send(0, 'connection.blocked', { reason });
    };
    const { environment } = this.#transport;
    const timer = environment.after(afterMs, tell);
    try {
      await done;
      if (isAnnounced && --this.#announced === 0) this.send(0, 'connection.unblocked');
    } finally {
      environment.cancel(timer);
    }
  }

  #sendContent(channel: number, { properties, body }: Content): void {
    this.#transport.quota.count('consume', properties.length + body.length);
    if (body.length < BODY_BYTES) this.frames.content(channel, properties, body);
    else {
      this.frames.header(channel, properties, body.length);
      this.flush();
      this.#transport.writeFramed(framedBody(channel, body, this.frames.frameMax));
      this.checkRoom();
    }
  }

  readonly #flushDue = (): void => {
    this.#isFlushDue = false;
    this.flush();
  };

  #setFull(isFull: boolean): void {
    this.#isFull = isFull;
    this.#onFullChanged();
  }
}
