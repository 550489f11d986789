// `npm test` runs on every supported version of Node.js, so this file notices one that changes the private field which `hasEnded` reads.
import { once } from 'node:events';
import { connect, createServer, type Socket } from 'node:net';
import { setImmediate as turn } from 'node:timers/promises';
import { expect, onTestFinished, test } from 'vitest';
import { hasEnded, pinId } from '../../src/concurrency/change-origin.js';
import { readPastReset } from '../../src/listener/reset-socket.js';

/** A client, and the server's end of its connection, which is paused. */
async function pausedConnection(): Promise<[client: Socket, socket: Socket]> {
  const server = createServer({ allowHalfOpen: true }).listen(0, '127.0.0.1');
  onTestFinished(() => void server.close());
  await once(server, 'listening');
  const client = connect((server.address() as { port: number }).port, '127.0.0.1');
  const [socket]: Socket[] = await once(server, 'connection');
  onTestFinished(() => void socket.destroy());
  return [client, socket.pause()];
}

test('the end of a paused socket shows while its bytes are unread, and before its end event', async () => {
  const [client, socket] = await pausedConnection();
  client.write('request');
  while (socket.readableLength === 0) await turn();
  expect(hasEnded(socket)).toBe(false);

  client.destroy();
  await expect.poll(() => hasEnded(socket)).toBe(true);
  expect([socket.readableEnded, socket.destroyed, socket.readableLength]).toEqual([false, false, 7]);
});

test('what a client sent before it closed is read after a write to it has failed', async () => {
  const [client, socket] = await pausedConnection();
  let isReset = false;
  readPastReset(socket, () => (isReset = true));
  await new Promise((resolve) => client.write(Buffer.alloc(50_000), resolve));
  await once(client.destroy(), 'close');
  for (; !isReset; await turn()) socket.write('answer');
  let bytes = 0;
  await once(socket.on('data', (chunk) => (bytes += chunk.length)).resume(), 'end');
  expect(bytes).toBe(50_000);
});

test.each([
  [1, 1, true],
  [1, undefined, true],
  [undefined, 2, true],
  [1, 2, false],
])('a target with the id %s at arrival and %s now is accepted: %s', (atArrival, now, isAccepted) => {
  let id = atArrival;
  const requireSame = pinId('topic "orders"', () => id);
  id = now;
  if (isAccepted) expect(requireSame).not.toThrow();
  else expect(requireSame).toThrow('topic "orders" was created again');
});
