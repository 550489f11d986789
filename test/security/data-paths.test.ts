/**
 * Every way to read, write or destroy data, against a missing right, a deny rule, and a right that ends while the client is active.
 * Each row runs with its own user and names on one shared node, and is judged by what happened to the data, not by the reply.
 */
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import amqp from 'amqplib';
import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest';
import { CreateTopics, DeleteRecords, DeleteTopics } from '../../src/brokers/kafka/protocol/apis/admin.js';
import { Metadata } from '../../src/brokers/kafka/protocol/apis/cluster.js';
import { ShareFetch } from '../../src/brokers/kafka/protocol/apis/share.js';
import { SaslAuthenticate, SaslHandshake } from '../../src/brokers/kafka/protocol/apis/security.js';
import { toTime } from '../../src/brokers/rocketmq/grpc/schema.js';
import { whenLeadersKnown } from '../../src/topic-access/view-waits.js';
import { QueueClient } from '../../src/cli/queue/queue-client.js';
import { listenOpenWire, listenStomp } from '../../src/exports/activemq.js';
import { listenAmqp } from '../../src/exports/amqp.js';
import { kafkaMachines, listenKafka } from '../../src/exports/kafka.js';
import { listenMqtt, mqttMachines } from '../../src/exports/mqtt.js';
import { listenRocketmq, rocketmqMachines } from '../../src/exports/rocketmq.js';
import { listenHttp } from '../../src/http/main.js';
import { createBackup, decodeRead, type Node } from '../../src/main.js';
import type { Engine } from '../../src/queue/engine/engine.js';
import { openQueues } from '../../src/queue/main.js';
import { FrameType } from '../../src/rpc/protocol.js';
import { SharedPartition } from '../../src/share/shared-partition.js';
import { OpenWireClient } from '../brokers/activemq/openwire-client.js';
import { hurriedClock } from '../brokers/amqp/hurried.js';
import { RawClient } from '../brokers/kafka/support/client.js';
import { batchOf, fetchFrom, produce } from '../brokers/kafka/support/records.js';
import { TestClient } from '../brokers/rocketmq/client.js';
import { GrpcClient, signedBy } from '../brokers/rocketmq/grpc-client.js';
import { RawStomp } from '../clients/activemq/raw-stomp.mjs';
import { RawMqtt } from '../clients/mqtt/raw-mqtt.mjs';
import { type TestCluster, until } from '../cluster/harness.js';
import { sharedDirectory, temporaryDirectory } from '../temporary-directory.js';

const BODY = Buffer.from('secret');
const STREAM = { arguments: { 'x-queue-type': 'stream' } };
const ADMIN = { may: 'admin', on: 'cluster', name: '' };
const REFUSAL = /ACCESS.REFUSED|NOT.ALLOWED|is not authorized|is denied/;
const KEPT = { clean: false, properties: { sessionExpiryInterval: 600 } };
const LISTENERS = {
  amqp: listenAmqp,
  stomp: listenStomp,
  openwire: listenOpenWire,
  mqtt: listenMqtt,
  kafka: listenKafka,
  rocketmq: listenRocketmq,
  http: listenHttp,
};
const USERS = ['root', 'app'];
const { start } = hurriedClock();
/** With an ACL file, rules also apply on the node's own port, where the user under test is anonymous. */
const accessFile = join(sharedDirectory(), 'access.yaml');
const ports = {};
let cluster: TestCluster;
let node: Node;
let engine: Engine;
let rootConnection: amqp.ChannelModel;
let root: amqp.ConfirmChannel;
let runs = 0;

beforeAll(async () => {
  writeFileSync(accessFile, 'rules: [{ who: "User:root", may: [produce, consume, admin] }]');
  const machines = { ...kafkaMachines, ...mqttMachines, ...rocketmqMachines };
  cluster = await start(1, { machines, accessFile });
  node = cluster.node(1);
  await until('feature level 7', () => node.cluster.view.featureLevel >= 7);
  await node.access.change(USERS.map((name) => ({ type: 'set-user', name, password: 'secret', rocketmq: true })));
  for (const [name, listen] of Object.entries(LISTENERS)) {
    const listener = await listen(node, { requireLogin: true, ...(name === 'kafka' && { autoCreateTopics: true }) });
    await listener.ready;
    ports[name] = listener.port;
  }
  engine = await openQueues(node);
  rootConnection = await amqp.connect(`amqp://root:secret@127.0.0.1:${ports.amqp}`, { noDelay: true });
  root = await rootConnection.createConfirmChannel();
});
afterAll(async () => {
  await rootConnection.close();
  await cluster.close();
});

// The clients of the user under test.

async function channel(kind = 'createConfirmChannel') {
  const connection = await amqp.connect(`amqp://app:secret@127.0.0.1:${ports.amqp}`, { noDelay: true });
  connection.on('error', () => {});
  onTestFinished(() => connection.close().catch(() => {}));
  return (await connection[kind]()).on('error', () => {});
}

async function stomp() {
  const client = await RawStomp.open(`127.0.0.1:${ports.stomp}`, { login: 'app', passcode: 'secret' });
  onTestFinished(() => void client.socket.destroy());
  return client;
}

const openwire = () => OpenWireClient.connect(ports.openwire, { userName: 'app', password: 'secret' });
const native = async () => (await cluster.client(1)).connection;

/** Sends a request of `varve queue`. */
async function varveQueue(...request) {
  await grant([ADMIN, { may: 'admin', on: 'topic', name: '__queue_shards' }]);
  const client = new QueueClient({ brokers: cluster.brokers });
  onTestFinished(() => client.close());
  return client.change(...request);
}

