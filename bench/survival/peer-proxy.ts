/**
 * What lies between the nodes of a cluster, as a TCP proxy of this process: it can cut a node off from its peers, without a
 * word to either side, as a broken switch would. Nothing is lost: what was sent meanwhile arrives when the cut is over.
 *
 * Clients learn addresses from nodes, so some of them come this way too. They are known by their handshake, and never cut off.
 */
import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Server, type Socket } from 'node:net';
import { FrameDecoder } from '../../src/rpc/frame.js';
import { unpackHandshake } from '../../src/rpc/handshake.js';
import { MAX_HANDSHAKE_BYTES } from '../../src/rpc/protocol.js';
import type { PeerNetwork } from '../cluster/cluster.js';

/** One connection, in two halves. */
interface Link {
  /** Empty: a client's. */
  nodes: readonly number[];
  readonly sockets: readonly [near: Socket, far: Socket];
}

export class PeerProxy implements PeerNetwork {
  readonly #servers: Server[] = [];
  readonly #links = new Set<Link>();
  readonly #cutOff = new Set<number>();

  async connect(from: number, to: number, address: string): Promise<string> {
    const server = createServer({ noDelay: true, allowHalfOpen: true }, (socket) =>
      this.#join(socket, [from, to], address),
    );
    this.#servers.push(server);
    server.listen(0, '127.0.0.1');
    await once(server, 'listening');
    return `127.0.0.1:${(server.address() as AddressInfo).port}`;
  }

  /** From now on nothing passes between the node and its peers, new connections included. */
  cutOff(node: number): void {
    this.#cutOff.add(node);
    for (const { sockets } of [...this.#links].filter((link) => this.#isCut(link))) {
      for (const socket of sockets) socket.pause();
    }
  }

  /** Everything passes again. */
  heal(): void {
    this.#cutOff.clear();
    for (const { sockets } of this.#links) {
      const [near, far] = sockets;
      if (!far.writableNeedDrain) near.resume();
      if (!near.writableNeedDrain) far.resume();
    }
  }

  close(): void {
    for (const server of this.#servers) server.close();
    for (const { sockets } of this.#links) for (const socket of sockets) socket.destroy();
  }

  #isCut({ nodes }: Link): boolean {
    return nodes.some((node) => this.#cutOff.has(node));
  }

  #join(near: Socket, nodes: readonly number[], address: string): void {
    const [host, port] = address.split(':') as [string, string];
    const far = connect({ host, port: Number(port), noDelay: true, allowHalfOpen: true });
    const link: Link = { nodes: [], sockets: [near, far] };
    this.#links.add(link);
    // It may be cut off before it has said whose it is: then no more than that has passed.
    const handshake = handshakeReader((isNode) => {
      if (isNode) link.nodes = nodes;
    });
    near.on('data', handshake);
    this.#forward(link, near, far);
    this.#forward(link, far, near);
  }

  #forward(link: Link, from: Socket, to: Socket): void {
    from.on('data', (chunk) => {
      if (!to.write(chunk) || this.#isCut(link)) from.pause();
    });
    to.on('drain', () => {
      if (!this.#isCut(link)) from.resume();
    });
    from.once('end', () => to.end());
    from.on('error', () => to.destroy());
    from.once('close', () => {
      to.destroy();
      this.#links.delete(link);
    });
  }
}

/** Reads the first frame of a connection, whatever chunks it comes in, and nothing more. */
function handshakeReader(tell: (isNode: boolean) => void): (chunk: Buffer) => void {
  let isDone = false;
  const decoder = new FrameDecoder(MAX_HANDSHAKE_BYTES, ({ header }) => {
    decoder.stop();
    isDone = true;
    tell(unpackHandshake(header).kind === 'node');
  });
  decoder.isSealed = true;
  return (chunk) => {
    if (isDone) return;
    try {
      decoder.push(Buffer.from(chunk));
    } catch {
      // The node at the other end will say what is wrong with it.
      isDone = true;
    }
  };
}
