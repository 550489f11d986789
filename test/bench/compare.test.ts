import { spawnSync } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { gunzipSync } from 'node:zlib';
import { beforeAll, describe, expect, test } from 'vitest';
import { compiled } from '../../harness/package-root.js';
import { comparisonText } from '../../bench/compare/command.js';
import { type Comparison, compareResults } from '../../bench/compare/compare-results.js';
import { cannotTell } from '../../bench/compare/gate.js';
import { readResult } from '../../bench/result/read-result.js';
import { checkSameWork, otherDifferences } from '../../bench/compare/same-work.js';
import { GATE_ROUNDS, gateSteps } from '../../bench/plan/gate.js';
import { type CellSettings, cellName } from '../../bench/plan/plan.js';
import type { BenchResult } from '../../bench/result/result.js';
import { comparePairs, randomFrom } from '../../harness/statistics.js';
import { varve } from '../cli/varve.js';
import { cannedResult } from './canned-result.js';
import { slicedResult } from './sliced-result.js';
import { sharedDirectory } from '../temporary-directory.js';

const TOLERANCE = 0.1;
const CANNED = cannedResult();
const folder = sharedDirectory();

function written(text: string, name = 'result.json'): string {
  writeFileSync(join(folder, name), text);
  return join(folder, name);
}

/** Fakes a run on a machine of random speed, with up to 10 % of noise in each round. */
function runOf(seed: number, speedOf: (cell: CellSettings) => number = () => 1): BenchResult {
  const random = randomFrom(seed);
  const machine = 0.3 + random();
  const cells = CANNED.cells.map((cell) => ({
    ...cell,
    rounds: cell.rounds.map((round) => {
      const ratioToFloor = 0.5 * speedOf(cell.settings) * (0.9 + 0.2 * random());
      return { ...round, ratioToFloor, recordsPerSecond: 100_000 * machine * ratioToFloor };
    }),
  }));
  return { ...CANNED, cells };
}

const isStrictest = ({ acks, flush }: CellSettings) => acks === 'all' && flush === 'sync';

describe('a build compared with itself', () => {
  let comparisons: readonly Comparison[];
  beforeAll(() => {
    comparisons = Array.from({ length: 100 }, (_, i) => compareResults(runOf(2 * i), runOf(2 * i + 1), TOLERANCE));
  });

  test('reports a regression in at most 2 of 100 comparisons, though the speed of the machine varies widely', () => {
    expect(comparisons.filter(({ regressions }) => regressions.length > 0).length).toBeLessThanOrEqual(2);
  });

  test('is never undecided', () => {
    expect(comparisons.flatMap(({ undecided }) => undecided)).toEqual([]);
  });

  test('shows a significant difference in any cell in at most about 1 of 20 comparisons', () => {
    const told = comparisons.filter(({ cells }) => cells.some(({ verdict }) => verdict !== 'not distinguishable'));
    expect(told.length).toBeLessThanOrEqual(8);
  });

  test('is reported as slower or faster overall in at most about 1 of 40 comparisons', () => {
    expect(comparisons.filter(({ all }) => all.verdict !== 'not distinguishable').length).toBeLessThanOrEqual(4);
  });

  test('has confidence intervals that contain the true ratio of 1 in over 90 of 100 cells', () => {
    const cells = comparisons.flatMap((comparison) => comparison.cells);
    const covered = cells.filter(({ interval }) => interval.low <= 1 && 1 <= interval.high).length / cells.length;
    expect(covered).toBeGreaterThan(0.9);
  });
});

test('reports a regression when throughput halves, overall and in nearly every cell', () => {
  const { cells, all, regressions } = compareResults(
    runOf(1),
    runOf(2, () => 0.5),
    TOLERANCE,
  );
  expect(all.verdict).toBe('slower');
  expect(all.ratio).toBeCloseTo(0.5, 1);
  expect(regressions[0]).toBe('all cells together');
  expect(cells.filter(({ verdict }) => verdict === 'slower').length).toBeGreaterThan(0.9 * cells.length);
});

test('reports a drop of one third at one setting for that setting only', () => {
  let found = 0;
  for (let i = 0; i < 20; i++) {
    const slower = runOf(1000 + i, (cell) => (cell.flush === 'async' && cell.acks === 1 ? 0.65 : 1));
    const { regressions } = compareResults(runOf(i), slower, TOLERANCE);
    if (regressions.length === 0) continue;
    expect(regressions.every((name) => name.startsWith('acks=1 async'))).toBe(true);
    found++;
  }
  expect(found).toBeGreaterThanOrEqual(18);
});

