// The JSON API of one node, with real clients on its other listeners.
import { writeFileSync } from 'node:fs';
import { Agent, request } from 'node:http';
import { join } from 'node:path';
import amqp from 'amqplib';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { amqpMachines, listenAmqp } from '../../src/exports/amqp.js';
import type { RequestOf, ResponseOf, RouteName } from '../../src/http/api/contract.js';
import { type HttpListener, listenHttp } from '../../src/http/main.js';
import type { Node, NodeEvent } from '../../src/main.js';
import { eventually, TestCluster } from '../cluster/harness.js';
import { sharedDirectory } from '../temporary-directory.js';

const users = { root: 'secret', nobody: 'secret', writer: 'secret', guesser: 'secret' };
const PUBLIC = ['GET /healthz', 'GET /readyz', 'GET /v1/session', 'POST /v1/login', 'POST /v1/logout'];
const folder = sharedDirectory();
const events: NodeEvent[] = [];
// Only an agent with a timeout drops an idle connection before the server closes it.
const agent = new Agent({ keepAlive: true, timeout: 120_000 });
let cluster: TestCluster;
let node: Node;
let http: HttpListener;
let rabbit: Awaited<ReturnType<typeof amqp.connect>>;

const utf8 = (data: string) => ({ encoding: 'utf8', data }) as const;
const basic = (user: string, password = 'secret') => ({ authorization: `Basic ${btoa(`${user}:${password}`)}` });

function send(route: string, fields: object, headers: Record<string, string>, via: Agent | false = false) {
  const [method, pathname] = route.split(' ');
  const path = method === 'GET' ? `${pathname}?${new URLSearchParams(fields as Record<string, string>)}` : pathname;
  const options = { host: '127.0.0.1', port: http.port, method, path, agent: via };
  return new Promise<{ status: number; text: string; headers: Record<string, unknown> }>((resolve, reject) => {
    request({ ...options, headers: { 'content-type': 'application/json', ...headers } }, async (response) => {
      const text = Buffer.concat(await response.toArray()).toString();
      resolve({ status: response.statusCode!, text, headers: response.headers });
    })
      .on('error', reject)
      .end(method === 'GET' || method === 'DELETE' ? undefined : JSON.stringify(fields));
  });
}

async function call<Name extends RouteName>(route: Name, fields: RequestOf<Name>): Promise<ResponseOf<Name>> {
  const { status, text } = await send(route, fields, basic('root'), agent);
  expect(status, text).toBe(200);
  return JSON.parse(text);
}

const bodies = async (queue: string, more = {}) =>
  (await call('GET /v1/queue/messages', { queue, ...more })).messages.map(({ body }) => body.data);

beforeAll(async () => {
  const accessFile = join(folder, 'acl.yaml');
  const rules = [
    '{ who: "User:root", may: [admin, produce, consume] }',
    '{ who: "User:writer", may: [admin, produce] }',
  ];
  writeFileSync(accessFile, `rules: [${rules}]`);
  const onEvent = (event) => events.push(event);
  cluster = await TestCluster.start(1, { topics: [], machines: amqpMachines, queueShards: 2, accessFile, onEvent });
  node = cluster.node(1);
  const { port } = await listenAmqp(node, { users });
  http = await listenHttp(node, { users });
  rabbit = await amqp.connect(`amqp://root:secret@127.0.0.1:${port}`, {
    clientProperties: { connection_name: 'worker' },
  });
  rabbit.on('error', () => {});
  await call('POST /v1/topic/create', { topic: 'events', partitions: 2 });
  await call('POST /v1/queue/create', { queue: 'jobs' });
});

afterAll(async () => {
  await rabbit?.close().catch(() => {});
  agent.destroy();
  await cluster.close();
});

