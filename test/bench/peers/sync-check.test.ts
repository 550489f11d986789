import { expect, test } from 'vitest';
import { fewestNodes, syncsOf } from '../../../bench/peers/sync-check.js';

test('fsyncs are found in strace output, also those that were interrupted by another thread', () => {
  const trace = `17 1700000000.100000 fdatasync(9) = 0 <0.000250>
18 1700000000.200000 fsync(9 <unfinished ...>
17 1700000000.200100 fdatasync(8) = -1 EIO (Input/output error) <0.000100>
18 1700000000.200500 <... fsync resumed>) = 0 <0.000500>
17 1700000000.300000 +++ exited with 0 +++
`;
  const [first, second, ...others] = syncsOf(trace);
  expect(others).toEqual([]);
  expect(first!.start).toBeCloseTo(1700000000100, 2);
  expect(first!.end).toBeCloseTo(1700000000100.25, 2);
  expect(second!.start).toBeCloseTo(1700000000200, 2);
  expect(second!.end).toBeCloseTo(1700000000200.5, 2);
});

test('a node counts as synced only if a whole fsync lies between send and acknowledgement; the minimum over all records is reported', () => {
  const waits = [
    { start: 0, end: 10 },
    { start: 20, end: 30 },
  ];
  const always = [
    { start: 1, end: 2 },
    { start: 21, end: 22 },
  ];
  expect(fewestNodes(waits, [always, always, []])).toBe(2);
  const onceInAWhile = [{ start: 1, end: 2 }];
  expect(fewestNodes(waits, [always, onceInAWhile])).toBe(1);
  const begunBefore = [
    { start: -1, end: 2 },
    { start: 21, end: 31 },
  ];
  expect(fewestNodes(waits, [begunBefore])).toBe(0);
});
