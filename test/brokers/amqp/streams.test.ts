/** Streams as topics, on one node. Scenarios that also run against RabbitMQ are in test/clients/streams. */
import { execFile, spawnSync } from 'node:child_process';
import { connect } from 'node:net';
import { join } from 'node:path';
import { promisify } from 'node:util';
import fc from 'fast-check';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { whenLeadersKnown } from '../../../src/topic-access/view-waits.js';
import { decodeProperties } from '../../../src/exchange/format/properties.js';
import { routerOf } from '../../../src/exchange/open.js';
import { qualify } from '../../../src/exchange/routing/names.js';
import { fromRecord } from '../../../src/exchange/streams/records.js';
import { topicNameFor } from '../../../src/exchange/streams/topics.js';
import { beginSigning } from '../../../src/exchange/streams/user-signatures.js';
import { listenStomp } from '../../../src/exports/activemq.js';
import { amqpMachines, listenAmqp } from '../../../src/exports/amqp.js';
import { BatchBuilder, createBackup, decodeRead, type Node, partitionOfKey, restoreBackup } from '../../../src/main.js';
import { openQueues, queueMachines } from '../../../src/queue/main.js';
import { controlsOf, startCluster } from '../../../src/testing/controls.js';
import { TOPIC_PATTERN } from '../../../src/conventions/topic-name.js';
import { declare, fill, publish, Session, subscribe, text } from '../../clients/amqp/amqplib/session.mjs';
import { type TestCluster, until } from '../../cluster/harness.js';
import { sized } from '../../size.js';
import { temporaryDirectory } from '../../temporary-directory.js';
import { hurriedClock } from './hurried.js';
import { serveOn } from './serve.js';

const STREAM = { 'x-queue-type': 'stream' };
const FIRST = { arguments: { 'x-stream-offset': 'first' } };
const { start, hurry } = hurriedClock();
/** Denied rights, as `operation topic`. All other rights are granted. */
const withheld = new Set<string>();
let cluster: TestCluster;
let node: Node;
let address: string;

beforeAll(async () => {
  cluster = await start(1, {
    machines: { ...amqpMachines, ...queueMachines({ sessionTimeoutMs: 120_000 }) },
    authorize: ({ operation, topic }) => !withheld.has(`${operation} ${topic}`),
  });
  node = cluster.node(1);
  address = `127.0.0.1:${(await listenAmqp(node, { allowAnonymous: true, vhosts: ['/', 'other'] })).port}`;
  await until('feature level 6', () => node.cluster.view.featureLevel >= 6);
});
afterAll(() => cluster.close());

async function open(vhost = '/', confirms = true) {
  const session = new Session([address], '');
  onTestFinished(() => session.close());
  const channel = await session.channel({ connection: await session.connect({ vhost }), confirms });
  await channel.prefetch(100);
  return channel;
}

const refusal = (steps) => new Session([address], '').refusal(steps);
const topic = (name) => node.cluster.view.topic(name);
const recordsOf = async (name, index = 0) => decodeRead(await node.partition(name, index).read(0));

async function createTopic(name, options = {}) {
  await node.cluster.createTopic(name, options);
  await whenLeadersKnown(node, name, 60_000);
}

function withhold(topic: string, rights = ['produce', 'consume']): void {
  for (const right of rights) withheld.add(`${right} ${topic}`);
}

function append(name, value, { index = 0, producer = undefined } = {}) {
  const builder = new BatchBuilder();
  builder.append(1_700_000_000_123, null, value);
  return node.partition(name, index).append(builder.finish(producer));
}

