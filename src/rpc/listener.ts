/**
 * Accepts connections. Each must begin with a handshake of at most MAX_HANDSHAKE_BYTES within `handshakeTimeoutMs`; one that does
 * not, or is refused by `admit`, gets an Error frame and is closed. Only then does the owner see the connection.
 *
 * With TLS, a peer that claims to be a node must have that node's certificate. Clients are admitted up to a number; nodes always.
 */
import { type Environment, systemEnvironment, type Timer } from '../system/environment.js';
import { type ErrorCode, VarveError } from '../errors/errors.js';
import { Connection, type ConnectionOptions } from './connection.js';
import type { Frame } from './frame.js';
import { type ByteStream, Newcomers, type StreamServer, tcpTransport, type Transport } from './transport.js';
import { checkNodeCertificate, type PeerCertificate } from './peer-certificate.js';
import { type Greeting, type Handshake, type Identity, packHandshakeReply, unpackHandshake } from './handshake.js';
import { FrameType, MAX_HANDSHAKE_BYTES } from './protocol.js';

export interface ListenerOptions {
  readonly host: string;
  /** The port to listen on; 0 picks any free port, see `Listener.port`. */
  readonly port: number;
  /** This side's identity, which is sent in the handshake reply. */
  readonly identity: Identity;
  /** Completes the reply to a node. */
  readonly greet?: (nodeId: number) => Greeting;
  /** Decides whether to admit a peer, and throws a VarveError to refuse it. A foreign cluster id is refused before this is called. */
  readonly admit?: (handshake: Handshake) => void;
  /** Called before any frame is delivered, so that the owner can set `onFrame` and `onClose`. `certificate` is undefined without TLS. */
  readonly onConnection: (connection: Connection, handshake: Handshake, certificate?: PeerCertificate) => void;
  readonly connection?: ConnectionOptions;
  /** How long a peer has to complete the handshake. Default 5,000 ms. */
  readonly handshakeTimeoutMs?: number;
  /** A peer that takes longer to send one frame is disconnected. Default 30,000 ms. */
  readonly frameTimeoutMs?: number;
  /** The most client connections. Further ones are refused with OVERLOADED. Default 4096. */
  readonly maxClients?: number;
  /** The transport to listen with. Default: TCP. */
  readonly transport?: Transport;
}

export class Listener {
  #server: StreamServer | undefined;
  readonly #options: ListenerOptions;
  readonly #connections = new Set<Connection>();
  readonly #newcomers = new Newcomers();
  readonly #clients = new Set<Connection>();
  /** Counts the connections that this side closed, by error code. */
  readonly refusals = new Refusals();
  /** Traffic of closed connections. */
  #bytesIn = 0;
  #bytesOut = 0;

  readonly #environment: Environment;
  readonly #watch: Timer;

