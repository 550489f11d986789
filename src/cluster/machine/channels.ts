/**
 * `node.channel(name)`: requests between the programs that run in nodes. They travel over the forwarding connection, so they never
 * delay Raft. A ChannelCall frame has the header [name, crc] and its reply [crc]; the bodies are encoded as commands are.
 * A client may give its request as a third field of the header instead. The body is then empty, or holds the `ChangeId` of an
 * administrative change (concurrency/change-origin.ts).
 */
import { notServed } from '../../errors/channel-errors.js';
import type { SessionAccess } from '../../access/session-access.js';
import type { Origin } from '../../concurrency/change-origin.js';
import { type AbortOptions, unlessAborted } from '../../concurrency/abort.js';
import type { ClientAccess } from '../../access/broker-security.js';
import { checkCallback, invalid } from '../../errors/arguments.js';
import { VarveError } from '../../errors/errors.js';
import { pack, unpack } from '../../machine/values.js';
import { isPlainMsgpack } from '../../input/plain-msgpack.js';
import type { Reply } from '../../rpc/connection.js';
import { type Frame, unpackHeader } from '../../rpc/frame.js';
import { FrameType, MAX_BATCH_BYTES } from '../../rpc/protocol.js';
import { shown } from '../../errors/shown.js';
import type { Cluster } from '../partition/cluster.js';
import { crcOf, responseOf } from './call-replies.js';
import { TIMEOUT_MS } from './machine-route.js';

/**
 * Answers the requests of a channel. `from` is the id of the node that asks, or 0 for an administrator's client, whose deny rules are
 * then in `client`.
 */
export type ChannelHandler<Request, Response> = (
  request: Request,
  from: number,
  client?: Pick<ClientAccess, 'isDenied' | 'denied'>,
) => Response | Promise<Response>;

/** Varve's own handlers also get the client's `Origin`, its address, and all its rights. */
export type ClientDenials = Parameters<ChannelHandler<never, never>>[2] & {
  readonly origin: Origin;
  readonly access?: SessionAccess['rights'];
  readonly address?: string;
};

/** Settings of `Channel.serve`. */
export interface ChannelServeOptions {
  /** Clients with `admin` on the cluster may send requests too. Default false. */
  readonly admins?: boolean;
  /** With `admins`: so may any other client, and the handler checks its rights. @internal */
  readonly everyone?: boolean;
}

/** Named requests between nodes: docs/reference/broker-api.md. Requests and responses are plain data of up to 4 MiB. */
export class Channel<Request = unknown, Response = unknown> {
  readonly #name: string;
  readonly #cluster: Cluster;
  #handler: ChannelHandler<Request, Response> | undefined;
  #servesAdmins = false;
  /** @internal */
  servesEveryone = false;

  /** @internal */
  constructor(name: string, cluster: Cluster) {
    this.#name = name;
    this.#cluster = cluster;
  }

