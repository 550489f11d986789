// Followers that lag or catch up.
import { afterEach, describe, expect, test } from 'vitest';
import { PeerLink } from '../../../src/cluster/wire/peer-link.js';
import { systemEnvironment } from '../../../src/system/environment.js';
import type { Log } from '../../../src/log/log.js';
import type { AppendRequest } from '../../../src/raft/types.js';
import { BatchBuilder } from '../../../src/record/batch-builder.js';
import { FEATURE_LEVEL } from '../../../src/conventions/features.js';
import { Listener } from '../../../src/rpc/listener.js';
import { FrameType } from '../../../src/rpc/protocol.js';
import { tcpTransport } from '../../../src/rpc/transport.js';
import { batchOf, simulateCluster, until } from '../harness.js';

/**
 * A returning follower catches up on all its partitions at once, which can overload the connection. Excess messages may be
 * dropped, but the connection must survive, or the follower would start over for ever.
 */
describe('catching up on many partitions', () => {
  const MIB = 1024 * 1024;
  const identity = (nodeId: number) => ({
    clusterId: 'test',
    nodeId,
    directoryId: `d${nodeId}`,
    incarnation: `i${nodeId}`,
    featureLevel: FEATURE_LEVEL,
  });

  let listener: Listener;
  let link: PeerLink;
  afterEach(async () => {
    link.close();
    await listener.close();
  });

  test("overloading a peer's connection drops messages, but keeps the connection", async () => {
    let bytesReceived = 0;
    listener = await Listener.open({
      host: '127.0.0.1',
      port: 0,
      identity: identity(1),
      onConnection: (connection) => {
        connection.onFrame = ({ body }) => {
          bytesReceived += body.length;
        };
      },
    });
    const downs: string[] = [];
    link = new PeerLink({
      peer: { id: 1, host: '127.0.0.1', port: listener.port },
      self: identity(2),
      connection: { outgoingMaxBytes: 3 * MIB },
      environment: systemEnvironment,
      transport: tcpTransport,
      onFrame: () => {},
      onUp: () => {},
      onDown: (_link, channel) => downs.push(channel),
      onGone: () => {},
      onRefused: () => {},
      onNewIncarnation: () => {},
    });
    link.start();
    await until('the data connection is up', () => link.isUp('data'));

    const body = Buffer.alloc(MIB);
    for (let partition = 0; partition < 8; partition++) link.send('t', partition, append(), [body], body.length);
    link.flush();
    await until('what fitted beside the headers has arrived', () => bytesReceived === 2 * MIB);
    expect(downs).toEqual([]);

    link.send('t', 0, append(), [body], body.length);
    link.flush();
    await until('what comes later arrives as well', () => bytesReceived === 3 * MIB);
  });

  function append(): AppendRequest {
    return {
      type: 'append',
      from: { id: 2, directory: 'd2', incarnation: 'i2' },
      to: { id: 1, directory: 'd1' },
      term: 1,
      start: 0,
      prevEpoch: -1,
      end: 1,
      bytes: MIB,
      batches: [],
      highWatermark: 0,
      counted: 0,
    };
  }
});

/**
 * Compaction replaces many emptied batches with one empty batch. Regression: a follower whose log ended inside that range saw the
 * leader's log as divergent, and its node stopped at every start.
 */
describe('follower behind a compacted leader', () => {
  function overwritten(value: string): Buffer {
    const builder = new BatchBuilder();
    builder.append(Date.now(), 'key', value);
    return Buffer.from(builder.finish());
  }

  test('a follower catches up although its log ends in a range that the leader has compacted away', async () => {
    const cluster = await simulateCluster(3, { topics: [{ name: 'events', cleanup: 'compact' }] });
    const client = await cluster.client(await cluster.leader());
    for (let i = 0; i < 10; i++) await client.produce(overwritten(`${i}`));
    await cluster.settled();
    const away = (await cluster.leader()) === 3 ? 2 : 3;
    await cluster.stopNode(away);
    const there = await cluster.client(await cluster.leader());
    for (let i = 10; i < 30; i++) await there.produce(overwritten(`${i}`));
    await cluster.settled();
    for (const { log } of cluster.replicas()) await log.compact();

    await cluster.startNode(away);
    await until(
      'it has caught up',
      () => cluster.replicas().length === 3 && new Set(cluster.replicas().map(({ log }) => log.end)).size === 1,
      () => cluster.events.filter(({ node, event }) => node === away && ['fatal', 'fenced'].includes(event)),
    );
    await cluster.settled();
    const { log } = cluster.node(away).replica('events', 0);
    expect((await log.read(0)).records.map(({ value }) => String(value)).at(-1)).toBe('29');
    expect(cluster.events.filter(({ event }) => event === 'fatal' || event === 'fenced')).toEqual([]);
  });
});

/**
 * Under flush async, a replica acknowledges unflushed data only up to a limit. Beyond it, a leader makes producers wait, and a
 * follower slows the leader down by acknowledging only durable data.
 */
