// Several nodes on one port, with the kernel's real sockets.
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { connect } from 'node:net';
import { connect as connectTls } from 'node:tls';
import amqp from 'amqplib';
import { beforeEach, expect, onTestFinished, test, vi } from 'vitest';
import { listenOpenWire, listenStomp } from '../../../src/brokers/activemq/listener.js';
import { listenAmqp } from '../../../src/brokers/amqp/listener.js';
import { listenKafka } from '../../../src/brokers/kafka/listener.js';
import { listenMqtt } from '../../../src/brokers/mqtt/listener.js';
import { BrokerListener } from '../../../src/listener/listener.js';
import { parseConfig } from '../../../src/cli/config-file.js';
import { FOUNDING_FILE } from '../../../src/cluster/wire/founding.js';
import { SideFiles } from '../../../src/store/side-files.js';
import { eventually, freePorts, startCluster, until } from '../../cluster/harness.js';
import { requireAddon } from '../../requirements.js';
import { Authority } from '../../security/authority.js';
import { sharedDirectory } from '../../temporary-directory.js';
import { ALL_MACHINES } from './raw-clients.js';

const host = '127.0.0.1';
const BROKERS = { machines: ALL_MACHINES, queueShards: 1 };
const authority = new Authority(sharedDirectory());
let port: number;
const shared = () => ({ listen: { host, port }, sharePort: true, allowAnonymous: true });

beforeEach(async () => {
  requireAddon();
  [port] = await freePorts(1);
});

/** A listener that tells each client its node's id. */
function greet(node, options = {}, name = 'greeter') {
  const accept = (connection) => {
    connection.write(Buffer.of(node.options.nodeId));
    return { frameLength: () => 0, onFrame() {}, onClose() {} };
  };
  return BrokerListener.open(node, { name, maxFrameBytes: 1, idleMs: 0, accept }, { ...shared(), ...options });
}

/** The nodes that new connections reach. One of four is missed with a chance of 10⁻¹². */
async function reached(open = () => connect(port, host)): Promise<number[]> {
  const ids = Array.from({ length: 100 }, async () => {
    const socket = open();
    const [[id]] = await once(socket, 'data').finally(() => socket.destroy());
    return id;
  });
  return [...new Set(await Promise.all(ids))].sort();
}

test('connections go to the members that run: not to a stopped node, nor to one before it is added or after it is removed', async () => {
  const cluster = await startCluster(3);
  const listeners = await Promise.all(cluster.nodes.map((node) => greet(node)));
  await eventually(async () => expect(await reached()).toEqual([1, 2, 3]));
  await cluster.stopNode(2);
  await listeners[1].close();
  expect(await reached()).toEqual([1, 3]);
  await greet(await cluster.startNode(2));
  await eventually(async () => expect(await reached()).toEqual([1, 2, 3]));

  const address = { host, port: (await freePorts(1))[0] };
  const admin = cluster.admin();
  cluster.peers.push({ id: 4, ...address });
  await greet(await cluster.startNode(4));
  expect(await reached()).toEqual([1, 2, 3]);
  expect(`${cluster.node(4).status().health.reasons}`).toContain('takes no clients from its shared port');
  await admin.addNode(4, address);
  await eventually(async () => expect(await reached()).toEqual([1, 2, 3, 4]));
  await admin.removeNode(3);
  await eventually(async () => expect(await reached()).toEqual([1, 2, 4]));
});

