/** No request costs more than its budget, whatever it counts, repeats or compresses. */
import { beforeAll, expect, test } from 'vitest';
import { ApiVersions, Metadata } from '../../../../src/brokers/kafka/protocol/apis/cluster.js';
import { Produce } from '../../../../src/brokers/kafka/protocol/apis/data.js';
import { FindCoordinator, ListGroups, OffsetFetch } from '../../../../src/brokers/kafka/protocol/apis/groups.js';
import {
  DescribeProducers,
  InitProducerId,
  ListTransactions,
} from '../../../../src/brokers/kafka/protocol/apis/transactions.js';
import { decode, encode } from '../../../../src/brokers/kafka/protocol/codec.js';
import { Errors } from '../../../../src/brokers/kafka/protocol/errors.js';
import {
  encodeRequest,
  encodeResponse,
  encodeResponseInSlices,
  finishFrame,
} from '../../../../src/brokers/kafka/protocol/frames.js';
import { mergeRepeats } from '../../../../src/brokers/kafka/protocol/repeats.js';
import { Writer } from '../../../../src/brokers/kafka/protocol/writer.js';
import { Pacer } from '../../../../src/main.js';
import { sized } from '../../../size.js';
import { budgetUse, expectWithinBudget, extremes, seeds } from '../../shared/extremes.js';
import { membersOf } from '../groups/members.js';
import { APIS } from '../protocol/tables.js';
import { until, useKafka } from '../support/cluster.js';
import { arrayPaths, extremeRequest, type Names } from '../support/extreme-requests.js';
import { batchOf, produce } from '../support/records.js';

const kafka = useKafka();
const PRODUCERS = 100;
/** An upper bound on the broker's stored state. */
const STATE_BYTES = 2 * 1024 * 1024;
/** Response bytes allowed for an element that is answered with an error message. */
const ELEMENT_BYTES = 250;
const ODD = {
  string: ['', '__proto__', '\0', 'é'.repeat(16_383), 'x'.repeat(32_767)],
  int8: [-128, 127],
  int16: [-32_768, 32_767],
  int32: [-(2 ** 31), 2 ** 31 - 1],
  int64: [-(2 ** 63), 2 ** 63],
};
let names: Names;

/** Creates resources with large descriptions, for the requests to name. */
beforeAll(async () => {
  const { name: topic, topicId } = await kafka.createTopic();
  names = { topic, topicId, group: 'group', transactionalId: 'producer' };
  const client = await kafka.connect();
  await Promise.all(
    Array.from({ length: PRODUCERS }, (_, i) =>
      produce(client, topic, batchOf(['x'], { producerId: 1_000_000 + i, producerEpoch: 0, baseSequence: 0 })),
    ),
  );
  const { Classic } = membersOf(kafka);
  const member = new Classic(names.group, { protocols: [{ name: 'range', metadata: Buffer.alloc(10_000) }] });
  await member.join();
  await member.sync();
  expect(await member.commit({ name: topic }, 1, { partition: { committedMetadata: 'x'.repeat(4096) } })).toBe(0);
  await until('the producer has an id', async () => {
    await client.send(FindCoordinator, 1, { key: names.transactionalId, keyType: 1 });
    const request = { transactionalId: names.transactionalId, transactionTimeoutMs: 60_000 };
    return (await client.send(InitProducerId, 4, request)).errorCode === Errors.NONE;
  });
});

test('a partition that is named many times is described once', async () => {
  const topics = new Array(sized(5000, 100_000)).fill({ name: names.topic, partitionIndexes: [0] });
  const response = await (await kafka.connect()).send(DescribeProducers, 0, { topics });
  expect(response.topics.flatMap(({ partitions }) => partitions.map((each) => each.activeProducers.length))).toEqual([
    PRODUCERS,
  ]);
});

test('merging repeated request entries joins their arrays, and a null array, which means all, wins', () => {
  const topic = (name, ...partitionIndexes) => ({ name, partitionIndexes });
  const groups = [
    { groupId: 'a', topics: [topic('t', 0, 1, 0), topic('u', 0)] },
    { groupId: 'b', topics: [topic('t', 0)] },
    { groupId: 'a', topics: [topic('t', 1, 2)] },
    { groupId: 'b', topics: null },
  ];
  const request = decode(OffsetFetch.request, 8, encode(OffsetFetch.request, 8, { groups }, true), true);
  expect(mergeRepeats(OffsetFetch.request, request)).toBe(8);
  expect(request.groups).toMatchObject([
    { groupId: 'a', topics: [topic('t', 0, 1, 2), topic('u', 0)] },
    { groupId: 'b', topics: null },
  ]);
});

