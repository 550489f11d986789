// Listen, peer and advertised addresses, and clients that must not reach another cluster through them.
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { type AddressInfo, connect, createServer, type Server, type Socket } from 'node:net';
import { createServer as createTlsServer } from 'node:tls';
import { expect, onTestFinished, test } from 'vitest';
import { parseConfig } from '../../../src/cli/config-file.js';
import { nodeSettings } from '../../../src/cli/settings.js';
import { resolveNodeOptions } from '../../../src/cluster/node-options.js';
import { Admin, Producer } from '../../../src/main.js';
import { Authority } from '../../security/authority.js';
import { eventually, freePorts, simulateCluster, startCluster, until, withNewNode } from '../harness.js';
import { SimulatedHost } from '../simulated-host.js';

const local = (port: number) => ({ host: '127.0.0.1', port });

function closed<T extends { close(): unknown }>(client: T): T {
  onTestFinished(async () => void (await client.close()));
  return client;
}

const adminAt = (port: number) => closed(new Admin({ brokers: [`127.0.0.1:${port}`] }, SimulatedHost.current?.runtime));

async function listen(server: Server): Promise<number> {
  const sockets: Socket[] = [];
  server.on('connection', (socket) => sockets.push(socket.on('error', () => {})));
  await once(server.listen(0, '127.0.0.1'), 'listening');
  onTestFinished(() => {
    for (const socket of sockets) socket.destroy();
    server.close();
  });
  return (server.address() as AddressInfo).port;
}

/** Sets up a port forwarding, and returns the outer port. */
function mapPort(innerPort: () => number): Promise<number> {
  return listen(
    createServer((outer) => {
      const inner = connect(innerPort(), '127.0.0.1').on('error', () => outer.destroy());
      outer.on('close', () => inner.destroy());
      outer.pipe(inner).pipe(outer);
    }),
  );
}

test('a client refuses an advertised address that leads to another cluster, and reports that address', async () => {
  const prod = await startCluster(1, { clusterId: 'prod' });
  const staging = await startCluster(1, { clusterId: 'staging', advertise: { varve: local(prod.node(1).port) } });
  await Promise.all([prod.leader(), staging.leader()]);
  const { end } = prod.replicas()[0]!.log;
  const brokers = [`127.0.0.1:${staging.node(1).port}`];
  const refusal = { code: 'WRONG_CLUSTER', message: expect.stringContaining(`127.0.0.1:${prod.node(1).port}`) };

  await expect(closed(new Producer({ brokers })).send({ topic: 'events', value: 'a' })).rejects.toMatchObject(refusal);
  const admin = closed(new Admin({ brokers }));
  await expect(admin.listOffsets('events', 0, 'latest')).rejects.toMatchObject(refusal);
  await admin.deleteTopic('events');

  expect(prod.replicas()[0]!.log.end).toBe(end);
  expect((await adminAt(prod.node(1).port).listTopics()).map(({ name }) => name)).toEqual(['events']);
  expect(await admin.listTopics()).toEqual([]);
});

test('a client whose bootstrap servers belong to two clusters uses only one of the clusters', async () => {
  const clusters = [await startCluster(1, { clusterId: 'a' }), await startCluster(1, { clusterId: 'b' })];
  const admin = closed(new Admin({ brokers: clusters.map((cluster) => `127.0.0.1:${cluster.node(1).port}`) }));
  const answers = await Promise.all([1, 2, 3, 4].flatMap(() => [admin.describeCluster(), admin.metadata()]));
  await clusters.find((cluster) => cluster.node(1).options.clusterId === answers[0]!.clusterId)!.stopNode(1);
  expect(new Set(answers.map(({ clusterId }) => clusterId)).size).toBe(1);
  await expect(admin.metadata()).rejects.toMatchObject({
    code: expect.stringMatching(/CONNECTION_LOST|WRONG_CLUSTER/),
  });
});

test('every node gives clients the advertised addresses, also those set after the start', async () => {
  const mapped = await mapPort(() => cluster.node(1).port);
  const cluster = await startCluster(3, (id) => (id === 1 ? { advertise: { varve: local(mapped) } } : {}));
  cluster.node(2).advertise('kafka', { host: 'kafka-2.example', port: 9092 });
  const expected = [{ varve: local(mapped) }, { kafka: { host: 'kafka-2.example', port: 9092 } }, {}];
  const admin = adminAt(cluster.node(3).port);
  const advertised = async () => (await admin.describeCluster()).nodes.map((node) => node.advertised);
  await expect.poll(advertised).toEqual(expected);
  for (const { port } of cluster.nodes) {
    const asked = adminAt(port);
    await expect.poll(async () => (await asked.metadata()).nodes[0]).toEqual({ id: 1, ...local(mapped) });
  }
  expect(cluster.node(3).status().peers[0]!.address).toBe(`127.0.0.1:${cluster.node(1).port}`);

  await cluster.stopNode(2);
  await cluster.startNode(2);
  await expect.poll(advertised).toEqual([expected[0], {}, {}]);
});

