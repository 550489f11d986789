import { once } from 'node:events';
import { createServer } from 'node:http';
import { connect } from 'node:net';
import { getRequestListener } from '@hono/node-server';
import { Hono } from 'hono';
import { expect, onTestFinished, test } from 'vitest';
import { systemEnvironment } from '../../src/system/environment.js';
import { boundedResponses, oneAtATime } from '../../src/http/responses.js';

/** More than the sockets' buffers hold. Its two copies leave too little of the budget for another request's estimate. */
const LARGE = new Uint8Array(10 * 2 ** 20);

test('a large response waits for memory, which is reclaimed from clients that do not read', async () => {
  let [made, now, step] = [0, 0, 0];
  const environment = {
    ...systemEnvironment,
    // Stop the clock for the second client, so that it may read slowly.
    monotonic: () => (now += made === 1 ? step : 0),
    every: (_, task) => systemEnvironment.every(10, task),
  };
  const app = new Hono()
    .use(boundedResponses(environment, 48 * 2 ** 20))
    .get('/v1/queue/message', (c) => ++made && c.body(LARGE))
    .get('/small', (c) => c.text(`made ${made}`));
  const server = createServer(oneAtATime(getRequestListener(app.fetch, { overrideGlobalObjects: false })));
  await once(server.listen(0, '127.0.0.1'), 'listening');
  onTestFinished(() => server.close().closeAllConnections());
  const ask = (path: string, times: number) => {
    const socket = connect(server.address().port, '127.0.0.1').on('error', () => {});
    onTestFinished(() => void socket.destroy());
    socket.write(`GET ${path} HTTP/1.1\r\nHost: x\r\n\r\n`.repeat(times));
    return socket;
  };

  await once(ask('/v1/queue/message', 3), 'readable');
  const waiting = fetch(`http://127.0.0.1:${server.address().port}/v1/queue/message`);
  await once(server, 'request');
  let small = '';
  ask('/small', 2).on('data', (chunk) => (small += chunk));
  await expect.poll(() => small.match(/made \d/g), { timeout: 60_000 }).toEqual(['made 1', 'made 1']);
  step = 100;
  await expect.poll(() => made, { timeout: 60_000 }).toBe(2);
  expect((await (await waiting).arrayBuffer()).byteLength).toBe(LARGE.length);
});
