/** An operator's requests, on one node. mqadmin itself is compared with RocketMQ in test/clients/rocketmq. */
import { afterAll, beforeAll, expect, test } from 'vitest';
import { takeDelay } from '../../../src/brokers/rocketmq/server/producing.js';
import { listenRocketmq, type RocketmqListener, rocketmqMachines } from '../../../src/exports/rocketmq.js';
import { FEATURE_LEVEL } from '../../../src/conventions/features.js';
import { type Node, retry } from '../../../src/main.js';
import { openQueues, timerQueue } from '../../../src/queue/main.js';
import { TestCluster, until } from '../../cluster/harness.js';
import { type Frame, jsonFrame, messagesIn, sendFields, TestClient } from './client.js';

let cluster: TestCluster;
let node: Node;
let listener: RocketmqListener;

beforeAll(async () => {
  cluster = await TestCluster.start(1, {
    topics: [],
    queueShards: 1,
    machines: rocketmqMachines,
    // Anonymous clients have all rights.
    authorize: ({ names, topic, resource }) => names.length === 0 || (topic ?? resource?.name) === 'shared',
  });
  node = cluster.nodes[0]!;
  await openQueues(node, { shards: 1 });
  const users = { limited: 'secret' };
  listener = await listenRocketmq(node, {
    autoCreateTopics: true,
    users,
    allowAnonymous: true,
    authenticationTimeoutMs: 120_000,
  });
  await listener.ready;
  await until('all features are on', () => node.cluster.view.featureLevel >= FEATURE_LEVEL);
});

afterAll(async () => {
  await listener.close();
  await cluster.close();
  expect(cluster.events.filter(({ details }) => 'stack' in details)).toEqual([]);
});

/** Parses a response body. Keys that are queue objects become queue ids. */
const json = ({ body }: Frame) =>
  JSON.parse(body.toString().replace(/\{"brokerName":"varve","queueId":(\d+),[^}]*\}/g, '"$1"'));
const ALL_TIMES = { beginTimestamp: 0, endTimestamp: '9223372036854775807' };

test("a topic's status and a group's progress show offsets and times", async () => {
  const client = new TestClient(listener.port);
  for (const text of 'abc') await client.send('status', text);
  const [first, , last] = await client.read('status', 3);
  await client.call(15, { consumerGroup: 'slow', topic: 'status', queueId: 0, commitOffset: 1 });
  expect(json(await client.call(202, { topic: 'status' })).offsetTable).toEqual({
    0: { minOffset: 0, maxOffset: 3, lastUpdateTimestamp: last!.storedAt },
  });
  expect(json(await client.call(208, { consumerGroup: 'slow' })).offsetTable).toMatchObject({
    0: { brokerOffset: 3, consumerOffset: 1, lastTimestamp: first!.storedAt },
  });
  expect(json(await client.call(300, { topic: 'status' })).groupList).toEqual(['slow']);
});

test('an offset reset moves forward only if forced, stays within the queue, and is refused while pull consumers run', async () => {
  const client = new TestClient(listener.port);
  const queue = { consumerGroup: 'reset', topic: 'reset', queueId: 0 };
  for (const text of 'abc') await client.send('reset', text);
  await client.call(15, { ...queue, commitOffset: 1 });
  const reset = async (fields: object) => {
    const { code } = await client.call(222, {
      group: 'reset',
      topic: 'reset',
      timestamp: -1,
      isForce: true,
      ...fields,
    });
    return `${code} ${(await client.call(14, queue)).extFields.offset}`;
  };
  const outcomes = [];
  for (const fields of [{ isForce: false }, {}, { timestamp: 1 }, { queueId: 0, offset: 2 }, { queueId: 0, offset: 4 }])
    outcomes.push(await reset(fields));
  await client.call(
    34,
    {},
    { clientID: 'c', consumerDataSet: [{ groupName: 'reset', consumeType: 'CONSUME_ACTIVELY' }] },
  );
  expect([...outcomes, await reset({})]).toEqual(['0 1', '0 3', '0 0', '0 2', '29 2', '1 2']);
});

