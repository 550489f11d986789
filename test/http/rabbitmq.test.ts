// RabbitMQ's management API on one node. api.test.ts tries each of its routes without a login and without a right.
import { createHash } from 'node:crypto';
import amqp from 'amqplib';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { amqpMachines, listenAmqp } from '../../src/exports/amqp.js';
import { listenHttp } from '../../src/http/main.js';
import type { Node, NodeEvent } from '../../src/main.js';
import { hurriedClock } from '../brokers/amqp/hurried.js';
import { type TestCluster, until } from '../cluster/harness.js';

const { start, hurry } = hurriedClock();
const events: NodeEvent[] = [];
const ports = { amqp: 0, http: 0 };
let cluster: TestCluster;
let node: Node;

async function send(route: string, body?: object, user = 'root') {
  const [method, path] = route.split(' ') as [string, string];
  const response = await fetch(`http://127.0.0.1:${ports.http}/api${path}`, {
    method,
    headers: { authorization: `Basic ${btoa(`${user}:secret`)}`, 'content-type': 'application/json' },
    body: body === undefined ? null : JSON.stringify(body),
  });
  const text = await response.text();
  const { location = null, warning } = Object.fromEntries(response.headers);
  return { status: response.status, json: text && JSON.parse(text), location, warning };
}

async function call(status: number, route: string, body?: object, user?: string) {
  const response = await send(route, body, user);
  expect(response.status, `${route} ${JSON.stringify(response.json)}`).toBe(status);
  return response.json;
}

const connect = (user: string, vhost: string) => amqp.connect(`amqp://${user}:secret@127.0.0.1:${ports.amqp}/${vhost}`);
const message = (key: string, payload: string, properties = {}) => ({
  routing_key: key,
  payload,
  payload_encoding: 'string',
  properties,
});
const take = (ackmode: string) => ({ count: 5, ackmode, encoding: 'auto' });

beforeAll(async () => {
  cluster = await start(1, { machines: amqpMachines, onEvent: (event) => events.push(event) });
  node = cluster.node(1);
  await node.access.change([{ type: 'set-user', name: 'root', password: 'secret', tags: ['administrator'] }]);
  ports.amqp = (await listenAmqp(node, { allowAnonymous: true })).port;
  ports.http = (await listenHttp(node, { allowAnonymous: true })).port;
});

afterAll(() => cluster.close());

test('the memory alarm shows in the nodes, the health checks, the metrics and the overview', async () => {
  const alarms = async () => (await call(200, 'GET /nodes')).map((each) => each.mem_alarm);
  const release = node.memory.track('sessions', () => 0.9 * node.memory.limitBytes);
  await hurry(
    2000,
    until('the alarm begins', () => node.memory.alarm !== undefined),
  );
  await expect.poll(alarms).toEqual([true]);
  for (const check of ['alarms', 'local-alarms']) {
    expect((await call(503, `GET /health/checks/${check}`)).reason).toMatch(/low on memory .*sessions/);
  }
  expect(await node.addedMetrics()).toContainEqual(
    expect.objectContaining({ name: 'varve_memory_alarm', samples: [[1]] }),
  );
  const { advice } = await call(200, 'GET /../v1/overview');
  expect(advice.filter(({ problem }) => /memory/.test(problem))).toMatchObject([{ severity: 'critical' }]);
  release();
  await hurry(
    2000,
    until('the alarm ends', () => node.memory.alarm === undefined),
  );
  await expect.poll(alarms).toEqual([false]);
});

