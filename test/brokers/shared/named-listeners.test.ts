// Several listeners for one protocol. test/deploy/listeners.mjs uses them with TLS, across network namespaces.
import { describe, expect, test } from 'vitest';
import { listenAmqp } from '../../../src/brokers/amqp/listener.js';
import { listenKafka } from '../../../src/brokers/kafka/listener.js';
import { DescribeCluster, Metadata } from '../../../src/brokers/kafka/protocol/apis/cluster.js';
import { Produce } from '../../../src/brokers/kafka/protocol/apis/data.js';
import { FindCoordinator } from '../../../src/brokers/kafka/protocol/apis/groups.js';
import { SaslAuthenticate, SaslHandshake } from '../../../src/brokers/kafka/protocol/apis/security.js';
import { Errors } from '../../../src/brokers/kafka/protocol/errors.js';
import type { ListenerOptions, NamedListenerOptions } from '../../../src/listener/kit.js';
import { parseConfig } from '../../../src/cli/config-file.js';
import { checkBrokers } from '../../../src/cli/node-command.js';
import { nodeSettings } from '../../../src/cli/settings.js';
import { resolveNodeOptions } from '../../../src/cluster/node-options.js';
import type { Node } from '../../../src/main.js';
import { type Overrides, simulateCluster, sleep, startCluster, until } from '../../cluster/harness.js';
import { RawClient } from '../kafka/support/client.js';
import { batchOf } from '../kafka/support/records.js';
import { ALL_MACHINES, DIALECTS, type Dialect, RawPeer, TOPIC } from './raw-clients.js';

const at = (port: number) => ({ host: '127.0.0.1', port });
/** Node 2 listens on 2002 as inside-2, and on 3002 as outside-2. */
const optionsOf = (id: number, own: Partial<NamedListenerOptions> = {}): ListenerOptions => ({
  listen: at(2000 + id),
  advertise: { host: `inside-${id}`, port: 1 },
  listeners: [{ name: 'external', listen: at(3000 + id), advertise: { host: `outside-${id}`, port: 2 }, ...own }],
});

async function start(size: number, listen: (node: Node, id: number) => Promise<unknown>, overrides: Overrides = {}) {
  const own = (id: number) => (typeof overrides === 'function' ? overrides(id) : overrides);
  const common = { machines: ALL_MACHINES, topics: [], queueShards: 1, heartbeatMs: 200, electionMs: 1000 };
  const cluster = await simulateCluster(size, (id) => ({ ...common, ...own(id) }));
  for (const node of cluster.nodes) await listen(node, node.options.nodeId);
  await cluster.node(1).cluster.ensureTopic(TOPIC, { replicas: size });
  await sleep(size > 1 ? 3000 : 500);
  return cluster;
}

const hostsIn = (value: unknown): string[] => [...new Set(JSON.stringify(value).match(/(in|out)side-\d/g))].sort();

test('every node tells a Kafka client only the addresses of its listener', async () => {
  const cluster = await start(2, (node, id) => listenKafka(node, optionsOf(id)));
  const { leader } = cluster.node(1).partition(TOPIC, 0);
  for (const [side, base] of Object.entries({ inside: 2000, outside: 3000 })) {
    const all = [1, 2].map((id) => `${side}-${id}`);
    for (const id of [1, 2]) {
      const client = await RawClient.connect(base + id);
      expect(hostsIn(await client.send(Metadata, 12, { topics: null }))).toEqual(all);
      expect(hostsIn(await client.send(DescribeCluster, 2, { endpointType: 1 }))).toEqual(all);
      expect(all).toContain((await client.send(FindCoordinator, 3, { key: 'group' })).host);
      const topicData = [{ name: TOPIC, partitionData: [{ records: batchOf(['a']) }] }];
      const produced = await client.send(Produce, 11, { acks: -1, timeoutMs: 1000, topicData });
      expect(hostsIn(produced)).toEqual(id === leader ? [] : [`${side}-${leader}`]);
    }
  }
});

test("a RocketMQ client's routes have only the addresses of its listener", async () => {
  await start(2, (node, id) => DIALECTS.rocketmq.listen(node, optionsOf(id)));
  const peers = [2002, 3002].map((port) => new RawPeer(DIALECTS.rocketmq, port, `${port}`));
  await sleep(500);
  expect(peers.map(({ frames }) => hostsIn(`${frames}`))).toEqual([
    ['inside-1', 'inside-2'],
    ['outside-1', 'outside-2'],
  ]);
});

test.each(Object.entries<Dialect>(DIALECTS))('all named listeners of %s serve the same broker', async (_, dialect) => {
  await start(1, (node, id) => dialect.listen(node, optionsOf(id, { allowAnonymous: true })));
  const [producer, consumer] = [new RawPeer(dialect, 2001, 'producer'), new RawPeer(dialect, 3001, 'consumer')];
  await sleep(500);
  consumer.subscribe();
  await sleep(500);
  producer.publish(3);
  await until('the messages have arrived', () => consumer.received === 3);
  for (const peer of [producer, consumer]) peer.close();
});

