import { describe, expect, test } from 'vitest';
import { Prng } from '../../../harness/prng.js';
import { BatchBuilder, decodeRead, type Partition, readBatchHeader, stampLogAppendTime } from '../../../src/main.js';
import { completeBatch } from '../../../src/record/batch-header.js';
import { codecFor } from '../../../src/record/codecs.js';
import { COMPRESSIONS, type Compression } from '../../../src/record/types.js';
import { FrameType } from '../../../src/rpc/protocol.js';
import { SEVERAL_FRAMES, VALUES } from '../../record/framed-batches.js';
import { eventually, simulateCluster, startCluster, until } from '../harness.js';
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

/** Pads the text so that its batch is too large to be compressed inline. */
const long = (text: string, length = 8000): string => text.padEnd(length);

function batchOf(compression: Compression, ...values: (string | Buffer)[]): Buffer {
  const builder = new BatchBuilder();
  for (const [i, value] of values.entries()) builder.append(1000 + i, `k${i}`, value, [{ key: 'h', value: null }]);
  return withCodec(builder.finish(), compression);
}

function withCodec(plain: Buffer, compression: Compression): Buffer {
  const batch = Buffer.concat([plain.subarray(0, 61), codecFor(compression).compressSync(plain.subarray(61))]);
  batch[22] |= COMPRESSIONS.indexOf(compression);
  return completeBatch(batch);
}

async function storedCodecs(partition: Partition): Promise<Compression[]> {
  const bytes = Buffer.concat((await partition.read(0, { maxBytes: 2 ** 26 })).views);
  const codecs: Compression[] = [];
  for (let at = 0; at < bytes.length; at += readBatchHeader(bytes, at).size)
    codecs.push(COMPRESSIONS[readBatchHeader(bytes, at).codec]);
  return codecs;
}

/** Starts a cluster in which the compression of large batches stalls until `release` is called. */
async function stalledCluster(size: number, partitions = 1) {
  let release: () => void;
  const released = new Promise<void>((resolve) => (release = resolve));
  const seen = { compressing: 0 };
  const stalled = (name: Compression) => ({
    ...codecFor(name),
    decompress: async (packed, limits) => codecFor(name).decompressSync(packed, limits),
    compress: async (plain) => {
      seen.compressing++;
      await released;
      return codecFor(name).compressSync(plain);
    },
  });
  const topics = [{ name: 'events', partitions, offsets: 'dense', compression: 'lz4' }, { name: 'plain' }];
  const cluster = await simulateCluster(size, { topics }, () => ({ codecFor: stalled }));
  return { cluster, partition: await onLeader(cluster), release, seen };
}

test.each(COMPRESSIONS)('a topic with compression %s converts every codec to its own', async (compression) => {
  const partition = await onLeader(await denseCluster(1, { compression }));
  const given = COMPRESSIONS.map((codec) => batchOf(codec, long(codec), 'second'));
  await Promise.all([...given, Buffer.concat(given)].map((batches) => partition.append(batches)));
  expect(await storedCodecs(partition)).toEqual(Array(10).fill(compression));
  const records = await decodeRead(await partition.read(0));
  expect(
    records.map(({ key, value, timestamp, headers }) => [`${key}`, `${value}`, timestamp, headers.length]),
  ).toEqual(
    [...COMPRESSIONS, ...COMPRESSIONS].flatMap((codec) => [
      ['k0', long(codec), 1000, 1],
      ['k1', 'second', 1001, 1],
    ]),
  );
});

test('forwarded appends are compressed, and a frame may be reused at once', async () => {
  const cluster = await denseCluster(3, { compression: 'zstd' });
  const partition = await onLeader(cluster);
  const follower = cluster.node(followerOf(partition)).partition('events', 0, { forward: true });
  await until('the follower knows the leader', () => follower.leader === partition.leader);
  await Promise.all(['a', 'b', 'c'].map((text) => follower.append(batchOf('none', long(text, 200_000)))));
  const batch = batchOf('none', long('d'));
  const appending = partition.append(batch);
  batch.fill(0);
  await appending;
  expect(await readAll(partition)).toEqual(['0:a', '1:b', '2:c', '3:d']);
  expect(await storedCodecs(partition)).toEqual(Array(4).fill('zstd'));
});

test('log append time is kept, and a wrong max timestamp is corrected', async () => {
  // A lookup by timestamp decompresses on a real thread, so this test needs the real clock.
  const topics = [{ name: 'events', offsets: 'dense', compression: 'gzip' }];
  const partition = await onLeader(await startCluster(1, { topics }));
  const [wrong, stamped] = [batchOf('none', 'a', 'b'), batchOf('none', 'c')];
  wrong.writeBigInt64BE(-1n, 35);
  stampLogAppendTime(stamped, 5000);
  await partition.append(Buffer.concat([completeBatch(wrong), stamped]));
  expect(await partition.offsetFor(1001)).toMatchObject({ offset: 1, timestamp: 1001 });
  expect(await partition.offsetFor(1002)).toMatchObject({ offset: 2, timestamp: 5000 });
});

