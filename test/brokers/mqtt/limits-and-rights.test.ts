import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { Broker } from '../../../src/brokers/mqtt/broker.js';
import { Reason } from '../../../src/brokers/mqtt/packets.js';
import { Subscriptions } from '../../../src/brokers/mqtt/subscriptions.js';
import { openExchanges } from '../../../src/exchange/exchange-access.js';
import { listenMqtt, mqttMachines, startMqtt } from '../../../src/exports/mqtt.js';
import { listenHttp } from '../../../src/http/main.js';
import type { NodeEvent } from '../../../src/main.js';
import { RawMqtt } from '../../clients/mqtt/raw-mqtt.mjs';
import { until } from '../../cluster/harness.js';
import { hurriedClock } from '../amqp/hurried.js';
import { withPatientNodes } from '../shared/patient-nodes.js';

const MIB = 2 ** 20;
const KEPT = { clean: false, properties: { sessionExpiryInterval: 600_000 } };
const payloads = (messages: { payload: string }[]): string[] => messages.map(({ payload }) => payload);

const { start, hurry } = hurriedClock();

/** A cheaper `startMqtt`, without its controls. */
async function startPlain({ onEvent, ...options }) {
  const cluster = await start(1, { machines: mqttMachines, onEvent });
  const node = cluster.node(1);
  await until('feature level 6', () => node.cluster.view.featureLevel >= 6);
  const { port } = await listenMqtt(node, options);
  return { node, brokers: [`127.0.0.1:${port}`], close: () => cluster.close() };
}

async function setUp(begin = startPlain, options = {}) {
  const events: NodeEvent[] = [];
  const broker = await begin({ authenticationTimeoutMs: 600_000, onEvent: (each) => events.push(each), ...options });
  onTestFinished(() => broker.close());
  onTestFinished(() => void vi.restoreAllMocks());
  expect(broker.node.cluster.view.featureLevel).toBeGreaterThanOrEqual(6);
  const open = async (fields = {}, node = 0): Promise<RawMqtt> => {
    const client = await RawMqtt.open(broker.brokers[node], fields);
    onTestFinished(() => void client.socket.destroy());
    return client;
  };
  const subscriber = async (filter: string, qos: number, fields = {}, node = 0): Promise<RawMqtt> => {
    const client = await open(fields, node);
    expect(await client.subscribe(filter, { qos })).toBe(qos);
    return client;
  };
  const warnings = () =>
    events
      .filter(({ event }) => event === 'mqtt-limit-reached')
      .map(({ details }) => `${details.clientId}: ${details.message}`)
      .join();
  return { broker, open, subscriber, warnings, exchanges: await openExchanges(broker.node) };
}

describe('QoS 0 for a session that ends with its connection', () => {
  test('goes from memory to every node, in order and at any size, while one node is frozen too', async () => {
    const { broker, open, subscriber, exchanges } = await withPatientNodes(() => setUp(startMqtt, { nodes: 3 }));
    const [local, remote] = await Promise.all([0, 1].map((node) => subscriber('a/#', 0, {}, node)));
    await remote.subscribe('a/stored');
    const [publisher, store] = [await open(), vi.spyOn(exchanges.engine, 'publish')];
    const sent = ['1', 'abc'.repeat(1.4 * MIB), '3', '4'];
    for (const [i, payload] of [...sent, 'end'].entries())
      void publisher.send({ cmd: 'publish', topic: 'a', payload, qos: i % 2, messageId: 9 + i });
    for (const client of [local, remote])
      expect(payloads(await client.receiveUntil('end')).join() === sent.join()).toBe(true);
    expect(store).not.toHaveBeenCalled();
    const other = await open();
    await other.publish('a/stored', 'x');
    expect([(await local.receive()).qos, (await remote.receive()).qos]).toEqual([0, 1]);
    expect(store.mock.calls.map(([queues]) => queues.length)).toEqual([1]);
    await local.disconnect();
    const third = await subscriber('a/#', 0, {}, 2);
    await other.publish('a', 'all');
    for (const client of [remote, third]) expect(await client.receiveUntil('all')).toEqual([]);
    await broker.freeze(3);
    for (let i = 0; i < 5; i++) await other.publish('a', Buffer.alloc(MIB));
    await other.publish('a', 'end');
    expect(await remote.receiveUntil('end')).toHaveLength(5);
  });

  test('is dropped for a client that has stopped reading, whichever protocol publishes it', async () => {
    const { open, subscriber, warnings, exchanges } = await setUp();
    const purge = vi.spyOn(exchanges.engine, 'purge');
    const check = vi.spyOn(Subscriptions.prototype, 'check');
    const [stalled, publisher] = [await subscriber('a', 0, { clientId: 's' }), await open()];
    const ready = async () =>
      (await exchanges.engine.stats(exchanges.engine.topology.queue('mqtt-subscription-sqos1'))).ready;
    const body = Buffer.alloc(MIB);
    stalled.socket.pause();
    for (let i = 0; i < 100 && warnings() === ''; i++) await publisher.publish('a', body);
    expect([warnings(), await ready()]).toEqual([expect.stringMatching(/^s: .*reads too slowly/), 0]);

    const foreign = { routingKey: 'a', body, isPersistent: false, headers: {}, annotations: {} };
    const [{ queues, message }] = await exchanges.route('/', 'amq.topic', foreign, () => undefined);
    await Promise.all(Array.from({ length: 30 }, () => exchanges.engine.publish(queues, message)));
    await hurry(
      1000,
      until('the listener checks its clients', () => check.mock.calls.length > 0),
    );
    for (const each of new Set(check.mock.contexts)) each.check(Number.MAX_SAFE_INTEGER);
    await expect.poll(ready).toBeLessThan(17);
    expect(purge).toHaveBeenCalled();
    stalled.socket.resume();
    for (let i = 0; i < 20; i++) await stalled.next('publish');
    await publisher.publish('a', 'end');
    await stalled.receiveUntil('end');
  });
});

