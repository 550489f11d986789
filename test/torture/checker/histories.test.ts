// The smallest history of each anomaly, and a similar valid one. The header's note says what each shows.
import { readdirSync, readFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { expect, test } from 'vitest';
import { ANOMALIES } from '../../../torture/checker/anomaly.js';
import { checkHistoryFile } from '../../../torture/checker/history-file.js';

const folder = fileURLToPath(new URL('histories/', import.meta.url));
const { anomalies, others } = JSON.parse(readFileSync(`${folder}expectations.json`, 'utf8')) as {
  /** For each anomaly, the line numbers of its evidence. */
  readonly anomalies: Readonly<Record<string, readonly number[]>>;
  /** For each other history, the names of its expected anomalies. */
  readonly others: Readonly<Record<string, readonly string[]>>;
};

test('every anomaly has an example history, and every history has an expected result', () => {
  expect(Object.keys(anomalies).sort()).toEqual(Object.keys(ANOMALIES).sort());
  const expected = [...Object.keys(anomalies).flatMap((name) => [name, `${name}.near`]), ...Object.keys(others)];
  const files = readdirSync(folder).filter((file) => file.endsWith('.jsonl'));
  expect(files.map((file) => file.slice(0, -'.jsonl'.length)).sort()).toEqual(expected.sort());
});

test.each(Object.entries(anomalies))(
  'the example history for %s reports only that anomaly, with the expected line numbers',
  async (name, lines) => {
    const verdict = await checkHistoryFile(`${folder}${name}.jsonl`);
    expect(verdict.counts).toEqual({ [name]: 1 });
    expect(verdict.anomalies[0]!.lines).toEqual(lines);
    expect(verdict.clean).toBe(false);
  },
);

test.each(Object.keys(anomalies))('%s: a similar but valid history passes', async (name) => {
  const verdict = await checkHistoryFile(`${folder}${name}.near.jsonl`);
  expect(verdict.anomalies).toEqual([]);
  expect(verdict.clean).toBe(true);
});

test.each(Object.entries(others))('the history %s gives exactly the expected anomalies', async (name, expected) => {
  const verdict = await checkHistoryFile(`${folder}${name}.jsonl`);
  expect(Object.keys(verdict.counts)).toEqual(expected);
});

test('the error-code reference page has a table row for every kind of anomaly', () => {
  const page = readFileSync(
    fileURLToPath(new URL('../../../docs/reference/generated/error-codes.md', import.meta.url)),
    'utf8',
  );
  for (const name of Object.keys(ANOMALIES)) expect(page).toContain(`\n| \`${name}\` |`);
});
