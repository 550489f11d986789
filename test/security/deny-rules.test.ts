/** Rules that deny, or name a host or a distinguished name. test/clients/kafka/acls compares the Kafka listener with Kafka. */
import { X509Certificate } from 'node:crypto';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import amqp from 'amqplib';
import { afterAll, afterEach, beforeAll, expect, onTestFinished, test } from 'vitest';
import { networkOf } from '../../src/access/networks.js';
import { listenStomp } from '../../src/exports/activemq.js';
import { amqpMachines, listenAmqp } from '../../src/exports/amqp.js';
import { listenHttp } from '../../src/http/main.js';
import type { AclRule, Node } from '../../src/main.js';
import { varve } from '../cli/varve.js';
import { RawStomp } from '../clients/activemq/raw-stomp.mjs';
import { simulateCluster, TestCluster, until } from '../cluster/harness.js';
import { sharedDirectory } from '../temporary-directory.js';
import { Authority } from './authority.js';

const accessFile = join(sharedDirectory(), 'access.yaml');
writeFileSync(
  accessFile,
  `rules:
  - { who: "*", may: [produce, consume, admin] }
  - { who: User:root, may: admin }`,
);
const orders = { type: 'topic', name: 'orders' } as const;
let cluster: TestCluster;
let node: Node;

beforeAll(async () => {
  cluster = await TestCluster.start(1, { machines: amqpMachines, queueShards: 1, accessFile });
  node = cluster.node(1);
});
afterEach(async () => {
  const stored = (await node.access.describe()).rules.filter(({ source }) => source === 'cluster');
  await node.access.change(stored.map(({ source, ...rule }) => ({ type: 'remove-rule', rule })));
});
afterAll(() => cluster.close());

function denial(rule: Partial<AclRule>) {
  const whole = { who: '*', may: 'all', on: 'topic', name: 'orders', isPrefix: false, isDeny: true, ...rule } as const;
  return { type: 'add-rule', rule: whole } as const;
}

const deny = (...rules: Partial<AclRule>[]) => node.access.change(rules.map(denial));

test.each([
  ['10.1.0.0/16', '10.1.255.255', true],
  ['10.1.0.0/16', '10.2.0.0', false],
  ['10.1.2.3', '::ffff:10.1.2.3', true],
  ['0:0:0:0:0:0:0:1', '::1', true],
  ['2001:DB8::/33', '2001:db8:7fff::1', true],
  ['2001:db8::/33', '2001:db8:8000::1', false],
  ['::/0', '10.1.2.3', false],
])('whether the address block %s contains %s is %s', (block, address, isInside) => {
  expect(networkOf(address)!.startsWith(networkOf(block)!)).toBe(isInside);
});

test.each(['example.com', '10.1.2', '10.0.0.0/33', '::1/129', ''])(
  'a rule for the host %j is refused',
  async (host) => {
    await expect(deny({ host })).rejects.toThrow('expected an IP address or a CIDR block');
  },
);

test('denying a fine-grained right removes only that right in Kafka, and all of admin in the other listeners', async () => {
  const access = node.security.accessOf('bob');
  const rights = () => ({
    admin: access.allows('admin', orders),
    knows: access.mayKnow(orders),
    exactly: (['consume', 'delete', 'alter', 'describe'] as const).filter((each) => access.allowsExactly(each, orders)),
  });
  expect(rights()).toEqual({ admin: true, knows: true, exactly: ['consume', 'delete', 'alter', 'describe'] });
  await deny({ may: 'delete' }, { may: 'consume' });
  expect(rights()).toEqual({ admin: false, knows: true, exactly: ['alter', 'describe'] });
  await deny({ may: 'describe' }, { may: 'admin' });
  expect(rights()).toEqual({ admin: false, knows: false, exactly: [] });
});

test('when a rule denies everything to everybody, only the administrators in the ACL file keep access to the cluster', async () => {
  await deny({ on: 'all', name: '' });
  const [root, bob] = [node.security.accessOf('root'), node.security.accessOf('bob')];
  expect([root.allows('admin'), root.allows('admin', orders), bob.allows('admin')]).toEqual([true, false, false]);
  expect(bob.allowsSome('produce', 'topic')).toBe(false);
});

test('a deferred write is checked with the address and the distinguished name of its sender', async () => {
  const certificate = new X509Certificate(readFileSync(new Authority().client('shop/O=Example, Inc.').certFile));
  const principals = ['10.1.2.3', '10.2.0.1'].map(
    (host) => node.security.accessOf(certificate, 'mqtt', host).principal,
  );
  await deny({ who: 'User:O=Example\\, Inc.,CN=shop', host: '10.1.0.0/16' });
  expect(principals.map((each) => node.security.accessOfPrincipal(each).allows('produce', orders))).toEqual([
    false,
    true,
  ]);
});

