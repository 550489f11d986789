/** The cost of requests, measured by the listener's counters, and the requests that it refuses. */
import { deflateSync } from 'node:zlib';
import { afterAll, afterEach, beforeAll, expect, onTestFinished, test, vi } from 'vitest';
import { GroupMachine } from '../../../src/brokers/rocketmq/storage/group-machine.js';
import { type EmbeddedRocketmq, startRocketmq } from '../../../src/exports/rocketmq.js';
import { FreezeWatch } from '../../../src/listener/request-origin.js';
import { BatchBuilder, decodePage } from '../../../src/main.js';
import { openQueues } from '../../../src/queue/main.js';
import { until } from '../../cluster/harness.js';
import { sized } from '../../size.js';
import { budgetUse, expectWithinBudget, extremes, seeds } from '../shared/extremes.js';
import { batchBody, type Frame, messagesIn, propertiesText, sendFields, TestClient } from './client.js';

const MIB = 2 ** 20;
const ZLIB = { f: 0x301 };
let broker: EmbeddedRocketmq;
let topics = 0;

beforeAll(async () => {
  broker = await startRocketmq();
});
afterEach(() => void vi.restoreAllMocks());
afterAll(() => broker.close());

async function setUp(): Promise<{ client: TestClient; topic: string }> {
  const [client, topic] = [new TestClient(broker.port), `topic-${++topics}`];
  await client.send(topic, 'first');
  return { client, topic };
}

const use = () => budgetUse(broker.node, 'rocketmq');
const codesOf = async (answers: Promise<Frame>[]) => [...new Set((await Promise.all(answers)).map(({ code }) => code))];
const times = <T>(length: number, item: (i: number) => T): T[] => Array.from({ length }, (_, i) => item(i));

function batchWith(properties: Record<string, string | number>): Buffer {
  const [message, text] = [batchBody('x'), Buffer.from(propertiesText(properties))];
  message.writeUInt16BE(text.length, message.length - 2);
  return Buffer.concat([message, text]);
}

test.each([
  ['%RETRY%inflating', false],
  ['not-yet-created', false],
  ['after-a-freeze', true],
])('compressed sends to %s throttle their client', async (topic, isHeldUp) => {
  vi.spyOn(FreezeWatch.prototype, 'isRecent', 'get').mockReturnValue(isHeldUp);
  const maxConnectionBytes = sized(1, 16) * MIB;
  const own = await startRocketmq({ maxConnectionBytes });
  onTestFinished(() => own.close());
  const client = new TestClient(own.port);
  const body = deflateSync(Buffer.alloc(maxConnectionBytes / 4 - 10_000));
  expect(await codesOf(times(24, () => client.request(310, sendFields(topic, {}, ZLIB), body)))).toEqual([0]);
  const { peakBytes } = await budgetUse(own.node, 'rocketmq');
  expect(peakBytes).toBeGreaterThan(maxConnectionBytes);
  expect(peakBytes).toBeLessThan(5 * maxConnectionBytes);
});

test('a delayed retry is refused if its properties leave no room for its destination', async () => {
  const { client } = await setUp();
  const retries = `%RETRY%${'g'.repeat(120)}`;
  const codeWith = async (bytes: number) =>
    (await client.send(retries, 'again', { DELAY: 1, filler: 'x'.repeat(bytes) })).code;
  expect([await codeWith(32_615), await codeWith(32_400)]).toEqual([13, 0]);
  expect(await client.read(retries, 1)).toHaveLength(1);
});

test('long polls at one offset share a read, and end with their connection', async () => {
  const { client, topic } = await setUp();
  const read = vi.spyOn(broker.node.partition(topic, 0, { forward: true }), 'read');
  const polls = times(50, () => client.pull(topic, 1, { sysFlag: 6 }));
  await until('all wait', () => read.mock.calls.length > 50);
  await client.send(topic, 'second');
  expect(await codesOf(polls)).toEqual([0]);
  expect(read.mock.calls.filter(([, options]) => options!.maxWaitMs! > 0)).toHaveLength(1);

  read.mockClear();
  void client.pull(topic, 2, { sysFlag: 6 });
  await until('it waits', () => read.mock.calls.length === 2);
  expect((await client.pull(topic, 2, { sysFlag: 6, suspendTimeoutMillis: 20 })).code).toBe(19);
  client.socket.destroy();
  await expectWithinBudget(broker.node, 'rocketmq');
});

