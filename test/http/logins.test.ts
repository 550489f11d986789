import { Hono } from 'hono';
import { expect, test } from 'vitest';
import { Logins } from '../../src/http/logins.js';
import { startCluster } from '../cluster/harness.js';

test('when a node has too many sessions, the users with the most lose theirs', async () => {
  const node = (await startCluster(1, { topics: [] })).node(1);
  await node.access.whenCurrent();
  const busy = Array.from({ length: 20 }, (_, i) => `busy-${i}`);
  const logins = new Logins(node, false, Object.fromEntries(['quiet', ...busy].map((name) => [name, 'secret'])));
  const env = { incoming: { socket: { remoteAddress: '127.0.0.1' } } };
  const app = new Hono().get('/', async (c) => c.text((await logins.callerOf(c))?.name ?? 'nobody'));
  const cookies: string[] = [];
  const context = { env, header: (_, cookie) => cookies.push(cookie.split(';')[0]) };
  for (const name of ['quiet', ...busy.flatMap((each) => Array(100).fill(each))])
    await logins.logIn(context, name, 'secret');
  const userOf = async (cookie: string) => (await app.request('/', { headers: { cookie } }, env)).text();
  expect(await Promise.all(cookies.slice(0, 3).map(userOf))).toEqual(['quiet', 'nobody', 'busy-0']);
});
