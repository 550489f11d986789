// A cluster with TLS and ACLs, as "varve cluster init" sets it up, used through a node that does not lead.
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { request } from 'node:https';
import { join } from 'node:path';
import { connect } from 'node:tls';
import { afterAll, beforeAll, expect, test, vi } from 'vitest';
import { amqpMachines, listenAmqp } from '../../src/exports/amqp.js';
import { apiRoutes } from '../../src/http/api/routes.js';
import { listenHttp } from '../../src/http/main.js';
import { managementRoutes } from '../../src/http/rabbitmq/routes.js';
import { Admin, Consumer, type Node, Producer } from '../../src/main.js';
import { Table } from '../../src/table/main.js';
import { varve } from '../cli/varve.js';
import { TestCluster } from '../cluster/harness.js';
import { Authority } from '../security/authority.js';
import { sharedDirectory } from '../temporary-directory.js';
import { callEveryRoute } from './every-route.mjs';

const folder = sharedDirectory();
const eventually = (check: () => Promise<unknown>) => vi.waitFor(check, { timeout: 50_000, interval: 100 });
let authority: Authority;
let cluster: TestCluster;
let node: Node;
let ports: { http: number; amqp: number };

beforeAll(async () => {
  authority = new Authority(folder);
  const accessFile = join(folder, 'access.yaml');
  const rules = ['admin', 'leaver'].map((name) => `  - { who: "CN:${name}", may: [admin, produce, consume] }\n`);
  writeFileSync(accessFile, `rules:\n${rules.join('')}`);
  const shared = { accessFile, machines: amqpMachines, queueShards: 1, heartbeatMs: 200, electionMs: 2000 };
  cluster = await TestCluster.start(3, (id) => ({ ...shared, tls: authority.node(id) }));
  const amqps = await Promise.all(cluster.nodes.map((each) => listenAmqp(each)));
  node = cluster.nodes.find((each) => each.options.nodeId !== each.cluster.view.controller)!;
  const https = await Promise.all(cluster.nodes.map((each) => listenHttp(each)));
  const index = cluster.nodes.indexOf(node);
  ports = { http: https[index]!.port, amqp: amqps[index]!.port };
});
afterAll(() => cluster.close());

function serverFor(client: string) {
  const { certFile, keyFile, caFile } = authority.client(client);
  const [cert, key, ca] = [certFile, keyFile, caFile].map((path) => readFileSync(path));
  return { host: '127.0.0.1', port: ports.http, servername: `node-${node.options.nodeId}.test`, cert, key, ca };
}

/** The node gets the request and the end of its connection together, as it does when it wakes from a freeze. */
async function sendAndLeave(server: object, method: string, path: string, body: object = {}) {
  const socket = connect(server).on('error', () => {});
  await once(socket, 'secureConnect');
  const text = JSON.stringify(body);
  const headers = `Host: node\r\nContent-Type: application/json\r\nContent-Length: ${text.length}`;
  socket.end(`${method} ${path} HTTP/1.1\r\n${headers}\r\n\r\n${text}`).resume();
  await once(socket, 'close');
}

function sender(client: string) {
  const server = serverFor(client);
  return (method: string, path: string, body?: object) =>
    new Promise<{ status: number; text: string }>((resolve, reject) => {
      const headers = body && { 'content-type': 'application/json' };
      request({ ...server, method, path, headers }, async (response) => {
        resolve({ status: response.statusCode!, text: Buffer.concat(await response.toArray()).toString() });
      })
        .on('error', reject)
        .end(body && JSON.stringify(body));
    });
}

const allRoutes = () =>
  [apiRoutes, managementRoutes]
    .flatMap((routes) => routes({} as never).routes)
    .filter(({ method, path }) => method !== 'ALL' && !path.endsWith('/'))
    .map(({ method, path }) => `${method} ${path}`);

/** Publishes, and the declarations and bindings that they need. */
const onlyAdds = (method: string, path: string) =>
  /^GET |\/publish$|^POST \/v1\/(queue\/create|exchange\/route)|^PUT \/api\/(queues|exchanges)\/|^POST \/api\/bindings\//.test(
    `${method} ${path}`,
  );

