import { expect, test } from 'vitest';
import { batchOf, simulateCluster, until } from '../harness.js';

test("the leader advances the log start of every replica according to the topic's retention", async () => {
  const topics = [{ name: 'events', partitions: 1, segmentBytes: 2 ** 20, retentionBytes: 2 ** 20 }];
  const cluster = await simulateCluster(2, { topics });
  const client = await cluster.client(await cluster.leader());
  for (let i = 0; i < 17; i++) await client.produce(batchOf(`${i}`.padEnd(200_000, '.')));
  // A leader applies retention when it is elected, and periodically after that.
  for (const { id } of cluster.peers) {
    await cluster.stopNode(id);
    await cluster.startNode(id);
  }
  await cluster.leader();
  await until('both replicas deleted the same', () => {
    const [first, second] = cluster.replicas().map(({ log }) => log.start);
    return first! > 5 && first === second;
  });
  const reader = await cluster.client(await cluster.leader());
  const values = (await reader.readAll()).map((value) => Number.parseInt(value, 10));
  expect(values.at(-1)).toBe(16);
  expect(values.length).toBeGreaterThanOrEqual(5);
  expect(values).toEqual(values.map((_, i) => 17 - values.length + i));
});
