/**
 * One end of a simulated connection, which replaces node:net's Socket for src/rpc. The simulated kernel buffers up to
 * WINDOW_BYTES that the peer has not read; further data waits in the process (`writableLength`).
 */
import { crc32c } from '../../src/disk/addon.js';
import type { ByteStream } from '../../src/rpc/transport.js';
import type { Prng } from '../../harness/prng.js';
import { EventKind, type EventLoop, type SimEvent } from './event-loop.js';
import type { SimProcess } from './sim-process.js';

const WINDOW_BYTES = 1024 * 1024;
/** Probability that a write arrives in two pieces. */
const SPLIT = 0.05;
/** On a narrow link, a write arrives in pieces of this size. */
const PIECE_BYTES = 2048;

/** The part of a link that a stream uses. */
interface Carrier {
  readonly mtu: number;
  readonly narrowBytesPerMs: number | undefined;
  carry(bytes: number, arrive: () => void, waitMs?: number): void;
}

type WriteCallback = (error?: Error | null) => void;
type Packet = Buffer | 'end' | 'reset';
type StreamEvent = 'connect' | 'data' | 'drain' | 'end' | 'error' | 'close' | 'timeout';
// biome-ignore lint/suspicious/noExplicitAny: each event has its own argument
type Listener = (argument?: any) => void;

const NO_BYTES = Buffer.alloc(0);

export class SimStream implements ByteStream {
  readonly process: SimProcess;
  readonly remoteAddress: string;
  readonly remotePort: number;
  timeout = 0;
  /** The local port, which brokers put into message ids. */
  localPort = 0;
  bytesRead = 0;
  bytesWritten = 0;
  /** Like `Link.mtu`, for this connection alone. */
  mtu = Number.POSITIVE_INFINITY;

  readonly #loop: EventLoop;
  readonly #all: Set<SimStream>;
  readonly #listeners = new Map<StreamEvent, Listener[]>();
  #peer: SimStream | undefined;
  #link: Carrier | undefined;
  #random: Prng | undefined;
  /** Packets in transit. */
  #sent: Packet[] = [];
  /** Packets received but not yet read. */
  #arrived: Packet[] = [];
  /** Bytes sent that the peer has not read yet. */
  #unreadBytes = 0;
  #wasFull = false;
  /** Nothing that this end sends arrives any more, not even its end. */
  #isStuck = false;
  /** When a narrow link will have taken what was sent. */
  #busyUntil = 0;
  #corked: Buffer[] | undefined;
  #whenTaken: WriteCallback[] = [];
  #isReadingPaused = false;
  #isDestroyed = false;
  #hasEnded = false;
  /** The process or machine is gone, so incoming data is answered with a reset. */
  #isForgotten = false;
  #idleTimer: SimEvent | undefined;
  #lastHeardAt = 0;

