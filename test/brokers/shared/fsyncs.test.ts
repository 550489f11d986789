/** What a small operation costs in fsyncs, and what a power cut leaves of it. One node, on a simulated disk that keeps only what is synced. */
import { expect, onTestFinished, test, vi } from 'vitest';
import { Prng } from '../../../harness/prng.js';
import { listenOpenWire, listenStomp } from '../../../src/brokers/activemq/listener.js';
import { AckType, decodeFrame } from '../../../src/brokers/activemq/openwire/commands.js';
import { listenAmqp } from '../../../src/brokers/amqp/listener.js';
import { listenMqtt, mqttMachines } from '../../../src/brokers/mqtt/listener.js';
import { AmqpForm } from '../../../src/brokers/mqtt/messages.js';
import { AmqpChannel } from '../../../torture/brokers/amqp-channel.js';
import { BROKER_PORT, ModelClient } from '../../../torture/brokers/model-client.js';
import { MqttSession } from '../../../torture/brokers/mqtt-session.js';
import { FAST_DISK } from '../../../torture/sim/sim-machine.js';
import { cutPower, simulate, syncsOf } from '../../queue/simulate.js';
import { frameOf } from '../activemq/openwire-client.js';

/** How long an acknowledgement that nobody awaits may wait for the next commit. */
const LAZY_MS = 20;
const WAIT_MS = 1000;
const MESSAGES = 30;
const PERSISTENT = { clean: false, properties: { sessionExpiryInterval: 3600 } };

function withListener(listen, scenario, syncMs = 1) {
  const run = async (cluster) => {
    const { node, machine } = cluster.sim(1);
    await (await listen(node, { listen: { host: 'n1', port: BROKER_PORT }, allowAnonymous: true })).ready;
    await cluster.sleep(1000);
    machine.disk = { ...FAST_DISK, syncMinMs: syncMs, syncSpreadMs: 0, stall: 0 };
    const [, { environment, transport }] = cluster.client();
    await scenario(cluster, new ModelClient('client', environment, transport, new Prng(1)));
  };
  return simulate(1, run, { machines: mqttMachines });
}

/** Resolves when the broker has closed the connection, which confirms the DISCONNECT. */
async function disconnect(session: MqttSession): Promise<void> {
  session.send({ cmd: 'disconnect' });
  await expect(session.answer()).rejects.toThrow('closed by the broker');
}

/**
 * Each opens a publisher and a consumer of one queue. `publish` resolves at the confirmation. `take` acknowledges the next message without
 * asking for an answer, and `takeConfirmed` resolves once the broker has confirmed that.
 */
async function mqtt(client: ModelClient) {
  const from = await MqttSession.open(client, [1], { clientId: 'from' });
  const to = await MqttSession.open(client, [1], { clientId: 'to', ...PERSISTENT });
  await to.subscribe('news');
  const take = async () => to.send({ cmd: 'puback', messageId: (await to.receive(WAIT_MS)).messageId });
  return {
    queue: 'mqtt-subscription-toqos1',
    publish: (text: string) => {
      from.publish('news', text);
      return from.answer();
    },
    take,
    takeConfirmed: () => take().then(() => disconnect(to)),
  };
}

/** @param confirmation the frame that asks for a receipt: the ACK, or a later one */
const stomp = (ack: string, confirmation: string) => async (client: ModelClient) => {
  const open = async () => {
    const connection = await client.connect(1, (bytes) => bytes.indexOf(0) + 1);
    const send = (head: string, body = '') => connection.write(Buffer.from(`${head}\n\n${body}\0`));
    const receive = async (command: string) => {
      const frame = `${await connection.next(WAIT_MS)}`.trimStart();
      expect(frame.split('\n')[0]).toBe(command);
      return frame;
    };
    const ask = (head: string, body = '') => {
      send(`${head}\nreceipt:1`, body);
      return receive('RECEIPT');
    };
    send('CONNECT\naccept-version:1.2');
    await receive('CONNECTED');
    return { send, receive, ask };
  };
  const [from, to] = [await open(), await open()];
  await to.ask(`SUBSCRIBE\nid:1\ndestination:/queue/news\nack:${ack}`);
  const nextAck = async () => `ACK\nid:${/^ack:(.*)$/m.exec(await to.receive('MESSAGE'))?.[1]}`;
  const take = () => nextAck().then((frame) => ack === 'auto' || to.send(frame));
  return {
    queue: 'news',
    publish: (text: string) => from.ask('SEND\ndestination:/queue/news\npersistent:true', text),
    take,
    takeConfirmed: () => (confirmation === 'ACK' ? nextAck().then(to.ask) : take().then(() => to.ask(confirmation))),
  };
};

