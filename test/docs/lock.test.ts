// The lock of docs/reference/tables.md, in a cluster on simulated time.
import { expect, test } from 'vitest';
import { sleep as simulatedSleep, until } from '../cluster/harness.js';
import { clientTable, simulateTable, tableOf } from '../table/tables.js';
import { blocksOf } from './pages.js';

const TTL_MS = 15_000;
const source = /^async function withLock.*?^}/ms.exec(blocksOf('docs/reference/tables.md', 'js').join(''))[0];

async function start() {
  const { cluster, table } = await simulateTable(3);
  const { after, cancel, monotonic } = cluster.runtime.environment;
  const sleep = (ms, _, { signal }) =>
    new Promise((resolve, reject) => {
      signal.throwIfAborted();
      signal.addEventListener('abort', reject);
      after(ms, () => resolve(signal.removeEventListener('abort', reject)));
    });
  const globals = {
    sleep,
    setTimeout: (task, ms) => after(ms, task),
    clearTimeout: cancel,
    performance: { now: monotonic },
  };
  const withLock = new Function(...Object.keys(globals), `return ${source}`)(...Object.values(globals));
  return { cluster, table, lock: (handle, work) => withLock(handle, 'lock', TTL_MS, work) };
}

test('a holder keeps the lock beyond its time and through an election, and releases it when its work throws', async () => {
  const { cluster, table, lock } = await start();
  const other = clientTable(cluster);
  const holding = lock(table, async (_, lost) => {
    for (let second = 0; second < 60; second++) {
      if (second === 20) await cluster.stopNode(await cluster.leader('kv'));
      expect(await lock(other, () => {})).toBe(false);
      await simulatedSleep(1000);
    }
    expect(lost.aborted).toBe(false);
    throw new Error('work failed');
  });
  await expect(holding).rejects.toThrow('work failed');
  expect(await lock(other, () => {})).toBe(true);
});

test('a holder that is cut off stops before the next one begins, which has a higher token and keeps its lock', async () => {
  const { cluster, table, lock } = await start();
  const own = tableOf({ node: cluster.node(1), name: 'kv' });
  const link = { restored: Promise.resolve(), restore: undefined };
  const behindLink = { batchIf: (...args) => link.restored.then(() => own.batchIf(...args)) };
  let first: { token: number; lost: AbortSignal };
  const holding = lock(behindLink, async (token, lost) => {
    first = { token, lost };
    await new Promise((resolve) => lost.addEventListener('abort', resolve));
  });
  await until('the first process holds the lock', () => first !== undefined);
  await simulatedSleep(TTL_MS);
  link.restored = new Promise((resolve) => (link.restore = resolve));

  const takeOver = async (token, lost) => {
    expect(first.lost.aborted).toBe(true);
    expect(token).toBeGreaterThan(first.token);
    link.restore();
    await holding;
    expect([await table.get('lock'), lost.aborted]).toEqual(['held', false]);
  };
  while (!(await lock(table, takeOver))) await simulatedSleep(100);
});
