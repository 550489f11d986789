/** How a run of many seeds reports the events that never occurred. */
import { expect, test } from 'vitest';
import { coverageTable, missing } from '../../torture/report.js';
import type { Played } from '../../torture/seeds.js';
import { resolveSimulation } from '../../torture/simulate.js';

const played = (seeds: number): Played => ({
  seeds,
  twice: 0,
  simulatedMs: 60_000 * seeds,
  tookMs: 1000,
  cpuMs: 1000,
  faults: 10,
  acknowledged: 10,
  failures: [],
  happened: { elections: 9, 'logs given up': 0 },
  trace: '',
});
const usual = resolveSimulation(1, {});

test('an event that never occurred is a warning below 500 seeds, and a failure from then on', () => {
  expect(missing(played(499), usual)).toEqual([]);
  expect(coverageTable(played(499), usual)).toContain('WARNING: never happened: logs given up');
  expect(missing(played(500), usual)).toEqual(['logs given up']);
  expect(coverageTable(played(500), usual)).toContain('FAILED (coverage): never happened: logs given up');
});

test('runs with an explicit scenario require no event coverage', () => {
  expect(missing(played(5000), resolveSimulation(1, { faultEveryMs: 0 }))).toEqual([]);
  expect(missing(played(5000), resolveSimulation(1, { nodes: 3 }))).toEqual([]);
});
