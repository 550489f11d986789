import { describe, expect, it, onTestFinished, vi } from 'vitest';
import type { Consumer } from '../../../src/client/consumer/consumer.js';
import { BatchBuilder } from '../../../src/record/batch-builder.js';
import { encodeControlBatch } from '../../../src/record/control-batch.js';
import { baseOffsetAt } from '../../../src/record/record-batch.js';
import type { Compression, Record } from '../../../src/record/types.js';
import { VarveError } from '../../../src/errors/errors.js';
import { FrameType } from '../../../src/rpc/protocol.js';
import { consumerOf } from '../clients.js';
import { type FakeCluster, FakePartition, type FakeRequest, simulateFake, startFake } from '../fake-cluster.js';
import { turns } from '../scripted-transport.js';

const consumer = (cluster: FakeCluster, options = {}) =>
  consumerOf(cluster, { topic: 't', partition: 0, maxWaitMs: 20, ...options });

async function append(
  partition: FakePartition,
  values: readonly string[],
  compression: Compression = 'none',
): Promise<void> {
  const builder = new BatchBuilder();
  for (const value of values) builder.append(1000, null, value);
  partition.append(await builder.finishCompressed(compression));
}

function appendControl(partition: FakePartition): void {
  partition.append(encodeControlBatch(1000, Buffer.from('leader'), 0, partition.epoch, 1000));
}

const values = (records: readonly Record[]): string[] => records.map(({ value }) => String(value));
const offsets = (records: readonly Record[]): number[] => records.map(({ offset }) => offset);

/** Answers the next fetch with the correct response as modified by `change`. */
function tamper(cluster: FakeCluster, change: (header: unknown[], body: Buffer) => [unknown[], Buffer]): void {
  cluster.intercept = (request: FakeRequest) => {
    if (request.type !== FrameType.Fetch) return false;
    cluster.intercept = undefined;
    const { connection, correlationId } = request;
    const partition = cluster.partition();
    const body = Buffer.concat(partition.batches);
    const [header, bytes] = change([partition.end, partition.start, partition.end], body);
    connection.reply(FrameType.FetchReply, correlationId, header, [bytes]);
    return true;
  };
}

describe('poll', () => {
  it('returns records in order from the earliest offset, and an empty array at the end', async () => {
    const cluster = await startFake();
    await append(cluster.partition(), ['a', 'b']);
    await append(cluster.partition(), ['c']);
    const c = consumer(cluster);
    expect(c.position).toBeUndefined();
    const records = await c.poll();
    expect(records).toStrictEqual(
      ['a', 'b', 'c'].map((value, offset) => ({
        topic: 't',
        partition: 0,
        offset,
        epoch: 1,
        timestamp: 1000,
        key: null,
        value: Buffer.from(value),
        headers: [],
      })),
    );
    expect(c.position).toBe(3);
    expect(await c.poll()).toEqual([]);
    expect(c.position).toBe(3);
  });

  it.each(['none', 'gzip', 'snappy', 'lz4', 'zstd'] as const)(
    'reads %s, beginning inside a batch',
    async (compression) => {
      const cluster = await startFake();
      await append(
        cluster.partition(),
        ['a', 'b', 'c', 'd'].map((value) => value.repeat(200)),
        compression,
      );
      const c = consumer(cluster, { from: 2 });
      const records = await c.poll();
      expect(offsets(records)).toEqual([2, 3]);
      expect(values(records)).toEqual(['c'.repeat(200), 'd'.repeat(200)]);
    },
  );

  it('from "latest" returns only records that are produced later', async () => {
    const cluster = await startFake();
    await append(cluster.partition(), ['old']);
    const c = consumer(cluster, { from: 'latest', maxWaitMs: 60_000 });
    const polled = c.poll();
    while (cluster.count(FrameType.Fetch) === 0) await turns();
    await append(cluster.partition(), ['new']);
    expect(values(await polled)).toEqual(['new']);
  });

  it('skips control batches at the start, in the middle and at the end', async () => {
    const cluster = await startFake();
    const partition = cluster.partition();
    appendControl(partition);
    await append(partition, ['a']);
    appendControl(partition);
    await append(partition, ['b']);
    appendControl(partition);
    const c = consumer(cluster);
    const records = await c.poll();
    expect([offsets(records), values(records), c.position]).toEqual([[1, 3], ['a', 'b'], 5]);
    appendControl(partition);
    expect(await c.poll()).toEqual([]);
    expect(c.position).toBe(6);
  });

  it('respects maxBytes, and prefetches while the caller processes a response', async () => {
    const cluster = await startFake();
    for (let n = 0; n < 4; n++) await append(cluster.partition(), [`${n}`.repeat(1000)]);
    const c = consumer(cluster, { maxBytes: 1100 });
    expect(offsets(await c.poll())).toEqual([0]);
    while (cluster.count(FrameType.Fetch) < 2) await turns();
    expect(offsets(await c.poll())).toEqual([1]);
    c.seek(0);
    expect(offsets(await c.poll())).toEqual([0]);
    expect(offsets(await c.poll())).toEqual([1]);
  });

  it('a second poll while one is running is refused', async () => {
    const cluster = await startFake();
    const c = consumer(cluster);
    const first = c.poll();
    await expect(c.poll()).rejects.toMatchObject({ code: 'INVALID_ARGUMENT' });
    expect(await first).toEqual([]);
  });

  it('returns nothing from the old position if seek is called meanwhile', async () => {
    const cluster = await startFake();
    await append(cluster.partition(), ['a', 'b', 'c']);
    const c = consumer(cluster);
    const polled = c.poll();
    c.seek(2);
    expect(offsets(await polled)).toEqual([]);
    expect(offsets(await c.poll())).toEqual([2]);
  });
});