test.skipIf(spawnSync('kcat', ['-V']).error)('kcat reads what amqplib has published, and the reverse', async () => {
  const options = { kafka: true, amqp: true, queues: [{ name: 'both', arguments: STREAM }] };
  const cluster = await startCluster(options, temporaryDirectory());
  onTestFinished(() => cluster.close());
  const addressOf = (listener) => `127.0.0.1:${cluster.nodeOf(1).listeners.get(listener).port}`;
  const kcat = (input, ...args) => {
    const running = promisify(execFile)('kcat', ['-b', addressOf('kafka'), '-t', 'both', ...args]);
    running.child.stdin.end(input);
    return running;
  };
  const session = new Session([addressOf('amqp')], '');
  onTestFinished(() => session.close());
  const channel = await session.channel();
  await channel.bindQueue('both', 'amq.topic', '#');
  await publish(channel, 'amq.topic', 'order.1', 'from amqplib', { headers: { by: 'a' }, contentType: 'text/plain' });
  await kcat('order.2:from kcat', '-P', '-K:', '-H', 'by=k');
  const { stdout } = await kcat('', '-C', '-c', '1', '-f', '%k|%s|%h');
  expect(stdout).toBe('order.1|from amqplib|by=a,amqp.exchange=amq.topic,amqp.content-type=text/plain');
  await channel.prefetch(2);
  const [, second] = await (await subscribe(channel, 'both', FIRST)).take(2);
  expect([text(second), second.fields.routingKey]).toEqual(['from kcat', 'order.2']);
  expect(second.properties.headers).toEqual({ by: 'k', 'x-stream-offset': 1 });
  await expect(controlsOf(cluster).readQueue('both')).rejects.toThrow('use readTopic("both")');
});

test('headers of every type survive a round trip through a stream, and are stored as text in the record', async () => {
  const channel = await open();
  const headers = { n: 7, none: null, list: [1, 'a'], raw: Buffer.from([255]), 'amqp.user-id': 'forged', é: 'ü' };
  await publish(channel, '', await declare(channel, 'typed', STREAM), '', { headers });
  const [{ properties, fields }] = await (await subscribe(channel, 'typed', FIRST)).take(1);
  expect(properties.headers).toEqual({ ...headers, 'x-stream-offset': 0 });
  expect([fields.routingKey, properties.userId, properties.timestamp]).toEqual(['typed', undefined, undefined]);
  const [record] = await recordsOf('typed');
  expect(record.key).toBe(null);
  const stored = Object.fromEntries(record.headers.map(({ key, value }) => [key, value?.toString()]));
  expect(stored).toMatchObject({ n: '7', none: undefined, list: '[1,"a"]', é: 'ü' });
});

test('any Kafka record converts to an AMQP message whose properties fit a frame', () => {
  const bytes = fc.oneof(
    fc.constant(null),
    fc.string().map(Buffer.from),
    fc.uint8Array().map(Buffer.from),
    fc.constantFrom(256, 100_000).map((length) => Buffer.alloc(length, '9')),
  );
  const names = ['fields', 'exchange', 'priority', 'timestamp', 'type'].map((name) => `amqp.${name}`);
  const headers = fc.array(fc.record({ key: fc.constantFrom(...names, 'a', 'b', 'é'.repeat(200)), value: bytes }));
  const record = fc.record({ offset: fc.nat(), timestamp: fc.integer(), key: bytes, value: bytes, headers });
  const property = fc.property(record, (given) => {
    const { properties, routingKey } = fromRecord(given, 's', undefined).envelope;
    expect(decodeProperties(properties).headers.get('x-stream-offset').integer).toBe(given.offset);
    expect(properties.length).toBeLessThan(131_000);
    expect(routingKey.length).toBeLessThan(256);
  });
  fc.assert(property, { seed: 1, numRuns: sized(100, 300) });
});

test('consumers skip aborted transactions, and wait at open ones', async () => {
  await createTopic('txn');
  const channel = await open();
  const transact = async (value) => {
    const producer = { producerId: await node.cluster.newProducerId(), producerEpoch: 0 };
    await append('txn', value, { producer: { ...producer, baseSequence: 0, transactional: true } });
    return (result) => node.partition('txn', 0).endTransaction({ ...producer, coordinatorEpoch: 0, result });
  };
  const end = await transact('aborted');
  await fill(channel, await declare(channel, 'txn', STREAM), 'plain');
  const { take, waiting } = await subscribe(channel, 'txn', FIRST);
  expect([(await channel.checkQueue('txn')).messageCount, waiting]).toEqual([0, []]);
  await end('abort');
  await (await transact('committed'))('commit');
  await (await transact('aborted'))('abort');
  const messages = await take(2);
  expect(messages.map(text)).toEqual(['plain', 'committed']);
  expect(messages[1].properties.timestamp).toBe(1_700_000_000);
  const last = await subscribe(channel, 'txn', { arguments: { 'x-stream-offset': 'last' } });
  expect((await last.take(1)).map(text)).toEqual(['committed']);
});

