import { expect, it, vi } from 'vitest';
import { NativeSegment } from '../../src/disk/native-segment.js';

const MIB = 2 ** 20;
vi.spyOn(process.getBuiltinModule('v8'), 'getHeapStatistics').mockReturnValue({ heap_size_limit: 2 ** 32 });
const v8 = vi.hoisted(() => ({ advance: 0, surges: 0 }));
const window = new ArrayBuffer(16 * MIB);

vi.mock('../../src/disk/addon.js', () => ({
  addon: () => ({
    segmentSize: () => 1,
    segmentWindow: () => window,
    adjustExternalMemory(added, deducted) {
      v8.advance += added - deducted;
      if (added > 0) v8.surges++;
    },
  }),
}));

const mapSegment = () => new NativeSegment('a.log', 16 * MIB, {}, () => {}).view(0, 1);

it('V8 is told of mappings in a few large steps, and no more is deducted than was added', () => {
  mapSegment();
  expect(v8).toEqual({ advance: 0, surges: 0 });

  for (let count = 0; count < 256; count++) {
    mapSegment();
    expect(v8.advance).toBeGreaterThanOrEqual(0);
    expect(v8.advance).toBeLessThanOrEqual(1024 * MIB);
  }
  // If each mapping were reported separately, these 4 GiB would trigger 64 garbage collections.
  expect(v8.surges).toBeGreaterThan(0);
  expect(v8.surges).toBeLessThanOrEqual(12);
});
