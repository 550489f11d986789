import { describe, expect, test } from 'vitest';
import { adviceFor } from '../../bench/report/advice.js';
import { escapeHtml } from '../../harness/report/elements.js';
import { count, duration, milliseconds, ratio, whole } from '../../harness/report/format.js';
import { parseHTML } from 'linkedom';
import { resultCsv } from '../../bench/report/csv.js';
import { resultPage } from '../../bench/report/html.js';
import { resultText } from '../../bench/report/table.js';
import { resultJunit } from '../../bench/report/junit.js';
import { resultMarkdown } from '../../bench/report/markdown.js';
import type { BenchResult } from '../../bench/result/result.js';
import { CLEAN, cannedResult } from './canned-result.js';

function rowsIn(result: BenchResult, label: string): string[][] {
  const { document } = parseHTML(resultPage(result));
  return [...document.querySelectorAll(`[aria-label^="${label}"] tbody tr`)].map((row) =>
    [...row.children].map((cell) => cell.textContent),
  );
}

const lossesIn = (result: BenchResult): string[] => rowsIn(result, 'What acks').map((row) => row.at(-1)!);

const VOID_ELEMENTS = new Set(['meta', 'br', 'hr', 'img', 'link', 'input']);

/** Returns the names of HTML elements that are left open or closed out of order. */
function unbalanced(html: string): string[] {
  const open: string[] = [];
  const wrong: string[] = [];
  const body = html.replace(/<script[\s\S]*?<\/script>|<style[\s\S]*?<\/style>|<!doctype[^>]*>/gi, '');
  for (const [, slash, name] of body.replace(/<[^<>]*\/>/g, '').matchAll(/<(\/?)([a-z0-9]+)(?:\s[^>]*)?>/gi)) {
    if (VOID_ELEMENTS.has(name!)) continue;
    if (slash === '') open.push(name!);
    else if (open.pop() !== name) wrong.push(name!);
  }
  return [...wrong, ...open];
}

