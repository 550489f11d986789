/** Two Socket.IO servers on one node, with real clients. */
import { once } from 'node:events';
import { createServer } from 'node:http';
import { Server } from 'socket.io';
import { io } from 'socket.io-client';
import { expect, onTestFinished, test, vi } from 'vitest';
import { Bus } from '../../src/adapters/bus.js';
import { createAdapter } from '../../src/exports/socket-io.js';
import { Admin } from '../../src/main.js';
import { Table } from '../../src/table/main.js';
import { eventually, sleep, startCluster, until } from '../cluster/harness.js';

async function start(connectionStateRecovery: object | null = {}) {
  const node = (await startCluster(1, { topics: [] })).node(1);
  const errors: Error[] = [];
  const serve = async (where: object) => {
    const http = createServer().listen(0, '127.0.0.1');
    await once(http, 'listening');
    const adapter = createAdapter({ ...where, onError: (error) => errors.push(error) });
    const server = new Server(http, { adapter, connectionStateRecovery });
    onTestFinished(() => server.close());
    server.on('connection', (socket) => {
      if (socket.recovered) return;
      void socket.join('room');
      socket.data.user = 'ada';
      socket.emit('m', 'welcome');
    });
    return server;
  };
  const [a, b] = await Promise.all([serve({ node }), serve({ brokers: [`127.0.0.1:${node.port}`] })]);
  await until('the servers know each other', async () => (await a.sockets.adapter.serverCount()) === 2);
  const sessions = new Table({ node, name: 'socket.io-sessions' });
  onTestFinished(() => sessions.close());
  const written = (after: number) => until('the session is stored', async () => (await sessions.revision()) > after);
  const empty = await sessions.revision();
  const first = await connect(b);
  await until('the client is welcomed', () => first.got.length === 1);
  if (connectionStateRecovery) await written(empty);
  // What a client presents to recover.
  const ticket = { pid: first.socket._pid, offset: first.socket._lastOffset };
  return { node, a, b, first, ticket, errors, sessions, written, serve };
}

async function connect(server: Server, auth = {}, namespace = '/') {
  const url = `http://127.0.0.1:${server.httpServer.address().port}${namespace}`;
  const socket = io(url, { transports: ['websocket'], forceNew: true, reconnection: false, auth });
  onTestFinished(() => void socket.close());
  const got: unknown[] = [];
  socket.on('m', (value) => got.push(value));
  await once(socket, 'connect');
  return { socket, got, remote: server.of(namespace).sockets.get(socket.id!)! };
}

test('rooms, acknowledgements and server-side calls span the servers, in call order', async () => {
  const { a, b, first, errors } = await start(null);
  first.socket.on('ping', (ack) => ack('pong'));
  b.on('hello', (ack) => ack('from b'));
  expect(await a.timeout(60_000).emitWithAck('ping')).toEqual(['pong']);
  expect(await a.serverSideEmitWithAck('hello')).toEqual(['from b']);
  expect(await a.fetchSockets()).toMatchObject([{ id: first.socket.id, data: { user: 'ada' } }]);
  a.local.emit('m', 'only on a');
  b.of('/other').emit('m', 'elsewhere');
  b.socketsJoin('late');
  b.to('late').emit('m', { bytes: Uint8Array.of(1), user: { password: 'secret', toJSON: () => 'ada' }, call() {} });
  b.socketsLeave('late');
  b.to('late').emit('m', 'after leaving');
  b.disconnectSockets();
  await once(first.socket, 'disconnect');
  expect([first.got, errors]).toEqual([['welcome', { bytes: Buffer.of(1), user: 'ada' }], []]);
});

test('a server lets clients in once it reads the topic, so that they miss no broadcast', async () => {
  const { node, a, serve } = await start();
  const { offsetOf } = Bus.prototype;
  const slow = vi.spyOn(Bus.prototype, 'offsetOf').mockImplementation(function (place) {
    return sleep(300).then(() => offsetOf.call(this, place));
  });
  onTestFinished(() => slow.mockRestore());
  const { got } = await connect(await serve({ node }));
  a.emit('m', 'first');
  await eventually(() => expect(got).toEqual(['welcome', 'first']));
});