async function mqtt(clientId, fields = {}, username = 'app') {
  const client = await RawMqtt.open(`127.0.0.1:${ports.mqtt}`, { clientId, username, password: 'secret', ...fields });
  onTestFinished(() => void client.socket.destroy());
  return client;
}

async function kafka() {
  const client = await RawClient.connect(ports.kafka);
  onTestFinished(() => client.close());
  await client.send(SaslHandshake, 1, { mechanism: 'PLAIN' });
  await client.send(SaslAuthenticate, 1, { authBytes: Buffer.from('\0app\0secret') });
  return client;
}

const rocketmq = () => new TestClient(ports.rocketmq, ['app', 'secret']);
const grpc = () => Object.assign(new GrpcClient(ports.rocketmq), { headers: signedBy('app') });

async function http(method, path, body) {
  const headers = { authorization: `Basic ${btoa('app:secret')}`, 'content-type': 'application/json' };
  return (await fetch(`http://127.0.0.1:${ports.http}${path}`, { method, headers, body: JSON.stringify(body) })).text();
}

const send = (to, exchange, key, options = {}) =>
  new Promise((resolve) => to.publish(exchange, key, BODY, options, resolve));

// What the owner of the data sets up, and sees.

const queue = (name) => root.assertQueue(name);
const ownStream = (name) => root.assertQueue(name, STREAM);
const adoptedStream = (name) => topic(name).then(() => ownStream(name));
const fill = (name) => send(root, '', name);
const filled = (create) => (name) => create(name).then(() => fill(name));
const append = (name) => node.partition(name, 0).append(batchOf(['secret']));
const filledTopic = (name) => topic(name).then(() => append(name));

async function topic(name) {
  await node.cluster.createTopic(name);
  await whenLeadersKnown(node, name, 60_000);
}

/** Binds the target to the exchange `<name>-in`. */
const bound =
  (create, type = 'fanout', options = {}) =>
  async (name) => {
    await create(name);
    await root.assertExchange(`${name}-in`, type, options);
    await root.bindQueue(name, `${name}-in`, '');
  };

async function count(name) {
  if (node.cluster.view.topic(name)) return (await decodeRead(await node.partition(name, 0).read(0))).length;
  const found = engine.topology.queue(name);
  return found === undefined ? 0 : (await engine.stats(found)).ready;
}

const has = async (name) => (await count(name)) > 0;
const lacks = async (name) => !(await has(name));
const shows = (answer) => JSON.stringify(answer ?? '').includes('secret');

/** Whether a message has reached its target, after any stay in the queue of a stream. */
async function arrives(name) {
  const waiting = engine.topology.queue(name);
  if (waiting === undefined || node.cluster.view.topic(name) === undefined) return has(name);
  await engine.publish([waiting], { body: Buffer.from('last') });
  const values = async () => (await decodeRead(await node.partition(name, 0).read(0))).map(({ value }) => `${value}`);
  await until('the stream has its last message', async () => (await values()).includes('last'));
  return shows(await values());
}

/** Starts a deferred write, and waits until it has reached its target or been set aside. */
async function isDelivered(name, from, release) {
  const before = await count(`${from}/refused`);
  await release();
  await until('the message has moved', async () => (await has(name)) || (await count(`${from}/refused`)) > before);
  return has(name);
}

const expire = (name, from = `${name}-from`) =>
  isDelivered(name, from, () => engine.publish([engine.topology.queue(from)], { body: BODY, ttlMs: 0 }));

/** Makes the message that waits in a timer queue due, by storing it again without its delay. */
const makeDue = (name, from) =>
  isDelivered(name, from, async () => {
    const timers = engine.topology.queue(from);
    const page = await engine.reader.inspect(timers, { state: 'delayed', limit: { messages: 1, bytes: 1 << 20 } });
    const { delayMs, ...message } = page.messageAt(0).message;
    await engine.purge(timers);
    await engine.publish([timers], message);
  });

/** Resolves with whether the consumer gets the next message, and with false when its channel is closed instead. */
async function consume(name) {
  const reader = await channel();
  await reader.prefetch(1);
  const closed = new Promise((resolve) => reader.once('close', () => resolve(false)));
  const { promise, resolve } = deferred();
  await reader.consume(name, () => resolve(true));
  return () => fill(name).then(() => Promise.race([promise, closed]));
}

function deferred() {
  let resolve: (value: unknown) => void;
  return { promise: new Promise((given) => (resolve = given)), resolve };
}

async function subscribe(destination, headers = {}) {
  const client = await stomp();
  const { command } = await client.ask('SUBSCRIBE', { id: '1', destination, ...headers });
  return async () => command === 'RECEIPT' && shows(await client.next());
}

/** @returns a function that tells whether the consumer gets a message before its connection is closed */
async function openwireConsumer(name, fields = {}) {
  const client = await openwire();
  const { all } = await client.consume({ type: 'queue', name }, fields);
  return async () => {
    await until('a message has come, or the connection has ended', () => all().length > 0 || client.socket.destroyed);
    return all().some(({ message }) => shows(`${message?.content}`));
  };
}

const publishMqtt = async (name, retain = false) => (await mqtt('', {}, 'root')).publish(name, 'secret', { retain });

// The ways to the data. `open` does all that it can beforehand, and returns the last step, which tells whether the data was reached.