test('a stream on an existing topic needs rights on that topic, which outlives the stream unchanged', async () => {
  await createTopic('theirs');
  withhold('theirs', ['produce']);
  await append('theirs', 'kept');
  const denied = (right) => expect.stringContaining(`403 ACCESS_REFUSED - ${right} access to topic 'theirs'`);
  expect(await refusal((c) => declare(c, 'theirs', STREAM))).toEqual(denied('write'));
  withheld.delete('produce theirs');
  expect(await refusal((c) => declare(c, 'theirs', { ...STREAM, 'x-max-age': '1s' }))).toContain('retentionMs');
  const channel = await open();
  await declare(channel, 'theirs', STREAM);
  withhold('theirs');
  expect(await refusal((c) => c.consume('theirs', () => {}))).toEqual(denied('read'));
  expect(await refusal((c) => c.sendToQueue('theirs', Buffer.from('x')))).toEqual(denied('write'));
  expect(await refusal((c) => c.bindQueue('theirs', 'amq.fanout', ''))).toEqual(denied('write'));
  await channel.deleteQueue('theirs');
  expect((await recordsOf('theirs')).map(({ value }) => `${value}`)).toEqual(['kept']);
  expect(topic('theirs').settings.retentionMs).toBe(-1);
});

test('other users can write to an adopted topic only through a binding, or a queue whose declarer had the right', async () => {
  await createTopic('guarded');
  const owner = await open();
  const toStream = { 'x-message-ttl': 0, 'x-dead-letter-exchange': '', 'x-dead-letter-routing-key': 'guarded' };
  await declare(owner, 'entitled', toStream);
  await owner.bindQueue(await declare(owner, 'guarded', STREAM), 'amq.direct', 'bridge');
  const { take } = await subscribe(owner, 'guarded');
  withhold('guarded', ['produce']);

  const channel = await open();
  await fill(channel, await declare(channel, 'sneaky', toStream), 'dead letter');
  const { topology } = await openQueues(node);
  const isSetAside = () => topology.queue('sneaky/refused') !== undefined;
  await hurry(3000, until('it is set aside', isSetAside));
  await channel.assertExchange('round', 'direct', { arguments: { 'alternate-exchange': '' } });
  await publish(channel, 'round', 'guarded', 'by the alternate exchange');
  const jms = await listenStomp(node, { allowAnonymous: true });
  onTestFinished(() => jms.close());
  let answers = '';
  const socket = connect(jms.port, '127.0.0.1').on('data', (chunk) => (answers += chunk));
  onTestFinished(() => void socket.destroy());
  socket.write('CONNECT\n\n\0SEND\ndestination:/queue/guarded\nreceipt:1\n\nby STOMP\0');
  await until('STOMP answers', () => /RECEIPT|ERROR/.test(answers));
  expect(answers).toContain("not authorized to write to the stream's topic");

  await publish(channel, 'amq.direct', 'bridge', 'bound');
  await fill(channel, 'entitled', 'entitled');
  expect((await take(2)).map(text)).toEqual(['bound', 'entitled']);
});

test('a stream gets a private topic if its declarer has no rights on the topic of the same name', async () => {
  withhold('payments', ['consume']);
  const channel = await open();
  await fill(channel, await declare(channel, 'payments', STREAM), 'own');
  await createTopic('payments');
  await append('payments', 'secret');
  expect((await (await subscribe(channel, 'payments', FIRST)).take(1)).map(text)).toEqual(['own']);
  await channel.deleteQueue('payments');
  const names = node.cluster.view.topics.map(({ name }) => name);
  expect(names.filter((name) => name.includes('payments'))).toEqual(['payments']);
});

