/** A stored session that moves between brokers, while its former broker, or the topic, is behind. */
import { expect, onTestFinished, test, vi } from 'vitest';
import { Deliveries } from '../../src/adapters/aedes/deliveries.js';
import { Handover } from '../../src/adapters/aedes/handover.js';
import { ROUTES } from '../../src/adapters/aedes/route.js';
import { SessionQueues } from '../../src/adapters/aedes/session-queues.js';
import { VarveError } from '../../src/main.js';
import { Table } from '../../src/table/main.js';
import { eventually, startCluster, until } from '../cluster/harness.js';
import { startBroker } from './applications.js';

async function start() {
  const { brokers } = await startCluster(1, { topics: [] });
  const [a, b] = await Promise.all([startBroker({ brokers }), startBroker({ brokers })]);
  const isConnected = () => b.aedes.clients.c?.connected;
  const reads = spyOn(Table.prototype, 'get');
  /** Connects the client to b. Resolves once b has either sent the backlog, or is waiting for a. */
  const move = async (options = {}) => {
    reads.mockClear();
    const client = await b.join('c', options);
    await until('b has decided', () => isConnected() || reads.mock.calls.filter(([key]) => key === 'c"c"').length > 1);
    return client;
  };
  return { brokers, a, b, move, isConnected };
}

function spyOn(object, name) {
  const spy = vi.spyOn(object, name);
  onTestFinished(() => spy.mockRestore());
  return spy;
}

/** Delays the calls of a method until `release`. */
function hold(object, name) {
  const method = object[name];
  let release: () => void;
  const gate = new Promise<void>((resolve) => (release = resolve));
  const { mock } = spyOn(object, name).mockImplementation(function (...args) {
    return gate.then(() => method.apply(this, args));
  });
  onTestFinished(release);
  return { release, called: () => until(`${name} is called`, () => mock.calls.length > 0) };
}

test.each(['has left', 'is still connected'])(
  'an acknowledged message is not repeated for a client that %s',
  async (how) => {
    const { a, b, move } = await start();
    const first = await a.join('c', { qos: 1 });
    const removal = hold(SessionQueues.prototype, 'remove');
    await a.publish('acknowledged');
    await removal.called();
    if (how === 'has left') await first.leave();
    const { got } = await move();
    removal.release();
    await b.publish('next');
    await eventually(() => expect(got()).toEqual(['next']));
  },
);

test('an unacknowledged message keeps its message id on the next broker', async () => {
  const { a, move } = await start();
  const first = await a.join('c', { qos: 1, withheld: ['puback'] });
  await a.publish('x');
  await until('it has arrived', () => first.packets.length === 1);
  const update = hold(SessionQueues.prototype, 'update');
  const second = await move();
  update.release();
  await eventually(() => expect(second.packets).toEqual(first.packets));
});

test.each([1, 2])(
  'an acknowledged message of QoS %i is not repeated when it reaches the next broker late',
  async (qos) => {
    const { a, move, isConnected } = await start();
    const first = await a.join('c', { qos });
    const forward = hold(ROUTES.get(a.aedes.mq), 'forward');
    const removal = spyOn(SessionQueues.prototype, 'remove');
    void a.publish('acknowledged', { qos });
    await until('it is acknowledged', () => removal.mock.calls.length > 0);
    await first.leave();
    const { got } = await move();
    await until('the backlog is sent', isConnected);
    forward.release();
    await a.publish('next', { qos });
    await eventually(() => expect(got()).toEqual(['next']));
  },
);

test('an acknowledgement outlasts an outage', async () => {
  const { a, b, move } = await start();
  await a.join('c', { qos: 1 });
  spyOn(SessionQueues.prototype, 'remove').mockRejectedValueOnce(new VarveError('TIMEOUT', 'no leader'));
  await a.publish('acknowledged');
  await until('the removal has failed', () => a.errors.length > 0);
  const { got } = await move();
  await b.publish('next');
  await eventually(() => expect(got()).toEqual(['next']));
});

test("a session goes on without its frozen broker, which then leaves the successor's mark alone", async () => {
  const { brokers, a, b, move } = await start();
  const first = await a.join('c', { qos: 1, withheld: ['puback'] });
  await a.publish('x');
  await until('it has arrived', () => first.packets.length === 1);
  const frozen = hold(Handover.prototype, 'release');
  const { got } = await move();
  await eventually(() => expect(got()).toEqual(['x']));
  await using table = new Table({ brokers, name: 'aedes-state' });
  const mark = await table.getEntry('c"c"');
  frozen.release();
  await a.close();
  expect((await table.getEntry('c"c"')).revision).toBe(mark.revision);
  await b.join('c', { clean: true });
  await eventually(async () => expect(await table.has('c"c"')).toBe(false));
});

test.each(['OVERLOADED', 'DISK_FULL'])('a client gets its backlog while puts fail with %s', async (code) => {
  const { a, b } = await start();
  await a.persistence.addSubscriptions({ id: 'c' }, [{ topic: 't', qos: 1 }]);
  await a.publish('x');
  spyOn(Table.prototype, 'batchIf').mockRejectedValue(new VarveError(code, 'no room'));
  const { got } = await b.join('c');
  await eventually(() => expect(got()).toEqual(['x']));
});

