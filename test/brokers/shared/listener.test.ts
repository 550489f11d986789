/** The listener, with a toy protocol: a frame is a 4-byte length and a body. */
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { connect, createServer, type Socket } from 'node:net';
import { join } from 'node:path';
import { type ConnectionOptions, connect as connectTls } from 'node:tls';
import { beforeAll, expect, onTestFinished, test, vi } from 'vitest';
import type { BrokerConnection } from '../../../src/listener/connection.js';
import { BrokerListener, type ListenerOptions } from '../../../src/listener/listener.js';
import { MAX_REQUEST_STEPS, type RequestBudget } from '../../../src/listener/request-budget.js';
import { type Node, Pacer, VarveError } from '../../../src/main.js';
import { TestCluster } from '../../cluster/harness.js';
import { Authority } from '../../security/authority.js';
import { sized } from '../../size.js';
import { sharedDirectory } from '../../temporary-directory.js';
import { holdHashing } from './held-hashing.js';

const MIB = 2 ** 20;
/** A body that starts with this byte is only borrowed: the toy protocol does not keep its memory. */
const BORROWED = 0xff;
const accessFile = join(sharedDirectory(), 'access.yaml');
const authority = new Authority(sharedDirectory());
const serverTls = authority.issue({ names: ['DNS:localhost'] });
const ca = readFileSync(authority.caFile);
const until = (check: () => unknown) => vi.waitFor(check, { timeout: 30_000, interval: 5 });
let node: Node;

beforeAll(async () => {
  writeFileSync(accessFile, 'rules:\n  - { who: [User:alice, CN:orders], may: consume, groups: billing-* }\n');
  const cluster = await TestCluster.start(1, { topics: [], accessFile, heartbeatMs: 1000, electionMs: 5000 });
  node = cluster.node(1);
  return () => cluster.close();
});

function frame(body: string | Buffer, length = Buffer.byteLength(body) + 4): Buffer {
  const bytes = Buffer.concat([Buffer.alloc(4), Buffer.from(body)]);
  bytes.writeUInt32BE(length);
  return bytes;
}

type OnFrame = (frame: Buffer, connection: BrokerConnection, budget: RequestBudget) => unknown;

async function serve(
  options: ListenerOptions = {},
  onFrame: OnFrame = (bytes, connection) => connection.write(bytes),
  signsFrames = false,
) {
  const connections: BrokerConnection[] = [];
  const accept = (connection: BrokerConnection) => {
    connections.push(connection);
    return {
      frameBytes: (head: Buffer) => (head.length < 4 ? 0 : head.readUInt32BE(0)),
      onFrame: (bytes: Buffer, budget: RequestBudget) => onFrame(bytes, connection, budget),
      borrows: (head: Buffer) => head[4] === BORROWED,
      onShutdown: () => connection.write(Buffer.from('bye')),
      onClose: () => {},
    };
  };
  const listener = await BrokerListener.open(
    node,
    { name: 'toy', maxFrameBytes: 8 * MIB, idleMs: 0, signsFrames, accept },
    { authenticationTimeoutMs: 120_000, frameTimeoutMs: 120_000, ...options },
  );
  onTestFinished(() => listener.close());
  const client = (tls?: ConnectionOptions) => {
    const target = { host: '127.0.0.1', port: listener.port };
    const socket: Socket = tls ? connectTls({ ...target, servername: 'localhost', ca, ...tls }) : connect(target);
    const chunks: Buffer[] = [];
    socket.on('data', (chunk) => chunks.push(chunk)).on('error', () => {});
    onTestFinished(() => void socket.destroy());
    const closed = new Promise((resolve) => socket.once('close', resolve));
    return { socket, closed, received: () => Buffer.concat(chunks) };
  };
  return { listener, connections, client };
}

async function metric(name: string, code?: string): Promise<number | undefined> {
  const { samples } = (await node.addedMetrics()).find((each) => each.name === `varve_listener_${name}`)!;
  return samples.find(([, labels]) => labels?.['code'] === code)?.[0];
}

