/** RocketMQ's classic protocol on one node. What the real client sees is compared with RocketMQ in test/clients/rocketmq. */
import { randomBytes } from 'node:crypto';
import { deflateSync } from 'node:zlib';
import fc from 'fast-check';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { listenRocketmq, type RocketmqListener, rocketmqMachines } from '../../../src/exports/rocketmq.js';
import { Admin, BatchBuilder, type CreateTopicOptions, decodeRead, type Node } from '../../../src/main.js';
import { openQueues } from '../../../src/queue/main.js';
import { varve } from '../../cli/varve.js';
import { type TestCluster, until } from '../../cluster/harness.js';
import { sized } from '../../size.js';
import { hurriedClock } from '../amqp/hurried.js';
import { batchBody, jsonFrame, messagesIn, sendFields, TestClient } from './client.js';

const [COMMIT, ROLLBACK] = [8, 12];
const RUNS = Number(process.env.VARVE_FUZZ_RUNS ?? sized(150, 600));
const { start, hurry } = hurriedClock();
let cluster: TestCluster;
let node: Node;
let listener: RocketmqListener;
let topics = 0;

beforeAll(async () => {
  cluster = await start(1, { machines: rocketmqMachines });
  node = cluster.nodes[0]!;
  const checks = { transactionTimeoutMs: 3_600_000, transactionCheckIntervalMs: 1, transactionCheckMax: 3 };
  listener = await listenRocketmq(node, { ...checks, delayLevels: ['1s', '1h'] });
  await listener.ready;
});

afterAll(async () => {
  await listener.close();
  await cluster.close();
  expect(cluster.events.filter(({ details }) => 'stack' in details)).toEqual([]);
});

async function setUp(options: CreateTopicOptions = {}): Promise<{ client: TestClient; topic: string }> {
  const topic = `topic-${++topics}`;
  await node.cluster.createTopic(topic, options);
  await cluster.leader(topic);
  return { client: new TestClient(listener.port), topic };
}

const texts = (messages: readonly { text: string }[]): string[] => messages.map(({ text }) => text);

async function waiting(queue: string): Promise<number> {
  const engine = await openQueues(node);
  const { ready, delayed, unacknowledged } = await engine.stats(engine.topology.queue(queue)!);
  return ready + delayed + unacknowledged;
}

test('a route names this node, in the form that the Go client can parse', async () => {
  const { client, topic } = await setUp({ partitions: 3 });
  const { body } = await client.call(105, { topic });
  expect(body.toString()).toContain(`"brokerAddrs":{0:"127.0.0.1:${listener.port}"}`);
  expect(body.toString()).toContain('"writeQueueNums":3');
  for (const hidden of ['absent', 'TBW102', '__rocketmq_groups']) {
    expect((await client.call(105, { topic: hidden })).code).toBe(17);
  }
  expect((await client.send('absent', 'x')).code).toBe(17);
});

test("Raft's control batches are not pulled, and add nothing to a group's lag", async () => {
  const { client, topic } = await setUp({ offsets: 'sparse' });
  const offset = Number((await client.send(topic, 'a')).extFields['queueOffset']);
  const partition = node.partition(topic, 0);
  expect(texts(await client.read(topic, 1))).toEqual(['a']);
  await partition.deleteBefore(offset);
  const queue = { consumerGroup: 'group', topic, queueId: 0 };
  await client.call(15, { ...queue, commitOffset: partition.highWatermark });
  for (const code of [14, 30]) expect((await client.call(code, queue)).extFields['offset']).toBe(`${offset + 1}`);
  expect(partition.highWatermark).toBe(offset + 2);
});

test('concurrent sends and batches get the offsets at which they are read', async () => {
  const { client, topic } = await setUp();
  const sends = Array.from({ length: 100 }, (_, i) =>
    i % 10 === 0
      ? client.call(320, sendFields(topic, {}, { m: true }), batchBody(`${i}`, 'second'))
      : client.send(topic, `${i}`),
  );
  const receipts = (await Promise.all(sends)).map(({ extFields }) => extFields);
  const messages = await client.read(topic, 110);
  for (const [i, { queueOffset, msgId }] of receipts.entries()) {
    const { text, physical } = messages[Number(queueOffset)]!;
    expect([text, physical]).toEqual([`${i}`, BigInt(`0x${msgId!.slice(16, 32)}`)]);
  }
});

