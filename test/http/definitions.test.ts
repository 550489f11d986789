// What clients declare on any listener survives an export and an import. DEFINITIONS_RUNS sets the number of random topologies.
import amqp from 'amqplib';
import fc from 'fast-check';
import mqtt from 'mqtt';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { decodeTable } from '../../src/exchange/format/field-table.js';
import { listenOpenWire, listenStomp } from '../../src/exports/activemq.js';
import { amqpMachines, listenAmqp } from '../../src/exports/amqp.js';
import { listenMqtt, mqttMachines } from '../../src/exports/mqtt.js';
import { listenHttp } from '../../src/http/main.js';
import { openQueues } from '../../src/queue/main.js';
import { queue as jmsQueue, OpenWireClient } from '../brokers/activemq/openwire-client.js';
import { RawStomp } from '../clients/activemq/raw-stomp.mjs';
import { TestCluster, until } from '../cluster/harness.js';
import { sized } from '../size.js';

const RUNS = Number(process.env['DEFINITIONS_RUNS'] ?? sized(2, 4));
let cluster: TestCluster;
const ports: Record<string, number> = {};

beforeAll(async () => {
  cluster = await TestCluster.start(1, { topics: [], queueShards: 2, machines: { ...amqpMachines, ...mqttMachines } });
  await until('feature level 6', () => cluster.node(1).cluster.view.featureLevel >= 6);
  const listeners = { listenAmqp, listenStomp, listenOpenWire, listenMqtt, listenHttp };
  for (const [name, listen] of Object.entries(listeners))
    ports[name.slice('listen'.length).toLowerCase()] = (await listen(cluster.node(1), { allowAnonymous: true })).port;
  await cluster.node(1).access.change([{ type: 'set-vhost', vhost: { name: 'a/b', defaultQueueType: 'quorum' } }]);
});
afterAll(() => cluster.close());

async function http(path: string, body?: object) {
  const headers = { 'content-type': 'application/json' };
  const response = await fetch(`http://127.0.0.1:${ports['http']}${path}`, {
    headers,
    ...(body && { method: 'POST', body: JSON.stringify(body) }),
  });
  return { status: response.status, json: JSON.parse((await response.text()) || '{}') };
}

async function overAmqp(vhost: string, use: (channel: amqp.Channel) => Promise<unknown>): Promise<void> {
  const connection = await amqp.connect(`amqp://127.0.0.1:${ports['amqp']}/${encodeURIComponent(vhost)}`, {
    noDelay: true,
  });
  await use((await connection.createChannel()).on('error', () => {})).finally(() => connection.close());
}

/** Reads the engine's own state, so that anything the export omits shows as a difference. */
async function topology() {
  const { topology } = await openQueues(cluster.node(1));
  const comparable = (value: unknown): unknown => {
    if (value instanceof Uint8Array) {
      const fields = [...decodeTable(value)].filter(
        ([name, { text }]) => name !== 'x-queue-type' || text !== 'classic',
      );
      return new Map(fields.map(([name, field]) => [name, field.identity]));
    }
    if (typeof value !== 'object' || value === null) return value;
    return Object.fromEntries(
      Object.entries(value).map(([key, each]) => [key, key === 'position' ? 0 : comparable(each)]),
    );
  };
  const queues = [...topology.queues()].filter(({ owner }) => owner === undefined);
  return {
    // The settings of an MQTT queue tie it to a session of one cluster. The listener adopts an imported queue without them.
    queues: Object.fromEntries(
      queues.map(({ name, settings }) => [name, name.startsWith('mqtt-subscription-') || comparable(settings)]),
    ),
    entries: new Set(
      Array.from(topology.entries(), ({ key, value, queue = -1 }) => [
        // A stream's signing secret is never exported: an imported stream gets its own.
        key.startsWith('stream-secret ') || comparable(value),
        topology.queueById(queue)?.name,
      ]),
    ),
  };
}

async function deleteAll(): Promise<void> {
  const engine = await openQueues(cluster.node(1));
  const queues = [...engine.topology.queues()].filter(({ owner }) => owner === undefined);
  await Promise.all(queues.map((queue) => engine.delete(queue)));
  await Promise.all([...engine.topology.entries()].map(({ key }) => engine.topology.remove(key)));
}

const some = <T>(model: { [Key in keyof T]: fc.Arbitrary<T[Key]> }) =>
  fc.record(model, { requiredKeys: [], noNullPrototype: true });
