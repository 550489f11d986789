/** Runs a generated Socket.IO application with real servers and clients, and records what the clients and the callbacks get. */
import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { createServer } from 'node:http';
import { Server } from 'socket.io';
import { io as connect } from 'socket.io-client';
import { Table } from '../../../dist/src/table/main.js';
import { until } from './comparison.mjs';
import { KEEP_MS, VALUES } from './socket-io-program.mjs';

export { generate } from './socket-io-program.mjs';

const ACK_MS = 20_000;

/** A backend's `expire` lets a little more than `KEEP_MS` pass for the stored sessions. One with `isLasting` can be killed. */
export const inMemory = () => ({
  expire(io) {
    for (const { adapter } of io._nsps.values()) adapter.sessions?.clear();
  },
});

export const onVarve =
  ({ createAdapter }, client, topic) =>
  (onError) => ({
    adapter: createAdapter({ ...client, topic, onError }),
    isLasting: true,
    /** @param connected private ids whose newest keys expire too, as they do when an outage keeps their server from renewing them */
    async expire(io, connected) {
      // A roll call makes all servers store their sessions.
      await io.sockets.adapter.restoreSession('nobody', '0');
      const table = new Table({ ...client, name: `${topic}-sessions` });
      const keys = await table.keys().all();
      for (const [i, key] of keys.entries()) {
        const isRenewed = connected.some((pid) => key.includes(pid) && !keys[i + 1]?.includes(pid));
        if (isRenewed || (await table.getEntry(key))?.expiresAt < Date.now() + 1.25 * KEEP_MS) await table.del(key);
      }
      await table.close();
    },
  });

export const onRedis = (require, port) => async () => {
  const Redis = require('ioredis');
  const connections = [new Redis(port, '127.0.0.1'), new Redis(port, '127.0.0.1')];
  const subscribed = () => Promise.all(connections.map((each) => each.ping()));
  await subscribed();
  return {
    adapter: require('@socket.io/redis-adapter').createAdapter(...connections),
    subscribed,
    close: () => Promise.all(connections.map((each) => each.quit())),
  };
};

export class Run {
  #program;
  #backend;
  #servers = [];
  /** For each client: its end and the server's end of the latest connection, and the server that the program chose. */
  #clients;
  #seen = {};
  #markers = 0;

  constructor(program, backend) {
    this.#program = program;
    this.#backend = backend;
    this.#clients = program.clients.map((client) => ({ ...client }));
  }

