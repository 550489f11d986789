// A table's log follows the size of its data.
import { expect, test } from 'vitest';
import { Table } from '../../src/table/main.js';
import { NO_QUEUES, SimulatedCluster } from '../cluster/simulated-cluster.js';
import { MIB } from './tables.js';

const LARGE = 'x'.repeat(MIB / 4);

function simulate(options, scenario) {
  const run = async (cluster: SimulatedCluster) => {
    const table = new Table(...cluster.client({ name: 'kv', ...options }));
    await table.put('first', '');
    await scenario(cluster, table, cluster.sim(1).node.replica('kv', 0).log);
  };
  return SimulatedCluster.run(1, run, { ...NO_QUEUES, topics: [] }, { size: 1, limitMs: 900_000 });
}

const longestSegment = (log) => Math.max(...log.timedSegments.map(({ length }) => length));

test('a small table has small segments and its whole history, and gives the space back when it is idle', () =>
  simulate({}, async (cluster, table, log) => {
    for (let i = 0; i < 80; i++) await table.put('key', LARGE);
    expect(longestSegment(log)).toBeLessThanOrEqual(4 * MIB);
    expect((await table.watch({ after: 1 }).next()).value.revision).toBe(2);
    await cluster.until(() => log.sizeBytes < 5 * MIB);
    expect(await table.values().all()).toEqual(['', LARGE]);
  }));

test('segments grow with the live bytes, beyond their least size', () =>
  simulate({}, async (_, table, log) => {
    // With its key, each value has an odd size, so a sixteenth of the live bytes is seldom a whole number.
    const value = 'x'.repeat(MIB - 2);
    for (let i = 0; i < 90; i++) await table.put(String(i).padStart(3, '0'), value);
    expect(longestSegment(log)).toBeGreaterThan(4.5 * MIB);
  }));

test.each([8, 32])('a segment size of %i MiB that is given holds from the start', (size) =>
  simulate({ segmentBytes: size * MIB }, async (_, table, log) => {
    for (let i = 0; i < 24; i++) await table.put('key', LARGE);
    expect(longestSegment(log)).toBeGreaterThan(5 * MIB);
  }),
);

test('a writer waits while the log is not trimmed, but is not stopped', () =>
  simulate({ segmentBytes: MIB }, async (cluster, table, log) => {
    const overwrite = async () => {
      for (let i = 0; i < 40; i++) await table.put('key', LARGE);
    };
    const usualMs = await cluster.time(overwrite);
    log.deleteBefore = () => new Promise(() => {});
    expect(await cluster.time(overwrite)).toBeGreaterThan(usualMs + 2000);
  }));

test('old values are copied and trimmed under a writer that would make the next snapshot due during each one', () =>
  simulate({ segmentBytes: MIB }, async (cluster, table, log) => {
    // A large index takes this long to encode.
    const running = cluster.sim(1).node.machine('kv', 0).local;
    const snapshot = running.snapshot.bind(running);
    running.snapshot = () => cluster.sleep(200).then(() => snapshot());
    let peakBytes = 0;
    for (let i = 0; i < 160; i++) {
      await table.put('key', LARGE);
      peakBytes = Math.max(peakBytes, log.sizeBytes);
    }
    expect(peakBytes).toBeLessThan(10 * MIB);
    expect(await table.values().all()).toEqual(['', LARGE]);
  }));
