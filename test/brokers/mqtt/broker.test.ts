import amqplib from 'amqplib';
import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest';
import { Broker } from '../../../src/brokers/mqtt/broker.js';
import { OwedRetained } from '../../../src/brokers/mqtt/owed-retained.js';
import { Reason } from '../../../src/brokers/mqtt/packets.js';
import { ExchangeAccess } from '../../../src/exchange/exchange-access.js';
import { type AmqpListener, listenAmqp } from '../../../src/exports/amqp.js';
import { type EmbeddedMqtt, listenMqtt, startMqtt } from '../../../src/exports/mqtt.js';
import { VarveError } from '../../../src/main.js';
import { openQueues } from '../../../src/queue/main.js';
import { RawMqtt } from '../../clients/mqtt/raw-mqtt.mjs';

const KEPT = { clean: false, properties: { sessionExpiryInterval: 600 } };
let broker: EmbeddedMqtt;
let amqp: AmqpListener;

beforeAll(async () => {
  broker = await startMqtt({ maxRetainedBytes: 2 * 2 ** 20, authenticationTimeoutMs: 600_000 });
  amqp = await listenAmqp(broker.node, { guest: true, authenticationTimeoutMs: 600_000 });
});
afterAll(() => broker.close());

async function open(fields: object = {}, address = broker.brokers[0]): Promise<RawMqtt> {
  const client = await RawMqtt.open(address, fields);
  onTestFinished(() => void client.socket.destroy());
  return client;
}

async function subscriber(filter: string, fields: object = {}): Promise<RawMqtt> {
  const client = await open(fields);
  expect(await client.subscribe(filter)).toBe(1);
  return client;
}

/** Ends a connection as a crash would: its node does not get to store which retained messages it is owed. */
async function lose(client: RawMqtt): Promise<void> {
  const save = vi.spyOn(OwedRetained.prototype, 'save').mockResolvedValue();
  await client.disconnect();
  save.mockRestore();
}

async function owedEntries(clientId: string): Promise<unknown[]> {
  const { topology } = await openQueues(broker.node);
  const { id } = topology.queue(`mqtt-subscription-${clientId}qos1`);
  return [...topology.entries()].flatMap(({ key, value }) => (key.startsWith(`mqtt/owed/${id}/`) ? [value] : []));
}

const payloads = (messages: { payload: string }[]): string[] => messages.map(({ payload }) => payload);
const hasQueue = async (id: string): Promise<boolean> =>
  (await openQueues(broker.node)).topology.queue(`mqtt-subscription-${id}qos1`) !== undefined;