test('a message is published through a binding, peeked at and consumed', async () => {
  await call(201, 'PUT /vhosts/a%2Fb');
  await call(201, 'PUT /exchanges/a%2Fb/events', { type: 'topic' });
  await call(201, 'PUT /queues/a%2Fb/50%25', { durable: 'true', arguments: { 'x-max-length': 9 } });
  await call(204, 'PUT /queues/a%2Fb/50%25', { durable: true, arguments: { 'x-max-length': 9 } });
  await call(400, 'PUT /queues/a%2Fb/50%25', { durable: true });
  const { location } = await send('POST /bindings/a%2Fb/e/events/q/50%25', { routing_key: 'é.#', arguments: { n: 1 } });
  const properties = { timestamp: 7, message_id: 'é', delivery_mode: 2, headers: { nested: { list: [1] } } };
  const publish = () => call(200, 'POST /exchanges/a%2Fb/events/publish', message('é.x', 'hello', properties));
  expect(await publish()).toEqual({ routed: true });
  expect(await call(200, 'GET /queues/a%2Fb/50%25')).toMatchObject({ messages: 1, message_stats: { publish: 1 } });
  await call(400, 'DELETE /queues/a%2Fb/50%25?if-empty=true');
  const got = { exchange: 'events', routing_key: 'é.x', payload: 'hello', properties, message_count: 0 };
  expect(await call(200, 'POST /queues/a%2Fb/50%25/get', take('ack_requeue_true'))).toMatchObject([got]);
  expect(await call(200, 'POST /queues/a%2Fb/50%25/get', take('ack_requeue_false'))).toMatchObject([
    { redelivered: true },
  ]);
  expect(await call(200, 'POST /queues/a%2Fb/50%25/get', take('ack_requeue_false'))).toEqual([]);
  await call(204, `DELETE /bindings/a%2Fb/e/events/q/${location}`);
  expect(await publish()).toEqual({ routed: false });
  expect(await call(200, 'POST /exchanges/a%2Fb//publish', message('50%', ''))).toEqual({ routed: true });
});

test('a stream reports the counts of its topic, which is deleted with its virtual host', async () => {
  await call(201, 'PUT /vhosts/logs');
  await call(201, 'PUT /queues/logs/audit', { durable: true, type: 'stream' });
  await call(200, 'POST /exchanges/logs/amq.default/publish', message('audit', 'hello'));
  expect(await call(200, 'GET /queues/logs/audit')).toMatchObject({ type: 'stream', messages: 1 });
  const overview = await call(200, 'GET /../v1/overview');
  expect(overview.deepestQueues).not.toContainEqual(expect.objectContaining({ topic: 'amq.logs.audit' }));
  await call(400, 'POST /queues/logs/audit/get', take('ack_requeue_true'));
  await call(400, 'DELETE /queues/logs/audit/contents');
  expect(node.cluster.view.topic('amq.logs.audit')).toBeDefined();
  await call(204, 'DELETE /vhosts/logs');
  expect(node.cluster.view.topic('amq.logs.audit')).toBeUndefined();
});

test('deleting a virtual host deletes what is in it', async () => {
  await call(201, 'PUT /vhosts/gone');
  await call(201, 'PUT /queues/gone/q');
  await call(201, 'PUT /exchanges/gone/x', { type: 'fanout' });
  await call(201, 'POST /bindings/gone/e/amq.topic/e/amq.fanout', {});
  await call(204, 'DELETE /vhosts/gone');
  await call(404, 'GET /queues/gone');
  await call(201, 'PUT /vhosts/gone');
  expect(await call(200, 'GET /definitions/gone')).toMatchObject({ queues: [], exchanges: [], bindings: [] });
});

test('lists are filtered, sorted and paged', async () => {
  await call(201, 'PUT /vhosts/pages');
  for (const name of ['a1', 'a2', 'a3', 'b']) await call(201, `PUT /queues/pages/${name}`);
  const query = 'page=2&page_size=2&name=%5EA&use_regex=true&sort=name&sort_reverse=true&columns=name';
  expect(await call(200, `GET /queues/pages?${query}`)).toEqual({
    items: [{ name: 'a1' }],
    item_count: 1,
    filtered_count: 3,
    total_count: 4,
    page: 2,
    page_count: 2,
    page_size: 2,
  });
  await call(400, 'GET /queues/pages?page=2');
});