test('a message never overtakes the earlier will of the same client, however long the will is delayed', async () => {
  const { open, subscriber } = await setUp();
  const watcher = await subscriber('lamp', 1);
  const device = { clientId: 'lamp', will: { topic: 'lamp', payload: 'offline', qos: 1, retain: true } };
  const isOnTime = vi.spyOn(Broker.prototype, 'mayRelease', 'get').mockReturnValue(false);
  await (await open(device)).disconnect({ reasonCode: Reason.disconnectWithWill });
  const again = await hurry(2000, open(device));
  again.send({ cmd: 'publish', topic: 'lamp', payload: 'online', retain: true });
  await again.ask({ cmd: 'pingreq' });
  isOnTime.mockRestore();
  expect(payloads(await hurry(2000, watcher.receiveUntil('online')))).toEqual(['offline']);
  expect((await (await subscriber('lamp', 1)).receive()).payload).toBe('online');
});

test('with MQTT 3, a message that one full queue refuses is not acknowledged, and its publisher stays connected', async () => {
  const { broker, open, subscriber, warnings } = await setUp();
  const definition = { 'max-length': 1, overflow: 'reject-publish' };
  const policy = { vhost: '/', name: 'cap', pattern: 'away', applyTo: 'queues', priority: 0, definition };
  await broker.node.access.change([{ type: 'set-policy', policy }]);
  await (await subscriber('news', 1, { clientId: 'away', ...KEPT })).disconnect();
  const [online, publisher] = [await subscriber('#', 1), await open({ protocolVersion: 4, clientId: 'p' })];
  for (const [i, topic] of ['news', 'news', 'news', 'other'].entries())
    publisher.send({ cmd: 'publish', topic, payload: `${i + 1}`, qos: 1, messageId: i + 1 });
  expect(payloads(await online.receiveUntil('4'))).toEqual(['1', '2', '3']);
  expect([(await publisher.next()).messageId, (await publisher.next()).messageId]).toEqual([1, 4]);
  expect(warnings()).toMatch(/^p: .*"news" gets no PUBACK/);
});

test('a session may have more than 1,000 subscriptions', async () => {
  const client = await (await setUp()).open();
  const subscriptions = Array.from({ length: 1002 }, (_, i) => ({ topic: `+/${i}/state`, qos: i % 2 }));
  expect((await client.ask({ cmd: 'subscribe', subscriptions })).granted).toEqual(subscriptions.map(({ qos }) => qos));
  for (const i of [1000, 1001]) await client.publish(`home/${i}/state`, 'x');
  expect([(await client.receive()).qos, (await client.receive()).qos]).toEqual([0, 1]);
});

test('during the memory alarm no persistent state is added, and sessions and retained messages can be drained', async () => {
  const { broker, open, subscriber, warnings } = await setUp();
  const { memory } = broker.node;
  const held = () => memory.usage().holders.find(({ name }) => name === 'mqtt').bytes;
  await (await subscriber('a', 1, { clientId: 'old', ...KEPT })).disconnect();
  const publisher = await open();
  await publisher.publish('a', 'x'.repeat(100_000), { retain: true });
  expect(held()).toBeGreaterThan(100_000);
  const endAlarm = memory.track('test', () => 0.85 * memory.limitBytes);
  await expect.poll(() => memory.alarm).toBeDefined();

  expect((await open({ clientId: 'new', ...KEPT })).connack.reasonCode).toBe(Reason.quotaExceeded);
  expect((await open({ protocolVersion: 4, will: { topic: 'w', payload: 'x' } })).connack.returnCode).toBe(3);
  const blocked = publisher.publish('a', 'blocked');
  const old = await open({ clientId: 'old', ...KEPT });
  expect((await old.receive()).payload).toHaveLength(100_000);
  expect([await old.subscribe('a', { rh: 2 }), await old.subscribe('b')]).toEqual([1, Reason.quotaExceeded]);
  expect(warnings()).toMatch(/^old: refused a subscription to "b": node 1 is low on memory/);
  await (await subscriber('#', 0)).publish('a', '', { retain: true });
  expect(held()).toBeLessThan(10_000);
  endAlarm();
  await blocked;
  expect(payloads(await old.receiveUntil('blocked'))).toEqual(['']);
});

