import { beforeEach, expect, test, vi } from 'vitest';
import { UploadWindow } from '../../src/objects/upload-window.js';

beforeEach(() => {
  vi.useFakeTimers();
  return () => vi.useRealTimers();
});

const pause = (ms: number) => new Promise((resolve) => setTimeout(resolve, ms));

/** Runs 60 uploads that each show progress ten times. @returns how many ran at once when the last one began */
async function lastConcurrency(window: UploadWindow, silenceMs: number): Promise<number> {
  let running = 0;
  let last = 0;
  const upload = async (onProgress: () => void) => {
    last = ++running;
    for (let i = 0; i < 10; i++) await pause(silenceMs).then(onProgress);
    running--;
  };
  const all = Promise.all(Array.from({ length: 60 }, () => window.run(upload, () => {}, undefined)));
  await vi.runAllTimersAsync();
  await all;
  return last;
}

test('slow uploads with steady progress run side by side, and long silences bring that down to one', async () => {
  const window = new UploadWindow(30_000);
  expect(await lastConcurrency(window, 4000)).toBeGreaterThanOrEqual(16);
  expect(await lastConcurrency(window, 20_000)).toBe(1);
});

test('a waiting upload has the progress of those before it, and never starts once it is aborted', async () => {
  const window = new UploadWindow(30_000);
  const slow = (onProgress: () => void) =>
    pause(1000)
      .then(onProgress)
      .then(() => pause(1000));
  for (const _ of [1, 2]) void window.run(slow, () => {}, undefined);
  const [upload, onProgress, abort] = [vi.fn(), vi.fn(), new AbortController()];
  const waiting = window.run(upload, onProgress, abort.signal);
  await vi.advanceTimersByTimeAsync(1500);
  expect(onProgress).toHaveBeenCalledTimes(2);
  abort.abort(new Error('closing'));
  await expect(waiting).rejects.toThrow('closing');
  await vi.runAllTimersAsync();
  expect(upload).not.toHaveBeenCalled();
});
