/** How a node handles store failures, which are injected by replacing single methods of its logs. */
import { describe, expect, test } from 'vitest';
import { type NodeRuntime, systemRuntime } from '../../src/cluster/node/node-runtime.js';
import { VarveError } from '../../src/errors/errors.js';
import type { Log } from '../../src/log/log.js';
import { FrameType } from '../../src/rpc/protocol.js';
import { batchOf, simulateCluster, until } from './harness.js';

type Failing = 'appendReplicated' | 'appendProduced' | 'appendControl' | 'advanceHighWatermark';

/** Makes a method of the log throw until the returned function is called. */
function fail(log: Log, name: Failing, error: Error): () => void {
  Object.defineProperty(log, name, {
    configurable: true,
    value: () => {
      throw error;
    },
  });
  return () => {
    Reflect.deleteProperty(log, name);
  };
}

const full = new VarveError('DISK_FULL', 'no space left');

describe('a node whose disk', () => {
  test('has failed leaves replication but still serves committed records, and the other nodes continue', async () => {
    const cluster = await simulateCluster(3);
    const leader = await cluster.leader();
    const client = await cluster.client(leader);
    await client.produce(batchOf('before'));
    await cluster.settled();
    const sick = [1, 2, 3].find((id) => id !== leader)!;
    fail(cluster.node(sick).replica('events', 0).log, 'appendReplicated', new VarveError('DISK_FAILED', 'EIO'));
    await client.produce(batchOf('after'));
    await until('the node noticed', () => cluster.node(sick).status().diskFailure !== '');

    const status = cluster.node(sick).status();
    expect(status).toMatchObject({ diskFailure: 'EIO', partitions: [{ stopped: 'EIO', role: 'follower', leader: 0 }] });
    const elsewhere = await cluster.client(sick);
    expect((await elsewhere.fetch(0)).values).toEqual(['before']);
    await expect(elsewhere.produce(batchOf('x'))).rejects.toMatchObject({ code: 'DISK_FAILED' });
    await until('its connections are gone', () =>
      cluster
        .node(leader)
        .status()
        .peers.some((peer) => peer.nodeId === sick && !peer.control && !peer.data),
    );
    await client.produce(batchOf('two are a majority'));
    expect(await client.readAll()).toEqual(['before', 'after', 'two are a majority']);
  });

  test('fails during an append reports an unknown outcome, since the bytes may survive a restart', async () => {
    const cluster = await simulateCluster(1);
    const { log } = cluster.node(await cluster.leader()).replica('events', 0);
    const client = await cluster.client(1);
    const append = log.appendProduced.bind(log);
    Object.defineProperty(log, 'appendProduced', {
      value: (...given: Parameters<Log['appendProduced']>) => {
        append(...given);
        throw new VarveError('DISK_FAILED', 'the journal failed behind the segment');
      },
    });
    await expect(client.produce(batchOf('stored'))).rejects.toMatchObject({ code: 'OUTCOME_UNKNOWN' });
  });

  test('fails during a deletion does not acknowledge it', async () => {
    const cluster = await simulateCluster(1);
    const leader = await cluster.leader();
    const client = await cluster.client(leader);
    await client.produce(batchOf('a'));
    const { log } = cluster.node(leader).replica('events', 0);
    Object.defineProperty(log, 'deleteBefore', {
      value: () => Promise.reject(new VarveError('DISK_FULL', 'no space')),
    });
    await expect(
      client.connection.request(FrameType.DeleteRecords, ['events', 0, log.highWatermark]),
    ).rejects.toMatchObject({ code: 'OUTCOME_UNKNOWN' });
  });

  test('is full refuses producers while it leads and hands over; as a follower, it drops appends until there is space', async () => {
    const cluster = await simulateCluster(3);
    const leader = await cluster.leader();
    await cluster.settled();
    const client = await cluster.client(leader);
    const replica = cluster.node(leader).replica('events', 0);
    fail(replica.log, 'appendProduced', full);
    await expect(client.produce(batchOf('refused'))).rejects.toMatchObject({ code: 'DISK_FULL' });
    await until('another leads', () => !replica.isLeader);
    const next = await cluster.client(await cluster.leader());
    await next.produce(batchOf('taken'));
    expect(await next.readAll()).toEqual(['taken']);

    await cluster.settled();
    const { log } = replica;
    const { end } = log;
    const mend = fail(log, 'appendReplicated', full);
    for (let i = 0; i < 10; i++) await next.produce(batchOf(`${i}`));
    await until('the follower was offered some', () => cluster.events.some(({ event }) => event === 'append-refused'));
    expect(log.end).toBe(end);
    mend();
    await cluster.settled();
    expect(log.end).toBe(end + 10);
  });

  test('is full refuses producers if it is the only replica, and accepts them again when there is space', async () => {
    const cluster = await simulateCluster(1);
    const client = await cluster.client(await cluster.leader());
    const mend = fail(cluster.node(1).replica('events', 0).log, 'appendProduced', full);
    await expect(client.produce(batchOf('refused'))).rejects.toMatchObject({ code: 'DISK_FULL' });
    mend();
    await client.produce(batchOf('taken'));
    expect(await client.readAll()).toEqual(['taken']);
  });

  test('is full when it is elected retries its first append later', async () => {
    const cluster = await simulateCluster(1);
    await cluster.leader();
    await cluster.stopNode(1);
    let mend: (() => void) | undefined;
    const createCore: NodeRuntime['createCore'] = (options, log) => {
      if (log.topic === 'events') mend ??= fail(log, 'appendControl', full);
      return systemRuntime.createCore(options, log);
    };
    const node = await cluster.startNode(1, {}, { createCore });
    await until('it could not store its first batch', () => cluster.events.some(({ event }) => event === 'disk-full'));
    expect(node.replica('events', 0).mayRead).toBe(false);
    mend!();
    const client = await cluster.client(await cluster.leader());
    await client.produce(batchOf('works'));
  });
});

test('a node that detects a broken invariant stops itself and reports the error', async () => {
  const cluster = await simulateCluster(1);
  const client = await cluster.client(await cluster.leader());
  const node = cluster.node(1);
  fail(
    node.replica('events', 0).log,
    'advanceHighWatermark',
    new VarveError('INVARIANT_BROKEN', 'two and two is five'),
  );
  await expect(client.produce(batchOf('x'))).rejects.toMatchObject({ code: 'OUTCOME_UNKNOWN' });
  expect(await node.stopped).toMatchObject({ code: 'INVARIANT_BROKEN', message: 'two and two is five' });
  await expect(cluster.client(1)).rejects.toMatchObject({ code: 'CONNECTION_LOST' });
});

test('a node reports a peer address that belongs to another cluster', async () => {
  const cluster = await simulateCluster(2);
  await cluster.stopNode(2);
  await cluster.startNode(2, { clusterId: 'tset', dataDirectory: cluster.directoryOf(3) });
  const refused = () => cluster.events.filter(({ event }) => event === 'peer-refused');
  await until('it is refused', () => refused().length > 0);
  const details = { peer: 1, code: 'WRONG_CLUSTER', message: expect.stringMatching(/"test".*"tset"|"tset".*"test"/) };
  expect(refused()).toMatchObject([{ node: 2, level: 'warn', details }]);
});