test('a user can access only the resources that its permission matches', async () => {
  await call(201, 'PUT /vhosts/shop');
  for (const name of ['own', 'other']) await call(201, `PUT /queues/shop/${name}`);
  await call(201, 'PUT /users/ann', { password: 'secret', tags: 'management' });
  await call(201, 'PUT /permissions/shop/ann', { configure: '^own', write: '', read: '' });
  expect(await call(200, 'GET /queues?columns=name', undefined, 'ann')).toEqual([{ name: 'own' }]);
  expect(await call(200, 'GET /vhosts?columns=name', undefined, 'ann')).toEqual([{ name: 'shop' }]);
  const refused: [string, object?][] = [
    ['GET /queues/shop/other'],
    ['GET /queues/shop/missing'],
    ['GET /queues/shop/other/bindings'],
    ['GET /queues/%2F'],
    ['PUT /queues/shop/other'],
    ['DELETE /queues/shop/other'],
    ['DELETE /queues/shop/own/contents'],
    ['POST /queues/shop/own/get', take('ack_requeue_true')],
    ['POST /exchanges/shop/amq.default/publish', message('own', '')],
    ['POST /bindings/shop/e/amq.topic/q/own', {}],
    ['PUT /exchanges/shop/x'],
    ['GET /exchanges/shop/amq.topic'],
    ['PUT /users/ann', { tags: 'administrator' }],
    ['GET /definitions'],
    ['DELETE /vhosts/shop'],
  ];
  for (const [route, body] of refused) await call(401, route, body, 'ann');
  await call(204, 'PUT /users/ann', { tags: 'management' });
  expect(await call(401, 'GET /whoami', undefined, 'ann')).toMatchObject({ error: 'not_authorized' });
});

test('unimplemented routes and options are refused', async () => {
  await call(501, 'PUT /parameters/shovel/%2F/s', {});
  await call(501, 'GET /overview?lengths_age=60');
  await call(400, 'PUT /vhosts/traced', { tracing: true });
  await call(400, 'PUT /policies/%2F/ha', { pattern: '', definition: { 'ha-mode': 'all' } });
  await call(400, 'PUT /users/typo', { pasword: 'secret' });
});

test('an import applies what it can and reports the rest, and an export can be imported again', async () => {
  const salt = Buffer.from('salt');
  const hash = Buffer.concat([salt, createHash('sha256').update(salt).update('secret').digest()]).toString('base64');
  const { skipped } = await call(400, 'POST /definitions', {
    vhosts: [{ name: 'old' }],
    users: [{ name: 'bob', password_hash: hash, hashing_algorithm: 'rabbit_password_hashing_sha256', tags: [] }],
    permissions: [{ user: 'bob', vhost: 'old', configure: '.*', write: '.*', read: '.*' }],
    policies: [{ vhost: 'old', name: 'short', pattern: '^j', definition: { 'max-length': 1 } }],
    queues: [
      { name: 'jobs', vhost: 'old' },
      { name: 'log', vhost: 'old', arguments: { 'x-queue-type': 'mqtt' } },
      { name: 'lost', vhost: 'nowhere' },
    ],
  });
  expect(skipped).toEqual([expect.stringContaining('x-queue-type'), expect.stringContaining('"nowhere"')]);
  expect(events.findLast(({ event }) => event === 'http-change')?.details).toMatchObject({ path: '/api/definitions' });
  expect(await call(200, 'GET /queues/old')).toMatchObject([{ name: 'jobs', policy: 'short' }]);
  const exported = await call(200, 'GET /definitions');
  await call(204, 'POST /definitions', exported);
  expect(await call(200, 'GET /definitions')).toEqual(exported);

  const connection = await connect('bob', 'old');
  connection.on('error', () => {});
  const closed = new Promise((resolve) => connection.once('close', resolve));
  await (await connection.createChannel()).consume('jobs', () => {}, { consumerTag: 'worker' });
  const [consumer] = await call(200, 'GET /consumers/old');
  expect(consumer).toMatchObject({ consumer_tag: 'worker', queue: { name: 'jobs', vhost: 'old' } });
  await call(204, `DELETE /connections/${encodeURIComponent(consumer.channel_details.connection_name)}`);
  await closed;
  expect(JSON.stringify(events)).not.toMatch(/secret|hello/);
});

