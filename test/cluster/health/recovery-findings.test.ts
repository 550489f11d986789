// Each remedy is followed. `varve torture sim --workload outages` does that for random pairs of accidents.
import { expect, test } from 'vitest';
import { healthText, read, swapDisk, write } from '../accidents.js';
import { NO_QUEUES, SimulatedCluster } from '../simulated-cluster.js';

const simulate = (scenario: (cluster: SimulatedCluster) => Promise<void>) =>
  SimulatedCluster.run(1, scenario, NO_QUEUES);
const remedyOf = (cluster: SimulatedCluster, id: number, code: string) =>
  cluster
    .sim(id)
    .node.status()
    .health.findings?.find((finding) => finding.code === code)?.remedy;
const snapshotOf = (cluster: SimulatedCluster, id: number) => cluster.sim(id).machine.fileSystem.afterPowerCut(() => 0);

test('nodes restored from snapshots name one command, which keeps the topics and records of the latest', () =>
  simulate(async (cluster) => {
    const snapshots = [];
    for (const id of [1, 2, 3]) {
      await cluster.admin().createTopic(`t${id}`);
      for (const topic of ['events', `t${id}`]) await write(cluster, topic, `${id}`);
      await cluster.sleep(7000);
      snapshots.push(snapshotOf(cluster, id));
    }
    for (const node of cluster.nodes) swapDisk(node, snapshots[node.id - 1]);
    await cluster.sleep(8000);
    expect(remedyOf(cluster, 1, 'majority-in-doubt')).toEqual({
      action: 'run',
      command: ['partition', 'recover', '--all', '--allow', 'longest-log'],
      mayLose: expect.any(String),
    });
    expect(healthText(cluster.sim(1))).not.toMatch(/start|catching up/);
    await cluster.admin().recoverPartitions({ allow: 'longest-log' });
    expect([await read(cluster, 'events'), await read(cluster, 't3')]).toEqual([['1', '2', '3'], ['3']]);
    await cluster.sleep(3000);
    expect(cluster.nodes.map(healthText)).toEqual(['', '', '']);
  }));

test('a replica that has committed more than its leader names the setting that frees it', () =>
  simulate(async (cluster) => {
    const admin = cluster.admin();
    await admin.createTopic('t', { flush: 'none' });
    await write(cluster, 't', 'only on node 3');
    await cluster.until(() => cluster.sim(3).node.replica('t', 0).log.highWatermark >= 3);
    cluster.isolate(3);
    // The test itself discards two of the copies.
    cluster.referee.expectReplicas('t', 1);
    for (const node of [cluster.sim(1), cluster.sim(2)]) {
      const replica = node.node.replica('t', 0);
      replica.leave(replica.membership.configuration.voters);
    }
    await cluster.sim(3).stop();
    await cluster.sleep(5000);
    await admin.recoverUnclean('t', 0, { allow: 'longest-log', without: [3] });
    await write(cluster, 't', 'new');
    cluster.heal();
    cluster.sim(3).start();
    await cluster.sleep(5000);
    expect(remedyOf(cluster, 3, 'replicas-fenced').command).toEqual([
      'topic',
      'alter',
      't:uncleanRecovery=longest-log',
    ]);
    await admin.alterTopic('t', { uncleanRecovery: 'longest-log' });
    await cluster.sleep(5000);
    expect(healthText(cluster.sim(3))).toBe('');
  }));

test('a new disk reports the partitions that only the old one had, until that is back', () =>
  simulate(async (cluster) => {
    await cluster.admin().createTopic('t', { assignments: [[3]] });
    await write(cluster, 't', 'a');
    const disk = swapDisk(cluster.sim(3));
    await cluster.sleep(5000);
    expect(remedyOf(cluster, 3, 'partitions-lost')).toEqual({ action: 'mount-volume' });
    swapDisk(cluster.sim(3), disk);
    expect(await read(cluster, 't')).toEqual(['a']);
    expect(remedyOf(cluster, 3, 'partitions-lost')).toBeUndefined();
  }));
