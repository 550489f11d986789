// The warning about queues that nobody consumes, which must come before they block publishers.
import { expect, test } from 'vitest';
import { sentenceOf } from '../../../src/cluster/finding.js';
import { idleQueueFindings } from '../../../src/cluster/health/idle-queues.js';
import { SimulatedCluster } from '../simulated-cluster.js';

const GIB = 2 ** 30;
const MEMORY = { usedBytes: 0, limitBytes: GIB };
const queueOf = (name, readyBytes) => ({ name, gauges: { ready: 1, delayed: 0, readyBytes } });
const diskOf = (freeGib) => ({ freeBytes: freeGib * GIB, totalBytes: 100 * GIB });

test('the largest queues are named once they hold a quarter as much disk as is left', () => {
  const idle = [queueOf('small', GIB), queueOf('large', 9 * GIB)];
  expect(idleQueueFindings(idle, MEMORY, diskOf(50))).toEqual([]);
  expect(idleQueueFindings(idle, MEMORY, null)).toEqual([]);
  const [finding] = idleQueueFindings(idle, MEMORY, diskOf(40));
  expect(sentenceOf(finding)).toMatch(/hold about 10240 MiB of disk, .* The largest are large, small: /);
});

test('small queues are not blamed for a disk that something else has filled', () => {
  expect(idleQueueFindings([queueOf('small', 2 ** 20)], MEMORY, diskOf(0))).toEqual([]);
});

test('a cluster warns of growing numbers of queues without a consumer well before the memory alarm', () =>
  SimulatedCluster.run(
    1,
    async (cluster) => {
      const { node } = cluster.sim(1);
      const findings = () => cluster.nodes.flatMap((each) => each.node.status().health.findings ?? []);
      for (let round = 0; !findings().some(({ code }) => code === 'idle-queues'); round++) {
        expect(node.memory.usage().usedBytes).toBeLessThan(0.6 * node.memory.limitBytes);
        await Promise.all(Array.from({ length: 200 }, (_, i) => cluster.engine(1).declare(`device-${round}-${i}`, {})));
        await cluster.sleep(31_000);
      }
      expect(node.memory.usage().usedBytes).toBeGreaterThan(0.2 * node.memory.limitBytes);
    },
    { memoryLimitBytes: 16 * 2 ** 20, heartbeatMs: 1000, electionMs: 5000 },
    { limitMs: 1_000_000 },
  ));