describe('follower over its limit of unflushed data', () => {
  /** Makes a log exceed its limit of unflushed data: nothing new becomes durable. */
  function lag(log: Log): () => void {
    const { durable } = log;
    Object.defineProperty(log, 'throttled', { configurable: true, get: () => true });
    Object.defineProperty(log, 'durable', { configurable: true, get: () => durable });
    return () => {
      Reflect.deleteProperty(log, 'throttled');
      Reflect.deleteProperty(log, 'durable');
    };
  }

  test('a record is not acknowledged under acks all while every follower is over its limit of unflushed data', async () => {
    const cluster = await simulateCluster(3, { topics: [{ name: 'events', flush: 'async' }] });
    const leader = await cluster.leader();
    const client = await cluster.client(leader);
    await client.produce(batchOf('a'));
    await cluster.settled();
    const followers = cluster.nodes.filter(({ options }) => options.nodeId !== leader);
    const mend = followers.map((node) => lag(node.replica('events', 0).log));

    await expect(client.produce(batchOf('b'), { timeoutMs: 300 })).rejects.toMatchObject({ code: 'OUTCOME_UNKNOWN' });
    const { end } = cluster.node(leader).replica('events', 0).log;
    await until('the followers have it', () => followers.every((node) => node.replica('events', 0).log.end === end));
    expect(await client.readAll()).toEqual(['a']);

    for (const undo of mend) undo();
    await client.produce(batchOf('c'));
    expect(await client.readAll()).toEqual(['a', 'b', 'c']);
  });
});

/**
 * Regression: if the leader had deleted all of a follower's last epoch, and the log start lay inside a segment, it probed that
 * follower for ever and never sent it a record.
 */
test('a follower catches up although the leader has deleted all of the last epoch of the follower', async () => {
  const cluster = await simulateCluster(3, { topics: [{ name: 'events', segmentBytes: 1024 * 1024 }] });
  const first = await cluster.leader();
  await (await cluster.client(first)).produce(batchOf('before'));
  await cluster.settled();
  const [away, second] = [1, 2, 3].filter((id) => id !== first) as [number, number];
  await cluster.stopNode(away);
  await cluster.node(first).replica('events', 0).transferLeadership(second);
  await until('the other one leads', () => cluster.node(second).replica('events', 0).mayRead);

  const client = await cluster.client(second);
  const value = 'x'.repeat(300_000);
  let logStart = 0;
  for (let i = 0; i < 11; i++) logStart = 1 + (await client.produce(batchOf(value)));
  // Keeps the last segment, so that the log starts in the middle of it.
  await client.produce(batchOf('kept'));
  await client.connection.request(FrameType.DeleteRecords, ['events', 0, logStart]);
  const { log } = cluster.node(second).replica('events', 0);
  await until('the first segments are gone', () => log.physicalStart > 3);
  expect(log.physicalStart).toBeLessThan(logStart - 1);

  // A new leader probes for the match offset from the end of its log.
  await cluster.node(second).replica('events', 0).transferLeadership(first);
  await until('the first one leads again', () => cluster.node(first).replica('events', 0).mayRead);
  await cluster.startNode(away);
  await cluster.settled();
  expect(cluster.node(away).replica('events', 0).log.start).toBe(logStart);
});

/**
 * Batches for a follower may have to be read from disk first. Regression: if they were deleted or truncated during the read, the
 * sending node stopped.
 */
test('records that are deleted while they are read for a follower are not sent, and no node stops', async () => {
  const cluster = await simulateCluster(3, { topics: [{ name: 'events', segmentBytes: 1024 * 1024 }] });
  const away = (await cluster.leader()) === 3 ? 2 : 3;
  await cluster.stopNode(away);
  const leader = await cluster.leader();
  const client = await cluster.client(leader);
  for (let i = 0; i < 30; i++) await client.produce(batchOf('.'.repeat(100_000)));
  const replica = cluster.node(leader).replica('events', 0);

  const { log } = replica;
  let read = (): void => {};
  let reads = 0;
  Object.defineProperty(log, 'warm', {
    configurable: true,
    value: (_offset: number, maxBytes: number) => {
      // The large reads are for the Raft core, which picks the batches; the others are for the messages that carry them.
      if (maxBytes > 2 ** 20) return Promise.resolve();
      reads++;
      return new Promise<void>((resolve) => {
        read = resolve;
      });
    },
  });
  await cluster.startNode(away);
  await until('they are read', () => reads > 0);
  Reflect.deleteProperty(log, 'warm');
  await replica.deleteBefore(25);
  expect(log.physicalStart).toBeGreaterThan(0);
  read();

  const fatal = () => cluster.events.filter(({ event }) => event === 'fatal');
  const follower = cluster.node(away).replica('events', 0);
  await until('the follower has the rest', () => fatal().length > 0 || follower.log.end === log.end);
  expect(fatal()).toEqual([]);
});
