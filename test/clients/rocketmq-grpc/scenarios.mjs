/** rocketmq-client-nodejs. The scenarios run at the same time. */
import { once } from 'node:events';
import { connect } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { ConsumeResult, FilterExpression, Producer, PushConsumer, SimpleConsumer } from 'rocketmq-client-nodejs';

const [[endpoints, broker, nameServer], prefix] = [process.argv[2].split(';'), process.argv[3]];
const logger = { debug() {}, info() {}, warn() {}, error() {} };
const OPTIONS = { endpoints, namespace: '', requestTimeout: 60_000, logger };
const LONG_MS = 600_000;
const Resolution = { Commit: 1, Rollback: 2 };
const SQL = 2;

const say = (name, ...values) => console.log(`${name}: ${values.map((each) => JSON.stringify(each)).join(' ')}`);
const texts = (messages) => messages.map(({ body }) => `${body}`);
const message = (topic, text, more) => ({ topic, body: Buffer.from(text), ...more });
const outcome = (call) =>
  call.then(
    () => 'accepted',
    (error) => `${error.name} ${error.code ?? ''}`.trim(),
  );

/** A request of the classic protocol. @returns its status */
async function remoting(address, code, extFields, body = '') {
  const header = Buffer.from(JSON.stringify({ code, extFields, language: 'JAVA', version: 413, opaque: 1, flag: 0 }));
  const frame = Buffer.concat([Buffer.alloc(8), header, Buffer.from(body)]);
  frame.writeInt32BE(header.length, frame.writeInt32BE(frame.length - 4));
  const socket = connect(Number(address.split(':')[1]), address.split(':')[0]);
  socket.write(frame);
  const [answer] = await once(socket, 'data');
  socket.destroy();
  return Number(/"code":(\d+)/.exec(answer)[1]);
}

async function createTopic(name, type = 'NORMAL', queues = 1, topic = prefix + name) {
  const counts = { readQueueNums: `${queues}`, writeQueueNums: `${queues}`, perm: '6' };
  const fields = { topic, defaultTopic: 'TBW102', topicFilterType: 'SINGLE_TAG', order: 'false', ...counts };
  const status = await remoting(broker, 17, { ...fields, attributes: `+message.type=${type}` });
  if (status !== 0) throw new Error(`creating ${topic} got status ${status}`);
  while ((await remoting(nameServer, 105, { topic })) !== 0) await sleep(100);
  return topic;
}

/** Creates a consumer group. @returns the name of its dead-letter topic */
async function createGroup(groupName, settings) {
  const status = await remoting(broker, 200, {}, JSON.stringify({ groupName, ...settings }));
  if (status !== 0) throw new Error(`creating ${groupName} got status ${status}`);
  return createTopic('', 'NORMAL', 1, `%DLQ%${groupName}`);
}

async function started(client) {
  await client.startup();
  return client;
}

const producerOf = (topic, more) => started(new Producer({ ...OPTIONS, topic, ...more }));

function consumerOf(topic, filter = '*', consumerGroup = topic) {
  const subscriptions = new Map([[topic, filter]]);
  return started(new SimpleConsumer({ ...OPTIONS, consumerGroup, subscriptions, awaitDuration: 5000 }));
}

function pushConsumerOf(topic, isConsumed) {
  const consume = async (view) => ((await isConsumed(view)) ? ConsumeResult.SUCCESS : ConsumeResult.FAILURE);
  const subscriptions = new Map([[topic, '*']]);
  return started(new PushConsumer({ ...OPTIONS, consumerGroup: topic, subscriptions, messageListener: { consume } }));
}

async function take(consumer, count, batchSize = count) {
  const messages = [];
  while (messages.length < count) messages.push(...(await consumer.receive(batchSize, LONG_MS)));
  return messages;
}

async function until(holds) {
  while (!holds()) await sleep(20);
}

