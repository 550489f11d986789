// Quotas on every listener, on simulated time. test/operations/quotas.mjs repeats the rates with real clients.
import { describe, expect, onTestFinished, test } from 'vitest';
import { Prng } from '../../../harness/prng.js';
import { listenKafka } from '../../../src/brokers/kafka/listener.js';
import { Metadata } from '../../../src/brokers/kafka/protocol/apis/cluster.js';
import { Produce } from '../../../src/brokers/kafka/protocol/apis/data.js';
import { toTime } from '../../../src/brokers/rocketmq/grpc/schema.js';
import { MAX_METERS, Meters } from '../../../src/listener/meters.js';
import type { Node, QuotaChange } from '../../../src/main.js';
import { ModelClient } from '../../../torture/brokers/model-client.js';
import { GrpcClient, listenWithoutHttp2 } from '../../../torture/brokers/rocketmq-grpc-client.js';
import { freePorts, simulateCluster, sleep, until } from '../../cluster/harness.js';
import { SimulatedHost } from '../../cluster/simulated-host.js';
import { sized } from '../../size.js';
import { RawClient } from '../kafka/support/client.js';
import { batchOf } from '../kafka/support/records.js';
import { ALL_MACHINES, amqpMethod, BODY, DIALECTS, type Dialect, RawPeer, TOPIC } from './raw-clients.js';

/** Ten messages a second. */
const RATE = 10 * BODY.length;
/** How long rates are measured. */
const SECONDS = sized(3, 10);
/** How many messages a client that reconnects for each one pays for, at 20 s each. */
const PAID = sized(4, 8);
/** One node needs no heartbeats, and these tests last for simulated minutes. */
const QUIET = { heartbeatMs: 10_000, electionMs: 50_000, queueShards: 1 };

async function startNode(...quotas: QuotaChange[]): Promise<Node> {
  const node = (await simulateCluster(1, { machines: ALL_MACHINES, topics: [], ...QUIET })).node(1);
  await node.cluster.createTopic(TOPIC);
  await node.quotas.change(quotas);
  return node;
}

async function anyPort() {
  return { listen: { host: '127.0.0.1', port: (await freePorts(1))[0]! } };
}

/** @returns a function that connects, and resolves when the broker has answered */
async function serve(node: Node, dialect: Dialect): Promise<(clientId: string) => Promise<RawPeer>> {
  const { port } = await dialect.listen(node, await anyPort());
  return async (clientId) => {
    const peer = new RawPeer(dialect, port, clientId);
    onTestFinished(() => peer.close());
    await sleep(1500);
    return peer;
  };
}

/** Returns how much a count grows per second, after the quota's initial burst. */
async function perSecond(count: () => number): Promise<number> {
  await sleep(2000);
  const before = count();
  await sleep(SECONDS * 1000);
  return (count() - before) / SECONDS;
}

function expectWithinTenPercent(actual: number, expected: number): void {
  expect(actual).toBeGreaterThanOrEqual(0.9 * expected);
  expect(actual).toBeLessThanOrEqual(1.1 * expected);
}

