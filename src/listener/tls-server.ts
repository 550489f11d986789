/** The TLS server of a listener. It always uses real sockets, also in simulations. */
import { constants } from 'node:crypto';
import { type AddressInfo, createServer, type Socket } from 'node:net';
import { createServer as createTlsServer, type TLSSocket } from 'node:tls';
import {
  type Address,
  type BrokerSecurity,
  listenOn,
  readInPlace,
  type ServerTlsOptions,
  type StreamServer,
} from '../main.js';

export type SecureSocket = TLSSocket;

export interface BoundAddress extends Address {
  /** A socket that is already bound to the address, if the port is shared. */
  readonly fd: number | undefined;
}

export interface TlsEvents {
  /** Called for each new socket. Its TLS handshake waits for `begin`. */
  admit(socket: Socket, begin: () => void): void;
  onSecured(socket: SecureSocket): void;
  onHandshakeFailed(socket: Socket, code: string | undefined): void;
  onError(error: Error): void;
}

/**
 * @param bind called once the files are read, so that bad files leave no socket open
 * @throws VarveError INVALID_CONFIG for the files; an error with the `code` of the system call
 */
export async function listenTls(
  bind: () => Promise<BoundAddress>,
  files: ServerTlsOptions,
  security: BrokerSecurity,
  events: TlsEvents,
  alpn?: readonly string[],
): Promise<StreamServer> {
  const tls = createTlsServer({
    requestCert: files.caFile !== undefined,
    rejectUnauthorized: false,
    ...(alpn && { ALPNProtocols: [...alpn] }),
  });
  // A resumed session would outlive the CA that its certificate was checked against.
  const context = { minVersion: 'TLSv1.2', secureOptions: constants.SSL_OP_NO_TICKET } as const;
  const unwatch = security.watchCertificates(files, (pem) => tls.setSecureContext({ ...pem, ...context }));
  tls.on('secureConnection', readInPlace);
  tls.on('secureConnection', events.onSecured);
  tls.on('tlsClientError', ({ code }: NodeJS.ErrnoException, socket) => {
    // ECONNRESET is not reported, since a port check connects and hangs up.
    if (code !== 'ECONNRESET') events.onHandshakeFailed(socket, code);
    socket.destroy();
  });
  const server = createServer({ noDelay: true }, (socket) =>
    events.admit(socket, () => tls.emit('connection', socket)),
  );
  try {
    await listenOn(server, await bind());
  } catch (error) {
    unwatch();
    throw error;
  }
  server.on('error', events.onError);
  return {
    port: (server.address() as AddressInfo).port,
    close() {
      unwatch();
      return new Promise((resolve) => server.close(() => resolve()));
    },
  };
}
