/**
 * A network between real processes that can be cut, slowed and reset, link by link and direction by direction, without
 * privileges.
 *
 *   node 1 ──┐                                ┌── listens on 127.0.0.1:9102 = node 2
 *   node 3 ──┼── dials 127.0.0.2:9102 (here) ─┤
 *   clients ─┘                                └── conditions of 1→2, 2→1, 3→2 …
 *
 * Every node reaches its peers at 127.0.0.2, where this process listens on the nodes' ports and proxies the connections. The
 * handshake of a connection identifies the caller, and so the link whose faults apply.
 *
 * A cut behaves like packet loss under TCP: data and closes wait, in order, and arrive when the link heals. New connections wait
 * too.
 */
import { once } from 'node:events';
import { createServer, type Server, Socket } from 'node:net';
import { FrameDecoder } from '../../src/rpc/frame.js';
import { unpackHandshake } from '../../src/rpc/handshake.js';
import { FrameType } from '../../src/rpc/protocol.js';
import type { Prng } from '../prng.js';
import {
  CLIENTS,
  type ClusterNetwork,
  type Conditions,
  type Direction,
  type Isolation,
  type NodePlace,
} from './cluster-network.js';

/** The nodes' advertised host. All of 127.0.0.0/8 is this machine. */
export const PROXY_HOST = '127.0.0.2';
const NODE_HOST = '127.0.0.1';
const HANDSHAKE_BYTES_MAX = 64 * 1024;
/** Bytes buffered in a blocked direction before the sender is paused. */
const WAITING_BYTES_MAX = 4 * 1024 * 1024;

export class FaultyNetwork implements ClusterNetwork {
  readonly places: readonly NodePlace[];
  readonly #servers: Server[] = [];
  /** The active conditions by direction, "from>to". */
  readonly #imposed = new Map<string, Conditions[]>();
  readonly #pairs = new Set<Pair>();
  readonly random: Prng;

  private constructor(ports: readonly number[], random: Prng) {
    this.places = ports.map((port) => ({ host: NODE_HOST, port, broker: `${PROXY_HOST}:${port}` }));
    this.random = random;
  }