describe.each(Object.entries<Dialect>(DIALECTS))('%s', (name, dialect) => {
  test('a greedy producer and a greedy consumer are held to their quotas, and another client is not slowed', async () => {
    const node = await startNode(
      { clientId: 'producer', produceBytesPerSecond: RATE },
      { clientId: 'consumer', consumeBytesPerSecond: RATE / 2 },
    );
    const connect = await serve(node, dialect);
    const [producer, consumer, other] = await Promise.all(['producer', 'consumer', 'other'].map(connect));
    consumer!.subscribe();
    await sleep(200);
    const count = 10 * (SECONDS + 4);
    producer!.publish(count);
    const rates = Promise.all([perSecond(() => producer!.stored), perSecond(() => consumer!.received)]);
    await sleep(3000);
    other!.publish(20);
    await sleep(500);
    expect(other!.stored).toBe(20);
    const [produced, consumed] = await rates;
    expectWithinTenPercent(produced, 10);
    expectWithinTenPercent(consumed, 5);
    await until('every message has arrived', () => sleep(500).then(() => consumer!.received === count + 20));
  });

  test('a long quota wait loses no heartbeat and no connection, and ends when the quota is removed', async () => {
    const node = await startNode({ user: null, produceBytesPerSecond: 100 });
    const producer = await (await serve(node, dialect))('producer');
    producer.publish(5);
    await sleep(8000);
    expect(producer.stored).toBe(name === 'rocketmq' ? 2 : 1);
    await node.quotas.change([{ user: null, produceBytesPerSecond: null }]);
    await sleep(500);
    expect([producer.stored, producer.isClosed]).toEqual([5, false]);
    if (dialect.heartbeat !== undefined) expect(producer.silenceMs).toBeLessThan(1500);
  });

  test('a connection beyond the quota is refused until another closes, and already open connections count', async () => {
    const node = await startNode();
    const connect = await serve(node, dialect);
    const isServed = async (peer: RawPeer): Promise<boolean> => {
      const before = peer.stored;
      peer.publish(1);
      await sleep(500);
      return peer.stored > before;
    };
    const open = await Promise.all(['a', 'b', 'c'].map(connect));
    await node.quotas.change([{ user: 'ANONYMOUS', maxConnections: 2 }]);
    expect(await Promise.all(open.map(isServed))).toEqual([true, true, true]);
    open[0]!.close();
    const refused = await connect('d');
    // An AMQP client is given time to answer the refusal.
    expect([await isServed(refused), refused.isClosed]).toEqual([false, name !== 'amqp']);
    if (name !== 'kafka') expect(Buffer.concat(refused.frames).toString()).toContain('allows 2 connections');
    open[1]!.close();
    await sleep(100);
    expect(await isServed(await connect('e'))).toBe(true);
  });
});

// Kafka and RocketMQ have their own waits. The other protocols share the listener's.
test.each(sized(['kafka', 'rocketmq', 'mqtt'], Object.keys(DIALECTS)))(
  '%s: a producer that opens a connection for each message gets no more than its rate',
  async (name) => {
    const dialect = DIALECTS[name];
    // Each message takes 20 s of the quota, longer than a new connection usually waits.
    const node = await startNode({ clientId: 'app', produceBytesPerSecond: Math.round(BODY.length / 20) });
    const { port } = await dialect.listen(node, await anyPort());
    // The message follows the handshake at once. Kafka needs no handshake.
    const hello = (id: string) => [...(name === 'kafka' ? [] : dialect.hello(id)), dialect.publish(id, 1)];
    const { monotonic } = node.environment;
    let stored = 0;
    for (const end = monotonic() + PAID * 20_000; monotonic() < end; await sleep(500)) {
      const peer = new RawPeer({ ...dialect, hello }, port, 'app');
      for (let waits = 0; waits < 60 && peer.stored === 0 && monotonic() < end; waits++) await sleep(500);
      stored += peer.stored;
      peer.close();
    }
    expect(stored).toBeGreaterThanOrEqual(Math.ceil(0.6 * PAID));
    // The last message is still owed, and one may have gone ahead of its turn.
    expect(stored).toBeLessThanOrEqual(PAID + 2);
  },
);

test('a producer that opens connections without waiting for the earlier ones gets no more than its rate', async () => {
  const node = await startNode({ user: null, produceBytesPerSecond: BODY.length });
  const dialect = DIALECTS.mqtt;
  const { port } = await dialect.listen(node, await anyPort());
  const hello = (id: string) => [...dialect.hello(id), dialect.publish(id, 1)];
  const peers: RawPeer[] = [];
  onTestFinished(() => {
    for (const peer of peers) peer.close();
  });
  await serve(node, dialect).then((connect) => connect('first'));
  for (; peers.length < 16; await sleep(50)) peers.push(new RawPeer({ ...dialect, hello }, port, `${peers.length}`));
  const stored = () => peers.filter((peer) => peer.stored > 0).length;
  await sleep(3000);
  // About 4 s have passed. A second's worth was saved up, and each of the two meters lets one message go on credit.
  expect(stored()).toBeLessThanOrEqual(8);
  await sleep(14_000);
  expect(stored()).toBe(16);
});

test('an MQTT client at its limit on connections can take over its own client id, and gains no room by that', async () => {
  const node = await startNode({ user: null, maxConnections: 1 });
  const connect = await serve(node, DIALECTS.mqtt);
  const peers = [];
  for (const id of ['device', 'device', 'other', 'device']) peers.push(await connect(id));
  expect(peers.map(({ isClosed }) => isClosed)).toEqual([true, true, true, false]);
  const wasRefused = ({ frames }: RawPeer) => Buffer.concat(frames).includes('allows 1 connections');
  expect(peers.map(wasRefused)).toEqual([false, false, true, false]);
});