test('a client with 50 MB waiting gets it all on another server, and nothing that was not meant for it', async () => {
  const { a, b, first, ticket } = await start();
  const { id } = first.socket;
  await b.close();
  a.to('other').emit('m', 'not its room');
  a.except('room').emit('m', 'excepted');
  a.volatile.emit('m', 'volatile');
  a.of('/other').emit('m', 'elsewhere');
  const sent = Array.from({ length: 100 }, (_, i) => i);
  for (const i of sent) a.to('room').emit('m', Buffer.alloc(500_000, i));
  const { remote, got } = await connect(a, ticket);
  expect([remote.id, remote.data, remote.rooms]).toEqual([id, { user: 'ada' }, new Set([id, 'room'])]);
  expect(got.map((bytes) => (bytes as Buffer)[499_999])).toEqual(sent);
});

test.each(['a', 'b'] as const)('a client returns to server %s before its old connection has ended', async (name) => {
  const { first, ticket, [name]: server } = await start({ skipMiddlewares: false });
  // This broadcast is delivered while the socket is neither missing nor connected.
  const packet = { type: 2, data: ['m', 'during the middleware'] };
  server.use((_, next) => void server.sockets.adapter.broadcast(packet, { rooms: new Set() }).then(next));
  const { got } = await connect(server, ticket);
  await until('the old connection has ended', () => first.socket.disconnected);
  server.to('room').emit('m', 'live');
  await eventually(() => expect(got).toEqual(['during the middleware', 'live']));
});

test('a client starts anew if its ticket is wrong or its packets were deleted', async () => {
  const { node, a, ticket } = await start();
  const recovers = async (changes: object, namespace = '/') =>
    (await connect(a, { ...ticket, ...changes }, namespace)).remote.recovered;
  for (const wrong of [{ pid: 'other' }, { pid: 'x'.repeat(100_000) }, { offset: '-1' }, { offset: '9'.repeat(30) }])
    expect(await recovers(wrong)).toBe(false);
  expect(await recovers({}, a.of('/other').name)).toBe(false);
  expect(await recovers({})).toBe(true);
  a.emit('m', 'deleted');
  await a.fetchSockets();
  await using admin = new Admin({ node });
  await node.partition('socket.io', 0).deleteBefore((await admin.listOffsets('socket.io', 0, 'latest')).offset);
  expect(await recovers({})).toBe(false);
});

test('a client that the server has disconnected does not recover', async () => {
  const { a, first, ticket, sessions, written } = await start();
  const before = await sessions.revision();
  first.remote.disconnect();
  await written(before);
  expect((await connect(a, ticket)).remote.recovered).toBe(false);
});

test('a repeated close of the adapter waits until the sessions are stored', async () => {
  const { b, first, sessions } = await start();
  const closeTable = vi.spyOn(Table.prototype, 'close');
  onTestFinished(() => closeTable.mockRestore());
  first.remote.data.user = 'grace';
  const { adapter } = b.sockets;
  void b.close();
  await adapter.close();
  expect(closeTable.mock.settledResults).toMatchObject([{ type: 'fulfilled' }]);
  expect(String(await sessions.values({ valueEncoding: 'buffer' }).all())).toContain('grace');
});

test('a session is renewed while its socket is connected, and expires afterwards', async () => {
  const { first, sessions, written } = await start({ maxDisconnectionDuration: 50 });
  for (let i = 0; i < 3; i++) await written(await sessions.revision());
  first.socket.io.engine.close();
  await eventually(async () => expect(await sessions.keys().all()).toEqual([]));
});

test('a client that presents an old offset gets nothing from before its session', async () => {
  const { a, first, sessions, written } = await start();
  a.to('room').emit('m', 'before the second client');
  await until('that is delivered', () => first.got.length === 2);
  await a.fetchSockets();
  const before = await sessions.revision();
  const { socket } = await connect(a);
  await written(before);
  expect((await connect(a, { pid: socket._pid, offset: '0' })).got).toEqual(['welcome']);
});

test.each([30 * 86_400_000, Infinity])(
  'a session that is kept for %d ms is stored once',
  async (maxDisconnectionDuration) => {
    const { a, sessions, errors } = await start({ maxDisconnectionDuration });
    for (let i = 0; i < 10; i++) await a.fetchSockets();
    expect([await sessions.revision(), errors]).toEqual([1, []]);
  },
);

test('any JSON is passed on, and a message that cannot be encoded is reported', async () => {
  const { a, first, errors } = await start(null);
  const odd = '{"constructor":1,"toJSON":2,"hasOwnProperty":3,"__proto__":{"\\ud83c":"\\udf89"}}';
  a.serverSideEmit('count', 1n);
  a.emit('m', JSON.parse(odd));
  await until('it arrives', () => first.got.length === 2);
  expect([JSON.stringify(first.got[1]), errors]).toMatchObject([odd, [{ code: 'INVALID_ARGUMENT' }]]);
});
