/** Revoked rights and expired credentials: deferred writes, virtual topics, open connections, and enforcement. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import amqp from 'amqplib';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { virtualTopicResource } from '../../src/access/queue-names.js';
import { virtualTopicOf } from '../../src/brokers/activemq/jms/destinations.js';
import { checkCluster } from '../../src/cli/setup/cluster-checks.js';
import { listenStomp } from '../../src/exports/activemq.js';
import { amqpMachines, listenAmqp } from '../../src/exports/amqp.js';
import { listenHttp } from '../../src/http/main.js';
import { type AclRule, Admin, type Node } from '../../src/main.js';
import { openQueues } from '../../src/queue/main.js';
import { controlsOf, endpointsOf, startCluster as startFixture } from '../../src/testing/controls.js';
import { varve, varveWithInput } from '../cli/varve.js';
import { RawStomp } from '../clients/activemq/raw-stomp.mjs';
import { startCluster, TestCluster, until } from '../cluster/harness.js';
import { temporaryDirectory } from '../temporary-directory.js';

const BODY = Buffer.from('x');
const HOUR_MS = 3_600_000;
let cluster: TestCluster;
let node: Node;
let ports: Record<'amqp' | 'stomp' | 'http', number>;

beforeAll(async () => {
  cluster = await TestCluster.start(1, {
    machines: amqpMachines,
    queueShards: 1,
    enforceAcls: 'off',
  });
  node = cluster.node(1);
  await until('feature level 6', () => node.cluster.view.featureLevel >= 6);
  const portOf = async (listen: typeof listenStomp) => (await listen(node, { requireLogin: true })).port;
  ports = { amqp: await portOf(listenAmqp), stomp: await portOf(listenStomp), http: await portOf(listenHttp) };
});
afterAll(() => cluster.close());

const rule = (user: string, on: AclRule['on'], name: string): AclRule => ({
  who: `User:${user}`,
  may: 'all',
  on,
  name,
  isPrefix: true,
});
const allow = (...args: Parameters<typeof rule>) => ({ type: 'add-rule', rule: rule(...args) }) as const;
const revoke = (...args: Parameters<typeof rule>) => ({ type: 'remove-rule', rule: rule(...args) }) as const;
const user = (name: string) => ({ type: 'set-user', name, password: 'secret' }) as const;

async function channelOf(name: string, port = ports.amqp) {
  const connection = (await amqp.connect(`amqp://${name}:secret@127.0.0.1:${port}`, { noDelay: true })).on(
    'error',
    () => {},
  );
  onTestFinished(() => connection.close().catch(() => {}));
  return (await connection.createConfirmChannel()).on('error', () => {});
}

async function stompOf(login: string, port = ports.stomp) {
  const client = await RawStomp.open(`127.0.0.1:${port}`, { login, passcode: 'secret' });
  onTestFinished(() => void client.socket.destroy());
  return client;
}

/** Lets a message expire, and checks how many dead letters have reached the target and how many were set aside. */
async function expectLetters(from: string, to: string, counts: [number, number]): Promise<void> {
  const engine = await openQueues(node);
  const ready = async (name: string) =>
    engine.topology.queue(name) ? (await engine.stats(engine.topology.queue(name)!)).ready : 0;
  await engine.publish([engine.topology.queue(from)!], { body: BODY, ttlMs: 0 });
  await expect.poll(() => Promise.all([to, `${from}/refused`].map(ready))).toEqual(counts);
}

test('dead letters reach an exchange only while a declarer of their queue has the right', async () => {
  const declare = async (name: string) => {
    await node.access.change([user(name), allow(name, 'queue', ''), allow(name, 'exchange', 'amq.fanout')]);
    const channel = await channelOf(name);
    await channel.assertQueue('source', { deadLetterExchange: 'amq.fanout' });
    await channel.assertQueue('target');
    await channel.bindQueue('target', 'amq.fanout', '');
  };
  await declare('first');
  await expectLetters('source', 'target', [1, 0]);
  await node.access.change([revoke('first', 'exchange', 'amq.fanout')]);
  await expectLetters('source', 'target', [1, 1]);
  await declare('second');
  await expectLetters('source', 'target', [2, 1]);
  const policy = {
    vhost: '/',
    name: 'p',
    pattern: '^source$',
    applyTo: 'queues',
    priority: 0,
    definition: { 'max-length': 9 },
  } as const;
  await node.access.change([
    { type: 'remove-user', name: 'second' },
    { type: 'set-policy', policy },
  ]);
  await expectLetters('source', 'target', [2, 2]);
});

