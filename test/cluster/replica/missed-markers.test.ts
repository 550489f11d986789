import { expect, test } from 'vitest';
import { BatchBuilder } from '../../../src/main.js';
import { until } from '../harness.js';
import { denseCluster, followerOf, leadOn, marker, onLeader, readAll } from '../partition/partitions.js';

test('a follower that missed a transaction marker that compaction has removed copies the whole log again', async () => {
  const cluster = await denseCluster(3, { cleanup: 'compact', deleteRetentionMs: 0 });
  await until('level 5 has begun', () => cluster.nodes.every((node) => node.cluster.view.featureLevel >= 5));
  const partition = await onLeader(cluster);
  const write = (baseSequence: number, key: string) => {
    const builder = new BatchBuilder();
    builder.append(Date.now(), key, key);
    return partition.append(builder.finish({ producerId: 1, producerEpoch: 0, baseSequence, transactional: true }));
  };
  await write(0, 'aborted');
  const away = followerOf(partition);
  await until('it has the record', () => cluster.node(away).partition('events', 0).highWatermark === 1);
  await cluster.stopNode(away);
  await partition.endTransaction(marker(1, 'abort'));
  await write(1, 'kept');
  await partition.endTransaction(marker(1, 'commit'));
  for (const { log } of cluster.replicas()) {
    await until('it knows the commit', () => log.lastStableOffset === log.end);
    await log.compact();
    expect(await log.compact()).toMatchObject({ end: 'complete', recordsRemoved: 1 });
  }
  await cluster.startNode(away);
  await until('it has caught up', () => cluster.node(away).partition('events', 0).highWatermark === 4);
  await until('it votes again', () => !cluster.node(away).replica('events', 0).isAbstaining);
  const resets = cluster.events.filter(({ event }) => event === 'reset');
  expect(resets).toMatchObject([{ node: away, details: { message: expect.stringContaining('markers') } }]);
  const led = await leadOn(cluster, away);
  expect(await readAll(led, { isolation: 'read_committed' })).toEqual(['2:kept']);
  expect(led.lastStableOffset).toBe(4);
});
