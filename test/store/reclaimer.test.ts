import { afterEach, beforeEach, expect, it, vi } from 'vitest';
import { systemEnvironment } from '../../src/system/environment.js';
import { Reclaimer } from '../../src/store/reclaimer.js';

const SEGMENT_BYTES = 1000;

beforeEach(() => void vi.useFakeTimers({ now: 0 }));
afterEach(() => void vi.useRealTimers());

/** A disk whose deleted segments stay pinned until a garbage collection of the kind `freedBy`. */
function pinning({ freedBy = 'incrementally', isUrgent = false, freeBytes = 0, random = 0 } = {}) {
  const asked: string[] = [];
  let heldMappings = 0;
  const disk = {
    stats: () => ({ heldMappings, pinnedDeletedBytes: heldMappings * SEGMENT_BYTES }) as never,
    freeSpace: async () => ({ freeBytes }) as never,
    reclaim(how = 'at-once') {
      asked.push(how);
      if (how === freedBy) heldMappings = 0;
    },
  };
  const environment = { ...systemEnvironment, monotonic: () => Date.now(), random: () => random };
  const reclaimer = new Reclaimer({ environment, disk, mapped: { trim() {} }, isUrgent: () => isUrgent });
  /** Deletes `count` segments and waits `ms` after each. Returns all collections so far. */
  return async (count: number, ms: number) => {
    for (let i = 0; i < count; i++) {
      reclaimer.check();
      heldMappings++;
      reclaimer.check();
      await vi.advanceTimersByTimeAsync(ms);
    }
    await vi.advanceTimersByTimeAsync(count === 0 ? ms : 0);
    return asked;
  };
}

it('forces no garbage collection if an incremental one frees the segment', async () => {
  expect(await pinning()(1, 60_000)).toEqual(['incrementally']);
});

it('forces a garbage collection if an incremental one does not free the segment', async () => {
  expect(await pinning({ freedBy: 'at-once' })(1, 60_000)).toEqual(['incrementally', 'at-once']);
});

it('forces a garbage collection at once on a full disk', async () => {
  expect(await pinning({ freedBy: 'at-once', isUrgent: true, freeBytes: 1e9 })(1, 500)).toEqual(['at-once']);
});

it('asks for one collection in two seconds while retention deletes segment after segment', async () => {
  expect(await pinning()(100, 100)).toEqual(Array(5).fill('incrementally'));
});

it('lets eight segments share a collection while the disk has ample space', async () => {
  expect(await pinning({ freeBytes: 1e9 })(80, 3000)).toEqual(Array(10).fill('incrementally'));
});

it.each([
  [0, 60_000],
  [0.999, 30_000],
])('frees a lone segment after a random wait (%d: %d ms)', async (random, ms) => {
  const remove = pinning({ freeBytes: 1e9, random });
  expect(await remove(1, ms - 500)).toEqual([]);
  expect(await remove(0, 1000)).toEqual(['incrementally']);
});

it('does not wait once deleted segments take more than a 32nd of the free space', async () => {
  const remove = pinning({ freeBytes: 2 * 32 * SEGMENT_BYTES });
  expect(await remove(2, 3000)).toEqual([]);
  expect(await remove(1, 500)).toEqual(['incrementally']);
});
