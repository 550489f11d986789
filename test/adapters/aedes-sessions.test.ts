/** Stored sessions on two brokers: races with publishes, outages, and the space that their messages take. */
import { randomBytes } from 'node:crypto';
import { expect, onTestFinished, test, vi } from 'vitest';
import { Deliveries } from '../../src/adapters/aedes/deliveries.js';
import { SessionQueues } from '../../src/adapters/aedes/session-queues.js';
import { VarveError } from '../../src/main.js';
import { Table } from '../../src/table/main.js';
import { eventually, sleep, startCluster, until } from '../cluster/harness.js';
import { sized } from '../size.js';
import { startBroker } from './applications.js';

async function start(options = {}) {
  const cluster = await startCluster(1, { topics: [] });
  const where = { brokers: cluster.brokers };
  const table = new Table({ ...where, name: 'aedes-state', valueEncoding: 'buffer' });
  onTestFinished(() => table.close());
  const [a, b] = await Promise.all([startBroker(where, options), startBroker(where, options)]);
  const queued = async () => Buffer.concat(await table.values({ gte: 'm', lt: 'r' }).all()).length;
  return { cluster, table, a, b, queued };
}

test('no mix of QoS, retained and direct messages makes Aedes skip one', async () => {
  const { a, b } = await start();
  const clients = [
    await a.join('clean', { clean: true, qos: 2 }),
    await a.join('here', { qos: 2 }),
    await b.join('there', { qos: 2 }),
  ];
  const sent = [2, 1, 0].flatMap((qos) => [true, false].map((retain) => ({ qos, retain, text: `${qos} ${retain}` })));
  for (const { text, ...fields } of sent) void a.publish(text, fields);
  for (const client of [...Object.values(a.aedes.clients), b.aedes.clients.there])
    client.publish({ topic: 't', payload: 'direct' }, () => {});
  for (const { got } of clients)
    await eventually(() => expect(got().sort()).toEqual([...sent.map(({ text }) => text), 'direct'].sort()));
});

test("a bridge's own messages that an earlier release has stored are dropped, and the others delivered", async () => {
  const { a, queued } = await start();
  const bridge = { clientId: 'bridge', topic: 't', qos: 1, nl: true };
  await a.persistence.addSubscriptions({ id: 'bridge' }, [bridge]);
  for (const [i, clientId] of ['bridge', 'other'].entries()) {
    const packet = { cmd: 'publish', topic: 't', qos: 1, payload: `from ${clientId}`, clientId };
    await a.persistence.outgoingEnqueueCombi([bridge], { ...packet, brokerId: 'old', brokerCounter: i + 1 });
  }
  const { got } = await a.join('bridge');
  await eventually(async () => expect([got(), await queued()]).toEqual([['from other'], 0]));
});

test("client.publish calls back once its packet is stored, also if the application's packet has the field nl", async () => {
  const { a, queued } = await start();
  await a.join('here', { withheld: ['puback'] });
  const add = vi.spyOn(SessionQueues.prototype, 'add');
  onTestFinished(() => add.mockRestore());
  await new Promise((done) => a.aedes.clients.here.publish({ topic: 't', qos: 1, payload: 'x', nl: false }, done));
  expect(add.mock.settledResults).toContainEqual({ type: 'fulfilled', value: undefined });
  expect(await queued()).toBeGreaterThan(0);
});

test('a payload is stored once for all sessions, and goes with the last of them, on whichever broker', async () => {
  const { a, b, queued } = await start();
  const third = sized(50, 500);
  const [last, ...others] = Array.from({ length: 3 * third }, (_, i) => ({ id: `${i}` }));
  await Promise.all(
    [last, ...others].map((client) => b.persistence.addSubscriptions(client, [{ topic: 't', qos: 1 }])),
  );
  const payload = randomBytes(100_000);
  await a.publish(payload);
  expect(await queued()).toBeLessThan(1.5 * payload.length);
  const clear = (persistence, client) =>
    persistence
      .outgoingStream(client)
      .map((packet) => persistence.outgoingClearMessageId(client, packet))
      .toArray();
  // A third of the sessions are cleared by both brokers.
  await Promise.all([
    ...others.slice(0, 2 * third).map((client) => clear(a.persistence, client)),
    ...others.slice(third).map((client) => clear(b.persistence, client)),
  ]);
  const { packets } = await b.join(last.id);
  await eventually(async () => expect([packets[0].payload.equals(payload), await queued()]).toEqual([true, 0]));
});

test.each(['a', 'b'] as const)(
  'a client that connects to broker %s among publishes gets each once, in order',
  async (name) => {
    const { a, [name]: broker, queued } = await start();
    await (await broker.join('c', { qos: 2 })).leave();
    const sent: string[] = [];
    const publish = () => a.publish(sent[sent.push(`${sent.length}`) - 1], { qos: 2 });
    await Promise.all(Array.from({ length: 20 }, publish));
    const joining = broker.join('c');
    for (; !broker.aedes.clients.c?.connected && sent.length < 200; await sleep(1)) void publish();
    await publish();
    const { got } = await joining;
    await eventually(async () => expect(await queued()).toBe(0));
    expect(got()).toEqual(sent);
  },
);

