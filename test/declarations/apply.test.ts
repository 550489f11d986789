import { connect } from 'amqplib';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { type EmbeddedAmqp, startAmqp } from '../../src/exports/amqp.js';
import { applyDeclarations, listenerOptionsFor, loginOf } from '../../src/declarations/apply.js';
import { checkDeclarations } from '../../src/declarations/check.js';
import { clientUrl } from '../../src/declarations/client-urls.js';
import type { Declarations } from '../../src/declarations/declarations.js';
import { openQueues } from '../../src/queue/main.js';

const plan = checkDeclarations({
  topics: ['orders:partitions=2'],
  vhosts: ['shop'],
  users: { 'a@b': 'p/w:#' },
  exchanges: [
    { name: 'in', type: 'topic', vhost: 'shop' },
    { name: 'kinds', type: 'headers', vhost: 'shop' },
  ],
  queues: [{ name: 'größe', vhost: 'shop', arguments: { 'x-max-length': 5 } }],
  bindings: [
    { exchange: 'in', toExchange: 'kinds', routingKey: 'é.#', vhost: 'shop' },
    { exchange: 'kinds', queue: 'größe', arguments: { größe: 3 }, vhost: 'shop' },
  ],
});
let broker: EmbeddedAmqp;
const apply = (declarations: Declarations, listeners = ['amqp']) =>
  applyDeclarations(broker.node, checkDeclarations(declarations), listeners);

beforeAll(async () => {
  broker = await startAmqp(listenerOptionsFor(plan, 'amqp'));
  for (let i = 0; i < 2; i++) await applyDeclarations(broker.node, JSON.parse(JSON.stringify(plan)), ['amqp']);
});
afterAll(() => broker.close());

test('a client logs in with the generated URL, and finds the declared resources', async () => {
  const connection = await connect(`${clientUrl('amqp', [broker.address], loginOf(plan))}/shop`);
  const channel = await connection.createConfirmChannel();
  for (const größe of [3, 4]) channel.publish('in', 'é.x', Buffer.from('x'), { headers: { größe } });
  await channel.waitForConfirms();
  expect(await channel.assertQueue('größe', { maxLength: 5 })).toMatchObject({ messageCount: 1 });
  await connection.close();
});

test('applying declarations adds partitions and settings to an existing topic, and never removes a partition', async () => {
  await apply({ topics: ['orders:partitions=3,retentionMs=1h'] });
  const topic = broker.node.cluster.view.topic('orders')!;
  expect(topic.partitions.map(({ leader }) => leader)).toEqual([1, 1, 1]);
  expect(topic.settings).toMatchObject({ retentionMs: 3_600_000, offsets: 'dense' });
  await expect(apply({ topics: ['orders:partitions=1'] })).rejects.toThrow('topics[0]: topic "orders" already has 3');
});

test('a queue that exists with other arguments is refused, and the other declarations are still applied', async () => {
  const other = checkDeclarations({ vhosts: ['shop'], queues: [{ name: 'größe', vhost: 'shop' }, 'next'] });
  const refused: string[] = [];
  await applyDeclarations(broker.node, other, ['amqp'], ({ message }) => refused.push(message));
  expect(refused).toEqual([expect.stringMatching(/^queues\[0\]: inequivalent arg 'x-max-length'.* Delete it/)]);
  expect((await openQueues(broker.node)).topology.queue('next')).toBeDefined();
});

test('without an AMQP listener, a declared queue becomes a JMS queue, and other AMQP declarations are refused', async () => {
  await apply({ queues: ['jms'] }, ['stomp']);
  expect((await openQueues(broker.node)).topology.queue('jms')!.settings).toMatchObject({ stickyGroups: true });
  await expect(apply({ queues: ['q'] }, ['kafka'])).rejects.toThrow('queues[0]: a queue needs the amqp, openwire or');
  await expect(apply({ exchanges: ['x'] }, ['stomp'])).rejects.toThrow('exchanges[0]: exchanges and bindings need');
});

test("each protocol's URL has its clients' form", () => {
  const addresses = [1, 2].map((port) => ({ host: '::1', port }));
  expect(['kafka', 'amqp', 'openwire', 'stomp', 'rocketmq'].map((name) => clientUrl(name, addresses))).toEqual([
    '[::1]:1,[::1]:2',
    'amqp://guest:guest@[::1]:1',
    'failover:(tcp://[::1]:1,tcp://[::1]:2)',
    'stomp://[::1]:1',
    '[::1]:1;[::1]:2',
  ]);
});
