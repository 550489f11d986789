import { expect, onTestFinished, test } from 'vitest';
import { isMapped } from '../../../src/disk/mapped-buffers.js';
import { Admin, BatchBuilder, Consumer, decodeRead, Producer } from '../../../src/main.js';
import { batchOf, simulateCluster } from '../harness.js';
import {
  code,
  denseCluster,
  followerOf,
  leadOn,
  marker,
  onLeader,
  produced,
  readAll,
  transactional,
} from './partitions.js';

const MIB = 1024 * 1024;
const large = (name: string) => name.padEnd(600_000);

test('offsets have no gaps through elections, deletions and restarts, and lag reaches 0', async () => {
  const cluster = await denseCluster(3);
  let partition = await onLeader(cluster);
  for (const [i, value] of ['a', 'b', 'c'].entries()) {
    expect(await partition.append(batchOf(value))).toEqual({ baseOffset: i, logStart: 0 });
    partition = await leadOn(cluster, followerOf(partition));
  }
  expect(await partition.deleteBefore(1)).toBe(1);
  await cluster.stopAll();
  for (const id of [1, 2, 3]) await cluster.startNode(id);
  partition = await onLeader(cluster);
  expect(await readAll(partition)).toEqual(['1:b', '2:c']);
  expect(await readAll(partition, { maxBytes: 1 })).toEqual(['1:b', '2:c']);

  const node = cluster.node(1);
  const clients = [
    new Producer({ node }, cluster.runtime),
    new Consumer({ node, topic: 'events', name: 'group' }, cluster.runtime),
    new Admin({ node }, cluster.runtime),
  ];
  onTestFinished(async () => void (await Promise.all(clients.map((client) => client.close()))));
  const [producer, consumer, admin] = clients;
  expect(await producer.send({ topic: 'events', value: 'd' })).toMatchObject({ offset: 3 });
  await leadOn(cluster, followerOf(partition));
  expect((await consumer.poll()).map(({ offset }) => offset)).toEqual([1, 2, 3]);
  await consumer.commit();
  expect(await admin.committedPositions('group')).toMatchObject([{ offset: 4 }]);
  expect(await admin.listOffsets('events', 0, 'latest')).toMatchObject({ offset: 4 });
});

test('a new leader serves no record whose deletion was acknowledged, although its own disk still has it', async () => {
  const cluster = await denseCluster(3);
  const old = await onLeader(cluster);
  for (const value of ['a', 'b']) await old.append(batchOf(value));
  await cluster.settled();
  const next = followerOf(old);
  const { log } = cluster.replicas().find(({ host }) => host.self.id === next);
  const deleteBefore = log.deleteBefore.bind(log);
  let letDelete = () => {};
  const gate = new Promise((resolve) => (letDelete = resolve));
  log.deleteBefore = (offset) => gate.then(() => deleteBefore(offset));
  try {
    await old.deleteBefore(1);
    const partition = await leadOn(cluster, next);
    expect(await partition.offsetFor('start')).toMatchObject({ offset: 1 });
    await expect(partition.read(0)).rejects.toMatchObject(code('OFFSET_OUT_OF_RANGE'));
    const oldest = partition.offsetFor(0);
    letDelete();
    expect(await oldest).toMatchObject({ offset: 1 });
  } finally {
    letDelete();
  }
});

test('a large batch is read with dense offsets without being copied', async () => {
  const partition = await onLeader(await denseCluster(1));
  await partition.append(Buffer.concat([batchOf('small'), batchOf(large('large')), batchOf('tail')]));
  const { views, bytes } = await partition.read(0);
  const copied = views.filter((view) => !isMapped(view)).reduce((sum, { length }) => sum + length, 0);
  expect(bytes).toBeGreaterThan(600_000);
  expect(copied).toBeLessThan(200);
  expect(await readAll(partition)).toEqual(['0:small', '1:large', '2:tail']);
});