test.each([
  ['TCP', {}, undefined],
  ['TLS', { tls: { certFile: serverTls.certFile, keyFile: serverTls.keyFile } }, {}],
])('frames arrive whole and in order over %s, however the bytes are cut', async (_, options, tls) => {
  const { client, listener } = await serve(options);
  const { socket, received, closed } = client(tls);
  const bytes = Buffer.concat([frame('a'), frame(Buffer.alloc(sized(1, 3) * MIB, 'xyz')), frame(''), frame('last')]);
  for (const [from, to] of [
    [0, 2],
    [2, 7],
    [7, -6],
    [-6, bytes.length],
  ]) {
    await new Promise((resolve) => socket.write(bytes.subarray(from, to), resolve));
  }
  await until(() => expect(socket.bytesRead).toBe(bytes.length));
  expect(received().equals(bytes)).toBe(true);
  expect(await metric('request_bytes')).toBe(0);
  expect(await metric('received_bytes_total')).toBeGreaterThanOrEqual(bytes.length);
  await Promise.all([listener.close(), closed]);
  expect(received().subarray(bytes.length).toString()).toBe('bye');
});

test('a TLS port closes while its node turns clients away, and reopens once another process has let go of it', async () => {
  const { client, listener } = await serve({ tls: { certFile: serverTls.certFile, keyFile: serverTls.keyFile } });
  const echo = async () => {
    const each = client({});
    each.socket.write(frame('a'));
    await until(() => expect(each.received()).toEqual(frame('a')));
    return each;
  };
  const { closed } = await echo();
  const refusal = vi.spyOn(node, 'refusal', 'get').mockReturnValue(new VarveError('CONNECTION_LOST', 'no fsync'));
  onTestFinished(() => refusal.mockRestore());
  await closed;
  const other = createServer().listen(listener.port, '127.0.0.1');
  await once(other, 'listening');
  refusal.mockRestore();
  const reasons = () => node.status().health.reasons.join();
  await until(() => expect(reasons()).toContain('EADDRINUSE')).finally(() => other.close());
  await until(() => expect(reasons()).not.toContain('EADDRINUSE'));
  await echo();
});

test('the buffer of a frame is reused after its answer if the handler only borrows it, and never if the handler keeps it', async () => {
  const frames: Buffer[] = [];
  const answers: (() => void)[] = [];
  const { client } = await serve({}, (bytes) => {
    frames.push(bytes);
    return new Promise<void>((resolve) => answers.push(resolve));
  });
  const { socket } = client();
  const send = async (first: number) => {
    const { length } = frames;
    socket.write(frame(Buffer.alloc(MIB / 2, length).fill(first, 0, 1)));
    await until(() => expect(frames.length).toBe(length + 1));
  };
  for (const first of [BORROWED, BORROWED, 0]) await send(first);
  for (const i of [0, 2]) answers[i]!();
  for (const first of [BORROWED, BORROWED]) await send(first);
  expect(frames.map((bytes) => bytes.at(-1))).toEqual([3, 1, 2, 3, 4]);
});

test('strings are sent as Latin-1, in order with buffers, however many are joined', async () => {
  const pieces = Array.from({ length: 3000 }, (_, i) => `${i}\x00\xff`.padEnd(100, '\x80'));
  const { client } = await serve({}, (_frame, connection) => {
    for (const [i, piece] of pieces.entries()) connection.write(i % 1000 === 7 ? Buffer.from(piece, 'latin1') : piece);
    connection.close();
  });
  const { socket, closed, received } = client();
  socket.write(frame('go'));
  await closed;
  expect(received().equals(Buffer.from(pieces.join(''), 'latin1'))).toBe(true);
});

test('frames that a client sent before it disconnected are still delivered when reading resumes', async () => {
  const seen: string[] = [];
  const { client } = await serve({}, (bytes, connection) => {
    seen.push(bytes.subarray(4).toString());
    connection.pause();
    setTimeout(() => connection.resume(), 20);
  });
  const { socket, closed } = client();
  socket.end(Buffer.concat([frame('a'), frame('b'), frame('c')]));
  await closed;
  expect(seen).toEqual(['a', 'b', 'c']);
});

test.each([
  ['over the limit', {}, 8 * MIB + 1],
  ['over 64 KiB before authentication', { users: { alice: 'secret' } }, 65_537],
])('a frame %s is refused by its length', async (_, options, length) => {
  const { socket, closed } = (await serve(options)).client();
  socket.write(frame('', length));
  await closed;
  expect(await metric('dropped_connections_total', 'FRAME_TOO_LARGE')).toBe(1);
  expect(await metric('request_bytes')).toBe(0);
});

