import { expect, it, vi } from 'vitest';
import { countMapping } from '../../src/disk/external-memory.js';

const MIB = 2 ** 20;
vi.mock('node:v8', () => ({ getHeapStatistics: () => ({ heap_size_limit: 2 ** 32 }) }));
const v8 = vi.hoisted(() => ({ advance: 0, surges: 0 }));

vi.mock('../../src/disk/addon.js', () => ({
  addon: () => ({
    adjustExternalMemory(added, deducted) {
      v8.advance += added - deducted;
      if (added > 0) v8.surges++;
    },
  }),
}));

it('tells V8 of mappings in a few large steps, and never deducts more than it has added', () => {
  countMapping(16 * MIB);
  expect(v8).toEqual({ advance: 0, surges: 0 });

  for (let count = 0; count < 256; count++) {
    countMapping(16 * MIB);
    expect(v8.advance).toBeGreaterThanOrEqual(0);
    expect(v8.advance).toBeLessThanOrEqual(1024 * MIB);
  }
  // Counted one by one, these 4 GiB would start 64 collections.
  expect(v8.surges).toBeGreaterThan(0);
  expect(v8.surges).toBeLessThanOrEqual(12);
});
