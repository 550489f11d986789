/**
 * The byte transport under connections: TCP, TLS (tls-transport.ts), or a simulator's network.
 *
 * A `ByteStream` is the subset of node:net's Socket that is used, so a socket needs no adapter. Its events are 'data'
 * (a Buffer that the receiver then owns), 'drain', 'end', 'error', 'close' and 'timeout'. When the peer ends its side,
 * the stream's owner must end this side.
 */
import { once } from 'node:events';
import type { Server } from 'node:net';
import type { VarveError } from '../errors/errors.js';
import { lookup } from '../system/host-names.js';
import { inPlaceSocket, readInPlace } from './in-place-socket.js';
import type { PeerCertificate } from './peer-certificate.js';
import { builtin } from '../system/package-files.js';

export interface ByteStream {
  readonly remoteAddress?: string | undefined;
  readonly remotePort?: number | undefined;
  /** The value given to `setTimeout`. */
  readonly timeout?: number | undefined;
  /** Bytes that the kernel has not taken yet. */
  readonly writableLength: number;
  /** Supplies the buffer for the next read: see in-place-socket.ts. The owner sets it, and a stream may ignore it. */
  nextRead?: () => Buffer | undefined;
  on(event: 'data', listener: (chunk: Buffer) => void): unknown;
  on(event: 'error', listener: (error: Error) => void): unknown;
  on(event: 'drain' | 'end' | 'close' | 'timeout', listener: () => void): unknown;
  once(event: 'error', listener: (error: Error) => void): unknown;
  off(event: 'error', listener: (error: Error) => void): unknown;
  setNoDelay(noDelay: boolean): unknown;
  setKeepAlive(keepAlive: boolean, initialDelayMs: number): unknown;
  /** 'timeout' is emitted when nothing was sent or received for so long; 0: never. */
  setTimeout(ms: number): unknown;
  cork(): void;
  uncork(): void;
  write(bytes: Buffer, done?: (error?: Error | null) => void): boolean;
  pause(): unknown;
  resume(): unknown;
  end(): unknown;
  destroy(): unknown;
}

/** A port that accepts connections. */
export interface StreamServer {
  /** The bound port, also when port 0 was requested. */
  readonly port: number;
  /** Stops accepting connections; resolves when every accepted stream has closed. */
  close(): Promise<void>;
}

export interface ListenOptions {
  readonly host: string;
  readonly port: number;
  /** For TCP: a socket that is already bound to this address (shared-port.ts). The server closes it. */
  readonly fd?: number | undefined;
  /** Called for each accepted connection. `certificate` is the peer's verified certificate; undefined without TLS. */
  readonly onStream: (stream: ByteStream, certificate?: PeerCertificate) => void;
  /** Called for a TLS peer without a valid certificate. It may be told why, but its data must be ignored. */
  readonly onRefused: (stream: ByteStream, reason: VarveError) => void;
  /** Called if a connection could not be accepted, usually for lack of file descriptors. */
  readonly onError?: (error: Error) => void;
}

export interface Transport {
  /** Starts connecting, and then either calls `onConnect` or emits 'error'. `certificate` is as in `ListenOptions`. */
  connect(host: string, port: number, onConnect: (certificate?: PeerCertificate) => void): ByteStream;
  /** @throws an error with the `code` of the system call */
  listen(options: ListenOptions): Promise<StreamServer>;
}

/** Asks for the kernel's longest queue of connections to accept. Node's default of 511 overflows when all clients reconnect. */
const BACKLOG = 65_535;

/**
 * Opens a server's port. In a worker of node:cluster, `listen` asks the primary process to do so, which is wrong in two cases:
 *
 *   - For port 0, all workers would get the same port, and each node some connections of the others.
 *   - The primary would use its own descriptor of that number. `listen` ignores `exclusive` for a descriptor, so this calls the step
 *     that follows it, which Node.js keeps under its old name for such callers.
 * @internal
 */
export async function listenOn(
  server: Server,
  { host, port, fd }: Pick<ListenOptions, 'host' | 'port' | 'fd'>,
): Promise<void> {
  if (fd === undefined) server.listen({ host, port, exclusive: port === 0 }, BACKLOG);
  else if (builtin('cluster').isWorker) (server as ServerInternals)._listen2(null, null, null, BACKLOG, fd);
  else server.listen({ fd }, BACKLOG);
  await once(server, 'listening');
}

interface ServerInternals extends Server {
  _listen2(address: null, port: null, addressType: null, backlog: number, fd: number): void;
}

export const tcpTransport: Transport = {
  connect: (host, port, onConnect) => inPlaceSocket().connect({ host, port, lookup }, () => onConnect()),

  async listen({ host, port, fd, onStream, onError }) {
    const server = builtin('net').createServer({ noDelay: true, allowHalfOpen: true, pauseOnConnect: true });
    server.on('connection', (socket) => onStream(readInPlace(socket)));
    await listenOn(server, { host, port, fd });
    if (onError !== undefined) server.on('error', onError);
    return new SocketServer(server);
  },
};

/** A server of node:net, or of node:tls. */
export class SocketServer implements StreamServer {
  readonly #server: Server;
  readonly #newcomers: Newcomers | undefined;

  /** @param newcomers connections still in their handshake, which only this server can close */
  constructor(server: Server, newcomers?: Newcomers) {
    this.#server = server;
    this.#newcomers = newcomers;
  }

  get port(): number {
    const address = this.#server.address();
    return typeof address === 'object' && address !== null ? address.port : 0;
  }

  async close(): Promise<void> {
    const closed = once(this.#server, 'close');
    this.#server.close();
    this.#newcomers?.sendAllAway();
    await closed;
  }
}

const PLACES = 1024;

/**
 * Connections that have not identified themselves yet. Their number is bounded, and the oldest is closed to make room. A real
 * node or client finishes within milliseconds, so a flood of idle connections cannot lock it out.
 */
export class Newcomers {
  /** The function that closes each unidentified connection, oldest connection first. */
  readonly #all = new Map<unknown, () => void>();

  /** @param sendAway ends the connection */
  add(who: unknown, sendAway: () => void): void {
    this.#all.set(who, sendAway);
    if (this.#all.size <= PLACES) return;
    const [[oldest, endOldest]] = this.#all as unknown as [[unknown, () => void]];
    this.#all.delete(oldest);
    endOldest();
  }

  sendAllAway(): void {
    for (const sendAway of this.#all.values()) sendAway();
    this.#all.clear();
  }

  /** Called when the connection has identified itself or closed. */
  delete(who: unknown): void {
    this.#all.delete(who);
  }
}
