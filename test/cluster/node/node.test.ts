// Closing a node, its status, and its file descriptors.
import { rmSync } from 'node:fs';
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { wholeStatus } from '../../../src/cluster/whole-status.js';
import { systemRuntime } from '../../../src/cluster/node/node-runtime.js';
import { statusPage } from '../../../src/cluster/node/status-page.js';
import type { NodeStatus, PartitionStatus } from '../../../src/cluster/status.js';
import { VarveError } from '../../../src/errors/errors.js';
import type { StoreOptions } from '../../../src/log/options.js';
import { PartitionLog } from '../../../src/log/partition/partition-log.js';
import { encodeFrame, type Frame, FrameDecoder, unpackHeader } from '../../../src/rpc/frame.js';
import { FrameType, MAX_FRAME_BYTES, type StatusHeader } from '../../../src/rpc/protocol.js';
import { Faults, openFailing } from '../../log/failing-disk.js';
import { batchOf, simulateCluster, startCluster, TestCluster, until } from '../harness.js';

/** Callers that wait for a node to stop are notified even if its store cannot be closed cleanly. */
test('a node whose store cannot be closed still stops, and reports the error', async () => {
  const cluster = await TestCluster.start(1);
  const client = await cluster.client(await cluster.leader());
  await client.produce(batchOf('a'));
  const node = cluster.node(1);
  rmSync(cluster.directoryOf(1), { recursive: true });
  const closing = node.close();
  await expect(closing).rejects.toMatchObject({ code: 'DISK_FAILED' });
  expect(await node.stopped).toMatchObject({ code: 'DISK_FAILED' });
  await cluster.stopNode(1).catch(() => {});
  await cluster.close();
});

// Regression: above about 1,600 partitions, a node's status did not fit in one response, so `varve status` failed.
describe('status of thousands of partitions', () => {
  const OWN = { nodeId: 1, unknownPartitions: [] } as unknown as Omit<NodeStatus, 'partitions'>;

  function replicaOf(topic: string, partition: number) {
    const status = { topic, partition, damaged: ['x'.repeat(500)] } as unknown as PartitionStatus;
    return { log: { topic, partition }, status: () => status };
  }

  test('a node with 5,000 partitions reports the status of each', async () => {
    const b = Array.from({ length: 4998 }, (_, i) => replicaOf('b', i));
    const replicas = [replicaOf('c', 0), replicaOf('__controller', 0), ...b.toReversed(), replicaOf('a', 0)];
    let requests = 0;
    const { nodeId, partitions } = await wholeStatus((header: StatusHeader) => {
      requests++;
      const answers: Frame[] = [];
      // Both the encoder and the decoder refuse an oversized header.
      const bytes = encodeFrame(FrameType.StatusReply, 1, statusPage(OWN, replicas, header[0]), 0);
      new FrameDecoder(MAX_FRAME_BYTES, (frame) => answers.push(frame)).push(bytes);
      return Promise.resolve({ header: unpackHeader(answers[0]!.header), body: answers[0]!.body });
    });
    expect(nodeId).toBe(1);
    expect(requests).toBeGreaterThan(1);
    expect(partitions.map(({ topic, partition }) => `${topic}-${partition}`)).toEqual([
      'a-0',
      ...b.map((_, i) => `b-${i}`),
      'c-0',
    ]);
  });
});

/**
 * Regression: a node opened a log, but had no file descriptor to read it. The log stayed open and unused, so every retry failed
 * with "is open already" until the node restarted.
 */
describe('running out of file descriptors after a log was opened', () => {
  /** Each value takes a segment of its own. */
  const VALUES = ['a', 'b', 'c'].map((letter) => letter.repeat(600_000));

  test('opening a replica is retried until a file descriptor is free for its segment', async () => {
    const cluster = await startCluster(2, { topics: [{ name: 'events', segmentBytes: 2 ** 20 }] });
    const leader = await cluster.leader();
    const client = await cluster.client(leader);
    // The records stay uncommitted, so opening the replica has to scan them.
    await cluster.leaveAlone(leader, () =>
      Promise.all(VALUES.map((value) => client.produce(batchOf(value), { acks: 1 }))),
    );
    const lastOffset = cluster.node(leader).replica('events', 0).log.end - 1;
    await cluster.stopNode(leader);

    const faults = new Faults();
    faults.fail('openSegment', `/${String(lastOffset).padStart(20, '0')}.log`, 'DISK_FULL');
    const openStore = (path: string, options: Partial<StoreOptions>) => openFailing(path, faults, options);
    await cluster.startNode(leader, {}, { storage: { ...systemRuntime.storage, openStore } });
    const hasReplica = (): boolean => cluster.node(leader).replicas.some(({ log }) => log.topic === 'events');
    expect(hasReplica()).toBe(false);
    faults.heal();
    await until('there is a replica', hasReplica);
    await cluster.startNode(3 - leader);
    expect(await (await cluster.client(await cluster.leader())).readAll()).toEqual(VALUES);
  });
});

/**
 * Regression: a node that lacked a file descriptor or space to empty a moved replica did not retry until something else changed
 * in the cluster, so the space was not freed.
 */
test('a replica that was moved away is deleted, although no file descriptor was free at first', async () => {
  const cluster = await simulateCluster(3);
  const admin = cluster.admin();
  await (await cluster.client(await cluster.leader())).produce(batchOf('a'));
  const givingUp = vi.spyOn(PartitionLog.prototype, 'giveUp').mockImplementationOnce(() => {
    return Promise.reject(new VarveError('DISK_FULL', 'there is no file descriptor'));
  });
  onTestFinished(() => givingUp.mockRestore());
  await admin.moveReplicas('events', 0, [1, 2]);
  await until('it was tried', () => givingUp.mock.calls.length > 0);
  await until('what was moved away is gone', () => cluster.node(3).replica('events', 0).log.end === 0);
  expect(cluster.node(3).status().diskFailure).toBe('');
});