test.each([
  ['does not authenticate', { users: { alice: 'secret' }, authenticationTimeoutMs: 50 }, ''],
  ['does not begin TLS', { tls: serverTls, authenticationTimeoutMs: 50 }, ''],
  ['does not finish a frame', { frameTimeoutMs: 50 }, frame('ab', MIB)],
])('a client that %s is disconnected', async (_, options, bytes) => {
  const { socket, closed } = (await serve(options)).client();
  socket.write(bytes);
  await closed;
  expect(await metric('dropped_connections_total', 'TIMEOUT')).toBe(1);
  expect(await metric('request_bytes')).toBe(0);
});

test('at the connection limit, an unauthenticated client is evicted for a new one, and an authenticated one is not', async () => {
  const { client, connections } = await serve({
    users: { alice: 'secret' },
    maxConnections: 1,
  });
  const silent = client();
  await until(() => expect(connections).toHaveLength(1));
  client();
  await silent.closed;
  await connections[1]!.login('alice', 'secret');
  await client().closed;
  expect(connections.map(({ closed }) => closed)).toEqual([true, false]);
});

test('unanswered requests hold bounded memory, per connection and in total', async () => {
  const answers: (() => void)[] = [];
  let [held, most, answered] = [0, 0, 0];
  const { client } = await serve({ maxConnectionBytes: 2 * MIB, maxTotalBytes: 4 * MIB }, async () => {
    most = Math.max(most, ++held);
    await new Promise<void>((resolve) => answers.push(resolve));
    held--;
    answered++;
  });
  const requests = Buffer.concat(Array(4).fill(frame(Buffer.alloc(MIB))));
  const send = () => client().socket.write(requests);
  const answerUpTo = (count: number) =>
    until(() => {
      answers.shift()?.();
      expect(answered).toBe(count);
    });
  send();
  await until(() => expect(held).toBe(2));
  await answerUpTo(4);
  expect(most).toBe(2);
  for (let i = 0; i < 4; i++) send();
  // Three requests fit the memory limit, and one at a time may exceed it.
  await until(() => expect(held).toBe(4));
  await answerUpTo(20);
  expect(most).toBe(4);
  expect(await metric('request_bytes')).toBe(0);
});

test('a client that does not read holds bounded output, and gets all of it when it reads again', async () => {
  const { client, connections } = await serve({ maxConnectionBytes: 2 * MIB }, (_, connection) =>
    connection.write(Buffer.alloc(MIB)),
  );
  const { socket } = client();
  socket.pause().write(Buffer.concat(Array(24).fill(frame(''))));
  await until(() => expect(connections[0]?.writable).toBe(false));
  expect(await metric('unsent_bytes')).toBeLessThanOrEqual(2 * MIB);
  socket.resume();
  await connections[0]!.whenWritable();
  await until(() => expect(socket.bytesRead).toBe(24 * MIB));
});

test('when all output memory is in use, other clients wait, and the client that does not read is disconnected', async () => {
  const { client, connections } = await serve({ maxTotalBytes: MIB });
  client().socket.pause();
  await until(() => expect(connections).toHaveLength(1));
  client();
  await until(() => expect(connections).toHaveLength(2));
  const [slow, other] = connections as [BrokerConnection, BrokerConnection];
  slow.write(Buffer.alloc(64 * MIB));
  expect(other.writable).toBe(false);
  for (const connection of connections) connection.enforceDeadlines(performance.now() + 6000);
  await other.whenWritable();
  expect([slow.closed, other.closed]).toEqual([true, false]);
  expect(await metric('unsent_bytes')).toBe(0);
});