describe('the page', () => {
  const result = cannedResult();
  const page = resultPage(result);

  test('loads no external resources', () => {
    expect(page).not.toMatch(/https?:\/\//);
    expect(page).not.toMatch(/\s(src=|href=(?!"#))|@import|url\((?!#)/);
    expect(page).not.toMatch(/<script(?! type="application\/json")/);
  });

  test('is well-formed, and supports phones and dark mode', () => {
    expect(page).toMatch(/^<!doctype html>\n<html lang="en">/);
    expect(page).toContain('<meta name="viewport" content="width=device-width, initial-scale=1">');
    expect(page).toContain('prefers-color-scheme: dark');
    expect(unbalanced(page)).toEqual([]);
  });

  test('renders external input as text, never as markup', () => {
    expect(page).toContain(escapeHtml(result.command));
    expect(page).not.toContain('<my>');
    expect(page).toContain('Processor &#60;A&#38;B&#62;');
  });

  test('embeds the whole result in machine-readable form', () => {
    const [, json] = /<script type="application\/json" id="result">([\s\S]*?)<\/script>/.exec(page)!;
    expect(JSON.parse(json!)).toEqual(JSON.parse(JSON.stringify(result)));
  });

  test('shows only acks=all, flush=sync as safe, even if no setting happened to lose anything', () => {
    const losses = lossesIn({
      ...result,
      lossByBatching: [],
      survival: result.survival.map((one) => ({ ...one, verified: CLEAN })),
    });
    expect(losses).toEqual(['0', ...Array(5).fill(expect.stringMatching(/^0 this time/))]);
  });

  test('does not show a setting as safe that violated its guarantee', () => {
    const survival = result.survival.map((one) => {
      const { verified: _, ...unreadable } = one;
      return one.settings.acks === 'all' && one.fault === 'kill-all' ? { ...unreadable, broken: 'timed out' } : one;
    });
    expect(lossesIn({ ...result, survival })[0]).toBe('VIOLATED');
  });

  test('shows what each batching setting lost, and says so if it was not struck', () => {
    expect(rowsIn(result, 'What batching').at(-1)).toEqual([
      '100 ms, 256 KiB, zstd (advised)',
      '20–80',
      '480',
      '500',
      '99',
      '0',
    ]);
    const spared = { ...result, survival: [], lossByBatching: [], batchingRisks: [] };
    const losses = [...lossesIn(spared), ...rowsIn(spared, 'What batching').flatMap((row) => row.slice(1))];
    expect(losses).toEqual(Array(16).fill('not measured'));
  });

  test('says at the top that guarantees were violated, or that the figures are not valid', () => {
    const broken = resultPage({
      ...result,
      failed: true,
      failures: ['7 lost <b>'],
      valid: false,
      problems: ['too slow'],
    });
    expect(broken).toContain('Guarantees were violated');
    expect(broken).toContain('7 lost &#60;b&#62;');
    expect(broken).toContain('do not quote these figures');
    expect(page).not.toContain('Guarantees were violated');
    expect(page).not.toContain('do not quote');
  });

  test('renders any subset of the matrix', () => {
    const some = { ...result, cells: result.cells.slice(0, 1), kills: [], survival: [], advice: [] };
    expect(unbalanced(resultPage(some))).toEqual([]);
    expect(resultPage(some)).not.toContain('Failover');
  });
});

describe('the terminal', () => {
  const result = cannedResult();
  const text = resultText(result);
  const lossRows = (some: BenchResult) =>
    resultText(some)
      .split('Acknowledged records lost')[1]!
      .split('The worst of')[0]!
      .split('\n')
      .filter((line) => /^(0|1|all) /.test(line));

  test('fits 100 columns, and has a row for every setting', () => {
    for (const line of text.split('\n')) expect(line.length, line).toBeLessThanOrEqual(100);
    const rows = text.match(/^(0|1|all) +(sync|async|none) +(1|16k|256k) .*/gm)!;
    expect(rows.filter((row) => / disk +[\d.]+ +3\.1 +12\.4 +6.900 +3.120 +12$/.test(row))).toHaveLength(34);
    expect(rows).toHaveLength(2 * 34);
  });

  test('ends with the workload and the three answers, within 24 lines with the paths of two files', () => {
    const lines = resultText({ ...cannedResult('start'), warnings: [] })
      .trim()
      .split('\n');
    for (const line of lines) expect(line.length, line).toBeLessThanOrEqual(100);
    expect(lines.slice(-22).filter((line) => /^(Which|The next two answers)/.test(line))).toHaveLength(4);
  });

  test('shows what a setting may lose, even if no injected fault could cause that loss', () => {
    const rows = lossRows({ ...result, survival: result.survival.filter(({ fault }) => fault === 'kill-leader') });
    expect(rows.filter((row) => row.includes('nothing'))).toEqual([expect.stringMatching(/^all +sync/)]);
  });

  test('escapes control characters', () => {
    expect(resultText({ ...result, warnings: ['a\u001b[2Jb'] })).toContain('a\\u001b[2Jb');
  });
});

test.each([resultText, resultPage, resultMarkdown, resultJunit])(
  '%o says that power cuts were simulated, in standard terms',
  (render) => {
    const text = render(cannedResult()).replace(/<(script|style)[\s\S]*?<\/\1>|var\(--\w+\)|classname="[^"]*"/g, '');
    expect(text.replace(/\s+/g, ' ')).toContain('simulated from the store');
    // The settings for kafkajs are code, which names JavaScript's class.
    const prose = text.replaceAll('new Promise(', '');
    expect(prose).not.toMatch(/\b(strikes?|floors?|yardstick|packed|cells?|promises?|by chance)\b/i);
  },
);

test.each([resultText, resultPage, resultMarkdown, resultJunit, resultCsv])('%o says what was emulated', (render) => {
  expect(render(cannedResult('start'))).toContain('cloud (emulated)');
});

test('latencies at a fixed rate are not labelled as those of the maximum rate', () => {
  const result = cannedResult();
  const paced = resultPage({ ...result, plan: { ...result.plan, ratePerSecond: 20_000 } });
  expect(paced).toContain('at 20000/s,\nms');
  expect(paced).not.toContain('at the maximum rate');
});

describe.each(['start', 'default'] as const)('the report of the %s preset is consistent', (preset) => {
  const result = cannedResult(preset);
  const summary = rowsIn(result, 'What acks');

  test('a rate in the tables is one that was measured', () => {
    const measured = result.cells.map(({ summary }) => count(summary.recordsPerSecond.median));
    expect(rowsIn(result, 'Throughput').map((row) => row[4])).toEqual(measured);
  });

  test('the answers, the picture and the tables have the same figures', () => {
    const p50 = (row: number): string => summary[row]![2]!.split('/')[0]!;
    const [present, alone, advised] = rowsIn(result, 'The workload') as [string[], string[], string[]];
    const [durability, batching, codec] = result.answers.map(({ verdicts }) => verdicts[0]!.reason);
    expect(durability).toContain(`${p50(0)} ms, against ${p50(1)} ms with flush=async and ${p50(3)} ms`);
    expect(batching).toContain(`p99 from ${alone[7]} to ${advised[7]} ms (${present[7]} at present)`);
    expect(codec).toContain(`${alone[4]} bytes instead of ${present[4]}`);
    for (const row of [present, advised]) expect(resultPage(result)).toContain(`${row[0]}: ${row[4]} B, ${row[7]} ms`);
  });

  test('the summary and the loss table both show the worst loss of all faults', () => {
    const details = rowsIn(result, 'Acknowledged');
    for (const [acks, flush, ...cells] of summary) {
      const lost = Math.max(...cells.slice(-2).map((text) => Number.parseInt(text.replace('\u202f', ''), 10)));
      const faults = [...result.survival, ...result.lossByBatching].filter(
        ({ settings }) => `${settings.acks}` === acks && settings.flush === flush,
      );
      const worst = Math.max(...faults.flatMap(({ strikes }) => strikes.map((one) => one.lost!)));
      const row = details.find((cells) => cells[0] === acks && cells[1] === flush)!;
      const numbers = row.slice(3, -1).map((text) => Number(text.replace(/\D/g, '')));
      expect([lost, Math.max(...numbers)]).toEqual([worst, worst]);
    }
  });

  test.each([resultText, resultMarkdown])('the output of %o has the same summary and advice as the page', (render) => {
    const words = (text: string): string => text.replaceAll('\\*', '*').replace(/[\s|]+/g, ' ');
    const text = words(['java', 'librdkafka', 'kafkajs', 'varve'].map((client) => render(result, client)).join());
    const { document } = parseHTML(resultPage(result));
    const advice = [...document.querySelectorAll('.answers p, .answers b, pre')].map((one) => one.textContent);
    for (const line of advice) expect(text).toContain(words(line));
    // A terminal continues a wide table in a second block, where each row begins with its name again.
    for (const row of rowsIn(result, 'What')) {
      const name = row.slice(0, row.length === 6 && row[0]!.includes(' ms, ') ? 1 : 2);
      const blocksAt = (column: number) => [row.slice(0, column), [...name, ...row.slice(column)]];
      const isShown = row.some((_, i) => blocksAt(i + 1).every((cells) => text.includes(words(cells.join(' ')))));
      expect(isShown, row.join('|')).toBe(true);
    }
  });
});

describe('a sustained run', () => {
  const canned = cannedResult('sustained');
  const [first, ...others] = canned.curves!;
  const points = first!.points.map((point, i) => ({
    ...point,
    recordsPerSecond: point.ratePerSecond * (i < 4 ? 1 : 0.8),
  }));
  const result = { ...canned, curves: [{ ...first!, points }, ...others] };

  test('has a row for each acks and flush setting, and no latency for a rate that was not sustained', () => {
    const rows = rowsIn(result, 'p99 by offered rate');
    expect(rows.map(([name]) => name)).toEqual(
      ['all', 1, 0].flatMap((acks) => ['sync', 'async', 'none'].map((flush) => `acks=${acks} ${flush}`)),
    );
    expect(rows[0]!.slice(1).map((cell) => cell.split(': ')[1])).toEqual([
      '1.3/1.8',
      '1.7/2.3',
      '2.4/3.2',
      '4.0/5.3',
      'behind',
    ]);
    expect(rows[6]![1]).toMatch(/: –\/1.8$/);
    for (const line of resultText(result).split('\n')) expect(line.length, line).toBeLessThanOrEqual(100);
  });

  test('draws a line for each setting that has the latency', () => {
    const charts = [...parseHTML(resultPage(result)).document.querySelectorAll('.curves svg')];
    expect(charts.map((chart) => chart.querySelectorAll('[aria-label="line"] path').length)).toEqual([6, 9]);
  });

  test('says whether retention deleted anything', () => {
    expect(resultPage(result)).toContain('deleted 4\u202f500 records');
    const curves = [{ ...first!, points: points.map((point) => ({ ...point, deletedRecords: 0 })) }];
    expect(resultPage({ ...result, curves })).toContain('deleted nothing');
  });
});

describe('the JSON', () => {
  test('names its schema, and has the settings and the summary of each cell', () => {
    const result = JSON.parse(JSON.stringify(cannedResult())) as BenchResult;
    expect(result).toMatchObject({ schema: 'varve-bench', schemaVersion: 2, valid: true, failed: false });
    expect(result.cells).toHaveLength(34);
    for (const cell of result.cells) {
      expect(Object.keys(cell.settings).sort()).toEqual(['acks', 'batch', 'compression', 'flush', 'recordBytes']);
      expect(cell.summary).toMatchObject({
        recordsPerSecond: { median: expect.any(Number), min: expect.any(Number), max: expect.any(Number), count: 3 },
        mbPerSecond: { median: expect.any(Number) },
        p50Ms: { median: expect.any(Number) },
        p99Ms: { median: expect.any(Number) },
        p999Ms: { median: expect.any(Number) },
        syncsPerSecond: { median: expect.any(Number) },
        recordsPerSync: { median: expect.any(Number) },
        compressionRatio: { median: expect.any(Number) },
        verifiedRecords: expect.any(Number),
        ratioToFloor: { median: expect.any(Number), interval: { low: expect.any(Number), high: expect.any(Number) } },
      });
      for (const round of cell.rounds) expect(round.ratioToFloor).toBeGreaterThan(0);
    }
    for (const name of ['cpu', 'kernel', 'fileSystem', 'disk', 'node', 'gitCommit']) {
      expect(result.environment).toHaveProperty(name);
    }
    expect(result.plan.seed).toBe(1);
  });
});

describe('the recommended settings', () => {
  const result = cannedResult();

  test('never trade a guarantee for speed, and give Kafka a batch size that fits its buffer', () => {
    expect(result.answers.map(({ verdicts: [one] }) => [one!.choice, one!.kafka])).toEqual([
      ['acks=all, flush=sync', 'acks=all'],
      ['100 ms linger, same batch size', 'batch.size=16384\nlinger.ms=100'],
      ['zstd', 'compression.type=zstd'],
    ]);
    expect(resultText(result)).toContain('On Kafka, acks=all waits for all in-sync replicas');
  });

  test.each([{ failed: true }, { distortions: ['throttled'] }])('are withheld from a run with %j', (flaw) => {
    expect(adviceFor({ ...result, ...flaw })).toEqual({ answers: [], advice: [] });
  });
});

test('numbers are formatted for human readers', () => {
  expect([0, 0.4, 12, 1234, 56_789, 1_234_567].map(count)).toEqual(['0', '0.4', '12', '1.23k', '56.8k', '1.23M']);
  expect([0.123, 1.26, 12.6].map(milliseconds)).toEqual(['0.12', '1.3', '13']);
  expect([0.634, 12.34, 200].map(ratio)).toEqual(['0.63', '12.3', '200']);
  expect([5, 59.6, 125].map(duration)).toEqual(['5 s', '1 m 00 s', '2 m 05 s']);
  expect(whole(1_234_567)).toBe('1\u202f234\u202f567');
});
