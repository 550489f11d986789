/** Calls of the broker API that wait, on simulated time. */
import { getEventListeners } from 'node:events';
import { expect, test } from 'vitest';
import { NO_QUEUES, SimulatedCluster } from '../simulated-cluster.js';

const simulate = (scenario) => SimulatedCluster.run(1, scenario, { ...NO_QUEUES, topics: [] });

test('concurrent ensureTopic calls return the same topic, and later calls do not change its settings', () =>
  simulate(async ({ nodes }) => {
    const topics = await Promise.all(nodes.map(({ node }) => node.cluster.ensureTopic('notes', { partitions: 2 })));
    topics.push(await nodes[0].node.cluster.ensureTopic('notes', { partitions: 5, flush: 'sync', offsets: 'dense' }));
    await expect(nodes[1].node.cluster.ensureTopic('notes', { retentionMs: 1000 })).rejects.toThrow(
      'retentionMs -1, not 1000',
    );
    expect(topics.map(({ topicId, partitions }) => [topicId, partitions.length])).toEqual(
      Array(4).fill([topics[0].topicId, 2]),
    );
  }));

test('ensureTopic waits for a node that has not joined yet', () =>
  simulate(async (cluster) => {
    const ensured = cluster.sim(1).node.cluster.ensureTopic('notes', { replicas: 4 });
    await cluster.grow(cluster.admin());
    expect((await ensured).partitions[0].replicas).toHaveLength(4);
  }));

test('a signal ends local reads, forwarded reads and the wait of a fetch session', () =>
  simulate(async (cluster) => {
    await cluster.sim(1).node.cluster.createTopic('notes');
    await cluster.sleep(1000);
    const stop = new AbortController();
    const { signal } = stop;
    const waits = (maxWaitMs: number) => [
      ...cluster.nodes.map(({ node }) => node.partition('notes', 0, { forward: true }).read(0, { maxWaitMs, signal })),
      cluster.sim(1).node.cluster.fetchSession().wait({ maxWaitMs, signal }),
    ];
    await Promise.all(waits(10));
    expect(getEventListeners(signal, 'abort')).toEqual([]);

    const waiting = waits(60_000);
    await cluster.sleep(100);
    stop.abort('gone');
    const abortedAt = cluster.now;
    expect(await Promise.allSettled([...waiting, ...waits(0)])).toEqual(
      Array(8).fill({ status: 'rejected', reason: 'gone' }),
    );
    expect(cluster.now).toBe(abortedAt);
  }));