test("an administrator's queue commands see the messages of a stream, and delete its topic", async () => {
  const channel = await open();
  await fill(channel, await declare(channel, 'seen', STREAM), 'a', 'b');
  const ask = (...request) => node.channel('queue-admin').request(1, request);
  expect(await ask('describe', 'seen')).toMatchObject({ ready: 2, topic: 'seen', settings: {} });
  expect(await ask('list', 'see')).toContainEqual(expect.objectContaining({ name: 'seen', ready: 2 }));
  await expect(ask('purge', 'seen')).rejects.toThrow('is a stream');
  await expect(ask('peek', 'seen', 1)).rejects.toThrow('is a stream');
  await expect(ask('delete', 'seen', false, true)).rejects.toThrow('not empty');
  expect(await ask('delete', 'seen', false, false)).toBe(2);
  expect(topic('seen')).toBeUndefined();
});

test('a stream cannot access a topic that was created in place of its deleted one', async () => {
  const channel = await open();
  const { take } = await subscribe(channel, await declare(channel, 'replaced', STREAM));
  await node.cluster.deleteTopic('replaced');
  expect(await hurry(2000, take(1))).toEqual([null]);
  await createTopic('replaced');
  expect(await hurry(2000, fill(channel, 'replaced', 'x'))).toEqual(['nack']);
  expect(await refusal((c) => c.prefetch(1).then(() => c.consume('replaced', () => {})))).toContain('404');
  expect(await refusal((c) => declare(c, 'replaced', STREAM))).toContain('created by somebody else');
  await channel.deleteQueue('replaced');
  expect(await recordsOf('replaced')).toEqual([]);
});

test('virtual hosts have separate topics, which are deleted with their streams', async () => {
  const [first, second] = [await open(), await open('other')];
  await fill(first, await declare(first, 'same', STREAM), 'first');
  await fill(second, await declare(second, 'same', STREAM), 'second');
  expect(`${(await recordsOf('amq.other.same'))[0].value}`).toBe('second');
  expect(await refusal((c) => c.deleteQueue('same', { ifEmpty: true }))).toContain('not empty');
  await subscribe(first, 'same');
  expect(await refusal((c) => c.deleteQueue('same', { ifUnused: true }))).toContain('in use');
  expect(await second.deleteQueue('same')).toEqual({ messageCount: 1 });
  expect([topic('amq.other.same'), (await recordsOf('same')).length]).toEqual([undefined, 1]);
});

test('no two streams have the same topic, and none has an internal one', () => {
  const parts = ['', '/', '.', '_', '__', 'a', 'é', 'a'.repeat(124)];
  const texts = [...new Set(parts.flatMap((a) => parts.map((b) => a + b)))].filter(Boolean);
  const topics = texts.flatMap((vhost) => texts.map((name) => topicNameFor(qualify(vhost, name))));
  topics.push(...['a', 'aa', 'a.'].map((name) => topicNameFor(name, true)));
  expect(new Set(topics).size).toBe(topics.length);
  expect(topics.filter((name) => !TOPIC_PATTERN.test(name) || /^(__|\.+$)/.test(name))).toEqual([]);
});

test('a stream nacks only the message that its topic cannot store, or cannot store durably', async () => {
  await createTopic('small', { maxBatchBytes: 2048 });
  await createTopic('unflushed', { flush: 'async' });
  await createTopic('compacted', { cleanup: 'compact' });
  const channel = await open();
  for (const name of ['small', 'unflushed', 'compacted']) await declare(channel, name, STREAM);
  const bodies = [1000, 3000, 1000, 1000].map((length) => 'x'.repeat(length));
  expect(await fill(channel, 'small', ...bodies)).toEqual(['ack', 'nack', 'ack', 'ack']);
  for (const name of ['unflushed', 'compacted']) expect(await fill(channel, name, 'x')).toEqual(['nack']);
});

