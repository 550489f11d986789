import { expect, test } from 'vitest';
import { ControllerState } from '../../src/controller/controller-state.js';
import { checkQuotaChanges, type QuotaEntity, Quotas } from '../../src/controller/quotas.js';
import { simulateCluster } from '../cluster/harness.js';

test("the quota that applies follows Kafka's order of precedence", () => {
  const order: QuotaEntity[] = [
    { user: 'alice', clientId: 'app' },
    { user: 'alice', clientId: null },
    { user: 'alice' },
    { user: null, clientId: 'app' },
    { user: null, clientId: null },
    { user: null },
    { clientId: 'app' },
    { clientId: null },
  ];
  const others = [{ user: 'bob' }, { clientId: 'other' }, { user: 'alice', clientId: 'other' }];
  const quotas = new Quotas([...others, ...order].map((entity) => ({ ...entity, produceBytesPerSecond: 1 })));
  for (const entity of order) {
    expect(quotas.find('produceBytesPerSecond', 'alice', 'app')).toEqual({ ...entity, produceBytesPerSecond: 1 });
    // A quota that does not set this limit must not hide a less specific quota that does.
    quotas.apply([{ ...entity, produceBytesPerSecond: null, maxConnections: 1 }]);
  }
  expect(quotas.find('produceBytesPerSecond', 'alice', 'app')).toBeUndefined();
});

test('a quota change keeps the limits that it omits, removing the last limit deletes the quota, and snapshots keep the rest', () => {
  const state = new ControllerState();
  const change = (...changes: object[]) => state.apply({ type: 'change-quotas', changes });
  change({ user: 'a', produceBytesPerSecond: 1 }, { user: null, maxConnections: 0 }, { user: 'b', maxConnections: 1 });
  change({ user: 'a', consumeBytesPerSecond: 2 }, { user: 'b', maxConnections: null });
  const restored = new ControllerState();
  restored.restore(structuredClone(state.snapshot()));
  expect(restored.quotas.rows).toStrictEqual([
    { user: 'a', produceBytesPerSecond: 1, consumeBytesPerSecond: 2 },
    { user: null, maxConnections: 0 },
  ]);
});

test('beyond 10,000 quotas, a list of changes is refused as a whole, and existing quotas can still change', () => {
  const quotas = new Quotas(Array.from({ length: 10_000 }, (_, i) => ({ user: `${i}`, maxConnections: 1 })));
  const raise = { user: '0', maxConnections: 2 };
  expect(quotas.apply([raise, { user: 'new', maxConnections: 1 }])?.message).toMatch(/at most 10000 quotas/);
  expect(quotas.find('maxConnections', '0', '')?.maxConnections).toBe(1);
  expect(quotas.apply([raise])).toBeNull();
});

test.each([
  [{ maxConnections: 1 }, 'needs a user, a clientId or both'],
  [{ user: '' }, '1 to 255 characters, or null'],
  [{ clientId: '\ud800' }, 'invalid clientId'],
  [{ user: 'a', produceBytesPerSecond: 0 }, 'an integer of at least 1'],
  [{ user: 'a', consumeBytesPerSecond: '1MB' }, 'an integer of at least 1'],
  [{ user: 'a', maxConnection: 1 }, 'maxConnections'],
])('the quota change %j is refused', (change, message) => {
  expect(() => checkQuotaChanges([change])).toThrow(message);
});

test('quotas reach every node and survive a restart', async () => {
  const cluster = await simulateCluster(3, { heartbeatMs: 200, electionMs: 1000 });
  const quota = { user: null, clientId: 'app', produceBytesPerSecond: 2 ** 40 };
  for (const node of cluster.nodes) await node.quotas.change([{ ...quota, maxConnections: undefined } as never]);
  await cluster.stopAll();
  for (const id of [1, 2, 3]) await cluster.startNode(id);
  for (const node of cluster.nodes) expect(await node.quotas.list()).toStrictEqual([quota]);
});