test("varve acl stores a deny rule for a host, which holds on the node's own port", async () => {
  const run = (...words: string[]) => varve(...words, '--broker', cluster.brokers[0]!);
  const rule = ['--who', 'User:CN=a,O=b,*', ...'--deny --may create --topics new --hosts 127.0.0.0/8'.split(' ')];
  expect((await run('acl', 'add', ...rule)).stdout).toBe(
    'added: User:CN=a,O=b may not create on topic new from 127.0.0.0/8\nadded: * may not create on topic new from 127.0.0.0/8\n',
  );
  expect((await run('acl', 'list')).stdout).toMatch(/not create\W+topic new\W+127\.0\.0\.0\/8/);
  expect((await run('topic', 'create', 'new')).stderr).toContain('admin on topic "new" is denied');
  await run('acl', 'remove', ...rule);
  await deny({ name: 'new', host: '192.0.2.1' });
  expect(await run('topic', 'create', 'new')).toMatchObject({ code: 0 });
});

test('a denied queue is not reached through the default exchange, a wildcard or a virtual topic', async () => {
  const [rabbit, stomp] = [await listenAmqp(node, { allowAnonymous: true }), await listenStomp(node)];
  const connection = await amqp.connect(`amqp://127.0.0.1:${rabbit.port}`);
  onTestFinished(() => connection.close());
  const channel = (await connection.createConfirmChannel()).on('error', () => {});
  await channel.assertQueue('hr.pay');
  await deny({ on: 'queue', name: 'hr.pay', host: '127.0.0.1' }, { on: 'exchange', name: 'VirtualTopic.pay' });
  const closed = new Promise((resolve) => channel.once('error', resolve));
  channel.sendToQueue('hr.pay', Buffer.from('x'));
  expect(`${await closed}`).toContain("write access to queue 'hr.pay'");
  const isRefused = async (destination: string) => {
    const client = await RawStomp.open(`127.0.0.1:${stomp.port}`);
    const answer = await client.ask('SUBSCRIBE', { destination, id: '1' });
    client.socket.destroy();
    return /not authorized/.test(answer.headers.message);
  };
  const denied = ['/queue/hr.>', '/queue/*.pay', '/topic/>', '/queue/Consumer.a.VirtualTopic.pay'];
  for (const destination of denied) expect(await isRefused(destination), destination).toBe(true);
  expect(await isRefused('/queue/it.>')).toBe(false);
});

test.each(['monitoring', 'administrator'])('the tag %s does not reveal a queue that a deny rule hides', async (tag) => {
  await node.access.change([{ type: 'set-user', name: tag, password: 'secret', tags: [tag] }]);
  onTestFinished(() => node.access.change([{ type: 'remove-user', name: tag }]));
  const http = await listenHttp(node, { requireLogin: true });
  onTestFinished(() => http.close());
  const headers = { authorization: `Basic ${btoa(`${tag}:secret`)}`, 'content-type': 'application/json' };
  const call = (path: string, init = {}) => fetch(`http://127.0.0.1:${http.port}${path}`, { headers, ...init });
  for (const name of ['hidden', 'shown'])
    await call(`/api/queues/%2F/${name}`, { method: 'PUT', body: '{"durable":true}' });
  const paths = ['/api/queues', '/api/queues/%2F/hidden', '/v1/queues', '/v1/queue?queue=hidden'];
  const shows = async (path: string, name = 'hidden') => {
    const response = await call(path);
    return response.ok && (await response.text()).includes(`"${name}"`);
  };
  for (const path of paths) await until(`${path} shows the queue`, () => shows(path));
  await deny({ on: 'queue', name: 'hidden' });
  for (const path of paths) expect(await shows(path), path).toBe(false);
  expect(await shows('/api/queues', 'shown')).toBe(true);
  await deny({ on: 'cluster', name: '' });
  expect((await call('/api/connections')).status).toBe(401);
});

test('a Kafka Read ACL does not grant DescribeConfigs, and does not remove it from a consume rule that does', async () => {
  const open = await simulateCluster(1, { enforceAcls: 'on' });
  const { access, security } = open.node(1);
  const add = (isExact: boolean) => access.change([denial({ may: 'consume', isDeny: false, isExact })]);
  const mayDescribeConfigs = () => security.accessOf('bob').allowsExactly('describeConfigs', orders);
  await add(true);
  expect(mayDescribeConfigs()).toBe(false);
  await add(false);
  await add(true);
  expect(mayDescribeConfigs()).toBe(true);
});