const [topic, queue] = ['events', 'jobs'];
const rule = { who: 'User:nobody', may: 'all', on: 'all', name: '', isPrefix: false };
/** Valid requests, for the routes that take fields. */
const SAMPLES: { [Name in RouteName]?: RequestOf<Name> } = {
  'POST /v1/partition/leader': { topic, partition: 0, node: 1 },
  'POST /v1/node/fault': { node: 1, fault: 'kill' },
  'GET /v1/topic': { topic },
  'POST /v1/topic/create': { topic },
  'POST /v1/topic/alter': { topic, settings: { retentionMs: 1 } },
  'POST /v1/topic/partitions': { topic, partitions: 9 },
  'POST /v1/topic-defaults': { settings: { retentionMs: 1 } },
  'POST /v1/user/set': { user: 'nobody', tags: ['administrator'] },
  'POST /v1/quota/set': { user: 'root', maxConnections: 0 },
  'POST /v1/rule/add': { rule },
  'POST /v1/rule/remove': { rule },
  'POST /v1/topic/delete': { topic },
  'GET /v1/topic/records': { topic },
  'GET /v1/topic/record': { topic, partition: 0, offset: 0 },
  'GET /v1/topic/export': { topic },
  'POST /v1/topic/publish': { topic, value: null },
  'GET /v1/group': { group: 'g', protocol: 'varve' },
  'POST /v1/group/reset': { group: 'g', protocol: 'varve', to: 'earliest' },
  'GET /v1/queue': { queue },
  'POST /v1/queue/create': { queue },
  'POST /v1/queue/delete': { queue },
  'POST /v1/queue/purge': { queue },
  'POST /v1/queue/publish': { queue, body: utf8('') },
  'GET /v1/queue/messages': { queue },
  'GET /v1/queue/message': { queue, ref: '1.ready.0.1' },
  'POST /v1/queue/redrive': { queue },
  'POST /v1/queue/resend': { queue, ref: '1.ready.0.1' },
  'POST /v1/exchange/route': { exchange: '', routingKey: queue },
  'POST /v1/connection/close': { id: '1/amqp/127.0.0.1:1' },
};

test('a topic is published to, paged, searched, tailed and exported', async () => {
  for (let i = 0; i < 6; i++)
    await call('POST /v1/topic/publish', { topic, partition: i % 2, value: utf8(`Value ${i}`) });
  const read = async (fields: object) => {
    const values: string[] = [];
    for (let cursor = {}; ; ) {
      const page = await call('GET /v1/topic/records', { topic, limit: 2, ...fields, ...cursor });
      values.push(...page.records.map(({ value }) => value!.data));
      cursor = { cursor: page.cursor };
      if (page.remaining + page.failures.length === 0) return { values: values.sort(), cursor };
    }
  };
  const { values, cursor } = await read({ from: 'earliest' });
  expect(values).toEqual([0, 1, 2, 3, 4, 5].map((i) => `Value ${i}`));
  expect((await read({ search: 'vALUE 3' })).values).toEqual(['Value 3']);
  expect((await read({ partition: 0 })).values).toEqual(['Value 2', 'Value 4']);
  const tail = call('GET /v1/topic/records', { topic, ...cursor, waitMs: 30_000 });
  const binary = { encoding: 'base64', data: '/wA=' } as const;
  const place = await call('POST /v1/topic/publish', { topic, value: binary });
  expect((await tail).records).toMatchObject([{ ...place, value: binary }]);
  expect(await call('GET /v1/topic/record', { topic, ...place })).toMatchObject({ value: binary });
  expect((await send('GET /v1/topic/export', { topic }, basic('root'))).text.trim().split('\n')).toHaveLength(7);
  expect(await call('GET /v1/topic', { topic })).toMatchObject({ records: 7, partitions: 2 });
  expect((await call('GET /v1/partitions', { topic })).items[1]).toMatchObject({ leader: 1, replicas: [{ lag: 0 }] });
});

test('idle tail requests leave the response budget to other readers', async () => {
  const topic = 'tailed';
  await call('POST /v1/topic/create', { topic, partitions: 1 });
  await call('POST /v1/topic/publish', { topic, value: utf8('old') });
  const { cursor } = await call('GET /v1/topic/records', { topic });
  const tails = Array.from({ length: 8 }, () => call('GET /v1/topic/records', { topic, cursor, waitMs: 30_000 }));
  expect((await call('GET /v1/topic/records', { topic })).records).toHaveLength(1);
  await call('POST /v1/topic/publish', { topic, value: utf8('new') });
  for (const { records } of await Promise.all(tails)) expect(records).toMatchObject([{ value: utf8('new') }]);
  await node.cluster.deleteTopic(topic);
});

test('a group reset can be previewed, and once applied shows as lag', async () => {
  const reset = { group: 'g', protocol: 'varve', topic, partition: 0, to: 1 };
  const preview = await call('POST /v1/group/reset', { ...reset, dryRun: true });
  expect((await call('GET /v1/groups', {})).total).toBe(0);
  expect(await call('POST /v1/group/reset', reset)).toEqual(preview);
  expect(await call('GET /v1/group', { group: 'g', protocol: 'varve' })).toMatchObject({ lag: 6 });
});

