/** Runs on three hosts with several nodes each. */
import { expect, test } from 'vitest';
import { whyNoPowerCut } from '../../../harness/power/powered-disk.js';
import { faultsOn } from '../../../torture/doctor.js';
import { attack } from '../../../torture/processes/attack.js';
import { FOR_HOSTS, NEMESES } from '../../../torture/processes/nemeses.js';
import { planOf } from '../../../torture/processes/plan.js';
import { attackReplayLine } from '../../../torture/processes/report.js';
import { temporaryDirectory } from '../../temporary-directory.js';
import { cleanupOfTest } from './stand-in.js';

const noDisks = await whyNoPowerCut();

test('a fault strikes all nodes of one host, or of all hosts', () => {
  const plan = planOf(1, { level: 'kill', strikes: 100, records: 1, nodesPerHost: 3, nemeses: FOR_HOSTS });
  for (const { nemesis, nodes } of plan.steps.flatMap(({ strikes }) => strikes)) {
    const expected = NEMESES[nemesis].count === 'all' ? ['123456789'] : ['147', '258', '369'];
    expect(expected).toContain(nodes.toSorted().join(''));
  }
  expect(attackReplayLine(plan)).toContain('--records 1 --nodes-per-host 3 --partitions');
});

test('a fault that cannot strike a host is left out, and refused if it is asked for', () => {
  expect(faultsOn({ nodesPerHost: 2 }, ['wipe', 'full'])).toEqual(['full']);
  expect(() => faultsOn({ nodesPerHost: 2, only: ['wipe'] }, ['wipe'])).toThrow(/"wipe" .* --nodes-per-host/);
});

test.skipIf(noDisks)(
  'two nodes lose power with their shared disk, and no record is lost',
  async () => {
    const plan = planOf(1, {
      level: 'power',
      strikes: 1,
      records: 100,
      nodesPerHost: 2,
      partitions: 1,
      nemeses: ['power'],
    });
    const report = await attack(plan, { folder: temporaryDirectory(), cleanup: cleanupOfTest(), onProgress() {} });
    expect(report.failure).toBeUndefined();
    expect(report.happened['power cuts of some nodes']).toBe(1);
    expect(report.tally.acknowledged).toBeGreaterThan(0);
  },
  180_000,
);
