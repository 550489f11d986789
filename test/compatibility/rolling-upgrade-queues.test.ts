// Queues and sessions that the release has stored stay in use while its nodes are upgraded. Opt-in, as rolling-upgrade.test.ts.
import { join } from 'node:path';
import amqp from 'amqplib';
import { expect, onTestFinished, test, vi } from 'vitest';
import { freePorts } from '../../harness/free-ports.js';
import { FEATURE_LEVEL } from '../../src/conventions/features.js';
import { SHARD_TOPIC } from '../../src/queue/sessions/shard-reader.js';
import { OpenWireClient, textOf, topic } from '../brokers/activemq/openwire-client.js';
import { RawMqtt } from '../clients/mqtt/raw-mqtt.mjs';
import { onRequest } from '../requirements.js';
import { SMALL_STORE } from '../store/small-store.js';
import { temporaryDirectory } from '../temporary-directory.js';
import { buildRelease, loadPackage, ROOT } from './release.mjs';

const IDS = [1, 2, 3];

async function startNode(root: string, options, problems: unknown[]) {
  const load = (path: string) => loadPackage(root, `varve${path}`);
  const onEvent = (event) => event.level === 'error' && problems.push(event);
  const node = await load('').Node.start({ ...options, machines: load('/mqtt').mqttMachines, onEvent });
  await load('/queue').openQueues(node, { shards: 1, onError: (error) => problems.push(error) });
  await vi.waitUntil(() => node.cluster.view.featureLevel >= 8, 60_000);
  const listeners = {
    amqp: await load('/amqp').listenAmqp(node, { users: { app: 'secret' } }),
    openwire: await load('/activemq').listenOpenWire(node),
    mqtt: await load('/mqtt').listenMqtt(node),
  };
  const close = async () => {
    await Promise.all(Object.values(listeners).map((listener) => listener.close()));
    await node.close();
  };
  return { node, close, ...listeners };
}

/** Each protocol's stored destination. `open` resumes its consumer, whose `take` returns a message and a function that acknowledges it. */
const PROTOCOLS = {
  async amqp({ amqp: { port } }) {
    const connection = (await amqp.connect(`amqp://app:secret@127.0.0.1:${port}`)).on('error', () => {});
    const channel = await connection.createConfirmChannel();
    await channel.assertQueue('jobs', { arguments: { 'x-queue-type': 'quorum', 'x-single-active-consumer': true } });
    const received = [];
    await channel.consume('jobs', (message) => received.push(message));
    return {
      send: (text: string) => channel.sendToQueue('jobs', Buffer.from(text)) && channel.waitForConfirms(),
      async take() {
        const message = await vi.waitUntil(() => received.shift(), 60_000);
        return { text: `${message.content}`, acknowledge: () => channel.ack(message) };
      },
      flush: () => channel.checkQueue('jobs'),
    };
  },
  async jms({ openwire: { port } }, isResumed: boolean) {
    const identity = { id: 'ID:reader', clientId: 'reader', faultTolerant: true, failoverReconnect: isResumed };
    const client = await OpenWireClient.connect(port, identity);
    const consumer = await client.consume(topic('prices'), { subscriptionName: 'all' });
    const sender = await OpenWireClient.connect(port);
    return {
      send: (text: string) => sender.send(topic('prices'), text),
      async take() {
        const dispatches = await consumer.take(1);
        return { text: textOf(dispatches[0]), acknowledge: () => consumer.ack(dispatches) };
      },
      flush() {},
    };
  },
  async mqtt({ mqtt: { port } }, isResumed: boolean) {
    const session = { clientId: 'device', clean: false, properties: { sessionExpiryInterval: 3600 } };
    const client = await RawMqtt.open(`127.0.0.1:${port}`, session);
    expect(client.connack.sessionPresent).toBe(isResumed);
    if (!isResumed) await client.subscribe('commands');
    return {
      send: (text: string) => client.publish('commands', text),
      async take() {
        const { payload, messageId } = await client.next('publish');
        return { text: `${payload}`, acknowledge: () => client.send({ cmd: 'puback', messageId, reasonCode: 0 }) };
      },
      flush: () => client.publish('unheard', ''),
    };
  },
};