describe('while a batch is being compressed', () => {
  test('later writes wait for the batch: retries, conditional appends, batches in the right codec, and markers', async () => {
    const { partition, release } = await stalledCluster(1);
    const first = transactional(7, 0, long('a'));
    const writes = [
      partition.append(first),
      partition.append(transactional(7, 1, 'b')),
      partition.append(first),
      partition.append(batchOf('lz4', 'c'), { expectedOffset: 2 }),
      partition.append(batchOf('none', 'late'), { expectedOffset: 2 }),
      partition.append(transactional(7, 5, 'gap')),
      partition.endTransaction(marker(7, 'commit')),
    ].map((write) => write.then(({ baseOffset }) => baseOffset).catch((error) => error.code));
    release();
    expect(await Promise.all(writes)).toEqual([0, 1, 0, 2, 'OFFSET_TAKEN', 'OUT_OF_ORDER_SEQUENCE', 3]);
    expect(await readAll(partition, { isolation: 'read_committed' })).toEqual(['0:a', '1:b', '2:c']);
    expect(await storedCodecs(partition)).toEqual(['lz4', 'lz4', 'lz4', 'none']);
  });

  test('a transaction counts as closed while its marker is queued', async () => {
    const { partition, release } = await stalledCluster(1);
    await partition.append(transactional(7, 0, 'a'));
    const writes = [partition.append(batchOf('none', long('b')))];
    expect(partition.producer(7)).toMatchObject({ transactionStart: 0 });
    writes.push(partition.endTransaction(marker(7, 'abort', { coordinatorEpoch: 3 })));
    writes.push(partition.endTransaction(marker(8, 'abort', { coordinatorEpoch: 4 })));
    const expected = [3, 4].map((coordinatorEpoch) => ({ transactionStart: -1, coordinatorEpoch }));
    expect([partition.producer(7), partition.producer(8)]).toMatchObject(expected);
    release();
    await Promise.all(writes);
    expect([partition.producer(7), partition.producer(8)]).toMatchObject(expected);
  });

  test('a change of leader refuses the batch, even if the node leads again by then', async () => {
    const { cluster, partition, release, seen } = await stalledCluster(3);
    const { leader } = partition;
    const batch = produced(7, 0, [long('a')]);
    const refused = expect(partition.append(batch)).rejects.toMatchObject(code('NOT_LEADER'));
    await until('it is being compressed', () => seen.compressing === 1);
    await (await leadOn(cluster, followerOf(partition))).append(batchOf('none', 'b'));
    await leadOn(cluster, leader);
    release();
    await refused;
    await partition.append(batch);
    expect(await readAll(partition)).toEqual(['0:b', '1:a']);
  });

  test('the append can still time out', async () => {
    const { partition, release } = await stalledCluster(1);
    const appending = partition.append(batchOf('none', long('a')), { timeoutMs: 100 });
    await expect(appending).rejects.toMatchObject(code('OUTCOME_UNKNOWN'));
    release();
  });

  test('producers are throttled and then refused, and other topics are unaffected', async () => {
    const { cluster, partition, release, seen } = await stalledCluster(1, 3);
    const batch = batchOf('none', long('a', 1_000_000));
    const others = [await onLeader(cluster, 'events', 1), await onLeader(cluster, 'events', 2)];
    const writes = others.map((other) => other.append(batch));
    while (!partition.throttled) writes.push(partition.append(batch));
    expect(writes).toHaveLength(2 + 5);
    const writable = partition.whenWritable();
    while (writes.length < 135) writes.push(partition.append(batch));
    await expect(partition.append(batch)).rejects.toMatchObject(code('OVERLOADED'));
    await (await onLeader(cluster, 'plain')).append(batch);
    expect(seen.compressing).toBe(2);
    release();
    await Promise.all([...writes, writable]);
    expect(partition.throttled).toBe(false);
  });
});