test('each listener has its own logins, connection limit and traffic, and memory is reported once', async () => {
  // On real sockets, since a password is hashed on a thread.
  const node = (await startCluster(1, { machines: ALL_MACHINES })).node(1);
  const { port } = await listenKafka(node, {
    listeners: [{ name: 'external', users: { alice: 'secret' }, maxConnections: 1 }],
  });
  const external = node.cluster.view.nodes[0]!.advertised['kafka.external']!.port;
  const anonymous = await RawClient.connect(external);
  await expect(anonymous.send(Metadata, 9, {})).rejects.toThrow('connection closed');
  const samplesOf = async (name: string) =>
    (await node.addedMetrics()).filter((each) => each.name === name).flatMap(({ samples }) => samples);
  await until('it has gone', async () =>
    (await samplesOf('varve_listener_connections')).every(([count]) => count === 0),
  );
  const outside = await RawClient.connect(external);
  await outside.send(SaslHandshake, 1, { mechanism: 'PLAIN' });
  await outside.send(SaslAuthenticate, 2, { authBytes: Buffer.from('\0alice\0secret') });
  await (await RawClient.connect(external)).closed;
  for (const inside of [await RawClient.connect(port), await RawClient.connect(port)]) {
    expect((await inside.send(SaslHandshake, 1, { mechanism: 'PLAIN' })).errorCode).toBe(Errors.ILLEGAL_SASL_STATE);
  }
  await expect
    .poll(() => samplesOf('varve_listener_connections'))
    .toEqual([
      [2, { listener: 'kafka' }],
      [1, { listener: 'kafka.external' }],
    ]);
  expect(await samplesOf('varve_listener_unsent_bytes')).toHaveLength(1);
});

test('if one port cannot be opened, none stays open, and closing a listener closes all', async () => {
  const node = (await start(1, async () => {})).node(1);
  await expect(listenKafka(node, optionsOf(1, { listen: at(2001) }))).rejects.toThrow(
    'kafka.external listener: cannot listen on 127.0.0.1:2001',
  );
  await expect(listenAmqp(node, { ...optionsOf(1), guest: true })).rejects.toThrow('amqp.external listener');
  const listener = await listenKafka(node, optionsOf(1));
  const client = await RawClient.connect(3001);
  await Promise.all([listener.close(), client.closed]);
  await expect(RawClient.connect(3001)).rejects.toThrow();
});

describe('in the configuration file', () => {
  const head = 'id: 1\nclusterId: c\ndata: d\nlisten: 127.0.0.1:1\n';
  const read = async (text: string) => {
    const settings = nodeSettings(parseConfig(head + text, 'node.yaml'));
    await checkBrokers(resolveNodeOptions(settings.node), settings);
    return settings.brokers[0]!.options;
  };
  const kafka = (list: string) => `kafka:\n  listen: 127.0.0.1:2\n  listeners: ${list}`;

  test('named listeners are a list in the section of their protocol', async () => {
    const list = `
    - name: external
      listen: 0.0.0.0:9094
      advertise: kafka.example.com:443
      tls: { certFile: a.pem, keyFile: a.key }
      requireLogin: yes
    - { name: local, listen: "127.0.0.1:9095", plaintext: true, maxConnections: 2k, requireLogin: password }`;
    expect((await read(kafka(list))).listeners).toEqual([
      {
        name: 'external',
        listen: { host: '0.0.0.0', port: 9094 },
        advertise: { host: 'kafka.example.com', port: 443 },
        tls: { certFile: 'a.pem', keyFile: 'a.key' },
        requireLogin: true,
      },
      { name: 'local', listen: at(9095), tls: false, maxConnections: 2000, requireLogin: 'password' },
    ]);
    expect(await read(kafka('\n  # - name: external'))).toEqual({ listen: at(2) });
  });

  const a = 'name: a, listen: "127.0.0.1:3"';
  test.each([
    [kafka('PLAINTEXT://:9092'), 'node.yaml:7: kafka.listeners: expected a list'],
    [kafka('[{ name: a }]'), 'node.yaml:7: kafka.listeners: a listener has no listen'],
    [kafka(`[{ ${a}, advertize: "h:1" }]`), /unknown setting "kafka.listeners.advertize".*advertise/],
    [kafka(`[{ ${a}, autoCreateTopics: true }]`), 'unknown setting "kafka.listeners.autoCreateTopics"'],
    [kafka(`[{ ${a}, tls: { certFile: c } }]`), /node.yaml:7: .*requires both tls.certFile and tls.keyFile/],
    [kafka(`[{ ${a}, advertise: "0.0.0.0:1" }]`), 'clients cannot connect to 0.0.0.0'],
    [kafka(`[{ ${a} }, { ${a} }]`), 'a different name for each listener'],
    [kafka('[{ name: EXTERNAL, listen: "127.0.0.1:3" }]'), /invalid kafka listener name .* a lower-case letter/],
    [kafka('[{ name: a, listen: "0.0.0.0:3" }]'), /kafka.a listener: .* without TLS .*"tls.certFile" in its entry/],
    [`allowPlaintext: true\n${kafka('[{ name: a, listen: "0.0.0.0:3" }]')}`, /kafka.a listener: .* admits everybody/],
    [`kafka:\n  listeners: [{ ${a} }]`, 'kafka.listeners needs --kafka-listen'],
    [`kafka:\n  listener: [{ ${a} }]`, /unknown setting "kafka.listener".*listeners/],
    [`http:\n  listeners: [{ ${a} }]`, 'unknown setting "http.listeners"'],
  ])('the configuration %j is refused', (text, message) => expect(read(text)).rejects.toThrow(message));
});
