/** Every client option is either honoured or refused, and every stored message can be read. */
import { expect, onTestFinished, test, vi } from 'vitest';
import { virtualTopicOf } from '../../../src/brokers/activemq/jms/destinations.js';
import { routerOf, settingsOf } from '../../../src/brokers/activemq/jms/router.js';
import { AckType } from '../../../src/brokers/activemq/openwire/commands.js';
import { decodeProperties } from '../../../src/brokers/activemq/openwire/properties.js';
import { until } from '../../cluster/harness.js';
import { queue, textOf, topic } from './openwire-client.js';
import { sharedBroker } from './shared-broker.js';

const broker = sharedBroker();
const { stats, contents } = broker;

test.each([
  ['Consumer.a.VirtualTopic.x.y', 'VirtualTopic.x.y'],
  ['Consumer.*.VirtualTopic.x.>', 'VirtualTopic.x.>'],
  ['Consumer.a.*.x', 'VirtualTopic.x'],
  ['Consumer.a.>', 'VirtualTopic.>'],
  ['Consumer.a.Other.>', undefined],
  ['*.a.VirtualTopic.x', undefined],
])('the queue %s gets the topic %s', (name, expected) => {
  expect(virtualTopicOf(name)).toBe(expected);
});

test('a wildcard consumer of virtual topics has a queue of its own, which keeps messages while it is away', async () => {
  const [first, second] = [await broker.openWire(), await broker.openWire()];
  const [narrow, wide] = [queue('Consumer.a.VirtualTopic.v.*'), queue('Consumer.a.VirtualTopic.v.>')];
  await first.consume(narrow);
  await first.close();
  const other = await second.consume(wide);
  await second.send(topic('VirtualTopic.w'), 'elsewhere');
  await second.send(topic('VirtualTopic.v.eu'), 'one');
  const [{ message }] = await other.take(1);
  expect(message).toMatchObject({ destination: wide, originalDestination: topic('VirtualTopic.v.eu') });
  expect(await stats(narrow.name)).toMatchObject({ ready: 1, consumers: 0 });
  expect((await (await second.consume(narrow)).take(1)).map(textOf)).toEqual(['one']);
});

test('options in a destination string are applied, and are not part of its name', async () => {
  const client = await broker.stomp();
  const destination = '/queue/jobs?consumer.prefetchSize=1&consumer.selector=n%3E1';
  for (const n of [1, 2, 3]) await client.ask('SEND', { destination, n, 'content-length': 1 }, `${n}`);
  await client.ask('SUBSCRIBE', { id: 1, destination, ack: 'client' });
  expect(await client.next()).toMatchObject({ headers: { destination: '/queue/jobs' }, body: '2' });
  expect(await stats('jobs')).toMatchObject({ ready: 2, unacknowledged: 1 });
  const consumer = await (await broker.openWire()).consume(queue("jobs?consumer.selector=n='3'"));
  expect((await consumer.take(1)).map(textOf)).toEqual(['3']);
});

test('a durable subscription that was stored with options in its topic name keeps its messages', async () => {
  const name = '@jms:durable/old/s';
  const destination = '/topic/old?consumer.priority=1';
  const subscription = { topics: [topic('old?consumer.priority=1')], selector: '', except: '' };
  await broker.engine.declare(name, { ...settingsOf(name), metadata: { subscription } });
  const client = await broker.stomp({ 'client-id': 'old' });
  await client.ask('SEND', { destination }, 'kept');
  await client.ask('SUBSCRIBE', { id: 1, destination, 'activemq.subscriptionName': 's' });
  expect((await client.next()).body).toBe('kept');
});

test("noLocal leaves a connection's own messages in a queue, and a selector can name the reply queue", async () => {
  const [own, other] = [await broker.openWire(), await broker.openWire()];
  const replyTo = queue('r');
  await own.send(queue('local'), 'own', { replyTo });
  await other.send(queue('local'), 'no reply');
  await other.send(queue('local'), 'wanted', { replyTo });
  const selector = "JMSReplyTo = 'queue://r' AND JMSDestination = 'queue://local'";
  const consumer = await own.consume(queue('local'), { noLocal: true, selector });
  expect((await consumer.take(1)).map(textOf)).toEqual(['wanted']);
  expect(await contents('local')).toEqual(['own', 'no reply']);
});

