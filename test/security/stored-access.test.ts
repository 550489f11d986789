/** Users, rules, virtual hosts and policies that are changed on one node, as clients of another see them. */
import { createHash, pbkdf2Sync } from 'node:crypto';
import { join } from 'node:path';
import amqp from 'amqplib';
import { Kafka, logLevel } from 'kafkajs';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import {
  AlterUserScramCredentials,
  DescribeAcls,
  DescribeUserScramCredentials,
  SaslAuthenticate,
  SaslHandshake,
} from '../../src/brokers/kafka/protocol/apis/security.js';
import { Errors } from '../../src/brokers/kafka/protocol/errors.js';
import { listenOpenWire, listenStomp } from '../../src/exports/activemq.js';
import { amqpMachines, listenAmqp } from '../../src/exports/amqp.js';
import { kafkaMachines, listenKafka } from '../../src/exports/kafka.js';
import { listenRocketmq, rocketmqMachines } from '../../src/exports/rocketmq.js';
import { type AccessChange, createBackup, Node, restoreBackup } from '../../src/main.js';
import { FrameType } from '../../src/rpc/protocol.js';
import { OpenWireClient, queue } from '../brokers/activemq/openwire-client.js';
import { RawClient } from '../brokers/kafka/support/client.js';
import { TestClient as RocketmqClient } from '../brokers/rocketmq/client.js';
import { varveWithInput } from '../cli/varve.js';
import { RawStomp } from '../clients/activemq/raw-stomp.mjs';
import { startCluster, TestCluster, until } from '../cluster/harness.js';
import { temporaryDirectory } from '../temporary-directory.js';
import { Authority } from './authority.js';

const machines = { ...amqpMachines, ...kafkaMachines, ...rocketmqMachines };
let cluster: TestCluster;
let ports: { amqp: number; kafka: number }[];

beforeAll(async () => {
  cluster = await TestCluster.start(2, { machines, queueShards: 1, heartbeatMs: 300, electionMs: 3000 });
  const listen = async (node: Node) => ({
    amqp: (await listenAmqp(node, { requireLogin: true })).port,
    kafka: (await listenKafka(node)).port,
  });
  ports = await Promise.all(cluster.nodes.map(listen));
});
afterAll(() => cluster.close());

async function run(command: string, input = ''): Promise<string> {
  const { code, stdout, stderr } = await varveWithInput(input, ...command.split(' '), '--broker', cluster.brokers[0]!);
  expect(code, stderr).toBe(0);
  return stdout;
}

async function connect(login: string, vhost: string) {
  // A change waits only briefly for slow nodes, so make sure that node 2 has it.
  await cluster.node(2).access.describe();
  const connection = await amqp.connect(`amqp://${login}@127.0.0.1:${ports[1]!.amqp}/${vhost}`);
  connection.on('error', () => {});
  onTestFinished(() => connection.close().catch(() => {}));
  return { connection, channel: (await connection.createConfirmChannel()).on('error', () => {}) };
}

test('a user with a RabbitMQ hash has only its permissions, and is disconnected when it is removed', async () => {
  const salt = Buffer.from('salt');
  const hash = Buffer.concat([salt, createHash('sha256').update('salthunter2').digest()]).toString('base64');
  await cluster.admin().changeAccess([{ type: 'set-user', name: 'old', passwordHash: { algorithm: 'sha256', hash } }]);
  await run('vhost add shop');
  await expect(connect('old:hunter2', 'shop')).rejects.toThrow('ConnectionOpenOk');
  await run('vhost grant shop old --configure ^old-');
  await expect(connect('old:wrong', 'shop')).rejects.toThrow('ACCESS');
  const { connection, channel } = await connect('old:hunter2', 'shop');
  await channel.assertQueue('old-jobs');
  await expect(channel.assertQueue('other')).rejects.toThrow('ACCESS_REFUSED');
  expect(JSON.stringify([await run('user list --json'), cluster.events])).not.toContain(hash);
  const closed = new Promise((resolve) => connection.once('close', resolve));
  await run('user remove old');
  await closed;
});

