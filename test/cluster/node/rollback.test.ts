// Nodes whose data directory is put back to an older copy. `varve torture sim --workload rollback` adds crashes and frozen leaders.
import { cpSync, existsSync, readFileSync, renameSync, rmSync } from 'node:fs';
import { expect, test } from 'vitest';
import { batchOf, simulateCluster, sleep, startCluster, type TestCluster, until, untilVoters } from '../harness.js';

/** Copies a node's directory during a restart. @returns the function that starts the stopped node on that copy */
async function snapshot(cluster: TestCluster, id: number) {
  await cluster.stopNode(id);
  const copy = `${cluster.directoryOf(id)}.copy`;
  cpSync(cluster.directoryOf(id), copy, { recursive: true });
  await cluster.startNode(id);
  return () => {
    rmSync(cluster.directoryOf(id), { recursive: true });
    renameSync(copy, cluster.directoryOf(id));
    return cluster.startNode(id);
  };
}

const leaderOf = async (cluster: TestCluster, topic = 'events') => cluster.client(await cluster.leader(topic));
const rolledBack = ({ events }: TestCluster) =>
  events.filter(({ event }) => event === 'disk-rolled-back').map(({ node }) => node);
const untilWhole = (cluster: TestCluster) =>
  until('no replica abstains', () =>
    cluster.nodes.every(({ replicas }) => replicas.every((each) => !each.isAbstaining)),
  );

test('an older copy elects no lagging node, also after a restart, and votes again once it has caught up', async () => {
  const cluster = await simulateCluster(3);
  await cluster.leader();
  const startCopy = await snapshot(cluster, 3);
  await sleep(3000);
  await cluster.stopNode(2);
  await (await leaderOf(cluster)).produce(batchOf('kept'));
  await cluster.stopAll();

  await cluster.startNode(2);
  await startCopy();
  await sleep(3000);
  await cluster.stopNode(3);
  await cluster.startNode(3);
  await sleep(5000);
  expect(cluster.replicas().map(({ leader }) => leader)).toEqual([0, 0]);
  expect(cluster.node(3).figures().checked.warnings.join()).toContain('is an older copy: 3 replicas wait');

  await cluster.startNode(1);
  await untilWhole(cluster);
  await cluster.stopNode(1);
  expect(await (await leaderOf(cluster)).readAll()).toEqual(['kept']);
  expect(rolledBack(cluster)).toEqual([3]);
});

test('the replica of a topic that was created after the copy abstains, although its log is new', async () => {
  const cluster = await simulateCluster(3);
  await cluster.leader();
  const startCopy = await snapshot(cluster, 3);
  await cluster.admin().createTopic('later');
  await sleep(3000);
  await cluster.stopNode(3);
  cluster.node(1).replica('later', 0).stop(new Error('stopped'));
  const node = await startCopy();
  await sleep(5000);
  expect(node.replica('later', 0)).toMatchObject({ recovery: { hasLostTerms: true }, leader: 0 });
});

test('a replica that was moved to the node after its copy was made abstains when it is opened again', async () => {
  const cluster = await simulateCluster(3);
  const admin = cluster.admin();
  await admin.createTopic('moved', { replicas: 2 });
  await admin.waitForLeader('moved', 0);
  const { replicas } = await admin.describePartition('moved', 0);
  const id = [1, 2, 3].find((each) => replicas.every(({ node }) => node !== each));
  const startCopy = await snapshot(cluster, id);
  await admin.moveReplicas('moved', 0, [1, 2, 3]);
  await untilVoters(cluster, [1, 2, 3], 'moved');
  await sleep(2000);
  await cluster.stopNode(id);
  // Without a leader, nobody tells the node of this replica until the rest of its recovery is over.
  for (const replica of cluster.replicas('moved')) replica.stop(new Error('stopped'));
  const node = await startCopy();
  await sleep(5000);
  for (const { node: other } of replicas) {
    await cluster.stopNode(other);
    await cluster.startNode(other);
  }
  await until('the replica is open', () => node.replicas.some(({ name }) => name === 'moved-0'));
  expect(node.replica('moved', 0).recovery.hasLostTerms).toBe(true);
  await untilWhole(cluster);
});

test('a majority of older copies waits for an unclean recovery, which keeps the longest log', async () => {
  const cluster = await simulateCluster(3);
  await cluster.leader();
  const copies = [await snapshot(cluster, 2), await snapshot(cluster, 3)];
  await sleep(3000);
  await (await leaderOf(cluster)).produce(batchOf('kept'));
  await cluster.settled();
  await cluster.stopAll();
  await cluster.startNode(1);
  for (const startCopy of copies) await startCopy();
  await sleep(3000);
  const results = await cluster.admin().recoverPartitions({ allow: 'longest-log' });
  expect(results.map(({ topic, outcome }) => `${topic} ${outcome}`).sort()).toEqual([
    '__controller recovered',
    '__positions recovered',
    'events recovered',
  ]);
  await untilWhole(cluster);
  expect(await (await leaderOf(cluster)).readAll()).toEqual(['kept']);
});

test('on a real disk, a restart is no rollback, and an older copy is one', async () => {
  const cluster = await startCluster(3);
  const file = `${cluster.directoryOf(1)}/lineage.json`;
  const isRemembered = () => existsSync(file) && readFileSync(file, 'utf8').includes(cluster.node(3).incarnation);
  await until('node 1 remembers node 3', isRemembered);
  const startCopy = await snapshot(cluster, 3);
  await until('node 1 remembers the restart', isRemembered);
  expect(rolledBack(cluster)).toEqual([]);
  await cluster.stopNode(3);
  await startCopy();
  await until('the copy is recognized', () => rolledBack(cluster).includes(3));
  await untilWhole(cluster);
});