describe('limits', () => {
  test('invalid batches are refused as on any topic', async () => {
    const partition = await onLeader(await denseCluster(1, { compression: 'zstd', cleanup: 'compact' }));
    const [corrupt, short] = [batchOf('none', 'value'), batchOf('none', 'value')];
    corrupt[corrupt.length - 6] ^= 1;
    const refusals = [
      [corrupt, 'CORRUPT_BATCH'],
      [Buffer.concat([batchOf('none', 'a'), Buffer.alloc(9)]), 'CORRUPT_BATCH'],
      [completeBatch(short.subarray(0, -1)), 'INVALID_BATCH'],
      [produced(7, 0, ['no key']), 'INVALID_BATCH'],
      [batchOf('none', long('compresses well', 2 ** 20)), 'BATCH_TOO_LARGE'],
    ] as const;
    for (const [batch, expected] of refusals)
      await expect(partition.append(batch)).rejects.toMatchObject(code(expected));
    expect(await readAll(partition)).toEqual([]);
  });

  test('a batch that outgrows maxBatchBytes when it is decompressed is refused, unless it is a retry', async () => {
    const cluster = await denseCluster(1, { maxBatchBytes: 2048 });
    const partition = await onLeader(cluster);
    const [first, second] = [0, 1].map((sequence) => withCodec(produced(7, sequence, [long('a')]), 'gzip'));
    await partition.append(first);
    await cluster.node(1).cluster.alterTopic('events', { compression: 'none' });
    expect(await partition.append(first)).toMatchObject({ baseOffset: 0 });
    await expect(partition.append(second)).rejects.toThrow(/topic's compression \(none\).* limit is 2048/);
  });

  test('a batch is stored unchanged if compression would make it too large or unreadable', async () => {
    const cluster = await denseCluster(1, { compression: 'zstd', maxBatchBytes: 2048 });
    const partition = await onLeader(cluster);
    const random = new Prng(1);
    const noise = batchOf('none', Buffer.from(Array.from({ length: 1970 }, () => random.below(256))));
    await cluster.node(1).cluster.alterTopic('events', { maxBatchBytes: noise.length });
    await partition.append(noise);
    await cluster.node(1).cluster.alterTopic('events', { maxBatchBytes: 20 * 2 ** 20 });
    await partition.append(batchOf('none', Buffer.alloc(9 * 2 ** 20)));
    expect(await storedCodecs(partition)).toEqual(['none', 'none']);
  });

  test('with acks 0, a refusal after compression closes the connection', async () => {
    const cluster = await denseCluster(1, { compression: 'zstd' });
    await (await onLeader(cluster)).append(produced(7, 0, ['a']));
    const { connection } = await cluster.client(1);
    const closed = new Promise((resolve) => (connection.onClose = resolve));
    const batch = produced(7, 5, ['gap']);
    connection.send(FrameType.Produce, [0, 1000, [['events', 0, batch.length]]], [batch]);
    await closed;
  });
});

test('batches of several frames are stored as they are only from feature level 13', async () => {
  const topics = [{ name: 'events' }, { name: 'packed', compression: 'lz4' }];
  const cluster = await simulateCluster(1, { topics, featureLevel: 12 });
  const append = async (topic: string, batch: Buffer) => cluster.node(1).partition(topic, 0).append(batch);
  const batches = Object.values(SEVERAL_FRAMES).map((batch) => batch());
  await eventually(() => append('events', batchOf('zstd', 'single')));
  await append('events', batchOf('snappy', 'single'));
  for (const batch of batches) {
    const refusal = { code: 'UNSUPPORTED_CODEC', message: expect.stringContaining('needs feature level 13') };
    await expect(append('events', Buffer.concat([batchOf('zstd', 'before'), batch]))).rejects.toMatchObject(refusal);
    await append('packed', batch);
  }

  await cluster.admin().raiseFeatureLevel();
  await until('the level has risen', () => cluster.node(1).cluster.commonLevel > 12);
  for (const batch of batches) await append('events', batch);
  const records = await decodeRead(await cluster.node(1).partition('events', 0).read(0));
  expect(records.map(({ value }) => `${value}`)).toEqual(['single', 'single', ...batches.flatMap(() => VALUES)]);
});

test("new topics get the cluster's defaults, which survive a restart", async () => {
  const cluster = await denseCluster(1);
  const admin = cluster.admin();
  await admin.alterTopicDefaults({ compression: 'zstd', retentionMs: 5000, segmentMs: 1000, flush: 'async' });
  await admin.alterTopicDefaults({ flush: null });
  await cluster.stopAll();
  const { cluster: own } = await cluster.startNode(1);
  await admin.createTopic('new', { retentionMs: -1 });
  await admin.createTopic('state', { machine: 'counter' });
  expect((await admin.describeTopics(['new', 'state'])).map(({ settings }) => settings)).toEqual([
    { compression: 'zstd', retentionMs: -1, segmentMs: 1000 },
    { machine: 'counter' },
  ]);
  expect(own.view.topic('events').settings.compression).toBe('producer');
  await expect(admin.createTopic('conflict', { segmentJitterMs: 2000 })).rejects.toThrow(/segmentJitterMs/);
  for (const wrong of [{ machine: 'counter' }, { retention: null }, { compression: 'zip' }, { segmentJitterMs: 2000 }])
    await expect(admin.alterTopicDefaults(wrong)).rejects.toMatchObject(code('INVALID_ARGUMENT'));
});
