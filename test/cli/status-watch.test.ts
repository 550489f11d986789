/** What `varve status --watch` writes, and when it ends. */
import { expect, test } from 'vitest';
import { watchStatus } from '../../src/cli/reports/status-watch.js';
import { reportedHealth } from '../../src/cluster/reported-health.js';
import type { NodeStatus } from '../../src/cluster/status.js';
import { VarveError } from '../../src/errors/errors.js';
import { startCluster, until } from '../cluster/harness.js';

/** Runs the watch over a list of statuses or errors, and aborts it after the last. */
async function watched(looks: readonly (NodeStatus | VarveError)[], output: object, json = false): Promise<string> {
  const interrupt = new AbortController();
  let text = '';
  let at = 0;
  await watchStatus({
    fetch: async () => {
      const look = looks[at++]!;
      if (at === looks.length) interrupt.abort();
      if (look instanceof VarveError) throw look;
      return look;
    },
    output: { ...output, write: (piece) => (text += piece) },
    ...{ intervalMs: 1, json, signal: interrupt.signal },
  });
  return text;
}

test('status --watch shows rates, problems and busy partitions, and waits for a node that is briefly down', async () => {
  const cluster = await startCluster(1, { topics: [{ name: 'events', partitions: 9 }] });
  await until('the node is ready', () => reportedHealth(cluster.node(1).status()).reasons.length === 0);
  const real = cluster.node(1).status();
  const at = (uptimeMs: number, ends: readonly number[]): NodeStatus => ({
    ...{ ...real, uptimeMs, warnings: [] },
    partitions: real.partitions.map((p, i) => ({ ...p, logEnd: ends[i] ?? 0, throttled: i === 7 })),
  });
  const gone = new VarveError('CONNECTION_LOST', 'cannot connect');
  const screen = await watched([at(1000, []), gone, at(3000, [0, 0, 500])], { isTTY: true, rows: 8 });
  const frames = screen.split('\u001b[H\u001b[J');
  expect(frames).toHaveLength(4);
  expect(frames[2]).toBe('cannot connect');
  expect(frames[3]).toMatch(/events-7 .*throttled.*events-2 [^\n]* 250 /s);
  expect(frames[3]).toContain('and 7 more');
  expect(screen.endsWith('\u001b[?1049l')).toBe(true);
  expect(frames[3]!.split('\n').length).toBeLessThanOrEqual(8);

  const log = await watched([real, gone], {}, true);
  expect(
    log
      .trimEnd()
      .split('\n')
      .map((line) => JSON.parse(line)),
  ).toMatchObject([{ nodeId: 1 }, { error: gone.code }]);

  const refused = new VarveError('WRONG_CLUSTER', 'not this one');
  await expect(watched([refused, real], { isTTY: true })).rejects.toBe(refused);
});
