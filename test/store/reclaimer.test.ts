import { afterEach, beforeEach, expect, it, vi } from 'vitest';
import { systemEnvironment } from '../../src/environment.js';
import { Reclaimer } from '../../src/store/reclaimer.js';

beforeEach(() => void vi.useFakeTimers());
afterEach(() => void vi.useRealTimers());

/** Returns the garbage collections that a pinned segment causes in a minute. @param freedBy the kind that frees it */
function collections(freedBy: string, isUrgent: boolean): string[] {
  const asked: string[] = [];
  let pinnedDeletedBytes = 1000;
  const disk = {
    stats: () => ({ pinnedDeletedBytes }) as never,
    reclaim(how = 'at-once') {
      asked.push(how);
      if (how === freedBy) pinnedDeletedBytes = 0;
    },
  };
  const environment = { ...systemEnvironment, monotonic: () => Date.now() };
  new Reclaimer({ environment, disk, mapped: { trim() {} }, isUrgent: () => isUrgent }).check();
  vi.advanceTimersByTime(60_000);
  return asked;
}

it('forces no garbage collection if an incremental one frees the segment', () => {
  expect(collections('incrementally', false)).toEqual(['incrementally']);
});

it('forces a garbage collection if an incremental one does not free the segment', () => {
  expect(collections('at-once', false)).toEqual(['incrementally', 'at-once']);
});

it('forces a garbage collection at once on a full disk', () => {
  expect(collections('at-once', true)).toEqual(['at-once']);
});

it('asks for one collection in two seconds while retention deletes segment after segment', () => {
  const asked: string[] = [];
  let pinnedDeletedBytes = 0;
  const disk = {
    stats: () => ({ pinnedDeletedBytes }) as never,
    reclaim(how = 'at-once') {
      asked.push(how);
      pinnedDeletedBytes = 0;
    },
  };
  const environment = { ...systemEnvironment, monotonic: () => Date.now() };
  const reclaimer = new Reclaimer({ environment, disk, mapped: { trim() {} }, isUrgent: () => false });
  for (let ms = 0; ms < 10_000; ms += 100) {
    reclaimer.check();
    pinnedDeletedBytes += 1000;
    reclaimer.check();
    vi.advanceTimersByTime(100);
  }
  expect(asked).toEqual(Array(5).fill('incrementally'));
});
