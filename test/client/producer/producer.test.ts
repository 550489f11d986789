import { createServer, type Server } from 'node:net';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { partitionOfKey } from '../../../src/client/producer/partitioner.js';
import { Producer } from '../../../src/client/producer/producer.js';
import { VarveError } from '../../../src/errors/errors.js';
import { decodeBatch } from '../../../src/record/decode.js';
import { FrameType } from '../../../src/rpc/protocol.js';
import { sleep } from '../../cluster/harness.js';
import { adminOf, closing, producerOf } from '../clients.js';
import { type FakeCluster, FakePartition, type FakeRequest, simulateFake, startFake } from '../fake-cluster.js';
import { turns } from '../scripted-transport.js';

function fakeIntervals() {
  vi.useFakeTimers({ toFake: ['setInterval', 'clearInterval'] });
  onTestFinished(() => void vi.useRealTimers());
}

function valuesOf(partition: FakePartition): string[] {
  return partition.batches.flatMap((batch) => decodeBatch(batch).map(({ value }) => String(value)));
}

/** Intercepts the next produce request, and resolves with it. */
function holdNextProduce(cluster: FakeCluster): Promise<FakeRequest> {
  return new Promise((resolve) => {
    cluster.intercept = (request) => {
      if (request.type !== FrameType.Produce) return false;
      cluster.intercept = undefined;
      resolve(request);
      return true;
    };
  });
}

