import { expect, onTestFinished, test, vi } from 'vitest';
import { BatchBuilder, Producer, readBatchHeader } from '../../../src/main.js';
import { batchOf, until } from '../harness.js';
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

const COMMITTED = { isolation: 'read_committed' } as const;

test('appends take effect in call order, and a long poll is woken by the commit', async () => {
  const partition = await onLeader(await denseCluster(1));
  const polled = partition.read(0, { maxWaitMs: 60_000 });
  const results = await Promise.all([
    partition.append(batchOf('a', 'b')),
    partition.append(batchOf('c'), { acks: 1 }),
    partition.append(batchOf('d'), { acks: 0 }),
    partition.append(batchOf('e')),
  ]);
  expect(results.map(({ baseOffset }) => baseOffset)).toEqual([0, 2, 3, 4]);
  expect((await polled).bytes).toBeGreaterThan(0);
  expect(await readAll(partition)).toEqual(['0:a', '1:b', '2:c', '3:d', '4:e']);
  expect(partition).toMatchObject({ start: 0, highWatermark: 5, lastStableOffset: 5, leader: 1, inSyncReplicas: [1] });
  expect(await partition.read(5, { maxWaitMs: 20 })).toMatchObject({ bytes: 0, nextOffset: 5, highWatermark: 5 });
  await expect(partition.read(6)).rejects.toMatchObject(code('OFFSET_OUT_OF_RANGE'));
  await expect(partition.read(-1)).rejects.toMatchObject(code('OFFSET_OUT_OF_RANGE'));
});

test('invalid arguments are refused by name, and nothing is appended', async () => {
  const cluster = await denseCluster(1);
  const partition = await onLeader(cluster);
  const refusals = [
    [partition.append('text'), /batches/],
    [partition.append(batchOf('a'), { acks: -1 }), /acks/],
    [partition.append(batchOf('a'), { timeout: 5 }), /timeoutMs/],
    [partition.endTransaction(marker(1, 'rollback')), /result/],
    [partition.read(0.5), /offset/],
    [partition.read(0, { isolation: 'committed' }), /isolation/],
    [partition.offsetFor('latest'), /'start' or 'end'/],
    [partition.deleteBefore(-1), /offset/],
  ];
  await Promise.all(
    refusals.map(([call, says]) =>
      expect(call).rejects.toMatchObject({ code: 'INVALID_ARGUMENT', message: expect.stringMatching(says) }),
    ),
  );
  await expect(partition.append(Buffer.alloc(100))).rejects.toMatchObject(code('CORRUPT_BATCH'));
  expect(() => cluster.node(1).partition('events', 1)).toThrow(expect.objectContaining(code('UNKNOWN_PARTITION')));
  expect(() => cluster.node(1).partition('other', 0)).toThrow(expect.objectContaining(code('UNKNOWN_TOPIC')));
  expect(partition.highWatermark).toBe(0);
});

test("producers follow Kafka's rules: five retries, unknown producers, epoch bumps and sequence wrap", async () => {
  const partition = await onLeader(await denseCluster(1));
  const offsetOf = async (batch: Buffer) => (await partition.append(batch)).baseOffset;
  // An unknown producer may start at any sequence number.
  for (let i = 0; i < 6; i++) expect(await offsetOf(produced(7, 100 + i, ['x']))).toBe(i);
  for (let i = 1; i < 6; i++) expect(await offsetOf(produced(7, 100 + i, ['x']))).toBe(i);
  await expect(offsetOf(produced(7, 100, ['x']))).rejects.toMatchObject(code('OUT_OF_ORDER_SEQUENCE'));
  await expect(offsetOf(produced(7, 3, ['x'], { producerEpoch: 1 }))).rejects.toMatchObject(
    code('OUT_OF_ORDER_SEQUENCE'),
  );
  expect(await offsetOf(produced(7, 0, ['x'], { producerEpoch: 1 }))).toBe(6);
  await expect(offsetOf(produced(7, 106, ['x']))).rejects.toMatchObject(code('PRODUCER_FENCED'));

  expect(await offsetOf(produced(8, 2 ** 31 - 2, ['x', 'y', 'z']))).toBe(7);
  expect(await offsetOf(produced(8, 1, ['x']))).toBe(10);
  expect(await offsetOf(produced(8, 2 ** 31 - 2, ['x', 'y', 'z']))).toBe(7);
  expect(partition.producer(8)).toMatchObject({ producerEpoch: 0, lastSequence: 1, transactionStart: -1 });
  expect(partition.producer(9)).toBeUndefined();
});