test('a policy limits and dead-letters an existing queue, and the lower limit wins', async () => {
  await run('user set app', 'hunter2\n');
  await run('vhost add limits');
  await run('vhost grant limits app --configure .* --write .* --read .*');
  const { channel } = await connect('app:hunter2', 'limits');
  await channel.assertQueue('jobs', { maxLength: 3 });
  await channel.assertQueue('dead');
  const send = (count: number) => {
    for (let i = 0; i < count; i++) channel.sendToQueue('jobs', Buffer.from('x'));
    return channel.waitForConfirms();
  };
  const counts = async () => [
    (await channel.checkQueue('jobs')).messageCount,
    (await channel.checkQueue('dead')).messageCount,
  ];
  const policy = 'policy set p --vhost limits --pattern ^jobs dead-letter-exchange= dead-letter-routing-key=dead';
  await send(3);
  await run(`${policy} max-length=1 message-ttl=1d`);
  await expect.poll(counts).toEqual([1, 2]);
  await run('policy remove p --vhost limits');
  await run(`${policy} max-length=100`);
  await expect.poll(async () => (await send(1).then(counts))[0]).toBe(3);
  await send(2);
  expect((await counts())[0]).toBe(3);
  await channel.assertQueue('jobs', { maxLength: 3 });
});

test("a policy's delivery limit and overflow hold in a quorum queue", async () => {
  const { channel } = await connect('app:hunter2', 'limits');
  await channel.assertQueue('spent');
  await channel.assertQueue('quorum', { arguments: { 'x-queue-type': 'quorum', 'x-overflow': 'drop-head' } });
  const keys =
    'delivery-limit=1 max-length=1 overflow=reject-publish dead-letter-exchange= dead-letter-routing-key=spent';
  await run(`policy set q --vhost limits --pattern ^quorum ${keys}`);
  const send = () => new Promise((resolve) => channel.sendToQueue('quorum', Buffer.from('x'), {}, resolve));
  await expect.poll(send).toBeInstanceOf(Error);
  await channel.purgeQueue('quorum');
  expect(await send()).toBeNull();
  let deliveries = 0;
  await channel.consume('quorum', (message) => {
    deliveries++;
    channel.nack(message!);
  });
  const headers = { 'x-first-death-reason': 'delivery_limit' };
  await expect.poll(() => channel.get('spent')).toMatchObject({ properties: { headers } });
  expect(deliveries).toBe(2);
});

test("a credential from Kafka's tools logs in over AMQP, and deleting it removes the user", async () => {
  const client = await RawClient.connect(ports[0]!.kafka);
  onTestFinished(() => client.close());
  const alter = async (request: object) =>
    (await client.send(AlterUserScramCredentials, 0, request)).results[0]!.errorCode;
  const salt = Buffer.from('salt');
  const saltedPassword = pbkdf2Sync('hunter2', salt, 4096, 64, 'sha512');
  const credential = { name: 'java', mechanism: 2, iterations: 4096, salt, saltedPassword };
  expect(await alter({ upsertions: [{ ...credential, iterations: 1 }] })).toBe(Errors.UNACCEPTABLE_CREDENTIAL);
  expect(await alter({ upsertions: [credential] })).toBe(Errors.NONE);
  await run('vhost grant limits java --read .*');
  await connect('java:hunter2', 'limits');
  expect(await alter({ deletions: [credential] })).toBe(Errors.NONE);
  await expect(connect('java:hunter2', 'limits')).rejects.toThrow('ACCESS');
  expect(await alter({ deletions: [credential] })).toBe(Errors.RESOURCE_NOT_FOUND);
});

test("the right to monitor lists users and rules on Kafka's listener, as in Kafka, and the tag does not", async () => {
  const own = await startCluster(1, { machines });
  const listener = await listenKafka(own.node(1), { requireLogin: true });
  onTestFinished(() => listener.close());
  await own.node(1).access.change([
    { type: 'set-user', name: 'by-rule', password: 'secret' },
    { type: 'set-user', name: 'by-tag', password: 'secret', tags: ['monitoring'] },
  ]);
  const rule = 'acl add --who User:by-rule --may describe --cluster'.split(' ');
  expect((await varveWithInput('', ...rule, '--broker', own.brokers[0]!)).code).toBe(0);
  const listedTo = async (user: string) => {
    const client = await RawClient.connect(listener.port);
    onTestFinished(() => client.close());
    await client.send(SaslHandshake, 1, { mechanism: 'PLAIN' });
    await client.send(SaslAuthenticate, 2, { authBytes: Buffer.from(`\0${user}\0secret`) });
    const { errorCode, results } = await client.send(DescribeUserScramCredentials, 0, { users: null });
    const any = { resourceTypeFilter: 1, patternTypeFilter: 1, operation: 1, permissionType: 1 };
    const { resources } = await client.send(DescribeAcls, 3, {
      ...any,
      resourceNameFilter: null,
      principalFilter: null,
      hostFilter: null,
    });
    const principals = resources.flatMap(({ acls }) => acls.map(({ principal }) => principal));
    return { errorCode, users: results.map((each) => each.user), principals };
  };
  expect(await listedTo('by-rule')).toEqual({
    errorCode: 0,
    users: ['by-rule', 'by-tag'],
    principals: ['User:by-rule'],
  });
  expect(await listedTo('by-tag')).toEqual({
    errorCode: Errors.CLUSTER_AUTHORIZATION_FAILED,
    users: [],
    principals: [],
  });
});