  private constructor(options: ListenerOptions) {
    this.#options = options;
    this.#environment = options.connection?.environment ?? systemEnvironment;
    const { frameTimeoutMs = 30_000 } = options;
    this.#watch = this.#environment.every(frameTimeoutMs / 2, () => {
      for (const connection of this.#connections) connection.endIfStalled(frameTimeoutMs);
    });
    this.#watch.unref();
  }

  /** @throws VarveError INVALID_CONFIG when the address can't be listened on. */
  static async open(options: ListenerOptions): Promise<Listener> {
    const { host, port, transport = tcpTransport } = options;
    const listener = new Listener(options);
    try {
      listener.#server = await transport.listen({
        host,
        port,
        onStream: (stream, certificate) => listener.accept(stream, certificate),
        onRefused: (stream, reason) => listener.accept(stream).close(reason),
      });
    } catch (cause) {
      listener.#environment.cancel(listener.#watch);
      const code = (cause as NodeJS.ErrnoException).code ?? String(cause);
      throw new VarveError('INVALID_CONFIG', `cannot listen on ${host}:${port} (${code}). ${adviceFor(code)}`, {
        cause,
      });
    }
    return listener;
  }

  get port(): number {
    return this.#server?.port ?? 0;
  }

  get connections(): ReadonlySet<Connection> {
    return this.#connections;
  }

  /** Bytes received and sent since the start. */
  get traffic(): { readonly bytesIn: number; readonly bytesOut: number } {
    let [bytesIn, bytesOut] = [this.#bytesIn, this.#bytesOut];
    for (const connection of this.#connections) {
      bytesIn += connection.bytesIn;
      bytesOut += connection.bytesOut;
    }
    return { bytesIn, bytesOut };
  }

  /** Stops accepting, and closes every accepted connection after its queued frames; resolves when all have ended. */
  async close(): Promise<void> {
    this.#environment.cancel(this.#watch);
    const closed = this.#server?.close();
    for (const connection of [...this.#connections]) {
      connection.close(new VarveError('CLOSED', 'the remote node is shutting down'));
    }
    await closed;
  }

  /** Serves a connection from the network or from this process. */
  accept(stream: ByteStream, certificate?: PeerCertificate): Connection {
    const options = this.#options;
    const connection = new Connection(stream, options.connection, MAX_HANDSHAKE_BYTES);
    this.#connections.add(connection);
    this.#newcomers.add(connection, () => connection.destroy());
    const timeoutMs = options.handshakeTimeoutMs ?? 5000;
    const environment = this.#environment;
    const timer = environment.after(timeoutMs, () => {
      connection.close(new VarveError('TIMEOUT', `no handshake within ${timeoutMs} ms`));
    });
    const forget = (reason: VarveError): void => {
      environment.cancel(timer);
      if (!ENDED_BY_ITSELF.has(reason.code)) this.refusals.count(reason.code);
      this.#bytesIn += connection.bytesIn;
      this.#bytesOut += connection.bytesOut;
      this.#newcomers.delete(connection);
      this.#connections.delete(connection);
      this.#clients.delete(connection);
    };
    connection.onClose = forget;
    connection.onFrame = (frame) => {
      const handshake = this.#admit(frame, certificate);
      environment.cancel(timer);
      this.#newcomers.delete(connection);
      connection.onFrame = undefined;
      const greeting = handshake.kind === 'node' ? options.greet?.(handshake.nodeId) : undefined;
      // The handshake reply must precede any frame from the owner.
      connection.reply(
        FrameType.HandshakeReply,
        frame.correlationId,
        packHandshakeReply({ ...options.identity, ...greeting }),
      );
      connection.handshaken(handshake.kind === 'node');
      if (handshake.kind === 'client') this.#clients.add(connection);
      options.onConnection(connection, handshake, certificate);
      const ownersOnClose = connection.onClose;
      connection.onClose = (error) => {
        forget(error);
        if (ownersOnClose !== forget) ownersOnClose?.(error);
      };
    };
    return connection;
  }

  #admit(frame: Frame, certificate: PeerCertificate | undefined): Handshake {
    if (frame.type !== FrameType.Handshake) {
      throw new VarveError('PROTOCOL_ERROR', `a connection began with a frame of type ${frame.type}, not a handshake`);
    }
    const handshake = unpackHandshake(frame.header);
    const { clusterId } = this.#options.identity;
    // A client may send an empty cluster id to accept any cluster, but a node may not.
    if (handshake.clusterId !== clusterId && (handshake.kind === 'node' || handshake.clusterId !== '')) {
      throw new VarveError(
        'WRONG_CLUSTER',
        `this node belongs to cluster "${clusterId}", not "${handshake.clusterId}". Check the address and the cluster id`,
      );
    }
    if (handshake.kind === 'client') {
      const { maxClients = 4096 } = this.#options;
      if (this.#clients.size >= maxClients)
        throw new VarveError('OVERLOADED', `too many client connections (limit ${maxClients})`);
    } else if (certificate !== undefined) {
      checkNodeCertificate(certificate, handshake.nodeId, clusterId);
    }
    this.#options.admit?.(handshake);
    return handshake;
  }
}

const ENDED_BY_ITSELF: ReadonlySet<string> = new Set(['CONNECTION_LOST', 'CLOSED']);

function adviceFor(code: string): string {
  switch (code) {
    case 'EADDRINUSE':
      return 'Another process is using the port: stop it, or choose another port';
    case 'EADDRNOTAVAIL':
      return 'No network interface of this machine has this address: choose a local address';
    case 'EACCES':
    case 'EPERM':
      return 'This user may not use the port: choose port 1024 or higher';
    default:
      return 'Choose an address and a port of this machine';
  }
}

/** Counts refused connections or requests by error code. */
export class Refusals {
  readonly #counts = new Map<string, number>();

  count(code: ErrorCode): void {
    this.#counts.set(code, (this.#counts.get(code) ?? 0) + 1);
  }

  get counts(): ReadonlyMap<string, number> {
    return this.#counts;
  }
}
