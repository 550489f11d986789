/** What recovery promises when servers or the cluster fail, and what it costs. */
import { expect, onTestFinished, test, vi } from 'vitest';
import { MessageAssembler } from '../../src/adapters/bus-records.js';
import { Bus } from '../../src/adapters/bus.js';
import { decode } from '../../src/adapters/host-values.js';
import { ServerLink } from '../../src/adapters/socket-io/server-link.js';
import { StallWatch } from '../../src/adapters/stall-watch.js';
import { Table } from '../../src/table/main.js';
import { eventually, startCluster, until } from '../cluster/harness.js';
import { startServer } from './applications.js';

async function start(options = {}) {
  const cluster = await startCluster(1, { topics: [] });
  const where = { brokers: cluster.brokers, ...options };
  const publish = Bus.prototype.publish;
  const sending = vi.spyOn(Bus.prototype, 'publish');
  onTestFinished(() => sending.mockRestore());
  const a = await startServer(where);
  const busOfA = sending.mock.contexts.at(-1);
  const b = await startServer(where);
  const buses = [busOfA, sending.mock.contexts.at(-1)];
  await Promise.all([a.knows(2), b.knows(2)]);
  /** Makes the messages of server a wait for `gate`, or fail with it. */
  const holdA = (gate: Promise<unknown>) =>
    sending.mockImplementation(function (message) {
      return this === busOfA ? gate.then(() => publish.call(this, message)) : publish.call(this, message);
    });
  /** To the others, server a is killed from here on, with its sessions stored. */
  const silenceA = async () => {
    await b.join({ pid: 'starts a roll call', offset: '0' });
    holdA(new Promise(() => {}));
    // If it still read the topic, it would learn of its own lost broadcasts, and delete its clients' sessions.
    const { emit } = ServerLink.prototype;
    const hearing = vi.spyOn(ServerLink.prototype, 'emit').mockImplementation(function (...args) {
      return this.bus !== busOfA && emit.apply(this, args);
    });
    onTestFinished(() => hearing.mockRestore());
  };
  return { cluster, where, a, b, buses, sending, holdA, silenceA };
}

test('local clients get all events during an outage, and the others get them afterwards', async () => {
  const { cluster, a, b } = await start();
  const [local, remote, away] = [await a.join(), await b.join(), await a.join()];
  await cluster.stopNode(1);
  a.server.emit('m', 1);
  await until('it has arrived', () => away.got.length === 1);
  void away.remote.join('late');
  const ticket = await away.drop();
  a.server.to('late').emit('m', 2);
  local.remote.emit('m', 3);
  await eventually(() => expect(local.got).toEqual([1, 3]));
  await a.join();
  await cluster.startNode(1);
  await eventually(() => expect(remote.got).toEqual([1]));
  await b.server.timeout(60_000).fetchSockets();
  expect((await b.join(ticket)).got).toEqual([2]);
});

test('a server that starts during an outage serves its clients, but does not let them recover', async () => {
  const cluster = await startCluster(1, { topics: [] });
  const offsetOf = vi.spyOn(Bus.prototype, 'offsetOf').mockRejectedValue(new Error('no leader'));
  onTestFinished(() => offsetOf.mockRestore());
  const { server, join } = await startServer({ brokers: cluster.brokers });
  const client = await join();
  await expect(server.timeout(600).fetchSockets()).rejects.toThrow('timeout reached');
  offsetOf.mockRestore();
  await eventually(() => server.timeout(500).fetchSockets());
  server.emit('m', 1);
  await until('it has arrived', () => client.got.length === 1);
  expect((await join(await client.drop())).remote.recovered).toBe(false);
});

test('after a lost broadcast, only the clients that got it recover, on old servers and new ones', async () => {
  const { a, b, where, holdA } = await start();
  const [local, remote] = [await a.join(), await b.join()];
  const away = await (await a.join()).drop();
  holdA(Promise.reject(new Error('timed out')));
  a.server.emit('m', 'lost');
  holdA(Promise.resolve());
  for (const server of [b, a, await startServer(where)]) expect((await server.join(away)).remote.recovered).toBe(false);
  b.server.emit('m', 'later');
  await eventually(() => expect([local.got, remote.got]).toEqual([['lost', 'later'], ['later']]));
  expect((await b.join(await remote.drop())).remote.recovered).toBe(false);
  expect((await b.join(await local.drop())).remote.recovered).toBe(true);
  expect(a.errors).toMatchObject([{ message: 'timed out' }]);
});

