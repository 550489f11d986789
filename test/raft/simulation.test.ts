import { describe, expect, it } from 'vitest';
import { Prng } from '../../harness/prng.js';
import { sized } from '../size.js';
import { Simulation } from './simulation.js';
import { weatherOf } from './weather.js';

/** RAFT_SEED replays one run, RAFT_SEEDS sets how many are tried, from RAFT_FIRST on. */
const REPLAY = process.env['RAFT_SEED'];
const SEEDS = Number(process.env['RAFT_SEEDS'] ?? sized(20, 50));
const FIRST = Number(process.env['RAFT_FIRST'] ?? 1);
for (const [name, value] of Object.entries({ RAFT_SEED: Number(REPLAY ?? 0), RAFT_SEEDS: SEEDS, RAFT_FIRST: FIRST })) {
  if (!Number.isSafeInteger(value) || value < 0) throw new Error(`${name} is a whole number, 0 or more`);
}

type Happened = Simulation['happened'];

function play(seed: number, countBy: 'durable' | 'written'): Happened {
  const prng = new Prng(seed ^ 0x5eed);
  const simulation = new Simulation(seed, prng.pick([1, 2, 3, 3, 3, 5]), prng.pick([0, 0, 2]), countBy);
  try {
    for (let phase = 0; phase < 3; phase++) simulation.run(250, weatherOf(prng));
    simulation.recover();
  } catch (error) {
    const replay = `RAFT_SEED=${seed} npx vitest run test/raft/simulation.test.ts -t ${countBy}`;
    const message = `seed ${seed} failed; replay: ${replay}\n${(error as Error).message}\n${simulation.trace.join('\n')}`;
    throw new Error(message, { cause: error });
  }
  return simulation.happened;
}

describe('a cluster under loss, duplication, reordering, partitions, slow disks and crashes', () => {
  for (const countBy of ['durable', 'written'] as const) {
    it(`keeps Raft's safety properties and recovers, when commits count ${countBy} offsets`, () => {
      if (REPLAY !== undefined) {
        expect(play(Number(REPLAY), countBy).commits).toBeGreaterThan(0);
        return;
      }
      const sum: Partial<Record<string, number>> = {};
      for (let seed = FIRST; seed < FIRST + SEEDS; seed++) {
        for (const [what, count] of Object.entries(play(seed, countBy))) sum[what] = (sum[what] ?? 0) + count;
      }
      // Check that the faults occurred, since a run without them passes trivially.
      const rare = countBy === 'durable' ? ['forgotten', 'recovered', 'offline'] : ['offline'];
      for (const [what, count] of Object.entries(sum)) {
        if (!rare.includes(what)) expect(count, what).toBeGreaterThan(SEEDS / 20);
      }
      expect(sum['offline']).toBeLessThan(SEEDS / 2);
    });
  }
});