test.each([
  ['amqp', 'did not finish a frame', DIALECTS.amqp.publish().subarray(0, 4000)],
  ['mqtt', 'did not finish a frame', DIALECTS.mqtt.publish('slow', 1).subarray(0, 4000)],
  ['stomp', 'did not finish a frame', Buffer.from('SEND\ncontent-length:9\n\nhalf')],
  ['stomp', 'no heart-beat', Buffer.from('SEND\n\nhalf')],
] as const)('%s: a client that stops within a frame is closed, and told: %s', async (name, reason, half) => {
  const node = await startNode();
  const dialect = { ...DIALECTS[name], heartbeat: undefined };
  const { port } = await dialect.listen(node, { ...(await anyPort()), frameTimeoutMs: 200 });
  const peer = new RawPeer(dialect, port, 'slow');
  await sleep(1000);
  peer.write(half);
  await until('it is closed', () => peer.isClosed);
  expect(Buffer.concat(peer.frames).toString()).toContain(reason);
});

test.each(['kafka', 'amqp'] as const)('%s: a greedy producer at most doubles the p99 of a light one', async (name) => {
  const node = await startNode({ clientId: 'greedy', produceBytesPerSecond: 4 * RATE });
  const connect = await serve(node, DIALECTS[name]);
  const [greedy, light] = await Promise.all([connect('greedy'), connect('light')]);
  // Disable disk stalls, since one stall in 200 syncs would determine the p99.
  SimulatedHost.current!.stopDiskStalls();
  const p99 = async (): Promise<number> => {
    const latencies: number[] = [];
    for (let stored = light.stored + 1; latencies.length < sized(40, 100); stored++) {
      const sentAt = node.environment.monotonic();
      light.publish(1);
      await until('it is stored', () => light.stored === stored);
      latencies.push(light.heardAt - sentAt);
    }
    return latencies.sort((a, b) => a - b)[Math.ceil(0.99 * latencies.length) - 1]!;
  };
  const alone = await p99();
  greedy.publish(120);
  await sleep(1000);
  expect(await p99()).toBeLessThanOrEqual(2 * alone);
  expect(greedy.stored).toBeLessThan(120);
});

test("a user's connections share one rate over all protocols, and each client id has a default of its own", async () => {
  const node = await startNode({ user: 'ANONYMOUS', produceBytesPerSecond: RATE });
  const [kafka, amqp] = [await serve(node, DIALECTS.kafka), await serve(node, DIALECTS.amqp)];
  const peers = await Promise.all([kafka('a'), amqp('b')]);
  const rates = () => Promise.all(peers.map((peer) => perSecond(() => peer.stored)));
  for (const peer of peers) peer.publish(15 * (SECONDS + 4));
  for (const rate of await rates()) expectWithinTenPercent(rate, 5);
  await node.quotas.change([{ user: 'ANONYMOUS', clientId: null, produceBytesPerSecond: RATE }]);
  for (const rate of await rates()) expectWithinTenPercent(rate, 10);
});

test('an AMQP client whose next publish is throttled can still acknowledge and get deliveries', async () => {
  const node = await startNode({ clientId: 'worker', produceBytesPerSecond: 100 });
  const connect = await serve(node, DIALECTS.amqp);
  const [worker, other] = await Promise.all([connect('worker'), connect('other')]);
  other.publish(1);
  worker.publish(1);
  worker.write(amqpMethod('basic.qos', { prefetchCount: 1 }));
  worker.write(amqpMethod('basic.consume', { queue: TOPIC }));
  await sleep(500);
  worker.write(amqpMethod('basic.ack', { deliveryTag: 1 }));
  await sleep(500);
  expect(worker.received).toBe(2);
});

test('a Kafka client gets its throttle time at once, and is not closed as idle while it waits for that long', async () => {
  const node = await startNode({ clientId: 'test', produceBytesPerSecond: BODY.length / 4 });
  const { port } = await listenKafka(node, { ...(await anyPort()), connectionIdleMs: 2000 });
  const client = await RawClient.connect(port);
  const topicData = [{ name: TOPIC, partitionData: [{ records: batchOf([`${BODY}`]) }] }];
  const produce = () => client.send(Produce, 9, { acks: -1, timeoutMs: 1000, topicData });
  const start = node.environment.monotonic();
  const { throttleTimeMs } = await produce();
  // The key and value use 8 s of quota, less the burst allowance.
  expectWithinTenPercent(throttleTimeMs, 7000);
  await client.send(Metadata, 9, {});
  expect(node.environment.monotonic() - start).toBeLessThan(500);
  await sleep(throttleTimeMs + 1500);
  await produce();
});

