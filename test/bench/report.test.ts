import { describe, expect, test } from 'vitest';
import { adviceFor } from '../../bench/report/advice.js';
import { escapeHtml } from '../../harness/report/elements.js';
import { count, duration, milliseconds, ratio, whole } from '../../harness/report/format.js';
import { parseHTML } from 'linkedom';
import type { CellSettings } from '../../bench/plan/plan.js';
import { resultCsv } from '../../bench/report/csv.js';
import { resultPage } from '../../bench/report/html.js';
import { resultText } from '../../bench/report/table.js';
import { resultJunit } from '../../bench/report/junit.js';
import { resultMarkdown } from '../../bench/report/markdown.js';
import type { BenchResult } from '../../bench/result/result.js';
import { CLEAN, cannedResult } from './canned-result.js';
import { comparisonsOf } from '../../bench/result/comparisons.js';

function leadChart(result: BenchResult): string {
  return resultPage(result).split('<figure')[1]!.split('</figure>')[0]!;
}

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

  test('draws only acks=all, flush=sync as safe, even if no setting happened to lose anything', () => {
    const chart = leadChart({
      ...result,
      lossByBatching: [],
      survival: result.survival.map((one) => ({ ...one, verified: CLEAN })),
    });
    expect(chart.match(/class="risky"><th scope="row">(acks|flush)=\w+<.th><td class="bad">maybe</g)).toHaveLength(4);
  });

  test('does not draw a setting as safe that violated its guarantee', () => {
    const survival = result.survival.map((one) => {
      const { verified: _, ...unreadable } = one;
      return one.settings.acks === 'all' && one.fault === 'kill-all' ? { ...unreadable, broken: 'timed out' } : one;
    });
    const chart = leadChart({ ...result, survival });
    expect(chart).not.toContain('<tr class="good"');
    expect(chart).toContain('reference</th><td class="bad">VIOLATED');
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

  test('ends with the three conclusions and the summary table, in under 40 lines with the paths of two files', () => {
    const lines = resultText({ ...cannedResult('start'), warnings: [] })
      .trim()
      .split('\n');
    expect(lines.length + 2).toBeLessThan(40);
    for (const line of lines) expect(line.length, line).toBeLessThanOrEqual(100);
    expect(lines.filter((line) => line.startsWith('Which'))).toHaveLength(3);
    expect(lines.at(-1)).toBe("  > cloud: Varve  compression: 'zstd'   Kafka  compression.type=zstd");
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
    expect(text).not.toMatch(/\b(strikes?|floors?|yardstick|packed|cells?|promises?|by chance)\b/i);
  },
);

test.each([resultText, resultPage, resultMarkdown, resultJunit, resultCsv])('%o says what was emulated', (render) => {
  expect(render(cannedResult('start'))).toContain('cloud (emulated)');
});

test('latencies at a fixed rate are not labelled as those of the maximum rate', () => {
  const result = cannedResult();
  const paced = resultPage({ ...result, plan: { ...result.plan, ratePerSecond: 20_000 } });
  expect(paced).toContain('ms, at 20000/s');
  expect(paced).not.toContain('at the maximum rate');
});

describe.each(['start', 'default'] as const)('the report of the %s preset is consistent', (preset) => {
  const result = cannedResult(preset);
  const { document } = parseHTML(resultPage(result));
  const rowsOf = (label: string): string[][] =>
    [...document.querySelectorAll(`[aria-label^="${label}"] tbody tr`)].map((row) =>
      [...row.children].map((cell) => cell.textContent),
    );
  const picture = new Map(rowsOf('throughput, latency').map(([label, ...cells]) => [label!, cells]));
  const environments = preset === 'start' ? ['local', 'cloud (emulated)'] : ['local'];
  const SETTINGS = Object.entries({
    ...{ 'flush=async': 'all async 256k none', 'flush=none': 'all none 256k none' },
    ...{ 'acks=1': '1 sync 256k none', 'acks=0': '0 sync 256k none' },
    ...{ '16 KiB batches': 'all sync 16k none', 'no batching': 'all sync 1 none' },
    ...{ lz4: 'all sync 256k lz4', zstd: 'all sync 256k zstd' },
  });

  test.each([...environments.entries()])(
    'throughput and latency agree between the summary, the tables and the conclusions (%i, %s)',
    (i, environment) => {
      const throughput = (label: string): string[] => picture.get(label)![1 + 3 * i]!.split(/[ ×]/);
      const p50 = (label: string, column: number): string => picture.get(label)![column + 3 * i]!.split('/')[0]!;
      const details = rowsOf(`Throughput: ${environment}, records of 1 KiB`);
      for (const [label, setting] of SETTINGS) {
        const [rate, factor] = throughput(label);
        const row = details.find((cells) => cells.slice(0, 4).join(' ') === setting)!;
        expect([row[4], row[6]]).toEqual([rate, factor]);
        const quotient = Number.parseFloat(rate!) / Number.parseFloat(throughput('reference')[0]!);
        expect(Math.abs(quotient - Number(factor))).toBeLessThan(0.015);
      }
      const decisions = new Map(rowsOf(`Comparisons: ${environment}`).map(([label, , , factor]) => [label, factor]));
      expect(decisions.get('16 KiB batches')).toBe(throughput('16 KiB batches')[1]);
      expect(Number(decisions.get('acks=1'))).toBeCloseTo(Number(p50('acks=1', 2)) / Number(p50('reference', 2)), 1);
      const answers = [...document.querySelectorAll('.answers p')]
        .map((one) => one.textContent)
        .filter((text) => text.startsWith(environment));
      expect(result.advice).toEqual(expect.arrayContaining(answers));
      const claims = [...answers.join().matchAll(/([\d.]+)×.*? with ([^,;]+)/g)];
      expect(claims).toHaveLength(2);
      for (const [, factor, label] of claims) expect(factor).toBe(throughput(label!)[1]);
      expect(answers[0]).toContain(
        `${p50('reference', 2)} ms, against ${p50('flush=async', 2)} ms with flush=async and ${p50('acks=1', 2)} ms`,
      );
      expect(answers[1]).toContain(`from ${p50('reference', 3)} to ${p50('5 ms linger', 3)} ms`);
    },
  );

  test('the summary and the loss table both show the worst loss of all faults', () => {
    const numbers = (cells: string[]): number[] => cells.map((text) => Number(text.replace(/\D/g, '')));
    for (const [label, setting] of SETTINGS.slice(0, 4)) {
      const faults = [...result.survival, ...result.lossByBatching].filter(({ settings }) =>
        setting.startsWith(`${settings.acks} ${settings.flush}`),
      );
      const worst = Math.max(...faults.flatMap(({ strikes }) => strikes.map(({ lost }) => lost!)));
      const row = rowsOf('Acknowledged').find(([acks, flush]) => setting.startsWith(`${acks} ${flush}`))!;
      expect([picture.get(label)![0], Math.max(...numbers(row.slice(3, -1)))]).toEqual([whole(worst), worst]);
    }
  });

  test.each([resultText, resultMarkdown])('the output of %o has the same summary and advice as the page', (render) => {
    const words = (text: string): string => text.replace(/[\s|]+/g, ' ');
    const text = words(render(result));
    for (const line of [...[...picture].map((row) => row.flat().join(' ')), ...result.advice])
      expect(text).toContain(words(line));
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
  const choices = (speedOf: (settings: CellSettings) => number, rounds = 3): string[] => {
    const cells = result.cells.map((cell) => ({
      ...cell,
      rounds: cell.rounds
        .slice(0, rounds)
        .map((one) => ({ ...one, recordsPerSecond: 1000 * speedOf(cell.settings) + one.round })),
    }));
    return adviceFor({ ...result, cells, comparisons: comparisonsOf(result.plan, cells) }).answers.map(
      ({ verdicts }) => verdicts[0]!.choice,
    );
  };

  test('never trade a guarantee for speed, and are withheld after a violation', () => {
    expect(choices(({ acks }) => (acks === 1 ? 10 : 1))[0]).toBe('acks=all, flush=sync');
    expect(adviceFor({ ...result, failed: true })).toEqual({ answers: [], advice: [] });
  });

  test.each([
    [1.5, 3, '16 KiB'],
    [1.05, 3, '256 KiB'],
    [1.5, 1, '256 KiB'],
  ])('with 16 KiB batches %d times as fast in %i rounds, choose %s', (speed, rounds, size) => {
    expect(choices(({ batch }) => (batch === 16_384 ? speed : 1), rounds)[1]).toBe(`${size} batches, no linger`);
  });

  test.each([
    [0.7, 0.5, 'no compression'],
    [0.97, 0.5, 'lz4'],
    [2, 1.8, 'zstd'],
    [3, 1.2, 'lz4'],
  ])('with lz4 at %d and zstd at %d times the throughput, choose %s', (lz4, zstd, codec) => {
    expect(choices(({ compression }) => ({ lz4, zstd })[compression as string] ?? 1)[2]).toBe(codec);
  });
});

test('numbers are formatted for human readers', () => {
  expect([0, 0.4, 12, 1234, 56_789, 1_234_567].map(count)).toEqual(['0', '0.4', '12', '1.23k', '56.8k', '1.23M']);
  expect([0.123, 1.26, 12.6].map(milliseconds)).toEqual(['0.12', '1.3', '13']);
  expect([0.634, 12.34, 200].map(ratio)).toEqual(['0.63', '12.3', '200']);
  expect([5, 59.6, 125].map(duration)).toEqual(['5 s', '1 m 00 s', '2 m 05 s']);
  expect(whole(1_234_567)).toBe('1\u202f234\u202f567');
});