describe('send', () => {
  it('keyless records fill one batch per partition in turn, also when none has to wait', async () => {
    const cluster = await startFake(1, { t: 3 });
    const p = producerOf(cluster, { batchBytes: 1000 });
    await p.send({ topic: 't', value: 'first' });
    const sent = Array.from({ length: 90 }, (_, i) => p.send({ topic: 't', value: `${i}`.padStart(90, '.') }));
    const counts = [0, 0, 0];
    for (const { partition } of await Promise.all(sent)) counts[partition]!++;
    expect(Math.min(...counts)).toBeGreaterThan(20);
    const sizes = cluster.topics.get('t')!.flatMap(({ batches }) => batches.map((batch) => decodeBatch(batch).length));
    // All batches after the first are full: overflow records form no small batches.
    expect(sizes.toSorted((a, b) => a - b)).toEqual([1, ...Array.from({ length: 10 }, () => 9)]);
  });

  it('resolves with topic, partition and offset', async () => {
    const cluster = await startFake(1, { t: 2 });
    const p = producerOf(cluster);
    const results = await Promise.all([
      p.send({
        topic: 't',
        partition: 1,
        key: 'k',
        value: 'a',
        headers: [{ key: 'h', value: Buffer.from('v') }],
        timestamp: 5,
      }),
      p.send({ topic: 't', partition: 1, value: Buffer.from('b') }),
      p.send({ topic: 't', partition: 0 }),
    ]);
    expect(results).toEqual([
      { topic: 't', partition: 1, offset: 0 },
      { topic: 't', partition: 1, offset: 1 },
      { topic: 't', partition: 0, offset: 0 },
    ]);
    const [first, second] = decodeBatch(cluster.partition('t', 1).batches[0]!);
    expect([String(first!.key), String(first!.value), first!.timestamp]).toEqual(['k', 'a', 5]);
    expect(first!.headers).toEqual([{ key: 'h', value: Buffer.from('v') }]);
    expect(second!.key).toBeNull();
    expect(decodeBatch(cluster.partition('t', 0).batches[0]!)[0]!.value).toBeNull();
  });

  it('has settled when flush resolves', async () => {
    const p = producerOf(await startFake());
    await p.send({ topic: 't', value: 'a' });
    const offsets: number[] = [];
    const send = async () => (await p.send({ topic: 't', value: 'b' })).offset;
    void send().then((offset) => offsets.push(offset));
    await p.flush();
    expect(offsets).toEqual([1]);
  });

  it('partitions by key as Kafka does, and keyless records round-robin if configured', async () => {
    const cluster = await startFake(1, { t: 5 });
    const p = producerOf(cluster, { partitioner: 'round-robin' });
    await p.send({ topic: 't', partition: 0, value: 'warm-up' });
    const keyed = await Promise.all(['21', 'foobar', 'abc'].map((key) => p.send({ topic: 't', key })));
    expect(keyed.map(({ partition }) => partition)).toEqual(
      ['21', 'foobar', 'abc'].map((key) => partitionOfKey(key, 5)),
    );
    const plain = await Promise.all([1, 2, 3, 4, 5, 6].map((n) => p.send({ topic: 't', value: String(n) })));
    expect(plain.map(({ partition }) => partition)).toEqual([0, 1, 2, 3, 4, 0]);
  });

  it('fills a batch with keyless records, then moves to the next partition that has a leader', async () => {
    const cluster = await startFake(1, { t: 3 });
    const p = producerOf(cluster, { batchRecords: 2, requestTimeoutMs: 60_000 });
    const partitionsOf = async (count: number): Promise<number[]> => {
      const sent = Array.from({ length: count }, (_, n) => p.send({ topic: 't', value: String(n) }));
      return (await Promise.all(sent)).map(({ partition }) => partition);
    };
    expect(await partitionsOf(7)).toEqual([0, 0, 1, 1, 2, 2, 0]);
    expect(await partitionsOf(1)).toEqual([1]);
    cluster.partition('t', 2).moveTo(0);
    const waiting = p.send({ topic: 't', partition: 2, value: 'waits' });
    // The third metadata request shows that the second was answered, so the producer knows that partition 2 has no leader.
    while (cluster.count(FrameType.Metadata) < 3) await turns();
    expect(await partitionsOf(4)).toEqual([0, 0, 1, 1]);
    cluster.partition('t', 2).moveTo(1);
    expect(await waiting).toMatchObject({ partition: 2 });
  });

  it('discovers partitions that are added to the topic', async () => {
    fakeIntervals();
    const cluster = await startFake(1, { t: 1 });
    const p = producerOf(cluster, { partitioner: 'round-robin' });
    await p.send({ topic: 't', value: 'a' });
    cluster.topics.get('t')!.push(new FakePartition());
    vi.advanceTimersByTime(5000);
    while ((await p.send({ topic: 't', value: 'b' })).partition === 0) await turns();
    expect(valuesOf(cluster.partition('t', 1))).toEqual(['b']);
  });

  it('looks for added partitions of all its topics with one request', async () => {
    fakeIntervals();
    const names = Array.from({ length: 20 }, (_, i) => `t${i}`);
    const cluster = await startFake(1, Object.fromEntries(names.map((name) => [name, 1])));
    const p = producerOf(cluster);
    await Promise.all(names.map((topic) => p.send({ topic, value: 'a' })));
    const known = cluster.count(FrameType.Metadata);
    for (const name of names) cluster.topics.get(name)!.push(new FakePartition());
    vi.advanceTimersByTime(5000);
    // With two partitions, this key maps to partition 1.
    while ((await p.send({ topic: 't19', key: 'key', value: 'b' })).partition === 0) await turns();
    expect(cluster.count(FrameType.Metadata) - known).toBeLessThan(3);
  });

  it('calls a custom partitioner for every record without an explicit partition', async () => {
    const cluster = await startFake(1, { t: 3 });
    const p = producerOf(cluster, { partitioner: ({ value }, partitions) => Number(value) % partitions });
    const sent = [{ value: '4' }, { value: '5', key: 'k' }, { value: '4', partition: 0 }];
    const results = await Promise.all(sent.map((record) => p.send({ topic: 't', ...record })));
    expect(results.map(({ partition }) => partition)).toEqual([1, 2, 0]);
    await expect(p.send({ topic: 't', value: 'x' })).rejects.toMatchObject({ code: 'INVALID_ARGUMENT' });
  });

  it('passes records and their outcomes to interceptors', async () => {
    const cluster = await simulateFake();
    const seen: unknown[] = [];
    const refusal = new Error('no');
    const p = producerOf(cluster, {
      interceptors: [
        { onSend: (record) => ({ ...record, value: `${record.value}!` }) },
        {
          onSend: (record) => {
            if (record.value === 'bad!') throw refusal;
            return record;
          },
          onAcknowledged: ({ value }, error, offset, partition) => seen.push([value, error, offset, partition]),
        },
      ],
    });
    expect(await p.send({ topic: 't', value: 'a' })).toEqual({ topic: 't', partition: 0, offset: 0 });
    await expect(p.send({ topic: 't', value: 'bad' })).rejects.toBe(refusal);
    expect(() => p.enqueue({ topic: 't', value: 'bad' }, () => {})).toThrow(refusal);
    await expect(p.send({ topic: 'nowhere', value: 'b' })).rejects.toMatchObject({ code: 'UNKNOWN_TOPIC' });
    expect(valuesOf(cluster.partition())).toEqual(['a!']);
    expect(seen).toEqual([
      ['a!', null, 0, 0],
      ['b!', expect.objectContaining({ code: 'UNKNOWN_TOPIC' }), -1, -1],
    ]);
  });

  it('sends the records of one event loop turn in one request', async () => {
    const cluster = await startFake(1, { t: 2 });
    const p = producerOf(cluster);
    await Promise.all(
      Array.from({ length: 100 }, (_, n) => p.send({ topic: 't', partition: n % 2, value: String(n) })),
    );
    expect(cluster.count(FrameType.Produce)).toBe(1);
    expect(valuesOf(cluster.partition('t', 1))).toEqual(Array.from({ length: 50 }, (_, n) => String(2 * n + 1)));
  });

  it.each([
    ['an unknown topic', { topic: 'nowhere' }, 'UNKNOWN_TOPIC'],
    ['an impossible topic', { topic: '../etc' }, 'INVALID_TOPIC'],
    ['an unknown partition', { topic: 't', partition: 7 }, 'UNKNOWN_PARTITION'],
    ['an impossible partition', { topic: 't', partition: -1 }, 'INVALID_ARGUMENT'],
    ['an oversized record', { topic: 't', value: Buffer.alloc(4 * 1024 * 1024) }, 'BATCH_TOO_LARGE'],
    ['a value that is no bytes', { topic: 't', value: 7 as unknown as string }, 'INVALID_ARGUMENT'],
    ['no record', null as unknown as { topic: string }, 'INVALID_ARGUMENT'],
  ])('rejects %s with a typed error, before and after the topic is known', async (_, record, code) => {
    const cluster = await simulateFake();
    const p = producerOf(cluster);
    await expect(p.send(record)).rejects.toMatchObject({ name: 'VarveError', code });
    await p.send({ topic: 't', value: 'good' });
    await expect(p.send(record)).rejects.toMatchObject({ name: 'VarveError', code });
    expect(valuesOf(cluster.partition())).toEqual(['good']);
  });

  it('an unknown topic does not affect sends to other topics', async () => {
    const cluster = await simulateFake(2);
    const p = producerOf(cluster);
    await p.send({ topic: 't', value: 'a' });
    await expect(p.send({ topic: 'nowhere', value: 'b' })).rejects.toMatchObject({ code: 'UNKNOWN_TOPIC' });
    cluster.partition().moveTo(2);
    expect(await p.send({ topic: 't', value: 'c' })).toMatchObject({ offset: 1 });
  });

  it.each([
    ['topic', { topic: 'new', partition: 0 }],
    ['partition', { topic: 't', partition: 1 }],
  ])('keeps sending to a new %s although a node with outdated metadata does not know it', async (_, record) => {
    const cluster = await startFake(2, { t: 2, new: 1 });
    const p = producerOf(cluster);
    await p.send(record);
    cluster.intercept = ({ node, connection, type, correlationId, header }) => {
      if (type !== FrameType.Metadata || node.id === 1) return false;
      if ((header[0] as string[]).includes('new')) {
        connection.replyError(correlationId, new VarveError('UNKNOWN_TOPIC', 'there is no topic "new"'));
      } else {
        const nodes = cluster.nodes.map(({ id, listener }) => [id, '127.0.0.1', listener.port]);
        const topics = [['t', 'id-of-t', 'sync', [[1, 1, [1, 2]]]]];
        connection.reply(FrameType.MetadataReply, correlationId, [cluster.clusterId, nodes, topics]);
      }
      return true;
    };
    // Each leader change makes the producer request metadata, from a different node each time.
    for (const leader of [2, 1, 2, 1]) {
      cluster.partition(record.topic, record.partition).moveTo(leader);
      await p.send(record);
    }
  });

  it('waits while the buffer is full, and keeps the order', async () => {
    const cluster = await startFake();
    const p = producerOf(cluster, { batchBytes: 1000, bufferBytes: 2000, maxInFlight: 1 });
    const held = holdNextProduce(cluster);
    const sends = Array.from({ length: 50 }, (_, n) => p.send({ topic: 't', value: `${n}:${'x'.repeat(300)}` }));
    const request = await held;
    await turns();
    expect(p.bufferedBytes).toBeLessThan(3000);
    request.proceed();
    const results = await Promise.all(sends);
    expect(results.map(({ offset }) => offset)).toEqual(results.map((_, n) => n));
    expect(valuesOf(cluster.partition()).map((value) => Number.parseInt(value, 10))).toEqual(results.map((_, n) => n));
  });
});