test('a server that was presumed killed repeats no event when it returns', async () => {
  const { a, b, holdA } = await start();
  const client = await a.join();
  let release: () => void;
  holdA(new Promise((resolve) => (release = resolve)));
  a.server.emit('m', 'delayed');
  await until('it has arrived', () => client.got.length === 1);
  const moved = await b.join(await client.drop());
  expect(moved.remote.recovered).toBe(true);
  release();
  await until('the client is dropped', () => moved.socket.disconnected);
  expect([moved.got, (await b.join(moved.ticket())).remote.recovered]).toEqual([[], false]);
});

test('a superseded session does not come back when its successor expires, even if its former server writes it again', async () => {
  const { a, b, where, silenceA } = await start();
  const client = await a.join();
  await silenceA();
  const moved = await b.join(client.ticket());
  expect(moved.remote.recovered).toBe(true);
  const ticket = await moved.drop();
  const sessions = new Table({ ...where, name: 'socket.io-sessions' });
  onTestFinished(() => sessions.close());
  const keys = async () => (await sessions.keys().all()).filter((key) => key.includes(ticket.pid));
  await b.join({ pid: 'starts a roll call', offset: '0' });
  const [successor, ...others] = await keys();
  expect([successor.endsWith('#0000000000000000'), others]).toEqual([false, []]);
  await sessions.del(successor);
  void client.remote.join('admins');
  await until('the former server has given up', () => a.errors.length > 0);
  expect([await keys(), (await b.join(ticket)).remote.recovered]).toEqual([[], false]);
});

test('once a client shows that a killed server has lost a broadcast, only those who missed it start anew', async () => {
  const { a, b, where, silenceA } = await start();
  const [witness, outsider, remote] = [await a.join(), await a.join(), await b.join()];
  const away = [await a.join(), await a.join(), await a.join()];
  for (const member of [witness, remote, ...away]) void member.remote.join('club');
  const [early, beside, late] = await Promise.all(away.map(({ drop }) => drop()));
  await silenceA();
  a.server.to('club').emit('m', 'lost');
  witness.remote.emit('m', 'private');
  await until('both have arrived', () => witness.got.length === 2);

  const misled = await b.join(early);
  const together = await Promise.all([witness.ticket(), outsider.ticket()].map((ticket) => b.join(ticket)));
  await until('the client that came before the witness is dropped', () => misled.socket.disconnected);
  expect(together.map(({ remote }) => remote.recovered && remote.connected)).toEqual([true, true]);
  b.server.emit('m', 'later');
  await eventually(() => expect(remote.got).toEqual(['later']));
  for (const ticket of [beside, misled.ticket(), await remote.drop()])
    expect((await b.join(ticket)).remote.recovered).toBe(false);
  const newcomer = await startServer(where);
  expect((await newcomer.join(late)).remote.recovered).toBe(false);
  expect((await newcomer.join(await together[0].drop())).remote.recovered).toBe(true);
});

test.each([
  ['broadcasts to many rooms', false],
  ['an outage', true],
])('a new server learns from one client that a server was killed amid %s', async (_, isOutage) => {
  const { a, where, silenceA } = await start();
  const witness = await a.join();
  const away = await (await a.join()).drop();
  await silenceA();
  const stalled = vi.spyOn(StallWatch.prototype, 'isStalled', 'get').mockReturnValue(isOutage);
  if (!isOutage) for (const room of ['room', ...'abcdefghijklmnop']) a.server.to(room).emit('other');
  witness.remote.emit('m', 'private');
  stalled.mockRestore();
  await until('it has arrived', () => witness.got.length === 1);
  expect(witness.ticket().offset.length).toBeLessThan(100);
  const { join } = await startServer(where);
  expect([(await join(witness.ticket())).remote.recovered, (await join(away)).remote.recovered]).toEqual([
    !isOutage,
    false,
  ]);
});

