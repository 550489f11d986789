// Creating and deleting topics across crashes, restarts and disk errors.
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { Producer } from '../../../src/client/producer/producer.js';
import { ConfiguredTopics } from '../../../src/cluster/control/configured-topics.js';
import { KnownTopics } from '../../../src/cluster/control/known-topics.js';
import { NodeTopics, type NodeTopicsParts } from '../../../src/cluster/control/node-topics.js';
import { systemRuntime } from '../../../src/cluster/node/node-runtime.js';
import type { OpenPartition } from '../../../src/cluster/replica/partitions.js';
import { ControllerState } from '../../../src/controller/controller-state.js';
import { systemEnvironment } from '../../../src/system/environment.js';
import { VarveError } from '../../../src/errors/errors.js';
import type { StoreOptions } from '../../../src/log/options.js';
import { FrameType } from '../../../src/rpc/protocol.js';
import { Checkpointer } from '../../../src/store/checkpointer.js';
import { Store } from '../../../src/store/store.js';
import { crashImage, temporaryDirectory } from '../../log/crash-image.js';
import { Faults, openFailing } from '../../log/failing-disk.js';
import { openStore } from '../../store/small-store.js';
import { batchOf, simulateCluster, sleep, startCluster, TestCluster, until, withNewNode } from '../harness.js';

/**
 * Regression: one failure to create a new topic's directory was treated as a store failure, and the replica was never created.
 */
test("a failed creation of a topic's directory is retried", async () => {
  const cluster = await simulateCluster(1);
  await cluster.leader();
  const opening = vi.spyOn(Store.prototype, 'openOwnLog').mockImplementationOnce(() => {
    return Promise.reject(new VarveError('DISK_FAILED', 'mkdir failed: EIO'));
  });
  onTestFinished(() => opening.mockRestore());
  const topicId = 'a'.repeat(32);
  await cluster.command({ type: 'create-topic', name: 'new', topicId, partitions: 1, replicas: 1, settings: {} });
  await until('there is a replica', () => cluster.node(1).replicas.some(({ log }) => log.topic === 'new'));
  expect(cluster.events).toContainEqual(expect.objectContaining({ event: 'topics-delayed' }));
});

/**
 * Regression (sim 33694): nodes removed the logs of a deleted topic and lost power. They restarted without knowing that the
 * deletion was committed, and bootstrapped the topic again at term 0, beside a replica of the original.
 */
describe('topic deleted before a crash', () => {
  const TOPIC_ID = 'd'.repeat(32);

  test("the commit of a topic's deletion is durable before its logs are removed, even if no checkpoint fits", async () => {
    const dataDirectory = join(temporaryDirectory(), 'node');
    const cluster = await TestCluster.start(1, { dataDirectory, store: { checkpointIntervalMs: 3_600_000 } });
    const node = cluster.nodes[0]!;
    const full = vi.spyOn(Checkpointer.prototype, 'run').mockRejectedValue(new VarveError('DISK_FULL', 'no space'));
    await cluster.command({
      type: 'create-topic',
      name: 'y',
      topicId: TOPIC_ID,
      partitions: 1,
      replicas: 0,
      settings: {},
    });
    await until('it is served', () =>
      node.status().partitions.some(({ topic, role }) => topic === 'y' && role === 'leader'),
    );
    await cluster.command({ type: 'delete-topic', topicId: TOPIC_ID });
    const { topicId, highWatermark } = node.replica('__controller', 0).log;
    await until('it is gone', () => !existsSync(join(dataDirectory, `y-0.${TOPIC_ID}`)));
    const image = crashImage(dataDirectory);
    full.mockRestore();
    await cluster.close();

    const store = await openStore(image);
    const known = (await store.openLog('__controller', 0, { topicId, replicated: true })).highWatermark;
    await store.close();
    expect(known).toBeGreaterThanOrEqual(highWatermark);
  });
});

