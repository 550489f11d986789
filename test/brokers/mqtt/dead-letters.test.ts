/** What becomes of a stored message that cannot be sent to its client. */
import amqplib from 'amqplib';
import { expect, onTestFinished, test } from 'vitest';
import { listenAmqp } from '../../../src/exports/amqp.js';
import { startMqtt } from '../../../src/exports/mqtt.js';
import { openQueues } from '../../../src/queue/main.js';
import { RawMqtt } from '../../clients/mqtt/raw-mqtt.mjs';

const LARGE = Buffer.alloc(1000);
const PATIENT = { timeout: 10_000 };

/** Two sessions subscribe to everything. The queue "dead" gets what passes `amq.fanout`. */
async function setUp(hasPolicy = true) {
  const broker = await startMqtt({ authenticationTimeoutMs: 600_000 });
  onTestFinished(() => broker.close());
  const { port } = await listenAmqp(broker.node, { guest: true, authenticationTimeoutMs: 600_000 });
  const connection = await amqplib.connect(`amqp://127.0.0.1:${port}`);
  onTestFinished(() => connection.close());
  const channel = await connection.createConfirmChannel();
  await channel.assertQueue('dead');
  await channel.bindQueue('dead', 'amq.fanout', '');
  const definition = { 'dead-letter-exchange': 'amq.fanout' };
  const policy = { vhost: '/', name: 'dlx', pattern: '^mqtt-', applyTo: 'queues', priority: 0, definition };
  if (hasPolicy) await broker.node.access.change([{ type: 'set-policy', policy }]);
  const clients: RawMqtt[] = [];
  for (const clientId of ['a', 'b']) {
    const client = await RawMqtt.open(broker.brokers[0], { clientId, properties: { maximumPacketSize: 1000 } });
    onTestFinished(() => void client.socket.destroy());
    await client.subscribe('#');
    clients.push(client);
  }
  const engine = await openQueues(broker.node);
  const stats = (name: string) => engine.stats(engine.topology.queue(name)!);
  const expectDead = (count: number) => expect.poll(() => stats('dead'), PATIENT).toMatchObject({ ready: count });
  const expectNothingSent = async () => {
    await clients[0].publish('end', 'end');
    for (const client of clients) expect(await client.receiveUntil('end')).toEqual([]);
  };
  const dropped = async () =>
    (await broker.node.addedMetrics()).find(({ name }) => name === 'varve_mqtt_dropped_messages_total').samples[0][0];
  return { channel, stats, dropped, expectDead, expectNothingSent };
}

test.each([
  ['is too large for the client', 'k', LARGE],
  ['has no valid topic', 'k.#', Buffer.from('x')],
])('a message that %s is dead-lettered', async (_, routingKey, content) => {
  const { channel, expectDead, expectNothingSent } = await setUp();
  channel.publish('amq.topic', routingKey, content, { persistent: true, headers: { 'x-death': 'of the publisher' } });
  await expectDead(2);
  const headers = { 'x-death': [{ reason: 'rejected', count: 1 }] };
  expect(await channel.get('dead')).toMatchObject({ content, fields: { routingKey }, properties: { headers } });
  await expectNothingSent();
});

test.each(['directly', 'through a queue with a TTL'])('a dead letter that returns %s does not loop', async (route) => {
  const { channel, dropped, expectDead } = await setUp();
  await channel.assertQueue('wait', { messageTtl: 1, deadLetterExchange: 'amq.topic' });
  if (route === 'directly') await channel.bindExchange('amq.topic', 'amq.fanout', '');
  else await channel.bindQueue('wait', 'amq.fanout', '');
  for (const count of [1, 2, 3]) {
    // The message expires once before it reaches the sessions, which must not count as a return.
    channel.sendToQueue('wait', LARGE, { persistent: true });
    // Each session gets the message, and the dead letters of both sessions.
    await expect.poll(dropped, PATIENT).toBe(6 * count);
    await expectDead(2 * count);
  }
});

test('without a policy, such messages are deleted', async () => {
  const { channel, stats, expectDead, expectNothingSent } = await setUp(false);
  for (const key of ['k', 'k.#']) channel.publish('amq.topic', key, LARGE, { persistent: true });
  await channel.waitForConfirms();
  await expectNothingSent();
  await expect.poll(() => stats('mqtt-subscription-aqos1'), PATIENT).toMatchObject({ ready: 0, unacknowledged: 0 });
  await expectDead(0);
});
