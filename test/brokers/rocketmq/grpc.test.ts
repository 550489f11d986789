/** The gRPC protocol against the fixture. test/clients/rocketmq-grpc has the scenarios that run against RocketMQ too. */
import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { gzipSync } from 'node:zlib';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { encode, toTime } from '../../../src/brokers/rocketmq/grpc/schema.js';
import { Code } from '../../../src/brokers/rocketmq/grpc/status.js';
import { whenLeadersKnown } from '../../../src/topic-access/view-waits.js';
import { type EmbeddedRocketmq, startRocketmq } from '../../../src/exports/rocketmq.js';
import type { NodeEvent } from '../../../src/main.js';
import { adminOf } from '../../backup/clients.js';
import { compare, parseAnswers, parseDifferences } from '../../clients/answers.mjs';
import { sized } from '../../size.js';
import { TestClient } from './client.js';
import { framed, GrpcClient, receiveRequest, sendRequest, texts } from './grpc-client.js';

const errors: NodeEvent[] = [];
let broker: EmbeddedRocketmq;
let topics = 0;
/** A body of many HTTP/2 flow-control windows. */
const LARGE_BYTES = sized(600_000, 3_000_000);

beforeAll(async () => {
  const checks = { transactionTimeoutMs: 200, transactionCheckIntervalMs: 200, transactionCheckMax: 10_000 };
  broker = await startRocketmq({ ...checks, onEvent: (event) => event.level === 'error' && errors.push(event) });
});

afterAll(async () => {
  await broker.close();
  expect(errors).toEqual([]);
});

async function setUp(): Promise<{ client: GrpcClient; name: string }> {
  const name = `topic-${++topics}`;
  await broker.node.cluster.createTopic(name, { maxBatchBytes: 4 * 2 ** 20 });
  await whenLeadersKnown(broker.node, name, 60_000);
  return { client: new GrpcClient(broker.port), name };
}

test('rocketmq-client-nodejs gets the answers that RocketMQ gave, or the listed differences', async () => {
  const cwd = join(import.meta.dirname, '../../clients/rocketmq-grpc');
  const read = (file: string): string => readFileSync(join(cwd, file), 'utf8');
  const args = ['scenarios.mjs', Array(3).fill(broker.endpoints).join(';'), 'prefix-'];
  const { stdout } = await promisify(execFile)(process.execPath, args, { cwd, timeout: 110_000 });
  const differences = parseDifferences(read('differences.txt')).filter(({ client }) => client === 'node');
  const listed = new Map(differences.map(({ key, value }) => [key, value]));
  const answers = parseAnswers(stdout.replaceAll('prefix-', ''));
  expect(compare(answers, parseAnswers(read('answers/node.txt')), listed, true).problems).toEqual([]);
});

test('both protocols see the same messages, and a group continues where its classic consumers stopped', async () => {
  const { client, name } = await setUp();
  const classic = new TestClient(broker.port);
  await classic.send(name, 'consumed');
  await classic.send(name, 'classic', { TAGS: 'tag', KEYS: 'a b', colour: 'red' });
  await classic.call(15, { consumerGroup: name, topic: name, queueId: 0, commitOffset: 1 });
  expect(await client.send(name, gzipSync('grpc'), { encoding: 2, tag: 't', keys: ['k'] })).toBe(Code.Ok);
  const received = await client.take(name, 2);
  expect(texts(received)).toEqual(['classic', 'grpc']);
  expect(received[0]).toMatchObject({
    properties: [{ key: 'colour', value: 'red' }],
    system: { tag: 'tag', keys: ['a', 'b'], bornHost: '127.0.0.1' },
  });
  expect((await classic.read(name, 3))[2]).toMatchObject({ properties: { TAGS: 't', KEYS: 'k', UNIQ_KEY: 'id' } });
  expect(`${(await broker.readTopic(name))[2]!.value}`).toBe('grpc');
});

