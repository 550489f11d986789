/** Any node allocates producer ids, and no id is repeated across leader changes and restarts. */
import { expect, test } from 'vitest';
import { CONTROLLER_TOPIC } from '../../../src/conventions/topic-name.js';
import { FrameType } from '../../../src/rpc/protocol.js';
import { isNotYet, simulateCluster, type TestCluster, until } from '../harness.js';

/** Requests producer ids, retrying temporary errors as a client does. */
async function take(cluster: TestCluster, node: number, count: number): Promise<number[]> {
  const { connection } = await cluster.client(node);
  const ids: number[] = [];
  await until(`node ${node} has given out ${count} ids`, async () => {
    const asked = Array.from({ length: Math.min(500, count - ids.length) }, () =>
      connection.request(FrameType.InitProducerId, []),
    );
    for (const answer of await Promise.allSettled(asked)) {
      if (answer.status === 'fulfilled') ids.push(answer.value.header[0] as number);
      else if (!isNotYet(answer.reason)) throw answer.reason;
    }
    return ids.length === count;
  });
  return ids;
}

/** Waits until every node knows the controller's leader. Before that, requests fail with a retriable error. */
async function leaderKnownToAll(cluster: TestCluster): Promise<number> {
  const leader = await cluster.leader(CONTROLLER_TOPIC);
  await until('all know the leader', () => cluster.replicas(CONTROLLER_TOPIC).every((each) => each.leader === leader));
  return leader;
}

test('any node allocates producer ids, and none twice', async () => {
  const cluster = await simulateCluster(3);
  const first = await leaderKnownToAll(cluster);
  const ids = (await Promise.all([1, 2, 3].map((node) => take(cluster, node, 1100)))).flat();
  expect(new Set(ids).size).toBe(3300);

  await cluster.stopNode(first);
  await cluster.leader(CONTROLLER_TOPIC);
  await cluster.startNode(first);
  const second = await leaderKnownToAll(cluster);
  const more = [...(await take(cluster, second, 1100)), ...(await take(cluster, first, 10))];
  expect(new Set([...ids, ...more]).size).toBe(3300 + 1110);
});

test('a single node allocates producer ids, and starts a new block after a restart', async () => {
  const cluster = await simulateCluster(1);
  await cluster.leader(CONTROLLER_TOPIC);
  expect(await take(cluster, 1, 3)).toEqual([0, 1, 2]);
  await cluster.stopNode(1);
  await cluster.startNode(1);
  await cluster.leader(CONTROLLER_TOPIC);
  expect(await take(cluster, 1, 1)).toEqual([1000]);
  expect(cluster.node(1).status()).toMatchObject({ partitions: [{ topic: 'events' }], controller: { role: 'leader' } });
});

test("no topic may have the name of the cluster's own log", async () => {
  const named = simulateCluster(1, { topics: [{ name: CONTROLLER_TOPIC }] });
  await expect(named).rejects.toMatchObject({ code: 'INVALID_TOPIC' });
});