/**
 * Regression: while one node was down, clients did not accept from the other two that a topic was deleted. Sends and polls timed
 * out after 30 s instead.
 */
test('a client accepts that a topic is deleted once a majority of the nodes say so', async () => {
  const cluster = await simulateCluster(3, { topics: [] });
  const admin = cluster.admin();
  const producer = new Producer({ brokers: cluster.brokers }, cluster.runtime);
  onTestFinished(() => producer.close());
  await admin.createTopic('short-lived', { replicas: 3 });
  await producer.send({ topic: 'short-lived', value: 'a' });
  await cluster.stopNode(3);
  await admin.deleteTopic('short-lived');
  await expect(producer.send({ topic: 'short-lived', value: 'b' })).rejects.toMatchObject({ code: 'UNKNOWN_TOPIC' });
});

/**
 * The controller's last commands are known to be committed only once it has a leader again. A single node becomes leader while it
 * is still opening partitions. Regression: a topic that became known at that point was not opened until something else changed.
 */
describe('topic created before a crash', () => {
  const SELF = { id: 1, directory: 'd'.repeat(32) };

  test('a topic that becomes known while a starting node opens other topics is also opened', async () => {
    const opened: string[] = [];
    const state = new ControllerState((topicId) => {
      known.changed(topicId);
      topics.changed(topicId);
    });
    const known = new KnownTopics(state, new ConfiguredTopics({ clusterId: 'test', topics: [] }));
    const create = (name: string, topicId: string): void => {
      const settings = { partitions: 1, replicas: 1, settings: {}, nodes: { all: [1], up: [1] } };
      state.apply({ type: 'create-topic', name, topicId, ...settings });
    };
    const partitions = {
      ofTopic: () => [],
      find: () => undefined,
      open: async ({ name }: OpenPartition) => {
        if (opened.push(name) === 1) create('last', 'b'.repeat(32));
        return {};
      },
    };
    const topics: NodeTopics = new NodeTopics({
      environment: systemEnvironment,
      options: { clusterId: 'test', topics: [] },
      self: SELF,
      store: { listLogs: () => [] },
      state,
      known,
      partitions,
      onOpened: () => {},
      onPlacement: () => {},
      onTopics: () => {},
      onFatal: (error: unknown) => {
        throw error;
      },
    } as unknown as NodeTopicsParts);
    state.apply({ type: 'register-node', node: { ...SELF, host: '127.0.0.1', port: 1, rack: '' } });
    create('first', 'a'.repeat(32));
    await topics.start();
    await until('it is opened', () => opened.includes('last'));
    await topics.stop();
    expect(opened[0]).toBe('first');
  });
});

/**
 * Regression: removing a topic from the configuration reverted it to its original settings. If its retention had been raised
 * since, records were deleted.
 */
describe('topic taken out of the configuration', () => {
  const DAY_MS = 24 * 60 * 60_000;

  test('a topic removed from the configuration keeps its last configured settings', async () => {
    let topics = [{ name: 'events', retentionMs: DAY_MS }];
    const cluster = await simulateCluster(1, () => ({ topics }));
    const admin = cluster.admin();
    const isKeptFor = async (retentionMs: number): Promise<boolean> =>
      (await admin.listTopics()).some(({ settings }) => settings['retentionMs'] === retentionMs);
    await until('the topic is registered', () => isKeptFor(DAY_MS));

    topics = [{ name: 'events', retentionMs: 30 * DAY_MS }];
    await cluster.stopNode(1);
    await cluster.startNode(1);
    await until('the cluster knows', () => isKeptFor(30 * DAY_MS));

    topics = [];
    await cluster.stopNode(1);
    await cluster.startNode(1);
    expect(cluster.node(1).replica('events', 0).log.options.retentionMs).toBe(30 * DAY_MS);
  });
});

/**
 * Regression: while a node lacked the space to delete a topic's log, it created no replicas of new topics and could not start.
 */
