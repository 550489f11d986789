import { describe, expect, test } from 'vitest';
import { type AdviceInput, adviceFor } from '../../bench/report/advice.js';
import { escapeHtml } from '../../harness/report/elements.js';
import { count, duration, milliseconds, ratio, whole } from '../../harness/report/format.js';
import { costTable } from '../../bench/report/comparison-tables.js';
import { resultPage } from '../../bench/report/html.js';
import { resultText } from '../../bench/report/table.js';
import { resultJunit } from '../../bench/report/junit.js';
import { resultMarkdown } from '../../bench/report/markdown.js';
import type { BenchResult } from '../../bench/result/result.js';
import { CLEAN, cannedResult } from './canned-result.js';
import { comparisonsOf } from '../../bench/result/comparisons.js';

function leadChart(result: BenchResult): string {
  return resultPage(result).split('<figure>')[1]!.split('</figure>')[0]!;
}

const VOID_ELEMENTS = new Set(['meta', 'br', 'hr', 'img', 'link', 'input']);

/** Names of elements left open or closed out of turn. */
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

  test('loads nothing from anywhere', () => {
    expect(page).not.toMatch(/https?:\/\//);
    expect(page).not.toMatch(/\s(src=|href=(?!"#))|@import|url\((?!#)/);
    expect(page).not.toMatch(/<script(?! type="application\/json")/);
  });

  test('is well-formed, and fits a phone and the dark', () => {
    expect(page).toMatch(/^<!doctype html>\n<html lang="en">/);
    expect(page).toContain('<meta name="viewport" content="width=device-width, initial-scale=1">');
    expect(page).toContain('prefers-color-scheme: dark');
    expect(unbalanced(page)).toEqual([]);
  });

  test('shows what came from outside as text, never as markup', () => {
    expect(page).toContain(escapeHtml(result.command));
    expect(page).not.toContain('<my>');
    expect(page).toContain('Processor &#60;A&#38;B&#62;');
  });

  test('holds the whole result, to be read by a program', () => {
    const [, json] = /<script type="application\/json" id="result">([\s\S]*?)<\/script>/.exec(page)!;
    expect(JSON.parse(json!)).toEqual(JSON.parse(JSON.stringify(result)));
  });

  test('leads with the recommendation and one chart of speed against loss', () => {
    const order = ['>Recommendation<', 'aria-label="speed against loss"', '>Advice<', '<nav'].map((text) =>
      page.indexOf(text),
    );
    expect(order.toSorted((a, b) => a - b)).toEqual(order);
    expect(order[0]).toBeGreaterThan(0);
    const chart = leadChart(result);
    expect(chart.match(/>acks=\w+, flush=\w+</g)).toHaveLength(9);
    expect(chart).toContain(`>${whole(4800)}<`);
    expect(chart).toContain('Worst of 10 strikes');
  });

  test('draws only acks=all, flush=sync as safe, even if no setting happened to lose anything', () => {
    const chart = leadChart({ ...result, survival: result.survival.map((one) => ({ ...one, verified: CLEAN })) });
    expect(chart.match(/fill="var\(--good\)"/g)).toHaveLength(1);
    expect(chart.match(/>none</g)).toHaveLength(1);
    expect(chart.match(/>0 seen, but may lose</g)).toHaveLength(8);
  });

  test('does not draw a setting as safe that violated its guarantee', () => {
    const survival = result.survival.map((one) => {
      const { verified: _, ...unreadable } = one;
      return one.settings.acks === 'all' && one.fault === 'kill-all' ? { ...unreadable, broken: 'timed out' } : one;
    });
    const chart = leadChart({ ...result, survival });
    expect(chart).not.toContain('fill="var(--good)"');
    expect(chart).toContain('acks=all, flush=sync: VIOLATED');
  });

  test('names every section at the top, and each by an address of its own', () => {
    const links = [...page.matchAll(/<a href="#([^"]+)">/g)].map(([, id]) => id!);
    const sections = [...page.matchAll(/<section id="([^"]+)">/g)].map(([, id]) => id!);
    expect(links).toEqual(sections);
    expect(new Set(links).size).toBeGreaterThan(8);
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

  test('is made of any part of a matrix', () => {
    const some = { ...result, cells: result.cells.slice(0, 1), kills: [], survival: [], advice: [] };
    expect(unbalanced(resultPage(some))).toEqual([]);
    expect(resultPage(some)).not.toContain('<h2>Failover');
  });
});

describe('the terminal', () => {
  const result = cannedResult();
  const text = resultText(result);
  const lossRows = (some: BenchResult) =>
    resultText(some)
      .split('Acknowledged records lost')[1]!
      .split('A strike is')[0]!
      .split('\n')
      .filter((line) => /^(0|1|all) /.test(line));

  test('fits 100 columns, and has a row for every setting', () => {
    for (const line of text.split('\n')) expect(line.length, line).toBeLessThanOrEqual(100);
    const rows = text.match(/^(0|1|all) +(sync|async|none) +(1|16k|256k) .*/gm)!;
    expect(rows.filter((row) => / disk +3\.1 +12\.4 +6.900 +3.120 +12$/.test(row))).toHaveLength(34);
    expect(rows).toHaveLength(8 + 2 * 34);
    expect(text).toMatch(/^\nRecommendation\n/);
  });

  test('shows the worst loss of each fault and the number of strikes', () => {
    const rows = lossRows(result).map((line) => line.split(/ {2,}/));
    expect(rows).toHaveLength(9);
    expect(rows).toContainEqual([
      'all',
      'none',
      'unflushed',
      expect.any(String),
      '0',
      '0',
      '0',
      whole(5000),
      '0',
      '10',
    ]);
  });

  test('says what a setting may lose even if no fault of the run could show it', () => {
    const rows = lossRows({ ...result, survival: result.survival.filter(({ fault }) => fault === 'kill-leader') });
    expect(rows.filter((row) => row.includes('nothing'))).toEqual([expect.stringMatching(/^all +sync/)]);
  });

  test('does not put the throughput of one setting beside the loss of another', () => {
    const cells = result.cells.map((cell) => ({ ...cell, settings: { ...cell.settings, replicas: 1 } }));
    for (const row of lossRows({ ...result, cells })) expect(row.split(/ {2,}/)[3]).toBe('–');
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
    expect(text).not.toMatch(/\b(floors?|yardstick|packed|cells?|promises?|by chance)\b/i);
  },
);

test('latencies at a fixed rate are not called those of the maximum rate', () => {
  const result = cannedResult();
  expect(resultPage(result)).toContain('p99.9 at the maximum rate');
  const paced = resultPage({ ...result, curves: [], plan: { ...result.plan, ratePerSecond: 20_000 } });
  expect(paced).toContain('p99.9 at 20.0k records/s');
  expect(paced).not.toContain('p99.9 at the maximum rate');
});

describe('the JSON', () => {
  test('names its schema, and carries for each cell what a reader needs', () => {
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

describe('advice', () => {
  const result = cannedResult();
  const adviceWith = ({ cells = result.cells, ...changes }: Partial<AdviceInput>) =>
    adviceFor({ ...result, ...changes, cells, comparisons: comparisonsOf(result.plan, cells) });
  const textOf = (changes: Partial<AdviceInput> = {}) => adviceWith(changes).advice.join('\n');

  test('covers acks, flush, batching and compression, with the worst loss of any fault', () => {
    const text = textOf();
    expect(text).toMatch(
      /acks=1 waits only for the leader.* 1\.\d+× the throughput of acks=all \([\d.]+–[\d.]+, [a-z ]+\) and lost 4.800 records at [\d.]+k records\/s \(leader isolated/,
    );
    expect(text).toMatch(/acks=0 waits for no acknowledgement/);
    expect(text).toMatch(
      /flush=async .* lost 200 records at [\d.]+k records\/s \(simulated power cut of all nodes; worst of 10 strikes\)/,
    );
    expect(text).toMatch(/flush=none .* lost 5.000 records at /);
    expect(text).toMatch(/Batching: .* one-record batches gave 0\.\d+×/);
    expect(text).toMatch(/Compression: .* zstd gave 0\.\d+× \(.*\) at a compression ratio of 4\.20/);
    expect(text).toMatch(/with one-record batches, .* with a linger of 20 ms, .* with zstd/);
  });

  test('still covers every topic after a single round, and calls no difference significant', () => {
    const text = textOf({ cells: result.cells.map((cell) => ({ ...cell, rounds: cell.rounds.slice(0, 1) })) });
    expect(text.match(/gave [\d.]+×/g)).toHaveLength(8);
    expect(text.match(/not statistically significant/g)).toHaveLength(8);
  });

  test('gives a loss with the rate of the strike that caused it', () => {
    const milder = { rate: 'low', recordsPerSecond: 300, lost: 1, windowMs: 3 } as const;
    const text = textOf({ survival: result.survival.map((one) => ({ ...one, strikes: [milder, ...one.strikes] })) });
    expect(text).toMatch(/flush=none .* lost 5.000 records at 10\.0k records\/s/);
  });

  test('says that a setting may lose records even if it lost none', () => {
    const text = textOf({ survival: result.survival.map((one) => ({ ...one, verified: CLEAN })) });
    expect(text).toMatch(/flush=none .* can lose .* happened to lose nothing in 10 strikes/);
  });

  test('recommends the safe setting with the fastest batching, and nothing after a violation', () => {
    const cells = result.cells.map((cell) => {
      const gain = cell.settings.compression === 'zstd' && cell.settings.batch === 262_144 ? 5 : 1;
      return { ...cell, rounds: cell.rounds.map((one) => ({ ...one, recordsPerSecond: gain * one.recordsPerSecond })) };
    });
    expect(adviceWith({ cells }).recommendation).toMatch(
      /^Use acks=all with flush=sync.* lost 0 records in 10 strikes \(injected faults\)\. With 256 KiB batches and zstd/,
    );
    expect(adviceFor({ ...result, failed: true }).recommendation).toBeUndefined();
  });
});

test('numbers read as people write them', () => {
  expect([0, 0.4, 12, 1234, 56_789, 1_234_567].map(count)).toEqual(['0', '0.4', '12', '1.23k', '56.8k', '1.23M']);
  expect([0.123, 1.26, 12.6].map(milliseconds)).toEqual(['0.12', '1.3', '13']);
  expect([0.634, 12.34, 200].map(ratio)).toEqual(['0.63', '12.3', '200']);
  expect([5, 59.6, 125].map(duration)).toEqual(['5 s', '1 m 00 s', '2 m 05 s']);
  expect(whole(1_234_567)).toBe('1\u202f234\u202f567');
});

test('the table of costs explains the device bytes of flush=none only where that mode was measured', () => {
  const result = cannedResult();
  const others = { ...result, cells: result.cells.filter(({ settings }) => settings.flush !== 'none') };
  const noteOf = (of: BenchResult) => costTable(of, result.cells[0]!.settings.recordBytes)[0]!.note;
  expect(noteOf(result)).toContain('flush=none writes each byte twice');
  expect(noteOf(others)).not.toContain('flush=none');
});
