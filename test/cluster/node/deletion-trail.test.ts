import { expect, onTestFinished, test, vi } from 'vitest';
import { DeletionTrail } from '../../../src/cluster/node/deletion-trail.js';
import { systemEnvironment } from '../../../src/system/environment.js';
import { batchOf } from '../harness.js';
import { NO_QUEUES, SimulatedCluster } from '../simulated-cluster.js';

test('a node logs 100 deletions a minute for each reason, and counts the rest', () => {
  vi.useFakeTimers();
  onTestFinished(() => void vi.useRealTimers());
  const events = [];
  const trail = new DeletionTrail((event) => events.push(event), systemEnvironment);
  const emit = (reason: string) => trail.emit({ level: 'info', event: 'data-deleted', details: { reason } });
  for (let i = 0; i < 250; i++) emit('retention');
  emit('truncation');
  vi.advanceTimersByTime(60_000);
  emit('retention');
  expect(events.slice(100).map(({ event, details }) => [event, details])).toEqual([
    ['data-deleted', { reason: 'truncation' }],
    ['deletions-not-logged', { reason: 'retention', count: 150 }],
    ['data-deleted', { reason: 'retention' }],
  ]);
});

const OPTIONS = { ...NO_QUEUES, heartbeatMs: 200, topics: [{ name: 'events', retentionMs: 15_000 }] };
const deletions = ({ events }: SimulatedCluster) => events.filter(({ event }) => event === 'data-deleted');

async function leadOnFirst(cluster: SimulatedCluster) {
  await cluster.admin().transferLeadership('events', 0, 1);
  const { node } = cluster.sim(1);
  await cluster.until(() => node.replica('events', 0).mayRead);
  return { partition: node.partition('events', 0), log: node.replica('events', 0).log };
}

test.each([0, -90, 90])('retention frees space and logs why, with one node down and a clock off by %i days', (days) =>
  SimulatedCluster.run(
    1,
    async (cluster) => {
      for (const node of cluster.nodes) node.kill();
      cluster.sim(1).machine.wallOffsetMs = days * 86_400_000;
      for (const id of [1, 2]) cluster.sim(id).start();
      await cluster.sleep(5000);
      const { partition, log } = await leadOnFirst(cluster);
      await partition.append(batchOf('record'));
      const { end, sizeBytes } = log;
      expect(await cluster.time(() => cluster.until(() => log.start >= end))).toBeGreaterThan(15_000);
      const { details } = deletions(cluster).findLast(({ details }) => details.reason === 'retention');
      expect(details).toMatchObject({ partition: 'events-0', from: 0, to: end, bytes: sizeBytes, retentionMs: 15_000 });
      expect(details.now - details.writtenAt).toBeGreaterThan(15_000);
    },
    OPTIONS,
    { limitMs: 60_000 },
  ),
);

test('a truncation is logged with its offsets and the leader that caused it', () =>
  SimulatedCluster.run(
    1,
    async (cluster) => {
      const { partition, log } = await leadOnFirst(cluster);
      const { end } = log;
      cluster.isolate(1);
      partition.append(batchOf('uncommitted')).catch(() => {});
      await cluster.sleep(5000);
      cluster.heal();
      const found = () => deletions(cluster).find(({ details }) => details.partition === 'events-0');
      await cluster.until(found);
      const { leader, term } = cluster.sim(2).node.replica('events', 0);
      expect(found()).toMatchObject({
        node: 1,
        details: { reason: 'truncation', from: end, to: end + 1, leader, term },
      });
    },
    OPTIONS,
  ));
