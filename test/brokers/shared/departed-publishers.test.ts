// Publishers send and leave without waiting. The node is a real process, since a pause must also stop the reading of its sockets.
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { connect, type Socket } from 'node:net';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { freePorts } from '../../../harness/free-ports.js';
import { Request } from '../../../src/brokers/rocketmq/protocol/codes.js';
import { Admin } from '../../../src/main.js';
import { until } from '../../cluster/harness.js';
import { ROOT } from '../../compatibility/release.mjs';
import { sharedDirectory } from '../../temporary-directory.js';
import { jsonFrame, sendFields, TestClient } from '../rocketmq/client.js';
import { amqpMethod, BODY, DIALECTS, TOPIC } from './raw-clients.js';

const LISTENERS = ['kafka', 'amqp', 'mqtt', 'stomp', 'openwire', 'rocketmq', 'http'];
/** More than one read of a socket, and less than its receive buffer: the client's kernel drops the rest at the first response. */
const MESSAGES = 12;
/** Longer than the node's periodic check, so that the node notices the pause. */
const PAUSE_MS = 1500;
const folder = sharedDirectory();
const ports: Record<string, number> = {};
let node: ChildProcess;
let admin: Admin;
let connections = 0;

function httpRequest(method: string, path: string, fields: object): Buffer {
  const body = JSON.stringify(fields);
  const headers = `Host: localhost\r\nContent-Type: application/json\r\nContent-Length: ${body.length}`;
  return Buffer.from(`${method} ${path} HTTP/1.1\r\n${headers}\r\n\r\n${body}`);
}

const api = (path: string, init?: RequestInit) => fetch(`http://127.0.0.1:${ports.http}${path}`, init);
const ready = async (queue: string) => (await (await api(`/v1/queue?queue=${queue}`)).json()).counts?.ready;
const records = async () => (await admin.listOffsets(TOPIC, 0, 'latest')).offset;
const times = (frame: (number: number) => Buffer) => Array.from({ length: MESSAGES }, (_, i) => frame(i + 1));
const rocketmqSend = (flag: number) => (opaque: number) =>
  jsonFrame({ code: Request.SendV2, opaque, flag, extFields: sendFields(TOPIC) }, BODY);

/** Connects without heartbeats, which these clients never send, and waits until the handshake has been answered. */
async function open(listener: string): Promise<{ socket: Socket; clientId: string }> {
  const socket = connect(ports[listener]!, '127.0.0.1').on('error', () => {});
  const clientId = `client-${++connections}`;
  await once(socket, 'connect');
  if (listener === 'http') return { socket: socket.resume(), clientId };
  const dialect = DIALECTS[listener];
  const isLast = {
    amqp: (received: Buffer) => received.includes(amqpMethod('confirm.select-ok')),
    openwire: (received: Buffer) => framesIn(received) === 3,
    rocketmq: (received: Buffer) => framesIn(received) === 2,
  }[listener];
  const framesIn = (bytes: Buffer): number =>
    bytes.length < (dialect.frameBytes(bytes) || Infinity)
      ? 0
      : 1 + framesIn(bytes.subarray(dialect.frameBytes(bytes)));
  let received = Buffer.alloc(0);
  socket.on('data', (chunk) => (received = Buffer.concat([received, chunk])));
  socket.write(Buffer.concat(dialect.hello(clientId, 0)));
  await until(`${listener} has answered`, () => isLast?.(received) ?? received.length > 0);
  return { socket, clientId };
}

/** Sends each publisher's frames, and leaves. With `isPaused`, the node reads them only afterwards. */
async function sendAndLeave(publishers: [string, (clientId: string) => Buffer[]][], how: string, isPaused: boolean) {
  const opened = await Promise.all(publishers.map(([listener]) => open(listener)));
  if (isPaused) node.kill('SIGSTOP');
  for (const [i, { socket, clientId }] of opened.entries())
    socket.end(Buffer.concat(publishers[i]![1](clientId)), () => how === 'close' && socket.destroy());
  if (!isPaused) return;
  await sleep(PAUSE_MS);
  node.kill('SIGCONT');
}

beforeAll(async () => {
  const [own, ...rest] = await freePorts(1 + LISTENERS.length);
  const flags = `--id 1 --cluster-id departed --format-if-missing --listen 127.0.0.1:${own}`.split(' ');
  for (const [i, name] of LISTENERS.entries()) {
    ports[name] = rest[i]!;
    flags.push(`--${name}-listen`, `127.0.0.1:${rest[i]}`, `--${name}-allow-anonymous`);
  }
  node = spawn(process.execPath, [join(ROOT, 'dist/src/cli/main.js'), 'node', ...flags, '--data', folder], {
    stdio: 'ignore',
  });
  await until('the node is ready', async () => (await api('/readyz').catch(() => undefined))?.ok === true);
  admin = new Admin({ brokers: [`127.0.0.1:${own}`] });
  await admin.createTopic(TOPIC, { partitions: 1, offsets: 'dense' });
  const json = (method: string, fields: object) => ({
    method,
    headers: { 'content-type': 'application/json' },
    body: JSON.stringify(fields),
  });
  expect((await api(`/api/queues/%2F/${TOPIC}`, json('PUT', { durable: true }))).ok).toBe(true);
  expect((await api(`/api/bindings/%2F/e/amq.topic/q/${TOPIC}`, json('POST', { routing_key: TOPIC }))).ok).toBe(true);
});