test('a request whose distinct elements exceed the budget is refused, and the connection stays open', async () => {
  const client = await kafka.connect();
  const producerIdFilters = Array.from({ length: 110_000 }, (_, i) => i);
  expect((await client.send(ListTransactions, 0, { producerIdFilters })).errorCode).toBe(Errors.INVALID_REQUEST);
  expect((await client.send(ListTransactions, 0)).transactionStates).toHaveLength(1);
});

test.each([
  ['tagged fields', {}, Buffer.concat([Buffer.of(0x80, 0x80, 0x10), Buffer.alloc(2 ** 19)]), 'array elements'],
  ['copied bytes', { b: 'bytes' }, encode({ b: 'bytes' }, 0, { b: Buffer.alloc(2 ** 24 + 1) }, true), 'byte arrays'],
  [
    'long strings',
    { s: 'string[]' },
    encode({ s: 'string[]' }, 0, { s: new Array(101).fill('x'.repeat(20_000)) }, true),
    '100 strings',
  ],
])('a message with too many %s is not decoded', (_, table, bytes, message) => {
  expect(() => decode(table, 0, bytes, true)).toThrow(message);
});

test('a long response that is encoded in slices has the same bytes as one encoded at once', () => {
  const partitions = Array.from({ length: 5000 }, (_, partitionIndex) => ({ partitionIndex, replicaNodes: [1] }));
  const body = { topics: [{ name: 't', partitions }, { name: null }] };
  for (const version of [0, 12]) {
    const writer = new Writer();
    expect([...encodeResponseInSlices(Metadata, version, 7, body, writer)]).toHaveLength(10);
    expect(Buffer.concat(finishFrame(writer)).equals(Buffer.concat(encodeResponse(Metadata, version, 7, body)))).toBe(
      true,
    );
  }
});

test.each([
  ['repetitions', '.{0,1000}'.repeat(45)],
  ['a repetition behind an empty quote', `(?:${'a?'.repeat(100)})\\Q\\E{1000}`],
  ['wide ranges without regard to case', `(?i)${'[B-\\x{1E942}]'.repeat(50)}`],
  ['Unicode classes', '\\pL'.repeat(1000)],
])('a regular expression that is slow to compile is refused: %s', async (_, transactionalIdPattern) => {
  const { errorCode } = await (await kafka.connect()).send(ListTransactions, 2, { transactionalIdPattern });
  expect(errorCode).toBe(Errors.INVALID_REGULAR_EXPRESSION);
});

test.each(seeds(sized(1, 2)))('extreme requests of every API stay within their budget, seed %i', async (seed) => {
  const { random, pick, count: countUpTo } = extremes(seed);
  const observer = await kafka.connect();
  let answered = 0;
  const { apiKeys } = await observer.send(ApiVersions, 0);
  for (const { apiKey, minVersion, maxVersion } of apiKeys) {
    const api = APIS.find(({ key }) => key === apiKey)!;
    const version = pick([maxVersion, minVersion + Math.floor(random() * (maxVersion - minVersion + 1))]);
    const path = pick(arrayPaths(api.request, version)) ?? '';
    // Unusual values are large, so they get small counts. A few of the largest counts suffice to find quadratic costs.
    const hasOddValues = random() < 0.3;
    const count = countUpTo(hasOddValues ? 40 : pick([1, 1, 1, 10]) * sized(1000, 3000));
    const odd = (type: string) => (hasOddValues && random() < 0.3 ? pick(ODD[type] ?? []) : undefined);
    const extreme = { path, count, distinct: pick([1, 3, count]), odd };
    const compresses = api === Produce && count < 500;
    const body = extremeRequest(api.request, version, names, extreme, compresses);
    const request = Buffer.concat(encodeRequest(api, { version, correlationId: 1, clientId: null }, body));
    const label = `${api.name} ${version}, ${count} of ${path}`;

    const before = await budgetUse(kafka.node(), 'kafka');
    const client = await kafka.connect();
    client.socket.write(request);
    const response = await client.nextFrame().catch(() => undefined);
    client.close();
    const { steps } = await budgetUse(kafka.node(), 'kafka');
    answered += Number(response !== undefined);
    expect(response?.length ?? 0, label).toBeLessThan(STATE_BYTES + 2 * request.length + count * ELEMENT_BYTES);
    expect(steps - before.steps, label).toBeLessThan(
      100_000 + request.length + count * (compresses ? 2 * Pacer.SLICE_STEPS : 200),
    );
  }
  expect(answered).toBeGreaterThan(0.9 * apiKeys.length);
  expect((await observer.send(ListGroups, 0)).groups.map(({ groupId }) => groupId)).toContain(names.group);
  expect((await observer.send(ListTransactions, 0)).errorCode).toBe(Errors.NONE);
  await expectWithinBudget(kafka.node(), 'kafka');
});