test('an unacknowledged message is repeated with its message id', async () => {
  const { a } = await start();
  const first = await a.join('c', { qos: 2, withheld: ['puback', 'pubrec'] });
  for (const qos of [1, 2]) await a.publish('x', { qos });
  await until('both have arrived', () => first.packets.length === 2);
  await first.leave();
  const second = await a.join('c');
  await eventually(() => expect(second.packets).toEqual(first.packets));
});

test('a message for two filters stays until it is acknowledged, and one that is refused goes', async () => {
  const { a } = await start({ authorizeForward: (_, packet) => (packet.payload === 'secret' ? null : packet) });
  const { client, got } = await a.join('c', { qos: 1, withheld: ['puback'] });
  await client.send({ cmd: 'subscribe', subscriptions: [{ topic: '+', qos: 1 }] });
  await Promise.all([a.publish('public'), a.publish('secret')]);
  await eventually(async () => {
    expect([got(), await a.persistence.outgoingStream({ id: 'c' }).toArray()]).toMatchObject([
      ['public'],
      [{ payload: 'public' }],
    ]);
  });
});

test('a packet that the application publishes again does not replace the original', async () => {
  const { a } = await start();
  await (await a.join('c', { qos: 1 })).leave();
  const delivered = new Promise((resolve) => a.aedes.subscribe('t', resolve));
  await a.publish('original');
  await a.publish('', { ...(await delivered), payload: 'copy' });
  const { got } = await a.join('c');
  await eventually(() => expect(got()).toEqual(['original', 'copy']));
});

test('local delivery goes on during an outage, and acknowledged messages are stored after it', async () => {
  const { cluster, a, b } = await start();
  await (await b.join('away', { qos: 1 })).leave();
  const [local, remote] = [await a.join('local', { qos: 1 }), await b.join('remote', { qos: 1 })];
  // A SUBACK can come before the session's backlog has been read, and QoS 1 would wait for that read through the outage.
  await until('the backlogs are read', () => a.aedes.clients.local.connected && b.aedes.clients.remote.connected);
  await cluster.stopNode(1);
  const held = a.publish('1');
  for (const text of ['2', '3']) await a.publish(text, { qos: 0 });
  await a.publish('for no session', { topic: 'other' });
  // The order is promised only within one QoS.
  const byQos = ({ packets }) =>
    [0, 1].map((qos) => packets.filter((each) => each.qos === qos).map(({ payload }) => `${payload}`));
  await eventually(() => expect(byQos(local)).toEqual([['2', '3'], ['1']]));
  await cluster.startNode(1);
  await held;
  await eventually(() => expect(byQos(remote)).toEqual([['2', '3'], ['1']]));
  // A session that returned before the messages had reached its host would get those with QoS 0 too, ahead of its backlog.
  const away = await b.join('away');
  await eventually(() => expect(away.got()).toEqual(['1']));
});

test('while a backlog is being read, QoS 0 is delivered, and QoS 1 follows once', async () => {
  const { a, b } = await start();
  let release: () => void;
  const released = new Promise<void>((resolve) => (release = resolve));
  const { list } = SessionQueues.prototype;
  const spy = vi.spyOn(SessionQueues.prototype, 'list').mockImplementation(async function (clientId) {
    await released;
    return list.call(this, clientId);
  });
  onTestFinished(() => spy.mockRestore());
  const { got } = await b.join('remote', { qos: 1 });
  await a.publish('1');
  for (const text of ['2', '3']) await a.publish(text, { qos: 0 });
  await eventually(() => expect(got()).toEqual(['2', '3']));
  release();
  await until('the backlog is read', () => b.aedes.clients.remote.connected);
  await a.publish('4');
  await eventually(() => expect(got()).toEqual(['2', '3', '1', '4']));
});

test('a broker outlives calls that time out, and bounds what waits', async () => {
  const { a } = await start({ heartbeatInterval: 20 });
  await (await a.join('away', { qos: 1 })).leave();
  await a.publish('before');
  const fail = () => Promise.reject(new VarveError('TIMEOUT', 'no leader'));
  const iterator = () => ({ all: fail, [Symbol.asyncIterator]: () => ({ next: fail }) });
  const { client } = await a.join('clean', { clean: true });
  const spies = [
    vi.spyOn(Table.prototype, 'getEntry').mockImplementation(fail),
    vi.spyOn(Table.prototype, 'values').mockImplementation(iterator),
  ];
  const restore = () => spies.map((spy) => spy.mockRestore());
  onTestFinished(() => void restore());

  await a.join('newcomer', { clean: true });
  await client.send({ cmd: 'subscribe', subscriptions: [{ topic: 'retained', qos: 0 }] });
  const held = a.publish('during');
  await a.publish(Buffer.alloc(65 << 20), { qos: 0 });
  await expect(a.publish(Buffer.alloc(128 << 20))).rejects.toMatchObject({ code: 'BATCH_TOO_LARGE' });
  await until('Aedes has looked for wills', () => spies[1].mock.calls.some(([range]) => range.gte === 'w'));
  restore();
  await held;
  expect(new Set(a.errors.map(({ code }) => code))).toEqual(new Set(['TIMEOUT', 'OVERLOADED', 'BATCH_TOO_LARGE']));
  const { got } = await a.join('away');
  await eventually(() => expect(got()).toEqual(['before', 'during']));
});

