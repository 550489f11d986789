import { describe, expect, test } from 'vitest';
import { marksOf, notesOnMarks, quotable } from '../../bench/result/round-marks.js';
import type { CellRound } from '../../bench/result/result.js';

describe('a round', () => {
  test('is marked "slow disk" when fsyncs were slow, unless the data is in memory', () => {
    expect(marksOf({ yardstickMs: 0.5 }, 'disk', 0.1)).toEqual(['slow disk']);
    expect(marksOf({ yardstickMs: 0.5 }, 'memory', 0.1)).toEqual([]);
    expect(marksOf({ yardstickMs: 0.19 }, 'disk', 0.1)).toEqual([]);
  });

  test('is marked when other processes used the CPUs', () => {
    expect(marksOf({ yardstickMs: 0.1, othersCpuPercent: 35 }, 'memory', 0.1)).toEqual(['busy machine']);
    expect(marksOf({ yardstickMs: 0.1, othersCpuPercent: 3 }, 'memory', 0.1)).toEqual([]);
  });

  test('is excluded when it is marked, as long as unmarked rounds remain', () => {
    const [good, bad] = [{ marks: [] }, { marks: ['slow disk' as const] }];
    expect(quotable([good, bad, good])).toEqual([good, good]);
    expect(quotable([bad, bad])).toEqual([bad, bad]);
  });
});

describe('marked rounds are reported', () => {
  const busy = { yardstickMs: 0.1, othersCpuPercent: 40, marks: ['busy machine'] } as unknown as CellRound;
  const calm = { ...busy, othersCpuPercent: 0, marks: [] };

  test('with their count, and only if there are any', () => {
    expect(notesOnMarks([{ rounds: [calm, calm] }])).toEqual({ problems: [], warnings: [] });
    expect(notesOnMarks([{ rounds: [calm, busy] }, { rounds: [calm] }])).toEqual({
      problems: [],
      warnings: [expect.stringMatching(/^other programs used 40 % of the CPU \(median\) in 1 of 3 measurements/)],
    });
  });

  test('as a reason not to quote the run, if they are the majority', () => {
    const { problems, warnings } = notesOnMarks([{ rounds: [calm, busy, busy] }]);
    expect(problems).toEqual([expect.stringMatching(/2 of 3 measurements: repeat the run/)]);
    expect(warnings).toEqual([]);
  });
});
