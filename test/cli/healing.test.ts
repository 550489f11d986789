import { expect, test } from 'vitest';
import { startCluster, until } from '../cluster/harness.js';
import { varve } from './varve.js';

test('cluster healing shows the setting, and pauses and resumes', async () => {
  const cluster = await startCluster(1, { healAfterMs: 60_000 });
  await until('the cluster has its feature level', () => cluster.node(1).cluster.view.featureLevel >= 7);
  const run = (...args: string[]) => varve('cluster', 'healing', ...args, '--broker', cluster.brokers.join());
  expect(await run()).toMatchObject({
    code: 0,
    stdout: 'self-healing is on: a node counts as gone after 60 s\nnothing to move\n',
  });
  expect((await run('--pause')).stdout).toMatch(/^self-healing is paused/);
  expect(JSON.parse((await run('--json')).stdout)).toMatchObject({ afterMs: 60_000, isPaused: true });
  expect((await run('--resume')).stdout).toMatch(/^self-healing is on/);
  expect(await run('--pause', '--resume')).toMatchObject({ code: 2 });
});