test("Kafka's rules are stored exactly, and those that cannot be are refused", async () => {
  const admin = new Kafka({
    brokers: [`127.0.0.1:${ports[0]!.kafka}`],
    logLevel: logLevel.NOTHING,
    connectionTimeout: 60_000,
  }).admin();
  onTestFinished(() => admin.disconnect());
  await admin.connect();
  const resource = { resourceType: 2, resourceName: 'orders-', resourcePatternType: 4 };
  const create = { ...resource, principal: 'User:app', host: '*', operation: 5, permissionType: 3 };
  await admin.createAcls({ acl: [create] });
  for (const other of [{ resourceType: 6 }, { host: 'example.com' }])
    await expect(admin.createAcls({ acl: [{ ...create, ...other }] })).rejects.toMatchObject({
      type: 'INVALID_REQUEST',
    });
  expect(JSON.parse(await run('acl list --json'))).toMatchObject([
    { who: 'User:app', may: 'create', on: 'topic', name: 'orders-', isPrefix: true },
    { who: 'User:ANONYMOUS', may: 'admin', on: 'cluster' },
  ]);
  await cluster.node(2).access.describe();
  const access = cluster.node(2).security.accessOf('app');
  const topic = { type: 'topic', name: 'orders-1' } as const;
  expect([access.holds('create', topic), access.allows('admin', topic)]).toEqual([true, false]);
  const { filterResponses } = await admin.deleteAcls({ filters: [create] });
  expect(filterResponses[0]!.matchingAcls).toHaveLength(1);
  await cluster.node(2).access.describe();
  expect(access.holds('create', topic)).toBe(false);
});

/** Stores a user who may produce to `own` only. @returns functions that revoke that right and remove the user */
async function producer(name: string, on: 'queue' | 'topic') {
  const change = async (...changes: AccessChange[]) => {
    await cluster.node(1).access.change(changes);
    await cluster.node(2).access.describe();
  };
  const rule = { who: `User:${name}`, may: 'produce', on, name: 'own', isPrefix: false } as const;
  await change({ type: 'set-user', name, password: 'hunter2', rocketmq: true }, { type: 'add-rule', rule });
  return { revoke: () => change({ type: 'remove-rule', rule }), remove: () => change({ type: 'remove-user', name }) };
}

async function serve(listening: Promise<{ port: number; close(): Promise<void> }>): Promise<number> {
  const listener = await listening;
  onTestFinished(() => listener.close());
  return listener.port;
}

const PATIENT = { authenticationTimeoutMs: 120_000 };

test('a stored user and rule are enforced over OpenWire and STOMP', async () => {
  const openWire = await serve(listenOpenWire(cluster.node(2), PATIENT));
  const stomp = await serve(listenStomp(cluster.node(2), PATIENT));
  const { revoke, remove } = await producer('jms', 'queue');
  for (const name of ['own', 'other']) await cluster.admin().createQueue(name);
  const overOpenWire = (password: string) => OpenWireClient.connect(openWire, { userName: 'jms', password });
  const overStomp = (passcode: string) => RawStomp.open(`127.0.0.1:${stomp}`, { login: 'jms', passcode });
  await expect(overOpenWire('wrong')).rejects.toThrow('SecurityException');
  expect((await overStomp('wrong')).connected.command).toBe('ERROR');
  const [java, script] = [await overOpenWire('hunter2'), await overStomp('hunter2')];
  const send = async (destination: string) => [
    await java.send(queue(destination), 'x').catch(({ message }) => message),
    (await script.ask('SEND', { destination })).headers.message,
  ];
  const refused = [expect.stringContaining('not authorized'), expect.stringContaining('not authorized')];
  expect(await send('own')).toEqual([undefined, undefined]);
  expect(await send('other')).toEqual(refused);
  await expect(java.consume(queue('own'))).rejects.toThrow('not authorized');
  await revoke();
  expect(await send('own')).toEqual(refused);
  await Promise.all([java.closed, new Promise((resolve) => script.socket.once('close', resolve)), remove()]);
});