  constructor(loop: EventLoop, all: Set<SimStream>, process: SimProcess, remoteAddress: string, remotePort: number) {
    this.#loop = loop;
    this.#all = all;
    this.process = process;
    this.remoteAddress = remoteAddress;
    this.remotePort = remotePort;
    all.add(this);
    process.onDeath.push(this.#onDeath);
  }

  /** Connects this end to the accepted one. */
  join(accepted: SimStream, there: Carrier, back: Carrier, random: Prng): void {
    this.#peer = accepted;
    this.#link = there;
    this.#random = random;
    accepted.localPort = this.remotePort;
    accepted.#peer = this;
    accepted.#link = back;
    accepted.#random = random;
  }

  /** Called when the peer has accepted the connection. */
  connected(): void {
    if (this.#isDestroyed || this.#isForgotten) this.#sendNow('reset');
    else this.#later(() => this.#emit('connect'));
  }

  fail(code: string): void {
    this.#later(() => this.#failNow(code));
  }

  /** Called when the machine loses power. */
  forget(): void {
    this.#isForgotten = true;
    this.#sent = [];
    this.#drop();
  }

  /** Resets both ends, as a middlebox would. */
  reset(): void {
    this.#peer?.fail('ECONNRESET');
    this.fail('ECONNRESET');
  }

  get writableLength(): number {
    return Math.max(0, this.#unreadBytes - WINDOW_BYTES);
  }

  get localAddress(): string {
    return this.process.machine.host;
  }

  /** Imitates the private field of a real socket, which shows that the peer has closed even while a paused socket has not emitted 'end'. */
  get _readableState(): { readonly ended: boolean } {
    return { ended: this.#arrived.at(-1) === 'end' };
  }

  get destroyed(): boolean {
    return this.#isDestroyed;
  }

  on(event: StreamEvent, listener: Listener): this {
    const listeners = this.#listeners.get(event);
    if (listeners === undefined) this.#listeners.set(event, [listener]);
    else listeners.push(listener);
    return this;
  }

  once(event: StreamEvent, listener: Listener): this {
    const once: Listener = (argument) => {
      this.off(event, listener);
      listener(argument);
    };
    onceOf.set(listener, once);
    return this.on(event, once);
  }

  off(event: StreamEvent, listener: Listener): this {
    const listeners = this.#listeners.get(event) ?? [];
    const rest = listeners.filter((each) => each !== listener && each !== onceOf.get(listener));
    this.#listeners.set(event, rest);
    return this;
  }

  setNoDelay(): void {}

  setKeepAlive(): void {}

  setTimeout(ms: number): void {
    this.timeout = ms;
    this.#lastHeardAt = this.#loop.now;
    if (this.#idleTimer !== undefined) this.#idleTimer.isCancelled = true;
    this.#idleTimer = undefined;
    if (ms > 0) this.#watch(ms);
  }

  cork(): void {
    this.#corked ??= [];
  }

  uncork(): void {
    const buffers = this.#corked;
    this.#corked = undefined;
    if (buffers !== undefined && buffers.length > 0) this.#send(buffers);
  }

  write(data: Buffer | string, encoding?: BufferEncoding | WriteCallback, callback?: WriteCallback): boolean {
    const bytes = typeof data === 'string' ? Buffer.from(data, encoding as BufferEncoding) : data;
    const done = typeof encoding === 'function' ? encoding : callback;
    this.bytesWritten += bytes.length;
    if (done !== undefined) this.#whenTaken.push(done);
    if (this.#corked !== undefined) this.#corked.push(bytes);
    else this.#send([bytes]);
    return this.writableLength === 0;
  }

  pause(): void {
    this.#isReadingPaused = true;
  }

  resume(): void {
    if (!this.#isReadingPaused) return;
    this.#isReadingPaused = false;
    if (this.#arrived.length > 0) this.#later(() => this.#read());
  }

  end(): void {
    if (this.#hasEnded || this.#isDestroyed) return;
    this.#hasEnded = true;
    this.#sendNow('end');
  }

  destroy(): void {
    if (this.#isDestroyed) return;
    // Closing with unread data makes the kernel reset the connection.
    this.#sendNow(this.#arrived.length > 0 ? 'reset' : 'end');
    this.#later(() => this.#emit('close'));
    this.#drop();
  }

  #send(buffers: readonly Buffer[]): void {
    if (this.#isDestroyed || this.#hasEnded) return;
    const bytes = Buffer.concat(buffers);
    this.#lastHeardAt = this.#loop.now;
    this.#unreadBytes += bytes.length;
    const { mtu, narrowBytesPerMs } = this.#link!;
    this.#isStuck ||= bytes.length > Math.min(mtu, this.mtu);
    if (narrowBytesPerMs !== undefined) {
      for (let at = 0; at < bytes.length; at += PIECE_BYTES) {
        const piece = Buffer.from(bytes.subarray(at, at + PIECE_BYTES));
        this.#busyUntil = Math.max(this.#busyUntil, this.#loop.now) + piece.length / narrowBytesPerMs;
        this.#sendNow(piece, this.#busyUntil - this.#loop.now);
      }
    } else if (bytes.length > 1 && this.#random!.chance(SPLIT)) {
      const at = 1 + this.#random!.below(bytes.length - 1);
      this.#sendNow(bytes.subarray(0, at));
      this.#sendNow(Buffer.from(bytes.subarray(at)));
    } else {
      this.#sendNow(bytes);
    }
    if (this.writableLength > 0) this.#wasFull = true;
    else this.#tellTaken();
  }

  #tellTaken(): void {
    for (const done of this.#whenTaken.splice(0)) this.#later(() => done());
  }

  #sendNow(packet: Packet, waitMs = 0): void {
    const peer = this.#peer;
    if (peer === undefined || this.#isStuck) return;
    this.#sent.push(packet);
    const arrive = (): void => {
      const next = this.#sent.shift();
      if (next !== undefined) peer.#arrive(next);
    };
    this.#link!.carry(packet instanceof Buffer ? packet.length : 0, arrive, waitMs);
  }

  /** Called when the peer has read bytes. */
  #taken(bytes: number): void {
    this.#unreadBytes -= bytes;
    if (!this.#wasFull || this.writableLength > 0) return;
    this.#wasFull = false;
    this.#tellTaken();
    this.#later(() => this.#emit('drain'));
  }

  #arrive(packet: Packet): void {
    this.#loop.trace.mix(packet instanceof Buffer ? crc32c(packet, 0, packet.length) : packet.length);
    if (this.#isForgotten || this.#isDestroyed) {
      // Data for a closed connection is answered with a reset.
      if (packet instanceof Buffer) this.#sendNow('reset');
      return;
    }
    this.#arrived.push(packet);
    if (this.#isReadingPaused && packet !== 'reset') return;
    if (this.process.isPaused) {
      this.#later(() => this.#read());
      return;
    }
    this.#loop.current = this.process;
    this.#read();
  }

  #read(): void {
    while (this.#arrived.length > 0 && !this.#isDestroyed) {
      if (this.#arrived.at(-1) === 'reset') {
        this.#arrived = [];
        this.#failNow('ECONNRESET');
        return;
      }
      if (this.#isReadingPaused) return;
      const packet = this.#arrived.shift()!;
      this.#lastHeardAt = this.#loop.now;
      if (packet instanceof Buffer) {
        this.#peer!.#taken(packet.length);
        this.bytesRead += packet.length;
        this.#emit('data', packet);
      } else {
        this.#emit('end');
      }
    }
  }

  readonly #onDeath = (): void => {
    if (this.#isForgotten || this.#isDestroyed) return;
    this.#sendNow(this.#arrived.length > 0 ? 'reset' : 'end');
    this.#isForgotten = true;
    this.#drop();
  };

  #failNow(code: string): void {
    if (this.#isDestroyed) return;
    const text = `${code}: the simulated connection to ${this.remoteAddress}:${this.remotePort}`;
    this.#emit('error', Object.assign(new Error(text), { code }));
    // A listener may have destroyed the stream.
    if (this.#isDestroyed) return;
    this.#drop();
    this.#emit('close');
  }

  #drop(): void {
    this.#isDestroyed = true;
    this.#arrived = [];
    this.#all.delete(this);
    if (this.#idleTimer !== undefined) this.#idleTimer.isCancelled = true;
    const { onDeath } = this.process;
    const at = onDeath.indexOf(this.#onDeath);
    if (at >= 0) onDeath.splice(at, 1);
  }

  #watch(ms: number): void {
    this.#idleTimer = this.#loop.schedule(ms, EventKind.Timer, this.process, () => {
      const quietMs = this.#loop.now - this.#lastHeardAt;
      if (quietMs >= this.timeout) this.#emit('timeout');
      if (!this.#isDestroyed) this.#watch(quietMs >= this.timeout ? this.timeout : this.timeout - quietMs);
    });
  }

  #later(task: () => void): void {
    this.#loop.schedule(0, EventKind.Network, this.process, task);
  }

  #emit(event: StreamEvent, argument: unknown = NO_BYTES): void {
    for (const listener of this.#listeners.get(event) ?? []) listener(argument);
  }
}

const onceOf = new WeakMap<Listener, Listener>();
