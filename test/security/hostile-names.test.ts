/**
 * A hostile name from a client or a peer must fail only its own request or connection. A reply that quotes the name can
 * be too large for a frame, and a partition called "constructor" exists on every JavaScript array.
 */
import { expect, test } from 'vitest';
import { MINIMUM_LEVEL } from '../../src/conventions/features.js';
import { staticTopicId } from '../../src/cluster/control/topic-id.js';
import { dial } from '../../src/rpc/dial.js';
import { FrameType, MAX_HEADER_BYTES } from '../../src/rpc/protocol.js';
import { batchOf, simulateCluster, startCluster, until } from '../cluster/harness.js';

/** This name fits in a request header, but not in a reply header that adds text to it. */
const LONG_NAME = 'x'.repeat(MAX_HEADER_BYTES - 60);

test('a request for a topic with a huge name gets UNKNOWN_TOPIC, and the node keeps running', async () => {
  const cluster = await startCluster(1);
  await cluster.leader();
  const client = await cluster.client(1);
  await cluster.knowsTopics(client);
  const answers = await Promise.allSettled([
    client.connection.request(FrameType.ListOffsets, [LONG_NAME, 0, -1]),
    client.connection.request(FrameType.Metadata, [[LONG_NAME]]),
  ]);
  for (const answer of answers) {
    expect(answer.status).toBe('rejected');
    expect((answer as PromiseRejectedResult).reason).toMatchObject({ code: 'UNKNOWN_TOPIC' });
  }
  expect(await client.produce(batchOf('a'))).toBeGreaterThan(0);
});

test('a produce request whose response is too large for a frame closes its connection, and the node keeps running', async () => {
  const cluster = await startCluster(1);
  await cluster.leader();
  const client = await cluster.client(1);
  const bytes = batchOf('a');
  const parts = [
    ['events', 0, bytes.length],
    [LONG_NAME, 0, 0],
  ];
  const answer = client.connection.request(FrameType.Produce, [-1, 1000, parts], [bytes]);
  await expect(answer).rejects.toMatchObject({ code: 'OUTCOME_UNKNOWN' });
  const other = await cluster.client(1);
  expect(await other.readAll()).toEqual(['a']);
  expect(cluster.events.filter(({ event }) => event === 'fatal')).toEqual([]);
});

test("a Raft message with an endless partition number closes the sender's connection", async () => {
  const cluster = await simulateCluster(3, { heartbeatMs: 200, electionMs: 1000 });
  const leader = await cluster.leader();
  await cluster.stopNode(3);
  const { host, port } = cluster.peers[0]!;
  const { connection } = await dial({
    host,
    port,
    transport: cluster.runtime!.transport,
    connection: { environment: cluster.runtime!.environment },
    handshake: {
      kind: 'node',
      featureLevel: MINIMUM_LEVEL,
      channel: 'control',
      clusterId: 'test',
      nodeId: 3,
      directoryId: 'd'.repeat(32),
      incarnation: 'i'.repeat(32),
    },
  });
  let reason: { code: string } | undefined;
  connection.onClose = (error) => {
    reason = error;
  };
  connection.onFrame = () => {};
  connection.send(FrameType.RaftTable, [[staticTopicId('test', 'events')], Buffer.of(0, ...Array(12).fill(0x80))]);
  await until('the connection is closed', () => reason !== undefined);
  expect(reason).toMatchObject({ code: 'PROTOCOL_ERROR' });
  const client = await cluster.client(leader === 3 ? await cluster.leader() : leader);
  expect(await client.produce(batchOf('a'))).toBeGreaterThan(0);
});
