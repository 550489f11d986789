// Coordinators of a cluster that grows, on simulated time.
import { expect, test, vi } from 'vitest';
import { coordinatorMaxBytes } from '../../../../src/brokers/kafka/coordinator/capacity.js';
import { GROUP_TOPIC, TRANSACTION_TOPIC } from '../../../../src/brokers/kafka/coordinator/coordinator-topic.js';
import { countFor, homeOf, partitionOf } from '../../../../src/brokers/kafka/coordinator/homes.js';
import { shortName } from '../../../../src/brokers/kafka/coordinator/short-names.js';
import { GroupMachine } from '../../../../src/brokers/kafka/groups/machine/group-machine.js';
import { kafkaMachines, listenKafka } from '../../../../src/brokers/kafka/listener.js';
import { FindCoordinator, OffsetCommit, OffsetFetch } from '../../../../src/brokers/kafka/protocol/apis/groups.js';
import * as apis from '../../../../src/brokers/kafka/protocol/apis/transactions.js';
import { Errors } from '../../../../src/brokers/kafka/protocol/errors.js';
import { TransactionMachine } from '../../../../src/brokers/kafka/transactions/transaction-machine.js';
import { eventually, simulateCluster, sleep, withNewNode } from '../../../cluster/harness.js';
import { RawClient } from '../support/client.js';

const OPTIONS = { machines: kafkaMachines, topics: [], heartbeatMs: 500, electionMs: 2500 };
/** Each is both a group id and a transactional id, and has another home among twelve partitions. */
const [OLD, NEW, LATE] = Array.from({ length: 20 }, (_, i) => `app${i}`).filter((key) => homeOf(key, 12) >= 6);
const listen = (node) => listenKafka(node, { listen: { host: '127.0.0.1', port: 2000 + node.options.nodeId } });
const send = async (node: number, api, version: number, body) =>
  (await RawClient.connect(2000 + node)).send(api, version, body);
const offsetsAt = (committedOffset: number) => [
  { name: 'orders', partitions: [{ partitionIndex: 0, committedOffset }] },
];
const fetchOf = (groupId: string) => ({ groupId, topics: [{ name: 'orders', partitionIndexes: [0] }] });
const codeOf = (response) => response.errorCode ?? response.topics[0].partitions[0].errorCode;

async function ask(keyType: number, key: string, api, version: number, body) {
  const found = await send(1, FindCoordinator, 3, { key, keyType });
  expect(found.errorCode).toBe(0);
  const response = await send(found.nodeId, api, version, body);
  expect(codeOf(response)).toBe(0);
  return response;
}

const offsetOf = async (key: string) =>
  (await ask(0, key, OffsetFetch, 5, fetchOf(key))).topics[0].partitions[0].committedOffset;
const init = (key: string) =>
  ask(1, key, apis.InitProducerId, 4, { transactionalId: key, transactionTimeoutMs: 600_000 });

/** Begins a transaction with an offset. @returns its producer, and a function that commits it */
async function begin(key: string, offset: number) {
  const { producerId, producerEpoch } = await init(key);
  const producer = { transactionalId: key, producerId, producerEpoch };
  await ask(1, key, apis.AddOffsetsToTxn, 3, { ...producer, groupId: key });
  await ask(0, key, apis.TxnOffsetCommit, 3, { ...producer, groupId: key, topics: offsetsAt(offset) });
  return { producerId, commit: () => ask(1, key, apis.EndTxn, 3, { ...producer, committed: true }) };
}

async function start(size: number, options = {}) {
  const cluster = await simulateCluster(size, { ...OPTIONS, ...options });
  await cluster.formed();
  for (const node of cluster.nodes) await listen(node);
  await cluster.node(1).cluster.createTopic('orders');
  await sleep(1000);
  const counts = () =>
    [GROUP_TOPIC, TRANSACTION_TOPIC].map(({ name }) => cluster.node(1).cluster.view.topic(name).partitions.length);
  return { cluster, counts };
}

