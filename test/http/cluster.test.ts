// Any node answers for the whole cluster. Node 1 alone has an HTTP listener, and the clients use the other nodes.
import amqp from 'amqplib';
import { Kafka, logLevel, Partitioners } from 'kafkajs';
import { afterAll, beforeAll, expect, onTestFinished, test, vi } from 'vitest';
import { amqpMachines, listenAmqp } from '../../src/exports/amqp.js';
import { kafkaMachines, listenKafka } from '../../src/exports/kafka.js';
import { listenHttp } from '../../src/http/main.js';
import { Engine } from '../../src/queue/engine/engine.js';
import { openQueues } from '../../src/queue/main.js';
import { hurriedClock } from '../brokers/amqp/hurried.js';
import { varve } from '../cli/varve.js';
import type { TestCluster } from '../cluster/harness.js';

const { start, hurry } = hurriedClock();
let cluster: TestCluster;
let ports: { http: number; amqp: number; kafka: number };

const eventually = (check: () => Promise<unknown>) => vi.waitFor(check, { timeout: 50_000, interval: 100 });
const get = async (path: string) => (await fetch(`http://127.0.0.1:${ports.http}/v1/${path}`)).json();
const post = async (path: string, fields: object) => {
  const request = { method: 'POST', headers: { 'content-type': 'application/json' }, body: JSON.stringify(fields) };
  return (await fetch(`http://127.0.0.1:${ports.http}/v1/${path}`, request)).json();
};
const run = async (...args: string[]) => (await varve(...args, '--broker', cluster.brokers.join())).stdout;

beforeAll(async () => {
  const machines = { ...amqpMachines, ...kafkaMachines };
  cluster = await start(3, { topics: [{ name: 'events' }], machines, queueShards: 2 });
  const amqps = await hurry(10_000, Promise.all(cluster.nodes.map((node) => listenAmqp(node, { guest: true }))));
  const kafkas = await Promise.all(cluster.nodes.map((node) => listenKafka(node)));
  ports = { http: (await listenHttp(cluster.node(1))).port, amqp: amqps[1]!.port, kafka: kafkas[2]!.port };
});

afterAll(() => cluster.close());

