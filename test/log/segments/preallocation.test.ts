import { expect, test } from 'vitest';
import { Preallocation } from '../../../src/log/segments/preallocation.js';

const KIB = 1024;
const MIB = 1024 * KIB;

/** Fakes a log of 100 MiB. @returns a function that appends, and returns the largest preallocation that this caused */
function fullLog(mappedSegments = 1) {
  const preallocation = new Preallocation();
  const active = { length: 100 * MIB, lastAppend: 1e12, file: {} };
  return (count, length, everyMs) => {
    let most = 0;
    active.file.prepare = (bytes) => {
      most = Math.max(most, bytes - length);
    };
    for (let i = 0; i < count; i++) {
      active.lastAppend += everyMs;
      preallocation.beforeAppend(active, length, 256 * MIB, mappedSegments);
      active.length += length;
    }
    return most;
  };
}

test('nothing is preallocated for the first appends after a start, or for a slow log', () => {
  expect(fullLog()(10, 100, 0)).toBe(0);
  expect(fullLog()(10_000, KIB, 100)).toBe(0);
  expect(fullLog()(20, MIB, 60_000)).toBe(0);
});

test('a busy log preallocates 8 MiB, and nothing once it has slowed down', () => {
  const append = fullLog();
  expect(append(2000, 16 * KIB, 1)).toBe(8 * MIB);
  expect(append(2000, KIB, 1_000_000)).toBe(0);
});

test('the busy logs of a store share 1 GiB of preallocated space', () => {
  expect(fullLog(4096)(2000, 16 * KIB, 1)).toBe(256 * KIB);
});