test('a login grants the rights of its user, and a wrong password grants none', async () => {
  const { client, connections } = await serve({ users: { alice: 'secret' } });
  client();
  await until(() => expect(connections).toHaveLength(1));
  const connection = connections[0]!;
  const group = { type: 'group', name: 'billing-1' } as const;
  for (const token of ['\0alice\0wrong', '\0nobody\0secret', 'bob\0alice\0secret', 'alice']) {
    await expect(connection.sasl('PLAIN').step(Buffer.from(token))).rejects.toMatchObject({
      code: 'AUTHENTICATION_FAILED',
    });
  }
  expect([connection.isAuthenticated, connection.access.mayKnow(group)]).toEqual([false, false]);
  expect(await metric('failed_logins_total')).toBe(4);

  await connection.sasl('PLAIN').step(Buffer.from('\0alice\0secret'));
  const { access } = connection;
  expect([access.allows('consume', group), access.mayKnow(group)]).toEqual([true, true]);
  expect([access.allows('admin', group), access.mayKnow()]).toEqual([false, false]);
  expect(access.mayKnow({ ...group, type: 'topic' })).toBe(false);
  expect(access.mayKnow({ ...group, type: 'queue' })).toBe(false);
});

test('with a CA, only clients with a certificate from it are served, under the names in the certificate', async () => {
  const { client, connections } = await serve({ tls: serverTls });
  const showing = ({ certFile, keyFile }: typeof serverTls) => ({
    cert: readFileSync(certFile),
    key: readFileSync(keyFile),
  });
  await client({}).closed;
  await client(showing(new Authority().client('orders'))).closed;
  expect(connections).toEqual([]);
  const { socket } = client(showing(authority.client('orders')));
  socket.write(frame('a'));
  await once(socket, 'data');
  expect(connections[0]!.access.allows('consume', { type: 'group', name: 'billing-1' })).toBe(true);
  await node.quotas.change([{ user: 'CN=orders', produceBytesPerSecond: 7 }]);
  expect(connections[0]!.quota.bytesPerSecond('produce')).toBe(7);
  await node.quotas.change([{ user: 'CN=orders', produceBytesPerSecond: null }]);
});

test.each([
  [{}, /without TLS.*--allow-plaintext/],
  [{ users: { alice: 'secret' }, allowAnonymous: true }, /without TLS/],
  [{ allowPlaintext: true }, /without authentication.*--toy-allow-anonymous/],
  [{ tls: { certFile: serverTls.certFile, keyFile: serverTls.keyFile } }, /without authentication/],
])('off loopback, a listener with %j does not open', async (options, message) => {
  await expect(serve({ listen: { host: '0.0.0.0', port: 0 }, ...options })).rejects.toThrow(message);
});

test.each([{ user: { alice: 'secret' } }, { tls: { ...serverTls, ca: 'ca.pem' } }])(
  'a misspelled option is refused',
  async (options) => {
    await expect(serve(options as ListenerOptions)).rejects.toThrow(/^toy listener: there is no option "(user|ca)"$/);
  },
);

test('a written buffer may be reused once afterSent calls back, however slowly the client reads', async () => {
  const { client, connections } = await serve();
  const { socket, received } = client();
  await until(() => expect(connections).toHaveLength(1));
  const buffers = [Buffer.alloc(6 * MIB, 1), Buffer.alloc(6 * MIB, 2)];
  const expected = Buffer.concat(buffers);
  const reused = buffers.map((buffer) => {
    connections[0].write(buffer);
    return new Promise((resolve) => connections[0].afterSent(() => resolve(buffer.fill(0))));
  });
  await Promise.all(reused);
  await until(() => expect(socket.bytesRead).toBe(expected.length));
  expect(received().equals(expected)).toBe(true);
});

test.each([
  ['that have logged in', {}, 25 * MIB],
  ['that have not', { users: { alice: 'secret' } }, MIB],
])('frame lengths announced by clients %s reserve little memory', async (_, options, maxBytes) => {
  const { client } = await serve(options, undefined, true);
  for (let i = 0; i < 100; i++) client().socket.write(frame('abcd', 8 * MIB));
  await until(async () => expect(await metric('received_bytes_total')).toBe(800));
  expect(await metric('request_bytes')).toBeLessThan(maxBytes);
  const { socket, received } = client();
  const bytes = frame(Buffer.alloc(5 * MIB, 'xyz'));
  socket.write(bytes);
  await until(() => expect(socket.bytesRead).toBe(bytes.length));
  expect(received().equals(bytes)).toBe(true);
});

test('frames that together exceed the budget all arrive', async () => {
  const sizes: number[] = [];
  const { client } = await serve({ maxTotalBytes: MIB }, (bytes) => sizes.push(bytes.length));
  const bytes = frame(Buffer.alloc(3 * MIB));
  for (let i = 0; i < 4; i++) client().socket.write(bytes);
  await until(() => expect(sizes).toEqual(Array(4).fill(bytes.length)));
  expect(await metric('peak_bytes')).toBeLessThan(7 * MIB);
});