describe('a record without a value', () => {
  it('is stored as null, but refused if it has an unknown field such as "vlaue"', async () => {
    const cluster = await startFake();
    const p = producerOf(cluster);
    await expect(p.send({ topic: 't', vlaue: 'a' } as never)).rejects.toMatchObject({
      code: 'INVALID_ARGUMENT',
      message: 'invalid record: no value, and an unknown field "vlaue"; did you mean "value"?',
    });
    await p.send({ topic: 't', key: 'k' });
    await p.send({ topic: 't', key: 'k', value: null, offset: 7 } as never);
    expect(valuesOf(cluster.partition())).toEqual(['null', 'null']);
  });
});

describe('enqueue', () => {
  it('refuses a record without a callback, and does not send it', async () => {
    const cluster = await startFake(1, { t: 1 });
    const p = producerOf(cluster);
    expect(() => p.enqueue({ topic: 't', value: 'a' }, undefined!)).toThrow(/needs a callback/);
    await p.send({ topic: 't', value: 'b' });
    expect(valuesOf(cluster.partition())).toEqual(['b']);
  });

  it('calls back with offset and partition, in order, without promises', async () => {
    const cluster = await startFake(1, { t: 3 });
    const p = producerOf(cluster, { partitioner: 'round-robin' });
    const calls: unknown[] = [];
    for (let n = 0; n < 4; n++) {
      expect(p.enqueue({ topic: 't', value: String(n) }, (...args) => calls.push(args))).toBe(true);
    }
    await p.flush();
    expect(calls).toEqual([
      [null, 0, 0],
      [null, 1, 0],
      [null, 0, 1],
      [null, 0, 2],
    ]);
  });

  it('returns false when the buffer is full, and whenWritable resolves once there is room', async () => {
    const cluster = await startFake();
    const p = producerOf(cluster, { batchBytes: 1000, bufferBytes: 1000 });
    const held = holdNextProduce(cluster);
    const done: string[] = [];
    const enqueue = (value: string): boolean => p.enqueue({ topic: 't', value }, () => done.push(value));
    expect([enqueue('x'.repeat(900)), enqueue('y'.repeat(900)), enqueue('z')]).toEqual([true, true, false]);
    (await held).proceed();
    await p.whenWritable();
    expect(enqueue('z')).toBe(true);
    await p.flush();
    expect(done.map((value) => value[0])).toEqual(['x', 'y', 'z']);
  });
});

