/** Groups on three nodes. Every step tolerates an election. */
import { expect, onTestFinished, test } from 'vitest';
import { GROUP_TOPIC } from '../../../../src/brokers/kafka/coordinator/coordinator-topic.js';
import { partitionOf } from '../../../../src/brokers/kafka/coordinator/homes.js';
import { Heartbeat } from '../../../../src/brokers/kafka/protocol/apis/groups.js';
import { Errors } from '../../../../src/brokers/kafka/protocol/errors.js';
import { Admin } from '../../../../src/main.js';
import { groupLagMetrics } from '../../../../src/metrics/group-lag.js';
import { SimulatedHost } from '../../../cluster/simulated-host.js';
import { simulateKafka, until } from '../support/cluster.js';
import { LONG_MS, membersOf } from './members.js';

const kafka = simulateKafka({ nodes: 3, kafka: { groupMinSessionTimeoutMs: 10, consumerSessionTimeoutMs: LONG_MS } });
const { Client, Classic, Consumer, stablePair } = membersOf(kafka);

/** Group ids that all have the same coordinator. */
const GROUPS = Array.from({ length: 40 }, (_, i) => `group-${i}`).filter((id) => partitionOf(id) === 0);

test('one node coordinates a group and reports its lag, and every node shows it', async () => {
  const [topic, client] = [await kafka.createTopic(), new Client('shown')];
  expect(await client.commit(topic, 0)).toBe(Errors.NONE);
  expect(kafka.node(client.nodeId).cluster.view.topic(GROUP_TOPIC.name).settings.targetReplicas).toBe(3);
  const connections = await Promise.all(kafka.ids.map((id) => kafka.connect(id)));
  await until('two nodes refuse it', async () => {
    const answers = await Promise.all(connections.map((each) => each.send(Heartbeat, 0, { groupId: 'shown' })));
    return answers.filter(({ errorCode }) => errorCode === Errors.NOT_COORDINATOR).length === 2;
  });
  await until('one node reports it', async () => {
    return (await Promise.all(kafka.nodes.map(groupLagMetrics))).flatMap(([lag]) => lag.samples).length === 1;
  });
  const admin = new Admin(
    { brokers: kafka.nodes.map(({ port }) => `127.0.0.1:${port}`) },
    SimulatedHost.current.runtime,
  );
  onTestFinished(() => admin.close());
  expect(await admin.describeGroups()).toMatchObject([
    { name: 'shown', protocol: 'kafka', partitions: [{ offset: 0 }] },
  ]);
});

test('heartbeats write nothing to the log, and a new coordinator continues a group without a rebalance', async () => {
  const topic = await kafka.createTopic();
  const [a, b] = await stablePair(GROUPS[0]);
  const consumer = new Consumer(GROUPS[1], { subscribedTopicNames: [topic.name] });
  await consumer.heartbeat();
  await a.commit(topic, 5);
  const state = async () => [
    await a.heartbeat(),
    await b.heartbeat(),
    await consumer.heartbeat(),
    consumer.epoch,
    await b.offsets(),
  ];
  const logEnd = () => Math.max(...kafka.nodes.map((node) => node.partition(GROUP_TOPIC.name, 0).highWatermark));
  const end = logEnd();
  const before = await state();
  expect(before).toEqual([Errors.NONE, Errors.NONE, [0], 2, [`${topic.name}@5`]]);
  expect(logEnd()).toBe(end);

  const [joining, lagging] = await stablePair(GROUPS[2]);
  const joined = joining.join();
  await until('a rebalance has begun', async () => (await lagging.heartbeat()) === Errors.REBALANCE_IN_PROGRESS);
  const dead = new Classic(GROUPS[3], { sessionTimeoutMs: 1000 });
  await dead.join(0);
  await kafka.stop(dead.nodeId);
  expect(await state()).toEqual(before);
  expect(await a.commit(topic, 6)).toBe(Errors.NONE);
  expect(await Promise.all([lagging.join(), joined])).toMatchObject([{ generationId: 3 }, { generationId: 3 }]);
  await until('the dead member is removed', async () => (await dead.describe()).groupState === 'Empty');
});