test("the dead letters of a console queue need its creator's right on their target", async () => {
  await node.access.change([user('web'), allow('web', 'queue', 'own'), allow('web', 'queue', 'foreign')]);
  const headers = { authorization: `Basic ${btoa('web:secret')}`, 'content-type': 'application/json' };
  for (const body of [{ queue: 'foreign' }, { queue: 'own', deadLetterQueue: 'foreign' }])
    await fetch(`http://127.0.0.1:${ports.http}/v1/queue/create`, {
      method: 'POST',
      headers,
      body: JSON.stringify(body),
    });
  await expectLetters('own', 'foreign', [1, 0]);
  await node.access.change([revoke('web', 'queue', 'foreign')]);
  await expectLetters('own', 'foreign', [1, 1]);
});

test("a delayed message needs its sender's right when it is due, and the fixture's reset ends enforcement", async () => {
  const queue = 'Consumer.a.VirtualTopic.later';
  // The fixture runs in this thread, since the worker of `startBroker` would load all the code again.
  const fixture = await startFixture(
    {
      amqp: true,
      stomp: true,
      users: { kept: 'secret', ousted: 'secret' },
      queues: [queue],
      exchanges: [{ name: 'later', type: 'x-delayed-message', arguments: { 'x-delayed-type': 'fanout' } }],
      bindings: [{ exchange: 'later', queue }],
    },
    temporaryDirectory(),
  );
  const broker = { ...endpointsOf(fixture), ...controlsOf(fixture) };
  onTestFinished(() => broker.close());
  const admin = new Admin({ brokers: broker.varve.brokers });
  onTestFinished(() => admin.close());
  for (const name of ['kept', 'ousted']) {
    const channel = await channelOf(name, broker.amqp.port);
    channel.publish('later', '', BODY, { headers: { 'x-delay': HOUR_MS } });
    await channel.waitForConfirms();
    const stomp = await stompOf(name, broker.stomp.port);
    await stomp.ask('SEND', { destination: '/topic/VirtualTopic.later', AMQ_SCHEDULED_DELAY: `${HOUR_MS}` });
  }
  await admin.changeAccess([allow('kept', 'exchange', '')]);
  await broker.advanceTime('2h');
  const ready = async () => {
    const queues = JSON.parse((await varve('queue', 'list', '--json', '--broker', broker.varve.brokers[0]!)).stdout);
    return Object.fromEntries(queues.map(({ name, ready }: { name: string; ready: number }) => [name, ready]));
  };
  await expect.poll(ready).toMatchObject({ [queue]: 2, '@%2F:delayed/refused': 1, '@jms:scheduled/refused': 1 });
  await admin.changeAccess([allow('ousted', 'exchange', '')]);
  for (const name of ['@%2F:delayed/refused', '@jms:scheduled/refused'])
    expect(await varve('queue', 'redrive', name, '--broker', broker.varve.brokers[0]!)).toMatchObject({ code: 0 });
  await expect.poll(ready).toMatchObject({ [queue]: 4 });

  await broker.reset();
  expect(await admin.describeAccess()).toMatchObject({ isEnforced: false, rules: [] });
  await (await channelOf('ousted', broker.amqp.port)).checkQueue(queue);
});

