import { expect, test } from 'vitest';
import { planFrom } from '../../bench/plan/options.js';
import { cellName } from '../../bench/plan/plan.js';
import { batchingStrikes, exposes, offeredRate, strikesOf, sustainableRate } from '../../bench/plan/strikes.js';
import { strikeOutcome } from '../../bench/report/progress-text.js';
import { summarizeStrikes } from '../../bench/result/losses.js';
import { attemptStrike } from '../../bench/survival/attempts.js';
import { strikeResult } from './canned-result.js';

const ALL = strikesOf(planFrom({ strikes: '2' }));

test('every fault is injected under every flush mode, at a low and a high rate', () => {
  for (const fault of planFrom({}).faults) {
    for (const flush of ['sync', 'async', 'none']) {
      const some = ALL.filter((one) => one.fault === fault && one.cells[0]!.flush === flush);
      expect(new Set(some.map(({ rate }) => rate))).toEqual(new Set(['low', 'high']));
      for (const { cells } of some) expect(cells.map(({ acks }) => acks)).toEqual([0, 1, 'all']);
    }
  }
  expect([offeredRate('low', 1024), offeredRate('high', 1024), offeredRate('high', 2 ** 19)]).toEqual([
    300, 10_000, 20,
  ]);
});

test('faults that can cause a loss are injected first, and are never dropped to save time', () => {
  const required = ALL.filter(({ isRequired }) => isRequired);
  expect(ALL.slice(0, required.length)).toEqual(required);
  expect(required.map(({ fault, cells }) => `${fault} ${cells[0]!.flush}`)).toEqual(
    ['sync', 'sync', 'async', 'async', 'none', 'none']
      .map((flush) => `power-all ${flush}`)
      .concat('cut-off sync', 'cut-off sync'),
  );
});

test.each(['start', 'quick'])(
  'the preset %s tests every setting that can lose records with a fault that can cause the loss',
  (preset) => {
    const required = strikesOf(planFrom({ preset })).filter(({ isRequired }) => isRequired);
    const exposed = required.flatMap(({ fault, cells }) => cells.filter((cell) => exposes(fault, cell)).map(cellName));
    const others = required.flatMap(({ cells }) => cells.map(cellName)).filter((name) => !exposed.includes(name));
    expect(new Set(others)).toEqual(new Set(['acks=all sync 256k none 1k']));
  },
);

test('a power cut of the leader is expected to lose records only without fsync and without another replica', () => {
  const strikes = strikesOf(planFrom({ replicas: '1,3', flush: 'sync,none', faults: 'power-leader' }));
  const exposed = strikes.flatMap(({ fault, cells }) => cells.filter((cell) => exposes(fault, cell)));
  expect(new Set(exposed.map(({ replicas, flush }) => `${replicas} ${flush}`))).toEqual(new Set(['1 none']));
});

test('the preset start drops no fault to save time', () => {
  expect(strikesOf(planFrom({ preset: 'start' })).map(({ isRequired }) => isRequired)).toEqual(Array(7).fill(true));
});

test('every fault of the preset start has the same loads on its partition', () => {
  for (const { cells } of strikesOf(planFrom({ preset: 'start' })))
    expect(cells.map(({ acks }) => acks)).toEqual([0, 1, 'all']);
});

test.each([
  [[500_000, 300_000], 10_000],
  [[500_000, 100_000], 2000],
  [[30_000, 200_000], 1000],
  [[900], 500],
  [[], 1000],
])('with peak rates of %j, every fault at the high rate offers %i records/s', (rates, expected) => {
  const strikes = strikesOf(planFrom({ preset: 'start' }));
  const peaks = rates.map((recordsPerSecond, i) => ({ settings: strikes[0]!.cells[i]!, recordsPerSecond }));
  // Neither an emulated link nor unbatched records say anything about these loads.
  const others = peaks.flatMap(({ settings }) =>
    [{ environment: 'cloud' }, { batch: 'record' }].map((change) => ({
      settings: { ...settings, ...change },
      recordsPerSecond: 1,
    })),
  );
  expect(new Set(strikes.map((strike) => sustainableRate(strike, [...peaks, ...others])))).toEqual(new Set([expected]));
});

