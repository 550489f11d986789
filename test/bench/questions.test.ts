import { describe, expect, test } from 'vitest';
import { latencyHistogram, recordLatency } from '../../bench/load/load.js';
import { promiseOf, writesWithoutOneNode } from '../../bench/plan/guarantee.js';
import { type BenchFlags, planFrom } from '../../bench/plan/options.js';
import { cellName, cellsOf, isIdempotent, recordsInFullBatches } from '../../bench/plan/plan.js';
import { mainRows } from '../../bench/plan/rankings.js';
import { parseScenario } from '../../bench/plan/scenario-file.js';
import { strikesOf } from '../../bench/plan/strikes.js';
import { adviceFor } from '../../bench/report/advice.js';
import { reportOf } from '../../bench/report/figures.js';
import { resultPage } from '../../bench/report/html.js';
import { overviewTables } from '../../bench/report/overview.js';
import { comparedPairs } from '../../bench/report/row-comparisons.js';
import { safetyCosts } from '../../bench/report/safety-cost.js';
import { resultText } from '../../bench/report/table.js';
import { Findings } from '../../bench/result/findings.js';
import { SingleProducer } from '../../bench/round/single-producer.js';
import { cannedResult } from './canned-result.js';

const plain = (text: string): string => text.replaceAll('\u202f', '').replace(/\s+/g, ' ');

/** Measures a plan's main table on a cluster whose every write takes `writeMs`, and keeps each load that it was given. */
async function measured(flags: BenchFlags, writeMs = 2, rateOf = (_cell, _plan) => 20_000) {
  const plan = planFrom(flags);
  const findings = new Findings();
  const loads = [];
  const single = new SingleProducer(plan, findings, { begin() {}, end() {} }, async (load, cell) => {
    loads.push({ load, cell });
    const latency = latencyHistogram();
    recordLatency(latency, writeMs);
    return { recordsPerSecond: rateOf(cell, load), p50Ms: writeMs, latency, consumerLatency: latency };
  });
  for (const round of [1, 2]) await single.rankAll(round);
  await single.timeSteadyLoads();
  await single.settleDoubts(() => true);
  const { rankings, lightLoads } = findings;
  const { workloadAdvice: _, ...canned } = cannedResult('start');
  const result = { ...canned, plan, rankings, lightLoads, survival: [], lossByBatching: [], cells: [] };
  return { loads, result: { ...result, ...adviceFor(result) } };
}

const QUESTIONS: [BenchFlags, string[]][] = [
  [{ acks: '0,1,all' }, ['all sync', '1 sync', '0 sync']],
  [{ replicas: '1,3,5' }, ['1', '3', '5']],
  [{ replicas: '1,3', minInsync: '1,3' }, ['1 1', '3 1', '3 3']],
  [{ idempotence: 'on,off', partitions: '1,12' }, ['1 on', '1 off', '12 on', '12 off']],
  [{ acks: '1,all', idempotence: 'on,off' }, ['all sync on', 'all sync off', '1 sync off']],
  [{ farReplica: '0,70ms', minInsync: '2,3' }, ['none 2', 'none 3', '70 ms 2', '70 ms 3']],
  [{ acks: '1,all', rate: '5000' }, ['all sync', '1 sync']],
  [{ acks: '1,all', batch: '16k' }, ['all sync', '1 sync']],
  [{ batch: '16k,64k', compression: 'none,zstd' }, ['16 KiB none', '16 KiB zstd', '64 KiB none', '64 KiB zstd']],
  [{ size: '100,1k', producers: '1,4' }, ['100 B 1', '100 B 4', '1 KiB 1', '1 KiB 4']],
  [{ environment: 'local,cloud', linger: '5' }, ['local', 'cloud']],
];

describe.each(QUESTIONS)('the question %j', (flags, names) => {
  test('has a row for each combination of its values, and no other', async () => {
    const { result } = await measured(flags);
    const [{ rows, leftColumns }, ...others] = overviewTables(reportOf(result));
    expect(rows.map((row) => row.slice(0, leftColumns).join(' '))).toEqual(names);
    expect([others, cellsOf(result.plan).length]).toEqual([[], names.length]);
    for (const line of resultText(result).split('\n')) expect(line.length, line).toBeLessThanOrEqual(80);
    expect(resultText(result) + resultPage(result).replace(/<script.*/s, '')).not.toMatch(/undefined|NaN/);
  });

  test('injects each fault with the settings of each row', () => {
    const plan = planFrom(flags);
    const rows = mainRows(plan).flatMap(({ environment: _, ...row }) => (row.farReplicaMs ? [] : cellName(row)));
    for (const fault of plan.faults) {
      const struck = strikesOf(plan).flatMap((strike) => (strike.fault === fault ? strike.cells.map(cellName) : []));
      expect(struck.toSorted()).toEqual([...new Set(rows)].toSorted());
    }
  });
});