  /**
   * @param ports the nodes' ports, in the order of node ids from 1
   * @param brokerPorts the ports of a client-only listener, in the same order
   */
  static async open(
    ports: readonly number[],
    random: Prng,
    brokerPorts: readonly number[] = [],
  ): Promise<FaultyNetwork> {
    const network = new FaultyNetwork(ports, random);
    const listen = async (port: number, accept: (socket: Socket) => void): Promise<void> => {
      const server = createServer({ allowHalfOpen: true, noDelay: true }, accept);
      network.#servers.push(server);
      await once(server.listen(port, PROXY_HOST), 'listening');
    };
    try {
      for (const [i, port] of ports.entries()) await listen(port, (socket) => network.#accept(socket, i + 1, port));
      for (const [i, port] of brokerPorts.entries()) {
        await listen(port, (socket) => network.#connect(socket, CLIENTS, i + 1, port, Buffer.alloc(0)));
      }
      return network;
    } catch (error) {
      network.close();
      throw error;
    }
  }

  impose(directions: readonly Direction[], conditions: Conditions): () => void {
    for (const [from, to] of directions) this.#listOf(from, to).push(conditions);
    this.#changed();
    return () => {
      for (const [from, to] of directions) {
        const list = this.#listOf(from, to);
        list.splice(list.indexOf(conditions), 1);
      }
      this.#changed();
    };
  }

  reset(a: number, b: number): void {
    for (const pair of this.#pairs) if (pair.joins(a, b)) pair.reset();
  }

  isolate(id: number): Isolation {
    const others = this.places.map((_, i) => i + 1).filter((other) => other !== id);
    const directions = others.flatMap((other): Direction[] => [
      [id, other],
      [other, id],
    ]);
    return {
      heal: this.impose(directions, { isCut: true }),
      reset: () => {
        for (const other of others) this.reset(id, other);
      },
    };
  }

  conditionsOf(from: number, to: number): Conditions {
    return Object.assign({}, ...this.#listOf(from, to));
  }

  close(): void {
    for (const server of this.#servers) server.close();
    for (const pair of this.#pairs) pair.reset();
  }

  #listOf(from: number, to: number): Conditions[] {
    const key = `${from}>${to}`;
    const list = this.#imposed.get(key) ?? [];
    this.#imposed.set(key, list);
    return list;
  }

  #changed(): void {
    for (const pair of this.#pairs) pair.conditionsChanged();
  }

  #accept(dialler: Socket, node: number, port: number): void {
    dialler.on('error', () => {});
    let first = Buffer.alloc(0);
    const decoder = new FrameDecoder(HANDSHAKE_BYTES_MAX, ({ type, header }) => {
      decoder.stop();
      if (type !== FrameType.Handshake) return void dialler.destroy();
      dialler.off('data', onData).pause();
      const { kind, nodeId } = unpackHandshake(header);
      this.#connect(dialler, kind === 'client' ? CLIENTS : nodeId, node, port, first);
    });
    decoder.isSealed = true;
    const onData = (chunk: Buffer): void => {
      first = Buffer.concat([first, chunk]);
      try {
        // Copy the chunk: decoded frames are views of it, and the forwarded bytes must not change.
        decoder.push(Buffer.from(chunk));
      } catch {
        dialler.destroy();
      }
    };
    dialler.on('data', onData);
  }

  #connect(dialler: Socket, from: number, node: number, port: number, first: Buffer): void {
    const target = new Socket({ allowHalfOpen: true });
    target.setNoDelay(true);
    // Connect first: a socket rejects writes before `connect`.
    target.connect(port, NODE_HOST);
    const pair = new Pair(this, dialler, target, from, node, first);
    this.#pairs.add(pair);
    pair.onClosed = () => this.#pairs.delete(pair);
  }
}

/** One proxied connection: two sockets, and a `Lane` for each direction. */
class Pair {
  readonly #from: number;
  readonly #to: number;
  readonly #sockets: readonly Socket[];
  readonly #lanes: readonly Lane[];
  onClosed: () => void = () => {};

  constructor(network: FaultyNetwork, dialler: Socket, target: Socket, from: number, to: number, first: Buffer) {
    this.#from = from;
    this.#to = to;
    this.#sockets = [dialler, target];
    this.#lanes = [
      new Lane(dialler, target, () => network.conditionsOf(from, to), network.random),
      new Lane(target, dialler, () => network.conditionsOf(to, from), network.random),
    ];
    for (const socket of this.#sockets) {
      socket.on('close', () => {
        if (this.#sockets.every(({ destroyed }) => destroyed)) this.onClosed();
      });
    }
    this.#lanes[0]!.push(first);
    dialler.resume();
  }

  joins(a: number, b: number): boolean {
    return (this.#from === a && this.#to === b) || (this.#from === b && this.#to === a);
  }

  reset(): void {
    for (const socket of this.#sockets) {
      // Send an RST, since a FIN would be an orderly close. Node.js cannot send one while a socket connects or shuts down.
      if (socket.readyState === 'open') socket.resetAndDestroy();
      else socket.destroy();
    }
  }

  conditionsChanged(): void {
    for (const lane of this.#lanes) lane.pump();
  }
}

type Cargo = Buffer | 'end' | 'closed';

/** One direction of a connection: forwards data from `source` to `sink`, delayed or held back by the link's injected faults. */
class Lane {
  readonly #source: Socket;
  readonly #sink: Socket;
  readonly #conditions: () => Conditions;
  readonly #random: Prng;
  readonly #waiting: { readonly cargo: Cargo; readonly dueMs: number }[] = [];
  /** The fraction of `lagMs` that applies to this direction of the connection. */
  readonly #lag: number;
  #waitingBytes = 0;
  /** The time at which the last chunk finished its transfer, before which the next one cannot begin. */
  #freeMs = 0;
  #timer: NodeJS.Timeout | undefined;
  #isFull = false;

  constructor(source: Socket, sink: Socket, conditions: () => Conditions, random: Prng) {
    this.#source = source;
    this.#sink = sink;
    this.#conditions = conditions;
    this.#random = random;
    this.#lag = random.next();
    source.on('data', (chunk: Buffer) => this.push(chunk));
    source.on('end', () => this.push('end'));
    // Errors, including a refused connection, are handled by 'close'.
    source.on('error', () => {});
    source.on('close', () => this.push('closed'));
    sink.on('drain', () => {
      this.#isFull = false;
      this.pump();
    });
    sink.on('close', () => this.#discard());
  }

  push(cargo: Cargo): void {
    if (this.#sink.destroyed) return;
    const { delayMs = 0, jitterMs = 0, lagMs = 0 } = this.#conditions();
    const bytes = typeof cargo === 'string' ? 0 : cargo.length;
    const nowMs = performance.now();
    const arrivesMs = nowMs + delayMs + this.#lag * lagMs + (jitterMs > 0 ? this.#random.next() * jitterMs : 0);
    this.#waiting.push({ cargo, dueMs: arrivesMs });
    this.#waitingBytes += bytes;
    if (this.#waitingBytes > WAITING_BYTES_MAX) this.#source.pause();
    this.pump();
  }

  /** Forwards the buffered chunks whose delay has elapsed. */
  pump(): void {
    clearTimeout(this.#timer);
    this.#timer = undefined;
    const { isCut = false, bytesPerSecond = Number.POSITIVE_INFINITY } = this.#conditions();
    while (this.#waiting.length > 0 && !isCut && !this.#isFull) {
      const { cargo, dueMs } = this.#waiting[0]!;
      // Use the current rate, so that a slow link's backlog clears as soon as it heals.
      const transferMs = typeof cargo === 'string' ? 0 : (cargo.length * 1000) / bytesPerSecond;
      const throughMs = Math.max(dueMs, this.#freeMs) + transferMs;
      const restMs = throughMs - performance.now();
      if (restMs > 0) {
        this.#timer = setTimeout(() => this.pump(), restMs);
        return;
      }
      this.#freeMs = throughMs;
      this.#waiting.shift();
      this.#deliver(cargo);
    }
  }

  #deliver(cargo: Cargo): void {
    if (cargo === 'end') return void this.#sink.end();
    if (cargo === 'closed') return void this.#sink.destroySoon();
    this.#waitingBytes -= cargo.length;
    this.#isFull = !this.#sink.write(cargo);
    if (this.#waitingBytes <= WAITING_BYTES_MAX && this.#source.isPaused()) this.#source.resume();
  }

  /** Drops data for a closed receiver. */
  #discard(): void {
    clearTimeout(this.#timer);
    this.#waiting.length = 0;
    this.#waitingBytes = 0;
    this.#source.resume();
  }
}