test.each([
  [[2000], true, 0],
  [[800, 1950], true, 0],
  [[800, 900], true, 1],
  [[800], false, 1],
])(
  'a fault reaches %j of 2,000 records/s in its attempts (time left: %s), and leaves %i warnings',
  async (reached, hasTime, count) => {
    const strike = { ...ALL.find(({ fault }) => fault === 'cut-off')!, perSecond: 2000 };
    const left = [...reached];
    const inject = async () => {
      const rates = { offeredPerSecond: 2000, recordsPerSecond: left.shift()! };
      return strike.cells
        .map((cell) => strikeResult(strike, cell))
        .map((one) => ({ ...one, strikes: [{ ...one.strikes[0]!, ...rates }] }));
    };
    const { results, warnings } = await attemptStrike(strike, inject, () => hasTime);
    expect(results).toHaveLength(3 * reached.length);
    expect(warnings).toEqual(Array(count).fill(expect.stringContaining('fell short of 2.00k records/s')));
  },
);

test.each([
  [true, 4],
  [false, 2],
])('a fault that finds no record at risk (time left: %s) is injected %i times', async (hasTime, attempts) => {
  const strike = { ...ALL.find(({ fault }) => fault === 'cut-off')!, perSecond: 10_000 };
  const harmless = async () => strike.cells.map((cell) => strikeResult({ ...strike, fault: 'kill-leader' }, cell));
  const { warnings } = await attemptStrike(strike, harmless, () => hasTime);
  expect(warnings).toEqual([expect.stringContaining(`acks=1 sync 256k none 1k: ${attempts} faults found no record`)]);
});

test('a progress line names each setting once, however often its fault was tried', () => {
  const strike = ALL.find(({ fault }) => fault === 'cut-off')!;
  const attempt = strike.cells.map((cell) => strikeResult({ ...strike, rate: 'low' }, cell));
  expect(strikeOutcome({ ...strike, rate: 'low' }, [...attempt, ...attempt])).toBe(
    'acks=0 lost 153 records, acks=1 lost 144 records, acks=all lost nothing',
  );
  expect(strikeOutcome({ ...strike, rate: 'moderate' }, attempt)).toBe('3 ways of batching each lost 0 to 153 records');
});

test('batching is struck under acks=1 and the weakest flush mode, as far as the flags allow', () => {
  const settings = { batch: 1024, lingerMs: 5, compression: 'zstd', recordBytes: 100 } as const;
  const struck = (flags: object) =>
    batchingStrikes(planFrom(flags), [settings]).map(({ fault, cells }) => `${fault} ${cellName(cells[0]!)}`);
  expect(struck({ preset: 'start' })).toEqual([
    'power-all acks=all none 1k zstd 100, linger 5 ms',
    'cut-off acks=1 sync 1k zstd 100, linger 5 ms',
  ]);
  expect(struck({ preset: 'default', acks: 'all', flush: 'sync,async' })).toEqual([
    'power-all acks=all async 1k zstd 100, linger 5 ms',
  ]);
  for (const flags of [{ preset: 'quick' }, { kill: false }, { faults: 'kill-all' }]) expect(struck(flags)).toEqual([]);
});

test("a fault's result is its worst injection, with all injections listed; a violation is worse than any loss", () => {
  const settings = { acks: 'all', flush: 'none', batch: 1024, compression: 'none', recordBytes: 1024 } as const;
  const [low, high, moderate] = (['low', 'high', 'moderate'] as const).map((rate) =>
    strikeResult({ fault: 'power-all', rate }, settings),
  );
  const { survival, lossByBatching } = summarizeStrikes([low!, high!, low!, moderate!]);
  expect(survival).toMatchObject([
    { verified: { lost: 5000 }, strikes: [{ lost: 150 }, { lost: 5000 }, { lost: 150 }] },
  ]);
  expect(lossByBatching).toEqual([moderate]);
  expect(summarizeStrikes([high!, { ...low!, broken: '1 duplicate' }]).survival[0]!.broken).toBe('1 duplicate');
});
