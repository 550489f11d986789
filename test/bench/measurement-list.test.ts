import { expect, test } from 'vitest';
import { resultCsv } from '../../bench/report/csv.js';
import { resultText, Screen } from '../../bench/report/table.js';
import { measurementsOf } from '../../bench/result/measurement-list.js';
import { randomFrom } from '../../harness/statistics.js';
import { cannedResult } from './canned-result.js';
import { slicedResult } from './sliced-result.js';
import { figuresMissing } from './screen-figures.js';

const random = randomFrom(3);
const start = await slicedResult(undefined, () => 0.9 + 0.2 * random());

function linesOf(csv: string): Record<string, string>[] {
  const [head, ...rows] = csv
    .trim()
    .split('\r\n')
    .map((line) => line.split(','));
  return rows.map((row) => Object.fromEntries(head!.map((name, i) => [name, row[i]!])));
}

test.each([
  ['start', start],
  ['default', cannedResult()],
  ['sustained', cannedResult('sustained')],
])('every figure in the tables of the preset %s is in the CSV and in the JSON', (_, result) => {
  const json = JSON.parse(JSON.stringify({ measurements: measurementsOf(result) }));
  expect(figuresMissing(resultText(result), resultCsv(result), json)).toEqual([]);
});

test('a figure that the CSV lacks is noticed', () => {
  const csv = resultCsv({ ...start, slicedRates: [] });
  expect(figuresMissing(resultText(start), csv, { measurements: measurementsOf(start) })).not.toEqual([]);
});

test('the CSV has the loss of each fault, and the limit of each rate', () => {
  const lines = linesOf(resultCsv(start));
  expect(lines).toContainEqual(
    expect.objectContaining({ acks: '1', flush: 'sync', load: 'cut-off', lost: '4800', lostSpanMs: '480' }),
  );
  const safe = lines.filter(
    ({ acks, flush, batch, compression, environment, round }) =>
      `${acks} ${flush} ${batch} ${compression} ${environment} ${round}` === 'all sync 256k none cloud (emulated) all',
  );
  expect(
    safe
      .filter(({ load }) => /writers|pipelined/.test(load))
      .map(({ load, writers, limitedBy }) => `${load} ${writers} ${limitedBy}`),
  ).toEqual(['writers 1 ', 'writers 16 ', 'writers 128 ', 'pipelined  network']);
});

test('a table is printed again only if it has changed, but the report always ends with the main one', () => {
  const screen = new Screen();
  const titles = (text: string) => text.match(/^What acks and flush/gm) ?? [];
  const result = cannedResult();
  expect(titles(screen.tables({ ...result, survival: [] }, 'main'))).toEqual(['What acks and flush']);
  expect(titles(screen.tables(result, 'main'))).toEqual(['What acks and flush']);
  expect(screen.tables(result, 'main')).toBe('');
  expect(titles(screen.report(result))).toEqual(['What acks and flush']);
});