test('reports an improvement, and does not count it as a regression', () => {
  const { cells, regressions } = compareResults(
    runOf(5),
    runOf(6, (cell) => (isStrictest(cell) ? 2 : 1)),
    TOLERANCE,
  );
  expect(cells.find(({ settings }) => isStrictest(settings))!.verdict).toBe('faster');
  expect(regressions).toEqual([]);
});

describe('with one round per build', () => {
  const once = (run: BenchResult): BenchResult => ({
    ...run,
    cells: run.cells.map((cell) => ({ ...cell, rounds: cell.rounds.slice(0, 1) })),
  });
  const compared = (speed: number) => compareResults(once(runOf(1)), once(runOf(2, () => speed)), TOLERANCE);

  test.each([1, 0.5])('a ratio of %d is neither a regression nor a pass', (speed) => {
    const comparison = compared(speed);
    const { cells, all, regressions, undecided } = comparison;
    expect(new Set([all.verdict, ...cells.map(({ verdict }) => verdict)])).toEqual(new Set(['not distinguishable']));
    expect([regressions.length, undecided.length]).toEqual([0, cells.length]);
    expect(comparisonText(comparison, [])).toMatch(/Cannot tell: 34 of 34 settings.*$/);
  });

  test('a tenth of the rate is a regression', () => {
    expect(compared(0.1).regressions).toHaveLength(34);
  });

  test('bench compare has an exit code of its own', async () => {
    const file = written(JSON.stringify(once(runOf(1))));
    expect((await varve('bench', 'compare', file, file)).code).toBe(3);
  });
});

describe('two results of the preset start', () => {
  /** Only the setting that the plan repeats has more than one round at its peak, each with up to 20 % of noise. */
  async function runAt(seed: number, { printed = 1, peak = 1, rounds = GATE_ROUNDS } = {}): Promise<BenchResult> {
    const random = randomFrom(seed);
    const result = await slicedResult(undefined, () => printed * (0.95 + 0.1 * random()));
    const repeated = gateSteps(result.plan).flatMap((step) => (step.kind === 'cell' ? cellName(step.cell) : []));
    const cells = result.cells.map((cell) => ({
      ...cell,
      rounds: Array.from({ length: repeated.includes(cellName(cell.settings)) ? rounds : 1 }, (_, round) => {
        const speed = peak * (0.8 + 0.4 * random());
        return { ...cell.rounds[0]!, round, ratioToFloor: 0.5 * speed, recordsPerSecond: 1e5 * speed };
      }),
    }));
    return { ...result, cells };
  }
  const compared = async (change?: Parameters<typeof runAt>[1]) =>
    compareResults(await runAt(1), await runAt(2, change), TOLERANCE);

  test('of one build pass', async () => {
    expect(await compared()).toMatchObject({ regressions: [], undecided: [], unmatched: [] });
  });

  test("do not count the main table's slices as rounds, since a whole run can be faster than the next", async () => {
    const { regressions, cells } = await compared({ printed: 0.85 });
    expect([regressions, cells.map(({ load }) => load)]).toEqual([[], ['peak']]);
  });

  test('fail if the code has lost a third, although the emulated hardware hides that', async () => {
    expect((await compared({ peak: 2 / 3 })).regressions).toEqual(['acks=all sync 256k none 1k']);
  });

  test('do not pass on the emulated rates alone, as in the results of earlier releases', async () => {
    const { undecided } = compareResults(await runAt(1, { rounds: 1 }), await runAt(2, { rounds: 1 }), TOLERANCE);
    expect(undecided).toEqual(['acks=all sync 256k none 1k']);
  });
});

test.each([
  [[1, 1], true],
  [[0.4, 1.6, 0.9, 1.3], true],
  [[0.6, 0.9, 0.55, 0.8], true],
  [[0.95, 0.62, 0.8, 1.02, 0.6, 0.85, 0.7, 1], true],
  [[0.97, 1.04, 0.9, 1.1], false],
])('paired ratios of %j are too weak to pass: %s', (ratios, isWeak) => {
  expect(cannotTell(comparePairs(ratios), TOLERANCE)).toBe(isWeak);
});