test('a client id stays with the user that owns it, and the right to publish a will is checked when it is published', async () => {
  const { broker, open, subscriber } = await setUp(startMqtt, { requireLogin: true });
  const rule = (name: string, may = 'produce', on = 'exchange', resource = 'amq.topic') => ({
    who: `User:${name}`,
    may,
    on,
    name: resource,
    isPrefix: false,
  });
  const users = ['sensor', 'removed', 'demoted'];
  const rules = [
    ...users.map((name) => rule(name)),
    rule('admin', 'all', 'all', ''),
    rule('billing', 'consume', 'queue', 'bills'),
  ];
  await broker.node.access.change([
    ...[...users, 'admin', 'billing'].map((name) => ({ type: 'set-user', name, password: 'pw' })),
    ...rules.map((each) => ({ type: 'add-rule', rule: each })),
  ]);
  const as = (username: string, fields = {}) => ({ username, password: Buffer.from('pw'), ...fields });
  const codes = [];
  for (const user of ['billing', 'sensor', 'billing', 'demoted', 'sensor', 'admin'])
    codes.push((await open(as(user, { clientId: 'device' }))).connack.reasonCode);
  expect(codes).toEqual([0, 0, Reason.notAuthorized, Reason.notAuthorized, 0, 0]);

  const watcher = await subscriber('will', 1, as('admin'));
  for (const user of users) {
    const will = { topic: 'will', payload: user, properties: { willDelayInterval: 3000 } };
    const client = await open(as(user, { clientId: user, will, ...KEPT }));
    await client.disconnect({ reasonCode: Reason.disconnectWithWill });
  }
  const connected = await open(as('removed', { will: { topic: 'will', payload: 'connected' } }));
  await broker.node.access.change([
    { type: 'remove-user', name: 'removed' },
    { type: 'remove-rule', rule: rule('demoted') },
  ]);
  await connected.closed;
  await broker.advanceTime('1h');
  expect(await watcher.receiveUntil('sensor')).toEqual([]);
  await expect.poll(() => [...broker.node.machine('__mqtt', 0).local.machine.dueWills()]).toEqual([]);
  await watcher.publish('will', 'end');
  expect(await watcher.receiveUntil('end')).toEqual([]);
});

test('a device continues the session of its imported queues, and shows in /api/connections', async () => {
  const { broker, open, exchanges } = await setUp();
  const http = await listenHttp(broker.node);
  onTestFinished(() => http.close());
  const call = (path: string, body?: object) =>
    fetch(`http://127.0.0.1:${http.port}/api/${path}`, {
      method: body ? 'POST' : 'GET',
      headers: { 'content-type': 'application/json' },
      body: JSON.stringify(body),
    });
  const keys = Object.entries({ meterqos1: 'a.#', meterqos0: 'b', freshqos1: 'a.#', lampqos0: 'b' });
  const names = () => Array.from(exchanges.engine.topology.queues(), ({ name }) => name);
  const imported = await call('definitions', {
    queues: keys.map(([name]) => ({ name: `mqtt-subscription-${name}`, vhost: '/', durable: true })),
    bindings: keys.map(([name, key]) => ({
      source: 'amq.topic',
      vhost: '/',
      destination: `mqtt-subscription-${name}`,
      destination_type: 'queue',
      routing_key: key,
      arguments: { 'x-mqtt-subscription-opts': { qos: 1 } },
    })),
  });
  expect(imported.ok, await imported.text()).toBe(true);
  const fresh = await open({ clientId: 'fresh' });
  await fresh.publish('a/1', 'before');
  await fresh.publish('b', 'waiting');
  const lamp = await open({ clientId: 'lamp', ...KEPT });
  expect([lamp.connack.sessionPresent, await lamp.receive()]).toMatchObject([true, { payload: 'waiting' }]);
  await lamp.disconnect({ properties: { sessionExpiryInterval: 0 } });
  const meter = await open({ clientId: 'meter', ...KEPT });
  await fresh.publish('b', 'after');
  expect([fresh.connack.sessionPresent, meter.connack.sessionPresent]).toEqual([false, true]);
  expect([await meter.receive(), await meter.receive(), await meter.receive()]).toMatchObject([
    { payload: 'before', qos: 1 },
    { payload: 'waiting', qos: 0 },
    { payload: 'after', qos: 0 },
  ]);
  await expect.poll(names).toEqual(['mqtt-subscription-meterqos1']);
  expect(await meter.subscribe('a/#')).toBe(1);
  await meter.ask({ cmd: 'unsubscribe', unsubscriptions: ['a/#'] });
  expect((await fresh.publish('a/1', '')).reasonCode).toBe(Reason.noMatchingSubscribers);
  const connections = async () =>
    (await (await call('connections')).json())
      .map((each) => `${each.protocol} ${each.client_properties.client_id}`)
      .sort();
  await expect.poll(connections).toEqual(['MQTT fresh', 'MQTT meter']);
  await meter.disconnect({ properties: { sessionExpiryInterval: 0 } });
  await expect.poll(names).toEqual([]);
});
