/** The gRPC protocol on a node of its own: TLS, signatures, ACLs and backups. */
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished, test, vi } from 'vitest';
import { encode, toTime } from '../../../src/brokers/rocketmq/grpc/schema.js';
import { Code } from '../../../src/brokers/rocketmq/grpc/status.js';
import { whenLeadersKnown } from '../../../src/topic-access/view-waits.js';
import { listenRocketmq, type RocketmqOptions, rocketmqMachines } from '../../../src/exports/rocketmq.js';
import { createBackup, restoreBackup } from '../../../src/main.js';
import { brokersOf } from '../../backup/clients.js';
import { type Overrides, startCluster } from '../../cluster/harness.js';
import { Authority } from '../../security/authority.js';
import { temporaryDirectory } from '../../temporary-directory.js';
import { framed, GrpcClient, receiveRequest, sendRequest, signedBy, texts } from './grpc-client.js';

async function start(overrides: Overrides, options: RocketmqOptions = {}) {
  const node = (await startCluster(1, { topics: [], queueShards: 1, machines: rocketmqMachines, ...overrides })).node(
    1,
  );
  const listener = await listenRocketmq(node, { ...options, authenticationTimeoutMs: 120_000 });
  onTestFinished(() => listener.close());
  await listener.ready;
  return { node, port: listener.port, close: listener.close };
}

test('over TLS, each call of a connection has the rights of the user who signed it', async () => {
  const accessFile = join(temporaryDirectory(), 'access.yaml');
  const rules = [
    { who: 'User:app', may: ['produce', 'consume'], topics: ['orders', 'new'], groups: 'orders' },
    { who: 'User:no-topic', may: ['produce', 'consume'], groups: '*' },
    { who: 'User:no-group', may: ['consume'], topics: 'orders' },
  ];
  writeFileSync(accessFile, JSON.stringify({ rules }));
  const authority = new Authority();
  const { certFile, keyFile } = authority.issue({ names: ['IP:127.0.0.1'] });
  const users = { app: 'secret', 'no-topic': 'secret', 'no-group': 'secret' };
  const { node, port } = await start({ accessFile }, { users, tls: { certFile, keyFile }, autoCreateTopics: true });
  await node.cluster.createTopic('orders');
  await whenLeadersKnown(node, 'orders', 60_000);
  const client = new GrpcClient(port, { ca: readFileSync(authority.caFile) });
  client.headers = signedBy('app');
  expect(await client.send('orders', 'm')).toBe(Code.Ok);
  const [message] = await client.take('orders', 1);

  const [topic, endpoints] = [{ name: 'orders' }, { addresses: [{ host: 'h', port: 1 }] }];
  const held = { group: topic, topic, receipt: message!.system!.receipt };
  const calls = [
    ['QueryAssignment', { ...held, endpoints }],
    ['ReceiveMessage', receiveRequest('orders')],
    ['AckMessage', { ...held, entries: [held] }],
    ['ChangeInvisibleDuration', { ...held, invisible: toTime(0) }],
    ['ForwardMessageToDeadLetterQueue', held],
    ['SendMessage', sendRequest('orders', 'x')],
    ['EndTransaction', { topic }],
  ] as const;
  for (const [headers, code] of [
    [signedBy('no-topic'), Code.Forbidden],
    [signedBy('no-group'), Code.Forbidden],
    [signedBy('app', 'guess'), Code.Unauthorized],
    [signedBy('nobody', ''), Code.Unauthorized],
    [{}, Code.Unauthorized],
  ] as const) {
    client.headers = headers;
    for (const [method, request] of calls) expect([method, await client.code(method, request)]).toEqual([method, code]);
    expect(
      (await client.announce({ clientType: 2, subscription: { group: topic, subscribed: [{ topic }] } })).status?.code,
    ).toBe(code);
  }
  client.headers = signedBy('app');
  expect(await client.code('QueryRoute', { topic: { name: 'new' }, endpoints })).toBe(Code.Forbidden);
  expect(await client.ack(message!)).toBe(Code.Ok);

  const stranger = new GrpcClient(port, { ca: readFileSync(authority.caFile) });
  const closed = new Promise((resolve) => stranger.http2.once('close', resolve));
  for (let i = 0; i < 20; i++) stranger.open('Telemetry').resume();
  await closed;
  const metrics = await node.addedMetrics();
  expect(metrics.find(({ name }) => name === 'varve_listener_dropped_connections_total')!.samples).toEqual([
    [1, { listener: 'rocketmq', code: 'AUTHENTICATION_FAILED' }],
  ]);
});

test('closing the listener ends telemetry streams with a status', async () => {
  const { port, close } = await start({});
  const client = new GrpcClient(port);
  const stream = client.open('Telemetry').resume();
  const trailers = once(stream, 'trailers');
  stream.write(framed(encode('Command', { settings: { clientType: 1 } })));
  await client.call('Heartbeat', {});
  // Disables the timeout after which the closing listener stops waiting for its clients.
  const after = vi.spyOn(globalThis, 'setTimeout').mockImplementation(() => undefined as never);
  const closed = close();
  after.mockRestore();
  stream.end();
  await closed;
  expect((await trailers)[0]['grpc-status']).toBe('0');
});

test('a restored cluster knows which messages were acknowledged, and the delivery attempts of the others', async () => {
  const { node, port } = await start({});
  await node.cluster.createTopic('orders');
  await whenLeadersKnown(node, 'orders', 60_000);
  const client = new GrpcClient(port);
  for (const text of ['failed', 'done', 'new']) await client.send('orders', text);
  const [failed, done] = await client.take('orders', 2);
  const topic = { name: 'orders' };
  await client.call('ChangeInvisibleDuration', { group: topic, topic, receipt: failed!.system!.receipt });
  await client.ack(done!);
  const [directory, dataDirectory] = ['backup', 'data'].map((name) => join(temporaryDirectory(), name));
  await createBackup({ brokers: brokersOf(node), directory });
  await restoreBackup({ directory, dataDirectory, clusterId: 'restored' });

  const restored = await start({ clusterId: 'restored', dataDirectory });
  const messages = await new GrpcClient(restored.port).take('orders', 2);
  expect(messages.map((each) => `${texts([each])} ${each.system!.attempt}`).sort()).toEqual(['failed 2', 'new 1']);
});