  /**
   * Answers this channel's requests on this node.
   * @returns a function that stops that; @throws VarveError INVALID_ARGUMENT if it is served already
   */
  serve(handler: ChannelHandler<Request, Response>, options: ChannelServeOptions = {}): () => void {
    checkCallback('channel handler', handler);
    if (this.#handler !== undefined) {
      throw new VarveError('INVALID_ARGUMENT', `channel ${shown(this.#name)} is already served on this node`);
    }
    this.#handler = handler;
    this.#servesAdmins = options.admins === true;
    this.servesEveryone = options.everyone === true;
    return () => {
      if (this.#handler === handler) this.#handler = undefined;
    };
  }

  /**
   * Sends a request to a node, which may be this one. Requests to one node arrive in call order, and at most once.
   * @throws VarveError CONNECTION_LOST (also if the node does not serve the channel), OVERLOADED, INVALID_ARGUMENT, CLOSED: it did
   *   not arrive; OUTCOME_UNKNOWN, after 30 s at the latest: it may have; a VarveError of the handler
   */
  async request(node: number, request: Request, options?: AbortOptions): Promise<Response> {
    if (options?.signal !== undefined) return unlessAborted(options, () => this.request(node, request));
    const cluster = this.#cluster;
    cluster.closing.throwIfAborted();
    const bytes = this.#encode(request, 'request');
    if (node === cluster.view.nodeId) return unpack(await this.answer(bytes, node)) as Response;
    const header = [this.#name, crcOf(bytes)];
    return responseOf(
      await cluster.forwarder.request(node, FrameType.ChannelCall, header, TIMEOUT_MS, bytes),
    ) as Response;
  }

  /**
   * Milliseconds since the last heartbeat or Raft message from a node, or since this node started. 0 for this node, and for a connected
   * one that shares no partition with it and that no node has missed.
   */
  silentMs(node: number): number {
    return this.#cluster.forwarder.silentMs(node);
  }

  /** @param bytes the encoded request, which this method may keep @internal */
  async answer(bytes: Buffer, from: number, client?: ClientDenials): Promise<Buffer> {
    if (this.#handler === undefined) throw notServed(this.#where);
    if (from === 0 && !this.#servesAdmins) throw new VarveError('NOT_AUTHORIZED', `${this.#where} is for nodes only`);
    if (from === 0 && !isPlainMsgpack(bytes))
      throw new VarveError(
        'INVALID_ARGUMENT',
        `${this.#where}: the request uses a msgpack extension that is not allowed`,
      );
    try {
      return this.#encode(await this.#handler(unpack(bytes) as Request, from, client), 'response');
    } catch (cause) {
      // PROTOCOL_ERROR and INVARIANT_BROKEN are wrapped, since they would end the connection or the node.
      if (cause instanceof VarveError && !['PROTOCOL_ERROR', 'INVARIANT_BROKEN'].includes(cause.code)) throw cause;
      throw new VarveError('OUTCOME_UNKNOWN', `${this.#where} failed: ${String(cause).slice(0, 1000)}`, { cause });
    }
  }

  get #where(): string {
    return `channel ${shown(this.#name)} on node ${this.#cluster.view.nodeId}`;
  }

  #encode(value: unknown, what: string): Buffer {
    const bytes = pack(value, what);
    if (bytes.length <= MAX_BATCH_BYTES) return bytes;
    const message = `channel ${shown(this.#name)}: a ${what} of ${bytes.length} bytes exceeds ${MAX_BATCH_BYTES}`;
    throw new VarveError('INVALID_ARGUMENT', message);
  }
}

export class Channels {
  readonly #cluster: Cluster;
  readonly #channels = new Map<string, Channel>();

  constructor(cluster: Cluster) {
    this.#cluster = cluster;
  }

  of(name: string): Channel {
    if (typeof name !== 'string' || name.length === 0 || name.length > 255)
      throw invalid('channel name', name, '1 to 255 characters');
    if (!this.#channels.has(name)) this.#channels.set(name, new Channel(name, this.#cluster));
    return this.#channels.get(name)!;
  }

  /** Answers a ChannelCall frame, whose memory is not used after this returns. */
  async serve(
    frame: Frame,
    from: number,
    clientOf: (identity: Buffer) => ClientDenials,
    requireAdmin: () => void,
  ): Promise<Reply> {
    const [name, crc, inline] = unpackHeader(frame.header);
    if (typeof name !== 'string') throw new VarveError('PROTOCOL_ERROR', 'malformed channel call');
    if (inline === undefined && crc !== crcOf(frame.body))
      throw new VarveError('CONNECTION_LOST', 'a channel call was corrupted in transit');
    const channel = this.#channels.get(name) ?? new Channel(name, this.#cluster);
    // Any client may learn that a channel is not served, or one without `admin` would take a node without queues for a refusal.
    if (this.#channels.has(name) && !channel.servesEveryone) requireAdmin();
    const request = inline === undefined ? Buffer.from(frame.body) : pack(inline, 'request');
    const identity = inline === undefined ? Buffer.alloc(0) : frame.body;
    const body = await channel.answer(request, from, from === 0 ? clientOf(identity) : undefined);
    return { header: [crcOf(body)], body };
  }
}
