/**
 * A Socket.IO adapter with connection state recovery. A server's own broadcasts also come back through the topic, so every client gets
 * them in log order, and the last offset that it saw says exactly what it has missed.
 *
 * Sessions are stored while their sockets are connected, so that they survive a crash. A server takes one over with a claim in the topic.
 * The claim's offset ends the session's key, so a former server that wakes up cannot overwrite it.
 */
import type { Namespace, Server, Socket } from 'socket.io';
import {
  type Adapter,
  type BroadcastOptions,
  ClusterAdapterWithHeartbeat,
  type ClusterMessage,
  type ClusterResponse,
  MessageType,
  type Session,
} from 'socket.io-adapter';
import { Table } from '../table/main.js';
import { Bus, type BusOptions } from './bus.js';
import { decode, encode } from './host-values.js';
import { MissedPackets } from './missed-packets.js';

type SocketState = Omit<Session, 'missedPackets'>;
/** `since` is the first offset that was delivered after the session began. */
type StoredSession = SocketState & { readonly since: number };
type Owned = { readonly key: string; readonly since: number; timer?: NodeJS.Timeout };
type Claim = { readonly nsp: string; readonly claims: string };

/** A timer with a longer delay fires at once. */
const MAX_KEEP_MS = 2 ** 31 - 1;

/** What the namespaces of one server share. */
interface Shared {
  readonly bus: Bus;
  readonly missed: MissedPackets;
  readonly sessions: Table<string, Buffer> | undefined;
  readonly adapters: Map<string, VarveAdapter>;
}

/** Creates the `adapter` of a Socket.IO server: docs/guides/adapters.md. Closing the server closes its connections to Varve. */
export function createAdapter(options: BusOptions): (namespace: Namespace) => Adapter {
  const { topic = 'socket.io', onError: _, ...client } = options;
  const servers = new WeakMap<Server, Shared>();
  const connect = ({ _opts }: Server): Shared => {
    const adapters = new Map<string, VarveAdapter>();
    const bus = new Bus({ ...options, topic }, ({ value, offset }) => {
      const message = decode<ClusterMessage | Claim>(value!);
      if (!('claims' in message)) missed.add(message, offset, value!.length);
      adapters.get(message.nsp)?.receive(message, offset);
    });
    bus.onGap = () => {
      for (const { nsp } of adapters.values()) for (const socket of nsp.sockets.values()) socket.conn.close(true);
    };
    const missed: MissedPackets = new MissedPackets(bus);
    const table = { ...client, name: `${topic}-sessions`, valueEncoding: 'buffer' };
    return { bus, missed, adapters, sessions: _opts.connectionStateRecovery ? new Table(table) : undefined };
  };
  // Socket.IO calls this function with `new`.
  return function adapter(nsp) {
    if (!servers.has(nsp.server)) servers.set(nsp.server, connect(nsp.server));
    return new VarveAdapter(nsp, servers.get(nsp.server)!);
  };
}

class VarveAdapter extends ClusterAdapterWithHeartbeat {
  declare readonly nsp: Namespace;
  readonly #shared: Shared;
  readonly #keepMs: number;
  /** The sessions of connected sockets, by socket id. */
  readonly #owned = new Map<string, Owned>();

  constructor(nsp: Namespace, shared: Shared) {
    super(nsp, {});
    this.#shared = shared;
    const keepMs = nsp.server._opts.connectionStateRecovery?.maxDisconnectionDuration ?? 0;
    this.#keepMs = Math.min(Math.ceil(keepMs), MAX_KEEP_MS);
    shared.adapters.set(nsp.name, this);
    // A client that connected before this server reads the topic would miss broadcasts. After a closed transport it tries again, which
    // it would not after a middleware's error.
    nsp.use(async (socket, next) => {
      await shared.bus.open().catch(() => socket.conn.close(true));
      next();
    });
  }

  override async close(): Promise<void> {
    const { adapters, bus, sessions } = this.#shared;
    if (!adapters.delete(this.nsp.name)) return;
    super.close();
    if (adapters.size === 0) await Promise.all([bus.close(), sessions?.close()]);
  }

  receive(message: ClusterMessage | Claim, offset: number): void {
    if ('claims' in message) this.nsp.sockets.get(message.claims)?.conn.close(true);
    else this.onMessage(message, String(offset));
  }

  protected async doPublish(message: ClusterMessage | ClusterResponse): Promise<string> {
    const { bus } = this.#shared;
    // Socket.IO would swallow the error of a message that cannot be encoded.
    const publish = async (): Promise<number> => bus.publish(encode(message));
    return String(await publish().catch(bus.onError));
  }

  protected async doPublishResponse(_requester: string, response: ClusterResponse): Promise<void> {
    await this.doPublish(response);
  }

  override broadcast(packet: unknown, opts: BroadcastOptions): Promise<void> {
    return this.#toAll(MessageType.BROADCAST, opts, { packet }) ?? super.broadcast(packet, opts);
  }