test('a stored user and rule are enforced over RocketMQ', async () => {
  const listener = await listenRocketmq(cluster.node(2), PATIENT);
  onTestFinished(() => listener.close());
  await listener.ready;
  const { revoke, remove } = await producer('rocket', 'topic');
  await cluster.node(2).cluster.createTopic('own');
  const client = new RocketmqClient(listener.port, ['rocket', 'hunter2']);
  const impostor = new RocketmqClient(listener.port, ['rocket', 'wrong']);
  const [SUCCESS, NO_PERMISSION] = [0, 16];
  expect((await impostor.send('own', 'x')).code).toBe(NO_PERMISSION);
  expect((await client.send('own', 'x')).code).toBe(SUCCESS);
  expect((await client.send('events', 'x')).code).toBe(NO_PERMISSION);
  await revoke();
  expect((await client.send('own', 'x')).code).toBe(NO_PERMISSION);
  await Promise.all([client.closed, remove()]);
});

test("a stored rule holds for certificates on a node's own port", async () => {
  const authority = new Authority();
  const secured = await startCluster(1, { tls: authority.node(1) });
  const clients = [await secured.client(1, authority.client('in')), await secured.client(1, authority.client('out'))];
  const refusals = async (type: 'add-rule' | 'remove-rule') => {
    const rule = { who: 'CN:in', may: 'admin', on: 'cluster', name: '', isPrefix: false } as const;
    await secured.node(1).access.change([{ type, rule }]);
    const answers = await Promise.allSettled(clients.map(({ connection }) => connection.request(FrameType.Status, [])));
    return answers.map((answer) => answer.status === 'rejected' && answer.reason.code);
  };
  await until('all features are on', () => secured.node(1).cluster.view.featureLevel >= 5);
  expect(await refusals('add-rule')).toEqual([false, 'NOT_AUTHORIZED']);
  expect(await refusals('remove-rule')).toEqual(['NOT_AUTHORIZED', 'NOT_AUTHORIZED']);
});

test('the log that holds the credentials cannot be fetched, and a backup restores it', async () => {
  await run('user set kept', 'hunter2\n');
  await run('acl add --who User:kept --may consume --topics events');
  const { connection } = await cluster.client(1);
  await expect(connection.request(FrameType.Fetch, ['__controller', 0, 0, 1000, 0, 0])).rejects.toThrow('credentials');
  const [directory, dataDirectory] = [join(temporaryDirectory(), 'backup'), temporaryDirectory()];
  await createBackup({ brokers: cluster.brokers, directory });
  await restoreBackup({ directory, dataDirectory, clusterId: 'restored' });
  const listen = { host: '127.0.0.1', port: 0 };
  const store = { journalFileBytes: 1 << 20 };
  const node = await Node.start({ nodeId: 1, clusterId: 'restored', dataDirectory, listen, machines, store });
  onTestFinished(() => node.close());
  const [restored, original] = await Promise.all([node.access.describe(), cluster.node(1).access.describe()]);
  expect({ ...restored, vhosts: [] }).toEqual({ ...original, vhosts: [] });
  expect(node.security.users!.get('kept')).toEqual(cluster.node(1).security.users!.get('kept'));
});

test('a node that has not caught up since its start grants no stored right', async () => {
  await run('acl add --who User:late --may consume --topics events');
  const mayRead = () => cluster.node(1).security.accessOf('late').allows('consume', { type: 'topic', name: 'events' });
  await cluster.stopAll();
  const hasty = { heartbeatMs: 40, electionMs: 400 };
  const { access } = await cluster.startNode(1, hasty);
  expect([access.isCurrent, mayRead()]).toEqual([false, false]);
  await cluster.startNode(2, hasty);
  await access.whenCurrent();
  expect(mayRead()).toBe(true);
});
