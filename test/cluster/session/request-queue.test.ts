/** One client's requests are limited in the work per event loop turn, and in the memory that they hold while queued. */
import { Packr } from 'msgpackr';
import { expect, test, vi } from 'vitest';
import { ControlPlane } from '../../../src/cluster/control/control-plane.js';
import { unpackHeader } from '../../../src/rpc/frame.js';
import { FrameType } from '../../../src/rpc/protocol.js';
import { batchOf, startCluster, until } from '../harness.js';

test('a burst of listings is answered in full, over many turns', async () => {
  const cluster = await startCluster(1);
  const { connection } = await cluster.client(1);
  const reply = ['test', [], [['x'.repeat(50_000)]]];
  let [inTurn, most] = [0, 0];
  const spy = vi.spyOn(ControlPlane.prototype, 'metadata').mockImplementation(() => {
    if (inTurn === 0) setImmediate(() => (inTurn = 0));
    most = Math.max(most, ++inTurn);
    return reply;
  });
  const requests = Array.from({ length: 150 }, () => connection.request(FrameType.Metadata, [null]));
  const replies = await Promise.all(requests).finally(() => spy.mockRestore());
  expect(replies.at(-1)!.header).toEqual(reply);
  // Seven requests fill a turn, and this count may span the end of one and the start of the next.
  expect(most).toBeLessThanOrEqual(14);
});

test('queued produce requests keep their order, even if the producer disconnects', async () => {
  const cluster = await startCluster(1);
  await cluster.leader();
  const client = await cluster.client(1);
  const values = Array.from({ length: 200 }, (_, i) => `${i}`);
  for (const [i, value] of values.entries()) {
    if (i % 20 === 0) client.connection.request(FrameType.DescribeTopics, [null]).catch(() => {});
    client.send(batchOf(value));
  }
  client.connection.close();
  const reader = await cluster.client(1);
  await until('all are there', async () => (await reader.readAll()).length >= values.length);
  expect(await reader.readAll()).toEqual(values);
});

test('the memory of queued large requests is bounded', async () => {
  const cluster = await startCluster(1);
  await cluster.leader();
  const { connection } = await cluster.client(1);
  const padding = 'x'.repeat(900_000);
  const fetch = ['events', 0, 0, 100, 1, 60_000, 'id', 'read_uncommitted', padding];
  await expect(connection.request(FrameType.Fetch, fetch)).rejects.toMatchObject({ code: 'INVALID_ARGUMENT' });

  const spy = vi.spyOn(cluster.node(1).replica('events', 0), 'readIndex').mockReturnValue(new Promise(() => {}));
  const { topicId } = cluster.node(1).partition('events', 0);
  const ask = () =>
    connection.request(FrameType.ListOffsets, ['events', 0, -1, topicId, 'read_uncommitted', false, padding]);
  for (const waiting of [ask(), ask()]) waiting.catch(() => {});
  await expect(ask()).rejects.toMatchObject({ code: 'OVERLOADED' });
  expect(spy).toHaveBeenCalledTimes(2);
});

test('a request header that uses msgpack references is refused', () => {
  const part = ['x'.repeat(1000), 0, 0];
  const header = new Packr({ structuredClone: true, useRecords: false }).pack([1, 0, Array(100).fill(part)]);
  expect(header.length).toBeLessThan(2000);
  expect(() => unpackHeader(header)).toThrow('not msgpack');
});
