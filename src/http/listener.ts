/** The HTTP listener's server: TLS, connection limits, and shutdown with the node. app.ts answers the requests. */
import { constants } from 'node:crypto';
import { createServer, type Server } from 'node:http';
import { createServer as createSecureServer } from 'node:https';
import type { AddressInfo, Socket } from 'node:net';
import { getRequestListener } from '@hono/node-server';
import { admission } from '../listener/admission.js';
import { advertisedAddress, type ResolvedListenerOptions, resolveListenerOptions } from '../listener/options.js';
import type { RunningListener } from '../listener/start-listener.js';
import { Unauthenticated } from '../listener/unauthenticated.js';
import type { Node } from '../cluster/node/node.js';
import { VarveError } from '../errors/errors.js';
import { listenOn } from '../rpc/transport.js';
import { ClusterData } from './api/cluster-data.js';
import { createApp } from './app.js';
import { Logins } from './logins.js';
import { type HttpOptions, sharedOptionsOf } from './options.js';
import { oneAtATime } from './responses.js';

const NAME = 'http';
/** The header limit is large because a cursor in the URL names every partition of a topic. */
const MAX_HEADER_BYTES = 64 * 1024;
/** The idle timeout of a connection, longer than any request takes. It ends a download that the client has stopped reading. */
const SILENCE_MS = 120_000;
const DEADLINE_CHECK_MS = 1000;

/** A running HTTP listener. */
export interface HttpListener extends RunningListener {
  /** All routes except the static files. @internal */
  readonly routes: readonly { readonly method: string; readonly path: string }[];
}

/**
 * Serves the JSON API and the web console for the whole cluster. TLS, users, ACLs and the rules for addresses other than loopback are
 * those of the brokers' listeners. It closes when the node stops.
 * @throws VarveError INVALID_CONFIG
 */
export async function listenHttp(node: Node, options: HttpOptions = {}): Promise<HttpListener> {
  const shared = sharedOptionsOf(options);
  const resolved = resolveListenerOptions(node.options, NAME, shared);
  const { host: advertisedHost } = advertisedAddress(node.options, NAME, shared, resolved.listen);
  const closing = new AbortController();
  const server = serverFor(node, resolved, closing.signal);
  const sockets = new Sockets(resolved.maxConnections);
  const app = createApp({
    data: new ClusterData(node, closing.signal, options.processes),
    logins: new Logins(node, resolved, options.users),
    hosts: resolved.tls ? undefined : [resolved.listen.host, advertisedHost, ...(options.allowedHosts ?? [])],
    maxTotalBytes: resolved.maxTotalBytes,
    onAuthenticated: (socket) => sockets.trust(socket),
  });
  server.on('connection', (socket) => sockets.add(socket));
  // Do not replace the global Request and Response of the program that embeds the node.
  server.on('request', oneAtATime(getRequestListener(app.fetch, { overrideGlobalObjects: false })));
  server.timeout = SILENCE_MS;
  // Node.js would otherwise destroy the request of a client that half-closes after sending it, as `nc -N` does, with its unread body.
  Object.assign(server, { httpAllowHalfOpen: true }).on('secureConnection', (socket: Socket) => {
    socket.allowHalfOpen = true;
  });

  let closed: Promise<void> | undefined;
  const close = (): Promise<void> =>
    (closed ??= new Promise((resolve) => {
      closing.abort(new VarveError('CLOSED', 'the HTTP listener is closing'));
      server.close(() => resolve());
      sockets.destroy();
    }));
  try {
    await listen(server, resolved);
    const { port } = server.address() as AddressInfo;
    const address = advertisedAddress(node.options, NAME, shared, { host: resolved.listen.host, port });
    server.on('error', ({ message }) =>
      node.options.onEvent({ level: 'warn', event: 'http-error', details: { message } }),
    );
    node.advertise(NAME, address);
    void node.stopped.then(close);
    return { port, address, close, routes: app.routes.filter(({ method }) => method !== 'ALL') };
  } catch (error) {
    await close();
    throw error;
  }
}