const word = fc.string({ unit: fc.constantFrom(...'a.@/% "é😀\u0001'), maxLength: 4 });
const oddName = fc.oneof(
  word,
  fc.constantFrom('amq.', 'line\nbreak', 'é'.repeat(200), '@jms:', 'Consumer.a.VirtualTopic.'),
);
const typed = (type: string, value: unknown) => ({ '!': type, value });
const value = fc.oneof(
  fc.oneof(word, fc.integer(), fc.boolean()),
  fc.constantFrom<unknown>(
    null,
    0.1,
    typed('double', 2),
    typed('double', Number.NaN),
    typed('float', 0.1),
    typed('timestamp', 7),
    typed('decimal', { places: 2, digits: 314 }),
    typed('long', 2n ** 60n + 1n),
    Buffer.from([255, 0]),
    [1, ['a']],
    JSON.parse(`${'{"a":'.repeat(20)}1${'}'.repeat(20)}`),
  ),
);
const table = fc.dictionary(word, value, { maxKeys: 3, noNullPrototype: true });
const hours = fc.integer({ min: 3_600_000 });
const vhost = fc.constantFrom('/', 'a/b');
let serial = 0;
const unique = (name: string): string => `${name}${++serial}`;

/** Each kind of declaration: its random parameters, and the client that makes it. */
function kind<T>(model: { [Key in keyof T]: fc.Arbitrary<T[Key]> }, declare: (given: T) => Promise<unknown>) {
  return fc.array(
    fc.record(model).map((given) => ({ given, declare: () => declare(given as T) })),
    { minLength: 1, maxLength: 3 },
  );
}

const declarations = fc.tuple(
  kind(
    {
      vhost,
      name: word,
      queue: fc.oneof(
        some({
          durable: fc.boolean(),
          autoDelete: fc.boolean(),
          messageTtl: fc.nat(),
          expires: hours,
          deadLetterExchange: word,
          arguments: table,
        }),
        fc.constantFrom('classic', 'quorum', 'stream').map((type) => ({ arguments: { 'x-queue-type': type } })),
      ),
      type: fc.constantFrom('direct', 'topic', 'fanout', 'headers', 'x-consistent-hash', 'x-delayed-message'),
      exchange: some({
        durable: fc.boolean(),
        internal: fc.boolean(),
        autoDelete: fc.boolean(),
        alternateExchange: word,
      }),
      args: table,
    },
    ({ vhost, name, queue, type, exchange, args }) =>
      overAmqp(vhost, async (channel) => {
        const source = unique(name);
        const delayed = type === 'x-delayed-message' && { 'x-delayed-type': 'topic' };
        await channel.assertExchange(source, type, { ...exchange, arguments: { ...args, ...delayed } });
        await channel.bindExchange(source, 'amq.topic', name, args);
        await channel.bindQueue((await channel.assertQueue(unique(name), queue)).queue, source, '1', args);
        await channel.bindQueue((await channel.assertQueue('')).queue, source, '2');
      }),
  ),
  kind({ name: oddName }, async ({ name }) => {
    const client = await OpenWireClient.connect(ports['openwire']!);
    await client.send(jmsQueue(unique(name)), 'x');
    client.close();
  }),
  kind(
    {
      name: word,
      topic: fc.constantFrom('a', 'a.>', 'a,/topic/b'),
      more: some({ selector: fc.constant("a = 'b'"), 'activemq.noLocal': fc.constant('true') }),
    },
    async ({ name, topic, more }) => {
      const client = await RawStomp.open(`127.0.0.1:${ports['stomp']}`, { 'client-id': unique(name) });
      const headers = { id: '1', destination: `/topic/${topic}`, 'activemq.subscriptionName': unique(name), ...more };
      expect((await client.ask('SUBSCRIBE', headers)).headers.message).toBeUndefined();
      client.socket.destroy();
    },
  ),
  kind(
    {
      name: fc.constantFrom('a', '@/é', 'a'.repeat(200)),
      filter: fc.constantFrom('a/+', '#', 'a.b/é'),
      nl: fc.boolean(),
    },
    async ({ name, filter, nl }) => {
      const options = {
        clientId: unique(name),
        clean: false,
        protocolVersion: 5,
        properties: { sessionExpiryInterval: 3600 },
        reconnectPeriod: 0,
      } as const;
      const client = await mqtt.connectAsync(`mqtt://127.0.0.1:${ports['mqtt']}`, options);
      await client.subscribeAsync(filter, { qos: 1, nl });
      await client.endAsync();
    },
  ),
  kind(
    {
      prefixes: fc.array(fc.constantFrom('q', '@a%2Fb/', '@%2F/@', 'a\n'), { minLength: 2, maxLength: 2 }),
      settings: some({
        ttlMs: fc.constantFrom(0, 1e13),
        maxLength: fc.nat(),
        maxBytes: fc.nat(),
        maxPriority: fc.nat(255),
        maxDeliveries: hours,
        overflow: fc.constantFrom('reject', 'drop-head'),
      }),
    },
    async ({ prefixes, settings }) => {
      const [deadLetterQueue, queue] = prefixes.map(unique);
      await http('/v1/queue/create', { queue: deadLetterQueue });
      expect(await http('/v1/queue/create', { queue, deadLetterQueue, ...settings })).toMatchObject({ status: 200 });
    },
  ),
);