test("another client's batches that inflate to many records are read a page at a time, without a gap", async () => {
  const { client, topic } = await setUp();
  const partition = broker.node.partition(topic, 0);
  // A page of 4 MiB holds about 9,800 empty records.
  const many = sized(10_200, 40_000);
  for (const [count, bytes] of [
    [many, 0],
    [3, 2 * MIB],
  ] as const) {
    const builder = new BatchBuilder();
    for (let i = 0; i < count; i++)
      builder.append(1, `k${i}`, Buffer.alloc(bytes, i), [{ key: 'n', value: Buffer.from(`${i}`) }]);
    await partition.append(await builder.finishCompressed('gzip'));
  }
  const page = decodePage(await partition.read(1), MIB);
  expect(page.bytes).toBeLessThan(MIB + 1000);
  expect(page.nextOffset).toBe(page.records.length + 1);
  const messages = [];
  for (let offset = 1; offset < many + 4; offset = messages.length + 1)
    messages.push(...messagesIn((await client.pull(topic, offset, { maxMsgNums: 2 ** 30 })).body));
  expect(messages.every(({ offset }, i) => offset === i + 1)).toBe(true);
  const { body, properties } = messages.at(-1)!;
  expect([body.equals(Buffer.alloc(2 * MIB, 2)), properties.KEYS, properties.n]).toEqual([true, 'k2', '2']);
});

test('an expensive filter yields to the event loop between messages', async () => {
  const { client, topic } = await setUp();
  const messages = sized(6, 12);
  await Promise.all(times(messages, () => client.send(topic, 'x', { p: 'a'.repeat(4000) })));
  const subscription = `p LIKE '%${'a'.repeat(2000)}b'`;
  let [turns, isDone] = [0, false];
  const count = (): void => {
    turns++;
    if (!isDone) setImmediate(count);
  };
  count();
  const before = await use();
  const { code, extFields } = await client.pull(topic, 0, { expressionType: 'SQL92', subscription });
  isDone = true;
  expect([code, extFields.nextBeginOffset]).toEqual([20, `${messages + 1}`]);
  expect((await use()).steps - before.steps).toBeGreaterThan(messages * 7000);
  expect(turns).toBeGreaterThanOrEqual(messages / 2);
});

test('a request that the broker would not honour is refused, and not stored', async () => {
  const { client, topic } = await setUp();
  const creation = { topic, readQueueNums: 1, writeQueueNums: 1, perm: 6 };
  const half = await client.prepare(topic, 'x', 'deciders');
  const answers = await Promise.all([
    client.send(topic, 'x', { TIMER_DEL_UNIQKEY: 'A1' }),
    client.send(topic, 'x', { INNER_MULTI_DISPATCH: '%LMQ%a' }),
    client.pull(topic, 0, { sysFlag: 12 }),
    client.call(17, { ...creation, attributes: '+cleanup.policy=COMPACTION' }),
    client.call(17, { ...creation, attributes: '+message.type=FIFO' }),
    client.send(topic, 'x', { TRAN_MSG: true, DELAY: 3 }),
    client.send(topic, batchWith({ DELAY: 3 }), {}, { m: true }),
    client.call(37, { ...half, commitOrRollback: 7 }),
  ]);
  expect(answers.map(({ code }) => code)).toEqual([3, 3, 3, 3, 0, 13, 13, 29]);
  expect((await client.call(30, { topic, queueId: 0 })).extFields.offset).toBe('1');
});

test('while the disks are nearly full, sends are refused and pulls still work', async () => {
  const { client, topic } = await setUp();
  const blocked = vi.spyOn(await openQueues(broker.node), 'blocked', 'get').mockReturnValue('little space');
  const refusal = await client.request(310, sendFields(topic), Buffer.from('x'));
  expect(refusal).toMatchObject({ code: 14, remark: "the broker's disk is full: little space" });
  expect((await client.pull(topic, 0)).code).toBe(0);
  blocked.mockRestore();
  expect((await client.send(topic, 'x')).extFields.queueOffset).toBe('1');
});

