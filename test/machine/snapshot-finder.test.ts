import { expect, test } from 'vitest';
import { SnapshotFinder } from '../../src/machine/snapshot-search.js';

/** Feeds snapshot parts to a SnapshotFinder, one per offset from 100 on. `!` marks a snapshot's last part. */
function found(...parts: (readonly [asOf: number, index: number, mark?: '!'])[]): unknown {
  const finder = new SnapshotFinder();
  for (const [i, [asOf, index, mark]] of parts.entries()) {
    finder.see(100 + i, { asOf, logStart: asOf, index, isLast: mark === '!', bytes: Buffer.alloc(10) });
  }
  return finder.found && [finder.found.asOf, finder.found.first, finder.found.last, finder.found.bytes];
}

test('the last complete snapshot is used', () => {
  expect(found([7, 0], [7, 1], [7, 2, '!'])).toEqual([7, 100, 102, 30]);
  expect(found([7, 0, '!'], [9, 0], [9, 1, '!'])).toEqual([9, 101, 102, 20]);
  expect(found([7, 0, '!'], [9, 0], [9, 1])).toEqual([7, 100, 100, 10]);
});

test('an incomplete snapshot is ignored, whichever leader wrote its parts', () => {
  expect(found([7, 1], [7, 2, '!'])).toBeUndefined();
  expect(found([7, 0], [7, 2, '!'])).toBeUndefined();
  expect(found([7, 0], [7, 1], [7, 0], [7, 2, '!'])).toBeUndefined();
  expect(found([7, 0], [9, 1, '!'])).toBeUndefined();
  expect(found([7, 0], [7, 0], [7, 1, '!'])).toEqual([7, 101, 102, 20]);
});