describe('acks', () => {
  it.each([
    [1, 1],
    ['all', -1],
  ] as const)('%s is sent as %d', async (acks, sent) => {
    const cluster = await startFake();
    await producerOf(cluster, { acks }).send({ topic: 't', value: 'a' });
    expect(cluster.seen.find(({ type }) => type === FrameType.Produce)!.header[0]).toBe(sent);
  });

  it('with acks 0, a send completes with offset -1 once the request is written, without an answer', async () => {
    const cluster = await startFake();
    const p = producerOf(cluster, { acks: 0 });
    const held = holdNextProduce(cluster);
    expect(await p.send({ topic: 't', value: 'a' })).toEqual({ topic: 't', partition: 0, offset: -1 });
    const { correlationId, header } = await held;
    expect([correlationId, header[0]]).toEqual([0, 0]);
  });

  it('with acks 0, the producer moves to the new leader after the old one closes the connection', async () => {
    const cluster = await startFake(2);
    const p = producerOf(cluster, { acks: 0 });
    await p.send({ topic: 't', value: 'a' });
    cluster.partition().moveTo(2);
    while (!valuesOf(cluster.partition()).includes('last')) {
      // Records sent to the former leader are lost, which acks 0 allows.
      await p.send({ topic: 't', value: 'last' });
      await turns();
    }
  });
});