test('queues and sessions work through a rolling upgrade', { ...onRequest('UPGRADE'), timeout: 600_000 }, async () => {
  const [release, folder] = [buildRelease(), temporaryDirectory()];
  const peers = (await freePorts(3)).map((port, i) => ({ id: i + 1, host: '127.0.0.1', port }));
  const nodes = [];
  const problems = [];
  const restart = async (nodeId: number, root: string) => {
    await nodes[nodeId]?.close();
    const { host, port } = peers[nodeId - 1];
    const place = { nodeId, peers, listen: { host, port }, dataDirectory: join(folder, `${nodeId}`) };
    const settings = { clusterId: 'upgrade', formatIfMissing: true, balanceAfterMs: 0, store: SMALL_STORE };
    nodes[nodeId] = await startNode(root, { ...place, ...settings }, problems);
  };
  onTestFinished(() => Promise.all(nodes.map((each) => each.close())));
  await Promise.all(IDS.map((id) => restart(id, release)));
  const admin = new (loadPackage(ROOT).Admin)({ brokers: peers.map(({ host, port }) => `${host}:${port}`) });
  onTestFinished(() => admin.close());

  /** Clients on this node get the three messages that the last ones left unacknowledged, and leave three more. */
  let round = 0;
  const textsOf = (number: number) => [...'abc'].map((letter) => `${number}${letter}`);
  const exercise = async (id: number, leader: number) => {
    await vi.waitFor(() => admin.transferLeadership(SHARD_TOPIC, 0, leader), 60_000);
    for (const [name, open] of Object.entries(PROTOCOLS)) {
      const client = await open(nodes[id], round > 0);
      for (const text of textsOf(round + 1)) await client.send(text);
      const expected = [...(round > 0 ? textsOf(round) : []), ...textsOf(round + 1)];
      const taken = [];
      for (const _ of expected) taken.push(await client.take());
      expect(
        taken.map(({ text }) => text),
        `${name} on node ${id}`,
      ).toEqual(expected);
      for (const { acknowledge } of taken.slice(0, -3)) await acknowledge();
      await client.flush();
    }
    await nodes[leader].node.machine(SHARD_TOPIC, 0).local.snapshot();
    expect(problems).toEqual([]);
    round++;
  };

  // Each restart ends the connections of the round before it.
  await exercise(1, 2);
  await restart(1, ROOT);
  await exercise(1, 2);
  await restart(1, ROOT);
  await exercise(2, 1);
  await restart(2, ROOT);
  await exercise(1, 1);
  // The release restores a snapshot of the new code.
  await restart(1, release);
  await exercise(1, 1);
  await restart(1, ROOT);
  await exercise(3, 2);
  await restart(3, ROOT);
  await exercise(3, 3);
  await vi.waitUntil(() => nodes[1].node.cluster.view.featureLevel === FEATURE_LEVEL, 60_000);
  await restart(3, ROOT);
  await exercise(2, 1);
  const { local } = nodes[1].node.machine(SHARD_TOPIC, 0);
  await vi.waitUntil(() => local.version === local.machine.version, 60_000);
});