test('copied batches stay unchanged until they are released, and then their memory is reused', async () => {
  const partition = await onLeader(await denseCluster(1));
  for (const value of ['a', 'b', 'c']) await partition.append(batchOf(value.padEnd(40_000)));
  const read = (offset) => partition.read(offset, { maxBytes: 1 });
  const [kept, released] = [await read(0), await read(1)];
  released.release();
  released.release();
  const [second, third] = [await read(1), await read(2)];
  expect(second.views[0].buffer).toBe(released.views[0].buffer);
  const records = await Promise.all([kept, second, third].map((each) => decodeRead(each)));
  expect(records.map(([{ offset, value }]) => `${offset}:${value}`.trim())).toEqual(['0:a', '1:b', '2:c']);
});

test('a topic that is switched to dense offsets keeps its existing offsets, and cannot be switched back', async () => {
  const cluster = await simulateCluster(3);
  let partition = await onLeader(cluster);
  const { baseOffset } = await partition.append(batchOf('old'));
  expect(baseOffset).toBeGreaterThan(0);
  await cluster.node(1).cluster.alterTopic('events', { offsets: 'dense' });
  await Promise.all(cluster.nodes.map((node) => node.cluster.sync()));
  partition = await leadOn(cluster, followerOf(partition));
  await partition.append(batchOf('new'));
  expect(await readAll(partition)).toEqual([`${baseOffset}:old`, `${baseOffset + 1}:new`]);
  for (const offsets of ['sparse', null]) {
    await expect(cluster.node(2).cluster.alterTopic('events', { offsets })).rejects.toMatchObject(
      code('INVALID_ARGUMENT'),
    );
  }
});

test('a duplicate and an open transaction keep their offsets after the batches around them were deleted', async () => {
  const cluster = await denseCluster(1, { segmentBytes: MIB });
  let partition = await onLeader(cluster);
  await partition.append(batchOf('first'));
  await partition.append(produced(1, 0, ['once']));
  await partition.append(transactional(2, 0, 'open'));
  for (let i = 0; i < 4; i++) await partition.deleteBefore((await partition.append(batchOf(large(`${i}`)))).baseOffset);
  await cluster.stopNode(1);
  await cluster.startNode(1);
  partition = await onLeader(cluster);
  expect(cluster.replicas()[0].log.physicalStart).toBeGreaterThan(8);
  expect(await partition.append(produced(1, 0, ['once']))).toEqual({ baseOffset: 1, logStart: 6 });
  expect(partition.producer(2)).toMatchObject({ transactionStart: 2 });
  await partition.append(transactional(2, 1, 'aborted'));
  await partition.endTransaction(marker(2, 'abort'));
  expect(await readAll(partition, { isolation: 'read_committed' })).toEqual(['6:3']);
});

test('a follower that was reset has the offsets of its leader', async () => {
  const cluster = await denseCluster(3, { segmentBytes: MIB });
  const partition = await onLeader(cluster);
  const away = followerOf(partition);
  await cluster.settled();
  await cluster.stopNode(away);
  for (let i = 0; i < 4; i++)
    await partition.deleteBefore((await partition.append(batchOf('x', large(`${i}`)))).baseOffset + 1);
  const there = (await cluster.startNode(away)).partition('events', 0);
  const starts = new Set<number>();
  onTestFinished(there.watch(() => starts.add(there.start)));
  await cluster.settled();
  expect(cluster.events.some(({ node, event }) => node === away && event === 'reset')).toBe(true);
  expect([...starts].filter((start) => start !== 0)).toEqual([7]);
  expect(await readAll(await leadOn(cluster, away))).toEqual(['7:3']);
});

test('compaction changes no offset, and a read never ends in batches that compaction has emptied', async () => {
  const cluster = await denseCluster(1, { cleanup: 'compact' });
  const append = async (value: string) => {
    const builder = new BatchBuilder();
    builder.append(Date.now(), 'key', value);
    await (await onLeader(cluster)).append(builder.finish());
  };
  await append('a');
  await cluster.stopNode(1);
  await cluster.startNode(1);
  for (const value of ['b', 'c']) await append(value);
  await cluster.replicas()[0].log.compact();
  const read = await (await onLeader(cluster)).read(0, { maxBytes: 1 });
  expect((await decodeRead(read)).map(({ offset, value }) => `${offset}:${value}`)).toEqual(['2:c']);
  expect(read.nextOffset).toBe(3);
});
