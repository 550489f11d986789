import fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { limitOf } from '../../bench/result/limits.js';
import { type Moment, costsBetween, costsPerRecord, syncQuantile } from '../../bench/round/cell-costs.js';
import type { NodeStatus } from '../../src/cluster/status.js';

describe('quantiles of the journal’s syncs', () => {
  test('lie within the bounds of their histogram bucket', () => {
    // Bucket 3 ends at 128 µs and begins at 64.
    const counts = [0, 0, 0, 100, 0, 1, 0];
    expect(syncQuantile(counts, 0.5)).toBeGreaterThanOrEqual(0.064);
    expect(syncQuantile(counts, 0.5)).toBeLessThanOrEqual(0.128);
    expect(syncQuantile(counts, 1)).toBeCloseTo(0.512);
  });

  test('increase with the requested quantile', () => {
    const buckets = fc.array(fc.nat(1000), { minLength: 2, maxLength: 16 }).filter((counts) => counts.some(Boolean));
    fc.assert(
      fc.property(
        buckets,
        fc.double({ min: 0, max: 1, noNaN: true }),
        fc.double({ min: 0, max: 1, noNaN: true }),
        (counts, a, b) => {
          expect(syncQuantile(counts, Math.min(a, b))).toBeLessThanOrEqual(syncQuantile(counts, Math.max(a, b)));
        },
      ),
    );
  });
});

describe('the cost of a cell', () => {
  const load = (cpuMs: number, gcMs: number) => ({
    pid: 1,
    memory: { rss: 1e8, heapUsed: 0, external: 0 },
    cpu: { userMs: cpuMs, systemMs: 0 },
    eventLoopDelay: { meanMs: 0.1, p99Ms: 2, maxMs: 5 },
    garbageCollection: { count: 1, totalMs: gcMs },
  });
  const moment = (atMs: number, logEnd: number, leader = 1): Moment => {
    const journal = {
      syncLatencyBuckets: [0, 0, 0, atMs / 10, 0],
      writtenBytes: logEnd * 200,
      payloadBytes: logEnd * 110,
      syncs: atMs / 10,
    };
    const status = (nodeId: number) =>
      ({
        nodeId,
        uptimeMs: atMs,
        journal,
        traffic: { bytesIn: logEnd * 100, bytesOut: logEnd },
        ...load(atMs / 2, atMs / 100),
      }) as unknown as NodeStatus;
    const nodes = [1, 2, 3].map(status);
    return {
      atMs,
      leader: { node: leader, term: 1, uptimeMs: atMs, syncs: 0, logEnd, nodes },
      clients: [load(atMs, 0)],
      busyMs: atMs * 3,
      deviceBytes: logEnd * 300,
    };
  };

  test('is counted per process, per record and per accepted byte', () => {
    const costs = costsBetween(moment(0, 0), moment(1000, 10_000), 100);
    expect(costs.processes!.map(({ role, node }) => [role, node])).toEqual([
      ['client', undefined],
      ['leader', 1],
      ['follower', 2],
      ['follower', 3],
    ]);
    expect(costs.processes![0]).toMatchObject({ cpuPercent: 100, cpuUsPerRecord: 100, gcPercent: 0 });
    expect(costs.processes![1]).toMatchObject({ cpuPercent: 50, cpuUsPerRecord: 50, gcPercent: 1, loopDelayP99Ms: 2 });
    expect(costs.writtenPerByte).toEqual({ log: 1.1, journal: 2, device: 3 });
    expect(costs.syncs).toMatchObject({ counts: [0, 0, 0, 100, 0], bytesPerSync: 20_000 });
  });

  test('is summed over all nodes for each record', () => {
    const [before, after] = [moment(0, 0), moment(1000, 10_000)];
    const { processes } = costsBetween(before, after, 100);
    const costs = { clientCpuUs: 100, nodesCpuUs: 150, networkBytes: 303, fsyncs: 0.03 };
    expect(costsPerRecord(before.leader, after.leader, processes!, 6e6)).toEqual({ ...costs, deviceBytes: 600 });
    expect(costsPerRecord(before.leader, after.leader, processes!, Number.NaN)).toEqual(costs);
  });

  test('is not reported if the leader changed or accepted no records', () => {
    expect(costsBetween(moment(0, 0, 1), moment(1000, 10_000, 2), 100)).toEqual({});
    expect(costsBetween(moment(0, 5), moment(1000, 5), 100)).toEqual({});
  });
});

test.each([
  ['node', 2, 50, [60, 35, 35], 0.9],
  ['client', 2, 95, [40, 20, 20], 0.9],
  ['disk', 2, 30, [30, 20, 20], 0.9],
  ['disk', 16, 50, [60, 35, 35], 0.9],
  ['client', 16, 100, [60, 35, 35], 0.9],
  ['node', 16, 50, [110, 35, 35], 0.9],
  [undefined, 16, 30, [60, 35, 35], 0],
  [undefined, 16, 30, [79, 35, 35], 0.5],
])(
  'the %s is reported as the bottleneck with %i cores, a client at %i and nodes at %j percent CPU',
  (limit, cores, client, nodes, syncing) => {
    const busy = (cpuPercent: number) => ({ cpuPercent });
    expect(limitOf([busy(client)], nodes.map(busy), syncing, cores)).toBe(limit);
  },
);
