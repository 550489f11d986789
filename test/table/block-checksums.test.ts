// A read checks only its value's blocks once their batch has been checked, and never returns a byte unchecked.
import { expect, test, vi } from 'vitest';
import { KEEP_MS } from '../../src/machine/command-reader.js';
import { Table } from '../../src/table/main.js';
import { BLOCK_BYTES, BlockChecksums } from '../../src/table-leader/block-checksums.js';
import { NO_QUEUES, SimulatedCluster } from '../cluster/simulated-cluster.js';
import { codeOf, keysOf, MIB, put } from './tables.js';

/** Of all lengths up to a few blocks, so that values begin and end anywhere in one. */
const PUTS = keysOf(300).map((key, i) => put(key, `<${key}>`.repeat(2 * i)));

/** Loads `PUTS` in one batch, and reads a key, a while ago. */
function simulate(scenario) {
  const run = async (cluster: SimulatedCluster) => {
    const table = new Table(...cluster.client({ name: 'kv', requestTimeoutMs: 2000 }));
    await table.batch(PUTS);
    await table.get(PUTS[1].key);
    await cluster.sleep(2 * KEEP_MS);
    await scenario(cluster, table, cluster.sim(1).node.replica('kv', 0).log);
  };
  return SimulatedCluster.run(1, run, { ...NO_QUEUES, topics: [] }, { size: 1 });
}

test('paced gets read a few blocks each, and a scan reads the batch once', () =>
  simulate(async (cluster, table, log) => {
    const [batches, blocks] = [vi.spyOn(log, 'viewsFrom'), vi.spyOn(log, 'uncheckedBytes')];
    const readsOfTheBatch = () => batches.mock.results.filter(({ value }) => value.views[0]?.length > MIB / 2).length;
    for (const { key, value } of PUTS) {
      expect(await table.get(key)).toBe(value);
      expect(blocks.mock.lastCall[2]).toBeLessThan(value.length + 2 * BLOCK_BYTES);
      await cluster.sleep(100);
    }
    expect([readsOfTheBatch(), blocks.mock.calls.length]).toEqual([0, PUTS.length]);
    expect(await table.values().all()).toEqual(PUTS.map(({ value }) => value));
    expect([readsOfTheBatch(), blocks.mock.calls.length]).toEqual([1, PUTS.length]);
  }));

test.each([0, 2500, 4999])('a bit that flips later in byte %i of a value fails its read', (at) =>
  simulate(async (cluster, table) => {
    const { key, value } = PUTS[290];
    const { fileSystem } = cluster.sim(1).machine;
    const [path, bytes] = [...fileSystem.files()].find(
      ([path, bytes]) => path.endsWith('.log') && bytes.includes(value),
    );
    fileSystem.flipBits(path, bytes.indexOf(value) + at, 1);
    expect(await codeOf(table.get(key))).toBe('CORRUPT_LOG');
  }),
);

test("the checksums of a node's tables share one bound, and the largest user gives way", () => {
  const memory = { limitBytes: 32 * 100_000 };
  const [large, small] = [new BlockChecksums(memory), new BlockChecksums(memory)];
  const body = Buffer.alloc(100 * BLOCK_BYTES);
  const kept = (checksums: BlockChecksums) => keysOf(500).filter((_, offset) => checksums.get(offset)).length;
  for (let offset = 0; offset < 500; offset++) large.add(offset, 0, body, 0);
  expect(kept(large)).toBe(100);
  for (let offset = 0; offset < 20; offset++) small.add(offset, 0, body, 0);
  expect([kept(large), kept(small)]).toEqual([80, 20]);
});

test('the checksums of trimmed commands are dropped', () => {
  const checksums = new BlockChecksums({ limitBytes: 2 ** 30 });
  for (let offset = 0; offset < 500; offset++) checksums.add(offset, 0, Buffer.alloc(BLOCK_BYTES), offset - 10);
  expect(keysOf(500).filter((_, offset) => checksums.get(offset)).length).toBeLessThan(25);
});