test('sends in flight together keep their bytes and their order across many small batches', async () => {
  const { client, topic } = await setUp({ maxBatchBytes: 4096 });
  const bodies = Array.from({ length: 200 }, (_, i) => `${i}`.padEnd(100 + 7 * i, '.'));
  for (const half of [bodies.slice(0, 100), bodies.slice(100)]) {
    await Promise.all(half.map((body) => client.send(topic, body, { note: 'é'.repeat(300) })));
  }
  expect(texts(await client.read(topic, 200))).toEqual(bodies);
});

test.each(['gzip', 'snappy', 'lz4', 'zstd'] as const)(
  'a topic with compression %s is written and read',
  async (compression) => {
    const { client, topic } = await setUp({ compression });
    const bodies = [...'abcd'].map((letter) => letter.repeat(2000));
    const receipts = await Promise.all([
      client.send(topic, bodies[0]!, { KEYS: 'wanted' }),
      client.call(320, sendFields(topic, {}, { m: true }), batchBody(bodies[1]!, bodies[2]!)),
      client.send(topic, deflateSync(bodies[3]!), {}, { f: 0x301 }),
    ]);
    expect(receipts.map(({ extFields }) => extFields['queueOffset'])).toEqual(['0', '1', '3']);
    expect(texts(await client.read(topic, 4))).toEqual(bodies);
    expect(texts(messagesIn((await client.pull(topic, 2)).body))[0]).toBe(bodies[2]);
    const query = { topic, key: 'wanted', maxNum: 32, beginTimestamp: 0, endTimestamp: Number.MAX_SAFE_INTEGER };
    expect(texts(messagesIn((await client.call(12, query)).body))).toEqual([bodies[0]]);
    expect((await node.partition(topic, 0).read(0)).bytes).toBeLessThan(2000);
  },
);

test('other clients read the inflated body, the keys and the properties', async () => {
  const { client, topic } = await setUp();
  await client.send(topic, deflateSync('payload'), { KEYS: 'k', TAGS: 'grün' }, { f: 0x301 });
  const [record] = await decodeRead(await node.partition(topic, 0).read(0));
  expect([`${record!.key}`, `${record!.value}`]).toEqual(['k', 'payload']);
  expect(record!.headers.slice(1)).toEqual([{ key: 'TAGS', value: Buffer.from('grün') }]);
});

test('a body that would inflate beyond the limit of its topic is delivered compressed', async () => {
  const { client, topic } = await setUp({ maxBatchBytes: 65_536 });
  const packed = deflateSync(Buffer.alloc(1_000_000));
  await client.send(topic, packed, {}, { f: 0x301 });
  expect(await client.read(topic, 1)).toMatchObject([{ body: packed, sysFlag: 0x301 }]);
});

test("other clients' records become messages, without aborted ones and without headers that are not text", async () => {
  const { client, topic } = await setUp();
  const partition = node.partition(topic, 0);
  const builder = new BatchBuilder();
  const producer = { producerId: 1, producerEpoch: 0 };
  builder.append(1, null, 'aborted');
  await partition.append(builder.finish({ ...producer, baseSequence: 0, transactional: true }));
  await partition.endTransaction({ ...producer, coordinatorEpoch: 0, result: 'abort' });
  const values = { text: 'a', binary: Buffer.of(0xff), separator: 'a\x02b', long: 'x'.repeat(40_000) };
  const headers = Object.entries(values).map(([key, value]) => ({ key, value: Buffer.from(value) }));
  for (let i = 0; i < 100; i++) builder.append(7, 'key', i === 0 ? null : `${i}`, i === 0 ? headers : []);
  await partition.append(builder.finish());
  const messages = await client.read(topic, 100);
  expect(messages[0]).toMatchObject({ text: '', offset: 2, storedAt: 7 });
  expect(messages[0]!.properties).toEqual({
    CLUSTER: 'DefaultCluster',
    MSG_REGION: 'DefaultRegion',
    TRACE_ON: 'true',
    WAIT: 'true',
    KEYS: 'key',
    text: 'a',
    UNIQ_KEY: expect.stringMatching(/^[\dA-F]{32}$/),
  });
  expect(texts(messages).slice(1)).toEqual(Array.from({ length: 99 }, (_, i) => `${i + 1}`));
  expect(new Set(messages.map(({ properties }) => properties.UNIQ_KEY)).size).toBe(100);
});

