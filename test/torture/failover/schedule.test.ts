// The generator of failovers, and the shrinking of one that fails.
import { expect, test } from 'vitest';
import { AIMS, FAR_RECORDS, generateSchedule } from '../../../torture/failover/schedule.js';
import { shrinkSchedule } from '../../../torture/failover/shrink.js';
import { sized } from '../../size.js';

test.for(Object.keys(AIMS))('every schedule of %s has what it needs, and a majority in each round', (aim) => {
  for (let seed = 1; seed <= sized(3, 100); seed++) {
    const nodes = [3, 4, 5][seed % 3];
    const { rounds, situations } = generateSchedule(aim, nodes, seed);
    expect(situations, `seed ${seed}`).toEqual(
      expect.arrayContaining([...AIMS[aim].needs, ...(AIMS[aim].sequel ?? []).flat()]),
    );
    for (const { members, leader } of rounds) {
      expect(2 * new Set(members).size).toBeGreaterThan(nodes);
      expect(members).toContain(leader);
    }
  }
});

test('a round without records has no member that wakes from a pause, since that may have read more than the schedule expects', () => {
  for (let seed = 1; seed <= 3; seed++) {
    const paused = new Set();
    const running = new Set();
    for (const round of generateSchedule('lone-leader', 3, seed).rounds) {
      const { members, outsidersExit, leader, records, ending, leaderExit } = round;
      if (records === 0) expect(members.filter((role) => paused.has(role))).toEqual([]);
      for (const role of running) if (outsidersExit === 'pause') paused.add(role);
      running.clear();
      for (const role of members) {
        const exit = role === leader ? leaderExit : ending.followers;
        if (exit === 'stay') running.add(role);
        if (exit === 'pause') paused.add(role);
        else paused.delete(role);
      }
    }
  }
});

test('the seed decides each step that a schedule can do without', () => {
  const rounds = [1, 2, 3, 4].flatMap((seed) => generateSchedule('stale-node', 3, seed).rounds);
  for (const step of ['outsidersExit', 'isHandover', 'isHurried', 'rereads', 'isForwarded', 'frozenSends'] as const)
    expect(new Set(rounds.map((round) => round[step])).size, step).toBe(2);
});

test('a node that falls far behind misses no round number of records, so that its last batch is long too', () => {
  const rounds = [1, 2].flatMap((seed) => generateSchedule('majorities', 3, seed).rounds);
  const lags = rounds.map(({ records }) => records).filter((records) => records >= FAR_RECORDS);
  expect(new Set(lags).size).toBeGreaterThan(1);
  for (const records of lags) expect(records % 500).toBeGreaterThan(100);
});

test('the seed fixes a schedule', () => {
  const [first, again, other] = [1, 1, 2].map((seed) => generateSchedule('stop-all', 3, seed).rounds);
  expect(again).toEqual(first);
  expect(other).not.toEqual(first);
});

test('a failing schedule shrinks to the rounds that it needs', async () => {
  const failsAfter = async (rounds) => (rounds.includes(6) && rounds.includes(8) ? rounds : undefined);
  expect(await shrinkSchedule([1, 2, 3, 4, 5, 6, 7, 8], failsAfter)).toEqual([6, 8]);
});
