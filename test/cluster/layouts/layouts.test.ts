// Generated layouts, each played with and without what the cluster does by itself. LAYOUTS=1..500 chooses the seeds.
import { expect, test } from 'vitest';
import { harmsOf } from './comparison.js';
import { drawLayout } from './layout.js';
import { playLayout } from './layout-run.js';

const [first, last = first] = process.env.LAYOUTS?.split('..').map(Number) ?? [];
const seeds = first === undefined ? [9, 10, 11] : Array.from({ length: last - first + 1 }, (_, i) => first + i);

test.each(seeds)('automation does no harm in layout %i, and leaves it spread', async (seed) => {
  const layout = drawLayout(seed);
  const automatic = await playLayout(seed, layout, true);
  const manual = await playLayout(seed, layout, false);
  expect(harmsOf(layout, automatic, manual)).toEqual([]);
  expect(Math.min(automatic.acknowledged.size, manual.acknowledged.size)).toBeGreaterThan(50);
});