/** A way that is one request. */
function request(act, outcome) {
  const open = async (name) => async () => {
    const answer = await act(name).catch((error) => void expect(`${error}`).toMatch(REFUSAL));
    return outcome(name, answer);
  };
  return Object.assign(open, { isOneRequest: true });
}
const read = (act) => request(act, (_, answer) => shows(answer));
const write = (act) => request(act, arrives);
const destroy = (act) => request(act, lacks);

const publishOver = (exchange) => async (name) => {
  const writer = await channel();
  return () => send(writer, exchange(name), name).then(() => arrives(name));
};
const commitOver = (exchange) => async (name) => {
  const writer = await channel('createChannel');
  // amqplib has no methods for transactions: these are the ids of tx.select and tx.commit, and of their replies.
  await writer.rpc(0x5a_000a, {}, 0x5a_000b);
  writer.publish(exchange(name), name, BODY);
  await writer.prefetch(1);
  return write(() => writer.rpc(0x5a_0014, {}, 0x5a_0015))(name);
};
const deadLetterOver = (exchange) => async (name) => {
  const options = { deadLetterExchange: exchange(name), deadLetterRoutingKey: name };
  await (await channel()).assertQueue(`${name}-from`, options);
  return () => expire(name);
};
/** The user declares a queue without a target, and an administrator's policy gives it one. */
const deadLetterByPolicy = (exchange) => async (name) => {
  await (await channel()).assertQueue(`${name}-from`);
  const definition = { 'dead-letter-exchange': exchange(name), 'dead-letter-routing-key': name };
  const policy = { vhost: '/', name, pattern: `^${name}-from$`, applyTo: 'queues', priority: 0, definition };
  await node.access.change([{ type: 'set-policy', policy }]);
  onTestFinished(() => node.access.change([{ type: 'remove-policy', vhost: '/', name }]));
  return () => expire(name);
};
const [DEFAULT, IN] = [() => '', (name) => `${name}-in`];
const payload = { encoding: 'utf8', data: 'secret' };
const httpPublish = (exchange) =>
  write((name) =>
    http('POST', `/api/exchanges/%2F/${exchange(name) || 'amq.default'}/publish`, {
      routing_key: name,
      payload: 'secret',
      payload_encoding: 'string',
    }),
  );

