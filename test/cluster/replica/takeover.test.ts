// Partitions that lose their majority while the cluster runs.
import { expect, test, vi } from 'vitest';
import { askRemedy } from '../../../src/client/admin/remedies.js';
import { EPOCH_GAP } from '../../../src/cluster/replica/takeover.js';
import { checkStop } from '../../../src/cluster/node/stop-check.js';
import { Admin, Producer } from '../../../src/main.js';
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
])('self-healing continues from one of two replicas when the leader %s', (_, strike, voters) =>
  withTopic([3, 1], { healAfterMs: 5000 }, async (cluster) => {
    expect(cluster.events.filter(({ event }) => event === 'two-replicas')).toHaveLength(1);
    await write(cluster, 't', 'b');
    strike(cluster.sim(3));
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
    replicaOn(cluster, 3).recovery.loseTerms();
    await cluster.until(() => replicaOn(cluster, 1).leader === 0);
    const client = cluster.clusterClient();
    await client.refresh('t');
    await expect(askRemedy(client, 1, ['take-over', 't', 0, [3], true])).rejects.toThrow(
      'a majority of the replicas is left',
    );
  }));

/** Stops nodes 4 and 5 after they have committed a record that node 3 lacks. @returns its offset */
async function loseMajority(cluster: SimulatedCluster, end = 'stop') {
  cluster.sim(3).kill();
  const offset = await write(cluster, 't', 'b');
  await Promise.all([4, 5].map((id) => cluster.sim(id)[end]()));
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
    expect(cluster.events.filter(({ details }) => details.partition === 't-0' && details.role === 'leader')).toEqual(
      [],
    );
    expect(await read(cluster, 't')).toEqual(['a', 'c']);
  }));

/** Calls `strike` when node `id` is about to append its provisional configuration, or its final one. */
function beforeTakeover(cluster: SimulatedCluster, id: number, kind: 'provisional' | 'final', strike: () => void) {
  const replica = replicaOn(cluster, id);
  const takeOver = replica.recovery.takeOver.bind(replica.recovery);
  return new Promise<void>((resolve) => {
    vi.spyOn(replica.recovery, 'takeOver').mockImplementation((takeover) => {
      if ((takeover.configuration.isProvisional ? 'provisional' : 'final') !== kind) return takeOver(takeover);
      void cluster.sleep(0).then(strike).then(resolve);
      return new Promise(() => {});
    });
  });
}

/** Keeps the records of "t" from reaching these nodes, as if the copy were long. @returns a function that ends that */
function holdCopies(cluster: SimulatedCluster, from: number, ...to: number[]) {
  const { host } = replicaOn(cluster, from);
  const send = host.send;
  host.send = (log, message, ...rest) => {
    if (log.topic !== 't' || !(message.bytes > 0) || !to.includes(message.to.id)) send(log, message, ...rest);
  };
  return () => {
    host.send = send;
  };
}

const isCopying = (cluster: SimulatedCluster, id: number) =>
  replicaOn(cluster, id).isLeader && replicaOn(cluster, id).recovery.provisionalEpoch !== undefined;

const findingOn = (cluster: SimulatedCluster, id: number, wanted: string) =>
  cluster
    .sim(id)
    .node?.status()
    .health.findings?.find(({ code }) => code === wanted);

/** Whether a record is acknowledged within three seconds. */
async function isWritable(cluster: SimulatedCluster, acks: 'all' | 1 = 'all') {
  const producer = new Producer(...cluster.client({ acks, idempotence: false, requestTimeoutMs: 3000 }));
  const [{ status }] = await Promise.allSettled([producer.send({ topic: 't', partition: 0, value: 'probe' })]);
  await producer.close();
  return status === 'fulfilled';
}

const HEALING = { healAfterMs: 5000 };

test('a recovery acknowledges nothing until a second node has a copy, and its survivor may not stop meanwhile', () =>
  withTopic([1, 3], HEALING, async (cluster) => {
    const release = holdCopies(cluster, 1, 2);
    cluster.sim(3).kill();
    await cluster.until(() => isCopying(cluster, 1));
    const { highWatermark } = replicaOn(cluster, 1);
    expect([await isWritable(cluster), await isWritable(cluster, 1)]).toEqual([false, false]);
    expect(replicaOn(cluster, 1).highWatermark).toBe(highWatermark);
    expect(findingOn(cluster, 1, 'recovery-copying')).toBeDefined();
    const description = await cluster.admin().describePartition('t', 0);
    expect(description).toMatchObject({ leader: 0, recovering: { survivor: 1, obstacle: '', mayLose: false } });
    expect(description.replicas.map(({ role }) => role)).toEqual(['voter', 'learner', 'voter']);
    expect((await checkStop(cluster.sim(2).node, 1, { allowOffline: true })).reasons.join()).toContain(
      't-0: no leader',
    );
    release();
    expect(await votersOnceWhole(cluster)).toEqual([1, 2]);
    expect(await read(cluster, 't')).toEqual(['a']);
  }));

