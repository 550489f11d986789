import { expect, test } from 'vitest';
import { listenerSentences, peersMarkdown, peersSentences, peersTables } from '../../../bench/peers/report.js';
import { bulletList } from '../../../bench/report/table.js';
import type { ContenderResult, PeersResult } from '../../../bench/peers/result.js';

function contender(name: string, role: ContenderResult['role'], rates: readonly number[]): ContenderResult {
  const round = (recordsPerSecond: number, i: number) => {
    const ms = 1000 / recordsPerSecond;
    const cpu = { serverCpuUs: 12 + i, clientCpuUs: 1.5, nodeBytes: 1200 * 2 ** 20 };
    return { round: i, recordsPerSecond, ...cpu, yardstickMs: 0.1, p50Ms: ms, p99Ms: ms, p999Ms: ms, maxMs: ms };
  };
  return {
    ...{ peer: name, version: '1', name, ack: 'majority-disk', settings: 'defaults', isDefault: true, role },
    syncs: { nodes: 2, of: 3, expected: 2 },
    rounds: [rates.map(round)],
  };
}

function resultOf(...contenders: ContenderResult[]): PeersResult {
  return {
    ...{ schema: 'varve-bench-peers', schemaVersion: 1, command: '', startedAt: '', seconds: 1 },
    plan: {
      ...{ peers: [], addresses: {}, rounds: 3, seconds: 1, warmUpSeconds: 0, seed: 1 },
      loads: [{ recordBytes: 100, producers: 1, window: 1000 }],
    },
    environment: {} as PeersResult['environment'],
    ...{ contenders, missing: [], failures: [], warnings: [] },
  };
}

const varve = contender('Varve', 'varve', [1000, 1100, 1200]);

test('reports where another system is better, where Varve is, and where the difference is not significant', () => {
  const quicker = contender('Quick', 'peer', [2000, 2200, 2400]);
  expect(peersSentences(resultOf(varve, quicker))).toEqual([
    'Quick is faster than Varve with 100 B records: 2.00× (2.00–2.00).',
  ]);
  const similar = contender('Alike', 'peer', [900, 1200, 1200]);
  expect(peersSentences(resultOf(varve, similar))).toEqual([
    'Not statistically significant (try more --rounds): Alike with 100 B records.',
  ]);
  const slower = contender('Slow', 'peer', [100, 100, 100]);
  expect(peersSentences(resultOf(varve, slower))).toEqual([expect.stringMatching(/Varve was faster than every/)]);
});

test('a system that won every round is reported as faster, even without statistical significance', () => {
  expect(peersSentences(resultOf(varve, contender('Noisy', 'peer', [1100, 2200, 6000])))).toEqual([
    'Noisy is faster than Varve with 100 B records: 2.00× (1.10–5.00), in every round but not statistically significant.',
  ]);
});

test('settings with different durability guarantees are not compared', () => {
  const weaker: ContenderResult = { ...contender('Careless', 'peer', [9000, 9000, 9000]), ack: 'one-memory' };
  expect(peersSentences(resultOf(varve, weaker))).toEqual([]);
  const tables = peersTables(resultOf(varve, weaker));
  expect(tables).toMatch(/fsynced on a majority of 3 nodes\n {2}Varve \*.*\nin memory on one node\n {2}Careless/);
});

test('the tables give the quotient of the medians, the CPU time per record and the fsync check', () => {
  const result = resultOf(varve, { ...contender('Half', 'peer', [500, 500, 600]), client: 'half-client 2.0' });
  const markdown = peersMarkdown(result);
  expect(markdown).toContain('| Half * | defaults | 500 | 2.20 (2.00–2.20) | 13 / 1.5 | 2 of 3 |');
  expect(markdown).toContain('| Varve * | defaults | 1.10k |  | 13 / 1.5 | 2 of 3 |');
  expect(markdown).toContain('Half 1, with half-client 2.0');
  expect(peersTables(result)).toMatch(/Half \* +500 +2\.0 +2\.0 +2\.20 \(2\.00–2\.20\) +13 +1\.5\n/);
  expect(peersTables(result)).toMatch(/Half \* +defaults +2 of 3 +1200\n/);
});

test('a server whose CPU time was not measured shows no figure', () => {
  const row = contender('Remote', 'peer', [500]);
  const rounds = row.rounds.map((load) => load.map(({ serverCpuUs: _, ...round }) => round));
  expect(peersMarkdown(resultOf({ ...row, rounds }))).toContain('| – / 1.5 |');
});

test("Varve's listener is compared with the rows that use the same client, and is not ranked against Varve", () => {
  const listener = { ...contender('Listener', 'listener', [3000, 3000, 3000]), client: 'java' };
  const theirs = { ...contender('Theirs', 'peer', [100, 150, 300]), client: 'java' };
  const result = resultOf(varve, listener, theirs, { ...contender('Other', 'peer', [1, 1, 1]), client: 'go' });
  expect(listenerSentences(result)).toEqual(['Listener ÷ Theirs: 20.0× (10.0–30.0) with 100 B records.']);
  expect(peersSentences(result).join()).not.toContain('Listener');
});

test('the output fits 100 columns', () => {
  const longest = contender('NATS JetStream, 3 replicas', 'peer', [1, 1, 1]);
  const sentence = 'a long warning '.repeat(20).trim();
  const list = bulletList('Warnings', [sentence]);
  const lines = `${peersTables(resultOf(varve, longest))}${list}`.split('\n');
  expect(lines.filter((line) => line.length > 100)).toEqual([]);
  expect(list.replace(/\s+/g, ' ')).toContain(sentence);
});