const BY_NAME = {
  'AMQP publishes by name': publishOver(DEFAULT),
  'AMQP commits a transaction by name': commitOver(DEFAULT),
  'AMQP dead-letters by name': deadLetterOver(DEFAULT),
  "RabbitMQ's API publishes by name": httpPublish(DEFAULT),
};
const TO_QUEUE = {
  'STOMP sends': write(async (name) => (await stomp()).ask('SEND', { destination: `/queue/${name}` }, 'secret')),
  'STOMP commits a transaction': async (name) => {
    const client = await stomp();
    await client.ask('BEGIN', { transaction: 't' });
    await client.ask('SEND', { destination: `/queue/${name}`, transaction: 't' }, 'secret');
    return () => client.ask('COMMIT', { transaction: 't' }).then(() => arrives(name));
  },
  'OpenWire sends': write(async (name) => (await openwire()).send({ type: 'queue', name }, 'secret')),
  'OpenWire commits a transaction': async (name) => {
    const client = await openwire();
    const { transactionId, commit } = await client.begin();
    await client.send({ type: 'queue', name }, 'secret', { transactionId });
    return write(commit)(name);
  },
  'HTTP publishes': write((name) => http('POST', '/v1/queue/publish', { queue: name, body: payload })),
  'HTTP redrives': write(async (name) => {
    await filled(queue)(`${name}-from`);
    return http('POST', '/v1/queue/redrive', { queue: `${name}-from`, to: name });
  }),
  'HTTP dead-letters': async (name) => {
    await http('POST', '/v1/queue/create', { queue: `${name}-from`, deadLetterQueue: name });
    return async () => engine.topology.queue(`${name}-from`) !== undefined && expire(name);
  },
};
const BY_BINDING = {
  'AMQP publishes by a binding': publishOver(IN),
  'AMQP commits a transaction by a binding': commitOver(IN),
  'AMQP dead-letters by a binding': deadLetterOver(IN),
  "RabbitMQ's API publishes by a binding": httpPublish(IN),
};
const DELAYED = {
  'AMQP publishes with a delay': async (name) => {
    const isRefused = await send(await channel(), IN(name), '', { headers: { 'x-delay': 3_600_000 } });
    return async () => !isRefused && makeDue(name, '@%2F:delayed');
  },
};
const delayed = (create) => bound(create, 'x-delayed-message', { arguments: { 'x-delayed-type': 'fanout' } });
const FROM_MQTT = {
  'MQTT publishes': async (name) => {
    const client = await mqtt('');
    return () => client.publish(name, 'secret').then(() => arrives(name));
  },
  'MQTT leaves a will': async (name) => {
    const client = await mqtt(name, { will: { topic: name, payload: 'secret' } });
    return async () => {
      if (client.connack.reasonCode === 0) await client.disconnect({ reasonCode: 4 });
      // A client's messages wait for the wills of its earlier connections.
      await (await mqtt(name, {}, 'root')).publish('unheard', '');
      return arrives(name);
    };
  },
  'MQTT leaves a delayed will': async (name) => {
    const will = { topic: name, payload: 'secret', properties: { willDelayInterval: 600 } };
    const client = await mqtt(name, { ...KEPT, will });
    if (client.connack.reasonCode === 0) await client.disconnect({ reasonCode: 4 });
    // A clean start ends the session, which makes its will due.
    return async () => (await mqtt(name, {}, 'root')).publish('unheard', '').then(() => arrives(name));
  },
};
const onAmqTopic = (create) => (name) => create(name).then(() => root.bindQueue(name, 'amq.topic', name));
const virtual = (name) => `Consumer.a.VirtualTopic.${name}`;
const TO_JMS_TOPIC = {
  'STOMP sends to a topic': request(
    async (name) => (await stomp()).ask('SEND', { destination: `/topic/VirtualTopic.${name}` }, 'secret'),
    (name) => has(virtual(name)),
  ),
  'OpenWire sends to a topic': request(
    async (name) => (await openwire()).send({ type: 'topic', name: `VirtualTopic.${name}` }, 'secret'),
    (name) => has(virtual(name)),
  ),
  'STOMP schedules for a topic': async (name) => {
    const headers = { destination: `/topic/VirtualTopic.${name}`, AMQ_SCHEDULED_DELAY: '3600000' };
    const { command } = await (await stomp()).ask('SEND', headers, 'secret');
    return async () => command === 'RECEIPT' && makeDue(virtual(name), '@jms:scheduled');
  },
};
const FROM_QUEUE = {
  'AMQP gets': read(async (name) => `${(await (await channel()).get(name)).content}`),
  'AMQP purges': destroy(async (name) => (await channel()).purgeQueue(name)),
  'STOMP browses': read(async (name) =>
    (await subscribe(`/queue/${name}`, { browser: 'true' }))().then((is) => is && 'secret'),
  ),
  'OpenWire browses': read(async (name) => (await (await openwireConsumer(name, { browser: true }))()) && 'secret'),
  'HTTP browses': read((name) => http('GET', `/v1/queue/messages?queue=${name}`)),
  'HTTP purges': destroy((name) => http('POST', '/v1/queue/purge', { queue: name })),
  "RabbitMQ's API gets": read((name) =>
    http('POST', `/api/queues/%2F/${name}/get`, { count: 1, ackmode: 'ack_requeue_false', encoding: 'auto' }),
  ),
  "RabbitMQ's API purges": destroy((name) => http('DELETE', `/api/queues/%2F/${name}/contents`)),
};
const DELETE = {
  'AMQP deletes': destroy(async (name) => (await channel()).deleteQueue(name)),
  'HTTP deletes': destroy((name) => http('POST', '/v1/queue/delete', { queue: name })),
  "RabbitMQ's API deletes": destroy((name) => http('DELETE', `/api/queues/%2F/${name}`)),
};
const stompConsumes = (kind, prefix, publish) => async (name) => {
  const next = await subscribe(`/${kind}/${prefix}${name}`);
  return () => publish(name).then(next);
};
const TAIL_QUEUE = {
  'AMQP consumes': consume,
  'STOMP subscribes': stompConsumes('queue', '', fill),
  'OpenWire consumes': async (name) => {
    const next = await openwireConsumer(name);
    return () => fill(name).then(next);
  },
};
const { 'AMQP purges': _amqpPurge, "RabbitMQ's API purges": _apiPurge, ...READ_QUEUE } = FROM_QUEUE;
/** The user's own queue, to which it has bound `<name>-in`, dead-letters to the queue `<name>`. */
const forwardBound = (declare) => async (name) => {
  await root.assertExchange(IN(name), 'fanout');
  await declare(`${name}-from`, name);
  await (await channel()).bindQueue(`${name}-from`, IN(name), '');
  return () => expire(name);
};
const FROM_BINDING = {
  'AMQP dead-letters what it has bound': forwardBound(async (from, to) =>
    (await channel()).assertQueue(from, { deadLetterExchange: '', deadLetterRoutingKey: to }),
  ),
  'HTTP dead-letters what it has bound': forwardBound((from, to) =>
    http('POST', '/v1/queue/create', { queue: from, deadLetterQueue: to }),
  ),
};
const COMMAND_READS = {
  'varve queue peeks': read(async (name) => `${(await varveQueue('peek', name, 1))[0].message.body}`),
  'varve queue purges': destroy((name) => varveQueue('purge', name)),
  'varve queue redrives from it': destroy((name) =>
    queue(`${name}-to`).then(() => varveQueue('redrive', name, `${name}-to`, 1)),
  ),
};
const COMMAND_WRITES = {
  'varve queue publishes': write((name) => varveQueue('publish', name, { body: BODY })),
  'varve queue redrives to it': write((name) =>
    filled(queue)(`${name}-from`).then(() => varveQueue('redrive', `${name}-from`, name, 1)),
  ),
  'varve queue dead-letters to it': request(
    (name) => varveQueue('create', `${name}-from`, { deadLetterQueue: name }),
    (_, isNew) => isNew === true,
  ),
};
const COMMAND_DELETES = { 'varve queue deletes': destroy((name) => varveQueue('delete', name, false, false)) };
const READ_INTERNAL = [
  { may: 'all', on: 'topic', name: '', isPrefix: true },
  { may: 'consume', on: 'queue', name: '@%2F:delayed' },
];
/** The ways to the log that holds the messages of all queues, and to a broker's own queue. */
const asReader = (act) =>
  request(
    (name) => grant([ADMIN, ...READ_INTERNAL]).then(() => act(name)),
    (_, answer) => answer !== undefined && !REFUSAL.test(answer),
  );