test("a subscription group's settings are kept until it is deleted, and those without effect are refused", async () => {
  const client = new TestClient(listener.port);
  const update = async (config: object) => (await client.call(200, {}, { groupName: 'set', ...config })).code;
  const table = async () => json(await client.call(201)).subscriptionGroupTable;
  const settings = { consumeMessageOrderly: true, retryMaxTimes: 3 };
  const codes = [await update(settings), await update({ consumeEnable: false }), await update({ retryMaxTimes: -1 })];
  expect([codes, (await table()).set]).toMatchObject([[0, 3, 29], settings]);
  await client.call(207, { groupName: 'set' });
  expect(await table()).not.toHaveProperty('set');
});

test('a query finds the newest messages by any of their keys or their id, within a time range', async () => {
  const client = new TestClient(listener.port);
  for (const i of [1, 2, 3]) await client.send('keys', `${i}`, { KEYS: `all k${i}`, UNIQ_KEY: `ID${i}` });
  const query = async (key: string, more = {}) => {
    const { code, body } = await client.call(12, { topic: 'keys', key, maxNum: 2, ...ALL_TIMES, ...more });
    return code === 0 ? messagesIn(body).map(({ text }) => text) : code;
  };
  const answers = await Promise.all([
    query('all'),
    query('k1'),
    query('ID2'),
    query('k'),
    query('k1', { endTimestamp: 1 }),
  ]);
  expect(answers).toEqual([['3', '2'], ['1'], ['2'], 22, 22]);
  await client.send('keys', '4', { KEYS: 'k1' });
  await node.partition('keys', 0).deleteBefore(1);
  expect(await query('k1')).toEqual(['4']);
});

test('listings show, and admin requests change, only what the ACLs allow', async () => {
  const [root, limited] = [new TestClient(listener.port), new TestClient(listener.port, ['limited', 'secret'])];
  for (const name of ['shared', 'secret']) {
    await root.send(name, 'x');
    await root.call(200, {}, { groupName: name });
    for (const consumerGroup of ['shared', 'secret'])
      await root.call(15, { consumerGroup, topic: name, queueId: 0, commitOffset: 1 });
  }
  for (const code of [21, 201, 206, 208, 300]) {
    const { body, remark } = await limited.call(code, {
      consumerGroup: 'shared',
      ...(code === 300 && { topic: 'shared' }),
    });
    expect([code, body.includes('shared'), body.includes('secret')], remark ?? `${body}`).toEqual([code, true, false]);
  }
  const groups = { group: 'secret', groupName: 'secret', consumerGroup: 'secret', producerGroup: 'secret' };
  const refused = await Promise.all([
    ...[12, 202, 208, 216, 222, 300, 351].map((code) =>
      limited.call(code, { topic: 'secret', group: 'shared', consumerGroup: 'shared' }),
    ),
    ...[200, 203, 204, 207, 208, 222, 352].map((code) => limited.call(code, { ...groups, topic: 'shared' }, groups)),
    limited.call(307, { consumerGroup: 'shared', clientId: 'c' }),
    limited.call(325, sendFields('shared')),
  ]);
  expect(refused.map(({ code }) => code)).toEqual(refused.map(() => 16));
});

test('the delay queue of a deleted topic is deleted, even if an earlier release left it, but a recreated topic keeps its own', async () => {
  const client = new TestClient(listener.port);
  const engine = await openQueues(node);
  const queues = () => [...engine.topology.queues()].filter(({ name }) => name.startsWith('@rocketmq:delayed:'));
  await engine.declare('@rocketmq:delayed:long-gone', timerQueue('rocketmq'));
  await client.send('again', 'old', { TIMER_DELAY_SEC: 86_400 });
  const old = engine.topology.queue('@rocketmq:delayed:again')!;
  await client.call(215, { topic: 'again' });
  await client.send('again', 'new', { TIMER_DELAY_SEC: 86_400 });
  await until('one is left', () => engine.topology.queueById(old.id) === undefined && queues().length === 1);
  expect(await engine.stats(queues()[0]!)).toMatchObject({ delayed: 1 });
});