test('a message that cannot be stored is refused, delayed or not, and the messages around it are stored', async () => {
  const { client, topic } = await setUp({ maxBatchBytes: 65_536 });
  const responses = await Promise.all([
    client.send(topic, 'before'),
    client.send(topic, randomBytes(65_536)),
    client.send(topic, randomBytes(65_536), { DELAY: 1 }),
    client.send(topic, 'not zlib', {}, { f: 0x301 }),
    client.send(topic, 'x', { long: 'é'.repeat(17_000) }),
    client.send(topic, 'x', { TIMER_DELAY_SEC: '1e3' }),
    client.send(topic, 'x', { TIMER_DELAY_SEC: 10 ** 15 }),
    client.call(320, sendFields(topic, {}, { m: true }), batchBody('a', 'b').subarray(0, -1)),
    client.call(320, sendFields(topic, { DELAY: 1 }, { m: true }), batchBody('a')),
    client.send(topic, 'after'),
  ]);
  expect(responses.map(({ code }) => code)).toEqual([0, 13, 13, 13, 13, 13, 13, 13, 13, 0]);
  expect(texts(await client.read(topic, 2)).sort()).toEqual(['after', 'before']);
});

test('a pull outside the offset range of its queue is told where to continue', async () => {
  const { client, topic } = await setUp();
  for (const text of 'abc') await client.send(topic, text);
  await node.partition(topic, 0).deleteBefore(2);
  for (const [offset, next] of [
    [-1, '2'],
    [0, '2'],
    [9, '3'],
  ] as const) {
    expect(await client.pull(topic, offset)).toMatchObject({ code: 21, extFields: { nextBeginOffset: next } });
  }
  expect((await client.call(14, { consumerGroup: 'new', topic, queueId: 0 })).code).toBe(22);
});

test("a pull without a filter uses the filter from the consumer's heartbeat, and is refused if that is missing or outdated", async () => {
  const { client, topic } = await setUp();
  for (const n of [1, 2]) await client.send(topic, `${n}`, { n });
  const pull = (subVersion: number) => client.pull(topic, 0, { sysFlag: 0, expressionType: 'SQL92', subVersion });
  expect((await pull(5)).code).toBe(24);
  await client.heartbeat('c', 'readers', [{ topic, expressionType: 'SQL92', subString: 'n > 1', subVersion: 5 }]);
  expect(texts(messagesIn((await pull(5)).body))).toEqual(['2']);
  expect((await pull(6)).code).toBe(25);
});

test('a timer message is delivered once and not early, and not at all if its topic was recreated', async () => {
  const { client, topic } = await setUp();
  const at = Date.now() + 100;
  await client.send(topic, 'in an hour', { DELAY: 99 });
  await client.send(topic, 'soon', { TIMER_DELIVER_MS: at });
  const messages = await client.read(topic, 1);
  expect(texts(messages)).toEqual(['soon']);
  expect(messages[0]!.storedAt).toBeGreaterThanOrEqual(at);

  const orphan = await client.prepare(topic, 'orphan', 'replaced');
  await node.cluster.deleteTopic(topic);
  await node.cluster.createTopic(topic);
  await client.call(37, { ...orphan, commitOrRollback: COMMIT });
  await client.call(37, { ...(await client.prepare(topic, 'new', 'replaced')), commitOrRollback: COMMIT });
  expect(texts(await client.read(topic, 1))).toEqual(['new']);
});