afterAll(async () => {
  await admin?.close();
  node.kill('SIGKILL');
  await once(node, 'exit');
});

const WAYS = ['close', 'half-close'].flatMap((how) => [false, true].map((isPaused) => ({ how, isPaused })));

test.each(WAYS)('publishers lose nothing on any listener: $how, paused: $isPaused', async ({ how, isPaused }) => {
  const body = { encoding: 'utf8', data: 'reading' };
  const own = `declared-${how}-${isPaused}`;
  const of = (name: string) => [name, (id: string) => times((number) => DIALECTS[name].publish(id, number))];
  const management = { routing_key: TOPIC, payload: 'reading', payload_encoding: 'string', properties: {} };
  const declaring = [
    amqpMethod('exchange.declare', { exchange: own, type: 'fanout' }),
    amqpMethod('queue.declare', { queue: own, durable: true }),
    amqpMethod('queue.bind', { queue: own, exchange: own }),
    ...times(() => amqpMethod('basic.publish', { exchange: own }, BODY)),
  ];
  const before = { queue: await ready(TOPIC), topic: await records() };
  await sendAndLeave(
    [
      ...['kafka', 'amqp', 'mqtt', 'stomp', 'openwire'].map(of),
      ['amqp', () => declaring],
      ['rocketmq', () => times(rocketmqSend(2))],
      ['http', () => [httpRequest('POST', '/v1/queue/publish', { queue: TOPIC, body })]],
      ['http', () => [httpRequest('POST', '/v1/topic/publish', { topic: TOPIC, value: body })]],
      ['http', () => [httpRequest('POST', '/api/exchanges/%2F/amq.default/publish', management)]],
      ['http', () => [httpRequest('PUT', `/api/queues/%2F/${own}-http`, {})]],
    ],
    how,
    isPaused,
  );
  const stored = async () => ({
    queue: (await ready(TOPIC)) - before.queue,
    topic: (await records()) - before.topic,
    declared: [await ready(own), await ready(`${own}-http`)],
  });
  await expect.poll(stored).toEqual({ queue: 4 * MESSAGES + 2, topic: 2 * MESSAGES + 1, declared: [MESSAGES, 0] });
});

test('a publisher that has closed loses none of the messages that are unread when its receipts fail', async () => {
  const before = await ready(TOPIC);
  const count = 1800;
  const receipted = (number: number) => `SEND\ndestination:/queue/${TOPIC}\nreceipt:${number}\n\nx\0`;
  const frames = Array.from({ length: count }, (_, i) => Buffer.from(receipted(i)));
  const amqp = Array.from({ length: count }, () =>
    amqpMethod('basic.publish', { routingKey: TOPIC }, Buffer.from('x')),
  );
  await sendAndLeave(
    [
      ['stomp', () => frames],
      ['amqp', () => amqp],
    ],
    'close',
    true,
  );
  await expect.poll(() => ready(TOPIC)).toBe(before + 2 * count);
});

test('a half-closed HTTP client gets its answer, and learns that its deletion was dropped', async () => {
  const answerTo = async (path: string, fields: object) => {
    const { socket } = await open('http');
    node.kill('SIGSTOP');
    socket.end(httpRequest('POST', path, fields), () => node.kill('SIGCONT'));
    return Buffer.concat(await socket.toArray()).toString();
  };
  expect(await answerTo('/v1/queue/create', { queue: 'kept' })).toContain('"isNew":true');
  expect(await answerTo('/v1/queue/delete', { queue: 'kept' })).toContain('CHANGE_FAILED');
  expect(await ready('kept')).toBe(0);
});

test('a held-up RocketMQ send that expects an answer is dropped if its client has left, and stored if it waits', async () => {
  const before = await records();
  const { socket } = await open('rocketmq');
  // The one-way send comes last, so once it is stored, the node has dealt with the others.
  const gone = sendAndLeave([['rocketmq', () => [rocketmqSend(0)(1), rocketmqSend(2)(2)]]], 'close', true);
  await gone;
  await expect.poll(records).toBe(before + 1);
  socket.write(Buffer.concat(times(rocketmqSend(0))));
  await expect.poll(records).toBe(before + 1 + MESSAGES);
  socket.destroy();
});

test('a RocketMQ consumer that has left is no member, although its heartbeat waited behind a held-up send', async () => {
  const before = await records();
  const beat = Buffer.from(JSON.stringify({ clientID: 'gone', consumerDataSet: [{ groupName: 'left' }] }));
  const frames = [rocketmqSend(0)(1), jsonFrame({ code: Request.Heartbeat, opaque: 2 }, beat), rocketmqSend(2)(3)];
  const { socket } = await open('rocketmq');
  node.kill('SIGSTOP');
  await new Promise((resolve) => socket.write(Buffer.concat(frames), resolve));
  socket.resetAndDestroy();
  await sleep(PAUSE_MS);
  node.kill('SIGCONT');
  await expect.poll(records).toBe(before + 1);
  const client = new TestClient(ports.rocketmq);
  await client.heartbeat('present', 'left');
  expect(await client.members('left')).toEqual(['present']);
  client.socket.destroy();
});