const INTERNAL = {
  'a backup copies the queues': asReader(() =>
    createBackup({ brokers: cluster.brokers, directory: temporaryDirectory(), topics: ['__queue_shards'] }),
  ),
  "the native port fetches the queues' log": asReader(async () =>
    (await native()).request(FrameType.Fetch, ['__queue_shards', 0, 0, 1000, 0, 0]),
  ),
  'varve queue peeks at delayed messages': asReader(() => varveQueue('peek', '@%2F:delayed', 1)),
  'HTTP browses delayed messages': asReader(() => http('GET', '/v1/queue/messages?queue=@%252F:delayed')),
};
const mqttSubscribes = (qos) => async (name) => {
  const client = await mqtt(name);
  const isGranted = (await client.subscribe(name, { qos })) === qos;
  return async () => isGranted && publishMqtt(name).then(async () => shows(await client.receive()));
};
const TO_MQTT = {
  'MQTT subscribes with QoS 0': mqttSubscribes(0),
  'MQTT subscribes with QoS 1': mqttSubscribes(1),
  'MQTT resumes a session': async (name) => {
    const first = await mqtt(name, KEPT);
    if ((await first.subscribe(name)) !== 1) return async () => false;
    await first.disconnect();
    await publishMqtt(name);
    return async () => shows(await (await mqtt(name, KEPT)).receive());
  },
  'MQTT gets retained messages': async (name) => {
    for (const level of ['a', 'b']) await publishMqtt(`${name}/${level}`, true);
    const client = await mqtt(name, { properties: { receiveMaximum: 1 } });
    if ((await client.subscribe(`${name}/#`)) !== 1) return async () => false;
    const { messageId } = await client.next('publish');
    return async () => {
      client.send({ cmd: 'puback', messageId, reasonCode: 0 });
      return shows(await client.receive());
    };
  },
};
/** A read that waits for its first record. `barrier` resolves once the broker has begun the read. */
const longPoll = (begin) => async (name) => {
  const { answer, barrier } = await begin(name);
  await Promise.race([answer, barrier]);
  return () => append(name).then(async () => shows(await answer));
};
const TAIL_TOPIC = {
  'Kafka fetches': longPoll(async (name) => ({
    answer: fetchFrom(await kafka(), name, 0, { maxWaitMs: 60_000 }).then(({ values }) => values),
    barrier: nextCall(node.cluster, 'fetchSession'),
  })),
  'Kafka fetches for a share group': longPoll(async (name) => {
    const topics = [{ topicId: node.cluster.view.topic(name).topicId, partitions: [{}] }];
    const limits = { maxRecords: 1, maxWaitMs: 60_000, minBytes: 1 };
    const request = { groupId: name, memberId: 'a', shareSessionEpoch: 0, topics, ...limits };
    const client = await kafka();
    return {
      barrier: nextCall(SharedPartition.prototype, 'acquire'),
      answer: client.send(ShareFetch, 2, request).then(({ responses }) => `${responses[0]?.partitions[0].records}`),
    };
  }),
  'the native port fetches': longPoll(async (name) => {
    const connection = await native();
    const fetch = (maxWaitMs) =>
      connection.request(FrameType.Fetch, [name, 0, node.partition(name, 0).highWatermark, 1000, 1, maxWaitMs]).then(
        ({ body }) => `${body}`,
        (error) => void expect(`${error}`).toMatch(REFUSAL),
      );
    return { answer: fetch(60_000), barrier: fetch(0) };
  }),
  'RocketMQ pulls': longPoll(async (name) => {
    const client = rocketmq();
    const answer = client.pull(name, 0, { sysFlag: 6 }).then(({ body }) => `${body}`);
    return { answer, barrier: client.pull(name, 0) };
  }),
  'RocketMQ receives over gRPC': longPoll(async (name) => ({
    barrier: nextCall(SharedPartition.prototype, 'receive'),
    answer: grpc()
      .receive(name, { wait: toTime(20_000) })
      .then((messages) => messages.map(({ body }) => `${body}`)),
  })),
};
const FROM_TOPIC = {
  'a backup copies': read(async (name) => {
    await grant([ADMIN]);
    const header = [name, 0, node.cluster.view.topic(name).topicId, 0, -1];
    return `${(await (await native()).request(FrameType.ReadLog, header)).body}`;
  }),
  'HTTP reads': read((name) => http('GET', `/v1/topic/records?topic=${name}&from=earliest`)),
  'HTTP exports': read((name) => http('GET', `/v1/topic/export?topic=${name}&from=earliest`)),
};
const TO_TOPIC = {
  'the native port produces': write(async (name) => {
    const batch = batchOf(['secret']);
    return (await native()).request(FrameType.Produce, [-1, 60_000, [[name, 0, batch.length]]], [batch]);
  }),
  'Kafka produces': write(async (name) => produce(await kafka(), name, batchOf(['secret']))),
  'RocketMQ sends': write((name) => rocketmq().send(name, 'secret')),
  'RocketMQ sends over gRPC': write((name) => grpc().send(name, 'secret')),
  'RocketMQ sends with a delay': async (name) => {
    const { code } = await rocketmq().send(name, 'secret', { TIMER_DELAY_MS: 3_600_000 });
    return async () => code === 0 && makeDue(name, `@rocketmq:delayed:${name}`);
  },
  'HTTP produces': write((name) => http('POST', '/v1/topic/publish', { topic: name, value: payload })),
};
const deleteOverKafka = async (name) =>
  (await kafka()).send(DeleteTopics, 4, { topicNames: [name], timeoutMs: 60_000 });