test('the STOMP listener refuses features that it does not implement', async () => {
  const client = await broker.stomp();
  for (const [command, headers, reason] of [
    ['SEND', { destination: '/queue/no?producer.windowSize=1' }, '"producer.windowSize" is not supported'],
    ['SEND', { transformation: 'jms-map-json' }, 'a transformation other than jms-byte is not supported'],
    ['SUBSCRIBE', { transformation: 'jms-object-json' }, 'other than jms-byte or jms-map-json'],
    ['SEND', { 'ActiveMQ.Retain': true }, 'ActiveMQ.Retain is not supported'],
    ['SEND', { destination: '/topic/ActiveMQ.Scheduler.Management' }, 'managing scheduled messages'],
    ['SEND', { 'reply-to': '/queue/' }, 'has 0 characters'],
    ['SUBSCRIBE', { destination: '/queue/no?consumer.exclusive=yes' }, 'expected true or false'],
    ['SUBSCRIBE', { 'activemq.prefetch': 1 }, '"activemq.prefetch" is not supported'],
    ['SUBSCRIBE', { 'activemq.retroactive': true }, 'a retroactive consumer'],
    ['SUBSCRIBE', { 'activemq.maximumPendingMessageLimit': 5 }, 'maximumPendingMessageLimit is not'],
    ['SUBSCRIBE', { ack: 'individual' }, 'invalid ack'],
    ['SUBSCRIBE', { browser: true }, 'browsing a topic'],
    ['SUBSCRIBE', { selector: 'JMSXDeliveryCount > 1' }, 'a selector on JMSXDeliveryCount'],
  ] as const) {
    const answer = await client.ask(command, { id: 1, destination: '/topic/no', ...headers });
    expect(answer.headers.message).toContain(reason);
  }
  expect(broker.engine.topology.queue('no')).toBeUndefined();
  expect((await broker.stomp({ 'activemq.manageable': true })).connected.headers.message).toContain('not supported');
  expect((await broker.stomp({ 'request-id': 7 })).connected.headers['response-id']).toBe('7');
});

test('the OpenWire listener refuses features that it does not implement, and messages that it cannot store', async () => {
  const client = await broker.openWire({ clientId: 'me' });
  const to = queue('refused');
  const { consumerId } = await client.consume(topic('used'), { subscriptionName: 's' });
  const consumer = { type: 'ConsumerInfo', destination: topic('t'), prefetchSize: 1 };
  const crowd = Object.fromEntries(Array.from({ length: 10_001 }, (_, i) => [`p${i}`, true]));
  for (const [command, reason] of [
    [client.message(to, '', { targetConsumerId: consumerId }), 'targetConsumerId is not'],
    [client.message(to, '', { replyTo: queue('') }), 'has 0 characters'],
    [client.message(to, '', { properties: crowd }), 'the limit is 10000'],
    [client.message(topic('\ud800'), ''), 'not valid Unicode'],
    [{ ...consumer, selector: "a = '\ud800'", subscriptionName: 'odd' }, 'not valid Unicode'],
    [{ ...consumer, retroactive: true }, 'a retroactive consumer'],
    [{ ...consumer, networkSubscription: true }, 'another broker'],
    [{ ...consumer, destination: to, exclusive: true, prefetchSize: 0 }, 'exclusive consumer with a prefetch of 0'],
    [{ ...consumer, consumerId: { ...consumerId, connectionId: 'c'.repeat(600) } }, 'may have 512 characters'],
    [{ type: 'ConsumerControl', consumerId, stop: true }, 'ConsumerControl'],
    [{ type: 'ConnectionControl', suspend: true }, 'ConnectionControl'],
    [{ type: 'MessagePull', consumerId, correlationId: 'c' }, 'by its id'],
    [{ type: 'MessageAck', consumerId, ackType: 7 }, 'acknowledgement type 7'],
    [{ type: 'RemoveSubscriptionInfo', clientId: 'you', subscriptionName: 's' }, 'another client id'],
    [{ type: 'DestinationInfo', destination: to, operation: 2 }, 'destination operation 2'],
    [{ type: 'DestinationInfo', destination: queue('a.>'), operation: 1 }, 'deleting by a wildcard'],
    [{ type: 'DestinationInfo', destination: topic('used'), operation: 1 }, 'still has an active subscription'],
  ]) {
    await expect(client.request(command)).rejects.toThrow(reason);
  }
  expect(broker.engine.topology.queue('refused')).toBeUndefined();
  await expect(broker.openWire({ clientId: '\ud800' })).rejects.toThrow('InvalidClientID');
});

