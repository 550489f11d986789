/** The exit codes, JSON and text output of `varve check`. */
import { readFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { expect, test } from 'vitest';
import { varveWithInput } from './varve.js';

const HISTORIES = fileURLToPath(new URL('../torture/checker/histories/', import.meta.url));

const check = (args: string[], input = '') => varveWithInput(input, 'check', ...args);

test('exits with 0 without anomalies, 1 with anomalies, and 2 if the history is unreadable', async () => {
  const lost = await check([`${HISTORIES}lost-write.jsonl`]);
  expect(lost).toMatchObject({ code: 1, stderr: '' });
  expect(lost.stdout).toMatch(/LOST-WRITE × 1: .*\n {2}p: record "a" was acknowledged at offset 0.*\(lines 2, 4\)/);
  expect(lost.stdout).toContain('1 anomaly of 1 kind.');

  const permitted = await check([`${HISTORIES}lost-write.near.jsonl`]);
  expect(permitted).toMatchObject({ code: 0, stderr: '' });
  expect(permitted.stdout).toContain('1 × lost-write: acks=1 and a leader change (line 2)');
  expect(permitted.stdout).toContain('No anomaly was found.');

  for (const args of [[], [`${HISTORIES}nothing.jsonl`], [`${HISTORIES}expectations.json`], ['-', '--show', 'x']]) {
    const refused = await check(args, '');
    expect(refused.code, args.join(' ')).toBe(2);
    expect(refused.stderr, args.join(' ')).toMatch(/^varve: [A-Z_]+: .+\n$/);
    expect(refused.stdout).toBe('');
  }
});

test('varve check - reads standard input, and --json prints the verdict as one object', async () => {
  const { code, stdout } = await check(['-', '--json'], readFileSync(`${HISTORIES}poll-skip.jsonl`, 'utf8'));
  expect(code).toBe(1);
  expect(JSON.parse(stdout)).toMatchObject({
    clean: false,
    operations: 4,
    counts: { 'poll-skip': 1 },
    anomalies: [{ anomaly: 'poll-skip', partition: 'p', offset: 0, lines: [4, 5] }],
    permitted: [],
  });
});

test('--show sets how many anomalies of each kind are shown', async () => {
  const { stdout } = await check(['--show', '0', `${HISTORIES}poll-skip.jsonl`]);
  expect(stdout).toContain('POLL-SKIP × 1');
  expect(stdout).toContain('… and 1 more');
});