describe('a change of leader', () => {
  it('is invisible when the old leader refuses', async () => {
    const cluster = await startFake(3);
    const p = producerOf(cluster);
    await p.send({ topic: 't', value: 'a' });
    cluster.partition().moveTo(3);
    const results = await Promise.all(['b', 'c'].map((value) => p.send({ topic: 't', value })));
    expect(results.map(({ offset }) => offset)).toEqual([1, 2]);
    expect(valuesOf(cluster.partition())).toEqual(['a', 'b', 'c']);
  });

  it.each(['CLOSED', 'DISK_FAILED', 'OVERLOADED'])('is invisible when the old leader refuses with %s', async (code) => {
    const cluster = await startFake(2);
    const p = producerOf(cluster);
    cluster.intercept = ({ type, node, connection, correlationId }) => {
      if (type !== FrameType.Produce || node.id !== 1) return false;
      connection.reply(FrameType.ProduceReply, correlationId, [[[code, 'not me', -1, -1]]]);
      cluster.partition().moveTo(2);
      return true;
    };
    expect(await p.send({ topic: 't', value: 'a' })).toMatchObject({ offset: 0 });
    expect(cluster.seen.filter(({ type }) => type === FrameType.Produce).map(({ node }) => node)).toEqual([1, 2]);
  });

  it('that leaves a request unanswered costs one attempt, and leaves time for a retry', async () => {
    const cluster = await simulateFake(2);
    const p = producerOf(cluster, { requestTimeoutMs: 1000, deliveryTimeoutMs: 60_000 });
    cluster.intercept = ({ type }) => {
      if (type !== FrameType.Produce) return false;
      cluster.intercept = undefined;
      return true;
    };
    expect(await p.send({ topic: 't', value: 'a' })).toMatchObject({ offset: 0 });
    expect(cluster.count(FrameType.Produce)).toBe(2);
  });

  it('is waited for while nobody leads', async () => {
    const cluster = await startFake(2);
    cluster.partition().moveTo(0);
    const p = producerOf(cluster);
    const sent = p.send({ topic: 't', value: 'a' });
    while (cluster.count(FrameType.Metadata) < 4) await turns();
    cluster.partition().moveTo(2);
    expect(await sent).toMatchObject({ offset: 0 });
  });

  it('with a lost connection and no idempotence fails in-flight records with OUTCOME_UNKNOWN, and sends queued ones to the new leader', async () => {
    const cluster = await startFake(2);
    const p = producerOf(cluster, { maxInFlight: 1, idempotence: false });
    await p.send({ topic: 't', value: 'a' });
    const held = holdNextProduce(cluster);
    const inFlight = p.send({ topic: 't', value: 'b' });
    await held;
    const queued = p.send({ topic: 't', value: 'c' });
    await turns();
    cluster.partition().moveTo(2);
    await Promise.all([
      expect(inFlight).rejects.toMatchObject({ code: 'OUTCOME_UNKNOWN' }),
      expect(queued).resolves.toMatchObject({ offset: 1 }),
      cluster.kill(1),
    ]);
    expect(valuesOf(cluster.partition())).toEqual(['a', 'c']);
  });

  it('is detected when the old leader stops responding, also after metadata without a leader', async () => {
    const cluster = await simulateFake(2);
    const p = producerOf(cluster, { maxInFlight: 1, idempotence: false });
    await p.send({ topic: 't', value: 'a' });
    cluster.intercept = ({ node }) => node.id === 1;
    const stuck = p.send({ topic: 't', value: 'b' });
    await sleep(10);
    const queued = p.send({ topic: 't', value: 'c' });
    cluster.partition().moveTo(0);
    await new Promise<void>((resolve) => {
      cluster.intercept = ({ node }) => {
        if (node.id === 2) resolve(sleep(1));
        return node.id === 1;
      };
    });
    cluster.partition().moveTo(2);
    await expect(stuck).rejects.toMatchObject({ code: 'OUTCOME_UNKNOWN' });
    expect(await queued).toMatchObject({ offset: 1 });
  });

  it('that never completes ends in TIMEOUT, and the records are not appended', async () => {
    const cluster = await simulateFake(1);
    cluster.partition().moveTo(0);
    const p = producerOf(cluster, { requestTimeoutMs: 300 });
    await expect(p.send({ topic: 't', value: 'a' })).rejects.toMatchObject({ code: 'TIMEOUT' });
    expect(p.bufferedBytes).toBe(0);
  });
});