test.each([...QUESTIONS.map(([flags]) => flags), { preset: 'start' }])(
  'two compared rows of %j get loads that differ in one listed setting, and in what that forces',
  async (flags) => {
    const { loads, result } = await measured(flags);
    const costs = safetyCosts(reportOf(result));
    const pairs = comparedPairs(costs, result.plan.mainTableOnly === true);
    expect(pairs.length).toBeGreaterThan(0);
    const note = plain(overviewTables(reportOf(result))[0].note);
    for (const { changed, subject, base } of pairs) {
      for (const { rows } of costs.columns) {
        const [one, other] = [subject, base].map((row) => {
          const { settings } = rows[costs.rows.indexOf(row)];
          const isOfRow = ({ cell, load }) =>
            load.countsReplicated && cellName(cell) === cellName({ producers: 1, ...settings });
          const { load, cell } = loads.find(isOfRow);
          // More records than the batches in flight hold would only wait in the producer.
          const isLimited = isIdempotent(cell) || cell.client === 'java';
          const isFull = isLimited
            ? load.window >= recordsInFullBatches(cell)
            : load.window === recordsInFullBatches(cell);
          return { ...load, ...cell, window: isFull ? 'five batches' : load.window, idempotence: isIdempotent(cell) };
        });
        const differing = Object.keys({ ...one, ...other }).filter(
          (name) => name !== changed.name && JSON.stringify(one[name]) !== JSON.stringify(other[name]),
        );
        // A window of 1,024 records fills five batches of some sizes and not of others.
        const forced = { acks: ['idempotence'], batch: ['window'] }[changed.name] ?? [];
        expect(
          differing.filter((name) => !forced.includes(name)),
          changed.name,
        ).toEqual([]);
        if (differing.includes('idempotence')) expect(note).toContain('Idempotence needs acks=all');
      }
    }
  },
);

test("the column of small batches has the defaults of Kafka's Java producer, on 12 partitions", async () => {
  const { result } = await measured({ acks: '0,1,all' });
  for (const { settings } of safetyCosts(reportOf(result)).columns[1].rows)
    expect(settings).toMatchObject({ client: 'java', batch: 16_384, lingerMs: 5, partitions: 12 });
});

test.each([
  [{ acks: '1,all' }, 'cloud', '--environment local'],
  [{ idempotence: 'on,off' }, 'cloud', '--environment local'],
  [{ replicas: '2,3' }, 'local', '--environment cloud'],
  [{ acks: '1,all', rate: '5000' }, 'local', '--environment cloud'],
])('%j runs in the environment %s, and its table names the flag for the other', async (flags, name, flag) => {
  const { result } = await measured(flags);
  expect(result.plan.environments.map((one) => one.name)).toEqual([name]);
  expect(plain(resultText(result))).toContain(flag);
});

test('the lists of a scenario file, and single values, still filter the preset "default"', () => {
  for (const plan of [parseScenario('acks: [1, all]\nreplicas: [2, 3]', 's.yaml'), planFrom({ size: '1k' })])
    expect([plan.preset, plan.mainTableOnly]).toEqual(['default', undefined]);
});

test('--rate is the rate of the steady load alone', async () => {
  const { loads } = await measured({ acks: '1,all', rate: '700' });
  const kinds = loads.map(({ load }) => `${load.consumer} ${load.ratePerSecond}`);
  expect(new Set(kinds)).toEqual(new Set(['undefined undefined', 'true 700']));
});

test('behind a long link, every round of throughput lasts ten writes', async () => {
  const { loads } = await measured({ acks: '1,all' }, 240);
  const lengths = loads.flatMap(({ load }) => (load.countsReplicated ? load.seconds : []));
  expect(new Set(lengths)).toEqual(new Set([2.4]));
});

test.each([
  [[1, 1], 2],
  [[0.5, 0.5], 2],
  [[0.5, 1.5], 2],
  [[0.95, 0.8, 0.7], 3],
])('rounds at %j of the rate end after %d, when no further one can decide', async (shares, rounds) => {
  let round = 0;
  const rateOf = (cell, load) =>
    20_000 * (cell.acks === 'all' && !cell.client && load.window > 1 && !load.consumer ? shares[round++] : 1);
  const { result } = await measured({ acks: '1,all' }, 2, rateOf);
  expect(safetyCosts(reportOf(result)).columns.map(({ rows }) => rows[0].rates.length)).toEqual([rounds, 2]);
});

test("a preset's faults have the replication factor of its main table", () => {
  const cells = strikesOf(planFrom({ preset: 'start', replicas: '1' })).flatMap((strike) => strike.cells);
  expect(new Set(cells.map(({ replicas }) => replicas))).toEqual(new Set([1]));
});

test('the guarantee depends on the replicas that a fault spares', () => {
  const mayLose = (replicas: number) => promiseOf('power-leader', 'all', 'none', replicas).mayLose;
  expect([1, 2, 3, 5].map(mayLose)).toEqual(['unsynced', 'nothing', 'nothing', 'nothing']);
  expect(promiseOf('power-leader', 'all', 'sync', 1).mayLose).toBe('nothing');
  const rows = [{ replicas: 1 }, { replicas: 2 }, {}, { minInSyncReplicas: 3 }, { replicas: 5, minInSyncReplicas: 4 }];
  expect(rows.map((row) => writesWithoutOneNode({ acks: 'all', ...row }))).toEqual([false, false, true, false, true]);
});
