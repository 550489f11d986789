// One address refuses the client, because it leads to another cluster. That must not fail what the other nodes can serve.
import { expect, onTestFinished, test } from 'vitest';
import { Admin, Consumer, Producer } from '../../src/main.js';
import { openQueues, queueMachines } from '../../src/queue/main.js';
import { simulateCluster, sleep, startCluster, until } from '../cluster/harness.js';

const REFUSED = { code: 'WRONG_CLUSTER' };

function closed(client) {
  onTestFinished(() => client.close());
  return client;
}

/** Three nodes, of which node 1 advertises the address of another cluster and leads `events`. */
async function misadvertised() {
  const other = await simulateCluster(1, { clusterId: 'other' });
  const advertise = { varve: { host: '127.0.0.1', port: other.node(1).port } };
  const cluster = await startCluster(3, (id) => (id === 1 ? { advertise } : {}));
  const lead = async (id: number) => {
    await cluster.leader();
    await cluster.node(id).cluster.transferLeadership('events', 0, id);
    await until(`all follow node ${id}`, () => cluster.replicas().every(({ leader }) => leader === id));
  };
  const isKnown = (node) => node.cluster.view.nodes[0]?.advertised.varve.port === advertise.varve.port;
  await until('all nodes know the address', () => cluster.nodes.every(isKnown));
  await lead(1);
  const options = { brokers: cluster.brokers.slice(0, 1), requestTimeoutMs: 20_000 };
  return { cluster, lead, options, admin: closed(new Admin(options, cluster.runtime)) };
}

/** An admin client of one node, whose second bootstrap address belongs to another cluster. */
async function withStrayBootstrap(connectDelayMs = 0) {
  const [cluster, other] = [await simulateCluster(1), await startCluster(1, { clusterId: 'other' })];
  const { environment, transport } = cluster.runtime!;
  const connect = (host, port, onConnect) =>
    transport.connect(host, port, () =>
      environment.after(port === cluster.peers[0]!.port ? connectDelayMs : 0, onConnect),
    );
  const options = { brokers: [...cluster.brokers, ...other.brokers], clusterId: 'test' };
  return { cluster, admin: closed(new Admin(options, { environment, transport: { connect } })) };
}

test('a request to any node waits for the election of a controller', async () => {
  const { cluster, admin } = await misadvertised();
  // From here on, the client knows the advertised addresses.
  await admin.status(2);
  await Promise.all([cluster.stopNode(2), cluster.stopNode(3)]);

  const created = expect(admin.createTopic('orders', { replicas: 1 })).resolves.toBeUndefined();
  await sleep(5000);
  await cluster.startNode(2);
  await created;
});

test('a timeout names the refusal, and not the nodes that are down', async () => {
  const { cluster, admin } = await misadvertised();
  await admin.status(2);
  await cluster.stopAll();
  // Each request begins with another node.
  for (let i = 0; i < 3; i++) {
    const message = expect.stringContaining('belongs to cluster "other"');
    await expect(admin.listTopics()).rejects.toMatchObject({ code: 'TIMEOUT', message });
    await expect(admin.listOffsets('orders', 0, 'latest')).rejects.toMatchObject({ code: 'TIMEOUT', message });
    await expect(admin.metadata()).rejects.toMatchObject({ code: 'CONNECTION_LOST', message });
  }
});

test('clients that a leader has refused follow the next leader', async () => {
  const { cluster, lead, options, admin } = await misadvertised();
  const producer = closed(new Producer(options, cluster.runtime));
  const consumer = closed(new Consumer({ ...options, topic: 'events', partition: 0 }, cluster.runtime));
  const send = () => producer.send({ topic: 'events', value: 'a' });
  const end = () => admin.listOffsets('events', 0, 'latest');
  for (const call of [send, end, () => consumer.poll()]) await expect(call()).rejects.toMatchObject(REFUSED);

  await lead(2);
  const { offset } = await send();
  expect((await end()).offset).toBe(offset + 1);
  await consumer.seek('earliest');
  expect((await consumer.poll()).map(({ value }) => String(value))).toEqual(['a']);
});

test('a client reaches a node that has refused it once its advertised address is corrected', async () => {
  const { cluster, admin } = await misadvertised();
  await expect(admin.status(1)).rejects.toMatchObject(REFUSED);
  cluster.node(1).advertise('varve', { host: '127.0.0.1', port: cluster.node(1).port });
  await sleep(2000);
  expect((await admin.status(1)).nodeId).toBe(1);
});

test('a client finds the new address of a node that it asks by id', async () => {
  const cluster = await simulateCluster(1, { advertise: { varve: { host: '127.0.0.1', port: 9000 } } });
  const status = cluster.admin().status(1);
  await sleep(2000);
  cluster.node(1).advertise('varve', { host: '127.0.0.1', port: cluster.node(1).port });
  expect((await status).nodeId).toBe(1);
});

test("a partition's advice names a leader that only the client cannot reach", async () => {
  const { admin } = await misadvertised();
  const { advice } = await admin.describePartition('events', 0);
  expect(advice).toEqual([expect.stringMatching(/node 1 may be leading .*belongs to cluster "other"/)]);
});

test('a queue is changed through the bootstrap address of a node whose advertised address refuses', async () => {
  const other = await simulateCluster(1, { clusterId: 'other' });
  const advertise = { varve: { host: '127.0.0.1', port: other.node(1).port } };
  const cluster = await startCluster(1, { advertise, machines: queueMachines() });
  const engine = await openQueues(cluster.node(1), { shards: 1 });
  await cluster.admin().createQueue('jobs');
  expect((await engine.declare('jobs')).isNew).toBe(false);
});

test('a client that was accepted reports the refusal once every address refuses it', async () => {
  const [cluster, other] = [await simulateCluster(1), await startCluster(1, { clusterId: 'other' })];
  const admin = cluster.admin();
  await admin.listTopics();
  await Promise.all([cluster.stopNode(1), other.stopNode(1)]);
  await other.startNode(1, { listen: cluster.optionsOf(1).listen, peers: cluster.peers });
  await expect(admin.listTopics()).rejects.toMatchObject(REFUSED);
});

test('a slow handshake outlasts the refusal of another bootstrap address', async () => {
  const { admin } = await withStrayBootstrap(1500);
  expect((await admin.describeCluster()).clusterId).toBe('test');
});

test('a client that was accepted waits for its node to restart, and a new one reports the refusal', async () => {
  const [known, fresh] = [await withStrayBootstrap(), await withStrayBootstrap()];
  await known.admin.listTopics();
  for (const { cluster } of [known, fresh]) await cluster.stopNode(1);
  await expect(fresh.admin.listTopics()).rejects.toMatchObject(REFUSED);

  const found = expect(known.admin.listOffsets('events', 0, 'earliest')).resolves.toMatchObject({ offset: 0 });
  await sleep(2000);
  await known.cluster.startNode(1);
  await found;
});