function serverFor(node: Node, options: ResolvedListenerOptions, closing: AbortSignal): Server {
  const { tls, authenticationTimeoutMs, frameTimeoutMs } = options;
  const limits = {
    maxHeaderSize: MAX_HEADER_BYTES,
    headersTimeout: Math.min(authenticationTimeoutMs, frameTimeoutMs),
    requestTimeout: frameTimeoutMs,
    connectionsCheckingInterval: DEADLINE_CHECK_MS,
  };
  if (tls === undefined) return createServer(limits);
  const server = createSecureServer({
    ...limits,
    handshakeTimeout: authenticationTimeoutMs,
    requestCert: tls.caFile !== undefined,
    rejectUnauthorized: false,
  });
  // Disable TLS session tickets: a resumed session would outlive the CA that its certificate was checked against.
  const context = { minVersion: 'TLSv1.2', secureOptions: constants.SSL_OP_NO_TICKET } as const;
  const unwatch = node.security.watchCertificates(tls, (pem) => server.setSecureContext({ ...pem, ...context }));
  closing.addEventListener('abort', unwatch);
  admitHandshakes(server, authenticationTimeoutMs);
  return server;
}

/** Puts the admission before the server's own 'connection' listeners, which begin the TLS handshake. */
function admitHandshakes(server: Server, helloTimeoutMs: number): void {
  const listeners = server.listeners('connection');
  server.removeAllListeners('connection').on('connection', (socket: Socket) => {
    socket.on('error', () => {}).setTimeout(helloTimeoutMs, () => socket.destroy());
    admission.handshake(
      socket,
      () => socket.setTimeout(0),
      () => {
        for (const listener of listeners) listener.call(server, socket);
      },
    );
  });
}

async function listen(server: Server, { listen: { host, port } }: ResolvedListenerOptions): Promise<void> {
  try {
    await listenOn(server, { host, port });
  } catch (cause) {
    const { code } = cause as NodeJS.ErrnoException;
    const advice =
      code === 'EADDRINUSE' ? 'Stop the process that uses the port, or choose another' : 'Choose another address';
    throw new VarveError('INVALID_CONFIG', `http listener: cannot listen on ${host}:${port} (${code}). ${advice}`, {
      cause,
    });
  }
}

/** Limits the number of connections, so that clients that never authenticate cannot lock out legitimate ones. */
class Sockets {
  readonly #limit: number;
  readonly #all = new Set<Socket>();
  /**
   * Unauthenticated sockets. The key is the client's address, which is all that a TLS socket has in common with its TCP
   * socket.
   */
  readonly #unauthenticated = new Map<string, Socket>();
  readonly #evictable = new Unauthenticated<string>();

  constructor(limit: number) {
    this.#limit = limit;
  }

  add(socket: Socket): void {
    const key = keyOf(socket);
    this.#all.add(socket);
    this.#unauthenticated.set(key, socket);
    this.#evictable.add(key, socket.remoteAddress ?? '');
    socket.once('close', () => this.#forget(key, socket));
    if (this.#all.size <= this.#limit) return;
    const evictedKey = this.#evictable.take()!;
    const evicted = this.#unauthenticated.get(evictedKey)!;
    this.#forget(evictedKey, evicted);
    evicted.destroy();
  }

  trust(socket: Socket): void {
    this.#unauthenticated.delete(keyOf(socket));
    this.#evictable.delete(keyOf(socket));
  }

  destroy(): void {
    for (const socket of this.#all) socket.destroy();
  }

  #forget(key: string, socket: Socket): void {
    this.#all.delete(socket);
    if (this.#unauthenticated.get(key) !== socket) return;
    this.#unauthenticated.delete(key);
    this.#evictable.delete(key);
  }
}

function keyOf({ remoteAddress, remotePort, localAddress }: Socket): string {
  return `${remoteAddress} ${remotePort} ${localAddress}`;
}