describe('messages', () => {
  test('filters match by level, and AMQP wildcards have no meaning', async () => {
    const client = await subscriber('f/+/*');
    await client.subscribe('+/end');
    for (const topic of ['f/a/*', 'f/a/b', 'f/a.b/*', 'f//*', 'f.a.*', '$f/end', 'f/end'])
      await client.publish(topic, topic);
    expect((await client.receiveUntil('f/end')).map(({ topic }) => topic)).toEqual(['f/a/*', 'f/a.b/*', 'f//*']);
  });

  test('overlapping subscriptions get one copy of a message, with the highest QoS and all subscription identifiers', async () => {
    const client = await open({ clientId: 'o', ...KEPT });
    await client.subscribe('o/#', { qos: 0 }, { subscriptionIdentifier: 1 });
    await client.subscribe('o/a', { qos: 0 }, { subscriptionIdentifier: 9 });
    await client.subscribe('o/a', { qos: 2 }, { subscriptionIdentifier: 2 });
    for (const topic of ['o/a', 'o/b', 'o/end']) await client.publish(topic, topic);
    expect(await client.receiveUntil('o/end')).toMatchObject([
      { qos: 1, properties: { subscriptionIdentifier: [1, 2] } },
      { qos: 0, properties: { subscriptionIdentifier: 1 } },
    ]);
    const answer = await client.ask({ cmd: 'unsubscribe', unsubscriptions: ['o/#', 'o/a', 'o/x'] });
    expect(answer.granted).toEqual([0, 0, Reason.noSubscriptionExisted]);
    expect((await client.publish('o/a', '')).reasonCode).toBe(Reason.noMatchingSubscribers);
  });

  test('user properties keep their order', async () => {
    const client = await subscriber('u');
    const chunks: Buffer[] = [];
    client.socket.on('data', (chunk: Buffer) => chunks.push(chunk));
    await client.publish('u', 'x', { properties: { userProperties: [{ b: '' }, { 7: 'y' }, { b: 'z' }] } });
    await client.receive();
    expect(Buffer.concat(chunks).toString('latin1')).toContain('&\0\x01b\0\0&\0\x017\0\x01y&\0\x01b\0\x01z');
  });

  test('no more than Receive Maximum messages are unacknowledged, and one that is too large is skipped', async () => {
    const client = await subscriber('w', { properties: { receiveMaximum: 1, maximumPacketSize: 100 } });
    for (const payload of ['1', 'x'.repeat(100), '2']) await client.publish('w', payload);
    const first = await client.next('publish');
    client.send({ cmd: 'pingreq' });
    expect((await client.next()).cmd).toBe('pingresp');
    client.send({ cmd: 'puback', messageId: first.messageId, reasonCode: 0 });
    expect((await client.receive()).payload).toBe('2');
  });

  test('MQTT 3 may publish with QoS 2', async () => {
    const client = await subscriber('q2', { protocolVersion: 4 });
    const { cmd, messageId } = await client.publish('q2', 'x', { qos: 2 });
    expect([cmd, (await client.ask({ cmd: 'pubrel', messageId })).cmd]).toEqual(['pubrec', 'pubcomp']);
    expect(await client.receive()).toMatchObject({ payload: 'x', qos: 1 });
  });

  test('AMQP and MQTT clients receive messages from each other', async () => {
    const connection = await amqplib.connect(`amqp://127.0.0.1:${amqp.port}`);
    onTestFinished(() => connection.close());
    const channel = await connection.createConfirmChannel();
    const { queue } = await channel.assertQueue('', { exclusive: true });
    await channel.bindQueue(queue, 'amq.topic', 'up.*');
    const client = await subscriber('down/#');
    const properties = { responseTopic: 'a/b', correlationData: Buffer.from('c'), userProperties: { k: 'v' } };
    await client.publish('up/1', 'hello', { properties });
    expect(await channel.get(queue)).toMatchObject({
      fields: { exchange: 'amq.topic', routingKey: 'up.1' },
      properties: { deliveryMode: 2, correlationId: 'c', headers: { k: 'v', 'x-reply-to-topic': 'a.b' } },
    });
    for (const key of ['down.#', 'down.\x01']) channel.publish('amq.topic', key, Buffer.from('has no topic'));
    channel.publish('amq.topic', 'down.1', Buffer.from('back'), { persistent: true, headers: { n: 1, lines: 'a\nb' } });
    const { topic, qos, properties: given } = await client.receive();
    expect([topic, qos, { ...given.userProperties }]).toEqual(['down/1', 1, { n: '1' }]);
  });
});

