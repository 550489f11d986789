/** Clock faults: a node's wall clock jumps while it runs. */
import { setTimeout as delay } from 'node:timers/promises';
import { Prng } from '../../harness/prng.js';
import { faulted, type Nemesis } from './arena.js';
import { CLOCK_NOTICED_MS } from './injection/faked-clock.js';

/** The largest clock shift. It is less than a day, after which idle producers are forgotten and a retry may be stored twice, as documented. */
const SHIFT_MAX_S = 12 * 3600;

export const CLOCK_NEMESES = {
  clock: {
    level: 'kill',
    about: 'the wall clocks of a minority jump forward or backward by up to 12 hours, and back',
    count: 'minority',
    forMs: [CLOCK_NOTICED_MS, 4 * CLOCK_NOTICED_MS],
    pairs: true,
    needsClocks: true,
    strike: async ({ cluster, history, count }, { nodes, forMs, seed }) => {
      const random = new Prng(seed);
      await faulted(history, 'clock', nodes, async () => {
        for (const id of nodes) cluster.clock(id).shift(random.below(2 * SHIFT_MAX_S) - SHIFT_MAX_S);
        await delay(forMs);
        for (const id of nodes) cluster.clock(id).shift(0);
      });
      count('jumps of clocks', 2 * nodes.length);
    },
  },
} satisfies Record<string, Nemesis>;