test("each topic's delayed messages wait in a queue of their own", async () => {
  const both = [await setUp(), await setUp()];
  for (const { client, topic } of both) await client.send(topic, 'later', { DELAY: 2 });
  for (const { topic } of both) expect(await waiting(`@rocketmq:delayed:${topic}`)).toBe(1);
});

test('a message that a consumer sends back is retried, and then dead-lettered', async () => {
  const { client, topic } = await setUp();
  await client.send(topic, 'poison');
  const sendBack = ({ physical }: { physical: bigint }) =>
    client.call(36, { group: 'a|b', offset: `${physical}`, delayLevel: 1, maxReconsumeTimes: 1 });
  await sendBack((await client.read(topic, 1))[0]!);
  const [retried] = await hurry(1000, client.read('%RETRY%a|b', 1));
  expect(retried).toMatchObject({ text: 'poison', reconsumeTimes: 1, properties: { RETRY_TOPIC: topic } });
  await sendBack(retried!);
  expect(await client.read('%DLQ%a|b', 1)).toMatchObject([{ reconsumeTimes: 2, properties: { RETRY_TOPIC: topic } }]);
  expect(node.cluster.view.topic('rocketmq.dlq.a.7cb')).toBeDefined();
  expect((await sendBack({ physical: retried!.physical + 1n })).code).toBe(1);
});

test('the first commit or rollback of a half message is final, and only its own producer group can send it', async () => {
  const { client, topic } = await setUp();
  const [undone, done] = [await client.prepare(topic, 'undone', 'g1'), await client.prepare(topic, 'done', 'g1')];
  const last = await client.prepare(topic, 'last', 'g2');
  expect((await client.call(37, { ...undone, producerGroup: 'g2', commitOrRollback: ROLLBACK })).code).toBe(29);
  for (const commitOrRollback of [0, ROLLBACK, COMMIT]) await client.call(37, { ...undone, commitOrRollback });
  for (const commitOrRollback of [COMMIT, COMMIT, ROLLBACK]) await client.call(37, { ...done, commitOrRollback });
  await client.read(topic, 1);
  await client.call(37, { ...last, commitOrRollback: COMMIT });
  expect(texts(await client.read(topic, 2))).toEqual(['done', 'last']);
});

test('an undecided half message is checked three times, and then kept until an operator has it checked again', async () => {
  const { client, topic } = await setUp();
  const half = await client.prepare(topic, 'undecided', 'silent', { CHECK_IMMUNITY_TIME_IN_SECONDS: 0 });
  await until('it is gone', async () => (await waiting('@rocketmq:half:silent')) === 0);
  await client.call(37, { ...half, commitOrRollback: COMMIT });
  expect(client.notices.map(({ code, body }) => [code, messagesIn(body)[0]!.text])).toEqual(
    Array(3).fill([39, 'undecided']),
  );
  await client.call(37, { ...(await client.prepare(topic, 'next', 'silent')), commitOrRollback: COMMIT });
  expect(texts(await client.read(topic, 1))).toEqual(['next']);

  const refused = '@rocketmq:half:silent/refused';
  expect(await waiting(refused)).toBe(1);
  const engine = await openQueues(node);
  // Without a producer, the checks wait. The test decides in its place, since the next ones would follow within milliseconds.
  await client.call(35, { clientID: 'silent', producerGroup: 'silent' });
  expect(await varve('queue', 'redrive', refused, '--broker', cluster.brokers.join())).toMatchObject({ code: 0 });
  const { delivery } = await engine.get(engine.topology.queue('@rocketmq:half:silent'));
  expect(delivery.redeliveries).toBe(0);
  await client.call(37, { ...half, commitLogOffset: `${delivery.ticket}`, commitOrRollback: COMMIT });
  expect(texts(await client.read(topic, 2))).toEqual(['next', 'undecided']);
  expect(await waiting(refused)).toBe(0);
});

