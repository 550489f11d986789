import { describe, expect, test } from 'vitest';
import { promiseOf, writesWithoutOneNode } from '../../bench/plan/guarantee.js';
import { columnsOf, mainRows, pairsOf } from '../../bench/plan/main-table.js';
import { type BenchFlags, planFrom } from '../../bench/plan/options.js';
import { cellName, cellsOf } from '../../bench/plan/plan.js';
import { parseScenario } from '../../bench/plan/scenario-file.js';
import { strikesOf } from '../../bench/plan/strikes.js';
import { reportOf } from '../../bench/report/figures.js';
import { resultPage } from '../../bench/report/html.js';
import { overviewTables } from '../../bench/report/overview.js';
import { loadOf, rowChangesOf } from '../../bench/report/row-comparisons.js';
import { resultText } from '../../bench/report/table.js';
import { slicedResult } from './sliced-result.js';

const plain = (text: string): string => text.replaceAll('\u202f', '').replace(/\s+/g, ' ');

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
    const result = await slicedResult(flags);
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
    const changes = rowChangesOf(reportOf(await slicedResult(flags)));
    expect(changes.length).toBeGreaterThan(0);
    for (const { changed, subject, base, costs } of changes) {
      expect(costs.length).toBeGreaterThan(0);
      for (const { column } of costs) {
        const [one, other] = [subject, base].map((row) => ({
          ...loadOf(column, row).settings,
          window: loadOf(column, row).window,
        }));
        const differing = Object.keys({ ...one, ...other }).filter(
          (name) => name !== changed.name && one[name] !== other[name],
        );
        // Five batches in flight hold more records of some sizes than of others.
        const forced = { acks: ['idempotence'], batch: ['window'], recordBytes: ['window'] }[changed.name] ?? [];
        expect(
          differing.filter((name) => !forced.includes(name)),
          changed.name,
        ).toEqual([]);
      }
    }
  },
);

test('batches and codecs are judged by the producer that does not wait, and a question says what a batch held', async () => {
  const text = plain(resultText(await slicedResult({ batch: '1,16k', compression: 'none,zstd' })));
  expect(text).toContain('batches of 16 KiB instead of batches of 1 record: no waiting: 14–18 times the records/s.');
  expect(text).toMatch(
    /zstd instead of no compression: no waiting: .*; no waiting, at 50 Mbit\/s: .*; 86 % fewer bytes; 2 instead of 1 µs/,
  );
  const [{ head, rows }] = overviewTables(reportOf(await slicedResult({ batch: '1,16k' })));
  expect(rows.map((row) => row[head.findIndex((title) => title.endsWith('per batch'))])).toEqual(['1', '16']);
});

test('three replicas are the recommended row, and their cost is stated', async () => {
  const text = plain(resultText(await slicedResult({ replicas: '1,3,5' })));
  expect(text.match(/replication factor \d instead of replication factor \d/g)).toEqual([
    'replication factor 3 instead of replication factor 1',
    'replication factor 5 instead of replication factor 3',
  ]);
});

test.each([
  [{ acks: '1,all' }, 'cloud', '--environment local'],
  [{ replicas: '2,3' }, 'cloud', '--environment local'],
  [{ acks: '1,all', rate: '5000' }, 'cloud', '--environment local'],
  [{ acks: '1,all', environment: 'local' }, 'local', '--environment cloud'],
])('%j runs in the environment %s, and its table names the flag for the other', async (flags, name, flag) => {
  const result = await slicedResult(flags);
  expect(result.plan.environments.map((one) => one.name)).toEqual([name]);
  expect(plain(resultText(result))).toContain(flag);
});

test.each([
  [{ rounds: '10' }, { pairs: 10 }],
  [{ survival: 'none' }, { survival: 'none' }],
  [{ curves: false }, { lightLoads: false }],
  [{ rate: '5000' }, { ratePerSecond: 5000 }],
])('%j changes only what it names in a question', (flags, change) => {
  const question = { acks: '1,all', fsyncLatency: '4ms' };
  expect(planFrom({ ...question, ...flags })).toEqual({ ...planFrom(question), ...change });
});

test.each([
  [{ acks: '1,all' }, 32],
  [{ replicas: '1,3' }, 32],
  [{ batch: '1,16k' }, 20],
  [{ preset: 'start' }, 20],
])('%j is measured in %d pairs', (flags, pairs) => {
  expect(pairsOf(planFrom(flags))).toBe(pairs);
});

test('--rounds sets the pairs of the preset start too, but not in a scenario file', () => {
  expect(planFrom({ preset: 'start', rounds: '50' })).toEqual({ ...planFrom({ preset: 'start' }), pairs: 50 });
  const scenario = parseScenario('preset: start\nrounds: 3', 's.yaml');
  expect([scenario.rounds, pairsOf(scenario)]).toEqual([3, 20]);
});

test.each([undefined, 'kafka'])('no column exceeds --window (%s)', async (remote) => {
  const columns = columnsOf(planFrom({ acks: '1,all', compression: 'none,zstd', window: '20' }, remote));
  expect(columns.flatMap(({ writers }) => writers ?? [])).toEqual([1, 16]);
  const windows = columns.flatMap(({ loads }) => loads.map(({ window }) => window));
  await slicedResult({ acks: '1,all', window: '20' }, undefined, ({ window }) => windows.push(window));
  expect(Math.max(...windows)).toBe(20);
});

test.each([
  [{ kill: false, faults: 'cut-off' }, '--faults: not with --no-kill'],
  [{ survival: 'none', strikes: '2' }, '--strikes: not with --survival none'],
  [{ kill: false, simulatePowerCut: true }, '--simulate-power-cut: not with --no-kill'],
  [{ kill: false, survival: 'every' }, '--survival: not with --no-kill'],
  [{ curves: false, rate: '100' }, '--rate: not with --no-curves'],
  [{ processes: '2' }, 'add --preset default'],
])('%j contradicts itself, and is refused', (flags, message) => {
  expect(() => planFrom({ acks: '1,all', ...flags })).toThrow(message);
});

test('the lists of a scenario file, and single values, still filter the preset "default"', () => {
  for (const plan of [parseScenario('acks: [1, all]\nreplicas: [2, 3]', 's.yaml'), planFrom({ size: '1k' })])
    expect([plan.preset, plan.mainTableOnly]).toEqual(['default', undefined]);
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
