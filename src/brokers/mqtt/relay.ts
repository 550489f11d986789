/**
 * Carries directly delivered messages (direct.ts) to the nodes of their subscribers: in order, at most once, and once
 * for each node. Messages that an unresponsive node does not accept are dropped.
 */
import { type Channel, type Environment, type Node, Pacer } from '../../main.js';

/** Messages are split into pieces of this size, at which a batch is also full. Twice this fits the 4 MiB of a request between nodes. */
const BATCH_BYTES = 2 ** 20;
/** The limits on unacknowledged bytes to one node, at which publishers are slowed down, and then messages are dropped. */
const IN_FLIGHT_BYTES = { slow: 4 * 2 ** 20, drop: 32 * 2 ** 20 };
/** A node that has not answered for this long no longer slows publishers down. */
const PATIENCE_MS = 500;
/** The overhead charged for each piece of a message and for each of its subscribers, so that their work is bounded too. */
const OVERHEAD_BYTES = { piece: 256, queue: 64 };

/** @param queues the ids of the subscribers' queues */
type Receive = (packet: Buffer, publisher: string, queues: readonly number[]) => void;

/** A piece of a message, numbered so that gaps can be detected. Only the last piece names the queues. */
type Piece = readonly [serial: number, index: number, bytes: Buffer, publisher: string, queues: readonly number[]];

interface Peer {
  batch: { readonly pieces: Piece[]; bytes: number; send(): void } | undefined;
  inFlightBytes: number;
  /** Resolves when the latest batch is answered. Never rejects. */
  answered?: Promise<void>;
  /** The wait for the peer, which ends at its next answer or after PATIENCE_MS. Only an answer clears this field. */
  wait?: { readonly done: Promise<void>; end(): void } | undefined;
}

export class Relay {
  readonly #environment: Environment;
  readonly #channel: Channel<Piece[], void>;
  readonly #receive: Receive;
  readonly #onDropped: (count: number) => void;
  readonly #peers = new Map<number, Peer>();
  /** The pieces received so far of the current message from each node. */
  readonly #partial = new Map<number, Piece[]>();
  #serial: number;

  constructor(node: Node, receive: Receive, onDropped: (count: number) => void) {
    this.#environment = node.environment;
    this.#receive = receive;
    this.#onDropped = onDropped;
    // Serial numbers start at random, so that pieces from before a restart are not joined to later ones.
    this.#serial = node.environment.randomBytes(6).readUIntBE(0, 6);
    this.#channel = node.channel('mqtt-relay');
    const pacer = new Pacer(node.environment);
    let handled: Promise<unknown> = Promise.resolve();
    this.#channel.serve((pieces, from) => {
      const done = handled.then(() => pacer.each(pieces, (piece) => this.#add(piece, from)));
      handled = done.catch(() => {});
      return done;
    });
  }

  /** @returns a promise if the publisher should wait before it sends more */
  send(node: number, packet: Buffer, publisher: string, queues: readonly number[]): Promise<void> | undefined {
    if (!this.#peers.has(node)) this.#peers.set(node, { batch: undefined, inFlightBytes: 0 });
    const peer = this.#peers.get(node)!;
    if (peer.inFlightBytes >= IN_FLIGHT_BYTES.drop) return void this.#onDropped(queues.length);
    for (let at = 0; at < packet.length; at += BATCH_BYTES) {
      const batch = peer.batch ?? this.#openBatch(node, peer);
      const [piece, to] = [packet.subarray(at, at + BATCH_BYTES), at + BATCH_BYTES < packet.length ? [] : queues];
      const bytes = piece.length + OVERHEAD_BYTES.piece + OVERHEAD_BYTES.queue * to.length;
      batch.pieces.push([++this.#serial, at / BATCH_BYTES, piece, publisher, to]);
      batch.bytes += bytes;
      peer.inFlightBytes += bytes;
      if (batch.bytes >= BATCH_BYTES) batch.send();
    }
    if (peer.inFlightBytes < IN_FLIGHT_BYTES.slow) return undefined;
    peer.wait ??= this.#beginWait();
    return peer.wait.done;
  }

  /** Resolves when the node has delivered all messages sent to it so far, or sending has failed. */
  whenAnswered(node: number): Promise<void> | undefined {
    return this.#peers.get(node)?.answered;
  }

  #beginWait(): NonNullable<Peer['wait']> {
    let end!: () => void;
    const done = new Promise<void>((resolve) => (end = resolve));
    this.#environment.after(PATIENCE_MS, end).unref();
    return { done, end };
  }

  #openBatch(node: number, peer: Peer): NonNullable<Peer['batch']> {
    let resolve: () => void;
    peer.answered = new Promise((resolved) => (resolve = resolved));
    const send = async (): Promise<void> => {
      if (peer.batch !== batch) return;
      peer.batch = undefined;
      const copies = batch.pieces.reduce((sum, piece) => sum + piece[4].length, 0);
      await this.#channel.request(node, batch.pieces.splice(0)).catch(() => this.#onDropped(copies));
      peer.inFlightBytes -= batch.bytes;
      peer.wait?.end();
      peer.wait = undefined;
      resolve();
    };
    const batch: NonNullable<Peer['batch']> = { pieces: [], bytes: 0, send };
    peer.batch = batch;
    this.#environment.nextTurn(send);
    return batch;
  }

  #add(piece: Piece, from: number): void {
    const [serial, index, bytes, publisher, queues] = piece;
    const earlier = index === 0 ? [] : (this.#partial.get(from) ?? []);
    this.#partial.delete(from);
    if (index > 0 && earlier.at(-1)?.[0] !== serial - 1) this.#onDropped(queues.length);
    else if (queues.length === 0) this.#partial.set(from, [...earlier, piece]);
    else
      this.#receive(index === 0 ? bytes : Buffer.concat([...earlier.map((each) => each[2]), bytes]), publisher, queues);
  }
}
