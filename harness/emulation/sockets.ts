/**
 * Puts the TCP and TLS sockets of this process behind an emulated network interface, by wrapping the stream methods of `Socket`. That
 * covers the node's transport and the brokers' listeners alike.
 *
 * All connections share the bandwidth of each direction. The side that accepted a connection adds its whole round trip to what it
 * sends, so clients need no emulation, and an exchange costs one timer. TCP and TLS handshakes are not delayed.
 */
import { Socket } from 'node:net';
import { Readable } from 'node:stream';
import { BatchBuffers } from '../../src/record/batch-buffers.js';
import type { Clock } from './alarm-clock.js';
import type { Limits } from './limits.js';
import { type Flow, Link, TURN_BYTES } from './link.js';

/** Linux's largest send buffer by default (tcp_wmem). */
const BUFFER_BYTES = 4 * 2 ** 20;

type Done = (error?: Error | null) => void;
type Chunks = { chunk: Buffer | string; encoding: BufferEncoding }[];

const { connect, push, _write, _writev, _final, _destroy } = Socket.prototype;

/** Buffers are pooled, since fresh memory for every write would cost more CPU than the rest of the emulation. */
const pool = new BatchBuffers(4 * BUFFER_BYTES);

class Outbound implements Flow {
  readonly delayMs: number;
  readonly #socket: Socket;
  readonly #link: Link;
  /** Bytes accepted from the writer that the kernel has not taken yet. */
  #heldBytes = 0;
  #arrived: Buffer[] = [];
  #isWriting = false;
  #waiter: { readonly heldBytes: number; readonly resume: () => void } | undefined;

  constructor(socket: Socket, link: Link, delayMs: number) {
    this.#socket = socket;
    this.#link = link;
    this.delayMs = delayMs;
  }

  write(chunks: Chunks, done: Done): void {
    // Copy the data, as the kernel would: the writer may reuse its buffers after `done`.
    const parts = chunks.map(({ chunk, encoding }) =>
      typeof chunk === 'string' ? Buffer.from(chunk, encoding) : chunk,
    );
    let left = parts.reduce((sum, { length }) => sum + length, 0);
    this.#heldBytes += left;
    for (let part = 0, from = 0; left > 0; left -= TURN_BYTES) {
      const piece = 8 * left < TURN_BYTES ? Buffer.allocUnsafe(left) : pool.take(TURN_BYTES).subarray(0, left);
      for (let to = 0; to < piece.length; ) {
        const copied = parts[part]!.copy(piece, to, from);
        to += copied;
        from += copied;
        if (from === parts[part]!.length) [part, from] = [part + 1, 0];
      }
      this.#link.send(this, piece);
    }
    this.whenAtMost(BUFFER_BYTES, done);
  }