test('clients that have not logged in hold bounded memory together, and the oldest are disconnected first', async () => {
  const { client, connections } = await serve({ users: { alice: 'secret' } });
  const bytes = frame(Buffer.alloc(65_000), 65_536);
  for (let i = 1; i <= 540; i++) {
    const { socket } = client();
    await new Promise((resolve) => socket.write(bytes, resolve));
  }
  await until(async () => expect(await metric('received_bytes_total')).toBe(540 * bytes.length));
  expect(await metric('peak_bytes')).toBeLessThanOrEqual(32 * MIB + 65_536);
  await until(() => expect(connections[0]!.closed).toBe(true));
});

test('a flood of frames is handled in slices, with event-loop turns between them', async () => {
  let [count, inTurn, most] = [0, 0, 0];
  const { client } = await serve({}, (_bytes, _connection, budget) => {
    if (inTurn++ === 0) setImmediate(() => (inTurn = 0));
    most = Math.max(most, inTurn);
    count++;
    budget.work(92, 'the frame');
  });
  client().socket.write(Buffer.concat(Array(5000).fill(frame(''))));
  await until(() => expect(count).toBe(5000));
  expect(most).toBeLessThanOrEqual((2 * Pacer.SLICE_STEPS) / 100);
  expect(await metric('work_steps_total')).toBe(500_000);
  expect(await metric('peak_turn_steps')).toBeLessThanOrEqual(Pacer.SLICE_STEPS);
});

test('a request budget refuses charges above its limits, waits for memory that others hold, and releases all at the end', async () => {
  const requests: { budget: RequestBudget; answer: () => void }[] = [];
  const { client, connections } = await serve({}, (_bytes, _connection, budget) => {
    return new Promise<void>((answer) => requests.push({ budget, answer }));
  });
  client().socket.write(Buffer.concat([frame(''), frame('')]));
  await until(() => expect(requests).toHaveLength(2));
  const [first, second] = requests.map(({ budget }) => budget) as [RequestBudget, RequestBudget];
  const codeOf = (charge: () => void): string | undefined => {
    try {
      return void charge();
    } catch (error) {
      return (error as VarveError).code;
    }
  };
  first.charge(60 * MIB, 'this');
  expect(codeOf(() => first.charge(5 * MIB, 'this'))).toBe('INVALID_ARGUMENT');
  expect(codeOf(() => first.charge(Number.NaN, 'this'))).toBe('INVALID_ARGUMENT');
  expect(codeOf(() => first.work(MAX_REQUEST_STEPS + 1, 'this'))).toBe('INVALID_ARGUMENT');
  expect(codeOf(() => second.charge(60 * MIB, 'this'))).toBe('OVERLOADED');
  const reserved = second.reserve(60 * MIB, 'this');
  expect(reserved).toBeInstanceOf(Promise);
  requests[0]!.answer();
  await reserved;
  connections[0]!.retained.charge(MIB, 'this');
  expect(await metric('retained_bytes')).toBe(MIB);
  requests[1]!.answer();
  connections[0]!.close();
  first.charge(MIB, 'late');
  await until(async () => expect([await metric('request_bytes'), await metric('retained_bytes')]).toEqual([0, 0]));
});

test("a node's listeners share one budget, in which heavy clients wait and light ones do not", async () => {
  const [one, other] = [await serve(), await serve()];
  for (const { client } of [one, other, other]) client().socket.pause();
  await until(() => expect(one.connections.length + other.connections.length).toBe(3));
  const [heavy, light] = other.connections as [BrokerConnection, BrokerConnection];
  heavy.write(Buffer.alloc(2 * MIB));
  await new Promise<void>((resolve) => heavy.afterSent(resolve));
  expect(heavy.writable).toBe(true);
  one.connections[0]!.write(Buffer.alloc(100 * MIB));
  expect([heavy.writable, light.writable]).toEqual([false, true]);
});