test('keys are partitioned as in Kafka, and a consumer reads every partition, also a new one', async () => {
  await createTopic('wide', { partitions: 3 });
  const channel = await open();
  await channel.bindQueue(await declare(channel, 'wide', STREAM), 'amq.topic', 'wide.*');
  const keys = ['a', 'b', 'c', 'd', 'e'].map((key) => `wide.${key}`);
  const { take } = await subscribe(channel, 'wide');
  for (const key of keys) await publish(channel, 'amq.topic', key, key);
  await node.cluster.addPartitions('wide', 4);
  await whenLeadersKnown(node, 'wide', 60_000);
  await append('wide', 'added', { index: 3 });
  const placed = (await take(6)).map((each) => [text(each), each.properties.headers['x-stream-partition']]);
  expect(placed.sort()).toEqual([['added', 3], ...keys.map((key) => [key, partitionOfKey(key, 3)])]);
  const one = await subscribe(channel, 'wide', { arguments: { 'x-stream-offset': 0, 'x-stream-partition': 3 } });
  expect((await one.take(1)).map(text)).toEqual(['added']);
  const ambiguous = { arguments: { 'x-stream-offset': 1 } };
  expect(await refusal((c) => c.prefetch(1).then(() => c.consume('wide', () => {}, ambiguous)))).toContain('406');
});

test('a stream consumer whose offset retention has deleted continues at the log start', async () => {
  const channel = await open();
  await fill(channel, await declare(channel, 'cut', STREAM), 'a');
  await channel.prefetch(1);
  const { take } = await subscribe(channel, 'cut', FIRST);
  const [first] = await take(1);
  for (const body of 'bcd') await fill(channel, 'cut', body);
  await node.partition('cut', 0).deleteBefore(3);
  channel.ack(first);
  expect((await take(1)).map(text)).toEqual(['d']);
});

test('the retention of a stream follows its arguments, and its policy while it has one', async () => {
  await declare(await open(), 'aged', { ...STREAM, 'x-max-age': '2h', 'x-max-length-bytes': 5_000_000 });
  const retention = () => `${topic('aged').settings.retentionMs} ${topic('aged').settings.retentionBytes}`;
  expect(retention()).toBe('7200000 5000000');
  const policy = { vhost: '/', name: 'p', pattern: '^aged', applyTo: 'streams', priority: 0 };
  await node.access.change([{ type: 'set-policy', policy: { ...policy, definition: { 'max-age': '1D' } } }]);
  await until('the topic follows', () => retention() === '86400000 5000000');
  await node.access.change([{ type: 'remove-policy', vhost: '/', name: 'p' }]);
  await until('the topic follows', () => retention() === '7200000 5000000');
});

test('a stream keeps the default retention from its creation, except where a policy overrides it, even if the defaults change', async () => {
  await node.cluster.alterTopicDefaults({ retentionMs: 60_000, retentionBytes: 7_000_000 });
  onTestFinished(() => node.cluster.alterTopicDefaults({ retentionMs: null, retentionBytes: null }));
  await declare(await open(), 'heir', STREAM);
  await node.cluster.alterTopicDefaults({ retentionMs: 1000 });
  const { settings: first } = topic('heir');
  const policy = { vhost: '/', name: 'p', pattern: '^heir', applyTo: 'streams', priority: 0 };
  await node.access.change([{ type: 'set-policy', policy: { ...policy, definition: { 'max-age': '1D' } } }]);
  await until('the topic follows', () => topic('heir').settings.retentionMs === 86_400_000);
  expect(topic('heir').settings.retentionBytes).toBe(7_000_000);
  await node.access.change([{ type: 'remove-policy', vhost: '/', name: 'p' }]);
  await until('the topic follows', () => topic('heir').settings.retentionMs !== 86_400_000);
  expect(topic('heir').settings).toEqual({ ...first, retentionMs: 60_000, retentionBytes: 7_000_000 });
});

