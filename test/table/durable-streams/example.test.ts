// The Durable Streams example on a local table. run.mjs has the protocol's own suite, which cannot see what is left in the table.
import { once } from 'node:events';
import { createServer } from 'node:http';
import { expect, onTestFinished, test, vi } from 'vitest';
import { handlerOf } from '../../../examples/durable-streams/http.mjs';
import { Store } from '../../../examples/durable-streams/store.mjs';
import { keysOf, localTable } from '../tables.js';

async function serve() {
  const table = localTable({ valueEncoding: 'json' });
  const store = new Store(table);
  const server = createServer(handlerOf(store, { pollMs: 60_000, onError: console.error })).listen(0, '127.0.0.1');
  await once(server, 'listening');
  onTestFinished(() => server.close().closeAllConnections());
  async function ask(method: string, path: string, body?: string, more = {}) {
    const headers = { 'content-type': 'application/json', ...more };
    const response = await fetch(`http://127.0.0.1:${server.address().port}${path}`, { method, headers, body });
    return [response.status, await response.text()];
  }
  return { table, store, ask };
}

test('rival appends are all stored, a repeated one once, and a long poll gets the next', async () => {
  const { ask } = await serve();
  await ask('PUT', '/a');
  const producer = { 'producer-id': 'p', 'producer-epoch': '0', 'producer-seq': '0' };
  const answers = await Promise.all([
    ...keysOf(8).map((key) => ask('POST', '/a', `"${key}"`)),
    ...[1, 2].map(() => ask('POST', '/a', '["once"]', producer)),
  ]);
  expect(answers.map(([status]) => status).sort()).toEqual([200, ...Array(9).fill(204)]);
  expect(JSON.parse((await ask('GET', '/a'))[1]).sort()).toEqual([...keysOf(8), 'once']);
  const poll = ask('GET', '/a?offset=0_9&live=long-poll');
  await ask('POST', '/a', '[1, 2]');
  expect(await poll).toEqual([200, '[1, 2]']);
});

test('a fork keeps the messages of its deleted source, and its expiry leaves the table empty', async () => {
  const { table, store, ask } = await serve();
  const collecting = store.collectExpired();
  await ask('PUT', '/source', '1');
  await ask('POST', '/source', '2', { 'producer-id': 'p', 'producer-epoch': '0', 'producer-seq': '0' });
  await ask('PUT', '/fork', '3', {
    'stream-forked-from': '/source',
    'stream-fork-offset': '0_1',
    'stream-ttl': '3600',
  });
  await ask('DELETE', '/source');
  expect([(await ask('GET', '/source'))[0], await ask('GET', '/fork')]).toEqual([410, [200, '[1,3]']]);
  await table.put('lease /fork ', true, { ttlMs: 1 });
  await vi.waitFor(async () => expect(await table.keys().all()).toEqual([]), 30_000);
  expect((await ask('GET', '/source'))[0]).toBe(404);
  await table.close();
  await collecting.catch((error) => expect(error.code).toBe('LEVEL_DATABASE_NOT_OPEN'));
});