test('the largest expiration is kept exactly, in selectors, over STOMP, and in dead letters of either kind', async () => {
  const client = await broker.openWire();
  for (const text of 'abc') await client.send(queue('never'), text, { expiration: 2 ** 63 });
  const never = 2n ** 63n - 1n;
  await (await broker.engine.get(broker.engine.topology.queue('never')!))!.delivery.reject();
  const stomp = await broker.stomp();
  await stomp.ask('SUBSCRIBE', { id: 1, destination: 'never?consumer.prefetchSize=1', ack: 'client' });
  expect((await stomp.next()).headers.expires).toBe(`${never}`);
  const consumer = await client.consume(queue('never'), { selector: `JMSExpiration = ${never}` });
  await consumer.ack(await consumer.take(1), { ackType: AckType.Poison });
  const letters = await (await client.consume(queue('ActiveMQ.DLQ'))).take(2);
  expect(letters.map(textOf).sort()).toEqual(['a', 'c']);
  for (const { message } of letters)
    expect(decodeProperties(message.properties).properties.originalExpiration).toBe(never);
});

test("expirations and timestamps follow the cluster's clock, not the machine's", async () => {
  const agreed = Date.now() - 2 * 3_600_000;
  const clock = vi.spyOn(await routerOf(broker.node), 'now').mockReturnValue(agreed);
  onTestFinished(() => clock.mockRestore());
  const client = await broker.stomp();
  await client.ask('SEND', { destination: 'clock', expires: agreed + 3_600_000 }, 'alive');
  expect(await contents('clock')).toEqual(['alive']);
  await client.ask('SUBSCRIBE', { id: 1, destination: 'clock' });
  expect(await client.next()).toMatchObject({ body: 'alive', headers: { timestamp: `${agreed}` } });
});

test('a stored reply queue that the Java client could not parse is escaped', async () => {
  const { queue: declared } = await broker.engine.declare('odd-replies');
  for (const replyTo of [' ', 'a?%', 'a,queue://', 'a,b'])
    await broker.engine.publish([declared], { body: Buffer.alloc(0), replyTo });
  const dispatches = await (await (await broker.openWire()).consume(queue('odd-replies'))).take(4);
  expect(dispatches.map(({ message }) => message.replyTo.name)).toEqual(['%20', 'a%3F%', 'a%2Cqueue%3A//', 'a,b']);
});

test('an expensive selector is evaluated by its consumer, which still gets only matching messages', async () => {
  const client = await broker.openWire({ clientId: 'costly' });
  const options = { subscriptionName: 's', selector: `p LIKE '%${'a'.repeat(300)}b'`, prefetchSize: 0 };
  const consumer = await client.consume(topic('costly'), options);
  const long = 'a'.repeat(2000);
  await client.send(topic('costly'), 'cheap', { properties: { p: 'c' } });
  await client.send(topic('costly'), 'expired', { properties: { p: long }, expiration: 1 });
  await client.send(topic('costly'), 'unwanted', { properties: { p: long } });
  await client.send(topic('costly'), 'wanted', { properties: { p: `${long}b` } });
  expect(await contents('@jms:durable/costly/s')).toEqual(['unwanted', 'wanted']);
  await client.request({ type: 'ConsumerControl', consumerId: consumer.consumerId, prefetch: 10 });
  expect((await consumer.take(1)).map(textOf)).toEqual(['wanted']);
  // Dead letters of one queue keep their order, so this one arrives after any earlier ones.
  await client.send(topic('costly'), 'dead', { properties: { p: `${long}b` }, expiration: 1 });
  await until('it is dead', async () => (await contents('ActiveMQ.DLQ')).includes('dead'));
  expect(await contents('ActiveMQ.DLQ')).not.toContain('expired');
});
