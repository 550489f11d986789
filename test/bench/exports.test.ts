import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { LatencyLogs } from '../../bench/report/latency-logs.js';
import { latencyHistogram } from '../../bench/load/load.js';
import { cellName } from '../../bench/plan/plan.js';
import { resultCsv } from '../../bench/report/csv.js';
import { resultJunit } from '../../bench/report/junit.js';
import { resultMarkdown } from '../../bench/report/markdown.js';
import type { BenchResult } from '../../bench/result/result.js';
import { cannedResult } from './canned-result.js';
import { sharedDirectory } from '../temporary-directory.js';

const result = cannedResult();
const cell = result.cells[0]!;
const FAULT = `${cellName(cell.settings)}, round 2: 3 acknowledged records are gone`;
const KILL_FAULT = 'kill -9 of the leader, flush=sync, acks=all: 7 acknowledged records are gone';
const broken: BenchResult = { ...result, failed: true, failures: [FAULT, KILL_FAULT, 'something <else>'] };

describe('CSV', () => {
  const lines = resultCsv(result).split('\r\n');

  test('begins with one line per round of each cell, and has as many columns in each line as in the header', () => {
    const rounds = result.cells.reduce((sum, { rounds }) => sum + rounds.length, 0);
    expect(lines.at(-1)).toBe('');
    const load = lines[0]!.split(',').indexOf('load');
    expect(lines.slice(1).findIndex((line) => line.split(',')[load] !== 'peak')).toBe(rounds);
    expect(new Set(lines.slice(0, -1).map((line) => line.split(',').length)).size).toBe(1);
  });

  test('has each figure in the column of its name', () => {
    const at = lines[0]!.split(',').indexOf('recordsPerSecond');
    expect(Number(lines[1]!.split(',')[at])).toBe(cell.rounds[0]!.recordsPerSecond);
  });
});

describe('latency logs', () => {
  const folder = sharedDirectory();

  test('hold the latencies of all rounds in milliseconds, in one file per cell', () => {
    const logs = new LatencyLogs();
    for (const us of [2000, 8000]) {
      const round = latencyHistogram();
      round.recordValue(us);
      logs.add(cell.settings, round);
    }
    expect(logs.write(folder)).toBe(1);
    const [file] = readdirSync(folder);
    expect(file).toBe('acks-0-sync-256k-none-100.hgrm');
    const text = readFileSync(join(folder, file!), 'utf8');
    expect(text).toMatch(/^ +Value +Percentile TotalCount 1\/\(1-Percentile\)/);
    expect(text).toMatch(/#\[Max +=\s+8\.00\d, Total count += +2\]/);
  });
});

describe('Markdown', () => {
  test('begins with the verdict', () => {
    expect(resultMarkdown(result)).toMatch(/^## varve bench: all guarantees held\n/);
    expect(resultMarkdown(broken)).toMatch(/^## varve bench: a guarantee was violated\n/);
    expect(resultMarkdown({ ...result, valid: false })).toMatch(/^## varve bench: invalid run\n/);
  });

  test('has as many columns in each table row as in the header, and no stray markup', () => {
    const text = resultMarkdown(broken);
    for (const table of text.split('\n\n').filter((part) => part.startsWith('|'))) {
      const widths = table.split('\n').map((line) => line.split(/(?<!\\)\|/).length);
      expect(new Set(widths).size).toBe(1);
    }
    expect(text).toContain('something \\<else\\>');
  });
});

describe('JUnit', () => {
  test('has a test case per cell and per injected fault, and none fails when all guarantees held', () => {
    const xml = resultJunit(result);
    expect(xml.match(/<testcase /g)).toHaveLength(result.cells.length + result.survival.length + 1);
    expect(xml).toContain('failures="0"');
  });

  test('fails the test that a violation belongs to, or the whole run if it belongs to none', () => {
    const xml = resultJunit(broken);
    expect(xml).toContain('failures="3"');
    const failed = xml.split('<testcase').filter((test) => test.includes('<failure'));
    expect(failed[0]).toContain(`name="${cellName(cell.settings)}"`);
    expect(failed[1]).toContain('name="kill -9 of the leader, flush=sync, acks=all"');
    expect(failed[2]).toMatch(/name="the run".*something &lt;else/s);
  });
});
