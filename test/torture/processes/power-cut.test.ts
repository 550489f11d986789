/**
 * The guarantees of acks=all on three real nodes whose disks can lose power. Nothing is lost if all nodes lose power under
 * flush=sync, or one node under flush=async. Under flush=async, a power cut of a majority may lose the last acknowledged records,
 * which must be reported.
 */
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { topicOf } from '../../../bench/cluster/cluster.js';
import { cutPower, PoweredDisk, whyNoPowerCut } from '../../../harness/power/powered-disk.js';
import { until } from '../../cluster/harness.js';
import { AcknowledgedLoad } from './acknowledged.js';
import { notAsked, type RealCluster, startRealCluster } from './real-cluster.js';

const missing = notAsked ?? (await whyNoPowerCut());
if (missing) console.warn(`power cuts skipped: ${missing}`);

const PARTITION = `${topicOf('async')}-0`;

interface Machines extends RealCluster {
  cutPower(...nodes: number[]): Promise<void>;
}

/** The flush=async limit is never reached here, so a power cut loses everything that no other sync has covered. */
async function start(): Promise<Machines> {
  const disks: PoweredDisk[] = [];
  const real = await startRealCluster(async (folder) => {
    onTestFinished(async () => {
      for (const disk of disks) await disk.remove();
    });
    for (const id of [1, 2, 3]) disks.push(await PoweredDisk.create(join(folder, `machine-${id}`)));
    return { disks, flags: ['--async-max-ms', '10000'] };
  });
  const on = (id: number) => ({ disk: disks[id - 1]!, machine: real.cluster.node(id) });
  return { ...real, cutPower: (...nodes) => cutPower(nodes.map(on)) };
}

test.skipIf(missing)('a power cut of the leader loses no acknowledged record', async () => {
  const { cluster, cutPower } = await start();
  const load = new AcknowledgedLoad(cluster, 'async');
  await load.more(5000);
  const leader = await cluster.leader(topicOf('async'));
  await cutPower(leader);
  await load.more(5000);
  cluster.node(leader).start();
  await load.more(5000);
  await load.stop();
  expect(await load.missing()).toEqual([]);
});

test.skipIf(missing)('under flush=sync, repeated power cuts of all nodes lose nothing', async () => {
  const { cluster, cutPower } = await start();
  const load = new AcknowledgedLoad(cluster, 'sync');
  for (let cycle = 0; cycle < 3; cycle++) {
    await load.more(3000);
    await cutPower(...cluster.nodeIds);
    for (const id of cluster.nodeIds) cluster.node(id).start();
  }
  await load.more(3000);
  await load.stop();
  expect(await load.missing()).toEqual([]);
});

test.skipIf(missing)(
  'after a power cut of a majority, the partition is offline with advice, and longest-log recovery reports the loss',
  async () => {
    const { cluster, cutPower, varve } = await start();
    const async = new AcknowledgedLoad(cluster, 'async');
    const sync = new AcknowledgedLoad(cluster, 'sync');
    await Promise.all([async.more(2000), sync.more(2000)]);
    // The third node must miss the records that the other two acknowledge.
    const leader = await cluster.leader(topicOf('async'));
    const [follower, behind] = cluster.nodeIds.filter((id) => id !== leader) as [number, number];
    await cluster.node(behind).kill();
    await sync.more(2000);
    // Stop the flush=sync load, whose syncs would also make the async records durable.
    await sync.stop();
    await async.more(2000);
    await cutPower(leader, follower);
    async.pause();
    const acknowledged = new Map(async.acknowledged);

    for (const id of cluster.nodeIds) cluster.node(id).start();
    await until('all replicas are there, and two of them forgot', async () => {
      const { stdout } = await varve('partition', 'describe', PARTITION, '--json');
      if (stdout === '') return false;
      const { replicas } = JSON.parse(stdout) as { replicas: { state: string }[] };
      return (
        replicas
          .map(({ state }) => state)
          .sort()
          .join() === 'following,forgetful,forgetful'
      );
    });
    const offline = await varve('partition', 'recover', PARTITION);
    expect(offline.stdout).toMatch(
      /no leader[\s\S]*OFFLINE: .* lost unflushed data[\s\S]*varve partition recover bench-async-0 --allow/,
    );
    expect(offline.code).toBe(1);

    const recovered = await varve('partition', 'recover', PARTITION, '--allow', 'longest-log');
    expect(recovered).toMatchObject({
      code: 0,
      stdout: expect.stringMatching(/from offset \d+ on are lost; the last/),
    });
    const lostFrom = Number(/from offset (\d+) on are lost/.exec(recovered.stdout)![1]);
    await async.stop();
    const lost = [...acknowledged].filter(([, offset]) => offset >= lostFrom);
    expect(lost.length).toBeGreaterThan(0);
    expect(await async.missing(acknowledged)).toEqual(lost);
    expect(await sync.missing()).toEqual([]);
    console.log(`${offline.stdout}${recovered.stdout}${lost.length} acknowledged records are missing`);
    expect((await varve('partition', 'recover', PARTITION, '--allow', 'longest-log')).stderr).toMatch(
      /is the leader: there is nothing to recover/,
    );
  },
);
