// Random programs give the same results on classic-level and on a table. LEVEL_SEEDS=1..200 chooses the seeds.
import { ClassicLevel } from 'classic-level';
import { expect, test } from 'vitest';
import { smallCluster } from '../backup/small-cluster.js';
import { sized } from '../size.js';
import { temporaryDirectory } from '../temporary-directory.js';
import { runProgram } from './random-programs.js';
import { clientTable, localTable, tableOf } from './tables.js';

const STEPS = sized(150, 400);
const [first, last = first] = (process.env['LEVEL_SEEDS'] ?? '1..3').split('..').map(Number);
const seeds = Array.from({ length: last - first + 1 }, (_, i) => first + i);

test.each(seeds)(
  'program %i gives the results of classic-level, in a folder and on three nodes',
  async (seed) => {
    const expected = await runProgram(new ClassicLevel(temporaryDirectory()), seed, {
      steps: STEPS,
      awaitsEachCall: true,
    });
    async function compare(place: string, table) {
      const seen = await runProgram(table, seed, { steps: STEPS, awaitsEachCall: false });
      for (const [i, line] of expected.entries()) expect(seen[i], place).toBe(line);
    }
    expect(expected.length).toBeGreaterThan(STEPS / 2);
    await compare('in a folder', localTable());
    const cluster = await smallCluster(3);
    if (seed % 2 === 0) await compare('from a node', tableOf({ node: cluster.node(1), name: 'kv', replicas: 3 }));
    else await compare('from a client', clientTable(cluster, { replicas: 3 }));
  },
  300_000,
);
