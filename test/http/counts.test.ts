// The console's counts of records and partitions.
import { expect, test } from 'vitest';
import { amqpMachines } from '../../src/exports/amqp.js';
import { measureTopics } from '../../src/http/api/topic-table.js';
import { listenHttp } from '../../src/http/main.js';
import { BatchBuilder } from '../../src/main.js';
import { openQueues } from '../../src/queue/main.js';
import { eventually, simulateCluster, startCluster } from '../cluster/harness.js';

test("Raft's own batches do not count as records", async () => {
  const cluster = await simulateCluster(1);
  const partition = () => cluster.node(1).partition('events', 0);
  const append = (count: number) => {
    const batch = new BatchBuilder();
    for (let i = 0; i < count; i++) batch.append(Date.now(), null, Buffer.from('x'));
    return partition().append(batch.finish());
  };
  const records = async () => {
    await partition().offsetFor('end');
    return (await measureTopics(cluster.node(1), undefined)).rows.find(({ name }) => name === 'events')!.records;
  };
  await eventually(async () => expect(await records()).toBe(0));
  expect(partition().highWatermark).toBeGreaterThan(0);
  await append(10);
  await cluster.stopAll();
  await cluster.startNode(1);
  await eventually(async () => expect(await records()).toBe(10));
  await append(1);
  expect(await records()).toBe(11);
  await partition().deleteBefore(partition().highWatermark);
  expect(await records()).toBe(0);
});

test("the overview's total, its count per node and the partition list agree on the number of partitions", async () => {
  const node = (await startCluster(1, { machines: amqpMachines, topics: [] })).node(1);
  await node.cluster.createTopic('events');
  await openQueues(node);
  const { port } = await listenHttp(node);
  const get = async (path: string) => (await fetch(`http://127.0.0.1:${port}/v1/${path}`)).json();
  const [{ counts, nodes }, { total }] = [await get('overview'), await get('partitions')];
  expect(counts.internalPartitions).toBeGreaterThan(0);
  expect([counts.partitions + counts.internalPartitions, nodes[0].partitions.held]).toEqual([total, total]);
});