const withCluster = (act) => (name) => grant([{ ...ADMIN, may: 'all' }]).then(() => act(name));
const isTruncated = (name) => node.partition(name, 0).start > 0;
const exists = (name) => node.cluster.view.topic(name) !== undefined;
const CREATE_TOPIC = {
  'Kafka creates with All on the cluster': request(
    withCluster(async (name) => {
      const topics = [{ name, numPartitions: 1, replicationFactor: 1 }];
      return (await kafka()).send(CreateTopics, 7, { topics, timeoutMs: 60_000 });
    }),
    exists,
  ),
  'Kafka auto-creates with All on the cluster': request(
    withCluster(async (name) =>
      (await kafka()).send(Metadata, 12, { topics: [{ name }], allowAutoTopicCreation: true }),
    ),
    exists,
  ),
};
const DELETE_TOPIC = {
  'Kafka deletes': destroy(deleteOverKafka),
  'Kafka deletes records': request(async (name) => {
    const topics = [{ name, partitions: [{ partitionIndex: 0, offset: -1 }] }];
    return (await kafka()).send(DeleteRecords, 2, { topics, timeoutMs: 60_000 });
  }, isTruncated),
  'the native port deletes': destroy(async (name) => {
    const { topicId } = node.cluster.view.topic(name);
    return (await native()).request(FrameType.Command, [{ type: 'delete-topic', topicId }]);
  }),
  'the native port deletes records': request(
    async (name) => (await native()).request(FrameType.DeleteRecords, [name, 0, node.partition(name, 0).highWatermark]),
    isTruncated,
  ),
  'RocketMQ deletes': destroy((name) => rocketmq().call(215, { topic: name })),
  'HTTP deletes': destroy((name) => http('POST', '/v1/topic/delete', { topic: name })),
};

/** Resolves once the method has been called, and its result has settled. */
function nextCall(object, method) {
  const original = object[method];
  const { promise, resolve } = deferred();
  const spy = vi.spyOn(object, method).mockImplementation(function (...args) {
    const result = original.apply(this, args);
    resolve(result);
    return result;
  });
  onTestFinished(() => spy.mockRestore());
  return promise;
}

const on =
  (type, nameOf = (name) => name) =>
  (may) =>
  (name) => ({ may, on: type, name: nameOf(name) });
const [onQueue, onTopic, onIn] = [on('queue'), on('topic'), on('exchange', IN)];
const [onDefault, onAmq] = [on('exchange', () => 'amq.default'), on('exchange', () => 'amq.topic')];
const [NEEDED, IMPLIED] = [true, false];

/** What the data is in, how its owner creates it, the right in question, whether a rule must grant that right, and the ways. */
const TABLE = [
  ['a queue', queue, onDefault('produce'), NEEDED, BY_NAME],
  ['a queue', queue, onQueue('produce'), IMPLIED, BY_NAME],
  ['a queue', queue, onQueue('produce'), NEEDED, TO_QUEUE],
  ['a bound queue', bound(queue), onIn('produce'), NEEDED, BY_BINDING],
  ['a bound queue', bound(queue), onQueue('produce'), IMPLIED, BY_BINDING],
  [
    'a queue behind two exchanges',
    behindTwo,
    on('exchange')('produce'),
    IMPLIED,
    { 'AMQP publishes': publishOverCachedRoute },
  ],
  ['a bound queue', delayed(queue), onIn('produce'), NEEDED, DELAYED],
  ['a bound queue', onAmqTopic(queue), onAmq('produce'), NEEDED, FROM_MQTT],
  [
    'a virtual topic',
    (name) => queue(virtual(name)),
    on('exchange', (name) => `VirtualTopic.${name}`)('produce'),
    NEEDED,
    TO_JMS_TOPIC,
  ],
  ['a virtual topic', (name) => queue(virtual(name)), on('queue', virtual)('produce'), IMPLIED, TO_JMS_TOPIC],
  ['a stream', ownStream, onTopic('produce'), IMPLIED, { ...BY_NAME, ...TO_QUEUE }],
  ['a stream on an existing topic', adoptedStream, onTopic('produce'), NEEDED, { ...BY_NAME, ...TO_QUEUE }],
  ['a bound stream', bound(ownStream), onTopic('produce'), IMPLIED, BY_BINDING],
  [
    'a bound stream on an existing topic',
    bound(adoptedStream),
    onTopic('produce'),
    IMPLIED,
    { 'AMQP publishes': publishOver(IN) },
  ],
  ['a bound stream', delayed(ownStream), onTopic('produce'), IMPLIED, DELAYED],
  ['a bound stream', onAmqTopic(ownStream), onTopic('produce'), IMPLIED, FROM_MQTT],
  ['a stream on an existing topic', adoptedStream, onTopic('produce'), NEEDED, { 'AMQP binds': write(bindAndFill) }],
  ['a queue', filled(queue), onQueue('consume'), NEEDED, FROM_QUEUE],
  ['a queue', queue, onQueue('consume'), NEEDED, TAIL_QUEUE],
  ['a bound queue', filled(bound(queue)), onIn('consume'), IMPLIED, { ...READ_QUEUE, ...COMMAND_READS }],
  ['a bound queue', bound(queue), onIn('consume'), IMPLIED, TAIL_QUEUE],
  ['a queue behind two exchanges', behindTwo, onIn('consume'), IMPLIED, { 'AMQP consumes': consume }],
  ['a queue', queue, onIn('consume'), 'only to begin', FROM_BINDING],
  [
    'a queue',
    queue,
    onQueue('produce'),
    IMPLIED,
    { "a policy's dead letters go by name": deadLetterByPolicy(DEFAULT) },
  ],
  [
    'a stream',
    ownStream,
    onTopic('produce'),
    IMPLIED,
    { "a policy's dead letters go by name": deadLetterByPolicy(DEFAULT) },
  ],
  ['a bound queue', bound(queue), onIn('produce'), IMPLIED, { "a policy's dead letters go": deadLetterByPolicy(IN) }],
  ['a queue', filled(queue), onQueue('consume'), IMPLIED, COMMAND_READS],
  ['a queue', queue, onQueue('produce'), IMPLIED, COMMAND_WRITES],
  ['a stream on an existing topic', adoptedStream, onTopic('produce'), IMPLIED, COMMAND_WRITES],
  ['a queue', filled(queue), onQueue('admin'), IMPLIED, COMMAND_DELETES],
  ['a stream', filled(ownStream), onTopic('admin'), IMPLIED, COMMAND_DELETES],
  ['a queue', delayed(queue), onQueue('consume'), IMPLIED, INTERNAL],
  [
    'a stream',
    ownStream,
    onTopic('consume'),
    IMPLIED,
    { 'AMQP consumes': consume, 'HTTP browses delayed messages': read(browseDelayed) },
  ],
  ['a stream on an existing topic', adoptedStream, onTopic('consume'), NEEDED, { 'AMQP consumes': consume }],
  ['a session', async () => {}, on('queue', (name) => `mqtt-subscription-${name}qos1`)('consume'), NEEDED, TO_MQTT],
  ['a session', async () => {}, onAmq('consume'), 'only to begin', TO_MQTT],
  ['a queue', filled(queue), onQueue('admin'), NEEDED, DELETE],
  ['a stream', filled(ownStream), onTopic('admin'), IMPLIED, DELETE],
  ['a topic', topic, onTopic('produce'), NEEDED, TO_TOPIC],
  ['a topic', topic, onTopic('consume'), NEEDED, TAIL_TOPIC],
  ['a topic', filledTopic, onTopic('consume'), NEEDED, FROM_TOPIC],
  ['a topic', filledTopic, onTopic('admin'), NEEDED, DELETE_TOPIC],
  [
    'a topic',
    filledTopic,
    onTopic('admin'),
    IMPLIED,
    { 'Kafka deletes with All on the cluster': destroy(withCluster(deleteOverKafka)) },
  ],
  ['a new topic', async () => {}, onTopic('admin'), IMPLIED, CREATE_TOPIC],
  [
    'a dead-letter topic',
    (name) => filledTopic(`rocketmq.dlq.${name}`),
    on('topic', (name) => `rocketmq.dlq.${name}`)('consume'),
    IMPLIED,
    { 'RocketMQ pulls': read(async (name) => `${(await rocketmq().pull(`%DLQ%${name}`, 0)).body}`) },
  ],
];