test("the release's workers keep running through a rolling upgrade, beside a client of the new release", {
  ...onRequest('UPGRADE'),
  timeout: 600_000,
}, async () => {
  const [release, folder] = [buildRelease(), temporaryDirectory()];
  const peers = (await freePorts(3)).map((port, i) => ({ id: i + 1, host: '127.0.0.1', port }));
  const [nodes, problems, finished] = [[], [], new Set()];
  const settings = { maxDeliveries: 9, backoffMs: [10], deadLetter: { queue: 'failed' } };
  const handlerOn = (where: unknown) => (job) => {
    if (job.redeliveries === 0) throw new Error('the first attempt fails');
    finished.add(`${job.message.body}`).add(where);
  };
  const restart = async (nodeId: number, root: string) => {
    await nodes[nodeId]?.worker.stop();
    await nodes[nodeId]?.node.close();
    const { host, port } = peers[nodeId - 1];
    const { openQueues, queueMachines } = loadPackage(root, 'varve/queue');
    const node = await loadPackage(root).Node.start({
      ...{ nodeId, peers, listen: { host, port }, dataDirectory: join(folder, `${nodeId}`), store: SMALL_STORE },
      ...{ clusterId: 'upgrade', formatIfMissing: true, balanceAfterMs: 0, machines: queueMachines() },
      onEvent: (event) => (event.level === 'error' || event.event === 'queue-settings-differ') && problems.push(event),
    });
    const queues = await openQueues(node, { shards: 1, onError: (error) => problems.push(error) });
    const { queue } = await queues.declare('jobs', settings);
    nodes[nodeId] = { node, queues, queue, worker: await queues.work('jobs', handlerOn(nodeId), { onError() {} }) };
  };
  onTestFinished(() => Promise.all(nodes.map((each) => each.node.close())));
  const brokers = peers.map(({ host, port }) => `${host}:${port}`);
  const admin = new (loadPackage(ROOT).Admin)({ brokers });
  onTestFinished(() => admin.close());

  /** Publishes on every node until each of these workers has finished a job, and waits for all jobs. */
  let lastJob = 0;
  const exercise = async (workers: unknown[]) => {
    finished.clear();
    const bodies = [];
    while (!workers.every((each) => finished.has(each))) {
      for (const { queues, queue } of nodes.slice(1)) {
        bodies.push(`job ${++lastJob}`);
        await queues.publish([queue], { body: Buffer.from(bodies.at(-1)) });
      }
    }
    await vi.waitUntil(() => bodies.every((body) => finished.has(body)), 60_000);
    expect(problems).toEqual([]);
  };
  const { openQueues } = loadPackage(ROOT, 'varve/queue');
  await Promise.all(IDS.map((id) => restart(id, release)));
  const client = await openQueues({ brokers });
  onTestFinished(() => client.close());
  await client.work('jobs', handlerOn('client'), { onError() {} });
  const oldClient = await loadPackage(release, 'varve/queue').openQueues({ brokers });
  onTestFinished(() => oldClient.close());
  await oldClient.work('jobs', handlerOn('old client'), { onError() {} });
  await exercise([...IDS, 'client', 'old client']);
  await expect(client.removeJob('jobs', 'a')).rejects.toMatchObject({ code: 'UNSUPPORTED_VERSION' });
  for (const id of IDS) {
    await restart(id, ROOT);
    for (const leader of IDS) {
      await vi.waitFor(() => admin.transferLeadership(SHARD_TOPIC, 0, leader), 60_000);
      await exercise(IDS);
    }
  }
  await vi.waitUntil(
    () => nodes.slice(1).every(({ node }) => node.cluster.view.featureLevel === FEATURE_LEVEL),
    60_000,
  );
  await exercise([...IDS, 'client', 'old client']);

  // The workers that began below the new level have its rules now.
  const { queues } = nodes[1];
  const { local } = nodes[1].node.machine(SHARD_TOPIC, 0);
  const consumers = () => local.machine.state.queues.get(nodes[1].queue.id).consumers;
  await vi.waitUntil(() => consumers().length === 5 && consumers().every(({ isWorker }) => isWorker), 60_000);
  await oldClient.publish('jobs', { body: 'from the old client', id: 'a', delayMs: 600_000 });
  await client.publish('jobs', { body: 'from the new client', id: 'b', delayMs: 600_000 });
  expect([await queues.removeJob('jobs', 'a'), await queues.removeJob('jobs', 'b')]).toEqual([false, true]);
});