test('the former partner continues without consent if the survivor loses its disk during the copy', () =>
  withTopic([1, 3], HEALING, async (cluster) => {
    holdCopies(cluster, 1, 2);
    cluster.sim(3).kill();
    await cluster.until(() => isCopying(cluster, 1));
    swapDisk(cluster.sim(1));
    cluster.sim(3).start();
    await cluster.sleep(3000);
    expect(await votersOnceWhole(cluster)).toContain(3);
    expect(await read(cluster, 't')).toEqual(['a']);
  }));

test('a partner that returns during the copy gets its place back', () =>
  withTopic([1, 3], HEALING, async (cluster) => {
    holdCopies(cluster, 1, 2);
    cluster.sim(3).kill();
    await cluster.until(() => isCopying(cluster, 1));
    cluster.sim(3).start();
    expect(await votersOnceWhole(cluster)).toEqual([1, 3]);
    expect(await read(cluster, 't')).toEqual(['a']);
  }));

test('a receiver that stores nothing is replaced', () =>
  withTopic([4, 5], HEALING, async (cluster) => {
    const release = holdCopies(cluster, 4, 1, 2, 3);
    cluster.sim(5).kill();
    await cluster.until(() => isCopying(cluster, 4));
    const [{ id }] = replicaOn(cluster, 4).membership.configuration.learners;
    release();
    holdCopies(cluster, 4, id);
    expect(await votersOnceWhole(cluster)).not.toContain(id);
  }));

test.each(['provisional', 'final'])('a survivor that restarts before its %s configuration goes on by itself', (kind) =>
  withTopic([1, 3], HEALING, async (cluster) => {
    cluster.sim(3).kill();
    await beforeTakeover(cluster, 1, kind, () => cluster.sim(1).kill());
    cluster.sim(1).start();
    await cluster.sleep(3000);
    expect(await votersOnceWhole(cluster)).toEqual([1, 2]);
    expect(await read(cluster, 't')).toEqual(['a']);
  }),
);

test('the receiver continues if the survivor loses its disk just after the confirmation', () =>
  withTopic([4, 5], HEALING, async (cluster) => {
    cluster.sim(5).kill();
    await beforeTakeover(cluster, 4, 'final', () => swapDisk(cluster.sim(4)));
    expect(await votersOnceWhole(cluster)).toHaveLength(2);
    expect(await read(cluster, 't')).toEqual(['a']);
  }));

test('an emptied node is unready until it has its replica of a pair again', () =>
  withTopic([1, 3], HEALING, async (cluster) => {
    const release = holdCopies(cluster, 1, 2, 3);
    swapDisk(cluster.sim(3));
    const isReady = () =>
      cluster.sim(3).node &&
      !cluster
        .sim(3)
        .node.status()
        .health.findings?.some(({ severity }) => severity === 'unready');
    for (let ms = 0; ms < 20_000; ms += 100, await cluster.sleep(100)) expect(isReady()).not.toBe(true);
    release();
    await cluster.until(isReady);
    expect(replicaOn(cluster, 3).log.lastEpoch).toBeGreaterThan(EPOCH_GAP);
  }));

test('a longer log that returns during the copy takes the place of the survivor', () =>
  withTopic([4, 5, 3], {}, async (cluster) => {
    await loseMajority(cluster);
    holdCopies(cluster, 3, 1, 2);
    const admin = new Admin(...cluster.client({ requestTimeoutMs: 3000 }));
    expect(await admin.recoverUnclean('t', 0, { allow: 'longest-log', without: [4, 5] })).toMatchObject({
      isCopying: true,
    });
    cluster.sim(4).start();
    expect(await votersOnceWhole(cluster)).toHaveLength(3);
    expect(await read(cluster, 't')).toEqual(['a', 'b']);
  }));

test('a replica with records that a mistaken --without gave up keeps them until an operator discards them', () =>
  withTopic([4, 5, 3], {}, async (cluster) => {
    const lostFrom = await loseMajority(cluster, 'kill');
    const admin = cluster.admin();
    await admin.recoverUnclean('t', 0, { allow: 'longest-log', without: [4, 5] });
    for (const id of [4, 5]) cluster.sim(id).start();
    await cluster.sleep(5000);
    // Node 5 stays out. Node 4 is taken in again, and does not know that its last record was committed.
    expect(replicaOn(cluster, 4).highWatermark).toBeLessThanOrEqual(lostFrom);
    await expect(admin.moveReplicas('t', 0, [2, 3, 4])).rejects.toThrow('no progress');
    await cluster.sleep(15_000);
    for (const id of [4, 5]) {
      expect(replicaOn(cluster, id).log.end).toBeGreaterThan(lostFrom);
      expect(replicaOn(cluster, id).log.lastEpoch).toBeLessThan(EPOCH_GAP);
      expect(findingOn(cluster, id, 'records-given-up').remedy.command).toContain('t:uncleanRecovery=longest-log');
    }
    await admin.alterTopic('t', { uncleanRecovery: 'longest-log' });
    await cluster.until(() => replicaOn(cluster, 5).log.end === 0);
    expect(await votersOnceWhole(cluster)).toEqual([2, 3, 4]);
  }));