test('members are notified of group changes, and a reconnected member survives the close of its old connection', async () => {
  const [a, b, again] = [1, 2, 3].map(() => new TestClient(listener.port)) as [TestClient, TestClient, TestClient];
  await a.heartbeat('a', 'team');
  await b.heartbeat('b', 'team');
  await until('a is told', () => a.notices.length >= 2);
  expect(a.notices[1]).toMatchObject({ code: 40, extFields: { consumerGroup: 'team' } });
  await b.heartbeat('b', 'witness');
  await again.heartbeat('b', 'team');
  b.socket.destroy();
  await until('its end is noticed', async () => (await a.members('witness')).length === 0);
  expect(await a.members('team')).toEqual(['a', 'b']);
  await again.call(35, { clientID: 'b', consumerGroup: 'team' });
  expect(await a.members('team')).toEqual(['a']);
});

test("a connection's groups and subscriptions are limited", async () => {
  const client = new TestClient(listener.port);
  const large = [{ topic: 't', subString: 'x'.repeat(1_500_000) }];
  const codes = [];
  for (const group of ['large-1', 'large-1', 'large-2']) codes.push((await client.heartbeat('c', group, large)).code);
  const producerDataSet = Array.from({ length: 1024 }, (_, i) => ({ groupName: `g${i}` }));
  codes.push((await client.call(34, {}, { clientID: 'c', producerDataSet })).code);
  expect(codes).toEqual([0, 0, 29, 29]);
});

test('the metrics count messages', async () => {
  const { client, topic } = await setUp();
  const count = async (event: string): Promise<number> => {
    const { samples } = (await node.addedMetrics()).find(({ name }) => name === 'varve_rocketmq_messages_total')!;
    return samples.find(([, labels]) => labels!.event === event)![0];
  };
  const before = [await count('sent'), await count('pulled')];
  await client.call(320, sendFields(topic, {}, { m: true }), batchBody('a', 'b', 'c'));
  await client.pull(topic, 1);
  expect([await count('sent'), await count('pulled')]).toEqual([before[0]! + 3, before[1]! + 2]);
});

test('varve group shows the offset committed by a pull, and can skip a backlog once the members have left', async () => {
  const { client, topic } = await setUp();
  const admin = new Admin({ brokers: cluster.peers.map(({ host, port }) => `${host}:${port}`) });
  onTestFinished(() => admin.close());
  for (const text of 'abc') await client.send(topic, text);
  await client.heartbeat('c', 'lagging');
  await client.pull(topic, 1, { consumerGroup: 'lagging', sysFlag: 5, commitOffset: 1 });
  expect(await admin.describeGroups(['lagging'])).toMatchObject([{ protocol: 'rocketmq', lag: 2 }]);
  await expect(admin.resetGroup('lagging', { to: 'latest' })).rejects.toMatchObject({ code: 'GROUP_IN_USE' });
  await client.call(35, { clientID: 'c', consumerGroup: 'lagging' });
  await admin.resetGroup('lagging', { to: 'latest' });
  expect((await client.call(14, { consumerGroup: 'lagging', topic, queueId: 0 })).extFields.offset).toBe('3');
});

test('an unsupported request is refused, and a client of another protocol is disconnected', async () => {
  expect((await new TestClient(listener.port).request(200_050)).code).toBe(3);
  const oversized = jsonFrame({ code: 310 });
  oversized.writeInt32BE(2 ** 30);
  for (const bytes of ['POST / HTTP/1.1\r\nHost: varve\r\n\r\n', oversized, jsonFrame(['no code'])]) {
    const client = new TestClient(listener.port);
    client.socket.write(bytes);
    await client.closed;
  }
});