test('a node with a wildcard address is reached through the mapped port at which it answered', async () => {
  const cluster = await startCluster(1, { peers: [{ id: 1, host: '0.0.0.0', port: 1 }] });
  const brokers = [`127.0.0.1:${await mapPort(() => cluster.node(1).port)}`];
  await closed(new Producer({ brokers })).send({ topic: 'events', value: 'a' });
  expect(await (await cluster.client(1)).readAll()).toEqual(['a']);
});

test('all nodes can change their addresses after "node add", and so can a single node', async () => {
  const cluster = await simulateCluster(1);
  await withNewNode(cluster, 2);
  const admin = await withNewNode(cluster, 3);
  await admin.moveReplicas('__controller', 0, [2, 3]);
  await admin.moveReplicas('events', 0, [1, 2, 3]);
  const move = async (ids: number[]) => {
    for (const id of ids) await cluster.stopNode(id);
    const ports = await freePorts(ids.length);
    for (const [i, id] of ids.entries()) cluster.peers[id - 1] = { id, ...local(ports[i]!) };
    for (const id of ids) await cluster.startNode(id, { peers: [...cluster.peers] });
  };
  const expectNewAddresses = async () => {
    for (const { port } of cluster.peers) {
      await eventually(async () => expect((await adminAt(port).metadata()).nodes).toEqual(cluster.peers));
    }
    await until('all are connected', () => cluster.nodes.every((node) => node.figures().connectedPeers === 2));
  };

  await move([1, 2, 3]);
  await expectNewAddresses();
  // Nodes with higher ids dial node 1, so they need its new address.
  await move([1]);
  await adminAt(cluster.node(3).port).addNode(1, local(cluster.peers[0]!.port));
  await expectNewAddresses();
  await move([3]);
  await expectNewAddresses();
});

test.each([
  ['refuses connections', false],
  ['does not answer', true],
])('timeouts name an advertised address that %s', async (_, isListening) => {
  const port = 9000;
  const cluster = await simulateCluster(1, { advertise: { varve: local(port) } });
  const { runtime } = cluster;
  if (isListening) await runtime.transport.listen({ ...local(port), onStream() {} });
  await cluster.leader();
  const options = { brokers: [`127.0.0.1:${cluster.node(1).port}`], requestTimeoutMs: 1000 };
  const timeout = { code: 'TIMEOUT', message: expect.stringMatching(`advertised address.* 127.0.0.1:${port}`) };
  await Promise.all([
    expect(closed(new Admin(options, runtime)).listOffsets('events', 0, 'latest')).rejects.toMatchObject(timeout),
    ...[true, false].map((idempotence) =>
      expect(
        closed(new Producer({ ...options, idempotence }, runtime)).send({ topic: 'events', value: 'a' }),
      ).rejects.toMatchObject(timeout),
    ),
    // This record expires while the first attempt to connect is still going on.
    expect(
      closed(new Producer({ ...options, requestTimeoutMs: 60_000, deliveryTimeoutMs: 1000 }, runtime)).send({
        topic: 'events',
        value: 'a',
      }),
    ).rejects.toMatchObject(timeout),
  ]);
});

test('TLS connections send a host name as SNI, and no IP address', async () => {
  const authority = new Authority();
  const { certFile, keyFile } = authority.node(1);
  const names: unknown[] = [];
  const server = createTlsServer({ cert: readFileSync(certFile), key: readFileSync(keyFile) }, (socket) => {
    names.push(socket.servername);
    socket.destroy();
  });
  const port = await listen(server);
  for (const host of ['localhost', '127.0.0.1']) {
    const admin = closed(new Admin({ brokers: [`${host}:${port}`], tls: authority.client('alice') }));
    await expect(admin.metadata()).rejects.toMatchObject({ code: 'CONNECTION_LOST' });
  }
  expect(names).toEqual(['localhost', false]);
});

const CONFIG = 'id: 1\nclusterId: c\ndata: /d\nlisten: 127.0.0.1:1\nadvertise: ';
const optionsWith = (yaml: string) => nodeSettings(parseConfig(CONFIG + yaml, 'node.yaml')).node;

test.each(['[a:1, kafka=b:2]', '{ varve: a:1, kafka: b:2 }', 'a:1,kafka=b:2'])(
  'the setting advertise: %s gives an address for each listener',
  (yaml) => {
    expect(optionsWith(yaml).advertise).toEqual({ varve: { host: 'a', port: 1 }, kafka: { host: 'b', port: 2 } });
  },
);

test.each([
  [{ varve: { host: '0.0.0.0', port: 1 } }, /cannot connect to 0\.0\.0\.0/],
  [{ varve: { host: '::', port: 1 } }, /cannot connect to ::/],
  [{ varve: local(0) }, /advertised listener "varve" port 0/],
  [{ 'Kafka!': local(1) }, /invalid listener name/],
  [local(1), /by listener name/],
  ['a:1', /by listener name/],
])('an advertised address of %j is refused', (advertise, message) => {
  expect(() => resolveNodeOptions({ ...optionsWith('a:1'), advertise: advertise as never })).toThrow(message);
});
