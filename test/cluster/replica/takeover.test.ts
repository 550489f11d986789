// Partitions that lose their majority while the cluster runs.
import { expect, test, vi } from 'vitest';
import { askRemedy } from '../../../src/client/admin/remedies.js';
import { EPOCH_GAP } from '../../../src/cluster/replica/takeover.js';
import { Producer } from '../../../src/main.js';
import { read, swapDisk, write } from '../accidents.js';
import { NO_QUEUES, SimulatedCluster } from '../simulated-cluster.js';

/** Runs a scenario on a topic "t" that has these replicas and the record "a". */
function withTopic(replicas: number[], options: object, scenario: (cluster: SimulatedCluster) => Promise<void>) {
  const prepared = async (cluster: SimulatedCluster) => {
    await cluster.admin().createTopic('t', { assignments: [replicas] });
    await write(cluster, 't', 'a');
    await cluster.sleep(3000);
    await scenario(cluster);
  };
  return SimulatedCluster.run(1, prepared, { ...NO_QUEUES, ...options }, { size: Math.max(...replicas) });
}

const replicaOn = (cluster: SimulatedCluster, id: number) => cluster.sim(id).node.replica('t', 0);

async function votersOnceWhole(cluster: SimulatedCluster) {
  for (; ; await cluster.sleep(500)) {
    const { replicas, advice } = await cluster.admin().describePartition('t', 0);
    if (replicas.length > 1 && advice.length === 0) return replicas.map(({ node }) => node);
  }
}

test.each([
  ['has lost its disk', swapDisk, [1, 3]],
  ['is gone', (node) => node.kill(), [1, 2]],
])('an operator continues from one of two replicas when the leader %s', (_, strike, voters) =>
  withTopic([3, 1], { healAfterMs: 5000 }, async (cluster) => {
    expect(cluster.events.filter(({ event }) => event === 'two-replicas')).toHaveLength(1);
    await write(cluster, 't', 'b');
    strike(cluster.sim(3));
    await cluster.sleep(20_000);
    expect(replicaOn(cluster, 1).leader).toBe(0);
    await cluster.admin().recoverPartitions({ without: [3], allow: 'no-loss' });
    expect(await votersOnceWhole(cluster)).toEqual(voters);
    await write(cluster, 't', 'c');
    expect(await read(cluster, 't')).toEqual(['a', 'b', 'c']);
  }),
);

test('one of two replicas that is an older copy continues only once the loss is accepted', () =>
  withTopic([1, 3], { healAfterMs: 5000 }, async (cluster) => {
    const snapshot = cluster.sim(1).machine.fileSystem.afterPowerCut(() => 0);
    const lostFrom = await write(cluster, 't', 'b');
    await cluster.sleep(1000);
    replicaOn(cluster, 3).stop(new Error('stopped'));
    swapDisk(cluster.sim(1), snapshot);
    await cluster.sleep(5000);
    swapDisk(cluster.sim(3));
    await cluster.sleep(15_000);
    const admin = cluster.admin();
    expect(await admin.recoverPartitions({ allow: 'no-loss' })).toMatchObject([{ topic: 't', outcome: 'failed' }]);
    expect(await admin.recoverPartitions({ allow: 'longest-log' })).toEqual([
      { topic: 't', partition: 0, outcome: 'recovered', leader: 1, lostFrom },
    ]);
    expect(await votersOnceWhole(cluster)).toEqual([1, 3]);
  }));

test('a replica refuses to take over from one that is connected', () =>
  withTopic([1, 3], {}, async (cluster) => {
    replicaOn(cluster, 3).loseTerms();
    await cluster.until(() => replicaOn(cluster, 1).leader === 0);
    const client = cluster.clusterClient();
    await client.refresh('t');
    await expect(askRemedy(client, 1, ['take-over', 't', 0, [3], true])).rejects.toThrow(
      'a majority of the replicas is left',
    );
  }));

/** Stops nodes 4 and 5 after they have committed a record that node 3 lacks. @returns its offset */
async function loseMajority(cluster: SimulatedCluster) {
  cluster.sim(3).kill();
  const offset = await write(cluster, 't', 'b');
  await Promise.all([4, 5].map((id) => cluster.sim(id).stop()));
  cluster.sim(3).start();
  await cluster.sleep(6000);
  return offset;
}

