/** Learners catch up at the rate that the operator allows. Voters are never throttled. */
import { expect, test } from 'vitest';
import { LearnerThrottle } from '../../../src/cluster/replica/replication-budget.js';

const MIB = 1024 * 1024;

test('a message is sent while there is credit, and charged afterwards; credit accumulates for one second', () => {
  let now = 1000;
  const throttle = new LearnerThrottle(
    (peer) => peer === 4,
    () => now,
  );
  const goes = (bytes: number): boolean => {
    const may = throttle.mayGo(4);
    if (may) throttle.sent(4, bytes);
    return may;
  };
  expect(goes(100 * MIB)).toBe(true);
  throttle.set(2 * MIB);
  expect(goes(MIB)).toBe(false);
  now += 10;
  expect(goes(3 * MIB)).toBe(true);
  now += 1400;
  expect(goes(MIB)).toBe(false);
  expect(throttle.mayGo(2)).toBe(true);
  now += 200;
  expect(goes(MIB)).toBe(true);
  now += 60_000;
  expect([goes(MIB), goes(MIB), goes(MIB)]).toEqual([true, true, false]);
  throttle.set(2 * MIB);
  expect(goes(MIB)).toBe(false);
  throttle.set(0);
  expect(goes(MIB)).toBe(true);
});