test.each(['gzip', 'snappy', 'lz4', 'zstd'])('a stream writes and reads a topic with compression %s', async (name) => {
  await createTopic(name, { compression: name });
  const channel = await open();
  await declare(channel, name, STREAM);
  const bodies = [...'abc'].map((letter) => letter.repeat(2000));
  await publish(channel, '', name, bodies[0]);
  await append(name, bodies[1]);
  // A transaction is stored through the engine. amqplib has no methods for it.
  const plain = await open('/', false);
  const [SELECT, COMMIT] = [0x5a_000a, 0x5a_0014];
  await plain.rpc(SELECT, {}, SELECT + 1);
  plain.sendToQueue(name, Buffer.from(bodies[2]));
  await plain.rpc(COMMIT, {}, COMMIT + 1);
  expect((await (await subscribe(channel, name, FIRST)).take(3)).map(text)).toEqual(bodies);
  const last = await subscribe(channel, name, { arguments: { 'x-stream-offset': 'last' } });
  expect((await last.take(1)).map(text)).toEqual([bodies[2]]);
  expect((await node.partition(name, 0).read(0)).bytes).toBeLessThan(2000);
});

test('a binary record key is delivered in a header', () => {
  const key = Buffer.from([0, 255]);
  const { envelope } = fromRecord({ offset: 0, timestamp: 0, key, value: null, headers: [] }, 's', undefined);
  expect(envelope.routingKey).toBe('s');
  expect(decodeProperties(envelope.properties).headers.get('x-stream-key').bytes.subarray(5)).toEqual(key);
});

test('a restored stream has its messages, its bindings and its own topic', async () => {
  const serve = async (options) => {
    const own = await start(1, { machines: amqpMachines, ...options });
    onTestFinished(() => own.close());
    await until('feature level 6', () => own.node(1).cluster.view.featureLevel >= 6);
    return [own.node(1), await (await serveOn(own.node(1))).session.channel()];
  };
  const [source, channel] = await serve({});
  await channel.bindQueue(await declare(channel, 'saved', STREAM), 'amq.direct', 'save');
  await publish(channel, 'amq.direct', 'save', 'before');
  const [directory, restored] = ['backup', 'data'].map((name) => join(temporaryDirectory(), name));
  await createBackup({ node: source, directory });
  await restoreBackup({ directory, dataDirectory: restored, clusterId: 'restored' });
  const [other, again] = await serve({ clusterId: 'restored', dataDirectory: restored });
  await publish(again, 'amq.direct', 'save', 'after');
  await again.prefetch(2);
  expect((await (await subscribe(again, 'saved', FIRST)).take(2)).map(text)).toEqual(['before', 'after']);
  await again.deleteQueue('saved');
  expect(other.cluster.view.topic('saved')).toBeUndefined();
});

test('only the listener can set the user-id of a record; unsigned records from an earlier release stay trusted', async () => {
  const channel = await open();
  await publish(channel, '', await declare(channel, 'signed', STREAM), 'genuine', { userId: 'guest' });
  const [{ headers }] = await recordsOf('signed');
  const forge = (value, headers) => {
    const builder = new BatchBuilder();
    builder.append(0, null, value, headers);
    return node.partition('signed', 0).append(builder.finish());
  };
  const admin = { key: 'amqp.user-id', value: Buffer.from('admin') };
  await forge('unsigned', [admin]);
  await forge('another body', headers);
  await forge('genuine', [...headers, admin]);
  await forge('genuine', [...headers.slice(0, -1), { ...admin, value: headers.at(-1).value }]);
  const read = async (count) =>
    (await (await subscribe(channel, 'signed', FIRST)).take(count)).map(({ properties }) => properties);
  const all = await read(5);
  expect(all.map(({ userId }) => userId ?? '')).toEqual(['guest', '', '', '', '']);
  expect([all[0].headers, all[1].headers['amqp.user-id']]).toEqual([{ 'x-stream-offset': 0 }, 'admin']);

  const { topology } = await openQueues(node);
  const stream = topology.queue('signed');
  for (const { key, queue } of [...topology.entries()].reverse()) if (queue === stream.id) await topology.remove(key);
  await beginSigning(await routerOf(node), stream, false);
  await forge('unsigned', [admin]);
  const later = await read(6);
  expect([later[1].userId, later[5].userId]).toEqual(['admin', undefined]);
});