test.each(['OVERLOADED', 'DISK_FULL'])(
  'a client with a will gets its backlog during %s, and the will is stored later',
  async (code) => {
    const { a, b } = await start();
    await a.persistence.addSubscriptions({ id: 'c' }, [{ topic: 't', qos: 1 }]);
    await a.publish('x');
    const refusals = ['put', 'batchIf'].map((name) =>
      spyOn(Table.prototype, name).mockRejectedValue(new VarveError(code, 'no room')),
    );
    const { got } = await b.join('c', { will: { topic: 'status', payload: 'offline' } });
    await eventually(() => expect(got()).toEqual(['x']));
    expect(await a.persistence.getWill({ id: 'c' })).toBeUndefined();
    for (const spy of refusals) spy.mockRestore();
    await expect
      .poll(() => a.persistence.getWill({ id: 'c' }))
      .toMatchObject({ topic: 'status', brokerId: b.aedes.id });
  },
);

test('with all message ids taken, an acknowledgement removes the oldest packet that has its id', async () => {
  const removed = [];
  const deliveries = new Deliveries({ remove: async (_, id) => removed.push(id) }, async () => {}, expect.unreachable);
  const client = { id: 'c' };
  for (let i = 0; i <= 65_535; i++)
    await deliveries.beforeSend(client, {
      qos: 1,
      nl: false,
      brokerId: 'a',
      brokerCounter: i + 1,
      messageId: (i % 65_535) + 1,
    });
  const puback = { messageId: 1 };
  for (let i = 0; i < 2; i++) deliveries.acknowledge(client, puback, deliveries.find(client, puback));
  await deliveries.settled();
  expect(removed).toEqual(['a/1', 'a/65536']);
});

test('a session is released though its message ids cannot be stored', async () => {
  const { a } = await start();
  const { packets, leave } = await a.join('c', { qos: 1, withheld: ['puback'] });
  await a.publish('x');
  await until('it has arrived', () => packets.length === 1);
  spyOn(SessionQueues.prototype, 'update').mockRejectedValue(new VarveError('DISK_FULL', 'no room'));
  const release = spyOn(Handover.prototype, 'release');
  await leave();
  await eventually(() => expect(release).toHaveBeenCalled());
});

test("a retained message's acknowledgement does not remove an unsent one with the same message id", async () => {
  const { a } = await start();
  await a.publish('retained', { retain: true });
  await a.persistence.addSubscriptions({ id: 'c' }, [{ topic: 't', qos: 1 }]);
  await a.publish('queued');
  const stored = () => a.persistence.outgoingStream({ id: 'c' }).toArray();
  await a.persistence.outgoingUpdate({ id: 'c' }, { ...(await stored())[0], messageId: 7 });
  const read = hold(SessionQueues.prototype, 'read');
  const acknowledged = spyOn(a.persistence, 'outgoingClearMessageId');
  const { client, got } = await a.join('c');
  await read.called();
  a.aedes.clients.c._nextId = 7;
  await client.send({ cmd: 'subscribe', subscriptions: [{ topic: 't', qos: 1 }] });
  await until('the retained one is acknowledged', () => acknowledged.mock.calls.length > 0);
  // Any session's backlog waits for the removals.
  await a.persistence.outgoingStream({ id: 'other' }).toArray();
  read.release();
  await eventually(() => expect(got()).toEqual(['retained', 'queued']));
});

test('after a reconnection, a new QoS 2 message avoids the message id of an unfinished retained one', async () => {
  const { a } = await start();
  await a.publish('retained', { topic: 'r', qos: 2, retain: true });
  const former = await a.join('c', { qos: 2, withheld: ['pubrec'] });
  await a.publish('first', { qos: 2 });
  await until('the first has arrived', () => former.packets.length === 1);
  await former.client.send({ cmd: 'subscribe', subscriptions: [{ topic: 'r', qos: 2 }] });
  await until('the retained one has arrived', () => former.packets.length === 2);
  await former.leave();
  const { packets, got } = await a.join('c', { withheld: ['pubrec'] });
  await until('the first is repeated', () => packets.length === 1);
  await a.publish('second', { qos: 2 });
  await eventually(() => expect(got()).toEqual(['first', 'second']));
  expect(former.packets.map(({ messageId }) => messageId)).not.toContain(packets[1].messageId);
});

test.each([
  [1, 1, 16_385, 49_151],
  [50_000, 1, 53_884, 61_650],
  [50_000, 30_001, 18_349, 26_115],
  [65_534, 2, 1, 1],
  [65_535, 1, 1, 65_535],
])('after %i stored message ids from %i, a connection counts from between %i and %i', (length, first, least, most) => {
  const backlog = new Map(Array.from({ length }, (_, i) => [`a/${i}`, { messageId: ((first + i - 1) % 65_535) + 1 }]));
  const client = { id: 'c' };
  new Deliveries().reserve(client, backlog);
  expect(client._nextId).toBeGreaterThanOrEqual(least);
  expect(client._nextId).toBeLessThanOrEqual(most);
});