test("every listener asks for the right on a queue's virtual topic", async () => {
  await node.access.change([
    user('me'),
    allow('me', 'queue', 'Consumer.me.'),
    allow('me', 'exchange', 'VirtualTopic.mine.'),
  ]);
  await cluster.admin().createQueue('Consumer.me.VirtualTopic.theirs');
  const subscribe = async (rest: string) =>
    (await (await stompOf('me')).ask('SUBSCRIBE', { id: '1', destination: `/queue/Consumer.me.${rest}` })).command;
  for (const rest of ['VirtualTopic.mine.a', 'VirtualTopic.mine.>', 'plain'])
    expect(await subscribe(rest)).toBe('RECEIPT');
  for (const rest of ['VirtualTopic.theirs', 'VirtualTopic.>', '*.theirs', '>'])
    expect(await subscribe(rest)).toBe('ERROR');
  await expect((await channelOf('me')).get('Consumer.me.VirtualTopic.theirs')).rejects.toThrow('ACCESS_REFUSED');
  await expect((await channelOf('me')).assertQueue('Consumer.me.VirtualTopic.new')).rejects.toThrow('ACCESS_REFUSED');
});

test('ACLs and the broker agree on which topic belongs to a queue', () => {
  const names = ['Consumer.>', 'Consumer.a.>', 'Consumer.a.*.b', 'Consumer.a.VirtualTopic.b.>', 'Consumer.a.b', 'a'];
  expect(names.map(virtualTopicResource)).toEqual(names.map(virtualTopicOf));
  expect(virtualTopicResource('Consumer.a.VirtualTopic.>.mine')).toBe('VirtualTopic.>');
  expect(virtualTopicResource('Consumer.a.VirtualTopic.theirs?mine')).toBe('VirtualTopic.theirs');
});

test("a change of password offers to close the user's connections, and no others", async () => {
  await node.access.change([user('old'), allow('old', 'queue', ''), user('other'), allow('other', 'queue', '')]);
  const [channel, { socket }, other] = [await channelOf('old'), await stompOf('old'), await channelOf('other')];
  const run = (...args: string[]) => varveWithInput('new', 'user', ...args, '--broker', cluster.brokers[0]!);
  expect((await run('set', 'old')).stdout).toContain('varve user disconnect old');
  const closed = [channel, socket].map((each) => new Promise((resolve) => each.once('close', resolve)));
  expect(await run('disconnect', 'old')).toMatchObject({ code: 0, stdout: 'closed 2 connections of "old"\n' });
  await Promise.all([...closed, other.assertQueue('open')]);
  expect((await run('disconnect', 'odl')).stderr).toContain('no user "odl"');
});

test('enforceAcls overrides automatic enforcement, and doctor reports nodes whose users or ACLs differ', async () => {
  const mixed = await startCluster(3, (id) => {
    const usersFile = join(temporaryDirectory(), 'users.yaml');
    writeFileSync(usersFile, `users: { admin: { password: ${id === 3 ? 'old' : 'new'} } } # ${id}`, { mode: 0o600 });
    return { heartbeatMs: 150, electionMs: 3000, usersFile, enforceAcls: (['auto', 'on', 'off'] as const)[id - 1]! };
  });
  const mayProduce = () =>
    Promise.all(
      mixed.nodes.map(({ access, security }) =>
        access.describe().then(() => security.accessOf().allows('produce', { type: 'topic', name: 'events' })),
      ),
    );
  expect(await mayProduce()).toEqual([true, false, true]);
  await expect.poll(() => mixed.node(3).cluster.view.featureLevel).toBeGreaterThanOrEqual(5);
  await mixed.node(3).access.change([allow('bob', 'topic', '')], { by: mixed.node(3).security.accessOf() });
  expect(await mayProduce()).toEqual([false, false, true]);
  expect((await mixed.node(3).access.describe()).rules).toHaveLength(1);
  expect(JSON.stringify(mixed.events).match(/varve acl disable/g)).toHaveLength(1);

  const { findings } = await checkCluster({ brokers: mixed.brokers, timeoutMs: 60_000 }, 0, () => {});
  expect(findings.filter(({ check }) => check === 'access')).toMatchObject([
    { level: 'failure', message: 'the users files differ between node 1, 2 and node 3' },
    { level: 'failure', message: 'the ACLs differ between node 1 and node 2 and node 3' },
  ]);
});