describe('seek', () => {
  it('moves to the first record at a timestamp, or to the log end if all records are older', async () => {
    const cluster = await startFake();
    const partition = cluster.partition();
    await append(partition, ['a', 'b']);
    cluster.intercept = ({ type, connection, correlationId, header }) => {
      const time = header[2] as number;
      if (type !== FrameType.ListOffsets || time < 0) return false;
      connection.reply(FrameType.ListOffsetsReply, correlationId, time > 1000 ? [-1, -1] : [1, 1000]);
      return true;
    };
    const c = consumer(cluster, { from: { time: 500 } });
    expect(values(await c.poll())).toEqual(['b']);
    c.seek({ time: 2000 });
    expect(await c.poll()).toEqual([]);
    expect(c.position).toBe(2);
  });

  it('goes to the first record of a leader epoch', async () => {
    const cluster = await startFake(2);
    const partition = cluster.partition();
    await append(partition, ['a', 'b']);
    partition.moveTo(2);
    await append(partition, ['c']);
    const c = consumer(cluster, { from: { epoch: 2 } });
    expect(await c.poll()).toMatchObject([{ offset: 2, epoch: 2 }]);
  });

  it('refuses unassigned partitions and invalid targets', async () => {
    const c = consumer(await startFake());
    for (const target of [-1, 0.5, 'first', null, { time: 'now' }, { epoch: -1 }, { offset: 1 }, {}]) {
      expect(() => c.seek(target as number), JSON.stringify(target)).toThrow(
        expect.objectContaining({ code: 'INVALID_ARGUMENT' }),
      );
    }
    expect(() => c.seek(0, { topic: 't', partition: 1 })).toThrow(
      expect.objectContaining({ code: 'INVALID_ARGUMENT' }),
    );
  });
});