test('read-committed stops at an open transaction and skips an aborted one, on the next leader too', async () => {
  const cluster = await denseCluster(3);
  let partition = await onLeader(cluster);
  await partition.append(batchOf('plain'));
  await partition.append(transactional(1, 0, 'aborted'));
  await partition.append(transactional(2, 0, 'kept'));
  partition = await leadOn(cluster, followerOf(partition));
  expect(partition.producers().map(({ producerId, transactionStart }) => [producerId, transactionStart])).toEqual([
    [1, 1],
    [2, 2],
  ]);
  expect(await partition.offsetFor('end', 'read_committed')).toMatchObject({ offset: 1 });
  expect(await partition.offsetFor('end')).toMatchObject({ offset: 3, epoch: partition.epoch });
  expect(await readAll(partition, COMMITTED)).toEqual(['0:plain']);

  const polled = partition.read(1, { ...COMMITTED, maxWaitMs: 60_000 });
  expect(await partition.endTransaction(marker(2, 'commit', { coordinatorEpoch: 5 }))).toMatchObject({ baseOffset: 3 });
  await partition.endTransaction(marker(1, 'abort', { producerEpoch: 1 }));
  expect(await polled).toMatchObject({ lastStableOffset: 5, abortedTransactions: [{ producerId: 1, firstOffset: 1 }] });
  expect(await readAll(partition, COMMITTED)).toEqual(['0:plain', '2:kept']);
  expect(await readAll(partition)).toEqual(['0:plain', '1:aborted', '2:kept']);
  await expect(partition.append(transactional(1, 1, 'late'))).rejects.toMatchObject(code('PRODUCER_FENCED'));
  await expect(partition.endTransaction(marker(2, 'abort'))).rejects.toMatchObject(code('COORDINATOR_FENCED'));
});

test('a leader that is cut off gives no answer that a client would take as final', async () => {
  const cluster = await denseCluster(3);
  const partition = await onLeader(cluster);
  await partition.append(produced(1, 0, ['a']));
  const { leader, epoch } = partition;
  await Promise.all([1, 2, 3].filter((id) => id !== leader).map((id) => cluster.stopNode(id)));
  const answers = await Promise.allSettled([
    partition.offsetFor('end'),
    partition.endOfEpoch(epoch),
    partition.read(100),
    partition.deleteBefore(100),
    partition.append(produced(1, 5, ['b'])),
  ]);
  expect(answers.map(({ reason }) => reason?.code)).toEqual(Array(5).fill('NOT_LEADER'));
});