  async start() {
    for (let i = 0; i < this.#program.servers; i++) await this.#startServer(i);
    await this.#meet();
  }

  async #startServer(i) {
    const { adapter, ...backend } = await this.#backend((error) => this.#see('errors', error.message));
    const http = createServer();
    const io = new Server(http, { ...structuredClone(this.#program.options), ...(adapter && { adapter }) });
    const parent = io.of(/^\/dynamic-/);
    for (const nsp of [io.of('/'), io.of('/fixed'), parent]) this.#serve(nsp);
    io.on('marker', () => this.#markers--).on('question', (number, ack) => ack(`${number} at ${i}`));
    await once(http.listen(0, '127.0.0.1'), 'listening');
    this.#servers[i] = { io, http, parent, ...backend };
  }

  async #meet() {
    if (this.#servers.length === 1) return;
    for (const { io } of this.#servers)
      await until(
        'the servers have met',
        async () => (await io.sockets.adapter.serverCount()) === this.#servers.length,
      );
  }

  async take(step) {
    const client = this.#clients[step.client];
    if (step.step === 'connect') await this.#connect(client, step);
    if (step.step === 'calls')
      this.#see('results', await Promise.all(step.calls.map((call) => this.#call(step.server, call))));
    if (step.step === 'drop' && client.socket.connected) await this.#drop(client);
    if (step.step === 'move' && client.remote?.connected) move(client.remote, step);
    // The reference has no socket for a client that has vanished, so it moves once the missed packets are chosen.
    else if (step.step === 'move') client.vanished?.moves.push(step);
    if (step.step === 'vanish' && client.socket.connected) await this.#vanish(client);
    if (step.step === 'kill') await this.#kill(client.server);
    if (step.step === 'expire') await this.#expire(step);
    if (step.step === 'quit') client.socket.disconnect();
    if (step.step === 'drop' || step.step === 'quit')
      await until('the server has noticed', () => !client.remote?.connected);
    await this.#settle(this.#serverOf(step.server ?? 0));
    const seen = this.#seen;
    this.#seen = {};
    return seen;
  }

  async close() {
    for (const { socket } of this.#clients) socket?.disconnect();
    for (const server of this.#servers) await stop(server);
  }

  /**
   * On the reference, the server's clients only lose their connections. On Varve, the adapter does not learn of that, so it leaves the
   * sessions as a killed process would, and a new server takes its place.
   */
  async #kill(index) {
    const server = this.#serverOf(index);
    const isOnServer = (client) => client.remote?.connected && client.server === index;
    const victims = this.#clients.filter(isOnServer);
    for (const client of victims.filter(({ isUnstored }) => isUnstored)) storeSession(client);
    const adapters = server.isLasting ? Array.from(server.io._nsps.values(), ({ adapter }) => adapter) : [];
    const disconnect = adapters.map((adapter) => adapter.delAll.bind(adapter));
    for (const adapter of adapters) Object.assign(adapter, { persistSession() {}, delAll() {} });
    for (const client of victims) await this.#drop(client);
    await until('the server has noticed', () => victims.every(({ remote }) => !remote.connected));
    if (!server.isLasting) return;
    await stop(server);
    for (const delAll of disconnect) for (const { remote } of victims) delAll(remote.id);
    await this.#startServer(index);
    if (this.#program.options.connectionStateRecovery)
      for (const name of server.io._nsps.keys()) this.#serverOf(index).io.of(name);
    await this.#meet();
  }

  async #expire({ alsoConnected }) {
    const connected = alsoConnected ? this.#clients.filter(({ remote }) => remote?.connected) : [];
    for (const client of connected) client.isUnstored = true;
    const { io, expire } = this.#servers[0];
    await expire(
      io,
      connected.map(({ remote }) => remote.pid),
    );
  }

  #serve(nsp) {
    /** A recovered socket may skip the middleware. */
    const moveLate = (socket) => {
      const moves = this.#clients[socket.handshake.auth.client].lateMoves.splice(0);
      if (socket.recovered) for (const step of moves) move(socket, step);
    };
    nsp.use((socket, next) => {
      const { middleware } = socket.handshake.auth;
      moveLate(socket);
      if (middleware === 'join') socket.join('green');
      if (middleware === 'slow') setTimeout(next, 5);
      else next(middleware === 'refuse' ? new Error('refused') : undefined);
    });
    nsp.on('connection', (socket) => {
      const { client, rooms } = socket.handshake.auth;
      this.#clients[client].remote = socket;
      socket.on('marker', (ack) => ack());
      socket.onAnyOutgoing((name) => this.#see(`sent to ${client}`, name));
      if (!socket.recovered) socket.join(rooms);
      moveLate(socket);
      socket.emit('welcome', { recovered: socket.recovered, ...describe(socket) });
      socket.broadcast.emit('arrival', { client });
    });
  }

  async #connect(client, step) {
    const { vanished } = client;
    if (client.socket?.connected && !vanished) return;
    const own = vanished?.ticket ?? ((client.isDropped || step.insists) && ticketOf(client.socket));
    const ticket = own && { ...own, offset: step.forgedOffset ?? own.offset };
    const url = `http://127.0.0.1:${this.#serverOf(step.server).http.address().port}${client.nsp}`;
    if (!vanished) client.socket?.disconnect();
    const socket = connect(url, {
      transports: [client.transport],
      forceNew: true,
      reconnection: false,
      auth: { ...step, ...ticket },
    });
    client.lateMoves = vanished?.moves ?? [];
    Object.assign(client, { socket, server: step.server, isDropped: false, isUnstored: false, vanished: undefined });
    const see = (...what) => this.#see(`client ${step.client}`, what.join(' '));
    socket.onAny((name, ...args) => {
      // The last argument may be an offset, which each adapter writes in its own way.
      see(name, ...args.map((arg) => (typeof arg === 'string' ? 'offset' : textOf(arg))));
      if (typeof args.at(-1) === 'function') args.at(-1)(`${args[0]} from ${step.client}`);
    });
    socket.on('disconnect', (reason) => {
      client.isDropped = !reason.startsWith('io ');
      see(reason);
    });
    const refusal = await new Promise((resolve) => socket.on('connect', resolve).on('connect_error', resolve));
    if (refusal) see(refusal.message);
    if (vanished) await until('the former connection has ended', () => !vanished.remote.connected);
  }

  /** The client stops listening. Only the reference's server learns of that, since it cannot recover a session that is connected. */
  async #vanish(client) {
    const { socket, remote } = client;
    if (client.isUnstored) storeSession(client);
    remote.emit('last');
    await once(socket, 'last');
    socket.offAny().off('disconnect');
    remote.offAnyOutgoing();
    client.vanished = { remote, ticket: ticketOf(socket), moves: [] };
    if (this.#servers[0].isLasting) return;
    socket.io.engine.close();
    await until('the server has noticed', () => !remote.connected);
  }

  async #drop({ socket, remote }) {
    // The in-memory adapter replays all since the client's last event by its final rooms, also what was sent before it joined them.
    remote.emit('last');
    await once(socket, 'last');
    socket.io.engine.close();
  }

  /** Makes the call in this turn. One that needs a socket or a namespace which is not on this server is left out. */
  async #call(server, { call, client, number, value, rooms, ...rest }) {
    const { io, parent } = this.#serverOf(server);
    const args = ['event', number, value && [VALUES[value]()]];
    const socket = this.#socketOn(server, client);
    const audience = rest.nsp && this.#audience(server, rest);
    const calls = {
      emit: () => socket?.emit(...args),
      emitWithAck: () => socket?.timeout(ACK_MS).emitWithAck(...args),
      join: () => socket?.join(rooms),
      leave: () => socket?.leave(rest.room),
      setData: () => {
        if (socket === undefined) return;
        socket.data.number = number;
        this.#clients[client].isUnstored = true;
      },
      disconnect: () => void socket?.disconnect(),
      broadcast: () => audience?.emit(...args),
      broadcastToChildren: () => parent.emit(...args),
      broadcastWithAck: async () => (await audience?.timeout(ACK_MS).emitWithAck(...args))?.sort(),
      socketsJoin: () => audience?.socketsJoin(rooms),
      socketsLeave: () => audience?.socketsLeave(rooms),
      disconnectSockets: () => audience?.disconnectSockets(rest.close),
      serverSideEmit: async () => (await io.serverSideEmitWithAck('question', number)).sort(),
      // The rooms of a local socket follow the step's later calls, and those of a remote one do not.
      fetchSockets: async () => (await audience?.fetchSockets())?.map((each) => describe(each).client).sort(),
      useFetched: async () => {
        const use = async (each) => {
          const result = [
            textOf(describe(each)),
            await new Promise((done) => each.timeout(ACK_MS).emit(...args, (...all) => done(all))),
          ];
          each.join(rooms);
          return result.join(' ');
        };
        return (await Promise.all((await audience?.fetchSockets())?.map(use) ?? [])).sort();
      },
    };
    return calls[call]();
  }

  #audience(server, { nsp, from, to, except, isLocal, isVolatile, compress = true }) {
    const isPresent =
      !nsp.startsWith('/dynamic') || this.#clients.some((each, i) => each.nsp === nsp && this.#socketOn(server, i));
    const source = from === undefined ? isPresent && this.#serverOf(server).io.of(nsp) : this.#socketOn(server, from);
    if (!source) return undefined;
    const roomOf = (target) => (typeof target === 'number' ? (this.#clients[target].remote?.id ?? 'nobody') : target);
    const all = source.to(to.map(roomOf)).except(except.map(roomOf)).compress(compress);
    const audience = isLocal ? all.local : all;
    return isVolatile ? audience.volatile : audience;
  }

  #socketOn(server, index) {
    const client = this.#clients[index];
    return client?.server === server && client.remote?.connected && !client.vanished ? client.remote : undefined;
  }

  #serverOf(index) {
    return this.#servers[index % this.#servers.length];
  }

  /** Sends a marker after the step's messages: to the other servers, and then from each server to its clients. */
  async #settle({ io }) {
    this.#markers = this.#servers.length - 1;
    if (this.#markers > 0) io.serverSideEmit('marker');
    await until('the servers have the marker', () => this.#markers === 0);
    // An adapter may also send its own server's events through the backend.
    await io.sockets.adapter.broadcast(
      { type: 2, data: ['marker'] },
      { rooms: new Set(['nobody']), except: new Set(), flags: {} },
    );
    await Promise.all(this.#servers.map(({ subscribed }) => subscribed?.()));
    const flush = ({ socket, remote }) =>
      remote?.connected
        ? socket.timeout(ACK_MS).emitWithAck('marker')
        : until('the client has noticed', () => !socket?.connected);
    await Promise.all(this.#clients.map(flush));
  }

  #see(who, what) {
    this.#seen[who] ??= [];
    this.#seen[who].push(what);
  }
}

const ticketOf = ({ _pid, _lastOffset }) => _pid && { pid: _pid, offset: _lastOffset };

async function stop({ io, http, close }) {
  const adapters = Array.from(io._nsps.values(), ({ adapter }) => adapter);
  http.closeAllConnections();
  await Promise.all([io.close(), ...adapters.map((adapter) => adapter.close())]);
  await close?.();
}

function move(socket, { join, leave }) {
  socket.join(join);
  socket.leave(leave);
}

/** A change of rooms stores the session, as its next renewal would. */
function storeSession({ remote }) {
  remote.join('for a moment');
  remote.leave('for a moment');
}

function describe({ id, handshake, rooms, data }) {
  return { client: handshake.auth.client, rooms: [...rooms].filter((room) => room !== id).sort(), data: { ...data } };
}

function textOf(value) {
  return value?.[0]?.length > 1000 ? createHash('sha1').update(value[0]).digest('hex') : JSON.stringify(value);
}
