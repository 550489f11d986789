// The story of a failed failover.
import { expect, test } from 'vitest';
import { eventsOf, storyLines } from '../../../torture/failover/story.js';

const poll = (consumer: string, ...records: [number, string][]) => ({ op: 'poll', consumer, records });

test('the acknowledgement and the reads of a record stand between the steps at which they happened', () => {
  const steps = ['write 2 records', 'kill node 1', 'start node 1'].map((text, i) => ({ text, began: 10 * i }));
  const history = [
    { op: 'send', value: 'a', outcome: 'ok', offset: 6, note: 'node 1' },
    { op: 'send', value: 'b', outcome: 'ok', offset: 7, note: 'node 1' },
    poll('tail-1', [6, 'a'], [7, 'b']),
    poll('final-2', [6, 'a'], [7, 'c'], [8, 'd']),
  ];
  expect(storyLines(steps, eventsOf('b', history, [1, 2, 3, 25])).map((line) => line.trim())).toEqual([
    '1. write 2 records',
    '> "b" is acknowledged at offset 7 by node 1',
    '> node 1 serves "b" at offset 7',
    '2. kill node 1',
    '3. start node 1',
    '> node 2 serves "c" at offset 7 instead',
  ]);
});

test('a record that is served without end gets a bounded story', () => {
  const history = Array.from({ length: 100 }, (_, offset) => poll('tail-1', [offset, 'a']));
  const events = eventsOf('a', history, [...history.keys()]);
  expect(events).toHaveLength(31);
  expect(events.at(-1).text).toBe('70 more reads');
});