test('a queue shows ready, delayed and unacknowledged messages, and who holds them', async () => {
  for (const name of ['a', 'b', 'c']) await call('POST /v1/queue/publish', { queue, body: utf8(name) });
  await call('POST /v1/queue/publish', { queue, body: utf8('later'), delayMs: 3_600_000 });
  const channel = await rabbit.createChannel();
  await channel.prefetch(1);
  await new Promise((resolve) => channel.consume(queue, resolve, { consumerTag: 'stuck' }));
  const first = await call('GET /v1/queue/messages', { queue, limit: 1 });
  expect(await bodies(queue, { cursor: first.cursor })).toEqual(['c']);
  expect(await bodies(queue, { search: 'B' })).toEqual(['b']);
  expect(await bodies(queue, { state: 'delayed' })).toEqual(['later']);
  const consumer = { tag: 'stuck', unacknowledged: 1, connection: { user: 'root', name: 'worker' } };
  expect((await call('GET /v1/queue/messages', { queue, state: 'held' })).messages).toMatchObject([
    { held: { consumer } },
  ]);
  expect((await call('GET /v1/queue', { queue })).counts).toMatchObject({ ready: 2, delayed: 1, unacknowledged: 1 });
});

test('dead letters are edited and redriven, and those that do not fit the target queue stay', async () => {
  const channel = await rabbit.createConfirmChannel();
  await channel.assertQueue('dead');
  await channel.bindQueue('dead', 'amq.topic', 'failed.*');
  await channel.assertQueue('work', {
    deadLetterExchange: 'amq.topic',
    deadLetterRoutingKey: 'failed.work',
    maxLength: 2,
  });
  for (const name of ['1', '2', '3', '4', '5', '6']) channel.sendToQueue('work', Buffer.from(name));
  await eventually(async () => expect(await bodies('dead')).toEqual(['1', '2', '3', '4']));
  expect(await call('POST /v1/queue/purge', { queue: 'work' })).toEqual({ purged: 2 });
  expect((await call('GET /v1/queues', { deadLetters: true })).items).toMatchObject([{ name: 'dead' }]);
  const { ref, deadLetter } = (await call('GET /v1/queue/messages', { queue: 'dead' })).messages[1]!;
  expect(deadLetter).toEqual({ queue: 'work', reason: 'overflow', detail: null });
  await call('POST /v1/queue/resend', { queue: 'dead', ref, body: utf8('two'), headers: { fixed: true } });
  expect(await call('POST /v1/queue/redrive', { queue: 'dead', refs: [ref] })).toMatchObject({
    moved: 0,
    skipped: [{ ref }],
  });
  expect(await call('POST /v1/queue/redrive', { queue: 'dead' })).toMatchObject({ moved: 1, skipped: { length: 2 } });
  expect([await bodies('work'), await bodies('dead')]).toEqual([
    ['two', '1'],
    ['3', '4'],
  ]);
  expect(await channel.get('work')).toMatchObject({ properties: { headers: { fixed: true } } });
  expect(
    (await call('POST /v1/exchange/route', { exchange: 'amq.topic', routingKey: 'failed.x' })).queues,
  ).toMatchObject([{ name: 'dead' }]);
  const { advice, counts } = await call('GET /v1/overview', {});
  expect(advice.map(({ problem }) => problem)).toContain('Queue "dead" has 2 dead letters.');
  expect(counts).toMatchObject({ topics: 1, queues: 3, groups: 1 });
});

test('every route refuses an unauthenticated client, and shows a user without rights nothing', async () => {
  const routes = http.routes.map(({ method, path }) => `${method} ${path.replace(/:\w+(\{.*?\})?/g, 'x')}`);
  expect(routes).toEqual(expect.arrayContaining([...PUBLIC, ...Object.keys(SAMPLES)]));
  const isAlias = (route: string) => route.endsWith('/') && routes.includes(route.slice(0, -1));
  for (const route of routes.filter((each) => !PUBLIC.includes(each) && !isAlias(each))) {
    const sample = SAMPLES[route as RouteName] ?? {};
    expect((await send(route, sample, {}, agent)).status, route).toBe(401);
    const { status, text } = await send(route, sample, basic('nobody'), agent);
    // As in RabbitMQ, a missing right is 401 too, and only the body tells it from a failed login.
    if (route.includes(' /api/')) expect([status, JSON.parse(text).error], route).toEqual([401, 'not_authorised']);
    else if (status !== 200) expect(status, `${route} ${text}`).toBe(403);
    else
      expect(JSON.parse(text), route).toMatchObject(
        route === 'GET /v1/vhosts' ? { vhosts: ['/'] } : { items: [], total: 0 },
      );
  }
});