async function behindTwo(name) {
  await queue(name);
  for (const exchange of [name, IN(name)]) await root.assertExchange(exchange, 'fanout');
  await root.bindExchange(name, IN(name), '');
  await root.bindQueue(name, name, '');
}

/** Publishes after another user, whose route the node has then cached. */
async function publishOverCachedRoute(name) {
  const last = await publishOver(IN)(name);
  return async () => {
    await send(root, IN(name), name);
    await root.purgeQueue(name);
    return last();
  };
}

async function bindAndFill(name) {
  await (await channel()).bindQueue(name, 'amq.direct', name);
  await send(root, 'amq.direct', name);
}

async function browseDelayed(name) {
  await engine.publish([engine.topology.queue(name)], { body: BODY, delayMs: 3_600_000 });
  return http('GET', `/v1/queue/messages?queue=${name}&state=delayed`);
}

/** Every right that any row needs. Each is a rule of its own, so that one can be left out. */
function rightsFor(name) {
  const resources = [
    ...[name, `${name}-from`, virtual(name), `mqtt-subscription-${name}qos1`].map((each) => ['queue', each]),
    ...[name, IN(name), `VirtualTopic.${name}`, 'amq.default', 'amq.topic', 'amq.direct'].map((each) => [
      'exchange',
      each,
    ]),
    ...[name, 'readers'].map((each) => ['group', each]),
    ['topic', name],
  ];
  return resources.flatMap(([on, each]) => ['produce', 'consume', 'admin'].map((may) => ({ may, on, name: each })));
}

async function change(type, rules) {
  const changes = (who) => rules.map((rule) => ({ type, rule: { who, isPrefix: false, ...rule } }));
  await node.access.change(['User:app', 'User:ANONYMOUS'].flatMap(changes));
}

/** Adds rules for the rest of the test. */
async function grant(rules) {
  await change('add-rule', rules);
  onTestFinished(() => change('remove-rule', rules));
}

const ROWS = TABLE.flatMap(([what, create, rightOf, need, ways]) =>
  Object.entries(ways).map(([way, open]) => {
    const { may, on } = rightOf('');
    return { title: `${way}: ${what}, by ${may} on the ${on}`, create, rightOf, need, open };
  }),
);

