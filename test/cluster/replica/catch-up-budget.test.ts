// Which reads of a node wait for its disk budget. Here the budget never gives a turn, so whatever proceeds has bypassed it.
import { expect, onTestFinished, test, vi } from 'vitest';
import { DiskBudget } from '../../../src/disk/disk-budget.js';
import { batchOf, simulateCluster, sleep, until } from '../harness.js';

const VALUE = 'x'.repeat(10_000);

/** Three nodes, of which node 3 lacks records that the others have only on their disks. */
async function withLaggingFollower(topic: object = {}) {
  const cluster = await simulateCluster(3, { topics: [{ name: 'events', ...topic }] });
  onTestFinished(() => cluster.close());
  await cluster.leader();
  await cluster.settled();
  await cluster.stopNode(3);
  const first = await cluster.client(await cluster.leader());
  for (let i = 0; i < 5; i++) await first.produce(batchOf(VALUE), { acks: 1 });
  await cluster.settled();
  await cluster.stopAll();
  const load = vi.spyOn(DiskBudget.prototype, 'load').mockReturnValue(new Promise(() => {}));
  onTestFinished(() => load.mockRestore());
  for (const id of [1, 2]) await cluster.startNode(id);
  const leader = await cluster.leader();
  await cluster.settled();
  await cluster.startNode(3);
  const isBehind = () =>
    cluster.node(3).replica('events', 0).log.end < cluster.node(leader).replica('events', 0).log.end;
  return { cluster, leader, client: await cluster.client(leader), load, isBehind };
}

test('catch-up waits for the budget, until the partition needs that follower for its majority', async () => {
  const { cluster, leader, client, load, isBehind } = await withLaggingFollower();
  await until('the leader reads old records', () => load.mock.calls.length > 0);
  await sleep(2000);
  expect(isBehind()).toBe(true);
  await cluster.stopNode(3 - leader);
  await client.produce(batchOf('needs node 3'));
  expect(isBehind()).toBe(false);
});

test('catch-up bypasses the budget while minInSyncReplicas is not met', async () => {
  const { isBehind } = await withLaggingFollower({ minInSyncReplicas: 3 });
  await until('node 3 has caught up', () => !isBehind());
  expect(isBehind()).toBe(false);
});

test('a consumer waits for the budget for old records, but not at the tail', async () => {
  const { cluster, leader, client, load } = await withLaggingFollower();
  await cluster.stopNode(3);
  load.mockClear();
  const offset = await client.produce(batchOf('new'));
  expect((await client.fetch(offset)).values).toEqual(['new']);
  expect(load).not.toHaveBeenCalled();
  load.mockResolvedValue();
  expect((await (await cluster.client(leader)).fetch(0)).values).toContain(VALUE);
  expect(load).toHaveBeenCalled();
});

test('the scrubber takes its reads from the budget', async () => {
  const take = vi.spyOn(DiskBudget.prototype, 'take');
  onTestFinished(() => take.mockRestore());
  const cluster = await simulateCluster(1, { scrubIntervalMs: 1000 });
  onTestFinished(() => cluster.close());
  await (await cluster.client(await cluster.leader())).produce(batchOf(VALUE));
  await until('the record is scrubbed', () => take.mock.calls.some(([bytes]) => bytes > VALUE.length));
  expect(take).toHaveBeenCalled();
});

test('a replica that catches up soon writes the records once, and not through its journal', async () => {
  const cluster = await simulateCluster(3, { topics: [{ name: 'events' }] });
  onTestFinished(() => cluster.close());
  await cluster.leader();
  await cluster.stopNode(3);
  const client = await cluster.client(await cluster.leader());
  for (let i = 0; i < 600; i++) await client.produce(batchOf(VALUE.repeat(10)));
  await cluster.startNode(3);
  await cluster.settled();
  const { directBytes, payloadBytes } = cluster.node(3).status().journal;
  expect(payloadBytes).toBeGreaterThan(60_000_000);
  expect(directBytes).toBeGreaterThan(0.8 * payloadBytes);
});