test("a message sent with QoS 0 for an overlapping filter leaves the queue, as with Aedes' own persistence", async () => {
  const { cluster, a } = await start();
  const reference = await startBroker(
    { brokers: cluster.brokers },
    { persistence: undefined, mq: undefined },
    { createEmitter() {}, createPersistence: () => ({ destroy() {} }) },
  );
  for (const { aedes, join, publish } of [reference, a]) {
    const { client, packets } = await join('c', { qos: 1, withheld: ['puback'] });
    await client.send({ cmd: 'subscribe', subscriptions: [{ topic: '#', qos: 0 }] });
    await publish('x');
    await eventually(async () =>
      expect([packets, await aedes.persistence.outgoingStream({ id: 'c' }).toArray()]).toMatchObject([
        [{ qos: 0 }],
        [],
      ]),
    );
  }
});

test.each([65_534, 65_535])(
  'a connection that counts from %i leaves a stored message id to its packet',
  async (nextId) => {
    const { a } = await start();
    const stored = () => a.persistence.outgoingStream({ id: 'c' }).toArray();
    await (await a.join('c', { qos: 1 })).leave();
    for (const text of ['earlier', 'repeated']) await a.publish(text);
    await a.persistence.outgoingUpdate({ id: 'c' }, { ...(await stored())[1], messageId: 65_535 });
    const { reserve } = Deliveries.prototype;
    const spy = vi.spyOn(Deliveries.prototype, 'reserve').mockImplementation(function (client, backlog) {
      reserve.call(this, client, backlog);
      client._nextId = nextId;
    });
    onTestFinished(() => spy.mockRestore());
    const { packets } = await a.join('c', { withheld: ['puback'] });
    await a.publish('later');
    await until('all have arrived', () => packets.length === 3);
    expect(new Set(packets.map(({ messageId }) => messageId)).size).toBe(3);
    await a.persistence.outgoingClearMessageId(a.aedes.clients.c, { messageId: 65_535 });
    expect(await stored()).toMatchObject([{ payload: 'earlier' }, { payload: 'later' }]);
  },
);

async function startQueues() {
  const { brokers } = await startCluster(1, { topics: [] });
  const table = new Table({ brokers, name: 'queues', valueEncoding: 'json' });
  onTestFinished(() => table.close());
  await table.open();
  return { table, queues: new SessionQueues(table), packet: { brokerId: 'a', brokerCounter: 1 } };
}

test('removing a copy leaves a shared packet of the same id', async () => {
  const { queues, packet } = await startQueues();
  await queues.add(['c', 'd'], { ...packet, payload: 'shared' }, queues.nextOrder(0));
  await queues.add(['c'], { ...packet, payload: 'copy' }, queues.nextOrder(0));
  for (const payload of ['copy', 'shared', undefined]) {
    expect((await queues.read('c', 'a/1'))?.payload).toBe(payload);
    await queues.remove('c', 'a/1');
  }
});

test('a repeated write queues a packet once, though sharing has become possible', async () => {
  const { table, queues, packet } = await startQueues();
  const order = queues.nextOrder(0);
  for (const canShare of [false, true]) {
    queues.canShare = () => canShare;
    await queues.add(['c', 'd'], packet, order);
  }
  for (const clientId of ['c', 'd']) await queues.remove(clientId, 'a/1');
  expect(await table.keys().all()).toEqual([]);
});

test('a broker that restarts with a fixed id reaches a client that has just had its backlog', async () => {
  const { cluster, b, queued } = await start();
  const publishOnce = async (text) => {
    const broker = await startBroker({ brokers: cluster.brokers }, { id: 'fixed' });
    await broker.publish(text);
    // Clients would skip a will that a broker of 0.4.0 publishes under this id with a lower counter.
    expect(broker.aedes.counter).toBeLessThan(10);
    await broker.close();
  };
  await (await b.join('c', { qos: 1 })).leave();
  await publishOnce('before');
  const { got } = await b.join('c');
  await eventually(async () => expect(await queued()).toBe(0));
  await publishOnce('after');
  await eventually(() => expect(got()).toEqual(['before', 'after']));
});
