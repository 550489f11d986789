/**
 * Connections with mutual TLS 1.3. The owner gets the peer's identity before any frame.
 *
 * A server completes the handshake even if the client's certificate is invalid, and then refuses it with an Error frame, which
 * can say more than a TLS alert. Nothing that such a client sends is parsed.
 *
 * Sessions are never resumed, since one could outlive the CA that verified it.
 */
import { constants } from 'node:crypto';
import type { Socket } from 'node:net';
import type { SecureContextOptions, Server } from 'node:tls';
import { VarveError } from '../errors/errors.js';
import { lookup } from '../system/host-names.js';
import { builtin } from '../system/package-files.js';
import {
  listenOn,
  type ByteStream,
  type ListenOptions,
  Newcomers,
  SocketServer,
  type StreamServer,
  tcpTransport,
  type Transport,
} from './transport.js';
import { readInPlace } from './in-place-socket.js';
import { PeerCertificate } from './peer-certificate.js';
import { readTlsCredentials, type TlsCredentials, type TlsOptions } from './tls-credentials.js';
import { certificateFault } from './tls-errors.js';

/** The timeout of the TLS handshake only. */
const HANDSHAKE_TIMEOUT_MS = 5000;

export class TlsTransport implements Transport {
  #credentials: TlsCredentials;
  readonly #servers = new Set<Server>();

  constructor(credentials: TlsCredentials) {
    this.#credentials = credentials;
  }

  /** New connections use these credentials; open ones are not affected. */
  renew(credentials: TlsCredentials): void {
    for (const server of this.#servers) server.setSecureContext(contextOf(credentials));
    this.#credentials = credentials;
  }

  connect(host: string, port: number, onConnect: (certificate?: PeerCertificate) => void): ByteStream {
    const options = {
      ...contextOf(this.#credentials),
      host,
      port,
      lookup,
      // SNI, for proxies that route by name. RFC 6066 §3 allows neither IP addresses nor a trailing dot.
      ...(builtin('net').isIP(host) === 0 && { servername: host.replace(/\.$/, '') }),
      rejectUnauthorized: true,
      // The caller checks the certificate's node name, which is not a host name.
      checkServerIdentity: () => undefined,
    };
    // A TLS server always presents a certificate.
    const socket = builtin('tls').connect(options, () =>
      onConnect(PeerCertificate.from(socket.getPeerX509Certificate()!)),
    );
    return socket.prependOnceListener('secureConnect', () => readInPlace(socket));
  }

  async listen({ host, port, onStream, onRefused }: ListenOptions): Promise<StreamServer> {
    const server = builtin('tls').createServer({
      ...contextOf(this.#credentials),
      requestCert: true,
      rejectUnauthorized: false,
      handshakeTimeout: HANDSHAKE_TIMEOUT_MS,
      noDelay: true,
    });
    const newcomers = limitHandshakes(server);
    server.on('secureConnection', (socket) => {
      readInPlace(socket);
      const shown = socket.getPeerX509Certificate();
      const certificate = shown && PeerCertificate.from(shown);
      if (socket.authorized && certificate !== undefined) onStream(socket, certificate);
      else onRefused(socket, refusal(certificate, String(socket.authorizationError)));
    });
    await listenOn(server, { host, port });
    this.#servers.add(server);
    server.once('close', () => this.#servers.delete(server));
    return new SocketServer(server, newcomers);
  }
}

/** The transport for one client connection. The certificate files are read on each call. @throws VarveError INVALID_CONFIG */
export function clientTransport(tls: TlsOptions | undefined): Transport {
  return tls === undefined ? tcpTransport : new TlsTransport(readTlsCredentials(tls));
}

function contextOf({ cert, key, ca }: TlsCredentials): SecureContextOptions {
  // Disabling tickets prevents session resumption, since the server has no session cache either.
  return { cert, key, ca, minVersion: 'TLSv1.3', secureOptions: constants.SSL_OP_NO_TICKET };
}

function refusal(certificate: PeerCertificate | undefined, code: string): VarveError {
  const message =
    certificate === undefined
      ? 'this node requires a client certificate signed by its CA'
      : `${certificate} ${certificateFault(code) ?? `is invalid (${code})`}`;
  return new VarveError('AUTHENTICATION_FAILED', message);
}

/**
 * Limits the connections in their TLS handshake. They are keyed by remote address, the only link between a raw socket
 * and its TLS socket.
 */
function limitHandshakes(server: Server): Newcomers {
  const newcomers = new Newcomers();
  const addressOf = ({ remoteAddress, remotePort }: Socket): string => `${remoteAddress} ${remotePort}`;
  server.on('connection', (socket: Socket) => {
    const address = addressOf(socket);
    newcomers.add(address, () => socket.destroy());
    socket.once('close', () => newcomers.delete(address));
  });
  server.on('secureConnection', (socket) => newcomers.delete(addressOf(socket)));
  // node:tls reports a handshake timeout, but leaves the socket open.
  server.on('tlsClientError', (_, socket) => socket.destroy());
  return newcomers;
}