test('stored groups and open transactions keep their coordinators, and new ones use the added ones', async () => {
  const { cluster, counts } = await start(3);
  const old = await begin(OLD, 7);
  const { producerId, producerEpoch } = await init(LATE);
  const late = { transactionalId: LATE, groupId: LATE, producerId, producerEpoch };
  await ask(1, LATE, apis.AddOffsetsToTxn, 3, late);
  const stale = cluster.node(1).cluster.view.topic(GROUP_TOPIC.name);
  for (let id = 4; id <= 9; id++) {
    await withNewNode(cluster, id);
    await listen(cluster.node(id));
  }
  await sleep(65_000);
  expect(counts()).toEqual([12, 12]);
  await (await begin(NEW, 8)).commit();
  await old.commit();
  expect([await offsetOf(OLD), await offsetOf(NEW)]).toEqual([7, 8]);
  const machine = (topic, index) => cluster.node(9).machine(topic.name, index);
  for (const topic of [GROUP_TOPIC, TRANSACTION_TOPIC]) {
    const residences = [OLD, NEW].flatMap((key) =>
      [6, 12].map((count) => machine(topic, homeOf(key, count)).ask({ locate: key })),
    );
    expect(await Promise.all(residences)).toEqual(['here', 'absent', 'elsewhere', 'here']);
  }
  expect((await cluster.admin().describeGroups()).map(({ name }) => name).sort()).toEqual([OLD, NEW].sort());

  // This transaction has added the home that its group would have had before.
  await ask(0, LATE, apis.TxnOffsetCommit, 3, { ...late, topics: offsetsAt(9) });
  await ask(1, LATE, apis.EndTxn, 3, { ...late, committed: true });

  // A stored group is found although its earlier home is silent.
  for (const node of cluster.nodes) {
    const silence = vi
      .spyOn(node.machine(GROUP_TOPIC.name, partitionOf(LATE)), 'ask')
      .mockReturnValue(new Promise(() => {}));
    expect(codeOf(await send(node.options.nodeId, FindCoordinator, 3, { key: LATE }))).toBe(0);
    silence.mockRestore();
  }

  // A node that has not heard of the added partitions neither reports the group as empty nor creates it again.
  const { leader } = machine(GROUP_TOPIC, partitionOf(NEW));
  const { view } = cluster.node(leader).cluster;
  const { topic } = view;
  view.topic = (name) => (name === stale.name ? stale : topic.call(view, name));
  expect(codeOf(await send(leader, OffsetFetch, 5, fetchOf(NEW)))).toBe(Errors.NOT_COORDINATOR);
  expect(codeOf(await send(leader, OffsetCommit, 7, { groupId: NEW, topics: offsetsAt(1) }))).toBe(
    Errors.NOT_COORDINATOR,
  );

  await cluster.stopAll();
  for (let id = 1; id <= 9; id++) await listen(await cluster.startNode(id));
  await sleep(10_000);
  await eventually(async () =>
    expect([await offsetOf(OLD), await offsetOf(NEW), await offsetOf(LATE)]).toEqual([7, 8, 9]),
  );
  expect(await init(OLD)).toMatchObject({ producerId: old.producerId, producerEpoch: 1 });
});

test('a new cluster of nine nodes has twelve coordinators of each kind', async () => {
  const { counts } = await start(9);
  await (await begin(NEW, 8)).commit();
  await sleep(65_000);
  expect([await offsetOf(NEW), counts()]).toEqual([8, [12, 12]]);
});

test.each([
  [
    'group',
    () => new GroupMachine(),
    { type: 'commit', group: NEW, memberId: '', instanceId: null, epoch: -1, topics: [] },
    Errors.NOT_COORDINATOR,
  ],
  [
    'transactional id',
    () => new TransactionMachine(undefined),
    { type: 'init', transactionalId: NEW, timeoutMs: 1, current: null, unusedProducerId: 1 },
    { error: 'NOT_COORDINATOR' },
  ],
])(
  'a sealed partition creates no %s of a later home, also after a snapshot and an outdated seal',
  async (_, create, command, refusal) => {
    const entry = { time: 0, offset: 0 };
    const [machine, restored] = [create(), create()];
    for (const count of [12, 6]) machine.apply({ type: 'seal', index: partitionOf(NEW), count }, entry);
    await restored.restoreParts(machine.snapshotParts());
    expect(restored.apply(command, entry)).toEqual(refusal);
  },
);

test('a node with more than twelve coordinators divides the same memory among them', () => {
  const maxBytesWith = (count: number) => {
    const topic = { properties: { shards: `${count}` }, partitions: Array(count).fill({ replicas: [1, 2, 3] }) };
    return coordinatorMaxBytes({
      options: {},
      node: { memory: { limitBytes: 1600 }, cluster: { view: { topic: () => topic } } },
    });
  };
  expect([6, 12].map(maxBytesWith)).toEqual([100, 50]);
});

test('homes use all partitions, keep a numbered series within six, and agree for an id and its short name', () => {
  const homesOf = (prefix: string) => new Set(Array.from({ length: 2000 }, (_, i) => homeOf(prefix + i, 96))).size;
  expect([homesOf('group-'), homesOf('job-3-')]).toEqual([96, 6]);
  expect(homeOf(shortName('x'.repeat(300)), 96)).toBe(homeOf('x'.repeat(300), 96));
  // The SHA-256 of "hello" begins with 44, and Kafka maps it to 4.
  expect([6, 12, 48, 96].map((count) => homeOf('hello', count))).toEqual([4, 4, 28, 76]);
  expect([1, 8, 9, 12, 24, 96, 1000].map(countFor)).toEqual([6, 6, 12, 12, 24, 96, 192]);
});