test('a new connection is throttled for the quota that an earlier one exceeded, ordinarily for at most 10 s', async () => {
  const node = await startNode({ clientId: 'app', produceBytesPerSecond: BODY.length / 8 });
  const connect = await serve(node, DIALECTS.kafka);
  const first = await connect('app');
  first.publish(1);
  await sleep(100);
  first.close();
  const second = await connect('app');
  second.publish(1);
  await sleep(4000);
  expect([first.stored, second.stored]).toEqual([1, 0]);
  await sleep(2000);
  expect(second.stored).toBe(1);
});

test('a Kafka consumer that opens a connection for each fetch gets no more than its rate', async () => {
  const node = await startNode({ clientId: 'app', consumeBytesPerSecond: Math.round(BODY.length / 20) });
  const { port } = await listenKafka(node, await anyPort());
  const dialect = DIALECTS.kafka;
  new RawPeer({ ...dialect, hello: (id) => [dialect.publish(id)] }, port, 'other');
  await sleep(1000);
  const { monotonic } = node.environment;
  let received = 0;
  for (const end = monotonic() + PAID * 20_000; monotonic() < end; ) {
    const peer = new RawPeer({ ...dialect, hello: (id) => [dialect.subscribe(id)] }, port, 'app');
    while (peer.received === 0 && monotonic() < end) await sleep(500);
    received += peer.received;
    peer.close();
  }
  expect(received).toBeGreaterThanOrEqual(PAID);
  expect(received).toBeLessThanOrEqual(PAID + 2);
});

test("RocketMQ's gRPC clients are held to their produce and consume quotas", async () => {
  const node = await startNode({ user: null, produceBytesPerSecond: RATE, consumeBytesPerSecond: RATE / 2 });
  const { listen } = await anyPort();
  await listenWithoutHttp2(node, { listen });
  const { environment, transport } = SimulatedHost.current!.runtime;
  const local = {
    ...transport,
    connect: (_: string, __: number, done: () => void) => transport.connect(listen.host, listen.port, done),
  };
  const client = () => new GrpcClient(new ModelClient('grpc', environment, local, new Prng(1)), [1]);
  const [producer, consumer, topic] = [client(), client(), { name: TOPIC }];
  let [sent, received] = [0, 0];
  const sending = async (): Promise<void> => {
    const messages = [{ topic, body: BODY, system: { messageId: 'id' } }];
    for (; sent < 10 * (SECONDS + 4); sent++)
      await producer.call(['SendMessage', 'SendRequest', 'SendResponse'], { messages });
  };
  const receiving = async (): Promise<void> => {
    const request = {
      group: { name: 'g' },
      queue: { topic },
      batchSize: 2,
      invisible: toTime(60_000),
      wait: toTime(2000),
    };
    while (received < 5 * (SECONDS + 4)) {
      const responses = await consumer.call(['ReceiveMessage', 'ReceiveRequest', 'ReceiveResponse'], request);
      received += responses.filter(({ message }) => message).length;
    }
  };
  const rates = await Promise.all([perSecond(() => sent), perSecond(() => received), sending(), receiving()]);
  expectWithinTenPercent(rates[0], 10);
  expectWithinTenPercent(rates[1], 5);
});

test('client ids beyond the limit on quota meters share one meter, until idle meters make room', async () => {
  const meters = new Meters(await startNode({ clientId: null, produceBytesPerSecond: 1000 }));
  const count = (id: number, now: number) =>
    meters.count(meters.shareOf('produceBytesPerSecond', 'u', `${id}`)!, 2000, now);
  const share = meters.shareOf('produceBytesPerSecond', 'u', 'any')!;
  for (let id = 0; id < MAX_METERS; id++) meters.count({ ...share, key: `${id}` }, 2000, 0);
  expect([count(-1, 0), count(-2, 0), count(-3, 0), meters.size]).toEqual([1000, 3000, 5000, MAX_METERS + 1]);
  expect([count(-4, 2000), meters.size]).toEqual([3000, 2]);
});
