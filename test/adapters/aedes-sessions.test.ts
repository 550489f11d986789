/** Stored sessions on two brokers: races with publishes, outages, and the space that their messages take. */
import { randomBytes } from 'node:crypto';
import { expect, onTestFinished, test, vi } from 'vitest';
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
  await cluster.stopNode(1);
  const held = a.publish('1');
  for (const text of ['2', '3']) await a.publish(text, { qos: 0 });
  await a.publish('for no session', { topic: 'other' });
  await eventually(() => expect(local.got()).toEqual(['1', '2', '3']));
  await cluster.startNode(1);
  await held;
  const away = await b.join('away');
  await eventually(() => expect([remote.got(), away.got()]).toEqual([['1', '2', '3'], ['1']]));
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