describe.each(ROWS.map((row) => [row.title, row]))('%s', (_, { create, rightOf, need, open }) => {
  /** @returns whether the user reached the data */
  async function attempt({ isGranted = false, isDenied = false, later }) {
    const name = `n${++runs}`;
    const right = rightOf(name);
    const others = rightsFor(name).filter((each) => JSON.stringify(each) !== JSON.stringify(right));
    const denial = { ...right, isDeny: true };
    await create(name);
    await grant([...others, ...(isGranted ? [right] : []), ...(isDenied ? [denial] : [])]);
    const refused = (error) => {
      if (!/Channel (closed|ended)/.test(error)) expect(`${error}`).toMatch(REFUSAL);
      return async () => false;
    };
    const last = await open(name).catch(refused);
    if (later === 'withdrawn') await change('remove-rule', [right]);
    if (later === 'denied') await grant([denial]);
    return last();
  }

  test('is allowed with the rights that it needs', async () => {
    expect(await attempt({ isGranted: need !== IMPLIED })).toBe(true);
  });
  test('is stopped by a deny rule', async () => {
    expect(await attempt({ isGranted: true, isDenied: true })).toBe(false);
  });
  if (need !== IMPLIED)
    test('is stopped without the right', async () => {
      expect(await attempt({})).toBe(false);
    });
  if (!open.isOneRequest)
    test('is stopped when the right ends while the client is active', async () => {
      expect(await attempt({ isGranted: true, later: need === NEEDED ? 'withdrawn' : 'denied' })).toBe(false);
    });
});

test('a denied queue does not keep a message from the other queues of an exchange', async () => {
  await bound(queue)('shared');
  await queue('other');
  await root.bindQueue('other', 'shared-in', '');
  await grant([onIn('produce')('shared'), { ...onQueue('produce')('shared'), isDeny: true }]);
  expect(await send(await channel(), 'shared-in', '')).toBe(null);
  expect([await count('shared'), await count('other')]).toEqual([0, 1]);
});

test('a message that only denied queues or exchanges would take is refused, not dropped', async () => {
  await behindTwo('lost');
  for (const type of ['queue', 'exchange']) {
    await grant([onIn('produce')('lost'), { ...on(type)('produce')('lost'), isDeny: true }]);
    const writer = await channel();
    writer.publish('lost-in', '', BODY);
    expect(`${await once(writer, 'error')}`).toContain(`write access to ${type} 'lost'`);
  }
});

test("an administrator's dead letters do not reach a topic that it is denied", async () => {
  await ownStream('barred');
  await grant([
    { may: 'all', on: 'all', name: '' },
    { ...onTopic('produce')('barred'), isDeny: true },
  ]);
  expect(await (await deadLetterOver(DEFAULT)('barred'))()).toBe(false);
});

test('a reader that is denied an exchange leaves the binding to the other readers, and reads again once it is removed', async () => {
  await bound(queue)('fed');
  await grant([onQueue('consume')('fed'), { ...onIn('consume')('fed'), isDeny: true }]);
  await send(root, 'fed-in', '');
  await expect((await channel()).get('fed')).rejects.toThrow("read access to exchange 'fed-in'");
  expect(await count('fed')).toBe(1);
  await root.unbindQueue('fed', 'fed-in', '');
  expect(`${(await (await channel()).get('fed')).content}`).toBe('secret');
});

test('a JMS wildcard leaves out a queue that is bound to a denied exchange', async () => {
  await filled(bound(queue))('wild.bound');
  await queue('wild.free');
  await grant([
    { ...onQueue('consume')('wild.'), isPrefix: true },
    { ...onIn('consume')('wild.bound'), isDeny: true },
  ]);
  const next = await subscribe('/queue/wild.*');
  await fill('wild.free');
  expect([await next(), await count('wild.bound')]).toEqual([true, 1]);
});

test('varve queue neither shows nor creates a queue that a deny rule names', async () => {
  for (const name of ['listed', 'unlisted']) await queue(name);
  const denied = [onQueue('all')('unlisted'), onQueue('admin')('unmade'), onQueue('consume')('unread')];
  await grant(denied.map((rule) => ({ ...rule, isDeny: true })));
  const listed = (await varveQueue('list', 'list')).map(({ name }) => name);
  expect(listed.filter((name) => name.endsWith('listed'))).toEqual(['listed']);
  await expect(varveQueue('describe', 'unlisted')).rejects.toThrow('access to queue "unlisted" is denied');
  await expect(varveQueue('create', 'unmade', {})).rejects.toThrow('admin on queue "unmade" is denied');
  await expect(varveQueue('create', 'unread', { deadLetterQueue: 'listed' })).rejects.toThrow('consume on queue');
});

test('a stream creates no topic that its declarer is denied', async () => {
  await grant([...rightsFor('taken'), { ...onTopic('delete')('taken'), isDeny: true }]);
  await (await channel()).assertQueue('taken', STREAM);
  expect(node.cluster.view.topic('taken')).toBeUndefined();
  await grant([onQueue('admin')('none'), { may: 'all', on: 'topic', name: '', isPrefix: true, isDeny: true }]);
  await expect((await channel()).assertQueue('none', STREAM)).rejects.toThrow('configure access to topic');
});

test('a JMS consumer cannot take the messages that pass through the queue of a stream', async () => {
  await ownStream('passing');
  await grant(rightsFor('passing'));
  const { headers } = await (await stomp()).ask('SUBSCRIBE', { id: '1', destination: '/queue/passing' });
  expect(headers.message).toContain('is a stream');
});

test('an administrator cannot delete a denied stream together with its virtual host', async () => {
  await grant([{ may: 'all', on: 'all', name: '' }]);
  await http('PUT', '/api/vhosts/other', {});
  await http('PUT', '/api/queues/other/kept', { durable: true, ...STREAM });
  await grant([{ ...onTopic('admin')('amq.other.kept'), isDeny: true }]);
  expect(await http('DELETE', '/api/vhosts/other')).toContain('amq.other.kept');
  expect([node.access.storesVirtualHost('other'), node.cluster.view.topic('amq.other.kept')]).toEqual([
    true,
    expect.anything(),
  ]);
});