test('a FIFO message waits only for its own message group, even in a consumer group without settings', async () => {
  const { client, name } = await setUp();
  for (const text of ['a1', 'a2', 'b1']) await client.send(name, text, { messageGroup: text[0] });
  const first = await client.take(name, 2, { isRenewed: true });
  expect(texts(first)).toEqual(['a1', 'b1']);
  expect(await client.receive(name)).toEqual([]);
  await client.ack(first[0]!);
  expect(texts(await client.take(name, 1))).toEqual(['a2']);
});

test("a push consumer's messages come back when it terminates, or repeats a receive whose answer it missed", async () => {
  const { client, name } = await setUp();
  await client.send(name, 'm');
  await client.take(name, 1, { isRenewed: true, attemptId: 'lost' });
  const [repeated] = await client.receive(name, { isRenewed: true, attemptId: 'lost' });
  expect(repeated?.system?.attempt).toBe(2);
  await client.call('NotifyClientTermination', {});
  expect((await client.receive(name))[0]?.system?.attempt).toBe(3);
  expect(await client.ack(repeated!)).toBe(Code.InvalidReceipt);
});

test('operators see a group with its members and lag, and can reset it once they have left', async () => {
  const { client, name } = await setUp();
  const admin = adminOf(broker.node);
  const subscription = { group: { name } };
  expect((await client.announce({ clientType: 3, subscription })).status?.code).toBe(Code.Ok);
  for (const text of ['a', 'b']) await client.send(name, text);
  await client.ack((await client.take(name, 1))[0]!);
  expect(await broker.lag(name, name)).toBe(1);
  expect(await admin.describeGroups([name])).toMatchObject([{ protocol: 'rocketmq-grpc' }]);
  await expect(admin.deleteGroup(name)).rejects.toMatchObject({ code: 'GROUP_IN_USE' });
  client.http2.destroy();
  await expect.poll(() => admin.deleteGroup(name).catch(({ code }) => code)).toBeUndefined();
  expect(texts(await new GrpcClient(broker.port).take(name, 2))).toEqual(['a', 'b']);
});

test('bad requests get a status, store nothing, and leave the connection open', async () => {
  const { client, name } = await setUp();
  const valid = framed(encode('SendRequest', sendRequest(name, 'x')));
  const topic = { name };
  const send = (system: object) => ['SendMessage', sendRequest(name, 'x', system)] as const;
  for (const [code, method, request] of [
    [Code.BadRequest, 'SendMessage', valid.subarray(0, -1)],
    [Code.BadRequest, 'SendMessage', framed(Buffer.from([0x0a, 0x7f]))],
    [Code.BadRequest, 'SendMessage', framed(Buffer.alloc(2 ** 20, Buffer.from([0x0a, 0])))],
    [Code.NotImplemented, 'SendMessage', Buffer.concat([Buffer.of(1), valid.subarray(1)])],
    [Code.PayloadTooLarge, 'SendMessage', Buffer.from([0, 1, 0, 0, 0])],
    [Code.BodyTooLarge, 'SendMessage', sendRequest(name, gzipSync(Buffer.alloc(5_000_000)), { encoding: 2 })],
    [Code.MessageCorrupted, ...send({ encoding: 2 })],
    [Code.IllegalMessageId, ...send({ messageId: '' })],
    [Code.TypeConflict, ...send({ priority: 1 })],
    [Code.TypeConflict, ...send({ messageGroup: 'a', deliverAt: toTime(1) })],
    [Code.IllegalDeliveryTime, ...send({ deliverAt: { seconds: 2 ** 62 } })],
    [Code.NotImplemented, ...send({ liteTopic: 'a' })],
    [Code.TopicNotFound, 'SendMessage', sendRequest('absent', 'x')],
    [Code.IllegalAccessPoint, 'QueryRoute', { topic }],
    [Code.InvalidTransactionId, 'EndTransaction', { topic, transactionId: '1-1', resolution: 1 }],
    [Code.IllegalGroup, 'ReceiveMessage', receiveRequest(name, { group: { name: 'a b' } })],
    [Code.InvalidReceipt, 'AckMessage', { group: topic, topic, entries: [{ receipt: 'x' }] }],
    [Code.InvalidReceipt, 'AckMessage', { group: topic, topic, entries: [{ receipt: `0-0-S${'0'.repeat(16)}` }] }],
  ] as const)
    expect([method, await client.code(method, request)]).toEqual([method, code]);
  expect((await client.announce({ clientType: 5 })).status?.code).toBe(Code.UnknownClientType);
  expect((await once(client.open('RecallMessage').end(), 'response'))[0]['grpc-status']).toBe('12');
  expect(await broker.readTopic(name)).toEqual([]);
  client.headers = { 'x-mq-client-id': undefined };
  expect(await client.code('Heartbeat', {})).toBe(Code.ClientIdRequired);
});