test('at the limit on groups, existing groups keep working', async () => {
  const { client, topic } = await setUp();
  const commit = (consumerGroup: string) => client.call(15, { consumerGroup, topic, queueId: 0, commitOffset: 1 });
  await commit('old');
  vi.spyOn(GroupMachine.prototype, 'size', 'get').mockReturnValue(50_000);
  const answers = [await commit('old'), await commit('new'), await client.heartbeat('c', 'new')];
  expect(answers.map(({ code }) => code)).toEqual([0, 1, 1]);
});

test("times come from the cluster's clock, not this node's", async () => {
  const { client, topic } = await setUp();
  const ahead = Date.now() + 3_600_000;
  const { environment } = broker.node;
  vi.spyOn(broker.node, 'environment', 'get').mockReturnValue({ ...environment, now: () => ahead });
  await client.send(topic, 'due', { TIMER_DELIVER_MS: ahead - 1000 });
  expect(messagesIn((await client.pull(topic, 1)).body)).toMatchObject([{ text: 'due', storedAt: ahead }]);
});

test.each(seeds(sized(1, 3)))(
  'extreme counts, repeats and compression stay within the budget: seed %i',
  async (seed) => {
    const { pick, count, repeats, compressible } = extremes(seed);
    const { client, topic } = await setUp();
    const { msgId } = (await client.send(topic, deflateSync(compressible(MIB)), {}, ZLIB)).extFields;
    const offset = `${BigInt(`0x${msgId!.slice(16)}`)}`;
    const properties = (max: number) => Object.fromEntries(repeats(max, (i) => [i.toString(36), 1]));
    const tags = () => repeats(6000, (i) => `t${i}`).join('||');
    const pull = { consumerGroup: 'g', topic, queueId: 0, queueOffset: 1, sysFlag: 4 };
    const kinds: (() => Parameters<TestClient['request']>)[] = [
      () => [
        310,
        sendFields(pick([topic, '%RETRY%extreme']), properties(5000), ZLIB),
        deflateSync(compressible(5 * MIB)),
      ],
      () => [310, sendFields(topic, { DELAY: 18 }, ZLIB), deflateSync(compressible(MIB))],
      () => {
        const message = batchWith(properties(pick([2, 5000])));
        const batch = Buffer.concat(Array(count(Math.floor((4 * MIB) / message.length))).fill(message));
        return [320, sendFields(topic, {}, { ...ZLIB, m: true }), deflateSync(batch)];
      },
      () => [11, { ...pull, maxMsgNums: count(2 ** 30), subscription: pick(['*', tags()]) }],
      () => [33, { offset }],
      () => [36, { offset, group: 'extreme', delayLevel: pick([-1, 18]) }],
      () => [29, { topic, queueId: 0, timestamp: count(2 ** 41) }],
      () => {
        const subscriptionDataSet = [{ topic, subString: 'a' }];
        const consumerDataSet = repeats(1024, (i) => ({ groupName: `g${i}`, subscriptionDataSet }));
        return [34, {}, { clientID: 'c', consumerDataSet }];
      },
      () => [34, {}, Buffer.from(`{"clientID":"c","x":[${'[],'.repeat(count(600_000))}0]}`)],
      () => {
        const mqSet = repeats(4096, (i) => ({ topic: pick([topic, `absent-${i}`]), brokerName: 'varve', queueId: 0 }));
        return [pick([41, 42]), {}, { consumerGroup: 'g', clientId: 'c', mqSet }];
      },
    ];
    for (const kind of kinds) {
      const request = kind();
      for (const code of await codesOf(times(count(6), () => client.request(...request))))
        expect([0, 13, 14, 19, 20, 23, 29], `request ${request[0]}`).toContain(code);
    }
    expect((await new TestClient(broker.port).send(topic, 'last')).code).toBe(0);
    client.socket.destroy();
    await expectWithinBudget(broker.node, 'rocketmq');
  },
);