describe('several partitions', () => {
  it('are all read by default, each in order, and none starves the others', async () => {
    const cluster = await startFake(1, { t: 3 });
    for (const partition of [0, 2]) {
      for (let n = 0; n < 3; n++) await append(cluster.partition('t', partition), [`${partition}:${n}`]);
    }
    const c = consumerOf(cluster, { topic: 't', maxBytes: 1, maxWaitMs: 60_000 });
    const seen: string[] = [];
    while (seen.length < 6) seen.push(...values(await c.poll()));
    for (const partition of [0, 2]) {
      expect(seen.filter((value) => value.startsWith(`${partition}:`))).toEqual(
        [0, 1, 2].map((n) => `${partition}:${n}`),
      );
    }
    const late = c.poll();
    await append(cluster.partition('t', 1), ['1:0']);
    expect(await late).toMatchObject([{ topic: 't', partition: 1, offset: 0 }]);
    expect(c.positions.map(({ offset }) => offset)).toEqual([3, 1, 3]);
  });

  it('that are added while the topic is read are read from their start', async () => {
    const cluster = await startFake(1, { t: 1 });
    const c = consumerOf(cluster, { topic: 't', from: 'latest', maxWaitMs: 50 });
    expect(await c.poll()).toEqual([]);
    const added = new FakePartition();
    await append(added, ['a']);
    cluster.topics.get('t')!.push(added);
    const now = performance.now.bind(performance);
    const later = vi.spyOn(performance, 'now').mockImplementation(() => now() + 5000);
    onTestFinished(() => later.mockRestore());
    let records = await c.poll();
    while (records.length === 0) records = await c.poll();
    expect(records).toMatchObject([{ partition: 1, offset: 0 }]);
  });

  it('a poll that finds nothing in any of them gives an empty array', async () => {
    const cluster = await startFake(1, { t: 3 });
    const c = consumerOf(cluster, { topic: 't', maxWaitMs: 20 });
    expect(await c.poll()).toEqual([]);
  });

  it('can be assigned and unassigned; the remaining ones keep their positions', async () => {
    const cluster = await startFake(1, { t: 2, u: 1 });
    const c = consumerOf(cluster, { maxWaitMs: 20 });
    await expect(c.poll()).rejects.toMatchObject({ code: 'INVALID_ARGUMENT' });
    const [t0, t1, u0] = [['t', 0] as const, ['t', 1] as const, ['u', 0] as const].map(([topic, partition]) => {
      return { topic, partition };
    });
    for (const { topic, partition } of [t0!, t1!, u0!]) await append(cluster.partition(topic, partition), ['a']);
    c.assign([t0!, t1!]);
    const first = [...(await c.poll()), ...(await c.poll())];
    expect(first.map(({ partition }) => partition).sort()).toEqual([0, 1]);
    c.assign([t1!, u0!]);
    expect(await c.poll()).toMatchObject([{ topic: 'u', offset: 0 }]);
    expect(await c.poll()).toEqual([]);
    expect(c.assignment).toEqual([t1, u0]);
  });
});

describe('iteration', () => {
  it('resumes after the last record when the loop is left and restarted', async () => {
    const cluster = await startFake();
    await append(cluster.partition(), ['a', 'b', 'c']);
    const c = consumer(cluster);
    for await (const { value } of c) {
      expect(String(value)).toBe('a');
      break;
    }
    expect(c.position).toBe(1);
    expect(values(await c.poll())).toEqual(['b', 'c']);
  });

  it('moves to the new position at once when seek is called in the loop', async () => {
    const cluster = await startFake();
    await append(cluster.partition(), ['a', 'b', 'c']);
    const c = consumer(cluster);
    const seen: string[] = [];
    for await (const { value } of c) {
      if (seen.push(String(value)) === 1) c.seek(2);
      if (seen.length === 2) break;
    }
    expect(seen).toEqual(['a', 'c']);
  });

  it('resolves calls that were not awaited in order, and yields nothing after return()', async () => {
    const cluster = await startFake();
    await append(cluster.partition(), ['a', 'b', 'c', 'd', 'e']);
    const c = consumer(cluster);
    const records = c[Symbol.asyncIterator]();
    const first = await Promise.all([records.next(), records.next()]);
    const later = await Promise.all([records.next(), records.return(), records.next()]);
    expect([...first, ...later].map(({ value }) => value?.offset)).toEqual([0, 1, 2, undefined, undefined]);
    expect(values(await c.poll())).toEqual(['d', 'e']);
  });

  it('yields records until the consumer is closed', async () => {
    const cluster = await startFake();
    for (let n = 0; n < 5; n++) await append(cluster.partition(), [`${n}`]);
    const c = consumer(cluster, { maxWaitMs: 60_000 });
    const seen: string[] = [];
    for await (const { value } of c) {
      seen.push(String(value));
      if (seen.length === 5) await append(cluster.partition(), ['last']);
      if (seen.length === 6) await c.close();
    }
    expect(seen).toEqual(['0', '1', '2', '3', '4', 'last']);
  });

  it('ends when the consumer is closed while it waits', async () => {
    const cluster = await startFake();
    const c = consumer(cluster, { maxWaitMs: 60_000 });
    const ended = (async () => {
      for await (const _ of c) throw new Error('there are no records');
    })();
    while (cluster.count(FrameType.Fetch) === 0) await turns();
    await c.close();
    await ended;
    const other = consumer(cluster, { maxWaitMs: 60_000 });
    const polled = expect(other.poll()).rejects.toMatchObject({ code: 'CLOSED' });
    while (cluster.count(FrameType.Fetch) === 1) await turns();
    await other.close();
    await polled;
    await expect(c.poll()).rejects.toMatchObject({ code: 'CLOSED' });
  });
});

