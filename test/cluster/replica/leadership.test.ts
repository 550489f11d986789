import { expect, test } from 'vitest';
import { FrameType } from '../../../src/rpc/protocol.js';
import { batchOf, simulateCluster, until } from '../harness.js';

test('leadership is transferred to each node in turn, and no acknowledged record is lost', async () => {
  const cluster = await simulateCluster(3);
  const sent: string[] = [];
  for (const target of [1, 2, 3, 1]) {
    const leader = await cluster.leader();
    const replica = cluster.node(leader).replica('events', 0);
    const client = await cluster.client(leader);
    sent.push(`for ${target}`);
    await client.produce(batchOf(`for ${target}`));
    if (leader === target) {
      expect(() => replica.transferLeadership(target)).toThrow(/already the leader/);
      continue;
    }
    await replica.transferLeadership(target);
    await until('the target leads', () => cluster.node(target).replica('events', 0).mayRead);
  }
  expect(() => cluster.node(2).replica('events', 0).transferLeadership(1)).toThrow(/the leader is (node 1|unknown)/);
  expect(() => cluster.node(1).replica('events', 0).transferLeadership(9)).toThrow(/node 9 is not a voter/);
  const client = await cluster.client(1);
  expect(await client.readAll()).toEqual(sent);
});

test('a leader adds nothing to its log while it hands over, and does not report the log end offset without a majority', async () => {
  const cluster = await simulateCluster(3);
  const leader = await cluster.leader();
  const client = await cluster.client(leader);
  await client.produce(batchOf('a'));
  const end = (): Promise<unknown> => client.connection.request(FrameType.ListOffsets, ['events', 0, -1]);
  const replica = cluster.node(leader).replica('events', 0);
  const target = (leader % 3) + 1;
  await cluster.stopNode(target);
  const handedOver = replica.transferLeadership(target);
  expect(() => replica.deleteBefore(replica.highWatermark)).toThrow(/leadership transfer is in progress/);
  await handedOver.catch(() => {});

  await expect(end()).resolves.toMatchObject({ header: [replica.highWatermark, -1] });
  await cluster.stopNode(6 - leader - target);
  await expect(end()).rejects.toMatchObject({ code: 'NOT_LEADER' });
});

test('a restarted node regains its preferred partitions after a while', async () => {
  const partitions = [0, 1, 2, 3, 4, 5];
  const topics = [{ name: 'events', partitions: partitions.length }];
  const cluster = await simulateCluster(3, { topics, balanceAfterMs: 300 });
  for (const partition of partitions) await cluster.leader('events', partition);
  const preferred = (partition: number): number =>
    cluster.node(1).replica('events', partition).membership.configuration.voters[0]!.id;
  const isBalanced = (): boolean =>
    partitions.every((each) => cluster.node(preferred(each))?.replica('events', each).mayRead);
  await until('every partition is led by its preferred node', isBalanced);
  expect(partitions.map(preferred).sort()).toEqual([1, 1, 2, 2, 3, 3]);

  await cluster.stopNode(2);
  for (const partition of partitions) await cluster.leader('events', partition);
  await cluster.startNode(2);
  await until('node 2 leads its share again', isBalanced);
});