test('Admin, the CLI and the API show and change the queues and clients of another node', async () => {
  const admin = cluster.admin();
  const client = await amqp.connect(`amqp://127.0.0.1:${ports.amqp}`, {
    clientProperties: { connection_name: 'worker' },
  });
  const closed = new Promise((resolve) => client.on('error', () => {}).once('close', resolve));
  expect(await admin.createQueue('jobs', { maxLength: 5 })).toBe(true);
  await expect(admin.createQueue('jobs', { maxLength: 6 })).rejects.toThrow('exists with another maxLength');
  expect(await run('queue', 'create', 'jobs')).toBe('queue "jobs" exists\n');
  await admin.publishToQueue('jobs', { body: 'one', headers: { n: 1 } });
  await run('queue', 'publish', 'jobs', 'two');
  const channel = await client.createChannel();
  await channel.bindQueue('jobs', 'amq.topic', 'a.#');
  await channel.prefetch(1);
  const first = await new Promise((resolve) => channel.consume('jobs', resolve, { consumerTag: 'stuck' }));
  expect(first).toMatchObject({ content: Buffer.from('one'), properties: { headers: { n: 1 } } });

  const consumer = { queue: 'jobs', node: 2, tag: 'stuck', unacknowledged: 1 };
  await eventually(async () => expect(await admin.listConsumers()).toMatchObject([consumer]));
  await eventually(async () => expect(await get('consumers')).toMatchObject({ items: [consumer] }));
  expect(await get('queue/messages?queue=jobs')).toMatchObject({ messages: [{ body: { data: 'two' } }], cursor: null });
  expect(await run('activity', 'bindings')).toMatch(/amq\.topic.*queue jobs.*a\.#/);
  expect((await admin.listExchanges()).filter(({ bindings }) => bindings > 0)).toMatchObject([{ name: 'amq.topic' }]);
  const idle = { type: 'queue', name: 'jobs', inRate: 0, outRate: 0 };
  await eventually(async () => expect(await admin.measureRates(1)).toContainEqual(idle));

  const { id } = (await admin.listConnections()).find(({ name }) => name === 'worker')!;
  expect(await run('activity', 'close', id)).toContain('closed connection');
  await closed;
  await expect(admin.deleteQueue('jobs', { ifEmpty: true })).rejects.toMatchObject({ code: 'QUEUE_NOT_EMPTY' });
  expect(await run('queue', 'delete', 'jobs')).toContain('deleted queue "jobs"');
});

test('a tail on a follower returns a record before the follower knows of its commit', async () => {
  const { cluster: control } = cluster.node(1);
  await control.createTopic('tailed', { partitions: 3 });
  await cluster.formed();
  const followed = () =>
    control.view
      .topic('tailed')
      .partitions.findIndex(({ leader, inSyncReplicas }) => leader > 1 && inSyncReplicas.length === 3);
  await eventually(async () => expect(followed()).toBeGreaterThanOrEqual(0));
  const partition = followed();
  const place = `topic/records?topic=tailed&partition=${partition}`;
  // A new leader refuses reads until it has committed in its epoch, and a refusal ends a tail at once.
  await eventually(async () => expect(await get(place)).toMatchObject({ failures: [], remaining: 0 }));
  const { cursor } = await get(place);
  const local = cluster.node(1).partition('tailed', partition);
  const stale = vi.spyOn(local, 'lastStableOffset', 'get').mockReturnValue(0);
  const polls = vi.spyOn(local, 'inSyncReplicas', 'get');
  onTestFinished(() => void [stale, polls].map((spy) => spy.mockRestore()));
  const tail = get(`${place}&cursor=${encodeURIComponent(cursor)}&waitMs=30000`);
  expect(await Promise.race([tail, eventually(async () => void expect(polls).toHaveBeenCalled())])).toBeUndefined();
  await post('topic/publish', { topic: 'tailed', partition, value: { encoding: 'utf8', data: 'new' } });
  expect(await tail).toMatchObject({ records: [{ value: { data: 'new' } }] });
  await control.deleteTopic('tailed');
});

test("a Kafka group's members and an open transaction are shown", async () => {
  const kafka = new Kafka({
    clientId: 'shop',
    brokers: [`127.0.0.1:${ports.kafka}`],
    logLevel: logLevel.NOTHING,
    retry: { retries: 20 },
  });
  await cluster.node(1).cluster.createTopic('orders', { partitions: 1, replicas: 3 });
  const consumer = kafka.consumer({ groupId: 'billing', maxWaitTimeInMs: 50 });
  const producer = kafka.producer({ transactionalId: 'checkout', createPartitioner: Partitioners.DefaultPartitioner });
  onTestFinished(async () => void (await Promise.all([consumer.disconnect(), producer.disconnect()])));
  await Promise.all([consumer.connect(), producer.connect()]);
  await consumer.subscribe({ topic: 'orders' });
  await consumer.run({ eachMessage: async () => {} });
  await (await producer.transaction()).send({ topic: 'orders', messages: [{ value: 'open' }] });
  const partitions = [{ topic: 'orders', partition: 0 }];
  await eventually(async () => {
    const memberList = [{ clientId: 'shop', assignment: partitions }];
    expect(await get('group?group=billing&protocol=kafka')).toMatchObject({ members: 1, memberList });
    expect(await cluster.admin().listGroupMembers('billing')).toMatchObject(memberList);
    expect(await get('transactions')).toMatchObject({ items: [{ id: 'checkout', state: 'Ongoing', partitions }] });
    expect(await get('topic/records?topic=orders')).toMatchObject({ records: [], failures: [] });
  });
});

test.each([
  ['API', 'deleted', 5],
  ['API', 'full', 1],
  ['CLI', 'deleted', 5],
  ['CLI', 'full', 1],
])('a redrive by the %s keeps a message whose target is %s at the commit', async (door, race, maxDeliveries) => {
  const engine = await openQueues(cluster.node(1));
  const { queue: source } = await engine.declare(`${door}-${race}`, { maxDeliveries });
  const { queue: target } = await engine.declare(`${source.name}-target`, { maxLength: 1, overflow: 'reject' });
  await engine.publish([source], { body: Buffer.from('kept') });
  const redrive = (to: string) =>
    door === 'API'
      ? post('queue/redrive', { queue: source.name, to }).then(({ moved }) => moved)
      : cluster.node(1).channel('queue-admin').request(1, ['redrive', source.name, to, 1]);
  const { commit } = Engine.prototype;
  const spy = vi.spyOn(Engine.prototype, 'commit').mockImplementationOnce(async function (this: Engine, transaction) {
    await (race === 'full' ? engine.publish([target], { body: Buffer.from('other') }) : engine.delete(target));
    return commit.call(this, transaction);
  });
  onTestFinished(() => spy.mockRestore());
  const refusal = race === 'full' ? 'TRANSACTION_ABORTED' : 'UNKNOWN_QUEUE';
  expect(await redrive(target.name).catch(({ code }) => code)).toBe(door === 'API' ? 0 : refusal);
  expect(spy).toHaveBeenCalledOnce();
  expect(await engine.peek(source, 2)).toMatchObject([{ redeliveries: 0 }]);

  const { queue: spare } = await engine.declare(`${source.name}-spare`);
  expect(await redrive(spare.name)).toBe(1);
  expect(await engine.stats(source)).toMatchObject({ ready: 0, unacknowledged: 0 });
  expect(await engine.peek(spare, 2)).toMatchObject([{ message: { body: Buffer.from('kept') } }]);
});

test('the API transfers leadership between two other nodes', async () => {
  const leader = await cluster.leader();
  for (const node of leader === 2 ? [3, 2] : [2, 3]) {
    expect(await post('partition/leader', { topic: 'events', partition: 0, node })).toEqual({});
    await eventually(async () => expect((await get('partitions?topic=events')).items[0].leader).toBe(node));
  }
  expect(await post('partition/leader', { topic: 'events', partition: 0, node: 9 })).toMatchObject({
    code: 'INVALID_ARGUMENT',
  });
});

test('the overview names a node that is down', async () => {
  await cluster.stopNode(3);
  await eventually(async () => {
    const advice = expect.arrayContaining([expect.objectContaining({ problem: 'Node 3 does not answer.' })]);
    expect(await get('overview')).toMatchObject({ unreachable: [3], advice });
  });
});