test('minInSyncReplicas above a majority makes appends wait for that many replicas, and fail while one is down', async () => {
  const cluster = await denseCluster(3, { minInSyncReplicas: 3 });
  const partition = await onLeader(cluster);
  await until('all are in sync', () => partition.inSyncReplicas.length === 3);
  const follower = followerOf(partition);
  // The follower stays connected, but ignores the append.
  const step = vi.spyOn(cluster.node(follower).replica('events', 0), 'step').mockImplementation(() => {});
  await expect(partition.append(batchOf('a'), { timeoutMs: 150 })).rejects.toMatchObject(code('OUTCOME_UNKNOWN'));
  const waiting = partition.append(batchOf('b'));
  await until('a majority has both', () => partition.highWatermark === 2);
  step.mockRestore();
  expect(await waiting).toMatchObject({ baseOffset: 1 });

  await cluster.stopNode(follower);
  await until('it has left', () => partition.inSyncReplicas.length === 2);
  await expect(partition.append(batchOf('c'))).rejects.toMatchObject(code('NOT_ENOUGH_NODES'));
  expect(await partition.append(batchOf('d'), { acks: 1 })).toMatchObject({ baseOffset: 2 });

  // The Producer waits for the replica to return.
  const node = cluster.node(partition.leader);
  const producer = new Producer({ node }, cluster.runtime);
  onTestFinished(() => producer.close());
  const sent = producer.send({ topic: 'events', value: 'e' });
  await until('it was refused', () => node.figures().refusedRequests.has('NOT_ENOUGH_NODES'));
  await cluster.startNode(follower);
  expect(await sent).toMatchObject({ offset: 3 });
});

test('offsets can be looked up by timestamp and by epoch', async () => {
  const cluster = await denseCluster(3);
  let partition = await onLeader(cluster);
  const at = (timestamp: number) => {
    const builder = new BatchBuilder();
    builder.append(timestamp, null, 'x');
    return builder.finish();
  };
  await partition.append(Buffer.concat([at(1000), at(2000)]));
  const first = partition.epoch;
  partition = await leadOn(cluster, followerOf(partition));
  await partition.append(at(3000));
  expect(await partition.offsetFor(1500)).toEqual({ offset: 1, timestamp: 2000, epoch: first });
  expect(await partition.offsetFor(2001)).toEqual({ offset: 2, timestamp: 3000, epoch: partition.epoch });
  expect(await partition.offsetFor(3001)).toBeUndefined();
  expect(await partition.endOfEpoch(first)).toEqual({ epoch: first, end: 2 });
  expect(await partition.endOfEpoch(partition.epoch)).toEqual({ epoch: partition.epoch, end: 3 });
  const { views } = await partition.read(2);
  expect(readBatchHeader(Buffer.concat(views), 0)).toMatchObject({ baseOffset: 2, epoch: partition.epoch });
});

test('a handle and its watch survive a reopen of the log, and never reach a new topic of the same name', async () => {
  const cluster = await denseCluster(1);
  const node = cluster.node(1);
  await node.cluster.createTopic('orders');
  const partition = await onLeader(cluster, 'orders');
  const seen = { highWatermark: 0, start: 0, isDeleted: false };
  onTestFinished(
    partition.watch(() => {
      const { highWatermark, start, isDeleted } = partition;
      Object.assign(seen, { highWatermark, start, isDeleted });
    }),
  );
  await node.cluster.alterTopic('orders', { flush: 'async' });
  await until('the log has the setting', () => node.status().partitions.some(({ flush }) => flush === 'async'));
  expect(await onLeader(cluster, 'orders')).toBe(partition);
  await partition.append(batchOf('a', 'b'));
  expect(await partition.deleteBefore(1)).toBe(1);
  await until('the watch has seen both', () => seen.highWatermark === 2 && seen.start === 1);

  const polled = expect(partition.read(2, { maxWaitMs: 60_000 })).rejects.toMatchObject(code('UNKNOWN_TOPIC'));
  await node.cluster.deleteTopic('orders');
  await polled;
  await until('the watch has seen the deletion', () => seen.isDeleted);
  await node.cluster.createTopic('orders');
  await expect(partition.append(batchOf('c'))).rejects.toMatchObject(code('UNKNOWN_TOPIC'));
  expect(await readAll(await onLeader(cluster, 'orders'))).toEqual([]);
});

test('a long poll ends when the node closes', async () => {
  const cluster = await denseCluster(1);
  const partition = await onLeader(cluster);
  const polled = expect(partition.read(0, { maxWaitMs: 60_000 })).rejects.toMatchObject(code('CLOSED'));
  await cluster.stopNode(1);
  await polled;
  await expect(partition.append(batchOf('a'))).rejects.toMatchObject(code('CLOSED'));
});
