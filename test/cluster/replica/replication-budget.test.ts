import { expect, test } from 'vitest';
import { GroupBudget, LearnerThrottle, ReplicationBudget } from '../../../src/cluster/replica/replication-budget.js';
import type { NodeStatus } from '../../../src/cluster/status.js';
import { batchOf, simulateCluster, until } from '../harness.js';

const MIB = 1024 * 1024;

/** Returns groups that share one peer's budget, and the order in which they were woken. */
function groupsOf(budget: ReplicationBudget, count: number): [GroupBudget[], number[]] {
  const told: number[] = [];
  return [
    Array.from(
      { length: count },
      (_, i) =>
        new GroupBudget(
          () => budget,
          new LearnerThrottle(
            () => false,
            () => 0,
          ),
          () => told.push(i),
        ),
    ),
    told,
  ];
}

test('groups that wait for budget are woken in request order, as many as may fit', () => {
  const [groups, told] = groupsOf(new ReplicationBudget({ messages: 10, bytes: 3 * MIB }), 5);
  const shares = groups.map((group) => group.shareOf(2));
  shares[0]!.add(2, 3 * MIB);
  for (const share of [shares[3]!, shares[1]!, shares[4]!]) expect(share.hasRoomFor(MIB)).toBe(false);
  shares[0]!.add(-1, -MIB);
  expect(told).toEqual([3]);
  groups[0]!.clear();
  expect(told).toEqual([3, 1, 4]);
  expect(shares[1]!.hasRoomFor(100 * MIB)).toBe(true);
});

test('the budget also limits the number of messages', () => {
  const [groups] = groupsOf(new ReplicationBudget({ messages: 2, bytes: 3 * MIB }), 2);
  groups[0]!.shareOf(2).add(2, 10);
  expect(groups[1]!.shareOf(2).hasRoomFor(10)).toBe(false);
});

test('a returning node catches up on many partitions in small steps, and completely', async () => {
  const partitions = Array.from({ length: 6 }, (_, i) => i);
  const topics = [{ name: 'events', partitions: partitions.length }];
  const limits = { peerMaxInflightMessages: 2 };
  const cluster = await simulateCluster(3, { topics, ...limits });
  for (const partition of partitions) await cluster.leader('events', partition);
  await cluster.stopNode(3);
  const clients = [await cluster.client(1), await cluster.client(2)];
  // The batch is too large to be exempt from the budget.
  const batch = batchOf('x'.repeat(100 * 1024));
  for (const partition of partitions) {
    const leader = await cluster.leader('events', partition);
    for (let i = 0; i < 3; i++) await clients[leader - 1]!.produce(batch, { partition });
  }
  let most = 0;
  const inflightTo3 = ({ partitions: led }: NodeStatus): number =>
    led
      .flatMap(({ followers }) => followers)
      .reduce((sum, { id, inflightMessages }) => sum + (id === 3 ? inflightMessages : 0), 0);
  await cluster.startNode(3);
  await until('node 3 has everything', () => {
    most = Math.max(most, ...[1, 2].map((id) => inflightTo3(cluster.node(id).status())));
    return partitions.every((each) => {
      const [first, , third] = cluster.replicas('events', each);
      return third!.highWatermark === first!.log.end;
    });
  });
  expect(most).toBeLessThanOrEqual(2);
  expect(most).toBeGreaterThan(0);
});