async function openWire(client: ModelClient) {
  const destination = { type: 'queue', name: 'news' };
  const open = async (connectionId: string) => {
    const connection = await client.connect(1, (bytes) => (bytes.length < 4 ? 0 : 4 + bytes.readInt32BE()));
    const send = (command) => connection.write(frameOf(command));
    const receive = async (type: string) => {
      for (;;) {
        const command = decodeFrame(await connection.next(WAIT_MS), 12);
        if (command.type === type) return command;
      }
    };
    const ask = (command) => {
      send({ ...command, commandId: 1, responseRequired: true });
      return receive('Response');
    };
    send({ type: 'WireFormatInfo', version: 12 });
    await ask({ type: 'ConnectionInfo', connectionId: { type: 'ConnectionId', value: connectionId } });
    return { send, receive, ask, id: { connectionId, sessionId: 1, value: 1 } };
  };
  const [from, to] = [await open('ID:from'), await open('ID:to')];
  const producerId = { type: 'ProducerId', ...from.id };
  const consumerId = { type: 'ConsumerId', ...to.id };
  await to.ask({ type: 'ConsumerInfo', consumerId, destination, prefetchSize: 1000 });
  const nextAck = async () => {
    const lastMessageId = (await to.receive('MessageDispatch')).message.messageId;
    return { type: 'MessageAck', ackType: AckType.Standard, consumerId, lastMessageId, messageCount: 1 };
  };
  let sent = 0;
  return {
    queue: 'news',
    publish: (text: string) => {
      const messageId = { type: 'MessageId', producerId, producerSequenceId: ++sent };
      const content = Buffer.from(text);
      return from.ask({ type: 'BytesMessage', producerId, destination, messageId, persistent: true, content });
    },
    take: () => nextAck().then(to.send),
    takeConfirmed: () => nextAck().then(to.ask),
  };
}

async function amqp(client: ModelClient) {
  const [from, to] = [await AmqpChannel.open(client, 1, WAIT_MS), await AmqpChannel.open(client, 1, WAIT_MS)];
  await from.call('confirm.select');
  await to.call('queue.declare', { queue: 'news', durable: true });
  await to.call('basic.consume', { queue: 'news', noAck: true });
  const take = () => to.delivery(WAIT_MS);
  return {
    queue: 'news',
    publish: (text: string) => {
      from.publish('', 'news', text, {}, (isStored) => expect(isStored).toBe(true));
      return from.whenConfirmed();
    },
    take,
    takeConfirmed: () => take().then(() => to.call('channel.close')),
  };
}

const PATHS = [
  ['MQTT', listenMqtt, mqtt],
  ['STOMP with ack:auto', listenStomp, stomp('auto', 'DISCONNECT')],
  ['STOMP with a receipt for the ACK', listenStomp, stomp('client-individual', 'ACK')],
  ['STOMP with a receipt for a later frame', listenStomp, stomp('client', 'BEGIN\ntransaction:1')],
  ['OpenWire', listenOpenWire, openWire],
  ['transient AMQP', listenAmqp, amqp],
];

test.each(PATHS)('%s: a message and its acknowledgement cost one fsync', (_, listen, open) =>
  withListener(listen, async (cluster, client) => {
    const { queue, publish, take } = await open(client);
    const pass = async () => {
      await Promise.all([publish('x'), take()]);
      // The acknowledgement arrives well before the next message.
      await cluster.sleep(LAZY_MS / 4);
    };
    await pass();
    const before = syncsOf(cluster);
    for (let i = 0; i < MESSAGES; i++) await pass();
    // The node's own periodic work may add an fsync or two.
    expect(syncsOf(cluster) - before - MESSAGES).toBeOneOf([0, 1, 2]);
    await cluster.sleep(2 * LAZY_MS);
    await cutPower(cluster);
    expect(await cluster.engine(1).stats(queue)).toMatchObject({ ready: 0, unacknowledged: 0 });
  }),
);

test.each(PATHS)('%s: a confirmed message survives a power cut', (_, listen, open) =>
  withListener(
    listen,
    async (cluster, client) => {
      const { queue, publish, take } = await open(client);
      await Promise.all([publish('taken'), take()]);
      await cluster.sleep(LAZY_MS / 4);
      await publish('confirmed');
      await cutPower(cluster);
      const bodies = [];
      for await (const { message } of cluster.engine(1).browse(cluster.engine(1).topology.queue(queue)))
        bodies.push(`${message.body}`);
      expect(bodies).toEqual(['confirmed']);
    },
    LAZY_MS,
  ),
);

