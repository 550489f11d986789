import { expect, test } from 'vitest';
import { InSyncReplicas } from '../../../src/cluster/replica/in-sync-replicas.js';

const LAG_MS = 3000;

test('a follower that keeps pace under load stays in sync, and one that stalls leaves after the lag time', () => {
  const inSync = new InSyncReplicas(2, LAG_MS, 0, 0);
  const sets = [1, 2, 3, 4, 5].map((second) => {
    const end = 100 * second;
    inSync.update(1000 * second, end, [
      { id: 1, reached: end - 10 },
      { id: 3, reached: 0 },
    ]);
    inSync.sample(1000 * second, end);
    return inSync.ids.join();
  });
  expect(sets).toEqual(['1,2,3', '1,2,3', '1,2,3', '1,2', '1,2']);
});

test('an idle hour does not count as lag', () => {
  const inSync = new InSyncReplicas(1, LAG_MS, 10, 0);
  expect(inSync.update(0, 10, [{ id: 2, reached: 10 }])).toBe(true);
  inSync.sample(3_600_000);
  expect(inSync.update(3_601_000, 20, [{ id: 2, reached: 10 }])).toBe(false);
});

test('a follower that was disconnected has to catch up again', () => {
  const inSync = new InSyncReplicas(1, LAG_MS, 10, 0);
  inSync.update(0, 10, [{ id: 2, reached: 10 }]);
  inSync.update(1, 10, []);
  inSync.update(2, 10, [{ id: 2, reached: 5 }]);
  expect(inSync.ids).toEqual([1]);
});
