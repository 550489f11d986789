/**
 * One client of a broker: splits its bytes into frames, and bounds the memory that it holds. client-login.ts keeps its login.
 *
 * A frame takes memory as its bytes arrive. The socket is not read while the connection's unanswered requests or unsent output exceed
 * their limit, while a frame waits for memory or for its quota, or after the connection has used its slice of the event loop.
 */
import type { X509Certificate } from 'node:crypto';
import { readPastReset } from './reset-socket.js';
import {
  type Address,
  type ClientAccess,
  type ClientIdentity,
  type Environment,
  type InPlaceSocket,
  Pacer,
  VarveError,
  type WorkCounters,
} from '../main.js';
import {
  hasEnded,
  NO_CLIENT,
  type Origin,
  type RequestKind,
  requireAwaited,
  whenSocketsRead,
} from '../concurrency/change-origin.js';
import type { SaslExchange } from './authenticator.js';
import type { Budget } from './budget.js';
import { ClientLogin, type LoginHost } from './client-login.js';
import { ClientQuota, type QuotaKind } from './client-quota.js';
import type { ResolvedListenerOptions } from './options.js';
import { type FramedBody, Output } from './output.js';
import { PartialFrame, SMALL_FRAME_BYTES } from './partial-frame.js';
import { ReadAhead } from './read-ahead.js';
import { type Account, MAX_REQUEST_BYTES, RequestBudget } from './request-budget.js';
import { type FreezeWatch, HeldUpOrigin } from './request-origin.js';
import type { Resources } from './resources.js';
import { isHttpRequest, type WebSocketProtocol, WebSocketTunnel } from './websocket.js';

/** A result of `frameBytes`: the frame's length is not known yet, and the next NUL byte to arrive ends it. */
export const UNTIL_NUL = Number.POSITIVE_INFINITY;

/** A protocol's side of one connection. An exception or a rejection closes the connection. */
export interface FrameHandler {
  /**
   * Returns the whole length of the frame that starts at `head[0]`. After a result of 0 it is called again when more has arrived, up to
   * `maxFrameBytes`. Infinity means that the next NUL after `head` ends the frame.
   */
  frameBytes(head: Buffer): number;
  /**
   * Handles a frame, which the handler may keep. If it returns a promise, the frame and the memory charged for it count until that
   * settles.
   */
  onFrame(frame: Buffer, budget: RequestBudget): unknown;
  /**
   * True if nothing refers to the frame that starts with `head` once `onFrame` has returned and its promise has resolved. Its memory
   * is then used again.
   */
  borrows?(head: Buffer): boolean;
  /**
   * The quota, if any, that the frame starting with `head` waits for. Without this method, reading stops only after a message that should
   * have waited.
   */
  quotaOf?(head: Buffer): QuotaKind | undefined;
  /**
   * Returns a function that looks for a token's renewal in the input that a quota holds back. It gets consecutive chunks, of which the
   * first begins with a frame. @internal
   */
  renewalScanner?(): (chunk: Buffer) => void;
  /** Called before the listener closes the connection for a reason that the handler has not seen, so that it can tell the client. @internal */
  onAbort?(reason: VarveError): void;
  /** Called when a frame is too long. The connection closes after sending whatever this method writes. */
  onOversized?(bytes: number): void;
  /** Called when the listener is closing. The connection closes after sending whatever this method writes. */
  onShutdown?(): void;
  /** Called once when the connection has closed. No frame follows, and writes are dropped. */
  onClose(): void;
}

/** What a listener needs to know of a protocol. */
export interface Protocol {
  /** The listener's name in advertised addresses, flags and metrics. */
  readonly name: string;
  /** The largest frame. Before a login, the limit is 64 KiB. */
  readonly maxFrameBytes: number;
  /** Multiplies the memory that a connection may retain and leave unsent, for protocols with messages above 16 MiB. Default 1. */
  readonly memoryFactor?: number;
  /** Frames carry their own credentials, so a client's first one may be of any size. */
  readonly signsFrames?: boolean;
  /** The handler refuses requests after `loginMsLeft` itself, so a busy connection gets time to renew its token. @internal */
  readonly renewsLate?: boolean;
  /** Clients may send any request and close without waiting, so one counts as given up only if the node has held it up. @internal */
  readonly clientsLeaveEarly?: boolean;
  /** ALPN protocol names, for TLS clients that ask. */
  readonly alpn?: readonly string[];
  /** A connection without traffic or unanswered frames is closed after this time; 0: never. */
  readonly idleMs: number;
  /** The port also serves WebSocket clients: see `webSocketProtocol`. */
  readonly webSocket?: WebSocketProtocol;
  /** Called for each new connection. */
  accept(connection: BrokerConnection): FrameHandler;
}