describe('sessions', () => {
  test('a connection that takes over a session gets the unacknowledged messages first, and the old one is told why', async () => {
    const [old, publisher] = [await subscriber('t', { clientId: 't', ...KEPT }), await open()];
    await publisher.publish('t', '1');
    await old.next('publish');
    const next = await open({ clientId: 't', ...KEPT });
    await publisher.publish('t', '2');
    expect((await old.next()).reasonCode).toBe(Reason.sessionTakenOver);
    expect(next.connack.sessionPresent).toBe(true);
    expect([await next.receive(), await next.receive()]).toMatchObject([{ payload: '1', dup: true }, { dup: false }]);
  });

  test.each([4, 5])(
    'the session of a client that only publishes is present, and one that has lost its queue is not (MQTT %i)',
    async (protocolVersion) => {
      const fields = { clientId: `sensor${protocolVersion}`, protocolVersion, ...KEPT };
      const isPresent = async (use = async (_: RawMqtt): Promise<unknown> => {}) => {
        const client = await open(fields);
        await use(client);
        await client.disconnect();
        return client.connack.sessionPresent;
      };
      expect([await isPresent(), await isPresent(), await isPresent((client) => client.subscribe('s'))]).toEqual([
        false,
        true,
        true,
      ]);
      const engine = await openQueues(broker.node);
      await engine.delete(engine.topology.queue(`mqtt-subscription-${fields.clientId}qos1`));
      expect([await isPresent(), await isPresent()]).toEqual([false, true]);
    },
  );

  test('a resumed session gets the retained message that it had not acknowledged, before later messages and only once', async () => {
    const publisher = await open();
    for (const topic of ['owed/a', 'owed/b']) await publisher.publish(topic, topic, { retain: true });
    const first = await subscriber('owed/+', { clientId: 'owed', ...KEPT });
    await first.receive();
    await first.next('publish');
    await first.disconnect();
    await publisher.publish('owed/b', 'later');
    const second = await open({ clientId: 'owed', ...KEPT });
    expect(await second.receiveUntil('later')).toMatchObject([{ payload: 'owed/b', retain: true, dup: true }]);
    await second.disconnect();
    await publisher.publish('owed/b', 'last');
    expect(await (await open({ clientId: 'owed', ...KEPT })).receiveUntil('last')).toEqual([]);
    for (const topic of ['owed/a', 'owed/b']) await publisher.publish(topic, '', { retain: true });
  });

  test('a retained message with QoS 1 comes again after each crash until it is acknowledged, and one with QoS 0 does not', async () => {
    const publisher = await open();
    const topics = ['crash/0', 'crash/a', 'crash/b'];
    for (const topic of topics) await publisher.publish(topic, topic, { retain: true });
    publisher.send({ cmd: 'publish', topic: 'crash/0', payload: 'once', qos: 0, retain: true });
    await publisher.publish('crash', 'stored');
    const fields = { clientId: 'crash', ...KEPT };
    await lose(await subscriber('crash/+', fields));

    const second = await open(fields);
    expect(await second.receive()).toMatchObject({ payload: 'crash/a', retain: true, dup: true });
    await expect
      .poll(() => owedEntries('crash'), { timeout: 10_000 })
      .toMatchObject([{ subscriptions: [{ filter: 'crash/b' }] }]);
    await lose(second);

    const third = await open(fields);
    await publisher.publish('crash/b', 'later');
    expect(await third.receiveUntil('later')).toMatchObject([{ payload: 'crash/b', retain: true, dup: true }]);
    await expect.poll(() => owedEntries('crash'), { timeout: 10_000 }).toEqual([]);
    for (const topic of topics) await publisher.publish(topic, '', { retain: true });
  });

  test('a session that is owed the retained messages of too many filters to list gets them all after a crash', async () => {
    const publisher = await open();
    const filters = Array.from({ length: 501 }, (_, i) => `many/${i}`);
    const retainAll = (payload: string) =>
      Promise.all(filters.map((topic) => publisher.publish(topic, payload, { retain: true })));
    await retainAll('x');
    const fields = { clientId: 'many', ...KEPT };
    const first = await open(fields);
    await first.ask({ cmd: 'subscribe', subscriptions: filters.map((topic) => ({ topic, qos: 1 })) });
    await lose(first);
    const second = await open(fields);
    await publisher.publish('many/0', 'later');
    expect((await second.receiveUntil('later')).map(({ topic }) => topic).sort()).toEqual(filters.toSorted());
    await (await open({ clientId: 'many', clean: true })).disconnect();
    await retainAll('');
  });

  test('a SUBSCRIBE stores nothing for retained messages unless a persistent session gets one with QoS 1', async () => {
    const publisher = await open();
    publisher.send({ cmd: 'publish', topic: 'free/0', payload: 'x', qos: 0, retain: true });
    await publisher.publish('free/1', 'x', { retain: true });
    await subscriber('free/1', { clientId: 'transient' });
    const client = await subscriber('free/0', { clientId: 'free', ...KEPT });
    await client.subscribe('free/none');
    await client.subscribe('free/1', { qos: 0 });
    await client.subscribe('free/+', { rh: 2 });
    expect([await owedEntries('transient'), await owedEntries('free')]).toEqual([[], []]);
    await client.subscribe('free/1');
    expect(await owedEntries('free')).toMatchObject([{ subscriptions: [{ filter: 'free/1' }] }]);
    for (const topic of ['free/0', 'free/1']) await publisher.publish(topic, '', { retain: true });
  });

  test.each([
    ['keeps its QoS', false, 0],
    ['has lowered its QoS', true, 1],
  ])('a listener that closes returns the message in flight to a client that %s', async (_, lowers, failures) => {
    const [listener, engine] = [await listenMqtt(broker.node), await openQueues(broker.node)];
    const topic = `stopped-${lowers}`;
    const client = await open({ clientId: topic, ...KEPT }, `127.0.0.1:${listener.port}`);
    await client.subscribe(topic);
    await client.publish(topic, 'held');
    await client.next('publish');
    if (lowers) await client.subscribe(topic, { qos: 0 });
    await listener.close();
    const { delivery } = await engine.get(engine.topology.queue(`mqtt-subscription-${topic}qos1`));
    expect(delivery).toMatchObject({ redeliveries: 1, failures });
    await delivery.requeue();
    expect(await (await open({ clientId: topic, ...KEPT })).receive()).toMatchObject({ qos: 1, dup: true });
  });

  test('an unacknowledged message comes again with QoS 1 after its subscription was lowered to 0', async () => {
    const first = await subscriber('lowered', { clientId: 'lowered', ...KEPT });
    await first.publish('lowered', 'held');
    await first.next('publish');
    await first.subscribe('lowered', { qos: 0 });
    await first.disconnect();
    expect(await (await open({ clientId: 'lowered', ...KEPT })).receive()).toMatchObject({
      payload: 'held',
      qos: 1,
      dup: true,
    });
  });

  test('a clean start drops subscriptions and messages', async () => {
    await (await subscriber('c/old', { clientId: 'c', ...KEPT })).disconnect();
    await (await open()).publish('c/old', 'old');
    const client = await subscriber('c/new', { clientId: 'c', ...KEPT, clean: true });
    expect(client.connack.sessionPresent).toBe(false);
    for (const topic of ['c/old', 'c/new']) await client.publish(topic, topic);
    expect((await client.receive()).payload).toBe('c/new');
  });

  test('session expiry, message expiry and will delay are honoured', async () => {
    const watcher = await subscriber('e/will');
    const will = { topic: 'e/will', payload: 'gone', properties: { willDelayInterval: 86_000 } };
    const fields = { clientId: 'e', clean: false, properties: { sessionExpiryInterval: 7200 }, will };
    await (await subscriber('e/x', fields)).disconnect({ reasonCode: Reason.disconnectWithWill });
    for (const messageExpiryInterval of [1800, 36_000])
      await watcher.publish('e/x', `${messageExpiryInterval}`, { properties: { messageExpiryInterval } });
    await broker.advanceTime('1h');
    const client = await open(fields);
    const { payload, properties } = await client.receive();
    expect([payload, properties.messageExpiryInterval <= 32_400]).toEqual(['36000', true]);
    await client.disconnect({ reasonCode: Reason.disconnectWithWill });
    await watcher.publish('e/will', 'not yet');
    await broker.advanceTime('3h');
    expect(payloads(await watcher.receiveUntil('gone'))).toEqual(['not yet']);
    await expect.poll(() => hasQueue('e')).toBe(false);
  });

  test('a will is published when the connection is lost, and not after a DISCONNECT', async () => {
    const watcher = await subscriber('will');
    await (await open({ will: { topic: 'will', payload: 'polite' } })).disconnect();
    (await subscriber('x', { clientId: 'lost', will: { topic: 'will', payload: 'lost' } })).socket.destroy();
    expect((await watcher.receive()).payload).toBe('lost');
    await expect.poll(() => hasQueue('lost')).toBe(false);
  });

  test('a node whose disk has failed tells a connecting client that it is unavailable', async () => {
    const join = vi.spyOn(Broker.prototype, 'join').mockRejectedValueOnce(new VarveError('DISK_FAILED', 'EIO'));
    onTestFinished(() => join.mockRestore());
    expect((await open({ clientId: 'unlucky' })).connack).toMatchObject({ reasonCode: Reason.serverUnavailable });
  });

  test('a will that cannot be routed is dropped, and holds up no other', async () => {
    const watcher = await subscriber('stuck/#');
    const { findRoute } = ExchangeAccess.prototype;
    const spy = vi.spyOn(ExchangeAccess.prototype, 'findRoute').mockImplementation(function (...args) {
      if (args[2].routingKey === 'stuck.bad') throw new VarveError('INVALID_ARGUMENT', 'too many bindings');
      return findRoute.apply(this, args);
    });
    onTestFinished(() => spy.mockRestore());
    for (const topic of ['stuck/bad', 'stuck/good']) {
      const client = await open({ clientId: 'stuck', will: { topic, payload: topic } });
      await client.disconnect({ reasonCode: Reason.disconnectWithWill });
    }
    expect((await watcher.receive()).payload).toBe('stuck/good');
  });

  test('a client that exceeds its keep-alive is disconnected', async () => {
    expect((await (await open({ keepalive: 1 })).next()).reasonCode).toBe(Reason.keepAliveTimeout);
  });
});