describe('answers', () => {
  it('an error for one partition fails only the records of that partition', async () => {
    const cluster = await startFake(1, { t: 2 });
    const p = producerOf(cluster);
    cluster.intercept = ({ type, connection, correlationId }) => {
      if (type !== FrameType.Produce) return false;
      connection.reply(FrameType.ProduceReply, correlationId, [
        [
          ['CORRUPT_BATCH', 'bad', -1, -1],
          ['', '', 4, 0],
        ],
      ]);
      return true;
    };
    const [bad, good] = await Promise.allSettled([
      p.send({ topic: 't', partition: 0, value: 'a' }),
      p.send({ topic: 't', partition: 1, value: 'b' }),
    ]);
    expect(bad).toMatchObject({ reason: { code: 'CORRUPT_BATCH' } });
    expect(good).toMatchObject({ value: { offset: 4 } });
  });

  it.each<[string, unknown[]]>([
    ['no parts', []],
    ['too few parts', [[]]],
    ['a part without an offset', [[['', '', -1, 0]]]],
    ['a part that is none', [[7]]],
    ['an unknown code', [[['SURPRISE', 'x', -1, -1]]]],
    ['a timeout on the server', [[['TIMEOUT', 'x', -1, -1]]]],
  ])('%s means that the outcome is unknown', async (_, reply) => {
    const cluster = await startFake();
    cluster.intercept = ({ type, connection, correlationId }) => {
      if (type !== FrameType.Produce) return false;
      connection.reply(FrameType.ProduceReply, correlationId, reply);
      return true;
    };
    const sent = producerOf(cluster, { idempotence: false }).send({ topic: 't', value: 'a' });
    await expect(sent).rejects.toMatchObject({ code: 'OUTCOME_UNKNOWN' });
  });

  it.each<[string, unknown[]]>([
    ['nothing', []],
    ['nodes that are none', ['fake', [7], []]],
    ['topics that are none', ['fake', [], [['t', 'id', 'sync', 7]]]],
    ['a leader that is no number', ['fake', [], [['t', 'id', 'sync', [['one', 1, []]]]]]],
  ])('metadata that holds %s is a protocol error', async (_, reply) => {
    const cluster = await startFake();
    cluster.intercept = ({ type, connection, correlationId }) => {
      if (type !== FrameType.Metadata) return false;
      connection.reply(FrameType.MetadataReply, correlationId, reply);
      return true;
    };
    await expect(producerOf(cluster).send({ topic: 't', value: 'a' })).rejects.toMatchObject({
      code: 'PROTOCOL_ERROR',
    });
  });
});

