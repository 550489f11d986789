// Changing one topic causes no work for the other topics.
import { expect, onTestFinished, test, vi } from 'vitest';
import { Partitions } from '../../../src/cluster/replica/partitions.js';
import { ControllerState } from '../../../src/controller/controller-state.js';
import { Store } from '../../../src/store/partition-store.js';
import { simulateCluster, until } from '../harness.js';

test('creating, altering and deleting a topic looks up no other topic, and does not rebuild their views', async () => {
  const cluster = await simulateCluster(3, { topics: [{ name: 'configured' }], electionMs: 2000, balanceAfterMs: 0 });
  const { cluster: api } = cluster.node(1);
  await api.createTopic('complete', { targetReplicas: 3 });
  await api.createTopic('short-of-nodes', { targetReplicas: 5 });
  await api.createTopic('elsewhere', { replicas: 1 });
  const others = api.view.topics.map(({ topicId }) => topicId);
  const views = () => cluster.nodes.flatMap((node) => others.map((topicId) => node.cluster.view.topicById(topicId)));
  const lookups = [
    vi.spyOn(ControllerState.prototype, 'placementOf'),
    vi.spyOn(ControllerState.prototype, 'isDeleted'),
    vi.spyOn(ControllerState.prototype, 'isGrowthSuspended'),
    vi.spyOn(Partitions.prototype, 'ofTopic'),
  ];
  const scans = [vi.spyOn(Store.prototype, 'listLogs'), vi.spyOn(Store.prototype, 'checkpoint')];
  onTestFinished(() => void vi.restoreAllMocks());

  // Retry, because the other topics may still be starting during the first attempts.
  let work = {};
  const isFreeOfOthers = async (): Promise<boolean> => {
    const before = views();
    vi.clearAllMocks();
    const topicId = await api.createTopic('changed', { targetReplicas: 3 });
    const replicas = () => cluster.nodes.flatMap((node) => node.replicas).filter(({ log }) => log.topicId === topicId);
    await until('it has a leader', () => replicas().some(({ mayRead }) => mayRead));
    await api.alterTopic('changed', { retentionMs: 1000 });
    await api.deleteTopic('changed');
    await until('it is deleted', () => replicas().length === 0);
    work = {
      lookups: lookups.flatMap(({ mock }) => mock.calls.filter(([id]) => others.includes(id))).length,
      scans: scans.flatMap(({ mock }) => mock.calls).length,
      views: views().filter((view, index) => view === undefined || view !== before[index]).length,
    };
    return Object.values(work).every((count) => count === 0);
  };
  await until('a round of changes does no work for other topics', isFreeOfOthers, () => work);
  expect(api.view.topics.map(({ topicId }) => topicId)).toEqual(others);
});