test.each([
  ['before', [4, 1]],
  ['after', [1, 4]],
])('a new node that is slow to store its founding shares a port that it opens %s a member', async (_, order) => {
  const cluster = await startCluster(3);
  await until('all are founded', () => cluster.events.filter(({ event }) => event === 'founded').length === 3);
  let store: () => void;
  const mayStore = new Promise<void>((resolve) => (store = resolve));
  const { replace } = SideFiles.prototype;
  const slow = vi.spyOn(SideFiles.prototype, 'replace').mockImplementation(async function (name, bytes) {
    if (name === FOUNDING_FILE) await mayStore;
    return replace.call(this, name, bytes);
  });
  onTestFinished(() => slow.mockRestore());
  const address = { host, port: (await freePorts(1))[0] };
  const admin = cluster.admin();
  cluster.peers.push({ id: 4, ...address });
  const added = await cluster.startNode(4);
  await admin.addNode(4, address);
  await until('it has caught up', () => added.access.isCurrent);

  for (const id of order) await greet(cluster.node(id));
  await eventually(async () => expect(await reached()).toEqual([1]));
  store();
  await eventually(async () => expect(await reached()).toEqual([1, 4]));
  expect(cluster.events.filter(({ event }) => event === 'listen-failed')).toEqual([]);
});

test('a port with TLS is shared too', async () => {
  const { certFile, keyFile } = authority.issue({ names: ['DNS:localhost'] });
  for (const node of (await startCluster(2)).nodes) await greet(node, { tls: { certFile, keyFile } });
  const open = () => connectTls({ host, port, servername: 'localhost', ca: readFileSync(authority.caFile) });
  await eventually(async () => expect(await reached(open)).toEqual([1, 2]));
});

test('the four protocols can share their ports, and AMQP clients find one queue through any node', async () => {
  const cluster = await startCluster(2, BROKERS);
  for (const listen of [listenMqtt, listenStomp, listenOpenWire, listenAmqp]) {
    [port] = await freePorts(1);
    for (const node of cluster.nodes) expect((await listen(node, shared())).port).toBe(port);
  }
  for (let i = 0; i < 10; i++) {
    const connection = await amqp.connect(`amqp://${host}:${port}`);
    const channel = await connection.createConfirmChannel();
    expect((await channel.assertQueue('orders')).messageCount).toBe(i);
    channel.sendToQueue('orders', Buffer.of(i));
    await channel.waitForConfirms();
    await connection.close();
  }
});

test.each([
  ['other', 'a node of another cluster, or'],
  ['test', 'another cluster with the same cluster id'],
])('a second cluster with the id "%s" gets the port only once the first has left it', async (clusterId, message) => {
  const [first, second] = [await startCluster(1), await startCluster(1, { clusterId })];
  const listener = await greet(first.node(1));
  await expect(greet(second.node(1))).rejects.toThrow(message);
  await greet(second.node(1), { listen: { host: '127.0.0.2', port } });
  await listener.close();
  await greet(second.node(1));
});

test('a node that finds a namesake cluster on the port after its start says so, and takes no clients', async () => {
  const [first, second] = [await startCluster(1), await startCluster(2)];
  await greet(first.node(1));
  await second.stopAll();
  await greet(await second.startNode(2));
  await second.startNode(1);
  await until('it is refused', () => second.events.some(({ event }) => event === 'listen-failed'));
  expect(`${second.node(2).status().health.reasons}`).toContain('same cluster id');
  expect(await reached()).toEqual([1]);
});

test('a port is shared only where all agree to it, for one protocol that any node can serve', async () => {
  const node = (await startCluster(1, BROKERS)).node(1);
  const alone = await greet(node, { sharePort: false });
  await expect(greet(node)).rejects.toThrow('only if all were started with --greeter-share-port');
  await alone.close();
  await greet(node);
  await expect(greet(node, { sharePort: false })).rejects.toThrow('EADDRINUSE');
  await expect(greet(node, {}, 'other')).rejects.toThrow('a listener of another name');
  await expect(greet(node, { listen: { host, port: 0 } })).rejects.toThrow('needs a fixed port');
  await expect(listenKafka(node, shared())).rejects.toThrow('must reach one particular node');
});

test('a named listener can share its port', () => {
  const file = (name) => `${name}:\n  listeners:\n    - { name: outside, listen: "${host}:1", sharePort: true }`;
  expect(parseConfig(file('mqtt'), 'node.yaml').get('mqtt.listeners')).toMatchObject([{ sharePort: true }]);
  expect(() => parseConfig(file('kafka'), 'node.yaml')).toThrow('sharePort');
});