test('a node that cannot delete a topic yet still starts and creates other topics', async () => {
  const cluster = await startCluster(1);
  await cluster.leader();
  await cluster.stopNode(1);
  const faults = new Faults();
  const openStore = (path: string, options: Partial<StoreOptions>) => openFailing(path, faults, options);
  const runtime = { storage: { ...systemRuntime.storage, openStore } };
  await cluster.startNode(1, {}, runtime);
  const topic = { type: 'create-topic', partitions: 1, replicas: 1, settings: {} };
  const hasReplica = (name: string): boolean => cluster.node(1).replicas.some(({ log }) => log.topic === name);
  await cluster.command({ ...topic, name: 'old', topicId: 'a'.repeat(32) });
  await until('it has the old one', () => hasReplica('old'));

  faults.fail('rename', 'old-0', 'DISK_FULL');
  await cluster.command({ type: 'delete-topic', topicId: 'a'.repeat(32) });
  await cluster.command({ ...topic, name: 'new', topicId: 'b'.repeat(32) });
  await until('it has the new one', () => hasReplica('new'));
  await cluster.stopNode(1);
  await cluster.startNode(1, {}, runtime);
  expect([hasReplica('old'), hasReplica('new')]).toEqual([false, true]);
  const isDeleted = (): boolean => cluster.events.some(({ event }) => event === 'deleted');
  expect(isDeleted()).toBe(false);
  faults.heal();
  await until('the old one is gone', isDeleted);
});

/**
 * The controller's last commands are known to be committed only once it has a leader again. Regression: after a power cut, all
 * nodes reported a just-created topic as unknown. If the election outlasted the two seconds that clients wait for a new topic,
 * they took that as final.
 */
test('a node that has just started does not report an unknown topic before it has caught up', async () => {
  const cluster = await simulateCluster(2);
  await cluster.leader();
  await cluster.stopAll();
  await cluster.startNode(1);
  const client = await cluster.client(1);
  const ask = (...topics: string[]): Promise<unknown> => client.connection.request(FrameType.Metadata, [topics]);
  // Without a majority, the node cannot catch up with the controller.
  await expect(ask('orders')).rejects.toMatchObject({ code: 'NOT_LEADER' });
  await ask('events');
  // This error makes a client that asked for several topics ask for each separately.
  await expect(ask('events', 'orders')).rejects.toMatchObject({ code: 'UNKNOWN_TOPIC' });
  await cluster.startNode(2);
  await cluster.knowsTopics(client);
  await expect(ask('orders')).rejects.toMatchObject({ code: 'UNKNOWN_TOPIC' });
});

/**
 * A node empties the log of a partition that was moved away. Regression: after a crash it could lose its knowledge of the move,
 * and act as an initial voter again. With `uncleanRecovery`, two such nodes elected a second leader from offset 0, and the
 * controller accepted it.
 */
test('nodes do not recreate a partition that was moved away after a crash', async () => {
  const cluster = await simulateCluster(3, { uncleanRecovery: 'longest-log', electionMs: 200 });
  await (await cluster.client(await cluster.leader())).produce(batchOf('a'));
  const admin = await withNewNode(cluster, 4);
  await admin.moveReplicas('events', 0, [3, 4]);
  const left = [1, 2];
  await until('they hold nothing', () => left.every((id) => cluster.node(id).replica('events', 0).log.end === 0));

  for (const id of left) await cluster.stopNode(id);
  const forgotten = vi.spyOn(ControllerState.prototype, 'placementOf').mockReturnValue(undefined);
  onTestFinished(() => forgotten.mockRestore());
  for (const id of left) await cluster.startNode(id);
  forgotten.mockRestore();
  // No event signals that no leader was elected, so wait until ten elections could have been won.
  await sleep(4000);
  expect(left.map((id) => cluster.node(id).replica('events', 0).role)).toEqual(['follower', 'follower']);
  expect(await (await cluster.client(await cluster.leader())).readAll()).toEqual(['a']);
});