describe('retained messages', () => {
  test('the last retained message of each topic comes before live messages, over several pages', async () => {
    const publisher = await open();
    const large = 'x'.repeat(300_000);
    const all = [
      ['r', large],
      ['r/a', 'old'],
      ['r/a', large],
      ['r/b', 'removed'],
      ['r/b', ''],
      ['r/c', 'c'],
      ['rr', 'other'],
    ];
    for (const [topic, payload] of all) await publisher.publish(topic, payload, { retain: true });
    const client = await subscriber('r/#', { properties: { receiveMaximum: 1 } });
    await publisher.publish('r/c', 'live', { retain: true });
    const messages = await client.receiveUntil('live');
    expect(messages.map(({ topic, payload, retain }) => `${topic} ${payload.length} ${retain}`).slice(0, 2)).toEqual([
      'r 300000 true',
      'r/a 300000 true',
    ]);
    expect(['', 'c']).toContain(payloads(messages.slice(2)).join());
  });

  test('retained messages beyond the limits are refused, and a purge removes the stored ones', async () => {
    await broker.purge();
    const client = await open();
    const codes = [];
    for (const [i, topic] of [...'aabca'].entries())
      codes.push(
        (await client.publish(`big/${topic}`, Buffer.alloc(i === 0 ? 1.1e6 : 1e6), { retain: true })).reasonCode,
      );
    expect(codes.map((code) => code === Reason.quotaExceeded)).toEqual([true, false, false, true, false]);
    await broker.purge();
    await client.subscribe('big/#');
    await client.publish('big/end', 'end');
    expect(await client.receiveUntil('end')).toEqual([]);
  });
});