describe('connecting', () => {
  it('to another cluster is refused', async () => {
    const cluster = await startFake();
    const p = producerOf(cluster, { clusterId: 'mine' });
    await expect(p.send({ topic: 't', value: 'a' })).rejects.toMatchObject({ code: 'WRONG_CLUSTER' });
  });

  it('works when some of the bootstrap addresses are dead or silent', async () => {
    const cluster = await startFake();
    const silent = await new Promise<Server>((resolve) => {
      const server = createServer();
      server.listen(0, '127.0.0.1', () => resolve(server));
    });
    closing(silent);
    const dead = await startFake();
    const [deadAddress] = dead.brokers;
    await dead.close();
    const { port } = silent.address() as { port: number };
    const p = producerOf(cluster, { brokers: [deadAddress!, `127.0.0.1:${port}`, ...cluster.brokers] });
    expect(await p.send({ topic: 't', value: 'a' })).toMatchObject({ offset: 0 });
  });

  it('ends in a TIMEOUT with the cause if no node is reachable', async () => {
    const dead = await simulateFake();
    const { brokers } = dead;
    await dead.close();
    const p = producerOf(dead, { brokers, requestTimeoutMs: 1000, deliveryTimeoutMs: 60_000 });
    const failure = await p.send({ topic: 't', value: 'a' }).catch((error: unknown) => error);
    expect(failure).toMatchObject({ code: 'TIMEOUT', message: expect.stringContaining('ECONNREFUSED') });
  });

  it('opens one connection per leader, in addition to the bootstrap connection', async () => {
    const cluster = await startFake(3, { t: 3 });
    for (const id of [1, 2, 3]) cluster.partition('t', id - 1).leader = id;
    const p = producerOf(cluster);
    for (let n = 0; n < 30; n++) await p.send({ topic: 't', value: String(n) });
    expect(cluster.nodes.map(({ connections }) => connections.length).sort()).toEqual([1, 1, 2]);
  });
});

describe('close', () => {
  it('sends what is buffered first, then refuses everything', async () => {
    const cluster = await startFake();
    const p = producerOf(cluster, { lingerMs: 60_000 });
    const sent = p.send({ topic: 't', value: 'a' });
    await Promise.all([p.close(), p.close()]);
    expect(await sent).toMatchObject({ offset: 0 });
    await expect(p.send({ topic: 't', value: 'b' })).rejects.toMatchObject({ code: 'CLOSED' });
    expect(() => p.enqueue({ topic: 't', value: 'b' }, () => {})).toThrow(expect.objectContaining({ code: 'CLOSED' }));
    await p.whenWritable();
  });

  it('of a producer that never connected is immediate', async () => {
    await new Producer({ brokers: ['127.0.0.1:1'] }).close();
  });
});

describe('Admin', () => {
  it('lists nodes, topics and leaders', async () => {
    const cluster = await startFake(2, { t: 1, u: 2 });
    const metadata = await adminOf(cluster).metadata();
    expect(metadata.clusterId).toBe('fake');
    expect(metadata.nodes.map(({ id, port }) => [id, port])).toEqual(
      cluster.nodes.map(({ id, listener }) => [id, listener.port]),
    );
    expect(metadata.topics.map(({ name, partitions }) => [name, partitions.length])).toEqual([
      ['t', 1],
      ['u', 2],
    ]);
  });

  it('asks the leader for offsets, and the new one after a change', async () => {
    const cluster = await startFake(2);
    const a = adminOf(cluster);
    await producerOf(cluster).send({ topic: 't', value: 'x' });
    expect(await a.listOffsets('t', 0, 'latest')).toEqual({ offset: 1, timestamp: -1 });
    cluster.partition().moveTo(2);
    expect(await a.listOffsets('t', 0, 'earliest')).toEqual({ offset: 0, timestamp: -1 });
  });

  it('waits until a node answers as the leader', async () => {
    const cluster = await startFake(2);
    cluster.partition().moveTo(0);
    const waiting = adminOf(cluster).waitForLeader('t', 0);
    while (cluster.count(FrameType.Metadata) < 4) await turns();
    cluster.partition().moveTo(2);
    expect(await waiting).toBe(2);
  });

  it('deletes records and asks a node for its status', async () => {
    const cluster = await simulateFake(2);
    const a = adminOf(cluster);
    expect(await a.deleteRecords('t', 0, 0)).toBe(0);
    expect(await a.status(2)).toEqual({ nodeId: 2, partitions: [] });
    await expect(a.status(9)).rejects.toMatchObject({ code: 'INVALID_ARGUMENT' });
    await expect(a.listOffsets('t', 4, 'latest')).rejects.toMatchObject({ code: 'UNKNOWN_PARTITION' });
  });

  it('fails a pending call with CLOSED when it is closed', async () => {
    const cluster = await startFake();
    cluster.partition().moveTo(0);
    const a = adminOf(cluster);
    const waiting = a.waitForLeader('t', 0);
    await turns();
    await a.close();
    await expect(waiting).rejects.toMatchObject({ code: 'CLOSED' });
  });
});
