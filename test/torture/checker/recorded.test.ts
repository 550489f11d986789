// Histories recorded from another broker, nats-server 2.9.10: one with a kill, and one with a power cut. Two producers
// sent numbered records to one JetStream stream with default settings. The server was hit by the fault under load and
// restarted on its directory, the producers continued, and the whole stream was read back.
import { readFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { expect, test } from 'vitest';
import { checkHistoryFile } from '../../../torture/checker/history-file.js';
import { HistoryChecker } from '../../../torture/checker/history-checker.js';
import type { Operation } from '../../../torture/checker/operation.js';

const file = (name: string): string => fileURLToPath(new URL(`recorded/nats-2.9.10-${name}.jsonl`, import.meta.url));

test('kill -9 loses nothing, since the page cache survives it', async () => {
  const verdict = await checkHistoryFile(file('kill'));
  expect(verdict.clean).toBe(true);
  expect(verdict.permitted).toEqual([]);
});

test("a power cut loses acknowledged, unsynced records, which the server's guarantee allows", async () => {
  const verdict = await checkHistoryFile(file('power-cut'));
  expect(verdict.clean).toBe(true);
  expect(verdict.permitted.map(({ reason }) => reason)).toContain('power-cut');
});

test('the same history shows lost records if a sync is required before each acknowledgement', () => {
  const checker = new HistoryChecker();
  for (const line of readFileSync(file('power-cut'), 'utf8').trimEnd().split('\n')) {
    const operation = JSON.parse(line) as Operation;
    checker.add(operation.op === 'partition' ? { ...operation, flush: 'sync' } : operation);
  }
  expect(Object.keys(checker.finish().counts)).toContain('lost-write');
});