test('requests with unusual field values are answered, and the broker keeps working', async () => {
  const { client, topic } = await setUp();
  await client.send(topic, 'first');
  const common = { topic, queueId: 0, consumerGroup: 'fuzz', group: 'fuzz', producerGroup: 'fuzz', clientID: 'c' };
  const numbers = {
    queueOffset: 0,
    commitOffset: 0,
    timestamp: 0,
    offset: `${1n << 42n}`,
    delayLevel: 2,
    maxMsgNums: 1,
    ...{ key: 'k', maxNum: 1, beginTimestamp: 0, endTimestamp: 2 ** 50 },
  };
  const ending = { commitLogOffset: 1, tranStateTableOffset: 1, commitOrRollback: COMMIT };
  const valid = { ...sendFields(topic), ...common, ...numbers, ...ending, sysFlag: 5, subscription: '*', m: false };
  const limits = ['2147483647', '-2147483648', '9'.repeat(19), `-${'9'.repeat(19)}`];
  const odd = fc.constantFrom('', '-1', '1', 'true', 'x', ...limits, '\ud800', '__proto__');
  const json = fc.oneof(odd, fc.jsonValue({ maxDepth: 1 }), fc.constant(topic), fc.constant(0));
  const item = fc.record(
    { groupName: json, topic: json, queueId: json, brokerName: json, subscriptionDataSet: json },
    { requiredKeys: [] },
  );
  const list = fc.oneof(json, fc.array(item, { maxLength: 2 }));
  const body = fc.record({
    clientID: odd,
    clientId: odd,
    groupName: odd,
    groupRetryPolicy: json,
    consumerGroup: odd,
    consumerDataSet: list,
    producerDataSet: list,
    mqSet: list,
    subscriptionData: json,
  });
  const admin = [12, 21, 28, 106, 200, 201, 202, 203, 204, 206, 207, 208, 222, 300, 307, 325, 351, 352];
  const codes = fc.constantFrom(
    ...admin,
    11,
    14,
    15,
    29,
    30,
    31,
    32,
    33,
    34,
    35,
    36,
    37,
    38,
    41,
    42,
    46,
    105,
    310,
    320,
  );
  const changes = fc.dictionary(fc.constantFrom(...Object.keys(valid)), odd, { maxKeys: 6 });
  const seen = new Set<number>();
  const property = fc.asyncProperty(codes, changes, body, async (code, changed, content) => {
    // The long-poll flag is never set.
    const sysFlag = changed.sysFlag === undefined ? 5 : 1;
    const response = await client.request(code, { ...valid, ...changed, sysFlag }, content);
    seen.add(response.code);
    return response.code !== -1;
  });
  await fc.assert(property, { numRuns: RUNS, seed: 1, endOnFailure: true });
  expect([...seen]).toEqual(expect.arrayContaining([0, 17, 29]));
  expect((await client.read(topic, 1))[0]!.text).toBe('first');
});

test('a new group starts at 0 in an empty queue, unless the client asks only for a stored offset', async () => {
  const { client, topic } = await setUp();
  const fields = { consumerGroup: 'early', topic, queueId: 0 };
  expect(await client.call(14, fields)).toMatchObject({ code: 0, extFields: { offset: '0' } });
  expect(await client.call(14, { ...fields, setZeroIfNotFound: false })).toMatchObject({ code: 22 });
});

test('the broker divides the queues among consumers that ask it for their assignment', async () => {
  const { client, topic } = await setUp({ partitions: 5 });
  await client.heartbeat('b', 'assigned');
  await new TestClient(listener.port).heartbeat('a', 'assigned');
  const ask = (clientId: string, strategyName: string, messageModel = 'CLUSTERING') =>
    client.call(400, {}, { topic, consumerGroup: 'assigned', clientId, strategyName, messageModel });
  const queuesOf = async (...request: Parameters<typeof ask>) =>
    JSON.parse(`${(await ask(...request)).body}`).messageQueueAssignments.map(
      ({ messageQueue }) => messageQueue.queueId,
    );
  expect([await queuesOf('a', 'AVG'), await queuesOf('b', 'AVG'), await queuesOf('c', 'AVG')]).toEqual([
    [0, 1, 2],
    [3, 4],
    [],
  ]);
  expect(await queuesOf('b', 'AVG_BY_CIRCLE')).toEqual([1, 3]);
  expect(await queuesOf('b', 'AVG', 'BROADCASTING')).toEqual([0, 1, 2, 3, 4]);
  expect(await ask('a', 'MACHINE_ROOM')).toMatchObject({ code: 1, remark: expect.stringContaining('AVG_BY_CIRCLE') });
});