test('a client that does not read is disconnected if its handler keeps writing to it', async () => {
  const mebibyte = Buffer.alloc(MIB);
  const { client } = await serve({}, (_, connection) => {
    for (let i = 0; i < 1000; i++) connection.write(mebibyte);
  });
  const { socket, closed } = client();
  socket.write(frame(''));
  await closed;
  expect(await metric('dropped_connections_total', 'OVERLOADED')).toBe(1);
  expect(await metric('peak_bytes')).toBeLessThan(130 * MIB);
});

test('stalled large frames do not block a small frame', async () => {
  const { client, connections } = await serve({ maxTotalBytes: 16 * MIB });
  const unfinished = frame(Buffer.alloc(5 * MIB), 6 * MIB);
  const count = sized(12, 40);
  for (let i = 0; i < count; i++) client().socket.write(unfinished);
  await until(async () => expect(await metric('request_bytes')).toBeGreaterThan(16 * MIB));
  const { socket } = client();
  socket.write(frame(Buffer.alloc(200_000)));
  await until(() => expect(socket.bytesRead).toBe(200_004));
  // Had the small frame waited its turn, all the stalled connections would have been closed first.
  expect(connections.filter(({ closed }) => closed).length).toBeLessThan(count / 2);
});

const withPassword = { tls: { certFile: serverTls.certFile, keyFile: serverTls.keyFile }, users: { alice: 'secret' } };
const logIn: OnFrame = async (bytes, connection) => {
  connection.pause();
  await connection.login('alice', `${bytes.subarray(4)}`);
  connection.write('in');
  connection.resume();
};
const untilMetric = (name: string, value: number) => until(async () => expect(await metric(name)).toBe(value));

test('clients that leave while hashing is behind cost no handshake, and other addresses do not wait', async () => {
  const { client } = await serve(withPassword, logIn);
  const release = holdHashing(100);
  const [staying, ...leaving] = Array.from({ length: 10 }, () => client({}).socket);
  await untilMetric('connections', 10);
  await once(client({ localAddress: '127.0.0.2' }).socket, 'secureConnect');
  for (const socket of leaving) socket.destroy();
  await untilMetric('connections', 2);
  release();
  await once(staying.end(frame('secret')), 'data');
  expect(await metric('tls_handshakes_total')).toBe(2);
});

test('the password of a client that has left is not hashed, unless a request follows it', async () => {
  const { client } = await serve(withPassword, logIn);
  const release = holdHashing();
  const [leaving, sending] = [client({}), client({})];
  sending.socket.end(Buffer.concat([frame('secret'), frame('secret')]));
  leaving.socket.end(frame('wrong'));
  await leaving.closed;
  release();
  await sending.closed;
  expect([`${sending.received()}`, await metric('password_hashes_total')]).toEqual(['inin', 1]);
});

test('stalled handshakes delay nobody, and at the connection limit displace only those of their own address', async () => {
  const { client } = await serve({ ...withPassword, maxConnections: 101 }, logIn);
  const early = client({ localAddress: '127.0.0.2' });
  await once(early.socket, 'secureConnect');
  for (const total of [101, 201]) {
    for (let i = 0; i < 100; i++) client().socket.write(Buffer.of(22, 3, 1));
    await untilMetric('tls_handshakes_total', total);
  }
  const late = client({});
  for (const { socket } of [early, late]) socket.write(frame('secret'));
  await until(() => expect(`${early.received()} ${late.received()}`).toBe('in in'));
});

test('waits for a handshake and for a hash do not count towards the time for a login', async () => {
  const { client } = await serve({ ...withPassword, authenticationTimeoutMs: 20_000 }, logIn);
  const release = holdHashing(100);
  const [beforeHandshake, silent, beforeHash] = [client({}), client(), client({ localAddress: '127.0.0.2' })];
  for (const { socket } of [beforeHandshake, beforeHash]) socket.write(frame('secret'));
  await until(async () => expect(await metric('request_bytes')).toBeGreaterThan(0));
  const now = performance.now.bind(performance);
  const clock = vi.spyOn(performance, 'now').mockImplementation(() => now() + 20_000);
  onTestFinished(() => clock.mockRestore());
  await silent.closed;
  clock.mockRestore();
  expect(await metric('dropped_connections_total', 'TIMEOUT')).toBe(1);
  release();
  await until(() => expect(`${beforeHandshake.received()} ${beforeHash.received()}`).toBe('in in'));
});