test("one copy is an operator's choice, and still does not satisfy minInSyncReplicas=2", () =>
  withTopic([1, 3], HEALING, async (cluster) => {
    const admin = cluster.admin();
    await expect(admin.recoverUnclean('t', 0, { allow: 'one-copy' })).rejects.toThrow('no recovery waits');
    const release = holdCopies(cluster, 1, 2);
    cluster.sim(3).kill();
    await cluster.until(() => isCopying(cluster, 1));
    cluster.referee.expectReplicas('t', 1);
    await admin.recoverUnclean('t', 0, { allow: 'one-copy' });
    expect(await isWritable(cluster)).toBe(true);
    await admin.alterTopic('t', { minInSyncReplicas: 2 });
    await cluster.sleep(500);
    expect(await isWritable(cluster)).toBe(false);
    release();
    expect(await votersOnceWhole(cluster)).toEqual([1, 2]);
    expect(await isWritable(cluster)).toBe(true);
  }));

/** Node 4 continues alone without node 5, acknowledges "b" and stops. Node 5 then returns. */
async function swapSurvivors(cluster: SimulatedCluster) {
  holdCopies(cluster, 4, 1, 2, 3);
  cluster.sim(5).kill();
  await cluster.until(() => isCopying(cluster, 4));
  cluster.referee.expectReplicas('t', 1);
  await cluster.admin().recoverUnclean('t', 0, { allow: 'one-copy' });
  await write(cluster, 't', 'b');
  cluster.sim(4).kill();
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

test('restarted replicas elect without the controller once all are up, and until then say what they wait for', () =>
  withTopic([4, 5, 3], {}, async (cluster) => {
    await cluster.admin().moveReplicas('__controller', 0, [1, 2, 3]);
    await cluster.sleep(3000);
    for (const node of cluster.nodes) node.kill();
    for (const id of [4, 5]) cluster.sim(id).start();
    await cluster.sleep(10_000);
    expect(replicaOn(cluster, 4).leader).toBe(0);
    expect(findingOn(cluster, 4, 'election-waiting').remedy).toMatchObject({ action: 'start', nodes: [3, 1, 2] });
    cluster.sim(3).start();
    await cluster.sleep(6000);
    expect(await isWritable(cluster)).toBe(true);
  }));

test('replicas that were given up elect nobody without the controller, although the survivor is up', () =>
  withTopic([4, 5, 3], {}, async (cluster) => {
    await cluster.admin().moveReplicas('__controller', 0, [1, 2, 3]);
    await loseMajority(cluster);
    await cluster.admin().recoverUnclean('t', 0, { allow: 'longest-log', without: [4, 5] });
    for (const id of [1, 2]) cluster.sim(id).kill();
    await cluster.sleep(5000);
    for (const id of [4, 5]) cluster.sim(id).start();
    await cluster.sleep(15_000);
    expect([4, 5].map((id) => replicaOn(cluster, id).leader)).toEqual([0, 0]);
  }));

test('a former survivor does not elect itself when the leader that it has just heard is gone', () =>
  withTopic([1, 3], HEALING, async (cluster) => {
    holdCopies(cluster, 1, 2);
    cluster.sim(3).kill();
    await cluster.until(() => isCopying(cluster, 1));
    const replica = replicaOn(cluster, 1);
    const from = cluster.sim(2).node.replica('events', 0).host.self;
    const term = replica.term + 10;
    replica.step({ type: 'heartbeat', from, to: replica.host.self, term, highWatermark: 0, round: 0, counted: 0 });
    replica.peerGone(2);
    expect([replica.role, replica.term]).toEqual(['follower', term]);
  }));

test('a receiver whose disk went back in time learns its term from the recovery', () =>
  withTopic([1, 3], HEALING, async (cluster) => {
    const release = holdCopies(cluster, 1, 2);
    cluster.sim(3).kill();
    await cluster.until(() => isCopying(cluster, 1));
    await cluster.sleep(1000);
    replicaOn(cluster, 2).recovery.loseTerms();
    release();
    expect(await votersOnceWhole(cluster)).toEqual([1, 2]);
  }));

test('a recovery waits for room on its receiver, says so, and goes on once there is some', () =>
  withTopic([1, 3], {}, async (cluster) => {
    await write(cluster, 't', 'x'.repeat(200_000));
    const disk = cluster.sim(2).machine.fileSystem;
    disk.foreignBytes = disk.freeSpace().freeBytes - (32 << 20);
    cluster.sim(3).kill();
    await cluster.sleep(6000);
    await expect(cluster.admin().recoverUnclean('t', 0, { allow: 'no-loss', without: [3] })).rejects.toThrow(
      'has room for',
    );
    expect(findingOn(cluster, 1, 'recovery-waiting').remedy).toEqual({ action: 'free-space', nodes: [2] });
    disk.foreignBytes = 0;
    expect(await votersOnceWhole(cluster)).toEqual([1, 2]);
  }));
