// How "npm run measure -- operations" warms, alternates and skips, and what its table shows.
import { spawnSync } from 'node:child_process';
import { expect, test } from 'vitest';
import { timeInTurns, warmUp } from '../../bench/measure/operations/rounds.js';
import { OPERATIONS } from '../../bench/measure/results/operations-table.js';
import { compiled } from '../../harness/package-root.js';
import { temporaryDirectory } from '../log/crash-image.js';

test.for([
  [[100, 50, 40, 38, 1], true, 1],
  [[1, 2, 1, 2, 1, 2, 1, 2, 2, 2], false, 2],
] as const)('warming over the rounds %j ends when two agree, or after eight', async ([times, isWarm, unused]) => {
  const left = [...times];
  expect(await warmUp(async () => left.shift()!)).toBe(isWarm);
  expect(left).toHaveLength(unused);
});

test('the systems take turns to go first, and each run is prepared', async () => {
  const calls: string[] = [];
  const varve = { prepare: async () => calls.push('prepare'), run: async () => calls.push('varve') };
  const peer = { isSync: true, run: () => calls.push('peer') } as const;
  const { varveMs, peerMs } = await timeInTurns({ varve, peer }, { runs: 1 }, { rounds: 3, roundMs: 1000 });
  expect(calls.slice(-9).join(' ')).toBe('prepare varve peer peer prepare varve prepare varve peer');
  expect([varveMs.length, peerMs.length]).toEqual([3, 3]);
});

test('the table pairs the rounds, and names what is not warm or was not measured', () => {
  const row = { operation: 'Get', peer: 'Redis', varveMs: [0.2, 0.9, 0.4], peerMs: [0.1, 3, 4], isWarm: false };
  const { cells, method } = OPERATIONS.findings([JSON.stringify({ roundMs: 800, rows: [row], skipped: ['Put'] })]);
  expect(cells[1]).toEqual(['Get', 'Redis', '400 µs', '3 ms', '0.30 (0.10–2.00)‡']);
  expect(method).toMatch(/medians of 3 alternating rounds.* ‡ .* Not measured: Put\.$/);
});

test('only the named rows run, and one whose peer is missing says what to install', () => {
  const args = [compiled('bench/measure/main.js'), 'operations', 'get', 'produce'];
  const env = { VARVE_PEERS_DIR: temporaryDirectory(), PATH: temporaryDirectory() };
  const { status, stderr } = spawnSync(process.execPath, args, { env, encoding: 'utf8' });
  expect(stderr.trim().split('\n')).toEqual([
    expect.stringMatching(/^get is skipped: redis-.* is not installed; add --install$/),
    'produce is skipped: kcat is not on the PATH (Debian: apt-get install kcat)',
  ]);
  expect(status).toBe(0);
});