describe('refusals', () => {
  const publish = { cmd: 'publish', topic: 'a', payload: '', qos: 1 };
  const userProperties = { a: 'x'.repeat(60_000), b: 'x'.repeat(60_000) };
  test.each([
    ['a wildcard in a topic', { ...publish, topic: 'a/+' }, Reason.invalidTopic],
    ['a long topic', { ...publish, topic: 'a'.repeat(256) }, Reason.invalidTopic],
    ['a control character in a topic', { ...publish, topic: 'a\x01' }, Reason.invalidTopic],
    ['a non-character', { ...publish, properties: { userProperties: { a: '\uffff' } } }, Reason.malformedPacket],
    ['properties beyond an AMQP frame', { ...publish, properties: { userProperties } }, Reason.packetTooLarge],
    ['QoS 2', { ...publish, qos: 2 }, Reason.qosNotSupported],
    ['an unknown alias', { ...publish, topic: '', properties: { topicAlias: 3 } }, Reason.protocolError],
    ['a repeated property', { ...publish, properties: { contentType: ['a', 'b'] } }, Reason.malformedPacket],
    ['packet identifier 0', { ...publish, messageId: 0 }, Reason.malformedPacket],
    ['invalid UTF-8', Buffer.from([0x30, 4, 0, 1, 0xff, 0]), Reason.malformedPacket],
    ['a cut-off property', Buffer.from([0x30, 6, 0, 1, 0x61, 2, 2, 0]), Reason.malformedPacket],
    ['an endless length', Buffer.from([0x30, 255, 255, 255, 255, 1]), Reason.malformedPacket],
    ['a packet of 256 MiB', Buffer.from([0x30, 255, 255, 255, 127]), Reason.packetTooLarge],
    ['a second CONNECT', { cmd: 'connect', protocolVersion: 5, clientId: '' }, Reason.protocolError],
  ])('%s ends the connection', async (_, packet, reasonCode) => {
    const client = await open();
    expect(await client.ask(packet)).toMatchObject({ cmd: 'disconnect', reasonCode });
    await client.closed;
  });

  test('invalid and shared filters are refused individually', async () => {
    const subscriptions = ['a/#/b', 'a+', '', '$share/g/a', '+/#'].map((topic) => ({ topic, qos: 0 }));
    expect((await (await open()).ask({ cmd: 'subscribe', subscriptions })).granted).toEqual([143, 143, 143, 158, 0]);
  });

  test('logins, virtual hosts and permissions work as in RabbitMQ', async () => {
    const { node } = broker;
    const listener = await listenMqtt(node, { requireLogin: true, authenticationTimeoutMs: 600_000 });
    onTestFinished(() => listener.close());
    const grant = (user: string, configure: string, write: string, read: string) =>
      ({ type: 'set-permission', permission: { user, vhost: 'iot', configure, write, read } }) as const;
    await node.access.change([
      { type: 'set-vhost', vhost: { name: 'iot' } },
      ...['app', 'sensor'].map((name) => ({ type: 'set-user', name, password: 'pw' }) as const),
      grant('app', '^mqtt-', '^mqtt-', '.*'),
      grant('sensor', '', '^amq\\.topic$', ''),
    ]);
    const as = (username: string, fields = {}) =>
      open({ username, password: Buffer.from('pw'), ...fields }, `127.0.0.1:${listener.port}`);
    const reasonOf = async (...args: Parameters<typeof as>) => (await as(...args)).connack.reasonCode;
    const [app, sensor] = [await as('iot:app', { clientId: 'app', ...KEPT }), await as('iot:sensor')];
    expect([await app.subscribe('#'), await sensor.subscribe('#')]).toEqual([1, Reason.notAuthorized]);
    expect(await reasonOf('iot:app', { password: Buffer.from('wrong') })).toBe(Reason.badLogin);
    expect(await reasonOf('app')).toBe(Reason.notAuthorized);
    expect(await reasonOf('iot:app', { will: { topic: 'a', payload: 'x' } })).toBe(Reason.notAuthorized);
    expect(await reasonOf('iot:sensor', { clientId: 'app' })).toBe(Reason.notAuthorized);
    await (await open()).publish('a', 'of another virtual host');
    await sensor.publish('a', '1');
    expect((await app.receive()).payload).toBe('1');
    expect((await (await as('iot:app')).publish('a', '')).reasonCode).toBe(Reason.notAuthorized);
    await node.access.change([grant('app', '^mqtt-', '^mqtt-', '')]);
    await sensor.publish('a', '2');
    expect(await app.next()).toMatchObject({ cmd: 'disconnect', reasonCode: Reason.notAuthorized });
  });
});