test.each(PATHS)('%s: a confirmed acknowledgement is not delayed, and survives a power cut', (name, listen, open) =>
  withListener(
    listen,
    async (cluster, client) => {
      const { queue, publish, takeConfirmed } = await open(client);
      await publish('x');
      expect(await cluster.time(takeConfirmed)).toBeLessThan(LAZY_MS);
      await cutPower(cluster);
      expect(await cluster.engine(1).stats(queue), name).toMatchObject({ ready: 0, unacknowledged: 0 });
    },
    LAZY_MS / 4,
  ),
);

const SLOW_SYNC_MS = 100;

test('an MQTT client waits for one fsync to connect, three to subscribe, and one to leave', () =>
  withListener(
    listenMqtt,
    async (cluster, client) => {
      const fsyncsInARow = async (work) => Math.round((await cluster.time(work)) / SLOW_SYNC_MS);
      let counts: number[];
      // The first client also opens the node's sessions.
      for (const clientId of ['first', 'second']) {
        let session: MqttSession;
        counts = [
          await fsyncsInARow(async () => (session = await MqttSession.open(client, [1], { clientId }))),
          await fsyncsInARow(() => session.subscribe('news')),
          await fsyncsInARow(() => disconnect(session)),
        ];
        await cluster.sleep(10 * SLOW_SYNC_MS);
        expect([...cluster.engine(1).topology.queues()]).toEqual([]);
      }
      expect(counts).toEqual([1, 3, 1]);
    },
    SLOW_SYNC_MS,
  ));

test('an MQTT client that subscribes and leaves costs six fsyncs, with the deletion of its queue', () =>
  withListener(listenMqtt, async (cluster, client) => {
    const counts = [];
    for (let i = 0; i < 4; i++) {
      const before = syncsOf(cluster);
      const session = await MqttSession.open(client, [1], {});
      await session.subscribe('news');
      await disconnect(session);
      await cluster.until(() => [...cluster.engine(1).topology.queues()].length === 0);
      counts.push(syncsOf(cluster) - before);
    }
    // The first client also opens the node's sessions, and periodic work may meet another.
    expect(Math.min(...counts)).toBe(6);
  }));

test('the queue of a clean session is deleted also if the client leaves a message unacknowledged', () =>
  withListener(listenMqtt, async (cluster, client) => {
    const session = await MqttSession.open(client, [1], {});
    await session.subscribe('news');
    session.publish('news', 'x');
    await session.answer();
    await session.receive(WAIT_MS);
    await disconnect(session);
    await cluster.sleep(1000);
    expect([...cluster.engine(1).topology.queues()]).toEqual([]);
  }));

test('a subscription survives a power cut at its SUBACK', () =>
  withListener(
    listenMqtt,
    async (cluster, client) => {
      await (await MqttSession.open(client, [1], PERSISTENT)).subscribe('news');
      await cutPower(cluster);
      await listenMqtt(cluster.sim(1).node, { listen: { host: 'n1', port: BROKER_PORT }, allowAnonymous: true });
      const from = await MqttSession.open(client, [1], { clientId: 'from' });
      from.publish('news', 'kept');
      await from.answer();
      const to = await MqttSession.open(client, [1], PERSISTENT);
      expect([to.isResumed, `${(await to.receive(10_000)).payload}`]).toEqual([true, 'kept']);
    },
    LAZY_MS,
  ));

test('a message of QoS 0 costs no fsync, and gets its stored form only if a queue is to store it', () =>
  withListener(listenMqtt, async (cluster, client) => {
    const annotations = vi.spyOn(AmqpForm.prototype, 'annotations', 'get');
    onTestFinished(() => annotations.mockRestore());
    const session = await MqttSession.open(client, [1], {});
    await session.ask({ cmd: 'subscribe', messageId: 1, subscriptions: [{ topic: 'direct', qos: 0 }] });
    await session.subscribe('queued');
    const pass = async (topic: string) => {
      const before = syncsOf(cluster);
      for (const each of ['unheard', topic]) session.send({ cmd: 'publish', topic: each, payload: 'x', qos: 0 });
      expect(await session.receive(WAIT_MS)).toMatchObject({ topic });
      return { fsyncs: syncsOf(cluster) - before, forms: annotations.mock.calls.length };
    };
    expect(await pass('direct')).toEqual({ fsyncs: 0, forms: 0 });
    expect(await pass('queued')).toEqual({ fsyncs: 1, forms: 1 });
  }));