/** What the connections of a listener share. */
export interface ConnectionHost extends Resources, LoginHost {
  readonly protocol: Protocol;
  /** The listener's name, as in `BrokerConnection.listener`. */
  readonly name: string;
  readonly options: ResolvedListenerOptions;
  readonly freezes: FreezeWatch;
  readonly counters: WorkCounters & { refusals: number; throttledMs: number };
  onAuthenticationFailed(connection: BrokerConnection, error: VarveError): void;
  /** Called when the broker closes a connection because of an error. */
  onError(connection: BrokerConnection, error: unknown): void;
}

/**
 * The range of frame sizes that use pooled buffers. Buffer sizes are powers of two from 64 KiB, but the budget counts only the frame's
 * length.
 */
const BORROWED_BYTES = { min: 16 * 1024, max: 8 * 1024 * 1024 };
/** Bytes charged for each unanswered frame on top of its length, so that the number of frames is limited too. */
const FRAME_OVERHEAD_BYTES = 4096;
/** The work steps charged for a frame whose handler counts none. */
const FRAME_STEPS = 8;
/** How long a closing connection may take to send its last bytes. */
const LINGER_MS = 1000;
/** How long replies are awaited after a client has ended its side. It may still read, as `nc` does, or be gone. */
const HALF_OPEN_MS = 5000;
/** The same for a client that has sent nothing after its password, which still waits to be hashed. */
const HALF_OPEN_LOGIN_MS = 1000;
/** While the listener's memory is exhausted, clients that hold some and make no progress for this long are closed. */
const STALL_MS = { exhausted: 5000, overdrawn: 1000 };
/** A write closes the connection if the unsent bytes exceed both this and four times `maxConnectionBytes`. */
const MAX_UNSENT_BYTES = 128 * 1024 * 1024;
/** With `renewsLate`: how long a connection whose token has expired may be idle. */
const RENEWAL_MS = 1000;
/** A throttled connection is read ahead for this long before its token expires. It must span several of the listener's sweeps. */
const READ_AHEAD_MS = 3000;
const SHOWN_NAME_LENGTH = 255;
const EMPTY: Buffer = Buffer.alloc(0);
const isLength = (frameBytes: number): boolean => frameBytes !== 0 && frameBytes !== UNTIL_NUL;

/** One client of a listener: its identity, its rights, and its socket. */
export class BrokerConnection {
  /** The node's clock, timers and randomness. */
  readonly environment: Environment;
  /**
   * The listener that the client came through: the protocol's name, or `kafka.external` for one of its `listeners`. Tell the client
   * only addresses that nodes advertise under this name.
   */
  readonly listener: string;
  readonly remote: Address;
  readonly local: Address;
  /** The client's verified certificate, if it has shown one. */
  readonly certificate: X509Certificate | undefined;
  /** For operators: what the client calls itself, and its virtual host. The protocol sets them. */
  name = '';
  vhost: string | null = null;
  /** The client's quota, against which the protocol counts its messages. */
  readonly quota: ClientQuota;
  readonly #socket: InPlaceSocket;
  readonly #host: ConnectionHost;
  readonly #login: ClientLogin;
  readonly #output: Output;
  readonly #handler: FrameHandler;
  readonly #acceptedAt: number;
  readonly #pacer: Pacer;
  readonly #account: Account;
  #retained: RequestBudget | undefined;
  /** Received bytes that are not yet part of a frame. */
  #unread = EMPTY;
  /** Received bytes that follow `#unread`. */
  #ahead: ReadAhead | undefined;
  #partial: PartialFrame | undefined;
  /** The WebSocket tunnel; null once the first bytes have shown that the client does not use WebSocket. */
  #tunnel: WebSocketTunnel | null | undefined;
  /** Bytes charged for WebSocket messages that have not been split into frames yet. */
  #tunnelBytes = 0;
  #unansweredBytes = 0;
  #pauses = 0;
  #dueReplies = 0;
  #lastReply: Promise<void> | undefined;
  #isDelivering = false;
  #isReading = true;
  #isThrottled = false;
  /** When bytes last arrived, or reading was resumed. */
  #readAt: number;
  /** When a frame, or a part of one, was last taken from the unread bytes. */
  #consumedAt = -Infinity;
  /** When the partial frame began, or reading was resumed. */
  #frameAt = 0;
  #hasClientEnded = false;
  /** Set once a write has shown that the client has closed its socket. It resolves when the connection closes. */
  #reset: Promise<void> | undefined;
  #closed = false;

