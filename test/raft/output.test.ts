import { expect, it } from 'vitest';
import { Outbox } from '../../src/raft/outbox.js';
import { Output, type Standing } from '../../src/raft/output.js';
import { votersOf } from './members.js';

const FOUND: Standing = {
  role: 'follower',
  term: 1,
  leader: 0,
  highWatermark: 3,
  membership: { offset: 2, configuration: votersOf(1, 2, 3), committed: true },
  isAbstaining: false,
};

it('reports each state change once, and omits unchanged state', () => {
  const output = new Output(new Outbox({ term: 1, vote: 0 }), FOUND);
  expect(output.take(FOUND)).toBeUndefined();
  const now: Standing = { ...FOUND, leader: 2, highWatermark: 4 };
  expect(output.take(now)).toEqual({
    writes: [],
    messages: [],
    leadership: { role: 'follower', term: 1, leader: 2 },
    highWatermark: 4,
  });
  expect(output.take(now)).toBeUndefined();
});

it('returns results and writes once, in order, and fails an assertion if the writes are not taken first', () => {
  const output = new Output(new Outbox({ term: 1, vote: 0 }), FOUND);
  output.write({ type: 'truncate', to: 5 });
  output.write({ type: 'leader-change', epoch: 1 });
  output.answer({ id: 1, highWatermark: 3 });
  output.report({ transferFailed: 'too slow' });
  output.answer({ id: 2, highWatermark: -1 });
  expect(() => output.assertWritesTaken()).toThrow(/before the writes/);
  expect(output.take(FOUND)).toEqual({
    writes: [
      { type: 'truncate', to: 5 },
      { type: 'leader-change', epoch: 1 },
    ],
    messages: [],
    reads: [
      { id: 1, highWatermark: 3 },
      { id: 2, highWatermark: -1 },
    ],
    transferFailed: 'too slow',
  });
  output.assertWritesTaken();
  expect(output.take(FOUND)).toBeUndefined();
});