describe('fetchBatches', () => {
  it('gives whole batches as they are stored, control batches included', async () => {
    const cluster = await startFake();
    const partition = cluster.partition();
    await append(partition, ['a', 'b'], 'lz4');
    appendControl(partition);
    const c = consumer(cluster, { from: 1 });
    const { batches, ...rest } = await c.fetchBatches();
    expect(rest).toEqual({ topic: 't', partition: 0, nextOffset: 3, highWatermark: 3, logStart: 0 });
    expect(Buffer.concat(batches as Buffer[])).toEqual(Buffer.concat(partition.batches));
    expect(c.position).toBe(3);
  });
});

describe('a change of leader', () => {
  it('only delays the consumer', async () => {
    const cluster = await startFake(3);
    await append(cluster.partition(), ['a']);
    const c = consumer(cluster);
    expect(values(await c.poll())).toEqual(['a']);
    cluster.partition().moveTo(2);
    await append(cluster.partition(), ['b']);
    expect(values(await c.poll())).toEqual(['b']);
    cluster.partition().moveTo(3);
    await cluster.kill(2);
    await append(cluster.partition(), ['c']);
    expect(values(await c.poll())).toEqual(['c']);
  });

  it('only delays the consumer, also when the old leader says that it is closing', async () => {
    const cluster = await startFake(2);
    const c = consumer(cluster);
    cluster.intercept = ({ type, node, connection, correlationId }) => {
      if (type !== FrameType.Fetch || node.id !== 1) return false;
      connection.replyError(correlationId, new VarveError('CLOSED', 'this node is closing'));
      cluster.partition().moveTo(2);
      return true;
    };
    await append(cluster.partition(), ['a']);
    expect(values(await c.poll())).toEqual(['a']);
  });

  it('is detected when the old leader stops responding', async () => {
    const cluster = await simulateFake(2);
    await append(cluster.partition(), ['a']);
    const c = consumer(cluster);
    await c.poll();
    cluster.intercept = ({ node }) => node.id === 1;
    cluster.partition().moveTo(2);
    await append(cluster.partition(), ['b']);
    expect(values(await c.poll())).toEqual(['b']);
  });

  it('that never completes makes poll fail with TIMEOUT, and a later poll resumes', async () => {
    const cluster = await simulateFake(1);
    await append(cluster.partition(), ['a']);
    cluster.partition().moveTo(0);
    const c = consumer(cluster, { requestTimeoutMs: 200 });
    await expect(c.poll()).rejects.toMatchObject({ code: 'TIMEOUT' });
    cluster.partition().moveTo(1);
    expect(values(await c.poll())).toEqual(['a']);
  });
});