test('neither a broadcast that was stored before the kill nor an altered offset counts as a loss', async () => {
  const { a, where, silenceA } = await start();
  const witness = await a.join();
  const away = await (await a.join()).drop();
  a.server.to('room').emit('m', 'stored');
  await silenceA();
  const { join } = await startServer(where);
  const { pid, offset } = witness.ticket();
  expect((await join({ pid, offset: offset.replace(/\d~(?=[^~]+$)/, '999~') })).remote.recovered).toBe(false);
  expect((await join({ pid, offset })).remote.recovered).toBe(true);
  expect((await join(away)).got).toEqual(['stored']);
});

test('nobody recovers from a server that was killed before it could admit a failed broadcast', async () => {
  const { a, b, holdA } = await start();
  const away = await (await b.join()).drop();
  holdA(Promise.reject(new Error('timed out')));
  a.server.emit('m', 'lost');
  holdA(Promise.resolve());
  a.server.emit('m', 'stored');
  holdA(new Promise(() => {}));
  expect((await b.join(away)).remote.recovered).toBe(false);
});

test('a client whose connection was dead gets the events of the rooms that it was in at the time', async () => {
  const { a, b } = await start();
  const { remote, ticket } = await a.join();
  const beforeDeath = ticket();
  a.server.to('room').emit('m', 'game over');
  a.server.except('room').emit('m', 'not for players');
  void remote.leave('room');
  a.server.to('room').to('club').emit('m', 'members only');
  void remote.join('club');
  a.server.to('club').emit('m', 'hello');
  expect((await b.join(beforeDeath)).got).toEqual(['game over', 'hello']);
});

test('a client starts anew if it has missed more changes of rooms than are kept', async () => {
  const { a, b } = await start();
  const { remote, ticket } = await a.join();
  const beforeDeath = ticket();
  for (let i = 0; i < 100; i++) a.server.socketsJoin(`${i}`);
  expect([remote.rooms.size, (await b.join(beforeDeath)).remote.recovered]).toEqual([102, false]);
});

test("a socket whose data cannot be stored does not keep another's session from recovering", async () => {
  const { a, b } = await start();
  const [odd, plain] = [await a.join(), await a.join()];
  odd.remote.data.count = 1n;
  expect((await b.join(await odd.drop())).remote.recovered).toBe(false);
  expect((await b.join(await plain.drop())).remote.recovered).toBe(true);
});

test('messages of several batches are delivered, fetched and recovered, also on a server that starts later', async () => {
  const { a, b, where } = await start();
  const live = await b.join();
  const away = await (await b.join()).drop();
  const large = ['a', 'b'].map((letter) => letter.repeat(3_000_000));
  live.remote.data.text = large[0];
  a.server.emit('m', large[0]);
  b.server.emit('m', large[1]);
  expect((await a.server.timeout(60_000).fetchSockets())[0].data.text === large[0]).toBe(true);
  for (const { got } of [live, await (await startServer(where)).join(away)])
    await eventually(() => expect(got.map((text) => large.indexOf(text)).sort()).toEqual([0, 1]));
});

test("a recovery does not read other clients' traffic", async () => {
  const { a, b } = await start();
  const ticket = await (await a.join()).drop();
  for (let i = 0; i < 20_000; i++) a.server.to(i === 10_000 ? 'room' : `other ${i}`).emit('m', i);
  await a.server.timeout(60_000).fetchSockets();
  const read = vi.spyOn(MessageAssembler.prototype, 'add');
  onTestFinished(() => read.mockRestore());
  expect((await b.join(ticket)).got).toEqual([10_000]);
  expect(read.mock.calls.length).toBeLessThan(2000);
});

test('idle namespaces send nothing and have no timers', async () => {
  const { a, buses, sending } = await start();
  const timers = [vi.spyOn(globalThis, 'setTimeout'), vi.spyOn(globalThis, 'setInterval')];
  sending.mockClear();
  for (let i = 0; i < 1000; i++) a.server.of(`/${i}`);
  const started = timers.flatMap(({ mock }) => mock.calls);
  for (const timer of timers) timer.mockRestore();
  await until('both have sent a heartbeat', () => buses.every((bus) => sending.mock.contexts.includes(bus)));
  // The servers of earlier tests may still be closing.
  const sent = sending.mock.calls.filter((_, call) => buses.includes(sending.mock.contexts[call]));
  expect([started, new Set(sent.map(([bytes]) => decode(bytes).nsp))]).toEqual([[], new Set(['/'])]);
  expect(await a.server.of('/7').serverSideEmitWithAck('anyone')).toEqual([]);
});