async function fields() {
  const topic = await createTopic('fields');
  const [producer, consumer] = await Promise.all([producerOf(topic), consumerOf(topic)]);
  const properties = new Map([['naïve', 'a=b; "c" 😀']]);
  const sent = await producer.send(message(topic, 'grüß 世界', { tag: 'tag', keys: ['k1', 'k2'], properties }));
  const large = Buffer.alloc(3_000_000, 'abc');
  const second = await producer.send({ topic, body: large });
  const [got, gotLarge] = await take(consumer, 2, 1);
  say('fields', got.topic, `${got.body}`, got.tag, got.keys, [...got.properties], got.deliveryAttempt);
  say('fields id and digest', got.messageId === sent.messageId, !got.corrupted);
  say('fields offsets', sent.offset, second.offset, got.offset, gotLarge.offset);
  say('fields born', got.bornHost !== '', got.bornTimestamp > new Date(2020, 0));
  say('fields large', gotLarge.body.equals(large));
  say('ack', await outcome(consumer.ack(got)));
  say('ack twice', await outcome(consumer.ack(got)));
  await Promise.all([producer.shutdown(), consumer.shutdown()]);
}

async function refusals() {
  const topic = await createTopic('refusals');
  const [producer, consumer] = await Promise.all([producerOf(topic), consumerOf(topic)]);
  const send = (more) => outcome(producer.send(message(topic, 'x', more)));
  say('refuse an empty body', await send({ body: Buffer.alloc(0) }));
  say('refuse a body of 4 MiB', await send({ body: Buffer.alloc(4 * 2 ** 20) }));
  say('refuse a tag', await send({ tag: 'a|b' }));
  say('refuse a key', await send({ keys: ['a\n'] }));
  say('refuse a reserved property', await send({ properties: new Map([['TAGS', 'a']]) }));
  say('refuse long properties', await send({ properties: new Map([['a', 'a'.repeat(20_000)]]) }));
  say('refuse another type', await send({ messageGroup: 'a' }));
  say('refuse a topic name', await send({ topic: 'a b' }));
  say('refuse a long invisible time', await outcome(consumer.receive(1, 13 * 3_600_000)));
  await send({});
  say('refuse a short invisible time', await outcome(consumer.receive(1, 1000)));
  const unparsable = await consumerOf(topic, new FilterExpression('a >', SQL), `${topic}-sql`);
  say('refuse a filter', await outcome(unparsable.receive(1, LONG_MS)));
}

async function invisibleTime() {
  const topic = await createTopic('invisible');
  const deadLetters = await createGroup(topic, { retryMaxTimes: 1 });
  const [producer, consumer] = await Promise.all([producerOf(topic), consumerOf(topic)]);
  const { messageId } = await producer.send(message(topic, 'first'));
  const [first] = await take(consumer, 1);
  await producer.send(message(topic, 'second'));
  say('invisible while held', texts(await take(consumer, 1, 8)));
  await consumer.changeInvisibleDuration(first, 100);
  const [again] = await take(consumer, 1);
  say('invisible again', again.topic, `${again.body}`, again.deliveryAttempt, again.messageId === messageId);
  say('invisible old handle', await outcome(consumer.ack(first)));
  await consumer.changeInvisibleDuration(again, 100);
  const found = take(await consumerOf(deadLetters, '*', `${topic}-reader`), 1);
  const extra = [];
  // A message that has used up its attempts is dead-lettered only by a further receive.
  for (let isFound = false; !isFound; )
    isFound = await Promise.race([found, consumer.receive(1, LONG_MS).then((got) => void extra.push(...got))]);
  const [dead] = await found;
  say('dead letter', dead.topic, `${dead.body}`, dead.messageId === messageId, [...dead.properties], texts(extra));
  say('dead letter attempt', dead.deliveryAttempt);
}

async function filters() {
  const topic = await createTopic('filters');
  const producer = await producerOf(topic);
  const byTag = await consumerOf(topic, 'a || c', `${topic}-tag`);
  const bySql = await consumerOf(topic, new FilterExpression("n > 1 AND TAGS <> 'c'", SQL), `${topic}-sql`);
  for (const [n, tag] of [...'abcba'].entries())
    await producer.send(message(topic, `${n}`, { tag, properties: new Map([['n', `${n}`]]) }));
  say('filter by tag', texts(await take(byTag, 3)));
  say('filter by SQL', texts(await take(bySql, 2)));
}

