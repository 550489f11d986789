import { expect, onTestFinished, test } from 'vitest';
import { batchOf, until } from '../harness.js';
import { code, denseCluster, onLeader } from './partitions.js';

async function sessionOf(count: number) {
  const cluster = await denseCluster(1, { partitions: count });
  const partitions = await Promise.all(Array.from({ length: count }, (_, i) => onLeader(cluster, 'events', i)));
  const hasSettled = ({ index }) => {
    const { committed, offset } = cluster.node(1).replica('events', index).membership;
    return committed && offset >= 0;
  };
  await until('the logs have their first control batches', () => partitions.every(hasSettled));
  const session = cluster.node(1).cluster.fetchSession<number>();
  onTestFinished(() => session.close());
  for (const partition of partitions) session.set(partition.index, partition, 0);
  const keys = async (maxBytes?: number) => (await session.read(maxBytes)).map(({ key }) => key);
  return { cluster, partitions, session, keys };
}

test('one wait covers many partitions, and only those that have changed are reported again', async () => {
  const { partitions, session, keys } = await sessionOf(4);
  expect(await keys()).toEqual([0, 1, 2, 3]);
  expect(await keys()).toEqual([]);
  const waiting = session.wait({ maxWaitMs: 60_000 });
  await partitions[2].append(batchOf('a'));
  await waiting;
  expect(await session.read()).toMatchObject([{ key: 2, read: { offset: 0, nextOffset: 1 } }]);
  // The session does not advance the position; the caller does.
  expect(await keys()).toEqual([2]);
  session.set(2, partitions[2], 1);
  expect(await session.read()).toMatchObject([{ key: 2, read: { bytes: 0, highWatermark: 1 } }]);
  expect(await keys()).toEqual([]);
});

test('minBytes counts all partitions together', async () => {
  const { partitions, session } = await sessionOf(2);
  let isOver = false;
  const waiting = session.wait({ minBytes: 1500, maxWaitMs: 60_000 }).then(() => (isOver = true));
  await partitions[0].append(batchOf('x'.repeat(1000)));
  await partitions[0].offsetFor('end');
  expect(isOver).toBe(false);
  await partitions[1].append(batchOf('x'.repeat(1000)));
  await waiting;
});

test('partitions take turns when the limit is too small for all, and the first batch is always returned', async () => {
  const { partitions, keys } = await sessionOf(3);
  for (const partition of partitions) await partition.append(batchOf('x'.repeat(1000)));
  expect([await keys(1), await keys(1), await keys(2500), await keys(2500)]).toEqual([[0], [1], [2, 0], [1, 2]]);
});

test('an error ends the wait, and affects only its own partition', async () => {
  const { partitions, session } = await sessionOf(2);
  session.set(1, partitions[1], 99);
  await session.wait({ maxWaitMs: 60_000 });
  expect(await session.read()).toMatchObject([{ read: { bytes: 0 } }, { key: 1, error: code('OFFSET_OUT_OF_RANGE') }]);
});

test('a wait ends when the next wait begins or the session closes, and closing removes all watchers', async () => {
  const { cluster, partitions, session } = await sessionOf(1);
  const first = session.wait({ maxWaitMs: 60_000 });
  const second = session.wait({ maxWaitMs: 60_000 });
  await first;
  expect(cluster.replicas()[0].status().waitingFetches).toBe(1);
  session.close();
  await second;
  expect(cluster.replicas()[0].status().waitingFetches).toBe(0);
  const forwarding = cluster.node(1).partition('events', partitions[0].index, { forward: true });
  expect(() => session.set(0, forwarding, 0)).toThrow(/without forward/);
});