test('every HTTP route works, and none that can undo something changes anything for a client that has left', async () => {
  const [send, leaver] = [sender('admin'), serverFor('leaver')];
  const sendTwice = async (method: string, path: string, body?: object) => {
    if (!onlyAdds(method, path)) await sendAndLeave(leaver, method, path, body);
    return send(method, path, body);
  };
  const called = await callEveryRoute(sendTwice, {
    asked: node.options.nodeId,
    amqpPort: ports.amqp,
    eventually,
  });
  expect(allRoutes().filter((route) => !called.has(route))).toEqual([]);
  const changers = cluster.events.filter(({ event }) => event === 'http-change').map(({ details }) => details.user);
  expect(new Set(changers)).toEqual(new Set(['CN:admin']));
});

test('clients that get only a node reach its peers with its certificate', async () => {
  await using admin = new Admin({ node });
  const elsewhere = (node.options.nodeId % 3) + 1;
  await eventually(() => admin.transferLeadership('events', 0, elsewhere));
  await using producer = new Producer({ node });
  await producer.send({ topic: 'events', value: Buffer.from('x') });
  await using consumer = new Consumer({ node, topic: 'events', name: 'readers' });
  for await (const { value } of consumer) {
    expect(`${value}`).toBe('x');
    break;
  }
  await consumer.commit();
  expect((await admin.status(elsewhere)).nodeId).toBe(elsewhere);
  await using table = new Table({ node, name: 'settings' });
  await table.put('a', 'b');
  await eventually(() => admin.transferLeadership('settings', 0, elsewhere));
  expect(await table.get('a')).toBe('b');
});

test('describe on the cluster allows monitoring, but no change and no message', async () => {
  const { certFile, keyFile, caFile } = authority.client('monitor');
  const flags = [
    '--broker',
    cluster.brokers.join(),
    '--tls-cert-file',
    certFile,
    '--tls-key-file',
    keyFile,
    '--tls-ca-file',
    caFile,
  ];
  const run = (line: string) => varve(...line.split(' '), ...flags);
  const send = sender('monitor');
  expect(await run('node can-stop 1')).toMatchObject({ code: 2, stderr: expect.stringContaining('NOT_AUTHORIZED') });
  expect((await send('GET', '/v1/overview')).status).toBe(403);

  const rule = { who: 'CN:monitor', may: 'describe', on: 'cluster', name: '', isPrefix: false } as const;
  await node.access.change([{ type: 'add-rule', rule }]);
  await Promise.all(cluster.nodes.map((each) => each.access.describe()));
  const denials = () => cluster.events.filter(({ event }) => event === 'access-denied').length;
  const before = denials();
  expect((await run('partition list')).stdout).toContain('events');
  expect((await run('node can-stop --host 127.0.0.1')).stdout).toContain('3 of 3 replicas are on these nodes');
  for (const line of ['status', 'cluster describe', 'node can-stop 1', 'partition list --unhealthy'])
    await eventually(async () => {
      const { code, stdout, stderr } = await run(line);
      expect([code, stderr], stdout).toEqual([0, '']);
    });
  expect(await run('doctor --wait 0')).toMatchObject({ stderr: '', stdout: expect.stringMatching(/ok +nodes /) });
  for (const path of ['/v1/overview', '/v1/partitions', '/metrics', '/api/nodes'])
    expect((await send('GET', path)).status).toBe(200);
  expect(denials()).toBe(before);

  const forbidden = ['consume events --exit-at-end', 'user list', 'topic delete events', 'cluster healing --pause'];
  for (const line of [...forbidden, 'partition transfer events-0 --to 1', 'partition move events-0 --to 1,2'])
    expect((await run(line)).stderr, line).toMatch(/NOT_AUTHORIZED|UNKNOWN_TOPIC/);
  for (const path of ['/v1/topic/records?topic=events', '/v1/queue/messages?queue=q', '/v1/access'])
    expect((await send('GET', path)).status, path).toBe(403);
  expect((await send('POST', '/v1/partition/leader', { topic: 'events', partition: 0, node: 1 })).status).toBe(403);
});