async function fifo() {
  const topic = await createTopic('fifo', 'FIFO', 4);
  await createGroup(topic, { consumeMessageOrderly: true });
  const producer = await producerOf(topic);
  for (const text of ['a1', 'b1', 'a2', 'b2', 'a3', 'b3'])
    await producer.send(message(topic, text, { messageGroup: text[0] }));
  const consumer = await consumerOf(topic);
  const seen = [];
  for (let hasFailed = false; seen.length < 7; ) {
    const [got] = await take(consumer, 1);
    seen.push(`${got.messageGroup} ${got.body}#${got.deliveryAttempt}`);
    if (hasFailed || `${got.body}` !== 'a2') await consumer.ack(got);
    else await consumer.changeInvisibleDuration(got, 1000);
    hasFailed ||= `${got.body}` === 'a2';
  }
  for (const group of 'ab') say(`fifo ${group}`, ...seen.filter((each) => each.startsWith(group)));
}

async function fifoPush() {
  const topic = await createTopic('fifo-push', 'FIFO', 4);
  const deadLetters = await createGroup(topic, { consumeMessageOrderly: true, retryMaxTimes: 1 });
  const producer = await producerOf(topic);
  for (const text of ['1', 'bad', '3']) await producer.send(message(topic, text, { messageGroup: 'a' }));
  const seen = [];
  await pushConsumerOf(topic, ({ body }) => seen.push(`${body}`) && `${body}` !== 'bad');
  await until(() => seen.includes('3'));
  say('fifo push', seen);
  say('fifo push dead letter', texts(await take(await consumerOf(deadLetters, '*', `${topic}-reader`), 1)));
}

async function push() {
  const topic = await createTopic('push', 'NORMAL', 4);
  const deadLetters = await createGroup(topic, { retryMaxTimes: 2 });
  const producer = await producerOf(topic);
  const seen = [];
  const consume = ({ body, deliveryAttempt }) => {
    seen.push(`${body}#${deliveryAttempt}`);
    return `${body}` !== 'bad' && (`${body}` !== 'once' || deliveryAttempt > 1);
  };
  await Promise.all([pushConsumerOf(topic, consume), pushConsumerOf(topic, consume)]);
  await Promise.all(['a', 'b', 'c', 'once', 'bad'].map((text) => producer.send(message(topic, text))));
  say('push dead letter', texts(await take(await consumerOf(deadLetters, '*', `${topic}-reader`), 1)));
  await until(() => seen.length >= 8);
  say('push', seen.sort());
}

async function delays() {
  const topic = await createTopic('delays', 'DELAY');
  const [producer, consumer] = await Promise.all([producerOf(topic), consumerOf(topic)]);
  const deliveryTimestamp = new Date(Date.now() + 2000);
  await producer.send(message(topic, 'much later', { delay: LONG_MS }));
  await producer.send(message(topic, 'later', { deliveryTimestamp }));
  const [got] = await take(consumer, 1);
  // Allow a second of slack, since RocketMQ rounds delivery times down to the second.
  say('delay', `${got.body}`, +got.deliveryTimestamp === +deliveryTimestamp, Date.now() >= deliveryTimestamp - 1000);
  say('delay of a month', await outcome(producer.send(message(topic, 'x', { delay: 30 * 86_400_000 }))));
}

async function priorities() {
  const topic = await createTopic('priorities', 'PRIORITY', 4);
  const producer = await producerOf(topic);
  for (const priority of [1, 9, 2, 1]) await producer.send(message(topic, `${priority}`, { priority }));
  const got = await take(await consumerOf(topic), 4, 1);
  say('priority', ...got.map(({ priority }) => priority));
}

async function transactions() {
  const topic = await createTopic('transactions', 'TRANSACTION');
  const checked = new Set();
  const check = async ({ body }) => {
    checked.add(`${body}`);
    return `${body}`.includes('commit') ? Resolution.Commit : Resolution.Rollback;
  };
  const [producer, consumer] = await Promise.all([producerOf(topic, { checker: { check } }), consumerOf(topic)]);
  for (const text of ['rollback', 'commit', 'late rollback', 'late commit']) {
    const transaction = producer.beginTransaction();
    await producer.send(message(topic, text), transaction);
    if (!text.startsWith('late')) await transaction[text]();
  }
  await until(() => checked.has('late rollback'));
  // Deduplicate, since RocketMQ may commit a message twice.
  const seen = new Set();
  while (seen.size < 2) for (const text of texts(await take(consumer, 1, 8))) seen.add(text);
  say('transactions', [...seen].sort());
}

const scenarios = [fields, refusals, invisibleTime, filters, fifo, fifoPush, push, delays, priorities, transactions];
await Promise.all(scenarios.map((scenario) => scenario()));
process.stdout.write('', () => process.exit());