test('clients get the routes and fields that message tracing needs', async () => {
  const client = new TestClient(listener.port);
  expect((await client.call(105, { topic: 'RMQ_SYS_TRACE_TOPIC' })).code).toBe(0);
  expect((await client.send('traced', 'x')).extFields.TRACE_ON).toBe('true');
  expect((await client.read('traced', 1))[0]!.properties.MSG_REGION).toBe('DefaultRegion');
});

test('a message keeps its delay level, and a timer that has run out does not hold it again', () => {
  const broker = { node: { environment: { now: () => 1000 } }, settings: { delayLevelsMs: [10, 20] } } as never;
  const level = new Map(Object.entries({ DELAY: '3', TIMER_DELAY_SEC: '5' }));
  expect([takeDelay(level, broker), [...level]]).toEqual([20, [['DELAY', '2']]]);
  const timer = new Map([['TIMER_DELAY_SEC', '5']]);
  expect([takeDelay(timer, broker), takeDelay(timer, broker), timer.get('TIMER_DELAY_SEC')]).toEqual([5000, 0, '5']);
  expect(takeDelay(timer.set('TIMER_DELAY_SEC', '6'), broker)).toBe(6000);
  expect(takeDelay(timer.set('TIMER_DELIVER_MS', '9000'), broker)).toBe(8000);
});

test('a message is resent to a consumer, and figures are shown, only to a client with the rights for them', async () => {
  const [client, limited] = [new TestClient(listener.port), new TestClient(listener.port, ['limited', 'secret'])];
  const { msgId } = (await client.send('resent', 'again')).extFields;
  await client.heartbeat('worker', 'shared');
  const resend = { consumerGroup: 'shared', clientId: 'worker', msgId: msgId! };
  const rate = { statsName: 'TOPIC_PUT_NUMS', statsKey: 'resent' };
  const codes = async (...requests: Promise<Frame>[]) => (await Promise.all(requests)).map(({ code }) => code);
  expect(await codes(limited.call(309, resend), limited.call(315, rate))).toEqual([16, 16]);
  expect(
    await codes(
      client.call(309, { ...resend, msgId: 'x' }),
      client.call(309, { ...resend, clientId: 'absent' }),
      client.call(315, rate),
      client.call(315, { ...rate, statsKey: 'idle' }),
      client.call(315, { ...rate, statsName: 'GROUP_GET_LATENCY' }),
    ),
  ).toEqual([29, 1, 0, 1, 3]);

  const answer = client.call(309, resend);
  await until('the consumer is asked', () => client.notices.some(({ code }) => code === 309));
  const { opaque, body } = client.notices.find(({ code }) => code === 309)!;
  expect(messagesIn(body)).toMatchObject([{ topic: 'resent', text: 'again' }]);
  client.socket.write(jsonFrame({ code: 0, opaque, flag: 1 }, Buffer.from('{"consumeResult":"CR_SUCCESS"}')));
  expect(json(await answer)).toEqual({ consumeResult: 'CR_SUCCESS' });
});

test('a message with a delivery date is refused until the node has compared its clock with a majority', () => {
  const delayOf = (name: string, isAgreed: boolean): number => {
    const environment = { now: () => 1000, isTimeAgreed: () => isAgreed };
    return takeDelay(new Map([[name, '5000']]), { node: { environment, cluster: node.cluster } } as never);
  };
  expect([delayOf('TIMER_DELIVER_MS', true), delayOf('TIMER_DELAY_MS', false)]).toEqual([4000, 5000]);
  expect(() => delayOf('TIMER_DELIVER_MS', false)).toThrow(expect.objectContaining({ status: 14 }));
});

test('the VIP port serves sends, whose message ids name the main port', async () => {
  await listener.close();
  const isTaken = ({ message }: Error): boolean => message.includes('EADDRINUSE');
  // Retry, since the system picks only the main port, and the VIP port below it may be taken.
  listener = await retry(node.environment, { when: isTaken }, () => listenRocketmq(node, { vip: true }));
  const { extFields } = await new TestClient(listener.port - 2).send('status', 'x');
  expect(Number.parseInt(extFields.msgId!.slice(8, 16), 16)).toBe(listener.port);
});