test('settings and partitions are changed, except those of internal topics, which are listed last', async () => {
  await call('POST /v1/topic-defaults', { settings: { compression: 'lz4' } });
  await call('POST /v1/topic/create', { topic: 'tuned' });
  await call('POST /v1/topic-defaults', { settings: { compression: null } });
  await call('POST /v1/topic/alter', { topic: 'tuned', settings: { retentionMs: 5000 } });
  await call('POST /v1/topic/partitions', { topic: 'tuned', partitions: 2 });
  const { settings, ranges } = await call('GET /v1/topic', { topic: 'tuned' });
  expect([settings['compression'], settings['retentionMs'], ranges.length]).toEqual(['lz4', 5000, 2]);
  const wrong = [{ retention: null }, { properties: null }, { retentionMs: '1d' }, { flush: {} }, []];
  for (const fields of [
    ...wrong.map((settings) => ({ topic, settings })),
    { topic: '__queue_shards', settings: { targetReplicas: 2 } },
  ])
    expect((await send('POST /v1/topic/alter', fields, basic('root'))).status, JSON.stringify(fields)).toBe(400);
  const { items } = await call('GET /v1/topics', { internal: true });
  expect(items.map(({ name }) => name)).toEqual(['events', 'tuned', '__queue_shards', '__queue_topology']);
  await node.cluster.deleteTopic('tuned');
});

test("a user's tags change without its password, which is never logged or quoted", async () => {
  await call('POST /v1/user/set', { user: 'stored', password: 'hunter2' });
  await call('POST /v1/user/set', { user: 'stored', tags: ['administrator'] });
  const { text } = await send('GET /v1/access', {}, basic('stored', 'hunter2'));
  expect(JSON.parse(text).users).toContainEqual(expect.objectContaining({ name: 'stored', tags: ['administrator'] }));
  const refusal = await send('POST /v1/user/set', { user: 'stored', password: 'hunter2\ud800' }, basic('root'));
  expect(refusal.status).toBe(400);
  expect(JSON.stringify([events, text, refusal.text])).not.toContain('hunter2');
  await node.access.change([{ type: 'remove-user', name: 'stored' }]);
});

test("a refusal of RabbitMQ's API does not make the console's browser ask for a password", async () => {
  const challenge = async (headers: object) =>
    (await send('GET /api/users', {}, { ...basic('nobody'), ...headers })).headers['www-authenticate'];
  expect([await challenge({}), await challenge({ 'x-requested-with': 'console' })]).toEqual([
    'Basic realm="Varve"',
    undefined,
  ]);
});

test('reading a message body needs the consume right', async () => {
  const reads = ['topic/records', 'topic/record', 'topic/export', 'queue/messages', 'queue/message'];
  for (const route of [...reads.map((path) => `GET /v1/${path}`), 'POST /v1/queue/redrive', 'POST /v1/queue/resend']) {
    expect((await send(route, SAMPLES[route as RouteName]!, basic('writer'))).status, route).toBe(403);
  }
});

test('other sites, other host names and bad requests are refused', async () => {
  const status = async (headers: Record<string, string>, fields: object = { queue }) =>
    (await send('POST /v1/queue/create', fields, { ...basic('root'), ...headers })).status;
  expect(await status({ origin: `http://127.0.0.1:${http.port}` })).toBe(200);
  expect(await status({ origin: 'http://other.example' })).toBe(403);
  expect(await status({ 'sec-fetch-site': 'same-site' })).toBe(403);
  expect(await status({ host: 'rebound.example' })).toBe(421);
  expect(await status({ 'content-type': 'text/plain' })).toBe(415);
  expect(await status({ 'content-length': '99999999' })).toBe(413);
  expect(await status({}, { queue, maxLenght: 1 })).toBe(400);
  expect((await send('GET /', {}, {})).headers['content-security-policy']).toContain("default-src 'none'; ");
});

test('a session ends with its logout, and login attempts are limited', async () => {
  const { headers } = await send('POST /v1/login', { user: 'root', password: 'secret' }, {});
  const cookie = String(headers['set-cookie']).split(';')[0]!;
  expect((await send('GET /v1/topics', {}, { cookie })).status).toBe(200);
  await send('POST /v1/logout', {}, { cookie });
  expect((await send('GET /v1/topics', {}, { cookie })).status).toBe(401);
  const guesses = await Promise.all(
    Array.from({ length: 25 }, (_, i) => send('GET /v1/topics', {}, basic('guesser', `${i}`))),
  );
  expect(new Set(guesses.map(({ status }) => status))).toEqual(new Set([401, 429]));
  expect((await send('GET /v1/topics', {}, basic('root'))).status).toBe(200);
});

test('the API closes a connection, and the audit log names the caller without quoting messages', async () => {
  const closed = new Promise((resolve) => rabbit.once('close', resolve));
  const { id } = (await call('GET /v1/connections', { search: 'worker' })).items[0]!;
  await call('POST /v1/connection/close', { id });
  await closed;
  const changes = events.filter(({ event }) => event === 'http-change').map(({ details }) => details);
  expect(changes.at(-1)).toMatchObject({ user: 'root', path: '/v1/connection/close', request: { id } });
  expect(JSON.stringify(events)).not.toMatch(/Value 3|secret/);
});