  /** @param acceptedAt when the TCP connection was accepted, by the monotonic clock, plus its wait for a handshake @internal */
  constructor(socket: InPlaceSocket, host: ConnectionHost, acceptedAt: number, certificate?: X509Certificate) {
    this.environment = host.environment;
    this.#readAt = host.environment.monotonic();
    this.listener = host.name;
    this.remote = { host: socket.remoteAddress ?? '', port: socket.remotePort ?? 0 };
    this.local = { host: socket.localAddress ?? '', port: socket.localPort ?? 0 };
    this.certificate = certificate;
    this.#socket = socket;
    this.#host = host;
    this.#acceptedAt = acceptedAt;
    this.#pacer = new Pacer(host.environment, host.counters);
    this.#account = { pool: host.charged, pacer: this.#pacer, counters: host.counters, bytes: 0 };
    this.#login = new ClientLogin(host, this.remote.host, certificate, {
      onLoggedIn: () => host.preLogin.set(this, 0),
      onRefused: (error) => host.onAuthenticationFailed(this, error),
      onError: (error) => this.abort(error),
    });
    this.#output = new Output(socket, host.output, host.unsentBodies, host.environment, () => this.#onSent());
    this.quota = new ClientQuota(host.meters, this, host.counters, () => this.#throttle('produce'));
    this.#handler = host.protocol.accept(this);
    socket.nextRead = () =>
      this.#unread.length === 0 && !this.#tunnel && !this.#ahead ? this.#partial?.room : undefined;
    socket.on('data', (chunk: Buffer) => this.#onData(chunk));
    // Frames that arrived before the client closed its side are still handled, even if reading is paused at that moment.
    socket.allowHalfOpen = true;
    socket.once('end', () => this.#onEnd());
    // Errors are handled by the 'close' event that follows.
    socket.on('error', () => {});
    readPastReset(socket, () => this.#onReset());
    socket.once('close', () => {
      this.close();
      this.#output.discard();
    });
  }

  /** True after a login, and from the start for a client with a certificate or on a listener that admits anonymous clients. */
  get isAuthenticated(): boolean {
    return this.#login.isAuthenticated;
  }

  /** The name that the client has logged in with. */
  get user(): string | undefined {
    return this.#login.user;
  }

  /** The time until the client's token expires, and the connection with it. Infinity without a token. @internal */
  get loginMsLeft(): number {
    return this.#login.msLeft;
  }

  /** The client's identity, as shown to operators. */
  get identity(): ClientIdentity {
    const commonName = /^CN=(.*)$/m.exec(this.certificate?.subject ?? '')?.[1];
    return {
      listener: this.#host.protocol.name,
      address: `${this.remote.host}:${this.remote.port}`,
      user: this.user ?? (commonName === undefined ? null : `CN:${commonName}`),
      // The round trip through UTF-8 replaces a lone surrogate, which could not be sent to another node.
      name: Buffer.from(this.name.slice(0, SHOWN_NAME_LENGTH)).toString(),
    };
  }

  /** The client's access rights. They allow nothing before authentication, and a login replaces them. */
  get access(): ClientAccess {
    return this.#login.access;
  }

  /** The SASL mechanisms on offer; none if the listener has no users and accepts no tokens. */
  get mechanisms(): readonly string[] {
    return this.#host.authenticator.mechanisms;
  }

  /** Whether `onClose` has been called. */
  get closed(): boolean {
    return this.#closed;
  }

  /** Whether either side has ended the connection, even if frames that came before the end are still being handled. @internal */
  get isAbandoned(): boolean {
    return this.#closed || this.#hasClientEnded || this.#reset !== undefined || hasEnded(this.#socket);
  }

  /**
   * The origin of a request that arrives now. This is the listeners' one rule for a request whose client has left: see `RequestKind`.
   * @param client for a protocol whose clients can give up a single request, and keep the connection
   * @internal
   */
  originOfRequest(kind: RequestKind, client: Origin = this): Origin {
    if (kind === 'adds') return NO_CLIENT;
    const mayLeaveEarly = kind === 'ordered' || this.#host.protocol.clientsLeaveEarly === true;
    return mayLeaveEarly ? new HeldUpOrigin(client, this.environment, this.#host.freezes) : client;
  }

  /** Resolves unless the request's client has given up. @throws VarveError CHANGE_FAILED @internal */
  requireAwaited(origin: Origin = this): Promise<void> {
    return requireAwaited(this.environment, origin);
  }

  /** Like `origin.isAbandoned`, but first lets the event loop read the socket, whose closing a frozen process has not seen yet. @internal */
  async hasGivenUp(origin: Origin): Promise<boolean> {
    if (origin.isHeldUp ?? true) await whenSocketsRead(this.environment);
    return origin.isAbandoned;
  }

  /** Whether the connection has room for more output. Check it before building a large response or pushing a message. */
  get writable(): boolean {
    return this.#output.writable;
  }

  /** Resolves when the socket takes more output, or closes. */
  whenWritable(): Promise<void> {
    return this.#output.whenWritable();
  }

  /** Whether the connection is `writable`, and the client's quota allows another message. */
  get mayDeliver(): boolean {
    return this.#output.writable && this.quota.waitMs('consume') === 0 && (this.#reset === undefined || this.#closed);
  }

  /** Resolves when `mayDeliver` is true, or the socket closes. */
  async whenMayDeliver(): Promise<void> {
    while (!this.mayDeliver) {
      await (this.writable ? this.quota.whenDue('consume') : this.whenWritable());
      await this.#reset;
    }
  }

  /** Whether a quota has stopped reading from the socket. Heartbeats must not count as missed meanwhile. */
  get isThrottled(): boolean {
    return this.#isThrottled;
  }

  /**
   * The memory budget for state that outlives a request, such as an open transaction: `charge` and `release` it. It ends with the
   * connection.
   */
  get retained(): RequestBudget {
    this.#retained ??= new RequestBudget(
      { ...this.#account, pool: this.#host.retained, bytes: 0 },
      MAX_REQUEST_BYTES * (this.#host.protocol.memoryFactor ?? 1),
    );
    if (this.#closed) this.#retained.end();
    return this.#retained;
  }

  /** Serves a request that the handler has assembled from several frames. It counts as an unanswered frame until `answer` settles. */
  serve(bytes: number, answer: (budget: RequestBudget) => Promise<unknown>): void {
    const budget = new RequestBudget(this.#account);
    this.#pacer.add(FRAME_STEPS);
    this.#holdUntil(answer(budget), bytes, budget);
  }

  /** Like `RequestBudget.pace`, for work outside a request, such as deliveries. */
  pace(steps: number): Promise<void> | undefined {
    return this.#pacer.pace(steps);
  }

  /** Begins an exchange that logs the client in. */
  sasl(mechanism: string): SaslExchange {
    return this.#login.sasl(mechanism);
  }

  /** Logs in with a password, or with a token in its place, which then names the `user`. @throws VarveError AUTHENTICATION_FAILED */
  login(user: string, password: string): Promise<void> {
    return this.#login.withPassword(user, password);
  }

  /** Whether the listener accepts tokens, and the text has the form of a token. @internal */
  isToken(text: string | undefined): text is string {
    return text !== undefined && this.#host.authenticator.isToken(text);
  }

  /**
   * Logs in with a token, or renews such a login.
   * @returns undefined if the token is the one in use
   * @throws VarveError AUTHENTICATION_FAILED
   * @internal
   */
  loginWithToken(token: string): Promise<void> | undefined {
    return this.#login.withToken(token);
  }

  /** Logs in with a proof that needs the user's secret itself. @throws VarveError AUTHENTICATION_FAILED */
  loginWithSecret(user: string, isSignedWith: (secret: string) => boolean): void {
    this.#login.withSecret(user, isSignedWith);
  }

  /**
   * Sends the buffers without copying them: they must not change afterwards. A string is sent as Latin-1.
   * A buffer of 64 KiB or more that many connections send counts once towards the listener's memory.
   */
  write(bytes: Buffer | string | readonly Buffer[]): void {
    if (this.#closed) return;
    const unsentBytes = this.#output.bytes;
    const { protocol, options } = this.#host;
    if (unsentBytes > MAX_UNSENT_BYTES * (protocol.memoryFactor ?? 1) && unsentBytes > 4 * options.maxConnectionBytes) {
      // The close is deferred, to avoid re-entering the handler.
      queueMicrotask(() => this.close(new VarveError('OVERLOADED', `the client has not read ${unsentBytes} bytes`)));
      this.#output.discard();
      this.#socket.destroy();
    } else if (this.#tunnel) this.#tunnel.send(bytes);
    else if (typeof bytes === 'string') this.#output.addText(bytes);
    else if (Buffer.isBuffer(bytes)) this.#output.add(bytes);
    else for (const buffer of bytes) this.#output.add(buffer);
  }

  /**
   * Writes a response after those of all earlier calls, whichever is ready first. Return the result from `onFrame`, so that the frame
   * counts until then. A response that rejects closes the connection when its turn comes.
   * @returns a promise that resolves when its turn is over, and never rejects
   */
  reply(response: Buffer | string | Promise<Buffer | string>): Promise<void> {
    this.#lastReply = this.#replyAfter(this.#lastReply, response);
    return this.#lastReply;
  }

  async #replyAfter(
    previous: Promise<void> | undefined,
    response: Buffer | string | Promise<Buffer | string>,
  ): Promise<void> {
    const input = this.#input;
    let heldBytes = 0;
    this.#dueReplies++;
    try {
      const bytes = await response;
      if (typeof bytes !== 'string' && !Buffer.isBuffer(bytes))
        throw new VarveError('INVALID_ARGUMENT', `a reply must be a Buffer or a string, not ${typeof bytes}`);
      heldBytes = bytes.length;
      this.#unansweredBytes += heldBytes;
      input.add(heldBytes);
      await previous;
      if (!this.writable) await this.whenWritable();
      this.write(bytes);
    } catch (error) {
      await previous;
      this.close(error);
    }
    this.#dueReplies--;
    this.#unansweredBytes -= heldBytes;
    input.release(heldBytes);
    this.#deliver();
  }

  /** Writes a body whose frames are built as the socket takes them, after a `write` of its header. Not for WebSocket. @internal */
  writeFramed(body: FramedBody): void {
    if (!this.#closed) this.#output.addBody(body);
  }

  /** Calls `done` when the socket has taken all that was written so far, if it ever does. */
  afterSent(done: () => void): void {
    this.#output.afterSent(done);
  }

  /** Stops delivering frames until every `pause` has had its `resume`. */
  pause(): void {
    this.#pauses++;
  }

  /** Ends one `pause`. */
  resume(): void {
    this.#pauses--;
    this.#deliver();
  }

  /** Ends the connection after what has been written. @param reason an error, or what the client did wrong; it is logged */
  close(reason?: unknown): void {
    if (this.#closed) return;
    this.#closed = true;
    this.#unread = EMPTY;
    this.#ahead = undefined;
    this.#tunnel?.close();
    this.#retained?.end();
    this.quota.close();
    this.#login.close();
    this.#host.preLogin.set(this, 0);
    // A pooled buffer is not returned to its pool, since the socket may still read into it.
    this.#partial?.release();
    this.#partial?.settle();
    this.#partial = undefined;
    if (reason !== undefined) this.#host.onError(this, reason);
    if (this.#reset !== undefined) this.#socket.destroy();
    if (!this.#socket.destroyed) {
      // Closing a socket with unread bytes resets it, and the client may then miss the last response.
      this.#socket.resume();
      if (this.#output.bytes === 0) this.#socket.end();
      const linger = this.environment.after(LINGER_MS, () => this.#socket.destroy());
      this.#socket.once('close', () => this.environment.cancel(linger));
    }
    try {
      this.#handler.onClose();
    } catch (error) {
      this.#host.onError(this, error);
    }
  }

  /** Like `close`, but the protocol first tells the client the reason. @internal */
  abort(reason: unknown): void {
    // `onOversized` has told the client of a frame that is too large.
    const isTold = reason instanceof VarveError && !['FRAME_TOO_LARGE', 'INVARIANT_BROKEN'].includes(reason.code);
    try {
      if (isTold && !this.#closed) this.#handler.onAbort?.(reason);
      this.close(reason);
    } catch (error) {
      this.close(error);
    }
  }

  /** Logs and counts the refusal of a client whose connection stays open. @internal */
  reportRefusal(reason: unknown): void {
    this.#host.onError(this, reason);
  }

  /** Closes the connection with the protocol's shutdown message. Called by the listener. @internal */
  shutDown(): void {
    try {
      if (!this.#closed) this.#handler.onShutdown?.();
      this.close();
    } catch (error) {
      this.close(error);
    }
  }

  /** For the listener: closes the connection if a deadline has passed, its user has been removed, or its token has expired. @internal */
  enforceDeadlines(now: number): void {
    const { options, protocol, output, freezes } = this.#host;
    const timeOut = (what: string): void => this.abort(new VarveError('TIMEOUT', what));
    const idleMs = protocol.idleMs || Number.POSITIVE_INFINITY;
    const patienceMs = (budget: Budget): number =>
      budget.isOverdrawn ? STALL_MS.overdrawn : budget.isExhausted ? STALL_MS.exhausted : idleMs;
    const silentMs = this.#isReading ? now - this.#readAt : 0;
    const frameMs = this.#isReading ? now - this.#frameAt : 0;
    const unsentMs = now - this.#output.progressAt;
    // The frames of a client that has left are given up only if they are stuck, and not because the node is slow or was frozen.
    const stuckMs = now - Math.max(this.#readAt, this.#consumedAt, freezes.wokeAt);
    const isIdle = (ms: number): boolean =>
      this.#unansweredBytes === 0 && Math.min(silentMs, unsentMs, now - this.quota.waitsUntil) > ms;
    const loginEnd = this.#login.whyEnded(protocol.renewsLate === true && !isIdle(RENEWAL_MS));

    if (this.#hasGivenUpLogin) {
      this.close();
    } else if (
      !this.isAuthenticated &&
      now - this.#acceptedAt - this.#login.waitedMs > options.authenticationTimeoutMs
    ) {
      timeOut(`not authenticated within ${options.authenticationTimeoutMs} ms`);
    } else if (loginEnd !== undefined) {
      this.abort(new VarveError('AUTHENTICATION_FAILED', loginEnd));
    } else if (
      this.#partial !== undefined &&
      (frameMs > options.frameTimeoutMs || silentMs > patienceMs(this.#input))
    ) {
      timeOut('the client did not finish a frame in time');
    } else if (this.#tunnel?.heldBytes && Math.min(frameMs, now - this.#tunnel.heldSince) > options.frameTimeoutMs) {
      timeOut('the client did not finish a WebSocket message in time');
    } else if (this.#output.bytes > 0 && unsentMs > patienceMs(output)) {
      timeOut('the client stopped reading');
    } else if (isIdle(idleMs)) {
      this.close();
    } else if (this.#hasClientEnded && this.#dueReplies > 0 && Math.min(stuckMs, unsentMs) > HALF_OPEN_MS) {
      this.close();
    } else if (this.#reset !== undefined && stuckMs > HALF_OPEN_MS) {
      this.close();
    } else if (this.#seeksRenewal) this.#deliver();
  }

  get #hasGivenUpLogin(): boolean {
    return this.#hasClientEnded && this.#unread.length === 0 && this.#login.waitingMs > HALF_OPEN_LOGIN_MS;
  }

  get #input(): Budget {
    return this.isAuthenticated ? this.#host.input : this.#host.preLoginInput;
  }

  #onSent(): void {
    if (!this.#closed) this.#deliver();
    else if (this.#output.bytes === 0) this.#socket.end();
  }

  #onData(received: Buffer): void {
    if (this.#closed) return;
    this.#readAt = this.environment.monotonic();
    if (this.#tunnel === undefined) this.#tunnel = this.#tunnelFor(received);
    const chunk = this.#tunnel === null ? received : this.#tunnel.receive(received, this.#readAt);
    if (this.#closed) return;
    try {
      if (this.#ahead === undefined) this.#append(chunk);
      else this.#ahead.add(chunk);
    } catch (error) {
      this.abort(error);
    }
    this.#deliver();
  }

  #append(chunk: Buffer): void {
    if (chunk.length > 0) this.#unread = this.#unread.length === 0 ? chunk : Buffer.concat([this.#unread, chunk]);
  }

  /** Whether only a quota stops the reading, while the token is about to expire and its renewal may be in the unread input. */
  get #seeksRenewal(): boolean {
    if (!this.#isThrottled || this.#handler.renewalScanner === undefined || this.#closed) return false;
    const hasRoom = (this.#ahead?.bytes ?? 0) < this.#host.options.maxConnectionBytes;
    return hasRoom && this.#pauses === 1 && this.#partial === undefined && this.#login.msLeft < READ_AHEAD_MS;
  }

  #beginReadAhead(): void {
    const scan = this.#handler.renewalScanner!();
    this.#ahead = new ReadAhead(this.retained, scan);
    scan(this.#unread);
  }

  /** Moves the next chunk that was read ahead to the unread bytes. @returns false if there is none, or it has to wait */
  #takeAhead(): boolean {
    if (this.#ahead === undefined || !this.#mayRead()) return false;
    const chunk = this.#ahead.take();
    if (chunk === undefined) this.#ahead = undefined;
    else this.#append(chunk);
    return chunk !== undefined;
  }

  /** What the client sent before it closed is still served. It gets no further message, since nothing reaches it. */
  #onReset(): void {
    if (this.#closed) return void this.#socket.destroy();
    this.#reset = new Promise((resolve) => this.#socket.once('close', () => resolve()));
    this.#output.discard();
    this.#deliver();
  }

  #onEnd(): void {
    this.#hasClientEnded = true;
    if (this.#hasGivenUpLogin) this.close();
    else this.#deliver();
  }

  #tunnelFor(first: Buffer): WebSocketTunnel | null {
    const { webSocket, maxFrameBytes } = this.#host.protocol;
    if (webSocket === undefined || !isHttpRequest(first)) return null;
    return new WebSocketTunnel(webSocket, maxFrameBytes, {
      send: (bytes) => this.#output.add(bytes),
      onEnd: () => this.#onEnd(),
      close: (reason) => this.close(reason),
    });
  }

  /** Charges for a WebSocket message, which is buffered whole before it is split. @throws VarveError FRAME_TOO_LARGE, OVERLOADED */
  #chargeTunnel({ heldBytes }: WebSocketTunnel): void {
    if (!this.isAuthenticated && heldBytes > 2 * SMALL_FRAME_BYTES) throw this.#oversized(heldBytes, SMALL_FRAME_BYTES);
    const more = heldBytes + this.#unread.length - this.#tunnelBytes;
    this.#tunnelBytes += more;
    if (more > 0) this.retained.charge(more, 'a WebSocket message');
    else if (more < 0) this.retained.release(-more);
  }

  #mayRead(): boolean {
    if (this.#closed || this.#pauses > 0 || this.#partial?.isWaiting) return false;
    // A frame whose memory is already reserved is read to the end, so that the memory is released.
    if (this.#partial !== undefined) return true;
    const input = this.#input;
    const limit = this.isAuthenticated ? this.#host.options.maxConnectionBytes : SMALL_FRAME_BYTES;
    if (this.#unansweredBytes + this.#account.bytes >= limit || this.#output.bytes >= limit) return false;
    return this.#unansweredBytes === 0 || !input.isExhausted || input.spares(this.#unansweredBytes);
  }

  #deliver(): void {
    if (this.#isDelivering) return;
    this.#isDelivering = true;
    try {
      do this.#consumeUnread();
      while (this.#takeAhead());
      if (this.#ahead === undefined && this.#seeksRenewal) this.#beginReadAhead();
      if (this.#tunnel && !this.#closed) this.#chargeTunnel(this.#tunnel);
    } catch (error) {
      this.abort(error);
    }
    this.#isDelivering = false;
    if (!this.isAuthenticated && !this.#closed) {
      const inputBytes = this.#unread.length + (this.#partial?.takenBytes ?? 0) + this.#unansweredBytes;
      this.#host.preLogin.set(this, inputBytes + (this.#tunnel?.heldBytes ?? 0) + this.#output.bytes);
    }
    const mayRead = this.#mayRead();
    const isServed =
      this.#pauses === 0 && this.#dueReplies === 0 && (mayRead || (this.#unread.length === 0 && !this.#ahead?.bytes));
    if (this.#hasClientEnded && isServed) this.close();
    const reads = mayRead || this.#seeksRenewal;
    if (this.#closed || reads === this.#isReading) return;
    this.#isReading = reads;
    this.#readAt = this.environment.monotonic();
    this.#frameAt = this.#readAt;
    if (reads) this.#socket.resume();
    else this.#socket.pause();
  }

  #consumeUnread(): void {
    for (let at = 0, hasMore = true; hasMore && this.#unread.length > 0 && this.#mayRead() && this.#hasSlice(); ) {
      if (this.quota.isActive && !this.#hasQuota()) break;
      const from = at || this.environment.monotonic();
      hasMore = this.#consume();
      at = this.environment.monotonic();
      this.#pacer.addTime(at - from);
      if (hasMore) this.#consumedAt = at;
    }
  }

  #hasSlice(): boolean {
    if (!this.#pacer.isSpent) return true;
    this.pause();
    void this.#pacer.nextSlice().then(() => this.resume());
    return false;
  }

  /** A frame waits for its quota before it reserves memory, which other clients may need meanwhile. */
  #hasQuota(): boolean {
    const kind =
      this.#partial === undefined && this.isAuthenticated ? this.#handler.quotaOf?.(this.#unread) : undefined;
    if (kind === undefined || this.quota.waitMs(kind) === 0) return true;
    this.#throttle(kind);
    return false;
  }

  #throttle(kind: QuotaKind): void {
    if (this.#isThrottled) return;
    this.#isThrottled = true;
    this.pause();
    void this.quota.whenDue(kind).then(() => {
      this.#isThrottled = false;
      this.resume();
    });
  }

  /** Dispatches one frame from the unread bytes, or adds them to a partial frame. @returns false if too few to tell a frame's length */
  #consume(): boolean {
    const unread = this.#unread;
    if (this.#partial !== undefined) return this.#fill(this.#partial);
    const bytes = this.#measure(unread, this.#frameLimit);
    if (bytes === 0 && unread.length <= SMALL_FRAME_BYTES) return false;
    if (bytes > 0 && bytes <= unread.length) {
      this.#unread = bytes === unread.length ? EMPTY : unread.subarray(bytes);
      this.#dispatch(unread.subarray(0, bytes));
    } else this.#beginFrame(bytes);
    return true;
  }

  get #frameLimit(): number {
    const { maxFrameBytes, signsFrames } = this.#host.protocol;
    return this.isAuthenticated || signsFrames ? maxFrameBytes : Math.min(maxFrameBytes, SMALL_FRAME_BYTES);
  }

  /** @returns the frame's length, like `FrameHandler.frameBytes` @throws VarveError PROTOCOL_ERROR, FRAME_TOO_LARGE */
  #measure(head: Buffer, limit: number): number {
    const bytes = this.#handler.frameBytes(head);
    if (!(bytes >= 0)) throw new VarveError('PROTOCOL_ERROR', 'a frame has no valid length');
    const leastBytes = isLength(bytes) ? bytes : head.length + 1;
    if (leastBytes > limit) throw this.#oversized(leastBytes, limit);
    return bytes;
  }

  #beginFrame(frameBytes: number): void {
    const { frameMemory, advances } = this.#host;
    const bytes = isLength(frameBytes) ? frameBytes : this.#frameLimit;
    const isBorrowed =
      bytes >= BORROWED_BYTES.min && bytes <= BORROWED_BYTES.max && this.#handler.borrows?.(this.#unread);
    const partial = new PartialFrame(bytes, this.#input, isBorrowed ? frameMemory : undefined, this.#onRoom);
    partial.frameBytes = frameBytes;
    partial.searchedBytes = this.#unread.length;
    if (isLength(frameBytes) && this.isAuthenticated) partial.advance(advances);
    this.#partial = partial;
    this.#frameAt = this.environment.monotonic();
  }

  #fill(partial: PartialFrame): true {
    const copied = partial.fill(this.#unread, this.#unansweredBytes);
    this.#unread = copied === this.#unread.length ? EMPTY : this.#unread.subarray(copied);
    const { filledBytes, maxBytes, searchedBytes } = partial;
    if (partial.frameBytes === UNTIL_NUL) {
      partial.frameBytes = partial.filled.indexOf(0, searchedBytes) + 1 || UNTIL_NUL;
      if (partial.frameBytes === UNTIL_NUL && filledBytes === maxBytes) throw this.#oversized(maxBytes + 1, maxBytes);
    } else if (partial.frameBytes === 0 && filledBytes > searchedBytes) {
      partial.frameBytes = this.#measure(partial.filled, maxBytes);
    }
    partial.searchedBytes = Math.max(searchedBytes, filledBytes);
    const end = partial.frameBytes;
    if (end === 0 || end > filledBytes || this.#closed) return true;
    if (end < filledBytes) this.#unread = Buffer.concat([partial.filled.subarray(end), this.#unread]);
    this.#partial = undefined;
    this.#dispatch(partial.filled.subarray(0, end), partial);
    return true;
  }

  #oversized(bytes: number, limit: number): VarveError {
    this.#handler.onOversized?.(bytes);
    return new VarveError('FRAME_TOO_LARGE', `a frame of ${bytes} bytes exceeds the limit of ${limit}`);
  }

  /** Delivery is deferred, so that it does not run inside another connection's call. */
  readonly #onRoom = (): void => queueMicrotask(() => this.#deliver());

  #dispatch(frame: Buffer, partial?: PartialFrame): void {
    const budget = new RequestBudget(this.#account);
    let answered: unknown;
    this.#pacer.add(FRAME_STEPS);
    try {
      answered = this.#handler.onFrame(frame, budget);
      if (answered instanceof Promise) this.#holdUntil(answered, frame.length, budget, partial);
      else if (partial?.borrowed !== undefined) this.#host.frameMemory.give(partial.borrowed);
    } finally {
      partial?.release();
      if (!(answered instanceof Promise)) {
        budget.end();
        partial?.settle();
      }
    }
  }

  #holdUntil(answered: Promise<unknown>, frameBytes: number, budget: RequestBudget, partial?: PartialFrame): void {
    const input = this.#input;
    const bytes = frameBytes + FRAME_OVERHEAD_BYTES;
    const release = (): void => {
      this.#unansweredBytes -= bytes;
      input.release(bytes);
      partial?.settle();
      budget.end();
      this.#deliver();
    };
    this.#unansweredBytes += bytes;
    input.add(bytes);
    const onAnswered = (): void => {
      if (partial?.borrowed !== undefined) this.#host.frameMemory.give(partial.borrowed);
      release();
    };
    answered.then(onAnswered, (error: unknown) => {
      this.close(error);
      release();
    });
  }
}
