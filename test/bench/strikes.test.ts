import { expect, test } from 'vitest';
import { planFrom } from '../../bench/plan/options.js';
import { cellName } from '../../bench/plan/plan.js';
import { exposes, offeredRate, strikesOf } from '../../bench/plan/strikes.js';
import { summarizeStrikes } from '../../bench/result/losses.js';
import { strikeResult } from './canned-result.js';

const ALL = strikesOf(planFrom({ strikes: '2' }));

test('every fault is injected under every flush mode, at a low and a high rate', () => {
  for (const fault of planFrom({}).faults) {
    for (const flush of ['sync', 'async', 'none']) {
      const some = ALL.filter((one) => one.fault === fault && one.cells[0]!.flush === flush && one.rate !== 'max');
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

test('faults are injected for one variation of batch size, linger or compression at a time', () => {
  const atMax = (flags: object) =>
    strikesOf(planFrom({ strikes: '2', ...flags })).flatMap(({ rate, cells }) =>
      rate === 'max' ? cells.map(cellName) : [],
    );
  expect(atMax({})).toEqual([
    'acks=all none 256k none 1k',
    'acks=all none 1 none 1k',
    'acks=all none 256k none 1k, linger 20 ms',
    'acks=all none 256k zstd 1k',
  ]);
  expect(atMax({ preset: 'quick' })).toEqual([]);
  expect(atMax({ preset: 'quick', flush: 'async', linger: '0,5' })).toEqual([
    'acks=all async 256k none 1k',
    'acks=all async 256k none 1k, linger 5 ms',
  ]);
});

test("a fault's result is its worst injection, with all injections listed; a violation is worse than any loss", () => {
  const settings = { acks: 'all', flush: 'none', batch: 1024, compression: 'none', recordBytes: 1024 } as const;
  const [low, high, max] = (['low', 'high', 'max'] as const).map((rate) =>
    strikeResult({ fault: 'power-all', rate }, settings),
  );
  const { survival, lossByBatching } = summarizeStrikes([low!, high!, low!, max!]);
  expect(survival).toMatchObject([
    { verified: { lost: 5000 }, strikes: [{ lost: 150 }, { lost: 5000 }, { lost: 150 }] },
  ]);
  expect(lossByBatching).toEqual([max]);
  expect(summarizeStrikes([high!, { ...low!, broken: '1 duplicate' }]).survival[0]!.broken).toBe('1 duplicate');
});
