import { expect, test } from 'vitest';
import { unsettledWarnings, warmUp } from '../../../bench/peers/warm-up.js';

/** Warms up a system that gives these figures, one for each pass. */
const warmedBy = (figures: object[]) => warmUp(4, ['load'], async () => figures.shift());
const rounded = ({ series }) => series.map(Math.round);

test('a system is warmed up until its CPU for a record is stable, whatever its rate does', async () => {
  const found = await warmedBy(
    [40, 30, 22, 20, 16, 15, 15, 9].map((serverCpuUs) => ({ serverCpuUs, recordsPerSecond: 1 })),
  );
  expect([found.metric, found.isStable, rounded(found)]).toEqual(['serverCpuUs', true, [40, 30, 22, 20, 16, 15, 15]]);
  expect(unsettledWarnings('Kafka', found)).toEqual([]);
});

test('where the CPU is unknown the rate decides, and a system that does not settle is named', async () => {
  const found = await warmedBy(Array.from({ length: 20 }, (_, i) => ({ recordsPerSecond: 100 * 1.1 ** i })));
  expect([found.metric, found.isStable, found.series.length]).toEqual(['recordsPerSecond', false, 12]);
  expect(unsettledWarnings('Kafka', found)).toEqual([expect.stringMatching(/^Kafka did not settle: its rate .* 12 s/)]);
});

test('a system that fails is not loaded again', async () => {
  expect(await warmedBy([{ recordsPerSecond: 1 }])).toBeUndefined();
});
