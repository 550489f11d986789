/** ACL denials are logged and counted, on every port. */
import amqp from 'amqplib';
import { expect, onTestFinished, test } from 'vitest';
import { listenOpenWire, listenStomp } from '../../src/exports/activemq.js';
import { listenAmqp } from '../../src/exports/amqp.js';
import { kafkaMachines, listenKafka } from '../../src/exports/kafka.js';
import { Metadata } from '../../src/brokers/kafka/protocol/apis/cluster.js';
import { listenRocketmq, rocketmqMachines } from '../../src/exports/rocketmq.js';
import { AccessDenials } from '../../src/access/access-denials.js';
import type { NodeEvent } from '../../src/main.js';
import { queueMachines } from '../../src/queue/main.js';
import { FrameType } from '../../src/rpc/protocol.js';
import { OpenWireClient, topic } from '../brokers/activemq/openwire-client.js';
import { RawClient } from '../brokers/kafka/support/client.js';
import { batchOf, produce } from '../brokers/kafka/support/records.js';
import { TestClient } from '../brokers/rocketmq/client.js';
import { RawStomp } from '../clients/activemq/raw-stomp.mjs';
import { startCluster } from '../cluster/harness.js';

test('a denial on each port gives a log line and a count, and a filtered listing gives neither', async () => {
  const machines = { ...queueMachines(), ...kafkaMachines, ...rocketmqMachines };
  const cluster = await startCluster(1, { machines, authorize: () => false });
  const node = cluster.node(1);
  const serve = async (listen, options = {}): Promise<number> => {
    const listener = await listen(node, { authenticationTimeoutMs: 120_000, ...options });
    onTestFinished(() => listener.close());
    await listener.ready;
    return listener.port;
  };
  await node.cluster.sync();

  const native = await cluster.client(1);
  await native.connection.request(FrameType.Metadata, [null]);
  await native.fetch(0).catch(() => {});
  const kafka = await RawClient.connect(await serve(listenKafka));
  onTestFinished(() => kafka.close());
  expect((await kafka.send(Metadata, 9, { topics: null, includeClusterAuthorizedOperations: true })).topics).toEqual(
    [],
  );
  await produce(kafka, 'events', batchOf(['x']));
  const port = await serve(listenAmqp, { users: { ann: 'secret' } });
  const connection = await amqp.connect(`amqp://ann:secret@127.0.0.1:${port}`);
  const channel = (await connection.createChannel()).on('error', () => {});
  await channel.assertQueue('jobs').catch(() => {});
  await connection.close();
  await new TestClient(await serve(listenRocketmq)).send('events', 'x');
  await (await OpenWireClient.connect(await serve(listenOpenWire))).send(topic('news'), 'x').catch(() => {});
  const stomp = await RawStomp.open(`127.0.0.1:${await serve(listenStomp)}`, {});
  onTestFinished(() => void stomp.socket.destroy());
  await stomp.ask('SUBSCRIBE', { id: 1, destination: '/queue/jobs' });

  const expected = [
    ['varve', 'anonymous', 'consume', 'topic', 'events'],
    ['kafka', 'anonymous', 'produce', 'topic', 'events'],
    ['amqp', 'User:ann', 'admin', 'queue', 'jobs'],
    ['rocketmq', 'anonymous', 'produce', 'topic', 'events'],
    ['openwire', 'anonymous', 'produce', 'exchange', 'news'],
    ['stomp', 'anonymous', 'consume', 'queue', 'jobs'],
  ];
  const logged = cluster.events.filter(({ event }) => event === 'access-denied');
  expect(logged.map(({ details }) => Object.values(details))).toEqual(expected);
  const { samples } = (await node.addedMetrics()).find(({ name }) => name === 'varve_access_denied_total')!;
  expect(samples).toEqual(
    expected.map(([listener, , operation, type]) => [1, { listener, operation, resource_type: type }]),
  );
});

test("a flood of denials gives one metric series and a few escaped log lines, and other clients' denials are still logged", () => {
  let now = 0;
  const events: NodeEvent[] = [];
  const denials = new AccessDenials({ monotonic: () => now }, (event) => events.push(event));
  const deny = (who: string, name: string) =>
    denials.add({ listener: 'amqp', who, operation: 'produce', resource: { type: 'queue', name } });
  for (let i = 0; i < 1000; i++) deny('User:loud\u009b', `\n\u202e${i >> 1}${'x'.repeat(1000)}`);
  expect(events).toHaveLength(10);
  expect(events[0]!.details).toMatchObject({ who: 'User:loud\\u009b', resource: `\\n\\u202e0${'x'.repeat(252)}…` });
  deny('User:quiet', 'jobs');
  deny('User:quiet', 'jobs');
  now = 10_000;
  deny('User:quiet', 'jobs');
  expect(events.slice(10).map(({ details }) => [details['who'], details['suppressed']])).toEqual([
    ['User:quiet', 981],
    ['User:quiet', 1],
  ]);
  for (let i = 0; i < 1000; i++) deny(`User:${i}`, 'jobs');
  expect(events).toHaveLength(12 + 99);
  expect(denials.metric.samples).toEqual([[2003, { listener: 'amqp', operation: 'produce', resource_type: 'queue' }]]);
});
