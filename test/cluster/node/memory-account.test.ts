import { expect, test } from 'vitest';
import { memoryLimitFor } from '../../../src/system/memory-limit.js';
import { NO_QUEUES, SimulatedCluster } from '../simulated-cluster.js';

const MIB = 2 ** 20;
const OPTIONS = { ...NO_QUEUES, topics: [], memoryLimitBytes: 100 * MIB };

test('the default limit follows the smaller of heap and container', () => {
  expect(memoryLimitFor(256 * MIB, Infinity)).toBe(112 * MIB);
  expect(memoryLimitFor(4096 * MIB, 768 * MIB)).toBe(192 * MIB);
  expect(memoryLimitFor(32 * MIB, Infinity)).toBe(4 * MIB);
});

test('one node near its limit raises the alarm on all nodes without flapping, until it goes silent', async () => {
  const scenario = async (cluster: SimulatedCluster) => {
    const { node } = cluster.sim(1);
    const changes: (string | undefined)[] = [];
    let mib = 0;
    node.memory.watch((alarm) => changes.push(alarm));
    cluster.sim(3).node.memory.track('sessions', () => mib * MIB);
    const at = async (heldMib: number) => {
      mib = heldMib;
      await cluster.sleep(500);
      return node.memory.isFull ? 'full' : node.figures().checked.warnings.some((text) => /^memory alarm/.test(text));
    };
    const seen = [await at(79), await at(81), await at(100), await at(76), await at(74), await at(79)];
    expect(seen).toEqual([false, true, 'full', true, false, false]);
    expect(changes).toEqual([
      expect.stringContaining('node 3 is low on memory (81.0 of 100.0 MiB: sessions 81.0)'),
      undefined,
    ]);

    mib = 90;
    await cluster.until(() => cluster.sim(1).node.memory.alarm);
    cluster.isolate(3);
    await cluster.sleep(6000);
    expect(cluster.nodes.map(({ node }) => node.memory.alarm !== undefined)).toEqual([false, false, true]);
  };
  await SimulatedCluster.run(1, scenario, OPTIONS);
});

test('a full node is not hidden by another that raised the alarm first', async () => {
  const scenario = async (cluster: SimulatedCluster) => {
    cluster.sim(2).node.memory.track('sessions', () => 85 * MIB);
    await cluster.sleep(500);
    cluster.sim(3).node.memory.track('sessions', () => 100 * MIB);
    await cluster.sleep(500);
    const seen = cluster.nodes.map(({ node: { memory } }) => [memory.isFull, memory.alarm?.slice(0, 6)]);
    expect(seen).toEqual(Array(3).fill([true, 'node 3']));
  };
  await SimulatedCluster.run(1, scenario, OPTIONS);
});