  whenAtMost(heldBytes: number, resume: () => void): void {
    if (this.#heldBytes <= heldBytes) resume();
    else this.#waiter = { heldBytes, resume };
  }

  deliver(piece: Buffer): void {
    this.#arrived.push(piece);
    if (this.#isWriting) return;
    this.#isWriting = true;
    process.nextTick(() => this.#flush());
  }

  /** Drops the data that is still on the link, as a reset does. */
  abort(): void {
    const waiter = this.#waiter;
    this.#waiter = undefined;
    if (waiter !== undefined) process.nextTick(waiter.resume);
  }

  /** Passes pending data to the real socket, one write at a time, as TLS requires. */
  #flush(): void {
    const pieces = this.#arrived.splice(0);
    this.#isWriting = pieces.length > 0 && !this.#socket.destroyed;
    if (!this.#isWriting) return;
    const chunks = pieces.map((chunk) => ({ chunk, encoding: 'buffer' as BufferEncoding }));
    _writev!.call(this.#socket, chunks, (error) => {
      if (error) return void this.#socket.destroy(error);
      for (const piece of pieces) {
        this.#heldBytes -= piece.length;
        pool.give(piece);
      }
      const waiter = this.#waiter;
      this.#waiter = undefined;
      if (waiter !== undefined) this.whenAtMost(waiter.heldBytes, waiter.resume);
      this.#flush();
    });
  }
}

class Inbound implements Flow {
  readonly delayMs = 0;
  readonly #socket: Socket;
  readonly #link: Link;
  #heldBytes = 0;

  constructor(socket: Socket, link: Link) {
    this.#socket = socket;
    this.#link = link;
    // Report delayed bytes as unread, or src/rpc/in-place-socket.ts would read later bytes ahead of them.
    Object.defineProperty(socket, 'readableLength', { get: () => this.#heldBytes + this.#bufferedBytes });
  }

  get #bufferedBytes(): number {
    return Reflect.get(Socket.prototype, 'readableLength', this.#socket);
  }

  /** Queues incoming bytes on the emulated link. @returns whether the socket should keep reading */
  receive(bytes: Buffer | null): boolean {
    this.#heldBytes += bytes?.length ?? 0;
    this.#link.send(this, bytes);
    return this.#heldBytes < 4 * TURN_BYTES && this.#bufferedBytes < this.#socket.readableHighWaterMark;
  }

  deliver(piece: Buffer | null): void {
    this.#heldBytes -= piece?.length ?? 0;
    if (this.#socket.destroyed) return;
    push.call(this.#socket, piece);
    if (piece === null) this.#socket.read(0);
  }
}

export function emulateLink({ roundTripMs = 0, linkMbps = 0 }: Limits, clock: Clock): void {
  const [egress, ingress] = [new Link(linkMbps, clock), new Link(linkMbps, clock)];
  const connections = new WeakMap<Socket, { readonly outbound: Outbound; readonly inbound: Inbound }>();
  const attach = (socket: Socket, delayMs: number): void => {
    connections.set(socket, {
      outbound: new Outbound(socket, egress, delayMs),
      inbound: new Inbound(socket, ingress),
    });
  };
  /** A socket's connection; undefined for pipes and terminals, which are sockets too. */
  const connectionOf = (socket: Socket) => {
    if (!connections.has(socket) && socket.remotePort !== undefined) attach(socket, roundTripMs);
    return connections.get(socket);
  };

  // src/rpc/in-place-socket.ts emits the bytes of a flowing socket without `push`, which would bypass the link.
  Object.defineProperty(Socket.prototype, 'readableFlowing', {
    ...Object.getOwnPropertyDescriptor(Readable.prototype, 'readableFlowing'),
    get(this: Socket): boolean | null {
      return Reflect.get(Readable.prototype, 'readableFlowing', this) && connectionOf(this) === undefined;
    },
  });
  Object.assign(Socket.prototype, {
    connect(this: Socket, ...args: Parameters<Socket['connect']>): Socket {
      if (!connections.has(this)) attach(this, 0);
      return connect.apply(this, args);
    },
    push(this: Socket, bytes: Buffer | null): boolean {
      return connectionOf(this)?.inbound.receive(bytes) ?? push.call(this, bytes);
    },
    _write(this: Socket, chunk: Buffer | string, encoding: BufferEncoding, done: Done): void {
      const connection = connectionOf(this);
      if (connection === undefined) _write.call(this, chunk, encoding, done);
      else connection.outbound.write([{ chunk, encoding }], done);
    },
    _writev(this: Socket, chunks: Chunks, done: Done): void {
      const connection = connectionOf(this);
      if (connection === undefined) _writev!.call(this, chunks, done);
      else connection.outbound.write(chunks, done);
    },
    _final(this: Socket, done: Done): void {
      const connection = connections.get(this);
      if (connection === undefined) _final.call(this, done);
      else connection.outbound.whenAtMost(0, () => _final.call(this, done));
    },
    _destroy(this: Socket, error: Error | null, done: Done): void {
      connections.get(this)?.outbound.abort();
      _destroy.call(this, error, done);
    },
  });
}
