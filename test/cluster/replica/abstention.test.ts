import { expect, test } from 'vitest';
import type { Log } from '../../../src/log/log.js';
import { batchOf, simulateCluster, sleep, type TestCluster, until } from '../harness.js';

/** Marks the nodes' logs as possibly having lost unflushed data, as recovery does after a power cut. */
async function forgets(cluster: TestCluster, ...ids: number[]): Promise<void> {
  for (const id of ids) {
    const { log } = cluster.node(id).replica('events', 0) as { log: Log };
    const { term, vote } = log.hardState;
    await new Promise<void>((resolve) => log.saveHardState({ term, vote, forgot: term }, resolve));
  }
  await Promise.all(ids.map((id) => cluster.stopNode(id)));
}

test('a follower that may have lost unflushed data abstains until it has caught up with the leader', async () => {
  const cluster = await simulateCluster(3, { topics: [{ name: 'events', flush: 'async' }] });
  const leader = await cluster.leader();
  const client = await cluster.client(leader);
  await client.produce(batchOf('a'));
  await cluster.settled();
  const [first] = [1, 2, 3].filter((id) => id !== leader) as [number];
  await forgets(cluster, first);
  await client.produce(batchOf('b'));
  await cluster.startNode(first);
  const replica = cluster.node(first).replica('events', 0);
  await until('it has told that it is whole again', () =>
    cluster.events.some(({ node, event }) => node === first && event === 'whole-again'),
  );
  expect(replica.log.hardState).not.toHaveProperty('forgot');
  expect(replica.log.durable).toBeGreaterThanOrEqual(cluster.node(leader).replica('events', 0).highWatermark);
});

test('with flush: none, a follower that has caught up stops abstaining without waiting for a checkpoint', async () => {
  const store = { checkpointIntervalMs: 3_600_000 };
  const cluster = await simulateCluster(3, { topics: [{ name: 'events', flush: 'none' }], store });
  const leader = await cluster.leader();
  const client = await cluster.client(leader);
  await client.produce(batchOf('a'));
  await cluster.settled();
  const replica = cluster.node((leader % 3) + 1).replica('events', 0);
  const { self } = replica.host;
  // The leader's heartbeat claims that the follower had acknowledged one record more than it has.
  const end = replica.log.end + 1;
  replica.step({
    type: 'heartbeat',
    from: cluster.node(leader).replica('events', 0).host.self,
    to: self,
    term: replica.term,
    round: 0,
    highWatermark: 0,
    counted: end,
    recovery: { incarnation: self.incarnation, end },
  });
  expect(replica.isAbstaining).toBe(true);
  await replica.log.flush();
  // Wait for the other logs of the new cluster to make their last fsync, which would cover this log too. No event signals that.
  await sleep(1000);
  await client.produce(batchOf('b'));
  await until('it counts again', () => !replica.isAbstaining);
  expect(replica.log.durable).toBeGreaterThanOrEqual(end);
});

test('a partition whose majority may have lost data is offline until longest-log recovery, which reports the possible loss', async () => {
  const topics = [{ name: 'events', flush: 'async' as const }];
  const cluster = await simulateCluster(3, { topics });
  const client = await cluster.client(await cluster.leader());
  await client.produce(batchOf('a', 'b'));
  await cluster.settled();
  await forgets(cluster, 1, 2, 3);

  for (const id of [1, 2, 3]) await cluster.startNode(id);
  // No event signals that no leader was elected, so wait until five elections could have been won.
  await sleep(2000);
  expect(cluster.replicas().map(({ leader }) => leader)).toEqual([0, 0, 0]);
  expect(cluster.node(1).status().partitions[0]).toMatchObject({ forgetful: true });

  const { lastEpoch, end } = cluster.replicas()[0]!.log;
  for (const replica of cluster.replicas()) replica.recovery.allowUnclean({ lastEpoch, end });
  const leader = await cluster.leader();
  const said = cluster.events.filter(({ event }) => event === 'unclean-recovery');
  expect(said).toMatchObject([
    { node: leader, details: { message: expect.stringMatching(/from offset \d+ on are lost/) } },
  ]);
  const reader = await cluster.client(leader);
  expect(await reader.readAll()).toEqual(['a', 'b']);
  await reader.produce(batchOf('c'));
  await until('nobody abstains any more', () => cluster.nodes.every((node) => !node.status().partitions[0]!.forgetful));
});