test('the text lists each cell, the cells that only one run has, and the regressions', () => {
  const base = runOf(1);
  const [missing, ...others] = base.cells;
  const text = comparisonText(
    compareResults(base, { ...runOf(2, () => 0.5), cells: others.map((cell) => slowed(cell)) }, TOLERANCE),
    ['kernel: 6.1, then 6.12'],
  );
  for (const { settings } of others) expect(text).toContain(cellName(settings));
  expect(text).toContain(`Only one of the runs has: ${cellName(missing!.settings)}.`);
  expect(text).toContain('kernel: 6.1, then 6.12');
  expect(text).toMatch(/REGRESSION: all settings together, .+\.$/);
});

function slowed<T extends BenchResult['cells'][number]>(cell: T): T {
  return { ...cell, rounds: cell.rounds.map((round) => ({ ...round, ratioToFloor: round.ratioToFloor / 3 })) };
}

describe('mismatched runs', () => {
  const run = CANNED;

  test('are refused when their workloads differ, with the command to repeat', () => {
    const other = { ...run, plan: { ...run.plan, window: run.plan.window + 1 } };
    expect(() => checkSameWork(run, other)).toThrow(/window was \d+ and is \d+.*Repeat/);
    expect(() => checkSameWork(run, run)).not.toThrow();
  });

  test('are refused when one of them is invalid', () => {
    const invalid = { ...run, valid: false, problems: ['the floor reached nothing'] };
    expect(() => checkSameWork(run, invalid)).toThrow('the second run is invalid');
  });

  test('are refused when one of them was interrupted, since what it lacks may be slower', () => {
    expect(() => checkSameWork(run, { ...run, unfinished: true })).toThrow('the second run was interrupted');
  });

  test('are refused when no cell is in both, instead of finding no regression', () => {
    const [first, ...others] = run.cells;
    expect(() => checkSameWork({ ...run, cells: [first!] }, { ...run, cells: others })).toThrow(/no setting in common/);
  });

  test('are compared, with a note, when only the machine differs', () => {
    const elsewhere = { ...run, environment: { ...run.environment, cores: 64 } };
    expect(otherDifferences(run, elsewhere)).toEqual([`cores: ${run.environment.cores}, then 64`]);
  });

  test('are compared, with a note, when their warm-up times differ', () => {
    const warmer = { ...run, plan: { ...run.plan, warmUpSeconds: 7 } };
    expect(otherDifferences(run, warmer)).toEqual([`seconds of warm-up: ${run.plan.warmUpSeconds}, then 7`]);
  });
});

describe('a result file', () => {
  test('is read back as it was written', () => {
    const result = JSON.parse(JSON.stringify(CANNED));
    expect(readResult(written(JSON.stringify(result)))).toEqual(result);
  });

  test('written by the first release can be compared with a current one', () => {
    const text = gunzipSync(readFileSync(new URL('result-606fd5a.json.gz', import.meta.url))).toString();
    const released = readResult(written(text));
    checkSameWork(released, CANNED);
    const { cells } = compareResults(released, CANNED, TOLERANCE);
    expect(cells.map(({ settings }) => cellName(settings))).toEqual(['acks=all sync 256k none 1k']);
    expect(cells[0]!.ratio).toBeGreaterThan(0);
  });

  test.each([
    ['{', 'is not valid JSON'],
    ['[]', 'is not a result of "varve bench"'],
    ['null', 'is not a result of "varve bench"'],
    ['{"schema":"varve-bench","schemaVersion":0}', 'has version 0 of the result format'],
  ])('that contains %s is refused', (text, why) => {
    expect(() => readResult(written(text))).toThrow(why);
  });

  test('that is not there is refused by name', () => {
    expect(() => readResult(join(folder, 'none.json'))).toThrow(/cannot read .*none\.json/);
  });
});

test('bench compare prints its comparison as JSON, and exits with 1 for a regression', async () => {
  const base = written(JSON.stringify(runOf(1)), 'base.json');
  const next = written(JSON.stringify(runOf(2, () => 0.5)), 'new.json');
  const run = (...args: string[]) =>
    spawnSync(process.execPath, [compiled('src/cli/main.js'), 'bench', 'compare', ...args], { encoding: 'utf8' });
  const slower = run(base, next, '--json');
  expect(slower.status).toBe(1);
  expect(JSON.parse(slower.stdout).regressions).toContain('all cells together');
  expect(run(next, base).status).toBe(0);
  expect(run(base, next, '--tolerance', '90%').status).toBe(0);
});