test('the dry run says what one of three replicas lacks, and the other two elect nobody when they return', () =>
  withTopic([4, 5, 3], {}, async (cluster) => {
    const lostFrom = await loseMajority(cluster);
    const [admin, options] = [cluster.admin(), { topic: 't', without: [4, 5] }];
    expect(await admin.recoverPartitions({ topic: 't', allow: 'longest-log' })).toMatchObject([{ outcome: 'failed' }]);
    expect(await admin.recoverPartitions(options)).toMatchObject([{ outcome: 'planned', leader: 3, lostFrom }]);
    expect(await admin.recoverPartitions({ ...options, allow: 'longest-log' })).toMatchObject([
      { outcome: 'recovered', lostFrom },
    ]);
    await write(cluster, 't', 'c');
    expect(await votersOnceWhole(cluster)).toEqual([1, 2, 3]);

    cluster.events.length = 0;
    for (const id of [4, 5]) cluster.isolate(id);
    cluster.link(4, 5).isCut = cluster.link(5, 4).isCut = false;
    for (const id of [4, 5]) cluster.sim(id).start();
    await cluster.sleep(10_000);
    expect(replicaOn(cluster, 4).log.end).toBeGreaterThan(lostFrom);
    cluster.heal();
    await cluster.sleep(10_000);
    expect(replicaOn(cluster, 4).log.end).toBeGreaterThan(lostFrom);
    expect(cluster.events.filter(({ details }) => details.partition === 't-0' && details.role === 'leader')).toEqual(
      [],
    );
    expect(await read(cluster, 't')).toEqual(['a', 'c']);
  }));

test('a recovery that ends after its fence elects nobody, and the next one takes the longest log', () =>
  withTopic([4, 5, 3], {}, async (cluster) => {
    await loseMajority(cluster);
    const admin = cluster.admin();
    vi.spyOn(replicaOn(cluster, 3), 'takeOver').mockRejectedValue(new Error('crash'));
    await expect(admin.recoverUnclean('t', 0, { allow: 'longest-log', without: [4, 5] })).rejects.toThrow('crash');
    for (const id of [4, 5]) cluster.sim(id).start();
    await cluster.sleep(10_000);
    expect((await admin.describePartition('t', 0)).advice.join()).toContain('If that recovery was interrupted');
    await admin.recoverUnclean('t', 0, { allow: 'longest-log' });
    expect(await votersOnceWhole(cluster)).toEqual([3, 4, 5]);
    expect(await read(cluster, 't')).toEqual(['a', 'b']);
  }));

/** Node 4 continues without node 5, acknowledges "b" and stops. Node 5 then returns. */
async function swapSurvivors(cluster: SimulatedCluster) {
  const survivor = replicaOn(cluster, 4);
  const takeOver = survivor.takeOver.bind(survivor);
  // The controller never hears of the new voters.
  vi.spyOn(survivor, 'takeOver').mockImplementation((...parameters) => {
    for (const id of [1, 2, 3, 5]) cluster.link(4, id).isCut = cluster.link(id, 4).isCut = true;
    return takeOver(...parameters);
  });
  cluster.sim(5).kill();
  await cluster.sleep(6000);
  await cluster.admin().recoverUnclean('t', 0, { allow: 'no-loss', without: [5] });
  await cluster.until(() => survivor.isLeader && survivor.term > EPOCH_GAP);
  await write(cluster, 't', 'b');
  cluster.sim(4).kill();
  cluster.heal();
  cluster.sim(5).start();
  await cluster.sleep(40_000);
}

test('self-healing does not continue from the second of two replicas after the first has continued alone', () =>
  withTopic([4, 5], { healAfterMs: 5000 }, async (cluster) => {
    await swapSurvivors(cluster);
    expect(cluster.events.filter(({ event }) => event === 'survivor-continued')).toHaveLength(1);
    const forced = await cluster.admin().recoverPartitions({ topic: 't', allow: 'no-loss', without: [4] });
    expect(forced).toMatchObject([{ outcome: 'failed' }]);
    cluster.sim(4).start();
    await votersOnceWhole(cluster);
    expect(await read(cluster, 't')).toEqual(['a', 'b']);
  }));

test('a survivor that was itself given up acknowledges nothing when it returns', () =>
  withTopic([4, 5], { healAfterMs: 5000 }, async (cluster) => {
    await swapSurvivors(cluster);
    await cluster.admin().recoverUnclean('t', 0, { allow: 'longest-log', without: [4] });
    await votersOnceWhole(cluster);
    cluster.sim(4).start();
    await cluster.until(() => cluster.sim(4).node !== undefined);
    const [options, runtime] = cluster.client({ idempotence: false });
    for (const value of ['c', 'd']) {
      const producer = new Producer({ ...options, brokers: [options.brokers[3]] }, runtime);
      await producer.send({ topic: 't', partition: 0, value });
      await producer.close();
      await cluster.sleep(5000);
    }
    expect(await read(cluster, 't')).toEqual(['a', 'c', 'd']);
  }));

test('the dry run names the flags with which one of two replicas continues without a loss', () =>
  withTopic([1, 3], {}, async (cluster) => {
    cluster.sim(3).kill();
    await cluster.sleep(6000);
    const admin = cluster.admin();
    expect(await admin.recoverPartitions()).toMatchObject([
      { reason: expect.stringContaining('--without 3 --allow no-loss') },
    ]);
    await admin.recoverPartitions({ without: [3], allow: 'no-loss' });
    expect(await read(cluster, 't')).toEqual(['a']);
  }));
