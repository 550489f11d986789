import { expect, test } from 'vitest';
import { judgeCores } from '../../../src/cli/setup/core-checks.js';

const host = (utilizations: number[], cores: number, loadAverage = 0, machine = 'a') =>
  utilizations.map((eventLoopUtilization, i) => ({
    nodeId: i + 1,
    eventLoopUtilization,
    host: { machine, cores, loadAverage },
  }));

test('a busy node beside idle cores needs more nodes, or a balance if its neighbors have time', () => {
  expect(judgeCores([...host([0.95], 16, 1.5), ...host([0], 16, 0, 'b')])).toMatchObject([
    {
      level: 'warning',
      message: 'node 1 is 95 % busy, and its host has 14 idle cores of 16',
      advice: expect.stringContaining('--cores 16'),
    },
  ]);
  expect(judgeCores(host([0.1, 0.9], 4))).toMatchObject([{ advice: expect.stringContaining('cluster balance') }]);
});

test('an idle node, a full host and an earlier release cause no warning', () => {
  for (const nodes of [host([0.5], 16), host([0.9, 0.9], 2), host([0.9], 16, 15.5)])
    expect(judgeCores(nodes)).toMatchObject([{ level: 'ok' }]);
  expect(judgeCores([{ nodeId: 1 }])).toEqual([]);
});
