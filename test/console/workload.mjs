/** A three-node `varve dev` with kafkajs and amqplib clients, which give every console view some data. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import amqp from 'amqplib';
import kafkajs from 'kafkajs';
import { startServer } from '../../dist/bench/peers/server.js';
import { freePorts } from '../../dist/harness/free-ports.js';
import { compiled } from '../../dist/harness/package-root.js';

export const LOGIN = { user: 'alice', password: 'secret' };
export const PATIENCE_MS = 120_000;
export const HOSTILE = '<img src=x onerror=alert(1)>"&#?/../\u202egnp';
export const HOSTILE_SHOWN = HOSTILE.replace('\u202e', '\\u202e');
export const ORDERS = 600;
/** The timestamp of the first order record. Order `i` is `i` seconds later. */
export const FIRST_ORDER_AT = Math.floor(Date.now() / 1000) * 1000 - 3_600_000;

const CONFIG = {
  users: { [LOGIN.user]: LOGIN.password },
  topics: ['orders:partitions=3', 'payments:partitions=3', 'oddities'],
};

export async function until(what, condition) {
  for (const deadline = Date.now() + PATIENCE_MS; !(await condition()); await sleep(50)) {
    if (Date.now() > deadline) throw new Error(`gave up waiting until ${what}`);
  }
}

export async function startCluster(cleanup, settings) {
  const folder = cleanup.folder();
  const ports = await freePorts(12, { consecutive: true });
  const [port, kafka, rabbit, http] = ports.filter((_, i) => i % 3 === 0);
  const config = join(folder, 'varve.yaml');
  writeFileSync(config, JSON.stringify({ ...settings, port, kafka, amqp: rabbit, http }));
  const args = [compiled('src/cli/main.js'), 'dev', '--json', '--config', config];
  await startServer({ name: 'varve', command: process.execPath, args, folder }, cleanup).logged('"ready"');
  return { port, kafka, rabbit, http };
}

async function startKafka(port) {
  const client = (clientId) =>
    new kafkajs.Kafka({
      clientId,
      brokers: [`127.0.0.1:${port}`],
      sasl: { mechanism: 'plain', username: LOGIN.user, password: LOGIN.password },
      logLevel: kafkajs.logLevel.NOTHING,
      connectionTimeout: PATIENCE_MS,
      authenticationTimeout: PATIENCE_MS,
      retry: { retries: 20, maxRetryTime: 2000 },
    });
  const producer = client('checkout').producer({
    createPartitioner: kafkajs.Partitioners.DefaultPartitioner,
    idempotent: true,
  });
  await producer.connect();
  const orders = Array.from({ length: ORDERS }, (_, i) => ({
    partition: i % 3,
    timestamp: `${FIRST_ORDER_AT + i * 1000}`,
    key: `order-${i}`,
    value: JSON.stringify({
      id: i,
      customer: `customer-${(i * 37) % 101}`,
      total: (i * 731) / 100,
      items: ['tea', 'cup'],
    }),
    headers: { trace: `trace-${i}-end` },
  }));
  await producer.send({ topic: 'orders', messages: orders });
  const oddities = [
    { key: HOSTILE, value: `<script>alert(1)</script>${HOSTILE}`, headers: { [HOSTILE]: HOSTILE } },
    { value: Buffer.from([0xde, 0xad, 0xbe, 0xef, 0]) },
    { value: '{"big":12345678901234567890,"list":[]}' },
  ];
  await producer.send({ topic: 'oddities', messages: oddities });

  const consumer = client('billing-1').consumer({
    groupId: 'billing',
    maxWaitTimeInMs: 100,
    sessionTimeout: PATIENCE_MS,
    rebalanceTimeout: PATIENCE_MS,
  });
  await consumer.subscribe({ topic: 'orders' });
  await consumer.run({ autoCommit: false, eachMessage: async () => {} });
  await consumer.commitOffsets(
    [150, 120, 190].map((offset, partition) => ({ topic: 'orders', partition, offset: `${offset}` })),
  );
  return { producer, consumer, admin: client('admin').admin() };
}

async function startAmqp(port) {
  async function connect(name, { user, password } = LOGIN) {
    const url = `amqp://${user}:${encodeURIComponent(password)}@127.0.0.1:${port}?heartbeat=0`;
    const connection = await amqp.connect(url, { clientProperties: { connection_name: name } });
    connection.on('error', () => {});
    return connection.createConfirmChannel();
  }
  const channel = await connect('storefront');
  await channel.assertExchange('shop', 'topic');
  await channel.assertExchange('broadcast', 'fanout');
  await channel.assertQueue('failed');
  await channel.assertQueue('invoices', { deadLetterExchange: '', deadLetterRoutingKey: 'failed' });
  for (const queue of ['emails', 'shipping', 'audit']) await channel.assertQueue(queue);
  const keys = [
    ['emails', 'order.*'],
    ['emails', 'user.created'],
    ['invoices', 'order.paid'],
    ['shipping', 'order.paid'],
    ['audit', '#'],
  ];
  for (const [queue, key] of keys) await channel.bindQueue(queue, 'shop', key);
  await channel.bindQueue('audit', 'broadcast', '');
  for (let i = 0; i < 120; i++) channel.sendToQueue('emails', Buffer.from(`{"to":"user-${i}@example.com"}`));
  for (let i = 0; i < 5; i++) channel.sendToQueue('invoices', Buffer.from(`{"invoice":${i}}`));
  channel.sendToQueue('shipping', Buffer.from('parcel 1'));
  await channel.waitForConfirms();

  const depth = async (queue) => (await channel.checkQueue(queue)).messageCount;
  for (let i = 0; i < 5; i++) channel.reject(await channel.get('invoices'), false);
  await until('the invoices are dead letters', async () => (await depth('failed')) === 5);
  const worker = await connect('stuck-worker');
  await new Promise((resolve) => worker.consume('shipping', resolve));
  return { connect, channel, depth };
}

export async function startWorkload(cleanup) {
  const ports = await startCluster(cleanup, CONFIG);
  const [kafka, rabbit] = await Promise.all([startKafka(ports.kafka), startAmqp(ports.rabbit)]);
  return { url: `http://127.0.0.1:${ports.http}`, kafka, rabbit };
}