test('the tag "monitoring" shows queues and nodes but no message, and a user who can see nothing gets an error', async () => {
  await call(201, 'PUT /vhosts/watched', {});
  await call(201, 'PUT /queues/watched/jobs', { durable: true });
  await call(200, 'POST /exchanges/watched/amq.default/publish', message('jobs', 'x'));
  for (const user of ['monitoring', 'management']) {
    await call(201, `PUT /users/${user}`, { password: 'secret', tags: user });
    await call(201, `PUT /permissions/watched/${user}`, { configure: '^$', write: '^$', read: '^$' });
  }
  const monitor = (status: number, route: string, body?: object) => call(status, route, body, 'monitoring');
  expect(await monitor(200, 'GET /queues/watched')).toMatchObject([{ name: 'jobs', messages: 1 }]);
  for (const path of ['queues/watched/jobs', 'nodes', 'connections', 'overview']) await monitor(200, `GET /${path}`);
  await monitor(401, 'POST /queues/watched/jobs/get', take('ack_requeue_true'));
  for (const route of [
    'GET /definitions',
    'GET /users',
    'GET /permissions',
    'DELETE /queues/watched/jobs/contents',
    'DELETE /connections/username/root',
  ])
    await monitor(401, route);
  expect((await call(401, 'GET /queues/watched', undefined, 'management')).reason).toContain('"monitoring"');
});

test("a user's limits and topic permissions are empty lists", async () => {
  for (const path of ['user-limits/root', 'users/root/topic-permissions'])
    expect(await call(200, `GET /${path}`)).toEqual([]);
  await call(404, 'GET /user-limits/nobody');
});

test('only a user who has the tag "impersonator" now may publish the user-id of another', async () => {
  await call(201, 'PUT /vhosts/relayed', {});
  await call(201, 'PUT /queues/relayed/jobs', { durable: true });
  await call(201, 'PUT /users/relay', { password: 'secret', tags: 'impersonator' });
  await call(201, 'PUT /permissions/relayed/relay', { configure: '', write: '.*', read: '.*' });
  const connection = await connect('relay', 'relayed');
  const channel = (await connection.createConfirmChannel()).on('error', () => {});
  const overAmqp = () => {
    channel.sendToQueue('jobs', Buffer.from('x'), { userId: 'app' });
    return channel.waitForConfirms();
  };
  const overHttp = (status: number) =>
    call(status, 'POST /exchanges/relayed/amq.default/publish', message('jobs', 'x', { user_id: 'app' }), 'relay');
  await Promise.all([overAmqp(), overHttp(200)]);
  for (let i = 0; i < 2; i++) expect(await channel.get('jobs')).toMatchObject({ properties: { userId: 'app' } });
  await call(204, 'PUT /users/relay', { password: 'secret', tags: 'administrator' });
  await expect(overAmqp()).rejects.toThrow('channel closed');
  expect((await overHttp(400)).reason).toContain("user_id property set to 'app'");
  await connection.close();
});

test('an import warns of a stream without limits whose topic would delete messages', async () => {
  const queues = [
    { name: 'forever', type: 'stream' },
    { name: 'weekly', type: 'stream', arguments: { 'x-max-age': '7D' } },
  ];
  await call(204, 'POST /definitions', { queues });
  await node.cluster.alterTopic('forever', { retentionMs: 60_000 });
  const warning = expect.stringMatching(/stream \\"forever.*retentionMs=60000/);
  expect(await send('POST /definitions', { queues })).toMatchObject({ status: 204, warning });
  await node.cluster.alterTopic('forever', { retentionMs: -1 });
  expect(await send('POST /definitions', { queues })).toMatchObject({ status: 204, warning: undefined });
});

test('an import with settings that have no effect succeeds, and warns of each', async () => {
  const args = { 'x-queue-type': 'quorum', 'x-quorum-initial-group-size': 3 };
  const queues = Array.from({ length: 100 }, (_, i) => ({ name: `鍵 ${i}`, durable: true, arguments: args }));
  for (const route of ['POST /definitions', 'POST /definitions/%2F']) {
    events.length = 0;
    const { status, warning } = await send(route, { queues });
    expect(status).toBe(204);
    expect(warning).toMatch(/^299 - ".*%e9%8d%b5 0.*no effect.*"\d+ more in the node's log"$/);
    expect(warning.length).toBeLessThan(3000);
    expect(events.find(({ event }) => event === 'import-warnings').details.warnings).toHaveLength(100);
  }
  await call(200, `GET /queues/%2F/${encodeURIComponent('鍵 99')}`);
  expect(await call(400, 'POST /definitions', { queues: queues.slice(0, 1), queus: [{}] })).toMatchObject({
    skipped: [expect.stringContaining('queus')],
    warnings: [expect.stringContaining('no effect')],
  });
});