test('a client that does not read gets no more messages, and its memory is released when it disconnects', async () => {
  const { client, name } = await setUp();
  const retained = async (): Promise<unknown> =>
    (await broker.node.addedMetrics()).find((each) => each.name === 'varve_listener_retained_bytes')!.samples[0]![0];
  for (let i = 0; i < 2; i++) await client.send(name, Buffer.alloc(3_000_000));
  const deaf = new GrpcClient(broker.port);
  const request = framed(encode('ReceiveRequest', receiveRequest(name)));
  await once(deaf.open('ReceiveMessage').end(request), 'response');
  deaf.open('ReceiveMessage').end(request);
  deaf.open('SendMessage').write(framed(Buffer.alloc(2000)).subarray(0, 1000));
  await deaf.call('Heartbeat', {});
  expect(await client.take(name, 1)).toHaveLength(1);
  deaf.http2.destroy();
  await expect.poll(retained).toBe(0);
});

test('a plain-text port also accepts TLS, as the Java and Go clients expect', async () => {
  const { name } = await setUp();
  const client = new GrpcClient(broker.port, { rejectUnauthorized: false });
  expect(await client.send(name, Buffer.alloc(LARGE_BYTES, 'a'))).toBe(Code.Ok);
  expect((await client.take(name, 1))[0]!.body!.length).toBe(LARGE_BYTES);
});

test("a push consumer's messages come back if it cancels the receive before it has read them", async () => {
  const { client, name } = await setUp();
  await client.send(name, Buffer.alloc(LARGE_BYTES));
  const request = framed(encode('ReceiveRequest', receiveRequest(name, { isRenewed: true, wait: toTime(20_000) })));
  const stream = client.open('ReceiveMessage').end(request);
  await once(stream, 'response');
  stream.destroy();
  expect((await client.take(name, 1))[0]!.system!.attempt).toBe(2);
});

test('a new group fixes its start offset in every queue at once, even if one queue fills its batches', async () => {
  const { client } = await setUp();
  const name = 'priorities';
  await broker.node.cluster.createTopic(name, { partitions: 2 });
  await broker.node.cluster.alterTopic(name, { properties: { 'rocketmq.message.type': 'PRIORITY' } });
  await whenLeadersKnown(broker.node, name, 60_000);
  await client.send(name, 'expired', { priority: 0 });
  await broker.node.partition(name, 0).deleteBefore(1);
  await client.send(name, 'high', { priority: 1 });
  expect(texts(await client.take(name, 1))).toEqual(['high']);
  await client.send(name, 'low', { priority: 0 });
  expect(texts(await client.receive(name))).toEqual(['low']);
});

test("mqadmin shows, resets and deletes a gRPC group's progress", async () => {
  const { client, name } = await setUp();
  const classic = new TestClient(broker.port);
  const reset = (timestamp: number, isForce: boolean) =>
    classic.call(222, { group: name, topic: name, timestamp, isForce });
  for (const text of ['a', 'b']) await client.send(name, text);
  await client.ack((await client.take(name, 2))[0]!);
  expect(`${(await classic.call(208, { consumerGroup: name })).body}`).toContain('"consumerOffset":1');
  await reset(0, false);
  expect(texts(await client.receive(name))).toEqual(['a', 'b']);
  await client.send(name, 'c');
  await reset(-1, false);
  expect(texts(await client.receive(name))).toEqual(['c']);
  await client.send(name, 'd');
  await reset(-1, true);
  expect(await client.receive(name)).toEqual([]);
  await classic.call(207, { groupName: name, cleanOffset: true });
  expect(texts(await client.receive(name))).toEqual([...'abcd']);
});