test('importing an export restores every declaration, and changes nothing if they already exist', {
  timeout: 20_000 * RUNS,
}, async () => {
  const property = fc.asyncProperty(declarations, async (kinds) => {
    await deleteAll();
    await Promise.all(kinds.flat().map(({ declare }) => declare()));
    const declared = await topology();
    const { json: exported } = await http('/api/definitions');
    for (const isEmpty of [false, true]) {
      if (isEmpty) await deleteAll();
      expect(await http('/api/definitions', exported)).toEqual({ status: 204, json: {} });
      expect(await topology()).toEqual(declared);
    }
  });
  await fc.assert(property, { numRuns: RUNS, seed: Number(process.env['PROPERTY_SEED'] ?? 6), endOnFailure: true });
});

test("an export leaves out the queue of a job queue's failures, which the engine creates", async () => {
  const queues = await openQueues(cluster.node(1));
  const { queue } = await queues.declare('mail');
  await queues.publish('mail', { body: 'a' });
  await (await queues.get(queue)).delivery.reject();
  await until('the failed job', () => queues.topology.queue('mail/failed') !== undefined);
  const names = (await http('/api/definitions')).json.queues.map(({ name }) => name);
  expect(names.filter((name) => name.startsWith('mail'))).toEqual(['mail']);
});

test('a queue created in the console can be redeclared over AMQP with the same arguments or none, but not with different ones', async () => {
  await http('/v1/queue/create', { queue: 'failed' });
  await http('/v1/queue/create', {
    queue: 'jobs',
    ttlMs: 60_000,
    maxLength: 5,
    overflow: 'reject',
    maxDeliveries: 3,
    deadLetterQueue: 'failed',
  });
  const same = {
    'x-message-ttl': 60_000,
    'x-max-length': 5,
    'x-overflow': 'reject-publish',
    'x-dead-letter-exchange': '',
    'x-dead-letter-routing-key': 'failed',
  };
  const declare = (args: object) => overAmqp('/', (channel) => channel.assertQueue('jobs', { arguments: args }));
  for (const args of [same, {}, { ...same, 'x-queue-type': 'quorum', 'x-delivery-limit': 2 }]) await declare(args);
  await expect(declare({ 'x-message-ttl': 1 })).rejects.toThrow("current is '60000'");
  await expect(declare({ 'x-expires': 1 })).rejects.toThrow('current is none');
  expect((await http('/api/queues/%2F/jobs')).json.arguments).toMatchObject(same);
});

test.each([
  [{ queues: [{ name: 'a', args: { 'x-expires': 1 } }] }, 'queues[0].args: unknown key; did you mean "arguments"?'],
  [
    { bindings: [{ source: 'amq.topic', destination: 'amq.fanout', destination_type: 'exchange', routingKey: '#' }] },
    'did you mean "routing_key"?',
  ],
  [
    { policies: [{ name: 'p', pattern: 'none', apply_to: 'queues', definition: { expires: 1 } }] },
    'did you mean "apply-to"?',
  ],
  [{ queues: [{ name: 'b', arguments: { edited: 1 }, varve_arguments: 'AAAAAA==' }] }, 'differs from "arguments"'],
  [{ queues: [{ name: 'b', varve_arguments: 'AAAB' }] }, 'not an AMQP field table'],
  [
    { queues: [{ name: 'b', arguments: { 'x-dead-letter-exchange': 'x' }, varve_settings: {} }] },
    'remove "varve_settings"',
  ],
  [{ queues: [{ name: 'b', varve_settings: { ttlMs: 'long' } }] }, 'invalid ttlMs'],
  [{ queues: [{ name: 'b', varve_settings: { metadata: { amqp: 1 } } }] }, 'only a broker sets this'],
  [{ varve_subscriptions: [{ name: 'a/b', topics: ['a'], selector: '(' }] }, 'varve_subscriptions[0]: '],
])('an import of %j says what it does not apply', async (definitions, reason) => {
  expect(await http('/api/definitions', definitions)).toMatchObject({
    status: 400,
    json: { reason: expect.stringContaining(reason) },
  });
});