  override addSockets(opts: BroadcastOptions, rooms: string[]): Promise<void> {
    return this.#toAll(MessageType.SOCKETS_JOIN, opts, { rooms }) ?? super.addSockets(opts, rooms);
  }

  override delSockets(opts: BroadcastOptions, rooms: string[]): Promise<void> {
    return this.#toAll(MessageType.SOCKETS_LEAVE, opts, { rooms }) ?? super.delSockets(opts, rooms);
  }

  override disconnectSockets(opts: BroadcastOptions, close: boolean): Promise<void> {
    return this.#toAll(MessageType.DISCONNECT_SOCKETS, opts, { close }) ?? super.disconnectSockets(opts, close);
  }

  /** Sends as Socket.IO's anonymous emitter, whose messages this server handles too. @returns undefined for a local call */
  #toAll(
    type: MessageType,
    { rooms, except = new Set(), flags }: BroadcastOptions,
    fields: object,
  ): Promise<void> | undefined {
    if (flags?.local) return undefined;
    const { bus } = this.#shared;
    const data = { ...fields, opts: { rooms: [...rooms], except: [...except], flags } };
    return bus.publish(encode({ uid: 'emitter', nsp: this.nsp.name, type, data })).then(() => {}, bus.onError);
  }

  /** Socket.IO also calls this at the moment when a socket connects, after its middleware. */
  override addAll(sid: string, rooms: Set<string>): void {
    super.addAll(sid, rooms);
    const socket = this.nsp.sockets.get(sid);
    if (socket?.['pid'] === undefined || this.#keepMs <= 0) return;
    if (!this.#owned.has(sid)) {
      const recovery = this.#shared.missed.end(sid);
      this.#owned.set(sid, {
        key: this.#keyOf(socket['pid'], recovery?.claim ?? 0),
        since: recovery?.since ?? this.#shared.bus.next,
      });
      for (const packet of recovery?.packets ?? []) socket['packet']({ ...packet });
      // The middleware took so long that the missed packets were dropped. The client tries again.
      if (socket.recovered && recovery === undefined) process.nextTick(() => socket.conn.close(true));
    }
    this.#saveAfter(0, socket);
  }

  override del(sid: string, room: string): void {
    super.del(sid, room);
    if (this.#owned.has(sid)) this.#saveAfter(0, this.nsp.sockets.get(sid)!);
  }

  /** Without a call of `persistSession` before it, the socket was disconnected on purpose, and must not recover. */
  override delAll(sid: string): void {
    super.delAll(sid);
    if (!this.#owned.has(sid)) this.#shared.missed.end(sid);
    this.#disown(sid, null, 2 * this.#keepMs);
  }

  override persistSession(session: SocketState): void {
    this.#disown(session.sid, session, this.#keepMs);
  }

  override async restoreSession(pid: string, offset: string): Promise<Session> {
    const { bus, missed, sessions } = this.#shared;
    const range = { gte: this.#keyOf(pid, 0), lte: this.#keyOf(pid, Number.MAX_SAFE_INTEGER), reverse: true, limit: 1 };
    await sessions!.open();
    const [stored] = await sessions!.values(range).all();
    const session = stored && decode<StoredSession | null>(stored);
    if (session?.pid !== pid || !/^\d+$/.test(offset)) throw new Error('unknown session or offset');
    const claim = await bus.publish(encode({ nsp: this.nsp.name, claims: session.sid }));
    // A client that has got nothing in this session presents the offset of its previous one.
    await missed.collect(this.nsp.name, session, Math.max(Number(offset), session.since - 1), claim);
    return { ...session, missedPackets: [] };
  }

  #keyOf(pid: string, claim: number): string {
    return `${this.nsp.name}#${pid}#${String(claim).padStart(16, '0')}`;
  }

  #saveAfter(ms: number, socket: Socket): void {
    const owned = this.#owned.get(socket.id)!;
    clearTimeout(owned.timer);
    owned.timer = setTimeout(() => {
      const session = { sid: socket.id, pid: socket['pid'], rooms: [...socket.rooms], data: socket.data };
      this.#save(owned, session, 2 * this.#keepMs).catch(this.#shared.bus.onError);
      this.#saveAfter(this.#keepMs, socket);
    }, ms);
  }

  #disown(sid: string, session: SocketState | null, ttlMs: number): void {
    const owned = this.#owned.get(sid);
    if (owned === undefined) return;
    this.#owned.delete(sid);
    clearTimeout(owned.timer);
    this.#save(owned, session, ttlMs).catch(this.#shared.bus.onError);
  }

  async #save({ key, since }: Owned, session: SocketState | null, ttlMs: number): Promise<void> {
    const sessions = this.#shared.sessions!;
    // The table is closed if the cluster was down when this server started.
    if (sessions.status === 'closed') await sessions.open();
    await sessions.put(key, encode(session && { ...session, since }), { ttlMs });
  }
}
