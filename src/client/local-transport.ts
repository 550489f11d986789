/**
 * Connects to a node in the same process, with the usual frames and sessions but without a socket. So `Producer`,
 * `Consumer` and `Admin` behave as they do over TCP, including back-pressure.
 */
import type { Duplex } from 'node:stream';
import type { Node } from '../cluster/node/node.js';
import type { ByteStream, Transport } from '../rpc/transport.js';
import { builtin } from '../system/package-files.js';

export function transportTo(node: Node): Pick<Transport, 'connect'> {
  return {
    connect: (_host, _port, onConnect) => {
      const [near, far] = builtin('stream').duplexPair();
      // Destroying one stream of the pair does not destroy the other, so propagate it.
      near.once('close', () => far.destroy());
      far.once('close', () => near.destroy());
      node.environment.nextTurn(() => {
        if (near.destroyed) return;
        onConnect();
        node.accept(asByteStream(far));
      });
      // Copy the bytes: the stream pair completes a write before the node has read it, and the writer then reuses its
      // buffer.
      const write = near.write.bind(near) as (bytes: Buffer, done?: (error?: Error | null) => void) => boolean;
      return Object.assign(asByteStream(near), {
        write: (bytes: Buffer, done?: (error?: Error | null) => void) => write(Buffer.from(bytes), done),
      });
    },
  };
}

/** No-op socket methods: an in-process stream has no packets, and its peer cannot vanish silently. */
const SOCKET_SETTINGS = {
  remoteAddress: 'this process',
  setNoDelay: (): void => {},
  setKeepAlive: (): void => {},
  setTimeout: (): void => {},
};

function asByteStream(stream: Duplex): ByteStream {
  return Object.assign(stream, SOCKET_SETTINGS);
}
