/** The log end that a node must recover after a crash, given what it reported before. */
import { expect, test } from 'vitest';
import { KeptEnds } from '../../../torture/processes/cluster/kept-ends.js';

const word = (highWatermark: number, durable: number) => [{ topic: 't', partition: 0, highWatermark, durable }];

test.each([
  ['kill -9: what was committed', word(9, 5), [true], 9],
  ['a power cut: what was durable', word(9, 5), [false], 5],
  ['a power cut: not what a leader may have cut off since', word(3, 5), [false], 3],
  ['a power cut, and kill -9 before it said more: what was durable', word(9, 5), [false, true], 5],
])('the log end is checked after %s', (_, said, crashes, logEnd) => {
  const ends = new KeptEnds(2);
  ends.said(said);
  for (const keepsPageCache of crashes) ends.crashed(keepsPageCache);
  // An opening may be checked after the node has reported later log ends.
  ends.said(word(100, 100));
  ends.judge({ partition: 't-0', logEnd });
  expect(() => ends.judge({ partition: 't-0', logEnd: logEnd - 1 })).toThrow(/^t-0 ended at offset \d when node 2/);
});

test('log ends reported before or during an excused loss are ignored, and later ones are checked', () => {
  const ends = new KeptEnds(2);
  const isEmptyAfterCrash = (): void => {
    ends.crashed(true);
    ends.judge({ partition: 't-0', logEnd: 0 });
  };
  ends.said(word(9, 9));
  const over = ends.excuse();
  ends.said(word(9, 9));
  over();
  isEmptyAfterCrash();
  ends.said(word(9, 9));
  expect(isEmptyAfterCrash).toThrow('reported 9 as committed');
});
