/**
 * Opens a connection: TCP connect, TLS if the transport has it, and handshake under one deadline; the answer and the
 * certificate are checked against what was expected.
 *
 * Errors: CONNECTION_LOST (nobody there, or it hung up), TIMEOUT, WRONG_CLUSTER, WRONG_NODE, UNSUPPORTED_VERSION,
 * AUTHENTICATION_FAILED (one side's certificate does not satisfy the other), PROTOCOL_ERROR (whoever listens there does
 * not speak this protocol).
 */
import { systemEnvironment } from '../system/environment.js';
import { VarveError } from '../errors/errors.js';
import { hostNames } from '../system/host-names.js';
import { formatAddress } from '../input/address.js';
import { Connection, type ConnectionOptions } from './connection.js';
import { type Handshake, type Identity, packHandshake, unpackHandshakeReply } from './handshake.js';
import { checkNodeCertificate, type PeerCertificate } from './peer-certificate.js';
import { FrameType, MAX_HANDSHAKE_BYTES } from './protocol.js';
import { connectFailure } from './tls-errors.js';
import { tcpTransport, type Transport } from './transport.js';

export interface DialOptions {
  readonly host: string;
  readonly port: number;
  readonly handshake: Handshake;
  /** The id of the node expected at this address. If given, any other node is refused with WRONG_NODE. */
  readonly expectNodeId?: number;
  /** The timeout for connecting and the handshake together. Default 5,000 ms. */
  readonly timeoutMs?: number;
  readonly connection?: ConnectionOptions;
  /** The transport to connect with. Default: TCP. */
  readonly transport?: Pick<Transport, 'connect'>;
  /**
   * Called with the result before any frame that follows the handshake is delivered (it may have come in the same packet): set
   * `onFrame` here to receive frames other than replies.
   */
  readonly onOpen?: (dialled: Dialled) => void;
  /** Aborts the attempt: the promise rejects with CLOSED. */
  readonly signal?: AbortSignal;
}

export interface Dialled {
  readonly connection: Connection;
  readonly peer: Identity;
}

export function dial(options: DialOptions): Promise<Dialled> {
  const { host, port, handshake, expectNodeId, signal } = options;
  const timeoutMs = options.timeoutMs ?? 5000;
  const environment = options.connection?.environment ?? systemEnvironment;
  const address = formatAddress(options);
  return new Promise((resolve, reject) => {
    let connection: Connection | undefined;
    const transport = options.transport ?? tcpTransport;
    const socket = transport.connect(host, port, (certificate) => onConnect(certificate));
    const fail = (error: VarveError): void => {
      environment.cancel(timer);
      signal?.removeEventListener('abort', onAbort);
      if (connection !== undefined) connection.destroy(error);
      else socket.destroy();
      reject(error);
    };
    const timer = environment.after(timeoutMs, () => {
      fail(new VarveError('TIMEOUT', `no connection to ${address} within ${timeoutMs} ms${hostNames.problem(host)}`));
    });
    const onAbort = (): void => fail(new VarveError('CLOSED', `connecting to ${address} was aborted`));
    if (signal?.aborted) return onAbort();
    signal?.addEventListener('abort', onAbort, { once: true });

    const onConnectError = (cause: Error): void => fail(connectFailure(address, cause, hostNames.problem(host)));
    socket.once('error', onConnectError);
    const onConnect = (certificate: PeerCertificate | undefined): void => {
      const opened = new Connection(socket, options.connection, MAX_HANDSHAKE_BYTES, address);
      connection = opened;
      socket.off('error', onConnectError);
      opened.requestWith(FrameType.Handshake, packHandshake(handshake), undefined, 0, (error, header) => {
        if (error !== undefined) {
          // A failed handshake has no effects, so report its cause instead of an unknown outcome.
          const reason = error.cause instanceof VarveError ? error.cause : error;
          if (reason.code === 'WRONG_CLUSTER') return fail(refusedBy(address, reason));
          if (reason.code === 'FRAME_TOO_LARGE') return fail(otherProtocol(address, reason));
          return fail(certificate === undefined && opened.bytesIn === 0 ? withoutAnswer(address, reason) : reason);
        }
        try {
          const peer = unpackHandshakeReply(header);
          checkPeer(address, peer, handshake.clusterId, expectNodeId);
          if (certificate !== undefined) checkNodeCertificate(certificate, peer.nodeId, peer.clusterId);
          opened.handshaken(handshake.kind === 'node');
          environment.cancel(timer);
          signal?.removeEventListener('abort', onAbort);
          options.onOpen?.({ connection: opened, peer });
          resolve({ connection: opened, peer });
        } catch (refusal) {
          fail(refusal as VarveError);
        }
      });
      opened.flush();
    };
  });
}

/** Adds likely causes to the error for a connection closed without a reply, as a TLS-only node does to a plaintext client. */
function withoutAnswer(address: string, reason: VarveError): VarveError {
  if (reason.code !== 'CONNECTION_LOST') return reason;
  const message = `${address} closed the connection without a response. Does it require TLS? Is it a Kafka listener, or a port mapping to a node that is down?`;
  return new VarveError(reason.code, message, { cause: reason });
}

/** Explains a reply in another protocol, whose first bytes (such as "AMQP" or "HTTP") read as a huge frame length. */
function otherProtocol(address: string, reason: VarveError): VarveError {
  const message = `${address} answered in another protocol (${reason.message}). Is it an AMQP listener or a metrics port?`;
  return new VarveError(reason.code, message, { cause: reason });
}

function refusedBy(address: string, reason: VarveError): VarveError {
  return new VarveError(reason.code, `${address}: ${reason.message}`, { cause: reason });
}

/** @throws VarveError WRONG_CLUSTER, WRONG_NODE */
export function checkPeer(address: string, peer: Identity, clusterId: string, nodeId?: number): void {
  if (clusterId !== '' && peer.clusterId !== clusterId) {
    throw new VarveError(
      'WRONG_CLUSTER',
      `${address} belongs to cluster "${peer.clusterId}", not "${clusterId}". Check the address and the cluster id`,
    );
  }
  if (nodeId !== undefined && peer.nodeId !== nodeId) {
    throw new VarveError(
      'WRONG_NODE',
      `${address} is node ${peer.nodeId}, not node ${nodeId}. Check the list of peers`,
    );
  }
}
