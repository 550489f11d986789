// The tables of the results page and the README's headline are those of the saved results.
import { cpSync, readdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { expect, test } from 'vitest';
import type { SavedResult } from '../../bench/measure/results/definition.js';
import { generatedPages, PAGE, readSaved, save } from '../../bench/measure/results/pages.js';
import { TABLES } from '../../bench/measure/results/tables.js';
import { temporaryDirectory } from '../log/crash-image.js';
import { read, root } from './pages.js';

const ROOT = fileURLToPath(root);
const tableNamed = (name: string) => TABLES.find((table) => table.name === name)!;
const RESULT: SavedResult = {
  ...{ release: '9.9.9', date: '2030-02-03', node: '30.1.0', peer: null, method: 'One run.' },
  cells: [
    ['Load', 'Rate'],
    ['small', '123'],
  ],
  leftColumns: 1,
};

function copyOfPages(): string {
  const copy = temporaryDirectory();
  for (const path of [PAGE, 'README.md', 'docs/reference/results'])
    cpSync(join(ROOT, path), join(copy, path), { recursive: true });
  return copy;
}

test('the pages equal the output of "npm run measure -- results"', () => {
  for (const [file, text] of generatedPages(ROOT, TABLES)) expect(read(file), file).toBe(text);
});

test('every saved result and every generated part belongs to a table', () => {
  const saved = readdirSync(join(ROOT, 'docs/reference/results')).map((file) => file.replace('.json', ''));
  const parts = Array.from(read(PAGE).matchAll(/<!-- results: (.*) -->/g), ([, name]) => name);
  expect(TABLES.map(({ name }) => name)).toEqual(expect.arrayContaining([...saved, ...parts]));
});

test('a new result replaces the old one on both pages, with its release, date and Node.js, and says if it had no peer', () => {
  const copy = copyOfPages();
  const table = tableNamed('production');
  const old = readSaved(copy, table)!;
  save(copy, table, { ...RESULT, headline: 'It takes 123.' });
  const pages = generatedPages(copy, TABLES);
  expect(pages.get(PAGE)).toContain(
    '| small | 123 |\n\n*Varve 9.9.9, 2030-02-03, Node.js 30.1.0, with no peer or baseline in its run.* One run.',
  );
  expect(pages.get(PAGE)).not.toContain(old.cells[1]!.join(' | '));
  expect(pages.get('README.md')).toMatch(
    /-->\n\nIt takes 123\. .*Varve 9\.9\.9,\s2030-02-03,\sNode\.js\s30\.1\.0\.\n\n<!--/s,
  );
});

test.for([
  [
    'its handwritten table',
    '### Jobs\n\nText.\n\n| old |\n| --- |\n\nMore.\n',
    /^### Jobs\n\nText\.\n\n<!--.*-->\n\nMore\.\n$/s,
  ],
  ['a new section', '### Other\n\n| kept |\n', /^### Jobs\n\n<!--.*-->\n\n### Other\n\n\| kept \|\n$/s],
] as const)("a table's first result takes the place of %s", ([, page, expected]) => {
  const copy = copyOfPages();
  writeFileSync(join(copy, PAGE), page);
  save(copy, tableNamed('jobs'), RESULT);
  const text = generatedPages(copy, [tableNamed('jobs')]).get(PAGE);
  expect(text).toMatch(expected);
  expect(text).toContain('| small | 123 |');
  expect(text).not.toContain('| old |');
});

test('the production table pairs Varve with Kafka, and shows no latency of a load that missed its rate', () => {
  const rounds = (rates: number[], more = {}) =>
    rates.map((recordsPerSecond) => ({ recordsPerSecond, endToEndP99Ms: 50, serverCpuUs: 7.25, ...more }));
  const pair = (varve: object, kafka: object) => ({ 'Varve, fsync, Java client': varve, Kafka: kafka });
  const works = Object.fromEntries(
    ['large batches, lz4', 'keyed, zstd'].flatMap((load) => [
      [`production, ${load}`, pair(rounds([90_000, 123_456, 150_000]), rounds([100_000, 100_000, 100_000]))],
      [
        `production, ${load}, 0.7 of Kafka's rate`,
        pair(rounds([70_000], { offeredPerSecond: 70_000 }), rounds([60_000], { offeredPerSecond: 70_000 })),
      ],
    ]),
  );
  const { cells, headline, peer } = tableNamed('production').findings([
    JSON.stringify({ works, versions: { kafkaTls: '4.4.0' } }),
  ]);
  expect(cells[1]!.join(' | ')).toBe(
    'Large batches, lz4 | 123,000 / 100,000 | 1.19 | 50 / 50 | 50 / backlog | 7.25 / 7.25',
  );
  expect(headline).toMatch(/take 123,000 records .* These 3 rounds do not tell that apart from the 100,000 of/);
  expect(peer).toBe('Kafka 4.4.0');

  const headlineOf = (rates: number[]) => {
    const level = rounds(rates.map(() => 100));
    const all = Object.fromEntries(Object.keys(works).map((name) => [name, pair(rounds(rates), level)]));
    return tableNamed('production').findings([JSON.stringify({ works: all, versions: {} })]).headline;
  };
  expect(headlineOf([120, 125, 130, 120, 125, 130, 125, 125])).toContain('That is 1.25 [1.20–1.30] times');
  for (const rates of [
    [120, 125, 130, 120, 125, 130, 125],
    [80, 150, 90, 140, 85, 160, 100, 120],
  ])
    expect(headlineOf(rates)).toContain('do not tell that apart');
});
