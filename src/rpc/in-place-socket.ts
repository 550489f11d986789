/**
 * TCP and TLS sockets that read the rest of a frame straight into the frame's memory.
 *
 * An ordinary socket allocates 64 KiB for every read, and the owner copies that into its frame: sixteen system calls, allocations and
 * copies for each MiB. These sockets ask their owner where the next bytes belong. If the owner has no buffer, because no frame has
 * begun, they read into memory that all sockets share, and copy the bytes out.
 *
 * Either way the bytes arrive as 'data' events, in order, and pausing works as it does on any socket.
 */
import type { Socket, SocketConstructorOpts } from 'node:net';
import { builtin } from '../system/package-files.js';

/** A socket that reads directly into a buffer that its owner supplies. */
export interface InPlaceSocket extends Socket {
  /**
   * Returns the buffer for the next read. Called after each read, once all data has been emitted. The next chunk may be
   * a view of the start of that buffer, so nothing else may use it until then. Any other chunk has its own memory.
   */
  nextRead?: () => Buffer | undefined;
}

/** The shared read buffer that is used while frames are small. */
const LARGE = Buffer.allocUnsafeSlow(64 * 1024);
/**
 * The read buffer after a large frame. It is small because the head of the next frame is copied twice, and Node.js takes copies below 4
 * KiB from a pool.
 */
const SMALL = LARGE.subarray(0, 4000);
/**
 * The smallest remainder of a frame that is read in place. Less is not worth its own system call, and is read together with the following
 * frames.
 */
const IN_PLACE_BYTES = 24 * 1024;

export function inPlaceSocket(options: SocketConstructorOpts = {}): InPlaceSocket {
  let shared = SMALL;
  let wasInPlace = false;
  const onread = {
    // The Socket constructor calls this function before `socket` is assigned.
    buffer(): Buffer {
      const wanted = socket?.readableLength === 0 ? socket.nextRead?.() : undefined;
      return wanted !== undefined && (wasInPlace || wanted.length >= IN_PLACE_BYTES) ? wanted : shared;
    },
    callback(bytes: number, buffer: Buffer): boolean {
      wasInPlace = buffer !== shared;
      if (wasInPlace) {
        shared = SMALL;
        return deliver(socket!, buffer.subarray(0, bytes));
      }
      if (bytes === SMALL.length) shared = LARGE;
      return deliver(socket!, copyOf(buffer, bytes));
    },
  };
  let socket: InPlaceSocket | undefined;
  socket = new (builtin('net').Socket)({ ...options, onread } as SocketConstructorOpts);
  // Use Duplex's `pause`: with `onread`, the socket's own stops reading at once, and would not notice the peer closing.
  socket.pause = builtin('stream').Duplex.prototype.pause as Socket['pause'];
  return socket;
}

/** The private fields in which a socket keeps its `onread` option, which a TLS server cannot pass. */
const ONREAD_FIELDS = ['kBuffer', 'kBufferCb', 'kBufferGen'];

/**
 * Makes a TLS socket put the rest of a frame into the frame's memory, instead of a new buffer for each record of 16 KiB.
 * If the runtime's sockets are built differently, it does nothing.
 */
function decryptInPlace(socket: InPlaceSocket): InPlaceSocket {
  const internals = socket as unknown as Record<symbol, unknown> & {
    _handle?: { useUserBuffer?(buffer: Buffer): void } | null;
  };
  const symbols = Object.getOwnPropertySymbols(socket);
  const [current, callback, next] = ONREAD_FIELDS.map((name) =>
    symbols.find(({ description }) => description === name),
  );
  if (!current || !callback || !next || internals._handle?.useUserBuffer === undefined) return socket;
  internals[current] = LARGE;
  internals[next] = (): Buffer => (socket.readableLength === 0 && socket.nextRead?.()) || LARGE;
  internals[callback] = (bytes: number, buffer: Buffer): boolean =>
    deliver(socket, buffer === LARGE ? copyOf(buffer, bytes) : buffer.subarray(0, bytes));
  socket.pause = builtin('stream').Duplex.prototype.pause as typeof socket.pause;
  internals._handle.useUserBuffer(LARGE);
  return socket;
}

function copyOf(shared: Buffer, bytes: number): Buffer {
  const chunk = Buffer.allocUnsafe(bytes);
  shared.copy(chunk, 0, 0, bytes);
  return chunk;
}

/** Like `push`, but a flowing socket schedules no further read, since its handle is still reading. @returns whether to keep reading */
function deliver(socket: Socket, chunk: Buffer): boolean {
  const isFlowing = socket.readableFlowing && socket.readableLength === 0 && socket.readableEncoding === null;
  return (isFlowing && socket.emit('data', chunk)) || socket.push(chunk);
}

/**
 * Makes a connection read in place. Use the returned socket instead of the given one.
 * @param accepted from a server with `pauseOnConnect`, or a TLS socket at the end of its handshake, before anything else has been done with it
 */
export function readInPlace(accepted: Socket): InPlaceSocket {
  if ('encrypted' in accepted) return decryptInPlace(accepted);
  // Servers do not support `onread`, so move the handle to a new socket. If the runtime has no such handle, reads are
  // copied.
  const internals = accepted as unknown as { _handle?: { useUserBuffer?: unknown } | null };
  const handle = internals._handle;
  if (typeof handle?.useUserBuffer !== 'function') return accepted.resume();
  internals._handle = null;
  const socket = inPlaceSocket({ handle, allowHalfOpen: accepted.allowHalfOpen } as SocketConstructorOpts);
  socket.once('close', uncount(accepted));
  return socket;
}

/**
 * Returns a function that removes a connection from its server's count. Destroying the accepted socket would do that
 * too, but is only the fallback, since it means retaining that 1.5 KiB object.
 */
function uncount(accepted: Socket): () => void {
  const server = (accepted as { _server?: { _connections?: number; _emitCloseIfDrained?(): void } })._server;
  if (typeof server?._connections !== 'number' || !server._emitCloseIfDrained)
    return accepted.destroy.bind(accepted, undefined);
  return () => {
    server._connections!--;
    server._emitCloseIfDrained!();
  };
}