describe('a missing offset', () => {
  it('below the log start is OFFSET_OUT_OF_RANGE, and the position stays until seek', async () => {
    const cluster = await startFake();
    const partition = cluster.partition();
    await append(partition, ['a']);
    await append(partition, ['b']);
    partition.batches.shift();
    partition.start = 1;
    const c = consumer(cluster, { from: 0 });
    for (let n = 0; n < 2; n++) {
      await expect(c.poll()).rejects.toMatchObject({
        code: 'OFFSET_OUT_OF_RANGE',
        message: expect.stringContaining('1 to 2'),
      });
    }
    expect(c.position).toBe(0);
    c.seek('earliest');
    expect(values(await c.poll())).toEqual(['b']);
  });

  it('beyond the log end that was never delivered is OFFSET_OUT_OF_RANGE', async () => {
    const cluster = await startFake();
    await expect(consumer(cluster, { from: 5 }).poll()).rejects.toMatchObject({ code: 'OFFSET_OUT_OF_RANGE' });
  });

  it('beyond the log end that was delivered before is LOG_TRUNCATED, and is never skipped', async () => {
    const cluster = await startFake(2);
    const partition = cluster.partition();
    await append(partition, ['a']);
    await append(partition, ['b']);
    const c = consumer(cluster);
    expect(offsets(await c.poll())).toEqual([0, 1]);
    partition.truncate(1);
    partition.moveTo(2);
    await expect(c.poll()).rejects.toMatchObject({
      code: 'LOG_TRUNCATED',
      message: expect.stringContaining('ends at offset 1'),
    });
    expect(c.position).toBe(2);
    c.seek(1);
    await append(partition, ['B']);
    expect(values(await c.poll())).toEqual(['B']);
  });

  it('whose record was replaced by another is LOG_TRUNCATED too', async () => {
    const cluster = await startFake(2);
    const partition = cluster.partition();
    await append(partition, ['a']);
    await append(partition, ['b']);
    const c = consumer(cluster);
    expect(offsets(await c.poll())).toEqual([0, 1]);
    const [position] = c.positions;
    partition.truncate(1);
    partition.moveTo(2);
    for (const value of ['B', 'C', 'D']) await append(partition, [value]);
    const truncated = { code: 'LOG_TRUNCATED', message: expect.stringContaining('diverges at offset 1') };
    for (let n = 0; n < 2; n++) await expect(c.poll()).rejects.toMatchObject(truncated);
    await expect(consumer(cluster, { from: position! }).poll()).rejects.toMatchObject(truncated);
    c.seek(1);
    expect(values(await c.poll())).toEqual(['B', 'C', 'D']);
  });

  it('reported by a deposed leader is checked with the current leader', async () => {
    const cluster = await startFake(2);
    await append(cluster.partition(), ['a']);
    const c = consumer(cluster);
    await c.poll();
    cluster.intercept = ({ type, node, connection, correlationId }) => {
      if (type !== FrameType.Fetch || node.id !== 1) return false;
      connection.replyError(correlationId, new VarveError('OFFSET_OUT_OF_RANGE', 'I am behind'));
      return true;
    };
    cluster.partition().moveTo(2);
    await append(cluster.partition(), ['b']);
    expect(values(await c.poll())).toEqual(['b']);
  });
});

describe('an invalid response is an error, and none of its records are delivered', () => {
  async function tampered(change: (header: unknown[], body: Buffer) => [unknown[], Buffer]): Promise<Consumer> {
    const cluster = await startFake();
    await append(cluster.partition(), ['a']);
    await append(cluster.partition(), ['b']);
    tamper(cluster, change);
    return consumer(cluster, { from: 0 });
  }

  it.each<[string, string, (header: unknown[], body: Buffer) => [unknown[], Buffer]]>([
    [
      'a flipped bit in a record',
      'CORRUPT_BATCH',
      (header, body) => {
        body[body.length - 3]! ^= 1;
        return [header, body];
      },
    ],
    ['a batch cut short', 'CORRUPT_BATCH', (header, body) => [header, body.subarray(0, body.length - 1)]],
    ['a batch left out', 'PROTOCOL_ERROR', (header, body) => [header, body.subarray(body.length / 2)]],
    ['a batch sent twice', 'PROTOCOL_ERROR', (header, body) => [header, Buffer.concat([body, body])]],
    ['a next offset that skips', 'PROTOCOL_ERROR', ([hw, start], body) => [[hw, start, 3], body]],
    ['a next offset that skips where nothing was sent', 'PROTOCOL_ERROR', (header) => [header, Buffer.alloc(0)]],
    ['a header without offsets', 'PROTOCOL_ERROR', (_, body) => [['x'], body]],
  ])('%s', async (_, code, change) => {
    const c = await tampered(change);
    await expect(c.poll()).rejects.toMatchObject({ code, message: expect.stringContaining('t-0') });
    expect(c.position).toBe(0);
    const records = await c.poll();
    expect(values(records)).toEqual(['a', 'b']);
  });

  it('a response is split at batch boundaries', async () => {
    const cluster = await startFake();
    await append(cluster.partition(), ['a']);
    await append(cluster.partition(), ['b']);
    const { batches } = await consumer(cluster).fetchBatches();
    expect(batches.map((batch) => baseOffsetAt(batch, 0))).toEqual([0, 1]);
  });
});
