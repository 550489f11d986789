import { once } from 'node:events';
import mqtt from 'mqtt';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { WebSocket } from 'ws';
import { WebSocketTunnel } from '../../../src/listener/websocket.js';
import { type ActiveMqListener, listenStomp } from '../../../src/exports/activemq.js';
import { type EmbeddedMqtt, listenMqtt, startMqtt } from '../../../src/exports/mqtt.js';
import type { NodeEvent } from '../../../src/main.js';
import { sized } from '../../size.js';

const events: NodeEvent[] = [];
let broker: EmbeddedMqtt;
let stomp: ActiveMqListener;

beforeAll(async () => {
  broker = await startMqtt({ onEvent: (event) => events.push(event) });
  stomp = await listenStomp(broker.node, { allowedOrigins: ['https://App.example.com:443/'] });
});
afterAll(() => broker.close());

async function open(port: number, protocols: string[], origin?: string): Promise<WebSocket> {
  const socket = new WebSocket(`ws://127.0.0.1:${port}/ws`, protocols, { ...(origin && { origin }) });
  await once(socket, 'open');
  onTestFinished(() => socket.terminate());
  return socket;
}

test('MQTT.js sends and receives a large message', async () => {
  const client = await mqtt.connectAsync(`ws://${broker.brokers[0]}/mqtt`, { connectTimeout: 600_000 });
  const payload = Buffer.alloc(sized(1_200_000, 3_000_000), 'abc');
  await client.subscribeAsync('a', { qos: 1 });
  const received = new Promise<Buffer>((resolve) => client.once('message', (_, bytes) => resolve(bytes)));
  await client.publishAsync('a', payload, { qos: 1 });
  expect((await received).equals(payload)).toBe(true);
  await client.endAsync();
});

test('each STOMP frame is one WebSocket message, which is binary only if its body is not UTF-8', async () => {
  const socket = await open(stomp.port, ['v10.stomp', 'v12.stomp']);
  const messages: string[] = [];
  socket.on('message', (bytes: Buffer, isBinary) => messages.push(`${/\w+/.exec(`${bytes}`)} ${isBinary}`));
  socket.send('CONNECT\naccept-version:1.2\n\n\0SUBSCRIBE\nid:1\ndest');
  socket.ping();
  socket.send('ination:/queue/q\n\n\0SEND\ndestination:/queue/q\n\nü\0');
  socket.send(Buffer.from('SEND\ndestination:/queue/q\ncontent-length:1\n\n\xff\0', 'latin1'));
  await expect.poll(() => messages, { timeout: 60_000 }).toEqual(['CONNECTED false', 'MESSAGE false', 'MESSAGE true']);
  socket.send('DISCONNECT\n\n\0');
  expect([socket.protocol, (await once(socket, 'close'))[0]]).toEqual(['v12.stomp', 1000]);
});

test('many WebSocket pings in one write are all answered, and the connection stays open', async () => {
  const socket = await open(stomp.port, ['v12.stomp']);
  let pongs = 0;
  socket.on('pong', () => pongs++);
  socket._socket.write(Buffer.concat(Array(500).fill(Buffer.from([0x89, 0x80, 0, 0, 0, 0]))));
  socket.send('CONNECT\naccept-version:1.2\n\n\0');
  expect([`${(await once(socket, 'message'))[0]}`.slice(0, 9), pongs]).toEqual(['CONNECTED', 500]);
});

test('only pages from the allowed origins can open a WebSocket', async () => {
  const admits = (port: number, origin: string): Promise<unknown> =>
    open(port, [], origin).then(
      () => true,
      ({ message }) => message.includes('403') && 'refused',
    );
  const origins = ['http://localhost:5173', 'https://app.example.com', 'http://localhost.example.com', 'null'];
  expect(await Promise.all(origins.map((each) => admits(broker.port, each)))).toEqual([
    true,
    'refused',
    'refused',
    'refused',
  ]);
  expect(await Promise.all(origins.map((each) => admits(stomp.port, each)))).toEqual([
    'refused',
    true,
    'refused',
    'refused',
  ]);
  await expect(open(broker.port, ['v12.stomp'])).rejects.toThrow('400');
  await expect(listenMqtt(broker.node, { allowedOrigins: ['app.example.com'] })).rejects.toThrow('allowedOrigins');
});

test('the memory of an unfinished WebSocket message includes its fragments, and the pongs read with them', async () => {
  const protocol = { subprotocols: [], prefersText: false, admits: () => true };
  const tunnel = new WebSocketTunnel(protocol, 2 ** 20, { send() {}, onEnd() {}, close() {} });
  const key = Buffer.alloc(16).toString('base64');
  const headers = `Upgrade: websocket\r\nSec-WebSocket-Version: 13\r\nSec-WebSocket-Key: ${key}`;
  tunnel.receive(Buffer.from(`GET / HTTP/1.1\r\n${headers}\r\n\r\n`), 0);
  await expect.poll(() => tunnel.heldBytes, { timeout: 60_000 }).toBe(0);
  const frame = (first: number, bytes: number): Buffer =>
    Buffer.from([first, 0x80 + bytes, ...Buffer.alloc(4 + bytes)]);
  const pongs = Buffer.concat(Array(100).fill(frame(0x8a, 125)));
  tunnel.receive(pongs, 0);
  expect(tunnel.heldBytes).toBe(0);
  tunnel.receive(Buffer.concat([frame(0x02, 1), pongs]), 0);
  expect(tunnel.heldBytes).toBeGreaterThan(pongs.length);
  expect([tunnel.receive(frame(0x80, 1), 0).length, tunnel.heldBytes]).toEqual([2, 0]);
  tunnel.receive(Buffer.concat([frame(0x02, 1), ...Array(1000).fill(frame(0, 1))]), 0);
  expect(tunnel.heldBytes).toBeGreaterThan(200_000);
});

test('before a login, an unfinished WebSocket message cannot hold much memory', async () => {
  const listener = await listenMqtt(broker.node, {
    users: { a: 'b' },
    authenticationTimeoutMs: 600_000,
    frameTimeoutMs: 600_000,
  });
  const socket = await open(listener.port, ['mqtt']);
  socket.send(Buffer.alloc(1_000_000), { fin: false });
  await once(socket, 'close');
  expect(events.map(({ details }) => details['code'])).toContain('FRAME_TOO_LARGE');
});
